//! Limits shared by all reads of a node: memory for fetched records, and the number of waiting
//! reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use prometheus_client::metrics::gauge::Gauge;

use crate::budget::{Budget, Share};
use crate::error::Error;
use crate::memory::{self, Memory, Purpose};
use crate::options::FetchOptions;

/// The node's limits on read memory and on waiting reads.
#[derive(Debug)]
pub struct Limits {
    memory: Arc<Memory>,
    budget: Arc<Budget>,
    bytes_max: usize,
    waiting: Arc<AtomicUsize>,
    waiting_max: usize,
    gauge: Gauge,
    retry_after_ms: u32,
    check: Duration,
    turn: AtomicUsize,
}

impl Limits {
    /// Creates the limits. `gauge` reports the number of waiting reads.
    #[must_use]
    pub fn new(options: &FetchOptions, gauge: Gauge, memory: &Arc<Memory>) -> Self {
        Self {
            memory: Arc::clone(memory),
            budget: Budget::new(options.response_bytes_max),
            bytes_max: options.response_bytes_max,
            waiting: Arc::default(),
            waiting_max: options.waiting_max,
            gauge,
            retry_after_ms: options.retry_after_ms,
            check: Duration::from_millis(options.stream_check_ms),
            turn: AtomicUsize::new(0),
        }
    }

    /// The interval at which a waiting read rechecks, in case it missed a notification.
    #[must_use]
    pub fn check(&self) -> Duration {
        self.check
    }

    /// Returns an increasing counter, so that reads start at different partitions.
    pub fn turn(&self) -> usize {
        self.turn.fetch_add(1, Ordering::Relaxed)
    }

    /// Reserves memory for records that are about to be read.
    ///
    /// # Errors
    /// Throttled: the read budget or the client memory budget is exhausted.
    pub fn take(&self, bytes: u64) -> Result<Held, Error> {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        let name = "broker.fetch.response_bytes_max";
        let share = self.budget.take(bytes);
        let over = || Error::throttled(name, self.bytes_max, self.retry_after_ms);
        let share = share.ok_or_else(over)?;
        let memory = self.memory.take(bytes, Purpose::Read);
        let memory = memory.ok_or_else(|| self.memory.refusal(0, Purpose::Read))?;
        Ok(Held(Arc::new((share, memory))))
    }

    /// Acquires a permit for a read to wait for records.
    ///
    /// # Errors
    /// Throttled: `broker.fetch.waiting_max` is reached.
    pub fn wait(&self) -> Result<Ticket, Error> {
        let before = self.waiting.fetch_add(1, Ordering::AcqRel);
        self.gauge.inc();
        let ticket = Ticket { waiting: Arc::clone(&self.waiting), gauge: self.gauge.clone() };
        let name = "broker.fetch.waiting_max";
        let over = || Error::throttled(name, self.waiting_max, self.retry_after_ms);
        (before < self.waiting_max).then_some(ticket).ok_or_else(over)
    }
}

/// Counts a read as waiting until it is dropped.
#[derive(Debug)]
pub struct Ticket {
    waiting: Arc<AtomicUsize>,
    gauge: Gauge,
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.waiting.fetch_sub(1, Ordering::AcqRel);
        self.gauge.dec();
    }
}

/// Memory reserved for fetched records; released when this and all attached buffers are dropped.
#[derive(Debug, Clone)]
pub struct Held(Arc<(Share, memory::Share)>);

impl Held {
    /// Attaches the reservation to a buffer, so that it lasts as long as any slice of the buffer.
    pub fn hold(&self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Owned { bytes, _share: Arc::clone(&self.0) })
    }
}

struct Owned {
    bytes: Bytes,
    _share: Arc<(Share, memory::Share)>,
}

impl AsRef<[u8]> for Owned {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
#[path = "reads_test.rs"]
mod tests;
