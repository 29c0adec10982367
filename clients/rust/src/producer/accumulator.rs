//! Collects the records of one partition into batches until they are due to be sent.
//!
//! The accumulator reads no clock: callers pass in the time. Records are encoded as they arrive;
//! sequence numbers and compression are applied when a batch is taken for sending.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use kontiki_records::{BatchBuilder, Header, Limits};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::adaptive_linger::AdaptiveLinger;
use super::delivery::{BatchPromise, BatchState, Delivery};
use crate::Error;

/// Maximum number of batch builders kept to reuse their memory.
const SPARE_MAX: usize = 2;

/// A batch that has not been sent yet: either sealed or still accepting records.
#[derive(Debug)]
pub(crate) struct PendingBatch {
    pub(crate) builder: BatchBuilder,
    pub(crate) promise: BatchPromise,
    pub(crate) opened_at: Instant,
}

/// The result of adding a record to a batch.
#[derive(Debug)]
pub(crate) struct PushOutcome {
    pub(crate) delivery: Delivery,
    /// Whether to wake the partition's writer, because a batch was started or became due.
    pub(crate) wake: bool,
}

/// The borrowed fields of a record to encode.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecordFields<'a> {
    pub(crate) timestamp_ms: i64,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) headers: &'a [Header],
}

impl RecordFields<'_> {
    /// Returns an upper bound on the record's encoded size.
    pub(crate) fn bytes_max(&self) -> usize {
        BatchBuilder::record_bytes_max(self.key, self.value, self.headers)
    }
}

/// The unsent batches of one partition.
#[derive(Debug)]
pub(crate) struct Accumulator {
    partition: u32,
    limits: Limits,
    batch_bytes: usize,
    linger: Duration,
    buffer: Arc<Semaphore>,
    full: VecDeque<PendingBatch>,
    open: Option<PendingBatch>,
    adaptive: AdaptiveLinger,
    spare: Vec<BatchBuilder>,
    /// All incomplete batches, oldest first. Completed batches are pruned lazily.
    incomplete: VecDeque<Arc<BatchState>>,
    closed: Option<Error>,
}

impl Accumulator {
    pub(crate) fn new(
        partition: u32,
        limits: Limits,
        batch_bytes: usize,
        linger: Duration,
        buffer: Arc<Semaphore>,
    ) -> Self {
        Self {
            partition,
            limits,
            batch_bytes,
            linger,
            buffer,
            full: VecDeque::new(),
            open: None,
            adaptive: AdaptiveLinger::new(),
            spare: Vec::new(),
            incomplete: VecDeque::new(),
            closed: None,
        }
    }

    /// Adds a record to a batch. The caller must have reserved `fields.bytes_max()` bytes of the
    /// producer's buffer; the batch takes over that reservation.
    ///
    /// # Errors
    /// Returns INVALID if the record cannot be encoded, or the error that closed the accumulator.
    pub(crate) fn push(
        &mut self,
        now: Instant,
        fields: RecordFields<'_>,
    ) -> Result<PushOutcome, Error> {
        if let Some(error) = &self.closed {
            return Err(error.clone());
        }
        let bytes = fields.bytes_max();
        let is_full = |open: &PendingBatch| {
            let builder = &open.builder;
            builder.bytes() + bytes > self.batch_bytes || builder.len() >= self.limits.records_max
        };
        let rolled = self.open.as_ref().is_some_and(is_full);
        if rolled {
            self.seal();
        }
        let is_new = self.open.is_none();
        let mut open = self.open.take().unwrap_or_else(|| self.open_batch(now));
        let RecordFields { timestamp_ms, key, value, headers } = fields;
        let index = match open.builder.push(timestamp_ms, key, value, headers) {
            Ok(index) => index,
            Err(error) => {
                if open.builder.is_empty() {
                    self.recycle(open.builder);
                } else {
                    self.open = Some(open);
                }
                return Err(error.into());
            }
        };
        open.promise.add_reserved(bytes);
        let delivery = Delivery::new(open.promise.state().clone(), index);
        if is_new {
            self.track(open.promise.state().clone());
        }
        let filled = open.builder.bytes() >= self.batch_bytes;
        let completed = self.adaptive.completes(count(&open));
        self.open = Some(open);
        if filled {
            self.seal();
        }
        Ok(PushOutcome { delivery, wake: is_new || filled || rolled || completed })
    }

