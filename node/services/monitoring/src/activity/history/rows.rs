//! Converts one sample to the values of each object's series, and to the totals of the cluster.

use std::time::Duration;

use kontiki_base::CpuTimer;
use kontiki_cluster::ClusterDescription;
use kontiki_state::catalog::Catalog;

use crate::activity::sample::Change;
use crate::activity::{
    Activity, GroupActivity, QueueActivity, SubscriptionActivity, TopicActivity,
};
use crate::history::{Kind, Store, UNKNOWN, Values, values};
use crate::state::Monitoring;

/// Number of objects that are recorded while the catalog and the store are locked.
const CHUNK_OBJECTS: usize = 1_000;
/// The time after its creation in which a queue may be missing from the reports.
const CREATION_MS: i64 = 2_000;

/// An object's name, id and values; `None` if the object is not recorded in this sample.
type Row<'a> = Option<(&'a str, u64, Values)>;

/// One sample, with everything that is needed to record it.
pub(super) struct Round<'a> {
    pub(super) monitoring: &'a Monitoring,
    pub(super) cluster: &'a ClusterDescription,
    pub(super) activity: &'a Activity,
    /// The time at which the reports were requested.
    pub(super) time_ms: i64,
    /// The time since the previous sample.
    pub(super) elapsed: Option<Duration>,
    /// The counters' change since the previous sample, and the time of that sample.
    pub(super) change: Option<(Change<'a>, i64)>,
}

impl Round<'_> {
    /// Adds the sample to the store, and returns the CPU time spent.
    pub(super) async fn record(self) -> Duration {
        let (activity, sampler) = (self.activity, &self.monitoring.sampler);
        let elapsed_ms = self.elapsed.and_then(|it| i64::try_from(it.as_millis()).ok());
        sampler.with_history(|store| store.begin(self.time_ms, elapsed_ms));
        let is_complete = self.has_all_leaders();
        let mut busy = self.record_all(Kind::Queue, &activity.queues, is_complete, queue).await;
        busy += self.record_all(Kind::Topic, &activity.topics, is_complete, topic).await;
        busy +=
            self.record_all(Kind::Group, &activity.groups, activity.has_all_groups, group).await;
        let subscriptions = &activity.subscriptions;
        busy += self.record_all(Kind::Subscription, subscriptions, is_complete, subscription).await;
        let members = self.cluster.nodes.iter().filter(|node| !node.is_removed());
        let counts = [self.cluster.problems.len(), members.filter(|node| !node.reachable).count()];
        let timer = CpuTimer::start();
        sampler.with_history(|store| {
            let health = values(&counts.map(|count| Some(count as f64)));
            store.record(Kind::Cluster, Kind::Cluster.name(), 0, health);
            store.finish();
        });
        busy + timer.used()
    }

    /// Records the objects of one kind and their total, and returns the CPU time spent. A total is
    /// unknown if one of its terms is, or if objects may be missing.
    async fn record_all<T: Sync>(
        &self,
        kind: Kind,
        objects: &[T],
        is_complete: bool,
        row: for<'a> fn(&Round<'_>, &Catalog, &Store, &'a T) -> Row<'a>,
    ) -> Duration {
        let (mut totals, mut busy) = (UNKNOWN.map(|_| 0.0_f64), Duration::ZERO);
        let Monitoring { node, sampler, .. } = self.monitoring;
        for chunk in objects.chunks(CHUNK_OBJECTS) {
            let timer = CpuTimer::start();
            sampler.with_history(|store| {
                let rows: Vec<_> = node.catalog.read(|catalog| {
                    chunk.iter().filter_map(|object| row(self, catalog, store, object)).collect()
                });
                for (name, id, values) in rows {
                    store.record(kind, name, id, values);
                    totals = std::array::from_fn(|at| totals[at] + f64::from(values[at]));
                }
            });
            busy += timer.used();
            tokio::task::yield_now().await;
        }
        let totals = if is_complete { totals.map(|total| total as f32) } else { UNKNOWN };
        sampler.with_history(|store| store.record(Kind::Cluster, kind.name(), 0, totals));
        busy
    }

    /// Whether every shard has a leader that reported.
    fn has_all_leaders(&self) -> bool {
        let mut leaders = self.cluster.shards.iter().map(|shard| shard.leader);
        leaders.all(|leader| leader.is_some_and(|it| !self.activity.unresponsive.contains(&it.0)))
    }

    /// Returns the rates of records and bytes in, and of records and bytes out. Each node counts
    /// its own clients, so a node that did not report makes them unknown, unless it is down and the
    /// others have taken over.
    fn traffic(&self, topic: u64) -> [Option<f64>; 4] {
        let is_down =
            |id: &u32| self.cluster.nodes.iter().any(|it| it.node.0 == *id && !it.reachable);
        let silent = &self.activity.unresponsive;
        let is_known = silent.is_empty() || (silent.iter().all(is_down) && self.has_all_leaders());
        let change = self.change.as_ref().filter(|_| is_known);
        change.and_then(|(change, _)| change.traffic(topic)).map_or([None; 4], |it| it.map(Some))
    }
}

