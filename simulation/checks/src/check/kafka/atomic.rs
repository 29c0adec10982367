//! A committed Kafka transaction is complete. One with an unknown outcome is complete or absent.

use std::collections::BTreeSet;

use super::view::View;
use crate::check::{Check, Evidence, Violation};
use crate::history::kafka::TABLE;

/// Checks that no read skips a committed record. Compaction may remove records, so the compacted
/// topic has its own check.
pub const KAFKA_COMMITS_ATOMIC: Check = Check {
    name: "kafka_commits_atomic",
    guarantee: "if a Kafka transaction's commit was acknowledged, or one of its records was read, \
                then no read skips any of its records, and the final read returns them all",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let view = View::of(evidence);
    let committed = view.committed();
    for read in view.reads.iter().filter(|read| read.at.topic != TABLE.name) {
        let Some(records) = committed.get(read.at) else { continue };
        let end = if read.is_final { u64::MAX } else { read.result.next };
        let first = records.partition_point(|(offset, _)| *offset < read.from);
        let returned: BTreeSet<_> = read.result.records.iter().copied().collect();
        for (offset, record) in records[first..].iter().take_while(|(offset, _)| *offset < end) {
            if returned.contains(&(*offset, Some(*record))) {
                continue;
            }
            let transaction = record.transaction;
            let commit = view.commits.get(&transaction).and_then(|commit| commit.response());
            let state = if commit.is_some() { "was acknowledged" } else { "is partly visible" };
            let text = format!(
                "a read from offset {} lacks the record at offset {offset}, although the commit of \
                 transaction {transaction} {state}",
                read.from
            );
            return Err(view.violation(&KAFKA_COMMITS_ATOMIC, read, Some(record), &text));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{DONE, Sample, UNKNOWN, record};
    use super::KAFKA_COMMITS_ATOMIC as CHECK;
    use crate::history::Outcome;
    use crate::history::kafka::{INPUT, OUTPUTS, TABLE};

    /// Returns a history in which transaction 1 has written offset 2 of three topics.
    fn committed(outcome: Outcome) -> Sample {
        let mut sample = Sample::recovered();
        sample.write(INPUT, 2, record(1, 0)).write(OUTPUTS[0], 2, record(1, 1));
        sample.write(TABLE, 2, record(1, 2)).commit(1, outcome);
        sample
    }

    #[test]
    fn complete_transactions_pass_and_compaction_may_remove_records() {
        for outcome in [DONE, UNKNOWN] {
            let mut sample = committed(outcome);
            sample.read(INPUT, 0..2, &[]).read(INPUT, 3..4, &[]);
            sample.final_read(INPUT, 10, &[(2, record(1, 0))]).final_read(TABLE, 10, &[]);
            sample.final_read(OUTPUTS[0], 10, &[(2, record(1, 1))]).passes(&CHECK);
        }
    }

    #[test]
    fn an_unknown_commit_may_have_no_effect() {
        let mut sample = committed(UNKNOWN);
        sample.final_read(INPUT, 10, &[]).final_read(OUTPUTS[0], 10, &[]).passes(&CHECK);
    }

    #[test]
    fn a_skipped_or_lost_record_is_a_violation() {
        committed(DONE).read(INPUT, 2..4, &[]).fails(&CHECK, "was acknowledged");
        committed(DONE).final_read(INPUT, 1, &[]).fails(&CHECK, "lacks the record at offset 2");
    }

    #[test]
    fn a_partial_transaction_is_a_violation() {
        let mut sample = committed(UNKNOWN);
        sample.read(TABLE, 0..3, &[(2, record(1, 2))]).final_read(INPUT, 10, &[]);
        sample.fails(&CHECK, "partly visible");
    }
}
