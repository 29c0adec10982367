//! Routes and authenticates requests to the HTTP endpoint.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use kontiki_broker::{Broker, Client, Error, Listener, Protocol, Session};
use kontiki_gateway::authorization::Authorization;
use kontiki_gateway::http::{BodyLimits, Incoming, Peer, evictable, read_body};
use kontiki_gateway::peer_info::PeerInfo;

use crate::options::{Mode, Options};
use crate::request::{Reply, Route, ViewRequest};
use crate::{assets, errors, guard, views};

/// The largest body holds a message of 16 MiB in Base64.
pub(crate) const BODY_LIMITS: BodyLimits = BodyLimits {
    bytes_max: 24 << 20,
    rejects_early: true,
    timeout: Duration::from_secs(60),
    memory_factor: 3,
    small_bytes: 16 << 10,
};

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
    /// The console's settings.
    pub options: Arc<Options>,
}

pub(crate) const JSON: &str = "application/json";
pub(crate) const TEXT: &str = "text/plain; charset=utf-8";

/// Content Security Policy of the console: a page may load from and connect to only its own node.
const CONTENT_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src \
                              'self'; connect-src 'self'; base-uri 'none'; form-action 'self'; \
                              frame-ancestors 'none'; require-trusted-types-for 'script'";

impl HttpEndpoint {
    /// Handles one request.
    pub async fn respond(&self, request: Request<Incoming>, peer: &Peer) -> Response<Bytes> {
        let path = request.uri().path().strip_prefix("/api/");
        let route = path.and_then(|path| views::routes().find(|route| route.path == path));
        let method = request.method();
        let (allowed, is_allowed) = if route.is_some_and(|route| route.needs == Mode::Full) {
            ("POST", method == Method::POST)
        } else {
            ("GET, HEAD", method == Method::GET || method == Method::HEAD)
        };
        if !is_allowed {
            let text = format!("method {method} is not allowed, use {allowed}\n");
            let mut response = build_response(StatusCode::METHOD_NOT_ALLOWED, TEXT, text);
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static(allowed));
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
            _ => self.console(route, request, peer).await,
        }
    }

    fn status_response(
        &self,
        status: StatusCode,
        state: &str,
        (key, text): (&str, Option<String>),
    ) -> Response<Bytes> {
        let mut body = serde_json::json!({ "node": self.node, "status": state });
        if let Some(text) = text {
            body[key] = text.into();
        }
        build_response(status, JSON, format!("{body}\n"))
    }

    async fn console(
        &self,
        route: Option<&Route>,
        request: Request<Incoming>,
        peer: &Peer,
    ) -> Response<Bytes> {
        let (head, body) = request.into_parts();
        let mut response = match (self.broker)() {
            None => self.starting(),
            Some(broker) => match (authenticate(&broker, &head.headers, &peer.info).await, route) {
                (Ok(session), Some(route)) => {
                    self.call(route, (&broker, &session), (&head, body), peer).await
                }
                (Ok(_), None) => static_file(head.uri.path()),
                (Err(error), _) => errors::error_response(&error),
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
    fn starting(&self) -> Response<Bytes> {
        let reason = (self.ready)().err().unwrap_or_default();
        let text = format!("Node {} is starting: {reason}\n", self.node);
        let mut response = build_response(StatusCode::SERVICE_UNAVAILABLE, TEXT, text);
        response.headers_mut().insert(header::REFRESH, HeaderValue::from_static("2"));
        response
    }

    async fn call(
        &self,
        route: &Route,
        (broker, session): (&Broker, &Session),
        (head, body): (&Parts, Incoming),
        peer: &Peer,
    ) -> Response<Bytes> {
        let mode = self.options.mode.resolve(broker.authenticator().is_enabled());
        let refusal =
            |needed| guard::refusal(needed, mode, &self.options.allowed_hosts, &head.headers);
        if let Some(reason) = refusal(route.needs) {
            session.audit_denial("console", "route", route.path);
            return build_response(StatusCode::FORBIDDEN, TEXT, format!("{reason}\n"));
        }
        let memory = session.memory();
        let body = if route.needs < Mode::Full {
            None
        } else if guard::is_json(&head.headers) {
            match read_body(body, &memory, BODY_LIMITS).await {
                Ok(body) => Some(body),
                Err(error) => return errors::body_error_response(&error),
            }
        } else {
            let text = "Content-Type must be application/json\n";
            return build_response(StatusCode::UNSUPPORTED_MEDIA_TYPE, TEXT, text);
        };
        let request = ViewRequest {
            node: self.node,
            broker,
            session,
            query: head.uri.query().unwrap_or_default(),
            body: body.as_ref().map(|(bytes, _)| &bytes[..]).unwrap_or_default(),
            ready: &self.ready,
            read_refusal: refusal(Mode::Read),
            write_refusal: refusal(Mode::Full),
        };
        match (route.handler)(&request).await {
            Ok(Reply::Json(json)) => {
                build_response(StatusCode::OK, JSON, evictable(json.into_bytes(), &memory, peer))
            }
            Ok(Reply::Download(bytes)) => {
                let body = evictable(bytes.into(), &memory, peer);
                let mut response = build_response(StatusCode::OK, "application/octet-stream", body);
                let attachment = HeaderValue::from_static("attachment");
                response.headers_mut().insert(header::CONTENT_DISPOSITION, attachment);
                response
            }
            Err(error) => errors::error_response(&error),
        }
    }
}

fn static_file(path: &str) -> Response<Bytes> {
    let Some((content_type, text)) = assets::file(path) else {
        let text = "page not found; available: /, /metrics, /livez and /readyz\n";
        return build_response(StatusCode::NOT_FOUND, TEXT, text);
    };
    build_response(StatusCode::OK, content_type, text)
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
    body: impl Into<Bytes>,
) -> Response<Bytes> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
