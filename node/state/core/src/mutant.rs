//! Deliberate bugs of queues, exchanges, subscriptions and groups, for the simulation to find: it
//! proves that its checks can fail.
//! Compiled with the feature `mutants` only, which no release build has; each is inactive until
//! armed. All replicas have the same bug, so that only what clients see can show it.

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// Delayed messages are delivered at once.
    DeliverEarly,
    /// Now and then, a message that is acknowledged is delivered again.
    AcknowledgedComesBack,
    /// A message is for others before its lease has ended.
    LeaseEndsEarly,
    /// Deduplication ids are not looked at.
    ForgetDeduplication,
    /// A FIFO group goes on while a message of it is leased.
    GroupsOutOfOrder,
    /// What has had all of its attempts is dropped, and not moved to the dead-letter queue.
    DropExhausted,
    /// A queue takes more messages than it may have.
    IgnoreLength,
    /// Now and then, an acknowledgement is not counted.
    Miscount,
    /// What is given back because nobody got it counts as an attempt.
    ReturnCounts,
    /// A published message goes to one of its queues only, and is confirmed.
    PublishToOne,
    /// Bindings that are taken back still lead on.
    KeepsUnbound,
    /// Now and then, a message that is redriven is dropped.
    RedriveDrops,
    /// A queue with a single active consumer serves all of them.
    ManyActive,
    /// Now and then, a subscription leaves records out.
    SubscriptionSkips,
    /// A member of a consumer group gets a partition that another one still has.
    GroupGrantsEarly,
    /// A new coordinator doesn't know the members of its group.
    GroupForgetsMembers,
    /// The session of a member never ends.
    GroupKeepsSilent,
    /// Now and then, a committed offset is confirmed and not stored.
    GroupLosesCommit,
    /// The stored offset is one more than the committed one.
    GroupCommitsAhead,
    /// Now and then, a message that a consumer gives back is dropped.
    RequeueDrops,
    /// A message that a consumer gives back comes again as if it were new.
    RequeueLooksNew,
    /// A full queue makes twice as much room as a message needs.
    LimitDropsTooMany,
    /// A node takes its copy of the catalog for current after its lease has expired.
    CatalogLeaseNeverEnds,
    /// An empty node founds a cluster although members of an existing one contact it.
    FoundsAgain,
    /// Deleting a queue discards its dead letters in transit.
    DeleteDropsOutbox,
    /// A restored cluster issues the receipts and producer ids of the old one again.
    RestoreReusesIds,
}

/// Whether this process has the bug.
#[cfg(not(feature = "mutants"))]
#[must_use]
pub const fn is(_: Mutant) -> bool {
    false
}

#[cfg(feature = "mutants")]
pub use self::armed::{arm, is};

#[cfg(feature = "mutants")]
impl Mutant {
    /// All of them.
    pub const ALL: [Self; 26] = [
        Self::DeliverEarly,
        Self::AcknowledgedComesBack,
        Self::LeaseEndsEarly,
        Self::ForgetDeduplication,
        Self::GroupsOutOfOrder,
        Self::DropExhausted,
        Self::IgnoreLength,
        Self::Miscount,
        Self::ReturnCounts,
        Self::PublishToOne,
        Self::KeepsUnbound,
        Self::RedriveDrops,
        Self::ManyActive,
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
    ];

    /// Its name on a command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::DeliverEarly => "queue-deliver-early",
            Self::AcknowledgedComesBack => "queue-acknowledged-comes-back",
            Self::LeaseEndsEarly => "queue-lease-ends-early",
            Self::ForgetDeduplication => "queue-forget-deduplication",
            Self::GroupsOutOfOrder => "queue-groups-out-of-order",
            Self::DropExhausted => "queue-drop-exhausted",
            Self::IgnoreLength => "queue-ignore-length",
            Self::Miscount => "queue-miscount",
            Self::ReturnCounts => "queue-return-counts",
            Self::PublishToOne => "exchange-publish-to-one",
            Self::KeepsUnbound => "exchange-keeps-unbound",
            Self::RedriveDrops => "queue-redrive-drops",
            Self::ManyActive => "queue-many-active",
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
        }
    }
}

#[cfg(feature = "mutants")]
mod armed {
    use std::sync::atomic::{AtomicU8, Ordering};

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
}
