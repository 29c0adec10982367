//! Refuses the produce requests that have waited too long in a connection's socket.
//!
//! While the node does not read, the client's timers run. librdkafka gives a request 60 s, and then
//! closes the connection. With many producers on a full link, most requests would be stored after
//! that, and again when they are retried. Refusing all that are buffered lets the client start
//! afresh, with its oldest batch.

use std::time::Duration;

use tokio::time::Instant;

/// The number of requests of 1 MB that the socket buffers of two Linux hosts can hold.
const BUFFERED_REQUESTS: u32 = 8;
/// The longest estimated time from sending a request to its response.
const AGE_MAX: Duration = Duration::from_secs(45);
/// A wait for the next request shows that the socket is empty. Clients back off for longer.
const IDLE_MIN: Duration = Duration::from_millis(50);
/// Ends the refusals for a client that never pauses.
const REFUSAL_MAX: Duration = Duration::from_secs(5);

/// Estimates for how long the requests in a socket have waited.
#[derive(Default)]
pub(super) struct SocketBacklog {
    /// A decaying sum of the pauses before the last requests.
    age: Duration,
    refuses_until: Option<Instant>,
}

impl SocketBacklog {
    /// Records the start of a request. The node has `paused` before it, and then waited `idle`.
    pub(super) fn on_request(&mut self, paused: Duration, idle: Duration, now: Instant) {
        if idle >= IDLE_MIN || self.refuses_until.is_some_and(|until| until <= now) {
            *self = Self::default();
            return;
        }
        self.age = self.age - self.age / BUFFERED_REQUESTS + paused;
        // The request will take about as long as its predecessor.
        if self.age + paused > AGE_MAX {
            self.refuses_until.get_or_insert(now + REFUSAL_MAX);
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
    fn accepted(backlog: &mut SocketBacklog, paused_s: u64, now: Instant) -> usize {
        let accepts = |_: &u32| {
            backlog.on_request(Duration::from_secs(paused_s), Duration::ZERO, now);
            !backlog.is_overdue()
        };
        (0..100).take_while(accepts).count()
    }

    #[test]
    fn only_requests_that_would_outlast_the_client_are_refused() {
        let counts =
            [4, 10, 24].map(|it| accepted(&mut SocketBacklog::default(), it, Instant::now()));
        assert_eq!(counts, [100, 4, 0]);
    }

    #[test]
    fn refusals_last_until_the_socket_is_empty_or_the_limit() {
        let now = Instant::now();
        for (idle, at) in [(IDLE_MIN, now), (Duration::ZERO, now + REFUSAL_MAX)] {
            let mut backlog = SocketBacklog::default();
            accepted(&mut backlog, 24, now);
            assert!((0..50).all(|_| accepted(&mut backlog, 0, now) == 0));
            backlog.on_request(Duration::ZERO, idle, at);
            assert_eq!(accepted(&mut backlog, 4, at), 100);
        }
    }
}
