//! Tracks sent and acknowledged records, and checks them against the records read back.
//!
//! The invariants assume idempotent producers that retry forever: each producer's records are in
//! the log in send order, exactly once and without gaps, and every acknowledged record is at its
//! acknowledged offset.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard};

use crate::payload::RecordId;

/// Record counts for a test's summary line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RecordCounts {
    /// Records passed to a producer.
    pub sent: u64,
    /// Records acknowledged to a producer.
    pub acknowledged: u64,
    /// Records found in the log.
    pub read: u64,
}

impl fmt::Display for RecordCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} records sent, {} acknowledged, {} read",
            self.sent, self.acknowledged, self.read
        )
    }
}

/// A record that was read from the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadRecord {
    /// The record's offset.
    pub offset: u64,
    /// The record's writer and sequence number.
    pub id: RecordId,
}

#[derive(Debug, Default)]
struct WriterHistory {
    sent: u64,
    /// The offset of each acknowledged record, by the record's sequence number.
    acknowledged: BTreeMap<u64, u64>,
}

/// The sent and acknowledged records of one topic. Shared between the tasks of a test.
#[derive(Debug, Default)]
pub struct Ledger {
    /// The sent and acknowledged records, by partition and writer.
    written: Mutex<BTreeMap<(u32, u32), WriterHistory>>,
}

impl Ledger {
    /// Creates a tracker with no sent records.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records that a writer is about to send its next `count` records to a partition. Returns the
    /// number of the first one.
    pub fn record_sent(&self, partition: u32, writer: u32, count: u64) -> u64 {
        let mut written = self.lock();
        let written = written.entry((partition, writer)).or_default();
        written.sent += count;
        written.sent - count
    }

    /// Records that a writer's records `first..first + count` were acknowledged, starting at offset
    /// `base`.
    ///
    /// # Panics
    /// Panics if one of them was never sent, or was already acknowledged at a different offset.
    pub fn record_acknowledged(
        &self,
        partition: u32,
        writer: u32,
        first: u64,
        count: u64,
        base: u64,
    ) {
        let mut written = self.lock();
        let written = written.entry((partition, writer)).or_default();
        for step in 0..count {
            assert!(first + step < written.sent, "acknowledged but never sent");
            let before = written.acknowledged.insert(first + step, base + step);
            assert!(
                before.is_none_or(|offset| offset == base + step),
                "record {} of writer {writer} acknowledged at {before:?} and at {}",
                first + step,
                base + step,
            );
        }
    }

    /// Returns the number of acknowledged records in a partition.
    pub fn acknowledged_count(&self, partition: u32) -> u64 {
        let written = self.lock();
        let of_partition = written.iter().filter(|((p, _), _)| *p == partition);
        of_partition.map(|(_, written)| written.acknowledged.len() as u64).sum()
    }

    /// Checks the complete contents of a partition against the records written to it.
    ///
    /// # Panics
    /// Panics with a list of the violations, if there are any.
    pub fn check(&self, partition: u32, read: &[ReadRecord]) -> RecordCounts {
        self.check_against(&self.acknowledgements(), partition, read)
    }

    /// Returns a snapshot of the acknowledgements so far, for
    /// [`check_against`](Self::check_against).
    pub fn acknowledgements(&self) -> Acknowledgements {
        let written = self.lock();
        let copy =
            |(key, written): (&(u32, u32), &WriterHistory)| (*key, written.acknowledged.clone());
        Acknowledgements(written.iter().map(copy).collect())
    }

    /// Like [`check`](Self::check), but for use while writers are running: only the records in
    /// `known`, a snapshot taken before the read started, must be present.
    ///
    /// # Panics
    /// Panics with a list of the violations, if there are any.
    pub fn check_against(
        &self,
        known: &Acknowledgements,
        partition: u32,
        read: &[ReadRecord],
    ) -> RecordCounts {
        let violations = self.violations(known, partition, read);
        let shown = violations.iter().take(20).cloned().collect::<Vec<_>>().join("\n");
        assert!(
            violations.is_empty(),
            "partition {partition}: {} violations:\n{shown}",
            violations.len()
        );
        let mut counts = RecordCounts { read: read.len() as u64, ..RecordCounts::default() };
        for ((p, _), written) in self.lock().iter() {
            if *p == partition {
                counts.sent += written.sent;
                counts.acknowledged += written.acknowledged.len() as u64;
            }
        }
        counts
    }

    /// Returns a description of each invariant that the records in `read` violate.
    pub fn violations(
        &self,
        known: &Acknowledgements,
        partition: u32,
        read: &[ReadRecord],
    ) -> Vec<String> {
        let mut violations = Vec::new();
        for (position, record) in read.iter().enumerate() {
            if record.offset != position as u64 {
                violations.push(format!("offset {} found at position {position}", record.offset));
            }
        }
        let mut offsets: BTreeMap<RecordId, u64> = BTreeMap::new();
        let mut next: BTreeMap<u32, u64> = BTreeMap::new();
        for record in read {
            let marker = record.id.marker();
            if let Some(first) = offsets.insert(record.id, record.offset) {
                violations.push(format!("{marker} stored twice: at {first} and {}", record.offset));
                continue;
            }
            let next = next.entry(record.id.writer).or_default();
            if record.id.number < *next {
                violations.push(format!("{marker} at {} comes after {next}", record.offset));
            } else if record.id.number > *next {
                violations.push(format!(
                    "record number {next} is missing before {marker} at {}",
                    record.offset
                ));
            }
            *next = record.id.number + 1;
        }
        let written = self.lock();
        for id in offsets.keys() {
            let sent = written.get(&(partition, id.writer)).map_or(0, |written| written.sent);
            if id.number >= sent {
                violations.push(format!("{} was never sent to this partition", id.marker()));
            }
        }
        known.compare(partition, &offsets, &mut violations);
        violations
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(u32, u32), WriterHistory>> {
        self.written.lock().expect("the mutex is not poisoned")
    }
}

/// A snapshot of acknowledged offsets, keyed by partition and writer, then by record number.
#[derive(Debug, Clone)]
pub struct Acknowledgements(BTreeMap<(u32, u32), BTreeMap<u64, u64>>);

impl Acknowledgements {
    fn compare(
        &self,
        partition: u32,
        read: &BTreeMap<RecordId, u64>,
        violations: &mut Vec<String>,
    ) {
        for ((_, writer), acknowledged) in self.0.iter().filter(|((p, _), _)| *p == partition) {
            for (number, offset) in acknowledged {
                let id = RecordId { writer: *writer, number: *number };
                let marker = id.marker();
                match read.get(&id) {
                    Some(found) if found == offset => {}
                    Some(found) => {
                        violations
                            .push(format!("{marker} acknowledged at {offset}, read at {found}"));
                    }
                    None => violations.push(format!("{marker} acknowledged at {offset}, lost")),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
