//! Per-queue metrics for `/metrics`. A node exports them for a limited number of the queues that it
//! leads. It prefers non-empty queues, then those that had a consumer most recently, then longer
//! ones.
//!
//! Values are read at scrape time. One scrape scans at most [`SCANNED_MAX`] queues, continuing
//! where the last one stopped, so with more queues the ranking takes several scrapes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::{Arc, Weak};

use kontiki_base::object_metrics::{Exported, encode_omitted, top};
use kontiki_lock::Mutex;
use kontiki_raft::Shard;
use kontiki_state::catalog::Catalog;
use kontiki_state::partition::read as partitions;
use kontiki_state::queue::{QueueState, Totals, read as rows};
use kontiki_storage::id::{PartitionId, ShardId};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use tokio::time::Instant;

use crate::counts::{Counts, MESSAGE_COUNTS, from_peer};
use crate::state::Queues;
use crate::statistics::measurement::Measurement;
use crate::statistics::metrics::Uncopied;

/// Maximum number of queues that one scrape scans.
const SCANNED_MAX: usize = 20_000;
/// Number of queues that are read at a time when scanning them for metrics.
const PAGE: usize = 1_000;

/// The gauge values of one queue.
struct QueueSample {
    counts: Counts,
    parked: u64,
    oldest_seconds: u64,
    breaker: u64,
    age_seconds: u64,
    totals: Totals,
}

type Column = (&'static str, &'static str, fn(&QueueSample) -> u64);

/// The gauges that follow those of [`MESSAGE_COUNTS`].
const COLUMNS: [Column; 5] = [
    (
        "broker_queue_parked",
        "Moving messages whose target is missing, full or unavailable, by source queue",
        |one| one.parked,
    ),
    (
        "broker_queue_oldest_seconds",
        "Age of the queue's oldest message; 0 if the queue is empty",
        |one| one.oldest_seconds,
    ),
    ("broker_queue_consumers", "Consumers registered with the leader, by queue", |one| {
        one.counts.consumers.into()
    }),
    (
        "broker_queue_breaker",
        "Circuit breaker state, by queue: 0 disabled, 1 closed, 2 open, 3 half-open",
        |one| one.breaker,
    ),
    ("broker_queue_age_seconds", "Time since the queue was created", |one| one.age_seconds),
];

type Figure = (&'static str, &'static str, fn(&Totals) -> f64);

/// Counters from a queue's replicated totals, which continue on a new leader.
const TOTALS: [Figure; 6] = [
    ("broker_queue_messages_sent", "Messages stored, by queue", |it| it.enqueued as f64),
    ("broker_queue_messages_processed", "Messages acknowledged, by queue", |it| {
        it.acknowledged as f64
    }),
    ("broker_queue_messages_failed", "Failed deliveries, by queue", |it| it.failed as f64),
    (
        "broker_queue_messages_dropped",
        "Messages dropped without being processed or dead-lettered, by queue",
        |it| it.dropped as f64,
    ),
    ("broker_queue_processing_seconds", "Time from delivery to acknowledgment, by queue", |it| {
        it.processing_ms as f64 / 1e3
    }),
    ("broker_queue_processing_timed", "Acknowledgments with a processing time, by queue", |it| {
        it.timed as f64
    }),
];

const AVERAGES: [Figure; 2] = [
    ("broker_queue_success_ratio", "Share of all its messages that a queue has processed", |it| {
        it.acknowledged as f64 / it.enqueued.max(1) as f64
    }),
    ("broker_queue_processing_mean_seconds", "Mean of all processing times, by queue", |it| {
        it.processing_ms as f64 / 1e3 / it.timed.max(1) as f64
    }),
];

/// The state of the search for queues whose metrics are exported: where to continue, and the best
/// candidates so far.
#[derive(Debug, Default)]
struct GaugeScan {
    at: (ShardId, Option<PartitionId>),
    top: HashMap<PartitionId, (ShardId, Rank)>,
    /// The time at which each queue that this node leads was last seen with a consumer.
    consumed_at: BTreeMap<PartitionId, Instant>,
}

/// A queue's priority for having its metrics exported: whether it has messages, when it last had a
/// consumer, and its length.
type Rank = (bool, Option<Instant>, u64);

/// The Prometheus collector of per-queue metrics.
pub struct Gauges {
    queues: Weak<Queues>,
    scan: Mutex<GaugeScan>,
}

impl fmt::Debug for Gauges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gauges").finish_non_exhaustive()
    }
}

