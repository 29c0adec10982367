//! The harness's part of runs in which partitions move: reads the moves and the partitions' copies
//! from the replicas' disks.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_state::catalog::{Catalog, MoveOutcome, PartitionMove, Topic};
use kontiki_state::partition::moves::{Incoming, Stage};
use kontiki_state::partition::{PartitionState, Phase, read};
use kontiki_state::shard::ShardMachine;
use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::PartitionId;
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Family, View};

use super::{HEAL_MS, POLL_MS, Run};
use crate::check::{self, MoveRecord, MovedPartition, PartitionCopy, Violation};
use crate::cluster::AdminCommand;
use crate::history::{Ms, PartitionName};
use crate::profile::Profile;
use crate::workload::Workload;

/// The longest time for which a move waits for transactions, and delays the next of its shard.
const TRANSACTIONS_WAIT_MS: Ms = 65_000;
/// The shortest time between two leadership transfers that interrupt a move.
const INTERRUPTION_INTERVAL_MS: Ms = 700;
const INTERRUPTIONS_MAX: usize = 10;

/// The moves that the catalog has shown so far.
#[derive(Default)]
pub(super) struct MoveLog {
    /// The last time at which the catalog could be read.
    read_at: Ms,
    /// The decided moves, by partition, number and start. A restored cluster reuses the first two.
    decided: BTreeMap<(PartitionId, u64, i64), usize>,
    /// The last seen progress of the copies, by the same key.
    copies: BTreeMap<(PartitionId, u64, i64), Incoming>,
    interrupted_at: Ms,
    interruptions: usize,
}

/// The state of a shard, as one replica has stored it.
struct StoredShard {
    view: Arc<dyn View>,
    space: Space,
    machine: ShardMachine,
}

impl Run {
    fn has_mover(&self) -> bool {
        self.cluster.params.clients.contains(&Workload::PartitionMover)
    }

    /// Returns the rows of the most advanced replica of a shard whose rows are intact.
    fn newest_view(&self, shard: u32) -> Option<(Arc<dyn View>, Space)> {
        let cluster = &self.cluster;
        let nodes = cluster.running_nodes().filter(|node| !cluster.corrupted.contains(node));
        let brokers = nodes.filter_map(|node| cluster.nodes[&node].broker());
        let replicas = brokers.filter_map(|broker| {
            let status = broker.shard_statuses().into_iter().find(|it| it.shard.0 == shard)?;
            let replica = broker.raft().shards().into_iter().find(|it| it.id().0 == shard)?;
            (!replica.is_incomplete()).then(|| (status.applied, replica.view()))
        });
        replicas.max_by_key(|(applied, _)| *applied).map(|(_, view)| view)
    }

    fn stored_shard(&self, shard: u32) -> Option<StoredShard> {
        let (view, space) = self.newest_view(shard)?;
        let machine = ShardMachine::load(view.as_ref(), space).ok()?;
        Some(StoredShard { view, space, machine })
    }

    /// Records and counts the moves that were decided or have finished since the last call.
    pub(super) fn observe_moves(&mut self) {
        let Some(stored) = self.has_mover().then(|| self.stored_shard(0)).flatten() else { return };
        let now = self.cluster.now();
        let from = std::mem::replace(&mut self.moves.read_at, now);
        for topic in stored.machine.catalog().into_iter().flat_map(Catalog::topics) {
            for (&id, last) in &topic.moves {
                let (event, cancellation) = match &last.outcome {
                    Some(MoveOutcome::Committed) => ("partition move committed", None),
                    Some(MoveOutcome::Canceled(why)) => {
                        ("partition move canceled", Some(why.clone()))
                    }
                    None => {
                        self.observe_copy(id, last);
                        continue;
                    }
                };
                let (records, key) = (&mut self.evidence.moves, (id, last.number, last.started_ms));
                let has_restarted =
                    self.moves.copies.remove(&key).is_some_and(|it| it.attempts > 1);
                let entry = self.moves.decided.entry(key);
                let index = *entry.or_insert_with(|| {
                    let at = name_of(topic, id);
                    let detail = format!("{}/{}: {last:?}", at.topic, at.partition);
                    self.cluster.record_event(None, event, &detail);
                    records.push(MoveRecord { at, from, until: now, cancellation, has_restarted });
                    records.len() - 1
                });
                if !last.is_finished() {
                    // The move may finish at any time before the next poll.
                    records[index].until = now + POLL_MS;
                }
            }
        }
    }

    /// Counts the resumptions of a running copy. In some runs, causes them by changing a leader.
    fn observe_copy(&mut self, id: PartitionId, last: &PartitionMove) {
        let Some(copy) = self.incoming(id, last) else { return };
        let before = self.moves.copies.insert((id, last.number, last.started_ms), copy);
        if before.is_some_and(|it| it.attempt < copy.attempt) {
            self.cluster.record_event(None, "partition move resumed", &format!("{id}: {copy:?}"));
        }
        let (log, cluster) = (&mut self.moves, &mut self.cluster);
        let has_transfers =
            matches!(cluster.params.profile, Profile::Default | Profile::Membership);
        if !has_transfers
            || self.nemesis.is_finished()
            || cluster.operator.is_busy()
            || cluster.now() < log.interrupted_at + INTERRUPTION_INTERVAL_MS
            || log.interruptions == INTERRUPTIONS_MAX
        {
            return;
        }
        (log.interrupted_at, log.interruptions) = (cluster.now(), log.interruptions + 1);
        let [source, target] = [last.source.0, last.target.0];
        let shard = [0, source, source, target, source][log.interruptions % 5];
        let nodes = Vec::from_iter(cluster.running_nodes());
        let to = nodes[log.interruptions % nodes.len()];
        cluster.operator.command(AdminCommand::Transfer { shard, to, through: None });
    }

