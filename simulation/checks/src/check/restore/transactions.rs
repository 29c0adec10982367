//! A restore keeps prepared units of work, and fences transactional Kafka producers.

use crate::check::units::{calls, response, violation};
use crate::check::{Check, Evidence, Violation};
use crate::history::kafka::{KafkaCall, OUTLIVING_PRODUCER};
use crate::history::{Call, Op, UnitCall, UnitResponse};

/// Checks that recovery, which decides every unit that it lists, finds each restored one.
pub const RESTORE_KEEPS_PREPARED: Check = Check {
    name: "restore_keeps_prepared",
    guarantee: "a unit of work that is prepared in a backup is prepared again after the restore, \
                even if the old cluster decided it later",
    run: check_prepared,
};

/// Checks the writes of the producers that are not restarted after the restore.
pub const RESTORE_FENCES_PRODUCERS: Check = Check {
    name: "restore_fences_producers",
    guarantee: "a restored cluster accepts no write of a transactional Kafka producer that was \
                initialized in the old cluster",
    run: check_fenced,
};

fn check_prepared(evidence: &Evidence) -> Result<(), Violation> {
    let drain = calls(evidence).find(|(_, call)| **call == UnitCall::Drain);
    // Without the drain, other checks report why the run did not get that far.
    let (Some(restore), Some((drain, _))) = (evidence.restore, drain) else { return Ok(()) };
    // A decision between the backup and the restore is undone.
    let counts = |op: &Op| op.invoked <= restore.backup_until || op.invoked > restore.replaced_at;
    for (prepare, _) in calls(evidence) {
        let Some((returned, UnitResponse::Prepared(id))) = response(prepare) else { continue };
        let is_decision = |(op, call): (&Op, &UnitCall)| {
            matches!(call, UnitCall::Decide { id: decided, .. } if decided == id)
                && op.may_take_effect()
                && counts(op)
        };
        if returned < restore.backup_from && !calls(evidence).any(is_decision) {
            let text = format!("unit {id} is prepared in the backup, but not after the restore");
            return Err(violation(&RESTORE_KEEPS_PREPARED, text, &[prepare, drain]));
        }
    }
    Ok(())
}

fn check_fenced(evidence: &Evidence) -> Result<(), Violation> {
    // These producers write only after the restore.
    let is_accepted = |op: &&Op| {
        op.client == OUTLIVING_PRODUCER
            && matches!(op.call, Call::Kafka(KafkaCall::Produce { .. }))
            && op.response().is_some()
    };
    let Some(write) = evidence.history.ops.iter().find(is_accepted) else { return Ok(()) };
    let text = "a producer of the old cluster wrote to the restored cluster".to_owned();
    Err(violation(&RESTORE_FENCES_PRODUCERS, text, &[write]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::RestoreRecord;
    use crate::check::kafka::sample::{self as kafka, DONE, REJECTED, record};
    use crate::check::unit_sample::{Sample, ok, unit};
    use crate::history::kafka::INPUT;
    use crate::history::{Ms, Outcome};

    /// Returns a history that prepares a unit from 0 to 5 ms, and decides it from 10 to 15 ms.
    fn decided(outcome: Outcome, backup_at: Ms, replaced_at: Ms) -> Sample {
        let (id, key) = ("id".to_owned(), "k".to_owned());
        let prepare = UnitCall::Prepare(unit(Some(&key), &[("a", 1)]));
        let mut sample = Sample::default()
            .op(prepare, ok(UnitResponse::Prepared(id.clone())))
            .op(UnitCall::Decide { id, key, commit: false }, outcome)
            .op(UnitCall::Drain, ok(UnitResponse::Unfinished(Vec::new())));
        sample.0.restore =
            Some(RestoreRecord { backup_from: backup_at, backup_until: backup_at, replaced_at });
        sample
    }

    #[test]
    fn a_unit_may_be_decided_in_the_backup_or_after_the_restore_or_be_prepared_too_late() {
        for (backup_at, replaced_at) in [(12, 19), (7, 9), (3, 19)] {
            decided(DONE, backup_at, replaced_at).assert_passes(&RESTORE_KEEPS_PREPARED);
        }
    }

    #[test]
    fn a_prepared_unit_that_the_restored_cluster_does_not_decide_is_a_violation() {
        for history in [decided(DONE, 7, 19), decided(REJECTED, 7, 9)] {
            history.assert_fails(&RESTORE_KEEPS_PREPARED, "not after the restore");
        }
    }

    #[test]
    fn only_an_accepted_write_of_an_outliving_producer_is_a_violation() {
        let mut sample = kafka::Sample::recovered();
        sample.op(KafkaCall::Produce { at: INPUT.partition(0), records: Vec::new() }, REJECTED);
        sample.write(INPUT, 0, record(1, 0));
        sample.evidence.history.ops[0].client = OUTLIVING_PRODUCER;
        sample.passes(&RESTORE_FENCES_PRODUCERS);
        sample.evidence.history.ops[1].client = OUTLIVING_PRODUCER;
        sample.fails(&RESTORE_FENCES_PRODUCERS, "wrote to the restored cluster");
    }
}
