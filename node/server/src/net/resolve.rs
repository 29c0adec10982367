//! Resolves a host name and connects to it. The DNS lookup and each address have separate timeouts.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_raft::LOOKUP_TIMEOUT;
use tokio::time::{sleep, timeout};

/// The next address is tried after this long, while earlier attempts continue (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Returns the first successful connection to an address from `lookup`, or the last error.
pub(super) async fn connect_any<T, F: Future<Output = io::Result<T>>>(
    lookup: impl Future<Output = io::Result<Vec<SocketAddr>>>,
    connect_timeout: Duration,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<T> {
    let addresses = timeout(LOOKUP_TIMEOUT, lookup).await;
    let mut addresses = addresses.map_err(|_| timed_out("DNS lookup"))??.into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut error =
        io::Error::new(io::ErrorKind::NotFound, "the host name resolved to no addresses");
    loop {
        if let Some(address) = addresses.next() {
            attempts.push(timeout(connect_timeout, Box::pin(connect(address))));
        }
        tokio::select! {
            biased;
            attempt = attempts.next() => match attempt {
                Some(Ok(Ok(connection))) => return Ok(connection),
                Some(Ok(Err(failed))) => error = failed,
                Some(Err(_)) => error = timed_out("connection attempt"),
                None => return Err(error),
            },
            () = sleep(ATTEMPT_DELAY), if !addresses.as_slice().is_empty() => {}
        }
    }
}

fn timed_out(step: &str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("the {step} timed out"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENT: u16 = 1;
    const REFUSING: u16 = 2;
    const OPEN: u16 = 3;

    /// Simulates a DNS lookup and connection attempts, without sockets. Each port number stands for
    /// an outcome, such as a refusal.
    async fn connect(lookup_s: u64, ports: &[u16]) -> Result<u16, String> {
        let lookup = async {
            sleep(Duration::from_secs(lookup_s)).await;
            Ok(ports.iter().map(|port| SocketAddr::from(([127, 0, 0, 1], *port))).collect())
        };
        let attempt = |address: SocketAddr| async move {
            sleep(Duration::from_secs(1)).await;
            match address.port() {
                SILENT => std::future::pending().await,
                REFUSING => Err(io::Error::other("refused")),
                port => Ok(port),
            }
        };
        let connected = connect_any(lookup, Duration::from_secs(2), attempt).await;
        connected.map_err(|error| error.to_string())
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_lookup_has_its_own_timeout() {
        assert_eq!(connect(11, &[OPEN]).await, Ok(OPEN));
        assert_eq!(connect(60, &[OPEN]).await.unwrap_err(), "the DNS lookup timed out");
    }

    #[tokio::test(start_paused = true)]
    async fn every_address_is_tried() {
        assert_eq!(connect(0, &[SILENT, REFUSING, SILENT, OPEN]).await, Ok(OPEN));
        assert_eq!(connect(0, &[SILENT]).await.unwrap_err(), "the connection attempt timed out");
        assert_eq!(connect(0, &[]).await.unwrap_err(), "the host name resolved to no addresses");
    }
}
