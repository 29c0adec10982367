//! Filling the gaps of a salvaged state, with the rows of a replica that is behind it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_state::partition::erasure::partly_settled;
use kontiki_state::partition::{PartitionState, Phase, read};
use kontiki_state::salvage::{fill, is_missing};
use kontiki_state::settings::{CleanupPolicy, Overrides};
use kontiki_storage::engine::{KeyRange, Order, Row, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::memory::{Disk, MemoryEngine};
use kontiki_storage::{Engine as _, Error, Family, View as _, WriteBatch};

use super::events_read::{STORE, append};
use super::events_restore::{backup_of_two, restored};
use super::node::{TestNode, eventually, node, record};
use crate::produce::Record;
use crate::queues::{Action, Settle};

/// A copy of the rows of a node, and one of its partitions.
struct Replica {
    engine: Arc<MemoryEngine>,
    space: Space,
    id: PartitionId,
}

impl Replica {
    fn of(node: &TestNode, name: &str) -> Self {
        let at = node.broker.node().catalog.locate(name, 0).unwrap();
        let (engine, space) = (MemoryEngine::open(&Disk::new()), Space::first(at.shard));
        let (keys, all) =
            (key::space_rows(space), ScanLimit { rows: usize::MAX, bytes: usize::MAX });
        let rows = node.disk.view().scan(Family::State, keys, Order::Forward, all).unwrap();
        let replica = Self { engine, space, id: at.partition };
        rows.into_iter().for_each(|row| replica.put(row));
        replica
    }

    fn row(&self, offset: u64) -> Option<Row> {
        let row_key = key::batch(self.space, self.id, Offset(offset));
        self.engine.get(Family::State, &row_key).unwrap().map(|value| (row_key, value))
    }

    fn put(&self, (row_key, value): Row) {
        let mut rows = WriteBatch::new();
        rows.put(Family::State, row_key, value);
        self.engine.write(rows).unwrap();
    }

    /// Deletes the batch at `offset`, and returns the gap.
    fn lose(&self, offset: u64) -> [KeyRange; 1] {
        let gap = key::batches(self.space, self.id, Offset(offset), Offset(offset + 1));
        let mut rows = WriteBatch::new();
        rows.delete_range(Family::State, gap.clone());
        self.engine.write(rows).unwrap();
        [gap]
    }

    fn lacks(&self, other: &Self, offset: u64, lag_ms: i64) -> Result<bool, Error> {
        is_missing(self.engine.as_ref(), self.space, &other.row(offset).unwrap(), lag_ms)
    }

    fn fill(&self, gaps: &[KeyRange], lost_before_ms: i64) -> Result<(), Error> {
        fill(self.engine.as_ref(), self.space, gaps, 0, lost_before_ms)
    }

    fn state(&self) -> PartitionState {
        read::partition(self.engine.as_ref(), self.space, self.id).unwrap().unwrap()
    }
}

async fn produce(node: &TestNode, keys: &[&'static str]) {
    for key in keys {
        let keyed = Record { key: Some(Bytes::from_static(key.as_bytes())), ..record(b"value") };
        node.produce("t", 0, vec![keyed]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_row_within_the_log_that_is_absent_is_missing() {
    let node = node().await;
    node.create("t", 1, Overrides::default()).await;
    produce(&node, &["a", "b", "c"]).await;
    let own = Replica::of(&node, "t");
    produce(&node, &["d"]).await;
    let (ahead, gaps) = (Replica::of(&node, "t"), own.lose(1));
    assert_eq!([0, 1, 3].map(|at| own.lacks(&ahead, at, 0).unwrap()), [false, true, false]);

    let refused = own.fill(&gaps, own.state().created_ms).unwrap_err().to_string();
    assert!(refused.contains("may be in another node's log") && own.row(1).is_none(), "{refused}");
    own.fill(&gaps, i64::MAX).unwrap();
    assert!(own.row(1).is_some_and(|row| Some(row) != ahead.row(1)));
}

#[tokio::test(start_paused = true)]
async fn the_batches_of_a_deleted_topic_stay_consecutive() {
    let node = node().await;
    node.create("t", 1, Overrides::default()).await;
    produce(&node, &["a", "b", "c"]).await;
    let own = Replica::of(&node, "t");
    let deleting = PartitionState { phase: Phase::Deleting { since_ms: 0 }, ..own.state() };
    own.put((key::partition(own.space, own.id), deleting.encode()));
    own.fill(&own.lose(1), 0).unwrap();
    assert!(own.row(1).is_some() && own.state().batches == 3);
}

#[tokio::test(start_paused = true)]
async fn the_offsets_of_a_jump_are_not_lost_batches() {
    let node = restored(&Box::pin(backup_of_two()).await.1, 1).await;
    append(&node, "a").await;
    let own = Replica::of(&node, STORE);
    own.lose(0);
    let end = own.state().log_end_offset;
    own.fill(&[key::batches(own.space, own.id, Offset(0), end)], i64::MAX).unwrap();
    assert!(own.row(0).is_some() && own.state().batches == 2);
}

#[tokio::test(start_paused = true)]
async fn a_compacted_record_returns_only_while_it_can_be_compacted_again() {
    let node = node().await;
    let (cleanup_policy, compaction_lag_ms_max) = (Some(CleanupPolicy::Compact), Some(1_000));
    let settings = Overrides { cleanup_policy, compaction_lag_ms_max, ..Overrides::default() };
    node.create("t", 1, settings).await;
    produce(&node, &["a", "k"]).await;
    let behind = Replica::of(&node, "t");
    produce(&node, &["k", "b"]).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    eventually("a sweep", || node.state("t", 0).unwrap().dirty_from() == Offset(4)).await;
    let own = Replica::of(&node, "t");
    let retention_ms = own.state().settings.delete_retention_ms;
    assert!(own.lacks(&behind, 1, retention_ms).unwrap());
    assert!(own.lacks(&behind, 1, retention_ms + 1).is_err());

    let gaps = own.lose(1);
    own.put(behind.row(1).unwrap());
    own.fill(&gaps, i64::MAX).unwrap();
    let state = own.state();
    assert_eq!((state.dirty_from(), state.tombstone_horizon(i64::MAX)), (Offset(0), Offset(0)));
}

#[tokio::test(start_paused = true)]
async fn settled_messages_do_not_return_and_erased_ones_are_erased_again() {
    let node = node().await;
    node.create_queue("q", &[]).await;
    for _ in 0..3 {
        node.send_one("q", vec![1]).await;
    }
    let behind = Replica::of(&node, "q");
    node.receive_one("q").await;
    let receipt = node.receive_one("q").await.receipt;
    let acknowledge = Settle { receipt, action: Action::Acknowledge, cause: None };
    node.session.settle("q", vec![acknowledge]).await.unwrap();
    let own = Replica::of(&node, "q");
    let gaps = own.lose(2);
    assert_eq!([1, 2].map(|at| own.lacks(&behind, at, 0).unwrap()), [false, true]);

    // This row records one deletion, and that it has been erased.
    let erased = [&1_u32.to_be_bytes()[..], &[0; 8]].concat();
    own.put((key::queue::settled(own.space, own.id, Offset(2)), erased.into()));
    own.put(behind.row(2).unwrap());
    own.fill(&gaps, i64::MAX).unwrap();
    let settled = partly_settled(own.engine.as_ref(), own.space, own.id, (Offset(2), Offset(3)), 1);
    assert!(settled.unwrap()[0].1.oldest_ms.is_some());
}
