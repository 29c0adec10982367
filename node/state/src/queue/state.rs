//! The stored state of a queue: its read position and message counters.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, ShardId};
use minicbor::{Decode, Encode};

use super::consumers::ConsumerSummary;
use super::kept::Kept;
use super::message::LAST_CLASS;
use super::spared::Spared;
use crate::codec;
use crate::level::FeatureLevel;
use crate::partition::PartitionState;

const VERSION: u8 = 1;

/// The state of a queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct QueueState {
    /// The next offset to deliver in log order. Each earlier message is settled, in flight, or has
    /// its state in a separate row.
    #[cbor(n(0), with = "crate::codec::id")]
    pub cursor: Offset,
    /// Number of unsettled messages, excluding those that are [held](GraceState::held) or [`Kept`].
    #[n(1)]
    pub unsettled: u64,
    /// Number of leased messages.
    #[n(2)]
    pub leased: u64,
    /// Number of messages whose lease ended and that await redelivery. They are tracked in memory.
    #[n(3)]
    pub returned: u64,
    /// Number of messages that wait for a delay to end, excluding redeliveries that are counted in
    /// `returned`.
    #[n(4)]
    pub scheduled: u64,
    /// Number of available messages in the priority index, keyed by 255 minus their priority.
    /// Excludes messages that are delivered in offset order.
    #[n(5)]
    pub ready: BTreeMap<u8, u64>,
    /// Number of per-message state rows, including those of settled messages.
    #[n(6)]
    pub message_rows: u64,
    /// The id to assign to the next lease.
    #[n(7)]
    pub next_lease: u64,
    /// Sequence number of the oldest message that is waiting to be moved to another queue.
    #[n(8)]
    pub outbox_first: u64,
    /// Sequence number for the next message that is queued for moving to another queue.
    #[n(9)]
    pub outbox_next: u64,
    /// Number of stored deduplication ids.
    #[n(10)]
    pub deduplication_ids: u64,
    /// Earliest time at which the queue's timer may have work, in milliseconds since 1970.
    #[n(11)]
    pub due_ms: Option<i64>,
    /// Cumulative counters since the queue was created.
    #[n(12)]
    pub totals: Totals,
    /// The retention limit has been enforced up to this offset. Earlier messages remain only if
    /// they were leased at that time.
    #[cbor(n(15), with = "crate::codec::unset", has_nil)]
    pub retained_to: u64,
    /// For weighted priorities: how far each priority has exceeded its fair share of deliveries.
    /// The key is 255 minus the priority.
    #[cbor(n(16), with = "crate::codec::unset", has_nil)]
    pub leads: BTreeMap<u8, u32>,
    /// Number of message groups with messages that were skipped so that other groups are served
    /// first (the setting `fair_groups`).
    #[cbor(n(17), with = "crate::codec::unset", has_nil)]
    pub skipped_groups: u64,
    /// Number of messages in a FIFO queue that wait for a delayed redelivery. They block their
    /// message groups meanwhile.
    #[cbor(n(18), with = "crate::codec::unset", has_nil)]
    pub delayed: u64,
    /// Number of messages whose delay has ended and that are delivered directly from the index of
    /// due times. Only messages without a priority or group, in a non-FIFO queue, qualify.
    #[cbor(n(19), with = "crate::codec::unset", has_nil)]
    pub overdue: u64,
    /// The (due time, offset) of the last delayed message that is counted in `overdue` because its
    /// delay has ended.
    #[n(20)]
    pub due_through: Option<(i64, u64)>,
    /// All unleased messages below this offset that exceeded the queue's time to live have been
    /// removed.
    #[cbor(n(21), with = "crate::codec::unset", has_nil)]
    pub expired_to: u64,
    /// `(offset, ttl_ms)`: messages below `offset` that have this time to live are assumed to have
    /// inherited it from the queue. Earlier releases copied it into each message.
    #[n(22)]
    pub copied_ttl: Option<(u64, i64)>,
    /// `(offset, time)`, set when a FIFO queue's delay is shortened. Until `time`, messages below
    /// `offset` may still be delayed while newer ones are due.
    #[n(23)]
    pub unordered: Option<(u64, i64)>,
    /// Number of outgoing messages, such as dead letters, that are set aside until their target
    /// queue accepts them.
    #[cbor(n(24), with = "crate::codec::unset", has_nil)]
    pub parked: u64,
    /// Sequence number for the next message that is set aside because its target queue does not
    /// accept it.
    #[cbor(n(25), with = "crate::codec::unset", has_nil)]
    pub parked_next: u64,
    /// Start time of the last purge, if the queue has a minimum interval between purges.
    #[n(26)]
    pub purged_ms: Option<i64>,
    /// Messages below this offset were purged, so their deduplication ids no longer count.
    #[cbor(n(27), with = "crate::codec::unset", has_nil)]
    pub deduplicate_from: u64,
    /// Total size of the unsettled messages, excluding those being moved to another queue.
    #[cbor(n(28), with = "crate::codec::unset", has_nil)]
    pub bytes: u64,
    /// The part of `bytes` that is leased.
    #[cbor(n(29), with = "crate::codec::unset", has_nil)]
    pub leased_bytes: u64,
    /// The size assumed for each message stored before feature level 8.
    #[cbor(n(30), with = "crate::codec::unset", has_nil)]
    pub estimated_size: u64,
    /// The number of messages that waiting consumers can accept immediately. Set only if such
    /// messages do not count toward the queue's limits.
    #[n(31)]
    pub demand: Option<Demand>,
    /// The capacity that the staged sends of unfinished transactions have reserved. It is not part
    /// of any other counter.
    #[cbor(n(32), with = "crate::codec::unset", has_nil)]
    pub reserved: Reservation,
    /// The state of the message histories, if the queue has the setting `track_ms`.
    #[cbor(n(33), with = "crate::codec::unset", has_nil)]
    pub tracking: TrackingState,
    /// The (due time, offset) from which delayed messages have yet to get a lowered delay. Set only
    /// with the setting `retroactive_delay`.
    #[n(34)]
    pub reschedule_from: Option<(i64, u64)>,
    /// The queue's consumers.
    #[cbor(n(35), with = "crate::codec::unset", has_nil)]
    pub consumers: ConsumerSummary,
    /// Until when no message is dropped for the queue's limits, because the consumers that waited
    /// at the previous leader are repeating their receives. In milliseconds since 1970.
    #[n(36)]
    pub keeps_excess_until_ms: Option<i64>,
    /// The state of a [grace period](crate::grace).
    #[cbor(n(37), with = "crate::codec::unset", has_nil)]
    pub grace: GraceState,
    /// The messages that the queue held when a client's declaration or an upgrade put it under
    /// stricter limits.
    #[n(38)]
    pub spared: Option<Spared>,
    /// The offset of the first message that was stored at feature level 11. Earlier ones keep their
    /// webhook ids.
    #[n(39)]
    pub qualified_from: Option<u64>,
    /// Leases with lower numbers were granted before a restore, or before a fence was lifted. Their
    /// consumers could not settle them, so they use up no attempt.
    #[cbor(n(40), with = "crate::codec::unset", has_nil)]
    pub interrupted_below: u64,
    /// A range of offsets, without its end, in which a message without a row or a delivery is
    /// settled, as it is below the cursor. The cursor cannot pass [`spared`](Self::spared)
    /// messages, so each message that is dropped behind them would otherwise leave a row.
    #[n(41)]
    pub passed: Option<(u64, u64)>,
    /// The dead letters that stay in the queue. Requires the feature level
    /// [`KEPT_MESSAGES`](FeatureLevel::KEPT_MESSAGES).
    #[cbor(n(42), with = "crate::codec::unset", has_nil)]
    pub kept: Kept,
}

