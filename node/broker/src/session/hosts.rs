//! Virtual hosts, their permissions and policies.

use std::sync::Arc;

use kontiki_access::{Kind, Pattern, Permission, Right, Scope};
use kontiki_base::Error;
use kontiki_queues::DeleteIf;
use kontiki_shards::{DeclarationTurn, RetryPolicy, boxed};
use kontiki_state::catalog::{
    CatalogVersion, Command, Component, FeatureLevel, Parameter, ParameterKey, host, validate_name,
};
use kontiki_storage::id::{NodeId, TopicId};
use serde_json::Value;

use crate::counters::Verb;
use crate::owners::{Owner, OwnerState};
use crate::session::audit::Call;
use crate::session::{Protocol, Session};

/// Users with this role may set policies in the virtual hosts that they can access.
const POLICYMAKER: &str = "policymaker";

impl Session {
    /// Checks that this node's copy of the catalog is current, so that "not found" is reliable.
    pub fn require_current_catalog(&self) -> Result<(), Error> {
        self.services.node.catalog.require_current()
    }

    /// Waits a few seconds if this node's catalog lease has just expired, for protocols whose
    /// clients do not retry. Returns whether the node's copy of the catalog is current.
    pub async fn await_catalog_lease(&self) -> bool {
        tokio::select! {
            biased;
            is_current = self.services.node.catalog.await_renewal() => is_current,
            _ = self.services.node.draining() => false,
        }
    }

