//! Loads and writes the catalog's rows. One function applies each change to both memory and the
//! write batch, so that the two cannot diverge.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Order, ScanLimit};
use kontiki_storage::id::{SubscriptionId, TopicId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Error, Family, View, WriteBatch};
use minicbor::Decode;

use super::access::{Access, Role, RuleRow, User};
use super::changes::TopicChanges;
use super::client_quota::{ClientQuota, QuotaEntity};
use super::deleted_mirrors::DeletedMirror;
use super::exchange::{Binding, BindingId, Exchange};
use super::moves::MoveRow;
use super::parameter::{Component, Parameter, ParameterKey};
use super::restoring::RestoreState;
use super::routes::RoutingChange;
use super::{
    Catalog, Cluster, FeatureLevel, Node, Placement, SharePartition, Subscription, Topic, schemas,
};
use crate::codec;

pub(super) const VERSION: u8 = 1;

/// Maximum rows and bytes per scan.
const SCAN_LIMIT: ScanLimit = ScanLimit { rows: 1_024, bytes: 4 << 20 };

impl Catalog {
    /// Loads the catalog from storage.
    pub fn load(view: &dyn View, space: Space) -> Result<Self, Error> {
        let mut catalog = Self::empty(space);
        let get_row = |row_key: Bytes| view.get(Family::State, &row_key);
        if let Some(row) = get_row(key::counters(space))? {
            catalog.counters = decode(space, "counters", &row)?;
        }
        if let Some(row) = get_row(key::cluster(space))? {
            let cluster: Cluster = decode(space, "cluster", &row)?;
            catalog.schemas.set_level(cluster.feature_level);
            catalog.cluster = Some(Box::new(cluster));
        }
        for_each_row(view, key::nodes(space), |row| {
            let node: Node = decode(space, "node", row)?;
            catalog.nodes.insert(node.spec.node, node);
            Ok(())
        })?;
        for_each_row(view, key::placements(space), |row| {
            let placement: Placement = decode(space, "placement", row)?;
            placement.check();
            catalog.placements.insert(placement.shard, placement);
            Ok(())
        })?;
        catalog.load_topics(view)?;
        for_each_row(view, key::exchanges(space), |row| {
            catalog.routes.insert_exchange(Arc::new(decode(space, "exchange", row)?));
            Ok(())
        })?;
        for_each_row(view, key::bindings(space), |row| {
            catalog.insert_binding(Arc::new(decode(space, "binding", row)?));
            Ok(())
        })?;
        for_each_row(view, key::subscriptions(space), |row| {
            catalog.insert_subscription(decode(space, "subscription", row)?);
            Ok(())
        })?;
        catalog.access = Arc::new(load_access(view, space)?);
        for_each_row(view, key::parameter::all(space), |row| {
            catalog.insert_parameter(decode(space, "parameter", row)?);
            Ok(())
        })?;
        for_each_row(view, key::schema::all(space), |row| {
            catalog.schemas.insert(decode(space, "schema", row)?);
            Ok(())
        })?;
        for_each_row(view, key::refused_topics(space), |row| {
            catalog.refused.insert(decode(space, "refused topic", row)?);
            Ok(())
        })?;
        for_each_row(view, key::all_configs(space), |row| {
            catalog.configs.insert(decode(space, "configs", row)?);
            Ok(())
        })?;
        catalog.restoring = RestoreState::load(view, space)?;
        *catalog.topic_changes = TopicChanges::after(catalog.counters.version);
        Ok(catalog)
    }

    fn load_topics(&mut self, view: &dyn View) -> Result<(), Error> {
        let (space, mut moves) = (self.space, BTreeMap::<TopicId, Vec<MoveRow>>::new());
        for_each_row(view, key::partition_moves(space), |row| {
            let row: MoveRow = decode(space, "move", row)?;
            moves.entry(row.topic).or_default().push(row);
            Ok(())
        })?;
        for_each_row(view, key::deleted_mirrors(space), |row| {
            self.deleted_mirrors.insert(decode(space, "deleted mirror", row)?);
            Ok(())
        })?;
        for_each_row(view, key::topics(space), |row| {
            let mut topic: Topic = decode(space, "topic", row)?;
            moves.remove(&topic.topic).into_iter().flatten().for_each(|it| topic.set_move(it));
            self.insert_topic(topic);
            Ok(())
        })
    }

