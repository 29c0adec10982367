//! Commands and progress for restoring a backup into the shards of a new cluster.
//!
//! A shard receives the backup's rows in numbered parts, applies each part once, and switches to
//! the restored state at the end. Until then it serves no other requests.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId, ShardId};
use minicbor::{Decode, Encode};

use crate::codec;
use crate::era::Era;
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
pub enum Restore {
    /// Starts or resumes a restore, and returns its progress.
    #[n(0)]
    Begin {
        /// The backup being restored.
        #[n(0)]
        backup: BackupId,
    },
    /// Delivers the next rows.
    #[n(1)]
    Part {
        /// The backup being restored.
        #[n(0)]
        backup: BackupId,
        /// The part number, from 0.
        #[n(1)]
        number: u64,
        /// The rows, in key order.
        #[n(2)]
        rows: Vec<RestoredRow>,
    },
    /// Completes the restore after all parts: the shard switches to the restored state.
    #[n(2)]
    Finish {
        /// The backup being restored.
        #[n(0)]
        backup: BackupId,
        /// The total number of parts.
        #[n(1)]
        parts: u64,
        /// Set from [`RESTORE_ERAS`](crate::level::FeatureLevel::RESTORE_ERAS) on.
        #[n(2)]
        era: Option<NewEra>,
    },
    /// Requests a data shard's [`QueueEnds`]; from
    /// [`RESTORE_ERAS`](crate::level::FeatureLevel::RESTORE_ERAS) on.
    #[n(3)]
    QueueEnds {
        /// The backup being restored.
        #[n(0)]
        backup: BackupId,
    },
}

/// The next offset of each queue. Queues that never had a message are omitted.
pub type QueueEnds = BTreeMap<PartitionId, Offset>;

/// The [`Era`] (period until the next restore) that a restore starts.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NewEra {
    /// For the catalog, the proposed era. For a data shard, the era that the catalog has chosen.
    #[n(0)]
    pub era: Era,
    /// The next offsets of the queues on all shards. Only the catalog uses them.
    #[cbor(n(1), with = "crate::codec::id")]
    pub ends: QueueEnds,
}

impl Restore {
    /// Returns the era that this command starts, if any.
    pub fn new_era(&self) -> Option<&NewEra> {
        match self {
            Self::Finish { era, .. } => era.as_ref(),
            Self::Begin { .. } | Self::Part { .. } | Self::QueueEnds { .. } => None,
        }
    }

    fn backup(&self) -> BackupId {
        match self {
            Self::Begin { backup }
            | Self::Part { backup, .. }
            | Self::Finish { backup, .. }
            | Self::QueueEnds { backup } => *backup,
        }
    }
}

/// A row of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RestoredRow {
    /// The key, without its space prefix (shard and generation).
    #[cbor(n(0), with = "minicbor::bytes")]
    pub key: Vec<u8>,
    /// The value.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub value: Vec<u8>,
    /// Whether the row refers to a payload, which is then the command's next payload.
    #[n(2)]
    pub payload: bool,
}

/// The progress that a shard reports for a restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Restored {
    /// Number of parts applied.
    #[n(0)]
    pub parts: u64,
    /// Whether the shard has switched to the restored state.
    #[n(1)]
    pub finished: bool,
}

/// The stored state of a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Progress {
    /// The backup being restored.
    #[n(0)]
    pub backup: BackupId,
    /// The progress so far.
    #[n(1)]
    pub done: Restored,
    /// The era that the restore started. Set only on data shards, once the restore has finished.
    #[n(2)]
    pub era: Option<Era>,
}

/// The action that a restore command requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// None: the command was already applied.
    Known,
    /// Check that the shard is empty.
    Begin,
    /// Store the rows.
    Take,
    /// Switch to the restored state.
    Finish,
}

