//! Settings of the KurrentDB gateway.

use documented::DocumentedFields;
use serde::{Deserialize, Serialize};

/// Settings of the KurrentDB gateway. The limits in `[grpc]` apply to it too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// The event store that KurrentDB clients use. Must be the same on all nodes. Default
    /// `_events`, which is created on first use; any other store must be created first.
    pub store: String,
}

impl Default for Options {
    fn default() -> Self {
        Self { store: kontiki_broker::events::DEFAULT_STORE.to_owned() }
    }
}
