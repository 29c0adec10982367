//! The interface of a shard's state machine. Commands and replies are opaque bytes.

use bytes::Bytes;
use kontiki_storage::id::{LogIndex, ShardId};
use kontiki_storage::key::Space;
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::{Error, View, WriteBatch};

use crate::salvage::GapHandler;

/// The log index, term, and time of a command. Identical on every replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The index of the entry that carries the command; several commands can share an entry.
    pub index: LogIndex,
    /// The term of the leader that proposed the command.
    pub term: u64,
    /// The shard's time in milliseconds since the Unix epoch; never less than that of an earlier
    /// command.
    pub time_ms: i64,
}

/// A deterministic state machine whose rows live in the engine.
///
/// One task calls these methods, one at a time.
pub trait Machine: Send + Sync + 'static {
    /// Discards the in-memory state and reloads it from the shard's rows in the key range `space`.
    ///
    /// # Errors
    /// Storage errors; they stop the replica.
    fn reload(&mut self, view: &dyn View, space: Space) -> Result<(), Error>;

    /// Applies one command: adds its rows to `batch` and returns the reply. `view` does not include
    /// the contents of `batch`.
    ///
    /// After a panic in this method, `batch` is discarded, the machine is reloaded, and the replica
    /// [halts](crate::Shard::halted_at). A machine that shares its state with other tasks must
    /// restore that state before it lets a panic through.
    ///
    /// # Errors
    /// Storage errors only; they stop the replica. A rejected command returns a normal reply.
    fn apply(
        &mut self,
        view: &dyn View,
        stamp: Stamp,
        command: &Bytes,
        payloads: &[PayloadRef],
        batch: &mut WriteBatch,
    ) -> Result<Bytes, Error>;

    /// Called before `batch` is written, to add rows that many of its commands have changed.
    fn flush(&mut self, _batch: &mut WriteBatch) {}

    /// Called once all applied commands are written to the engine, so readers can be notified.
    fn written(&mut self);
}

/// Creates the state machines of a node's shards.
pub trait MachineFactory: Send + Sync {
    /// Creates a shard's state machine, which is empty until it is reloaded.
    fn create(&self, shard: ShardId) -> Box<dyn Machine>;

    /// Returns the rules for rows that a salvage has lost. Without them, only a leader can complete
    /// a salvaged replica.
    fn gap_handler(&self) -> Option<&dyn GapHandler> {
        None
    }
}