    pub(super) fn put_schema_row(&mut self, row: schemas::Row, batch: &mut WriteBatch) {
        batch.put(Family::State, row.key(self.space), codec::encode(VERSION, &row));
        self.schemas.insert(row);
        self.changed = true;
    }

    pub(super) fn remove_schema_row(&mut self, row: &schemas::Row, batch: &mut WriteBatch) {
        batch.delete(Family::State, row.key(self.space));
        self.schemas.remove(row);
        self.changed = true;
    }

    pub(super) fn put_parameter(&mut self, row: Parameter, batch: &mut WriteBatch) {
        batch.put(Family::State, self.parameter_key(&row.key), codec::encode(VERSION, &row));
        self.insert_parameter(row);
        self.changed = true;
    }

    /// Removes a parameter if it exists.
    pub(super) fn remove_parameter(&mut self, key: &ParameterKey, batch: &mut WriteBatch) {
        if self.parameters.0.remove(key).is_none() {
            return;
        }
        batch.delete(Family::State, self.parameter_key(key));
        if key.component == Component::Permission {
            self.access_mut().permissions.remove(&(key.name.clone(), key.host.clone()));
        }
        self.changed = true;
    }

    fn parameter_key(&self, key: &ParameterKey) -> Bytes {
        key::parameter::one(self.space, key.component as u8, &key.host, &key.name)
    }

    fn insert_parameter(&mut self, row: Parameter) {
        let (key, row) = (row.key.clone(), Arc::new(row));
        if key.component == Component::Permission {
            let permissions = &mut Arc::make_mut(&mut self.access).permissions;
            permissions.insert((key.name.clone(), key.host.clone()), Arc::clone(&row));
        }
        self.parameters.0.insert(key, row);
    }

    pub(super) fn put_user(&mut self, user: User, batch: &mut WriteBatch) {
        let row_key = key::access::user(self.space, &user.name);
        batch.put(Family::State, row_key, codec::encode(VERSION, &user));
        self.access_mut().insert_user(user);
    }

    pub(super) fn remove_user(&mut self, name: &str, batch: &mut WriteBatch) {
        batch.delete(Family::State, key::access::user(self.space, name));
        self.access_mut().remove_user(name);
    }

    pub(super) fn put_role(&mut self, role: Role, batch: &mut WriteBatch) {
        let row_key = key::access::role(self.space, &role.name);
        batch.put(Family::State, row_key, codec::encode(VERSION, &role));
        self.access_mut().roles.insert(role.name.clone(), role);
    }

    pub(super) fn remove_role(&mut self, name: &str, batch: &mut WriteBatch) {
        batch.delete(Family::State, key::access::role(self.space, name));
        self.access_mut().roles.remove(name);
    }

    pub(super) fn put_rule(&mut self, rule: RuleRow, batch: &mut WriteBatch) {
        let row_key = key::access::rule(self.space, rule.number);
        batch.put(Family::State, row_key, codec::encode(VERSION, &rule));
        self.access_mut().insert_rule(rule);
    }

    pub(super) fn remove_rule(&mut self, number: u64, batch: &mut WriteBatch) {
        batch.delete(Family::State, key::access::rule(self.space, number));
        self.access_mut().remove_rule(number);
    }

    pub(super) fn put_client_quota(&mut self, quota: ClientQuota, batch: &mut WriteBatch) {
        let row_key = self.client_quota_key(&quota.entity);
        batch.put(Family::State, row_key, codec::encode(VERSION, &quota));
        self.access_mut().client_quotas.insert(quota.entity.clone(), Arc::new(quota));
    }

    pub(super) fn remove_client_quota(&mut self, entity: &QuotaEntity, batch: &mut WriteBatch) {
        batch.delete(Family::State, self.client_quota_key(entity));
        self.access_mut().client_quotas.remove(entity);
    }

    fn client_quota_key(&self, entity: &QuotaEntity) -> Bytes {
        key::access::client_quota(self.space, &codec::encode(VERSION, entity))
    }

    fn access_mut(&mut self) -> &mut Access {
        self.changed = true;
        Arc::make_mut(&mut self.access)
    }

