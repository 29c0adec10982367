//! Notifications that a catalog command leaves for the broker.

use crate::{CatalogVersion, RoutingChange};

/// A change of the catalog that a broker may act on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// The catalog changed: watchers of an older version may look again.
    CatalogChanged {
        /// The version after the change.
        version: CatalogVersion,
    },
    /// An exchange or a binding came or went. No hint: whoever compiles them hears of every one, or
    /// compiles all of them anew.
    RoutingChanged(RoutingChange),
}
