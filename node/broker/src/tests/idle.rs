//! Many idle consumers do not block the other clients of their node.

use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinSet;

use super::cluster::three_nodes;
use super::node::{TestNode, eventually, node_with};
use crate::queues::{Message, NewMessage, Receive, Send};
use crate::{Error, Kind, Options};

type Consumers = JoinSet<Result<Vec<Message>, Error>>;

fn request(wait_ms: u32) -> Receive {
    Receive { queue: "q".to_owned(), max: 1, wait_ms, ..Receive::default() }
}

fn start_consumers(node: &TestNode, count: usize) -> Consumers {
    let mut consumers = JoinSet::new();
    for _ in 0..count {
        let session = node.session.clone();
        consumers.spawn(async move { session.receive(request(60_000)).await });
    }
    consumers
}

async fn send_one(node: &TestNode) {
    let messages = vec![NewMessage { body: Bytes::from_static(b"x"), ..NewMessage::default() }];
    let send = Send { queue: "q".to_owned(), messages, timeout: Duration::from_secs(30) };
    node.session.send(send).await.expect("send succeeds");
}

#[tokio::test]
async fn forwarded_waits_over_the_limit_are_rejected_and_short_calls_are_served() {
    let mut options = Options::default();
    options.route.forward_reads_max = 5;
    options.route.connection_reads_max = 2;
    let cluster = three_nodes(options).await;
    cluster.nodes[&1].create_queue("q", &[]).await;
    let node = cluster.follower("q");
    assert!(node.receive("q", 1, 0).await.is_empty());
    let waiting = || node.metric("broker_forwarded_reads{kind=\"waiting\"}");
    let mut consumers = start_consumers(node, 5);
    eventually("all consumers wait", || waiting() == 5).await;

    let error = node.session.receive(request(60_000)).await.expect_err("over the limit");
    assert_eq!(error.kind, Kind::Throttled);
    assert!(error.detail.contains("broker.route.forward_reads_max = 5"), "{error}");
    node.session.describe_queue("q").await.expect("a short read is served");
    send_one(node).await;
    let first = consumers.join_next().await.expect("five consumers").expect("no panic");
    assert_eq!(first.expect("the receive succeeds").len(), 1);

    consumers.shutdown().await;
    assert_eq!(waiting(), 0, "canceled waits free their streams");
}

#[tokio::test(start_paused = true)]
async fn at_the_waiter_limit_a_poll_succeeds_and_every_waiter_gets_a_response() {
    let mut options = Options::default();
    options.fetch.waiting_max = 1_000;
    let node = node_with(options).await;
    node.create_queue("q", &[]).await;
    let consumers = start_consumers(&node, 1_000);
    eventually("all consumers wait", || node.metric("broker_fetch_waiting") == 1_000).await;
    assert!(node.receive("q", 1, 0).await.is_empty());
    send_one(&node).await;
    let results = consumers.join_all().await;
    let received: usize = results.into_iter().map(|result| result.expect("answered").len()).sum();
    // The message may be received more than once: its lease can expire while other consumers still
    // wait.
    assert!(received >= 1);
    assert_eq!(node.metric("broker_fetch_waiting"), 0);
}
