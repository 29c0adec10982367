//! Returns freed memory to the operating system. Otherwise glibc retains it, and a node's resident
//! memory stays at its peak.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

const INTERVAL: Duration = Duration::from_secs(10);
/// CPU time per check interval from which the node counts as busy. A busy node keeps its freed
/// memory for reuse.
const BUSY: Duration = Duration::from_secs(1);

/// Trims the heap whenever the node becomes idle. Never returns.
pub async fn run() {
    let mut schedule = Schedule::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let used = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
        if schedule.is_due(used) {
            // Fails only during runtime shutdown.
            let _ = tokio::task::spawn_blocking(kontiki_platform::trim_heap).await;
        }
    }
}

/// Decides when to return freed memory to the operating system, based on recent CPU use.
#[derive(Default)]
struct Schedule {
    checked: Duration,
    trimmed: Duration,
}

impl Schedule {
    fn is_due(&mut self, used: Duration) -> bool {
        let is_quiet = used.saturating_sub(std::mem::replace(&mut self.checked, used)) < BUSY;
        // The threshold is low, because background compactions free memory while using little CPU.
        let is_due = is_quiet && used.saturating_sub(self.trimmed) >= BUSY / 10;
        if is_due {
            self.trimmed = used;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_heap_is_trimmed_after_work_and_not_during_it() {
        let mut schedule = Schedule::default();
        let due = [5_000, 9_000, 9_050, 9_060, 9_300]
            .map(|used_ms| schedule.is_due(Duration::from_millis(used_ms)));
        assert_eq!(due, [false, false, true, false, true]);
    }
}
