//! The definition of a filter on events, as sent between nodes and stored for a subscription.

use minicbor::{Decode, Encode};

/// Selects events by stream and type. The default selects all except system events.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct EventFilter {
    /// The stream names to select.
    #[n(0)]
    pub stream: TextMatch,
    /// The event types to select.
    #[n(1)]
    pub event_type: TextMatch,
    /// Whether the events that change or delete streams are selected too.
    #[n(2)]
    pub include_system: bool,
}

/// Selects the texts that match any field, or all texts if every field is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct TextMatch {
    /// Whole values.
    #[n(0)]
    pub values: Vec<String>,
    /// Prefixes.
    #[n(1)]
    pub prefixes: Vec<String>,
    /// A regular expression. A leading negative lookahead negates it.
    #[n(2)]
    pub regex: String,
}
