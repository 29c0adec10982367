//! An in-memory test node with its HTTP endpoint.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use kontiki_broker::BrokerConfig;
use kontiki_broker::access::Options as AccessOptions;
use kontiki_broker::queues::{Create, NewMessage, Send};
use kontiki_broker::subscriptions::{self, PatternSyntax, Start};
pub(super) use kontiki_broker::testing::eventually;
use kontiki_broker::testing::{self, Disk};
use kontiki_broker::topics;
use serde_json::Value;

use super::*;
use crate::{Login, Mode, Options};

pub(super) const NOW_MS: i64 = 1_700_000_000_000;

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

/// Starts a node whose console has all features, and waits until it is ready.
pub(super) async fn node(access: AccessOptions) -> TestNode {
    node_in_mode(access, Mode::Full).await
}

pub(super) async fn node_in_mode(access: AccessOptions, mode: Mode) -> TestNode {
    node_with(access, Options { mode, ..Options::default() }).await
}

pub(super) async fn node_with(access: AccessOptions, options: Options) -> TestNode {
    let clock = Arc::new(|| NOW_MS);
    node_from(BrokerConfig { access, clock, ..testing::start(&Disk::new(), 0) }, options).await
}

pub(super) async fn node_from(start: BrokerConfig, options: Options) -> TestNode {
    let login = Login::new(&options, &start.access).expect("the files are valid").map(Arc::new);
    let has_logins = start.access.enabled;
    let base = testing::TestNode::start(start).await;
    let (probe_broker, console_broker) = (base.broker.clone(), base.broker.clone());
    let endpoint = HttpEndpoint {
        node: 1,
        metrics: Arc::new(String::new),
        has_logins,
        ready: Arc::new(move || probe_broker.is_ready().map(|()| probe_broker.warning())),
        broker: Arc::new(move || Some(console_broker.clone())),
        options: Arc::new(options),
        login,
    };
    let (address, stop, _) = listen(endpoint, LIMITS).await;
    TestNode { address, base, _stop: stop }
}

/// `ann:correct horse`, `ann:wrong battery` and `root:correct horse`, in Base64.
pub(super) const ANN: &str = "Authorization: Basic YW5uOmNvcnJlY3QgaG9yc2U=\r\n";
pub(super) const WRONG_PASSWORD: &str = "Authorization: Basic YW5uOndyb25nIGJhdHRlcnk=\r\n";
pub(super) const ROOT: &str = "Authorization: Basic cm9vdDpjb3JyZWN0IGhvcnNl\r\n";

impl TestNode {
    pub(super) async fn view(&self, path: &str, headers: &str) -> Value {
        let (head, body) = get(self.address, path, headers).await;
        assert!(head.starts_with("HTTP/1.1 200 "), "{path}: {head}\r\n\r\n{body}");
        assert!(head.contains("content-type: application/json"), "{head}");
        serde_json::from_str(&body).expect("JSON")
    }

    /// Sends a change, and returns the status code and the body of the response.
    pub(super) async fn post(&self, path: &str, headers: &str, input: &Value) -> (u16, String) {
        let body = input.to_string();
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: localhost\r\n{headers}Connection: close\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let response = send(self.address, &request).await;
        let (head, body) = response.split_once("\r\n\r\n").expect("head and body");
        (head[9..12].parse().expect("a status code"), body.to_owned())
    }

    pub(super) async fn names(&self, path: &str, headers: &str) -> Vec<String> {
        let view = self.view(path, headers).await;
        let rows = view["rows"].as_array().expect("a list").iter();
        rows.map(|row| row["name"].as_str().expect("a name").to_owned()).collect()
    }

    pub(super) async fn create_queue(&self, queue: &str) {
        let (queue, settings) = (queue.to_owned(), BTreeMap::new());
        let create = Create { queue, settings, validate_only: false, if_not_exists: false };
        self.session().create_queue(create).await.expect("queue is created");
    }

    pub(super) async fn create_topic(&self, topic: &str) {
        let create = topics::NewTopic {
            topic: topic.to_owned(),
            partitions: 2,
            settings: BTreeMap::new(),
            validate_only: false,
            if_not_exists: false,
            queue: None,
        };
        self.session().create_topic(create).await.expect("topic is created");
    }

    pub(super) async fn create_subscription(&self, name: &str, pattern: &str) {
        let create = subscriptions::NewSubscription {
            name: name.to_owned(),
            pattern: pattern.to_owned(),
            syntax: PatternSyntax::Amqp,
            filter: None,
            start: Start::Earliest,
            if_not_exists: false,
        };
        self.session().create_subscription(create).await.expect("subscription is created");
    }

    pub(super) async fn send(&self, queue: &str, messages: usize) {
        let messages =
            vec![NewMessage { body: vec![b'x'; 100].into(), ..NewMessage::default() }; messages];
        let send = Send { queue: queue.to_owned(), messages, timeout: Duration::from_secs(30) };
        self.session().send(send).await.expect("messages are sent");
    }
}

/// Starts a node with authentication enabled. The directory contains the administrator file.
pub(super) async fn node_with_auth() -> (TestNode, tempfile::TempDir) {
    let dir = tempfile::tempdir().expect("temporary directory is created");
    (node(testing::root_access(dir.path())).await, dir)
}
