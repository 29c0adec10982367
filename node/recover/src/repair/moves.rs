//! Leaves one copy of each partition that has had a move.
//!
//! Only the catalog decides a move, but here it can be older or newer than the shards, so it may
//! name one that has no complete copy. The copies therefore decide, and the catalog follows.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_state::catalog::{Catalog, MoveOutcome, PartitionMove, Topic};
use kontiki_state::partition::{PartitionState, Phase};
use kontiki_storage::id::{PartitionId, ShardId};

use super::ClusterState;
use crate::Error;

/// The recency of a copy within one move, oldest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    /// Only the record of a deletion remains.
    Deleted,
    /// The source before its seal.
    Copying,
    /// The sealed source or the prepared target, which have the same rows.
    Frozen,
    /// The copy has followed the decision, and may have later writes.
    Decided,
}

/// Opens the newest complete copy of each moved partition, and removes all other copies and
/// markers. Returns the partitions whose deletion one of the shards had recorded.
pub(super) fn select_copies(
    cluster: &mut ClusterState,
    notes: &mut Vec<String>,
) -> Result<BTreeSet<PartitionId>, Error> {
    let recorded = cluster.catalog().topics().flat_map(|topic| topic.moves.keys().copied());
    let stored = cluster.shards.values().flat_map(|state| state.partitions());
    let moved = stored.filter(|(_, row)| row.moves.is_some()).map(|(id, _)| id);
    let mut removed: BTreeMap<ShardId, Vec<PartitionId>> = BTreeMap::new();
    let (mut hosts, mut deleted) = (BTreeMap::new(), BTreeSet::new());
    for id in BTreeSet::from_iter(recorded.chain(moved)) {
        let (catalog, rows) = (cluster.catalog(), rows_of(cluster, id));
        let placed = catalog.partition(id);
        let ranked = rows.iter().filter_map(|(&shard, row)| {
            let is_placed = placed.is_some_and(|it| it.shard == shard);
            let rank = rank(row).filter(|_| !is_foreign(catalog, id, row))?;
            Some((rank, row.log_end_offset, is_placed, shard))
        });
        let host = ranked.max().map(|(.., shard)| shard);
        let recorded = catalog.partition_move(id).map_or(0, |last| last.number);
        let number = rows.values().map(|row| last_move(row)).fold(recorded, u64::max);
        if rows.values().any(|row| !row.is_live() && !row.is_moving()) {
            deleted.insert(id);
        } else {
            notes.extend(describe(catalog, id, host));
        }
        for shard in Vec::from_iter(rows.into_keys()) {
            let state = cluster.shards.get_mut(&shard).expect("the shard has a row");
            let keeps = Some(shard) == host;
            // A shard ignores a number that it has already followed.
            state.finish_move(id, if keeps { number } else { number + 1 }, keeps)?;
            if !keeps {
                removed.entry(shard).or_default().push(id);
            }
        }
        hosts.extend(host.map(|host| (id, host)));
    }
    for (shard, state) in &mut cluster.shards {
        state.remove_partitions(removed.remove(shard).unwrap_or_default())?;
    }
    edit_topics(cluster, |_, topic| {
        for placement in &mut topic.partitions {
            placement.shard = hosts.get(&placement.partition).copied().unwrap_or(placement.shard);
        }
    })?;
    Ok(deleted)
}

