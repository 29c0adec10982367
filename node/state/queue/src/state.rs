//! The row of a queue: where its cursor is, and how many messages are where.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, ShardId};
use minicbor::{Decode, Encode};

use super::mark::LAST_CLASS;
use crate::codec;

const VERSION: u8 = 1;

/// The state of a queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct QueueState {
    /// From here on, messages are taken in order. All before it are settled, held, or have a mark.
    #[cbor(n(0), with = "crate::codec::id")]
    pub cursor: Offset,
    /// Messages that are not settled.
    #[n(1)]
    pub unsettled: u64,
    /// How many of them are leased.
    #[n(2)]
    pub leased: u64,
    /// How many of them were leased and are to be delivered again, and are held until then.
    #[n(3)]
    pub returned: u64,
    /// How many of them wait for a time, those left out that are held.
    #[n(4)]
    pub scheduled: u64,
    /// How many of them wait out of order, by class.
    #[n(5)]
    pub ready: BTreeMap<u8, u64>,
    /// How many messages have a mark, settled ones included.
    #[n(6)]
    pub marks: u64,
    /// The number of the next lease.
    #[n(7)]
    pub next_lease: u64,
    /// The oldest sequence in the outbox.
    #[n(8)]
    pub outbox_first: u64,
    /// The sequence that comes next in the outbox.
    #[n(9)]
    pub outbox_next: u64,
    /// How many deduplication ids are remembered.
    #[n(10)]
    pub seen: u64,
    /// Before this time, in milliseconds since 1970, a tick would find nothing to do.
    #[n(11)]
    pub due_ms: Option<i64>,
    /// How many messages came and went since the queue was made.
    #[n(12)]
    pub totals: Totals,
    /// Before this offset, everything was too old for the queue's retention: what is left of it is
    /// with consumers, or has come back since a longer one was set (from the feature level
    /// [`QUEUE_SETTINGS`](crate::level::FeatureLevel::QUEUE_SETTINGS) on).
    #[cbor(n(15), with = "crate::codec::unset", has_nil)]
    pub retained_to: u64,
    /// With weighted priorities: how far classes are ahead of their shares.
    #[cbor(n(16), with = "crate::codec::unset", has_nil)]
    pub leads: BTreeMap<u8, u32>,
    /// How many groups the cursor has passed over, in a queue with fair groups.
    #[cbor(n(17), with = "crate::codec::unset", has_nil)]
    pub passed: u64,
    /// How many of those that are to be delivered again wait for a time: in a FIFO queue, where
    /// they are held and block their groups.
    #[cbor(n(18), with = "crate::codec::unset", has_nil)]
    pub paused: u64,
    /// How many whose time has come are still where they waited for it: those that have no
    /// priority, and no group that counts.
    #[cbor(n(19), with = "crate::codec::unset", has_nil)]
    pub overdue: u64,
    /// Up to which time and offset that is so of them.
    #[n(20)]
    pub due_through: Option<(i64, u64)>,
    /// Before this offset, nothing waits that has outlived the queue's time to live.
    #[cbor(n(21), with = "crate::codec::unset", has_nil)]
    pub outlived_to: u64,
    /// Before this offset, messages may carry a copy of what the queue's time to live was, in
    /// milliseconds, as if it were their own: earlier releases gave it to them.
    #[n(22)]
    pub copied: Option<(u64, i64)>,
    /// In a FIFO queue whose delay was made shorter: before this offset, messages may be due later
    /// than those behind them, until this time.
    #[n(23)]
    pub unordered: Option<(u64, i64)>,
    /// How many messages are parked: each waits until another queue takes it.
    #[cbor(n(24), with = "crate::codec::unset", has_nil)]
    pub parked: u64,
    /// The number of the next one.
    #[cbor(n(25), with = "crate::codec::unset", has_nil)]
    pub parked_next: u64,
    /// When the last purge began, where the queue has a least time between two.
    #[n(26)]
    pub purged_ms: Option<i64>,
    /// Deduplication ids of messages before this offset don't count: they were purged.
    #[cbor(n(27), with = "crate::codec::unset", has_nil)]
    pub seen_from: u64,
    /// The sizes of all unsettled messages that are not on their way to another queue. This and
    /// the following: from [`MESSAGE_LIMITS`](crate::level::FeatureLevel::MESSAGE_LIMITS) on.
    #[cbor(n(28), with = "crate::codec::unset", has_nil)]
    pub bytes: u64,
    /// The part of `bytes` that is leased.
    #[cbor(n(29), with = "crate::codec::unset", has_nil)]
    pub leased_bytes: u64,
    /// The size of each message that was stored before that level, without one.
    #[cbor(n(30), with = "crate::codec::unset", has_nil)]
    pub estimated_size: u64,
    /// Set while consumers wait, in a queue whose limits exempt the messages that they can take.
    #[n(31)]
    pub demand: Option<Demand>,
}

