//! Reads a stopped replica's position and the log entries that it has not applied, so that they can
//! be applied outside a Raft group.

use bytes::Bytes;
use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::{ReplicaId, ShardId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::{Error, Family, View};

use crate::codec::{self, DecodeError};
use crate::snapshot::{current_space, is_incomplete};
use crate::types::{Command, EntryPayload, LogId, Membership, Payload};

/// The id of a log entry. Of two logs, the one whose last id is greater is more up to date.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    /// The term in which the entry was proposed.
    pub term: u64,
    /// The log index.
    pub index: u64,
}

/// The sets of voters of which a commit needs a majority: one, or two during a membership change.
pub type Voters = Vec<Vec<ReplicaId>>;

/// The position of a replica that is not running.
#[derive(Debug, Clone)]
pub struct StoredReplica {
    /// The replica's id.
    pub id: ReplicaId,
    /// The key prefix of the replica's state.
    pub space: Space,
    /// The last applied entry.
    pub applied: Option<EntryId>,
    /// The time of the last applied command, in milliseconds since the Unix epoch; 0 if none.
    pub time_ms: i64,
    /// The voters as of the last applied entry.
    pub voters: Voters,
    /// The last entry that the replica has stored.
    pub last: Option<EntryId>,
    /// The term of the replica's vote, if it knows that the term has a leader.
    pub leader_term: Option<u64>,
    /// Whether the replica may lack entries that it has acknowledged to a leader.
    pub is_damaged: bool,
}

/// A log entry that a stopped replica has not applied.
#[derive(Debug, Clone)]
pub struct StoredEntry {
    /// The entry's id.
    pub id: EntryId,
    /// The time with which the commands are applied.
    pub time_ms: i64,
    /// The commands, each with its payloads.
    pub commands: Vec<(Bytes, Vec<PayloadRef>)>,
    voters: Option<Voters>,
}

impl StoredReplica {
    /// Reads the position of a replica. An unreadable log is not an error, because the state is
    /// usable without it.
    ///
    /// # Errors
    /// Storage errors, the applied position is corrupt, or the replica is incomplete.
    pub fn read(view: &dyn View, shard: ShardId, id: ReplicaId) -> Result<Self, Error> {
        let space = current_space(view, shard)?;
        if view.get(Family::State, &key::applied(space))?.is_some_and(|row| is_incomplete(&row)) {
            let reason = "it is incomplete, because it was being copied from its leader";
            return Err(Error::corrupt(format!("the replica of shard {shard}"), reason));
        }
        let state = get(view, Family::State, &key::applied(space), codec::decode_applied)?;
        let state = state.unwrap_or_default();
        let applied = state.log_id.map(entry_id);
        let last = last_entry(view, shard);
        let vote = get(view, Family::Log, &key::raft_vote(shard), codec::decode_vote);
        let vote = vote.ok().flatten().filter(|vote| vote.committed);
        Ok(Self {
            id,
            space,
            applied,
            time_ms: state.time_ms,
            voters: voters(state.membership.membership()),
            is_damaged: last.is_err() || crate::reversion::check(view, shard, id).is_err(),
            last: last.ok().flatten().max(applied),
            leader_term: vote.map(|vote| vote.leader_id.term),
        })
    }

    /// Whether the replica's log or state includes the entry `committed`.
    pub fn includes(&self, view: &dyn View, committed: EntryId) -> bool {
        if self.applied.is_some_and(|applied| applied.index >= committed.index) {
            return true;
        }
        let row_key = key::raft_entry(self.space.shard, committed.index);
        let found = get(view, Family::Log, &row_key, codec::decode_row_log_id);
        found.is_ok_and(|found| found.map(entry_id) == Some(committed))
    }

    /// Returns the entry after the last applied one, whether or not it was committed.
    ///
    /// # Errors
    /// Storage errors, or the entry is corrupt or missing.
    pub fn next_entry(&self, view: &dyn View) -> Result<Option<StoredEntry>, Error> {
        let (shard, index) = (self.space.shard, self.applied.map_or(0, |id| id.index + 1));
        let entry = get(view, Family::Log, &key::raft_entry(shard, index), codec::decode_row)?;
        let Some(entry) = entry else {
            if self.last > self.applied {
                let reason = format!("entry {index} is missing");
                return Err(Error::corrupt(format!("the log of shard {shard}"), reason));
            }
            return Ok(None);
        };
        let id = entry_id(entry.log_id);
        // An entry of an earlier term was superseded by an installed snapshot.
        if Some(id) < self.applied {
            return Ok(None);
        }
        let blank = StoredEntry { id, time_ms: self.time_ms, commands: Vec::new(), voters: None };
        let command = |Command { bytes, payloads }: Command| {
            (bytes, payloads.iter().map(Payload::reference).collect::<Vec<_>>())
        };
        Ok(Some(match entry.payload {
            EntryPayload::Blank => blank,
            EntryPayload::Membership(membership) => {
                StoredEntry { voters: Some(voters(&membership)), ..blank }
            }
            EntryPayload::Normal(proposal) => StoredEntry {
                time_ms: self.time_ms.max(proposal.time_ms),
                commands: proposal.commands.into_iter().map(command).collect(),
                ..blank
            },
        }))
    }

