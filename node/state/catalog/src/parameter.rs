//! Virtual hosts and their permissions, policies and limits: small documents, by name.
//!
//! The catalog doesn't read a document. It is checked before it is proposed.

use std::collections::BTreeMap;
use std::sync::Arc;

use minicbor::{Decode, Encode};

use super::host;

/// Parameters that a cluster may have; all of them are in memory on every node.
pub const PARAMETERS_MAX: u32 = 20_000;
/// The longest document, in bytes.
pub const PARAMETER_BYTES_MAX: usize = 4_096;

/// What a parameter describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum Component {
    /// The virtual host itself; the name is empty.
    #[n(0)]
    Host = 0,
    /// What the user of that name may do in it. Deleted with the user.
    #[n(1)]
    Permission = 1,
    /// Defaults for the queues and exchanges that match a pattern.
    #[n(2)]
    Policy = 2,
    /// Upper limits for the queues that match a pattern.
    #[n(3)]
    OperatorPolicy = 3,
    /// A limit of the virtual host.
    #[n(4)]
    Limit = 4,
    /// The topic of that name was declared as a stream. Deleted with the topic.
    #[n(5)]
    Stream = 5,
    /// A value of the whole cluster; its host is `/`.
    #[n(6)]
    Global = 6,
}

/// Names a parameter.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct ParameterKey {
    /// What it describes.
    #[n(0)]
    pub component: Component,
    /// Its virtual host; 1 to 255 bytes.
    #[n(1)]
    pub host: String,
    /// Its name; at most 255 bytes.
    #[n(2)]
    pub name: String,
}

impl ParameterKey {
    /// The key with these parts.
    pub fn new(component: Component, host: &str, name: &str) -> Self {
        Self { component, host: host.to_owned(), name: name.to_owned() }
    }

    /// The key that marks a topic as a stream.
    pub fn of_stream(topic: &str) -> Self {
        let (host, name) = host::split(topic);
        Self::new(Component::Stream, &host, name)
    }
}

/// The row of a parameter.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Parameter {
    /// Its name.
    #[n(0)]
    pub key: ParameterKey,
    /// The document, in JSON.
    #[n(1)]
    pub value: String,
}

/// All parameters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Parameters(pub(super) BTreeMap<ParameterKey, Arc<Parameter>>);

impl Parameters {
    /// One parameter.
    pub fn get(&self, key: &ParameterKey) -> Option<&Arc<Parameter>> {
        self.0.get(key)
    }

    /// Those of a component in one virtual host or in all, by host and name.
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
