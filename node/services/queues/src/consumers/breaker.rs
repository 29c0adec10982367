//! A queue's circuit breaker, on its leader: pauses delivery when the failure rate is too high.
//!
//! The breaker samples the queue's counters of acknowledged and failed deliveries, not individual
//! messages. Its state is not replicated; a new leader starts with a closed breaker.
//!
//! Memory: at most [`SAMPLES`] samples of 32 bytes.

use std::collections::VecDeque;
use std::time::Duration;

use kontiki_state::queue::{self, Totals};
use tokio::time::Instant;

/// How often the circuit breaker samples the delivery counters during one failure-rate window. A
/// delivery can therefore count for up to one sample interval longer than the window.
const SAMPLES: usize = 16;

/// The state of a circuit breaker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum BreakerState {
    /// The queue has no circuit breaker.
    #[default]
    Off,
    /// Messages are delivered.
    Closed,
    /// Nothing is delivered.
    Open,
    /// A few trial messages are delivered to test whether consumers have recovered.
    HalfOpen,
}

impl BreakerState {
    /// Returns the state's number in messages between nodes and in metrics.
    pub fn number(self) -> u8 {
        match self {
            Self::Off => 0,
            Self::Closed => 1,
            Self::Open => 2,
            Self::HalfOpen => 3,
        }
    }

