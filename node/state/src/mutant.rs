//! Mutants: deliberate bugs in queues, exchanges, subscriptions, groups, log compaction,
//! transactions and event stores, which prove that the simulation's checks can fail. They are
//! compiled only with the feature `mutants`, which no release build has, and each is inactive until
//! enabled. All replicas have the same bug, so only client-visible behavior can reveal it.

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// Scheduled messages are delivered immediately.
    DeliverEarly,
    /// An acknowledged message is occasionally redelivered.
    AcknowledgedComesBack,
    /// A message is delivered to another consumer before its lease expires.
    LeaseEndsEarly,
    /// Deduplication ids are ignored.
    ForgetDeduplication,
    /// A write that a node repeats after a lost response is stored again.
    RepeatStoredAgain,
    /// A FIFO group delivers its next message while an earlier one is leased.
    GroupsOutOfOrder,
    /// A message that has exhausted its attempts is dropped instead of dead-lettered.
    DropExhausted,
    /// A queue accepts messages beyond its length limit.
    IgnoreLength,
    /// A queue's count of acknowledged messages occasionally misses one.
    Miscount,
    /// A delivery attempt is counted for a message that was returned to its queue without reaching
    /// a consumer.
    ReturnCounts,
    /// A published message is confirmed but routed to only one of its queues.
    PublishToOne,
    /// Removed bindings still route messages.
    KeepsUnbound,
    /// A redriven message is occasionally dropped.
    RedriveDrops,
    /// A queue with `single_active_consumer` delivers to all consumers.
    ManyActive,
    /// A new leader detaches the connected consumers of its queues, as if they had left.
    ConsumersForgotten,
    /// A detached consumer's messages stay leased.
    DetachKeepsLeases,
    /// A subscription occasionally skips records.
    SubscriptionSkips,
    /// A consumer group member is assigned a partition that another member still owns.
    GroupGrantsEarly,
    /// A new coordinator does not load the members of its group.
    GroupForgetsMembers,
    /// A group member's session never expires.
    GroupKeepsSilent,
    /// An offset commit is occasionally confirmed but not stored.
    GroupLosesCommit,
    /// A consumer group's offset is stored one higher than the client committed.
    GroupCommitsAhead,
    /// A requeued message is occasionally dropped.
    RequeueDrops,
    /// A requeued message is redelivered as if it were a first delivery.
    RequeueLooksNew,
    /// A full queue drops old messages to make twice as much room as a new message needs.
    LimitDropsTooMany,
    /// A node treats its copy of the catalog as current after its lease has expired.
    CatalogLeaseNeverEnds,
    /// A node with an empty disk starts a new cluster even though nodes of an existing cluster
    /// contact it.
    FoundsAgain,
    /// Deleting a queue discards the dead letters that it has not yet moved to their target.
    DeleteDropsOutbox,
    /// A restored cluster reissues the receipts and producer ids of the old one.
    RestoreReusesIds,
    /// A compaction sweep occasionally also removes the newest record of a key.
    CompactionDropsLatest,
    /// A compaction sweep removes a tombstone but keeps the older values of its key.
    TombstoneGoesFirst,
    /// A committed unit of work occasionally loses one of its staged writes.
    CommitDropsWrite,
    /// An aborted unit of work performs its staged writes.
    AbortPerformsWrites,
    /// A lease that a unit of work has pinned still expires, and the unit still commits.
    PinnedLeaseExpires,
    /// A committed idempotency key does not stop a second unit of work.
    KeyIgnored,
    /// An aborted Kafka transaction leaves no aborted range, so consumers read its records.
    AbortedRangeMissing,
    /// The last stable offset ignores open transactions.
    StableOffsetIgnoresOpen,
    /// A stable offset fetch does not wait for the offsets of unfinished transactions.
    PendingOffsetsIgnored,
    /// An overdue transaction is never aborted.
    TimeoutNeverAborts,
    /// An event store's appender reads a stream's state without its appends in flight.
    PendingStreamsIgnored,
    /// A tag condition does not see the events that are in flight.
    PendingTagsIgnored,
    /// Event ids are not looked up, so a repeated append is stored again.
    EventIdsIgnored,
    /// After returning events, a subscription to an event store skips the next cursor.
    EventSubscriptionSkips,
    /// A registration is applied although its subject has changed since it was checked.
    RegistrationUnconditional,
    /// The id of a permanently deleted schema is assigned again.
    SchemaIdsReused,
    /// A failed delivery leaves no step in the message's history.
    FailureUntracked,
    /// Group names are hashed to all shards, so groups lose their state when shards are added.
    GrowthRehashesGroups,
}

/// Whether this deliberate bug is enabled in this process.
#[cfg(not(feature = "mutants"))]
#[must_use]
pub const fn is(_: Mutant) -> bool {
    false
}

#[cfg(feature = "mutants")]
pub use self::armed::arm;
#[cfg(feature = "mutants")]
pub use self::armed::is;

