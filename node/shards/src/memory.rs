//! The node-wide budget for memory that is used on behalf of clients.
//!
//! Requests, fetched records, unsent responses, streams and connections each reserve a [`Share`]
//! before they allocate, and release it on drop. [`Purpose`] decides which are rejected first when
//! memory is low. If a reservation fails, responses that their clients have stopped reading are
//! aborted: see [`Unread`].

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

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
/// The smallest read size that a reader is limited to.
const PORTION_MIN: usize = 64 << 10;
/// A reader may read the free memory divided by this number.
const PORTION_PART: usize = 8;
/// The minimum interval between scans for unread responses.
const LOOK: Duration = Duration::from_millis(100);

/// The use of a reservation. Each purpose may fill the budget only up to its own limit, so that
/// consumers continue while producers wait, and the process does not run out of memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Requests that carry records or messages: half of the budget.
    Write,
    /// New connections and streams: three quarters.
    Open,
    /// Records read for consumers: the whole budget.
    Read,
    /// Small requests without records, such as acknowledgments: never rejected.
    Small,
}

impl Purpose {
    fn part(self, limit: usize) -> usize {
        match self {
            Self::Write => limit / 2,
            Self::Open => limit / 4 * 3,
            Self::Read => limit,
            Self::Small => usize::MAX,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Write => "producers may use half",
            Self::Open => "new connections and streams may use three quarters",
            Self::Read | Self::Small => "reads may use all",
        }
    }
}

/// A response that its client has not finished reading.
pub trait Unread: Send + Sync {
    /// Returns the buffered bytes and the time since which the client has read none; `None` if
    /// nothing is buffered.
    fn waits(&self) -> Option<(usize, Instant)>;
    /// Aborts the call and releases its memory.
    fn give_up(&self);
}

/// The client memory budget. All sizes are in bytes.
pub struct Memory {
    options: MemoryOptions,
    used: AtomicUsize,
    /// The number of tasks that wait for memory.
    waiting: AtomicUsize,
    freed: Notify,
    unread: Mutex<UnreadAnswers>,
    refused: Counter,
    given_up: Counter,
}

struct UnreadAnswers {
    all: Vec<Weak<dyn Unread>>,
    /// The length of `all` at which finished responses are removed from it.
    sweep_at: usize,
    looked: Option<Instant>,
}

/// A reservation from the memory budget; released on drop.
pub struct Share {
    memory: Arc<Memory>,
    bytes: usize,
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
        self.memory.give_back(self.bytes);
    }
}

impl Share {
    /// Returns the reserved bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reserves additional bytes. If it returns `false`, the share is unchanged.
    #[must_use]
    pub fn grow(&mut self, bytes: usize, purpose: Purpose) -> bool {
        let grown = self.memory.try_add(bytes, purpose);
        if grown {
            self.bytes += bytes;
        }
        grown
    }
}

impl Memory {
    /// Creates a budget with nothing reserved.
    #[must_use]
    pub fn new(options: MemoryOptions) -> Arc<Self> {
        Arc::new(Self {
            options,
            used: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            freed: Notify::new(),
            unread: Mutex::new(UnreadAnswers { all: Vec::new(), sweep_at: 64, looked: None }),
            refused: Counter::default(),
            given_up: Counter::default(),
        })
    }

    fn limit(&self) -> usize {
        match self.options.client_bytes_max {
            0 => CLIENT_BYTES_DEFAULT,
            bytes => bytes,
        }
    }

    /// Returns the bytes that are currently reserved.
    #[must_use]
    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    fn try_add(&self, bytes: usize, purpose: Purpose) -> bool {
        let before = self.used.fetch_add(bytes, Ordering::SeqCst);
        let fits = before.saturating_add(bytes) <= purpose.part(self.limit());
        if !fits {
            self.used.fetch_sub(bytes, Ordering::SeqCst);
        }
        fits
    }

