//! Settings of a queue's circuit breaker, which pauses delivery when too many attempts fail. Only
//! the leader tracks recent failures.

use minicbor::{Decode, Encode};

use super::{QueueSettings, SPAN_MS_MAX, check_range};
use crate::rejection::Rejection;

/// Maximum window: one hour.
pub(super) const WINDOW_MS_MAX: i64 = 3_600_000;
/// Maximum number of trial deliveries that a half-open circuit breaker can be set to make.
pub(super) const PROBES_MAX: i64 = 10_000;
/// Upper bound of `min_attempts`.
pub(super) const ATTEMPTS_MAX: i64 = 1_000_000;

/// A circuit breaker: delivery pauses when too large a share of the attempts has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Breaker {
    /// The window over which attempts are counted, in milliseconds; 1 ms to 1 hour.
    #[n(0)]
    pub window_ms: i64,
    /// The failure rate at which the breaker opens, in thousandths, up to 1,000; 0 = never.
    #[n(1)]
    pub failure_milli: u16,
    /// Minimum number of attempts in the window before the breaker can open; 1 to 1,000,000.
    #[n(2)]
    pub min_attempts: u32,
    /// Time for which an open breaker pauses delivery, in milliseconds; 1 ms to 7 days.
    #[n(3)]
    pub open_ms: i64,
    /// Number of probe messages delivered after `open_ms`; 1 to 10,000. The breaker closes when
    /// this many succeed, and reopens at the first failure.
    #[n(4)]
    pub half_open_probes: u32,
}

impl Default for Breaker {
    /// Returns a disabled breaker.
    fn default() -> Self {
        Self {
            window_ms: 60_000,
            failure_milli: 0,
            min_attempts: 20,
            open_ms: 30_000,
            half_open_probes: 5,
        }
    }
}

impl Breaker {
    pub(super) fn validate(&self) -> Result<(), Rejection> {
        let Self { window_ms, failure_milli, min_attempts, open_ms, half_open_probes } = *self;
        check_range("breaker.window_ms", window_ms, 1, WINDOW_MS_MAX)?;
        check_range("breaker.failure_rate (in thousandths)", failure_milli.into(), 0, 1_000)?;
        check_range("breaker.min_attempts", min_attempts.into(), 1, ATTEMPTS_MAX)?;
        check_range("breaker.open_ms", open_ms, 1, SPAN_MS_MAX)?;
        check_range("breaker.half_open_probes", half_open_probes.into(), 1, PROBES_MAX)
    }
}

impl QueueSettings {
    /// Changes the circuit breaker. The default is stored as `None`, so that equivalent settings
    /// compare equal.
    pub(super) fn change_breaker(&mut self, change: impl FnOnce(&mut Breaker)) {
        let mut breaker = self.breaker.unwrap_or_default();
        change(&mut breaker);
        self.breaker = (breaker != Breaker::default()).then_some(breaker);
    }
}
