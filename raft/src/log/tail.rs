//! An in-memory cache of a log's newest entries, within a budget shared by all shards of the node.
//!
//! Entries that are not durable yet are always cached; durable ones while the budget allows.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kontiki_storage::id::SegmentId;

use crate::types::{Entry, entry_size};

/// The memory budget that the log caches of all shards on a node share, in bytes.
#[derive(Debug)]
pub(crate) struct TailBudget {
    used: AtomicUsize,
    max: usize,
}

impl TailBudget {
    pub(crate) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), max })
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    fn is_exceeded(&self) -> bool {
        self.used() > self.max
    }
}

/// The log's total size is sampled once per this many entries, and once per `SAMPLE_BYTES` bytes.
pub(super) const SAMPLE_EVERY: u64 = 256;
const SAMPLE_BYTES: u64 = 4 << 20;

pub(crate) struct Tail {
    budget: Arc<TailBudget>,
    entries: VecDeque<Entry>,
    /// The index of the first entry in memory, or of the next entry if there is none.
    first: u64,
    /// Total bytes appended since the log was opened. `samples` holds earlier totals as `(index,
    /// total)`.
    appended_bytes: u64,
    samples: VecDeque<(u64, u64)>,
    /// Like a sample, for the index before the first known entry. Its total may be too low.
    base: (u64, u64),
    /// For each payload segment file: the index of the last entry in the whole log that refers to
    /// it.
    segments: BTreeMap<SegmentId, u64>,
}

impl Tail {
    pub(crate) fn new(budget: Arc<TailBudget>, next: u64) -> Self {
        let (samples, segments) = (VecDeque::new(), BTreeMap::new());
        let (entries, base) = (VecDeque::new(), (next.saturating_sub(1), 0));
        Self { budget, entries, first: next, appended_bytes: 0, samples, base, segments }
    }

    pub(crate) fn first(&self) -> u64 {
        self.first
    }

    pub(crate) fn next(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    pub(crate) fn push(&mut self, entry: Entry) {
        let index = entry.log_id.index;
        if self.entries.is_empty() {
            // The cache restarts at this entry, because a snapshot or purge may have skipped
            // indexes.
            self.first = index;
        }
        assert_eq!(index, self.next(), "a log has no gaps");
        let size = entry_size(&entry);
        self.budget.used.fetch_add(size, Ordering::Relaxed);
        let before = self.appended_bytes;
        self.appended_bytes += entry_bytes(&entry);
        let crosses = before / SAMPLE_BYTES < self.appended_bytes / SAMPLE_BYTES;
        if crosses || index.is_multiple_of(SAMPLE_EVERY) {
            self.samples.push_back((index, self.appended_bytes));
        }
        self.record_segments(&entry);
        self.entries.push_back(entry);
    }

    /// Records which payload segment files a log entry refers to.
    pub(crate) fn record_segments(&mut self, entry: &Entry) {
        let crate::types::EntryPayload::Normal(proposal) = &entry.payload else { return };
        let payloads = proposal.commands.iter().flat_map(|command| &command.payloads);
        for location in payloads.filter_map(|payload| payload.location) {
            let last = self.segments.entry(location.segment).or_default();
            *last = entry.log_id.index.max(*last);
        }
    }

    /// Returns the payload segment files that the log entries from index `first` on refer to, and
    /// forgets all others.
    pub(crate) fn segments_from(&mut self, first: u64) -> Vec<SegmentId> {
        self.segments.retain(|_, last| *last >= first);
        self.segments.keys().copied().collect()
    }

    /// Returns the cached entries with indexes in `from..to`. `from` must be at least
    /// [`Self::first`].
    pub(crate) fn range(&self, from: u64, to: u64) -> impl Iterator<Item = &Entry> {
        assert!(from >= self.first, "older entries are read from the engine");
        let skip = (from - self.first) as usize;
        let take = to.saturating_sub(from) as usize;
        self.entries.iter().skip(skip).take(take)
    }

    /// Evicts cached entries up to the durable index `flushed`, while the node's log caches exceed
    /// their memory budget.
    pub(crate) fn evict(&mut self, flushed: u64) {
        while self.budget.is_exceeded() && self.first <= flushed && self.pop_front() {}
    }

    /// Drops the cached entries up to and including index `upto`.
    pub(crate) fn trim(&mut self, upto: u64) {
        while self.first <= upto && self.pop_front() {}
    }

    fn pop_front(&mut self) -> bool {
        let Some(entry) = self.entries.pop_front() else { return false };
        self.budget.used.fetch_sub(entry_size(&entry), Ordering::Relaxed);
        self.first += 1;
        true
    }

    /// Drops the cached entries from index `from` on.
    pub(crate) fn truncate(&mut self, from: u64) {
        while self.next() > from {
            let Some(entry) = self.entries.pop_back() else { break };
            self.budget.used.fetch_sub(entry_size(&entry), Ordering::Relaxed);
        }
        if self.entries.is_empty() {
            self.first = from;
        }
        while self.samples.back().is_some_and(|(index, _)| *index >= from) {
            self.samples.pop_back();
        }
        self.base.0 = self.base.0.min(from.saturating_sub(1));
        // Truncated entries no longer refer to their payload segments. Without this update, a
        // segment would be kept until the log is purged past them, which may never happen.
        for last in self.segments.values_mut() {
            *last = from.saturating_sub(1).min(*last);
        }
    }

    /// Forgets the cached entries and log size samples up to `upto`, after the log was purged to
    /// that index.
    pub(crate) fn purged(&mut self, upto: u64) {
        self.trim(upto);
        while let Some((_, total)) = self.samples.pop_front_if(|(index, _)| *index <= upto) {
            self.base.1 = total;
        }
        self.base.0 = self.base.0.max(upto);
    }

    /// Returns the size of the entries after `index`: exactly if they are cached, and otherwise
    /// from the sample before them. `None` if they are purged or were appended before this cache.
    pub(crate) fn bytes_after(&self, index: u64) -> Option<u64> {
        if index + 1 >= self.first && index >= self.base.0 {
            return Some(self.range(index + 1, u64::MAX).map(entry_bytes).sum());
        }
        let after = self.samples.partition_point(|(at, _)| *at <= index);
        let (at, total) = after.checked_sub(1).map_or(self.base, |sample| self.samples[sample]);
        (at <= index).then(|| self.appended_bytes - total)
    }

    /// Returns the index that lies roughly `bytes` before the end of the log, rounded down to a
    /// sampled index. Returns 0 if there is no such sample.
    pub(crate) fn index_before(&self, bytes: u64) -> u64 {
        let Some(limit) = self.appended_bytes.checked_sub(bytes) else { return 0 };
        let after = self.samples.partition_point(|(_, at)| *at <= limit);
        after.checked_sub(1).map_or(0, |at| self.samples[at].0)
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        while self.pop_front() {}
    }
}

/// Returns the approximate size of an entry on disk.
fn entry_bytes(entry: &Entry) -> u64 {
    match &entry.payload {
        crate::types::EntryPayload::Normal(proposal) => proposal.size() as u64 + 64,
        crate::types::EntryPayload::Blank | crate::types::EntryPayload::Membership(_) => 64,
    }
}

#[cfg(test)]
mod tests;
