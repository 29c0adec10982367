//! Remembers the failed batches of idempotent producers, to recognize the start of a retry.
//!
//! A client sends a partition's batches in ascending sequence order. After a failure it starts
//! again with its oldest unacknowledged batch. So a batch that does not come after the last failed
//! one has no unacknowledged predecessor, whereas one that comes after it may have.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use kontiki_records::Producer;
use parking_lot::Mutex;

/// The table is cleared at this size, which costs the producers in it one more retry.
const ENTRIES_MAX: usize = 65_536;
/// Maximum number of entries of other connections that one lookup examines.
const SEARCH_MAX: usize = 64;

/// Identifies the batches that a producer sends to one partition on one connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BatchSource {
    producer: (i64, i16),
    partition: i32,
    connection: u64,
    /// The hash of the topic's name; 0 if the request has a topic id that is unknown.
    topic: u64,
}

impl BatchSource {
    /// `topic` is empty if its name is unknown.
    pub(crate) fn new(connection: u64, topic: &str, partition: i32, producer: Producer) -> Self {
        let mut hasher = DefaultHasher::new();
        topic.hash(&mut hasher);
        let topic = if topic.is_empty() { 0 } else { hasher.finish() };
        Self { producer: (producer.id, producer.epoch), partition, connection, topic }
    }
}

/// The position of a batch relative to the failed batches of its producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BatchPosition {
    /// No failure is known.
    NoFailure,
    /// The batch starts a retry, so it is the producer's oldest unacknowledged one.
    StartsRetry,
    /// The batch may come after a failed one that the producer will send again.
    AfterFailure,
}

/// The base sequence of the last failed batch of each source on one listener. A successful batch
/// does not access it.
#[derive(Debug, Default)]
pub(crate) struct FailedBatches(Mutex<BTreeMap<BatchSource, i32>>);

impl FailedBatches {
    /// Records a failure. A connection must record its failures in request order.
    pub(crate) fn record(&self, source: BatchSource, sequence: i32) {
        let mut failed = self.0.lock();
        if failed.len() >= ENTRIES_MAX {
            failed.clear();
        }
        if source.topic == 0 {
            // The batch may belong to any topic, so their entries are out of date.
            let all = source..=BatchSource { topic: u64::MAX, ..source };
            while let Some(stale) = failed.range(all.clone()).next().map(|(key, _)| *key) {
                failed.remove(&stale);
            }
        }
        failed.insert(source, sequence);
    }

    /// Returns a batch's position. `has_failed` is whether any batch has failed on its connection,
    /// whose entry may then have been removed.
    pub(crate) fn position(
        &self,
        source: BatchSource,
        sequence: i32,
        has_failed: bool,
    ) -> BatchPosition {
        let failed = self.0.lock();
        let starts_retry = match failed.get(&source) {
            Some(last) => !is_after(sequence, *last),
            None if has_failed => false,
            // The client may have reconnected after a failure.
            None => {
                let first = BatchSource { connection: 0, topic: 0, ..source };
                let last = BatchSource { connection: u64::MAX, topic: u64::MAX, ..source };
                let mut others = failed.range(first..=last).rev().take(SEARCH_MAX).peekable();
                if others.peek().is_none() {
                    return BatchPosition::NoFailure;
                }
                let newest = others.find(|(other, _)| other.topic == source.topic);
                newest.is_some_and(|(_, last)| !is_after(sequence, *last))
            }
        };
        if starts_retry { BatchPosition::StartsRetry } else { BatchPosition::AfterFailure }
    }
}

/// Compares sequence numbers, which wrap from `i32::MAX` to 0.
fn is_after(sequence: i32, other: i32) -> bool {
    (1..1 << 30).contains(&(sequence.wrapping_sub(other) & i32::MAX))
}

#[cfg(test)]
mod tests {
    use super::BatchPosition::{AfterFailure, NoFailure, StartsRetry};
    use super::*;

    fn source(connection: u64, topic: &str) -> BatchSource {
        BatchSource::new(connection, topic, 0, Producer { id: 7, epoch: 0, base_sequence: 0 })
    }

    #[test]
    fn only_a_batch_that_does_not_follow_the_last_failure_starts_a_retry() {
        let failed = FailedBatches::default();
        assert_eq!(failed.position(source(1, "a"), 5, false), NoFailure);
        failed.record(source(1, "a"), 5);
        for (connection, has_failed) in [(1, true), (2, false)] {
            let position = |at| failed.position(source(connection, "a"), at, has_failed);
            assert_eq!([4, 5, 6].map(position), [StartsRetry, StartsRetry, AfterFailure]);
        }
    }

    #[test]
    fn a_delayed_batch_is_compared_with_its_own_connection() {
        let failed = FailedBatches::default();
        failed.record(source(1, "a"), 5);
        failed.record(source(2, "a"), 6);
        assert_eq!(failed.position(source(1, "a"), 6, true), AfterFailure);
    }

    #[test]
    fn a_failure_with_an_unknown_topic_id_precedes_batches_of_any_topic() {
        let failed = FailedBatches::default();
        failed.record(source(1, "a"), 6);
        failed.record(source(1, ""), 5);
        assert_eq!(failed.position(source(1, "a"), 6, true), AfterFailure);
    }

    #[test]
    fn a_full_table_is_cleared_without_admitting_a_later_batch() {
        let failed = FailedBatches::default();
        for connection in 0..=ENTRIES_MAX as u64 {
            failed.record(source(connection, "a"), 5);
        }
        assert_eq!(failed.0.lock().len(), 1);
        assert_eq!(failed.position(source(1, "a"), 5, true), AfterFailure);
    }

    #[test]
    fn sequences_wrap() {
        assert!(is_after(0, i32::MAX));
        assert!(!is_after(i32::MAX, 0));
    }
}
