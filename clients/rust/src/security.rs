//! TLS and authentication settings of a client.

use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use encoding_rs::Encoding;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use kontiki_proto::v1;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use crate::connection::Connection;
use crate::conversion::Conversion;
use crate::{Error, Isolation};

/// Time after which a token file is read again.
const TOKEN_CACHE_TTL: Duration = Duration::from_secs(10);

/// TLS settings and credentials for [`Client::secured`](crate::Client::secured). By default,
/// connections are unencrypted and unauthenticated. A password or token implies TLS for every
/// address that is not [loopback](Self::is_loopback), unless
/// [plain text is allowed](Self::allow_plain_text).
///
/// ```no_run
/// use kontiki_client::{Client, Options, Security};
///
/// # fn main() -> Result<(), kontiki_client::Error> {
/// let security = Security::tls().authority_file("ca.crt")?.password("ann", "correct horse");
/// let client = Client::secured(Options::bootstrap(&["kontiki.example.com:9640"]), security)?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default)]
pub struct Security {
    tls: Option<ClientTlsConfig>,
    has_authority: bool,
    has_certificate: bool,
    /// `None` leaves it to the environment.
    allows_plain_text: Option<bool>,
    credentials: Credentials,
}

/// The credentials that are sent with each call.
#[derive(Clone, Default)]
enum Credentials {
    #[default]
    Anonymous,
    Header(http::HeaderValue),
    /// A bearer token in a file that another process may rotate.
    TokenFile(Arc<TokenFile>),
}

impl Credentials {
    fn header(&self) -> Option<http::HeaderValue> {
        match self {
            Self::Anonymous => None,
            Self::Header(value) => Some(value.clone()),
            // If the file is unreadable, send no credentials; the node reports the error.
            Self::TokenFile(file) => file.read().ok(),
        }
    }
}

struct TokenFile {
    path: PathBuf,
    read: Mutex<Option<(Instant, http::HeaderValue)>>,
}

impl fmt::Debug for Security {
    /// Omits keys and credentials.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Security").field("tls", &self.tls.is_some()).finish_non_exhaustive()
    }
}

impl Security {
    /// Enables TLS, verifying node certificates against the system's root certificates.
    #[must_use]
    pub fn tls() -> Self {
        Self { tls: Some(ClientTlsConfig::new()), ..Self::default() }
    }

    /// Sets whether a password or token may go to another machine without TLS, for example because
    /// a service mesh encrypts the connection. This does not turn off any TLS setting.
    #[must_use]
    pub fn allow_plain_text(self, allowed: bool) -> Self {
        Self { allows_plain_text: Some(allowed), ..self }
    }

    /// Returns the value of [`allow_plain_text`](Self::allow_plain_text). By default, it is true
    /// only if the environment has `KONTIKI_TLS=false`.
    #[must_use]
    pub fn allows_plain_text(&self) -> bool {
        let is_off = || std::env::var("KONTIKI_TLS").is_ok_and(|value| value == "false");
        self.allows_plain_text.unwrap_or_else(is_off)
    }

