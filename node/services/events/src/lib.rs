//! Event stores: topics with one partition whose records are the events of many streams.
//!
//! * [`event`]: events and their records; [`request`]: requests and results
//! * `store`: finds and creates stores; `validate`: the limits of requests
//! * `append`: conditional appends, decided on the store's leader
//! * `streams`: limits and deletion of streams, which are events; `metadata`: their format
//! * `read`: pages and subscriptions; [`filter`]: selects events by stream and type
//! * [`lookups`]: reads by key in compacted topics, such as read models
//! * `cleanup`: removes hidden events
//! * [`visibility`]: whether the events that were copied to a queue are hidden
//! * [`skip`]: gives up a lost batch of an event store, a topic or a queue
//! * [`trace`]: the trace context in an event's metadata; `correlation`: its correlation id
//! * `metrics`

#![recursion_limit = "256"]

mod append;
mod cleanup;
mod correlation;
pub mod event;
pub mod filter;
pub mod lookups;
mod metadata;
mod metrics;
mod read;
pub mod request;
pub mod skip;
mod store;
mod streams;
pub mod trace;
mod validate;
pub mod visibility;

use std::sync::Arc;

use kontiki_shards::{Node, Tasks};
use kontiki_topics::Topics;
use prometheus_client::registry::Registry;

use self::append::Appenders;
pub use self::append::{Turn, UnitAppend, conflict_error, tombstoned_error};
pub use self::metadata::{SOFT_DELETED, has_rules, limits_in, permits_all};
use self::metrics::Metrics;
pub use self::store::{DEFAULT_STORE, store_name};

/// One node's access to the event stores of the cluster.
pub struct Events {
    node: Arc<Node>,
    topics: Arc<Topics>,
    appenders: Appenders,
    filters: filter::FilterCache,
    /// Each poll in progress holds a clone, so the reference count gives their number.
    polls: Arc<()>,
    metrics: Metrics,
}

impl Events {
    /// Creates the event service of a node.
    #[must_use]
    pub fn new(node: &Arc<Node>, topics: &Arc<Topics>) -> Arc<Self> {
        Arc::new(Self {
            node: Arc::clone(node),
            topics: Arc::clone(topics),
            appenders: Appenders::default(),
            filters: filter::FilterCache::default(),
            polls: Arc::default(),
            metrics: Metrics::default(),
        })
    }

    /// Starts the task that removes hidden events from the stores that this node leads.
    pub fn spawn_tasks(self: &Arc<Self>, tasks: &mut Tasks) {
        tasks.spawn_with("event cleanup", self, |it| Box::pin(cleanup::run(it)));
    }

    /// Registers the event metrics.
    pub fn register(&self, broker: &mut Registry) {
        self.metrics.register(broker);
    }
}
