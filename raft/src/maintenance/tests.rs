//! Tests that payload segment files are reclaimed even on an idle node, but never while a stored
//! log entry refers to them.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_storage::id::NodeId;
use kontiki_storage::key::{self, Space};
use kontiki_storage::memory::{CrashRetention, Device, Disk};
use kontiki_storage::{Family, WriteBatch, files};

use super::*;
use crate::conformance::Stateless;
use crate::{Options, tests};

const IDLE: ShardId = ShardId(1);
const BUSY: ShardId = ShardId(2);

/// A state machine that keeps no payload, as if each record were deleted immediately.
const DISCARD: Stateless = Stateless(|_| Ok(Bytes::new()));

/// Starts a node that leads two shards. Each segment holds one payload.
async fn start(disk: &Disk, options: Options) -> RaftNode {
    let mut config = tests::config(NodeId(1), disk);
    let segments = files::Options { segment_bytes: 8 << 10, ..files::Options::default() };
    config.payloads = disk.open_files(segments).unwrap();
    config.machines = Arc::new(DISCARD);
    // Ignore fatal errors: the tests crash the simulated disk under a running node, which raises
    // one.
    config.fatal = Arc::new(|_| {});
    config.options = options;
    let node = tests::start(config);
    node.open_replicas().await.unwrap();
    for id in [IDLE, BUSY] {
        tests::lead(&node, id).await;
    }
    node
}

async fn submit(node: &RaftNode, shard: ShardId, count: usize, bytes: usize) {
    let shard = node.shard(shard).unwrap();
    for _ in 0..count {
        shard.submit(Bytes::from_static(b"c"), vec![vec![1; bytes].into()]).await.unwrap();
    }
}

async fn sealed_after(node: &RaftNode, seconds: u64) -> usize {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    node.0.staging.payloads.segments().iter().filter(|segment| segment.sealed).count()
}

#[tokio::test(start_paused = true)]
async fn idle_log_pins_only_its_own_segments_until_it_is_purged() {
    let node = start(&Disk::new(), Options { log_entries_keep: 10, ..Options::default() }).await;
    submit(&node, IDLE, 1, 5_000).await;
    submit(&node, BUSY, 20, 5_000).await;
    submit(&node, BUSY, 300, 10).await;
    assert_eq!(sealed_after(&node, 8).await, 1);
    assert_eq!(sealed_after(&node, 30).await, 0);
    submit(&node, IDLE, 1, 10).await;
}

#[tokio::test(start_paused = true)]
async fn entries_from_before_a_crash_pin_their_segments() {
    let disk = Disk::new();
    let node = start(&disk, Options::default()).await;
    submit(&node, IDLE, 5, 5_000).await;
    node.shutdown().await;
    drop(node);
    disk.faults().crash(CrashRetention::SYNCED);
    let node = start(&disk, Options::default()).await;
    assert_eq!(sealed_after(&node, 10).await, 5);
    assert_eq!(sealed_after(&node, 30).await, 0);
}

#[tokio::test(start_paused = true)]
async fn corrupt_applied_entry_is_purged_without_suspending_its_replica() {
    let disk = Disk::new();
    let node = start(&disk, Options::default()).await;
    submit(&node, IDLE, 20, 10).await;
    node.shutdown().await;
    drop(node);
    disk.faults().crash(CrashRetention::SYNCED);
    let node = start(&disk, Options::default()).await;
    // Fill a segment file first: only then is the Raft log scanned for the payloads that it still
    // needs.
    assert_eq!(sealed_after(&node, 1).await, 0);
    let mut batch = WriteBatch::new();
    batch.put(Family::Log, key::raft_entries(IDLE, 10, 11).start, "damaged");
    node.0.staging.engine.write(batch).unwrap();
    submit(&node, BUSY, 5, 5_000).await;
    assert_eq!(sealed_after(&node, 5).await, 4);
    assert!(!node.shard(IDLE).unwrap().has_failed());
    assert_eq!(sealed_after(&node, 60).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_purge_that_waits_for_the_committer_releases_no_segment() {
    let disk = Disk::new();
    let node = start(&disk, Options::default()).await;
    submit(&node, IDLE, 5, 5_000).await;
    disk.faults().set_sync_delay(Device::Payloads, Duration::from_secs(60));
    let commits = node.commits().clone();
    tokio::spawn(async move { commits.write(WriteBatch::new(), true).await });
    assert_eq!(sealed_after(&node, 50).await, 4, "a crash would restore the entries");
    assert_eq!(sealed_after(&node, 30).await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_rows_of_an_abandoned_snapshot_are_removed() {
    let node = start(&Disk::new(), Options::default()).await;
    let (staging, current) = (&node.0.staging, Space::first(IDLE));
    let next = Space { generation: current.generation + 1, ..current };
    let incoming = staging.begin(IDLE).unwrap();
    let mut batch = WriteBatch::new();
    batch.put(Family::State, key::level(next), "row");
    staging.engine.write(batch).unwrap();
    let has = |key: Bytes| staging.engine.get(Family::State, &key).unwrap().is_some();
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(has(key::level(next)), "the snapshot is still being received");
    drop(incoming);
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(!has(key::level(next)) && has(key::applied(current)));
}
