//! The commands and replies in a shard's Raft log: their encoding, and the state machine that
//! applies them.
//!
//! The Raft layer sees only bytes and [`ShardMachine`]. Shard 0 runs the catalog's state machine;
//! all other shards run the one for partitions, queues, groups and transactions.

mod era;
mod fence;
mod machine;
mod moves;
mod order;
mod replace;
mod restore;

use bytes::Bytes;
use minicbor::{Decode, Encode};

pub use self::machine::{Effects, ShardMachine};
pub use self::order::{Envelope, Senders, Skipped};
pub use self::restore::{ShardRestore, is_restoring, progress as restore_progress};
use crate::codec::{self, Undecodable};
use crate::rejection::Rejection;
use crate::restore::{RestoreCommand, RestoreStatus};
use crate::switch::SwitchCommand;
use crate::{catalog, group, partition, queue, transaction};

/// The version byte that precedes an encoded command.
pub const COMMAND_VERSION: u8 = 1;
/// The version byte that precedes an encoded reply.
pub const REPLY_VERSION: u8 = 1;

/// A command for the catalog or a data shard.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Command {
    /// A command for the partitions of a data shard.
    #[n(0)]
    Partition(#[n(0)] partition::Command),
    /// A command for the catalog.
    #[n(1)]
    Catalog(#[n(0)] catalog::Command),
    /// A command for a queue of a data shard.
    #[n(2)]
    Queue(#[n(0)] queue::Command),
    /// A step of a restore from a backup, for any shard.
    #[n(3)]
    Restore(#[n(0)] RestoreCommand),
    /// A command for a consumer group of a data shard.
    #[n(4)]
    Group(#[n(0)] group::Command),
    /// Steps of transactions on a data shard.
    #[n(5)]
    Transaction(#[n(0)] transaction::Command),
    /// A step of a planned switch, for any shard.
    #[n(6)]
    Switch(#[n(0)] SwitchCommand),
}

impl Command {
    /// Encodes the command for a Raft proposal.
    pub fn encode(&self) -> Bytes {
        codec::encode(COMMAND_VERSION, self)
    }

    /// Decodes the output of [`Command::encode`].
    ///
    /// # Errors
    /// [`Undecodable`]: the bytes are corrupt or were written by a newer release.
    pub fn decode(bytes: &[u8]) -> Result<Self, Undecodable> {
        codec::decode(COMMAND_VERSION, bytes)
    }
}

impl From<partition::Command> for Command {
    fn from(command: partition::Command) -> Self {
        Self::Partition(command)
    }
}

impl From<catalog::Command> for Command {
    fn from(command: catalog::Command) -> Self {
        Self::Catalog(command)
    }
}

impl From<queue::Command> for Command {
    fn from(command: queue::Command) -> Self {
        Self::Queue(command)
    }
}

impl From<group::Command> for Command {
    fn from(command: group::Command) -> Self {
        Self::Group(command)
    }
}

impl From<transaction::Command> for Command {
    fn from(command: transaction::Command) -> Self {
        Self::Transaction(command)
    }
}

impl From<RestoreCommand> for Command {
    fn from(command: RestoreCommand) -> Self {
        Self::Restore(command)
    }
}

/// The reply to a [`Command`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Reply {
    /// The reply to a partition command.
    #[n(0)]
    Partition(#[n(0)] partition::Reply),
    /// The reply to a catalog command.
    #[n(1)]
    Catalog(#[n(0)] catalog::Reply),
    /// The reply to a queue command.
    #[n(2)]
    Queue(#[n(0)] queue::Reply),
    /// The progress of a restore from a backup.
    #[n(3)]
    Restored(#[n(0)] RestoreStatus),
    /// The reply to a consumer group command.
    #[n(4)]
    Group(#[n(0)] group::Reply),
    /// The reply to a transaction command.
    #[n(5)]
    Transaction(#[n(0)] transaction::Reply),
}

/// The result of applying a command: a reply or a rejection.
pub type Outcome = Result<Reply, Rejection>;

#[derive(Encode)]
enum OutcomeRef<'a> {
    #[n(0)]
    Done(#[n(0)] &'a Reply),
    #[n(1)]
    Rejected(#[n(0)] &'a Rejection),
}

#[derive(Decode)]
enum OutcomeOwned {
    #[n(0)]
    Done(#[n(0)] Reply),
    #[n(1)]
    Rejected(#[n(0)] Rejection),
}

/// Encodes an outcome.
pub fn encode_outcome(outcome: &Outcome) -> Bytes {
    let outcome = match outcome {
        Ok(reply) => OutcomeRef::Done(reply),
        Err(rejection) => OutcomeRef::Rejected(rejection),
    };
    codec::encode(REPLY_VERSION, &outcome)
}

/// Decodes the output of [`encode_outcome`], which the Raft layer returns to the proposer.
///
/// # Errors
/// [`Undecodable`]: the bytes are corrupt or were written by a newer release.
pub fn decode_outcome(bytes: &[u8]) -> Result<Outcome, Undecodable> {
    Ok(match codec::decode(REPLY_VERSION, bytes)? {
        OutcomeOwned::Done(reply) => Ok(reply),
        OutcomeOwned::Rejected(rejection) => Err(rejection),
    })
}

#[cfg(test)]
mod tests;
