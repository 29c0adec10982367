//! Routes and authenticates requests to the HTTP endpoint.

use std::sync::Arc;

use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use kontiki_broker::{Broker, Client, Error, Listener, Protocol, Session};
use kontiki_gateway::authorization::Authorization;
use kontiki_gateway::line::Line;

use crate::{refusal, shell, views};

/// Readiness check. Returns an optional warning for operators if the node is ready, or the reason
/// why it is not.
pub type Ready = Arc<dyn Fn() -> Result<Option<String>, String> + Send + Sync>;

/// The data sources of the HTTP endpoint. Cheap to clone.
#[derive(Clone)]
pub struct Pages {
    /// The node id.
    pub node: u32,
    /// Renders `/metrics` in the Prometheus text format.
    pub metrics: Arc<dyn Fn() -> String + Send + Sync>,
    /// The check behind `/readyz`.
    pub ready: Ready,
    /// Returns the broker for the console; `None` while the node is starting.
    pub broker: Arc<dyn Fn() -> Option<Broker> + Send + Sync>,
}

pub(crate) const JSON: &str = "application/json";
pub(crate) const TEXT: &str = "text/plain; charset=utf-8";

/// Content Security Policy of the console: a page may load from and connect to only its own node.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'self'; \
                      frame-ancestors 'none'";

impl Pages {
    /// Handles one request.
    pub async fn answer<B>(&self, request: &Request<B>, line: &Line) -> Response<String> {
        let method = request.method();
        if method != Method::GET && method != Method::HEAD {
            let text = format!("method {method} is not allowed, use GET\n");
            let mut answer = page(StatusCode::METHOD_NOT_ALLOWED, TEXT, text);
            answer.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
            return answer;
        }
        match request.uri().path() {
            "/metrics" => {
                let kind = prometheus_client::encoding::prometheus_text::CONTENT_TYPE;
                page(StatusCode::OK, kind, (self.metrics)())
            }
            "/livez" => self.state(StatusCode::OK, "live", ("why", None)),
            "/readyz" => match (self.ready)() {
                Ok(warning) => self.state(StatusCode::OK, "ready", ("warning", warning)),
                Err(why) => {
                    self.state(StatusCode::SERVICE_UNAVAILABLE, "not ready", ("why", Some(why)))
                }
            },
            _ => self.console(request, line).await,
        }
    }

    fn state(
        &self,
        status: StatusCode,
        state: &str,
        (key, text): (&str, Option<String>),
    ) -> Response<String> {
        let mut body = serde_json::json!({ "node": self.node, "status": state });
        if let Some(text) = text {
            body[key] = text.into();
        }
        page(status, JSON, format!("{body}\n"))
    }

    async fn console<B>(&self, request: &Request<B>, line: &Line) -> Response<String> {
        let mut answer = match (self.broker)() {
            None => self.starting(),
            Some(broker) => match enter(&broker, request.headers(), line).await {
                Ok(session) => self.shown(request.uri(), &session).await,
                Err(error) => refusal::answer(&error),
            },
        };
        for (name, value) in [
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (header::REFERRER_POLICY, "no-referrer"),
            (header::HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        ] {
            answer.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        answer
    }

    /// Returns the 503 response of a starting node. The `Refresh` header makes browsers retry.
    fn starting(&self) -> Response<String> {
        let why = (self.ready)().err().unwrap_or_default();
        let text = format!("Node {} is starting: {why}\n", self.node);
        let mut answer = page(StatusCode::SERVICE_UNAVAILABLE, TEXT, text);
        answer.headers_mut().insert(header::REFRESH, HeaderValue::from_static("2"));
        answer
    }

    async fn shown(&self, uri: &http::Uri, session: &Session) -> Response<String> {
        let (path, query) = (uri.path(), uri.query().unwrap_or_default());
        if let Some((kind, text)) = shell::file(path, self.node) {
            return page(StatusCode::OK, kind, text);
        }
        let asked = views::Asked { node: self.node, session, query, ready: &self.ready };
        match views::view(path, asked).await {
            Some(Ok(view)) => page(StatusCode::OK, JSON, view),
            Some(Err(error)) => refusal::answer(&error),
            None => {
                let text =
                    "page not found; available: /, /metrics, /livez and /readyz\n".to_owned();
                page(StatusCode::NOT_FOUND, TEXT, text)
            }
        }
    }
}

/// Authenticates a request, with the same rules as the other protocols.
async fn enter(broker: &Broker, headers: &http::HeaderMap, line: &Line) -> Result<Session, Error> {
    let client = if broker.door().is_closed() {
        let said = Authorization::of(headers)?;
        let from = line.from().map(|from| from.ip());
        let door = broker.door().via(Protocol::Http.name());
        let entry = door.enter(said.credentials(line), from).await?;
        line.belongs_to(&entry.client)?;
        entry.client
    } else {
        Client::anonymous()
    };
    Ok(broker.session(Listener::own(Protocol::Http), client))
}

pub(crate) fn page(status: StatusCode, kind: &'static str, body: String) -> Response<String> {
    let mut answer = Response::new(body);
    *answer.status_mut() = status;
    let headers = answer.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    answer
}
