//! Group commit for the Raft logs of all shards: the only place where a node waits for its disk.
//!
//! One loop takes all queued writes, and [journals](journal) their payloads or syncs the payload
//! files. It then writes their rows as one batch, in order, syncs the key-value store, and notifies
//! the callers. Writes that arrive meanwhile form the next group.
//!
//! In production, [`Committer::run`] is polled on a dedicated thread, where a sync may block, and
//! the callers are notified from another thread. The simulation spawns it as a task.

mod bulk;
mod journal;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kontiki_lock::Mutex;
use kontiki_storage::engine::Engine;
use kontiki_storage::journaled::AppendedPayload;
use kontiki_storage::payload::Payloads;
use kontiki_storage::{Error, WriteBatch};
use openraft::storage::IOFlushed;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use self::bulk::BulkDetector;
use self::journal::PayloadJournal;
use crate::error::FatalError;
use crate::host::FatalHook;
use crate::log::ShardLog;
use crate::metrics::Metrics;
use crate::mutant::{self, Mutant};
use crate::syncs::SyncMonitor;
use crate::types::Types;

/// The action to take once a Raft log write has finished.
#[derive(Default)]
pub(crate) enum Completion {
    /// Reports to openraft that a shard's entries are flushed up to `index`.
    Appended { log: Arc<ShardLog>, index: u64, flushed: IOFlushed<Types> },
    /// Sends the result of the write to the caller that waits for it.
    Waiter(oneshot::Sender<Result<(), Arc<Error>>>),
    /// Nobody is notified when the write has finished.
    #[default]
    Ignore,
    /// Stops the Raft log writer.
    Stop,
}

/// One operation on the log store.
#[derive(Default)]
pub(crate) struct CommitOp {
    pub(crate) rows: WriteBatch,
    /// Size of this write in bytes. It counts toward the limit on how much is synced at once.
    pub(crate) bytes: usize,
    /// The payloads in segments that the log entries refer to.
    pub(crate) appended: Vec<AppendedPayload>,
    /// Whether the segments must be synced first, because of other payloads.
    pub(crate) payloads: bool,
    /// Whether the operation must be synced before it completes.
    pub(crate) sync: bool,
    pub(crate) completion: Completion,
}

/// The sending side of the queue of pending Raft log writes.
#[derive(Clone)]
pub(crate) struct CommitQueue {
    sender: mpsc::Sender<CommitOp>,
    pub(crate) journal: Arc<PayloadJournal>,
}

impl CommitQueue {
    pub(crate) async fn push(&self, op: CommitOp) -> std::io::Result<()> {
        self.sender.send(op).await.map_err(|_| stopped())
    }

    /// Writes `rows`, and waits until they and all earlier writes are synced to disk.
    pub(crate) async fn write(&self, rows: WriteBatch, payloads: bool) -> Result<(), Arc<Error>> {
        let (sender, receiver) = oneshot::channel();
        let completion = Completion::Waiter(sender);
        let op = CommitOp { rows, payloads, sync: true, completion, ..CommitOp::default() };
        if self.sender.send(op).await.is_err() {
            return Err(Arc::new(Error::stopped()));
        }
        receiver.await.unwrap_or_else(|_| Err(Arc::new(Error::stopped())))
    }

    /// Requests a disk sync with nothing to write, to measure the disk's latency.
    pub(crate) fn probe(&self) {
        // If the write queue is full, skip this extra sync: the queued writes cause one anyway.
        let _ =
            self.sender.try_send(CommitOp { payloads: true, sync: true, ..CommitOp::default() });
    }

    /// Stops the Raft log writer once all previously queued operations are written.
    pub(crate) async fn stop(&self) {
        let op = CommitOp { completion: Completion::Stop, ..CommitOp::default() };
        // The send fails only if the Raft log writer has already stopped.
        let _ = self.sender.send(op).await;
    }
}

fn stopped() -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::BrokenPipe, "the node's committer has stopped")
}

/// Notifications of finished Raft log writes, queued for another thread to deliver.
#[derive(Clone, Default)]
pub struct CompletionQueue(Arc<Mutex<Vec<Completion>>>);

impl CompletionQueue {
    /// Notifies the callers of all finished writes that are queued.
    pub fn deliver(&self) {
        let all = std::mem::take(&mut *self.0.lock());
        complete(all);
    }

    /// Queues notifications of finished writes. Returns whether the queue was empty before.
    fn enqueue(&self, completions: Vec<Completion>) -> bool {
        let mut all = self.0.lock();
        let first = all.is_empty();
        all.extend(completions);
        first
    }
}

type WakeFn = Box<dyn Fn() + Send + Sync>;

/// Writes and syncs the Raft logs of all shards in batches (group commit). Runs until every
/// [`CommitQueue`] is dropped or storage fails.
pub struct Committer {
    receiver: mpsc::Receiver<CommitOp>,
    engine: Arc<dyn Engine>,
    payloads: Arc<dyn Payloads>,
    journal: Arc<PayloadJournal>,
    bulk: BulkDetector,
    group_bytes_max: usize,
    fatal: FatalHook,
    metrics: Metrics,
    pub(crate) syncs: Arc<SyncMonitor>,
    deferred: Option<(CompletionQueue, WakeFn)>,
}

