//! The Raft log of one shard on the node-wide log store.
//!
//! [`ShardLog`] is shared by openraft's writer (`store`), its readers (`reader`) and the node's
//! group commit thread, which does all writes to storage. Recent entries stay in memory (`tail`),
//! so that they are replicated and applied without disk reads.

mod reader;
pub(crate) mod retention;
mod store;
mod tail;
pub(crate) mod transfers;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use kontiki_lock::Mutex;
use kontiki_storage::engine::{Engine, KeyRange, Order, Row, ScanLimit};
use kontiki_storage::id::{SegmentId, ShardId};
use kontiki_storage::{Family, View, key};
use tokio::sync::watch;

pub(crate) use self::reader::LogReader;
pub(crate) use self::store::LogStore;
pub(crate) use self::tail::TailBudget;
use crate::codec;
use crate::committer::CommitQueue;
use crate::damage::DamageMonitor;
use crate::types::{Entry, LogId, Vote};
use tail::Tail;
use transfers::Transfers;

/// The maximum log scans per call when searching stored entries for segment references.
const SEARCH_SCANS: usize = 8;

/// The resources shared by all logs of a node.
#[derive(Clone)]
pub(crate) struct LogContext {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) payloads: Arc<DamageMonitor>,
    pub(crate) queue: CommitQueue,
    pub(crate) budget: Arc<TailBudget>,
    pub(crate) inline_bytes_max: usize,
    pub(crate) append_bytes_max: usize,
}

/// One shard's log.
pub(crate) struct ShardLog {
    pub(crate) shard: ShardId,
    context: LogContext,
    inner: Mutex<Inner>,
    /// Held during an append, from writing its payloads until its entries are visible in memory.
    storing: Mutex<()>,
    /// Indexes of the entries, stored before this log was opened, that must still be scanned to
    /// learn which payload files they use.
    unsearched: Mutex<Range<u64>>,
    /// Whether an error was already logged while scanning old entries for the payload files they
    /// use.
    search_failed: AtomicBool,
    pub(crate) transfers: Transfers,
    /// The last index for which a purge was requested from openraft.
    purge_requested: AtomicU64,
    /// See [`Self::take_unsendable`]: that index plus one, or 0.
    unsendable: AtomicU64,
    /// Whether corrupt or unreadable log data was found.
    corrupt: AtomicBool,
    /// Whether a read of the log has failed with an I/O error.
    unreadable: AtomicBool,
    /// The highest index whose entry is durable on this node.
    flushed: watch::Sender<u64>,
    /// The highest appended index, durable or not.
    appended: watch::Sender<u64>,
}

struct Inner {
    purged: Option<LogId>,
    last: Option<LogId>,
    vote: Option<Vote>,
    tail: Tail,
}

impl ShardLog {
    /// Opens the stored log of a shard.
    ///
    /// # Errors
    /// Fails on a storage error. A row that cannot be decoded is reported as corruption.
    pub(crate) fn open(shard: ShardId, context: LogContext) -> std::io::Result<Arc<Self>> {
        let view: &dyn View = context.engine.as_ref();
        let get = |key: &[u8]| view.get(Family::Log, key).map_err(crate::error::io);
        let vote = get(&key::raft_vote(shard))?
            .map(codec::decode_vote)
            .transpose()
            .map_err(|error| crate::error::corrupt("vote row", &error))?;
        let purged = get(&key::raft_purged(shard))?
            .map(codec::decode_log_id)
            .transpose()
            .map_err(|error| crate::error::corrupt("purged row", &error))?;
        let last = last_row(view, shard)?.or(purged);
        let flushed = last.map_or(0, |id| id.index);
        let tail = Tail::new(context.budget.clone(), flushed + 1);
        let inner = Mutex::new(Inner { purged, last, vote, tail });
        let unsearched = Mutex::new(0..flushed + 1);
        let (appended, _) = watch::channel(flushed);
        let (flushed, _) = watch::channel(flushed);
        Ok(Arc::new(Self {
            shard,
            context,
            inner,
            storing: Mutex::new(()),
            unsearched,
            search_failed: AtomicBool::new(false),
            transfers: Transfers::default(),
            purge_requested: AtomicU64::new(0),
            unsendable: AtomicU64::new(0),
            corrupt: AtomicBool::new(false),
            unreadable: AtomicBool::new(false),
            flushed,
            appended,
        }))
    }

