//! The node-wide budget for memory that is used on behalf of clients.
//!
//! Requests, responses, streams and connections each reserve memory (a [`Share`]) before they
//! allocate it. When memory is low, their [`Purpose`] decides which are rejected first, and
//! responses that clients have stopped reading are aborted.
//!
//! Connections, streams and waiting requests hold their memory for as long as their clients like.
//! These *lasting* reservations are counted apart, so that they cannot use up the writes' limit.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::gauge::ConstGauge;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::error::{Code, Error, Kind};
use crate::options::MemoryOptions;

/// The budget if none is configured. The server always configures one.
const CLIENT_BYTES_DEFAULT: usize = 1 << 30;
/// When memory is low, the size of a consumer's reads is reduced, but not below this many bytes.
const READ_SIZE_MIN: usize = 64 << 10;
/// A single read for a consumer may use at most the free memory divided by this number.
const READ_SIZE_DIVISOR: usize = 8;
/// The minimum interval between scans for unread responses.
const SCAN_INTERVAL: Duration = Duration::from_millis(100);
/// Memory counts as short for this long after a rejection.
const SHORTAGE_PERIOD: Duration = Duration::from_secs(60);
/// Some memory is always in use, if only for the call itself. A request that fits the limit by
/// itself is therefore admitted while the others use at most that limit divided by this number.
const OVERHEAD_DIVISOR: usize = 16;

/// The kind of work for which memory is reserved. Each kind may use a different fraction of the
/// memory budget, so that producers are blocked before consumers are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Requests that carry records or messages; may use half of the budget, and at most three
    /// quarters of the part that lasting reservations leave.
    Write,
    /// Other large requests, and replies; may use a little more than writes.
    Request,
    /// New connections and streams, which are lasting; may use three quarters of the budget. They
    /// are admitted while producers are blocked.
    Open,
    /// Records read for consumers. These may use the node's whole memory budget for clients.
    Read,
    /// Small requests without records: never rejected. They are lasting, because long polls are
    /// among them.
    Small,
}

impl Purpose {
    fn is_lasting(self) -> bool {
        matches!(self, Self::Open | Self::Small)
    }

    /// Returns the limit on all other bytes while `lasting` bytes of the budget `limit` are used.
    fn limit_within(self, limit: usize, lasting: usize) -> usize {
        // Reservations that cannot be rejected may exceed the limit of connections.
        let rest = limit.saturating_sub(lasting).max(limit / 4);
        match self {
            Self::Write => (limit / 2).min(rest / 4 * 3),
            Self::Request => (limit / 4 * 3).min(rest / 16 * 13),
            Self::Open => (limit / 4 * 3).min((limit - limit / 32).saturating_sub(lasting)),
            Self::Read => limit.saturating_sub(lasting),
            Self::Small => usize::MAX,
        }
    }

    fn limit_text(self) -> &'static str {
        match self {
            Self::Write => {
                "producers may use half of it, and at most 75% of the part that \
                            connections leave"
            }
            Self::Request => "large requests may use at most 75% of it",
            Self::Open => "new connections and streams may use 75% of it",
            Self::Read | Self::Small => "reads may use all of it",
        }
    }
}

/// A response that its client has not finished reading.
pub trait UnreadResponse: Send + Sync {
    /// Returns the buffered bytes and the time since which the client has read none; `None` if
    /// nothing is buffered.
    fn pending(&self) -> Option<(usize, Instant)>;
    /// Aborts the client call that this response belongs to, and frees the response's memory.
    fn abort(&self);
}

/// The client memory budget. All sizes are in bytes.
pub struct Memory {
    options: MemoryOptions,
    lasting: AtomicUsize,
    /// The reserved bytes that are not lasting.
    brief: AtomicUsize,
    /// The number of tasks that wait for memory.
    waiting: AtomicUsize,
    freed: Notify,
    unread: Mutex<UnreadResponses>,
    rejected: Counter,
    throttled_at: Mutex<Option<Instant>>,
    aborted: Counter,
}

struct UnreadResponses {
    all: Vec<Weak<dyn UnreadResponse>>,
    /// When the list of responses reaches this length, finished responses are removed from it.
    sweep_at: usize,
    scanned_at: Option<Instant>,
}

/// A reservation from the memory budget; released on drop.
pub struct Share {
    memory: Arc<Memory>,
    bytes: usize,
    /// The part of `bytes` that is lasting.
    lasting: usize,
}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Memory").field("used", &self.used()).finish_non_exhaustive()
    }
}

impl fmt::Debug for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Share").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.memory.release(self.brief(), self.lasting);
    }
}

