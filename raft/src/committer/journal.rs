//! Writes [journaled payloads](kontiki_storage::journaled), so that a commit needs no sync of the
//! segments. Checkpoints sync those in the background, and then delete the copies.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::journaled::AppendedPayload;
use kontiki_storage::payload::Payloads;
use kontiki_storage::{Engine, Error, Family, WriteBatch, key};
use tokio::sync::Notify;

use crate::mutant::{self, Mutant};
use crate::node::RaftNode;

/// A checkpoint starts at this size or after this time. A larger one would delay the logs' syncs,
/// and let more copies reach SST files.
const CHECKPOINT_BYTES: u64 = 1 << 20;
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum size of the copies that wait for a checkpoint. A restart reads them all into memory.
const PENDING_BYTES_MAX: u64 = 32 << 20;

/// The journaled payloads of a node. A position counts the bytes journaled since the start.
pub(crate) struct PayloadJournal {
    engine: Arc<dyn Engine>,
    payloads: Arc<dyn Payloads>,
    is_allowed: AtomicBool,
    /// The copies before this position have been deleted.
    start: AtomicU64,
    /// The copies before this position have been written.
    end: AtomicU64,
    checkpoint_due: Arc<Notify>,
}

impl PayloadJournal {
    /// Deletes the copies of the previous process, which `payloads` restored when it was opened.
    pub(super) fn open(engine: Arc<dyn Engine>, payloads: Arc<dyn Payloads>) -> Self {
        let all = key::journaled_payloads(0..u64::MAX);
        let first = engine.scan(Family::Log, all, Order::Forward, ScanLimit::rows(1));
        if !first.is_ok_and(|rows| rows.is_empty()) {
            // A failed write poisons the engine, which another task reports.
            let _ = delete(engine.as_ref(), 0..u64::MAX);
        }
        let (is_allowed, start, end, checkpoint_due) = Default::default();
        Self { engine, payloads, is_allowed, start, end, checkpoint_due }
    }

    /// Writes copies of payloads, before any row refers to them. Returns false if the segments must
    /// be synced instead. Calls must not run concurrently.
    pub(super) fn write(&self, payloads: Vec<AppendedPayload>) -> Result<bool, Error> {
        if !self.is_allowed.load(Ordering::Relaxed) {
            return Ok(false);
        }
        let (Range { start, end: position }, mut rows) = (self.pending(), WriteBatch::new());
        payloads.into_iter().for_each(|payload| payload.journal(position, &mut rows));
        let end = position + rows.bytes() as u64;
        if end - start > PENDING_BYTES_MAX {
            return Ok(false);
        }
        match self.engine.write(rows) {
            Err(Error::TooLarge { .. }) => return Ok(false),
            written => written?,
        };
        self.end.store(end, Ordering::Release);
        if end / CHECKPOINT_BYTES > position / CHECKPOINT_BYTES {
            self.checkpoint_due.notify_one();
        }
        Ok(true)
    }

    fn pending(&self) -> Range<u64> {
        self.start.load(Ordering::Acquire)..self.end.load(Ordering::Acquire)
    }

    /// Like [`sync_segments`](Self::sync_segments), but does nothing if there are no copies.
    pub(crate) async fn checkpoint(&self) -> Result<(), Error> {
        if mutant::is(Mutant::CheckpointWithoutSync) {
            return self.release(self.pending());
        }
        if self.pending().is_empty() { Ok(()) } else { self.sync_segments().await }
    }

    /// Syncs the segments, and deletes the copies that were written before the call.
    pub(super) async fn sync_segments(&self) -> Result<(), Error> {
        let pending = self.pending();
        self.payloads.sync().await?;
        self.release(pending)
    }

    /// The deletion needs no sync, because restoring a payload again is harmless.
    fn release(&self, positions: Range<u64>) -> Result<(), Error> {
        if !positions.is_empty() {
            delete(self.engine.as_ref(), positions.clone())?;
            self.start.fetch_max(positions.end, Ordering::AcqRel);
        }
        Ok(())
    }
}

fn delete(engine: &dyn Engine, positions: Range<u64>) -> Result<(), Error> {
    let mut rows = WriteBatch::new();
    rows.delete_range(Family::Log, key::journaled_payloads(positions));
    engine.write(rows).map(drop)
}

async fn run_checkpoints(journal: Weak<PayloadJournal>, due: Arc<Notify>) {
    loop {
        let _ = tokio::time::timeout(CHECKPOINT_INTERVAL, due.notified()).await;
        let Some(journal) = journal.upgrade() else { return };
        // A failure poisons its store, which another task reports.
        if journal.checkpoint().await.is_err() {
            return;
        }
    }
}

impl RaftNode {
    /// Lets commits journal their payloads instead of syncing the segments. Older releases ignore
    /// the copies, so call this only once a downgrade is ruled out.
    pub fn allow_payload_journal(&self) {
        let journal = &self.commits().journal;
        if !journal.is_allowed.swap(true, Ordering::Relaxed) {
            let due = Arc::clone(&journal.checkpoint_due);
            self.0.supervisor.spawn(run_checkpoints(Arc::downgrade(journal), due));
        }
    }
}