    fn give_back(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::SeqCst);
        if self.waiting.load(Ordering::SeqCst) > 0 {
            self.freed.notify_waiters();
        }
    }

    /// Reserves `bytes` if they fit. A read of any size succeeds while half of the budget is free,
    /// because a response cannot be smaller than one batch.
    #[must_use]
    pub fn take(self: &Arc<Self>, bytes: usize, purpose: Purpose) -> Option<Share> {
        let bytes = match purpose {
            Purpose::Read => bytes.min(self.limit() / 2),
            Purpose::Write | Purpose::Open | Purpose::Small => bytes,
        };
        let share = || Share { memory: Arc::clone(self), bytes };
        if self.try_add(bytes, purpose) {
            return Some(share());
        }
        (self.relieve() && self.try_add(bytes, purpose)).then(share)
    }

    /// Reserves `bytes` regardless of the limit: for memory that is already allocated, or too small
    /// to reject.
    #[must_use]
    pub fn hold(self: &Arc<Self>, bytes: usize) -> Share {
        self.used.fetch_add(bytes, Ordering::SeqCst);
        Share { memory: Arc::clone(self), bytes }
    }

    /// Like [`take`](Self::take), but waits up to `broker.memory.wait_ms` for free memory.
    ///
    /// # Errors
    /// Throttled on timeout; invalid if the reservation can never fit.
    pub async fn room(self: &Arc<Self>, bytes: usize, purpose: Purpose) -> Result<Share, Error> {
        if let Some(share) = self.take(bytes, purpose) {
            return Ok(share);
        }
        if self.is_too_much(bytes, purpose) {
            return Err(self.refusal(bytes, purpose));
        }
        let _waits = Waits::new(self);
        let until = Instant::now() + Duration::from_millis(self.options.wait_ms);
        loop {
            let freed = self.freed.notified();
            tokio::pin!(freed);
            // Registers before the attempt, so that no release is missed.
            freed.as_mut().enable();
            if let Some(share) = self.take(bytes, purpose) {
                return Ok(share);
            }
            // Unread responses time out without a notification, so poll as well.
            let again = until.min(Instant::now() + LOOK * 2);
            tokio::select! {
                () = freed => {}
                () = tokio::time::sleep_until(again) => {
                    if again == until {
                        return Err(self.refusal(bytes, purpose));
                    }
                }
            }
        }
    }

    /// Whether a reservation can never fit, given that some memory is always in use.
    fn is_too_much(&self, bytes: usize, purpose: Purpose) -> bool {
        bytes > purpose.part(self.limit()) / 16 * 15
    }

    /// Returns the error for a failed reservation, and counts it in the metrics.
    #[must_use]
    pub fn refusal(&self, bytes: usize, purpose: Purpose) -> Error {
        self.refused.inc();
        let (used, limit) = (self.used(), self.limit());
        let option = "broker.memory.client_bytes_max";
        if self.is_too_much(bytes, purpose) {
            let detail = format!(
                "the request needs at least {bytes} bytes of memory, too much for {option} = \
                 {limit} ({}): send less at a time, or raise that setting",
                purpose.name()
            );
            return Error::new(Kind::Invalid, Code::BATCH_TOO_LARGE, detail);
        }
        let retry_after_ms = self.options.retry_after_ms;
        let detail = format!(
            "this node is low on client memory: {used} bytes in use, {option} = {limit} ({}); \
             retry after {retry_after_ms} ms, and raise that setting if this happens often",
            purpose.name()
        );
        Error { retry_after_ms, ..Error::new(Kind::Throttled, Code::THROTTLED, detail) }
    }

    /// Whether more than a quarter of the budget is in use. New responses should then be abortable.
    #[must_use]
    pub fn is_in_demand(&self) -> bool {
        self.used() > self.limit() / 4
    }

    /// Returns the read size for a client that accepts up to `most` bytes; smaller if memory is
    /// low.
    #[must_use]
    pub fn portion(&self, most: u32) -> u32 {
        // Producers can reserve memory only while readers leave half of the budget free.
        let free = (self.limit() / 2).saturating_sub(self.used());
        let portion = (free / PORTION_PART).max(PORTION_MIN);
        most.min(u32::try_from(portion).unwrap_or(u32::MAX))
    }

    /// Registers a response that may be aborted if its client stops reading it.
    pub fn watch(&self, answer: Weak<dyn Unread>) {
        let mut unread = self.unread.lock().unwrap_or_else(PoisonError::into_inner);
        if unread.all.len() >= unread.sweep_at {
            unread.all.retain(|one| one.strong_count() > 0);
            unread.sweep_at = unread.all.len() * 2 + 64;
        }
        unread.all.push(answer);
    }

    /// Aborts responses that have been unread for too long, oldest first, until an eighth of the
    /// budget has been released. Returns whether any memory was released.
    fn relieve(&self) -> bool {
        let now = Instant::now();
        let all: Vec<Arc<dyn Unread>> = {
            let mut unread = self.unread.lock().unwrap_or_else(PoisonError::into_inner);
            if unread.looked.is_some_and(|looked| now < looked + LOOK) {
                return false;
            }
            unread.looked = Some(now);
            unread.all.iter().filter_map(Weak::upgrade).collect()
        };
        let patience = Duration::from_millis(self.options.unread_ms);
        let waits = |one: Arc<dyn Unread>| {
            let (bytes, since) = one.waits()?;
            (now >= since + patience).then_some((since, bytes, one))
        };
        let mut late: Vec<_> = all.into_iter().filter_map(waits).collect();
        late.sort_by_key(|(since, ..)| *since);
        let mut freed = 0;
        for (_, bytes, answer) in &late {
            if freed >= self.limit() / 8 {
                break;
            }
            answer.give_up();
            self.given_up.inc();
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
    #[must_use]
    pub fn figures(self: &Arc<Self>) -> Figures {
        Figures(Arc::clone(self))
    }
}

/// Counts a task as waiting for memory until it is dropped.
struct Waits<'a>(&'a Memory);

