//! The messages that a queue held when a client's declaration put it under a policy, or when a
//! raise of the feature level made its current limits apply to stored messages.
//!
//! Nobody has consented to their loss, so they keep their earlier limits until they have left the
//! queue. The new limits count and remove only later messages. A limit that is lowered afterwards
//! applies to all messages.

use kontiki_storage::id::Offset;
use minicbor::{Decode, Encode};

use super::{QueueSettings, QueueState};
use crate::accounting::subtract;
use crate::settings::UNLIMITED;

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
    /// The offset from which a full queue looks for a later message to drop.
    #[n(5)]
    pub(super) evict_from: u64,
    /// Whether `expires_ms` must not delete the queue.
    #[n(6)]
    pub keeps_queue: bool,
    /// The limits that count only later messages.
    #[n(7)]
    exempt: Limits,
    /// Below this offset, messages that were delivered before a raise keep their expiry time,
    /// whatever the queue's time to live. The others are told apart by their
    /// [timer](super::Message::own_expires_ms), which they get before they are delivered.
    #[n(8)]
    pub(super) fixed_expiry_end: Option<u64>,
}

/// A selection among `length_max` and `bytes_max`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Limits {
    /// Whether `length_max` is selected.
    #[n(0)]
    pub length: bool,
    /// Whether `bytes_max` is selected.
    #[n(1)]
    pub bytes: bool,
}

impl Limits {
    pub(crate) fn any(self) -> bool {
        self.length || self.bytes
    }
}

/// A number of messages and their total size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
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
            || self.evicts_more_than(old).any()
            || self.expires_sooner_than(old)
    }

    /// Returns the limits that can drop a message that `old` would keep.
    fn evicts_more_than(&self, old: &Self) -> Limits {
        let is_lowered = |new, old_limit| {
            let old_limit = if old.overflow.evicts() { old_limit } else { UNLIMITED };
            self.overflow.evicts() && is_lower(new, old_limit)
        };
        Limits {
            length: is_lowered(self.length_max, old.length_max),
            bytes: is_lowered(self.bytes_max, old.bytes_max),
        }
    }

    fn expires_sooner_than(&self, old: &Self) -> bool {
        is_lower(self.expires_ms.unwrap_or(-1), old.expires_ms.unwrap_or(-1))
    }
}

impl QueueState {
    /// Returns all messages below `end` as spared ones that follow `settings`.
    fn all_spared(&self, settings: &QueueSettings, end: Offset, exempt: Limits) -> Spared {
        Spared {
            end: end.0,
            stored: Share { messages: self.unsettled - self.moving(), bytes: self.bytes },
            leased: Share { messages: self.leased, bytes: self.leased_bytes },
            time_to_live_ms: settings.time_to_live_ms,
            attempts_max: settings.attempts_max,
            evict_from: end.0,
            keeps_queue: false,
            exempt,
            fixed_expiry_end: None,
        }
    }

    /// Exempts all messages below `end` from some limits. With `keeps_expiries`, those that have
    /// been delivered are also exempt from the queue's time to live.
    pub(crate) fn spare_at_raise(
        &mut self,
        settings: &QueueSettings,
        end: Offset,
        exempt: Limits,
        keeps_expiries: bool,
    ) {
        let fixed_expiry_end = keeps_expiries.then_some(end.0);
        self.spared = Some(Spared { fixed_expiry_end, ..self.all_spared(settings, end, exempt) });
    }

    /// Updates the spared messages for a change of settings, with the log ending at `end`.
    pub(super) fn spare(&mut self, [old, new]: [&QueueSettings; 2], end: Offset) {
        if new.is_adopted && !old.is_adopted {
            let earlier = self.spared;
            let evicts =
                new.evicts_more_than(old).any() || earlier.is_some_and(|it| it.exempt.any());
            let spared = Spared {
                time_to_live_ms: earlier.map_or(old.time_to_live_ms, |it| it.time_to_live_ms),
                attempts_max: earlier.map_or(old.attempts_max, |it| it.attempts_max),
                keeps_queue: new.expires_sooner_than(old)
                    || earlier.is_some_and(|it| it.keeps_queue),
                fixed_expiry_end: earlier.and_then(|it| it.fixed_expiry_end),
                ..self.all_spared(old, end, Limits { length: evicts, bytes: evicts })
            };
            self.spared = new.is_stricter_than(old).then_some(spared).or(earlier);
            self.end_sparing();
        } else if let Some(spared) = &mut self.spared {
            let (ttl_ms, attempts) = (new.time_to_live_ms, new.attempts_max);
            if is_lower(ttl_ms, old.time_to_live_ms) || is_lower(spared.time_to_live_ms, ttl_ms) {
                spared.time_to_live_ms = ttl_ms;
            }
            if is_lower(ttl_ms, old.time_to_live_ms) && spared.fixed_expiry_end.take().is_some() {
                // The search for expired messages has skipped those with a fixed expiry.
                self.expired_to = 0;
            }
            if is_fewer(attempts, old.attempts_max) || is_fewer(spared.attempts_max, attempts) {
                spared.attempts_max = attempts;
            }
            let lowered = new.evicts_more_than(old);
            spared.exempt.length &= !lowered.length;
            spared.exempt.bytes &= !lowered.bytes;
            spared.keeps_queue &= !new.expires_sooner_than(old);
        }
    }

    /// Returns to the queue's settings once no spared message is left.
    pub(super) fn end_sparing(&mut self) {
        let has_kept = |end| self.kept.messages > 0 && self.kept.from[0] < end;
        self.spared
            .take_if(|it| it.stored.messages == 0 && self.grace.held == 0 && !has_kept(it.end));
    }

    /// Returns the spared messages, if the one at `offset` is among them.
    pub(super) fn spared_at(&mut self, offset: Offset) -> Option<&mut Spared> {
        self.spared.as_mut().filter(|it| offset.0 < it.end)
    }

    /// Returns the limits that neither count nor drop spared messages.
    pub(super) fn exempt_limits(&self, settings: &QueueSettings) -> Limits {
        let spared = self.spared.as_ref().filter(|_| settings.overflow.evicts());
        spared.map(|it| it.exempt).unwrap_or_default()
    }

    /// Whether a message is still to be delivered, if it has neither a row nor a delivery.
    pub(super) fn is_queued(&self, offset: Offset) -> bool {
        offset >= self.cursor
            && !self.passed.is_some_and(|(from, to)| (from..to).contains(&offset.0))
    }

    /// Adds a later message to the [`passed`](Self::passed) range, if it is the next one. The
    /// message must have a row or a delivery, unless it is leaving the queue.
    pub(super) fn pass(&mut self, offset: Offset) {
        if self.spared.as_ref().is_none_or(|it| offset.0 < it.end) {
            return;
        }
        let ahead = self.passed.filter(|(_, to)| *to > self.cursor.0);
        let (from, to) = ahead.unwrap_or((offset.0, offset.0));
        self.passed = Some((from, to + u64::from(offset.0 == to)));
    }
}
