//! Reads of an event store: sources, directions, bounds, filters and the limits of a page.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_storage::memory::Disk;

use super::cluster::three_nodes;
use super::node::{BEGIN_MS, TestNode, eventually};
use crate::events::event::{Event, NewEvent};
use crate::events::request::{
    Append, AppendOutcome, Appended, EventFilter, Expected, LimitChanges, Page, Read, Source,
    StreamStatus, TagItem, TextMatch,
};
use crate::{Code, Kind, Options, testing};

pub(super) const STORE: &str = "store";

/// Starts a node whose wall clock follows tokio's.
pub(super) async fn empty_node(change: impl FnOnce(&mut Options)) -> TestNode {
    let disk = Disk::new();
    let mut config = testing::start(&disk, BEGIN_MS);
    config.options.timers.topics_check_ms = 200;
    change(&mut config.options);
    TestNode::new(testing::TestNode::start(config).await, disk, Arc::default())
}

pub(super) async fn with_store(node: TestNode) -> TestNode {
    node.session.create_event_store(STORE).await.unwrap();
    node.wait_live(STORE, 0).await;
    node
}

pub(super) async fn store_node() -> TestNode {
    with_store(empty_node(|_| {}).await).await
}

/// Parses `stream`, `stream:type` or `stream:type:tag:tag...`.
pub(super) fn event(text: &str) -> NewEvent {
    let mut fields = text.split(':').map(str::to_owned);
    NewEvent {
        stream: fields.next().unwrap(),
        event_type: fields.next().unwrap_or_else(|| "T".to_owned()),
        tags: fields.collect(),
        data: Bytes::from_static(b"{}"),
        ..NewEvent::default()
    }
}

pub(super) fn sized(text: &str, bytes: usize) -> NewEvent {
    NewEvent { data: vec![b'x'; bytes].into(), ..event(text) }
}

pub(super) async fn append_all(node: &TestNode, events: Vec<NewEvent>) -> Appended {
    let appends = vec![Append { events, ..Append::default() }];
    let outcome = node.session.append_events(STORE, appends).await.unwrap().remove(0);
    let Ok(AppendOutcome::Appended(appended)) = outcome else { panic!("{outcome:?}") };
    appended
}

/// Appends the events, which are separated by spaces, as one batch; see [`event`].
pub(super) async fn append(node: &TestNode, events: &str) {
    append_all(node, events.split_whitespace().map(event).collect()).await;
}

pub(super) async fn alter(node: &TestNode, stream: &str, changes: LimitChanges) {
    node.session.alter_stream(STORE, stream, changes).await.unwrap();
}

pub(super) async fn delete(node: &TestNode, stream: &str, is_permanent: bool) {
    let outcome = node.session.delete_stream(STORE, stream, Expected::Any, is_permanent).await;
    assert!(matches!(outcome, Ok(AppendOutcome::Appended(_))), "{outcome:?}");
}

pub(super) fn keep(count: u64) -> LimitChanges {
    LimitChanges { count_max: Some(count), ..LimitChanges::default() }
}

pub(super) fn stream(name: &str) -> Read {
    Read { source: Source::Stream(name.to_owned()), ..Read::default() }
}

/// Returns the read of a tag query, from the tags and the types of each item.
pub(super) fn tags(items: &[(&str, &str)]) -> Read {
    let words = |text: &str| text.split_whitespace().map(str::to_owned).collect();
    let items =
        items.iter().map(|(tags, types)| TagItem { tags: words(tags), types: words(types) });
    Read { source: Source::Tags(items.collect()), ..Read::default() }
}

pub(super) fn of_type(name: &str) -> EventFilter {
    let event_type = TextMatch { values: vec![name.to_owned()], ..TextMatch::default() };
    EventFilter { event_type, ..EventFilter::default() }
}

pub(super) async fn pages(node: &TestNode, mut read: Read) -> Vec<Page> {
    let mut pages = Vec::new();
    loop {
        let page = node.session.read_events(STORE, read.clone()).await.unwrap();
        let next = page.next;
        pages.push(page);
        if next.is_none() {
            return pages;
        }
        assert_ne!(next, read.start, "the page made no progress");
        read.start = next;
    }
}

pub(super) async fn events(node: &TestNode, read: Read) -> Vec<Event> {
    pages(node, read).await.into_iter().flat_map(|page| page.events).collect()
}

/// Returns the stream and revision of each event, separated by spaces.
pub(super) fn names(events: &[Event]) -> String {
    let name = |event: &Event| format!("{}{}", event.content.stream, event.revision);
    events.iter().map(name).collect::<Vec<_>>().join(" ")
}

/// Returns the [`names`] of a forward read. Checks that the read backward, and in small pages, has
/// the same events.
pub(super) async fn found(node: &TestNode, read: Read) -> String {
    let forward = events(node, read.clone()).await;
    for limit in [0, 1, 7] {
        assert_eq!(events(node, Read { limit, ..read.clone() }).await, forward, "{limit}");
        let (start, end) = (read.end, read.start);
        let backward = Read { is_backward: true, start, end, limit, ..read.clone() };
        let mut backward = events(node, backward).await;
        backward.reverse();
        assert_eq!(backward, forward, "backward, {limit}");
    }
    names(&forward)
}

