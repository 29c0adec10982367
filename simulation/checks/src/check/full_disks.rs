//! A node survives a full disk and transfers its leaderships.

use super::{Check, Evidence, Violation};

/// Reports the full-disk incidents that were recorded during the run.
pub const FULL_DISKS: Check = Check {
    name: "full_disks",
    guarantee: "a node with a full disk keeps running, and its leaderships are transferred to \
                nodes with free space",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let Some(incident) = evidence.end.full_disks.first() else { return Ok(()) };
    Err(Violation {
        check: FULL_DISKS.name.to_owned(),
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
    fn an_incident_is_a_violation() {
        assert_eq!(run(&Evidence::default()), Ok(()));
        let incident = Incident { at: 7, node: 2, text: "it leads shard 1".to_owned() };
        let end = RunEnd { full_disks: vec![incident], ..RunEnd::default() };
        let found = run(&Evidence { end, ..Evidence::default() }).unwrap_err();
        assert_eq!((found.at, found.nodes), (Some(7), vec![2]));
    }
}
