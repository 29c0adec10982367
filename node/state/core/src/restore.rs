//! A backup on its way into the shards of a new cluster: what they are asked, and how far they are.
//!
//! A shard takes the rows of a backup in parts, each of them once, and in the end becomes what they
//! say. Until then it serves nobody else.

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

/// Names a backup: random.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct BackupId(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// What a shard is asked. Asking again changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Restore {
    /// A restore begins, or goes on: how far is it?
    #[n(0)]
    Begin {
        /// Of this backup.
        #[n(0)]
        backup: BackupId,
    },
    /// Takes the next rows.
    #[n(1)]
    Part {
        /// Of this backup.
        #[n(0)]
        backup: BackupId,
        /// The number of the part, from 0.
        #[n(1)]
        number: u64,
        /// In the order of their keys.
        #[n(2)]
        rows: Vec<RestoredRow>,
    },
    /// All parts have been taken: from here on, the shard is what they say.
    #[n(2)]
    Finish {
        /// Of this backup.
        #[n(0)]
        backup: BackupId,
        /// How many parts there are.
        #[n(1)]
        parts: u64,
        /// Set from [`RESTORE_ERAS`](crate::level::FeatureLevel::RESTORE_ERAS) on.
        #[n(2)]
        era: Option<NewEra>,
    },
    /// Asks a data shard for its [`QueueEnds`]; from
    /// [`RESTORE_ERAS`](crate::level::FeatureLevel::RESTORE_ERAS) on.
    #[n(3)]
    QueueEnds {
        /// Of this backup.
        #[n(0)]
        backup: BackupId,
    },
}

/// The next offset of each queue. Queues that never had a message are left out.
pub type QueueEnds = BTreeMap<PartitionId, Offset>;

/// The era that a restore starts.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NewEra {
    /// For the catalog, a proposal. For a data shard, the era that the catalog has chosen.
    #[n(0)]
    pub era: Era,
    /// Of all shards; only the catalog needs them.
    #[cbor(n(1), with = "crate::codec::id")]
    pub ends: QueueEnds,
}

impl Restore {
    /// The era that this command starts, if any.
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
    /// Its key, without a space.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub key: Vec<u8>,
    /// Its value.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub value: Vec<u8>,
    /// It refers to a payload: the next one that came with the command.
    #[n(2)]
    pub payload: bool,
}

/// How far a shard is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Restored {
    /// Parts that it has taken.
    #[n(0)]
    pub parts: u64,
    /// It is what they say.
    #[n(1)]
    pub finished: bool,
}

/// The row of a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Progress {
    /// Of this backup.
    #[n(0)]
    pub backup: BackupId,
    /// How far it is.
    #[n(1)]
    pub done: Restored,
    /// The era that it has started, in a data shard that has finished.
    #[n(2)]
    pub era: Option<Era>,
}

/// What is to be done for a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Nothing: it was done before.
    Known,
    /// Make sure that the shard is empty.
    Begin,
    /// Take the rows.
    Take,
    /// Become what they say.
    Finish,
}

impl Progress {
    /// What a command means to a restore that has come so far, and how far it is then.
    ///
    /// # Errors
    /// It belongs to another one, or is not its turn.
    pub fn step(known: Option<Self>, asked: &Restore) -> Result<(Step, Self), Rejection> {
        let backup = asked.backup();
        let Some(known) = known else {
            return match asked {
                Restore::Begin { .. } => {
                    Ok((Step::Begin, Self { backup, done: Restored::default(), era: None }))
                }
                Restore::Part { .. } | Restore::Finish { .. } | Restore::QueueEnds { .. } => {
                    Err(Rejection::NotRestorable("no restore has begun: begin one".to_owned()))
                }
            };
        };
        if known.backup != backup {
            return Err(Rejection::NotRestorable(format!(
                "backup {} has been restored into this cluster, or is being restored: to restore \
                 another one, found a new cluster",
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

    /// The bytes of the row.
    pub fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    /// Reads a row of a shard.
    ///
    /// # Errors
    /// It is corrupt.
    pub fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|fault| Error::corrupt_row(shard, "restore", fault.to_string()))
    }
}

/// A row that this release doesn't read.
pub fn unreadable(what: &str) -> Rejection {
    let expected = "a row as this release writes it, or an earlier one";
    Rejection::invalid("a row of the backup", what, expected)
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
