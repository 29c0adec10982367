//! The isolation level of a fetch.

use minicbor::{Decode, Encode};

/// Determines which records of Kafka transactions a fetch returns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Isolation {
    /// The log as stored, up to the high watermark.
    #[default]
    #[n(0)]
    Uncommitted,
    /// Kafka's `read_committed`: the log up to the last stable offset, with a list of the aborted
    /// transactions. The client drops their batches, and all markers.
    #[n(1)]
    Committed,
    /// The log up to the last stable offset, without aborted batches and markers.
    #[n(2)]
    Filtered,
}
