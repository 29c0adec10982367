//! Redrives complete successfully.

use super::queues::violation;
use super::{Check, Evidence, Violation};
use crate::history::{Call, OpResponse};

/// Checks that no redrive fails or ends with messages that it could not move.
pub const REDRIVES_END: Check = Check {
    name: "redrives_end",
    guarantee: "a redrive whose queues exist completes without failing, and leaves no message \
                behind for lack of a known source queue",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    for op in &evidence.history.ops {
        let Call::ListRedrives { queue } = &op.call else { continue };
        // Only failed redrives and unmoved messages are checked here. The liveness check reports a
        // redrive that never finishes.
        let Some((_, OpResponse::Redrives { failed, stranded, .. })) = op.response() else {
            continue;
        };
        if failed + stranded > 0 {
            let text =
                format!("{queue}: {failed} redrives failed, {stranded} messages were stranded");
            return Err(violation(REDRIVES_END.name, text, &[op.id]));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::queues::tests::Sample;
    use super::*;

    #[test]
    fn a_failed_redrive_or_stranded_message_is_a_violation() {
        let mut sample = Sample::new();
        let call = Call::ListRedrives { queue: "q".to_owned() };
        let response =
            |failed, stranded| OpResponse::Redrives { under_way: true, failed, stranded };
        sample.op(call.clone(), response(0, 0));
        assert_eq!(run(&sample.0), Ok(()));
        let mut other = Sample(sample.0.clone());
        other.op(call.clone(), response(1, 0));
        assert!(run(&other.0).unwrap_err().text.contains("1 redrives failed"));
        sample.op(call, response(0, 2));
        assert!(run(&sample.0).unwrap_err().text.contains("2 messages were stranded"));
    }
}
