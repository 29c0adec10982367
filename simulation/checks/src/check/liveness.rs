//! After the faults end, the cluster recovers and every operation completes.

use super::{Check, Evidence, Violation};
use crate::history::OpId;

/// Checks that the cluster and its clients recover in time.
pub const LIVENESS: Check = Check {
    name: "liveness",
    guarantee: "within a time limit after the last fault, every shard has a leader and every \
                replica has caught up; within a further limit, every operation completes",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let end = &evidence.end;
    let Some(whole_at) = end.whole_at else {
        let text = format!(
            "the cluster has not recovered {} ms after the last fault (at {} ms): {}",
            end.heal_bound_ms,
            end.calm_since,
            end.not_whole.join("; ")
        );
        return Err(violation(text, end.calm_since + end.heal_bound_ms, Vec::new()));
    };
    let pending = evidence.history.ops.iter().filter(|op| op.returned.is_none());
    let pending: Vec<_> = pending.map(|op| op.id).collect();
    if end.unfinished.is_empty() && pending.is_empty() {
        return Ok(());
    }
    let text = if end.unfinished.is_empty() {
        let pending: Vec<_> = pending.iter().map(|op| op.0.to_string()).collect();
        format!("operations never completed: {}", pending.join(", "))
    } else {
        format!(
            "clients are still blocked {} ms after the cluster recovered (at {whole_at} ms): {}",
            end.client_bound_ms,
            end.unfinished.join("; ")
        )
    };
    Err(violation(text, whole_at + end.client_bound_ms, pending))
}

fn violation(text: String, at: u64, ops: Vec<OpId>) -> Violation {
    Violation { check: LIVENESS.name.to_owned(), text, at: Some(at), ops, nodes: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::super::RunEnd;
    use super::*;
    use crate::history::{Call, ClientId, OpResponse, Outcome, Recorder};

    fn evidence(returned: bool) -> Evidence {
        let recorder = Recorder::default();
        let op = recorder.invoke(1, ClientId(1), Call::DeleteTopic { topic: "t".to_owned() });
        if returned {
            recorder.complete(2, op, Outcome::Ok(OpResponse::Done));
        }
        let end = RunEnd {
            calm_since: 100,
            whole_at: Some(150),
            heal_bound_ms: 1000,
            client_bound_ms: 500,
            ..RunEnd::default()
        };
        Evidence { history: recorder.history(), end, ..Evidence::default() }
    }

    #[test]
    fn a_recovered_cluster_without_blocked_clients_passes() {
        assert_eq!(run(&evidence(true)), Ok(()));
    }

    #[test]
    fn an_unrecovered_cluster_is_a_violation() {
        let mut evidence = evidence(true);
        evidence.end.whole_at = None;
        evidence.end.not_whole = vec!["shard 3 has no leader".to_owned()];
        let found = run(&evidence).unwrap_err();
        assert_eq!(found.at, Some(1100));
        assert!(found.text.contains("shard 3 has no leader"), "{}", found.text);
    }

    #[test]
    fn an_operation_that_never_completes_is_a_violation() {
        assert_eq!(run(&evidence(false)).unwrap_err().ops, [OpId(0)]);
        let mut evidence = evidence(true);
        evidence.end.unfinished = vec!["client 1 waits for a produce".to_owned()];
        assert!(run(&evidence).unwrap_err().text.contains("client 1 waits"));
    }
}
