//! Shutdown, idle connections and unread responses.

use kontiki_broker::memory::Purpose;
use kontiki_broker::options::MemoryOptions;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::*;
use crate::accept::AcceptOptions;
use crate::connections::ConnectionMetrics;

const LONG: Duration = Duration::from_secs(3_600);
const SHORT: Duration = Duration::from_millis(500);

struct Echo;

impl Handler for Echo {
    fn handle<'a>(&'a self, request: Request<Incoming>, _: &'a Peer) -> ResponseFuture<'a> {
        let body = http_body_util::BodyExt::collect(request.into_body());
        body.map(|body| Response::new(body.unwrap().to_bytes())).boxed()
    }
}

/// Starts a server, and a request whose handler waits for a body of four bytes.
async fn start(idle: Duration, shutdown_timeout: Duration) -> (TcpStream, watch::Sender<bool>) {
    let options = AcceptOptions { connections_max: 1, first_byte: LONG };
    let acceptor = Acceptor::bind("test", "127.0.0.1:0", options, ConnectionMetrics::default());
    let acceptor = acceptor.await.unwrap();
    let mut client = TcpStream::connect(acceptor.address().unwrap()).await.unwrap();
    let head = b"PUT / HTTP/1.1\r\nexpect: 100-continue\r\ncontent-length: 4\r\n\r\n";
    client.write_all(head).await.unwrap();
    let (header_timeout, idle_timeout, memory) = (None, Some(idle), None);
    let limits = Limits {
        header_bytes_max: 8_192,
        header_timeout,
        idle_timeout,
        keep_alive_max: None,
        shutdown_timeout,
        memory,
    };
    let (stop, stopped) = watch::channel(false);
    tokio::spawn(serve(acceptor, Arc::new(Echo), limits, stopped));
    let mut interim = [0; 25];
    client.read_exact(&mut interim).await.unwrap();
    assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");
    (client, stop)
}

async fn read_until_closed(mut client: TcpStream) -> String {
    let mut text = String::new();
    let read = tokio::time::timeout(Duration::from_secs(60), client.read_to_string(&mut text));
    read.await.expect("the server closes the connection").unwrap();
    text
}

#[tokio::test]
async fn shutdown_completes_a_request_in_flight_and_aborts_a_stalled_one() {
    let (mut client, stop) = start(LONG, LONG).await;
    stop.send(true).unwrap();
    let (stalled, stop) = start(LONG, SHORT).await;
    stop.send(true).unwrap();
    assert_eq!(read_until_closed(stalled).await, "");
    client.write_all(b"ping").await.unwrap();
    assert!(read_until_closed(client).await.ends_with("\r\n\r\nping"));
}

#[tokio::test]
async fn an_idle_connection_is_closed() {
    let (client, _stop) = start(SHORT, LONG).await;
    assert_eq!(read_until_closed(client).await, "");
}

#[tokio::test]
async fn an_unread_response_is_evicted_when_memory_is_low() {
    let options = MemoryOptions { client_bytes_max: 1 << 20, unread_ms: 0, ..Default::default() };
    let (memory, peer) = (Memory::new(options), Peer::default());
    let _body = evictable(vec![0; 1 << 20], &memory, &peer);
    assert!(memory.try_reserve(1, Purpose::Read).is_none());
    assert!(peer.close.notified().now_or_never().is_some());
}
