//! Sends and publishes whose leader stores them, and then fails before its response arrives.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, select_all};
use kontiki_state::partition::read;
use kontiki_state::settings::Overrides;

use super::cluster::{TestCluster, three_nodes};
use super::exchanges::{bind, bound, exchange, publication};
use super::node::{TestNode, eventually};
use crate::Options;
use crate::exchanges::{BindingSpec, BindingTarget, ExchangeKind, Publish};
use crate::queues::{Action, NewMessage, Receive, Send, Settle};

const LONG: Duration = Duration::from_secs(300);

/// Returns the number of messages that a node's replica of a queue or topic has stored.
fn stored(node: &TestNode, name: &str) -> u64 {
    let core = node.broker.node();
    let location = core.catalog.locate(name, 0).unwrap();
    let (view, space) = core.raft.shard(location.shard).unwrap().view();
    read::partition(view.as_ref(), space, location.partition).unwrap().unwrap().log_end_offset.0
}

/// Writes three messages to `name` through `node`. The response to the second is stalled until
/// `outage` after its commit, and then lost. `write` returns a message's id.
async fn lose_second_response(
    cluster: &TestCluster,
    (node, name): (&TestNode, &str),
    outage: Duration,
    write: impl AsyncFn() -> String,
) {
    node.wait_live(name, 0).await;
    let first = write().await;
    let (id, leader) = (node.broker.node().id.0, cluster.leader(name));
    eventually("the node can route", || node.broker.node().catalog.is_current()).await;
    cluster.stall_responses(id);
    let fail = async {
        eventually("the message is committed", || stored(node, name) == 2).await;
        tokio::time::sleep(outage).await;
        cluster.cut(leader);
        cluster.heal(id);
    };
    let (second, ()) = tokio::join!(Box::pin(write()), fail);
    eventually("the node can route", || node.broker.node().catalog.is_current()).await;
    let ids = [first, second, write().await];
    assert_eq!(ids.each_ref().map(|id| id.rsplit('-').next().unwrap()), ["0", "1", "2"]);
}

#[tokio::test]
async fn a_send_is_stored_once() {
    let cluster = three_nodes(Options::default()).await;
    cluster.nodes[&1].create_queue("q", &[]).await;
    let node = cluster.follower("q");
    let send = async || {
        let send =
            Send { queue: "q".to_owned(), messages: vec![NewMessage::default()], timeout: LONG };
        let sent = node.session.send(send).await.unwrap().remove(0);
        assert!(!sent.duplicate);
        sent.message_id
    };
    Box::pin(lose_second_response(&cluster, (node, "q"), Duration::ZERO, send)).await;
}

#[tokio::test]
async fn a_publish_to_a_stream_is_stored_once() {
    let cluster = three_nodes(Options::default()).await;
    let admin = &cluster.nodes[&1];
    admin.create("t", 1, Overrides::default()).await;
    exchange(admin, "x", ExchangeKind::Fanout).await;
    let to = BindingTarget::Topic("t".to_owned());
    admin.session.bind(BindingSpec { to, ..bound("x", "", "") }).await.unwrap();
    let node = cluster.follower("t");
    let publish = async || {
        let mut results = node.session.publish(one_message(LONG)).await.unwrap();
        results.remove(0).unwrap().copies.remove(0).message_id
    };
    Box::pin(lose_second_response(&cluster, (node, "t"), Duration::ZERO, publish)).await;
}

fn one_message(timeout: Duration) -> Publish {
    Publish { exchange: "x".to_owned(), messages: vec![publication("", "m")], timeout }
}

#[tokio::test]
async fn a_gateway_learns_the_outcome_after_an_outage_longer_than_the_timeout() {
    let cluster = three_nodes(Options::default()).await;
    let admin = &cluster.nodes[&1];
    admin.create_queue("q", &[]).await;
    exchange(admin, "x", ExchangeKind::Fanout).await;
    bind(admin, "x", "q", "").await;
    let (node, short) = (cluster.follower("q"), Duration::from_secs(2));
    let timeouts = std::cell::RefCell::new(vec![LONG, short, LONG]);
    let publish = async || {
        let timeout = timeouts.borrow_mut().remove(0);
        let publisher = node.session.publisher().for_attempt(Arc::default());
        let mut results = publisher.publish(one_message(timeout)).await.unwrap();
        results.remove(0).unwrap().copies.remove(0).message_id
    };
    Box::pin(lose_second_response(&cluster, (node, "q"), short, publish)).await;
}

#[tokio::test]
async fn sends_do_not_wait_for_responses_and_are_stored_once_when_all_are_lost() {
    let cluster = three_nodes(Options::default()).await;
    cluster.nodes[&1].create_queue("q", &[]).await;
    let (node, leader) = (cluster.follower("q"), cluster.leader("q"));
    node.wait_live("q", 0).await;
    // The second send finds the shard's level raised.
    for _ in 0..2 {
        node.session.send(messages(1)).await.unwrap();
    }
    cluster.stall_responses(node.broker.node().id.0);
    let mut sends = Vec::new();
    for count in 3..=7 {
        sends.push(node.session.send(messages(1)));
        eventually("the message is committed", || stored(node, "q") == count).await;
    }
    cluster.cut(leader);
    cluster.heal(node.broker.node().id.0);
    sends.push(node.session.send(messages(1)));
    for (offset, sent) in (2..).zip(join_all(sends).await) {
        let id = sent.unwrap().remove(0).message_id;
        assert!(id.ends_with(&format!("-{offset}")), "{id} instead of offset {offset}");
    }
}

#[tokio::test]
async fn settlements_do_not_wait_for_responses() {
    let cluster = three_nodes(Options::default()).await;
    cluster.nodes[&1].create_queue("q", &[]).await;
    let (node, leader) = (cluster.follower("q"), &cluster.nodes[&cluster.leader("q")]);
    node.wait_live("q", 0).await;
    for _ in 0..2 {
        node.session.send(messages(2)).await.unwrap();
    }
    let receive = Receive { queue: "q".to_owned(), max: 4, ..Receive::default() };
    let received = node.session.receive(receive).await.unwrap();
    assert_eq!(received.len(), 4);
    cluster.stall_responses(node.broker.node().id.0);
    let mut calls = Vec::new();
    for (left, message) in (0..4).rev().zip(received) {
        let settle = Settle { receipt: message.receipt, action: Action::Acknowledge, cause: None };
        calls.push(Box::pin(node.session.settle("q", vec![settle])));
        let is_settled =
            async || leader.session.describe_queue("q").await.unwrap().counts.leased == left;
        tokio::select! {
            biased;
            _ = select_all(&mut calls) => panic!("a settlement ended before the next was stored"),
            () = Box::pin(crate::testing::eventually("the settlement is stored", is_settled)) => {}
        }
    }
}

fn messages(count: usize) -> Send {
    Send { queue: "q".to_owned(), messages: vec![NewMessage::default(); count], timeout: LONG }
}
