//! After the faults end, no unit of work stays unfinished and no pipeline stays blocked.

use super::units::{calls, response, violation};
use super::{Check, Evidence, Violation};
use crate::history::UnitResponse;
use crate::names::UNITS_FINISH_MS;

/// Checks the result of draining the pipelines at the end of a run.
pub const UNITS_FINISH: Check = Check {
    name: "units_finish",
    guarantee: "within a time limit after the last fault, every unit of work is finished, and the \
                pipelines have consumed all of their input",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    for (op, _) in calls(evidence) {
        if let Some((_, UnitResponse::Unfinished(left))) = response(op)
            && !left.is_empty()
        {
            let text = format!("{UNITS_FINISH_MS} ms after the clients ended: {}", left.join("; "));
            return Err(violation(&UNITS_FINISH, text, &[op]));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::unit_sample::{Sample, ok};
    use crate::history::UnitCall;

    #[test]
    fn only_a_drain_that_leaves_work_fails() {
        let drain =
            |left| Sample::default().op(UnitCall::Drain, ok(UnitResponse::Unfinished(left)));
        drain(Vec::new()).assert_passes(&UNITS_FINISH);
        drain(vec!["2 jobs are left".to_owned()]).assert_fails(&UNITS_FINISH, "2 jobs are left");
    }
}
