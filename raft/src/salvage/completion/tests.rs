//! Tests of shards in which no replica can lead after a salvage.

use std::ops::Range;

use kontiki_storage::Engine as _;
use kontiki_storage::engine::Gap;
use kontiki_storage::memory::MemoryEngine;

use super::*;
use crate::salvage::Salvaged;
use crate::tests::cluster::{BatchMachine, Cluster, PAYLOAD_BYTES, SHARD, row_key, until};
use crate::{Options, RepairError};

/// Removes batch rows from a stopped node, as a salvage does.
fn salvage(cluster: &Cluster, index: usize, offsets: Range<u64>) {
    let (engine, space) = (MemoryEngine::open(&cluster.disks[index]), Space::first(SHARD));
    let range = KeyRange::new(row_key(space, offsets.start), row_key(space, offsets.end));
    let mut rows = WriteBatch::new();
    rows.delete_range(Family::State, range.clone());
    engine.write(rows).unwrap();
    let (source, gaps) = (engine.as_ref(), &[Gap { family: Family::State, range }]);
    Salvaged { source, engine: source, gaps }.prepare_node(&BatchMachine(space)).unwrap();
    futures_util::FutureExt::now_or_never(engine.sync()).unwrap().unwrap();
}

async fn cluster_with_batches() -> Cluster {
    // Only the completion and the copies may purge the logs.
    let options =
        Options { log_keep_ms: 600_000, log_absent_keep_ms: 600_000, ..Cluster::options() };
    let cluster = Cluster::new(options).await;
    cluster.store(0..40, PAYLOAD_BYTES).await;
    cluster.wait_equal(1, 0).await;
    cluster.wait_equal(2, 0).await;
    cluster
}

/// Stores a further batch, and checks that all replicas have all batches except `lost`.
async fn assert_recovers(cluster: &Cluster, end: u64, lost: u64) {
    until("a leader", || (0..3).any(|index| cluster.shard(index).role().ready)).await;
    cluster.store(end..end + 1, PAYLOAD_BYTES).await;
    for index in 0..3 {
        cluster.wait_equal(index, (index + 1) % 3).await;
    }
    for index in 0..3 {
        assert!(cluster.shard(index).0.log.bounds().0 > lost, "a replay would not lose the batch");
        cluster.assert_readable(index, 0..lost);
        cluster.assert_readable(index, lost + 1..end + 1);
        let location = cluster.read(index, lost).unwrap_err().damaged_payload().unwrap();
        until("the loss", || !cluster.nodes[index].permanently_lost_batches().is_empty()).await;
        let repaired = cluster.nodes[index].repair(location).await;
        assert!(matches!(repaired, Err(RepairError::Lost(it)) if it.base_offset == lost));
    }
}

#[tokio::test]
async fn only_a_batch_that_every_replica_lacks_is_lost_and_all_must_respond() {
    let mut cluster = cluster_with_batches().await;
    // Whichever replica is selected needs several parts, and a batch that is damaged on one peer.
    cluster.corrupt(1, 30);
    for (index, offsets) in [(0, 0..21), (1, 20..21), (2, 20..40)] {
        cluster.crash(index).await;
        salvage(&cluster, index, offsets);
    }
    cluster.start(1).await;
    cluster.start(2).await;
    tokio::time::sleep(2 * CHECK_INTERVAL + Duration::from_millis(500)).await;
    assert!(cluster.shard(1).is_incomplete() && cluster.shard(2).is_incomplete());
    cluster.start(0).await;
    assert_recovers(&cluster, 40, 20).await;
}

#[tokio::test]
async fn an_intact_but_outdated_replica_provides_its_batches_and_then_copies_the_state() {
    let mut cluster = cluster_with_batches().await;
    cluster.crash(2).await;
    cluster.store(40..45, PAYLOAD_BYTES).await;
    cluster.wait_equal(1, 0).await;
    for index in [0, 1] {
        cluster.crash(index).await;
        salvage(&cluster, index, 30..41);
    }
    for index in 0..3 {
        cluster.start(index).await;
    }
    assert_recovers(&cluster, 45, 40).await;
}

fn member(replica: u64, last_index: u64) -> Report {
    Report { replica, last_term: 2, last_index, applied_index: 8, time_ms: 80, ..Report::default() }
}

fn applied(index: u64) -> AppliedState {
    AppliedState { log_id: Some(crate::types::log_id(2, index)), ..AppliedState::default() }
}

#[test]
fn the_newest_log_ranks_highest_and_then_a_replica_that_can_fill_its_gaps() {
    let salvaged = |replica, last| Report { can_fill_gaps: true, ..member(replica, last) };
    let ascending = [
        Report::default(),
        salvaged(3, 9),
        member(3, 10),
        salvaged(1, 10),
        salvaged(2, 10),
        Report { applied_index: 9, ..salvaged(1, 10) },
        member(1, 11),
        Report { last_term: 3, ..member(1, 9) },
    ];
    assert!(ascending.is_sorted_by(|a, b| rank(a) < rank(b)));
}

#[test]
fn an_intact_member_needs_a_copy_only_if_it_lacks_an_applied_entry() {
    let deposed = Report { last_term: 1, ..member(1, 20) };
    for it in [member(1, 8), deposed, Report { is_incomplete: true, ..member(1, 10) }] {
        assert!(needs_copy(&it, &applied(9)), "{it:?}");
    }
    assert!(!needs_copy(&member(1, 9), &applied(9)) && !needs_copy(&member(1, 10), &applied(9)));
}

#[test]
fn a_batch_that_may_be_in_an_unapplied_entry_of_a_member_is_not_lost() {
    let limit = |own, last| lost_before_ms(&applied(own), [member(1, last)].iter());
    assert_eq!([limit(9, 10), limit(8, 10), limit(9, 8)], [80, i64::MAX, i64::MAX]);
}
