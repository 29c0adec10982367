//! The result of one seed's run, which its process prints as one line of JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use kontiki_checks::check::Violation;

/// One fault of a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedFault {
    /// The fault's number, as used by `--drop`.
    pub number: usize,
    /// Start time, in simulated milliseconds.
    pub at: u64,
    /// End time; equal to `at` for an instantaneous fault.
    pub until: u64,
    /// The kind of fault, such as `crash` or `partition`.
    pub name: String,
    /// The fault's target and parameters.
    pub detail: String,
}

/// The cluster size, clients and faults derived from a seed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The initial number of nodes.
    pub nodes: u32,
    /// The number of clients.
    pub clients: u32,
    /// The enabled kinds of faults.
    pub kinds: Vec<String>,
    /// The faults in order of their numbers, without those that were dropped.
    pub faults: Vec<PlannedFault>,
}

/// The result of one seed's run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RunResult {
    /// The seed.
    pub seed: u64,
    /// The profile's name.
    pub profile: String,
    /// The enabled mutant (deliberate bug), if any.
    pub mutant: Option<String>,
    /// The plan derived from the seed.
    pub plan: Plan,
    /// The hash of the trace.
    pub hash: u64,
    /// The number of events in the trace.
    pub events: u64,
    /// Simulated duration in milliseconds.
    pub simulated_ms: u64,
    /// Wall-clock duration in milliseconds.
    pub real_ms: u64,
    /// Counts of client operations by kind and outcome, such as `produce ok` or `fetch unknown`.
    pub operations: BTreeMap<String, u64>,
    /// Coverage counters: faults that took effect, and rare states that were reached (`snapshot
    /// installed`, `leader changed`).
    pub seen: BTreeMap<String, u64>,
    /// The first violated guarantee, if any.
    pub violation: Option<Violation>,
    /// Set if the process exited before the run ended: the panic with its location, or the signal.
    pub died: Option<String>,
}
