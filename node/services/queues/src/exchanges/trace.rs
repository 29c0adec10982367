//! The path of a message through exchanges.

use kontiki_state::catalog::Destination;

/// One step of a message's path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hop {
    /// The exchange that the message leaves.
    pub source: String,
    /// The queue, topic or exchange that it reaches.
    pub to: Destination,
    /// Whether no binding matched, so that `to` is the alternate exchange.
    pub is_alternate: bool,
}

/// The path of a message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RouteTrace {
    /// The steps. One repeats if several bindings with the same destination match.
    pub hops: Vec<Hop>,
    /// The number of binding filters that failed to evaluate.
    pub filter_errors: u64,
}
