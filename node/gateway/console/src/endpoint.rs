//! Routes and authenticates requests to the HTTP endpoint.

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use kontiki_broker::access::Credentials;
use kontiki_broker::{Broker, Client, Code, Error, Kind, Listener, Protocol, Session};
use kontiki_gateway::authorization::Authorization;
use kontiki_gateway::http::{Incoming, Peer, evictable, read_body};
use kontiki_gateway::peer_info::PeerInfo;

use crate::body::BODY_LIMITS;
use crate::login::{Login, Step};
use crate::options::{Mode, Options};
use crate::request::{Reply, Route, ViewRequest};
use crate::response::{JSON, TEXT, build_response, redirect};
use crate::session::open_session;
use crate::{assets, dev, errors, guard, logout, scrape, views};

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
    /// Whether clients must log in, which is known before the broker has started.
    pub has_logins: bool,
    /// The check behind `/readyz`.
    pub ready: ReadinessCheck,
    /// Returns the broker for the console; `None` while the node is starting.
    pub broker: Arc<dyn Fn() -> Option<Broker> + Send + Sync>,
    /// The console's settings.
    pub options: Arc<Options>,
    /// Single sign-on, if it is enabled.
    pub login: Option<Arc<Login>>,
}

/// The path that makes a browser prompt for a password although single sign-on is enabled. It is
/// beside the pages, because browsers reuse a password only in the directory that asked for it.
const PASSWORD_PATH: &str = "/password";

/// Selects the form of decoded previews.
const PREVIEW_HEADER: &str = "kontiki-preview";

/// Content Security Policy of the console: a page may load from and connect to only its own node.
const CONTENT_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src \
                              'self'; connect-src 'self'; base-uri 'none'; form-action 'self'; \
                              frame-ancestors 'none'; require-trusted-types-for 'script'";

