//! Selection, order and pauses of the records that a feed copies.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::*;
use crate::events::event::NewEvent;
use crate::events::request::{Append, Expected, LimitChanges};
use crate::exchanges::{BindingSpec, BindingTarget, ExchangeKind};
use crate::feeds::{TextMatch, event_of};
use crate::produce::Record;
use crate::subscriptions::{FilterText, Language};
use crate::tests::exchanges::{bound, exchange, reject};
use crate::tests::isolation::writer::Writer;
use crate::transactions::Decision;

#[tokio::test(start_paused = true)]
async fn old_and_new_records_arrive_once_and_in_order() {
    let node = node_with_queue(&[]).await;
    produce(&node, "t", 0..4_500).await;
    node.session.create_topic_feed(topic_feed()).await.unwrap();
    assert_eq!(take_bodies(&node, 4_500).await, texts(0..4_500));
    assert_nothing_follows(&node).await;
    produce(&node, "t", 4_500..4_502).await;
    assert_eq!(take_bodies(&node, 2).await, texts(4_500..4_502));
    wait_for(&node, |it| (it.offset, it.end_offset) == (4_502, 4_502)).await;
    assert_eq!(node.metric("broker_feed_copied_total"), 4_502);
}

#[tokio::test(start_paused = true)]
async fn a_start_offset_may_be_inside_a_batch_or_beyond_the_end() {
    for start in [2_u32, 6] {
        let node = node_with_queue(&[]).await;
        produce(&node, "t", 0..4).await;
        let feed = NewFeed { start_offset: start.into(), ..topic_feed() };
        node.session.create_topic_feed(feed).await.unwrap();
        produce(&node, "t", 4..8).await;
        let expected = texts(start..8);
        assert_eq!(take_bodies(&node, expected.len()).await, expected);
        assert_nothing_follows(&node).await;
    }
}

#[tokio::test(start_paused = true)]
async fn latest_omits_old_records_but_not_those_of_later_topics() {
    let node = node_with_queue(&[]).await;
    produce(&node, "t", 0..2).await;
    let mut feed = pattern_feed("*");
    feed.subscription.start = Start::Latest;
    node.session.create_feed(feed).await.unwrap();
    produce(&node, "t", 2..3).await;
    assert_eq!(take_bodies(&node, 1).await, ["2"]);
    node.create("u", 1, Overrides::default()).await;
    produce(&node, "u", 3..5).await;
    assert_eq!(take_bodies(&node, 2).await, ["3", "4"]);
    assert_nothing_follows(&node).await;
}

#[tokio::test(start_paused = true)]
async fn the_position_advances_while_nothing_matches() {
    let node = node_with_queue(&[]).await;
    let mut feed = pattern_feed("t");
    let text = "meta.offset == 3".to_owned();
    feed.subscription.filter = Some(FilterText { language: Language::Cel, text });
    node.session.create_feed(feed).await.unwrap();
    produce(&node, "t", 0..5).await;
    let message = take(&node, 1).await.remove(0);
    assert_eq!(event_of(None, message.body, &message.headers).position, 4);
    produce(&node, "t", 5..9).await;
    wait_for(&node, |it| it.offset == 9).await;
    assert_nothing_follows(&node).await;
}

#[tokio::test(start_paused = true)]
async fn only_committed_records_are_copied() {
    let node = node_with_feed(&[]).await;
    // The feed's first unit of work makes the shard adopt the feature level of transactions.
    produce(&node, "t", 0..1).await;
    assert_eq!(take_bodies(&node, 1).await, ["0"]);
    let [mut aborted, mut committed] = [1, 2].map(|id| Writer::new(&node, id));
    aborted.write(vec![record(b"aborted")]).await;
    committed.write(vec![record(b"committed")]).await;
    committed.end(Decision::Commit).await;
    assert_nothing_follows(&node).await;
    aborted.end(Decision::Abort).await;
    assert_eq!(take_bodies(&node, 1).await, ["committed"]);
    wait_for(&node, |it| it.offset == 5).await;
}

#[tokio::test(start_paused = true)]
async fn a_store_is_filtered_and_its_events_can_be_decoded() {
    let node = node_with_queue(&[("fifo", "true")]).await;
    node.session.create_event_store("s").await.unwrap();
    let event = |stream: &str| NewEvent {
        stream: stream.to_owned(),
        event_type: "Created".to_owned(),
        ..NewEvent::default()
    };
    let limits = LimitChanges { count_max: Some(5), ..LimitChanges::default() };
    node.session.alter_stream("s", "order-1", limits).await.unwrap();
    let append = Append { events: vec![event("user-1"), event("order-1")], ..Append::default() };
    node.session.append_events("s", vec![append]).await.unwrap().remove(0).unwrap();
    let stream = TextMatch { regex: "order".to_owned(), ..TextMatch::default() };
    let events = EventFilter { stream, ..EventFilter::default() };
    let feed = NewFeed { topic: "s".to_owned(), events, ..topic_feed() };
    node.session.create_topic_feed(feed).await.unwrap();
    let message = take(&node, 1).await.remove(0);
    assert_eq!(message.group, "order-1");
    let stored = node.session.read_events("s", Default::default()).await.unwrap().events.pop();
    assert_eq!(Some(event_of(message.key.as_deref(), message.body, &message.headers)), stored);
    assert_nothing_follows(&node).await;
}

