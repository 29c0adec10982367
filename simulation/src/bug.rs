//! Mutants: deliberate bugs in storage, the Raft layer and the broker that the checks must detect.

use kontiki_raft::mutant::{self as raft_mutant, Mutant as RaftMutant};
use kontiki_state::mutant::{self as state_mutant, Mutant as StateMutant};
use kontiki_storage::mutant::{self as storage_mutant, Mutant as StorageMutant};
use strum::VariantArray as _;

/// A mutant: a deliberate bug that can be enabled for a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// A bug in the Raft layer, such as replicas that diverge or lose data.
    Raft(RaftMutant),
    /// A bug in a state machine or the broker. All replicas make the same mistake, so they still
    /// agree.
    Queues(StateMutant),
    /// A bug in the segment files.
    Storage(StorageMutant),
}

impl Bug {
    /// Returns all mutants.
    pub fn all() -> impl Iterator<Item = Self> {
        let raft = RaftMutant::VARIANTS.iter().copied().map(Self::Raft);
        raft.chain(StateMutant::VARIANTS.iter().copied().map(Self::Queues))
            .chain(StorageMutant::VARIANTS.iter().copied().map(Self::Storage))
    }

    /// Returns the bug's name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Raft(bug) => bug.into(),
            Self::Queues(bug) => bug.into(),
            Self::Storage(bug) => bug.into(),
        }
    }

    /// Enables this deliberate bug for the rest of the process's lifetime.
    pub fn arm(self) {
        match self {
            Self::Raft(bug) => raft_mutant::arm(bug),
            Self::Queues(bug) => state_mutant::arm(bug),
            Self::Storage(bug) => storage_mutant::arm(bug),
        }
    }
}
