//! A day of statistics for the console's charts. Every node records the whole cluster in its own
//! memory; nothing is replicated or written to disk.
//!
//! * `recorder`: the task that takes samples
//! * `rows`: converts a sample to the values of each series
//! * `transfer`: copies the other nodes' history after a restart

mod recorder;
mod rows;
mod transfer;

pub use self::transfer::export;
pub use crate::history::{BYTES_MIN, Kind, Peak};

/// The recorded values of an object, or of the cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct History {
    /// The start of the first slot, in milliseconds since 1970.
    pub start_ms: i64,
    /// The length of a slot.
    pub step_ms: i64,
    /// The time between the two newest samples.
    pub interval_ms: Option<i64>,
    /// Each metric's name, and its highest sample in each slot. `None` is a gap.
    pub metrics: Vec<(&'static str, Vec<Option<f32>>)>,
    /// Whether totals cover only the objects that the client may describe.
    pub is_filtered: bool,
    /// Whether the memory limit may have removed values.
    pub may_be_incomplete: bool,
}

/// The objects with the highest peaks in a period, highest first.
#[derive(Debug, Clone, PartialEq)]
pub struct Peaks {
    /// Queues by available messages.
    pub queues: Vec<Peak>,
    /// Consumer groups by lag.
    pub groups: Vec<Peak>,
    /// Durable subscriptions by lag.
    pub subscriptions: Vec<Peak>,
    /// The bytes in use and their limit; `None` if the client may not describe the cluster.
    pub usage: Option<(usize, usize)>,
    /// The last time within a day at which the memory limit cost an existing object its history.
    pub dropped_ms: Option<i64>,
}