/// The effects of a grace period on a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct GraceState {
    /// Number of expired messages that are kept. They are in no other count, and in no limit.
    #[n(0)]
    pub held: u64,
    /// The offset from which held messages have yet to be compared with the current settings.
    #[n(1)]
    pub(crate) review_from: Option<u64>,
    /// Whether the scans for expired messages may have passed some that are delivered anyway.
    #[n(2)]
    pub(crate) is_delivering: bool,
    /// The expiry time that has replaced the past ones of messages that are delivered anyway.
    #[n(3)]
    pub(crate) renewed_ms: Option<i64>,
}

/// The state of a queue's [`tracking`](crate::queue::tracking) rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct TrackingState {
    /// Number of pages written since tracking was turned on.
    #[n(0)]
    pub(crate) pages: u64,
    /// A lower bound on the times under which removed messages are listed; `None` if there are
    /// none.
    #[n(1)]
    pub(crate) oldest_removal_ms: Option<i64>,
}

impl TrackingState {
    /// Whether the queue may have tracking rows.
    pub(crate) fn is_used(&self) -> bool {
        self.pages > 0
    }
}

/// Capacity of a queue that is reserved for staged sends.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Reservation {
    #[n(0)]
    pub(crate) messages: u64,
    /// Total size of the messages, as counted toward `bytes_max`.
    #[n(1)]
    pub(crate) bytes: u64,
}