impl Share {
    /// Returns the reserved bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    fn brief(&self) -> usize {
        self.bytes - self.lasting
    }

    /// Reserves additional bytes. If it returns `false`, the reservation is unchanged.
    #[must_use]
    pub fn grow(&mut self, bytes: usize, purpose: Purpose) -> bool {
        let grown = self.memory.try_add(self.brief(), bytes, purpose);
        if grown {
            self.bytes += bytes;
            self.lasting += if purpose.is_lasting() { bytes } else { 0 };
        }
        grown
    }

    /// Like [`grow`](Self::grow), but waits as [`Memory::reserve`] does.
    ///
    /// # Errors
    /// As for [`Memory::reserve`], with the size of the whole reservation.
    pub async fn grow_or_wait(&mut self, bytes: usize, purpose: Purpose) -> Result<(), Error> {
        let (memory, total) = (Arc::clone(&self.memory), self.brief() + bytes);
        let attempt = || {
            let grown =
                self.grow(bytes, purpose) || (memory.abort_unread() && self.grow(bytes, purpose));
            grown.then_some(())
        };
        memory.wait_for(total, purpose, attempt).await
    }

    /// Returns the error for a failed [`grow`](Self::grow), and counts it in the metrics.
    pub fn limit_error(&self, bytes: usize, purpose: Purpose) -> Error {
        self.memory.limit_error(self.brief() + bytes, purpose)
    }
}

impl Memory {
    /// Creates a budget with nothing reserved.
    pub fn new(options: MemoryOptions) -> Arc<Self> {
        Arc::new(Self {
            options,
            lasting: AtomicUsize::new(0),
            brief: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            freed: Notify::new(),
            unread: Mutex::new(UnreadResponses { all: Vec::new(), sweep_at: 64, scanned_at: None }),
            rejected: Counter::default(),
            throttled_at: Mutex::default(),
            aborted: Counter::default(),
        })
    }

    /// Returns the size of the budget, in bytes.
    pub fn limit(&self) -> usize {
        match self.options.client_bytes_max {
            0 => CLIENT_BYTES_DEFAULT,
            bytes => bytes,
        }
    }

    /// Returns the bytes that count against the limit of producers, and that limit.
    pub fn write_usage(&self) -> (usize, usize) {
        let lasting = self.lasting.load(Ordering::Relaxed);
        (self.brief.load(Ordering::Relaxed), Purpose::Write.limit_within(self.limit(), lasting))
    }

    /// Returns the lasting bytes, and the amount at which they leave no room for a new connection.
    pub fn connection_usage(&self) -> (usize, usize) {
        (self.lasting.load(Ordering::Relaxed), Purpose::Open.limit_within(self.limit(), 0))
    }

    /// Returns the bytes that are currently reserved.
    pub fn used(&self) -> usize {
        self.brief.load(Ordering::Relaxed) + self.lasting.load(Ordering::Relaxed)
    }

    /// Describes the shortage, if connections are at their limit or a client was recently rejected.
    pub fn shortage(&self) -> Option<String> {
        let throttled_at = *self.throttled_at.lock();
        let (lasting, max) = self.connection_usage();
        let effect = if lasting >= max / 20 * 19 {
            "it has little or no room for new connections and streams"
        } else {
            throttled_at.filter(|at| at.elapsed() < SHORTAGE_PERIOD)?;
            "it has throttled or rejected clients in the last minute"
        };
        let (used, limit) = (self.used(), self.limit());
        Some(format!("{effect} ({used} of {limit} bytes in use, {lasting} for connections)"))
    }

    /// Reserves `bytes` for a request that already holds `held` bytes that are not lasting.
    fn try_add(&self, held: usize, bytes: usize, purpose: Purpose) -> bool {
        let counter = if purpose.is_lasting() { &self.lasting } else { &self.brief };
        let before = counter.fetch_add(bytes, Ordering::SeqCst);
        let (brief, lasting) = match purpose.is_lasting() {
            true => (self.brief.load(Ordering::SeqCst), before),
            false => (before, self.lasting.load(Ordering::SeqCst)),
        };
        let limit = self.limit();
        let max = purpose.limit_within(limit, lasting);
        let is_alone = matches!(purpose, Purpose::Write | Purpose::Request)
            && brief.saturating_sub(held) <= max / OVERHEAD_DIVISOR;
        let counted = if is_alone { held } else { brief };
        let fits = counted.saturating_add(bytes) <= max
            && (purpose != Purpose::Open || lasting.saturating_add(bytes) <= limit / 4 * 3);
        if !fits {
            counter.fetch_sub(bytes, Ordering::SeqCst);
        }
        fits
    }