/// How many messages consumers can take at once. The leader reports it and leases reduce it, so a
/// burst for a waiting consumer doesn't overflow the queue between its storage and its lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Demand {
    /// At least 1.
    #[n(0)]
    pub messages: u64,
    /// The sizes of the messages that were admitted for these consumers and are not leased yet.
    #[n(1)]
    pub bytes: u64,
    /// The term of the leader that reported it: the next one knows of no consumers.
    #[n(2)]
    pub term: u64,
    /// It is void from then on, in milliseconds since 1970: a restored cluster repeats terms.
    #[n(3)]
    pub until_ms: i64,
}

impl Demand {
    /// How long a report counts, in milliseconds.
    pub const VALID_MS: i64 = 180_000;

    /// Whether it counts in this term, at this time.
    pub fn is_valid(&self, term: u64, time_ms: i64) -> bool {
        self.term == term && time_ms < self.until_ms
    }
}

/// How many messages came and went.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Totals {
    /// Stored, duplicates not included.
    #[n(0)]
    pub enqueued: u64,
    /// Deliveries; what is given back because nobody got it is taken off again.
    #[n(1)]
    pub acquired: u64,
    /// Acknowledged.
    #[n(2)]
    pub acknowledged: u64,
    /// Leases that ended by themselves.
    #[n(3)]
    pub leases_ended: u64,
    /// Dropped: rejected, expired, overflown or without attempts left, and no dead-letter queue;
    /// or too old for the queue's retention.
    #[n(4)]
    pub dropped: u64,
    /// Moved to another queue.
    #[n(5)]
    pub moved: u64,
    /// Purged.
    #[n(6)]
    pub purged: u64,
    /// Sends that were noticed to be repetitions.
    #[n(7)]
    pub duplicates: u64,
    /// Deliveries that failed: released as failed, rejected, or ended with their lease. Missing
    /// before the first one, and in rows of earlier releases.
    #[cbor(n(8), skip_if = "is_zero")]
    pub failed: u64,
    /// Deliveries that were released without having failed.
    #[cbor(n(9), skip_if = "is_zero")]
    pub released: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// How many messages are where, at a moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Could be delivered now (in a FIFO queue: as soon as their groups are free).
    pub available: u64,
    /// Are leased.
    pub leased: u64,
    /// Wait for a time.
    pub scheduled: u64,
    /// Are on their way to another queue.
    pub moving: u64,
}

impl QueueState {
    /// Whether there is nothing in it that has a time.
    pub(super) fn is_idle(&self) -> bool {
        self.unsettled == 0 && self.seen == 0
    }

    /// How many messages are where.
    pub fn counts(&self) -> Counts {
        let (scheduled, moving) = (self.scheduled + self.paused, self.moving());
        let elsewhere = self.leased + scheduled + moving;
        assert!(elsewhere <= self.unsettled, "a queue counts too many: {self:?}");
        let available = self.unsettled - elsewhere;
        Counts { available, leased: self.leased, scheduled, moving }
    }

    /// Whether a message that waits under its time has been found to be due.
    pub fn is_overdue(&self, due_ms: i64, offset: Offset) -> bool {
        self.due_through.is_some_and(|through| (due_ms, offset.0) <= through)
    }

    /// Whether messages of a FIFO queue are looked for behind one that isn't due yet.
    pub(super) fn passes_over(&self, offset: Offset) -> bool {
        self.unordered.is_some_and(|(before, _)| offset.0 < before)
    }

    /// Whether the cursor may have passed over a message of a FIFO group of which nothing is held.
    pub(super) fn is_unordered(&self) -> bool {
        self.unordered.is_some() || !self.ready.is_empty()
    }

    /// The highest class of which something waits out of order.
    pub(super) fn first_class(&self) -> Option<u8> {
        let overdue = (self.overdue > 0).then_some(LAST_CLASS);
        self.ready.keys().next().copied().or(overdue)
    }

    /// Whether something of a class waits out of order.
    pub(super) fn has_class(&self, class: u8) -> bool {
        self.ready.contains_key(&class) || class == LAST_CLASS && self.overdue > 0
    }

    /// How many are on their way to another queue.
    pub fn moving(&self) -> u64 {
        self.in_outbox() + self.parked
    }

    /// How many of those wait for their turn, and not for a queue that doesn't take them.
    pub fn in_outbox(&self) -> u64 {
        self.outbox_next - self.outbox_first
    }

    /// A tick has something to do at `time_ms`.
    pub(super) fn wake_at(&mut self, time_ms: i64) {
        self.due_ms = Some(self.due_ms.map_or(time_ms, |known| known.min(time_ms)));
    }

    /// Returns the bytes of the row.
    pub fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    /// Decodes a row of `shard`.
    pub fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        let state: Self = codec::decode(VERSION, row)
            .map_err(|fault| Error::corrupt_row(shard, "queue", fault.to_string()))?;
        let sound = state.outbox_first <= state.outbox_next
            && state.paused <= state.returned
            && state.leased + state.returned + state.scheduled + state.overdue <= state.unsettled
            && (state.overdue == 0 || state.due_through.is_some());
        if sound { Ok(state) } else { Err(Error::corrupt_row(shard, "queue", "it miscounts")) }
    }
}
