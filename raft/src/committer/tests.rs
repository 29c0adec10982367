//! Tests of the syncs and bytes that a commit costs, and of power losses with journaled payloads.

use std::time::Duration;

use bytes::Bytes;
use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::{NodeId, ShardId};
use kontiki_storage::memory::{CrashRetention, Device, Disk};
use kontiki_storage::{Family, journaled, key};
use tokio::time::{sleep, timeout};

use super::*;
use crate::conformance::Stateless;
use crate::types::EntryPayload;
use crate::{RaftNode, RaftNodeConfig, codec, tests};

const SHARD: ShardId = ShardId(1);
const SYNC: Duration = Duration::from_millis(5);
const SIZES: [usize; 4] = [3_000, 8_000, 64_000, 256_000];

async fn start_without_journal(disk: &Disk, sync: Duration) -> RaftNode {
    let origin = Instant::now();
    let node = tests::start(RaftNodeConfig {
        machines: Arc::new(Stateless(|_| Ok(Bytes::new()))),
        clock: Arc::new(move || 1_000_000 + i64::try_from(origin.elapsed().as_millis()).unwrap()),
        // The tests crash the disk under a running node.
        fatal: Arc::new(|_| {}),
        ..tests::config(NodeId(1), disk)
    });
    node.set_members([NodeId(1)].into_iter());
    node.open_replicas().await.unwrap();
    tests::lead(&node, SHARD).await;
    for device in [Device::Rows, Device::Payloads] {
        disk.faults().set_sync_delay(device, sync);
    }
    node
}

async fn start(disk: &Disk, sync: Duration) -> RaftNode {
    let node = start_without_journal(disk, sync).await;
    node.allow_payload_journal();
    node
}

/// Returns the number of syncs that the write has waited for.
async fn submit(node: &RaftNode, bytes: usize) -> u128 {
    let (shard, started) = (node.shard(SHARD).unwrap(), Instant::now());
    shard.submit(Bytes::from_static(b"c"), vec![vec![1; bytes].into()]).await.unwrap();
    started.elapsed().as_millis() / SYNC.as_millis()
}

fn copies(disk: &Disk) -> usize {
    journaled::read(&disk.view()).unwrap().len()
}

/// Opens the disk as a starting node does, and reads the payloads of its log. Returns their number.
fn recover(disk: &Disk) -> usize {
    let RaftNodeConfig { engine, payloads, .. } = tests::config(NodeId(1), disk);
    PayloadJournal::open(engine.clone(), payloads.clone());
    assert_eq!(copies(disk), 0);
    let (range, mut count) = (key::raft_entries(SHARD, 0, u64::MAX), 0);
    for (_, row) in engine.scan(Family::Log, range, Order::Forward, ScanLimit::rows(999)).unwrap() {
        if let EntryPayload::Normal(proposal) = codec::decode_row(row).unwrap().payload {
            for payload in proposal.commands.iter().flat_map(|command| &command.payloads) {
                payloads.read(payload.location.unwrap()).unwrap();
                count += 1;
            }
        }
    }
    count
}

#[tokio::test(start_paused = true)]
async fn a_large_write_waits_for_one_sync_once_the_journal_is_allowed() {
    let disk = Disk::new();
    let node = start_without_journal(&disk, SYNC).await;
    assert_eq!((submit(&node, 2_000).await, submit(&node, 3_000).await, copies(&disk)), (1, 2, 0));
    node.allow_payload_journal();
    for bytes in SIZES.into_iter().flat_map(|bytes| [bytes; 30]) {
        assert_eq!(submit(&node, bytes).await, 1, "{bytes} bytes");
    }
    assert!(copies(&disk) < 10, "checkpoints keep up");
    submit(&node, 8_000).await;
    node.shutdown().await;
    assert_eq!(copies(&disk), 0, "a stopped node needs no copies");
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_written_twice_and_in_bulk_once() {
    let rows =
        [(3_000, 100, SYNC, 2.2), (64_000, 400, Duration::ZERO, 1.1), (2 << 20, 9, SYNC, 1.1)];
    for (bytes, count, sync, expected) in rows {
        let disk = Disk::new();
        let node = start(&disk, sync).await;
        for _ in 0..count {
            submit(&node, bytes).await;
        }
        let staging = &node.0.staging;
        let written = staging.engine.stats().wal_bytes + staging.payloads.stats().appended_bytes;
        assert!(written as f64 <= (bytes * count) as f64 * expected, "{bytes}: {written}");
        sleep(Duration::from_secs(2)).await;
        assert_eq!((copies(&disk), disk.faults().payload_locations().len()), (0, count));
    }
}

#[tokio::test(start_paused = true)]
async fn a_power_loss_at_any_step_keeps_the_payload_of_every_surviving_entry() {
    // The last write is in bulk. Those before it start a checkpoint, which overlaps later commits.
    let sizes = [[3_000; 4], SIZES, [256_000; 4], [8_000, 64_000, 3_000, 1_500_000]];
    let mut restored = 0;
    for (ms, writes) in (1..100).step_by(5).flat_map(|ms| (0..5).map(move |writes| (ms, writes))) {
        let (disk, mut acknowledged) = (Disk::new(), 0);
        let node = start(&disk, SYNC).await;
        disk.faults().set_sync_delay(Device::Payloads, 2 * SYNC);
        let load = async {
            for bytes in sizes.as_flattened() {
                submit(&node, *bytes).await;
                acknowledged += 1;
            }
        };
        let _ = timeout(Duration::from_millis(ms), load).await;
        disk.faults().crash(CrashRetention { writes, appends: 0 });
        restored += usize::from(disk.faults().payload_locations().len() < acknowledged);
        let found = recover(&disk);
        assert!(found >= acknowledged, "after {ms} ms");
        // A second power loss keeps or undoes the deletion of the copies.
        disk.faults().crash(CrashRetention { writes: writes % 2, appends: 0 });
        assert_eq!(recover(&disk), found);
        node.shutdown().await;
    }
    assert!(restored >= 50, "only {restored} power losses needed the copies");
}

#[tokio::test(start_paused = true)]
async fn a_failed_checkpoint_keeps_the_copies() {
    let disk = Disk::new();
    let node = start(&disk, SYNC).await;
    disk.faults().fail_next_sync(Device::Payloads);
    submit(&node, 8_000).await;
    sleep(Duration::from_secs(3)).await;
    assert!(node.0.staging.payloads.poison_reason().is_some());
    assert_eq!(recover(&disk), 1);
}

#[tokio::test(start_paused = true)]
async fn stalled_segments_stop_writes_once_the_journal_is_full() {
    let disk = Disk::new();
    let node = start(&disk, SYNC).await;
    disk.faults().set_stalled(Device::Payloads, true);
    for _ in 0..34 {
        let _ = timeout(10 * SYNC, submit(&node, 1_000_000)).await;
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(copies(&disk), 33);
    assert!(!node.0.syncs.is_idle(), "the last commit waits for the segments");
}

#[tokio::test(start_paused = true)]
async fn erasure_waits_until_the_copy_is_deleted() {
    let disk = Disk::new();
    let node = start(&disk, SYNC).await;
    disk.faults().set_stalled(Device::Payloads, true);
    submit(&node, 8_000).await;
    let stored = || (copies(&disk), disk.faults().payload_locations().len());
    sleep(Duration::from_secs(60)).await;
    assert_eq!(stored(), (1, 1));
    disk.faults().set_stalled(Device::Payloads, false);
    sleep(Duration::from_secs(10)).await;
    disk.faults().crash(CrashRetention::SYNCED);
    recover(&disk);
    assert_eq!(stored(), (0, 0));
}
