//! Refuses the produce requests that have waited too long in a connection's socket.
//!
//! While the node does not read, the client's timers run. librdkafka gives a request 60 s, and then
//! closes the connection. With many producers on a full link, most requests would be stored after
//! that, and again when they are retried. Refusing all that are buffered lets the client start
//! afresh, with its oldest batch.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The number of requests of 1 MB that the socket buffers can hold: Linux grows them to 4 MiB for
/// sending, and 32 MiB for receiving.
const BUFFERED_REQUESTS: usize = 40;
/// The longest time from sending a request to its response, at the pace of its predecessor.
const AGE_MAX: Duration = Duration::from_secs(40);
/// A wait of this length shows that the socket is empty. Clients back off for longer.
pub(super) const WAIT_MIN: Duration = Duration::from_millis(50);
/// Ends the refusals for a client that never pauses.
const REFUSAL_MAX: Duration = Duration::from_secs(5);

/// An upper bound on the time for which the requests in a socket have waited.
#[derive(Default)]
pub(super) struct SocketBacklog {
    /// The pauses before the last requests, since the socket was last empty.
    pauses: VecDeque<Duration>,
    refuses_until: Option<Instant>,
}

impl SocketBacklog {
    /// Records the start of a request, before which the node has `paused`.
    pub(super) fn on_request(&mut self, paused: Duration, was_empty: bool, now: Instant) {
        if was_empty || self.refuses_until.is_some_and(|until| until <= now) {
            *self = Self::default();
        } else if paused >= WAIT_MIN || !self.pauses.is_empty() {
            self.pauses.truncate(BUFFERED_REQUESTS - 1);
            self.pauses.push_front(paused);
            if self.pauses.iter().sum::<Duration>() + paused > AGE_MAX {
                self.refuses_until.get_or_insert(now + REFUSAL_MAX);
            }
        }
    }

    /// Whether the current request must be refused.
    pub(super) fn is_overdue(&self) -> bool {
        self.refuses_until.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of requests that are accepted, up to 100, with this pause before each.
    fn accepted(backlog: &mut SocketBacklog, paused_ms: u64, now: Instant) -> usize {
        let accepts = |_: &u32| {
            backlog.on_request(Duration::from_millis(paused_ms), false, now);
            !backlog.is_overdue()
        };
        (0..100).take_while(accepts).count()
    }

    #[test]
    fn only_requests_that_may_outlast_the_client_are_refused() {
        let count = |paused_ms| accepted(&mut SocketBacklog::default(), paused_ms, Instant::now());
        assert_eq!([900, 4_000, 24_000].map(count), [100, 9, 0]);
    }

    #[test]
    fn refusals_last_until_the_socket_is_empty_or_the_limit() {
        let now = Instant::now();
        for (was_empty, at) in [(true, now), (false, now + REFUSAL_MAX)] {
            let mut backlog = SocketBacklog::default();
            accepted(&mut backlog, 24_000, now);
            assert!((0..50).all(|_| accepted(&mut backlog, 0, now) == 0));
            backlog.on_request(Duration::ZERO, was_empty, at);
            assert_eq!(accepted(&mut backlog, 900, at), 100);
        }
    }
}
