//! The in-memory catalog: all rows, plus indexes for frequent lookups.
//!
//! Memory is bounded by the cluster's limits: about 300 bytes per node or topic and 60 per
//! partition, or about 50 MB at the default limits. The rows are authoritative; the same functions
//! derive the indexes from them at load and on every change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kontiki_storage::id::{NodeId, PartitionId, ProducerId, ShardId, SubscriptionId, TopicId};
use kontiki_storage::key::Space;
use minicbor::{Decode, Encode};

use super::access::Access;
use super::changes::TopicChanges;
use super::cluster::{CatalogVersion, Cluster};
use super::configs::StoredConfigs;
use super::deleted_mirrors::DeletedMirrors;
use super::exchange::{Binding, BindingId, Destination, Exchange};
use super::host;
use super::node::Node;
use super::parameter::Parameters;
use super::placement::Placement;
use super::refused::RefusedTopics;
use super::restoring::RestoreState;
use super::routes::{Routes, RoutingChange};
use super::schemas::Registry;
use super::subscription::Subscription;
use super::topic::{PartitionPlacement, Topic, collision_key};
use crate::filter::PatternSyntax;
use crate::rejection::Rejection;

/// The catalog version and the id counters. None of them ever decreases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Counters {
    #[n(0)]
    pub version: CatalogVersion,
    #[cbor(n(1), with = "crate::codec::id")]
    pub next_topic: TopicId,
    #[cbor(n(2), with = "crate::codec::id")]
    pub next_partition: PartitionId,
    #[cbor(n(3), with = "crate::codec::id")]
    pub next_producer: ProducerId,
    /// The last binding id allocated; `None` before the first.
    #[n(4)]
    pub last_binding: Option<BindingId>,
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            version: CatalogVersion(0),
            next_topic: TopicId(1),
            next_partition: PartitionId(1),
            next_producer: ProducerId(1),
            last_binding: None,
        }
    }
}

/// The topic, partition number and shard of a partition id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionRef {
    /// The topic that the partition belongs to. It may be in the process of being deleted.
    pub topic: TopicId,
    /// The partition number, from 0; meaningless once the topic is deleted.
    pub index: u32,
    /// The shard that hosts the partition.
    pub shard: ShardId,
}

/// The catalog's state machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Catalog {
    pub(super) space: Space,
    pub(super) counters: Counters,
    pub(super) cluster: Option<Box<Cluster>>,
    pub(super) nodes: BTreeMap<NodeId, Node>,
    pub(super) placements: BTreeMap<ShardId, Placement>,
    pub(super) topics: BTreeMap<TopicId, Topic>,
    pub(super) subscriptions: BTreeMap<SubscriptionId, Subscription>,
    /// The subscriptions by name.
    pub(super) subscription_names: BTreeMap<String, SubscriptionId>,
    /// The active topics by name.
    names: BTreeMap<String, TopicId>,
    /// The active topics by [`collision_key`], which treats `.` and `_` as equal.
    collisions: BTreeSet<(String, TopicId)>,
    /// Total size of the labels (client-defined metadata) of all active queues, in bytes.
    pub(super) label_bytes: usize,
    /// Number of deleted queues whose data is not removed yet.
    pub(super) deleted_queues: u32,
    /// Number of active queues whose SQS attributes enable encryption.
    pub(super) queues_claiming_encryption: u32,
    /// Number of active queues per virtual host; no entry if zero.
    host_queues: BTreeMap<String, usize>,
    pub(super) topic_changes: Box<TopicChanges>,
    partitions: BTreeMap<PartitionId, PartitionRef>,
    /// Number of partitions per shard; no entry if zero.
    hosted: BTreeMap<ShardId, u32>,
    /// The partitions with an unfinished move.
    pub(super) moving: BTreeSet<PartitionId>,
    /// The exchanges and bindings. Boxed to keep this struct small.
    pub(super) routes: Box<Routes>,
    /// Users, roles and rules. In an `Arc`, because the authorization code shares them.
    pub(super) access: Arc<Access>,
    pub(super) parameters: Box<Parameters>,
    pub(super) schemas: Box<Registry>,
    pub(super) refused: Box<RefusedTopics>,
    pub(super) deleted_mirrors: Box<DeletedMirrors>,
    pub(super) configs: Box<StoredConfigs>,
    /// Exchange and binding changes made by the command being applied.
    pub(super) routing_changes: Vec<RoutingChange>,
    /// The state of the current or last restore from a backup, if any.
    pub(super) restoring: Option<Box<RestoreState>>,
    /// Whether the current command has changed the catalog, so that waiting tasks must be notified.
    pub(super) changed: bool,
}

