//! An in-memory test node with its registry listener.

use std::net::SocketAddr;
use std::ops::Deref;

use kontiki_broker::testing::{self, Disk};
use kontiki_gateway::accept::{AcceptOptions, Acceptor};
use kontiki_gateway::connections::ConnectionMetrics;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;

pub(super) struct TestNode {
    address: SocketAddr,
    base: testing::TestNode,
    _stop: watch::Sender<bool>,
}

impl Deref for TestNode {
    type Target = testing::TestNode;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

pub(super) struct Response {
    pub(super) status: u16,
    /// The status line and the headers, in lower case.
    pub(super) head: String,
    pub(super) text: String,
}

impl Response {
    pub(super) fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap()
    }
}

/// Starts a node without authentication, and waits until it is ready.
pub(super) async fn node() -> TestNode {
    serve(testing::TestNode::start(testing::start(&Disk::new(), 0)).await).await
}

pub(super) async fn serve(base: testing::TestNode) -> TestNode {
    let (limits, metrics) = (AcceptOptions::new(128, 60_000), ConnectionMetrics::default());
    let acceptor = Acceptor::bind("registry", "127.0.0.1:0", limits, metrics).await.unwrap();
    let address = acceptor.address().unwrap();
    let (stop, stopped) = watch::channel(false);
    tokio::spawn(crate::serve(base.broker.clone(), None, acceptor, stopped));
    TestNode { address, base, _stop: stop }
}

/// Returns the body that registers an Avro record with required `int` fields.
pub(super) fn record(fields: &[&str]) -> Value {
    let fields: Vec<_> = fields.iter().map(|name| json!({ "name": name, "type": "int" })).collect();
    json!({ "schema": json!({ "type": "record", "name": "Order", "fields": fields }).to_string() })
}

impl TestNode {
    /// Sends a request such as `GET /subjects`.
    pub(super) async fn send(&self, headers: &[&str], request: &str, body: &[u8]) -> Response {
        let (line, length) =
            (format!("{request} HTTP/1.1"), format!("Content-Length: {}", body.len()));
        let own = [line.as_str(), length.as_str(), "Connection: close"];
        let head = [&own[..], headers, &["", ""][..]].concat().join("\r\n");
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(&[head.as_bytes(), body].concat()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        let (head, text) = response.split_once("\r\n\r\n").unwrap();
        let status = head[9..12].parse().unwrap();
        Response { status, head: head.to_lowercase(), text: text.to_owned() }
    }

    /// Sends a request that must succeed, and returns the response's body. Null is no body.
    pub(super) async fn ok(&self, request: &str, body: &Value) -> Value {
        let response = self.send_json(request, body).await;
        assert_eq!(response.status, 200, "{request}: {}", response.text);
        response.json()
    }

    pub(super) async fn get(&self, path: &str) -> Value {
        self.ok(&format!("GET {path}"), &Value::Null).await
    }

    pub(super) async fn delete(&self, path: &str) -> Value {
        self.ok(&format!("DELETE {path}"), &Value::Null).await
    }

    /// Registers a schema, and returns its id.
    pub(super) async fn register(&self, subject: &str, body: &Value) -> u64 {
        self.ok(&format!("POST /subjects/{subject}/versions"), body).await["id"].as_u64().unwrap()
    }

    /// Sends a request that must fail with `code`, and with `words` in its message.
    pub(super) async fn refuses(&self, request: &str, body: &Value, code: u16, words: &str) {
        let response = self.send_json(request, body).await;
        let (error, context) = (response.json(), format!("{request}: {}", response.text));
        assert_eq!(error["error_code"], code, "{context}");
        assert_eq!(response.status.to_string(), code.to_string()[..3], "{context}");
        assert!(error["message"].as_str().unwrap().contains(words), "{context}");
    }

    async fn send_json(&self, request: &str, body: &Value) -> Response {
        let text = if body.is_null() { String::new() } else { body.to_string() };
        self.send(&["Content-Type: application/json"], request, text.as_bytes()).await
    }
}