    /// Records in memory that the result of [`next_entry`](Self::next_entry) was applied.
    pub fn advance(&mut self, entry: StoredEntry) {
        (self.applied, self.time_ms) = (Some(entry.id), entry.time_ms);
        if let Some(voters) = entry.voters {
            self.voters = voters;
        }
    }
}

fn entry_id(id: LogId) -> EntryId {
    EntryId { term: id.leader_id.term, index: id.index }
}

fn voters(membership: &Membership) -> Voters {
    let sets = membership.get_joint_config().iter();
    sets.map(|set| set.iter().copied().map(ReplicaId).collect()).collect()
}

fn last_entry(view: &dyn View, shard: ShardId) -> Result<Option<EntryId>, Error> {
    let range = key::raft_entries(shard, 0, u64::MAX);
    let last = view.scan(Family::Log, range, Order::Reverse, ScanLimit::rows(1))?.pop();
    let last = last.map(|(_, row)| codec::decode_row_log_id(row)).transpose();
    let purged = get(view, Family::Log, &key::raft_purged(shard), codec::decode_log_id)?;
    Ok(last.map_err(|error| corrupt(&error))?.or(purged).map(entry_id))
}

fn get<T>(
    view: &dyn View,
    family: Family,
    row_key: &[u8],
    decode: fn(Bytes) -> Result<T, DecodeError>,
) -> Result<Option<T>, Error> {
    view.get(family, row_key)?.map(decode).transpose().map_err(|error| corrupt(&error))
}

fn corrupt(error: &DecodeError) -> Error {
    Error::corrupt("a Raft row", error.to_string())
}

#[cfg(test)]
mod tests {
    use kontiki_storage::memory::{Disk, MemoryEngine};
    use kontiki_storage::{Engine as _, WriteBatch};

    use super::*;
    use crate::codec::AppliedState;
    use crate::types::{Entry, Proposal, log_id};

    const SHARD: ShardId = ShardId(2);

    /// Stores a replica that has applied entry 5 of term 2 at time 100, and has these entries, each
    /// as term, index and time.
    fn stored(entries: &[(u64, u64, i64)]) -> (std::sync::Arc<MemoryEngine>, StoredReplica) {
        let mut rows = WriteBatch::new();
        let applied =
            AppliedState { log_id: Some(log_id(2, 5)), time_ms: 100, ..AppliedState::default() };
        rows.put(Family::State, key::applied(Space::first(SHARD)), codec::encode_applied(&applied));
        for &(term, index, time_ms) in entries {
            let commands = vec![Command { bytes: "command".into(), payloads: Vec::new() }];
            let payload = EntryPayload::Normal(Proposal { time_ms, commands });
            let entry = Entry { log_id: log_id(term, index), payload };
            rows.put(Family::Log, key::raft_entry(SHARD, index), codec::encode_row(&entry));
        }
        let engine = MemoryEngine::open(&Disk::new());
        engine.write(rows).unwrap();
        let replica = StoredReplica::read(engine.as_ref(), SHARD, ReplicaId(1)).unwrap();
        (engine, replica)
    }

    #[test]
    fn unapplied_entries_follow_in_order_with_a_time_that_never_decreases() {
        let (engine, mut replica) = stored(&[(2, 5, 100), (2, 6, 90), (3, 7, 120)]);
        assert!(replica.includes(engine.as_ref(), EntryId { term: 3, index: 7 }));
        assert!(!replica.includes(engine.as_ref(), EntryId { term: 2, index: 7 }));
        let mut read = Vec::new();
        while let Some(entry) = replica.next_entry(engine.as_ref()).unwrap() {
            read.push((entry.id.index, entry.time_ms, entry.commands.len()));
            replica.advance(entry);
        }
        assert_eq!(read, [(6, 100, 1), (7, 120, 1)]);
    }

    #[test]
    fn a_gap_is_an_error_and_superseded_entries_are_ignored() {
        let (engine, replica) = stored(&[(2, 7, 100)]);
        assert!(replica.next_entry(engine.as_ref()).unwrap_err().is_corrupt());
        let (engine, replica) = stored(&[(1, 6, 100)]);
        assert!(replica.next_entry(engine.as_ref()).unwrap().is_none());
    }
}
