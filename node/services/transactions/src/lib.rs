//! Transactions: units of work, Kafka transactions, and the task that finishes abandoned ones.
//!
//! A transaction is a row on one shard, its coordinator, and a part on each shard that it writes
//! to. The node that receives a request proposes the steps of the commit protocol to those shards.
//! It stores nothing itself, so the coordinator's leader can continue from the rows if it fails.
//!
//! * [`unit`](mod@unit): a unit of work; `submit`: commits or prepares one
//! * `keys`: idempotency keys and duplicates; `scope`: tells a retry from other work
//! * `plan`: turns its writes into shard writes; `parts`: groups them by shard and by command
//! * `protocol`: stages and decides a unit; `finish`: performs the decision of any transaction
//! * `events`: decides a unit together with its append of events
//! * `order`: keeps a unit from overtaking the units that it can depend on
//! * `kafka`: the requests of Kafka's transactional producers
//! * [`admin`]: list, describe and decide; `query`: reads on shard leaders
//! * [`inspection`]: the oldest transactions and their holdings, from the shards that respond
//! * `recovery`: timeouts, abandoned transactions and expiry; `timeouts`: their log lines
//! * `propose`: proposals to shards; `tasks`: work that outlives its request; `metrics`

#![recursion_limit = "256"]

pub mod admin;
mod events;
mod finish;
pub mod inspection;
mod kafka;
mod keys;
mod metrics;
mod order;
mod parts;
mod plan;
mod propose;
mod protocol;
mod query;
mod recovery;
mod scope;
mod submit;
mod tasks;
mod timeouts;
pub mod unit;

use std::sync::Arc;

use kontiki_base::{Code, Error, Kind, Tasks};
use kontiki_events::Events;
use kontiki_groups::Groups;
use kontiki_log::Log;
use kontiki_queues::Queues;
use kontiki_shards::Node;
use kontiki_state::catalog::Cluster;
use kontiki_state::group;
pub use kontiki_state::transaction::{Decision, ProducerIdentity, State, TransactionId};
use kontiki_storage::id::ShardId;
use prometheus_client::registry::Registry;

use self::metrics::Metrics;
use self::tasks::DetachedTasks;
use self::unit::NAME_BYTES_MAX;

/// The transactions of a cluster, as seen from one node.
pub struct Transactions {
    pub(crate) node: Arc<Node>,
    pub(crate) log: Arc<Log>,
    pub(crate) queues: Arc<Queues>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) events: Arc<Events>,
    tasks: DetachedTasks,
    metrics: Metrics,
}

impl Transactions {
    /// Creates the transaction service of a node.
    pub fn new(
        node: &Arc<Node>,
        log: &Arc<Log>,
        queues: &Arc<Queues>,
        groups: &Arc<Groups>,
        events: &Arc<Events>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: Arc::clone(node),
            log: Arc::clone(log),
            queues: Arc::clone(queues),
            groups: Arc::clone(groups),
            events: Arc::clone(events),
            tasks: DetachedTasks::new(),
            metrics: Metrics::new(),
        })
    }

    /// Starts the task that aborts overdue transactions, finishes abandoned ones and removes
    /// expired rows in the shards that this node leads.
    pub fn spawn_tasks(self: &Arc<Self>, tasks: &mut Tasks) {
        tasks.spawn_with("transaction recovery", self, |it| Box::pin(recovery::run(it)));
    }

    /// Registers the transaction metrics.
    pub fn register(&self, broker: &mut Registry) {
        self.metrics.register(broker);
    }

    /// Returns the shards that may coordinate a transaction.
    fn serving_shards(&self) -> Result<Vec<ShardId>, Error> {
        self.hashed_shards()?;
        Ok(self.node.catalog.read(|catalog| catalog.serving_shards().collect()))
    }

    /// Returns the number of shards that names are hashed to.
    fn hashed_shards(&self) -> Result<u32, Error> {
        let count = self.node.catalog.read(|catalog| catalog.cluster().map(Cluster::hashed_shards));
        count.ok_or_else(Error::not_ready)
    }

    /// Returns the shard of an idempotency key or a transactional id, which `noun` names in errors.
    fn shard_of(&self, noun: &str, name: &str) -> Result<ShardId, Error> {
        let count = self.hashed_shards()?;
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            let field = format!("the length of the {noun}");
            let expected = format!("1 to {NAME_BYTES_MAX} bytes");
            return Err(Error::invalid(&field, name.len(), &expected));
        }
        Ok(group::shard_of(name, count))
    }

    /// Returns a random id for a transaction that `coordinator` decides.
    fn random_id(&self, coordinator: ShardId) -> TransactionId {
        let [_, _, _, _, random @ ..] = self.node.random();
        TransactionId::new(coordinator, random)
    }

    /// Checks the timeout that a client requests for its transaction.
    fn check_timeout(&self, timeout_ms: i64) -> Result<(), Error> {
        let limit = self.node.options.transactions.timeout_ms_max;
        if (1..=limit.cast_signed()).contains(&timeout_ms) {
            return Ok(());
        }
        let detail = format!(
            "the transaction timeout is {timeout_ms} ms, expected 1 to {limit} \
             (broker.transactions.timeout_ms_max): correct it, or raise the limit"
        );
        Err(Error::new(Kind::Invalid, Code::TRANSACTION_TIMEOUT, detail))
    }
}