    /// Returns the persisted vote.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.inner.lock().vote
    }

    /// Returns the id of the last entry, which may have been purged.
    pub(crate) fn last_id(&self) -> Option<LogId> {
        self.inner.lock().last
    }

    /// Records that the entries up to `index` are durable on this node.
    pub(crate) fn set_flushed(&self, index: u64) {
        self.flushed.send_if_modified(|flushed| {
            let newer = index > *flushed;
            *flushed = index.max(*flushed);
            newer
        });
        self.inner.lock().tail.evict(index);
    }

    /// Subscribes to the index of the last appended entry.
    pub(crate) fn appended(&self) -> watch::Receiver<u64> {
        self.appended.subscribe()
    }

    /// Waits until the entry at `index` is durable on this node.
    pub(crate) async fn wait_flushed(&self, index: u64) -> std::io::Result<()> {
        if *self.flushed.borrow() >= index {
            return Ok(());
        }
        let mut receiver = self.flushed.subscribe();
        let waited = receiver.wait_for(|flushed| *flushed >= index).await;
        waited.map(|_| ()).map_err(|_| std::io::Error::other("the log is closed"))
    }

    /// Returns the first unpurged index and the last index.
    pub(crate) fn bounds(&self) -> (u64, u64) {
        let inner = self.inner.lock();
        let last = inner.last.map_or(0, |id| id.index);
        (inner.purged.map_or(0, |id| id.index + 1), last)
    }

    /// Returns the index up to which to purge the log. What remains is at most about `bytes` bytes
    /// and `entries` applied entries; entries after `applied` always remain.
    pub(crate) fn purge_target(&self, applied: u64, entries: u64, bytes: u64) -> u64 {
        let by_count = applied.saturating_sub(entries);
        // Round down, so that the log is purged in larger steps and with fewer writes.
        let by_count = by_count - by_count % tail::SAMPLE_EVERY;
        by_count.max(self.inner.lock().tail.index_before(bytes)).min(applied)
    }

    /// See [`Shard::lag_bytes`](crate::Shard::lag_bytes).
    pub(crate) fn bytes_after(&self, index: u64) -> Option<u64> {
        self.inner.lock().tail.bytes_after(index)
    }

    /// Returns the index up to which openraft was asked to purge the log. It postpones the purge
    /// while it sends those entries to a follower, so such sends must be stopped.
    pub(crate) fn purge_requested(&self) -> u64 {
        self.purge_requested.load(Ordering::Relaxed)
    }

    pub(crate) fn set_purge_requested(&self, index: u64) {
        self.purge_requested.fetch_max(index, Ordering::Relaxed);
    }

    /// Returns an index from which entries could not be sent to a follower since the last call,
    /// because one has a damaged payload that was not repaired.
    pub(crate) fn take_unsendable(&self) -> Option<u64> {
        self.unsendable.swap(0, Ordering::Relaxed).checked_sub(1)
    }

    /// Drops durable entries up to `index` from memory; no reader is expected to need them.
    pub(crate) fn trim_tail(&self, index: u64) {
        let flushed = *self.flushed.borrow();
        self.inner.lock().tail.trim(index.min(flushed));
    }

    /// Returns the first index whose purge has not been written to storage.
    pub(crate) fn first_stored(&self) -> std::io::Result<u64> {
        let purged = self.context.engine.get(Family::Log, &key::raft_purged(self.shard));
        let purged = purged.map_err(|error| self.storage_error(error))?.map(codec::decode_log_id);
        let purged = purged.transpose().map_err(|error| self.decode_failed(&error))?;
        Ok(purged.map_or(0, |id| id.index + 1))
    }

    /// Returns the last index, including an append that has already written its payloads.
    pub(crate) fn last_stored(&self) -> u64 {
        drop(self.storing.lock());
        self.bounds().1
    }

    /// Returns the payload segment files that this log's entries still use. A purged entry counts
    /// until its purge is written. Segments created after the call starts are not covered.
    ///
    /// Returns `None` until all entries from before the log was opened have been scanned; each call
    /// scans some more. A corrupt entry stops the scan until it is purged.
    pub(crate) fn segments(&self) -> std::io::Result<Option<Vec<SegmentId>>> {
        // Wait for any append in progress: it may have written payloads whose log entries are not
        // visible yet.
        drop(self.storing.lock());
        let first = self.first_stored()?;
        let mut unsearched = self.unsearched.lock();
        unsearched.start = unsearched.start.max(first);
        for _ in 0..SEARCH_SCANS {
            if unsearched.is_empty() {
                break;
            }
            match self.search(&unsearched) {
                Ok(next) => unsearched.start = next,
                Err(error) => {
                    if !self.search_failed.swap(true, Ordering::Relaxed) {
                        tracing::warn!(shard = %self.shard, %error,
                            "failed to read a log entry; segments are kept until it is purged");
                    }
                    break;
                }
            }
        }
        Ok(unsearched.is_empty().then(|| self.inner.lock().tail.segments_from(first)))
    }

    /// Scans some entries from the start of `indexes`, and records which payload segments they use.
    /// Returns the index to continue from.
    ///
    /// A failure here does not mark the log as corrupt: the bad entry may be purged without ever
    /// being needed. If it is needed, applying or replicating it detects the corruption.
    fn search(&self, indexes: &Range<u64>) -> std::io::Result<u64> {
        let mut next = indexes.end;
        for (_, row) in self.rows(indexes.start, indexes.end).map_err(crate::error::io)? {
            let entry =
                codec::decode_row(row).map_err(|error| crate::error::corrupt("log row", &error))?;
            self.inner.lock().tail.record_segments(&entry);
            next = entry.log_id.index + 1;
        }
        Ok(next)
    }

    /// Returns the log id before `id`, or `id` if that entry is unavailable. Used only by the
    /// deliberate bug [`Mutant::ApplyTwiceAfterCrash`].
    pub(crate) fn previous_log_id(&self, id: Option<LogId>) -> Option<LogId> {
        let id = id?;
        let (first, _) = self.bounds();
        if id.index <= first + 1 {
            return Some(id);
        }
        let rows = self.rows(id.index - 1, id.index).unwrap_or_default();
        let row = rows.into_iter().next().and_then(|(_, row)| codec::decode_row(row).ok());
        Some(row.map_or(id, |entry| entry.log_id))
    }

    fn rows(&self, from: u64, to: u64) -> Result<Vec<Row>, kontiki_storage::Error> {
        let view: &dyn View = self.context.engine.as_ref();
        let limit = ScanLimit { rows: 256, bytes: 4 << 20 };
        view.scan(Family::Log, key::raft_entries(self.shard, from, to), Order::Forward, limit)
    }

    /// Converts a storage error, and records whether it means that this log is corrupt.
    fn storage_error(&self, error: kontiki_storage::Error) -> std::io::Error {
        self.unreadable.fetch_or(error.is_unreadable(), Ordering::AcqRel);
        if error.is_corrupt() {
            self.corrupt.store(true, Ordering::Release);
        }
        crate::error::io(error)
    }

    fn decode_failed(&self, error: &codec::DecodeError) -> std::io::Error {
        self.corrupt.store(true, Ordering::Release);
        crate::error::corrupt("log row", error)
    }

    /// Whether a read of this log has failed with an I/O error, which may be transient.
    pub(crate) fn is_unreadable(&self) -> bool {
        self.unreadable.load(Ordering::Acquire)
    }

    /// Whether corrupt or unreadable data was found in this log.
    pub(crate) fn is_corrupt(&self) -> bool {
        self.corrupt.load(Ordering::Acquire)
    }
}

fn last_row(view: &dyn View, shard: ShardId) -> std::io::Result<Option<LogId>> {
    let range: KeyRange = key::raft_entries(shard, 0, u64::MAX);
    let limit = ScanLimit { rows: 1, bytes: usize::MAX };
    let rows = view.scan(Family::Log, range, Order::Reverse, limit).map_err(crate::error::io)?;
    let last = rows.into_iter().next().map(|(_, row)| codec::decode_row_log_id(row));
    last.transpose().map_err(|error| crate::error::corrupt("last log row", &error))
}

/// A run of consecutive log entries.
type Entries = Vec<Entry>;