/// The number of messages that waiting consumers can accept immediately. That many messages do not
/// count toward the queue's limits, so a burst does not overflow the queue. The leader reports the
/// number, and each delivery reduces it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Demand {
    /// Number of messages that waiting consumers can accept; at least 1.
    #[n(0)]
    pub messages: u64,
    /// Total size of the messages that were accepted for waiting consumers and have not been
    /// delivered yet.
    #[n(1)]
    pub bytes: u64,
    /// The Raft term in which the leader counted its waiting consumers. The count is invalid in
    /// later terms, because a new leader starts without waiting consumers.
    #[n(2)]
    pub term: u64,
    /// When this count of waiting consumers' capacity expires, in milliseconds since 1970. Needed
    /// in addition to `term`, because a cluster restored from a backup reuses Raft terms.
    #[n(3)]
    pub until_ms: i64,
}

impl Demand {
    /// How long a reported number of messages that waiting consumers can accept stays valid, in
    /// milliseconds.
    pub const VALID_MS: i64 = 180_000;

    /// Whether this count is still valid: it was reported in Raft term `term` and has not expired
    /// at `time_ms`.
    pub fn is_valid(&self, term: u64, time_ms: i64) -> bool {
        self.term == term && time_ms < self.until_ms
    }
}

/// The cumulative message counters of a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Totals {
    /// Messages stored, excluding duplicates.
    #[n(0)]
    pub enqueued: u64,
    /// Deliveries, excluding leases that were returned without reaching a consumer.
    #[n(1)]
    pub acquired: u64,
    /// Messages acknowledged.
    #[n(2)]
    pub acknowledged: u64,
    /// Leases that expired.
    #[n(3)]
    pub leases_ended: u64,
    /// Messages dropped for exceeding the queue's retention or, without a dead-letter queue, for
    /// rejection, expiry, overflow or exhausted attempts.
    #[n(4)]
    pub dropped: u64,
    /// Messages moved to another queue.
    #[n(5)]
    pub moved: u64,
    /// Messages purged.
    #[n(6)]
    pub purged: u64,
    /// Messages recognized as duplicates.
    #[n(7)]
    pub duplicates: u64,
    /// Number of deliveries that failed: the message was rejected, released as failed, or its lease
    /// expired. Earlier releases did not store this counter.
    #[cbor(n(8), skip_if = "is_zero")]
    pub failed: u64,
    /// Deliveries that were released without a failure.
    #[cbor(n(9), skip_if = "is_zero")]
    pub released: u64,
    /// Sum of the times from a message's last delivery to its acknowledgement. Counted from feature
    /// level 8 on.
    #[cbor(n(10), with = "crate::codec::unset", has_nil)]
    pub processing_ms: u64,
    /// Number of acknowledgements in `processing_ms`.
    #[cbor(n(11), with = "crate::codec::unset", has_nil)]
    pub timed: u64,
    /// The part of `dropped` for each of [`Totals::DROP_REASONS`].
    #[cbor(n(12), with = "crate::codec::unset", has_nil)]
    pub dropped_by: [u64; 7],
}

impl Totals {
    /// The reasons for dropping a message, as its history names them. The order is stored.
    pub const DROP_REASONS: [&str; 7] =
        ["rejected", "expired", "maxlen", "delivery_limit", "retention", "unroutable", "withdrawn"];