    fn release(&self, brief: usize, lasting: usize) {
        for (counter, bytes) in [(&self.brief, brief), (&self.lasting, lasting)] {
            if bytes > 0 {
                counter.fetch_sub(bytes, Ordering::SeqCst);
            }
        }
        if self.waiting.load(Ordering::SeqCst) > 0 {
            self.freed.notify_waiters();
        }
    }

    /// Reserves `bytes` if they fit into the memory budget. For a read, the amount is capped at
    /// the limit of producers, so that even a huge batch can be read.
    #[must_use]
    pub fn try_reserve(self: &Arc<Self>, bytes: usize, purpose: Purpose) -> Option<Share> {
        let bytes = match purpose {
            Purpose::Read => bytes.min(self.write_usage().1),
            Purpose::Write | Purpose::Request | Purpose::Open | Purpose::Small => bytes,
        };
        let lasting = if purpose.is_lasting() { bytes } else { 0 };
        let share = || Share { memory: Arc::clone(self), bytes, lasting };
        if self.try_add(0, bytes, purpose) {
            return Some(share());
        }
        (self.abort_unread() && self.try_add(0, bytes, purpose)).then(share)
    }

    /// Reserves `bytes` regardless of the limit: for memory that is already allocated, or too small
    /// to reject.
    #[must_use]
    pub fn force_reserve(self: &Arc<Self>, bytes: usize) -> Share {
        self.brief.fetch_add(bytes, Ordering::SeqCst);
        Share { memory: Arc::clone(self), bytes, lasting: 0 }
    }

    /// Like [`force_reserve`](Self::force_reserve), for memory that an idle client can hold.
    #[must_use]
    pub fn force_reserve_lasting(self: &Arc<Self>, bytes: usize) -> Share {
        self.lasting.fetch_add(bytes, Ordering::SeqCst);
        Share { memory: Arc::clone(self), bytes, lasting: bytes }
    }

    /// Like [`try_reserve`](Self::try_reserve), but waits up to `broker.memory.wait_ms` for free
    /// memory.
    ///
    /// # Errors
    /// A throttling error on timeout, or an invalid-request error if `bytes` is too large to ever
    /// fit.
    pub async fn reserve(self: &Arc<Self>, bytes: usize, purpose: Purpose) -> Result<Share, Error> {
        self.wait_for(bytes, purpose, || self.try_reserve(bytes, purpose)).await
    }

    /// Repeats an attempt to reserve memory for a request that needs `bytes` in total.
    async fn wait_for<T>(
        &self,
        bytes: usize,
        purpose: Purpose,
        mut attempt: impl FnMut() -> Option<T>,
    ) -> Result<T, Error> {
        if let Some(reserved) = attempt() {
            return Ok(reserved);
        }
        if self.never_fits(bytes, purpose) {
            return Err(self.limit_error(bytes, purpose));
        }
        let _waiter = WaiterGuard::new(self);
        let until = Instant::now() + Duration::from_millis(self.options.wait_ms);
        loop {
            let freed = self.freed.notified();
            tokio::pin!(freed);
            // Start listening before trying to reserve, so that memory that is freed in between
            // still wakes this task.
            freed.as_mut().enable();
            if let Some(reserved) = attempt() {
                return Ok(reserved);
            }
            // Also retry periodically: memory can be freed by aborting responses that clients have
            // left unread for too long, and no notification signals that.
            let again = until.min(Instant::now() + SCAN_INTERVAL * 2);
            tokio::select! {
                () = freed => {}
                () = tokio::time::sleep_until(again) => {
                    if again == until {
                        return Err(self.limit_error(bytes, purpose));
                    }
                }
            }
        }
    }

    /// Whether `bytes` is too large even for an idle node. No read is, because reads are capped.
    fn never_fits(&self, bytes: usize, purpose: Purpose) -> bool {
        purpose != Purpose::Read && bytes > purpose.limit_within(self.limit(), 0)
    }

    /// Returns the error for a failed reservation, and counts it in the metrics.
    pub fn limit_error(&self, bytes: usize, purpose: Purpose) -> Error {
        self.rejected.inc();
        let (used, limit) = (self.used(), self.limit());
        let option = "broker.memory.client_bytes_max";
        if self.never_fits(bytes, purpose) {
            let detail = format!(
                "the request needs at least {bytes} bytes of memory, too much for {option} = \
                 {limit} ({}): send less at a time, or raise that setting",
                purpose.limit_text()
            );
            return Error::new(Kind::Invalid, Code::BATCH_TOO_LARGE, detail);
        }
        *self.throttled_at.lock() = Some(Instant::now());
        let retry_after_ms = self.options.retry_after_ms;
        let detail = format!(
            "this node is low on client memory: {used} bytes in use, {option} = {limit} ({}); \
             retry after {retry_after_ms} ms, and raise that setting if this happens often",
            purpose.limit_text()
        );
        Error { retry_after_ms, ..Error::new(Kind::Throttled, Code::THROTTLED, detail) }
    }

