//! Checks that the cluster accepts writes and replaces lost replicas while a majority of nodes is
//! healthy and connected. Applies only to scripted fault scenarios, where it is known exactly when
//! that holds.

use serde::{Deserialize, Serialize};

use super::{Check, Evidence, Violation};
use crate::history::events::EventsResponse;
use crate::history::{Call, ClientId, Ms, Op, OpResponse, UnitResponse};

/// Checks write availability and recovery time in a scripted scenario.
pub const LIVENESS_DURING_FAULTS: Check = Check {
    name: "liveness_during_faults",
    guarantee: "while a healthy majority is connected, writes through each healthy node and \
                transactions succeed within a time limit, and an impaired replica recovers within \
                a time limit while writes continue",
    run,
};

/// The timeline and time limits of one scripted scenario.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScenarioRecord {
    /// Name of the scenario.
    pub name: String,
    /// The id of the client that writes continuously during the scenario. It uses one producer per
    /// node, and records the node's id as the `session` of each write.
    pub writer: u32,
    /// The [names](Call::name) of other operations, such as commits, that must succeed as often as
    /// writes, through any node.
    pub steady_calls: Vec<String>,
    /// Nodes that were healthy and connected to a majority during the whole scenario.
    pub sound_nodes: Vec<u32>,
    /// The time at which the fault began.
    pub from: Ms,
    /// The time at which the cluster recovered or the recovery timed out.
    pub until: Ms,
    /// The longest allowed time without an acknowledged write through a healthy node.
    pub write_bound_ms: u64,
    /// The time at which the injected fault ended. Recovery time is measured from here.
    pub recovery_from: Ms,
    /// The longest allowed recovery time.
    pub recovery_bound_ms: u64,
    /// The reasons why the cluster had not recovered at `until`; empty if it had.
    pub not_whole: Vec<String>,
    /// If set, the reason why the scenario failed to create the situation that it is meant to test.
    pub not_exercised: Option<String>,
}

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let Some(scenario) = &evidence.scenario else { return Ok(()) };
    let fail = |text: String, at: Ms, nodes: Vec<u32>| {
        let (check, text) =
            (LIVENESS_DURING_FAULTS.name.to_owned(), format!("{}: {text}", scenario.name));
        Err(Violation { check, text, at: Some(at), ops: Vec::new(), nodes })
    };
    let ScenarioRecord { from, until, write_bound_ms, recovery_from, .. } = *scenario;
    for &node in &scenario.sound_nodes {
        if let Some((begin, end)) = write_gap(evidence, scenario, node) {
            let text = format!(
                "no write through n{node} was acknowledged from {begin} ms to {end} ms; the limit \
                 is {write_bound_ms} ms"
            );
            return fail(text, begin + write_bound_ms, vec![node]);
        }
    }
    for name in &scenario.steady_calls {
        if let Some((begin, end)) = first_gap(evidence, scenario, |op| is_progress(op, name)) {
            let text = format!(
                "no {name} succeeded from {begin} ms to {end} ms; the limit is {write_bound_ms} ms"
            );
            return fail(text, begin + write_bound_ms, Vec::new());
        }
    }
    if !scenario.not_whole.is_empty() || until > recovery_from + scenario.recovery_bound_ms {
        let text = format!(
            "the cluster did not recover within {} ms after {recovery_from} ms: {}",
            scenario.recovery_bound_ms,
            scenario.not_whole.join("; ")
        );
        return fail(text, until, Vec::new());
    }
    let is_too_short = scenario.sound_nodes.is_empty() || until <= from + write_bound_ms;
    let too_short =
        is_too_short.then_some("no node was observed for longer than the write time limit");
    match scenario.not_exercised.as_deref().or(too_short) {
        Some(reason) => {
            fail(format!("the scenario was not exercised: {reason}"), until, Vec::new())
        }
        None => Ok(()),
    }
}

/// Returns the first period without an acknowledged write that exceeds the time limit.
fn write_gap(evidence: &Evidence, scenario: &ScenarioRecord, node: u32) -> Option<(Ms, Ms)> {
    first_gap(evidence, scenario, |op| {
        op.client == ClientId(scenario.writer)
            && matches!(&op.call, Call::Produce { producer, .. } if producer.session == node)
    })
}

/// Whether an operation has this name, and is not a duplicate or a conflict, which write nothing.
fn is_progress(op: &Op, name: &str) -> bool {
    op.call.name() == name
        && !matches!(
            op.response(),
            Some((
                _,
                OpResponse::Unit(UnitResponse::Duplicate(_))
                    | OpResponse::Events(
                        EventsResponse::Conflicts { .. }
                            | EventsResponse::Appended { is_duplicate: true, .. }
                    )
            ))
        )
}

/// Returns the first period that exceeds the time limit in which no selected operation succeeded.
fn first_gap(
    evidence: &Evidence,
    scenario: &ScenarioRecord,
    is_selected: impl Fn(&Op) -> bool,
) -> Option<(Ms, Ms)> {
    let ops = evidence.history.ops.iter();
    let selected = ops.filter(|op| op.invoked >= scenario.from && is_selected(op));
    let acknowledged = selected.filter_map(|op| Some(op.response()?.0));
    let mut times: Vec<Ms> = acknowledged.filter(|at| *at <= scenario.until).collect();
    times.extend([scenario.from, scenario.until]);
    times.sort_unstable();
    let mut gaps = times.windows(2).map(|pair| (pair[0], pair[1]));
    gaps.find(|(begin, end)| end - begin > scenario.write_bound_ms)
}

#[cfg(test)]
mod tests;
