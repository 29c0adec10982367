//! Applies `raft.copy_bytes_per_second` to a follower that catches up from the log.
//!
//! Only entries that were committed before the replication stream began are limited, so the
//! follower catches up under any load. The limit ends as soon as a write may be waiting for it.

use std::time::Duration;

use tokio::time::Instant;

use super::CopySource;

/// How often a limited stream checks that the other replicas commit without its follower.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The start of a stream is not limited, because any election can leave a follower slightly behind.
const EXEMPT_BYTES: usize = 1 << 20;

/// The rate limit of one replication stream.
#[derive(Default)]
pub(super) struct CatchUp {
    /// The index from which entries are not limited; `None` before the first request.
    end: Option<u64>,
    sent_bytes: usize,
    /// When the next request is due, and the rate from which that follows.
    pause: Option<(Instant, u64)>,
    /// The time of the next check, and the index that a quorum must have by then.
    check: Option<(Instant, u64)>,
}

impl CatchUp {
    /// Records a request of `bytes` that ends at the index `last`.
    pub(super) fn on_sent(&mut self, source: &CopySource, bytes: usize, last: u64, commit: u64) {
        self.sent_bytes = self.sent_bytes.saturating_add(bytes);
        let is_limited =
            last < *self.end.get_or_insert(commit) && bytes > 0 && self.sent_bytes > EXEMPT_BYTES;
        let reserved = is_limited.then(|| source.reserve(bytes as u64)).flatten();
        self.pause = reserved.map(|period| (period.end, source.rate()));
        self.check.get_or_insert_with(|| (Instant::now(), commit));
    }

    /// Returns the time before which nothing is sent, if there is one. `is_spare` returns whether
    /// an index is committed without this follower.
    pub(super) fn paused_until(
        &mut self,
        source: &CopySource,
        last_index: impl FnOnce() -> u64,
        is_spare: impl FnOnce(u64) -> bool,
    ) -> Option<Instant> {
        let (due, _) =
            self.pause.filter(|(due, rate)| Instant::now() < *due && *rate == source.rate())?;
        let (check_at, index) = self.check.as_mut()?;
        if *check_at <= Instant::now() {
            if !is_spare(*index) {
                (self.end, self.pause) = (Some(0), None);
                return None;
            }
            (*check_at, *index) = (Instant::now() + CHECK_INTERVAL, last_index());
        }
        Some(due.min(*check_at))
    }
}
