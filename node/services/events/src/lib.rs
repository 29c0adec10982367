//! Event stores: topics with one partition whose records are the events of many streams.
//!
//! * [`event`]: events and their records; [`request`]: requests and results
//! * `store`: finds and creates stores; `validate`: the limits of requests
//! * `append`: conditional appends, decided on the store's leader
//! * `streams`: limits and deletion of streams, which are events; `metadata`: their format
//! * `read`: pages and subscriptions; [`filter`]: selects events by stream and type
//! * `cleanup`: removes hidden events; `read_rules`: finds `$acl` rules that are not enforced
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
mod metadata;
mod metrics;
mod read;
mod read_rules;
pub mod request;
pub mod skip;
mod store;
mod streams;
pub mod trace;
mod validate;
pub mod visibility;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kontiki_base::Tasks;
use kontiki_shards::Node;
use kontiki_topics::Topics;
use prometheus_client::registry::Registry;

use self::append::Appenders;
pub use self::append::{Turn, UnitAppend, conflict_error, tombstoned_error};
pub use self::metadata::{SOFT_DELETED, limits_in, restricts_reads};
use self::metrics::Metrics;
pub use self::read_rules::SETTINGS_STREAM;
pub use self::store::{DEFAULT_STORE, store_name};

/// One node's access to the event stores of the cluster.
pub struct Events {
    node: Arc<Node>,
    topics: Arc<Topics>,
    appenders: Appenders,
    filters: filter::FilterCache,
    /// Each poll in progress holds a clone, so the reference count gives their number.
    polls: Arc<()>,
    unenforced_rules: AtomicUsize,
    metrics: Metrics,
}

impl Events {
    /// Creates the event service of a node.
    pub fn new(node: &Arc<Node>, topics: &Arc<Topics>) -> Arc<Self> {
        Arc::new(Self {
            node: Arc::clone(node),
            topics: Arc::clone(topics),
            appenders: Appenders::default(),
            filters: filter::FilterCache::default(),
            polls: Arc::default(),
            unenforced_rules: AtomicUsize::new(0),
            metrics: Metrics::default(),
        })
    }

    /// Starts the tasks that maintain the stores that this node leads.
    pub fn spawn_tasks(self: &Arc<Self>, tasks: &mut Tasks) {
        tasks.spawn_with("event cleanup", self, |it| Box::pin(cleanup::run(it)));
        tasks.spawn_with("event read rules", self, |it| Box::pin(read_rules::run(it)));
    }

    /// Returns a lower bound for the streams whose `$acl` restricts reads, in the led stores.
    pub fn unenforced_rules(&self) -> usize {
        self.unenforced_rules.load(Ordering::Relaxed)
    }

    /// Registers the event metrics.
    pub fn register(&self, broker: &mut Registry) {
        self.metrics.register(broker);
    }
}