    /// Waits until a declaration may start; see [`Node::declaration_turn`]. Only the AMQP gateway
    /// calls this, because one of its methods makes several calls.
    ///
    /// [`Node::declaration_turn`]: kontiki_shards::Node::declaration_turn
    pub async fn declaration_turn(&self) -> DeclarationTurn<'_> {
        self.services.node.declaration_turn().await
    }

    /// Waits for the turn of a single call. AMQP methods already have one, and the management API
    /// limits its concurrent requests.
    pub(super) async fn turn(&self) -> Option<DeclarationTurn<'_>> {
        match self.caller.protocol == Protocol::Amqp {
            true => None,
            false => Some(self.declaration_turn().await),
        }
    }

    /// Registers the client's connection as a possible owner of exclusive queues.
    #[must_use]
    pub fn register_owner(&self) -> Owner {
        self.services.owners.register(self.unique_name())
    }

    /// Asks `node` for the state of its owner `id`.
    #[boxed]
    pub async fn owner_state(&self, node: u32, id: &str) -> OwnerState {
        self.services.owner_state(NodeId(node), id).await
    }

    /// Checks that the node does not send this protocol's clients elsewhere.
    ///
    /// # Errors
    /// The node is stopping, isolated or removed.
    pub fn check_serving(&self) -> Result<(), Error> {
        match self.caller.protocol == Protocol::Amqp {
            true => self.services.node.check_serving_amqp(),
            false => self.services.node.check_serving(),
        }
    }

    /// Returns a guard that delays the node's shutdown while it stores writes that no client would
    /// repeat.
    #[must_use]
    pub fn write_guard(&self) -> crate::ShutdownGuard {
        self.services.node.write_guard()
    }

    /// Waits a few seconds if the client's permissions are unknown, because the catalog lease has
    /// just expired. For protocols whose clients retry too briefly to outlast an election.
    pub async fn await_rights(&self) {
        if self.caller.client.require_current_rights().is_err() {
            Box::pin(self.await_catalog_lease()).await;
        }
    }

    /// Whether a virtual host exists.
    pub fn has_host(&self, name: &str) -> Result<bool, Error> {
        let catalog = &self.services.node.catalog;
        // Even an empty catalog has `/`.
        let found = catalog.read(|it| it.cluster().is_some() && it.parameters().has_host(name));
        if found {
            return Ok(true);
        }
        catalog.require_current()?;
        Ok(catalog.read(|catalog| catalog.parameters().has_host(name)))
    }

    /// Returns a component's parameters that the client may see, in one virtual host or in all.
    pub fn parameters(&self, component: Component, host: Option<&str>) -> Vec<Arc<Parameter>> {
        let mut all: Vec<_> = self
            .services
            .node
            .catalog
            .read(|catalog| catalog.parameters().of(component, host).cloned().collect());
        all.retain(|row| self.may_see(&row.key));
        all
    }

    /// Returns a parameter, if it exists and the client may see it.
    pub fn parameter(&self, key: &ParameterKey) -> Option<Arc<Parameter>> {
        let found =
            self.services.node.catalog.read(|catalog| catalog.parameters().get(key).cloned());
        found.filter(|_| self.may_see(key))
    }

    /// Creates or replaces a parameter. The change is in effect on every node on return.
    ///
    /// # Errors
    /// Fails if the virtual host is unknown, the value is invalid, a limit is exceeded, or the
    /// catalog is unavailable.
    #[boxed]
    pub async fn set_parameter(&self, parameter: Parameter) -> Result<(), Error> {
        let _turn = self.turn().await;
        let (verb, component) = (Verb::SetParameter, parameter.key.component);
        // Global parameters may contain credentials, so their values are not audited.
        let value = if component == Component::Global { "" } else { parameter.value.as_str() };
        let mut call = self.start_change(verb, &parameter.key, value)?;
        if matches!(component, Component::Policy | Component::OperatorPolicy) {
            call = call.ensure(self.check_policy_routes(verb, &parameter))?;
        }
        let call = call.ensure(check_patterns(&parameter))?;
        call.finish(self.change_parameters(Command::SetParameter(parameter)).await)
    }

    /// Deletes a parameter, if it exists. A virtual host is deleted with everything in it.
    ///
    /// # Errors
    /// Fails if `key` names the virtual host `/`, which cannot be deleted, or if the catalog is
    /// unavailable.
    #[boxed]
    pub async fn clear_parameter(&self, key: ParameterKey) -> Result<(), Error> {
        let _turn = self.turn().await;
        let call = self.start_change(Verb::ClearParameter, &key, "")?;
        call.finish(self.change_parameters(Command::ClearParameter(key)).await)
    }

    /// Returns the number of queues and declared streams in a virtual host, for its queue limit.
    /// Includes those that the client may not see.
    pub fn queue_count(&self, host: &str) -> Result<usize, Error> {
        let catalog = &self.services.node.catalog;
        catalog.require_current()?;
        Ok(catalog.read(|catalog| {
            let declared = catalog.parameters().of(Component::Stream, Some(host));
            let topics =
                declared.filter_map(|row| catalog.amqp_topic(&host::native(host, &row.key.name)));
            catalog.queues_in_host(host) + topics.filter(|topic| topic.queue.is_none()).count()
        }))
    }

    /// Returns up to `max` names of the queues and declared streams in a virtual host that sort
    /// after `after`, in order. Omits those that the client may not see.
    pub fn queue_names(&self, host: &str, after: &str, max: usize) -> Result<Vec<String>, Error> {
        let is_visible = |kind: Kind, name: &str| self.caller.may_see(kind, name);
        self.require_current_catalog()?;
        Ok(self.services.node.catalog.read(|catalog| {
            let queues =
                catalog.queues_after(host, after).filter(|it| is_visible(Kind::Queue, &it.name));
            let streams = (catalog.parameters().of(Component::Stream, Some(host)))
                .skip_while(|row| row.key.name.as_str() <= after)
                .filter_map(|row| catalog.amqp_topic(&host::native(host, &row.key.name)))
                .filter(|it| it.queue.is_none() && is_visible(Kind::Topic, &it.name));
            let all = queues.take(max).chain(streams.take(max));
            let mut names = Vec::from_iter(all.map(|it| host::local(&it.name).to_owned()));
            names.sort();
            names.truncate(max);
            names
        }))
    }

    /// Returns the visible exchanges of a virtual host that have bindings, each with the number
    /// that AMQP can express. That number includes bindings that the client may not see.
    pub fn binding_counts(&self, host: &str) -> Result<Vec<(String, usize)>, Error> {
        self.require_current_catalog()?;
        let mut all = self.services.node.catalog.read(|it| it.routes().amqp_counts(host));
        all.retain(|(name, _)| self.caller.may_see(Kind::Exchange, &host::native(host, name)));
        Ok(all)
    }

    /// Returns the name of the topic that stores a stream, or would store a new one. In `/`, a name
    /// that Kafka's rules refuse gets the virtual host's prefix.
    pub fn stream_topic(&self, host: &str, name: &str) -> String {
        let native = host::native(host, name);
        self.services.node.catalog.read(|catalog| {
            if let Some(topic) = catalog.amqp_topic(&native) {
                return topic.name.clone();
            }
            let is_refused = validate_name(name).is_err()
                || kontiki_topics::is_internal_topic(name)
                || catalog.colliding(name).any(|it| it.queue.is_none());
            if is_refused { host::prefix(host) + name } else { native.to_string() }
        })
    }

    /// Returns the id of a topic that is not a queue, if it exists and the client may see it.
    pub fn stream_id(&self, name: &str) -> Option<u64> {
        let id = self.services.node.catalog.read(|catalog| {
            catalog.topic_named(name).filter(|it| it.queue.is_none()).map(|it| it.topic.0)
        });
        id.filter(|_| self.client().allowed(Right::Describe, Kind::Topic, name))
    }

    /// Returns the number of partitions of a topic, if it exists and the client may see it.
    pub fn stream_partitions(&self, name: &str) -> Option<usize> {
        let catalog = &self.services.node.catalog;
        let count = catalog.read(|catalog| catalog.topic_named(name).map(|it| it.partitions.len()));
        count.filter(|_| self.client().allowed(Right::Describe, Kind::Topic, name))
    }

    /// Deletes the queue or topic with this id, if it exists; never a later one of the same name.
    #[boxed]
    pub async fn delete_by_id(&self, id: u64) -> Result<(), Error> {
        self.delete_by_id_if(id, DeleteIf::default()).await
    }

    /// Like [`delete_by_id`](Self::delete_by_id), but a queue must meet `conditions`.
    ///
    /// # Errors
    /// Also those of [`Queues::close_if`](kontiki_queues::Queues::close_if).
    #[boxed]
    pub async fn delete_by_id_if(&self, id: u64, conditions: DeleteIf) -> Result<(), Error> {
        let _turn = self.turn().await;
        let (node, id) = (&self.services.node, TopicId(id));
        let found = node
            .catalog
            .read(|catalog| catalog.topic(id).map(|it| (it.name.clone(), it.queue.is_some())));
        let Some((name, is_queue)) = found else { return Ok(()) };
        let verb = if is_queue { Verb::DeleteQueue } else { Verb::DeleteTopic };
        let call = self.caller.start(verb, &name)?;
        let call = call.ensure(self.services.queues.close_if(id, conditions).await)?;
        let result = self.services.topics.delete_by_id(id, &name, node.default_deadline()).await;
        call.finish(result)
    }

    /// Returns the version of this node's copy of the catalog, which grows with each change.
    pub fn catalog_version(&self) -> u64 {
        self.services.node.catalog.read(|catalog| catalog.version().0)
    }

    /// Returns the ids and names of the topics and queues that changed after catalog version
    /// `version`; `None` if that is unknown. Deleted ones, and those hidden from the client, have
    /// no name.
    pub fn topics_changed_since(&self, version: u64) -> Option<Vec<(u64, Option<String>)>> {
        let visible = self.caller.visible(Right::Describe, &[Kind::Queue, Kind::Topic]);
        self.services.node.catalog.read(|catalog| {
            let ids = catalog.topic_ids_changed_since(CatalogVersion(version))?;
            let named = ids.into_iter().map(|id| {
                let topic =
                    catalog.topic(id).filter(|it| it.is_active() && visible.allows(&it.name));
                (id.0, topic.map(|it| it.name.clone()))
            });
            Some(named.collect())
        })
    }

    /// Waits until this node has applied every catalog change acknowledged before the call.
    #[boxed]
    pub async fn catalog_barrier(&self) -> Result<(), Error> {
        let _turn = self.turn().await;
        self.services.node.catalog_barrier(self.services.node.default_deadline()).await
    }

    /// Waits until every serving node has caught up with this node's catalog. Call it before
    /// telling a client that an object already exists, so that all nodes know the object.
    #[boxed]
    pub async fn await_catalog_sync(&self) {
        let _turn = self.turn().await;
        self.services.node.sync_known_changes().await;
    }

    /// Whether this node's catalog is known to include every acknowledged change.
    pub fn is_catalog_current(&self) -> bool {
        self.services.node.catalog.is_current()
    }

    /// Whether the cluster has reached a feature level.
    pub fn has_feature_level(&self, level: FeatureLevel) -> bool {
        self.services.node.supports(level)
    }

    /// Returns the cluster's feature level, as far as this node knows.
    pub fn feature_level(&self) -> FeatureLevel {
        self.services.node.feature_level()
    }

    /// Whether an AMQP declaration puts this queue of another protocol under policies.
    pub fn is_adoptable(&self, queue: u64) -> bool {
        let first = self.services.node.catalog.read(|it| it.cluster()?.adopts_from);
        queue >= first.unwrap_or(0)
    }

    /// Returns a unique name that cannot be guessed.
    pub fn unique_name(&self) -> String {
        self.services.node.random_name()
    }

    async fn change_parameters(&self, command: Command) -> Result<(), Error> {
        let node = &self.services.node;
        node.propose_to_catalog(command, RetryPolicy::IfNotApplied, node.default_deadline())
            .await
            .into_result()?;
        node.sync_catalog_all().await;
        Ok(())
    }

    fn may_see(&self, key: &ParameterKey) -> bool {
        let client = self.client();
        match key.component {
            Component::Permission | Component::TopicPermission | Component::User => {
                client.allowed_on(Right::Describe, Scope::Access)
            }
            Component::Global | Component::Owner => client.allowed_on(Right::Alter, Scope::Cluster),
            Component::Stream => client.allowed(
                Right::Describe,
                Kind::Topic,
                &self.stream_topic(&key.host, &key.name),
            ),
            Component::Host | Component::Policy | Component::OperatorPolicy | Component::Limit => {
                client.may_access_host(&key.host)
            }
        }
    }

    fn start_change(&self, verb: Verb, key: &ParameterKey, value: &str) -> Result<Call<'_>, Error> {
        let (component, name) = match key.component {
            Component::Host => ("vhost", &key.host),
            Component::Permission => ("permission", &key.name),
            Component::Policy => ("policy", &key.name),
            Component::OperatorPolicy => ("operator_policy", &key.name),
            Component::Limit => ("limit", &key.name),
            Component::Stream => ("stream", &key.name),
            Component::Global => ("global", &key.name),
            Component::Owner => ("owner", &key.name),
            Component::TopicPermission => ("topic_permission", &key.name),
            Component::User => ("user", &key.name),
        };
        let detail = || format!("component={component} vhost={:?} value={value}", key.host);
        Call::new(&self.caller, verb, name, detail).ensure(self.check_change(verb, key))
    }

    pub(super) fn is_policymaker(&self, host: &str) -> bool {
        let client = self.client();
        client.roles().iter().any(|role| role == POLICYMAKER) && client.may_access_host(host)
    }

    fn check_change(&self, verb: Verb, key: &ParameterKey) -> Result<(), Error> {
        self.caller.admit()?;
        match key.component {
            Component::Permission | Component::TopicPermission | Component::User => {
                self.caller.authorize_for(verb, Right::Alter, Kind::Access, "")
            }
            Component::Stream => {
                let topic = self.stream_topic(&key.host, &key.name);
                self.caller.authorize_for(verb, Right::Create, Kind::Topic, &topic)
            }
            Component::Policy if self.is_policymaker(&key.host) => {
                self.client().require_current_rights()
            }
            Component::Host
            | Component::Policy
            | Component::OperatorPolicy
            | Component::Limit
            | Component::Owner
            | Component::Global => self.caller.authorize_for(verb, Right::Alter, Kind::Cluster, ""),
        }
    }
}

/// Checks that the patterns of a parameter compile.
fn check_patterns(Parameter { key, value }: &Parameter) -> Result<(), Error> {
    match key.component {
        Component::Permission => drop(Permission::parse(value)?),
        Component::Policy | Component::OperatorPolicy => {
            let policy: Value = serde_json::from_str(value).unwrap_or_default();
            Pattern::new(policy["pattern"].as_str().unwrap_or_default())?;
        }
        Component::Host
        | Component::Limit
        | Component::Stream
        | Component::Global
        | Component::Owner
        | Component::TopicPermission
        | Component::User => {}
    }
    Ok(())
}
