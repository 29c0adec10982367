//! Polls `/readyz` until the nodes are ready.

use std::io;
use std::time::Duration;

use kontiki_gateway::tls::Tls;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::READY_POLL_INTERVAL;
use super::node::Node;

/// Timeout of one request.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between messages about a node that is not ready yet.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Resolves when every node is ready, or is unready only for the reason `expected`. Periodically
/// prints why a node is not.
pub(super) async fn all(nodes: &[Node], tls: Option<&Tls>, expected: Option<&str>) {
    for (id, port) in nodes.iter().map(Node::http_endpoint) {
        let mut last_report = Instant::now();
        while let Err(reason) = probe(port, tls).await
            && Some(reason.as_str()) != expected
        {
            if last_report.elapsed() >= REPORT_INTERVAL {
                last_report = Instant::now();
                super::print_status(format!("node {id} is not ready: {reason}\n"));
            }
            tokio::time::sleep(READY_POLL_INTERVAL).await;
        }
    }
}

/// Checks the `/readyz` endpoint on a local port.
///
/// # Errors
/// The reason why the node is not ready.
pub async fn probe(port: u16, tls: Option<&Tls>) -> Result<(), String> {
    parse_readiness(&get(port, tls, "/readyz", None).await?)
}

/// Returns the response to a GET request on a local port, with its status line and headers.
pub(super) async fn get(
    port: u16,
    tls: Option<&Tls>,
    path: &str,
    authorization: Option<&str>,
) -> Result<String, String> {
    let login = authorization.map(|it| format!("Authorization: {it}\r\n")).unwrap_or_default();
    let head =
        format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n{login}Connection: close\r\n\r\n");
    let exchange = async {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        match tls {
            None => request(stream, &head).await,
            Some(tls) => {
                let name = ServerName::try_from("localhost").map_err(io::Error::other)?;
                request(tls.connector().connect(name, stream).await?, &head).await
            }
        }
    };
    let response = tokio::time::timeout(PROBE_TIMEOUT, exchange).await;
    let response = response.map_err(|_| format!("the request for {path} timed out"))?;
    response.map_err(|error| error.to_string())
}

async fn request(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    head: &str,
) -> io::Result<String> {
    stream.write_all(head.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

fn parse_readiness(response: &str) -> Result<(), String> {
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or((response, ""));
    if head.starts_with("HTTP/1.1 200 ") {
        return Ok(());
    }
    let body = serde_json::from_str::<serde_json::Value>(body).ok();
    let reason = body.as_ref().and_then(|body| body["why"].as_str());
    Err(reason.unwrap_or_else(|| head.lines().next().unwrap_or_default()).to_owned())
}

#[cfg(test)]
mod tests {
    use super::parse_readiness;

    #[test]
    fn response_is_parsed_as_ready_or_a_reason() {
        assert_eq!(parse_readiness("HTTP/1.1 200 OK\r\n\r\n{}"), Ok(()));
        let response = "HTTP/1.1 503 Service Unavailable\r\na: b\r\n\r\n{\"why\":\"no leader\"}\n";
        assert_eq!(parse_readiness(response), Err("no leader".to_owned()));
        assert_eq!(parse_readiness("HTTP/1.1 500 Oh\r\n\r\n"), Err("HTTP/1.1 500 Oh".to_owned()));
    }
}
