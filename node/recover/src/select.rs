//! Replays the logs of a shard's replicas, and selects the replica that gets furthest.
//!
//! Every stored entry is applied, because a replica does not store how far its log is committed. An
//! entry that was never committed is a write whose client got no definite answer.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_raft::stored::{EntryId, StoredReplica, Voters};
use kontiki_state::Stamp;
use kontiki_state::catalog::{Catalog, Placement};
use kontiki_state::shard::ShardMachine;
use kontiki_storage::Engine;
use kontiki_storage::id::{LogIndex, ReplicaId, ShardId};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use kontiki_storage::row::BatchRow;

use crate::Error;
use crate::directory::{DataDirectory, Directories};
use crate::report::{ShardReport, Source};
use crate::state::ShardState;

/// The result for one shard.
pub(crate) struct Selection {
    /// `None` if no replica is usable.
    pub state: Option<ShardState>,
    pub report: ShardReport,
    /// Whether a replica was selected, and belongs to the shard's current Raft group.
    is_placed: bool,
    /// The directories whose replica is unusable.
    skipped: BTreeSet<usize>,
}

impl Selection {
    /// Whether this replica had applied entries that `other` lacks, which were thus committed.
    fn is_ahead_of(&self, other: &Self) -> bool {
        match (&self.report.source, &other.report.source) {
            (Some(own), Some(its)) => {
                let is_later = own.last_index > its.last_index + own.replayed_entries;
                self.is_placed && (is_later || !other.is_placed)
            }
            (_, its) => its.is_none(),
        }
    }
}

/// A replica whose log has been replayed.
struct Candidate {
    directory: usize,
    replica: StoredReplica,
    state: ShardState,
    /// The last entry that the node itself had applied, which is therefore committed.
    committed: Option<EntryId>,
    /// The reason why the replay ended before the end of the log.
    stop: Option<Error>,
}

/// Selects a replica. `placement` is that of the recovered catalog, if it has one for the shard.
pub(crate) fn select(
    directories: &Directories,
    shard: ShardId,
    placement: Option<&Placement>,
) -> Result<Selection, Error> {
    let all = 0..directories.all.len();
    let mut intact =
        select_from(directories, all, shard, placement, |it| Ok(Arc::clone(&it.engine)))?;
    if intact.report.is_complete || intact.skipped.is_empty() {
        return Ok(intact);
    }
    let skipped = std::mem::take(&mut intact.skipped);
    let salvaged = select_from(directories, skipped, shard, placement, |it| it.salvage(shard));
    let mut salvaged = match salvaged {
        Ok(salvaged) if salvaged.is_ahead_of(&intact) => salvaged,
        Ok(_) => return Ok(intact),
        Err(error) if intact.state.is_none() => return Err(error),
        Err(error) => {
            intact.report.notes.push(format!("the skipped replicas may be newer: {error}"));
            return Ok(intact);
        }
    };
    if salvaged.state.is_some() {
        // Entries may be missing from the end of the log too.
        salvaged.report.is_complete = false;
        let note = "no up-to-date replica is intact, so the readable rows of one were used";
        salvaged.report.notes.push(note.to_owned());
    }
    Ok(salvaged)
}

