//! Measures how well a peer responds, from the clock polls on its control connection. The
//! measurements outlast the connection, because a lossy link reconnects often.

use std::collections::VecDeque;
use std::time::Duration;

use kontiki_storage::id::NodeId;
use tokio::time::Instant;

use crate::clocks::POLL_INTERVAL;

/// The number of samples from which a link's state is computed.
const SAMPLES_MAX: usize = 20;
/// The number of samples on a connection before its shortest round trip counts.
const SAMPLES_MIN: usize = 4;
/// A link's delay ignores this many of the longest samples, which single pauses may cause.
const OUTLIERS: usize = 2;
/// A round trip is late if it exceeds twice the shortest one by this margin.
const LATE_MARGIN: Duration = Duration::from_millis(30);
/// A link is probed while one of this many latest samples has a late round trip.
const PROBED_SAMPLES: usize = 5;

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
    /// Whether the link is connected through a third node.
    pub is_relayed: bool,
}

/// The round trips of one poll interval.
struct Sample {
    poll: Duration,
    /// The longest round trip of the poll and of the probes that followed it.
    longest: Duration,
}

pub(super) struct Contact {
    responded_at: Instant,
    /// The newest sample is first.
    samples: VecDeque<Sample>,
    /// The number of samples on the current connection.
    polls: usize,
    is_closed: bool,
    /// When the peer last connected to this node through a relay.
    pub(super) peer_relayed_at: Option<Instant>,
}

impl Contact {
    pub(super) fn new() -> Self {
        Self {
            responded_at: Instant::now(),
            samples: VecDeque::new(),
            polls: 0,
            is_closed: false,
            peer_relayed_at: None,
        }
    }

    pub(super) fn on_connected(&mut self) {
        (self.responded_at, self.is_closed) = (Instant::now(), false);
    }

    pub(super) fn on_response(&mut self, round_trip: Duration) {
        self.samples.truncate(SAMPLES_MAX - 1);
        self.samples.push_front(Sample { poll: round_trip, longest: round_trip });
        (self.responded_at, self.polls) = (Instant::now(), self.polls + 1);
    }

    /// Whether the link may be losing packets, so that it needs probes between its polls. TCP
    /// repairs most losses on a busy connection quickly, so the polls alone rarely show them.
    pub(super) fn needs_probes(&self) -> bool {
        let Some(shortest) = self.shortest() else { return false };
        self.samples.iter().take(PROBED_SAMPLES).any(|it| it.longest > shortest * 2 + LATE_MARGIN)
    }

    pub(super) fn on_probe(&mut self, round_trip: Duration) {
        if let Some(sample) = self.samples.front_mut() {
            sample.longest = sample.longest.max(round_trip);
        }
    }

    fn shortest(&self) -> Option<Duration> {
        self.samples.iter().take(self.polls.min(SAMPLES_MAX / 2)).map(|it| it.poll).min()
    }

    pub(super) fn on_disconnected(&mut self, was_relayed: bool) {
        // A relayed connection also closes when the relay exits.
        self.is_closed = !was_relayed && self.responded_at.elapsed() < POLL_INTERVAL * 2;
        self.polls = 0;
    }

    pub(super) fn state(&self, node: NodeId) -> LinkState {
        let silence = self.responded_at.elapsed();
        let mut sorted = Vec::from_iter(self.samples.iter().map(|it| it.longest));
        sorted.sort_unstable();
        let long = sorted.into_iter().nth_back(OUTLIERS).unwrap_or_default();
        let overdue = silence.saturating_sub(POLL_INTERVAL * 3 / 2);
        LinkState {
            node,
            silence,
            round_trip: self.shortest().filter(|_| self.polls >= SAMPLES_MIN),
            delay: long.max(overdue),
            is_closed: self.is_closed,
            is_relayed: false,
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
    async fn a_late_poll_starts_probes_that_raise_the_delay_until_they_are_fast() {
        let (mut contact, ms) = (Contact::new(), Duration::from_millis);
        let mut poll = |poll_ms, probe_ms| {
            contact.on_response(ms(poll_ms));
            let is_probed = contact.needs_probes();
            if is_probed {
                contact.on_probe(ms(probe_ms));
            }
            (is_probed, contact.state(NodeId(2)).delay.as_millis())
        };
        let lossy = [2, 20, 60, 2, 2].map(|poll_ms| poll(poll_ms, 400));
        assert_eq!(lossy, [(false, 0), (false, 0), (true, 2), (true, 20), (true, 400)]);
        assert_eq!([(); 5].map(|()| poll(2, 2).0), [true, true, true, true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_ends_after_a_silence_or_at_a_relay_was_not_closed() {
        for (silence_ms, was_relayed, is_closed) in
            [(900, false, true), (5_000, false, false), (900, true, false)]
        {
            let mut contact = Contact::new();
            tokio::time::advance(Duration::from_millis(silence_ms)).await;
            contact.on_disconnected(was_relayed);
            assert_eq!(contact.state(NodeId(2)).is_closed, is_closed);
            contact.on_connected();
            assert!(!contact.state(NodeId(2)).is_closed);
        }
    }
}
