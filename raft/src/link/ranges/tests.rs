//! Tests of range copies between in-memory nodes with real connections.

use kontiki_storage::engine::KeyRange;
use kontiki_storage::id::{NodeId, ReplicaId};
use kontiki_storage::key::Space;
use kontiki_storage::memory::{Device, ReadError};
use openraft::async_runtime::watch::WatchReceiver as _;

use crate::link::snapshot::complete_follower;
use crate::stored::StoredReplica;
use crate::tests::cluster::{Cluster, PAYLOAD_BYTES, SHARD, payload, until};
use crate::{Options, inspect};

#[tokio::test]
async fn a_returning_replica_frees_deleted_batches_and_fetches_only_the_missing_ones() {
    let mut cluster = Cluster::new(Cluster::options()).await;
    cluster.store(0..400, PAYLOAD_BYTES).await;
    cluster.wait_equal(2, 0).await;
    let (deleted, kept) = (cluster.location(2, 0).unwrap(), cluster.location(2, 300));
    cluster.crash(2).await;
    cluster.delete(0..200).await;
    cluster.delete(310..311).await;
    cluster.store(400..404, PAYLOAD_BYTES).await;
    cluster.wait_purged(0).await;

    cluster.start(2).await;
    cluster.wait_equal(2, 0).await;
    assert_eq!((cluster.sent_payloads(0), cluster.location(2, 300)), (4, kept));
    cluster.store(404..405, PAYLOAD_BYTES).await;
    cluster.wait_equal(2, 0).await;
    cluster.assert_readable(2, 311..405);
    let payloads = cluster.nodes[2].payloads();
    let is_removed = || payloads.segments().iter().all(|segment| segment.id != deleted.segment);
    until("the removal of a segment", is_removed).await;
}

#[tokio::test]
async fn parts_are_limited_in_bytes_in_a_range_copy_and_in_a_backup() {
    let options = Options { link_message_bytes_max: 4 << 20, ..Cluster::options() };
    let mut cluster = Cluster::new(options).await;
    cluster.crash(2).await;
    let sizes = [(0..300, 0), (300..400, PAYLOAD_BYTES), (400..404, 2_500_000)];
    for (offsets, bytes) in sizes.clone() {
        cluster.store(offsets, bytes).await;
    }
    cluster.wait_purged(0).await;
    cluster.start(2).await;
    cluster.wait_equal(2, 0).await;
    for (offsets, bytes) in sizes {
        assert!(cluster.read(2, offsets.start).unwrap() == Some(payload(offsets.start, bytes)));
    }

    let deadline = tokio::time::Instant::now() + std::time::Duration::from_secs(60);
    let copy = cluster.nodes[0].hold(SHARD, deadline).unwrap().release().await.unwrap();
    let (mut rows, mut count) = (copy.rows(KeyRange::prefix(&[])), 0);
    while let part @ [_, ..] = rows.next_part().unwrap().as_slice() {
        assert!(part.len() == 1 || crate::snapshot::size(part) <= 1 << 20);
        count += part.len();
    }
    assert_eq!(count, 404);
}

#[tokio::test]
async fn a_throttled_copy_waits_until_the_throttle_is_removed() {
    let mut cluster = Cluster::new(Cluster::options()).await;
    cluster.crash(2).await;
    cluster.store(0..400, PAYLOAD_BYTES).await;
    cluster.wait_purged(0).await;
    cluster.nodes[0].throttle_copies(Some(1));
    cluster.start(2).await;
    let leader = cluster.shard(0);
    until("the start of the copy", || !leader.copies().is_empty()).await;
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    assert!(cluster.location(2, 399).is_none());
    cluster.nodes[0].throttle_copies(None);
    cluster.wait_equal(2, 0).await;
}

