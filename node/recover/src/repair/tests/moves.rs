//! Tests in which the catalog, the source and the target stop at different steps of a move.

use kontiki_state::catalog::{MoveOutcome, PartitionMove};
use kontiki_state::partition::PartitionState;
use kontiki_state::partition::moves::{self, ChangedRow, Changes, Prepare, Step};

use super::*;
use crate::state::scan;

/// Partition 0 of the topic "t", which moves from shard 1 to shard 2.
const ID: PartitionId = PartitionId(1);
const EPOCH_BASE: u64 = 70_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    /// One record.
    Unaware,
    Copying,
    /// Two records.
    Sealed,
    /// Three records, after a cancellation.
    Reopened,
    Marker,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Unaware,
    Incoming,
    /// Two records.
    Prepared,
    /// Three records.
    Live,
}

impl ClusterState {
    fn move_step(&mut self, shard: u32, step: Step) {
        self.run(shard, partition::Command::Move { partition: ID, number: 1, step });
    }

    fn append_moved(&mut self, shard: u32, moves: u64) {
        let (append, wall_ms, resumes) = (append(ID.0), None, false);
        self.run(shard, partition::Command::AppendMoved { append, wall_ms, resumes, moves });
    }

    fn row(&self, shard: u32) -> Option<&PartitionState> {
        self.shards[&ShardId(shard)].machine.partitions()?.get(ID)
    }

    /// Returns the partition's other rows on a shard.
    fn copied_rows(&self, shard: u32) -> Vec<ChangedRow> {
        let state = &self.shards[&ShardId(shard)];
        let rows = key::partition_ranges(state.space, ID).flat_map(|it| scan(state.view(), it));
        let rows = rows.map(Result::unwrap).map(|(row_key, value)| ChangedRow {
            key: key::strip_space(&row_key).to_vec(),
            value: Some(value.to_vec()),
        });
        rows.collect()
    }

    fn with_source(source: Source) -> Self {
        let mut cluster = Self::with_topic();
        cluster.append_moved(1, 0);
        if source >= Source::Copying {
            cluster.move_step(1, Step::Begin);
        }
        if source >= Source::Sealed {
            cluster.append_moved(1, 0);
            cluster.move_step(1, Step::Quiesce);
            cluster.move_step(1, Step::Seal);
        }
        if source >= Source::Reopened {
            cluster.move_step(1, Step::Finish { keeps: source == Source::Reopened, limit: 10 });
        }
        if source == Source::Reopened {
            cluster.append_moved(1, 1);
        }
        cluster
    }

    fn advance_target(&mut self, target: Target) {
        let (sealed, attempt) = (Self::with_source(Source::Sealed), 1);
        if target >= Target::Incoming {
            self.move_step(2, Step::Open { attempt, level: FeatureLevel::NEWEST, limit: 10 });
            for (sequence, row) in (0..).zip(sealed.copied_rows(1)) {
                let changes = Changes { attempt, sequence, cleared: Vec::new(), rows: vec![row] };
                self.move_step(2, Step::Copy(changes));
            }
        }
        if target >= Target::Prepared {
            let source = &sealed.shards[&ShardId(1)];
            let prepare = Prepare {
                attempt,
                sequence: sealed.copied_rows(1).len() as u64,
                sealed: sealed.row(1).unwrap().clone(),
                epoch_base: EPOCH_BASE,
                digest: moves::digest(source.view(), source.space, ID, sealed.row(1).unwrap())
                    .unwrap(),
            };
            self.move_step(2, Step::Prepare(Box::new(prepare)));
        }
        if target == Target::Live {
            self.append_moved(2, 1);
        }
    }

