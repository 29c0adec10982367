//! Mutants: deliberate bugs in queues, exchanges, subscriptions, groups, log compaction,
//! transactions and event stores, which prove that the simulation's checks can fail. They are
//! compiled only with the feature `mutants`, which no release build has, and each is inactive until
//! enabled. All replicas have the same bug, so only client-visible behavior can reveal it.

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "mutants", derive(strum::IntoStaticStr, strum::VariantArray))]
#[cfg_attr(feature = "mutants", strum(serialize_all = "kebab-case"))]
pub enum Mutant {
    /// Scheduled messages are delivered immediately.
    QueueDeliverEarly,
    /// An acknowledged message is occasionally redelivered.
    QueueAcknowledgedComesBack,
    /// A message is delivered to another consumer before its lease expires.
    QueueLeaseEndsEarly,
    /// Deduplication ids are ignored.
    QueueForgetDeduplication,
    /// A write that a node repeats after a lost response is stored again.
    AmqpRepeatStoredAgain,
    /// A pipelined write to a queue is stored although the one before it was not.
    AmqpPredecessorIgnored,
    /// A FIFO group delivers its next message while an earlier one is leased.
    QueueGroupsOutOfOrder,
    /// A message that has exhausted its attempts is dropped instead of dead-lettered.
    QueueDropExhausted,
    /// A queue accepts messages beyond its length limit.
    QueueIgnoreLength,
    /// A queue's count of acknowledged messages occasionally misses one.
    QueueMiscount,
    /// A delivery attempt is counted for a message that was returned to its queue without reaching
    /// a consumer.
    QueueReturnCounts,
    /// A published message is confirmed but routed to only one of its queues.
    ExchangePublishToOne,
    /// Removed bindings still route messages.
    ExchangeKeepsUnbound,
    /// A redriven message is occasionally dropped.
    QueueRedriveDrops,
    /// A queue with `single_active_consumer` delivers to all consumers.
    QueueManyActive,
    /// A new leader detaches the connected consumers of its queues, as if they had left.
    QueueConsumersForgotten,
    /// A detached consumer's messages stay leased.
    QueueDetachKeepsLeases,
    /// A topic without retention deletes the records whose timestamps are a week old.
    TopicExpiresByDefault,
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
    AmqpRequeueDrops,
    /// A requeued message is redelivered as if it were a first delivery.
    AmqpRequeueLooksNew,
    /// A full queue drops old messages to make twice as much room as a new message needs.
    QueueLimitDropsTooMany,
    /// A node treats its copy of the catalog as current after its lease has expired.
    CatalogLeaseNeverEnds,
    /// A node with an empty disk starts a new cluster even though nodes of an existing cluster
    /// contact it.
    EmptyDiskFoundsAgain,
    /// A cluster is reported as healthy although replicas are missing or lagging.
    HealthIgnoresReplicas,
    /// A leader keeps its shards although one node cannot reach it.
    LeadWhilePartlyCut,
    /// A leader keeps its shards although it is much slower than the other nodes.
    LeadWhileSlow,
    /// Deleting a queue discards the dead letters that it has not yet moved to their target.
    QueueDeleteDropsOutbox,
    /// A restored cluster reissues the receipts and producer ids of the old one.
    RestoreReusesIds,
    /// The data shards of a fenced primary still accept writes.
    FenceOnlyInCatalog,
    /// The data shards of a restored cluster get no grace period.
    RestoreSkipsGrace,
    /// A move omits the rows that changed just before the seal, and does not verify its copy.
    MoveSkipsLastPass,
    /// A move seals a partition that unfinished transactions name.
    MoveIgnoresTransactions,
    /// The appends that a move has refused are repeated without regard to their order.
    MoveReordersWrites,
    /// A compaction sweep occasionally also removes the newest record of a key.
    CompactionDropsLatest,
    /// A compaction sweep removes a tombstone but keeps the older values of its key.
    CompactionTombstoneGoesFirst,
    /// A committed unit of work occasionally loses one of its staged writes.
    TransactionCommitDropsWrite,
    /// An aborted unit of work performs its staged writes.
    TransactionAbortPerformsWrites,
    /// A lease that a unit of work has pinned still expires, and the unit still commits.
    TransactionPinnedLeaseExpires,
    /// A committed idempotency key does not stop a second unit of work.
    TransactionKeyIgnored,
    /// An aborted Kafka transaction leaves no aborted range, so consumers read its records.
    TransactionAbortedRangeMissing,
    /// The last stable offset ignores open transactions.
    TransactionStableOffsetIgnoresOpen,
    /// A stable offset fetch does not wait for the offsets of unfinished transactions.
    TransactionPendingOffsetsIgnored,
    /// An overdue transaction is never aborted.
    TransactionTimeoutNeverAborts,
    /// An event store's appender reads a stream's state without its appends in flight.
    EventsPendingStreamsIgnored,
    /// A tag condition does not see the events that are in flight.
    EventsPendingTagsIgnored,
    /// Event ids are not looked up, so a repeated append is stored again.
    EventsIdsIgnored,
    /// After returning events, a subscription to an event store skips the next cursor.
    EventsSubscriptionSkips,
    /// A registration is applied although its subject has changed since it was checked.
    SchemasRegistrationUnconditional,
    /// The id of a permanently deleted schema is assigned again.
    SchemasIdsReused,
    /// A failed delivery leaves no step in the message's history.
    SchemasFailureUntracked,
    /// Group names are hashed to all shards, so groups lose their state when shards are added.
    GrowthRehashesGroups,
    /// A mirror stores a batch at its log end, instead of at the offset that it has in the source.
    MirrorClosesGaps,
    /// A command is applied although its predecessor was not, or after a later one.
    OrderUnchecked,
}

/// Whether this deliberate bug is enabled in this process.
#[cfg(not(feature = "mutants"))]
pub const fn is(_: Mutant) -> bool {
    false
}

#[cfg(feature = "mutants")]
pub use self::armed::arm;
#[cfg(feature = "mutants")]
pub use self::armed::is;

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
    pub fn is(mutant: Mutant) -> bool {
        ARMED.load(Ordering::Relaxed) == mutant as u8 + 1
    }
}
