//! Lookups: reads the newest record of each key in a compacted topic.
//!
//! Each partition's leader keeps an index from key to offset in the shard's replicated rows. A read
//! waits until that index has reached the last stable offset.
//!
//! * `request`: the requests and their results; `key`: the form of a key in the index
//! * `get`, `list`: the two reads, on any node; `topic`: finds their partitions
//! * `search`: finds the partitions that have a key; `tombstones`: deletions across partitions
//! * `after`: waits for a projector's checkpoint
//! * `wire`: requests to a shard's leader; `serve`: handles them; `records`: loads their records
//! * `indexer`: maintains one partition's index; `indexers`: runs one for each led partition

#![recursion_limit = "256"]

mod after;
mod get;
mod indexer;
mod indexers;
mod key;
mod list;
mod metrics;
mod records;
mod request;
mod search;
mod serve;
mod tombstones;
mod topic;
mod wire;

use std::sync::Arc;

use kontiki_base::Tasks;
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
    indexers: Indexers,
    metrics: Metrics,
}

impl Lookups {
    /// Creates the service.
    pub fn new(node: &Arc<Node>, groups: &Arc<Groups>) -> Arc<Self> {
        let metrics = Metrics::default();
        let indexers = Indexers::new(node, &metrics);
        Arc::new(Self { node: Arc::clone(node), groups: Arc::clone(groups), indexers, metrics })
    }

    /// Starts the task that maintains the indexes of the partitions that this node leads.
    pub fn spawn_tasks(self: &Arc<Self>, tasks: &mut Tasks) {
        tasks.spawn_with("lookups", self, |it| Box::pin(it.indexers.run()));
    }

    /// Registers the service's metrics.
    pub fn register(&self, broker: &mut Registry) {
        self.metrics.register(broker);
    }
}