pub(super) async fn pass_seconds(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

#[tokio::test(start_paused = true)]
async fn an_event_is_read_with_all_its_fields() {
    let node = store_node().await;
    assert_eq!(pages(&node, Read::default()).await, [Page::default()]);
    let content = NewEvent {
        id: "id-1".to_owned(),
        metadata: Bytes::from_static(b"\xff\0"),
        content_type: "text/plain".to_owned(),
        ..event("b:Shipped:x:y")
    };
    append(&node, "a b").await;
    append_all(&node, vec![content.clone()]).await;
    append(&node, "a").await;
    for read in [Read::default(), stream("b"), tags(&[("y", "")])] {
        let page = pages(&node, Read { filter: of_type("Shipped"), ..read }).await.remove(0);
        let [event] = &page.events[..] else { panic!("{page:?}") };
        assert_eq!((&event.content, event.revision, event.position), (&content, 1, 3));
        assert!(event.time_ms >= BEGIN_MS);
        assert_eq!(page.head, 4);
    }
    assert_eq!(node.metric("broker_events_read_total"), 3);
    let row = node.session.describe_stream(STORE, "b").await.unwrap();
    assert_eq!((row.status, row.count, row.position), (StreamStatus::Exists, 2, 3));
    let missing = pages(&node, stream("c")).await.remove(0).stream.unwrap();
    assert_eq!(missing.status, StreamStatus::NotFound);
}

#[tokio::test(start_paused = true)]
async fn cursors_are_inclusive_in_both_directions() {
    let node = store_node().await;
    for batch in ["a:T:x b a:T:x", "b:T:x", "a b a:T:x"] {
        append(&node, batch).await;
    }
    for (read, start, end, expected) in [
        (Read::default(), None, None, "a0 b0 a1 b1 a2 b2 a3"),
        (Read::default(), Some(0), Some(u64::MAX), "a0 b0 a1 b1 a2 b2 a3"),
        (Read::default(), Some(2), Some(5), "b0 a1 b1 a2"),
        (Read::default(), Some(5), Some(4), ""),
        (Read::default(), None, Some(0), ""),
        (Read::default(), Some(u64::MAX), None, ""),
        (stream("a"), None, None, "a0 a1 a2 a3"),
        (stream("a"), Some(1), Some(2), "a1 a2"),
        (stream("a"), None, Some(0), "a0"),
        (stream("a"), Some(3), Some(u64::MAX), "a3"),
        (stream("a"), Some(4), None, ""),
        (tags(&[("x", "")]), None, None, "a0 a1 b1 a3"),
        (tags(&[("x", "")]), Some(3), Some(6), "a1 b1"),
    ] {
        let read = Read { start, end, ..read };
        assert_eq!(found(&node, read.clone()).await, expected, "{read:?}");
    }
    assert_eq!(pages(&node, Read { limit: 4, ..stream("a") }).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn times_are_inclusive_bounds() {
    let node = store_node().await;
    for _ in 0..5 {
        append(&node, "a:T:x b").await;
        pass_seconds(1).await;
    }
    let times: Vec<i64> = events(&node, stream("a")).await.iter().map(|it| it.time_ms).collect();
    for (since_ms, as_of_ms, of_stream, of_store) in [
        (times[1], times[2], "a1 a2", "a1 b1 a2 b2"),
        (times[1] + 1, times[3] - 1, "a2", "a2 b2"),
        (i64::MIN, times[0], "a0", "a0 b0"),
        (times[4], i64::MAX, "a4", "a4 b4"),
        (times[4] + 1, i64::MAX, "", ""),
        (times[3], times[1], "", ""),
    ] {
        let (since_ms, as_of_ms) = (Some(since_ms), Some(as_of_ms));
        let reads = [
            (stream("a"), of_stream),
            (tags(&[("x", "")]), of_stream),
            (Read::default(), of_store),
        ];
        for (read, expected) in reads {
            let read = Read { since_ms, as_of_ms, ..read };
            assert_eq!(found(&node, read.clone()).await, expected, "{read:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_tag_query_returns_each_event_of_any_item_once() {
    let node = store_node().await;
    // Event `n` has the tag `m` if `m` divides `n`. Common tags take several scans.
    let text = |number: u64| {
        let divisors = [1, 2, 3, 97].into_iter().filter(|it| number.is_multiple_of(*it));
        divisors.fold(format!("s:T{}", number % 5), |text, tag| format!("{text}:{tag}"))
    };
    for first in [0, 200, 400] {
        append_all(&node, (first..first + 200).map(|number| event(&text(number))).collect()).await;
    }
    type Model = fn(u64, u64) -> bool;
    let cases: [(Read, Model); 5] = [
        (tags(&[("2 3", "")]), |number, _| number.is_multiple_of(6)),
        (tags(&[("1 97", "")]), |number, _| number.is_multiple_of(97)),
        (tags(&[("1", "T1 T4")]), |_, kind| kind == 1 || kind == 4),
        (tags(&[("1 none", "")]), |_, _| false),
        (tags(&[("97", ""), ("2", "T0"), ("3", "")]), |number, _| {
            [97, 10, 3].iter().any(|divisor| number.is_multiple_of(*divisor))
        }),
    ];
    for (read, model) in cases {
        let expected = (0..600).filter(|number| model(*number, number % 5));
        let expected: Vec<_> = expected.map(|number| format!("s{number}")).collect();
        assert_eq!(found(&node, read.clone()).await, expected.join(" "), "{read:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn limits_hide_events_from_streams_and_tags_at_once() {
    let node = store_node().await;
    append(&node, "a:T:x a:T:x b:T:x b:T:x c:T:x d:T:x").await;
    alter(&node, "a", keep(1)).await;
    alter(&node, "b", LimitChanges { truncate_before: Some(1), ..LimitChanges::default() }).await;
    alter(&node, "c", LimitChanges { age_ms_max: Some(1_000), ..LimitChanges::default() }).await;
    delete(&node, "d", true).await;
    pass_seconds(1).await;
    append(&node, "c:T:x").await;
    for (name, expected) in [("a", "a1"), ("b", "b1"), ("c", "c1"), ("d", ""), ("$$a", "$$a0")] {
        assert_eq!(found(&node, stream(name)).await, expected);
    }
    assert_eq!(found(&node, tags(&[("x", "")])).await, "a1 b1 c1");
    let filter = EventFilter { include_system: true, ..EventFilter::default() };
    let system = Read { filter, start: Some(7), ..Read::default() };
    assert_eq!(found(&node, system).await, "$$a0 $$b0 $$c0 d1 c1");
    assert_eq!(found(&node, Read { start: Some(7), ..Read::default() }).await, "c1");
}

#[tokio::test(start_paused = true)]
async fn pages_are_limited_in_bytes_and_in_work() {
    let node = store_node().await;
    for _ in 0..24 {
        append_all(&node, vec![sized("a:T:x", 900_000)]).await;
    }
    append(&node, "a:Rare:x").await;
    for read in [Read::default(), stream("a"), tags(&[("x", "")])] {
        let all = pages(&node, read).await;
        assert_eq!(all.iter().map(|page| page.events.len()).sum::<usize>(), 25);
        for page in all {
            assert!(page.events.iter().map(|it| it.content.data.len()).sum::<usize>() < 3 << 20);
        }
    }
    for read in [Read::default(), stream("a")] {
        let all = pages(&node, Read { filter: of_type("Rare"), ..read }).await;
        let found: Vec<_> = all.iter().map(|page| names(&page.events)).collect();
        assert_eq!(found, ["", "a24"]);
    }
    let by_tag = Read { filter: of_type("Rare"), ..tags(&[("x", "")]) };
    assert_eq!(pages(&node, by_tag).await.len(), 1, "tag rows avoid reading the other batches");
}

#[tokio::test(start_paused = true)]
async fn invalid_reads_are_refused() {
    let node = store_node().await;
    let mut filter = EventFilter::default();
    filter.stream.regex = "(".to_owned();
    let too_many = Read { limit: 10_001, ..Read::default() };
    for read in [stream(""), tags(&[]), tags(&[("", "")]), too_many, Read { filter, ..stream("a") }]
    {
        let error = node.session.read_events(STORE, read).await.unwrap_err();
        assert_eq!(error.kind, Kind::Invalid, "{error}");
    }
    let error = node.session.read_events("missing", Read::default()).await.unwrap_err();
    assert_eq!(error.code, Code::UNKNOWN_TOPIC);
}

#[tokio::test]
async fn every_node_returns_the_same_events() {
    let cluster = three_nodes(Options::default()).await;
    let first = &cluster.nodes[&1];
    first.session.create_event_store(STORE).await.unwrap();
    append(first, "a:T:x b a").await;
    for node in cluster.nodes.values() {
        let is_known = || node.broker.node().catalog.locate(STORE, 0).is_ok();
        eventually("the node knows the store", is_known).await;
        assert_eq!(found(node, Read::default()).await, "a0 b0 a1");
        assert_eq!(found(node, stream("a")).await, "a0 a1");
        assert_eq!(found(node, tags(&[("x", "")])).await, "a0");
    }
}

#[tokio::test]
async fn unsent_pages_hold_the_read_budget_of_no_node() {
    let mut options = Options::default();
    options.fetch.response_bytes_max = 1 << 20;
    let cluster = three_nodes(options).await;
    let first = &cluster.nodes[&1];
    first.session.create_event_store(STORE).await.unwrap();
    append_all(first, vec![sized("a", 400_000)]).await;
    let mut unsent = Vec::new();
    for node in cluster.nodes.values() {
        let is_known = || node.broker.node().catalog.locate(STORE, 0).is_ok();
        eventually("the node knows the store", is_known).await;
        for _ in 0..4 {
            unsent.extend(events(node, Read::default()).await);
        }
    }
    assert_eq!(unsent.len(), 12);
}