    /// Records an unfinished move in the catalog.
    fn record_move(&mut self, is_committed: bool) {
        let last = PartitionMove {
            number: 1,
            source: ShardId(1),
            target: ShardId(2),
            started_ms: 0,
            outcome: is_committed.then_some(MoveOutcome::Committed),
            epoch_base: if is_committed { EPOCH_BASE } else { 0 },
            unreported: vec![ShardId(1), ShardId(2)],
        };
        let mut topic = self.catalog().topic(TopicId(1)).unwrap().clone();
        topic.partitions[0].shard = last.host();
        topic.moves.insert(ID, last);
        self.edit_catalog(|catalog, batch| catalog.recover_topic(topic, batch)).unwrap();
    }

    /// Requires that only the catalog's shard has the partition, and that it accepts an append.
    /// Returns that shard and its number of records.
    #[track_caller]
    fn only_copy(&mut self) -> (u32, u64) {
        let topic = self.restored_topics().pop().expect("the topic is not deleted");
        let (host, last) = (topic.partitions[0].shard, topic.moves.get(&ID));
        assert!(last.is_none_or(|last| last.is_finished() && last.host() == host), "{last:?}");
        let other = 3 - host.0;
        assert_eq!((self.row(other), self.copied_rows(other)), (None, Vec::new()));
        let (row, decided) = (self.row(host.0).unwrap(), last.map_or(0, PartitionMove::decided));
        assert!(row.is_live() && row.move_stage().is_none(), "{row:?}");
        assert_eq!((row.decided_moves(), row.epoch(0)), (decided, topic.epoch_base(ID)));
        let records = row.records();
        self.append_moved(host.0, decided);
        (host.0, records)
    }
}

#[test]
fn the_newest_complete_copy_is_kept_whatever_the_catalog_knows() {
    // The shard that keeps the partition (`None`: the catalog's), and its number of records.
    for (source, target, host, records) in [
        (Source::Unaware, Target::Incoming, Some(1), 1),
        (Source::Unaware, Target::Live, Some(2), 3),
        (Source::Copying, Target::Unaware, Some(1), 1),
        (Source::Copying, Target::Prepared, Some(2), 2),
        (Source::Sealed, Target::Incoming, Some(1), 2),
        (Source::Sealed, Target::Prepared, None, 2),
        (Source::Sealed, Target::Live, Some(2), 3),
        (Source::Reopened, Target::Prepared, Some(1), 3),
        (Source::Marker, Target::Prepared, Some(2), 2),
        (Source::Marker, Target::Live, Some(2), 3),
        (Source::Marker, Target::Incoming, None, 0),
        (Source::Marker, Target::Unaware, None, 0),
    ] {
        for is_committed in [None, Some(false), Some(true)] {
            let case = format!("{source:?}, {target:?}, {is_committed:?}");
            let mut cluster = ClusterState::with_source(source);
            cluster.advance_target(target);
            if let Some(is_committed) = is_committed {
                cluster.record_move(is_committed);
            }
            let placed = if is_committed == Some(true) { 2 } else { 1 };
            let (notes, host) = (cluster.repaired(), host.unwrap_or(placed));
            assert_eq!(cluster.only_copy(), (host, records), "{case}");
            assert_eq!(notes.contains("is placed on shard"), host != placed, "{case}: {notes}");
            assert_eq!(notes.contains("is restored empty"), records == 0, "{case}: {notes}");
            assert_eq!(cluster.repaired(), "", "{case}");
        }
    }
}

#[test]
fn a_lost_catalog_gets_one_copy_of_a_moving_partition() {
    let mut old = ClusterState::with_source(Source::Sealed);
    old.advance_target(Target::Live);
    let mut cluster = ClusterState::new("test", old.shards).unwrap();
    cluster.repaired();
    assert_eq!(cluster.restored_topics()[0].partitions.len(), 2);
    assert_eq!(cluster.only_copy(), (2, 3));
}

#[test]
fn a_deletion_that_only_the_former_host_has_is_completed() {
    let mut cluster = ClusterState::with_source(Source::Marker);
    cluster.advance_target(Target::Live);
    cluster.move_step(1, Step::Forget);
    assert_eq!(cluster.repaired(), "topic \"t\" is deleted, as its shards had recorded");
    assert!(cluster.restored_topics().is_empty());
}
