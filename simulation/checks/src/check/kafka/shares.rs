//! A share group processes every committed record, and never gets an accepted one again.

use std::collections::{BTreeMap, BTreeSet};

use super::view::View;
use crate::check::{Check, Evidence, Violation};
use crate::history::Call;
use crate::history::kafka::{INPUT, KafkaCall};

/// Compares the share group's deliveries and acknowledgements with the final read of its topic.
pub const KAFKA_SHARES_EXACT: Check = Check {
    name: "kafka_shares_exact",
    guarantee: "a share group gets no record again after a successful acknowledgement, and has \
                accepted every committed record within a time limit after the faults end",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let view = View::of(evidence);
    let (mut accepted, mut attempted, mut drain) = (BTreeMap::new(), BTreeSet::new(), None);
    for op in &evidence.history.ops {
        if let Call::Kafka(KafkaCall::ShareAccept(at, offsets)) = &op.call {
            let records = offsets.iter().map(|offset| (at, *offset));
            attempted.extend(records.clone().filter(|_| op.may_take_effect()));
            for (record, (returned, _)) in records.filter_map(|it| Some((it, op.response()?))) {
                accepted.entry(record).or_insert(returned);
            }
        } else if op.call == Call::Kafka(KafkaCall::ShareDrain) {
            drain = Some(op);
        }
    }
    for read in &view.deliveries {
        for (offset, record) in &read.result.records {
            if accepted.get(&(read.at, *offset)).is_some_and(|at| *at < read.op.invoked) {
                let text = format!("offset {offset} was delivered after it had been accepted");
                return Err(view.violation(&KAFKA_SHARES_EXACT, read, record.as_ref(), &text));
            }
        }
    }
    let Some(drain) = drain else { return Ok(()) };
    for read in view.final_reads(INPUT.name) {
        let mut records = read.result.records.iter();
        let (record, text) = match records.find(|it| !attempted.contains(&(read.at, it.0))) {
            Some((offset, record)) => (*record, format!("offset {offset} was never accepted")),
            None if drain.response().is_some() => continue,
            None => (None, format!("the share group still has lag: {:?}", drain.returned)),
        };
        return Err(view.violation(&KAFKA_SHARES_EXACT, read, record.as_ref(), &text));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{DONE, REJECTED, Sample, UNKNOWN, record};
    use super::{KAFKA_SHARES_EXACT as CHECK, *};
    use crate::history::kafka::KafkaRead;
    use crate::history::{OpResponse, Outcome};

    /// Returns a history in which the only record is delivered before each acknowledgement.
    fn acknowledged(outcomes: &[Outcome], drain: Outcome) -> Sample {
        let (mut sample, at) = (Sample::recovered(), INPUT.partition(0));
        for outcome in outcomes {
            let records = vec![(0, Some(record(1, 0)))];
            let read = OpResponse::KafkaRead(KafkaRead { records, next: 1, high_watermark: 1 });
            sample.op(KafkaCall::ShareFetch(at.clone()), Outcome::Ok(read));
            sample.op(KafkaCall::ShareAccept(at.clone(), vec![0]), outcome.clone());
        }
        sample.final_read(INPUT, 10, &[(0, record(1, 0))]).op(KafkaCall::ShareDrain, drain);
        sample
    }

    #[test]
    fn a_record_is_delivered_again_only_until_it_is_accepted() {
        acknowledged(&[UNKNOWN, REJECTED, DONE], DONE).passes(&CHECK);
        acknowledged(&[DONE, DONE], DONE).fails(&CHECK, "after it had been accepted");
    }

    #[test]
    fn a_skipped_record_or_remaining_lag_is_a_violation() {
        acknowledged(&[UNKNOWN], DONE).passes(&CHECK);
        acknowledged(&[REJECTED], DONE).fails(&CHECK, "offset 0 was never accepted");
        acknowledged(&[DONE], REJECTED).fails(&CHECK, "still has lag");
    }
}
