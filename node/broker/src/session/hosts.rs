//! Virtual hosts, their permissions and policies.

use std::sync::Arc;

use kontiki_access::{Kind, Permission, Right, Scope};
use kontiki_shards::{Error, Repeat};
use kontiki_state::catalog::{
    CatalogVersion, Command, Component, FeatureLevel, Parameter, ParameterKey, host,
};
use kontiki_storage::id::TopicId;

use crate::counts::Verb;
use crate::session::Session;
use crate::session::audit::Call;

/// Users with this role set the policies of the virtual hosts that they may enter.
const POLICYMAKER: &str = "policymaker";

impl Session {
    /// For answers that rest on the absence of something in this node's copy of the catalog.
    ///
    /// # Errors
    /// The copy is not known to be current.
    pub fn require_current_catalog(&self) -> Result<(), Error> {
        self.rooms.node.catalog.require_current()
    }

    /// Whether a virtual host exists.
    ///
    /// # Errors
    /// The node isn't ready, or the cluster's feature level is too low.
    pub fn has_host(&self, name: &str) -> Result<bool, Error> {
        let catalog = &self.rooms.node.catalog;
        self.rooms.queues.check_amqp_level("a virtual host")?;
        let found = catalog.look(|catalog| catalog.parameters().has_host(name));
        if found {
            return Ok(true);
        }
        catalog.require_current()?;
        Ok(catalog.look(|catalog| catalog.parameters().has_host(name)))
    }

    /// The parameters of a component that the client may see, in one virtual host or in all.
    #[must_use]
    pub fn parameters(&self, component: Component, host: Option<&str>) -> Vec<Arc<Parameter>> {
        let mut all: Vec<_> = self
            .rooms
            .node
            .catalog
            .look(|catalog| catalog.parameters().of(component, host).cloned().collect());
        all.retain(|row| self.may_see(&row.key));
        all
    }

    /// One parameter, if it is there and the client may see it.
    #[must_use]
    pub fn parameter(&self, key: &ParameterKey) -> Option<Arc<Parameter>> {
        let found = self.rooms.node.catalog.look(|catalog| catalog.parameters().get(key).cloned());
        found.filter(|_| self.may_see(key))
    }

    /// Creates or replaces a parameter; when it returns, it counts on every node.
    ///
    /// # Errors
    /// No such virtual host, a value that can't be, a limit, or the catalog can't be asked.
    pub async fn set_parameter(&self, parameter: Parameter) -> Result<(), Error> {
        let (verb, component) = (Verb::SetParameter, parameter.key.component);
        // Tools keep anything in global parameters, credentials included.
        let value = if component == Component::Global { "" } else { parameter.value.as_str() };
        let mut call = self.begin_change(verb, &parameter.key, value)?;
        if matches!(component, Component::Policy | Component::OperatorPolicy) {
            call = call.admit(self.may_route_by_policy(verb, &parameter))?;
        }
        let done = async {
            if parameter.key.component == Component::Permission {
                Permission::parse(&parameter.value)?;
            }
            self.change_parameters(Command::SetParameter(parameter)).await
        };
        call.done(done.await)
    }

    /// Deletes a parameter, if it is there. A virtual host is deleted with everything in it.
    ///
    /// # Errors
    /// The virtual host `/`, or the catalog can't be asked.
    pub async fn clear_parameter(&self, key: ParameterKey) -> Result<(), Error> {
        let call = self.begin_change(Verb::ClearParameter, &key, "")?;
        call.done(self.change_parameters(Command::ClearParameter(key)).await)
    }

    /// How many queues and declared streams a virtual host has, for its limit: whether the client
    /// may see them or not.
    ///
    /// # Errors
    /// The node's catalog is not current.
    pub fn queue_count(&self, host: &str) -> Result<usize, Error> {
        let catalog = &self.rooms.node.catalog;
        catalog.require_current()?;
        Ok(catalog.look(|catalog| {
            let declared = catalog.parameters().of(Component::Stream, Some(host));
            let topics =
                declared.filter_map(|row| catalog.topic_named(&host::native(host, &row.key.name)));
            catalog.queues_in_host(host) + topics.filter(|topic| topic.queue.is_none()).count()
        }))
    }

    /// The id of a topic that is no queue, if it is there and the client may see it.
    #[must_use]
    pub fn stream_id(&self, name: &str) -> Option<u64> {
        let id = self.rooms.node.catalog.look(|catalog| {
            catalog.topic_named(name).filter(|it| it.queue.is_none()).map(|it| it.topic.0)
        });
        id.filter(|_| self.client().allowed(Right::Describe, Kind::Topic, name))
    }

