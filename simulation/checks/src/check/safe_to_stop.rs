//! A cluster that is reported as healthy survives the loss of one node.

use super::{Check, Evidence, Violation};

/// Reports the stops of nodes that blocked writes although the cluster was reported as healthy.
pub const SAFE_TO_STOP: Check = Check {
    name: "safe_to_stop",
    guarantee: "if the cluster is reported as healthy and one node is stopped, every shard \
                accepts writes within a time limit",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let Some(incident) = evidence.end.unsafe_stops.first() else { return Ok(()) };
    Err(Violation {
        check: SAFE_TO_STOP.name.to_owned(),
        text: incident.text.clone(),
        at: Some(incident.at),
        ops: Vec::new(),
        nodes: vec![incident.node],
    })
}

#[cfg(test)]
mod tests {
    use super::super::{Incident, RunEnd};
    use super::*;

    #[test]
    fn a_stop_that_blocked_writes_is_a_violation() {
        assert_eq!(run(&Evidence::default()), Ok(()));
        let incident = Incident { at: 7, node: 2, text: "a write timed out".to_owned() };
        let end = RunEnd { unsafe_stops: vec![incident], ..RunEnd::default() };
        let found = run(&Evidence { end, ..Evidence::default() }).unwrap_err();
        assert_eq!((found.at, found.nodes), (Some(7), vec![2]));
    }
}