#[tokio::test(start_paused = true)]
async fn a_feed_omits_the_hidden_events_before_it_and_its_queue_keeps_later_ones() {
    let node = node_with_queue(&[]).await;
    node.session.create_event_store("s").await.unwrap();
    let append = async |stream: &'static str| {
        let (data, event_type) = (stream.into(), "Created".to_owned());
        let event = NewEvent { stream: stream.to_owned(), event_type, data, ..NewEvent::default() };
        let append = Append { events: vec![event], ..Append::default() };
        node.session.append_events("s", vec![append]).await.unwrap().remove(0).unwrap();
    };
    append("before").await;
    append("kept").await;
    node.session.delete_stream("s", "before", Expected::Any, false).await.unwrap();
    tokio::time::sleep(Duration::from_millis(100)).await;
    let feed = NewFeed { topic: "s".to_owned(), ..topic_feed() };
    node.session.create_topic_feed(feed).await.unwrap();
    append("after").await;
    node.session.delete_stream("s", "after", Expected::Any, false).await.unwrap();
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(take_bodies(&node, 2).await, ["kept", "after"]);
}

#[tokio::test(start_paused = true)]
async fn a_deduplicating_fifo_queue_gets_equal_records_with_any_key() {
    let node = node_with_feed(&[("fifo", "true"), ("deduplication", "content")]).await;
    let long = Some(Bytes::from(vec![b'k'; 500]));
    let records = [None, None, long.clone(), long].map(|key| Record { key, ..record(b"same") });
    node.produce("t", 0, records.into()).await.unwrap();
    assert_eq!(take_bodies(&node, 4).await, ["same"; 4]);
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_pauses_the_feed_and_little_room_is_enough() {
    let node = node_with_feed(&[("length_max", "3"), ("overflow", "reject")]).await;
    produce(&node, "t", 0..50).await;
    let paused = wait_for(&node, |it| it.offset == 3 && it.error.contains("is full")).await;
    assert_eq!(paused.end_offset, 50);
    wait_until_paused(&node, 1).await;
    assert_eq!(take_bodies(&node, 50).await, texts(0..50));
    wait_for(&node, |it| it.offset == 50 && it.error.is_empty()).await;
    wait_until_paused(&node, 0).await;
}

#[tokio::test(start_paused = true)]
async fn an_oversized_record_pauses_the_feed_until_the_limit_is_raised() {
    let node = node_with_feed(&[("message_bytes_max", "2048")]).await;
    let large = "x".repeat(5_000);
    let values = ["before", large.as_str(), "after"];
    node.produce("t", 0, values.map(|it| record(it.as_bytes())).into()).await.unwrap();
    let paused = wait_for(&node, |it| it.offset == 1 && it.error.contains("offset 1")).await;
    assert!(paused.error.contains("message_bytes_max"), "{paused:?}");
    let set = BTreeMap::from([("message_bytes_max".to_owned(), "8192".to_owned())]);
    node.session.alter_queue("q", set, Vec::new(), false).await.unwrap();
    assert_eq!(take_bodies(&node, 3).await, values);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_queue_pauses_the_feed_until_it_is_created_again() {
    let node = node_with_feed(&[]).await;
    node.session.delete_queue("q").await.unwrap();
    wait_for(&node, |it| it.error.contains("queue q does not exist")).await;
    produce(&node, "t", 0..3).await;
    wait_until_paused(&node, 1).await;
    node.create_queue("q", &[]).await;
    assert_eq!(take_bodies(&node, 3).await, texts(0..3));
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_that_returns_to_its_topic_is_not_copied_again() {
    let node = node_with_feed(&[("dead_letter_exchange", "x")]).await;
    exchange(&node, "x", ExchangeKind::Fanout).await;
    let to = BindingTarget::Topic("t".to_owned());
    node.session.bind(BindingSpec { to, ..bound("x", "", "") }).await.unwrap();
    produce(&node, "t", 0..1).await;
    let receipt = node.receive("q", 1, 20_000).await.remove(0).receipt;
    node.session.settle("q", vec![reject(receipt)]).await.unwrap();
    wait_for(&node, |it| it.offset == 2).await;
    assert_nothing_follows(&node).await;
    assert_eq!(node.metric("broker_feed_loops_total"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_keeps_its_webhook_id_through_a_topic() {
    let node = node_with_feed(&[]).await;
    exchange(&node, "x", ExchangeKind::Fanout).await;
    let to = BindingTarget::Topic("t".to_owned());
    node.session.bind(BindingSpec { to, ..bound("x", "", "") }).await.unwrap();
    node.create_queue("jobs", &[("dead_letter_exchange", "x")]).await;
    node.send_text("jobs", "job").await;
    let mut ids = Vec::new();
    for queue in ["jobs", "q"] {
        let (name, consumer) = (queue.to_owned(), "link-hook-0123abcd".to_owned());
        let receive = crate::queues::Receive {
            queue: name,
            consumer,
            max: 1,
            wait_ms: 20_000,
            ..Default::default()
        };
        let message = Box::pin(node.session.receive(receive)).await.unwrap().remove(0);
        assert_eq!(message.headers[0].name, "kontiki.dlq.message-id");
        ids.push(message.headers[0].value.clone().unwrap());
        node.session.settle(queue, vec![reject(message.receipt)]).await.unwrap();
    }
    assert!(ids[0] == ids[1] && ids[0].contains(&b'_'), "{ids:?}");
}

#[tokio::test(start_paused = true)]
async fn a_record_larger_than_a_unit_of_work_is_copied() {
    let node = node().await;
    let overrides = Overrides { message_bytes_max: Some(64 << 20), ..Overrides::default() };
    node.create("t", 1, overrides).await;
    node.create_queue("q", &[("message_bytes_max", "67108864")]).await;
    node.session.create_topic_feed(topic_feed()).await.unwrap();
    let value = vec![0; crate::transactions::unit::UNIT_BYTES_MAX];
    node.produce("t", 0, vec![record(&value)]).await.unwrap();
    assert_eq!(take(&node, 1).await[0].body.len(), value.len());
}
