//! Polls `/readyz` until the nodes are ready.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kontiki_gateway::tls::Tls;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::LOOK_AGAIN;

/// Timeout of one readiness request.
const PATIENCE: Duration = Duration::from_secs(2);
/// Interval between messages about a node that is not ready yet.
const TELL: Duration = Duration::from_secs(10);

/// Resolves when every node is ready. Periodically prints why a node is not.
pub async fn all(pages: Vec<(u16, u16)>, tls: Option<Arc<Tls>>) {
    for (id, port) in pages {
        let mut told = Instant::now();
        while let Err(why) = ask(port, tls.as_deref()).await {
            if told.elapsed() >= TELL {
                told = Instant::now();
                super::say(format!("node {id} is not ready: {why}\n"));
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }
}

/// Checks the `/readyz` endpoint on a local port.
///
/// # Errors
/// The reason why the node is not ready.
pub async fn ask(port: u16, tls: Option<&Tls>) -> Result<(), String> {
    let exchange = async {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        match tls {
            None => converse(stream).await,
            Some(tls) => {
                let name = ServerName::try_from("localhost").map_err(io::Error::other)?;
                converse(tls.connector().connect(name, stream).await?).await
            }
        }
    };
    let answer = tokio::time::timeout(PATIENCE, exchange).await;
    let answer = answer.map_err(|_| "the readiness check timed out".to_owned())?;
    judge(&answer.map_err(|error| error.to_string())?)
}

async fn converse(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<String> {
    let request = "GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok(answer)
}

fn judge(answer: &str) -> Result<(), String> {
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((answer, ""));
    if head.starts_with("HTTP/1.1 200 ") {
        return Ok(());
    }
    let body = serde_json::from_str::<serde_json::Value>(body).ok();
    let why = body.as_ref().and_then(|body| body["why"].as_str());
    Err(why.unwrap_or_else(|| head.lines().next().unwrap_or_default()).to_owned())
}

#[cfg(test)]
mod tests {
    use super::judge;

    #[test]
    fn an_answer_says_whether_and_why_not() {
        assert_eq!(judge("HTTP/1.1 200 OK\r\n\r\n{}"), Ok(()));
        let answer = "HTTP/1.1 503 Service Unavailable\r\na: b\r\n\r\n{\"why\":\"no leader\"}\n";
        assert_eq!(judge(answer), Err("no leader".to_owned()));
        assert_eq!(judge("HTTP/1.1 500 Oh\r\n\r\n"), Err("HTTP/1.1 500 Oh".to_owned()));
    }
}
