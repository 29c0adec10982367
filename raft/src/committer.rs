//! Group commit for the Raft logs of all shards: the only place where a node waits for its disk.
//!
//! One loop takes all queued writes and syncs the payload files that they refer to. It then writes
//! their rows as one batch, in order, syncs the key-value store, and notifies the callers. Writes
//! that arrive meanwhile form the next group.
//!
//! In production, [`Committer::run`] is polled on a dedicated thread, where a sync may block, and
//! the callers are notified from another thread. The simulation spawns it as a task.

use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use kontiki_storage::engine::Engine;
use kontiki_storage::payload::Payloads;
use kontiki_storage::{Error, WriteBatch};
use openraft::storage::IOFlushed;
use tokio::sync::{mpsc, oneshot};

use crate::error::FatalError;
use crate::host::FatalHook;
use crate::log::ShardLog;
use crate::metrics::Metrics;
use crate::mutant::{self, Mutant};
use crate::syncs::SyncMonitor;
use crate::types::Types;

/// The action to take once a Raft log write has finished.
pub(crate) enum Completion {
    /// Reports to openraft that a shard's entries are flushed up to `index`.
    Appended { log: Arc<ShardLog>, index: u64, flushed: IOFlushed<Types> },
    /// Sends the result of the write to the caller that waits for it.
    Waiter(oneshot::Sender<Result<(), Arc<Error>>>),
    /// Nobody is notified when the write has finished.
    Ignore,
    /// Stops the Raft log writer.
    Stop,
}

/// One operation on the log store.
pub(crate) struct CommitOp {
    pub(crate) rows: WriteBatch,
    /// Size of this write in bytes. It counts toward the limit on how much is synced at once.
    pub(crate) bytes: usize,
    /// Whether the log entries have payloads in separate files, which must be synced first.
    pub(crate) payloads: bool,
    /// Whether the operation must be synced before it completes.
    pub(crate) sync: bool,
    pub(crate) completion: Completion,
}

/// The sending side of the queue of pending Raft log writes.
#[derive(Clone)]
pub(crate) struct CommitQueue(mpsc::Sender<CommitOp>);

impl CommitQueue {
    pub(crate) async fn push(&self, op: CommitOp) -> std::io::Result<()> {
        self.0.send(op).await.map_err(|_| stopped())
    }

    /// Writes `rows`, and waits until they and all earlier writes are synced to disk.
    pub(crate) async fn write(&self, rows: WriteBatch, payloads: bool) -> Result<(), Arc<Error>> {
        let (sender, receiver) = oneshot::channel();
        let op = CommitOp {
            rows,
            bytes: 0,
            payloads,
            sync: true,
            completion: Completion::Waiter(sender),
        };
        if self.0.send(op).await.is_err() {
            return Err(Arc::new(Error::stopped()));
        }
        receiver.await.unwrap_or_else(|_| Err(Arc::new(Error::stopped())))
    }
}

impl CommitQueue {
    /// Requests a disk sync with nothing to write, to measure the disk's latency.
    pub(crate) fn probe(&self) {
        let rows = WriteBatch::new();
        // If the write queue is full, skip this extra sync: the queued writes cause one anyway.
        let _ = self.0.try_send(CommitOp {
            rows,
            bytes: 0,
            payloads: true,
            sync: true,
            completion: Completion::Ignore,
        });
    }

    /// Stops the Raft log writer once all previously queued operations are written.
    pub(crate) async fn stop(&self) {
        let rows = WriteBatch::new();
        let op =
            CommitOp { rows, bytes: 0, payloads: false, sync: false, completion: Completion::Stop };
        // The send fails only if the Raft log writer has already stopped.
        let _ = self.0.send(op).await;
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
        let all = std::mem::take(&mut *self.lock());
        complete(all);
    }

    /// Queues notifications of finished writes. Returns whether the queue was empty before.
    fn enqueue(&self, completions: Vec<Completion>) -> bool {
        let mut all = self.lock();
        let first = all.is_empty();
        all.extend(completions);
        first
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Vec<Completion>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

type WakeFn = Box<dyn Fn() + Send + Sync>;

/// Writes and syncs the Raft logs of all shards in batches (group commit). Runs until every
/// [`CommitQueue`] is dropped or storage fails.
pub struct Committer {
    receiver: mpsc::Receiver<CommitOp>,
    engine: Arc<dyn Engine>,
    payloads: Arc<dyn Payloads>,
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
        let deferred = None;
        let committer =
            Self { receiver, engine, payloads, group_bytes_max, fatal, metrics, syncs, deferred };
        (committer, CommitQueue(sender))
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
                (self.fatal)(FatalError::Storage(error));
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

    async fn commit(&self, mut group: CommitGroup) -> Result<(), Arc<Error>> {
        let started = tokio::time::Instant::now();
        self.syncs.start_commit(started);
        if mutant::is(Mutant::AckBeforeSync) {
            self.engine.write(std::mem::take(&mut group.rows)).map_err(Arc::new)?;
            self.complete(std::mem::take(&mut group.completions));
        }
        if group.payloads {
            self.payloads.sync().await.map_err(Arc::new)?;
        }
        if !group.rows.is_empty() {
            self.engine.write(group.rows).map_err(Arc::new)?;
        }
        if group.sync {
            self.engine.sync().await.map_err(Arc::new)?;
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
    payloads: bool,
    sync: bool,
    stop: bool,
    completions: Vec<Completion>,
}

impl CommitGroup {
    fn add(&mut self, op: CommitOp) {
        self.rows.append(op.rows);
        self.bytes += op.bytes;
        self.payloads |= op.payloads;
        self.sync |= op.sync;
        self.stop |= matches!(op.completion, Completion::Stop);
        self.completions.push(op.completion);
    }
}