#[tokio::test]
async fn a_throttled_copy_finishes_under_load_before_the_retained_log_is_full() {
    let limits = Options { log_bytes_keep: 1 << 20, ..Cluster::options() };
    let mut cluster = Cluster::new(Options { log_bytes_catch_up_max: 16 << 20, ..limits }).await;
    cluster.crash(2).await;
    cluster.store(0..100, PAYLOAD_BYTES).await;
    cluster.wait_purged(0).await;
    let size = cluster.nodes[0].replica_sizes()[&SHARD];
    assert_eq!(size / PAYLOAD_BYTES as u64, 100);
    cluster.nodes[0].throttle_copies(Some(1));
    cluster.start(2).await;
    let leader = cluster.shard(0);
    // A failed attempt is listed too. Its retry could take a snapshot that has the next writes.
    until("the start of the copy", || leader.copies().iter().any(|it| it.sent_bytes > 0)).await;
    cluster.store(100..300, PAYLOAD_BYTES).await;
    cluster.wait_equal(2, 0).await;
    assert_eq!(cluster.nodes[0].0.metrics.catch_up_overruns.get(), 0);
}

/// A late rejection can cause such an offer just after the follower has completed a copy.
#[tokio::test]
async fn a_declined_copy_does_not_release_the_entries_after_an_earlier_one() {
    let cluster = Cluster::new(Cluster::options()).await;
    cluster.store(0..10, PAYLOAD_BYTES).await;
    cluster.wait_equal(2, 0).await;
    let (leader, follower) = (cluster.shard(0), cluster.shard(2).replica());
    let (log, progress) = (&leader.0.log, &leader.0.progress);
    let factory = cluster.nodes[0].0.network(SHARD, leader.replica(), log, progress);
    // The leader forgets a transfer only once the follower has reached its index.
    log.transfers.begin(follower, 1_000);
    let vote = leader.0.raft.metrics().borrow_watched().vote;
    complete_follower(&factory, follower, vote);
    drop(log.transfers.turn(follower).lock().await);
    assert_eq!(log.transfers.get(follower).map(|it| it.index), Some(1_000));
}

#[tokio::test]
async fn an_interrupted_copy_continues_under_a_leader_that_has_the_entries() {
    let slow = Options { copy_bytes_per_second: 4 << 20, ..Cluster::options() };
    let mut cluster = Cluster::new(slow).await;
    cluster.store(0..1, PAYLOAD_BYTES).await;
    cluster.wait_equal(2, 0).await;
    cluster.crash(2).await;
    // The next leader keeps its whole log.
    cluster.crash(1).await;
    cluster.options = Options { log_keep_ms: 3_600_000, ..Cluster::options() };
    cluster.start(1).await;
    let leader = cluster.shard(0);
    until("a quorum", || leader.status().has_quorum && cluster.shard(1).role().leader.is_some())
        .await;
    leader.read_barrier().await.unwrap();
    cluster.store(1..600, PAYLOAD_BYTES).await;
    cluster.wait_purged(0).await;

    cluster.start(2).await;
    until("the first rows", || cluster.location(2, 100).is_some()).await;
    let progress = leader.copies()[0];
    assert!(progress.sent_bytes > 0 && progress.remaining_bytes > Some(0), "{progress:?}");
    cluster.crash(2).await;
    let replica = ReplicaId::new(NodeId(3), 1);
    let error = StoredReplica::read(&cluster.disks[2].view(), SHARD, replica).unwrap_err();
    assert!(error.to_string().contains("incomplete"), "{error}");

    // Without node 0, the election needs the vote of the incomplete replica.
    cluster.crash(0).await;
    cluster.nodes[1].throttle_copies(Some(1));
    cluster.start(2).await;
    let shard = cluster.shard(2);
    assert!(shard.is_incomplete() && inspect::replicas(shard.view().0.as_ref()).is_err());
    // Only a tracked copy keeps the entries that follow it.
    until("a tracked copy", || !cluster.shard(1).copies().is_empty()).await;
    cluster.nodes[1].throttle_copies(None);
    until("a new leader", || cluster.shard(1).role().ready).await;
    cluster.store(600..601, PAYLOAD_BYTES).await;
    cluster.wait_equal(2, 1).await;
    cluster.assert_readable(2, 0..601);
    assert!(cluster.shard(1).0.log.bounds().0 <= leader.0.log.bounds().0 - 599);
    assert!((1..=500).contains(&cluster.sent_payloads(1)), "{}", cluster.sent_payloads(1));
}