fn queue<'a>(round: &Round<'_>, catalog: &Catalog, _: &Store, queue: &'a QueueActivity) -> Row<'a> {
    let entry = catalog.topic_named(&queue.queue)?;
    let id = entry.topic.0;
    let change = round.change.as_ref();
    let is_new = change.is_some_and(|(_, before_ms)| entry.created_ms >= *before_ms - CREATION_MS);
    let Some(stats) = queue.stats else {
        // A queue that its shard does not have yet must not make the totals unknown.
        let is_being_created = entry.created_ms >= round.time_ms - CREATION_MS;
        return (!is_being_created).then_some((queue.queue.as_str(), id, UNKNOWN));
    };
    let messages = change.and_then(|(change, _)| change.messages(id, is_new));
    let [_, bytes_in, _, bytes_out] = round.traffic(id);
    let metrics = [
        Some(stats.counts.available as f64),
        Some(stats.counts.leased as f64),
        queue.dead_letters().map(|count| count as f64),
        messages.map(|[sent, _]| sent),
        messages.map(|[_, delivered]| delivered),
        bytes_in,
        bytes_out,
    ];
    Some((queue.queue.as_str(), id, values(&metrics)))
}

fn topic<'a>(
    round: &Round<'_>,
    catalog: &Catalog,
    store: &Store,
    topic: &'a TopicActivity,
) -> Row<'a> {
    let id = catalog.topic_named(&topic.topic)?.topic.0;
    // Nodes count by name, so a recreated topic can start with the counters of its predecessor.
    if store.id(Kind::Topic, &topic.topic).is_some_and(|known| known != id) {
        return Some((topic.topic.as_str(), id, UNKNOWN));
    }
    let [records_in, bytes_in, records_out, bytes_out] = round.traffic(id);
    Some((topic.topic.as_str(), id, values(&[records_in, records_out, bytes_in, bytes_out])))
}

/// Groups have no id. One that is deleted and recreated has a gap in its series.
fn group<'a>(_: &Round<'_>, _: &Catalog, _: &Store, group: &'a GroupActivity) -> Row<'a> {
    let lag = values(&[group.lag.map(|lag| lag as f64)]);
    (!group.topics.is_empty()).then_some((group.group.as_str(), 0, lag))
}

fn subscription<'a>(
    round: &Round<'_>,
    catalog: &Catalog,
    _: &Store,
    subscription: &'a SubscriptionActivity,
) -> Row<'a> {
    let name = subscription.subscription.as_str();
    let id = catalog.subscription_named(name)?.id.0;
    if !round.has_all_leaders() {
        return Some((name, id, UNKNOWN));
    }
    subscription.lag.map(|(records, _)| (name, id, values(&[Some(records as f64)])))
}
