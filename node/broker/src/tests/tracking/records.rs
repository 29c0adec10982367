//! Finding records and events, and their readers.

use kontiki_state::settings::Overrides;

use super::{TRACKED, assert_warning, find, id_header, query, queues};
use crate::feeds::NewFeed;
use crate::groups::coordinator::Committer;
use crate::groups::offsets::Offset;
use crate::produce::Record;
use crate::records::DeleteTarget;
use crate::tests::events_append::events;
use crate::tests::node::{TestNode, node, record};
use crate::tests::routes::ann;
use crate::v1::{FindMessageResponse, MessageState};
use crate::{Code, Routing, testing};

const UUID: &str = "6f1c2a9e-0000-4000-8000-00000000000a";

/// Starts a node whose topic `t` has the records `a`, `b` and `c` in its second partition.
async fn start() -> TestNode {
    let node = Box::pin(node()).await;
    node.create("t", 2, Overrides::default()).await;
    let records = ["a", "b", "c"].map(|id| Record { headers: id_header(id), ..record(b"") });
    node.produce("t", 1, records.to_vec()).await.unwrap();
    node
}

async fn commit(node: &TestNode, group: &str, offset: u64) {
    let (topic, metadata) = ("t".to_owned(), String::new());
    let offsets = vec![Offset { topic, partition: 1, offset, leader_epoch: None, metadata }];
    let committed =
        node.session.commit_offsets(group, Committer::default(), offsets, Routing::Forward);
    committed.await.unwrap().remove(0).unwrap();
}

/// Returns the offset of each record, and whether it is stored.
fn offsets(report: &FindMessageResponse) -> Vec<(u64, bool)> {
    report.records.iter().map(|record| (record.offset, record.stored)).collect()
}

