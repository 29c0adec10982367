//! A replica that is behind never makes a consumer reset its offset.

use crate::check::{Check, Evidence, Violation};
use crate::history::kafka::KafkaCall;
use crate::history::{Call, Outcome};

/// Checks the errors of reads from any replica. The workload's topics never delete their start.
pub const KAFKA_REPLICAS_KEEP_OFFSETS: Check = Check {
    name: "kafka_replicas_keep_offsets",
    guarantee: "no replica reports an offset as out of range that a consumer has reached",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    for op in &evidence.history.ops {
        if let Call::Kafka(KafkaCall::Read { at, from, .. }) = &op.call
            && let Some((returned, Outcome::Rejected(rejection))) = &op.returned
            && rejection.text.contains("OffsetOutOfRange")
        {
            let text = format!("{}/{}: offset {from}: {}", at.topic, at.partition, rejection.text);
            let check = KAFKA_REPLICAS_KEEP_OFFSETS.name.to_owned();
            let (at, ops) = (Some(*returned), vec![op.id]);
            return Err(Violation { check, text, at, ops, nodes: Vec::new() });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::*;
    use crate::history::OpRejection;
    use crate::history::kafka::{INPUT, Reader};

    fn refused(text: &str) -> Sample {
        let call = KafkaCall::Read { at: INPUT.partition(0), from: 4, reader: Reader::Replica };
        let mut sample = Sample::recovered();
        sample.op(call, Outcome::Rejected(OpRejection { kind: String::new(), text: text.into() }));
        sample
    }

    #[test]
    fn a_replica_may_refer_to_the_leader_but_not_reject_the_offset() {
        refused("NotLeaderOrFollower").passes(&KAFKA_REPLICAS_KEEP_OFFSETS);
        refused("OffsetOutOfRange").fails(&KAFKA_REPLICAS_KEEP_OFFSETS, "offset 4");
    }
}