    pub(super) fn put_cluster(&mut self, cluster: Cluster, batch: &mut WriteBatch) {
        let row = codec::encode(VERSION, &cluster);
        batch.put(Family::State, key::cluster(self.space), row);
        self.schemas.set_level(cluster.feature_level);
        self.cluster = Some(Box::new(cluster));
        self.changed = true;
    }

    pub(super) fn put_node(&mut self, node: Node, batch: &mut WriteBatch) {
        let id = node.spec.node;
        batch.put(Family::State, key::node(self.space, id), codec::encode(VERSION, &node));
        self.nodes.insert(id, node);
        self.changed = true;
    }

    pub(super) fn put_placement(&mut self, placement: Placement, batch: &mut WriteBatch) {
        placement.check();
        let row_key = key::placement(self.space, placement.shard);
        batch.put(Family::State, row_key, codec::encode(VERSION, &placement));
        self.placements.insert(placement.shard, placement);
        self.changed = true;
    }

    /// Inserts or replaces a topic.
    pub(super) fn put_topic(&mut self, topic: Topic, batch: &mut WriteBatch) {
        let row_key = key::topic(self.space, topic.topic);
        batch.put(Family::State, row_key, codec::encode(VERSION, &topic));
        self.delete_move_rows(topic.topic, batch);
        self.replace_topic(topic);
    }

    /// Stores the last move of an existing partition.
    pub(super) fn put_move(&mut self, row: MoveRow, batch: &mut WriteBatch) {
        let mut topic = self.topic(row.topic).expect("the partition is indexed").clone();
        if self.cluster().is_none_or(|it| it.feature_level < FeatureLevel::RESUMABLE_MOVES) {
            topic.set_move(row);
            return self.put_topic(topic, batch);
        }
        let row_key = key::partition_move(self.space, row.partition);
        batch.put(Family::State, row_key, codec::encode(VERSION, &row));
        topic.set_move(row);
        self.replace_topic(topic);
    }

    pub(super) fn put_deleted_mirror(&mut self, row: DeletedMirror, batch: &mut WriteBatch) {
        let row_key = key::deleted_mirror(self.space, &row.0);
        batch.put(Family::State, row_key, codec::encode(VERSION, &row));
        self.deleted_mirrors.insert(row);
        while let Some(name) = self.deleted_mirrors.excess() {
            self.remove_deleted_mirror(&name, batch);
        }
    }

    fn delete_move_rows(&self, topic: TopicId, batch: &mut WriteBatch) {
        for partition in self.topic(topic).into_iter().flat_map(|topic| topic.moves.keys()) {
            batch.delete(Family::State, key::partition_move(self.space, *partition));
        }
    }

    fn replace_topic(&mut self, topic: Topic) {
        self.topic_changes.record(self.counters.version, topic.topic);
        // A share group's feed starts when its queue exists.
        if topic.queue.is_none() || topic.name.starts_with(SharePartition::PREFIX) {
            self.topic_changes.record_stream(self.counters.version);
        }
        self.take_topic(topic.topic);
        self.insert_topic(topic);
        self.changed = true;
    }

    pub(super) fn remove_topic(&mut self, topic: TopicId, batch: &mut WriteBatch) {
        batch.delete(Family::State, key::topic(self.space, topic));
        self.delete_move_rows(topic, batch);
        self.topic_changes.record(self.counters.version, topic);
        let previous = self.take_topic(topic);
        assert!(previous.is_some(), "the topic to remove does not exist");
        if previous.is_some_and(|topic| topic.queue.is_none()) {
            self.topic_changes.record_stream(self.counters.version);
        }
        self.changed = true;
    }

    pub(super) fn put_exchange(&mut self, exchange: Exchange, batch: &mut WriteBatch) {
        let row_key = key::exchange(self.space, &exchange.name);
        batch.put(Family::State, row_key, codec::encode(VERSION, &exchange));
        let exchange = Arc::new(exchange);
        self.routing_changes.push(match self.routes.insert_exchange(Arc::clone(&exchange)) {
            Some(_) => RoutingChange::ExchangeAltered(exchange),
            None => RoutingChange::ExchangeCreated(exchange),
        });
        self.changed = true;
    }