impl Queues {
    /// Returns the records that the gauges of a queue's length and age add to its messages.
    pub fn uncopied(&self) -> parking_lot::MutexGuard<'_, Uncopied> {
        self.metrics.uncopied.lock()
    }
}

impl Gauges {
    pub(crate) fn new(queues: &Arc<Queues>) -> Self {
        Self { queues: Arc::downgrade(queues), scan: Mutex::default() }
    }

    fn dead_letters(&self) -> Vec<(String, u64)> {
        let Some(queues) = self.queues.upgrade() else { return Vec::new() };
        let limit = queues.node.options.queues.gauges_max;
        let counts = &queues.metrics.queue.dead_letters;
        let scan = kontiki_storage::blocking::lock(&self.scan);
        let sampled: BTreeSet<PartitionId> = scan.top.keys().copied().collect();
        queues
            .node
            .catalog
            .read(|catalog| counts.exported(limit, &sampled, |queue| name_of(catalog, queue)))
    }

    fn samples(&self, queues: &Queues) -> Vec<(String, QueueSample)> {
        let limit = queues.node.options.queues.gauges_max;
        let shards: BTreeMap<ShardId, Shard> =
            queues.node.led_shards().into_iter().map(|shard| (shard.id(), shard)).collect();
        let mut scan = kontiki_storage::blocking::lock(&self.scan);
        queues.node.catalog.read(|catalog| {
            let is_led =
                |id| catalog.partition(id).is_some_and(|it| shards.contains_key(&it.shard));
            scan.consumed_at.retain(|queue, _| is_led(*queue));
        });
        let has_consumer = |queue: PartitionId| {
            let is_stored =
                |shard: &ShardId| queues.index.with(*shard, |all| all.any(queue).is_some());
            queues.consumers.tracker(queue).is_some_and(|known| known.lock().has_consumer())
                || shards.keys().any(is_stored)
        };
        let uncopied = queues.uncopied().clone();
        scan.advance(&shards, limit, has_consumer, &uncopied);
        let samples = scan.top.iter().filter_map(|(queue, (shard, _))| {
            let shard = shards.get(shard)?;
            let name = queues.node.catalog.read(|catalog| name_of(catalog, *queue))?;
            let created_ms =
                queues.node.catalog.read(|it| Some(it.topic_named(&name)?.created_ms))?;
            let (view, space) = shard.view();
            let partition = partitions::partition(view.as_ref(), space, *queue).ok()??;
            let measured = queues.measure(shard, *queue, &partition).ok()?;
            let Measurement { counts: found, state } =
                measured.filter(|_| !partition.is_moving())?;
            let (waiting, since_ms) = uncopied.get(queue).copied().unwrap_or_default();
            let stored_ms = (found.oldest_ms != 0).then_some(found.oldest_ms);
            let since_ms = stored_ms.into_iter().chain(since_ms).min();
            let oldest_ms = since_ms.map_or(0, |since_ms| shard.time_ms() - since_ms);
            let mut counts = from_peer(&found);
            counts.available += waiting;
            let sample = QueueSample {
                counts,
                parked: state.parked,
                oldest_seconds: u64::try_from(oldest_ms / 1_000).unwrap_or(0),
                breaker: found.consumers.breaker.into(),
                age_seconds: u64::try_from((shard.time_ms() - created_ms) / 1_000).unwrap_or(0),
                totals: state.totals,
            };
            Some((name, sample))
        });
        let mut samples: Vec<(String, QueueSample)> = samples.collect();
        samples.sort_by(|one, other| one.0.cmp(&other.0));
        samples
    }
}

/// Returns a queue's name. Returns `None` for a deleted queue, whose name may already belong to a
/// new one.
fn name_of(catalog: &Catalog, queue: PartitionId) -> Option<String> {
    let topic = catalog.topic(catalog.partition(queue)?.topic)?;
    topic.is_active().then(|| topic.name.clone())
}