    /// Deletes the queue or topic with this id, if it exists; never a later one of the same name.
    ///
    /// # Errors
    /// The client may not, or the catalog can't be asked.
    pub async fn delete_by_id(&self, id: u64) -> Result<(), Error> {
        let (node, id) = (&self.rooms.node, TopicId(id));
        let found = node
            .catalog
            .look(|catalog| catalog.topic(id).map(|it| (it.name.clone(), it.queue.is_some())));
        let Some((name, is_queue)) = found else { return Ok(()) };
        let verb = if is_queue { Verb::DeleteQueue } else { Verb::DeleteTopic };
        let call = self.caller.may(verb, &name)?;
        let done = self.rooms.topics.delete_of(id, &name, node.default_deadline()).await;
        call.done(done)
    }

    /// How often this node's copy of the catalog has changed.
    #[must_use]
    pub fn catalog_version(&self) -> u64 {
        self.rooms.node.catalog.look(|catalog| catalog.version().0)
    }

    /// The ids of the topics and queues that changed after a catalog version, each with its name
    /// unless it is deleted or hidden from the client. `None` if the changes are not known.
    #[must_use]
    pub fn topics_changed_since(&self, version: u64) -> Option<Vec<(u64, Option<String>)>> {
        let seen = self.caller.seen(Right::Describe, &[Kind::Queue, Kind::Topic]);
        self.rooms.node.catalog.look(|catalog| {
            let ids = catalog.topic_ids_changed_since(CatalogVersion(version))?;
            let named = ids.into_iter().map(|id| {
                let topic = catalog.topic(id).filter(|it| it.is_active() && seen.has(&it.name));
                (id.0, topic.map(|it| it.name.clone()))
            });
            Some(named.collect())
        })
    }

    /// Waits until this node knows every change of the catalog that was answered before the call.
    ///
    /// # Errors
    /// The catalog's leader doesn't answer in time.
    pub async fn catalog_barrier(&self) -> Result<(), Error> {
        self.rooms.node.catalog_barrier(self.rooms.node.default_deadline()).await
    }

    /// Waits until every serving node knows what this one does. A declaration that finds its object
    /// calls it before it succeeds: the request that created the object may still be waiting.
    pub async fn catalog_everywhere(&self) {
        Box::pin(self.rooms.node.catalog_everywhere()).await;
    }

    /// Whether the cluster has reached a feature level.
    #[must_use]
    pub fn is_at(&self, level: FeatureLevel) -> bool {
        self.rooms.node.is_at(level)
    }

    /// A name that nobody else has or can guess.
    #[must_use]
    pub fn unique_name(&self) -> String {
        self.rooms.node.random_name()
    }

    async fn change_parameters(&self, command: Command) -> Result<(), Error> {
        self.rooms.queues.check_amqp_level("a virtual host")?;
        let node = &self.rooms.node;
        node.propose_to_catalog(command, Repeat::IfNotDone, node.default_deadline())
            .await
            .done()?;
        node.catalog_everywhere().await;
        Ok(())
    }

    fn may_see(&self, key: &ParameterKey) -> bool {
        let client = self.client();
        match key.component {
            Component::Permission => client.allowed_on(Right::Describe, Scope::Access),
            Component::Global => client.allowed_on(Right::Alter, Scope::Cluster),
            Component::Stream => {
                client.allowed(Right::Describe, Kind::Topic, &host::native(&key.host, &key.name))
            }
            Component::Host | Component::Policy | Component::OperatorPolicy | Component::Limit => {
                client.may_enter(&key.host)
            }
        }
    }

    fn begin_change(&self, verb: Verb, key: &ParameterKey, value: &str) -> Result<Call<'_>, Error> {
        let (component, name) = match key.component {
            Component::Host => ("vhost", &key.host),
            Component::Permission => ("permission", &key.name),
            Component::Policy => ("policy", &key.name),
            Component::OperatorPolicy => ("operator_policy", &key.name),
            Component::Limit => ("limit", &key.name),
            Component::Stream => ("stream", &key.name),
            Component::Global => ("global", &key.name),
        };
        let detail = || format!("component={component} vhost={:?} value={value}", key.host);
        Call::new(&self.caller, verb, name, detail).admit(self.may_change(verb, key))
    }

    fn may_change(&self, verb: Verb, key: &ParameterKey) -> Result<(), Error> {
        self.caller.begin()?;
        let client = self.client();
        let is_policymaker = client.roles().iter().any(|role| role == POLICYMAKER);
        match key.component {
            Component::Permission => self.caller.permit_to(verb, Right::Alter, Kind::Access, ""),
            Component::Stream => {
                let topic = host::native(&key.host, &key.name);
                self.caller.permit_to(verb, Right::Create, Kind::Topic, &topic)
            }
            Component::Policy if is_policymaker && client.may_enter(&key.host) => {
                client.require_current_rights()
            }
            Component::Host
            | Component::Policy
            | Component::OperatorPolicy
            | Component::Limit
            | Component::Global => self.caller.permit_to(verb, Right::Alter, Kind::Cluster, ""),
        }
    }
}