#[tokio::test]
async fn a_leader_that_cannot_commit_without_an_incomplete_replica_completes_it() {
    let mut cluster = Cluster::new(Cluster::options()).await;
    cluster.store(0..10, PAYLOAD_BYTES).await;
    cluster.wait_equal(1, 0).await;
    cluster.wait_equal(2, 0).await;
    // A copy has just begun, from a leader that was one entry ahead of node 1's state.
    cluster.nodes[2].0.staging.mark_incomplete(Space::first(SHARD)).unwrap();
    cluster.crash(2).await;
    cluster.crash(0).await;
    cluster.start(2).await;
    assert!(cluster.shard(2).is_incomplete());
    until("a new leader", || cluster.shard(1).role().ready).await;
    cluster.store(10..11, PAYLOAD_BYTES).await;
    cluster.wait_equal(2, 1).await;
    cluster.assert_readable(2, 0..11);
}

#[tokio::test]
async fn an_idle_leader_completes_a_replica_that_has_its_whole_log() {
    let mut cluster = Cluster::new(Cluster::options()).await;
    cluster.store(0..10, PAYLOAD_BYTES).await;
    cluster.wait_equal(2, 0).await;
    cluster.nodes[2].0.staging.mark_incomplete(Space::first(SHARD)).unwrap();
    cluster.crash(2).await;
    cluster.start(2).await;
    cluster.wait_equal(2, 0).await;
    assert_eq!(cluster.sent_payloads(0), 0);
}

#[tokio::test]
async fn a_copy_waits_for_a_payload_that_is_only_unreadable() {
    let mut cluster = Cluster::new(Cluster::options()).await;
    cluster.crash(2).await;
    cluster.store(0..3, PAYLOAD_BYTES).await;
    cluster.wait_purged(0).await;
    let location = cluster.location(0, 1).unwrap();
    assert!(cluster.disks[0].faults().fail_payload_reads(location, ReadError::Unreadable));
    cluster.crash(1).await;
    cluster.start(2).await;
    until("a failed copy", || cluster.nodes[0].0.source.paused_until(NodeId(3)).is_some()).await;
    assert!(cluster.shard(2).is_incomplete() && cluster.location(2, 1).is_none());
    cluster.start(1).await;
    cluster.wait_equal(2, 0).await;
    cluster.assert_readable(2, 0..3);
}

#[tokio::test]
async fn a_full_follower_applies_deletions_that_follow_records_it_rejected() {
    let options = Options { log_absent_keep_ms: 3_600_000, ..Cluster::options() };
    let cluster = Cluster::new(options).await;
    cluster.store(0..200, PAYLOAD_BYTES).await;
    cluster.wait_equal(2, 0).await;
    cluster.disks[2].faults().set_full(Device::Payloads, true);
    assert!(cluster.nodes[2].check_disk().low);
    cluster.store(200..201, PAYLOAD_BYTES).await;
    cluster.delete(0..201).await;
    until("the deletion", || cluster.location(2, 199).is_none()).await;
    cluster.wait_equal(2, 0).await;
    until("free space", || cluster.nodes[2].payloads().segments().len() <= 1).await;
}

#[tokio::test]
async fn a_copy_from_a_leader_with_a_damaged_batch_finishes() {
    let mut cluster = Cluster::new(Cluster::options()).await;
    cluster.crash(2).await;
    cluster.store(0..10, PAYLOAD_BYTES).await;
    cluster.wait_purged(0).await;
    cluster.wait_equal(1, 0).await;
    cluster.corrupt(0, 3);
    cluster.corrupt(0, 5);
    cluster.corrupt(1, 5);
    cluster.start(2).await;
    cluster.wait_equal(2, 0).await;

    let is_settled = |index: usize| {
        let damaged = cluster.nodes[index].damaged_batches();
        damaged.iter().map(|batch| (batch.base_offset, batch.is_lost)).eq([(5, true)])
    };
    until("one repaired and one lost batch", || is_settled(0) && is_settled(2)).await;
    cluster.assert_readable(2, 0..5);
    assert!(cluster.read(2, 5).unwrap_err().damaged_payload().is_some());
    cluster.delete(5..6).await;
    until("no damage", || cluster.nodes.iter().all(|it| it.damaged_batches().is_empty())).await;
}
