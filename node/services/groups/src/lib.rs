//! Consumer groups: their coordinators, their offsets, and how they are reached.
//!
//! A group lives on the shard that its name leads to. The leader of that shard keeps a coordinator
//! for each group that has members; what it decides is stored before anybody hears of it, so that
//! the next leader goes on with it. Any node may be asked: the question goes to the leader.
//!
//! * `question`: what is asked of the leader, and how it travels
//! * `serve`: answers it; `keeper`: keeps one group
//! * `members`: join, heartbeat, leave; [`offsets`]: how far a group has come
//! * [`membership`]: a member whose client is connected here; `hear`: what it is told
//! * [`admin`]: list, describe, delete; `assigned`: what members have, by name
//! * `topics`: the topics that there are, for coordinators
//! * `error`: why a coordinator refuses something, in words
//! * `lags`: how far groups are behind, for metrics; `recent`: which groups they cover
//! * `upkeep`: groups that nobody uses any more are forgotten; `metrics`

pub mod admin;
mod assigned;
mod error;
mod hear;
mod keeper;
mod lags;
mod members;
pub mod membership;
mod metrics;
pub mod offsets;
mod question;
mod recent;
mod serve;
mod topics;
mod upkeep;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

pub use kontiki_coordinator as coordinator;
use kontiki_log::Log;
use kontiki_shards::options::bounds;
use kontiki_shards::{Error, Node};
use kontiki_state::group;
use kontiki_storage::id::{NodeId, ShardId};
use prometheus_client::collector::Collector;
use prometheus_client::registry::Registry;
use tokio::sync::Semaphore;

use self::keeper::Open;
use self::lags::{Lags, ShowLags};
use self::metrics::Metrics;
use self::recent::RecentGroups;
use self::topics::TopicIndex;

/// The consumer groups of a cluster, as seen from one node.
pub struct Groups {
    node: Arc<Node>,
    log: Arc<Log>,
    /// Those that are kept here.
    open: Mutex<HashMap<(ShardId, String), Open>>,
    /// Members that coordinators on other nodes tell of changes at once.
    held: Arc<Semaphore>,
    metrics: Metrics,
    lags: Lags,
    recent: RecentGroups,
    topics: Mutex<TopicIndex>,
}

impl Groups {
    /// The groups of a node.
    #[must_use]
    pub fn new(node: &Arc<Node>, log: &Arc<Log>) -> Arc<Self> {
        Arc::new(Self {
            node: Arc::clone(node),
            log: Arc::clone(log),
            open: Mutex::default(),
            held: Arc::new(Semaphore::new(node.options.groups.held_max)),
            metrics: Metrics::default(),
            lags: Lags::default(),
            recent: RecentGroups::new(node.options.groups.gauges_max),
            topics: Mutex::default(),
        })
    }

    /// What leaders do for groups in the background. Ends never.
    pub async fn run(self: &Arc<Self>) {
        tokio::join!(upkeep::run(self), lags::run(self));
    }

    /// Registers its metrics.
    pub fn register(&self, broker: &mut Registry) {
        self.metrics.register(broker);
    }

    /// How far groups are behind, read when somebody asks.
    #[must_use]
    pub fn gauges(self: &Arc<Self>) -> Box<dyn Collector> {
        Box::new(ShowLags(Arc::downgrade(self)))
    }

    /// The node that coordinates a group, where it is known.
    ///
    /// # Errors
    /// A name that can't be, or no catalog yet.
    pub fn coordinator(&self, name: &str) -> Result<Option<NodeId>, Error> {
        Ok(self.node.router.leader(self.shard_of(name)?))
    }

    fn shard_of(&self, name: &str) -> Result<ShardId, Error> {
        if name.is_empty() || name.len() > bounds::GROUP_NAME_BYTES_MAX {
            let expected = format!("1 to {} bytes", bounds::GROUP_NAME_BYTES_MAX);
            return Err(Error::invalid("the length of a group's name", name.len(), &expected));
        }
        let shards = self.node.catalog.look(|catalog| catalog.cluster().map(|one| one.shard_count));
        Ok(group::shard_of(name, shards.ok_or_else(Error::not_ready)?))
    }
}
