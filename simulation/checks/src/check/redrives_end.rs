//! Redrives complete successfully.

use super::queues::broken;
use super::{Check, Evidence, Violation};
use crate::history::{Answer, Call};

/// Checks that no redrive fails or strands messages.
pub const REDRIVES_END: Check = Check {
    name: "redrives_end",
    promise: "a redrive whose queues exist completes without failing, and leaves no message behind \
              for lack of a known source queue",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    for op in &evidence.history.ops {
        let Call::ListRedrives { queue } = &op.call else { continue };
        // Clients wait for redrives to complete, so the liveness check reports one that does not.
        let Some((_, Answer::Redrives { failed, stranded, .. })) = op.answer() else { continue };
        if failed + stranded > 0 {
            let text =
                format!("{queue}: {failed} redrives failed, {stranded} messages were stranded");
            return Err(broken(REDRIVES_END.name, text, &[op.id]));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::queues::tests::Sample;
    use super::*;

    #[test]
    fn one_that_fails_is_noticed() {
        let mut sample = Sample::new();
        let call = Call::ListRedrives { queue: "q".to_owned() };
        let answer = |failed, stranded| Answer::Redrives { under_way: true, failed, stranded };
        sample.op(call.clone(), answer(0, 0));
        assert_eq!(run(&sample.0), Ok(()));
        let mut other = Sample(sample.0.clone());
        other.op(call.clone(), answer(1, 0));
        assert!(run(&other.0).unwrap_err().text.contains("1 redrives failed"));
        sample.op(call, answer(0, 2));
        assert!(run(&sample.0).unwrap_err().text.contains("2 messages were stranded"));
    }
}
