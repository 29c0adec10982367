//! Commands and progress for restoring a backup into the shards of a new cluster.
//!
//! A shard receives the backup's rows in numbered parts, applies each part once, and switches to
//! the restored state at the end. Until then it serves no other requests.
//!
//! A [standby](Standby) is a restore that has not finished, and moves on to newer backups.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId, ShardId};
use minicbor::{Decode, Encode};

use crate::codec;
use crate::era::Era;
use crate::partition;
use crate::rejection::Rejection;

const VERSION: u8 = 1;

/// The random id of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct BackupId(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// A restore command for one shard. Every variant is idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum RestoreCommand {
    /// Starts or resumes a restore, and returns its progress.
    #[n(0)]
    Begin {
        /// The backup being restored.
        #[n(0)]
        backup: BackupId,
    },
    /// Delivers the next rows of the backup to the shard.
    #[n(1)]
    Part {
        /// The backup being restored.
        #[n(0)]
        backup: BackupId,
        /// Sequence number of this batch of backup rows, starting at 0.
        #[n(1)]
        number: u64,
        /// The rows, in key order.
        #[n(2)]
        rows: Vec<RestoredRow>,
    },
    /// Completes the restore once all of the backup's rows have arrived: the shard switches to the
    /// restored state.
    #[n(2)]
    Finish {
        /// The backup being restored.
        #[n(0)]
        backup: BackupId,
        /// The total number of parts (batches of backup rows) that were sent to the shard.
        #[n(1)]
        parts: u64,
        /// The data that keeps ids issued after this restore distinct from earlier ones. `None`
        /// below feature level 8.
        #[n(2)]
        era: Option<NewEra>,
    },
    /// Requests the next offset of each queue on a data shard ([`QueueEnds`]).
    #[n(3)]
    QueueEnds {
        /// The backup being restored.
        #[n(0)]
        backup: BackupId,
    },
    /// Makes the shard a standby, or moves it on to a newer backup. The catalog decides, and the
    /// data shards follow.
    #[n(4)]
    Follow {
        /// The backup to apply next.
        #[n(0)]
        backup: BackupId,
        /// The backup's properties; `complete_ms` is ignored.
        #[n(1)]
        standby: Standby,
    },
    /// Like `Part`, for a standby: makes a key range of a data shard equal to the rows. If it has
    /// many rows, only some are deleted, and this must be repeated until the part is counted. The
    /// catalog ignores the range, because it gets all its rows from each backup.
    #[n(5)]
    Replace {
        /// The backup being applied.
        #[n(0)]
        backup: BackupId,
        /// Sequence number of this part of the backup's changes, starting at 0.
        #[n(1)]
        number: u64,
        /// The range begins after this key; if it is empty, at the first row.
        #[cbor(n(2), with = "minicbor::bytes")]
        after: Vec<u8>,
        /// The range's last key; if it is empty, the range extends to the last row.
        #[cbor(n(3), with = "minicbor::bytes")]
        last: Vec<u8>,
        /// The rows, in key order.
        #[n(4)]
        rows: Vec<RestoredRow>,
    },
    /// Tells the catalog of a standby that every shard has all parts of the backup.
    #[n(6)]
    Complete {
        /// The backup that was applied.
        #[n(0)]
        backup: BackupId,
    },
    /// Before a restore, deletes a partition unless it was ever written to.
    #[n(7)]
    DiscardUnused {
        /// The backup to restore.
        #[n(0)]
        backup: BackupId,
        /// The partition of the default event store, which a read can have created.
        #[cbor(n(1), with = "crate::codec::id")]
        partition: PartitionId,
    },
}

/// The state of a cluster that follows the backups of another, its primary.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Standby {
    /// The primary's cluster id.
    #[n(0)]
    pub primary: String,
    /// The point in time of the current backup, in milliseconds since 1970. It only increases.
    #[n(1)]
    pub time_ms: i64,
    /// The number of data shards in the current backup.
    #[n(2)]
    pub shard_count: u32,
    /// The backup whose unchanged ranges are kept; `None` if all ranges are replaced. It is stored
    /// so that all links number the parts alike.
    #[n(3)]
    pub base: Option<BackupId>,
    /// The age of the data above which the standby counts as behind, in milliseconds.
    #[n(4)]
    pub behind_ms_max: u64,
    /// The point in time of the last backup that was applied completely. Only the catalog has it.
    #[n(5)]
    pub complete_ms: Option<i64>,
}

impl Standby {
    /// Whether all shards have the current backup, so that the standby can be promoted.
    pub fn is_complete(&self) -> bool {
        self.complete_ms == Some(self.time_ms)
    }
}

/// The next offset of each queue. Queues that never had a message are omitted.
pub type QueueEnds = BTreeMap<PartitionId, Offset>;