    /// Whether the host of `host:port` is `localhost` or a loopback address. Other names are not
    /// resolved, because a later lookup could have another result.
    #[must_use]
    pub fn is_loopback(address: &str) -> bool {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| ip.to_canonical().is_loopback())
    }

    /// Whether the connection to `address` uses TLS only because of the credentials.
    pub(crate) fn implies_tls(&self, address: &str) -> bool {
        self.tls.is_none()
            && !matches!(self.credentials, Credentials::Anonymous)
            && !Self::is_loopback(address)
            && !self.allows_plain_text()
    }

    fn map_tls(mut self, change: impl FnOnce(ClientTlsConfig) -> ClientTlsConfig) -> Self {
        self.tls = Some(change(self.tls.unwrap_or_default()));
        self
    }

    /// Sets the PEM-encoded CA certificate that verifies node certificates, instead of the system's
    /// root certificates.
    #[must_use]
    pub fn authority(self, pem: impl AsRef<[u8]>) -> Self {
        let changed = self.map_tls(|tls| tls.ca_certificate(Certificate::from_pem(pem)));
        Self { has_authority: true, ..changed }
    }

    /// Like [`authority`](Self::authority), but reads the CA certificate from a file.
    ///
    /// # Errors
    /// Returns INVALID if the file cannot be read.
    pub fn authority_file(self, path: impl AsRef<Path>) -> Result<Self, Error> {
        Ok(self.authority(read(path.as_ref())?))
    }

    /// Sets the PEM-encoded client certificate and private key for mutual TLS.
    #[must_use]
    pub fn certificate(self, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Self {
        let changed = self.map_tls(|tls| tls.identity(Identity::from_pem(certificate, key)));
        Self { has_certificate: true, ..changed }
    }

    /// Like [`certificate`](Self::certificate), but reads the certificate and key from files.
    ///
    /// # Errors
    /// Returns INVALID if either file cannot be read.
    pub fn certificate_files(
        self,
        certificate: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Result<Self, Error> {
        Ok(self.certificate(read(certificate.as_ref())?, read(key.as_ref())?))
    }

    /// Sets the name to expect in node certificates instead of the host that is connected to, for
    /// example when connecting through a tunnel.
    #[must_use]
    pub fn server_name(self, name: impl Into<String>) -> Self {
        self.map_tls(|tls| tls.domain_name(name))
    }

    /// Authenticates with a user name and password, or with an access key and its secret.
    #[must_use]
    pub fn password(self, user: &str, password: &str) -> Self {
        let encoded = STANDARD.encode(format!("{user}:{password}"));
        Self {
            credentials: Credentials::Header(sensitive_header(&format!("Basic {encoded}"))),
            ..self
        }
    }

    /// Authenticates with a bearer token.
    ///
    /// # Errors
    /// Returns INVALID if the token is empty or contains anything but visible ASCII characters.
    pub fn token(self, token: &str) -> Result<Self, Error> {
        let value = bearer(token).ok_or_else(|| {
            Error::invalid("invalid token: expected visible ASCII characters without spaces")
        })?;
        Ok(Self { credentials: Credentials::Header(value), ..self })
    }

    /// Authenticates with a bearer token from a file. The token is cached for 10 seconds and then
    /// read again, so it can be rotated.
    ///
    /// # Errors
    /// Returns INVALID if the file cannot be read or contains no valid token.
    pub fn token_file(self, path: impl Into<PathBuf>) -> Result<Self, Error> {
        let file = TokenFile { path: path.into(), read: Mutex::default() };
        file.read()?;
        Ok(Self { credentials: Credentials::TokenFile(Arc::new(file)), ..self })
    }

    /// Whether there is a password, a token or a client certificate.
    #[doc(hidden)]
    #[must_use]
    pub fn has_login(&self) -> bool {
        self.has_certificate || !matches!(self.credentials, Credentials::Anonymous)
    }

    /// Returns the value of the header `authorization` that a call sends.
    #[doc(hidden)]
    #[must_use]
    pub fn authorization(&self) -> Option<String> {
        Some(self.credentials.header()?.to_str().ok()?.to_owned())
    }

    /// Returns the endpoint of the node at `host:port`.
    pub(crate) fn endpoint(&self, address: &str) -> Result<Endpoint, tonic::transport::Error> {
        let implied = self.implies_tls(address).then(ClientTlsConfig::new);
        let Some(tls) = self.tls.clone().or(implied) else {
            return Endpoint::from_shared(format!("http://{address}"));
        };
        let tls = if self.has_authority { tls } else { tls.with_native_roots() };
        Endpoint::from_shared(format!("https://{address}"))?.tls_config(tls)
    }

    /// Wraps a connection in a channel that adds the credentials to each call.
    pub(crate) fn channel(&self, connection: Arc<Connection>) -> Channel {
        Channel {
            transport: connection.transport.clone(),
            connection,
            credentials: self.credentials.clone(),
            conversion: Conversion::default(),
            isolation: None,
        }
    }
}

/// Reads a file. Text with a byte-order mark, as Windows tools write it, is converted to UTF-8.
fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let failed =
        |reason: String| Error::invalid(format!("failed to read {}: {reason}", path.display()));
    let bytes = std::fs::read(path).map_err(|error| failed(error.to_string()))?;
    to_utf8(bytes).map_err(failed)
}

fn to_utf8(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
    let Some((encoding, bom_len)) = Encoding::for_bom(&bytes) else { return Ok(bytes) };
    match encoding.decode_without_bom_handling_and_without_replacement(&bytes[bom_len..]) {
        Some(text) => Ok(text.into_owned().into_bytes()),
        None => Err(format!("it is not valid {}: save it as UTF-8", encoding.name())),
    }
}

/// Returns a header value that is marked as sensitive, so that logs omit it.
fn sensitive_header(text: &str) -> http::HeaderValue {
    let mut value = http::HeaderValue::from_str(text).expect("Base64 is ASCII");
    value.set_sensitive(true);
    value
}