    /// Whether more than half of the limit of producers is in use. If so, pass new responses to
    /// [`watch`](Self::watch), so that they can be aborted if their client stops reading.
    pub fn is_under_pressure(&self) -> bool {
        let (used, limit) = self.write_usage();
        used > limit / 2
    }

    /// Returns the read size for a client that accepts up to `requested` bytes; smaller if memory
    /// is low.
    pub fn read_size(&self, requested: u32) -> u32 {
        // Reads that exceed the limit of producers would block them.
        let (used, limit) = self.write_usage();
        let free = limit.saturating_sub(used);
        let read_size = (free / READ_SIZE_DIVISOR).max(READ_SIZE_MIN);
        requested.min(u32::try_from(read_size).unwrap_or(u32::MAX))
    }

    /// Registers a response that may be aborted if its client stops reading it.
    pub fn watch(&self, response: Weak<dyn UnreadResponse>) {
        let mut unread = self.unread.lock();
        if unread.all.len() >= unread.sweep_at {
            unread.all.retain(|one| one.strong_count() > 0);
            unread.sweep_at = unread.all.len() * 2 + 64;
        }
        unread.all.push(response);
    }

    /// Frees memory by aborting responses that clients have left unread for too long, oldest first.
    /// Stops once an eighth of the memory budget is freed. Returns whether any memory was freed.
    fn abort_unread(&self) -> bool {
        let now = Instant::now();
        let all: Vec<Arc<dyn UnreadResponse>> = {
            let mut unread = self.unread.lock();
            if unread.scanned_at.is_some_and(|scanned_at| now < scanned_at + SCAN_INTERVAL) {
                return false;
            }
            unread.scanned_at = Some(now);
            unread.all.iter().filter_map(Weak::upgrade).collect()
        };
        let unread_timeout = Duration::from_millis(self.options.unread_ms);
        let pending = |one: Arc<dyn UnreadResponse>| {
            let (bytes, since) = one.pending()?;
            (now >= since + unread_timeout).then_some((since, bytes, one))
        };
        let mut late: Vec<_> = all.into_iter().filter_map(pending).collect();
        late.sort_by_key(|(since, ..)| *since);
        let mut freed = 0;
        for (_, bytes, response) in &late {
            if freed >= self.limit() / 8 {
                break;
            }
            response.abort();
            self.aborted.inc();
            freed += bytes;
        }
        if freed > 0 {
            tracing::warn!(
                bytes = freed,
                "client memory is low; aborted calls whose responses were unread for \
                 broker.memory.unread_ms"
            );
        }
        freed > 0
    }

    /// Returns the collector of the memory metrics.
    pub fn metrics(self: &Arc<Self>) -> MemoryMetrics {
        MemoryMetrics(Arc::clone(self))
    }
}

/// Counts a task as waiting for memory until it is dropped.
struct WaiterGuard<'a>(&'a Memory);

impl<'a> WaiterGuard<'a> {
    fn new(memory: &'a Memory) -> Self {
        memory.waiting.fetch_add(1, Ordering::SeqCst);
        Self(memory)
    }
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The Prometheus collector for the client memory budget.
#[derive(Debug)]
pub struct MemoryMetrics(Arc<Memory>);

impl Collector for MemoryMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let memory = &self.0;
        let mut emit =
            |name, help, metric: &dyn DescribedMetric| metric.encode_as(&mut encoder, name, help);
        let used = ConstGauge::new(memory.used() as u64);
        let help = "Estimated memory used for client requests, responses and connections";
        emit("broker_client_memory_bytes", help, &used)?;
        let limit = ConstGauge::new(memory.limit() as u64);
        emit("broker_client_memory_limit_bytes", "Limit on the memory used for clients", &limit)?;
        let rejected = ConstCounter::new(memory.rejected.get());
        let help = "Requests, streams and connections rejected because client memory was low";
        emit("broker_client_memory_refused", help, &rejected)?;
        let aborted = ConstCounter::new(memory.aborted.get());
        let help =
            "Calls aborted because client memory was low and their responses were not being read";
        emit("broker_client_memory_unread_ended", help, &aborted)
    }
}

trait DescribedMetric {
    fn encode_as(&self, encoder: &mut DescriptorEncoder<'_>, name: &str, help: &str)
    -> fmt::Result;
}

impl<M: EncodeMetric> DescribedMetric for M {
    fn encode_as(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        name: &str,
        help: &str,
    ) -> fmt::Result {
        self.encode(encoder.encode_descriptor(name, help, None, self.metric_type())?)
    }
}

#[cfg(test)]
mod tests;
