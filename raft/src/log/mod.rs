//! The Raft log of one shard on the node-wide log store.
//!
//! [`ShardLog`] is shared by openraft's writer (`store`), its readers (`reader`) and the committer.
//! Recent entries stay in memory (`tail`), so that replication and apply don't read what was just
//! written. Rows are written by the committer only.

mod reader;
pub(crate) mod retention;
mod store;
mod tail;
pub(crate) mod transfers;

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use kontiki_storage::engine::{Engine, KeyRange, Order, Row, ScanLimit};
use kontiki_storage::id::{SegmentId, ShardId};
use kontiki_storage::payload::Payloads;
use kontiki_storage::{Family, View, key};
use tokio::sync::watch;

pub(crate) use self::reader::LogReader;
pub(crate) use self::store::LogStore;
pub(crate) use self::tail::TailBudget;
use crate::codec;
use crate::committer::CommitQueue;
use crate::types::{Entry, LogId, Vote};
use tail::Tail;
use transfers::Transfers;

/// Scans of stored entries in one search for the segments that they refer to.
const SEARCH_SCANS: usize = 8;

/// What all logs of a node share.
#[derive(Clone)]
pub(crate) struct LogContext {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) payloads: Arc<dyn Payloads>,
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
    /// Held from writing payloads until the entries that refer to them are in the tail.
    storing: Mutex<()>,
    /// Entries from before the log was opened whose segments are not known yet.
    unsearched: Mutex<Range<u64>>,
    /// A failure of that search has been logged.
    search_failed: AtomicBool,
    pub(crate) transfers: Transfers,
    /// The last index that openraft was asked to purge.
    purge_requested: AtomicU64,
    /// Rows were found damaged.
    corrupt: AtomicBool,
    /// The damage is a failed read.
    unreadable: AtomicBool,
    /// The highest index whose entry is durable on this node.
    flushed: watch::Sender<u64>,
    /// The highest index whose entry is here, durable or not.
    appended: watch::Sender<u64>,
}

struct Inner {
    purged: Option<LogId>,
    last: Option<LogId>,
    vote: Option<Vote>,
    tail: Tail,
}

