//! A consumer that reads committed records sees no record of an aborted or open transaction, and
//! no record twice.

use super::view::{Read, View};
use crate::check::{Check, Evidence, Violation};
use crate::history::kafka::KafkaRecord;

/// Checks every record that was read against its write and its transaction's commit.
pub const KAFKA_READS_COMMITTED: Check = Check {
    name: "kafka_reads_committed",
    guarantee: "a record of a Kafka transaction is read as committed only at its acknowledged \
                offset, and only after a commit request that was not rejected",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let view = View::of(evidence);
    for read in view.reads.iter().chain(&view.deliveries) {
        let mut position = read.from;
        for (offset, record) in &read.result.records {
            let problem = match record {
                _ if !(position..read.result.next).contains(offset) => {
                    Some("is out of order, or outside the range that was read".to_owned())
                }
                Some(record) => problem(&view, read, *offset, record),
                None => Some("has unexpected contents".to_owned()),
            };
            if let Some(problem) = problem {
                let text = format!("the record at offset {offset} {problem}");
                return Err(view.violation(&KAFKA_READS_COMMITTED, read, record.as_ref(), &text));
            }
            position = offset + 1;
        }
    }
    Ok(())
}

/// Returns the reason why `read` must not have returned the record, if there is one.
fn problem(view: &View<'_>, read: &Read<'_>, offset: u64, record: &KafkaRecord) -> Option<String> {
    let Some(write) = view.writes.get(record).filter(|write| write.at == read.at) else {
        return Some("was never written to this partition".to_owned());
    };
    let state = match view.commits.get(&record.transaction) {
        None => "which was never committed",
        Some(commit) if !commit.may_take_effect() => "whose commit was rejected",
        Some(commit) if commit.invoked > read.returned => "which was still open",
        Some(_) if write.offset == Some(offset) => return None,
        Some(_) => "which wrote it at another offset: it is duplicated or has moved",
    };
    Some(format!("belongs to transaction {}, {state}", record.transaction))
}

#[cfg(test)]
mod tests {
    use super::super::sample::{DONE, REJECTED, Sample, UNKNOWN, record};
    use super::KAFKA_READS_COMMITTED as CHECK;
    use crate::history::kafka::{INPUT, KafkaCall, KafkaRead, Reader, TABLE};
    use crate::history::{OpResponse, Outcome};

    /// Returns a history in which transaction 1 has written offsets 0 and 1.
    fn written() -> Sample {
        let mut sample = Sample::recovered();
        sample.write(INPUT, 0, record(1, 0)).write(INPUT, 1, record(1, 1));
        sample
    }

    #[test]
    fn records_may_be_read_after_an_acknowledged_or_unknown_commit() {
        let both = [(0, record(1, 0)), (1, record(1, 1))];
        written().commit(1, DONE).read(INPUT, 0..3, &both).passes(&CHECK);
        written().commit(1, UNKNOWN).read(INPUT, 1..3, &both[1..]).passes(&CHECK);
    }

    #[test]
    fn an_aborted_record_is_a_violation() {
        let first = [(0, record(1, 0))];
        let mut sample = written();
        sample.op(KafkaCall::Abort(1), DONE).read(INPUT, 0..1, &first);
        sample.fails(&CHECK, "never committed");
        written().commit(1, REJECTED).read(INPUT, 0..1, &first).fails(&CHECK, "was rejected");
    }

    #[test]
    fn an_open_record_is_a_violation_even_if_it_is_committed_later() {
        let first = [(0, record(1, 0))];
        written().read(INPUT, 0..1, &first).commit(1, DONE).fails(&CHECK, "still open");
    }

    #[test]
    fn a_duplicate_is_a_violation() {
        let stored_twice = [(0, record(1, 0)), (2, record(1, 0))];
        written().commit(1, DONE).read(INPUT, 0..3, &stored_twice).fails(&CHECK, "duplicated");
        let read_twice = [(0, record(1, 0)), (0, record(1, 0))];
        written().commit(1, DONE).read(INPUT, 0..3, &read_twice).fails(&CHECK, "out of order");
    }

    #[test]
    fn a_record_that_nobody_wrote_is_a_violation() {
        let first = [(0, record(1, 0))];
        written().commit(1, DONE).read(TABLE, 0..1, &first).fails(&CHECK, "never written");
        let call = KafkaCall::Read { at: INPUT.partition(0), from: 0, reader: Reader::Native };
        let read = KafkaRead { records: vec![(0, None)], next: 1, high_watermark: 1 };
        written().op(call, Outcome::Ok(OpResponse::KafkaRead(read))).fails(&CHECK, "unexpected");
    }
}