impl HttpEndpoint {
    /// Handles one request.
    pub async fn respond(&self, request: Request<Incoming>, peer: &Peer) -> Response<Bytes> {
        let (uri, url) = (request.uri().clone(), self.options.public_url());
        let base = url.as_ref().map_or("", |url| url.path().trim_end_matches('/'));
        // A proxy may or may not have removed the console's path.
        let path = uri
            .path()
            .strip_prefix(base)
            .filter(|rest| rest.starts_with('/'))
            .unwrap_or(uri.path());
        let route = path.strip_prefix("/api/");
        let route = route.and_then(|path| views::routes().find(|route| route.path == path));
        let method = request.method();
        let is_post = route.is_some_and(|route| route.is_post(method))
            || Step::at(path).is_some_and(Step::is_post)
            || path == dev::KAFKA_ADDRESS_PATH
                && (self.broker)().is_some_and(|broker| broker.open_dev().is_some());
        let (allowed, is_allowed) = if is_post {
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
        match path {
            "/metrics" => Box::pin(self.scrape(request.headers(), &peer.info)).await,
            "/livez" => self.status_response(StatusCode::OK, "live", ("why", None)),
            "/readyz" => match (self.ready)() {
                Ok(warning) => self.status_response(StatusCode::OK, "ready", ("warning", warning)),
                Err(reason) => self.status_response(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "not ready",
                    ("why", Some(reason)),
                ),
            },
            logout::PATH => logout::respond(request.headers()),
            // Relative URLs need the final slash.
            _ if path == base && assets::file(path).is_none() => redirect(&format!("{base}/")),
            _ => self.console((path, route), request, peer).await,
        }
    }

    async fn scrape(&self, headers: &http::HeaderMap, peer: &PeerInfo) -> Response<Bytes> {
        if self.has_logins {
            let Some(broker) = (self.broker)() else { return self.starting() };
            if !scrape::has_token(&broker, headers)
                && let Err(error) =
                    scrape::authorize(self.authenticate(&broker, headers, peer).await)
            {
                return errors::error_response(&error);
            }
        }
        let content_type = prometheus_client::encoding::prometheus_text::CONTENT_TYPE;
        build_response(StatusCode::OK, content_type, (self.metrics)())
    }

    fn status_response(
        &self,
        status: StatusCode,
        state: &str,
        (key, text): (&str, Option<String>),
    ) -> Response<Bytes> {
        let mut body = serde_json::json!({ "node": self.node, "status": state });
        if let Some(text) = text {
            body[key] = kontiki_text::mask_urls(&text).into();
        }
        build_response(status, JSON, format!("{body}\n"))
    }

    async fn console(
        &self,
        (path, route): (&str, Option<&Route>),
        request: Request<Incoming>,
        peer: &Peer,
    ) -> Response<Bytes> {
        let (head, body) = request.into_parts();
        let login = self.login.as_deref().filter(|_| path != PASSWORD_PATH);
        let mut response = match ((self.broker)(), login, Step::at(path)) {
            (None, ..) => self.starting(),
            (Some(broker), Some(login), Some(step)) => {
                Box::pin(login.respond(step, &broker, &head, &peer.info)).await
            }
            // The files contain no data, and show the login page.
            (Some(_), Some(_), None) if route.is_none() => static_file(path),
            (Some(broker), ..) => {
                match (self.authenticate(&broker, &head.headers, &peer.info).await, route) {
                    (Ok(session), Some(route)) => {
                        self.call(route, (&broker, &session), (&head, body), peer).await
                    }
                    (Ok(_), None) if path == PASSWORD_PATH => redirect("./"),
                    (Ok(session), None) => match broker.open_dev() {
                        Some(node) if path == dev::KAFKA_ADDRESS_PATH => {
                            dev::set_kafka_address(node, &session, (&head.headers, body), peer)
                                .await
                        }
                        Some(_) | None => static_file(path),
                    },
                    (Err(error), _) => errors::error_response(&error),
                }
            }
        };
        if let Some(login) = login.filter(|_| response.status() == StatusCode::UNAUTHORIZED) {
            login.challenge(response.headers_mut());
        }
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

    /// Returns the token of single sign-on. It precedes a password that the browser has cached.
    fn token(&self, headers: &http::HeaderMap) -> Option<String> {
        self.login.as_ref()?.token(headers)
    }

    async fn authenticate(
        &self,
        broker: &Broker,
        headers: &http::HeaderMap,
        peer: &PeerInfo,
    ) -> Result<Session, Error> {
        if !broker.authenticator().is_enabled() {
            return Ok(broker.session(Listener::unnamed(Protocol::Http), Client::anonymous()));
        }
        let authorization = match self.token(headers) {
            Some(token) => Authorization::Token(token),
            None => Authorization::from_headers(headers)?,
        };
        let credentials = authorization.credentials(peer);
        // These precede every renewal of a token or follow a logout, so they are no failed logins.
        let needs_token = self.login.is_some() && matches!(credentials, Credentials::Missing);
        if needs_token || logout::is_logged_out(&authorization) {
            return Err(Error::new(Kind::Denied, Code::NOT_AUTHENTICATED, "you are not logged in"));
        }
        Ok(open_session(broker, credentials, peer).await?.0)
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
        let container = broker.open_dev().and_then(|_| guard::container_name(&head.headers));
        let hosts =
            container.as_ref().map_or(&self.options.allowed_hosts[..], std::slice::from_ref);
        let refusal = |needed| guard::refusal(needed, mode, hosts, &head.headers);
        if let Some(reason) = refusal(route.needs) {
            session.audit_denial("console", "route", route.path);
            return build_response(StatusCode::FORBIDDEN, TEXT, format!("{reason}\n"));
        }
        let memory = session.memory();
        let body = if head.method != Method::POST {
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
            wants_readable: head.headers.get(PREVIEW_HEADER).is_some_and(|it| it == "readable"),
            can_log_out: self.token(&head.headers).is_some(),
            has_password: matches!(
                Authorization::from_headers(&head.headers),
                Ok(Authorization::Password(..))
            ),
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
