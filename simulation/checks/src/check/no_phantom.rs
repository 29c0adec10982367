//! Every record that is read was sent by a client.

use std::collections::BTreeMap;

use super::views::{SentRecord, logs, name, reads, sent, violation};
use super::{Check, Evidence, Violation};
use crate::history::{FetchedRecord, PartitionName, RecordName};

/// Checks that every record that a consumer read was sent by a producer.
pub const NO_PHANTOM: Check = Check {
    name: "no_phantom",
    guarantee: "every record that is read was sent to the same partition with the same bytes, and \
              was not rejected",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let all: BTreeMap<RecordName, SentRecord<'_>> =
        sent(evidence).map(|sent| (sent.record, sent)).collect();
    let check_record = |part: &PartitionName, seen: &FetchedRecord, at, ops: &[_]| {
        let found = seen.record.and_then(|record| all.get(&record));
        let reason = match found {
            None => "no client sent this record",
            Some(sent) if sent.at != part => "the record was sent to another partition",
            Some(sent) if sent.checksum != seen.checksum => {
                "the record was sent with different bytes"
            }
            Some(sent) if sent.op.invoked > at => "the record was sent only after this read",
            Some(sent) if !sent.op.may_take_effect() => "the record was rejected",
            Some(_) => return Ok(()),
        };
        let text = format!("{} contains {seen:?}: {reason}", name(part));
        Err(violation(NO_PHANTOM.name, text, at, ops))
    };
    for (part, log) in logs(evidence) {
        let end_of_time = crate::history::Ms::MAX;
        log.records.iter().try_for_each(|seen| check_record(&part, seen, end_of_time, &[]))?;
    }
    for read in reads(evidence) {
        read.records
            .iter()
            .try_for_each(|seen| check_record(read.at, seen, read.returned, &[read.op]))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::run;
    use crate::history::{OpRejection, Outcome};

    #[test]
    fn only_sent_records_are_read() {
        let mut sample = Sample::default();
        sample.produce(0, 0);
        sample.fetch(0, 1, &[0]);
        sample.log(0, 1, &[0]);
        assert_eq!(run(&sample.evidence), Ok(()));
        let mut other = sample.evidence.clone();
        let rejection = OpRejection { kind: "THROTTLED".to_owned(), text: String::new() };
        other.history.ops[0].returned = Some((9, Outcome::Rejected(rejection)));
        assert!(run(&other).unwrap_err().text.contains("rejected"));
        sample.fetch(1, 2, &[8]);
        assert!(run(&sample.evidence).unwrap_err().text.contains("no client sent"));
    }
}
