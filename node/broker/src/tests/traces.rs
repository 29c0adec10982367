//! Tests that a trace context survives feeds, event stores, exchanges, requests and replies.

use std::time::Duration;

use kontiki_records::{BatchBuilder, Compression, Header, Limits};
use kontiki_state::settings::Overrides;

use super::node::{TestNode, node};
use crate::Routing;
use crate::events::event::NewEvent;
use crate::events::request::Append;
use crate::exchanges::{Publication, Publish};
use crate::feeds::{NewFeed, event_of};
use crate::produce::{self, Acks, Data, PartitionRecords};
use crate::queues::{Message, NewMessage, Receive};
use crate::requests::{REPLY_TO, Reply, Request};

const PARENT: &str = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01";
const TIMEOUT: Duration = Duration::from_secs(20);

fn context() -> Vec<Header> {
    vec![Header::new("traceparent", PARENT), Header::new("tracestate", "a=1")]
}

fn context_in(headers: &[Header]) -> Vec<Header> {
    headers.iter().filter(|it| it.name.starts_with(b"trace")).cloned().collect()
}

async fn node_with_queue() -> TestNode {
    let node = Box::pin(node()).await;
    Box::pin(node.create_queue("q", &[])).await;
    node
}

async fn create_feed(node: &TestNode, topic: &str) {
    let [name, topic, queue] = ["f", topic, "q"].map(str::to_owned);
    let feed = NewFeed { name, topic, queue, ..NewFeed::default() };
    node.session.create_topic_feed(feed).await.unwrap();
}

async fn receive(node: &TestNode) -> Message {
    let receive = Receive { queue: "q".to_owned(), max: 1, wait_ms: 20_000, ..Receive::default() };
    Box::pin(node.session.receive(receive)).await.unwrap().remove(0)
}

#[tokio::test(start_paused = true)]
async fn a_feed_keeps_the_context_of_a_kafka_batch() {
    let node = node_with_queue().await;
    Box::pin(node.create("t", 1, Overrides::default())).await;
    create_feed(&node, "t").await;
    let mut builder = BatchBuilder::new(Limits::default());
    builder.push(node.session.wall_ms(), None, Some(b"a"), &context()).unwrap();
    let data = Data::Batch(builder.finish(Compression::Zstd, None).unwrap().into_bytes());
    let partitions = vec![PartitionRecords { topic: "t".to_owned(), partition: 0, data }];
    let (acks, routing) = (Acks::Quorum, Routing::Forward);
    let request = produce::Request { acks, timeout: TIMEOUT, routing, partitions };
    node.session.produce(request).unwrap().await.remove(0).unwrap();
    assert_eq!(context_in(&receive(&node).await.headers), context());
}

#[tokio::test(start_paused = true)]
async fn the_context_in_the_metadata_of_an_event_becomes_headers() {
    let node = node_with_queue().await;
    let standard = format!(r#"{{"traceparent":"{PARENT}","tracestate":"a=1"}}"#);
    let kurrent = format!(r#"{{"$traceId":"{}","$spanId":"{}"}}"#, &PARENT[3..35], &PARENT[36..52]);
    let cases = [(standard, 2), (kurrent, 1), (r#"{"traceparent":"wrong"}"#.to_owned(), 0)];
    let event = |(metadata, _): &(String, usize)| NewEvent {
        stream: "order-1".to_owned(),
        event_type: "Paid".to_owned(),
        metadata: metadata.clone().into(),
        ..NewEvent::default()
    };
    let append = Append { events: cases.iter().map(event).collect(), ..Append::default() };
    Box::pin(node.session.append_events("", vec![append])).await.unwrap().remove(0).unwrap();
    create_feed(&node, "_events").await;
    for (metadata, count) in cases {
        let Message { key, body, headers, .. } = receive(&node).await;
        assert_eq!(context_in(&headers), context()[..count], "{metadata}");
        assert_eq!(event_of(key.as_deref(), body, &headers).content.metadata, metadata);
    }
}

#[tokio::test(start_paused = true)]
async fn an_exchange_keeps_the_context() {
    let node = node_with_queue().await;
    let message = NewMessage { headers: context(), ..NewMessage::default() };
    let messages = vec![Publication { routing_key: "q".into(), message, ..Publication::default() }];
    let publish = Publish { exchange: String::new(), messages, timeout: TIMEOUT };
    Box::pin(node.session.publish(publish)).await.unwrap().remove(0).unwrap();
    assert_eq!(context_in(&receive(&node).await.headers), context());
}

#[tokio::test(start_paused = true)]
async fn a_request_and_its_reply_keep_their_contexts() {
    let node = node_with_queue().await;
    let message = NewMessage { headers: context(), ..NewMessage::default() };
    let request = Request { queue: "q".to_owned(), message, timeout: TIMEOUT, reservation: None };
    let worker = async {
        let headers = receive(&node).await.headers;
        let address = headers.iter().find(|it| it.name == REPLY_TO).unwrap().value.clone();
        let reply_to = String::from_utf8(address.unwrap().to_vec()).unwrap();
        let reply = Reply { reply_to, headers: context_in(&headers), ..Reply::default() };
        Box::pin(node.session.reply(reply)).await.unwrap();
    };
    let (reply, ()) = tokio::join!(Box::pin(node.session.request(request)), worker);
    assert_eq!(reply.unwrap().headers, context());
}
