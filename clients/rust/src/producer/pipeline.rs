//! The in-flight batches of one partition: their sequence numbers and the order of retries.
//!
//! This module uses no clock, task or connection. The rules for an idempotent producer:
//!
//! - A node detects duplicates only among a producer's last five batches. So a new batch is
//!   admitted only within a fixed window that starts at the oldest unfinished batch.
//! - After a failure, nothing is sent until every in-flight attempt has a result. The remaining
//!   batches are then resent in order with their original sequence numbers. Batches that were
//!   stored are detected as duplicates, and batches that were out of sequence now succeed.
//! - A batch that fails permanently leaves a gap in the sequence numbers. The producer then starts
//!   a new epoch and renumbers the later batches from 0. A batch that may already be stored is not
//!   resent, which could duplicate it: it fails with an unknown outcome.

use std::collections::VecDeque;

use tokio::time::Instant;

/// Sequence numbers range from 0 to 2^31 - 1 and then wrap to 0.
const SEQUENCE_MASK: u32 = i32::MAX as u32;

/// The producer id, epoch and base sequence number that identify a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchId {
    pub(crate) producer_id: u64,
    pub(crate) epoch: u32,
    pub(crate) sequence: u32,
}

impl BatchId {
    fn after(self, records: u32) -> Self {
        Self { sequence: self.sequence.wrapping_add(records) & SEQUENCE_MASK, ..self }
    }
}

/// The result of one attempt to store a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AttemptResult {
    /// The batch was stored, by this attempt or an earlier one.
    Stored,
    /// This attempt stored nothing; a retry may succeed.
    NotStored,
    /// The batch may have been stored.
    Unknown,
    /// The batch's sequence number is not the next one that the partition expects.
    Gap,
    /// The batch was rejected permanently.
    Rejected,
    /// A newer instance of this producer has taken over.
    Fenced,
}

/// The final outcome of producing a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BatchOutcome {
    /// The batch was stored exactly once.
    Stored,
    /// The batch was certainly not stored.
    Failed,
    /// The batch may or may not have been stored.
    Unknown,
}

/// A batch and its final outcome.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FinishedBatch<T> {
    pub(crate) payload: T,
    pub(crate) outcome: BatchOutcome,
}

/// The next action for the task that sends a partition's batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PipelineStep {
    /// Send batches.
    Send,
    /// Wait for the responses to all in-flight batches.
    Drain,
    /// Find the partition's leader again, then call [`Pipeline::resume`].
    Resume,
    /// Get a new producer epoch, then call [`Pipeline::restart`].
    NewEpoch,
    /// Stop permanently: the producer is fenced.
    Stop,
}

#[derive(Debug)]
enum BatchPhase<T> {
    Pending(T),
    InFlight(T),
    Finished,
}

#[derive(Debug)]
struct Entry<T> {
    key: u64,
    records: u32,
    deadline: Instant,
    /// Whether an attempt had an unknown outcome.
    maybe_stored: bool,
    phase: BatchPhase<T>,
}

/// The window of pending and in-flight batches of one partition. `T` is the caller's data for a
/// batch.
#[derive(Debug)]
pub(crate) struct Pipeline<T> {
    window: usize,
    /// The id of the next new batch; `None` without idempotence.
    next: Option<BatchId>,
    entries: VecDeque<Entry<T>>,
    next_key: u64,
    stalled: bool,
    has_gap: bool,
    fenced: bool,
}

impl<T> Pipeline<T> {
    /// Creates a pipeline for at most `window` batches. It is idempotent if `producer` (id and
    /// epoch) is given.
    pub(crate) fn new(window: usize, producer: Option<(u64, u32)>) -> Self {
        assert!(window > 0, "the window must not be 0");
        let next = producer.map(|(producer_id, epoch)| BatchId { producer_id, epoch, sequence: 0 });
        Self {
            window,
            next,
            entries: VecDeque::with_capacity(window),
            next_key: 0,
            stalled: false,
            has_gap: false,
            fenced: false,
        }
    }

