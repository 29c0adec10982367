//! A consume-process-produce pipeline copies each committed input record exactly once.

use std::collections::{BTreeMap, BTreeSet};

use super::view::{Read, View};
use crate::check::{Check, Evidence, Violation};
use crate::history::kafka::{INPUT, KafkaTopic, OUTPUTS};

/// Compares the final reads of each pipeline's input and output.
pub const KAFKA_PIPELINE_EXACT: Check = Check {
    name: "kafka_pipeline_exact",
    guarantee: "a pipeline that commits its offsets in Kafka transactions outputs each committed \
                input record exactly once and in order, however often its worker is replaced",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let view = View::of(evidence);
    OUTPUTS.into_iter().try_for_each(|output| compare(&view, output))
}

/// Returns one final read for each partition of a topic.
fn partitions<'v, 'a>(view: &'v View<'a>, topic: KafkaTopic) -> BTreeMap<u32, &'v Read<'a>> {
    view.final_reads(topic.name).map(|read| (read.at.partition, read)).collect()
}

fn compare(view: &View<'_>, output: KafkaTopic) -> Result<(), Violation> {
    let (inputs, outputs) = (partitions(view, INPUT), partitions(view, output));
    let mut expected = BTreeSet::new();
    for (partition, read) in &inputs {
        expected.extend(read.result.records.iter().map(|(offset, _)| (*partition, *offset)));
    }
    let mut copied = BTreeSet::new();
    for read in outputs.values() {
        let mut last_offsets = BTreeMap::new();
        for (offset, record) in &read.result.records {
            let Some(source) = record.and_then(|record| record.source) else { continue };
            let (partition, input) = source;
            let problem = if !expected.contains(&source) {
                "which is not a committed record"
            } else if !copied.insert(source) {
                "which was already copied"
            } else if last_offsets.insert(partition, input).is_some_and(|last| last > input) {
                "after a later record"
            } else {
                continue;
            };
            let text = format!(
                "offset {offset} copies offset {input} of input partition {partition}, {problem}"
            );
            return Err(view.violation(&KAFKA_PIPELINE_EXACT, read, record.as_ref(), &text));
        }
    }
    // Without a final read of the output, other checks report why the run did not get that far.
    match expected.difference(&copied).next().filter(|_| !outputs.is_empty()) {
        None => Ok(()),
        Some((partition, offset)) => {
            let text = format!("the record at offset {offset} is missing from {}", output.name);
            Err(view.violation(&KAFKA_PIPELINE_EXACT, inputs[partition], None, &text))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Sample, record};
    use super::KAFKA_PIPELINE_EXACT as CHECK;
    use crate::history::kafka::{INPUT, KafkaRecord, OUTPUTS};

    /// Returns a history whose input has offsets 0 and 2, and whose output copies `sources`.
    fn copied(sources: &[u64]) -> Sample {
        let copy = |source: &u64| KafkaRecord { source: Some((0, *source)), ..record(2, 0) };
        let output: Vec<_> = (0_u64..).zip(sources.iter().map(copy)).collect();
        let mut sample = Sample::recovered();
        sample.final_read(INPUT, 10, &[(0, record(1, 0)), (2, record(1, 1))]);
        sample.final_read(OUTPUTS[1], 10, &output);
        sample
    }

    #[test]
    fn an_output_that_equals_the_input_passes() {
        copied(&[0, 2]).passes(&CHECK);
    }

    #[test]
    fn a_duplicated_or_missing_record_is_a_violation() {
        copied(&[0, 2, 2]).fails(&CHECK, "already copied");
        copied(&[0]).fails(&CHECK, "offset 2 is missing from kafka-new-id");
    }

    #[test]
    fn an_uncommitted_or_reordered_record_is_a_violation() {
        copied(&[0, 1, 2]).fails(&CHECK, "not a committed record");
        copied(&[2, 0]).fails(&CHECK, "after a later record");
    }
}