fn bearer(token: &str) -> Option<http::HeaderValue> {
    let token = token.trim();
    let is_valid = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
    is_valid.then(|| sensitive_header(&format!("Bearer {token}")))
}

impl TokenFile {
    fn read(&self) -> Result<http::HeaderValue, Error> {
        let mut cached = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((read_at, value)) = &*cached
            && read_at.elapsed() < TOKEN_CACHE_TTL
        {
            return Ok(value.clone());
        }
        let text = read(&self.path)?;
        let value = std::str::from_utf8(&text).ok().and_then(bearer);
        let value = value.ok_or_else(|| {
            Error::new(
                v1::ErrorKind::Invalid,
                format!("{} contains no valid token", self.path.display()),
            )
        })?;
        *cached = Some((Instant::now(), value.clone()));
        Ok(value)
    }
}

/// A connection to a node.
#[derive(Clone)]
pub(crate) struct Channel {
    transport: tonic::transport::Channel,
    pub(crate) connection: Arc<Connection>,
    credentials: Credentials,
    pub(crate) conversion: Conversion,
    /// `None` for the streams that read no records.
    pub(crate) isolation: Option<Isolation>,
}

impl fmt::Debug for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.transport.fmt(f)
    }
}

impl Service<http::Request<Body>> for Channel {
    type Response = http::Response<Body>;
    type Error = tonic::transport::Error;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Service::poll_ready(&mut self.transport, context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if let Some(value) = self.credentials.header() {
            request.headers_mut().insert(http::header::AUTHORIZATION, value);
        }
        self.conversion.apply(request.headers_mut());
        if let Some(isolation) = self.isolation {
            isolation.apply(request.headers_mut());
        }
        let open_call = self.connection.begin_call();
        let response = Service::call(&mut self.transport, request);
        Box::pin(async move {
            // Move `open_call` into the response body, so that a streaming call counts as open
            // until its body is dropped.
            let hold = move |status: tonic::Status| {
                let _ = &open_call;
                status
            };
            response.await.map(|response| response.map(|body| Body::new(body.map_err(hold))))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_omits_secrets() {
        let security = Security::tls().password("ann", "correct horse");
        let Credentials::Header(value) = &security.credentials else {
            panic!("expected a password header")
        };
        assert_eq!(value.as_bytes(), b"Basic YW5uOmNvcnJlY3QgaG9yc2U=");
        let shown = format!("{security:?} {value:?}");
        assert!(!shown.contains("correct") && !shown.contains("YW5u"), "{shown}");
    }

    #[test]
    fn credentials_imply_tls_beyond_loopback() {
        let anonymous = Security::default().allow_plain_text(false);
        let token = anonymous.clone().token("a").expect("the token is valid");
        for login in [anonymous.clone().password("ann", "correct horse"), token] {
            for host in ["localhost", "127.0.0.1", "127.8.9.1", "[::1]", "[::ffff:127.0.0.1]"] {
                assert!(!login.implies_tls(&format!("{host}:1")), "{host}");
            }
            for host in ["192.0.2.1", "[2001:db8::1]", "localhost.test", "127.0.0.1.test"] {
                let address = format!("{host}:1");
                assert!(login.implies_tls(&address) && !anonymous.implies_tls(&address), "{host}");
                assert!(!login.clone().allow_plain_text(true).implies_tls(&address), "{host}");
            }
        }
    }

    #[test]
    fn files_with_a_byte_order_mark_are_converted_to_utf8() {
        for file in [&b"ab"[..], b"\xef\xbb\xbfab", b"\xff\xfea\0b\0", b"\xfe\xff\0a\0b"] {
            assert_eq!(to_utf8(file.to_vec()), Ok(b"ab".to_vec()), "{file:?}");
        }
    }

    #[test]
    fn malformed_utf_16_is_refused() {
        for file in [&b"\xff\xfea\0b"[..], b"\xff\xfe\0\xd8a\0"] {
            let error = to_utf8(file.to_vec()).expect_err("a character is incomplete");
            assert_eq!(error, "it is not valid UTF-16LE: save it as UTF-8");
        }
    }

    #[test]
    fn a_token_is_checked_before_it_is_sent() {
        assert!(Security::default().token(" a.b.c\n").is_ok());
        assert!(Security::default().token("a b").is_err());
        assert!(Security::default().token("").is_err());
        let error =
            Security::default().token_file("/nowhere/token").expect_err("the file does not exist");
        assert!(error.message.contains("/nowhere/token"), "{error}");
    }
}