/// Gives each partition a finished move that matches its row, or none if the row has had no move.
/// Otherwise its shard would refuse appends, or use other leader epochs than the catalog.
pub(super) fn record_moves(cluster: &mut ClusterState) -> Result<(), Error> {
    edit_topics(cluster, |cluster, topic| {
        let recorded = std::mem::take(&mut topic.moves);
        for at in &topic.partitions {
            let rows = cluster.shards.get(&at.shard).and_then(|it| it.machine.partitions());
            let moves = rows.and_then(|rows| rows.get(at.partition)?.moves.as_deref());
            let Some(moves) = moves.filter(|moves| moves.decided > 0) else { continue };
            let mut last = recorded.get(&at.partition).cloned().unwrap_or(PartitionMove {
                number: moves.decided,
                source: at.shard,
                target: at.shard,
                started_ms: cluster.catalog.stamp.time_ms,
                outcome: Some(MoveOutcome::Committed),
                epoch_base: 0,
                unreported: Vec::new(),
            });
            if last.host() != at.shard {
                (last.source, last.target) = (last.host(), at.shard);
                last.outcome = Some(MoveOutcome::Committed);
            }
            last.outcome.get_or_insert(MoveOutcome::Canceled("the cluster was recovered".into()));
            (last.number, last.epoch_base) = (moves.decided, moves.epoch_base);
            last.unreported.clear();
            topic.moves.insert(at.partition, last);
        }
    })
}

/// Returns the rows of a partition by shard.
fn rows_of(cluster: &ClusterState, id: PartitionId) -> BTreeMap<ShardId, &PartitionState> {
    let rows = cluster.shards.iter();
    let rows = rows.filter_map(|(shard, it)| Some((*shard, it.machine.partitions()?.get(id)?)));
    rows.filter(|(_, row)| row.is_moving() || !is_foreign(cluster.catalog(), id, row)).collect()
}

/// Whether a catalog change that was never committed gave the row's id to another topic.
fn is_foreign(catalog: &Catalog, id: PartitionId, row: &PartitionState) -> bool {
    row.topic.0 != 0 && catalog.partition(id).is_some_and(|known| known.topic != row.topic)
}

fn last_move(row: &PartitionState) -> u64 {
    row.move_stage().map_or(row.decided_moves(), |(number, _)| number)
}

/// Orders copies by recency; `None` for a marker or an incomplete copy. The log end alone would
/// miss later settlements, deletions and compactions.
fn rank(row: &PartitionState) -> Option<(u64, Progress)> {
    match row.phase {
        Phase::Live if row.move_stage().is_some() => Some((last_move(row), Progress::Copying)),
        Phase::Live => Some((last_move(row), Progress::Decided)),
        Phase::Moving => row.is_complete_copy().then(|| (last_move(row), Progress::Frozen)),
        // No move follows a deletion.
        Phase::Draining { .. } | Phase::Deleting { .. } => Some((u64::MAX, Progress::Decided)),
        // This may be a former host's marker, while the host still has dead letters to transfer.
        Phase::Deleted { .. } => Some((0, Progress::Deleted)),
    }
}

/// Returns a note unless the partition is where the catalog expects it, or is deleted.
fn describe(catalog: &Catalog, id: PartitionId, host: Option<ShardId>) -> Option<String> {
    let Some(at) = catalog.partition(id) else {
        return (host.is_none() && !catalog.is_purged(id)).then(|| {
            format!("the partition with the id {id} is lost: it has moved, and no copy is complete")
        });
    };
    let topic = catalog.topic(at.topic).filter(|topic| topic.is_active())?;
    let name = match topic.queue {
        Some(_) => format!("queue {:?}", topic.name),
        None => format!("partition {} of topic {:?}", at.index, topic.name),
    };
    match host {
        Some(host) if host == at.shard => None,
        Some(host) => Some(format!(
            "{name} is placed on shard {host} instead of shard {}, because its newest complete \
             copy is there",
            at.shard
        )),
        None => Some(format!("{name} is restored empty: it has moved, and no copy is complete")),
    }
}

/// Stores the topics that `edit` changes.
fn edit_topics(
    cluster: &mut ClusterState,
    edit: impl Fn(&ClusterState, &mut Topic),
) -> Result<(), Error> {
    let changed = cluster.catalog().topics().filter_map(|known| {
        let mut topic = known.clone();
        edit(cluster, &mut topic);
        (topic != *known).then_some(topic)
    });
    let changed: Vec<Topic> = changed.collect();
    cluster.edit_catalog(|catalog, batch| {
        changed.into_iter().for_each(|topic| catalog.recover_topic(topic, batch));
    })
}
