//! Isolation: how fetches, offset lookups and subscriptions read Kafka transactions.

pub(super) mod lag;
pub(super) mod writer;

use std::time::Duration;

use kontiki_state::settings::Overrides;
use kontiki_state::transaction::Decision::{Abort, Commit};
use tokio::time::{Instant, sleep, timeout};

use self::writer::Writer;
use super::node::{BEGIN_MS, TestNode, at, node, record, records};
use crate::Routing;
use crate::fetch::Isolation::{Committed, Filtered, Uncommitted};
use crate::fetch::{FetchPartition, FetchedRecords, Isolation, Request};
use crate::offsets::{OffsetSpec, Query};
use crate::produce::Record;
use crate::records::DeleteTarget;
use crate::subscriptions::{
    PartitionPosition, SubscribeParams, SubscriptionOutput, SubscriptionStream,
};

const LONG: Duration = Duration::from_secs(30);

async fn node_with_topic(partitions: u32) -> TestNode {
    let node = node().await;
    node.create("t", partitions, Overrides::default()).await;
    node
}

fn one() -> Vec<Record> {
    vec![record(b"v")]
}

async fn fetch_all(
    node: &TestNode,
    partitions: Vec<FetchPartition>,
    isolation: Isolation,
    max_wait: Duration,
) -> Vec<FetchedRecords> {
    let routing = Routing::Forward;
    let request = Request { partitions, min_bytes: 1, max_bytes: 0, max_wait, routing, isolation };
    let fetched = node.session.fetch(request).await.expect("the request is valid");
    fetched.into_iter().map(|partition| partition.outcome.expect("fetch succeeds")).collect()
}

pub(super) async fn fetch(node: &TestNode, offset: u64, isolation: Isolation) -> FetchedRecords {
    fetch_all(node, vec![at("t", 0, offset)], isolation, Duration::ZERO).await.remove(0)
}

/// Returns the offsets of the fetched records and markers, and the next offset.
pub(super) fn offsets(fetched: &FetchedRecords) -> (Vec<i64>, u64) {
    (records(&fetched.batches).into_iter().map(|it| it.0).collect(), fetched.next_offset)
}

/// Writes this log, in which producer 2 begins first but aborts last:
///
/// | offset | 0 | 1 | 2 | 3 | 4 | 5 | 6 | 7 | 8 | 9 | 10 |
/// |---|---|---|---|---|---|---|---|---|---|---|---|
/// | producer | 2 | 1 | none | 1 | 1 | 2 | 2 | 1 | 3 | none | 3 |
/// | marker | | | | abort | | | abort | commit | | | |
///
/// Returns producer 3, whose transaction is open.
pub(super) async fn write_mixed(node: &TestNode) -> Writer<'_> {
    let [mut first, mut second, mut third] = [1, 2, 3].map(|id| Writer::new(node, id));
    second.write(one()).await;
    first.write(one()).await;
    node.produce("t", 0, one()).await.expect("write succeeds");
    first.end(Abort).await;
    first.write(one()).await;
    second.write(one()).await;
    second.end(Abort).await;
    first.end(Commit).await;
    third.write(one()).await;
    node.produce("t", 0, one()).await.expect("write succeeds");
    third.write(vec![Record { timestamp_ms: BEGIN_MS + 60_000, ..record(b"late") }]).await;
    third
}

#[tokio::test(start_paused = true)]
async fn each_isolation_level_returns_its_part_of_the_log() {
    let node = node_with_topic(1).await;
    let mut open = Box::pin(write_mixed(&node)).await;
    for (isolation, expected, aborted) in [
        (Uncommitted, ((0..11).collect(), 11), vec![]),
        (Committed, ((0..8).collect(), 8), vec![(2, 0), (1, 1)]),
        (Filtered, (vec![2, 4], 8), vec![]),
    ] {
        let fetched = fetch(&node, 0, isolation).await;
        assert_eq!((offsets(&fetched), &fetched.aborted), (expected, &aborted), "{isolation:?}");
        assert_eq!((fetched.last_stable_offset, fetched.high_watermark), (8, 11));
    }
    for isolation in [Committed, Filtered] {
        assert_eq!(offsets(&fetch(&node, 9, isolation).await), (vec![], 9), "not out of range");
    }
    open.end(Commit).await;
    assert_eq!(offsets(&fetch(&node, 5, Filtered).await), (vec![8, 9, 10], 12));
}