impl Progress {
    /// Returns the action that a command requires, and the progress after that action.
    ///
    /// # Errors
    /// The command belongs to another backup or is out of order.
    pub fn step(known: Option<Self>, asked: &Restore) -> Result<(Step, Self), Rejection> {
        let backup = asked.backup();
        let Some(known) = known else {
            return match asked {
                Restore::Begin { .. } => {
                    Ok((Step::Begin, Self { backup, done: Restored::default(), era: None }))
                }
                Restore::Part { .. } | Restore::Finish { .. } | Restore::QueueEnds { .. } => {
                    Err(Rejection::NotRestorable(
                        "no restore is in progress: start one first".to_owned(),
                    ))
                }
            };
        };
        if known.backup != backup {
            return Err(Rejection::NotRestorable(format!(
                "backup {} is already restored or being restored into this cluster: to restore a \
                 different backup, bootstrap a new cluster",
                known.backup
            )));
        }
        let Restored { parts, finished } = known.done;
        let at = |parts, finished| Self { done: Restored { parts, finished }, ..known };
        match asked {
            _ if finished => Ok((Step::Known, known)),
            Restore::Begin { .. } | Restore::QueueEnds { .. } => Ok((Step::Known, known)),
            Restore::Part { number, .. } if *number < parts => Ok((Step::Known, known)),
            Restore::Part { number, .. } if *number == parts => {
                Ok((Step::Take, at(parts + 1, false)))
            }
            Restore::Finish { parts: all, .. } if *all == parts => {
                Ok((Step::Finish, at(parts, true)))
            }
            Restore::Part { number, .. } | Restore::Finish { parts: number, .. } => {
                Err(Rejection::invalid("part", number, &parts.to_string()))
            }
        }
    }

    /// Encodes the progress as a row value.
    pub fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    /// Decodes the restore row of a shard.
    ///
    /// # Errors
    /// The row is corrupt.
    pub fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|fault| Error::corrupt_row(shard, "restore", fault.to_string()))
    }
}

/// Returns the rejection for a backup row that this release cannot read.
pub fn unreadable(what: &str) -> Rejection {
    let expected = "a valid row written by this release or an earlier one";
    Rejection::invalid("a backup row", what, expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKUP: BackupId = BackupId([7; 16]);

    #[test]
    fn each_part_is_taken_once_and_in_order() {
        let begin = Restore::Begin { backup: BACKUP };
        let part = |number| Restore::Part { backup: BACKUP, number, rows: Vec::new() };
        let finish = |parts| Restore::Finish { backup: BACKUP, parts, era: None };
        let step = |known: Progress, asked: &Restore| Progress::step(Some(known), asked);
        assert!(Progress::step(None, &part(0)).is_err());
        let (first, begun) = Progress::step(None, &begin).unwrap();
        assert_eq!((first, begun.done), (Step::Begin, Restored::default()));
        assert!(step(begun, &part(1)).is_err() && step(begun, &finish(1)).is_err());
        let (take, one) = step(begun, &part(0)).unwrap();
        assert_eq!((take, one.done.parts), (Step::Take, 1));
        assert_eq!(step(one, &part(0)), Ok((Step::Known, one)));
        assert_eq!(step(one, &begin), Ok((Step::Known, one)));
        let (last, done) = step(one, &finish(1)).unwrap();
        assert_eq!((last, done.done), (Step::Finish, Restored { parts: 1, finished: true }));
        for again in [begin, part(0), part(5), finish(1)] {
            assert_eq!(step(done, &again), Ok((Step::Known, done)));
        }
        let other = Restore::Begin { backup: BackupId([8; 16]) };
        assert!(matches!(step(done, &other), Err(Rejection::NotRestorable(_))));
        assert_eq!(Progress::decode(ShardId(1), &done.encode()).unwrap(), done);
    }

    #[test]
    fn without_an_era_the_bytes_are_those_of_earlier_releases() {
        let id = [&[0x50][..], &[7; 16]].concat();
        let finish = Restore::Finish { backup: BACKUP, parts: 5, era: None };
        let bytes = [&[1, 0x82, 2, 0x82, 0x81][..], &id, &[5]].concat();
        assert_eq!(codec::encode(1, &finish), bytes);
        assert_eq!(codec::decode(1, &bytes), Ok(finish));
        let progress = Progress { backup: BACKUP, done: Restored::default(), era: None };
        assert_eq!(progress.encode(), [&[1, 0x82, 0x81][..], &id, &[0x82, 0, 0xf4]].concat());
    }
}