    /// Records that a batch has completed, to adapt how long later batches wait for more records.
    /// Call this before the application gets the results.
    pub(crate) fn on_completed(&mut self, now: Instant, records: usize) {
        let buffered = self.open.as_ref().map_or(0, count);
        self.adaptive.on_response(now, records, buffered);
    }

    /// Closes the batch that is being filled, so that it is sent without further waiting. Returns
    /// false if there is none.
    pub(crate) fn seal(&mut self) -> bool {
        let Some(open) = self.open.take() else { return false };
        self.full.push_back(open);
        true
    }

    /// Removes and returns the next batch that is ready to send. `idle` means that the partition
    /// has no batch in flight; a partly filled batch is then ready unless more records are expected
    /// at once.
    pub(crate) fn take(&mut self, now: Instant, idle: bool) -> Option<PendingBatch> {
        if let Some(full) = self.full.pop_front() {
            self.adaptive.clear();
            return Some(full);
        }
        if self.open.as_ref().is_none_or(|open| self.due(open, idle) > now) {
            return None;
        }
        let open = self.open.take()?;
        self.adaptive.on_sent(count(&open));
        Some(open)
    }

    /// Removes and returns the oldest batch if it was opened at or before `cutoff`.
    pub(crate) fn take_older(&mut self, cutoff: Instant) -> Option<PendingBatch> {
        let oldest = self.full.front().or(self.open.as_ref())?;
        if oldest.opened_at > cutoff {
            return None;
        }
        self.full.pop_front().or_else(|| self.open.take())
    }

    /// Returns the time at which the next batch should be sent, or `None` if there are no records.
    pub(crate) fn due_at(&self, idle: bool) -> Option<Instant> {
        if let Some(full) = self.full.front() {
            return Some(full.opened_at);
        }
        self.open.as_ref().map(|open| self.due(open, idle))
    }

    fn due(&self, open: &PendingBatch, idle: bool) -> Instant {
        let lingered = open.opened_at + self.linger;
        if !idle {
            return lingered;
        }
        let expected_by = self.adaptive.wait_until(count(open));
        expected_by.map_or(open.opened_at, |until| until.min(lingered))
    }

    /// Returns the time at which the oldest unsent batch was opened.
    pub(crate) fn oldest(&self) -> Option<Instant> {
        self.full.front().or(self.open.as_ref()).map(|batch| batch.opened_at)
    }

    /// Keeps a builder so that a later batch can reuse its memory.
    pub(crate) fn recycle(&mut self, mut builder: BatchBuilder) {
        builder.clear();
        if self.spare.len() < SPARE_MAX {
            self.spare.push(builder);
        }
    }

    /// Returns all batches that have no outcome yet.
    pub(crate) fn incomplete(&self) -> Vec<Arc<BatchState>> {
        self.incomplete.iter().filter(|state| !state.is_complete()).cloned().collect()
    }

    /// Rejects all further records with `error`.
    pub(crate) fn close(&mut self, error: Error) {
        self.closed.get_or_insert(error);
    }

    /// Whether there are no unsent records.
    pub(crate) fn is_empty(&self) -> bool {
        self.full.is_empty() && self.open.is_none()
    }

    fn open_batch(&mut self, now: Instant) -> PendingBatch {
        let builder = self.spare.pop().unwrap_or_else(|| BatchBuilder::new(self.limits));
        let promise = BatchPromise::new(self.partition, self.buffer.clone());
        PendingBatch { builder, promise, opened_at: now }
    }

    fn track(&mut self, state: Arc<BatchState>) {
        while self.incomplete.front().is_some_and(|state| state.is_complete()) {
            self.incomplete.pop_front();
        }
        self.incomplete.push_back(state);
    }
}

fn count(batch: &PendingBatch) -> usize {
    batch.builder.len() as usize
}

#[cfg(test)]
mod tests;
