//! Mutants: deliberate bugs in the Raft layer and the broker that the checks must detect.

use kontiki_raft::mutant::{self as of_raft, Mutant as OfRaft};
use kontiki_state::mutant::{self as of_queues, Mutant as OfQueues};

use crate::profile::Profile;

/// A mutant: a deliberate bug that can be enabled for a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// A bug in the Raft layer, such as replicas that diverge or lose data.
    Raft(OfRaft),
    /// A bug in a state machine or the broker, which affects all replicas alike.
    Queues(OfQueues),
}

impl Bug {
    /// Returns all mutants.
    pub fn all() -> impl Iterator<Item = Self> {
        let raft = OfRaft::ALL.into_iter().map(Self::Raft);
        raft.chain(OfQueues::ALL.into_iter().map(Self::Queues))
    }

    /// Returns the mutant's name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Raft(bug) => bug.name(),
            Self::Queues(bug) => bug.name(),
        }
    }

    /// Returns the profile that detects this mutant soonest.
    #[must_use]
    pub fn profile(self) -> Profile {
        let lease_mutants = [OfRaft::VoteAfterRestart, OfRaft::TransferWithinLease];
        match self {
            // Only frequent power losses expose this mutant.
            Self::Raft(OfRaft::AckBeforeSync) => Profile::Disk,
            Self::Raft(OfRaft::TrustOlderDisk) | Self::Queues(OfQueues::FoundsAgain) => {
                Profile::Identity
            }
            Self::Queues(
                OfQueues::LimitDropsTooMany
                | OfQueues::DeleteDropsOutbox
                | OfQueues::CatalogLeaseNeverEnds,
            ) => Profile::Conservation,
            Self::Queues(OfQueues::RestoreReusesIds) => Profile::Restore,
            Self::Raft(
                OfRaft::PurgeDuringSnapshot
                | OfRaft::LeadWhileStalled
                | OfRaft::TicksFillChannel
                | OfRaft::ShortHeartbeatTimeout
                | OfRaft::KeepWrongConnection
                | OfRaft::NoQuorumProbe
                | OfRaft::IgnoreReadErrors,
            ) => Profile::Liveness,
            Self::Raft(bug) if lease_mutants.contains(&bug) => Profile::Leases,
            Self::Queues(bug) if bug.name().starts_with("group-") => Profile::Groups,
            Self::Queues(bug) if bug.name().starts_with("amqp-") => Profile::Amqp,
            Self::Raft(_) | Self::Queues(_) => Profile::Nemesis,
        }
    }

    /// Enables this mutant for the rest of the process's lifetime.
    pub fn arm(self) {
        match self {
            Self::Raft(bug) => of_raft::arm(bug),
            Self::Queues(bug) => of_queues::arm(bug),
        }
    }
}
