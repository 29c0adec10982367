//! Limits the bytes in transit on a data connection to what it delivers in a round trip plus a
//! short queue. Sockets, proxies and routers would otherwise buffer seconds of data in FIFO order,
//! ahead of other shards' entries and, in routers, of heartbeats.
//!
//! The sender asks for a receipt after each quarter of the window. A receipt that it asks for with
//! nothing in transit is a *probe*: it measures the round trip without this connection's own queue.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The queueing delay that the window aims for, unless the network's round trip is longer.
const QUEUE_TARGET: Duration = Duration::from_millis(25);
const BYTES_MIN: usize = 32 << 10;
const BYTES_INITIAL: usize = 256 << 10;
const BYTES_MAX: usize = 64 << 20;
/// A larger message is split even on a fast link, because its encoding occupies a thread.
const UNSPLIT_BYTES_MAX: usize = 4 << 20;
/// A probe leaves a busy connection idle for a round trip, so probes are at least this many apart.
const PROBE_ROUND_TRIPS: u32 = 20;

/// A receipt that the peer has not sent yet.
struct Receipt {
    requested_at: Instant,
    /// The bytes that it confirms.
    bytes: usize,
    /// The bytes in transit when it was requested, its own included. 0 for a probe.
    in_transit: usize,
}

/// The limit on the bytes in transit on one connection.
pub struct SendWindow {
    limit: usize,
    in_transit: usize,
    /// The part of `in_transit` for which no receipt is requested yet.
    unrequested: usize,
    receipts: VecDeque<Receipt>,
    /// The shortest round trip since the last probe. It includes the queues of other traffic, which
    /// would otherwise shrink the window to its minimum.
    round_trip: Duration,
    round_trip_min: Option<Duration>,
    probed_at: Instant,
    is_probe_due: bool,
    /// Whether the window has been full since the last probe.
    was_full: bool,
    /// The number of ticks for which the next receipt has been awaited.
    silent_ticks: usize,
}

impl Default for SendWindow {
    fn default() -> Self {
        Self {
            limit: BYTES_INITIAL,
            in_transit: 0,
            unrequested: 0,
            receipts: VecDeque::new(),
            round_trip: Duration::ZERO,
            round_trip_min: None,
            probed_at: Instant::now(),
            is_probe_due: true,
            was_full: false,
            silent_ticks: 0,
        }
    }
}

impl SendWindow {
    /// Returns the bytes that may be in transit.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Returns the size above which a message is sent in fragments, of a quarter of that size.
    pub fn unsplit_bytes_max(&self) -> usize {
        self.limit.min(UNSPLIT_BYTES_MAX)
    }

    /// Estimates the bytes that the connection delivers in `time`.
    pub fn bytes_in(&self, time: Duration) -> usize {
        (self.limit as f64 * time.div_duration_f64(self.target())) as usize
    }

    /// Returns the time in which a full window should arrive.
    fn target(&self) -> Duration {
        self.round_trip + QUEUE_TARGET.max(self.round_trip_min.unwrap_or_default())
    }

    /// Whether more bytes may be sent. A busy connection first drains for a probe that is due.
    pub fn is_open(&self) -> bool {
        self.in_transit < self.limit && !(self.is_probe_due && self.was_full)
    }

    /// Records bytes that were sent.
    pub fn on_sent(&mut self, bytes: usize) {
        self.in_transit += bytes;
        self.unrequested += bytes;
        self.was_full |= self.in_transit >= self.limit;
    }

    /// Returns whether the caller must request a receipt now.
    pub fn request_receipt(&mut self) -> bool {
        let in_transit = if self.unrequested >= self.limit / 4 {
            self.in_transit
        } else if self.is_probe_due && self.receipts.is_empty() {
            (self.is_probe_due, self.was_full, self.probed_at) = (false, false, Instant::now());
            0
        } else {
            return false;
        };
        let bytes = std::mem::take(&mut self.unrequested);
        self.receipts.push_back(Receipt { requested_at: Instant::now(), bytes, in_transit });
        true
    }

    /// Records the peer's receipt. Receipts arrive in the order of their requests.
    pub fn on_receipt(&mut self) {
        let Some(receipt) = self.receipts.pop_front() else { return };
        let elapsed = receipt.requested_at.elapsed().max(Duration::from_micros(1));
        let shortest = self.round_trip_min.map_or(elapsed, |known| known.min(elapsed));
        (self.round_trip_min, self.silent_ticks) = (Some(shortest), 0);
        self.in_transit -= receipt.bytes;
        if receipt.in_transit == 0 {
            self.round_trip = elapsed;
            return;
        }
        self.round_trip = self.round_trip.min(elapsed);
        let target = self.target();
        // On a long round trip without a queue, the target alone would let the window grow slowly.
        let headroom = QUEUE_TARGET.div_duration_f64(elapsed.saturating_sub(self.round_trip));
        let ratio = target.div_duration_f64(elapsed).max(headroom).min(2.0);
        let fitting = (receipt.in_transit as f64 * ratio) as usize;
        // An early receipt is no reason to shrink, and one late receipt may be a pause of the peer.
        let least = if elapsed <= target { self.limit } else { self.limit / 2 };
        self.limit = fitting.max(least).clamp(BYTES_MIN, BYTES_MAX);
    }

    /// Schedules a probe. Returns for how many ticks nothing has arrived, after allowing one for
    /// each MiB that the next receipt confirms.
    pub fn tick(&mut self) -> usize {
        let interval = self.round_trip_min.unwrap_or_default() * PROBE_ROUND_TRIPS;
        self.is_probe_due |= self.receipts.is_empty() || self.probed_at.elapsed() >= interval;
        let Some(next) = self.receipts.front() else { return 0 };
        self.silent_ticks += 1;
        self.silent_ticks.saturating_sub(next.bytes >> 20)
    }
}
