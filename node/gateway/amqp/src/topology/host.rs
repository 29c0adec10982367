//! A client's handle to a virtual host: name mapping, authorization and error texts.

use std::borrow::Cow;
use std::sync::Arc;

use kontiki_broker::access::{Kind as ResourceKind, Right};
use kontiki_broker::{
    Broker, Client, Code, Component, Error, Kind, Listener, ParameterKey, Protocol, Session, host,
};
use serde_json::Value;

use super::hosts::{QueueOwner, is_remote_guest, not_allowed};
use super::policy::PolicyCache;
use super::{AmqpError, Arguments};

/// A virtual host opened with a client's session. Cheap to clone.
#[derive(Clone)]
pub struct VirtualHost {
    pub(super) name: Arc<str>,
    pub(super) session: Session,
    /// Unrestricted session for the node's own work: applying policies and deleting unused queues.
    pub(super) system: Session,
    /// The AMQP connection, as the owner of its exclusive queues; `None` for management API
    /// requests.
    pub(super) owner: Option<Arc<QueueOwner>>,
    pub(super) policy_cache: PolicyCache,
}

pub(super) fn system_session(broker: &Broker) -> Session {
    broker.session(Listener::unnamed(Protocol::Amqp), Client::anonymous())
}

impl VirtualHost {
    /// Opens a virtual host for a client without an AMQP connection, which cannot own exclusive
    /// queues. Unlike [`Hosts::open`](super::Hosts::open), it compiles the policies anew.
    ///
    /// # Errors
    /// The virtual host does not exist, or the client has no access to it.
    pub fn open(broker: &Broker, session: Session, name: &str) -> Result<Self, AmqpError> {
        let (system, policy_cache) = (system_session(broker), PolicyCache::default());
        Self { name: name.into(), session, system, owner: None, policy_cache }.check_access()
    }

    /// Returns a handle to the same virtual host that uses `session`. Called after the client's
    /// permissions have changed.
    ///
    /// # Errors
    /// The client no longer has access to the virtual host.
    pub fn with_session(&self, session: Session) -> Result<Self, AmqpError> {
        Self { session, ..self.clone() }.check_access().map_err(not_allowed)
    }

    fn check_access(self) -> Result<Self, AmqpError> {
        let (name, client) = (self.name(), self.session.client());
        let exists = self.session.has_host(name)?;
        // Check access before existence, so that the error does not reveal which virtual hosts
        // exist.
        if !client.may_access_host(name) || is_remote_guest(client) {
            self.session.audit_denial("open_vhost", "vhost", name);
            return Err(self.access_refused(&format!("vhost '{name}'")));
        }
        if !exists {
            return Err(AmqpError::new(
                AmqpError::NOT_FOUND,
                format_args!("vhost {name} not found"),
            ));
        }
        Ok(self)
    }

    pub(super) fn as_system(&self) -> Self {
        Self { session: self.system.clone(), ..self.clone() }
    }

    /// Returns the name of the virtual host.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the client's session.
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// Whether the client may publish with any `user-id`. As in RabbitMQ, even an administrator
    /// needs the `impersonator` tag for that.
    pub fn may_impersonate(&self) -> bool {
        self.session.client().roles().iter().any(|role| role == "impersonator")
    }

    /// Maps the AMQP name of a queue or exchange (including the default exchange) to its name
    /// inside the broker.
    pub fn native(&self, name: &str) -> String {
        host::native(&self.name, name).into_owned()
    }

    /// Returns the prefix that this virtual host adds to queue and exchange names inside the
    /// broker; empty for the default virtual host.
    pub(super) fn prefix(&self) -> String {
        if self.name() == host::DEFAULT { String::new() } else { host::prefix(&self.name) }
    }

    /// Whether a queue or exchange belongs to this virtual host. `native` is its name inside the
    /// broker.
    pub(super) fn contains(&self, native: &str) -> bool {
        host::contains(&self.name, native)
    }

    /// Returns arguments, or the definition of a policy, as the client may see them.
    pub fn redacted(&self, arguments: &Arguments) -> Arguments {
        self.session.redacted_arguments(&self.name, arguments)
    }

