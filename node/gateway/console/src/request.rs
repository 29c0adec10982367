//! A request to the console's API, and the types that connect a path to its handler.
//!
//! Parameters, including names, are in the query string of a GET and in the JSON body of a POST.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::Method;
use kontiki_broker::{Broker, Error, Session};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::endpoint::ReadinessCheck;
use crate::options::Mode;

/// Maximum number of values in a request body. A parsed value can need 30 times the memory of its
/// text, and bodies are parsed before permissions are checked. An offset reset has up to 30,000.
const VALUES_MAX: usize = 50_000;

/// A request for a view or a change, with the user's session.
pub(crate) struct ViewRequest<'a> {
    pub(crate) node: u32,
    pub(crate) broker: &'a Broker,
    pub(crate) session: &'a Session,
    /// The query string.
    pub(crate) query: &'a str,
    /// The body of a POST.
    pub(crate) body: &'a [u8],
    pub(crate) ready: &'a ReadinessCheck,
    /// Whether previews show decoded values as filters see them, instead of as standard JSON.
    pub(crate) wants_readable: bool,
    /// Whether the user logged in through single sign-on.
    pub(crate) can_log_out: bool,
    /// Whether the browser has sent a password.
    pub(crate) has_password: bool,
    /// The reason why routes with message contents would refuse this browser.
    pub(crate) read_refusal: Option<String>,
    /// The reason why routes that make changes would refuse this browser.
    pub(crate) write_refusal: Option<String>,
}

impl ViewRequest<'_> {
    /// Parses the query string.
    pub(crate) fn params<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_urlencoded::from_str(self.query).map_err(|error| invalid("the query", &error))
    }

    /// Parses the JSON body.
    pub(crate) fn input<T: DeserializeOwned>(&self) -> Result<T, Error> {
        let count = count_values(self.body);
        if count > VALUES_MAX {
            let expected = format!("at most {VALUES_MAX}: send less at once");
            return Err(Error::invalid("the number of values in the request", count, &expected));
        }
        serde_json::from_slice(self.body).map_err(|error| invalid("the request body", &error))
    }
}

/// Counts the values of a JSON text, without the arrays and objects that contain them.
fn count_values(json: &[u8]) -> usize {
    let (mut count, mut is_in_string, mut bytes) = (1, false, json.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => {
                bytes.next();
            }
            b',' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

fn invalid(part: &str, error: &dyn std::error::Error) -> Error {
    // The parser's message can quote a value of any length.
    let reason: String = error.to_string().chars().take(200).collect();
    Error::invalid(part, format!("invalid ({reason:?})"), "the parameters that the console sends")
}

/// Serializes a response. Integers that can exceed 2^53 must be strings, because JavaScript would
/// round them.
pub(crate) fn json(view: &impl Serialize) -> Result<String, Error> {
    let json = serde_json::to_string(view);
    json.map_err(|error| Error::internal(format!("failed to serialize view: {error}")))
}

/// The body of a successful response.
pub(crate) enum Reply {
    Json(String),
    /// Bytes that the browser saves to a file, and never displays.
    Download(Bytes),
}

impl From<String> for Reply {
    fn from(json: String) -> Self {
        Self::Json(json)
    }
}

impl From<Bytes> for Reply {
    fn from(bytes: Bytes) -> Self {
        Self::Download(bytes)
    }
}

pub(crate) type Handler = for<'a> fn(&'a ViewRequest<'a>) -> BoxFuture<'a, Result<Reply, Error>>;

/// A path of the API.
pub(crate) struct Route {
    /// The path after `/api/`.
    pub(crate) path: &'static str,
    /// The mode that the route needs. `Full` routes take POST; the others take GET.
    pub(crate) needs: Mode,
    /// Whether a GET route takes POST too, for contents that must not be part of a URL.
    pub(crate) takes_contents: bool,
    pub(crate) handler: Handler,
}

impl Route {
    /// Whether the route treats a request with this method as one that must be a POST.
    pub(crate) fn is_post(&self, method: &Method) -> bool {
        self.needs == Mode::Full || self.takes_contents && method == Method::POST
    }
}

/// Declares a [`Route`]: `route!(Read "queue/messages" => browse)`. The handler is an
/// `async fn(&ViewRequest<'_>)` that returns `Result<String, Error>` for JSON, or
/// `Result<Bytes, Error>` for a download. `sync` marks a handler that is not `async`.
macro_rules! route {
    ($needs:ident $path:literal => sync $handler:path) => {
        $crate::request::Route {
            path: $path,
            needs: $crate::options::Mode::$needs,
            takes_contents: false,
            handler: |request| Box::pin(async move { $handler(request).map(Into::into) }),
        }
    };
    ($needs:ident $path:literal => $handler:path) => {
        $crate::request::Route {
            path: $path,
            needs: $crate::options::Mode::$needs,
            takes_contents: false,
            handler: |request| Box::pin(async move { $handler(request).await.map(Into::into) }),
        }
    };
}
pub(crate) use route;