    /// Removes an exchange whose bindings were already removed.
    pub(super) fn remove_exchange(&mut self, name: &str, batch: &mut WriteBatch) {
        batch.delete(Family::State, key::exchange(self.space, name));
        let exchange = self.routes.take_exchange(name);
        self.routing_changes.push(RoutingChange::ExchangeDeleted(exchange));
        self.changed = true;
    }

    pub(super) fn put_binding(&mut self, binding: Binding, batch: &mut WriteBatch) {
        let row_key = key::binding(self.space, binding.id.0);
        batch.put(Family::State, row_key, codec::encode(VERSION, &binding));
        let binding = Arc::new(binding);
        self.insert_binding(Arc::clone(&binding));
        self.routing_changes.push(RoutingChange::Bound(binding));
        self.changed = true;
    }

    pub(super) fn remove_binding(&mut self, id: BindingId, batch: &mut WriteBatch) {
        batch.delete(Family::State, key::binding(self.space, id.0));
        let binding = self.routes.take_binding(id);
        self.routing_changes.push(RoutingChange::Unbound(binding));
        self.changed = true;
    }

    pub(super) fn put_subscription(&mut self, row: Subscription, batch: &mut WriteBatch) {
        let row_key = key::subscription(self.space, row.id);
        batch.put(Family::State, row_key, codec::encode(VERSION, &row));
        self.insert_subscription(row);
        self.topic_changes.record_stream(self.counters.version);
        self.changed = true;
    }

    pub(super) fn remove_subscription(&mut self, id: SubscriptionId, batch: &mut WriteBatch) {
        batch.delete(Family::State, key::subscription(self.space, id));
        let previous = self.subscriptions.remove(&id);
        let previous = previous.expect("the subscription to remove exists");
        self.subscription_names.remove(&previous.name);
        self.topic_changes.record_stream(self.counters.version);
        self.changed = true;
    }

    fn insert_subscription(&mut self, row: Subscription) {
        self.subscription_names.insert(row.name.clone(), row.id);
        let previous = self.subscriptions.insert(row.id, row);
        assert!(previous.is_none(), "duplicate subscription id");
    }

    /// Writes the catalog's id counters, without sending a change notification.
    pub(super) fn put_counters(&self, batch: &mut WriteBatch) {
        let row = codec::encode(VERSION, &self.counters);
        batch.put(Family::State, key::counters(self.space), row);
    }

    pub(super) fn advance_version(&mut self, batch: &mut WriteBatch) {
        self.counters.version.0 += 1;
        self.put_counters(batch);
    }
}

/// Loads the access data, except the permissions, which are parameters.
fn load_access(view: &dyn View, space: Space) -> Result<Access, Error> {
    let mut access = Access::default();
    for_each_row(view, key::access::users(space), |row| {
        access.insert_user(decode(space, "user", row)?);
        Ok(())
    })?;
    for_each_row(view, key::access::roles(space), |row| {
        let role: Role = decode(space, "role", row)?;
        access.roles.insert(role.name.clone(), role);
        Ok(())
    })?;
    for_each_row(view, key::access::rules(space), |row| {
        access.insert_rule(decode(space, "rule", row)?);
        Ok(())
    })?;
    for_each_row(view, key::access::client_quotas(space), |row| {
        let quota: ClientQuota = decode(space, "client quota", row)?;
        access.client_quotas.insert(quota.entity.clone(), Arc::new(quota));
        Ok(())
    })?;
    Ok(access)
}

fn decode<T>(space: Space, row_type: &str, row: &Bytes) -> Result<T, Error>
where
    T: for<'b> Decode<'b, ()>,
{
    let decoded = codec::decode(VERSION, row);
    decoded.map_err(|error| Error::corrupt_row(space.shard, row_type, error.to_string()))
}

fn for_each_row(
    view: &dyn View,
    mut range: KeyRange,
    mut visit: impl FnMut(&Bytes) -> Result<(), Error>,
) -> Result<(), Error> {
    loop {
        let rows = view.scan(Family::State, range.clone(), Order::Forward, SCAN_LIMIT)?;
        let Some((last, _)) = rows.last() else { return Ok(()) };
        range = range.after(last);
        rows.iter().try_for_each(|(_, row)| visit(row))?;
    }
}
