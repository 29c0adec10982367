//! The output of an exactly-once pipeline equals its input.

use std::collections::BTreeSet;

use super::units::{Read, Units, calls, violation};
use super::{Check, Evidence, Violation};
use crate::history::{UnitCall, UnitRecord};
use crate::names::{UNIT_AUDIT, UNIT_COPY, UNIT_JOBS, UNIT_RESULTS, UNIT_SOURCE};

/// Compares the final contents of each pipeline's outputs with its input.
pub const PIPELINES_EXACT: Check = Check {
    name: "pipelines_exact",
    guarantee: "each output of an exactly-once pipeline holds every input once and nothing else, \
                and the records of one input partition keep their order",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let units = Units::of(evidence);
    // Jobs are consumed, so only the other writes of a unit show whether it committed.
    let committed = units.all.iter().filter(|unit| units.is_visible(unit));
    let writes = committed.flat_map(|unit| &unit.spec.writes);
    let jobs = writes.filter(|(at, _)| at.topic == UNIT_JOBS).map(|(_, job)| *job).collect();
    for output in units.finals.values() {
        let topic = output.at.topic.as_str();
        let difference = if topic == UNIT_RESULTS || topic == UNIT_AUDIT {
            find_difference(&jobs, output)
        } else if topic == UNIT_COPY.0 {
            find_copy_difference(&units, output)
        } else {
            None
        };
        let Some((record, problem)) = difference else { continue };
        let is_involved = |call: &UnitCall| match call {
            UnitCall::Process(inputs) => inputs.contains(&record),
            UnitCall::Commit(spec) | UnitCall::Prepare(spec) => {
                spec.job == Some(record) || spec.writes.iter().any(|(_, it)| *it == record)
            }
            UnitCall::Decide { .. } | UnitCall::Read { .. } | UnitCall::Drain => false,
        };
        let involved = calls(evidence).filter(|(_, call)| is_involved(call)).map(|(op, _)| op);
        let ops: Vec<_> = involved.chain([output.op]).collect();
        let text = format!("output {topic}/{}: {record} {problem}", output.at.partition);
        return Err(violation(&PIPELINES_EXACT, text, &ops));
    }
    Ok(())
}

/// A record of an input or output, and the reason why it is wrong.
type Difference = (UnitRecord, &'static str);

fn find_difference(inputs: &BTreeSet<UnitRecord>, output: &Read<'_>) -> Option<Difference> {
    let mut left = inputs.clone();
    match output.records.iter().find(|record| !left.remove(record)) {
        Some(record) if inputs.contains(record) => Some((*record, "was processed twice")),
        Some(record) => Some((*record, "is not in the input")),
        None => left.first().map(|record| (*record, "is missing")),
    }
}

fn find_copy_difference(units: &Units<'_>, output: &Read<'_>) -> Option<Difference> {
    let is_source = |read: &&Read<'_>| {
        read.at.topic == UNIT_SOURCE.0 && read.at.partition % UNIT_COPY.1 == output.at.partition
    };
    let sources: Vec<_> = units.finals.values().filter(is_source).map(|it| it.records).collect();
    let inputs = sources.iter().copied().flatten().copied().collect();
    find_difference(&inputs, output).or_else(|| {
        sources.iter().find_map(|source| {
            let copies = output.records.iter().filter(|record| source.contains(record));
            let (early, _) = copies.zip(*source).find(|(copy, input)| copy != input)?;
            Some((*early, "precedes an earlier record of its input partition"))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::unit_sample::{Sample, committed, unit, unknown};

    /// Jobs 2 and 4 are committed, and job 6 is not.
    fn queue_pipeline(results: &[u64], audit: &[u64]) -> Sample {
        Sample::default()
            .commit(unit(None, &[("a", 1), (UNIT_JOBS, 2)]), committed())
            .commit(unit(None, &[("a", 3), (UNIT_JOBS, 4)]), unknown())
            .commit(unit(None, &[("a", 5), (UNIT_JOBS, 6)]), unknown())
            .final_read("a", &[1, 3])
            .final_read(UNIT_RESULTS, results)
            .final_read(UNIT_AUDIT, audit)
    }

    fn topic_pipeline(first_copy: &[u64]) -> Sample {
        Sample::default()
            .final_read("units-source/0", &[1, 2])
            .final_read("units-source/1", &[3])
            .final_read("units-source/2", &[4, 5])
            .final_read("units-copy/0", first_copy)
            .final_read("units-copy/1", &[3])
    }

    #[test]
    fn jobs_in_any_order_and_interleaved_partitions_pass() {
        queue_pipeline(&[2, 4], &[4, 2]).assert_passes(&PIPELINES_EXACT);
        topic_pipeline(&[4, 1, 5, 2]).assert_passes(&PIPELINES_EXACT);
    }

    #[test]
    fn a_missing_output_is_found() {
        queue_pipeline(&[2, 4], &[2]).assert_fails(&PIPELINES_EXACT, "record 4 of c1 is missing");
        topic_pipeline(&[1, 2, 5]).assert_fails(&PIPELINES_EXACT, "record 4 of c1 is missing");
    }

    #[test]
    fn a_repeated_output_is_found() {
        queue_pipeline(&[2, 4, 2], &[2, 4]).assert_fails(&PIPELINES_EXACT, "processed twice");
        topic_pipeline(&[1, 2, 2, 4, 5]).assert_fails(&PIPELINES_EXACT, "processed twice");
    }

    #[test]
    fn an_output_without_an_input_is_found() {
        queue_pipeline(&[2, 4, 6], &[2, 4]).assert_fails(&PIPELINES_EXACT, "not in the input");
        topic_pipeline(&[1, 2, 3, 4, 5]).assert_fails(&PIPELINES_EXACT, "not in the input");
    }

    #[test]
    fn a_reordered_partition_is_found() {
        topic_pipeline(&[1, 5, 2, 4]).assert_fails(&PIPELINES_EXACT, "record 5 of c1 precedes");
    }
}
