//! Feeds, from a session down to the messages in their queues.

mod admin;
mod copying;
mod failures;
mod inheritance;

use std::ops::Range;
use std::time::Duration;

use kontiki_state::settings::Overrides;

use super::node::{TestNode, node, record};
use crate::feeds::{CreateFeed, EventFilter, FeedPartition, NewFeed};
use crate::queues::{Action, Message, Settle};
use crate::subscriptions::{NewSubscription, PatternSyntax, Start};
use crate::testing::eventually;

/// Returns the feed `f` from the topic `t` to the queue `q`.
fn topic_feed() -> NewFeed {
    let [name, topic, queue] = ["f", "t", "q"].map(str::to_owned);
    NewFeed { name, topic, queue, ..NewFeed::default() }
}

/// Returns the feed `f` from the matching topics to the queue `q`.
fn pattern_feed(pattern: &str) -> CreateFeed {
    let subscription = NewSubscription {
        name: "f".to_owned(),
        pattern: pattern.to_owned(),
        syntax: PatternSyntax::Nats,
        filter: None,
        start: Start::Earliest,
        if_not_exists: false,
    };
    let (queue, events) = ("q".to_owned(), EventFilter::default());
    CreateFeed { subscription, queue, start_offset: None, events }
}

/// Starts a node with the topic `t` and the queue `q`, but no feed.
async fn node_with_queue(settings: &[(&str, &str)]) -> TestNode {
    let node = Box::pin(node()).await;
    Box::pin(node.create("t", 1, Overrides::default())).await;
    Box::pin(node.create_queue("q", settings)).await;
    node
}

/// Like [`node_with_queue`], with the feed [`topic_feed`].
async fn node_with_feed(settings: &[(&str, &str)]) -> TestNode {
    let node = node_with_queue(settings).await;
    node.session.create_topic_feed(topic_feed()).await.unwrap();
    node
}

fn texts(numbers: Range<u32>) -> Vec<String> {
    numbers.map(|number| number.to_string()).collect()
}

/// Produces one batch whose values are these numbers.
async fn produce(node: &TestNode, topic: &str, numbers: Range<u32>) {
    let records = texts(numbers).iter().map(|text| record(text.as_bytes())).collect();
    Box::pin(node.produce(topic, 0, records)).await.unwrap();
}

/// Receives and acknowledges `count` messages of `q`.
async fn take(node: &TestNode, count: usize) -> Vec<Message> {
    let mut all = Vec::new();
    while all.len() < count {
        let max = u32::try_from((count - all.len()).min(1_000)).unwrap();
        let messages = Box::pin(node.receive("q", max, 20_000)).await;
        assert!(!messages.is_empty(), "only {} of {count} messages arrived", all.len());
        let acknowledge = |message: &Message| Settle {
            receipt: message.receipt.clone(),
            action: Action::Acknowledge,
            cause: None,
        };
        let settlements = messages.iter().map(acknowledge).collect();
        Box::pin(node.session.settle("q", settlements)).await.unwrap();
        all.extend(messages);
    }
    all
}

async fn take_bodies(node: &TestNode, count: usize) -> Vec<String> {
    let body = |message: Message| String::from_utf8_lossy(&message.body).into_owned();
    take(node, count).await.into_iter().map(body).collect()
}

/// Asserts that no message arrives within several retries of a copier.
async fn assert_nothing_follows(node: &TestNode) {
    assert!(Box::pin(node.receive("q", 1, 3_000)).await.is_empty());
}

/// Waits until the progress of the feed's last partition meets a condition, and returns it.
async fn wait_for(node: &TestNode, condition: impl Fn(&FeedPartition) -> bool) -> FeedPartition {
    let progress = async || node.session.describe_feed("f").await.ok()?.1.pop();
    let polling = async {
        loop {
            match progress().await.filter(&condition) {
                Some(found) => return found,
                None => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    };
    let found = tokio::time::timeout(Duration::from_secs(60), Box::pin(polling)).await;
    found.expect("the feed reaches the expected state")
}

async fn wait_until_paused(node: &TestNode, count: u64) {
    eventually("the gauge changes", async || node.metric("broker_feeds_paused") == count).await;
}
