//! Deliberate bugs, for the simulation to find: it proves that its checks can fail. Compiled with
//! the feature `mutants` only, which no release build has; each is inactive until [armed](arm).

#[cfg(not(feature = "mutants"))]
pub(crate) use self::absent::{is, wall_clock_ms};
#[cfg(feature = "mutants")]
pub(crate) use self::armed::wall_clock_ms;
#[cfg(feature = "mutants")]
pub use self::armed::{arm, is};

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// Entries and votes are acknowledged before they are synced.
    AckBeforeSync,
    /// A snapshot leaves out what has been seen of producers.
    ForgetProducersInSnapshot,
    /// A leader serves reads however long ago it has heard of a quorum.
    ServeOnExpiredLease,
    /// A follower keeps its own entries where the leader's contradict them.
    SkipTruncation,
    /// After a restart, the last entry that was applied is applied again.
    ApplyTwiceAfterCrash,
    /// That a learner has an entry counts as if a voter that doesn't answer had it.
    LearnerInQuorum,
    /// State machines get the time of their node's clock, not that of the entry.
    WallClockInApply,
    /// A follower that restarts votes at once, whatever it has promised to its leader.
    VoteAfterRestart,
    /// A leader that hands over goes on to serve reads by its lease.
    TransferWithinLease,
    /// A leader takes the clock of its node for the time of the shard, right or wrong.
    TrustOwnClock,
    /// Neither a follower nor its leader notices that it has lost acknowledged entries.
    TrustOlderDisk,
    /// The log is purged behind a snapshot that is in transit.
    PurgeDuringSnapshot,
    /// A leader whose syncs hang keeps its leadership.
    LeadWhileStalled,
    /// Ticks fill openraft's notification channel while a sync hangs.
    TicksFillChannel,
    /// Heartbeats time out after `heartbeat_ms`, whatever the round-trip time.
    ShortHeartbeatTimeout,
    /// A connection that leads to the wrong node is kept.
    KeepWrongConnection,
    /// A leader without a quorum keeps renewing its lease on the followers that it reaches.
    NoQuorumProbe,
    /// A failed read of stored data is not treated as damage. Only the simulation's disk has it.
    #[cfg(feature = "mutants")]
    IgnoreReadErrors,
}

#[cfg(feature = "mutants")]
impl Mutant {
    /// All of them.
    pub const ALL: [Self; 18] = [
        Self::AckBeforeSync,
        Self::ForgetProducersInSnapshot,
        Self::ServeOnExpiredLease,
        Self::SkipTruncation,
        Self::ApplyTwiceAfterCrash,
        Self::LearnerInQuorum,
        Self::WallClockInApply,
        Self::TrustOwnClock,
        Self::VoteAfterRestart,
        Self::TransferWithinLease,
        Self::TrustOlderDisk,
        Self::PurgeDuringSnapshot,
        Self::LeadWhileStalled,
        Self::TicksFillChannel,
        Self::ShortHeartbeatTimeout,
        Self::KeepWrongConnection,
        Self::NoQuorumProbe,
        Self::IgnoreReadErrors,
    ];

    /// Its name on a command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::AckBeforeSync => "ack-before-sync",
            Self::ForgetProducersInSnapshot => "forget-producers-in-snapshot",
            Self::ServeOnExpiredLease => "serve-on-expired-lease",
            Self::SkipTruncation => "skip-truncation",
            Self::ApplyTwiceAfterCrash => "apply-twice-after-crash",
            Self::LearnerInQuorum => "learner-in-quorum",
            Self::WallClockInApply => "wall-clock-in-apply",
            Self::VoteAfterRestart => "vote-after-restart",
            Self::TransferWithinLease => "transfer-within-lease",
            Self::TrustOwnClock => "trust-own-clock",
            Self::TrustOlderDisk => "trust-older-disk",
            Self::PurgeDuringSnapshot => "purge-during-snapshot",
            Self::LeadWhileStalled => "lead-while-stalled",
            Self::TicksFillChannel => "ticks-fill-channel",
            Self::ShortHeartbeatTimeout => "short-heartbeat-timeout",
            Self::KeepWrongConnection => "keep-wrong-connection",
            Self::NoQuorumProbe => "no-quorum-probe",
            Self::IgnoreReadErrors => "ignore-read-errors",
        }
    }
}

#[cfg(feature = "mutants")]
mod armed {
    use std::sync::atomic::{AtomicU8, Ordering};
    use std::time::{SystemTime, UNIX_EPOCH};

    use kontiki_storage::id::ReplicaId;

    use super::Mutant;

    /// One more than the mutant's number; 0: none.
    static ARMED: AtomicU8 = AtomicU8::new(0);

    /// From now on, this process has a bug.
    pub fn arm(mutant: Mutant) {
        ARMED.store(mutant as u8 + 1, Ordering::Relaxed);
    }

    /// Whether this process has the bug.
    #[must_use]
    pub fn is(mutant: Mutant) -> bool {
        ARMED.load(Ordering::Relaxed) == mutant as u8 + 1
    }

    /// The time of day, a little different on each node.
    pub(crate) fn wall_clock_ms(replica: ReplicaId) -> i64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = i64::try_from(since.as_millis()).unwrap_or(i64::MAX);
        now + i64::from(replica.node().0)
    }
}

#[cfg(not(feature = "mutants"))]
mod absent {
    use kontiki_storage::id::ReplicaId;

    use super::Mutant;

    pub(crate) const fn is(_: Mutant) -> bool {
        false
    }

    pub(crate) const fn wall_clock_ms(_: ReplicaId) -> i64 {
        0
    }
}
