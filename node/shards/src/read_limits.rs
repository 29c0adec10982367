//! Limits shared by all reads of a node: memory for fetched records, and the number of waiting
//! reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::memory::{self, Memory, Purpose};
use kontiki_base::options::FetchOptions;
use kontiki_base::{Budget, Error, Share};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use crate::batch_cache::BatchCache;

/// The node's limits on read memory and on waiting reads.
pub struct ReadLimits {
    pub(crate) batches: BatchCache,
    /// Counts the reads of other nodes that have waited for their turn on a link.
    pub(crate) link_waits: Counter,
    memory: Arc<Memory>,
    budget: Arc<Budget>,
    bytes_max: usize,
    waiting: Arc<AtomicUsize>,
    waiting_max: usize,
    gauge: Gauge,
    retry_after_ms: u32,
    recheck_interval: Duration,
    rotation: AtomicUsize,
}

impl ReadLimits {
    /// Creates the limits. `gauge` reports the number of waiting reads.
    pub fn new(options: &FetchOptions, gauge: Gauge, memory: &Arc<Memory>) -> Self {
        Self {
            batches: BatchCache::new(memory.limit()),
            link_waits: Counter::default(),
            memory: Arc::clone(memory),
            budget: Budget::new(options.response_bytes_max),
            bytes_max: options.response_bytes_max,
            waiting: Arc::default(),
            waiting_max: options.waiting_max,
            gauge,
            retry_after_ms: options.retry_after_ms,
            recheck_interval: Duration::from_millis(options.stream_check_ms),
            rotation: AtomicUsize::new(0),
        }
    }

    /// The interval at which a waiting read rechecks, in case it missed a notification.
    pub fn recheck_interval(&self) -> Duration {
        self.recheck_interval
    }

    /// Returns a number that increases with each call. Fetches use it to take turns in which
    /// partition they read first.
    pub fn rotation(&self) -> usize {
        self.rotation.fetch_add(1, Ordering::Relaxed)
    }

    /// Reserves memory for records that are about to be read.
    ///
    /// # Errors
    /// Throttled: the node has reached its memory limit for fetch responses, or for clients
    /// overall.
    pub fn reserve(&self, bytes: u64) -> Result<ReadReservation, Error> {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        let name = "broker.fetch.response_bytes_max";
        let share = self.budget.try_reserve(bytes);
        let throttled = || Error::throttled(name, self.bytes_max, self.retry_after_ms);
        let share = share.ok_or_else(throttled)?;
        let memory = self.memory.try_reserve(bytes, Purpose::Read);
        let memory = memory.ok_or_else(|| self.memory.limit_error(0, Purpose::Read))?;
        Ok(ReadReservation(Arc::new((share, memory))))
    }

    /// Returns `bytes` as a buffer that counts as client memory until all its slices are dropped.
    /// It holds no read budget, so it can wait for a stalled client without throttling other reads.
    pub fn attach_memory(&self, bytes: Bytes) -> Bytes {
        let share = self.memory.force_reserve(bytes.len());
        Bytes::from_owner(ReservedBytes { bytes, _share: share })
    }

    /// Acquires a permit for a read to wait for records.
    ///
    /// # Errors
    /// Throttled: `broker.fetch.waiting_max` is reached.
    pub fn wait_permit(&self) -> Result<WaitPermit, Error> {
        let before = self.waiting.fetch_add(1, Ordering::AcqRel);
        self.gauge.inc();
        let permit = WaitPermit { waiting: Arc::clone(&self.waiting), gauge: self.gauge.clone() };
        let name = "broker.fetch.waiting_max";
        let throttled = || Error::throttled(name, self.waiting_max, self.retry_after_ms);
        (before < self.waiting_max).then_some(permit).ok_or_else(throttled)
    }
}

/// Counts a read as waiting until it is dropped.
#[derive(Debug)]
pub struct WaitPermit {
    waiting: Arc<AtomicUsize>,
    gauge: Gauge,
}

impl Drop for WaitPermit {
    fn drop(&mut self) {
        self.waiting.fetch_sub(1, Ordering::AcqRel);
        self.gauge.dec();
    }
}

/// Memory reserved for fetched records; released when this and all attached buffers are dropped.
#[derive(Debug, Clone)]
pub struct ReadReservation(Arc<(Share, memory::Share)>);

impl ReadReservation {
    /// Returns `bytes` as a buffer that keeps this memory reserved until all its slices are
    /// dropped.
    pub fn attach(&self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(ReservedBytes { bytes, _share: Arc::clone(&self.0) })
    }
}

struct ReservedBytes<S> {
    bytes: Bytes,
    _share: S,
}

impl<S> AsRef<[u8]> for ReservedBytes<S> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests;
