//! The HTTP port of a running process: `/metrics`, `/status` and the probes.

mod guard;

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use http::{Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use self::guard::{Guard, Page, read_tokens};
use crate::http::{Scope, client, read_body};
use crate::monitor::{Monitor, Status, metrics};
use crate::{Defaults, Error, tls};

/// A connection serves one request, within this time.
const TIMEOUT: Duration = Duration::from_secs(5);
const CONNECTIONS_MAX: usize = 64;
const STATUS_BYTES_MAX: usize = 16 << 20;
const TEXT: &str = "text/plain";

/// The port at which a running process serves its status and metrics.
#[derive(Debug, Clone)]
pub struct Port {
    /// The address to listen on.
    pub address: SocketAddr,
    /// A file with bearer tokens, one per line. It is read for each request.
    pub token_file: Option<PathBuf>,
    /// The port's certificate, in PEM format. It and its key are read for each connection.
    pub certificate_file: Option<PathBuf>,
    /// The key of the certificate. Only the running process needs it.
    pub key_file: Option<PathBuf>,
    /// Whether other machines may reach the port without TLS or a token file.
    pub is_insecure: bool,
    /// The clusters that the links log in to.
    clusters: Vec<Defaults>,
}

/// The report of a running process on one link.
pub(crate) enum Report {
    Status(Status),
    /// The process has refused to tell more than whether the link is ready.
    Refused {
        is_ready: bool,
        reason: String,
    },
}

impl Port {
    pub(crate) fn new(address: SocketAddr, mut clusters: Vec<Defaults>) -> Self {
        clusters.retain(|cluster| cluster.security.has_login());
        let (token_file, certificate_file, key_file) = (None, None, None);
        Self { address, token_file, certificate_file, key_file, is_insecure: false, clusters }
    }

    /// Checks that a process can serve the port, and returns its TLS settings.
    pub(crate) fn check(&self) -> Result<Option<TlsAcceptor>, Error> {
        self.token_file.as_deref().map(read_tokens).transpose()?;
        let tls = self.acceptor()?;
        let is_protected = tls.is_some() && self.token_file.is_some();
        if is_protected || self.is_insecure || self.address.ip().to_canonical().is_loopback() {
            return Ok(tls);
        }
        Err(Error::Config(format!(
            "other machines can reach {}, so it needs TLS and authentication: pass --listen-cert, \
             --listen-key and --metrics-token-file, or --insecure on a trusted network",
            self.address
        )))
    }

    fn acceptor(&self) -> Result<Option<TlsAcceptor>, Error> {
        match (&self.certificate_file, &self.key_file) {
            (Some(certificate), Some(key)) => tls::acceptor(certificate, key).map(Some),
            (None, None) => Ok(None),
            _ => Err(Error::Config("pass both --listen-cert and --listen-key".to_owned())),
        }
    }

    pub(crate) fn scheme(&self) -> &'static str {
        if self.certificate_file.is_some() { "https" } else { "http" }
    }

    pub(crate) async fn bind(&self) -> Result<TcpListener, Error> {
        let address = self.address;
        TcpListener::bind(address).await.map_err(|error| {
            let advice = "choose another --listen";
            Error::Conflict(format!("failed to listen on {address}: {error}: {advice}"))
        })
    }

    /// Serves connections. `tls` is the result of [`check`](Self::check).
    pub(crate) async fn serve(
        &self,
        listener: TcpListener,
        mut tls: Option<TlsAcceptor>,
        monitors: Vec<Arc<Monitor>>,
    ) -> Infallible {
        let guard = Guard::new(self.token_file.clone(), self.clusters.clone());
        let (pages, mut connections) = (Arc::new(Pages { guard, monitors }), JoinSet::new());
        loop {
            while connections.try_join_next().is_some() {}
            if connections.len() >= CONNECTIONS_MAX {
                connections.join_next().await;
            }
            let Ok((stream, _)) = listener.accept().await else {
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            // The files do not match while they are being replaced.
            tls = self.acceptor().unwrap_or(tls);
            let (pages, tls) = (Arc::clone(&pages), tls.clone());
            connections.spawn(tokio::time::timeout(TIMEOUT, async move {
                let Some(tls) = tls else { return pages.serve(stream).await };
                if let Ok(stream) = tls.accept(stream).await {
                    pages.serve(stream).await;
                }
            }));
        }
    }

    /// Asks the process at this port about the link `name`. Returns `None` if none runs it.
    pub(crate) async fn query(&self, name: &str) -> Result<Option<Report>, Error> {
        let mut address = self.address;
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let tls = self.certificate_file.as_deref().map(tls::pinned).transpose()?;
        let tokens = self.token_file.as_deref().map(read_tokens).transpose()?.unwrap_or_default();
        let login = || self.clusters.iter().rev().find_map(|it| it.security.authorization());
        let is_private = tls.is_some() || address.ip().to_canonical().is_loopback();
        let authorization = tokens.first().map(|token| format!("Bearer {token}")).or_else(login);
        let url = format!("{}://{address}/status", self.scheme());
        let report = async {
            let client = client(Scope::Private, tls.unwrap_or_else(tls::unused), TIMEOUT).ok()?;
            let mut request = client.get(&url);
            if let Some(authorization) = authorization.filter(|_| is_private) {
                request = request.header(AUTHORIZATION, authorization);
            }
            let response = request.send().await.ok()?;
            let is_refused = !response.status().is_success();
            let body = read_body(response, STATUS_BYTES_MAX).await.ok()?;
            if !is_refused {
                let all: Vec<Status> = serde_json::from_slice(&body).ok()?;
                return all.into_iter().find(|it| it.name == name).map(Report::Status);
            }
            let probe = client.get(format!("{url}?ready={name}")).send().await.ok()?.status();
            let reason = format!("{:.300}", String::from_utf8_lossy(&body).trim());
            matches!(probe, StatusCode::OK | StatusCode::SERVICE_UNAVAILABLE)
                .then(|| Report::Refused { is_ready: probe.is_success(), reason })
        };
        Ok(report.await)
    }
}

struct Pages {
    guard: Guard,
    monitors: Vec<Arc<Monitor>>,
}

impl Pages {
    async fn serve(&self, stream: impl AsyncRead + AsyncWrite + Unpin) {
        let service =
            service_fn(|request| async { Ok::<_, Infallible>(self.respond(request).await) });
        let mut builder = http1::Builder::new();
        // An error concerns only this client.
        let _ = builder.keep_alive(false).serve_connection(TokioIo::new(stream), service).await;
    }

    async fn respond(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        let uri = request.uri();
        let page = match (uri.path(), uri.query().and_then(|it| it.strip_prefix("ready"))) {
            ("/livez", _) => return response(StatusCode::OK, TEXT, "ok\n"),
            ("/status", Some(link)) => return self.readiness(link.strip_prefix('=')),
            ("/status", None) => Page::Status,
            ("/metrics", _) => Page::Metrics,
            _ => return response(StatusCode::NOT_FOUND, TEXT, "use /metrics, /status or /livez\n"),
        };
        let header = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        match (self.guard.check(header.unwrap_or_default(), page).await, page) {
            (Err((status, text)), _) => response(status, TEXT, text),
            (Ok(()), Page::Metrics) => {
                response(StatusCode::OK, "text/plain; version=0.0.4", metrics(&self.monitors))
            }
            (Ok(()), Page::Status) => {
                let all = Vec::from_iter(self.monitors.iter().map(|monitor| monitor.status()));
                let json = serde_json::to_string(&all).expect("a status is serializable");
                response(StatusCode::OK, "application/json", json)
            }
        }
    }

    /// Answers the probe of one link, or of all. It needs no login, so it names nothing.
    fn readiness(&self, link: Option<&str>) -> Response<Full<Bytes>> {
        let selected = self.monitors.iter().filter(|it| link.is_none_or(|name| it.name() == name));
        match selected.map(|monitor| monitor.is_ready()).min() {
            Some(true) => response(StatusCode::OK, TEXT, "ready\n"),
            Some(false) => response(StatusCode::SERVICE_UNAVAILABLE, TEXT, "not ready\n"),
            None => response(StatusCode::NOT_FOUND, TEXT, "no such link\n"),
        }
    }
}

fn response(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    if status == StatusCode::UNAUTHORIZED {
        headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"Kontiki\""));
    }
    response
}

