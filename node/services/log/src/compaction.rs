//! Log compaction on shard leaders: schedules sweeps of the partitions that this node leads.
//!
//! A sweep maps each key in the dirty (not yet swept) records to its newest offset, and then
//! proposes Raft commands that remove the older records. It stores no progress before it finishes,
//! so after a failure or a leader change it starts again.
//!
//! * `due`: decides whether a partition needs a sweep; `recent`: the records that it spares
//! * `tombstones`: finds the deletions that must not wait for the dirty ratio
//! * `sweep`: runs one sweep; `key_map`: its map; `rewrite`: its commands
//! * `replica`: reads and proposals; `throttle`: the limit on processing time

mod due;
mod key_map;
mod recent;
mod replica;
mod rewrite;
mod sweep;
mod throttle;
mod tombstones;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::{Backoff, Tasks};
use kontiki_raft::Shard;
use kontiki_shards::{LedPartitions, Node};
use kontiki_storage::id::{Offset, PartitionId};
use tokio::time::Instant;

use self::replica::Replica;
use self::throttle::Throttle;
use crate::metrics::CompactionMetrics;

/// The delays after a partition's failed sweeps.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), BACKOFF_MAX);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// Checks for due partitions periodically, and sweeps them. Never returns.
pub(crate) async fn run(node: &Arc<Node>, metrics: &CompactionMetrics) {
    let mut scheduler = Scheduler {
        node: Arc::clone(node),
        metrics: metrics.clone(),
        throttle: Throttle::new(node.options.compaction.busy_percent_max),
        queues: Default::default(),
        scheduled: BTreeSet::new(),
        backoffs: BTreeMap::new(),
        searched: BTreeMap::new(),
        sweeps: Tasks::default(),
    };
    let interval = Duration::from_millis(node.options.compaction.check_ms);
    let mut compacted = LedPartitions::new(|topic| topic.settings().cleanup_policy.compacts());
    loop {
        tokio::select! {
            () = compacted.wait(node, interval) => {}
            () = scheduler.run_sweeps() => {}
        }
        scheduler.enqueue_due(compacted.list(node)).await;
    }
}

/// Due partitions of one size class, which are swept one at a time.
#[derive(Default)]
struct SweepQueue {
    pending: VecDeque<Replica>,
    is_running: bool,
}

struct Retry {
    delay: Duration,
    until: Instant,
}

/// The result of a sweep's task.
struct SweepOutcome {
    /// The index in [`Scheduler::queues`].
    queue: usize,
    partition: PartitionId,
    searched_to: Offset,
    has_failed: bool,
}

struct Scheduler {
    node: Arc<Node>,
    metrics: CompactionMetrics,
    throttle: Throttle,
    /// The queues of small and of large partitions.
    queues: [SweepQueue; 2],
    /// The partitions that are in a queue or being swept.
    scheduled: BTreeSet<PartitionId>,
    backoffs: BTreeMap<PartitionId, Retry>,
    /// The [`Replica::searched_to`] of led partitions.
    searched: BTreeMap<PartitionId, Offset>,
    sweeps: Tasks<SweepOutcome>,
}

impl Scheduler {
    /// Sweeps the queued partitions. Never returns, and is cancel safe.
    async fn run_sweeps(&mut self) {
        loop {
            self.start_sweeps();
            let outcome = self.sweeps.join_next().await;
            self.record(&outcome);
        }
    }

    /// Adds the due partitions to the queues, unless they are scheduled or in backoff.
    async fn enqueue_due(&mut self, mut led: Vec<(Shard, PartitionId)>) {
        let now = Instant::now();
        self.backoffs.retain(|id, it| self.scheduled.contains(id) || now < it.until + BACKOFF_MAX);
        let still_led = led.iter().filter_map(|(_, id)| Some((*id, *self.searched.get(id)?)));
        self.searched = still_led.collect();
        led.retain(|(_, id)| {
            !self.scheduled.contains(id) && self.backoffs.get(id).is_none_or(|it| it.until <= now)
        });
        let options = &self.node.options;
        for (index, (shard, partition)) in led.into_iter().enumerate() {
            let searched_to = self.searched.get(&partition).copied().unwrap_or(Offset(0));
            let node = Arc::clone(&self.node);
            let replica = Replica { node, shard, partition, searched_to, lag_ms_max: None };
            if let Ok(Some((_, state))) = due::due_state(&replica, replica.now_ms()).await {
                let is_large = state.bytes > options.compaction.small_bytes_max;
                self.scheduled.insert(replica.partition);
                self.queues[usize::from(is_large)].pending.push_back(replica);
            }
            if (index + 1).is_multiple_of(options.timers.partitions_at_once) {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Starts the next sweep of each queue that has none running.
    fn start_sweeps(&mut self) {
        for (index, queue) in self.queues.iter_mut().enumerate().filter(|(_, it)| !it.is_running) {
            let Some(mut replica) = queue.pending.pop_front() else { continue };
            queue.is_running = true;
            let (metrics, throttle) = (self.metrics.clone(), self.throttle.clone());
            let task = Box::pin(async move {
                let partition = replica.partition;
                let swept = Box::pin(sweep::run(&mut replica, &metrics, throttle)).await;
                let has_failed = match swept {
                    Ok(()) => false,
                    // A leader change, a move, a deleted topic or a changed policy is no failure.
                    Err(error) if error.is_moved() => false,
                    Err(_) if matches!(replica.state().await, Ok(None)) => false,
                    Err(error) => {
                        // A damaged batch is logged once, when it is found.
                        if !error.is_damaged_batch() {
                            tracing::warn!(%partition, %error, "compaction failed; retrying");
                        }
                        metrics.failures.inc();
                        true
                    }
                };
                SweepOutcome {
                    queue: index,
                    partition,
                    searched_to: replica.searched_to,
                    has_failed,
                }
            });
            self.sweeps.spawn("sweep", task);
        }
    }

    fn record(&mut self, outcome: &SweepOutcome) {
        self.queues[outcome.queue].is_running = false;
        self.scheduled.remove(&outcome.partition);
        self.searched.insert(outcome.partition, outcome.searched_to);
        let previous = self.backoffs.remove(&outcome.partition);
        if outcome.has_failed {
            let delay = BACKOFF.after(previous.map_or(Duration::ZERO, |it| it.delay));
            self.backoffs.insert(outcome.partition, Retry { delay, until: Instant::now() + delay });
        }
    }
}