impl<'a> Waits<'a> {
    fn new(memory: &'a Memory) -> Self {
        memory.waiting.fetch_add(1, Ordering::SeqCst);
        Self(memory)
    }
}

impl Drop for Waits<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The Prometheus collector for the client memory budget.
#[derive(Debug)]
pub struct Figures(Arc<Memory>);

impl Collector for Figures {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let memory = &self.0;
        let mut figure = |name, help, metric: &dyn Figure| metric.show(&mut encoder, name, help);
        let used = ConstGauge::new(memory.used() as u64);
        let help = "Estimated memory used for client requests, responses and connections";
        figure("broker_client_memory_bytes", help, &used)?;
        let limit = ConstGauge::new(memory.limit() as u64);
        figure("broker_client_memory_limit_bytes", "Limit on the memory used for clients", &limit)?;
        let refused = ConstCounter::new(memory.refused.get());
        let help = "Requests, streams and connections rejected because client memory was low";
        figure("broker_client_memory_refused", help, &refused)?;
        let given_up = ConstCounter::new(memory.given_up.get());
        let help =
            "Calls aborted because client memory was low and their responses were not being read";
        figure("broker_client_memory_unread_ended", help, &given_up)
    }
}

trait Figure {
    fn show(&self, encoder: &mut DescriptorEncoder<'_>, name: &str, help: &str) -> fmt::Result;
}

impl<M: EncodeMetric> Figure for M {
    fn show(&self, encoder: &mut DescriptorEncoder<'_>, name: &str, help: &str) -> fmt::Result {
        self.encode(encoder.encode_descriptor(name, help, None, self.metric_type())?)
    }
}

#[cfg(test)]
#[path = "memory_test.rs"]
mod tests;