    /// Counts a dropped message.
    pub(crate) fn count_drop(&mut self, reason: &str, level: FeatureLevel) {
        self.dropped += 1;
        if level >= FeatureLevel::COUNTED_DISCARDS
            && let Some(at) = Self::DROP_REASONS.iter().position(|it| *it == reason)
        {
            self.dropped_by[at] += 1;
        }
    }
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// The current number of messages in each state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Messages that are deliverable now (in a FIFO queue, once their groups are unblocked).
    pub available: u64,
    /// Messages leased to consumers.
    pub leased: u64,
    /// Messages scheduled for later delivery.
    pub scheduled: u64,
    /// Messages in transit to another queue.
    pub moving: u64,
}

impl QueueState {
    /// Whether the queue has no messages, deduplication ids or expiring history, and therefore no
    /// timers.
    pub(super) fn is_idle(&self) -> bool {
        self.unsettled == 0
            && self.grace.held == 0
            && self.kept.messages == 0
            && self.deduplication_ids == 0
            && self.tracking.oldest_removal_ms.is_none()
    }

    /// Returns the offset of the oldest batch, ignoring those known to have only held or kept
    /// messages.
    pub fn live_from(&self, partition: &PartitionState) -> Offset {
        let first = partition.first_base_offset.max(Offset(self.kept.live_from));
        match (self.grace.held, self.unsettled) {
            (0, _) => first,
            (_, 0) => partition.log_end_offset,
            _ => first.max(Offset(self.retained_to.max(self.expired_to))),
        }
    }

    /// Returns the number of messages in each state.
    pub fn counts(&self) -> Counts {
        let (scheduled, moving) = (self.scheduled + self.delayed, self.moving());
        let unavailable = self.leased + scheduled + moving;
        assert!(
            unavailable <= self.unsettled,
            "queue counters exceed the unsettled count: {self:?}"
        );
        let available = self.unsettled - unavailable;
        Counts { available, leased: self.leased, scheduled, moving }
    }

    /// Whether this delayed message is already counted as available because its delay has ended.
    pub fn is_overdue(&self, due_ms: i64, offset: Offset) -> bool {
        self.due_through.is_some_and(|through| (due_ms, offset.0) <= through)
    }

    /// Whether newer messages of a FIFO queue may overtake the delayed message at `offset`, because
    /// the queue's delay was shortened after it was sent.
    pub(super) fn skips_undue(&self, offset: Offset) -> bool {
        self.unordered.is_some_and(|(before, _)| offset.0 < before)
    }

    /// Whether a FIFO queue may have skipped a message that should be delivered next in its group.
    pub(super) fn is_unordered(&self) -> bool {
        self.unordered.is_some() || !self.ready.is_empty()
    }

    /// Returns 255 minus the highest priority that has available messages in an index. Ignores
    /// messages that are delivered in offset order.
    pub(super) fn first_class(&self) -> Option<u8> {
        let overdue = (self.overdue > 0).then_some(LAST_CLASS);
        self.ready.keys().next().copied().or(overdue)
    }

    /// Whether an index holds available messages with priority `255 - class`. Ignores messages that
    /// are delivered in offset order.
    pub(super) fn has_class(&self, class: u8) -> bool {
        self.ready.contains_key(&class) || class == LAST_CLASS && self.overdue > 0
    }

    /// Returns the number of messages being moved to another queue, including those set aside until
    /// their target accepts them.
    pub fn moving(&self) -> u64 {
        self.in_outbox() + self.parked
    }

    /// Returns the number of messages being moved to another queue, excluding those set aside
    /// because their target did not accept them.
    pub fn in_outbox(&self) -> u64 {
        self.outbox_next - self.outbox_first
    }

    /// Schedules the queue's timer for no later than `time_ms`.
    pub(crate) fn wake_at(&mut self, time_ms: i64) {
        self.due_ms = Some(self.due_ms.map_or(time_ms, |known| known.min(time_ms)));
    }

    /// Returns the bytes of the row.
    pub fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    /// Decodes a row of `shard`.
    pub fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        let state: Self = codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "queue", error.to_string()))?;
        let is_consistent = state.outbox_first <= state.outbox_next
            && state.delayed <= state.returned
            && state.leased + state.returned + state.scheduled + state.overdue <= state.unsettled
            && (state.overdue == 0 || state.due_through.is_some());
        if is_consistent {
            Ok(state)
        } else {
            Err(Error::corrupt_row(shard, "queue", "inconsistent counters"))
        }
    }
}