/// Selects among the replicas in the stores that `open` returns.
fn select_from(
    directories: &Directories,
    numbers: impl IntoIterator<Item = usize>,
    shard: ShardId,
    placement: Option<&Placement>,
    open: impl Fn(&DataDirectory) -> Result<Arc<dyn Engine>, Error>,
) -> Result<Selection, Error> {
    let (mut report, mut skipped) = (ShardReport::new(shard), BTreeSet::new());
    let mut skip = |directory: usize, error: Error| {
        if !error.is_damage() {
            return Err(error);
        }
        let path = &directories.all[directory].path;
        report.notes.push(format!("the replica in {path:?} was skipped: {error}"));
        skipped.insert(directory);
        Ok(())
    };
    let mut candidates: Vec<Candidate> = Vec::new();
    for number in numbers {
        let directory = &directories.all[number];
        let Some(&id) = directory.replicas.get(&shard) else { continue };
        match open(directory).and_then(|engine| replay(engine, number, shard, id)) {
            Ok(candidate) => candidates.extend(candidate),
            Err(error) => skip(number, error)?,
        }
    }
    // The terms and indexes of an abandoned Raft group are unrelated to those of its replacement.
    let is_placed = |it: &Candidate| !are_replaced(&it.replica.voters, placement);
    // A log can have the highest last term and still lack a committed entry, if its leader was
    // deposed before it committed anything (section 5.4.2 of the Raft paper).
    let placed = candidates.iter().filter(|it| is_placed(it));
    let committed = placed.filter_map(|it| it.committed).max_by_key(|id| id.index);
    candidates.sort_by_cached_key(|it| {
        let own = StoredReplica { applied: it.committed, ..it.replica.clone() };
        let is_current = committed.is_none_or(|id| own.includes(it.state.view(), id));
        // Of equal states, prefer the one whose log shows that later entries are missing.
        Reverse((is_placed(it), is_current, it.replica.applied, it.replica.last))
    });
    let mut intact = BTreeSet::new();
    for Candidate { directory, replica, stop, .. } in &candidates {
        if stop.is_none() && !replica.is_damaged && !directories.all[*directory].is_damaged {
            intact.insert(replica.id);
        }
    }
    for mut candidate in candidates {
        match lost_payloads(directories, &candidate.state) {
            Ok(lost) => {
                describe(directories, &candidate, &intact, &mut report);
                let is_placed = is_placed(&candidate);
                if !is_placed {
                    report.is_complete = false;
                    let note = "the replica is outdated: the shard has moved to other replicas";
                    report.notes.push(note.to_owned());
                }
                report.is_complete &= lost.is_empty();
                candidate.state.lost = lost;
                return Ok(Selection { state: Some(candidate.state), report, is_placed, skipped });
            }
            Err(error) => {
                intact.remove(&candidate.replica.id);
                skip(candidate.directory, error)?;
            }
        }
    }
    Ok(Selection { state: None, report, is_placed: false, skipped })
}

/// Applies a replica's remaining entries. Returns `None` if the replica never received any.
fn replay(
    engine: Arc<dyn Engine>,
    directory: usize,
    shard: ShardId,
    id: ReplicaId,
) -> Result<Option<Candidate>, Error> {
    let mut replica = StoredReplica::read(engine.as_ref(), shard, id)?;
    let committed = replica.applied;
    let mut state = ShardState::load(engine, Some(directory), replica.space)?;
    let stop = match apply_log(&mut replica, &mut state) {
        Ok(()) => None,
        Err(error) if error.is_damage() => state.reload().map(|()| Some(error))?,
        Err(error) => return Err(error),
    };
    if matches!(state.machine, ShardMachine::Restoring(..))
        || state.machine.catalog().is_some_and(Catalog::is_restoring)
    {
        return Err(Error::Restoring);
    }
    let Some(last) = replica.applied else { return stop.map_or(Ok(None), Err) };
    state.stamp = stamp(last, replica.time_ms);
    Ok(Some(Candidate { directory, replica, state, committed, stop }))
}

/// Writes each entry's rows separately, so that a failing entry leaves those before it complete.
fn apply_log(replica: &mut StoredReplica, state: &mut ShardState) -> Result<(), Error> {
    while let Some(entry) = replica.next_entry(state.view())? {
        state.apply(stamp(entry.id, entry.time_ms), &entry.commands)?;
        replica.advance(entry);
    }
    Ok(())
}

fn stamp(id: EntryId, time_ms: i64) -> Stamp {
    Stamp { index: LogIndex(id.index), term: id.term, time_ms }
}

/// Reads all rows and payloads of a state, and returns the payloads without an intact copy.
fn lost_payloads(
    directories: &Directories,
    state: &ShardState,
) -> Result<BTreeSet<PayloadLocation>, Error> {
    let mut lost = BTreeSet::new();
    for row in state.rows() {
        let (row_key, value) = row?;
        let Err(error) = directories.payload(state, &row_key, &value) else { continue };
        match BatchRow::decode(&value)?.payload {
            PayloadRef::Stored(location) if error.is_corrupt() => lost.insert(location),
            PayloadRef::Stored(_) | PayloadRef::Inline(_) => return Err(error.into()),
        };
    }
    Ok(lost)
}

/// Whether the catalog has replaced all of `voters`. It says nothing about voters that are newer
/// than it.
fn are_replaced(voters: &Voters, placement: Option<&Placement>) -> bool {
    placement.is_some_and(|placement| {
        let current = placement.replicas();
        voters.iter().flatten().all(|id| placement.was_issued(*id) && !current.contains(id))
    })
}

