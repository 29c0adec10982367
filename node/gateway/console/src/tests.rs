//! Tests of the HTTP endpoint over a real socket: the health checks (`probes`) and the web console
//! (`console`).

mod access;
mod backups;
mod connections;
mod console;
mod decoding;
mod events;
mod exchanges;
mod forms;
mod groups;
mod history;
mod issuers;
mod login;
mod messages;
mod node;
mod owners;
mod probes;
mod queue;
mod released;
mod schemas;
mod topic;
mod transactions;
mod writes;

use std::net::SocketAddr;
use std::time::Duration;

use kontiki_gateway::accept::{AcceptOptions, Acceptor};
use kontiki_gateway::connections::ConnectionMetrics;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::{HttpEndpoint, Limits, serve};

const CONNECTIONS_MAX: usize = 128;
const LIMITS: Limits =
    Limits { header_timeout: Duration::from_secs(10), header_bytes_max: 32 << 10 };

/// Starts a server that runs until the returned sender stops it.
async fn listen(
    endpoint: HttpEndpoint,
    limits: Limits,
) -> (SocketAddr, watch::Sender<bool>, JoinHandle<()>) {
    let options =
        AcceptOptions { connections_max: CONNECTIONS_MAX, first_byte: limits.header_timeout };
    let acceptor =
        Acceptor::bind("http", "127.0.0.1:0", options, ConnectionMetrics::default()).await;
    let acceptor = acceptor.expect("a free port is available");
    let address = acceptor.address().expect("the listener has an address");
    let (stop, stopped) = watch::channel(false);
    (address, stop, tokio::spawn(serve(acceptor, endpoint, limits, stopped)))
}

async fn send(address: SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("the server is listening");
    stream.write_all(request.as_bytes()).await.expect("the request is written");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("the response is read");
    response
}

/// Sends a GET and returns the response head and body. Each line in `headers` must end with CRLF.
async fn get(address: SocketAddr, path: &str, headers: &str) -> (String, String) {
    let request =
        format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n{headers}Connection: close\r\n\r\n");
    let response = send(address, &request).await;
    let (head, body) = response.split_once("\r\n\r\n").expect("head and body");
    (head.to_owned(), body.to_owned())
}
