//! Measures how well a peer responds, from the clock polls on its control connection. The
//! measurements outlast the connection, because a lossy link reconnects often.

use std::collections::VecDeque;
use std::time::Duration;

use kontiki_storage::id::NodeId;
use tokio::time::Instant;

use crate::clocks::POLL_INTERVAL;

/// The number of round trips from which a link's state is computed.
const SAMPLES_MAX: usize = 20;
/// The number of round trips on a connection before its shortest one counts.
const SAMPLES_MIN: usize = 4;
/// A link's delay ignores this many of the longest round trips, which single pauses may cause.
const OUTLIERS: usize = 2;

/// The state of the link from this node to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkState {
    /// The peer.
    pub node: NodeId,
    /// The time since the peer last responded. A working link is polled every second.
    pub silence: Duration,
    /// The shortest recent round trip; `None` unless the link has been up for several polls.
    pub round_trip: Option<Duration>,
    /// A long recent round trip, which includes queueing and retransmissions.
    pub delay: Duration,
    /// Whether the last connection was closed instead of timing out, as when the peer exits.
    pub is_closed: bool,
}

pub(super) struct Contact {
    responded_at: Instant,
    /// The newest round trip is first.
    round_trips: VecDeque<Duration>,
    /// The number of round trips on the current connection.
    polls: usize,
    is_closed: bool,
}

impl Contact {
    pub(super) fn new() -> Self {
        let round_trips = VecDeque::new();
        Self { responded_at: Instant::now(), round_trips, polls: 0, is_closed: false }
    }

    pub(super) fn on_connected(&mut self) {
        (self.responded_at, self.is_closed) = (Instant::now(), false);
    }

    pub(super) fn on_response(&mut self, round_trip: Duration) {
        self.round_trips.truncate(SAMPLES_MAX - 1);
        self.round_trips.push_front(round_trip);
        (self.responded_at, self.polls) = (Instant::now(), self.polls + 1);
    }

    pub(super) fn on_disconnected(&mut self) {
        (self.polls, self.is_closed) = (0, self.responded_at.elapsed() < POLL_INTERVAL * 2);
    }

    pub(super) fn state(&self, node: NodeId) -> LinkState {
        let silence = self.responded_at.elapsed();
        let shortest = self.round_trips.iter().take(self.polls.min(SAMPLES_MAX / 2)).min().copied();
        let mut sorted = Vec::from_iter(self.round_trips.iter().copied());
        sorted.sort_unstable();
        let long = sorted.into_iter().nth_back(OUTLIERS).unwrap_or_default();
        let overdue = silence.saturating_sub(POLL_INTERVAL * 3 / 2);
        LinkState {
            node,
            silence,
            round_trip: shortest.filter(|_| self.polls >= SAMPLES_MIN),
            delay: long.max(overdue),
            is_closed: self.is_closed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measure(round_trips_ms: &[u64]) -> (Option<u128>, u128) {
        let mut contact = Contact::new();
        round_trips_ms.iter().for_each(|ms| contact.on_response(Duration::from_millis(*ms)));
        let state = contact.state(NodeId(2));
        (state.round_trip.map(|it| it.as_millis()), state.delay.as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn retransmissions_raise_the_delay_but_single_pauses_do_not() {
        assert_eq!(measure(&[]), (None, 0));
        assert_eq!(measure(&[2, 2, 2]), (None, 2));
        assert_eq!(measure(&[2, 900, 2, 9_000]), (Some(2), 2));
        assert_eq!(measure(&[2, 202, 2, 602, 202]), (Some(2), 202));
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_ends_after_a_silence_was_not_closed() {
        for (silence_ms, is_closed) in [(900, true), (5_000, false)] {
            let mut contact = Contact::new();
            tokio::time::advance(Duration::from_millis(silence_ms)).await;
            contact.on_disconnected();
            assert_eq!(contact.state(NodeId(2)).is_closed, is_closed);
            contact.on_connected();
            assert!(!contact.state(NodeId(2)).is_closed);
        }
    }
}