#[cfg(feature = "mutants")]
impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 47] = [
        Self::DeliverEarly,
        Self::AcknowledgedComesBack,
        Self::LeaseEndsEarly,
        Self::ForgetDeduplication,
        Self::RepeatStoredAgain,
        Self::GroupsOutOfOrder,
        Self::DropExhausted,
        Self::IgnoreLength,
        Self::Miscount,
        Self::ReturnCounts,
        Self::PublishToOne,
        Self::KeepsUnbound,
        Self::RedriveDrops,
        Self::ManyActive,
        Self::ConsumersForgotten,
        Self::DetachKeepsLeases,
        Self::SubscriptionSkips,
        Self::GroupGrantsEarly,
        Self::GroupForgetsMembers,
        Self::GroupKeepsSilent,
        Self::GroupLosesCommit,
        Self::GroupCommitsAhead,
        Self::RequeueDrops,
        Self::RequeueLooksNew,
        Self::LimitDropsTooMany,
        Self::CatalogLeaseNeverEnds,
        Self::FoundsAgain,
        Self::DeleteDropsOutbox,
        Self::RestoreReusesIds,
        Self::CompactionDropsLatest,
        Self::TombstoneGoesFirst,
        Self::CommitDropsWrite,
        Self::AbortPerformsWrites,
        Self::PinnedLeaseExpires,
        Self::KeyIgnored,
        Self::AbortedRangeMissing,
        Self::StableOffsetIgnoresOpen,
        Self::PendingOffsetsIgnored,
        Self::TimeoutNeverAborts,
        Self::PendingStreamsIgnored,
        Self::PendingTagsIgnored,
        Self::EventIdsIgnored,
        Self::EventSubscriptionSkips,
        Self::RegistrationUnconditional,
        Self::SchemaIdsReused,
        Self::FailureUntracked,
        Self::GrowthRehashesGroups,
    ];

    /// Returns the mutant's command-line name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::DeliverEarly => "queue-deliver-early",
            Self::AcknowledgedComesBack => "queue-acknowledged-comes-back",
            Self::LeaseEndsEarly => "queue-lease-ends-early",
            Self::ForgetDeduplication => "queue-forget-deduplication",
            Self::RepeatStoredAgain => "amqp-repeat-stored-again",
            Self::GroupsOutOfOrder => "queue-groups-out-of-order",
            Self::DropExhausted => "queue-drop-exhausted",
            Self::IgnoreLength => "queue-ignore-length",
            Self::Miscount => "queue-miscount",
            Self::ReturnCounts => "queue-return-counts",
            Self::PublishToOne => "exchange-publish-to-one",
            Self::KeepsUnbound => "exchange-keeps-unbound",
            Self::RedriveDrops => "queue-redrive-drops",
            Self::ManyActive => "queue-many-active",
            Self::ConsumersForgotten => "queue-consumers-forgotten",
            Self::DetachKeepsLeases => "queue-detach-keeps-leases",
            Self::SubscriptionSkips => "subscription-skips",
            Self::GroupGrantsEarly => "group-grants-early",
            Self::GroupForgetsMembers => "group-forgets-members",
            Self::GroupKeepsSilent => "group-keeps-silent",
            Self::GroupLosesCommit => "group-loses-commit",
            Self::GroupCommitsAhead => "group-commits-ahead",
            Self::RequeueDrops => "amqp-requeue-drops",
            Self::RequeueLooksNew => "amqp-requeue-looks-new",
            Self::LimitDropsTooMany => "queue-limit-drops-too-many",
            Self::CatalogLeaseNeverEnds => "catalog-lease-never-ends",
            Self::FoundsAgain => "empty-disk-founds-again",
            Self::DeleteDropsOutbox => "queue-delete-drops-outbox",
            Self::RestoreReusesIds => "restore-reuses-ids",
            Self::CompactionDropsLatest => "compaction-drops-latest",
            Self::TombstoneGoesFirst => "compaction-tombstone-goes-first",
            Self::CommitDropsWrite => "transaction-commit-drops-write",
            Self::AbortPerformsWrites => "transaction-abort-performs-writes",
            Self::PinnedLeaseExpires => "transaction-pinned-lease-expires",
            Self::KeyIgnored => "transaction-key-ignored",
            Self::AbortedRangeMissing => "transaction-aborted-range-missing",
            Self::StableOffsetIgnoresOpen => "transaction-stable-offset-ignores-open",
            Self::PendingOffsetsIgnored => "transaction-pending-offsets-ignored",
            Self::TimeoutNeverAborts => "transaction-timeout-never-aborts",
            Self::PendingStreamsIgnored => "events-pending-streams-ignored",
            Self::PendingTagsIgnored => "events-pending-tags-ignored",
            Self::EventIdsIgnored => "events-ids-ignored",
            Self::EventSubscriptionSkips => "events-subscription-skips",
            Self::RegistrationUnconditional => "schemas-registration-unconditional",
            Self::SchemaIdsReused => "schemas-ids-reused",
            Self::FailureUntracked => "schemas-failure-untracked",
            Self::GrowthRehashesGroups => "growth-rehashes-groups",
        }
    }
}

#[cfg(feature = "mutants")]
mod armed {
    use std::sync::atomic::{AtomicU8, Ordering};

    use super::Mutant;

    /// The enabled bug's discriminant plus one; 0 if none is enabled.
    static ARMED: AtomicU8 = AtomicU8::new(0);

    /// Enables this deliberate bug for the whole process.
    pub fn arm(mutant: Mutant) {
        ARMED.store(mutant as u8 + 1, Ordering::Relaxed);
    }

    /// Whether this deliberate bug is enabled in this process.
    #[must_use]
    pub fn is(mutant: Mutant) -> bool {
        ARMED.load(Ordering::Relaxed) == mutant as u8 + 1
    }
}
