//! A minimal HTTP client for the nodes' endpoints (`/readyz`, `/livez`, `/metrics`).

use std::net::SocketAddrV4;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::wait::TIMEOUT;

/// Sends a GET request and returns the response's status and body.
///
/// # Errors
/// Returns a message if there is no valid HTTP response within [`TIMEOUT`].
pub async fn get(address: SocketAddrV4, path: &str) -> Result<(u16, String), String> {
    get_with(address, path, "").await
}

/// Like [`get`], with further header lines, each of which ends in CRLF.
pub async fn get_with(
    address: SocketAddrV4,
    path: &str,
    headers: &str,
) -> Result<(u16, String), String> {
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: {address}\r\n{headers}Connection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await?;
        Ok::<_, std::io::Error>(response)
    };
    let response = tokio::time::timeout(TIMEOUT, exchange)
        .await
        .map_err(|_| format!("http://{address}{path}: no response within {TIMEOUT:?}"))?
        .map_err(|e| format!("http://{address}{path}: {e}"))?;
    let text = String::from_utf8_lossy(&response);
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
    let status = head.split(' ').nth(1).and_then(|word| word.parse().ok());
    let status =
        status.ok_or_else(|| format!("http://{address}{path}: invalid HTTP response: {head:?}"))?;
    Ok((status, body.to_owned()))
}

/// Returns the sum of a metric's samples in a Prometheus text exposition, or `None` if it has none.
pub fn metric(exposition: &str, name: &str) -> Option<f64> {
    let samples = exposition.lines().filter_map(|line| {
        let rest = line.strip_prefix(name)?;
        rest.starts_with([' ', '{']).then(|| rest.rsplit(' ').next()?.parse::<f64>().ok())?
    });
    samples.fold(None, |sum, value| Some(sum.unwrap_or(0.0) + value))
}

#[cfg(test)]
mod tests {
    use super::metric;

    #[test]
    fn samples_of_one_metric_are_summed() {
        let exposition = "# HELP a b\na{x=\"1\"} 2\na{x=\"2\"} 3.5\nab 7\n";
        assert_eq!(metric(exposition, "a"), Some(5.5));
        assert_eq!(metric(exposition, "b"), None);
    }
}