impl Catalog {
    pub(super) fn empty(space: Space) -> Self {
        Self {
            space,
            counters: Counters::default(),
            cluster: None,
            nodes: BTreeMap::new(),
            placements: BTreeMap::new(),
            topics: BTreeMap::new(),
            subscriptions: BTreeMap::new(),
            subscription_names: BTreeMap::new(),
            names: BTreeMap::new(),
            collisions: BTreeSet::new(),
            label_bytes: 0,
            deleted_queues: 0,
            queues_claiming_encryption: 0,
            host_queues: BTreeMap::new(),
            topic_changes: Box::default(),
            partitions: BTreeMap::new(),
            hosted: BTreeMap::new(),
            moving: BTreeSet::new(),
            routes: Box::default(),
            access: Arc::default(),
            parameters: Box::default(),
            schemas: Box::default(),
            refused: Box::default(),
            deleted_mirrors: Box::default(),
            configs: Box::default(),
            routing_changes: Vec::new(),
            restoring: None,
            changed: false,
        }
    }

    /// Returns an empty catalog with the same storage key prefix as this one.
    #[must_use]
    pub fn emptied(&self) -> Self {
        Self::empty(self.space)
    }

    /// Returns the key prefix under which this catalog's rows are stored.
    pub fn space(&self) -> Space {
        self.space
    }

    /// Returns the catalog version, which increases with every change.
    pub fn version(&self) -> CatalogVersion {
        self.counters.version
    }

    /// Returns the next producer id to allocate. No lower id will be allocated.
    pub fn next_producer(&self) -> ProducerId {
        self.counters.next_producer
    }

