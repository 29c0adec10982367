//! The log service: produces, fetches and subscribes to the records of topics.
//!
//! * [`produce`], [`fetch`], [`offsets`], [`records`]: the data path
//! * [`subscriptions`]: filtered records of all topics that match a pattern
//! * [`mirror`]: appends the batches of a Kafka topic at their own offsets
//! * [`browse`]: bounded scans of a topic, for operators
//! * `producers`: ids for idempotent producers; `producer_state`: their state in a partition
//! * `isolation`: hides open and aborted transactions from readers
//! * `backlog`: counts the records in a range of offsets, for lag
//! * `compaction`: removes overwritten records from compacted topics
//! * `traffic`: record and byte counters per topic
//! * `serve`: handles these requests on the shard leader

// The compiler needs a higher limit for the deeply nested futures of this crate.
#![recursion_limit = "256"]

mod backlog;
pub mod browse;
mod compaction;
pub mod fetch;
mod isolation;
mod metrics;
pub mod mirror;
mod moves;
pub mod offsets;
pub mod produce;
mod producer_state;
mod producers;
pub mod records;
mod serve;
pub mod subscriptions;
mod traffic;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::Tasks;
use kontiki_lock::Mutex;
use kontiki_proto::node::subscriptions_response;
use kontiki_shards::Node;
use kontiki_shards::batcher::Batcher;
use kontiki_storage::id::SubscriptionId;
use kontiki_topics::Topics;
use prometheus_client::collector::Collector;
use prometheus_client::registry::Registry;
use tokio::sync::Semaphore;

use self::backlog::PageCache;
use self::metrics::Metrics;
use self::produce::SmallWrite;
pub use self::producer_state::ProducerInfo;
use self::producers::ProducerIds;
use self::subscriptions::lags::{self, LagCache, LagCollector};
pub use self::subscriptions::lags::{LAG_AGE_MAX, SubscriptionLag, lag_interval, lag_pause};
use self::subscriptions::{Attachments, FilterCache, Readers, Sessions};
pub use self::traffic::TopicTraffic;
use self::traffic::{Traffic, TrafficCollector};

/// One node's access to the records of all topics in the cluster.
pub struct Log {
    node: Arc<Node>,
    topics: Arc<Topics>,
    batcher: Batcher<SmallWrite>,
    /// One of these is held from taking a partition's small writes until they are proposed, so that
    /// no other write overtakes them.
    batch_order: [Mutex<()>; 32],
    producer_ids: ProducerIds,
    filters: FilterCache,
    attachments: Attachments,
    sessions: Arc<Sessions>,
    metrics: Metrics,
    traffic: Arc<Traffic>,
    lags: LagCache,
    readers: Readers,
    counted_pages: PageCache,
    followers: serve::Followers,
    /// Limits the scans that read at once.
    browsing: Semaphore,
}

impl Log {
    /// Creates the log service of a node.
    pub fn new(node: &Arc<Node>, topics: &Arc<Topics>) -> Arc<Self> {
        let (metrics, options) = (Metrics::default(), &node.options.subscribe);
        Arc::new(Self {
            batcher: Batcher::new(node, usize::MAX),
            batch_order: Default::default(),
            producer_ids: ProducerIds::default(),
            filters: FilterCache::new(options.filters_cached_max),
            attachments: Attachments::new(Duration::from_millis(options.attach_ms)),
            sessions: Arc::new(Sessions::new(metrics.subscriptions.clone(), &node.discards)),
            metrics,
            traffic: Arc::default(),
            lags: LagCache::default(),
            readers: Readers::default(),
            counted_pages: PageCache::default(),
            followers: serve::Followers::default(),
            browsing: Semaphore::new(browse::CONCURRENT_MAX),
            node: Arc::clone(node),
            topics: Arc::clone(topics),
        })
    }

    /// Starts the background tasks of topics and subscriptions.
    pub fn spawn_tasks(self: &Arc<Self>, tasks: &mut Tasks) {
        tasks.spawn_with("subscription maintenance", self, |it| {
            Box::pin(subscriptions::maintenance::run(it))
        });
        tasks.spawn_with("subscription lag", self, |it| Box::pin(lags::run(it)));
        tasks.spawn_with("topic counter cleanup", self, |it| Box::pin(it.traffic.run(&it.node)));
        tasks.spawn_with("log compaction", self, |it| {
            Box::pin(compaction::run(&it.node, &it.metrics.compaction))
        });
    }

    /// Returns the subscriptions that are open on this node, as protobuf messages to send to
    /// another node.
    pub fn open_subscriptions(&self) -> Vec<subscriptions_response::Subscription> {
        self.sessions.all().into_iter().map(Into::into).collect()
    }

    /// Returns the records and bytes produced and fetched through this node, per topic.
    pub fn traffic(&self) -> Vec<(Arc<str>, TopicTraffic)> {
        self.traffic.all()
    }

    /// Adds records that another service has stored to a topic's traffic counters.
    pub fn count_stored(&self, topic: &str, records: u64, bytes: u64) {
        self.traffic.produced(topic, records, bytes);
    }

    /// Adds records that another service has read to a topic's traffic counters.
    pub fn count_fetched(&self, topic: &str, records: u64, bytes: u64) {
        self.traffic.fetched(topic, records, bytes);
    }

    /// Returns the lag of durable subscriptions in the partitions that this node leads. The values
    /// are computed periodically and may be several seconds old.
    pub fn subscription_lags(&self) -> BTreeMap<SubscriptionId, SubscriptionLag> {
        lags::local_lags(self)
    }

    /// Returns the names of the durable subscriptions whose consumers are connected to this node.
    pub fn attached(&self) -> Vec<String> {
        self.sessions.names()
    }

    /// Registers the log service's metrics.
    pub fn register(&self, broker: &mut Registry) {
        self.metrics.register(broker);
    }

    /// Returns the collectors of per-topic and per-subscription metrics, which are encoded on each
    /// scrape.
    pub fn collectors(self: &Arc<Self>) -> [Box<dyn Collector>; 2] {
        let traffic =
            TrafficCollector { traffic: Arc::clone(&self.traffic), node: Arc::clone(&self.node) };
        [Box::new(traffic), Box::new(LagCollector(Arc::downgrade(self)))]
    }
}