#[tokio::test(start_paused = true)]
async fn a_fetch_that_starts_or_ends_inside_an_aborted_transaction_lists_it() {
    let node = node_with_topic(1).await;
    Box::pin(write_mixed(&node)).await;
    assert_eq!(fetch(&node, 1, Committed).await.aborted, [(2, 0), (1, 1)]);
    assert_eq!(fetch(&node, 2, Committed).await.aborted, [(2, 0)], "producer 1 has only a marker");
    let no_records = vec![FetchPartition { max_bytes: 1, ..at("t", 0, 4) }];
    let fetched = fetch_all(&node, no_records, Committed, Duration::ZERO).await.remove(0);
    assert_eq!((offsets(&fetched), fetched.aborted), ((vec![4], 5), vec![]));
    assert_eq!(fetch(&node, 4, Committed).await.aborted, [(2, 0)], "producer 1 commits offset 4");
    assert_eq!(fetch(&node, 7, Committed).await.aborted, []);
    let one_batch = vec![FetchPartition { max_bytes: 1, ..at("t", 0, 0) }];
    let fetched = fetch_all(&node, one_batch, Committed, Duration::ZERO).await.remove(0);
    assert_eq!((offsets(&fetched), fetched.aborted), ((vec![0], 1), vec![(2, 0)]));

    let target = DeleteTarget { topic: "t".to_owned(), partition: 0, before: Some(5) };
    node.session.delete_records(vec![target]).await.expect("valid").remove(0).expect("deleted");
    assert_eq!(fetch(&node, 5, Committed).await.aborted, [(2, 0)]);
    assert_eq!(offsets(&fetch(&node, 5, Filtered).await), (vec![], 8));
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_waits_until_the_last_stable_offset_moves() {
    // With four partitions, the fetch spans both shards.
    for (partitions, isolation, decision, expected) in [
        (1, Committed, Commit, vec![0, 1, 2]),
        (1, Filtered, Commit, vec![0, 1]),
        (1, Filtered, Abort, vec![]),
        (4, Filtered, Abort, vec![]),
    ] {
        let node = node_with_topic(partitions).await;
        let mut writer = Writer::new(&node, 1);
        writer.write(one()).await;
        let wanted = (0..partitions).map(|number| at("t", number, 0)).collect();
        let mut poll = Box::pin(fetch_all(&node, wanted, isolation, LONG));
        assert!(timeout(Duration::from_secs(2), &mut poll).await.is_err());
        writer.write(one()).await;
        assert!(timeout(Duration::from_secs(2), &mut poll).await.is_err());
        writer.end(decision).await;
        let fetched =
            timeout(Duration::from_secs(1), poll).await.expect("the marker ends the wait");
        assert_eq!(offsets(&fetched[0]), (expected, 3), "{isolation:?} {decision}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_filtered_stream_reports_skipped_offsets_and_waits_at_an_open_transaction() {
    let node = node_with_topic(1).await;
    let mut writer = Writer::new(&node, 1);
    writer.write(one()).await;
    let (control, mut output) = node.session.reader(Filtered);
    control.open(at("t", 0, 0)).expect("open");
    control.credit(1 << 20).expect("credit");
    let mut next = async || {
        let (partition, _) = timeout(LONG, output.next()).await.ok()?.expect("the node runs");
        Some(offsets(&partition.outcome.expect("read")))
    };
    // A reader that polled without waiting would keep the paused clock from advancing.
    assert_eq!(next().await, None);
    writer.end(Abort).await;
    assert_eq!(next().await, Some((vec![], 2)));
    writer.write(one()).await;
    assert_eq!(next().await, None);
    writer.end(Commit).await;
    assert_eq!(next().await, Some((vec![2], 4)));
}

#[tokio::test(start_paused = true)]
async fn lookups_for_committed_readers_end_at_the_last_stable_offset() {
    let node = node_with_topic(1).await;
    let mut open = Box::pin(write_mixed(&node)).await;
    let find = async |at| {
        let query = Query { topic: "t".to_owned(), partition: 0, at };
        let found = node.session.list_offsets(vec![query], Routing::Forward).await.expect("valid");
        let found = found[0].clone().expect("the lookup succeeds");
        [found, found.read_committed(at)].map(|found| found.offset.map(|it| it.0))
    };
    let starts = async || {
        let producers = node.session.describe_producers("t", 0).await.expect("t exists");
        producers.iter().map(|it| (it.id, it.transaction_start_offset)).collect::<Vec<_>>()
    };
    let late = OffsetSpec::Timestamp(BEGIN_MS + 60_000);
    assert_eq!(find(OffsetSpec::Latest).await, [Some(11), Some(8)]);
    assert_eq!(find(OffsetSpec::LastStable).await, [Some(8); 2]);
    assert_eq!(find(late).await, [Some(10), None]);
    assert_eq!(find(OffsetSpec::Timestamp(0)).await, [Some(0); 2]);
    assert_eq!(starts().await, [(1, None), (2, None), (3, Some(8))]);
    open.end(Commit).await;
    assert_eq!(find(OffsetSpec::LastStable).await, [Some(12); 2]);
    assert_eq!(find(late).await, [Some(10); 2]);
    assert_eq!(starts().await[2], (3, None));
}

/// Reads and acknowledges for a few seconds. Returns the offsets of the records.
async fn drain(stream: &mut SubscriptionStream) -> Vec<u64> {
    let (mut offsets, until) = (Vec::new(), Instant::now() + Duration::from_secs(5));
    while let Ok(output) = tokio::time::timeout_at(until, stream.next()).await {
        if let Some(SubscriptionOutput::Records { position, records }) = output.expect("no error") {
            offsets.extend(records.iter().map(|(offset, _)| *offset));
            let offset = offsets.last().expect("a record") + 1;
            stream.acknowledge(&PartitionPosition { offset, ..position });
        }
    }
    offsets
}

async fn subscribe(node: &TestNode, params: SubscribeParams) -> SubscriptionStream {
    let mut stream = node.session.subscribe(params).await.expect("subscribe succeeds");
    stream.credit(1_000).expect("the credit is within the limit");
    stream
}

#[tokio::test(start_paused = true)]
async fn a_subscription_gets_committed_records_and_its_lag_reaches_zero() {
    let node = node_with_topic(1).await;
    node.create_subscription("s", "t").await;
    let mut open = Box::pin(write_mixed(&node)).await;
    let lag = async || {
        sleep(Duration::from_secs(1)).await;
        let page = node.session.list_subscriptions("", "", 0, true).await.expect("listed");
        let exported = node.metric("broker_subscription_behind_records{subscription=\"s\"}");
        let listed = &page.durable[0].lag[0];
        assert_eq!(listed.records, exported);
        (listed.outcome.clone().expect("the lag is known"), exported)
    };
    assert_eq!(lag().await, ((0, 8), 2));
    let durable = SubscribeParams { name: "s".to_owned(), ..SubscribeParams::default() };
    let mut stream = subscribe(&node, durable).await;
    assert_eq!(drain(&mut stream).await, [2, 4]);
    assert_eq!(lag().await, ((8, 8), 0));
    open.end(Abort).await;
    assert_eq!(drain(&mut stream).await, [9]);
    assert_eq!(lag().await, ((12, 12), 0));
}

#[tokio::test(start_paused = true)]
async fn a_subscription_from_latest_gets_all_of_an_open_transaction() {
    let node = node_with_topic(1).await;
    let mut open = Box::pin(write_mixed(&node)).await;
    let latest = SubscribeParams { pattern: "t".to_owned(), ..SubscribeParams::default() };
    let mut stream = subscribe(&node, latest).await;
    assert_eq!(drain(&mut stream).await, [0; 0]);
    open.write(one()).await;
    open.end(Commit).await;
    assert_eq!(drain(&mut stream).await, [8, 9, 10, 11]);
}