    /// Decodes a state received from another node.
    pub fn from_number(number: u8) -> Self {
        match number {
            1 => Self::Closed,
            2 => Self::Open,
            3 => Self::HalfOpen,
            _ => Self::Off,
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum Phase {
    Closed,
    Open { until: Instant },
    HalfOpen { since: Totals },
}

#[derive(Debug)]
pub(super) struct Breaker {
    settings: queue::Breaker,
    phase: Phase,
    /// Samples of the acknowledged and failed counters within the window, oldest first.
    samples: VecDeque<(Instant, u64, u64)>,
}

impl Breaker {
    pub(super) fn new(settings: queue::Breaker) -> Self {
        Self { settings, phase: Phase::Closed, samples: VecDeque::new() }
    }

    pub(super) fn settings(&self) -> queue::Breaker {
        self.settings
    }

    pub(super) fn state(&self, now: Instant) -> BreakerState {
        match self.phase {
            Phase::Closed => BreakerState::Closed,
            Phase::Open { until } if until > now => BreakerState::Open,
            Phase::Open { .. } | Phase::HalfOpen { .. } => BreakerState::HalfOpen,
        }
    }

    /// Updates the circuit breaker from the queue's delivery counters. Returns how many messages
    /// may be delivered (`None`: unlimited) and, if the breaker is open, when it becomes half-open.
    pub(super) fn update(
        &mut self,
        now: Instant,
        totals: &Totals,
    ) -> (Option<u32>, Option<Instant>) {
        if let Phase::Open { until } = self.phase
            && until <= now
        {
            self.phase = Phase::HalfOpen { since: *totals };
        }
        match self.phase {
            Phase::Open { until } => (Some(0), Some(until)),
            Phase::HalfOpen { since } => self.update_half_open(now, since, totals),
            Phase::Closed => {
                if self.should_open(now, totals) {
                    self.open(now)
                } else {
                    (None, None)
                }
            }
        }
    }

    fn update_half_open(
        &mut self,
        now: Instant,
        since: Totals,
        totals: &Totals,
    ) -> (Option<u32>, Option<Instant>) {
        let probes = u64::from(self.settings.half_open_probes);
        let delta = |count: fn(&Totals) -> u64| count(totals).saturating_sub(count(&since));
        let succeeded = delta(|totals| totals.acknowledged);
        if delta(|totals| totals.failed) > 0 {
            return self.open(now);
        }
        if succeeded >= probes {
            self.phase = Phase::Closed;
            self.samples.clear();
            self.should_open(now, totals);
            return (None, None);
        }
        let ended = succeeded + delta(|totals| totals.released);
        let in_flight = delta(|totals| totals.acquired).saturating_sub(ended);
        let left = probes.saturating_sub(succeeded + in_flight);
        (Some(u32::try_from(left).unwrap_or(u32::MAX)), None)
    }

    fn open(&mut self, now: Instant) -> (Option<u32>, Option<Instant>) {
        let until = now + millis(self.settings.open_ms);
        self.phase = Phase::Open { until };
        self.samples.clear();
        (Some(0), Some(until))
    }

    /// Whether the breaker must open because too many recent deliveries have failed.
    fn should_open(&mut self, now: Instant, totals: &Totals) -> bool {
        let queue::Breaker { window_ms, failure_milli, min_attempts, .. } = self.settings;
        let window = millis(window_ms);
        let interval = window / u32::try_from(SAMPLES).expect("SAMPLES fits in u32");
        // Drop samples older than the failure-rate window, but keep the newest of them as the
        // baseline for the counters.
        while self.samples.get(1).is_some_and(|(at, ..)| now.duration_since(*at) >= window) {
            self.samples.pop_front();
        }
        let fresh = self.samples.back().is_some_and(|(at, ..)| now.duration_since(*at) < interval);
        if !fresh {
            self.samples.push_back((now, totals.acknowledged, totals.failed));
        }
        let Some((_, acknowledged, failed)) = self.samples.front() else { return false };
        let failed = totals.failed.saturating_sub(*failed);
        let attempts = totals.acknowledged.saturating_sub(*acknowledged) + failed;
        attempts >= min_attempts.into() && failed * 1_000 >= attempts * u64::from(failure_milli)
    }
}

/// Converts a setting in milliseconds to a duration.
pub fn millis(millis: i64) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn totals(acknowledged: u64, failed: u64, in_flight: u64) -> Totals {
        let acquired = acknowledged + failed + in_flight;
        Totals { acknowledged, failed, acquired, ..Totals::default() }
    }

    fn breaker() -> Breaker {
        Breaker::new(queue::Breaker {
            window_ms: 1_600,
            failure_milli: 500,
            min_attempts: 4,
            open_ms: 1_000,
            half_open_probes: 2,
        })
    }

    #[test]
    fn opens_at_the_failure_rate_and_closes_after_probes() {
        let mut breaker = breaker();
        let begin = Instant::now();
        let at = |ms| begin + Duration::from_millis(ms);
        assert_eq!(breaker.update(at(0), &totals(100, 50, 0)), (None, None));
        // The breaker stays closed in the next two updates: the first has too few deliveries, and
        // the second too low a failure rate.
        assert_eq!(breaker.update(at(1), &totals(100, 53, 0)), (None, None));
        assert_eq!(breaker.update(at(2), &totals(104, 53, 0)), (None, None));
        assert_eq!(breaker.update(at(3), &totals(104, 54, 0)).0, Some(0));
        assert_eq!(breaker.state(at(3)), BreakerState::Open);
        assert_eq!(breaker.update(at(900), &totals(104, 54, 0)), (Some(0), Some(at(1_003))));
        assert_eq!(breaker.state(at(1_003)), BreakerState::HalfOpen);
        assert_eq!(breaker.update(at(1_003), &totals(104, 54, 0)).0, Some(2));
        assert_eq!(breaker.update(at(1_004), &totals(104, 54, 2)).0, Some(0));
        assert_eq!(breaker.update(at(1_005), &totals(105, 54, 1)).0, Some(0));
        // The half-open breaker delivers trial messages. If one is released, it has neither
        // succeeded nor failed, so another trial is allowed.
        let released = Totals { released: 1, ..totals(105, 54, 1) };
        assert_eq!(breaker.update(at(1_006), &released).0, Some(1));
        assert_eq!(breaker.update(at(1_007), &totals(106, 54, 0)), (None, None));
        assert_eq!(breaker.state(at(1_007)), BreakerState::Closed);
        // Deliveries from before the breaker closed no longer count toward its failure rate.
        assert_eq!(breaker.update(at(1_008), &totals(106, 57, 0)).0, None);
    }

    #[test]
    fn a_failed_probe_reopens_the_breaker() {
        let mut breaker = breaker();
        let begin = Instant::now();
        breaker.update(begin, &totals(0, 0, 4));
        assert_eq!(breaker.update(begin, &totals(0, 4, 0)).0, Some(0));
        let later = begin + Duration::from_secs(1);
        assert_eq!(breaker.update(later, &totals(0, 4, 0)).0, Some(2));
        let again = later + Duration::from_secs(1);
        assert_eq!(breaker.update(later, &totals(1, 5, 0)), (Some(0), Some(again)));
        assert_eq!(breaker.state(later), BreakerState::Open);
    }

    #[test]
    fn failures_before_the_window_do_not_count() {
        let mut breaker = breaker();
        let mut now = Instant::now();
        for failed in 0..100 {
            assert_eq!(breaker.update(now, &totals(0, failed, 0)).0, None, "{failed}");
            assert!(breaker.samples.len() <= SAMPLES + 2);
            // These failures are so far apart that no time window has the `min_attempts` deliveries
            // needed to open the breaker.
            now += Duration::from_millis(800);
        }
    }
}