fn readers(report: &FindMessageResponse) -> Vec<(&str, u64)> {
    report.records[0].readers.iter().map(|it| (it.name.as_str(), it.next_offset)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_record_is_found_by_its_address_or_header() {
    let node = start().await;
    commit(&node, "ahead", 3).await;
    commit(&node, "behind", 1).await;
    let report = find(&node.session, "t/1/1").await;
    assert_eq!(offsets(&report), [(1, true)]);
    assert_eq!(readers(&report), [("ahead", 3), ("behind", 1)]);
    assert_eq!(find(&node.session, "t-1@1").await, report);
    assert_eq!(node.session.find_message(query("b", "t", "")).await, Ok(report));
    for id in ["b", "t/1/3", "t/0/0", "t/2/0", "t@1", "u/0/0"] {
        assert_eq!(find(&node.session, id).await, FindMessageResponse::default(), "{id}");
    }

    let target = DeleteTarget { topic: "t".to_owned(), partition: 1, before: Some(2) };
    node.session.delete_records(vec![target]).await.unwrap().remove(0).unwrap();
    assert_eq!(offsets(&find(&node.session, "t/1/1").await), [(1, false)]);
    assert_eq!(
        node.session.find_message(query("b", "t", "")).await,
        Ok(FindMessageResponse::default())
    );
}

#[tokio::test(start_paused = true)]
async fn a_scan_covers_only_the_newest_records() {
    let node = start().await;
    for _ in 0..10 {
        node.produce("t", 1, vec![record(b""); 5_000]).await.unwrap();
    }
    node.produce("t", 1, vec![Record { headers: id_header("b"), ..record(b"") }]).await.unwrap();
    let report = node.session.find_message(query("b", "t", "")).await.unwrap();
    assert_eq!(offsets(&report), [(50_003, true)]);
    assert_warning(&report, "only the newest records of \"t\" were searched");
}

#[tokio::test(start_paused = true)]
async fn a_record_is_followed_through_a_feed() {
    let node = start().await;
    node.create_queue("q", &[TRACKED]).await;
    let [name, topic, queue] = ["f", "t", "q"].map(str::to_owned);
    let feed = NewFeed { name, topic, queue, ..NewFeed::default() };
    node.session.create_topic_feed(feed).await.unwrap();
    let is_passed = async || readers(&find(&node.session, "t-1@1").await) == [("f", 3)];
    testing::eventually("the feed passes the record", is_passed).await;
    let report = find(&node.session, "t-1@1").await;
    assert_eq!(report.records[0].readers[0].kind, "subscription");
    assert_eq!(queues(&report), ["q"]);
    assert!(report.warnings.is_empty(), "{report:?}");
}

#[tokio::test(start_paused = true)]
async fn a_feed_to_an_untracked_queue_causes_a_warning() {
    let node = start().await;
    node.create_queue("q", &[]).await;
    let [name, topic, queue] = ["f", "t", "q"].map(str::to_owned);
    let feed = NewFeed { name, topic, queue, ..NewFeed::default() };
    node.session.create_topic_feed(feed).await.unwrap();
    let is_passed = async || readers(&find(&node.session, "t-1@1").await) == [("f", 3)];
    testing::eventually("the feed passes the record", is_passed).await;
    assert_warning(&find(&node.session, "t-1@1").await, "queue \"q\", which is not tracked");
}

#[tokio::test(start_paused = true)]
async fn the_copies_from_a_deleted_topic_of_the_same_name_are_left_out() {
    let node = start().await;
    node.create_queue("dead", &[TRACKED]).await;
    node.create_queue("q", &[TRACKED, ("dead_letter", "dead")]).await;
    let feed = |name| {
        let [name, topic, queue] = [name, "t", "q"].map(str::to_owned);
        NewFeed { name, topic, queue, ..NewFeed::default() }
    };
    node.session.create_topic_feed(feed("old")).await.unwrap();
    node.until("q", |queue| queue.counts.available == 3).await;
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    node.session.delete_topic("t").await.unwrap();
    assert_eq!(queues(&find(&node.session, "t/1/0").await), ["q"]);

    node.create("t", 2, Overrides::default()).await;
    node.reject("q", node.receive_one("q").await.receipt, "").await;
    node.until("dead", |queue| queue.counts.available == 1).await;
    assert_eq!(find(&node.session, "t/1/0").await.messages, []);
    node.produce("t", 1, vec![Record { headers: id_header("b"), ..record(b"") }]).await.unwrap();
    node.session.create_topic_feed(feed("new")).await.unwrap();
    node.until("q", |queue| queue.counts.available >= 3).await;
    let report = find(&node.session, "t/1/0").await;
    assert!(!report.messages.is_empty());
    assert!(
        report.messages.iter().all(|it| it.state() == MessageState::Available && it.queue == "q")
    );
    // The old message with the same header is found by that id.
    let by_header = node.session.find_message(query("b", "t", "")).await.unwrap();
    assert!(by_header.messages.len() > report.messages.len(), "{by_header:?}");
}

#[tokio::test(start_paused = true)]
async fn an_event_is_found_by_its_position_or_id() {
    let node = start().await;
    assert_eq!(find(&node.session, UUID).await, FindMessageResponse::default());
    assert!(node.broker.node().catalog.locate("_events", 0).is_err());

    let append = events(&["cart/one", &format!("cart/{UUID}")]);
    node.session.append_events("", vec![append]).await.unwrap().remove(0).unwrap();
    let report = find(&node.session, "_events@2").await;
    assert_eq!((offsets(&report), &*report.records[0].stream), (vec![(1, true)], "cart"));
    for (topic, stream) in [("", ""), ("_events", ""), ("", "cart")] {
        let found = node.session.find_message(query(&UUID.to_uppercase(), topic, stream)).await;
        assert_eq!(found.as_ref(), Ok(&report), "{topic} {stream}");
    }
    for (topic, stream, count) in [("", "", 0), ("_events", "", 1), ("", "cart", 1), ("", "x", 0)] {
        let found = node.session.find_message(query("one", topic, stream)).await.unwrap();
        assert_eq!(found.records.len(), count, "{topic} {stream}");
    }
    let refused = node.session.find_message(query("one", "t", "cart")).await;
    assert_eq!(refused.unwrap_err().code, Code::NOT_AN_EVENT_STORE);
}

#[tokio::test(start_paused = true)]
async fn records_need_read_and_their_readers_describe() {
    let node = start().await;
    commit(&node, "known", 3).await;
    commit(&node, "secret", 3).await;
    node.session.append_events("", vec![events(&[&format!("cart/{UUID}")])]).await.unwrap();
    let session = ann(&node, &["allow describe topic t", "allow describe group known"]).await;
    for id in ["t/1/1", "_events@1", UUID] {
        assert_eq!(find(&session, id).await, FindMessageResponse::default(), "{id}");
    }
    for (topic, stream) in [("t", ""), ("missing", ""), ("", "cart")] {
        let refused = session.find_message(query("b", topic, stream)).await;
        assert_eq!(refused.unwrap_err().code, Code::NOT_PERMITTED, "{topic}");
    }
    let session = ann(&node, &["allow read topic t"]).await;
    assert_eq!(readers(&find(&session, "t/1/1").await), [("known", 3)]);
}
