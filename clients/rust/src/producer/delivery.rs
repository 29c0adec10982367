//! The outcome of a sent record. All records of a batch share one state: a delivery is a reference
//! to it plus an index, and needs no allocation, channel or task.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll, Waker};

use kontiki_proto::v1;
use tokio::sync::Semaphore;

use crate::Error;

/// Metadata of a successfully sent record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delivered {
    /// The partition that the record was written to.
    pub partition: u32,
    /// The record's offset, or `None` if the acknowledgment does not include it (see
    /// [`Acks`](crate::Acks)).
    pub offset: Option<u64>,
    /// The append time by the cluster's clock, in milliseconds since the Unix epoch.
    pub append_time_ms: i64,
    /// Whether this was a retry of a record that an earlier attempt had already stored.
    pub duplicate: bool,
    /// The durability that the acknowledgment guarantees.
    pub durability: v1::Durability,
}

/// A future that resolves to the outcome of one record. Dropping it does not cancel the send.
#[derive(Debug)]
#[must_use = "await the delivery to find out whether the record was stored"]
pub struct Delivery {
    batch: Arc<BatchState>,
    index: u32,
    /// The position of this future's waker among those that the batch wakes when it completes.
    slot: Option<usize>,
}

impl Delivery {
    pub(crate) fn new(batch: Arc<BatchState>, index: u32) -> Self {
        Self { batch, index, slot: None }
    }

    /// Returns the partition that was chosen for the record.
    #[must_use]
    pub fn partition(&self) -> u32 {
        self.batch.partition
    }

    /// Returns the outcome without waiting, or `None` if the record is still pending.
    #[must_use]
    pub fn now(&self) -> Option<Result<Delivered, Error>> {
        self.batch.outcome.get().map(|outcome| self.record_outcome(outcome))
    }

    fn record_outcome(&self, outcome: &Result<Delivered, Error>) -> Result<Delivered, Error> {
        let batch = outcome.as_ref().map_err(Clone::clone)?;
        let offset = batch.offset.map(|base| base.saturating_add(u64::from(self.index)));
        Ok(Delivered { offset, ..*batch })
    }
}

impl Future for Delivery {
    type Output = Result<Delivered, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some(outcome) = self.now() {
            return Poll::Ready(outcome);
        }
        {
            let mut wakers = self.batch.wakers();
            // Check the outcome while holding the wakers' lock. If it is set later, this future's
            // waker is already registered.
            if self.batch.outcome.get().is_none() {
                let slot = match self.slot.and_then(|slot| wakers.get_mut(slot)) {
                    Some(waker) => {
                        waker.clone_from(context.waker());
                        self.slot
                    }
                    None => {
                        wakers.push(context.waker().clone());
                        Some(wakers.len() - 1)
                    }
                };
                drop(wakers);
                self.slot = slot;
                return Poll::Pending;
            }
        }
        let outcome = self.now().expect("the outcome was set and is never cleared");
        Poll::Ready(outcome)
    }
}

/// State shared by the [`Delivery`] futures of all records in one batch.
#[derive(Debug)]
pub(crate) struct BatchState {
    partition: u32,
    /// The outcome for the batch's first record, from which those of the other records are derived.
    outcome: OnceLock<Result<Delivered, Error>>,
    wakers: Mutex<Vec<Waker>>,
}

impl BatchState {
    pub(crate) fn is_complete(&self) -> bool {
        self.outcome.get().is_some()
    }

    fn wakers(&self) -> std::sync::MutexGuard<'_, Vec<Waker>> {
        self.wakers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn complete(&self, outcome: Result<Delivered, Error>) {
        if self.outcome.set(outcome).is_ok() {
            let wakers = std::mem::take(&mut *self.wakers());
            wakers.into_iter().for_each(Waker::wake);
        }
    }
}

/// Reports a batch's outcome to its [`Delivery`] futures, and holds its space in the producer's
/// buffer. If it is dropped without an outcome, the futures fail with UNKNOWN.
#[derive(Debug)]
pub(crate) struct BatchPromise {
    state: Arc<BatchState>,
    buffer: Arc<Semaphore>,
    reserved_bytes: usize,
}

impl BatchPromise {
    pub(crate) fn new(partition: u32, buffer: Arc<Semaphore>) -> Self {
        let (outcome, wakers) = (OnceLock::new(), Mutex::default());
        let state = Arc::new(BatchState { partition, outcome, wakers });
        Self { state, buffer, reserved_bytes: 0 }
    }

    pub(crate) fn state(&self) -> &Arc<BatchState> {
        &self.state
    }

    /// Makes this batch responsible for freeing `bytes` more of the producer's buffer.
    pub(crate) fn add_reserved(&mut self, bytes: usize) {
        self.reserved_bytes += bytes;
    }

    pub(crate) fn complete(self, outcome: Result<Delivered, Error>) {
        self.state.complete(outcome);
    }
}

impl Drop for BatchPromise {
    fn drop(&mut self) {
        self.buffer.add_permits(self.reserved_bytes);
        if !self.state.is_complete() {
            // When the runtime shuts down, no task is left to read the error.
            tracing::warn!(
                partition = self.state.partition,
                "records may be lost: await Producer::close before the runtime shuts down"
            );
            let message = "producer stopped before the record was acknowledged";
            self.state.complete(Err(Error::new(v1::ErrorKind::Unknown, message)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(offset: u64) -> Delivered {
        Delivered {
            partition: 3,
            offset: Some(offset),
            append_time_ms: 1,
            duplicate: false,
            durability: v1::Durability::QuorumFsync,
        }
    }

    #[tokio::test]
    async fn every_record_of_a_batch_gets_its_own_offset() {
        let buffer = Arc::new(Semaphore::new(0));
        let mut promise = BatchPromise::new(3, buffer.clone());
        promise.add_reserved(10);
        let first = Delivery::new(promise.state().clone(), 0);
        let third = Delivery::new(promise.state().clone(), 2);
        assert!(first.now().is_none());
        let waiting = tokio::spawn(async move { tokio::join!(first, third) });
        tokio::task::yield_now().await;
        promise.complete(Ok(stored(40)));
        let (first, third) = waiting.await.expect("the task does not panic");
        assert_eq!(first.expect("stored").offset, Some(40));
        assert_eq!(third.expect("stored").offset, Some(42));
        assert_eq!(buffer.available_permits(), 10, "the buffer space is freed");
    }

    #[tokio::test]
    async fn a_dropped_batch_has_an_unknown_outcome() {
        let promise = BatchPromise::new(0, Arc::new(Semaphore::new(0)));
        let delivery = Delivery::new(promise.state().clone(), 0);
        drop(promise);
        let error = delivery.await.expect_err("the batch was dropped");
        assert_eq!(error.kind, v1::ErrorKind::Unknown);
    }
}
