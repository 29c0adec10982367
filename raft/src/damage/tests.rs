//! Tests of the repair of payloads between in-memory nodes with real connections.

use std::time::Duration;

use kontiki_storage::memory::{Device, ReadError};
use kontiki_storage::{Family, WriteBatch, key};

use super::*;
use crate::Options;
use crate::tests::cluster::{Cluster, PAYLOAD_BYTES, SHARD, payload, until};

async fn cluster_with_batches(options: Options) -> Cluster {
    let cluster = Cluster::new(options).await;
    cluster.store(0..10, PAYLOAD_BYTES).await;
    cluster.wait_equal(1, 0).await;
    cluster.wait_equal(2, 0).await;
    cluster
}

#[tokio::test]
async fn replicas_with_different_damaged_batches_repair_each_other() {
    let cluster = cluster_with_batches(Cluster::options()).await;
    let location = cluster.corrupt(0, 1);
    cluster.corrupt(1, 1);
    cluster.corrupt(1, 2);
    let node = &cluster.nodes[0];
    let error = node.payloads().read(location).err();
    assert_eq!(error.and_then(|error| error.damaged_payload()), Some(location));
    node.repair(location).await.unwrap();
    assert!(node.payloads().read(location).unwrap() == payload(1, PAYLOAD_BYTES));
    assert_ne!(cluster.location(0, 1), Some(location));

    // A failed read is enough to repair all batches of its segment.
    let _ = cluster.read(1, 1);
    until("the repairs", || cluster.nodes[1].0.metrics.repaired_batches.get() == 2).await;
    for index in 0..3 {
        cluster.assert_readable(index, 0..10);
        assert!(cluster.nodes[index].failed().is_empty() && cluster.sent_payloads(index) == 0);
    }
}

#[tokio::test]
async fn a_batch_is_lost_only_if_every_replica_has_reported_damage() {
    let mut cluster = cluster_with_batches(Cluster::options()).await;
    let location = cluster.corrupt(0, 4);
    cluster.corrupt(1, 4);
    cluster.corrupt(2, 4);
    cluster.crash(2).await;
    let node = cluster.nodes[0].clone();
    assert_eq!(node.repair(location).await, Err(RepairError::Unavailable));

    cluster.start(2).await;
    until("the loss", || node.damaged_batches().iter().any(|batch| batch.is_lost)).await;
    let partition = PartitionId(1);
    let lost =
        DamagedBatch { shard: SHARD, partition, base_offset: 4, last_offset: 4, is_lost: true };
    assert_eq!(node.repair(location).await, Err(RepairError::Lost(lost)));
    cluster.assert_readable(0, 5..10);
    cluster.store(10..11, PAYLOAD_BYTES).await;

    cluster.crash(2).await;
    tokio::time::sleep(task::RETRY_INTERVAL).await;
    assert_eq!(node.repair(location).await, Err(RepairError::Unavailable));
}

#[tokio::test]
async fn a_recent_read_error_is_not_a_permanent_loss() {
    let cluster = cluster_with_batches(Cluster::options()).await;
    for index in 0..3 {
        cluster.corrupt(index, 3);
        cluster.corrupt(index, 4);
        cluster.corrupt(index, 5);
    }
    // The error is on this node for one batch, and on a peer for the other.
    for (index, offset) in [(0, 4), (2, 5)] {
        let location = cluster.location(index, offset).unwrap();
        assert!(cluster.disks[index].faults().fail_payload_reads(location, ReadError::Unreadable));
    }
    let node = &cluster.nodes[0];
    cluster.read(0, 4).unwrap_err();
    let lost = || node.damaged_batches().iter().filter(|batch| batch.is_lost).count();
    until("all losses", || lost() == 3).await;
    let permanent = node.permanently_lost_batches();
    assert!(permanent.iter().map(|batch| batch.base_offset).eq([3]), "{permanent:?}");
    assert!(node.awaits_repair(SHARD));
}

#[tokio::test]
async fn a_damaged_payload_is_read_again_only_before_a_search() {
    let cluster = cluster_with_batches(Cluster::options()).await;
    let [location, ..] = [0, 1, 2].map(|index| cluster.corrupt(index, 3));
    let node = &cluster.nodes[0];
    assert!(matches!(node.repair(location).await, Err(RepairError::Lost(_))));
    assert!(!node.awaits_repair(SHARD));
    // The second flip restores the bit, which only a read can reveal.
    cluster.corrupt(0, 3);
    assert!(matches!(node.try_repair(location, Duration::MAX).await, Err(RepairError::Lost(_))));
    assert_eq!(node.try_repair(location, Duration::ZERO).await, Ok(()));
}

#[tokio::test]
async fn a_batch_that_is_deleted_during_its_repair_does_not_count_as_repaired() {
    let cluster = cluster_with_batches(Cluster::options()).await;
    let (node, faults) = (&cluster.nodes[2], cluster.disks[2].faults());
    let (location, stored) = (cluster.corrupt(2, 3), faults.payload_locations().len());
    faults.set_stalled(Device::Payloads, true);
    let delete = async {
        until("the fetched copy", || faults.payload_locations().len() > stored).await;
        let engine = &node.0.staging.engine;
        let reference = key::payload_ref(location.segment, location.offset);
        let mut batch = WriteBatch::new();
        batch.delete(Family::State, engine.get(Family::State, &reference).unwrap().unwrap());
        engine.write(batch).unwrap();
        faults.set_stalled(Device::Payloads, false);
    };
    let (repaired, ()) = tokio::join!(node.repair(location), delete);
    assert_eq!(repaired, Err(RepairError::Unavailable));
    assert_eq!(node.0.metrics.repaired_batches.get(), 0);
}