/// Whether every majority of the voters includes one of the `intact` replicas. One of them then has
/// each committed entry.
fn meets_every_quorum(voters: &Voters, intact: &BTreeSet<ReplicaId>) -> bool {
    let meets = |set: &Vec<ReplicaId>| {
        set.iter().filter(|voter| !intact.contains(voter)).count() <= set.len() / 2
    };
    !voters.is_empty() && voters.iter().all(meets)
}

fn describe(
    directories: &Directories,
    Candidate { directory, replica, committed, stop, .. }: &Candidate,
    intact: &BTreeSet<ReplicaId>,
    report: &mut ShardReport,
) {
    let next = |id: Option<EntryId>| id.map_or(0, |id| id.index + 1);
    let voters: BTreeSet<ReplicaId> = replica.voters.iter().flatten().copied().collect();
    report.is_complete = stop.is_none() && meets_every_quorum(&replica.voters, intact);
    report.source = Some(Source {
        node: replica.id.node().0,
        directory: directories.all[*directory].path.display().to_string(),
        last_index: next(replica.applied).saturating_sub(1),
        last_time_ms: (replica.time_ms > 0).then_some(replica.time_ms),
        replayed_entries: next(replica.applied) - next(*committed),
        voters: voters.len(),
        intact_voters: voters.intersection(intact).count(),
        stopped_at_index: stop.as_ref().map(|_| next(replica.applied)),
    });
    if let Some(error) = stop {
        let (first, end) = (next(replica.applied), next(replica.last));
        report.notes.push(format!(
            "the replay stopped before entry {first}, because {error}; entries {first} to {} are \
             not in the backup",
            end.saturating_sub(1).max(first)
        ));
    }
    let last_term = replica.last.map_or(0, |id| id.term);
    if let Some(term) = replica.leader_term.filter(|it| *it > last_term && !report.is_complete) {
        report.notes.push(format!(
            "the replica was behind: it knew the leader of term {term}, but its last entry is of \
             term {last_term}"
        ));
    }
}

#[cfg(test)]
mod tests {
    use kontiki_state::catalog::PlacementVersion;
    use kontiki_storage::id::NodeId;

    use super::*;

    #[test]
    fn a_group_is_replaced_only_if_the_catalog_knew_and_dropped_all_its_voters() {
        let id = |node, incarnation| ReplicaId::new(NodeId(node), incarnation);
        let placement = Placement {
            shard: ShardId(5),
            version: PlacementVersion(3),
            initialized: true,
            voters: vec![id(1, 2), id(3, 1)],
            target: None,
            lost: Vec::new(),
            incarnations: [(NodeId(1), 2), (NodeId(2), 1), (NodeId(3), 1)].into(),
            superseded: None,
            order: None,
            reason: None,
            pinned: None,
        };
        let replaced = |set: &[ReplicaId]| are_replaced(&vec![set.to_vec()], Some(&placement));
        assert!(replaced(&[id(1, 1), id(2, 1)]));
        assert!(!replaced(&[id(2, 1), id(3, 1)]));
        assert!(!replaced(&[id(1, 3), id(4, 1)]), "these voters are newer than the catalog");
        assert!(!are_replaced(&vec![vec![id(1, 1)]], None));
    }

    #[test]
    fn a_shard_is_complete_only_if_no_majority_is_missing() {
        let meets = |voters: &[&[u64]], intact: &[u64]| {
            let voters: Voters =
                voters.iter().map(|set| set.iter().copied().map(ReplicaId).collect()).collect();
            meets_every_quorum(&voters, &intact.iter().copied().map(ReplicaId).collect())
        };
        assert!(meets(&[&[1]], &[1]) && meets(&[&[1, 2, 3]], &[1, 3]));
        assert!(meets(&[&[1, 2, 3, 4]], &[1, 2]));
        assert!(!meets(&[&[1, 2, 3]], &[1, 4]) && !meets(&[&[1, 2, 3, 4, 5]], &[1, 2]));
        assert!(!meets(&[&[1, 2, 3], &[1, 4, 5]], &[1, 2]), "a membership change needs both sets");
        assert!(!meets(&[], &[1]));
    }
}
