//! Measures how late a node's timers, control messages and entries are, so that elections and
//! copies can tell an overloaded cluster from a failed one.

use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_lock::Mutex;
use tokio::time::Instant;

use crate::metrics::Metrics;
use crate::mutant::{self, Mutant};
use crate::options::Options;

/// Interval of the timer whose delay is measured.
const TICK: Duration = Duration::from_millis(250);
/// The half-life of the delays that extend the patience. Pauses recur while an overload lasts.
const PATIENCE_HALF_LIFE_MS: u64 = 10_000;
/// A link is congested if clients' entries wait this long for it.
const CONGESTED_WAIT: Duration = Duration::from_millis(50);
/// A link counts as congested for this long after such a wait.
const CONGESTION_TTL: Duration = Duration::from_millis(500);
/// On a congested link, clients get this many bytes for each byte of a catch-up or copy.
pub(crate) const CLIENT_WEIGHT: u64 = 4;
/// The longest time for which one part of a copy yields, so that every copy finishes.
const YIELD_MAX: Duration = Duration::from_secs(4);

/// The maximum of recent delays, which decays exponentially. By default it decays fast, so that one
/// pause does not look like a lasting shortage.
#[derive(Clone, Copy, Default)]
pub(crate) struct Peak<const HALF_LIFE_MS: u64 = 1_500>(Option<(Duration, Instant)>);

impl<const HALF_LIFE_MS: u64> Peak<HALF_LIFE_MS> {
    pub(crate) fn record(&mut self, delay: Duration) {
        self.0 = Some((delay.max(self.get()), Instant::now()));
    }

    pub(crate) fn get(self) -> Duration {
        let Some((delay, at)) = self.0 else { return Duration::ZERO };
        delay.mul_f64((-at.elapsed().div_duration_f64(Duration::from_millis(HALF_LIFE_MS))).exp2())
    }
}

/// The recent delays of one node.
pub(crate) struct Load {
    patience: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    next_tick: Option<Instant>,
    scheduling: Peak,
    control: Peak<PATIENCE_HALF_LIFE_MS>,
    sending: Peak,
    congested_at: Option<Instant>,
    /// The bytes of clients' entries that have waited for a link.
    delayed_bytes: u64,
}

impl Load {
    pub(crate) fn new(options: &Options) -> Arc<Self> {
        let patience = Duration::from_millis(options.leader_patience_ms);
        Arc::new(Self { patience, state: Mutex::default() })
    }

    pub(crate) fn scheduling_delay(&self) -> Duration {
        let state = self.state.lock();
        // After a pause, the caller may run before the timer that measures it.
        state.scheduling.get().max(state.next_tick.map_or(Duration::ZERO, |at| at.elapsed()))
    }

    /// Records the round-trip time of a control message.
    pub(crate) fn record_control(&self, round_trip: Duration) {
        self.state.lock().control.record(round_trip);
    }

    /// Returns how late a heartbeat or its response may currently be without any failure.
    pub(crate) fn control_delay(&self) -> Duration {
        let control = self.state.lock().control.get();
        control.max(self.scheduling_delay())
    }

    /// Returns how long a connected leader may be silent: `raft.leader_patience_ms`, and up to 2.5
    /// times that after recent delays.
    pub(crate) fn patience(&self) -> Duration {
        if mutant::is(Mutant::HeartbeatsBehindEntries) {
            return Duration::ZERO;
        }
        self.patience + (self.control_delay() * 4).min(self.patience * 3 / 2)
    }

    /// Records that `bytes` of clients' entries were sent after waiting for their link.
    pub(crate) fn record_send(&self, wait: Duration, bytes: usize) {
        let mut state = self.state.lock();
        state.sending.record(wait);
        state.delayed_bytes += bytes as u64;
        if wait >= CONGESTED_WAIT {
            state.congested_at = Some(Instant::now());
        }
    }

    /// Returns how long clients' entries have recently waited for any link.
    pub(crate) fn send_delay(&self) -> Duration {
        self.state.lock().sending.get()
    }

    pub(crate) fn delayed_bytes(&self) -> u64 {
        self.state.lock().delayed_bytes
    }

    /// While a link is congested, delays `bytes` of a copy until clients have had their share.
    pub(crate) async fn yield_to_clients(&self, bytes: u64) {
        let (started, share) =
            (Instant::now(), self.state.lock().delayed_bytes + bytes * CLIENT_WEIGHT);
        let must_wait = || {
            let state = self.state.lock();
            state.congested_at.is_some_and(|at| at.elapsed() < CONGESTION_TTL)
                && state.delayed_bytes < share
        };
        while must_wait() && started.elapsed() < YIELD_MAX {
            tokio::time::sleep(CONGESTED_WAIT).await;
        }
    }
}

/// Measures the scheduling delay and updates the metrics, until the node stops.
pub(crate) async fn run(load: Weak<Load>, metrics: Metrics) {
    loop {
        let next_tick = Instant::now() + TICK;
        if let Some(load) = load.upgrade() {
            let mut state = load.state.lock();
            if let Some(due) = state.next_tick.replace(next_tick) {
                state.scheduling.record(due.elapsed());
                state.control.record(due.elapsed());
            }
            metrics.scheduling_delay.set(state.scheduling.get().as_secs_f64());
            metrics.send_delay.set(state.sending.get().as_secs_f64());
        } else {
            return;
        }
        tokio::time::sleep_until(next_tick).await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::time::{advance, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_extends_patience_up_to_its_limit_for_a_while() {
        let load = Load::new(&Options::default());
        tokio::spawn(run(Arc::downgrade(&load), Metrics::default()));
        sleep(TICK * 4).await;
        assert_eq!(load.patience().as_millis() / 100, 20);
        advance(Duration::from_secs(3)).await;
        assert_eq!(load.patience(), Duration::from_secs(5));
        sleep(Duration::from_millis(PATIENCE_HALF_LIFE_MS * 8)).await;
        assert_eq!(load.patience().as_millis() / 100, 20);
    }

    #[tokio::test(start_paused = true)]
    async fn a_copy_yields_only_on_a_congested_link_until_clients_had_their_share() {
        let load = Load::new(&Options::default());
        assert!(load.yield_to_clients(1_000).now_or_never().is_some());
        load.record_send(CONGESTED_WAIT, 1_000);
        let mut copy = Box::pin(load.yield_to_clients(1_000));
        for _ in 0..CLIENT_WEIGHT {
            assert!(copy.as_mut().now_or_never().is_none());
            load.record_send(CONGESTED_WAIT, 1_000);
            sleep(CONGESTED_WAIT * 2).await;
        }
        assert!(copy.now_or_never().is_some());
    }
}
