//! Limits the copying of a share group's records: only while its members fetch, and only a few lock
//! windows ahead of them. The rest of a backlog stays in the topic.
//!
//! Each receive signals demand to the partition's leader. A signal is a hint, which the next
//! receive repeats within a second.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_base::Error;
use kontiki_queues::{MESSAGES_MAX, counts};
use kontiki_raft::Shard;
use kontiki_shards::wire::call;
use kontiki_shards::{boxed, is_ready_leader};
use kontiki_state::catalog::{SharePartition, Subscription};
use kontiki_storage::id::{PartitionId, ShardId, SubscriptionId};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::admin::{CREATING_MAX, Plan, feeds};
use crate::Feeds;

/// The time for which a signal lasts: twice the longest wait of a receive.
const DURATION: Duration = Duration::from_secs(2);
/// The timeout of a request to another node. Each one is repeated soon.
const TIMEOUT: Duration = Duration::from_secs(5);
/// A queue holds this many times `share.partition.max.record.locks`: the leased records, and enough
/// for fast members while the next ones are copied.
const WINDOWS: u64 = 3;
/// Copying stops at this size of the records that are not leased.
const WAITING_BYTES_MAX: u64 = 16 << 20;
/// The range of the pause between two counts of the uncopied records. Within it, the pause is
/// [`PAUSE_FACTOR`] times the duration of a count.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(30);
const PAUSE_FACTOR: u32 = 20;

type Signals = BTreeMap<SubscriptionId, watch::Sender<Instant>>;

/// The time until which each feed has demand. A signal can precede the start of the feed's copier.
#[derive(Debug, Default)]
pub(crate) struct Demands(Mutex<Signals>);

impl Demands {
    pub(crate) fn watch(&self, feed: SubscriptionId) -> watch::Receiver<Instant> {
        self.0.lock().entry(feed).or_insert_with(|| watch::Sender::new(Instant::now())).subscribe()
    }
}

impl Feeds {
    /// Handles a signal that a member waits for the records of a feed, on the partition's leader.
    pub fn serve_demand(&self, feed: SubscriptionId) {
        let (mut all, until) = (self.demands.0.lock(), Instant::now() + DURATION);
        all.entry(feed).or_insert_with(|| watch::Sender::new(until)).send_replace(until);
    }

    /// Signals demand without waiting, because the queue may have copies already.
    pub(super) fn signal_demand(&self, plan: &Plan, partition: u32) {
        let (catalog, node) = (&self.node.catalog, Arc::clone(&self.node));
        let feed = catalog.read(|it| it.subscription_named(&plan.name).map(|row| row.id));
        let Some((feed, at)) = feed.zip(catalog.locate(&plan.topic, partition).ok()) else {
            return;
        };
        if node.raft.shard(at.shard).is_some_and(|it| is_ready_leader(&it)) {
            self.serve_demand(feed);
        } else {
            let (request, deadline) = (call::FeedDemand(feed.0), Instant::now() + TIMEOUT);
            self.node.spawn("share demand", async move {
                let _ = Box::pin(node.read_shard(at.shard, request, deadline)).await;
            });
        }
    }

    /// Returns the number of records to copy to a share group's queue, whose demand lasts `until`.
    #[boxed]
    pub(crate) async fn share_capacity(&self, queue: &str, until: Instant) -> Result<usize, Error> {
        if Instant::now() >= until {
            return Ok(0);
        }
        let ((at, settings), deadline) = (self.queues.queue(queue)?, Instant::now() + TIMEOUT);
        let counts = self.queues.follow_counts(at.partition, at.shard, deadline).await?;
        // A full queue would refuse the unit of work, which then has cost commits.
        let [bytes, leased_bytes] = counts.message_bytes;
        let is_near_limit =
            u64::try_from(settings.bytes_max).is_ok_and(|max| bytes > max - max / 4);
        if is_near_limit || bytes >= leased_bytes + WAITING_BYTES_MAX {
            return Ok(0);
        }
        let window = u64::from(settings.in_flight_max).max(1);
        let length_max = u64::try_from(settings.length_max).unwrap_or(u64::MAX);
        let length = counts::length(counts::from_peer(&counts));
        let limit = (WINDOWS * window).min(length_max);
        let free = limit.saturating_sub(length);
        // A small unit of work takes as many commits as a full one. But a step must fit into a
        // queue whose `length_max` was lowered, or nothing would ever be copied.
        let step = (limit / WINDOWS).clamp(1, MESSAGES_MAX as u64);
        Ok((free - free % step) as usize)
    }
}

/// Counts the uncopied records of the queues that this node leads, for their metrics, and forgets
/// expired signals. Never returns.
pub(crate) async fn run(service: &Arc<Feeds>) {
    let (node, mut pause) = (&service.node, PAUSE_MIN);
    loop {
        sleep(pause).await;
        let started = Instant::now();
        service.demands.0.lock().retain(|_, it| !it.is_closed() || started < *it.borrow());
        let shards: BTreeSet<ShardId> = node.led_shards().iter().map(Shard::id).collect();
        let led: BTreeMap<PartitionId, Subscription> = node.catalog.read(|catalog| {
            let with_queue = |row: &Subscription| {
                let at = catalog.topic_named(&row.name)?.partitions.first()?;
                shards.contains(&at.shard).then(|| (at.partition, row.clone()))
            };
            feeds(catalog, SharePartition::PREFIX).filter_map(with_queue).collect()
        });
        service.queues.uncopied().retain(|queue, _| led.contains_key(queue));
        let led = Vec::from_iter(led);
        for some in led.chunks(CREATING_MAX) {
            let each = some.iter().map(|(queue, row)| service.count_uncopied(*queue, row));
            join_all(Vec::from_iter(each)).await;
        }
        pause = (started.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
    }
}

impl Feeds {
    /// After a failure, the earlier count stays.
    #[boxed]
    async fn count_uncopied(&self, queue: PartitionId, feed: &Subscription) {
        let lag = self.log.subscription_lag(feed, Instant::now() + TIMEOUT).await.pop();
        if let Some(lag) = lag.filter(|it| it.outcome.is_ok()) {
            self.queues.uncopied().insert(queue, (lag.records, lag.oldest_ms));
        }
    }
}
