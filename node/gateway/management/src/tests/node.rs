//! An in-memory test node with its management API and users.

use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kontiki_amqp::Registry;
use kontiki_broker::BrokerConfig;
use kontiki_broker::access::Options as AccessOptions;
pub(super) use kontiki_broker::testing::eventually;
use kontiki_broker::testing::{self, Disk};
use kontiki_gateway::accept::{AcceptOptions, Acceptor};
use kontiki_gateway::connections::ConnectionMetrics;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;

pub(super) const ROOT: &str = "root:correct horse";

pub(super) struct TestNode {
    pub(super) address: SocketAddr,
    base: testing::TestNode,
    _stop: watch::Sender<bool>,
}

impl Deref for TestNode {
    type Target = testing::TestNode;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

/// Starts a node with authentication enabled and waits until it is ready.
pub(super) async fn node() -> TestNode {
    node_with(AccessOptions {
        enabled: true,
        password_iterations: 4_096,
        ..AccessOptions::default()
    })
    .await
}

pub(super) async fn node_with(access: AccessOptions) -> TestNode {
    let clock = Arc::new(|| 1_700_000_000_000);
    let start = BrokerConfig { access, clock, ..testing::start(&Disk::new(), 0) };
    let node = serve(testing::TestNode::start(start).await).await;
    let (name, password) = ROOT.split_once(':').unwrap();
    node.create_user(name, password, &["administrator"]).await;
    node
}

/// Returns a node that is never started, so it cannot confirm that its catalog is current.
/// Authentication is off.
pub(super) async fn node_without_lease() -> TestNode {
    serve(testing::TestNode::prepare(testing::start(&Disk::new(), 0)).await).await
}

async fn serve(base: testing::TestNode) -> TestNode {
    let limits = AcceptOptions::new(128, 60_000);
    let acceptor =
        Acceptor::bind("api", "127.0.0.1:0", limits, ConnectionMetrics::default()).await.unwrap();
    let (address, served) = (acceptor.address().unwrap(), base.broker.clone());
    let (stop, stopped) = watch::channel(false);
    let options = crate::Options { request_bytes_max: 64 << 10, ..crate::Options::default() };
    tokio::spawn(async move {
        crate::serve(served, &options, None, acceptor, Registry::default(), [].into(), stopped)
            .await;
    });
    TestNode { address, base, _stop: stop }
}

impl TestNode {
    /// Sends a request such as `GET queues`, and returns the response status and body.
    pub(super) async fn call(
        &self,
        login: &str,
        request: &str,
        body: impl ToString,
    ) -> (u16, Value) {
        let header = format!("Authorization: Basic {}", STANDARD.encode(login));
        self.send(&header, request, &body.to_string()).await
    }

    pub(super) async fn send(&self, header: &str, request: &str, body: &str) -> (u16, Value) {
        let (request, length) = (request.replace(' ', " /api/"), body.len());
        let head = format!("{header}\r\nConnection: close\r\nContent-Length: {length}");
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream
            .write_all(format!("{request} HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes())
            .await
            .unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        // Sizes and chunks alternate, and the JSON contains no line breaks.
        let sizes = usize::from(head.contains("transfer-encoding: chunked"));
        let body: String = body.split("\r\n").skip(sizes).step_by(2).collect();
        (response[9..12].parse().unwrap(), serde_json::from_str(&body).unwrap_or_default())
    }

    pub(super) async fn setting(&self, queue: &str, name: &str) -> String {
        self.session().describe_queue(queue).await.unwrap().settings[name].clone()
    }
}
