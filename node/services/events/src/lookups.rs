//! Lookups: reads the newest record of each key in a compacted topic.
//!
//! Each partition's leader keeps an index from key to offset in the shard's replicated rows. A read
//! waits until that index has reached the last stable offset.
//!
//! * `request`: the requests and their results; `key`: the form of a key in the index
//! * `get`, `list`: the two reads, on any node; `topic`: finds their partitions
//! * `after`: waits for a projector's checkpoint
//! * `wire`: requests to a shard's leader; `serve`: handles them; `records`: loads their records
//! * `indexer`: maintains one partition's index; `indexers`: runs one for each led partition

mod after;
mod get;
mod indexer;
mod indexers;
mod key;
mod list;
mod metrics;
mod records;
mod request;
mod serve;
mod topic;
mod wire;

use std::sync::Arc;

use kontiki_groups::Groups;
use kontiki_shards::Node;
use prometheus_client::registry::Registry;

use self::indexers::Indexers;
use self::metrics::Metrics;
pub use self::request::{After, Get, KeyedRecord, List, Page, Record};

/// The lookup service of a node.
pub struct Lookups {
    node: Arc<Node>,
    groups: Arc<Groups>,
    indexers: Arc<Indexers>,
    metrics: Metrics,
}

impl Lookups {
    /// Creates the service.
    #[must_use]
    pub fn new(node: &Arc<Node>, groups: &Arc<Groups>) -> Arc<Self> {
        let metrics = Metrics::default();
        let indexers = Arc::new(Indexers::new(node, &metrics));
        Arc::new(Self { node: Arc::clone(node), groups: Arc::clone(groups), indexers, metrics })
    }

    /// Maintains the indexes of the partitions that this node leads. Never returns.
    pub async fn run(self: &Arc<Self>) {
        self.indexers.run().await;
    }

    /// Registers the service's metrics.
    pub fn register(&self, broker: &mut Registry) {
        self.metrics.register(broker);
    }
}
