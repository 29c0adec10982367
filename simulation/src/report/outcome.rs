//! The result of one seed's run, which its process prints as one line of JSON.

use std::collections::BTreeMap;

use kontiki_checks::check::Violation;
use serde::{Deserialize, Serialize};

use super::scenario::ScenarioReport;

/// One fault of a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedFault {
    /// The fault's number. Passing it to `--drop` disables the fault.
    pub number: usize,
    /// Start time, in simulated milliseconds.
    pub at: u64,
    /// End time; equal to `at` for an instantaneous fault.
    pub until: u64,
    /// The kind of fault, such as `crash` or `partition`.
    pub name: String,
    /// Text that describes what the injected fault affects, and its parameters.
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
    /// The faults to inject, sorted by number. Faults that were disabled, for example with
    /// `--drop`, are omitted.
    pub faults: Vec<PlannedFault>,
}

/// The result of one seed's run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RunResult {
    /// The seed.
    pub seed: u64,
    /// The name of the simulation profile, which selects the faults and workloads.
    pub profile: String,
    /// The enabled mutant (deliberate bug), if any.
    pub mutant: Option<String>,
    /// The plan derived from the seed.
    pub plan: Plan,
    /// The hash of the run's event trace. It is the same whenever the run is repeated exactly.
    pub hash: u64,
    /// The number of events that the simulation run recorded.
    pub events: u64,
    /// Simulated duration in milliseconds.
    pub simulated_ms: u64,
    /// Wall-clock duration in milliseconds.
    pub real_ms: u64,
    /// Counts of client operations by kind and outcome, such as `produce ok` or `fetch unknown`.
    pub operations: BTreeMap<String, u64>,
    /// How often each notable event happened in the run, such as an injected fault, `snapshot
    /// installed` or `leader changed`.
    pub seen: BTreeMap<String, u64>,
    /// The first violated guarantee, if any.
    pub violation: Option<Violation>,
    /// Set if the process exited before the run ended: the panic with its location, or the signal.
    pub died: Option<String>,
    /// The report of a scenario file, if its schedule has begun.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scenario: Option<ScenarioReport>,
}