impl Committer {
    pub(crate) fn new(
        engine: Arc<dyn Engine>,
        payloads: Arc<dyn Payloads>,
        options: &crate::Options,
        fatal: FatalHook,
        metrics: Metrics,
    ) -> (Self, CommitQueue) {
        let (sender, receiver) = mpsc::channel(options.committer_queue_max);
        let group_bytes_max = options.commit_bytes_max;
        let syncs = Arc::new(SyncMonitor::new(options));
        let journal = Arc::new(PayloadJournal::open(engine.clone(), payloads.clone()));
        let queue = CommitQueue { sender, journal: journal.clone() };
        let committer = Self {
            receiver,
            engine,
            payloads,
            journal,
            bulk: BulkDetector::default(),
            group_bytes_max,
            fatal,
            metrics,
            syncs,
            deferred: None,
        };
        (committer, queue)
    }

    /// Lets another thread notify the callers of finished writes, through the returned queue.
    /// `wake` is called when that queue becomes non-empty, and must not block.
    pub fn defer_completions(
        &mut self,
        wake: impl Fn() + Send + Sync + 'static,
    ) -> CompletionQueue {
        let queue = CompletionQueue::default();
        self.deferred = Some((queue.clone(), Box::new(wake)));
        queue
    }

    fn complete(&self, completions: Vec<Completion>) {
        match &self.deferred {
            None => complete(completions),
            Some((queue, wake)) => {
                if queue.enqueue(completions) {
                    wake();
                }
            }
        }
    }

    /// Writes and syncs queued Raft log writes until it is stopped.
    pub fn run(self) -> BoxFuture<'static, ()> {
        // Box the future, so that its code is compiled and optimized in this crate, not in the
        // caller's.
        Box::pin(self.commit_until_stopped())
    }

    async fn commit_until_stopped(mut self) {
        while let Some(first) = self.receiver.recv().await {
            let group = self.collect_group(first);
            let last = group.stop;
            if let Err(error) = self.commit(group).await {
                // Report a fatal error without completing the failed writes, so that none of them
                // is acknowledged.
                (self.fatal)(FatalError::Storage(Arc::new(error)));
                return;
            }
            if last {
                return;
            }
        }
    }

    fn collect_group(&mut self, first: CommitOp) -> CommitGroup {
        let mut group = CommitGroup::default();
        group.add(first);
        while group.bytes < self.group_bytes_max {
            match self.receiver.try_recv() {
                Ok(op) => group.add(op),
                Err(_) => break,
            }
        }
        group
    }

    async fn commit(&mut self, mut group: CommitGroup) -> Result<(), Error> {
        let started = Instant::now();
        self.syncs.start_commit(started);
        if mutant::is(Mutant::AckBeforeSync) {
            self.engine.write(std::mem::take(&mut group.rows))?;
            self.complete(std::mem::take(&mut group.completions));
        }
        let payload_bytes = group.appended.iter().map(|it| it.bytes.len()).sum();
        let mut written = group.rows.bytes();
        if group.payloads {
            self.journal.sync_segments().await?;
        } else if !group.appended.is_empty() {
            if !self.bulk.is_bulk(payload_bytes, started) && self.journal.write(group.appended)? {
                written += payload_bytes;
            } else {
                // Deleting copies after each such commit would fill the engine with tombstones.
                self.payloads.sync().await?;
            }
        }
        if !group.rows.is_empty() {
            self.engine.write(group.rows)?;
        }
        if group.sync {
            let before = Instant::now();
            self.engine.sync().await?;
            self.bulk.record_sync(written, before.elapsed());
        }
        let elapsed = started.elapsed();
        self.syncs.finish_commit(elapsed, group.sync);
        self.metrics.commit(elapsed, group.completions.len(), group.bytes);
        self.complete(group.completions);
        Ok(())
    }
}

fn complete(all: Vec<Completion>) {
    for completion in all {
        match completion {
            Completion::Appended { log, index, flushed } => {
                log.set_flushed(index);
                flushed.io_completed(Ok(()));
            }
            // The caller may have dropped its receiver.
            Completion::Waiter(sender) => drop(sender.send(Ok(()))),
            Completion::Ignore | Completion::Stop => {}
        }
    }
}

#[derive(Default)]
struct CommitGroup {
    rows: WriteBatch,
    bytes: usize,
    appended: Vec<AppendedPayload>,
    payloads: bool,
    sync: bool,
    stop: bool,
    completions: Vec<Completion>,
}

impl CommitGroup {
    fn add(&mut self, op: CommitOp) {
        self.rows.append(op.rows);
        self.bytes += op.bytes;
        self.appended.extend(op.appended);
        self.payloads |= op.payloads;
        self.sync |= op.sync;
        self.stop |= matches!(op.completion, Completion::Stop);
        self.completions.push(op.completion);
    }
}

#[cfg(test)]
mod tests;