#[cfg(test)]
mod tests {
    use kontiki_client::Security;

    use super::*;

    #[test]
    fn a_reachable_port_needs_tls_and_tokens() {
        let port = |address: &str| Port::new(address.parse().unwrap(), Vec::new());
        assert!(port("[::1]:1").check().is_ok());
        let error = port("0.0.0.0:1").check().err().expect("the port is open").to_string();
        assert!(error.contains("--listen-cert") && error.contains("--insecure"), "{error}");
        let file = tempfile::NamedTempFile::new().unwrap();
        let port = Port { token_file: Some(file.path().to_owned()), ..port("0.0.0.0:1") };
        assert!(port.check().is_err(), "the token would travel in plain text");
        assert!(Port { is_insecure: true, ..port }.check().is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn passwords_cannot_be_guessed_quickly() {
        let security = Security::default().password("link", "correct horse");
        let cluster = Defaults { bootstrap: vec!["127.0.0.1:1".to_owned()], security };
        let guard = Guard::new(None, vec![cluster]);
        let is_throttled = async || {
            let refusal = guard.check("Basic YTpi", Page::Metrics).await.unwrap_err();
            refusal.0 == http::StatusCode::TOO_MANY_REQUESTS
        };
        for attempt in 0..6 {
            assert_eq!(is_throttled().await, attempt == 5);
        }
        tokio::time::sleep(std::time::Duration::from_secs(60)).await;
        assert!(!is_throttled().await);
    }

    #[tokio::test]
    async fn a_link_with_a_login_or_tokens_refuses_strangers() {
        let is_open = async |token_file, security, header| {
            let cluster = Defaults { bootstrap: vec!["127.0.0.1:1".to_owned()], security };
            let Port { clusters, .. } = Port::new(([127, 0, 0, 1], 1).into(), vec![cluster]);
            Guard::new(token_file, clusters).check(header, Page::Metrics).await.is_ok()
        };
        let login = Security::default().password("link", "correct horse");
        assert!(is_open(None, Security::default(), "").await);
        assert!(!is_open(None, login.clone(), "").await);
        let file = tempfile::NamedTempFile::new().unwrap();
        let tokens = || Some(file.path().to_owned());
        std::fs::write(&file, "# comment\nthe-old-token\n\nthe-new-token\n").unwrap();
        assert!(is_open(tokens(), login, "Bearer the-old-token").await);
        std::fs::write(&file, "# comment\n\nthe-new-token\n").unwrap();
        for header in ["", "Bearer ", "Bearer # comment", "Bearer the-old-token"] {
            assert!(!is_open(tokens(), Security::default(), header).await, "{header}");
        }
    }
}
