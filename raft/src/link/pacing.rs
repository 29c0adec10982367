//! Batches the work of a follower that no write is waiting for.
//!
//! A small entry costs a follower a request, a sync and an apply, whatever its size. Two rules
//! share these among several entries:
//!
//! - A fast follower whose response came after a quorum's is a *spare*. It gets at most one request
//!   in `raft.replication_gather_ms`, unless the other followers are late with an entry.
//! - A follower applies entries when it learns that they are committed, so the commit index is
//!   withheld from requests until it covers enough of them.

use std::time::Duration;

use tokio::time::Instant;

use crate::types::LogId;

/// The commit index is sent once this many entries, or bytes of entries, were sent without it.
/// Larger batches would delay the follower's next append while it applies them.
const UNANNOUNCED_ENTRIES_MAX: usize = 16;
const UNANNOUNCED_BYTES_MAX: usize = 32 << 10;

/// A slower response has probably waited for a slow disk or link.
const FAST_RESPONSE: Duration = Duration::from_millis(4);

/// A spare gets this many bytes after [`FAST_RESPONSE`]. A write that suddenly needs it waits for
/// their transfer and sync.
const GATHERED_BYTES_MAX: u64 = 256 << 10;

/// A follower counts as slow after this many slow responses in a row. Fewer may be a busy CPU.
const SLOW_RESPONSES_MIN: u32 = 32;

/// Decides when one replication stream sends entries and the commit index.
pub(super) struct Pacing {
    replication_linger: Duration,
    commit_linger: Duration,
    is_spare: bool,
    slow_responses: u32,
    /// The smoothed time that the follower takes to respond.
    latency: Duration,
    /// The last entry that was sent, or that a quorum is known to have without this follower.
    covered: u64,
    /// A later entry, and the time from which the other followers are late with it.
    awaited: Option<(u64, Instant)>,
    /// Whether the last request left entries unsent. A follower that catches up is not delayed.
    has_backlog: bool,
    sent_at: Instant,
    announced: Option<LogId>,
    announced_at: Instant,
    unannounced_entries: usize,
    unannounced_bytes: usize,
}

/// The facts about a request that determine its pacing.
#[derive(Clone, Copy)]
pub(super) struct Sent {
    /// The index of its last entry, or of the entry that it follows.
    pub(super) last: u64,
    pub(super) entries: usize,
    pub(super) bytes: usize,
    /// Whether its last entry is not committed yet. The commit index will then change again, and
    /// cause another request.
    pub(super) is_uncommitted: bool,
    pub(super) has_backlog: bool,
}

impl Pacing {
    pub(super) fn new(replication_linger: Duration, commit_linger: Duration, now: Instant) -> Self {
        Self {
            replication_linger,
            commit_linger,
            is_spare: false,
            slow_responses: 0,
            latency: Duration::ZERO,
            covered: 0,
            awaited: None,
            has_backlog: false,
            sent_at: now,
            announced: None,
            announced_at: now,
            unannounced_entries: 0,
            unannounced_bytes: 0,
        }
    }

    /// Returns the time before which no entries are sent, if there is one. Call it again then, and
    /// after each append. `last` is the log's last index, and `is_covered` returns whether a quorum
    /// has an index without this follower.
    pub(super) fn paused_until(
        &mut self,
        now: Instant,
        last: u64,
        unsent_bytes: impl FnOnce() -> u64,
        is_covered: impl FnOnce(u64) -> bool,
    ) -> Option<Instant> {
        let mut due = self.sent_at + self.replication_linger;
        if !self.is_spare || self.has_backlog || due <= now {
            return None;
        }
        if unsent_bytes() >= GATHERED_BYTES_MAX {
            due = due.min(self.sent_at + FAST_RESPONSE);
        }
        if let Some((index, _)) = self.awaited.take_if(|(index, _)| is_covered(*index)) {
            self.covered = index;
        }
        if last > self.covered {
            // On a busy CPU, all responses take longer, and more requests would make that worse.
            self.awaited.get_or_insert((last, now + FAST_RESPONSE.max(self.latency * 2)));
        }
        Some(self.awaited.map_or(due, |(_, late_at)| late_at.min(due))).filter(|due| now < *due)
    }

    /// Returns the time from which the commit index is sent even without entries.
    pub(super) fn commit_due(&self) -> Instant {
        self.sent_at + self.commit_linger
    }

    /// Records a response, and returns whether the follower is fast enough to be a spare. Slow
    /// syncs are shared anyway, and either follower's next one may end first.
    pub(super) fn on_response(&mut self, latency: Duration) -> bool {
        // The cap keeps a past stall of this follower from hiding one of another.
        self.latency = (self.latency * 7 + latency.min(FAST_RESPONSE * 2)) / 8;
        let is_slow = latency >= FAST_RESPONSE;
        self.slow_responses = if is_slow { self.slow_responses.saturating_add(1) } else { 0 };
        self.slow_responses < SLOW_RESPONSES_MIN
    }

    pub(super) fn set_spare(&mut self, is_spare: bool) {
        self.is_spare = is_spare;
    }

    /// Records a request, and returns whether the current commit index is due.
    pub(super) fn on_sent(&mut self, sent: Sent, now: Instant) -> bool {
        (self.sent_at, self.has_backlog) = (now, sent.has_backlog);
        (self.covered, self.awaited) = (sent.last, None);
        self.unannounced_entries += sent.entries;
        self.unannounced_bytes += sent.bytes;
        let withholds = sent.is_uncommitted
            && now < self.announced_at + self.commit_linger
            && self.unannounced_entries < UNANNOUNCED_ENTRIES_MAX
            && self.unannounced_bytes < UNANNOUNCED_BYTES_MAX;
        if !withholds {
            (self.announced_at, self.unannounced_entries, self.unannounced_bytes) = (now, 0, 0);
        }
        !withholds
    }

    /// Returns the commit index for a request of the leader of `term`: `commit` if it is due, or
    /// else the last one sent. An index of an earlier term is never repeated, because a follower
    /// would then take its leader for a new one, and accept entries on a full disk.
    pub(super) fn announce(
        &mut self,
        commit: Option<LogId>,
        term: u64,
        is_due: bool,
    ) -> Option<LogId> {
        if is_due || self.announced.is_none_or(|id| id.leader_id.term != term) {
            self.announced = commit;
        }
        self.announced
    }
}

#[cfg(test)]
mod tests;
