//! The batch sizes and delays of a copier. The delays grow with the number of copiers that cause
//! the same load, so that their total work stays bounded.

use std::time::Duration;

use kontiki_base::{Backoff, Code, Error, Kind};
use tokio::time::Instant;

/// The bytes to read for each message of a batch, and the least to read.
const READ_BYTES_PER_MESSAGE: usize = 512;
const READ_BYTES_MIN: usize = 16 << 10;
/// The time after which a failure that usually passes by itself counts as a pause.
const TRANSIENT_MAX: Duration = Duration::from_secs(10);
/// The delay after the first failure. It doubles with each further one.
const BACKOFF_MIN: Duration = Duration::from_millis(10);

/// Adapts a copier's batches to the free capacity of its queue, and delays its retries.
#[derive(Debug)]
pub(crate) struct Pacing {
    batch_max: usize,
    /// The size to which batches grow.
    limit: usize,
    /// The time of the first failure since the last success, and the latest delay.
    failing: Option<(Instant, Duration)>,
}

impl Pacing {
    pub(crate) fn new(limit: usize) -> Self {
        Self { batch_max: limit, limit, failing: None }
    }

    /// Returns the maximum number of messages in the next unit of work.
    pub(crate) fn batch_max(&self) -> usize {
        self.batch_max
    }

    /// Returns the bytes to read next. A full queue then causes only small reads.
    pub(crate) fn read_bytes(&self, capacity: usize) -> u32 {
        let bytes = (self.batch_max.min(capacity) * READ_BYTES_PER_MESSAGE).max(READ_BYTES_MIN);
        u32::try_from(bytes).unwrap_or(u32::MAX)
    }

    pub(crate) fn succeed(&mut self) {
        self.batch_max = (self.batch_max * 2).min(self.limit);
        self.failing = None;
    }

    /// Halves the batch size after `count` messages were refused. Returns `false` if fewer messages
    /// would not help.
    pub(crate) fn shrink(&mut self, count: usize, error: &Error) -> bool {
        if !is_about_messages(error) {
            return false;
        }
        self.batch_max = (count / 2).max(1);
        count > 1
    }

    /// Records a failure while `retrying` copiers of the node are paused. Returns the delay before
    /// the next attempt, and whether the feed counts as paused.
    pub(crate) fn fail(&mut self, error: &Error, retrying: u32) -> (Duration, bool) {
        let longest = shared_interval(retrying).min(Duration::from_secs(10));
        let (since, previous) = self.failing.unwrap_or((Instant::now(), Duration::ZERO));
        let delay = Backoff::new(BACKOFF_MIN, longest).after(previous);
        self.failing = Some((since, delay));
        // A move ends by itself, and reports its own delays.
        let is_lasting = since.elapsed() >= TRANSIENT_MAX && !error.is_moved();
        (delay, !is_transient(error) || is_lasting)
    }
}

/// Returns an interval of at least a second at which `copiers` together propose at most 200
/// commands per second.
pub(crate) fn shared_interval(copiers: u32) -> Duration {
    (Duration::from_millis(5) * copiers).max(Duration::from_secs(1))
}

/// Returns the delay after a read that matched nothing. Every append wakes all `readers` of its
/// partition; with many of them, each should examine several appends at a time.
pub(crate) fn unmatched_delay(readers: u32) -> Duration {
    Duration::from_millis((readers / 20).min(250).into())
}

/// Whether a queue refused messages because of their number or size, or because one is invalid.
fn is_about_messages(error: &Error) -> bool {
    is_full(error) || error.kind == Kind::Invalid
}

/// Whether a queue has no room for the messages at present.
pub(crate) fn is_full(error: &Error) -> bool {
    error.kind == Kind::Throttled
        && error.code.is_state_machine_code()
        && error.code != Code::TRANSACTION_LIMIT
}

/// Whether an error is normal during a leader change or under load.
fn is_transient(error: &Error) -> bool {
    let conflicts =
        [Code::POSITION_CHANGED, Code::TRANSACTION_TIMED_OUT, Code::TRANSACTION_DECIDED];
    error.is_retryable() && !is_about_messages(error) || conflicts.contains(&error.code)
}

#[cfg(test)]
mod tests {
    use kontiki_queues::MESSAGES_MAX;
    use kontiki_state::rejection::{QueueFull, Rejection};
    use kontiki_storage::id::PartitionId;

    use super::*;

    fn full() -> Error {
        Rejection::QueueFull(QueueFull { queue: PartitionId(1), messages: 2, more: 1, limit: 2 })
            .into()
    }

    #[test]
    fn a_refused_batch_shrinks_to_one_message_and_grows_again() {
        let mut pacing = Pacing::new(MESSAGES_MAX);
        assert!(!pacing.shrink(MESSAGES_MAX, &Error::stopping()));
        assert_eq!(pacing.batch_max(), MESSAGES_MAX);
        while pacing.shrink(pacing.batch_max(), &full()) {}
        assert_eq!(pacing.batch_max(), 1);
        (0..10).for_each(|_| pacing.succeed());
        assert_eq!(pacing.batch_max(), MESSAGES_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_queue_is_a_pause_at_once_and_a_missing_leader_only_if_it_lasts() {
        assert_eq!(Pacing::new(MESSAGES_MAX).fail(&full(), 0), (BACKOFF_MIN, true));
        let (mut pacing, error) = (Pacing::new(MESSAGES_MAX), Error::leader_timeout("shard 1"));
        assert_eq!(pacing.fail(&error, 0), (BACKOFF_MIN, false));
        tokio::time::sleep(TRANSIENT_MAX).await;
        assert_eq!(pacing.fail(&error, 0), (BACKOFF_MIN * 2, true));
        pacing.succeed();
        assert_eq!(pacing.fail(&error, 0), (BACKOFF_MIN, false));
    }
}
