//! Mutants: deliberate bugs in the Raft layer and the broker that the checks must detect.

use kontiki_raft::mutant::{self as raft_mutant, Mutant as RaftMutant};
use kontiki_state::mutant::{self as state_mutant, Mutant as StateMutant};
use strum::VariantArray as _;

use crate::profile::Profile;

/// A mutant: a deliberate bug that can be enabled for a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// A bug in the Raft layer, such as replicas that diverge or lose data.
    Raft(RaftMutant),
    /// A bug in a state machine or the broker. All replicas make the same mistake, so they still
    /// agree.
    Queues(StateMutant),
}

impl Bug {
    /// Returns all mutants.
    pub fn all() -> impl Iterator<Item = Self> {
        let raft = RaftMutant::VARIANTS.iter().copied().map(Self::Raft);
        raft.chain(StateMutant::VARIANTS.iter().copied().map(Self::Queues))
    }

    /// Returns the bug's name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Raft(bug) => bug.into(),
            Self::Queues(bug) => bug.into(),
        }
    }

    /// Returns the simulation profile that detects this deliberate bug soonest.
    #[must_use]
    pub fn profile(self) -> Profile {
        let lease_mutants = [RaftMutant::VoteAfterRestart, RaftMutant::TransferWithinLease];
        match self {
            // Only frequent power losses expose this bug.
            Self::Raft(RaftMutant::AckBeforeSync) => Profile::Disk,
            Self::Raft(RaftMutant::TrustOlderDisk)
            | Self::Queues(StateMutant::EmptyDiskFoundsAgain) => Profile::Identity,
            Self::Queues(
                StateMutant::QueueLimitDropsTooMany
                | StateMutant::QueueDeleteDropsOutbox
                | StateMutant::CatalogLeaseNeverEnds,
            ) => Profile::Conservation,
            Self::Queues(StateMutant::HealthIgnoresReplicas) => Profile::Membership,
            Self::Queues(StateMutant::RestoreReusesIds) => Profile::Restore,
            Self::Queues(StateMutant::MirrorClosesGaps) => Profile::Moves,
            Self::Queues(StateMutant::GrowthRehashesGroups) => Profile::Growth,
            Self::Queues(
                StateMutant::CompactionDropsLatest | StateMutant::CompactionTombstoneGoesFirst,
            ) => Profile::Compaction,
            Self::Queues(
                StateMutant::TransactionCommitDropsWrite
                | StateMutant::TransactionAbortPerformsWrites
                | StateMutant::TransactionPinnedLeaseExpires
                | StateMutant::TransactionKeyIgnored,
            ) => Profile::Transactions,
            Self::Queues(
                StateMutant::TransactionAbortedRangeMissing
                | StateMutant::TransactionStableOffsetIgnoresOpen
                | StateMutant::TransactionPendingOffsetsIgnored
                | StateMutant::TransactionTimeoutNeverAborts,
            ) => Profile::KafkaTransactions,
            Self::Raft(
                RaftMutant::PurgeDuringSnapshot
                | RaftMutant::LeadWhileStalled
                | RaftMutant::TicksFillChannel
                | RaftMutant::ShortHeartbeatTimeout
                | RaftMutant::KeepWrongConnection
                | RaftMutant::LearnerInQuorum
                | RaftMutant::NoQuorumProbe
                | RaftMutant::IgnoreReadErrors,
            ) => Profile::Liveness,
            Self::Raft(bug) if lease_mutants.contains(&bug) => Profile::Leases,
            Self::Queues(_) if self.name().starts_with("group-") => Profile::Groups,
            Self::Queues(_) if self.name().starts_with("move-") => Profile::Moves,
            Self::Queues(_) if self.name().starts_with("amqp-") => Profile::Amqp,
            Self::Queues(_) if self.name().starts_with("events-") => Profile::Events,
            Self::Queues(_) if self.name().starts_with("schemas-") => Profile::Schemas,
            Self::Queues(
                StateMutant::QueueConsumersForgotten | StateMutant::QueueDetachKeepsLeases,
            ) => Profile::Consumers,
            Self::Raft(_) | Self::Queues(_) => Profile::Nemesis,
        }
    }

    /// Enables this deliberate bug for the rest of the process's lifetime.
    pub fn arm(self) {
        match self {
            Self::Raft(bug) => raft_mutant::arm(bug),
            Self::Queues(bug) => state_mutant::arm(bug),
        }
    }
}
