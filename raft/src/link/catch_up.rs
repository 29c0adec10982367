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
        // Only a request that has waited for the limit counts against it. A follower with a full
        // disk ends one stream after the other, which would otherwise delay later copies for long.
        let counted = if self.sent_bytes > EXEMPT_BYTES { bytes } else { 0 };
        self.sent_bytes = self.sent_bytes.saturating_add(bytes);
        let is_limited =
            last < *self.end.get_or_insert(commit) && bytes > 0 && self.sent_bytes > EXEMPT_BYTES;
        let reserved = is_limited.then(|| source.reserve(counted as u64)).flatten();
        self.pause = reserved.map(|due| (due, source.rate()));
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

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use kontiki_storage::id::{NodeId, ReplicaId};
    use kontiki_storage::memory::Disk;

    use super::*;
    use crate::log::transfers::Transfers;
    use crate::tests::{config, start};

    #[tokio::test(start_paused = true)]
    async fn rejected_streams_and_copies_delay_a_later_one_by_one_request_at_most() {
        let node = start(config(NodeId(1), &Disk::new()));
        let (source, request_bytes) = (&node.0.source, 2 * EXEMPT_BYTES);
        node.throttle_copies(Some(request_bytes as u64));
        let transfer = Transfers::default().begin(ReplicaId(2), 0);
        for _ in 0..100 {
            let mut stream = CatchUp::default();
            while stream.paused_until(source, || 100, |_| true).is_none() {
                stream.on_sent(source, request_bytes, 1, 100);
            }
            assert!(source.admit(&transfer, request_bytes as u64).now_or_never().is_none());
        }
        assert_eq!(source.reserve(0).unwrap() - Instant::now(), Duration::from_secs(1));
    }
}