    /// Returns the cluster-wide metadata, such as the cluster id; `None` before the cluster is
    /// bootstrapped.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_deref()
    }

    /// Returns the users, roles and rules.
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }

    /// Returns the virtual hosts with their permissions and policies.
    pub fn parameters(&self) -> &Parameters {
        &self.parameters
    }

    /// Returns the schema registry.
    pub fn schemas(&self) -> &Registry {
        &self.schemas
    }

    /// Whether a subject of the schema registry has a version that is not soft-deleted.
    pub fn has_live_subject(&self, name: &str) -> bool {
        self.schemas.subject(name).is_some_and(|subject| subject.latest(false).is_some())
    }

    /// Returns a node, in any state.
    pub fn node(&self, node: NodeId) -> Option<&Node> {
        self.nodes.get(&node)
    }

    /// Returns all nodes, including removed ones, in id order.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values()
    }

    /// Returns a topic, even if it is being deleted.
    pub fn topic(&self, topic: TopicId) -> Option<&Topic> {
        self.topics.get(&topic)
    }

    /// Returns the active topic with the given name.
    pub fn topic_named(&self, name: &str) -> Option<&Topic> {
        self.names.get(name).and_then(|topic| self.topics.get(topic))
    }

    /// Like [`topic_named`](Self::topic_named), for the result of [`host::native`]. Also finds a
    /// stream of `/` that has the virtual host's prefix, because no topic could have its name.
    pub fn amqp_topic(&self, native: &str) -> Option<&Topic> {
        self.topic_named(native).or_else(|| {
            let topic = self.topic_named(&(host::prefix(host::DEFAULT) + native))?;
            (topic.queue.is_none() && !native.starts_with(host::NATIVE_PREFIX)).then_some(topic)
        })
    }

    /// Returns the queues of a virtual host whose names in it sort after `after`, in that order.
    pub fn queues_after(&self, host: &str, after: &str) -> impl Iterator<Item = &Topic> {
        let (prefix, is_default) = (host::prefix(host), host == host::DEFAULT);
        // The names of `/` lie before and after those of all other virtual hosts.
        let low = self.active_topics_after(after);
        let low = low.take_while(move |it| is_default && it.name.as_str() < host::NATIVE_PREFIX);
        let high = self.active_topics_after(after.max("vhost:\u{10FFFF}"));
        let own = self.active_topics_after(&format!("{prefix}{after}"));
        let own = own.take_while(move |it| it.name.starts_with(&prefix));
        let all = low.chain(own).chain(high.take_while(move |_| is_default));
        all.filter(move |it| it.queue.is_some() && host::contains(host, &it.name))
    }

    /// Returns all topics, including those being deleted, in id order.
    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics.values()
    }

    /// Returns the topics that were added since [`next_topic`](Self::next_topic) returned `topic`,
    /// including those being deleted, in id order. A restore can add lower ids.
    pub fn topics_from(&self, topic: TopicId) -> impl Iterator<Item = &Topic> {
        let is_before_restore = self.lineage().is_some_and(|it| topic.0 < it.era.first_id());
        let first = if is_before_restore { TopicId(0) } else { topic };
        self.topics.range(first..).map(|(_, topic)| topic)
    }

    /// Returns the topics that changed after `version`, in id order. Returns all topics if
    /// `version` is `None` or too old.
    pub fn topics_changed_since(&self, version: Option<CatalogVersion>) -> Vec<&Topic> {
        match version.and_then(|version| self.topic_ids_changed_since(version)) {
            Some(changed) => changed.iter().filter_map(|topic| self.topics.get(topic)).collect(),
            None => self.topics().collect(),
        }
    }

    /// Returns the ids of the topics that changed after `version`, including removed ones. Returns
    /// `None` if the changes since that version are not known.
    pub fn topic_ids_changed_since(&self, version: CatalogVersion) -> Option<BTreeSet<TopicId>> {
        self.topic_changes.since(version).filter(|_| version <= self.version())
    }

    /// Returns a number that changes whenever a topic or a durable subscription changes, or the
    /// catalog is reloaded. Changes to queues do not affect it. It may differ between nodes.
    pub fn streams_version(&self) -> CatalogVersion {
        self.topic_changes.streams
    }

    /// Returns the number of active queues in a virtual host.
    pub fn queues_in_host(&self, host: &str) -> usize {
        self.host_queues.get(host).copied().unwrap_or(0)
    }

    /// Returns the next partition id to allocate.
    pub fn next_partition(&self) -> PartitionId {
        self.counters.next_partition
    }

    /// Whether a partition was deleted and its data removed. Even an outdated copy of the catalog
    /// never returns true for a newly created partition.
    pub fn is_purged(&self, partition: PartitionId) -> bool {
        partition < self.next_partition()
            && !self.partitions.contains_key(&partition)
            && !self.is_restoring()
    }

    /// Returns the partitions from the id `first` on, in id order. Includes deleted ones whose data
    /// is not removed yet.
    pub fn partitions_from(
        &self,
        first: PartitionId,
    ) -> impl Iterator<Item = (PartitionId, PartitionRef)> {
        self.partitions.range(first..).map(|(id, location)| (*id, *location))
    }

    /// Returns the next topic id to allocate.
    pub fn next_topic(&self) -> TopicId {
        self.counters.next_topic
    }

    /// Returns the durable subscription with the given id.
    pub fn subscription(&self, subscription: SubscriptionId) -> Option<&Subscription> {
        self.subscriptions.get(&subscription)
    }

    /// Returns the durable subscription with the given name.
    pub fn subscription_named(&self, name: &str) -> Option<&Subscription> {
        let id = self.subscription_names.get(name)?;
        self.subscriptions.get(id)
    }

    /// Returns the durable subscriptions whose names sort after `after`, in name order.
    pub fn subscriptions_after(&self, after: &str) -> impl Iterator<Item = &Subscription> {
        use std::ops::Bound::{Excluded, Unbounded};
        let names = self.subscription_names.range::<str, _>((Excluded(after), Unbounded));
        names.filter_map(|(_, id)| self.subscriptions.get(id))
    }

    /// Returns the active topics, in name order.
    pub fn active_topics(&self) -> impl Iterator<Item = &Topic> {
        self.names.values().filter_map(|topic| self.topics.get(topic))
    }

    /// Returns the active topics whose names sort after `after`, in name order, for pagination.
    pub fn active_topics_after(&self, after: &str) -> impl Iterator<Item = &Topic> + use<'_> {
        use std::ops::Bound::{Excluded, Unbounded};
        let names = self.names.range::<str, _>((Excluded(after), Unbounded));
        names.filter_map(|(_, topic)| self.topics.get(topic))
    }

    /// Returns the topic and shard of a partition. Also finds deleted partitions whose data is not
    /// removed yet.
    pub fn partition(&self, partition: PartitionId) -> Option<PartitionRef> {
        self.partitions.get(&partition).copied()
    }

    /// Returns the exchanges and bindings.
    pub fn routes(&self) -> &Routes {
        &self.routes
    }

    /// Returns a stored exchange, or a built-in exchange of an existing virtual host.
    pub fn exchange(&self, name: &str) -> Option<Arc<Exchange>> {
        self.routes.exchange(name).cloned().or_else(|| {
            let built_in = Exchange::built_in(name)?;
            self.parameters.has_host(&host::split(name).0).then(|| Arc::new(built_in))
        })
    }

    /// Returns the placement of a shard.
    pub fn placement(&self, shard: ShardId) -> Option<&Placement> {
        self.placements.get(&shard)
    }

    /// Returns all placements in shard order, starting with the catalog's.
    pub fn placements(&self) -> impl Iterator<Item = &Placement> {
        self.placements.values()
    }

    /// Returns the number of partitions on a shard, including deleted ones whose data is not
    /// removed yet.
    pub fn partitions_on(&self, shard: ShardId) -> u32 {
        self.hosted.get(&shard).copied().unwrap_or(0)
    }

    /// Returns the total number of partitions, including deleted ones whose data is not removed
    /// yet.
    pub fn partitions_count(&self) -> u32 {
        u32::try_from(self.partitions.len()).expect("bounded by partitions_max, a u32")
    }

    pub(super) fn require_cluster(&self) -> Result<&Cluster, Rejection> {
        self.cluster.as_deref().ok_or(Rejection::NotBootstrapped)
    }

    pub(super) fn require_node(&self, node: NodeId) -> Result<&Node, Rejection> {
        self.nodes.get(&node).ok_or(Rejection::UnknownNode(node))
    }

    pub(super) fn require_placement(&self, shard: ShardId) -> Result<&Placement, Rejection> {
        let shard_count = self.require_cluster()?.shard_count;
        self.placements.get(&shard).ok_or(Rejection::UnknownShard { shard, shard_count })
    }

    pub(super) fn active_topic(&self, topic: TopicId) -> Result<&Topic, Rejection> {
        let found = self.topics.get(&topic).filter(|row| row.is_active());
        found.ok_or(Rejection::UnknownTopic { topic })
    }

    /// Returns the active topics whose names differ from `name` at most in `.` and `_`.
    pub fn colliding(&self, name: &str) -> impl Iterator<Item = &Topic> {
        let key = collision_key(name);
        let same = self.collisions.range((key.clone(), TopicId(0))..=(key, TopicId(u64::MAX)));
        same.filter_map(|(_, topic)| self.topics.get(topic))
    }

    /// Adds a binding to the maps and indexes.
    pub(super) fn insert_binding(&mut self, binding: Arc<Binding>) {
        let is_resumable = matches!(&binding.route.destination, Destination::Suspended(name)
            if self.names.contains_key(name));
        let destination = match &binding.route.destination {
            Destination::Queue(topic) => self.topic(*topic).map(|topic| &topic.name),
            Destination::Exchange(name) | Destination::Suspended(name) => Some(name),
        };
        let is_amqp = binding.route.syntax == PatternSyntax::Amqp
            && binding.filter.is_none()
            && destination
                .is_none_or(|to| host::split(to).0 == host::split(&binding.route.source).0);
        self.routes.insert_binding(binding, is_resumable, is_amqp);
    }

    /// Adds a topic to the maps and indexes.
    pub(super) fn insert_topic(&mut self, topic: Topic) {
        if topic.is_active() {
            self.names.insert(topic.name.clone(), topic.topic);
            self.collisions.insert((collision_key(&topic.name), topic.topic));
            self.queues_claiming_encryption += u32::from(topic.claims_encryption());
            self.label_bytes += topic.queue.as_ref().map_or(0, |queue| queue.label_bytes());
            self.routes.set_resumable(&topic.name, true);
            if let Some(host) = host_of_queue(&topic) {
                *self.host_queues.entry(host).or_insert(0) += 1;
            }
        } else if topic.queue.is_some() {
            self.deleted_queues += 1;
        }
        for (index, PartitionPlacement { partition, shard }) in topic.partitions.iter().enumerate()
        {
            let index = u32::try_from(index).expect("bounded by partitions_per_topic_max, a u32");
            let location = PartitionRef { topic: topic.topic, index, shard: *shard };
            let previous = self.partitions.insert(*partition, location);
            assert!(previous.is_none(), "partition {partition} belongs to two topics");
            *self.hosted.entry(*shard).or_insert(0) += 1;
        }
        let unfinished = topic.moves.iter().filter(|(_, last)| !last.is_finished());
        self.moving.extend(unfinished.map(|(partition, _)| partition));
        let previous = self.topics.insert(topic.topic, topic);
        assert!(previous.is_none(), "duplicate topic id");
    }

    /// Removes a topic from the maps and indexes, and returns it.
    pub(super) fn take_topic(&mut self, topic: TopicId) -> Option<Topic> {
        let topic = self.topics.remove(&topic)?;
        if topic.is_active() {
            self.names.remove(&topic.name);
            self.collisions.remove(&(collision_key(&topic.name), topic.topic));
            self.queues_claiming_encryption -= u32::from(topic.claims_encryption());
            self.label_bytes -= topic.queue.as_ref().map_or(0, |queue| queue.label_bytes());
            self.routes.set_resumable(&topic.name, false);
            if let Some(host) = host_of_queue(&topic) {
                let count =
                    self.host_queues.get_mut(&host).expect("the queue was counted on insertion");
                *count -= 1;
                if *count == 0 {
                    self.host_queues.remove(&host);
                }
            }
        } else if topic.queue.is_some() {
            self.deleted_queues -= 1;
        }
        for PartitionPlacement { partition, shard } in &topic.partitions {
            self.moving.remove(partition);
            let previous = self.partitions.remove(partition);
            assert!(previous.is_some(), "partition {partition} was not indexed");
            let hosted =
                self.hosted.get_mut(shard).expect("the partition was counted on insertion");
            *hosted -= 1;
            if *hosted == 0 {
                self.hosted.remove(shard);
            }
        }
        Some(topic)
    }
}

/// Returns the virtual host that a queue belongs to. Returns `None` for a topic, or if the queue
/// belongs to no virtual host.
fn host_of_queue(topic: &Topic) -> Option<String> {
    let (owner, name) = host::split(&topic.name);
    let is_counted = topic.queue.is_some() && host::native(&owner, name) == topic.name;
    is_counted.then(|| owner.into_owned())
}