    /// Returns the next action for the task that sends this partition's batches.
    pub(crate) fn step(&self) -> PipelineStep {
        if self.fenced {
            PipelineStep::Stop
        } else if !self.stalled {
            PipelineStep::Send
        } else if self.in_flight() > 0 {
            PipelineStep::Drain
        } else if self.has_gap {
            PipelineStep::NewEpoch
        } else {
            PipelineStep::Resume
        }
    }

    /// Whether a new batch may be admitted.
    pub(crate) fn has_capacity(&self) -> bool {
        self.step() == PipelineStep::Send && self.entries.len() < self.window
    }

    /// Returns the id that the next new batch must carry, or `None` without idempotence.
    pub(crate) fn next_batch_id(&self) -> Option<BatchId> {
        self.next
    }

    /// Adds a batch that was encoded with [`Pipeline::next_batch_id`]. It expires at `deadline`.
    pub(crate) fn admit(&mut self, records: u32, deadline: Instant, payload: T) {
        assert!(self.has_capacity(), "the caller must check the capacity first");
        assert!(records > 0, "a batch must not be empty");
        self.next = self.next.map(|batch_id| batch_id.after(records));
        let phase = BatchPhase::Pending(payload);
        let key = self.next_key;
        self.next_key += 1;
        self.entries.push_back(Entry { key, records, deadline, maybe_stored: false, phase });
    }

    /// Returns the oldest pending batch and marks it as in flight. The caller must report the
    /// result of the attempt.
    pub(crate) fn send_next(&mut self) -> Option<(u64, &T)> {
        if self.step() != PipelineStep::Send {
            return None;
        }
        let entry =
            self.entries.iter_mut().find(|entry| matches!(entry.phase, BatchPhase::Pending(_)))?;
        entry.phase = match std::mem::replace(&mut entry.phase, BatchPhase::Finished) {
            BatchPhase::Pending(payload) => BatchPhase::InFlight(payload),
            BatchPhase::InFlight(_) | BatchPhase::Finished => unreachable!("the entry is pending"),
        };
        match &entry.phase {
            BatchPhase::InFlight(payload) => Some((entry.key, payload)),
            BatchPhase::Pending(_) | BatchPhase::Finished => None,
        }
    }

    /// Returns the caller's data for an in-flight batch.
    pub(crate) fn in_flight_mut(&mut self, key: u64) -> Option<&mut T> {
        let entry = self.entries.iter_mut().find(|entry| entry.key == key)?;
        match &mut entry.phase {
            BatchPhase::InFlight(payload) => Some(payload),
            BatchPhase::Pending(_) | BatchPhase::Finished => None,
        }
    }

    /// Handles the result of an attempt. Returns the batch if it is now finished.
    pub(crate) fn on_result(
        &mut self,
        key: u64,
        result: AttemptResult,
    ) -> Option<FinishedBatch<T>> {
        let index = self.entries.iter().position(|entry| entry.key == key)?;
        let idempotent = self.next.is_some();
        let entry = &mut self.entries[index];
        let BatchPhase::InFlight(payload) =
            std::mem::replace(&mut entry.phase, BatchPhase::Finished)
        else {
            unreachable!("result for batch {key}, which is not in flight");
        };
        entry.maybe_stored |= result == AttemptResult::Unknown;
        let failed = if entry.maybe_stored { BatchOutcome::Unknown } else { BatchOutcome::Failed };
        let outcome = match result {
            AttemptResult::Stored => Some(BatchOutcome::Stored),
            AttemptResult::NotStored => None,
            AttemptResult::Unknown => (!idempotent).then_some(failed),
            // The batch was out of sequence, possibly because an earlier batch is unfinished. Retry
            // it after that one.
            AttemptResult::Gap if index > 0 => None,
            // Out of sequence although all earlier batches are finished: the partition has
            // forgotten this producer. The batch was not stored, so resend it under a new producer
            // epoch.
            AttemptResult::Gap if idempotent && !entry.maybe_stored => {
                self.has_gap = true;
                None
            }
            AttemptResult::Gap | AttemptResult::Rejected | AttemptResult::Fenced => Some(failed),
        };
        self.stalled |= match result {
            AttemptResult::Stored => false,
            AttemptResult::Rejected => idempotent,
            AttemptResult::NotStored
            | AttemptResult::Unknown
            | AttemptResult::Gap
            | AttemptResult::Fenced => true,
        };
        self.fenced |= result == AttemptResult::Fenced;
        let Some(outcome) = outcome else {
            entry.phase = BatchPhase::Pending(payload);
            return None;
        };
        self.has_gap |= idempotent && outcome != BatchOutcome::Stored;
        self.pop_finished();
        Some(FinishedBatch { payload, outcome })
    }

