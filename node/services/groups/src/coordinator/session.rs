//! The session timer of a member.
//!
//! Heartbeats are not stored, so a new coordinator must start every session again. Each leader
//! change would then keep a dead member's partitions unread for another session timeout. To halve
//! that delay, the coordinator stores which members have been silent for half of their session.

use minicbor::{Decode, Encode};

/// The silence of a shorter session is not stored. Kafka's clients send a heartbeat every 3 s, so
/// with a session of 6 s, each heartbeat would store the whole group twice.
const SESSION_MS_MIN: u32 = 10_000;

/// The stored part of a session that passed without a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Silence {
    #[n(0)]
    ms: u32,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct SessionTimer {
    deadline: u64,
    session_ms: u32,
}

impl SessionTimer {
    /// Starts a session, of which `silence` has already passed.
    pub(super) fn start(now: u64, session_ms: u32, silence: Option<Silence>) -> Self {
        let left_ms = session_ms.saturating_sub(silence.map_or(0, |silence| silence.ms));
        Self { deadline: now + u64::from(left_ms), session_ms }
    }

    pub(super) fn is_expired(self, now: u64) -> bool {
        self.deadline <= now
    }

    /// Returns the silence to store at the time `now`.
    pub(super) fn silence(self, now: u64) -> Option<Silence> {
        (self.halfway() <= now).then_some(Silence { ms: self.session_ms / 2 })
    }

    /// Returns the next time at which the session expires or its silence must be stored.
    pub(super) fn due_ms(self, stored: Option<Silence>) -> u64 {
        if stored.is_some() { self.deadline } else { self.halfway() }
    }

    fn halfway(self) -> u64 {
        let left_ms =
            if self.session_ms < SESSION_MS_MIN { 0 } else { self.session_ms.div_ceil(2) };
        self.deadline.saturating_sub(left_ms.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_heartbeats_of_a_short_session_store_nothing() {
        let timer = SessionTimer::start(0, 6_000, None);
        assert_eq!((timer.silence(3_100), timer.due_ms(None)), (None, 6_000));
    }
}
