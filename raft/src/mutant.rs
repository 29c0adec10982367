//! Deliberate bugs that the simulation must detect, which proves that its checks can fail. Compiled
//! only with the feature `mutants`, which no release build has. Each is inactive until [`arm`]
//! enables it.

#[cfg(not(feature = "mutants"))]
pub(crate) use self::absent::{is, wall_clock_ms};
#[cfg(feature = "mutants")]
pub(crate) use self::armed::wall_clock_ms;
#[cfg(feature = "mutants")]
pub use self::armed::{arm, is};

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "mutants", derive(strum::IntoStaticStr, strum::VariantArray))]
#[cfg_attr(feature = "mutants", strum(serialize_all = "kebab-case"))]
pub enum Mutant {
    /// Log entries and votes are acknowledged before they are synced to disk.
    AckBeforeSync,
    /// Journaled payloads are deleted although their segments are not synced.
    CheckpointWithoutSync,
    /// A snapshot omits the sequence numbers of idempotent producers.
    ForgetProducersInSnapshot,
    /// A leader serves reads after its lease has expired.
    ServeOnExpiredLease,
    /// The time for which a leader's process was paused does not count against its lease.
    ExtendLeaseByPause,
    /// A follower keeps entries that conflict with the leader's instead of truncating them.
    SkipTruncation,
    /// After a restart, the last entry that was applied is applied again.
    ApplyTwiceAfterCrash,
    /// The leader counts a learner's acknowledgment toward the quorum, in place of an unresponsive
    /// voter's.
    LearnerInQuorum,
    /// State machines receive their node's wall clock time instead of the entry's timestamp.
    WallClockInApply,
    /// A restarted follower votes immediately, although its leader's lease may still be valid.
    VoteAfterRestart,
    /// A leader keeps serving lease reads after it has started a leadership transfer.
    TransferWithinLease,
    /// A leader timestamps commands with its own wall clock instead of the time agreed across the
    /// cluster.
    TrustOwnClock,
    /// A follower loses acknowledged entries, for example by starting from an old disk, and this
    /// goes undetected.
    TrustOlderDisk,
    /// Log entries are purged although a follower will need them after the snapshot that it is
    /// receiving.
    PurgeDuringSnapshot,
    /// A leader whose syncs hang keeps its leadership.
    LeadWhileStalled,
    /// Heartbeats time out after `heartbeat_ms`, even if the network round trip takes longer.
    ShortHeartbeatTimeout,
    /// A node keeps using a connection to a peer's address, although a different node answers
    /// there.
    KeepWrongConnection,
    /// A leader without a quorum never pauses its heartbeats, so the followers that it reaches
    /// never vote for another candidate.
    NoQuorumProbe,
    /// Entries share the connection of heartbeats, and followers have no patience.
    HeartbeatsBehindEntries,
    /// A leader keeps sending heartbeats although its data connections deliver nothing.
    LeadWithoutReplication,
    /// A leader proposes a write that it has reported as dropped.
    ProposeDroppedWrite,
    /// A failed read of stored data is not treated as corruption. Implemented only by the simulated
    /// disk.
    #[cfg(feature = "mutants")]
    IgnoreReadErrors,
}

#[cfg(feature = "mutants")]
mod armed {
    use std::sync::atomic::{AtomicU8, Ordering};
    use std::time::{SystemTime, UNIX_EPOCH};

    use kontiki_storage::id::ReplicaId;

    use super::Mutant;

    /// The discriminant of the active deliberate bug plus one; 0 if none is active.
    static ARMED: AtomicU8 = AtomicU8::new(0);

    /// Activates a deliberate bug for the whole process.
    pub fn arm(mutant: Mutant) {
        ARMED.store(mutant as u8 + 1, Ordering::Relaxed);
    }

    /// Whether this deliberate bug is active in this process.
    pub fn is(mutant: Mutant) -> bool {
        ARMED.load(Ordering::Relaxed) == mutant as u8 + 1
    }

    /// Returns the system time with a small offset that differs for each node.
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