impl ShardLog {
    /// Opens the log as it is on disk.
    ///
    /// # Errors
    /// Storage errors; rows that don't decode are corruption.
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
            corrupt: AtomicBool::new(false),
            unreadable: AtomicBool::new(false),
            flushed,
            appended,
        }))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("no code panics while it holds the log's lock")
    }

    /// The vote as it is on disk.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.lock().vote
    }

    /// The committer has made entries up to this index durable.
    pub(crate) fn set_flushed(&self, index: u64) {
        self.flushed.send_if_modified(|flushed| {
            let newer = index > *flushed;
            *flushed = index.max(*flushed);
            newer
        });
        self.lock().tail.evict(index);
    }

    /// The index of the last entry that was appended; changes as entries come.
    pub(crate) fn appended(&self) -> watch::Receiver<u64> {
        self.appended.subscribe()
    }

    /// Waits until the entry at this index is durable here.
    pub(crate) async fn wait_flushed(&self, index: u64) -> std::io::Result<()> {
        if *self.flushed.borrow() >= index {
            return Ok(());
        }
        let mut receiver = self.flushed.subscribe();
        let waited = receiver.wait_for(|flushed| *flushed >= index).await;
        waited.map(|_| ()).map_err(|_| std::io::Error::other("the log is closed"))
    }

    /// Last index, and the first that is still there.
    pub(crate) fn bounds(&self) -> (u64, u64) {
        let inner = self.lock();
        let last = inner.last.map_or(0, |id| id.index);
        (inner.purged.map_or(0, |id| id.index + 1), last)
    }

    /// The index up to which the log may be purged so that about `bytes_keep` bytes and about
    /// `entries_keep` entries before `applied` remain.
    pub(crate) fn purge_target(&self, applied: u64, entries: u64, bytes: u64) -> u64 {
        let by_count = applied.saturating_sub(entries);
        // Purging a few entries is not worth a row.
        let by_count = by_count - by_count % tail::SAMPLE_EVERY;
        by_count.max(self.lock().tail.index_before(bytes)).min(applied)
    }

    /// The last index that is to be purged. openraft postpones a purge for as long as it streams
    /// earlier entries to a follower, so such a stream has to be ended.
    pub(crate) fn purge_requested(&self) -> u64 {
        self.purge_requested.load(Ordering::Relaxed)
    }

    pub(crate) fn set_purge_requested(&self, index: u64) {
        self.purge_requested.fetch_max(index, Ordering::Relaxed);
    }

    /// Lets go of the tail's memory up to an index: nobody is expected to need it.
    pub(crate) fn trim_tail(&self, index: u64) {
        let flushed = *self.flushed.borrow();
        self.lock().tail.trim(index.min(flushed));
    }

    /// The segments that entries of this log refer to, including entries whose purge has not been
    /// written yet. Segments that were begun after the call are not considered.
    ///
    /// `None`: not known yet, since each call reads only some of the entries that were stored
    /// before the log was opened, or since one of them is damaged and has not been purged yet.
    pub(crate) fn segments(&self) -> std::io::Result<Option<Vec<SegmentId>>> {
        // Whoever has stored payloads before has put their entries into the tail after this.
        drop(self.storing.lock().expect("no code panics while it stores payloads"));
        // Not from memory: a purge may still be waiting for the committer.
        let purged = self.context.engine.get(Family::Log, &key::raft_purged(self.shard));
        let purged = purged.map_err(|error| self.io(error))?.map(codec::decode_log_id);
        let purged = purged.transpose().map_err(|error| self.damaged(&error))?;
        let first = purged.map_or(0, |id| id.index + 1);
        let mut unsearched = self.unsearched.lock().expect("no code panics during a search");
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
                            "a log entry can't be read; segments are kept until it is purged");
                    }
                    break;
                }
            }
        }
        Ok(unsearched.is_empty().then(|| self.lock().tail.segments_from(first)))
    }

    /// Notes the segments of the first entries of a range, and returns the next index.
    ///
    /// A failure doesn't mark the log as damaged: a suspended replica would never purge the entry.
    /// If apply or replication needs it, they find the damage themselves.
    fn search(&self, indexes: &Range<u64>) -> std::io::Result<u64> {
        let mut next = indexes.end;
        for (_, row) in self.rows(indexes.start, indexes.end).map_err(crate::error::io)? {
            let entry =
                codec::decode_row(row).map_err(|error| crate::error::corrupt("log row", &error))?;
            self.lock().tail.note_segments(&entry);
            next = entry.log_id.index + 1;
        }
        Ok(next)
    }

    /// For [`Mutant::ApplyTwiceAfterCrash`]: the log id before another, where its entry and the
    /// one before are still here.
    pub(crate) fn before(&self, id: Option<LogId>) -> Option<LogId> {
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

    /// Notes whether an error means that this log is damaged.
    fn io(&self, error: kontiki_storage::Error) -> std::io::Error {
        self.unreadable.fetch_or(error.is_unreadable(), Ordering::AcqRel);
        if error.is_corrupt() {
            self.corrupt.store(true, Ordering::Release);
        }
        crate::error::io(error)
    }

    fn damaged(&self, error: &codec::DecodeError) -> std::io::Error {
        self.corrupt.store(true, Ordering::Release);
        crate::error::corrupt("log row", error)
    }

    /// A read of this log has failed, and may succeed later.
    pub(crate) fn is_unreadable(&self) -> bool {
        self.unreadable.load(Ordering::Acquire)
    }

    /// Rows of this log were found damaged.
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

/// Entries and where they are on this node.
type Entries = Vec<Entry>;
