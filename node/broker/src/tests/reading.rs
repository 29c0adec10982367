//! Reading records: immediate fetches, long polls, streaming, and lookups by timestamp.

use std::time::Duration;

use kontiki_state::settings::{Overrides, TimestampType};
use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId, ShardId};
use kontiki_storage::memory::CrashRetention;
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Family, key};

use super::node::{BEGIN_MS, TestNode, at, eventually, node, node_on, node_with, record, records};
use crate::fetch::Isolation;
use crate::offsets::{OffsetSpec, Query};
use crate::records::DeleteTarget;
use crate::{Code, Kind, Options, Routing};

const LONG: Duration = Duration::from_secs(60);
const NO_WAIT: Duration = Duration::ZERO;

#[tokio::test(start_paused = true)]
async fn produced_records_are_fetched_with_their_offsets() {
    let node = node().await;
    node.create("t", 1, Overrides::default()).await;
    let large = vec![7; 100_000];
    for values in [vec![&b"a"[..], b"b"], vec![&large], vec![b"d"]] {
        let written = values.iter().map(|value| record(value)).collect();
        node.produce("t", 0, written).await.expect("write succeeds");
    }

    let fetched = node.fetch("t", &[(0, 1)], NO_WAIT).await.remove(0).expect("fetched");
    assert_eq!((fetched.log_start_offset, fetched.high_watermark), (0, 4));
    assert_eq!(fetched.next_offset, 4);
    assert!(fetched.leader_epoch > 0);
    let read = records(&fetched.batches);
    let values: Vec<_> = read.iter().map(|(offset, _, value)| (*offset, value.len())).collect();
    assert_eq!(values, [(0, 1), (1, 1), (2, 100_000), (3, 1)]);
    assert_eq!(&read[2].2[..], &large[..]);
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_returns_when_a_record_arrives() {
    let node = node().await;
    node.create("t", 4, Overrides::default()).await;
    // The four partitions are on two shards. A record on either shard must end the long poll.
    let wanted = [(0, 0), (1, 0), (2, 0), (3, 0)];
    let wait = node.fetch("t", &wanted, LONG);
    let write = async {
        eventually("both fetches wait", || node.metric("broker_fetch_waiting") >= 2).await;
        node.produce("t", 2, vec![record(b"x")]).await.expect("write succeeds");
    };
    let (results, ()) = tokio::join!(wait, write);
    let lengths: Vec<_> =
        results.into_iter().map(|result| result.expect("fetch succeeds").batches.len()).collect();
    assert_eq!(lengths, [0, 0, 1, 0]);
    assert_eq!(node.metric("broker_fetch_waiting"), 0);
}

#[tokio::test(start_paused = true)]
async fn an_out_of_range_offset_reports_the_range_and_fails_only_its_partition() {
    let node = node().await;
    node.create("t", 2, Overrides::default()).await;
    node.produce("t", 0, vec![record(b"x")]).await.expect("write succeeds");
    let wanted = [(0, 2), (1, 0), (9, 0)];
    let mut results = node.fetch("t", &wanted, LONG).await;
    let unknown = results.pop().expect("three").expect_err("partition 9 does not exist");
    assert_eq!(unknown.code, Code::UNKNOWN_PARTITION);
    assert!(results.pop().expect("three").expect("fetch succeeds").batches.is_empty());
    let error = results.pop().expect("three").expect_err("the offset is past the end");
    assert_eq!((error.kind, error.code), (Kind::NotFound, Code::OFFSET_OUT_OF_RANGE));
    assert!(error.detail.contains("t/0: offset 2 is out of range: the log has 0 to 1"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn readers_get_the_append_time_if_the_topic_is_configured_for_it() {
    let node = node().await;
    let timestamp_type = Some(TimestampType::Append);
    node.create("t", 1, Overrides { timestamp_type, ..Overrides::default() }).await;
    let mut written = record(b"x");
    written.timestamp_ms = BEGIN_MS - 5;
    let produced = node.produce("t", 0, vec![written]).await.expect("write succeeds");
    let fetched = node.fetch("t", &[(0, 0)], NO_WAIT).await.remove(0).expect("fetched");
    assert_eq!(records(&fetched.batches)[0].1, produced.append_time_ms);
    // The append time must come from the node's clock, not from the record's own timestamp.
    let at = BEGIN_MS..BEGIN_MS + 60_000;
    assert!(at.contains(&produced.append_time_ms), "{}", produced.append_time_ms);
}

#[tokio::test(start_paused = true)]
async fn offsets_are_found_and_records_deleted() {
    let node = node().await;
    node.create("t", 1, Overrides::default()).await;
    for first in [0, 2, 4] {
        let stamped = |delta: i64| {
            let mut record = record(b"x");
            record.timestamp_ms = BEGIN_MS + (first + delta) * 10;
            record
        };
        node.produce("t", 0, vec![stamped(0), stamped(1)]).await.expect("write succeeds");
    }
    let find = async |at: OffsetSpec| {
        let query = Query { topic: "t".to_owned(), partition: 0, at };
        let mut found = node.session.list_offsets(vec![query], Routing::Forward).await.expect("ok");
        found.remove(0).expect("found").offset
    };
    assert_eq!(find(OffsetSpec::Earliest).await, Some((0, None)));
    assert_eq!(find(OffsetSpec::Latest).await, Some((6, None)));
    let third = Some((3, Some(BEGIN_MS + 30)));
    assert_eq!(find(OffsetSpec::Timestamp(BEGIN_MS + 21)).await, third);
    assert_eq!(find(OffsetSpec::Timestamp(BEGIN_MS + 51)).await, None);

    let delete = async |before: Option<u64>| {
        let target = DeleteTarget { topic: "t".to_owned(), partition: 0, before };
        node.session.delete_records(vec![target]).await.expect("ok").remove(0)
    };
    assert_eq!(delete(Some(5)).await, Ok(5));
    assert_eq!(find(OffsetSpec::Earliest).await, Some((5, None)));
    assert_eq!(find(OffsetSpec::Timestamp(0)).await, Some((5, Some(BEGIN_MS + 50))));
    let error = delete(Some(7)).await.expect_err("above the high watermark");
    assert_eq!(error.kind, Kind::Invalid);
    assert_eq!(delete(None).await, Ok(6));
    let below = node.fetch("t", &[(0, 4)], NO_WAIT).await.remove(0).expect_err("deleted");
    assert_eq!(below.code, Code::OFFSET_OUT_OF_RANGE);
}

#[tokio::test(start_paused = true)]
async fn a_stream_reads_partitions_round_robin_within_its_credit() {
    let node = node().await;
    node.create("t", 2, Overrides::default()).await;
    let value = vec![1; 1_000];
    for _ in 0..3 {
        for partition in [0, 1] {
            node.produce("t", partition, vec![record(&value)]).await.expect("write succeeds");
        }
    }
    let (control, mut output) = node.session.reader(Isolation::Uncommitted);
    control.open(at("t", 0, 0)).expect("open");
    control.open(at("t", 1, 1)).expect("open");
    assert!(tokio::time::timeout(Duration::from_millis(50), output.next()).await.is_err());
    // Even if the credit is smaller than a batch, one whole batch is sent. No more follow.
    control.credit(10).expect("credit");
    let (first, used) = output.next().await.expect("open");
    let fetched = first.outcome.expect("read");
    assert_eq!((first.partition, fetched.batches.len(), fetched.next_offset), (0, 1, 1));
    assert!(used > 1_000);
    assert!(tokio::time::timeout(Duration::from_millis(50), output.next()).await.is_err());
    control.credit(64 << 20).expect("credit");
    let mut seen = Vec::new();
    while seen.len() < 2 {
        let (part, _) = output.next().await.expect("open");
        seen.push((part.partition, part.outcome.expect("read").next_offset));
    }
    seen.sort_unstable();
    assert_eq!(seen, [(0, 3), (1, 3)]);
    let more = async {
        let (part, _) = output.next().await.expect("open");
        (part.partition, part.outcome.expect("read").next_offset)
    };
    let write = async {
        tokio::task::yield_now().await;
        node.produce("t", 1, vec![record(b"late")]).await.expect("write succeeds");
    };
    assert_eq!(tokio::join!(more, write).0, (1, 4));
    // Reading from an offset that is out of range yields the error only once.
    control.open(at("t", 0, 99)).expect("open");
    let (failed, _) = output.next().await.expect("open");
    assert_eq!(failed.outcome.expect_err("out of range").code, Code::OFFSET_OUT_OF_RANGE);
    control.close("t", 1);
    drop(control);
    assert!(output.next().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn fetched_batches_count_against_the_memory_limit_until_dropped() {
    let mut options = Options::default();
    options.fetch.response_bytes_max = 1 << 20;
    let node = node_with(options).await;
    node.create("t", 1, Overrides::default()).await;
    let value = vec![1; 900_000];
    node.produce("t", 0, vec![record(&value)]).await.expect("write succeeds");
    let held = node.fetch("t", &[(0, 0)], NO_WAIT).await.remove(0).expect("fetched");
    let error = node.fetch("t", &[(0, 0)], NO_WAIT).await.remove(0).expect_err("no memory");
    assert_eq!(error.kind, Kind::Throttled);
    drop(held);
    assert!(node.fetch("t", &[(0, 0)], NO_WAIT).await.remove(0).is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_damaged_payload_fails_its_reads_but_only_a_corrupt_row_fails_the_replica() {
    let mut options = Options::default();
    options.route.retry_ms = 10;
    let node = node_with(options).await;
    node.create("t", 1, Overrides::default()).await;
    node.produce("t", 0, vec![record(&vec![1; 200_000])]).await.expect("write succeeds");
    let location = node.broker.node().catalog.locate("t", 0).expect("t exists");
    let shard = node.broker.node().raft.shard(location.shard).expect("the shard is local");
    corrupt_first(&node, &shard, location.partition);
    let result = node.fetch("t", &[(0, 0)], NO_WAIT).await.remove(0).expect_err("corrupt");
    assert_eq!((result.kind, result.code), (Kind::Conflict, Code::BATCH_LOST), "{result}");
    assert!(!shard.has_failed());

    let row = key::batch(shard.view().1, location.partition, Offset(0));
    node.disk.faults().corrupt_row(Family::State, &row);
    let result = node.fetch("t", &[(0, 0)], NO_WAIT).await.remove(0).expect_err("corrupt");
    assert_eq!(result.kind, Kind::Unavailable, "{result}");
    assert!(shard.has_failed());
}

#[tokio::test(start_paused = true)]
async fn a_damaged_payload_in_the_replayed_log_fails_only_its_reads() {
    let node = node_with(Options::default()).await;
    node.create("t", 1, Overrides::default()).await;
    node.produce("t", 0, vec![record(&vec![1; 200_000])]).await.expect("write succeeds");
    let location = node.broker.node().catalog.locate("t", 0).expect("t exists");
    let shard = node.broker.node().raft.shard(location.shard).expect("the shard is local");
    corrupt_first(&node, &shard, location.partition);
    // The crash loses the unsynced state but keeps the Raft log.
    let disk = node.disk.clone();
    disk.faults().crash(CrashRetention::SYNCED);
    // An intact journaled copy would restore the payload.
    let copies = key::journaled_payloads(0..u64::MAX);
    for row in disk.faults().row_keys(Family::Log).iter().filter(|row| copies.contains(row)) {
        disk.faults().corrupt_row(Family::Log, row);
    }
    let node = node_on(disk, Options::default()).await;
    let leads = || node.broker.node().raft.shard(location.shard).is_some_and(|it| it.role().ready);
    eventually("the replica leads", leads).await;
    node.produce("t", 0, vec![record(b"later")]).await.expect("write succeeds");
    let mut fetched = node.fetch("t", &[(0, 0)], NO_WAIT).await;
    assert_eq!(fetched.remove(0).expect_err("lost").code, Code::BATCH_LOST);
    assert!(node.fetch("t", &[(0, 1)], NO_WAIT).await.remove(0).is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_row_found_at_the_start_fails_the_replica_but_not_the_node() {
    let node = node_with(Options::default()).await;
    node.create("t", 1, Overrides::default()).await;
    node.produce("t", 0, vec![record(b"first")]).await.expect("write succeeds");
    let location = node.broker.node().catalog.locate("t", 0).expect("t exists");
    let shard = node.broker.node().raft.shard(location.shard).expect("the shard is local");
    let (disk, row) = (node.disk.clone(), key::partition(shard.view().1, location.partition));
    disk.faults().crash(CrashRetention::ALL);
    disk.faults().corrupt_row(Family::State, &row);
    let node = node_on(disk, Options::default()).await;
    let lost =
        || node.broker.node().raft.failed().iter().any(|(shard, _)| *shard == location.shard);
    eventually("the replica is marked as failed", lost).await;
    let leads =
        || node.broker.node().raft.shard(ShardId::CATALOG).is_some_and(|it| it.role().ready);
    eventually("the other shards keep running", leads).await;
    // The failed replica is the shard's only one, so its data must be kept even after the catalog
    // marks the replica as lost.
    let is_recorded = || {
        node.broker.node().catalog.read(|catalog| {
            let placement = catalog.placement(location.shard).expect("the shard has a placement");
            !placement.lost.is_empty()
        })
    };
    eventually("the catalog records the lost replica", is_recorded).await;
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert!(lost());
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_catalog_row_does_not_keep_the_node_from_starting() {
    let node = node_with(Options::default()).await;
    node.create("t", 1, Overrides::default()).await;
    let (view, space) = node.broker.node().raft.shard(ShardId::CATALOG).expect("a replica").view();
    let row = key::node(space, kontiki_storage::id::NodeId(1));
    assert!(view.get(Family::State, &row).expect("the row is readable").is_some());
    let disk = node.disk.clone();
    disk.faults().crash(CrashRetention::ALL);
    disk.faults().corrupt_row(Family::State, &row);
    let node = node_on(disk, Options::default()).await;
    let lost =
        || node.broker.node().raft.failed().iter().any(|(shard, _)| *shard == ShardId::CATALOG);
    eventually("the replica is marked as failed", lost).await;
}

/// Corrupts the stored payload of a partition's first record.
fn corrupt_first(node: &TestNode, shard: &kontiki_raft::Shard, partition: PartitionId) {
    let (view, space) = shard.view();
    let range = key::batches(space, partition, Offset(0), Offset(1));
    let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(1)).expect("rows");
    let row = BatchRow::decode(&rows[0].1).expect("a valid row");
    let PayloadRef::Stored(location) = row.payload else { panic!("large payloads are stored") };
    assert!(node.disk.faults().corrupt_payload(location));
}