/// The data with which a restore starts a new [`Era`]: a period whose ids are distinct from those
/// issued before the restore.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct NewEra {
    /// The id of the era (the period until the next restore). In a command to the catalog it is a
    /// proposal; data shards get the catalog's final choice.
    #[n(0)]
    pub era: Era,
    /// The next offset of every queue in the restored cluster. Only the catalog uses this field.
    #[cbor(n(1), with = "crate::codec::id")]
    pub ends: QueueEnds,
    /// The end of the [grace period](crate::grace); `None` below its feature level.
    #[n(2)]
    pub grace_until_ms: Option<i64>,
    /// Whether the backup's leases use up no attempt.
    #[cbor(n(3), with = "crate::codec::unset", has_nil)]
    pub interrupts_leases: bool,
    /// Whether the data is current, because a planned switch has just fenced its cluster.
    #[cbor(n(4), with = "crate::codec::unset", has_nil)]
    pub is_planned: bool,
    /// The `UpdateSettings` commands that a data shard below level 3 may have missed. It applies
    /// them and raises itself in the same step, so that it spares messages from their limits too.
    #[cbor(n(5), with = "crate::codec::unset", has_nil)]
    pub queue_updates: Vec<partition::Command>,
}

impl RestoreCommand {
    /// Returns the new era (the period between two restores) that this command starts, if any.
    pub fn new_era(&self) -> Option<&NewEra> {
        match self {
            Self::Finish { era, .. } => era.as_ref(),
            Self::Begin { .. }
            | Self::Part { .. }
            | Self::QueueEnds { .. }
            | Self::Follow { .. }
            | Self::Replace { .. }
            | Self::DiscardUnused { .. }
            | Self::Complete { .. } => None,
        }
    }

    /// Returns the backup that the command belongs to.
    pub fn backup(&self) -> BackupId {
        match self {
            Self::Begin { backup }
            | Self::Part { backup, .. }
            | Self::Finish { backup, .. }
            | Self::QueueEnds { backup }
            | Self::Follow { backup, .. }
            | Self::Replace { backup, .. }
            | Self::DiscardUnused { backup, .. }
            | Self::Complete { backup } => *backup,
        }
    }
}

/// A row of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RestoredRow {
    /// The row's key, without its shard prefix.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub key: Vec<u8>,
    /// The value.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub value: Vec<u8>,
    /// Whether the row has a payload attached. The nth such row uses the command's nth payload.
    #[n(2)]
    pub payload: bool,
}

/// The progress that a shard reports for a restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct RestoreStatus {
    /// Number of parts (batches of backup rows) that the shard has applied.
    #[n(0)]
    pub parts: u64,
    /// Whether the shard has switched to the restored state.
    #[n(1)]
    pub finished: bool,
}

/// The stored state of a restore.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Progress {
    /// The backup being restored.
    #[n(0)]
    pub backup: BackupId,
    /// How far the restore of this shard has progressed.
    #[n(1)]
    pub done: RestoreStatus,
    /// The id that keeps ids issued after this restore distinct from earlier ones. Set only on data
    /// shards, once the restore has finished.
    #[n(2)]
    pub era: Option<Era>,
    /// Set if the cluster is, or was, a standby.
    #[n(3)]
    pub standby: Option<Standby>,
}

/// The action that a restore command requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Do nothing: the command was already applied.
    AlreadyApplied,
    /// Start the restore, after checking that the shard is empty.
    Begin,
    /// Store the backup rows that the command carries.
    StorePart,
    /// Switch to the restored state.
    Finish,
    /// Begin applying the next backup to a standby.
    Advance,
    /// Record that a standby's backup is applied.
    Complete,
}

impl Progress {
    /// Returns the action that a command requires, and the progress after that action.
    ///
    /// # Errors
    /// Fails if the command belongs to another backup or is out of order.
    pub fn step(
        current: Option<&Self>,
        command: &RestoreCommand,
    ) -> Result<(Step, Self), Rejection> {
        let backup = command.backup();
        let refuse = |text: String| Err(Rejection::NotRestorable(text));
        if let RestoreCommand::Follow { standby, .. } = command {
            return Self::follow(current, backup, standby);
        }
        let Some(current) = current.cloned() else {
            if matches!(command, RestoreCommand::Begin { .. }) {
                return Ok((Step::Begin, Self::new(backup, None)));
            }
            return refuse("no restore is in progress: start one first".to_owned());
        };
        if current.backup != backup && current.standby.is_some() {
            return refuse(format!("this standby is at backup {}, not {backup}", current.backup));
        } else if current.backup != backup {
            return refuse(format!(
                "backup {} is already restored or being restored into this cluster: to restore a \
                 different backup, bootstrap a new cluster",
                current.backup
            ));
        }
        let RestoreStatus { parts, finished } = current.done;
        let at =
            |parts, finished| Self { done: RestoreStatus { parts, finished }, ..current.clone() };
        match (command, &current.standby) {
            _ if finished => Ok((Step::AlreadyApplied, current)),
            (RestoreCommand::Part { .. }, Some(_))
            | (RestoreCommand::Replace { .. } | RestoreCommand::Complete { .. }, None) => {
                refuse("a standby and a restore cannot share a cluster".to_owned())
            }
            (RestoreCommand::Complete { .. }, Some(standby)) => {
                let standby = Standby { complete_ms: Some(standby.time_ms), ..standby.clone() };
                Ok((Step::Complete, Self { standby: Some(standby), ..current }))
            }
            (RestoreCommand::Part { number, .. } | RestoreCommand::Replace { number, .. }, _) => {
                match number.cmp(&parts) {
                    Ordering::Less => Ok((Step::AlreadyApplied, current)),
                    Ordering::Equal => Ok((Step::StorePart, at(parts + 1, false))),
                    Ordering::Greater => {
                        Err(Rejection::invalid("part", number, &parts.to_string()))
                    }
                }
            }
            (RestoreCommand::Finish { parts: all, .. }, _) if *all == parts => {
                Ok((Step::Finish, at(parts, true)))
            }
            (RestoreCommand::Finish { parts: all, .. }, _) => {
                Err(Rejection::invalid("part", all, &parts.to_string()))
            }
            (
                RestoreCommand::Begin { .. }
                | RestoreCommand::QueueEnds { .. }
                | RestoreCommand::DiscardUnused { .. }
                | RestoreCommand::Follow { .. },
                _,
            ) => Ok((Step::AlreadyApplied, current)),
        }
    }

