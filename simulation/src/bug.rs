//! Deliberate bugs, wherever in the code they are.

use kontiki_raft::mutant::{self as of_raft, Mutant as OfRaft};
use kontiki_state::mutant::{self as of_queues, Mutant as OfQueues};

use crate::profile::Profile;

/// One of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// Replicas differ, or forget.
    Raft(OfRaft),
    /// All replicas do the same wrong.
    Queues(OfQueues),
}

impl Bug {
    /// All of them.
    pub fn all() -> impl Iterator<Item = Self> {
        let raft = OfRaft::ALL.into_iter().map(Self::Raft);
        raft.chain(OfQueues::ALL.into_iter().map(Self::Queues))
    }

    /// Its name on a command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Raft(bug) => bug.name(),
            Self::Queues(bug) => bug.name(),
        }
    }

    /// The faults that show it soonest.
    #[must_use]
    pub fn profile(self) -> Profile {
        let of_leases = [OfRaft::VoteAfterRestart, OfRaft::TransferWithinLease];
        match self {
            // Found only where power fails often.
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
            Self::Raft(bug) if of_leases.contains(&bug) => Profile::Leases,
            Self::Queues(bug) if bug.name().starts_with("group-") => Profile::Groups,
            Self::Queues(bug) if bug.name().starts_with("amqp-") => Profile::Amqp,
            Self::Raft(_) | Self::Queues(_) => Profile::Nemesis,
        }
    }

    /// From now on, this process has it.
    pub fn arm(self) {
        match self {
            Self::Raft(bug) => of_raft::arm(bug),
            Self::Queues(bug) => of_queues::arm(bug),
        }
    }
}