#[tokio::test]
async fn a_leader_repairs_the_payload_of_an_entry_that_a_follower_needs() {
    let options =
        Options { log_absent_keep_ms: 3_600_000, tail_bytes_max: 1 << 20, ..Cluster::options() };
    let mut cluster = Cluster::new(options).await;
    cluster.store(0..1, PAYLOAD_BYTES).await;
    cluster.wait_equal(2, 0).await;
    cluster.crash(2).await;
    cluster.store(1..60, PAYLOAD_BYTES).await;
    cluster.wait_equal(1, 0).await;
    cluster.corrupt(0, 2);
    cluster.start(2).await;
    cluster.wait_equal(2, 1).await;
    cluster.assert_readable(2, 0..60);
    let node = &cluster.nodes[0];
    assert_eq!((node.failed().len(), node.0.metrics.repaired_batches.get()), (0, 1));
}

#[tokio::test]
async fn a_leader_sends_a_copy_instead_of_an_entry_that_it_cannot_repair() {
    let options =
        Options { log_absent_keep_ms: 3_600_000, tail_bytes_max: 1 << 20, ..Cluster::options() };
    let mut cluster = Cluster::new(options).await;
    cluster.store(0..1, PAYLOAD_BYTES).await;
    cluster.wait_equal(2, 0).await;
    cluster.crash(2).await;
    cluster.store(1..60, PAYLOAD_BYTES).await;
    cluster.corrupt(0, 1);
    cluster.delete(1..2).await;
    // Until then, the other follower could still repair the batch.
    cluster.wait_equal(1, 0).await;
    cluster.start(2).await;
    cluster.wait_equal(2, 0).await;
    cluster.assert_readable(2, 2..60);
    assert!(cluster.shard(0).role().ready);
    assert!(cluster.sent_payloads(0) >= 58, "{}", cluster.sent_payloads(0));
}

#[tokio::test]
async fn the_scrub_repairs_a_batch_that_nobody_reads_and_remembers_its_last_pass() {
    let without_scrub = Options { scrub_bytes_per_second: 0, ..Cluster::options() };
    let mut cluster = cluster_with_batches(without_scrub).await;
    cluster.options = Cluster::options();
    cluster.crash(2).await;
    cluster.start(2).await;
    cluster.wait_equal(2, 0).await;
    let location = cluster.corrupt(2, 9);
    let metrics = cluster.nodes[2].0.metrics.clone();
    until("a complete pass", || metrics.scrub_completed.get() > 0).await;
    assert_ne!(cluster.location(2, 9), Some(location));
    assert!(metrics.scrubbed_bytes.get() > 10 * PAYLOAD_BYTES as u64);

    cluster.crash(2).await;
    cluster.start(2).await;
    let restarted = &cluster.nodes[2].0.metrics;
    until("the stored time", || restarted.scrub_completed.get() > 0).await;
    assert_eq!(restarted.scrubbed_bytes.get(), 0);
    cluster.assert_readable(2, 0..10);
}

/// A purge waits for the reads of a closed replication stream, and blocks appends and votes.
#[tokio::test]
async fn a_read_for_a_follower_does_not_wait_for_a_repair_to_end() {
    let options = Options { log_keep_ms: 600_000, ..Cluster::options() };
    let cluster = cluster_with_batches(options).await;
    let (shard, monitor) = (cluster.shard(0), &cluster.nodes[0].0.damage);
    // Every repair needs this lock.
    let peers = monitor.peers.lock().await;
    cluster.corrupt(0, 9);
    let last = shard.applied().0;
    shard.0.log.trim_tail(last);
    let mut reader = crate::log::LogReader::new(shard.0.log.clone());
    let mut read = async || {
        let read = openraft::RaftLogReader::limited_get_log_entries(&mut reader, last, last + 1);
        tokio::time::timeout(Duration::from_secs(60), read).await.unwrap().unwrap()
    };
    for _ in 0..2 {
        assert_eq!(read().await, []);
    }
    drop(peers);
    while read().await.is_empty() {
        assert_eq!(shard.0.log.take_unsendable(), None);
    }
}

#[tokio::test]
async fn a_read_for_a_follower_does_not_wait_for_a_slow_disk() {
    let options = Options { log_keep_ms: 600_000, ..Cluster::options() };
    let cluster = cluster_with_batches(options).await;
    let (shard, faults) = (cluster.shard(0), cluster.disks[0].faults());
    let last = shard.applied().0;
    shard.0.log.trim_tail(last);
    let mut reader = crate::log::LogReader::new(shard.0.log.clone());
    let mut read = async || {
        openraft::RaftLogReader::limited_get_log_entries(&mut reader, last, last + 1).await.unwrap()
    };
    let delay = Duration::from_secs(3);
    faults.set_read_latency(kontiki_storage::memory::ReadLatency {
        delay,
        miss_percent: 100,
        seed: 1,
    });
    assert_eq!(read().await, []);
    // Later reads continue the same load.
    while read().await.is_empty() {}
}

#[tokio::test]
async fn a_payload_that_a_failed_sync_has_dropped_is_not_reported_as_damaged() {
    let disk = kontiki_storage::memory::Disk::new();
    let monitor = DamageMonitor::new(disk.open_payloads());
    let location = monitor.append(SHARD, &["journaled".into()]).unwrap()[0];
    assert!(disk.faults().corrupt_payload(location));
    disk.faults().fail_next_sync(Device::Payloads);
    monitor.sync().await.unwrap_err();
    assert!(matches!(monitor.read(location), Err(Error::Poisoned(_))));
    assert!(monitor.records.lock().damaged.is_empty());
}
