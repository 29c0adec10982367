//! The messages that a queue held when a client's declaration put it under a policy.
//!
//! Nobody has consented to their loss, so they keep their earlier limits until they have left the
//! queue. Later messages get a copy of the policy's time to live, and only they are counted and
//! dropped for its length and size. A limit that is lowered afterwards applies to all messages.

use kontiki_storage::id::Offset;
use minicbor::{Decode, Encode};

use super::{QueueSettings, QueueState};
use crate::accounting::subtract;

/// The spared messages of a queue, and their limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Spared {
    /// The offset of the first later message.
    #[n(0)]
    pub(super) end: u64,
    /// Their share of the queue's messages, excluding those that are moving or held.
    #[n(1)]
    pub(super) stored: Share,
    /// The part of `stored` that is leased.
    #[n(2)]
    pub(super) leased: Share,
    #[n(3)]
    pub(super) time_to_live_ms: i64,
    #[n(4)]
    pub(super) attempts_max: u32,
    /// The offset from which a full queue looks for a message to drop. `None` if `length_max` and
    /// `bytes_max` apply to all messages.
    #[n(5)]
    pub(super) evict_from: Option<u64>,
    /// Whether `expires_ms` must not delete the queue.
    #[n(6)]
    pub keeps_queue: bool,
}

/// A number of messages and their total size.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(super) struct Share {
    #[n(0)]
    pub messages: u64,
    #[n(1)]
    pub bytes: u64,
}

impl Share {
    pub(super) fn add(&mut self, size: u64) {
        (self.messages, self.bytes) = (self.messages + 1, self.bytes + size);
    }

    pub(super) fn remove(&mut self, size: u64) {
        (self.messages, self.bytes) = (subtract(self.messages, 1), subtract(self.bytes, size));
    }
}

/// Whether `new` is a stricter limit, where -1 means unlimited.
fn is_lower(new: i64, old: i64) -> bool {
    new.cast_unsigned() < old.cast_unsigned()
}

/// Like [`is_lower`], where 0 means unlimited.
fn is_fewer(new: u32, old: u32) -> bool {
    is_lower(i64::from(new) - 1, i64::from(old) - 1)
}

impl QueueSettings {
    /// Whether these settings can remove a message that `old` would keep, through a limit that a
    /// policy can set.
    pub fn is_stricter_than(&self, old: &Self) -> bool {
        is_lower(self.time_to_live_ms, old.time_to_live_ms)
            || is_fewer(self.attempts_max, old.attempts_max)
            || self.evicts_more_than(old)
            || self.expires_sooner_than(old)
    }

    fn evicts_more_than(&self, old: &Self) -> bool {
        let is_lowered =
            is_lower(self.length_max, old.length_max) || is_lower(self.bytes_max, old.bytes_max);
        self.overflow.evicts() && self.is_limited() && (is_lowered || !old.overflow.evicts())
    }

    fn expires_sooner_than(&self, old: &Self) -> bool {
        is_lower(self.expires_ms.unwrap_or(-1), old.expires_ms.unwrap_or(-1))
    }
}

impl QueueState {
    /// Updates the spared messages for a change of settings, with the log ending at `end`.
    pub(super) fn spare(&mut self, [old, new]: [&QueueSettings; 2], end: Offset) {
        if new.is_adopted && !old.is_adopted {
            let (earlier, messages) = (self.spared, self.unsettled - self.moving());
            let evicts =
                new.evicts_more_than(old) || earlier.is_some_and(|it| it.evict_from.is_some());
            let spared = Spared {
                end: end.0,
                stored: Share { messages, bytes: self.bytes },
                leased: Share { messages: self.leased, bytes: self.leased_bytes },
                time_to_live_ms: earlier.map_or(old.time_to_live_ms, |it| it.time_to_live_ms),
                attempts_max: earlier.map_or(old.attempts_max, |it| it.attempts_max),
                evict_from: evicts.then_some(end.0),
                keeps_queue: new.expires_sooner_than(old)
                    || earlier.is_some_and(|it| it.keeps_queue),
            };
            self.spared = new.is_stricter_than(old).then_some(spared).or(earlier);
            self.end_sparing();
        } else if let Some(spared) = &mut self.spared {
            let (ttl_ms, attempts) = (new.time_to_live_ms, new.attempts_max);
            if is_lower(ttl_ms, old.time_to_live_ms) || is_lower(spared.time_to_live_ms, ttl_ms) {
                spared.time_to_live_ms = ttl_ms;
            }
            if is_fewer(attempts, old.attempts_max) || is_fewer(spared.attempts_max, attempts) {
                spared.attempts_max = attempts;
            }
            spared.evict_from.take_if(|_| new.evicts_more_than(old));
            spared.keeps_queue &= !new.expires_sooner_than(old);
        }
    }

    /// Returns to the queue's settings once no spared message is left.
    pub(super) fn end_sparing(&mut self) {
        self.spared.take_if(|it| it.stored.messages == 0 && self.grace.held == 0);
    }

    /// Returns the spared messages, if the one at `offset` is among them.
    pub(super) fn spared_at(&mut self, offset: Offset) -> Option<&mut Spared> {
        self.spared.as_mut().filter(|it| offset.0 < it.end)
    }

    /// Returns the spared messages, if they do not count toward `length_max` and `bytes_max`.
    pub(super) fn uncounted(&self, settings: &QueueSettings) -> Option<&Spared> {
        self.spared.as_ref().filter(|it| it.evict_from.is_some() && settings.overflow.evicts())
    }
}
