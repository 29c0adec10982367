//! Views of a simulation run's recorded history that several checks share.

use std::collections::BTreeMap;

use super::{Evidence, FinalLog, Violation};
use crate::history::{
    Call, FetchedRecord, Ms, Op, OpId, OpResponse, PartitionName, Producer, RecordName,
};

/// A record that a client sent.
#[derive(Debug, Clone, Copy)]
pub(super) struct SentRecord<'e> {
    pub(super) op: &'e Op,
    pub(super) at: &'e PartitionName,
    pub(super) producer: Producer,
    pub(super) record: RecordName,
    pub(super) checksum: u32,
}

/// Iterates over all records that clients sent.
pub(super) fn sent(evidence: &Evidence) -> impl Iterator<Item = SentRecord<'_>> {
    evidence.history.ops.iter().filter_map(|op| {
        let Call::Produce { at, producer, record, checksum } = &op.call else { return None };
        Some(SentRecord { op, at, producer: *producer, record: *record, checksum: *checksum })
    })
}

impl SentRecord<'_> {
    /// Returns when the broker acknowledged the record and at which offset, if both are known.
    pub(super) fn acknowledged(&self) -> Option<(Ms, u64)> {
        let (when, OpResponse::Produced { offset: Some(offset) }) = self.op.response()? else {
            return None;
        };
        Some((when, *offset))
    }
}

/// A fetch response.
#[derive(Debug, Clone, Copy)]
pub(super) struct FetchView<'e> {
    pub(super) op: &'e Op,
    pub(super) at: &'e PartitionName,
    pub(super) from: u64,
    pub(super) returned: Ms,
    pub(super) records: &'e [FetchedRecord],
    pub(super) high_watermark: u64,
    pub(super) log_start: u64,
    pub(super) next: u64,
}

/// Iterates over all fetch responses.
pub(super) fn reads(evidence: &Evidence) -> impl Iterator<Item = FetchView<'_>> {
    evidence.history.ops.iter().filter_map(|op| match (&op.call, op.response()) {
        (
            Call::Fetch { at, from },
            Some((returned, OpResponse::Fetched { records, high_watermark, log_start, next })),
        ) => Some(FetchView {
            op,
            at,
            from: *from,
            returned,
            records,
            high_watermark: *high_watermark,
            log_start: *log_start,
            next: *next,
        }),
        _ => None,
    })
}

/// Iterates over the contents of each partition, as read at the end of the run.
pub(super) fn logs(evidence: &Evidence) -> impl Iterator<Item = (PartitionName, &FinalLog)> {
    evidence.logs.iter().flat_map(|(topic, partitions)| {
        partitions.iter().map(|(partition, log)| {
            (PartitionName { topic: topic.clone(), partition: *partition }, log)
        })
    })
}

/// A partition's log start offset or high watermark, as a client saw it at time `returned`.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReportedBounds<'e> {
    pub(super) op: &'e Op,
    pub(super) at: &'e PartitionName,
    pub(super) returned: Ms,
    pub(super) log_start: Option<u64>,
    pub(super) high_watermark: Option<u64>,
}

/// Iterates over all reported log starts and high watermarks.
pub(super) fn bounds(evidence: &Evidence) -> impl Iterator<Item = ReportedBounds<'_>> {
    evidence.history.ops.iter().filter_map(|op| {
        let (returned, response) = op.response()?;
        let bound = |at, log_start, high_watermark| {
            Some(ReportedBounds { op, at, returned, log_start, high_watermark })
        };
        match (&op.call, response) {
            (Call::Fetch { at, .. }, OpResponse::Fetched { high_watermark, log_start, .. }) => {
                bound(at, Some(*log_start), Some(*high_watermark))
            }
            (Call::Latest { at }, OpResponse::Offset(offset)) => bound(at, None, Some(*offset)),
            (Call::Earliest { at }, OpResponse::Offset(offset)) => bound(at, Some(*offset), None),
            (Call::DeleteRecords { at, .. }, OpResponse::LogStart(start)) => {
                bound(at, Some(*start), None)
            }
            _ => None,
        }
    })
}

/// The running maximum of a value over time.
#[derive(Debug, Default)]
pub(super) struct RunningMax<'e> {
    /// Each time the maximum rose: when, the new value, and the operation that returned it.
    steps: Vec<(Ms, u64, &'e Op)>,
}

impl<'e> RunningMax<'e> {
    /// Builds the running maximum from (time, value, operation) tuples, in any order.
    pub(super) fn new(mut known: Vec<(Ms, u64, &'e Op)>) -> Self {
        known.sort_by_key(|(at, value, _)| (*at, *value));
        let mut steps: Vec<(Ms, u64, &Op)> = Vec::new();
        for step in known {
            if steps.last().is_none_or(|(_, value, _)| step.1 > *value) {
                steps.push(step);
            }
        }
        Self { steps }
    }

    /// Returns the largest value that a client saw before time `at`, and the operation that
    /// returned it.
    pub(super) fn before(&self, at: Ms) -> Option<(u64, &'e Op)> {
        let later = self.steps.partition_point(|(known, _, _)| *known < at);
        let (_, value, op) = self.steps.get(later.checked_sub(1)?)?;
        Some((*value, op))
    }
}

/// A running maximum for each partition.
pub(super) type RunningMaxima<'e> = BTreeMap<&'e PartitionName, RunningMax<'e>>;

/// Builds a running maximum for each partition from reported values.
pub(super) fn running_maxima<'e>(
    known: impl Iterator<Item = (&'e PartitionName, Ms, u64, &'e Op)>,
) -> RunningMaxima<'e> {
    let mut by_part: BTreeMap<&PartitionName, Vec<(Ms, u64, &Op)>> = BTreeMap::new();
    for (part, at, value, op) in known {
        by_part.entry(part).or_default().push((at, value, op));
    }
    by_part.into_iter().map(|(part, known)| (part, RunningMax::new(known))).collect()
}

/// Formats a partition as `topic/partition`.
pub(super) fn name(part: &PartitionName) -> String {
    format!("{}/{}", part.topic, part.partition)
}

/// Formats a record name for a violation message.
pub(super) fn record(name: RecordName) -> String {
    format!("record {} of client {}", name.number, name.client)
}

/// Builds a violation of `check` that involves the given operations.
pub(super) fn violation(check: &'static str, text: String, at: Ms, ops: &[&Op]) -> Violation {
    let ops: Vec<OpId> = ops.iter().map(|op| op.id).collect();
    Violation { check: check.to_owned(), text, at: Some(at), ops, nodes: Vec::new() }
}