    /// Removes and returns the pending batches whose deadline has passed.
    pub(crate) fn expire(&mut self, now: Instant) -> Vec<FinishedBatch<T>> {
        let overdue = |entry: &Entry<T>| entry.deadline <= now;
        self.fail_pending(overdue)
    }

    /// Returns the earliest deadline of the pending batches.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let is_pending = |entry: &&Entry<T>| matches!(entry.phase, BatchPhase::Pending(_));
        self.entries.iter().filter(is_pending).map(|entry| entry.deadline).min()
    }

    /// Continues after [`PipelineStep::Resume`]: the remaining batches are resent in order.
    pub(crate) fn resume(&mut self) {
        assert_eq!(self.step(), PipelineStep::Resume, "no batch may be in flight");
        self.stalled = false;
    }

    /// Renumbers the remaining batches from 0 under a new producer epoch, so that they are resent.
    /// Batches that may already be stored are not resent, but returned.
    pub(crate) fn restart(
        &mut self,
        (producer_id, epoch): (u64, u32),
        mut renumber: impl FnMut(&mut T, BatchId),
    ) -> Vec<FinishedBatch<T>> {
        assert_eq!(self.step(), PipelineStep::NewEpoch, "no batch may be in flight");
        let finished = self.fail_pending(|entry| entry.maybe_stored);
        let mut batch_id = BatchId { producer_id, epoch, sequence: 0 };
        for entry in &mut self.entries {
            if let BatchPhase::Pending(payload) = &mut entry.phase {
                renumber(payload, batch_id);
                batch_id = batch_id.after(entry.records);
            }
        }
        self.next = Some(batch_id);
        self.has_gap = false;
        self.stalled = false;
        finished
    }

    /// Removes and returns all pending batches after the producer was fenced.
    pub(crate) fn stop(&mut self) -> Vec<FinishedBatch<T>> {
        self.fail_pending(|_| true)
    }

    /// Returns the number of in-flight batches.
    pub(crate) fn in_flight(&self) -> usize {
        let in_flight = |entry: &&Entry<T>| matches!(entry.phase, BatchPhase::InFlight(_));
        self.entries.iter().filter(in_flight).count()
    }

    /// Returns the keys of the in-flight batches, in order.
    pub(crate) fn keys_in_flight(&self) -> Vec<u64> {
        let in_flight = |entry: &&Entry<T>| matches!(entry.phase, BatchPhase::InFlight(_));
        self.entries.iter().filter(in_flight).map(|entry| entry.key).collect()
    }

    /// Whether no batch is pending or in flight.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn fail_pending(&mut self, predicate: impl Fn(&Entry<T>) -> bool) -> Vec<FinishedBatch<T>> {
        let mut finished = Vec::new();
        for entry in &mut self.entries {
            if !matches!(entry.phase, BatchPhase::Pending(_)) || !predicate(entry) {
                continue;
            }
            if let BatchPhase::Pending(payload) =
                std::mem::replace(&mut entry.phase, BatchPhase::Finished)
            {
                let outcome =
                    if entry.maybe_stored { BatchOutcome::Unknown } else { BatchOutcome::Failed };
                finished.push(FinishedBatch { payload, outcome });
            }
        }
        if !finished.is_empty() && self.next.is_some() {
            self.has_gap = true;
            self.stalled = true;
        }
        self.pop_finished();
        finished
    }

    fn pop_finished(&mut self) {
        while self.entries.front().is_some_and(|entry| matches!(entry.phase, BatchPhase::Finished))
        {
            self.entries.pop_front();
        }
    }
}

#[cfg(test)]
mod tests;
