//! A compacted topic that Kafka transactions write equals the last committed value of each key.

use std::collections::BTreeMap;

use super::view::View;
use crate::check::{Check, Evidence, Violation};
use crate::history::kafka::TABLE;

/// Compares the final read of the compacted topic with the committed writes.
pub const KAFKA_TABLE_KEEPS_LATEST: Check = Check {
    name: "kafka_table_keeps_latest",
    guarantee: "a compacted topic ends with exactly the last committed record of each key, or \
                none if that is a tombstone: open and aborted records displace nothing",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let view = View::of(evidence);
    let committed = view.committed();
    for read in view.final_reads(TABLE.name) {
        let written = committed.get(read.at).into_iter().flatten();
        let latest: BTreeMap<_, _> =
            written.map(|(offset, record)| (record.key, (*offset, record))).collect();
        let returned = read.result.records.iter();
        let found: BTreeMap<_, _> = returned
            .filter_map(|(offset, record)| record.map(|record| (record.key, *offset)))
            .collect();
        for (key, (offset, record)) in latest {
            let state = match found.get(&key) {
                Some(last) if *last == offset => continue,
                None if record.value_bytes.is_none() => continue,
                Some(last) => format!("ends at offset {last}"),
                None => "is missing".to_owned(),
            };
            let text = format!("key {key} {state}, but was last committed at offset {offset}");
            return Err(view.violation(&KAFKA_TABLE_KEEPS_LATEST, read, Some(record), &text));
        }
        if let Some(offset) = read.result.first_superseded() {
            let text = format!("the superseded record at offset {offset} was never removed");
            return Err(view.violation(&KAFKA_TABLE_KEEPS_LATEST, read, None, &text));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{DONE, REJECTED, Sample, UNKNOWN, record};
    use super::KAFKA_TABLE_KEEPS_LATEST as CHECK;
    use crate::history::Outcome;
    use crate::history::kafka::{INPUT, KafkaRecord, TABLE};

    /// Returns a history in which transaction 2 overwrites the committed value at offset 0.
    fn overwritten(by: KafkaRecord, outcome: Outcome) -> Sample {
        let mut sample = Sample::recovered();
        sample.write(TABLE, 0, record(1, 0)).commit(1, DONE);
        sample.write(TABLE, 2, by).write(INPUT, 0, record(2, 1)).commit(2, outcome);
        sample
    }

    fn tombstone() -> KafkaRecord {
        KafkaRecord { value_bytes: None, ..record(2, 0) }
    }

    #[test]
    fn the_last_committed_record_remains_and_a_tombstone_may_expire() {
        let (old, new) = ((0, record(1, 0)), (2, record(2, 0)));
        overwritten(new.1, DONE).final_read(TABLE, 10, &[new]).passes(&CHECK);
        overwritten(new.1, UNKNOWN).final_read(TABLE, 10, &[new]).passes(&CHECK);
        overwritten(new.1, UNKNOWN).final_read(TABLE, 10, &[old]).passes(&CHECK);
        overwritten(tombstone(), DONE).final_read(TABLE, 10, &[(2, tombstone())]).passes(&CHECK);
        overwritten(tombstone(), DONE).final_read(TABLE, 10, &[]).passes(&CHECK);
    }

    #[test]
    fn a_value_that_an_aborted_record_displaces_is_a_violation() {
        overwritten(tombstone(), REJECTED).final_read(TABLE, 10, &[]).fails(&CHECK, "is missing");
    }

    #[test]
    fn an_outdated_value_is_a_violation() {
        let old = [(0, record(1, 0))];
        overwritten(tombstone(), DONE).final_read(TABLE, 10, &old).fails(&CHECK, "ends at");
        let mut sample = overwritten(record(2, 0), UNKNOWN);
        sample.final_read(INPUT, 10, &[(0, record(2, 1))]).final_read(TABLE, 10, &old);
        sample.fails(&CHECK, "ends at offset 0");
    }

    #[test]
    fn a_topic_that_is_never_compacted_is_a_violation() {
        let both = [(0, record(1, 0)), (2, record(2, 0))];
        overwritten(record(2, 0), DONE).final_read(TABLE, 10, &both).fails(&CHECK, "never removed");
    }
}
