//! Measures the CPU time of synchronous code, for background work that limits its own cost. Elapsed
//! time does not suit that purpose: on a busy host, most of it is spent waiting for a core.

use std::time::Duration;

use tokio::time::Instant;

/// Measures the CPU time that the current thread uses. Do not `await` between
/// [`start`](Self::start) and [`used`](Self::used), because the thread then runs other tasks.
#[derive(Debug, Clone, Copy)]
pub struct CpuTimer {
    started: Instant,
    used_before: Duration,
}

impl CpuTimer {
    /// Starts a measurement.
    pub fn start() -> Self {
        Self { started: Instant::now(), used_before: thread_cpu_time() }
    }

    /// Returns the CPU time since the start. It never exceeds the elapsed time, so work costs
    /// nothing while Tokio's clock is paused, and such tests do not depend on the host's speed.
    pub fn used(self) -> Duration {
        thread_cpu_time().saturating_sub(self.used_before).min(self.started.elapsed())
    }
}

#[expect(unsafe_code, reason = "the simulation replaces the clocks of libc, but not of rustix")]
fn thread_cpu_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only to `time`, which outlives it.
    let result = unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    debug_assert_eq!(result, 0, "Linux and macOS have this clock");
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORK: Duration = Duration::from_millis(2);

    fn work() {
        let until = thread_cpu_time() + WORK;
        while thread_cpu_time() < until {
            std::hint::spin_loop();
        }
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the thread must wait without using a core")]
    fn work_counts_and_waiting_does_not() {
        let (timer, wait) = (CpuTimer::start(), Duration::from_millis(200));
        work();
        std::thread::sleep(wait);
        let used = timer.used();
        assert!((WORK..wait).contains(&used), "{used:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn work_costs_nothing_while_the_clock_is_paused() {
        let timer = CpuTimer::start();
        work();
        assert_eq!(timer.used(), Duration::ZERO);
    }
}