    /// Returns the progress of a copy on the most advanced replica of its target.
    fn incoming(&self, id: PartitionId, last: &PartitionMove) -> Option<Incoming> {
        let (view, space) = self.newest_view(last.target.0)?;
        let state = read::partition(view.as_ref(), space, id).ok()??;
        let (number, Stage::Incoming(copy)) = state.move_stage()? else { return None };
        (number == last.number).then_some(copy)
    }

    /// Waits until all moves have finished and left no data behind. Fails the run at once if they
    /// do not, because the final reads would only add misleading failures.
    pub(super) fn finish_moves(&mut self) -> Result<(), Violation> {
        if !self.has_mover() || self.evidence.end.whole_at.is_none() {
            return Ok(());
        }
        // Abandoned prepared units are decided only in the final read, so they can cancel moves.
        let moved = self.moved_partitions().unwrap_or_default();
        let unfinished = moved.iter().filter(|it| it.unfinished.is_some()).count() as Ms;
        let end = self.cluster.now() + HEAL_MS + unfinished * TRANSACTIONS_WAIT_MS;
        loop {
            let result = match self.moved_partitions() {
                Some(moved) => {
                    self.evidence.end.moved = moved;
                    (check::MOVES_FINISH.run)(&self.evidence)
                }
                None => {
                    let text = "a shard has no readable replica";
                    Err(super::violation_of(check::MOVES_FINISH.name, text, self.cluster.now()))
                }
            };
            if result.is_ok() || self.cluster.now() >= end {
                self.observe_moves();
                return result;
            }
            (0..2 * POLL_MS).try_for_each(|_| self.step())?;
        }
    }

    /// Returns the partitions that have had a move; `None` if a shard cannot be read.
    fn moved_partitions(&self) -> Option<Vec<MovedPartition>> {
        let shards = (0..=self.cluster.shards).map(|shard| self.stored_shard(shard));
        let shards: Vec<StoredShard> = shards.collect::<Option<_>>()?;
        let (catalog, shards) = (shards[0].machine.catalog()?, &shards[1..]);
        let copies = |id: PartitionId| {
            let mut copies = BTreeMap::new();
            for shard in shards {
                copies.extend(shard.copy_of(id).ok()?.map(|copy| (shard.space.shard.0, copy)));
            }
            Some(copies)
        };
        let mut moved = Vec::new();
        for topic in catalog.topics() {
            for (&id, last) in &topic.moves {
                let at = name_of(topic, id);
                // A deleted queue keeps its rows for as long as its dead letters wait.
                let placed = catalog.partition(id).filter(|_| topic.is_active());
                moved.push(MovedPartition {
                    name: format!("{}/{}", at.topic, at.partition),
                    unfinished: (!last.is_finished()).then(|| format!("{last:?}")),
                    placement: placed.map(|placed| (placed.shard.0, last.epoch_base)),
                    copies: if placed.is_some() { copies(id)? } else { BTreeMap::new() },
                });
            }
        }
        for shard in shards {
            for (id, state) in shard.machine.partitions()?.iter() {
                if state.moves.is_some() && catalog.is_purged(id) {
                    let (name, copies) = (format!("the deleted partition {id}"), copies(id)?);
                    moved.push(MovedPartition { name, unfinished: None, placement: None, copies });
                }
            }
        }
        Some(moved)
    }
}

impl StoredShard {
    /// Returns the shard's copy of a partition; `None` if it has at most a marker.
    fn copy_of(&self, id: PartitionId) -> Result<Option<PartitionCopy>, kontiki_storage::Error> {
        let state = self.machine.partitions().and_then(|partitions| partitions.get(id));
        if let Some(state) = state.filter(|state| !is_marker(state)) {
            let stage = state.move_stage();
            return Ok(Some(if state.is_live() && stage.is_none() {
                PartitionCopy::Live { epoch_base: state.epoch(0) }
            } else {
                PartitionCopy::Other(format!("a copy in phase {:?}, at {stage:?}", state.phase))
            }));
        }
        for range in key::partition_ranges(self.space, id) {
            let first = ScanLimit { rows: 1, bytes: usize::MAX };
            if let Some((row, _)) =
                self.view.scan(Family::State, range, Order::Forward, first)?.pop()
            {
                return Ok(Some(PartitionCopy::Other(format!("the row {row:?}"))));
            }
        }
        Ok(None)
    }
}

fn is_marker(state: &PartitionState) -> bool {
    (state.is_moving() && state.move_stage().is_none())
        || matches!(state.phase, Phase::Deleted { .. })
}

fn name_of(topic: &Topic, id: PartitionId) -> PartitionName {
    let mut indexed = (0..).zip(&topic.partitions);
    let partition = indexed.find(|(_, it)| it.partition == id).map_or(0, |(index, _)| index);
    PartitionName { topic: topic.name.clone(), partition }
}
