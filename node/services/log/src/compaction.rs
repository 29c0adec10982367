//! Log compaction on shard leaders: schedules sweeps of the partitions that this node leads.
//!
//! A sweep maps each key in the dirty (not yet swept) records to its newest offset, and then
//! proposes Raft commands that remove the older records. It stores no progress before it finishes,
//! so after a failure or a leader change it starts again.
//!
//! * `due`: decides whether a partition needs a sweep
//! * `sweep`: runs one sweep; `key_map`: its map; `rewrite`: its commands
//! * `replica`: reads and proposals; `throttle`: the limit on processing time

mod due;
mod key_map;
mod replica;
mod rewrite;
mod sweep;
mod throttle;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::Node;
use kontiki_state::catalog::{Catalog, CatalogVersion, PartitionPlacement, Topic};
use kontiki_storage::id::{PartitionId, TopicId};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep_until, timeout_at};

use self::replica::Replica;
use self::throttle::Throttle;
use crate::metrics::CompactionMetrics;

/// The delay after a partition's first failed sweep. It doubles with each further failure.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// Runs log compaction until the future is dropped. It uses its own task, so that a check delays no
/// other background work.
pub(crate) async fn run(node: &Arc<Node>, metrics: &CompactionMetrics) {
    let scheduler = Scheduler {
        node: Arc::clone(node),
        metrics: metrics.clone(),
        throttle: Throttle::new(node.options.compaction.busy_percent_max),
        topics: CompactedTopics::default(),
        queues: Default::default(),
        scheduled: BTreeSet::new(),
        backoffs: BTreeMap::new(),
        sweeps: JoinSet::new(),
    };
    let mut task = JoinSet::new();
    task.spawn(scheduler.run());
    task.join_next().await.and_then(task_output);
}

/// Returns a task's output, or `None` if the task was canceled. Propagates a panic.
fn task_output<T>(joined: Result<T, JoinError>) -> Option<T> {
    match joined {
        Ok(output) => Some(output),
        Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
        Err(_) => None,
    }
}

/// The partitions of all compacted topics, cached per catalog version.
#[derive(Default)]
struct CompactedTopics {
    version: Option<CatalogVersion>,
    partitions: BTreeMap<TopicId, Vec<PartitionPlacement>>,
}

impl CompactedTopics {
    /// Applies the catalog's changes since the last call.
    fn refresh(&mut self, catalog: &Catalog) {
        let known = self.version.replace(catalog.version());
        if known == self.version {
            return;
        }
        let entry = |topic: &Topic| {
            let compacts = topic.is_active() && topic.settings().cleanup_policy.compacts();
            compacts.then(|| (topic.topic, topic.partitions.clone()))
        };
        match known.and_then(|version| catalog.topic_ids_changed_since(version)) {
            Some(changed) => {
                for id in changed {
                    self.partitions.remove(&id);
                    self.partitions.extend(catalog.topic(id).and_then(entry));
                }
            }
            None => self.partitions = catalog.topics().filter_map(entry).collect(),
        }
    }
}

/// Due partitions of one size class, which are swept one at a time.
#[derive(Default)]
struct SweepQueue {
    pending: VecDeque<Replica>,
    is_running: bool,
}

struct Backoff {
    delay: Duration,
    until: Instant,
}

/// The result of a sweep's task.
struct SweepOutcome {
    /// The index in [`Scheduler::queues`].
    queue: usize,
    partition: PartitionId,
    has_failed: bool,
}

struct Scheduler {
    node: Arc<Node>,
    metrics: CompactionMetrics,
    throttle: Throttle,
    topics: CompactedTopics,
    /// The queues of small and of large partitions.
    queues: [SweepQueue; 2],
    /// The partitions that are in a queue or being swept.
    scheduled: BTreeSet<PartitionId>,
    backoffs: BTreeMap<PartitionId, Backoff>,
    sweeps: JoinSet<SweepOutcome>,
}

