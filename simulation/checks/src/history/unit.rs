//! Operations of the clients that use units of work. A queue is named as its partition 0.

use serde::{Deserialize, Serialize};

use super::{PartitionName, RecordName};

/// An operation with units of work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnitCall {
    /// Commits a unit. A repeat with the same key is another unit, with other records.
    Commit(UnitSpec),
    /// Prepares a unit. Its key is unique within the run.
    Prepare(UnitSpec),
    /// Commits or aborts a prepared unit. The response is [`Done`](super::OpResponse::Done).
    Decide {
        /// The transaction id.
        id: String,
        /// The unit's idempotency key.
        key: String,
        /// Whether the decision is to commit.
        commit: bool,
    },
    /// A pipeline's worker commits the outputs for these inputs.
    Process(Vec<UnitRecord>),
    /// Reads all records of a partition or queue from which nothing is ever removed.
    Read {
        /// The partition or queue.
        at: PartitionName,
        /// Whether this is the final read, which follows [`UnitCall::Drain`].
        is_final: bool,
    },
    /// Decides all prepared units and runs the pipelines after the faults have ended, until no work
    /// is left or the time limit is reached.
    Drain,
}

impl UnitCall {
    /// Returns the kind of operation, for reports.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Commit(_) => "unit-commit",
            Self::Prepare(_) => "unit-prepare",
            Self::Decide { .. } => "unit-decide",
            Self::Process(_) => "unit-process",
            Self::Read { .. } => "unit-read",
            Self::Drain => "unit-drain",
        }
    }
}

/// The contents of a unit of work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitSpec {
    /// The unit's unique id within the run. It is stored as the result of the key.
    pub name: RecordName,
    /// The idempotency key.
    pub key: Option<String>,
    /// Whether the unit has a condition that never holds, so that it must not commit.
    pub is_unsatisfiable: bool,
    /// The job that the unit processes and acknowledges. The job's outputs are not in `writes`.
    pub job: Option<UnitRecord>,
    /// The records, each unique within the run. At least one is not for the queue of jobs.
    pub writes: Vec<(PartitionName, UnitRecord)>,
}

/// A record or message that a unit of work writes. Pipelines copy it unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UnitRecord {
    /// The record's unique id within the run; `None` if the workload did not write the value.
    pub name: Option<RecordName>,
    /// CRC-32C of the value.
    pub checksum: u32,
}

impl std::fmt::Display for UnitRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.name {
            Some(RecordName { client, number }) => write!(f, "record {number} of c{client}"),
            None => f.write_str("a record without a name"),
        }
    }
}

/// The response to a [`UnitCall`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnitResponse {
    /// The unit is committed, with this transaction id.
    Committed(String),
    /// The unit is prepared, with this transaction id.
    Prepared(String),
    /// The key was already committed, by the unit with this name. That can be the same unit,
    /// because the client library retries. `None` if the stored result is not a name.
    Duplicate(Option<RecordName>),
    /// Response to [`UnitCall::Read`]: the records in offset order.
    Records(Vec<UnitRecord>),
    /// Response to [`UnitCall::Drain`]: a description of each piece of work that is left.
    Unfinished(Vec<String>),
}
