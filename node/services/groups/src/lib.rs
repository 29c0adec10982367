//! Consumer groups: runs their coordinators, stores their offsets and routes their requests.
//!
//! A group's name determines its shard. The leader of that shard runs a coordinator for each group
//! that has members. Changes are stored before any response is sent, so the next leader can
//! continue from them. Any node accepts a request and forwards it to the leader.
//!
//! * `request`: requests to the shard leader and their encoding
//! * `serve`: handles those requests; `task`: runs one group's coordinator
//! * `members`: join, heartbeat, leave; [`offsets`]: committed offsets and lag
//! * `transactional`: validates offsets for transactions, and reads stable offsets
//! * [`membership`]: a member whose client is connected to this node; `heartbeat`: its heartbeats
//! * [`admin`]: list, describe, delete; `assignments`: members' partitions by topic name
//! * `topics`: topic metadata for coordinators
//! * `error`: client-facing errors; `group_type`: keeps share groups and others apart
//! * `lags`: lag metrics; `recent`: the groups without members that those metrics cover
//! * [`stored`]: reads the positions of groups, for the lag metrics and the statistics
//! * `maintenance`: expires unused groups; `metrics`: counters

// The compiler needs a higher limit for the deeply nested futures of this crate.
#![recursion_limit = "256"]

pub mod admin;
mod assignments;
pub mod coordinator;
mod copy;
mod error;
mod group_type;
mod heartbeat;
mod lags;
mod maintenance;
mod members;
pub mod membership;
mod metrics;
pub mod offsets;
mod recent;
mod request;
mod serve;
pub mod stored;
mod task;
mod topics;
mod transactional;

use std::collections::HashMap;
use std::sync::Arc;

use kontiki_base::options::bounds;
use kontiki_base::{Error, Tasks};
use kontiki_lock::Mutex;
use kontiki_log::Log;
use kontiki_shards::Node;
use kontiki_state::catalog::Cluster;
use kontiki_state::group;
use kontiki_state::mutant::{self, Mutant};
use kontiki_storage::id::{NodeId, ShardId};
use prometheus_client::collector::Collector;
use prometheus_client::registry::Registry;
use tokio::sync::Semaphore;

use self::lags::{LagCache, LagCollector};
use self::metrics::Metrics;
use self::recent::RecentGroups;
use self::task::TaskHandle;
use self::topics::TopicIndex;

/// The consumer groups of a cluster, as seen from one node.
pub struct Groups {
    node: Arc<Node>,
    log: Arc<Log>,
    /// Tasks of the groups that this node coordinates.
    tasks: Mutex<HashMap<(ShardId, String), TaskHandle>>,
    /// Limits the number of long-polling heartbeats that this node forwards to coordinators on
    /// other nodes.
    long_polls: Arc<Semaphore>,
    metrics: Metrics,
    lags: LagCache,
    recent: RecentGroups,
    topics: parking_lot::Mutex<TopicIndex>,
}

impl Groups {
    /// Creates the consumer group service of a node.
    pub fn new(node: &Arc<Node>, log: &Arc<Log>) -> Arc<Self> {
        Arc::new(Self {
            node: Arc::clone(node),
            log: Arc::clone(log),
            tasks: Mutex::default(),
            long_polls: Arc::new(Semaphore::new(node.options.groups.held_max)),
            metrics: Metrics::default(),
            lags: LagCache::default(),
            recent: RecentGroups::new(node.options.groups.gauges_max),
            topics: parking_lot::Mutex::default(),
        })
    }

    /// Starts group maintenance and lag collection for the shards that this node leads.
    pub fn spawn_tasks(self: &Arc<Self>, tasks: &mut Tasks) {
        tasks.spawn_with("group maintenance", self, |it| Box::pin(maintenance::run(it)));
        tasks.spawn_with("group lag", self, |it| Box::pin(lags::run(it)));
    }

    /// Registers the consumer group metrics.
    pub fn register(&self, broker: &mut Registry) {
        self.metrics.register(broker);
    }

    /// Returns the collector of the lag gauges, which are encoded on each scrape.
    pub fn gauges(self: &Arc<Self>) -> Box<dyn Collector> {
        Box::new(LagCollector(Arc::downgrade(self)))
    }

    /// Returns the node that coordinates a group, if it is known.
    pub fn coordinator(&self, name: &str) -> Result<Option<NodeId>, Error> {
        Ok(self.node.router.leader(self.shard_of(name)?))
    }

    /// Returns the shard that stores a group.
    pub fn shard_of(&self, name: &str) -> Result<ShardId, Error> {
        if mutant::is(Mutant::GrowthRehashesGroups) {
            let all = self.node.catalog.read(|it| it.cluster().map(|one| one.shard_count));
            return Ok(group::shard_of(name, all.ok_or_else(Error::not_ready)?));
        }
        if name.is_empty() || name.len() > bounds::GROUP_NAME_BYTES_MAX {
            let expected = format!("1 to {} bytes", bounds::GROUP_NAME_BYTES_MAX);
            return Err(Error::invalid("the length of the group name", name.len(), &expected));
        }
        let shards =
            self.node.catalog.read(|catalog| catalog.cluster().map(Cluster::hashed_shards));
        Ok(group::shard_of(name, shards.ok_or_else(Error::not_ready)?))
    }
}
