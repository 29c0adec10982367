//! A client's handle to a virtual host: name mapping, authorization and error texts.

use std::sync::Arc;

use kontiki_broker::access::{Kind as Thing, Right};
use kontiki_broker::{
    Broker, Client, Code, Component, Error, Kind, Listener, ParameterKey, Protocol, Session, host,
};
use serde_json::Value;

use super::Refusal;
use super::hosts::{Owner, is_remote_guest, not_allowed};

/// A virtual host opened with a client's session. Cheap to clone.
#[derive(Clone)]
pub struct VirtualHost {
    pub(super) name: Arc<str>,
    pub(super) session: Session,
    /// Unrestricted session for the node's own work: applying policies and deleting unused queues.
    pub(super) system: Session,
    /// The connection that owns exclusive queues; `None` in the management API.
    pub(super) owner: Option<Arc<Owner>>,
}

pub(super) fn system_session(broker: &Broker) -> Session {
    broker.session(Listener::own(Protocol::Amqp), Client::anonymous())
}

impl VirtualHost {
    /// Opens a virtual host for a client without an AMQP connection, which cannot own exclusive
    /// queues.
    ///
    /// # Errors
    /// The virtual host does not exist, or the client has no access to it.
    pub fn open(broker: &Broker, session: Session, name: &str) -> Result<Self, Refusal> {
        Self { name: name.into(), session, system: system_session(broker), owner: None }.checked()
    }

    /// Reopens the virtual host with a new session, after the client's permissions have changed.
    ///
    /// # Errors
    /// The client no longer has access to the virtual host.
    pub fn with_session(&self, session: Session) -> Result<Self, Refusal> {
        Self { session, ..self.clone() }.checked().map_err(not_allowed)
    }

    fn checked(self) -> Result<Self, Refusal> {
        let (name, client) = (self.name(), self.session.client());
        let exists = self.session.has_host(name)?;
        // Check access before existence, so that the error does not reveal which virtual hosts
        // exist.
        if !client.may_enter(name) || is_remote_guest(client) {
            self.session.audit_refusal("open_vhost", "vhost", name);
            return Err(self.refused(&format!("vhost '{name}'")));
        }
        if !exists {
            return Err(Refusal::new(Refusal::NOT_FOUND, format_args!("vhost {name} not found")));
        }
        Ok(self)
    }

    pub(super) fn as_system(&self) -> Self {
        Self { session: self.system.clone(), ..self.clone() }
    }

    /// Returns the name of the virtual host.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the client's session.
    #[must_use]
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// Maps the AMQP name of a queue or exchange, including the default exchange, to its native
    /// name.
    #[must_use]
    pub fn native(&self, name: &str) -> String {
        host::native(&self.name, name).into_owned()
    }

    /// Returns the prefix of all native names in this virtual host.
    #[must_use]
    pub fn prefix(&self) -> String {
        if self.name() == host::DEFAULT { String::new() } else { host::prefix(&self.name) }
    }

    /// Whether a native name belongs to this virtual host.
    pub(super) fn has(&self, native: &str) -> bool {
        host::native(&self.name, host::local(native)) == native
    }

    /// Waits until the connection's virtual host is deleted.
    pub async fn deleted(&self) {
        let Some(owner) = &self.owner else { return std::future::pending().await };
        let mut deletions = owner.hosts.0.deletions.subscribe();
        while self.system.has_host(&self.name) != Ok(false) {
            deletions.changed().await.expect("the owner holds the sender");
        }
    }

    /// Returns the JSON value of one of the virtual host's parameters; null if it is not set.
    pub(super) fn parameter(&self, component: Component, name: &str) -> Value {
        let row = self.system.parameter(&ParameterKey::new(component, &self.name, name));
        row.and_then(|row| serde_json::from_str(&row.value).ok()).unwrap_or_default()
    }

    pub(super) fn limit(&self, name: &str) -> Option<usize> {
        self.parameter(Component::Limit, name).as_u64()?.try_into().ok()
    }

    /// Converts a broker error about a queue to RabbitMQ's reply code and text.
    #[must_use]
    pub fn queue_refusal(&self, name: &str, error: Error) -> Refusal {
        self.refusal(Thing::Queue, name, error)
    }

    /// Converts a broker error about an exchange to RabbitMQ's reply code and text.
    #[must_use]
    pub fn exchange_refusal(&self, name: &str, error: Error) -> Refusal {
        self.refusal(Thing::Exchange, name, error)
    }

    fn refusal(&self, kind: Thing, name: &str, error: Error) -> Refusal {
        match error.code {
            Code::NOT_PERMITTED => self.refused(&self.thing(kind, name)),
            Code::INTERNAL_EXCHANGE => self.internal(name),
            Code::RETURNED => error.into(),
            _ if error.kind == Kind::NotFound => self.not_found(kind, name),
            _ => error.into(),
        }
    }

    /// Checks a permission that AMQP requires even if the operation changes nothing.
    pub(super) fn may(
        &self,
        verb: &str,
        right: Right,
        kind: Thing,
        name: &str,
    ) -> Result<(), Refusal> {
        let permitted = self.session.authorize(verb, right, kind, &host::native(&self.name, name));
        permitted.map_err(|error| self.refusal(kind, name, error))
    }

    /// Formats the name of a queue or exchange for an error text.
    pub(super) fn thing(&self, kind: Thing, name: &str) -> String {
        let (kind, name) = match (kind == Thing::Exchange, name) {
            (true, "") => ("exchange", "amq.default"),
            (true, name) => ("exchange", name),
            (false, name) => ("queue", name),
        };
        format!("{kind} '{name}' in vhost '{}'", self.name)
    }

    pub(super) fn not_found(&self, kind: Thing, name: &str) -> Refusal {
        Refusal::new(Refusal::NOT_FOUND, format_args!("no {}", self.thing(kind, name)))
    }

    pub(super) fn internal(&self, exchange: &str) -> Refusal {
        let thing = self.thing(Thing::Exchange, exchange);
        Refusal::new(Refusal::ACCESS_REFUSED, format_args!("cannot publish to internal {thing}"))
    }

    fn refused(&self, thing: &str) -> Refusal {
        let user = self.session.client().principal();
        Refusal::new(
            Refusal::ACCESS_REFUSED,
            format!("access to {thing} refused for user '{user}'"),
        )
    }
}

/// Validates the name of a new queue or exchange.
pub(super) fn check_name(kind: Thing, name: &str) -> Result<(), Refusal> {
    if name.starts_with("amq.") {
        let reason = format!("{kind} name '{name}' contains reserved prefix 'amq.*'");
        return Err(Refusal::new(Refusal::ACCESS_REFUSED, reason));
    }
    if name.len() > 255 {
        return Err(Refusal::precondition(format_args!("{kind} name exceeds 255 bytes")));
    }
    Ok(())
}
