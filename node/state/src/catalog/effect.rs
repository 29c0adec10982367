//! Notifications that catalog commands emit for the broker.

use crate::catalog::{CatalogVersion, RoutingChange};

/// A change of the catalog that a broker may act on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// The catalog changed, so watchers of an older version should read it again.
    CatalogChanged {
        /// The version after the change.
        version: CatalogVersion,
    },
    /// An exchange or binding was created, changed or deleted. The routing table must apply every
    /// such change, or be rebuilt.
    RoutingChanged(RoutingChange),
}
