//! Routes and authenticates requests to the HTTP endpoint.

use std::sync::Arc;

use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use kontiki_broker::{Broker, Client, Error, Listener, Protocol, Session};
use kontiki_gateway::authorization::Authorization;
use kontiki_gateway::peer_info::PeerInfo;

use crate::{assets, errors, views};

/// Readiness check. Returns an optional warning for operators if the node is ready, or the reason
/// why it is not.
pub type ReadinessCheck = Arc<dyn Fn() -> Result<Option<String>, String> + Send + Sync>;

/// The data sources of the HTTP endpoint. Cheap to clone.
#[derive(Clone)]
pub struct HttpEndpoint {
    /// The node id.
    pub node: u32,
    /// Renders `/metrics` in the Prometheus text format.
    pub metrics: Arc<dyn Fn() -> String + Send + Sync>,
    /// The check behind `/readyz`.
    pub ready: ReadinessCheck,
    /// Returns the broker for the console; `None` while the node is starting.
    pub broker: Arc<dyn Fn() -> Option<Broker> + Send + Sync>,
}

pub(crate) const JSON: &str = "application/json";
pub(crate) const TEXT: &str = "text/plain; charset=utf-8";

/// Content Security Policy of the console: a page may load from and connect to only its own node.
const CONTENT_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src \
                              'self'; connect-src 'self'; base-uri 'none'; form-action 'self'; \
                              frame-ancestors 'none'";

impl HttpEndpoint {
    /// Handles one request.
    pub async fn respond<B>(&self, request: &Request<B>, peer: &PeerInfo) -> Response<String> {
        let method = request.method();
        if method != Method::GET && method != Method::HEAD {
            let text = format!("method {method} is not allowed, use GET\n");
            let mut response = build_response(StatusCode::METHOD_NOT_ALLOWED, TEXT, text);
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
            return response;
        }
        match request.uri().path() {
            "/metrics" => {
                let content_type = prometheus_client::encoding::prometheus_text::CONTENT_TYPE;
                build_response(StatusCode::OK, content_type, (self.metrics)())
            }
            "/livez" => self.status_response(StatusCode::OK, "live", ("why", None)),
            "/readyz" => match (self.ready)() {
                Ok(warning) => self.status_response(StatusCode::OK, "ready", ("warning", warning)),
                Err(reason) => self.status_response(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "not ready",
                    ("why", Some(reason)),
                ),
            },
            _ => self.console(request, peer).await,
        }
    }

    fn status_response(
        &self,
        status: StatusCode,
        state: &str,
        (key, text): (&str, Option<String>),
    ) -> Response<String> {
        let mut body = serde_json::json!({ "node": self.node, "status": state });
        if let Some(text) = text {
            body[key] = text.into();
        }
        build_response(status, JSON, format!("{body}\n"))
    }

    async fn console<B>(&self, request: &Request<B>, peer: &PeerInfo) -> Response<String> {
        let mut response = match (self.broker)() {
            None => self.starting(),
            Some(broker) => match authenticate(&broker, request.headers(), peer).await {
                Ok(session) => self.console_page(request.uri(), &session).await,
                Err(error) => errors::error_response(&error),
            },
        };
        for (name, value) in [
            (header::CONTENT_SECURITY_POLICY, CONTENT_POLICY),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (header::REFERRER_POLICY, "no-referrer"),
            (header::HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        ] {
            response.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        response
    }

    /// Returns the 503 response of a starting node. The `Refresh` header makes browsers retry.
    fn starting(&self) -> Response<String> {
        let reason = (self.ready)().err().unwrap_or_default();
        let text = format!("Node {} is starting: {reason}\n", self.node);
        let mut response = build_response(StatusCode::SERVICE_UNAVAILABLE, TEXT, text);
        response.headers_mut().insert(header::REFRESH, HeaderValue::from_static("2"));
        response
    }

    async fn console_page(&self, uri: &http::Uri, session: &Session) -> Response<String> {
        let (path, query) = (uri.path(), uri.query().unwrap_or_default());
        if let Some((content_type, text)) = assets::file(path, self.node) {
            return build_response(StatusCode::OK, content_type, text);
        }
        let view_request =
            views::ViewRequest { node: self.node, session, query, ready: &self.ready };
        match views::view(path, view_request).await {
            Some(Ok(view)) => build_response(StatusCode::OK, JSON, view),
            Some(Err(error)) => errors::error_response(&error),
            None => {
                let text =
                    "page not found; available: /, /metrics, /livez and /readyz\n".to_owned();
                build_response(StatusCode::NOT_FOUND, TEXT, text)
            }
        }
    }
}

/// Authenticates a request, with the same rules as the other protocols.
async fn authenticate(
    broker: &Broker,
    headers: &http::HeaderMap,
    peer: &PeerInfo,
) -> Result<Session, Error> {
    let client = if broker.authenticator().is_enabled() {
        let authorization = Authorization::from_headers(headers)?;
        let from = peer.remote_address().map(|from| from.ip());
        let authenticator = broker.authenticator().with_protocol(Protocol::Http.name());
        let identity = authenticator.authenticate(authorization.credentials(peer), from).await?;
        peer.charge_to(&identity.client)?;
        identity.client
    } else {
        Client::anonymous()
    };
    Ok(broker.session(Listener::unnamed(Protocol::Http), client))
}

pub(crate) fn build_response(
    status: StatusCode,
    content_type: &'static str,
    body: String,
) -> Response<String> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