    fn new(backup: BackupId, standby: Option<Standby>) -> Self {
        Self { backup, done: RestoreStatus::default(), era: None, standby }
    }

    fn follow(
        current: Option<&Self>,
        backup: BackupId,
        next: &Standby,
    ) -> Result<(Step, Self), Rejection> {
        let at = |complete_ms| Self::new(backup, Some(Standby { complete_ms, ..next.clone() }));
        let Some(current) = current else { return Ok((Step::Begin, at(None))) };
        let problem = match &current.standby {
            None => "this cluster is restored from a backup: a standby needs a new one".to_owned(),
            Some(_) if current.backup == backup => {
                return Ok((Step::AlreadyApplied, current.clone()));
            }
            Some(_) if current.done.finished => {
                "this cluster was promoted, and follows no more backups".to_owned()
            }
            Some(Standby { primary, .. }) if *primary != next.primary => format!(
                "this standby follows cluster {primary}, not {}: use a new cluster",
                next.primary
            ),
            Some(standby) if standby.time_ms >= next.time_ms => {
                format!("this standby is at backup {}, which is newer", current.backup)
            }
            Some(standby) => return Ok((Step::Advance, at(standby.complete_ms))),
        };
        Err(Rejection::NotRestorable(problem))
    }

    /// Encodes the progress as a row value.
    pub fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    /// Decodes the restore row of a shard.
    pub fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "restore", error.to_string()))
    }
}

/// Returns the rejection for a backup row that this release cannot read.
pub fn invalid_row(problem: &str) -> Rejection {
    let expected = "a valid row written by this release or an earlier one";
    Rejection::invalid("a backup row", problem, expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKUP: BackupId = BackupId([7; 16]);

    #[test]
    fn each_part_is_applied_once_and_in_order() {
        let begin = RestoreCommand::Begin { backup: BACKUP };
        let part = |number| RestoreCommand::Part { backup: BACKUP, number, rows: Vec::new() };
        let finish = |parts| RestoreCommand::Finish { backup: BACKUP, parts, era: None };
        let step =
            |current: &Progress, command: &RestoreCommand| Progress::step(Some(current), command);
        assert!(Progress::step(None, &part(0)).is_err());
        let (first, begun) = Progress::step(None, &begin).unwrap();
        assert_eq!((first, begun.done), (Step::Begin, RestoreStatus::default()));
        assert!(step(&begun, &part(1)).is_err() && step(&begun, &finish(1)).is_err());
        let (action, one) = step(&begun, &part(0)).unwrap();
        assert_eq!((action, one.done.parts), (Step::StorePart, 1));
        assert_eq!(step(&one, &part(0)), Ok((Step::AlreadyApplied, one.clone())));
        assert_eq!(step(&one, &begin), Ok((Step::AlreadyApplied, one.clone())));
        let (last, done) = step(&one, &finish(1)).unwrap();
        assert_eq!((last, done.done), (Step::Finish, RestoreStatus { parts: 1, finished: true }));
        for retry in [begin, part(0), part(5), finish(1)] {
            assert_eq!(step(&done, &retry), Ok((Step::AlreadyApplied, done.clone())));
        }
        let other = RestoreCommand::Begin { backup: BackupId([8; 16]) };
        assert!(matches!(step(&done, &other), Err(Rejection::NotRestorable(_))));
        assert_eq!(Progress::decode(ShardId(1), &done.encode()).unwrap(), done);
    }

    #[test]
    fn without_an_era_the_bytes_are_those_of_earlier_releases() {
        let id = [&[0x50][..], &[7; 16]].concat();
        let finish = RestoreCommand::Finish { backup: BACKUP, parts: 5, era: None };
        let bytes = [&[1, 0x82, 2, 0x82, 0x81][..], &id, &[5]].concat();
        assert_eq!(codec::encode(1, &finish), bytes);
        assert_eq!(codec::decode(1, &bytes), Ok(finish));
        let progress =
            Progress { backup: BACKUP, done: RestoreStatus::default(), era: None, standby: None };
        assert_eq!(progress.encode(), [&[1, 0x82, 0x81][..], &id, &[0x82, 0, 0xf4]].concat());
    }
}