impl Scheduler {
    /// Checks for due partitions periodically. It polls the catalog version, because waiting on a
    /// `watch` channel draws from tokio's random generator, on which simulation seeds depend.
    async fn run(mut self) {
        let interval = Duration::from_millis(self.node.options.compaction.check_ms);
        while !self.node.is_stopping() {
            let check_at = Instant::now() + interval;
            while Instant::now() < check_at {
                self.start_sweeps();
                match timeout_at(check_at, self.sweeps.join_next()).await {
                    Ok(Some(joined)) => match task_output(joined) {
                        Some(outcome) => self.record(&outcome),
                        None => return,
                    },
                    Ok(None) => sleep_until(check_at).await,
                    Err(_) => break,
                }
            }
            self.enqueue_due().await;
        }
    }

    /// Adds the due partitions that this node leads to the queues.
    async fn enqueue_due(&mut self) {
        self.node.catalog.read(|catalog| self.topics.refresh(catalog));
        let now = Instant::now();
        self.backoffs.retain(|id, it| self.scheduled.contains(id) || now < it.until + BACKOFF_MAX);
        if self.topics.partitions.is_empty() {
            return;
        }
        let options = &self.node.options;
        for (index, replica) in self.candidates(now).into_iter().enumerate() {
            if let Ok(Some(state)) = due::due_state(&replica, replica.now_ms()).await {
                let is_large = state.bytes > options.compaction.small_bytes_max;
                self.scheduled.insert(replica.partition);
                self.queues[usize::from(is_large)].pending.push_back(replica);
            }
            if (index + 1).is_multiple_of(options.timers.partitions_at_once) {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Returns the compacted partitions that this node leads, unless scheduled or in backoff.
    fn candidates(&self, now: Instant) -> Vec<Replica> {
        let shards = self.node.led_shards();
        let shards: BTreeMap<_, _> = shards.iter().map(|shard| (shard.id(), shard)).collect();
        let candidate = |placement: &PartitionPlacement| {
            let (partition, shard) = (placement.partition, *shards.get(&placement.shard)?);
            let is_delayed = self.backoffs.get(&partition).is_some_and(|it| now < it.until);
            let is_candidate = !is_delayed && !self.scheduled.contains(&partition);
            is_candidate.then(|| Replica {
                node: Arc::clone(&self.node),
                shard: shard.clone(),
                partition,
            })
        };
        self.topics.partitions.values().flatten().filter_map(candidate).collect()
    }

    /// Starts the next sweep of each queue that has none running.
    fn start_sweeps(&mut self) {
        for (index, queue) in self.queues.iter_mut().enumerate().filter(|(_, it)| !it.is_running) {
            let Some(replica) = queue.pending.pop_front() else { continue };
            queue.is_running = true;
            let (metrics, throttle) = (self.metrics.clone(), self.throttle.clone());
            self.sweeps.spawn(async move {
                let partition = replica.partition;
                let has_failed = match Box::pin(sweep::run(&replica, &metrics, throttle)).await {
                    Ok(()) => false,
                    // A leader change, a deleted topic or a changed policy is not a failure.
                    Err(_) if matches!(replica.state().await, Ok(None)) => false,
                    Err(error) => {
                        tracing::warn!(%partition, %error, "compaction failed; retrying");
                        metrics.failures.inc();
                        true
                    }
                };
                SweepOutcome { queue: index, partition, has_failed }
            });
        }
    }

    fn record(&mut self, outcome: &SweepOutcome) {
        self.queues[outcome.queue].is_running = false;
        self.scheduled.remove(&outcome.partition);
        let previous = self.backoffs.remove(&outcome.partition);
        if outcome.has_failed {
            let delay = previous.map_or(BACKOFF_MIN, |it| (it.delay * 2).min(BACKOFF_MAX));
            let backoff = Backoff { delay, until: Instant::now() + delay };
            self.backoffs.insert(outcome.partition, backoff);
        }
    }
}
