//! Nodes: identity, addresses and state.

use std::collections::BTreeMap;
use std::fmt;

use kontiki_storage::id::NodeId;
use minicbor::{Decode, Encode};

use crate::level::{FeatureLevel, FeatureRange};
use crate::rejection::{NodeState, Rejection};

/// The random id of a node's data directory, generated when the directory is created. A node that
/// joins with a different id has lost its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct DiskId(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

impl fmt::Display for DiskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// The registration that a node sends when it joins.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NodeSpec {
    /// The configured node id, at least 1.
    #[cbor(n(0), with = "crate::codec::id")]
    pub node: NodeId,
    /// The id of the node's data directory.
    #[n(1)]
    pub disk: DiskId,
    /// The `host:port` for connections from other nodes.
    #[n(2)]
    pub peer_address: String,
    /// The `host:port` of the native client listener.
    #[n(3)]
    pub client_address: String,
    /// The advertised `host:port` of each additional listener, by listener name.
    #[n(4)]
    pub listeners: BTreeMap<String, String>,
    /// The node's rack. Replicas of a shard are spread across racks.
    #[n(5)]
    pub rack: Option<String>,
    /// Free-form labels set by the operator.
    #[n(6)]
    pub labels: BTreeMap<String, String>,
    /// The feature levels that the node's release supports.
    #[n(7)]
    pub features: FeatureRange,
}

/// A stored node.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Node {
    /// The node's latest registration.
    #[n(0)]
    pub spec: NodeSpec,
    /// Whether the node is active, draining or removed.
    #[n(1)]
    pub state: NodeState,
    /// Starts at 1, and increases each time the node rejoins with an empty data directory.
    #[n(2)]
    pub incarnation: u32,
    /// Time of the first join, in milliseconds since the Unix epoch.
    #[n(3)]
    pub joined_ms: i64,
}

/// The reserved name of a node's default Kafka listener in `listeners`.
pub const KAFKA_LISTENER: &str = "node.kafka_listen";
/// The reserved name of a node's default KurrentDB listener in `listeners`.
pub const KURRENT_LISTENER: &str = "node.kurrentdb_listen";

/// Maximum length of an address, listener name, rack, label name or label value, in bytes.
pub const TEXT_BYTES_MAX: usize = 255;
/// Maximum number of labels, and of listeners, per node.
pub const ENTRIES_MAX: usize = 32;

impl NodeSpec {
    /// Validates the fields that do not depend on the rest of the catalog.
    ///
    /// # Errors
    /// [`Rejection::InvalidArgument`] for the first invalid field.
    pub fn validate(&self) -> Result<(), Rejection> {
        if self.node == NodeId(0) {
            return Err(Rejection::invalid("node", 0, "at least 1"));
        }
        check_address("peer_address", &self.peer_address)?;
        check_address("client_address", &self.client_address)?;
        if let Some(rack) = &self.rack {
            check_text("rack", rack)?;
        }
        for (field, entries) in [("listeners", &self.listeners), ("labels", &self.labels)] {
            if entries.len() > ENTRIES_MAX {
                let limit = format!("at most {ENTRIES_MAX} entries");
                return Err(Rejection::invalid(field, entries.len(), &limit));
            }
        }
        for (name, value) in &self.listeners {
            check_text("listeners", name)?;
            check_address("listeners", value)?;
        }
        for (name, value) in &self.labels {
            check_text("labels", name)?;
            if value.len() > TEXT_BYTES_MAX {
                return Err(too_long("labels", value));
            }
        }
        if self.features.oldest > self.features.newest {
            let value = format!("{}..={}", self.features.oldest, self.features.newest);
            return Err(Rejection::invalid("features", value, "a non-empty range"));
        }
        Ok(())
    }

    /// Returns the address of this node's listener named `listener`. Falls back to the node's
    /// default client address if it has no such listener, or if `listener` is `None`.
    pub fn client_address_at(&self, listener: Option<&str>) -> &str {
        listener.and_then(|name| self.listeners.get(name)).unwrap_or(&self.client_address)
    }

    /// Like [`client_address_at`](Self::client_address_at), for Kafka clients. Falls back to the
    /// default Kafka listener, and returns `None` if the node has neither.
    pub fn kafka_address_at(&self, listener: Option<&str>) -> Option<&str> {
        let named = listener.and_then(|name| self.listeners.get(name));
        named.or_else(|| self.listeners.get(KAFKA_LISTENER)).map(String::as_str)
    }

    /// Returns the addresses that must be unique in the cluster.
    pub(crate) fn addresses(&self) -> [&str; 2] {
        [&self.peer_address, &self.client_address]
    }

    /// Returns a peer or client address that this node and `other` both use, if any.
    pub(crate) fn shared_address(&self, other: &Self) -> Option<&str> {
        self.addresses().into_iter().find(|address| other.addresses().contains(address))
    }

    /// Rejects a feature level that the node's release does not support.
    pub(crate) fn require_level(&self, level: FeatureLevel) -> Result<(), Rejection> {
        if self.features.supports(level) {
            return Ok(());
        }
        let (node, supported) = (self.node, self.features);
        Err(Rejection::FeatureLevelUnsupported { node, level, supported })
    }
}

fn check_text(field: &str, value: &str) -> Result<(), Rejection> {
    if value.is_empty() {
        return Err(Rejection::invalid(field, "\"\"", "a non-empty value"));
    }
    if value.len() > TEXT_BYTES_MAX {
        return Err(too_long(field, value));
    }
    Ok(())
}

fn check_address(field: &str, value: &str) -> Result<(), Rejection> {
    check_text(field, value)?;
    let port = value.rsplit_once(':').filter(|(host, _)| !host.is_empty());
    match port.and_then(|(_, port)| port.parse::<u16>().ok()) {
        Some(1..) => Ok(()),
        Some(0) | None => {
            Err(Rejection::invalid(field, value, "host:port with a port from 1 to 65535"))
        }
    }
}

fn too_long(field: &str, value: &str) -> Rejection {
    let limit = format!("at most {TEXT_BYTES_MAX} bytes");
    Rejection::invalid(field, format!("{} bytes", value.len()), &limit)
}
