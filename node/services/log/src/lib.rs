//! Records of topics: written, read, and subscribed to.
//!
//! * [`produce`], [`fetch`], [`offsets`], [`records`]: the data path
//! * [`subscriptions`]: records of topics that match a pattern and a filter
//! * `producers`: ids for idempotent producers; `remembered`: what partitions know of them
//! * `traffic`: what comes and goes by topic
//! * `serve`: what leaders answer when they are asked for any of that

pub mod fetch;
mod metrics;
pub mod offsets;
pub mod produce;
mod producers;
pub mod records;
mod remembered;
mod serve;
pub mod subscriptions;
mod traffic;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_proto::node::subscriptions_response;
use kontiki_shards::Node;
use kontiki_storage::id::SubscriptionId;
use kontiki_topics::Topics;
use prometheus_client::collector::Collector;
use prometheus_client::registry::Registry;

use self::metrics::Metrics;
use self::produce::Gatherer;
use self::producers::ProducerIds;
pub use self::remembered::RememberedProducer;
pub use self::subscriptions::lags::Behind;
use self::subscriptions::lags::{self, Lags, ShowLags};
use self::subscriptions::{Attachments, Filters, Sessions};
pub use self::traffic::Passed;
use self::traffic::{ShowTraffic, Traffic};

/// The records of a cluster, as seen from one node.
pub struct Log {
    node: Arc<Node>,
    topics: Arc<Topics>,
    gatherer: Gatherer,
    producer_ids: ProducerIds,
    filters: Filters,
    attachments: Attachments,
    sessions: Arc<Sessions>,
    metrics: Metrics,
    traffic: Arc<Traffic>,
    lags: Lags,
}

impl Log {
    /// The log of a node.
    #[must_use]
    pub fn new(node: &Arc<Node>, topics: &Arc<Topics>) -> Arc<Self> {
        let (metrics, options) = (Metrics::default(), &node.options.subscribe);
        Arc::new(Self {
            gatherer: Gatherer::default(),
            producer_ids: ProducerIds::default(),
            filters: Filters::new(options.filters_cached_max),
            attachments: Attachments::new(Duration::from_millis(options.attach_ms)),
            sessions: Arc::new(Sessions::new(metrics.subscriptions.clone())),
            metrics,
            traffic: Arc::default(),
            lags: Lags::default(),
            node: Arc::clone(node),
            topics: Arc::clone(topics),
        })
    }

    /// What leaders do for subscriptions in the background. Ends never.
    pub async fn run(self: &Arc<Self>) {
        tokio::join!(
            subscriptions::upkeep::run(self),
            lags::run(self),
            self.traffic.run(&self.node)
        );
    }

    /// The subscriptions that are open on this node, for another one that lists them.
    #[must_use]
    pub fn open_subscriptions(&self) -> Vec<subscriptions_response::Subscription> {
        self.sessions.all().into_iter().map(Into::into).collect()
    }

    /// What came and went of each topic through this node.
    #[must_use]
    pub fn traffic(&self) -> Vec<(Arc<str>, Passed)> {
        self.traffic.all()
    }

    /// What durable subscriptions lack in the partitions that this node leads, as it was found some
    /// seconds ago.
    #[must_use]
    pub fn behind(&self) -> BTreeMap<SubscriptionId, Behind> {
        lags::led_here(self)
    }

    /// Names of the durable subscriptions whose consumers are connected to this node.
    #[must_use]
    pub fn attached(&self) -> Vec<String> {
        self.sessions.names()
    }

    /// Registers its metrics.
    pub fn register(&self, broker: &mut Registry) {
        self.metrics.register(broker);
    }

    /// Its figures that are read when somebody asks: of subscriptions and topics, one by one.
    #[must_use]
    pub fn collectors(self: &Arc<Self>) -> [Box<dyn Collector>; 2] {
        let traffic =
            ShowTraffic { traffic: Arc::clone(&self.traffic), node: Arc::clone(&self.node) };
        [Box::new(traffic), Box::new(ShowLags(Arc::downgrade(self)))]
    }
}