    /// Waits until the connection's virtual host is deleted.
    pub async fn deleted(&self) {
        let Some(owner) = &self.owner else { return std::future::pending().await };
        let mut deletions = owner.hosts.0.deletions.subscribe();
        while self.system.has_host(&self.name) != Ok(false) {
            deletions.changed().await.expect("the owner holds the sender");
        }
    }

    /// Returns a RabbitMQ runtime parameter of this virtual host as JSON; null if it is not set.
    pub(super) fn parameter(&self, component: Component, name: &str) -> Value {
        let row = self.system.parameter(&ParameterKey::new(component, &self.name, name));
        row.and_then(|row| serde_json::from_str(&row.value).ok()).unwrap_or_default()
    }

    pub(super) fn limit(&self, name: &str) -> Option<usize> {
        self.parameter(Component::Limit, name).as_u64()?.try_into().ok()
    }

    /// Converts a broker error about a queue to RabbitMQ's reply code and text.
    pub fn queue_error(&self, name: &str, error: Error) -> AmqpError {
        self.resource_error(ResourceKind::Queue, name, error)
    }

    /// Converts a broker error about an exchange to RabbitMQ's reply code and text.
    pub fn exchange_error(&self, name: &str, error: Error) -> AmqpError {
        self.resource_error(ResourceKind::Exchange, name, error)
    }

    fn resource_error(&self, kind: ResourceKind, name: &str, error: Error) -> AmqpError {
        match error.code {
            Code::NOT_PERMITTED => self.access_refused(&self.describe_resource(kind, name)),
            Code::INTERNAL_EXCHANGE => self.internal_exchange_error(name),
            Code::RETURNED => error.into(),
            _ if error.kind == Kind::NotFound => self.not_found(kind, name),
            _ => error.into(),
        }
    }

    /// Checks a permission up front, because AMQP requires it even for an operation that turns out
    /// to change nothing.
    pub(super) fn authorize(
        &self,
        verb: &str,
        permission: Right,
        kind: ResourceKind,
        name: &str,
    ) -> Result<(), AmqpError> {
        let native = match kind == ResourceKind::Topic {
            true => Cow::Owned(self.session.stream_topic(&self.name, name)),
            false => host::native(&self.name, name),
        };
        let permitted = self.session.authorize(verb, permission, kind, &native);
        permitted.map_err(|error| self.resource_error(kind, name, error))
    }

    /// Formats the name of a queue or exchange for an error text.
    pub(super) fn describe_resource(&self, kind: ResourceKind, name: &str) -> String {
        let (kind, name) = match (kind == ResourceKind::Exchange, name) {
            (true, "") => ("exchange", "amq.default"),
            (true, name) => ("exchange", name),
            (false, name) => ("queue", name),
        };
        format!("{kind} '{name}' in vhost '{}'", self.name)
    }

    pub(super) fn not_found(&self, kind: ResourceKind, name: &str) -> AmqpError {
        AmqpError::new(
            AmqpError::NOT_FOUND,
            format_args!("no {}", self.describe_resource(kind, name)),
        )
    }

    pub(super) fn internal_exchange_error(&self, exchange: &str) -> AmqpError {
        let resource = self.describe_resource(ResourceKind::Exchange, exchange);
        AmqpError::new(
            AmqpError::ACCESS_REFUSED,
            format_args!("cannot publish to internal {resource}"),
        )
    }

    fn access_refused(&self, resource: &str) -> AmqpError {
        let user = self.session.client().principal();
        AmqpError::new(
            AmqpError::ACCESS_REFUSED,
            format!("access to {resource} refused for user '{user}'"),
        )
    }
}

/// Validates the name of a new queue or exchange.
pub(super) fn check_name(kind: ResourceKind, name: &str) -> Result<(), AmqpError> {
    if name.starts_with("amq.") {
        let reason = format!("{kind} name '{name}' contains reserved prefix 'amq.*'");
        return Err(AmqpError::new(AmqpError::ACCESS_REFUSED, reason));
    }
    if name.len() > 255 {
        return Err(AmqpError::precondition(format_args!("{kind} name exceeds 255 bytes")));
    }
    Ok(())
}