impl GaugeScan {
    /// Updates the choice of queues whose metrics are exported, by re-ranking the current ones and
    /// scanning some more.
    fn advance(
        &mut self,
        shards: &BTreeMap<ShardId, Shard>,
        limit: usize,
        has_consumer: impl Fn(PartitionId) -> bool,
        uncopied: &Uncopied,
    ) {
        let (now, consumed_at) = (Instant::now(), &mut self.consumed_at);
        let mut rank = |queue: PartitionId, state: &QueueState| -> Rank {
            if state.leased > 0 || has_consumer(queue) {
                consumed_at.insert(queue, now);
            }
            let waiting = uncopied.get(&queue).map_or(0, |(records, _)| *records);
            let length = state.unsettled + state.grace.held + state.kept.messages + waiting;
            (length > 0, consumed_at.get(&queue).copied(), length)
        };
        let mut lengths: HashMap<PartitionId, (ShardId, Rank)> = HashMap::new();
        for (queue, (shard, _)) in std::mem::take(&mut self.top) {
            let state = shards.get(&shard).and_then(|shard| {
                let (view, space) = shard.view();
                rows::queue(view.as_ref(), space, queue).ok().flatten()
            });
            if let Some(state) = state {
                lengths.insert(queue, (shard, rank(queue, &state)));
            }
        }
        let mut left = SCANNED_MAX;
        let mut ends = 0;
        while left > 0 && ends <= shards.len() {
            let (id, after) = self.at;
            let Some((next, shard)) = shards.range(id..).next() else {
                self.at = (ShardId(0), None);
                ends += 1;
                if shards.is_empty() {
                    break;
                }
                continue;
            };
            let after = after.filter(|_| *next == id);
            let (view, space) = shard.view();
            let page = rows::queues(view.as_ref(), space, after, PAGE.min(left));
            let page = page.unwrap_or_default();
            left -= page.len();
            self.at = match page.last() {
                Some((last, _)) => (*next, Some(*last)),
                None => (ShardId(next.0 + 1), None),
            };
            ends += usize::from(page.is_empty());
            let is_moving = |queue| {
                let partition = partitions::partition(view.as_ref(), space, queue);
                partition.is_ok_and(|it| it.is_some_and(|state| state.is_moving()))
            };
            let hosted = page.iter().filter(|(queue, _)| !is_moving(*queue));
            lengths.extend(hosted.map(|(queue, state)| (*queue, (*next, rank(*queue, state)))));
            if lengths.len() > limit + PAGE {
                keep_top(&mut lengths, limit);
            }
        }
        keep_top(&mut lengths, limit);
        self.top = lengths;
    }
}

/// The number of queues on the shards that this node leads.
fn led_count(queues: &Queues) -> usize {
    let led: Vec<ShardId> = queues.node.led_shards().iter().map(Shard::id).collect();
    queues.node.catalog.read(|catalog| {
        let all = catalog.active_topics().filter(|topic| topic.queue.is_some());
        all.filter(|topic| topic.partitions.iter().any(|it| led.contains(&it.shard))).count()
    })
}

/// Keeps only the `limit` highest-ranked queues.
fn keep_top(lengths: &mut HashMap<PartitionId, (ShardId, Rank)>, limit: usize) {
    let kept = top(lengths.drain(), limit, |queue, (_, rank)| (*rank, Reverse(*queue)));
    lengths.extend(kept);
}

impl Collector for Gauges {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let objects = self.queues.upgrade().map(|queues| self.samples(&queues)).unwrap_or_default();
        let queues = Exported { label: "queue", objects };
        for count in MESSAGE_COUNTS {
            queues.gauge(&mut encoder, count.metric, count.help, |it| (count.value)(&it.counts))?;
        }
        for (name, help, value) in COLUMNS {
            queues.gauge(&mut encoder, name, help, value)?;
        }
        for (name, help, value) in TOTALS {
            queues.counter(&mut encoder, name, help, |it| value(&it.totals))?;
        }
        let help = "Messages dropped, by queue and reason";
        let name = "broker_queue_discards";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (queue, one) in &queues.objects {
            for (reason, count) in Totals::DROP_REASONS.into_iter().zip(one.totals.dropped_by) {
                let labels = [("queue", queue.as_str()), ("reason", reason)];
                ConstCounter::new(count).encode(family.encode_family(&labels)?)?;
            }
        }
        for (name, help, value) in AVERAGES {
            queues.gauge(&mut encoder, name, help, |it| value(&it.totals))?;
        }
        let count = self.queues.upgrade().map_or(0, |queues| led_count(&queues));
        let omitted = count.saturating_sub(queues.objects.len());
        let help = "Queues led by this node that have no per-queue metrics";
        encode_omitted(&mut encoder, "broker_queues_omitted", help, omitted)?;
        let sources = Exported { label: "queue", objects: self.dead_letters() };
        let help = "Messages dead-lettered while this node was the leader, by source queue";
        sources.counter(&mut encoder, "broker_queue_dead_letters", help, |count| *count)
    }
}
