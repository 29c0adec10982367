//! The configs that Kafka's admin clients set on groups and brokers. The proposer validates them.
//!
//! As in Kafka, a group's configs can be set before the group exists, and outlast it.

use std::collections::BTreeMap;

use kontiki_storage::id::NodeId;
use kontiki_storage::{Family, WriteBatch, key};
use minicbor::{Decode, Encode};

use super::Catalog;
use super::rows::VERSION;
use crate::codec;

/// Maximum number of groups with configs. Every node keeps them in memory.
pub const CONFIGURED_GROUPS_MAX: usize = 10_000;
/// The session timeout of the members of a group that do not request one.
pub const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";
/// The heartbeat interval in a group with server-side assignment.
pub const HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";
/// The names of the configs of share groups.
pub mod share {
    /// The time without a heartbeat after which a member is removed.
    pub const SESSION_TIMEOUT: &str = "share.session.timeout.ms";
    /// The interval between a member's heartbeats.
    pub const HEARTBEAT_INTERVAL: &str = "share.heartbeat.interval.ms";
    /// The duration of a record's lease.
    pub const LOCK_DURATION: &str = "share.record.lock.duration.ms";
    /// The number of deliveries after which a record has failed.
    pub const DELIVERY_LIMIT: &str = "share.delivery.count.limit";
    /// The number of records that are leased at a time in one partition.
    pub const LOCKS_MAX: &str = "share.partition.max.record.locks";
    /// The position at which a group starts in a partition.
    pub const OFFSET_RESET: &str = "share.auto.offset.reset";
    /// Whether the records of open and aborted transactions are delivered.
    pub const ISOLATION_LEVEL: &str = "share.isolation.level";
    /// Whether members may renew their leases.
    pub const RENEW_ENABLE: &str = "share.renew.acknowledge.enable";
}

/// The bytes per second at which a broker sends the copies of a reassignment.
pub const THROTTLED_RATE: &str = "leader.replication.throttled.rate";

/// The values of configs, by name.
pub type Configs = BTreeMap<String, String>;
/// New values of configs, by name; `None` deletes a config.
pub type ConfigChanges = BTreeMap<String, Option<String>>;

/// The type of a resource with configs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum ConfigResource {
    /// A consumer group.
    #[n(0)]
    Group = 0,
    /// A node, named by its id. The empty name has the defaults of all nodes.
    #[n(1)]
    Broker = 1,
}

/// A stored row: a resource's type, its name, and at least one config.
pub(super) type ConfigRow = (ConfigResource, String, Configs);

/// The configs of all resources, indexed by [`ConfigResource`] and name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct StoredConfigs([BTreeMap<String, Configs>; 2]);

impl StoredConfigs {
    pub(super) fn insert(&mut self, (resource, name, configs): ConfigRow) {
        self.0[resource as usize].insert(name, configs);
    }
}

impl Catalog {
    /// Returns the resources of a type that have configs, by name.
    pub fn configs(&self, resource: ConfigResource) -> &BTreeMap<String, Configs> {
        &self.configs.0[resource as usize]
    }

    /// Returns a group's config, if it is set.
    pub fn group_config(&self, group: &str, config: &str) -> Option<&str> {
        Some(self.configs(ConfigResource::Group).get(group)?.get(config)?)
    }

    /// Returns a group's config in milliseconds, if it is set.
    pub fn group_config_ms(&self, group: &str, config: &str) -> Option<u32> {
        self.group_config(group, config)?.parse().ok()
    }

    /// Returns the [`THROTTLED_RATE`] of a node, if it is in effect: while a shard moves and no
    /// replica is lost or down. A throttle must not prolong the time with too few replicas.
    pub fn copy_throttle(&self, node: NodeId, is_up: impl Fn(NodeId) -> bool) -> Option<u64> {
        let brokers = self.configs(ConfigResource::Broker);
        let rate_of = |name: &str| brokers.get(name)?.get(THROTTLED_RATE);
        let rate = rate_of(&node.0.to_string()).or_else(|| rate_of(""))?.parse().ok()?;
        let applies = self.placements().any(|it| it.target.is_some())
            && self.placements().all(|it| it.lost.is_empty())
            && self.placements().flat_map(|it| &it.voters).all(|voter| is_up(voter.node()));
        applies.then_some(rate)
    }

    /// Replaces the configs of a resource. Without any, its row is removed.
    pub(super) fn put_configs(&mut self, row: ConfigRow, batch: &mut WriteBatch) {
        let (resource, name, configs) = &row;
        let row_key = key::configs(self.space, *resource as u8, name);
        if configs.is_empty() {
            batch.delete(Family::State, row_key);
            self.configs.0[*resource as usize].remove(name);
        } else {
            batch.put(Family::State, row_key, codec::encode(VERSION, &row));
            self.configs.insert(row);
        }
        self.changed = true;
    }
}
