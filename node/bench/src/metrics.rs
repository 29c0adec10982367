//! Reads counters from a node's `/metrics` endpoint, without TLS.

use anyhow::Context as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Returns the values of metrics without labels, from one response.
pub async fn read<const N: usize>(address: &str, names: [&str; N]) -> anyhow::Result<[u64; N]> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n").await?;
    let mut text = String::new();
    stream.read_to_string(&mut text).await?;
    let mut values = [0; N];
    for (name, value) in names.into_iter().zip(&mut values) {
        let found = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        *value = found.with_context(|| format!("metric {name} not found at {address}"))?;
    }
    Ok(values)
}
