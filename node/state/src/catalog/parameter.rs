//! Parameters: small named JSON documents for virtual hosts and their permissions, policies and
//! limits.
//!
//! The catalog does not parse the documents. The proposer validates them.

use std::collections::BTreeMap;
use std::sync::Arc;

use minicbor::{Decode, Encode};

use super::host;

/// Maximum number of parameters other than owners. Every node keeps all of them in memory.
pub const PARAMETERS_MAX: u32 = 20_000;
/// Maximum number of objects with an owner.
pub const OWNED_MAX: u32 = 100_000;
/// Maximum size of a document, in bytes.
pub const PARAMETER_BYTES_MAX: usize = 4_096;

/// The type of a stored JSON document, such as a policy or a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum Component {
    /// Records that a virtual host exists. The key's `name` is empty.
    #[n(0)]
    Host = 0,
    /// A user's RabbitMQ permissions in a virtual host. Deleted with the user.
    #[n(1)]
    Permission = 1,
    /// A RabbitMQ policy: default settings for the queues and exchanges whose names match a
    /// pattern.
    #[n(2)]
    Policy = 2,
    /// A RabbitMQ operator policy: upper limits for the queues whose names match a pattern.
    #[n(3)]
    OperatorPolicy = 3,
    /// A limit of the virtual host.
    #[n(4)]
    Limit = 4,
    /// Records that a topic was declared as an AMQP stream. Deleted with the topic.
    #[n(5)]
    Stream = 5,
    /// A RabbitMQ global parameter. It applies to the whole cluster, and is stored under the
    /// virtual host `/`.
    #[n(6)]
    Global = 6,
    /// The owner of an object that a file of definitions declares. It is stored under the virtual
    /// host `/`.
    #[n(7)]
    Owner = 7,
    /// A RabbitMQ topic permission that restricts nothing. The key's `name` is `EXCHANGE:USER`,
    /// with colons escaped in the exchange. Deleted with the user.
    #[n(8)]
    TopicPermission = 8,
    /// Fields of a user that only RabbitMQ's management API shows. They are stored under the
    /// virtual host `/`, and deleted with the user.
    #[n(9)]
    User = 9,
}

/// Identifies a stored JSON document, such as a virtual host's policy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct ParameterKey {
    /// The type of the stored document, such as a policy or a limit.
    #[n(0)]
    pub component: Component,
    /// The virtual host; 1 to 255 bytes.
    #[n(1)]
    pub host: String,
    /// The name of the stored document, such as a policy's name; at most 255 bytes.
    #[n(2)]
    pub name: String,
}

impl ParameterKey {
    /// Creates a key from its parts.
    pub fn new(component: Component, host: &str, name: &str) -> Self {
        Self { component, host: host.to_owned(), name: name.to_owned() }
    }

    /// Returns the user with whom the parameter is deleted, if any.
    pub fn user(&self) -> Option<&str> {
        if self.component == Component::TopicPermission {
            return self.name.split_once(':').map(|(_, user)| user);
        }
        matches!(self.component, Component::Permission | Component::User).then_some(&*self.name)
    }

    /// Returns the key that marks a topic as a stream.
    pub fn of_stream(topic: &str) -> Self {
        let (host, name) = host::split(topic);
        Self::new(Component::Stream, &host, name)
    }
}

/// A stored JSON document, such as a virtual host's policy.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Parameter {
    /// The parameter's key.
    #[n(0)]
    pub key: ParameterKey,
    /// The document, in JSON.
    #[n(1)]
    pub value: String,
}

/// All stored virtual hosts and their permissions, policies and limits, as JSON documents.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Parameters(pub(super) BTreeMap<ParameterKey, Arc<Parameter>>);

impl Parameters {
    /// Returns the parameter with the given key.
    pub fn get(&self, key: &ParameterKey) -> Option<&Arc<Parameter>> {
        self.0.get(key)
    }

    /// Returns the parameters of one type, in one virtual host or in all, ordered by virtual host
    /// and name.
    pub fn of(
        &self,
        component: Component,
        host: Option<&str>,
    ) -> impl Iterator<Item = &Arc<Parameter>> {
        let rest = self.0.range(ParameterKey::new(component, host.unwrap_or_default(), "")..);
        rest.map(|(_, row)| row).take_while(move |row| {
            row.key.component == component && host.is_none_or(|host| host == row.key.host)
        })
    }

    /// Whether a virtual host exists.
    pub fn has_host(&self, name: &str) -> bool {
        name == host::DEFAULT || self.0.contains_key(&ParameterKey::new(Component::Host, name, ""))
    }
}
