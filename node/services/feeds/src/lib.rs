//! Feeds: durable subscriptions whose consumer is the cluster. The leader of each matching
//! partition copies its records to a queue, and advances the position in the same unit of work.
//!
//! * `request`: requests and results; `admin`: create, label, list and describe
//! * `scheduler`: runs one copier for each feed and partition that this node leads
//! * `copier`: commits the units of work; `source`: reads a partition; `pacing`: batches and delays
//! * `window`: limits the bytes that the copiers have in flight
//! * `message`: converts records to messages; `status`: the reasons why copiers are paused
//! * `owners`: the feeds that are paused because their owners may not read
//! * `skip`: moves a paused feed past a record that its queue refuses
//! * [`share`]: Kafka's share groups, which have a feed and a queue for each partition
//! * `sweep`: removes hidden events from the queues of persistent subscriptions

#![recursion_limit = "256"]

mod admin;
mod copier;
mod message;
mod owners;
mod pacing;
mod request;
mod scheduler;
pub mod share;
mod skip;
mod source;
mod status;
mod sweep;
mod window;

use std::sync::Arc;

use kontiki_base::Tasks;
use kontiki_events::Events;
use kontiki_groups::Groups;
use kontiki_log::Log;
use kontiki_queues::Queues;
use kontiki_shards::Node;
use kontiki_state::catalog::Subscription;
pub use kontiki_state::catalog::{FEED_LABEL_BYTES_MAX, FeedFilter, FeedOwner};
pub use kontiki_state::event_filter::{EventFilter, TextMatch};
use kontiki_transactions::Transactions;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use tokio::sync::Semaphore;

pub use self::message::{Origin, SOURCE_TOPIC_HEADER, event_of, is_copied_from};
pub use self::owners::{OwnerDenial, denied_feeds};
pub use self::request::{CreateFeed, FeedInfo, FeedPartition, NewFeed, NewOwner};
use self::status::Statuses;
use self::window::CopyWindows;

/// Maximum number of copiers on a node that hold records in memory at the same time.
const ACTIVE_MAX: usize = 64;
/// The prefix of the names of all feeds and queues that implement persistent subscriptions.
pub const PERSISTENT_PREFIX: &str = "kurrent.";
/// The queue label that makes a persistent subscription's feed group events by correlation id.
pub const BY_CORRELATION_LABEL: &str = "kurrent.by-correlation";
/// The time after its append in which a hidden event can still reach a persistent subscription's
/// consumer that is keeping up, in milliseconds.
pub const LIVE_MS: i64 = 10_000;

/// Whether a feed implements a persistent subscription of the KurrentDB gateway. The native API
/// creates only feeds with patterns, whose queues belong to their users.
fn is_persistent(row: &Subscription) -> bool {
    row.name.starts_with(PERSISTENT_PREFIX) && row.feed.as_ref().is_some_and(|feed| feed.is_exact)
}

/// The feeds of a cluster, as seen from one node.
pub struct Feeds {
    node: Arc<Node>,
    log: Arc<Log>,
    queues: Arc<Queues>,
    groups: Arc<Groups>,
    events: Arc<Events>,
    transactions: Arc<Transactions>,
    active: Semaphore,
    windows: CopyWindows,
    /// Limits the partitions of share groups that are created at the same time.
    creating: Semaphore,
    demands: share::Demands,
    statuses: Statuses,
    copied: Counter,
    loops: Counter,
}

impl Feeds {
    /// Creates the feed service of a node.
    pub fn new(
        node: &Arc<Node>,
        log: &Arc<Log>,
        queues: &Arc<Queues>,
        groups: &Arc<Groups>,
        events: &Arc<Events>,
        transactions: &Arc<Transactions>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: Arc::clone(node),
            log: Arc::clone(log),
            queues: Arc::clone(queues),
            groups: Arc::clone(groups),
            events: Arc::clone(events),
            transactions: Arc::clone(transactions),
            active: Semaphore::new(ACTIVE_MAX),
            windows: CopyWindows::default(),
            creating: Semaphore::new(share::CREATING_MAX),
            demands: share::Demands::default(),
            statuses: Statuses::default(),
            copied: Counter::default(),
            loops: Counter::default(),
        })
    }

    /// Starts the tasks that copy from the partitions, and sweep the queues, that this node leads.
    pub fn spawn_tasks(self: &Arc<Self>, tasks: &mut Tasks) {
        tasks.spawn_with("feeds", self, |it| Box::pin(scheduler::run(it)));
        tasks.spawn_with("feed sweep", self, |it| Box::pin(sweep::run(it)));
        tasks.spawn_with("share group cleanup", self, |it| Box::pin(share::clean_up(it)));
        tasks.spawn_with("share group backlogs", self, |it| Box::pin(share::count_backlogs(it)));
    }

    /// Registers the feed metrics.
    pub fn register(&self, broker: &mut Registry) {
        let help = "Records that feeds copied to queues from the partitions that this node leads";
        broker.register("feed_copied", help, self.copied.clone());
        let help = "Records that feeds omitted because they had returned to their source topic";
        broker.register("feed_loops", help, self.loops.clone());
        let help = "Feeds that are paused, counted once for each partition that this node leads";
        broker.register("feeds_paused", help, self.statuses.paused.clone());
    }
}
