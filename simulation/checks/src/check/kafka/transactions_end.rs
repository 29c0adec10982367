//! After the faults end, no Kafka transaction stays open, even if its producer has disappeared.

use crate::check::{Check, Evidence, Violation};
use crate::history::kafka::KafkaCall;
use crate::history::{Call, OpResponse, Outcome};

/// Checks the outcomes of the final reads and offset fetches, which wait for open transactions.
pub const KAFKA_TRANSACTIONS_END: Check = Check {
    name: "kafka_transactions_end",
    guarantee: "within a time limit after the faults end, the last stable offset of every \
                partition reaches its end, and no group offset is pending",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    // The liveness check reports a cluster that has not recovered.
    if evidence.end.whole_at.is_none() {
        return Ok(());
    }
    for op in &evidence.history.ops {
        let (Call::Kafka(call), Some((returned, outcome))) = (&op.call, &op.returned) else {
            continue;
        };
        let subject = if let KafkaCall::FinalRead { at, reader } = call {
            format!("the final read of {}/{} by the {reader:?} client", at.topic, at.partition)
        } else if let KafkaCall::FinalOffsets(group) = call {
            format!("the final offset fetch of group {group}")
        } else {
            continue;
        };
        let text = match outcome {
            Outcome::Ok(OpResponse::KafkaRead(read)) if read.next < read.high_watermark => format!(
                "{subject} stops at offset {}, below the high watermark {}",
                read.next, read.high_watermark
            ),
            Outcome::Ok(_) => continue,
            Outcome::Rejected(rejection) => format!("{subject} failed: {}", rejection.text),
            Outcome::Unknown(error) => format!("{subject} failed: {error}"),
        };
        let check = KAFKA_TRANSACTIONS_END.name.to_owned();
        let (at, ops) = (Some(*returned), vec![op.id]);
        return Err(Violation { check, text, at, ops, nodes: Vec::new() });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{DONE, REJECTED, Sample, UNKNOWN};
    use super::KAFKA_TRANSACTIONS_END as CHECK;
    use crate::history::kafka::{INPUT, KafkaCall};

    fn final_offsets() -> KafkaCall {
        KafkaCall::FinalOffsets("g".to_owned())
    }

    #[test]
    fn transactions_may_be_open_before_the_final_read() {
        let mut sample = Sample::recovered();
        sample.read(INPUT, 0..4, &[]).op(KafkaCall::FetchOffsets("g".to_owned()), UNKNOWN);
        sample.final_read(INPUT, 10, &[]).op(final_offsets(), DONE).passes(&CHECK);
    }

    #[test]
    fn a_stuck_last_stable_offset_is_a_violation_if_the_cluster_has_recovered() {
        let mut sample = Sample::recovered();
        sample.final_read(INPUT, 4, &[]).fails(&CHECK, "stops at offset 4");
        sample.evidence.end.whole_at = None;
        sample.passes(&CHECK);
    }

    #[test]
    fn a_pending_offset_is_a_violation() {
        for outcome in [REJECTED, UNKNOWN] {
            Sample::recovered().op(final_offsets(), outcome).fails(&CHECK, "group g failed");
        }
    }
}
