//! Takes samples for the history and the metric of findings, whether or not a client asks for them.
//! The more CPU time a sample needs, the longer the interval.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join};
use kontiki_base::{CpuTimer, NameFilter};
use kontiki_cluster::Cluster;
use tokio::time::{Instant, sleep};

use super::rows::Round;
use super::transfer;
use crate::activity::sample::Sample;
use crate::activity::{Activity, VisibleActivity};
use crate::history::Store;
use crate::state::Monitoring;

/// The delay between the first two samples. Rates are unknown until the second one.
const FIRST_INTERVAL: Duration = Duration::from_secs(1);
const INTERVAL_MIN: Duration = Duration::from_secs(5);
const INTERVAL_MAX: Duration = Duration::from_secs(600);
/// The interval is this multiple of a sample's CPU time, which limits recording to 0.2% of a core.
const IDLE_RATIO: u32 = 500;
/// A sample that is later than this follows a pause of the process, and has no rates.
const DELAY_MAX: Duration = Duration::from_secs(15);

impl Monitoring {
    /// Enables the history with a memory limit, unless that is 0.
    pub fn enable_history(&self, bytes_max: usize) {
        if bytes_max > 0 {
            self.sampler.enable_history(Store::new(bytes_max, self.node.time_ms()));
        }
    }

    /// Updates the findings, and the history if it is enabled. Never returns.
    pub fn record_history<'a>(self: &'a Arc<Self>, cluster: &'a Cluster) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if self.sampler.with_history(|_| ()).is_none() {
                return Box::pin(record(self, cluster)).await;
            }
            let import = transfer::import(self, INTERVAL_MAX);
            join(Box::pin(record(self, cluster)), Box::pin(import)).await;
        })
    }
}

/// The sample from which rates are computed.
struct Baseline {
    sample: Sample,
    at: Instant,
    time_ms: i64,
}

/// Decides when the next sample is due.
#[derive(Default)]
struct Schedule {
    /// The CPU times of the last samples. The lowest counts, so that one expensive sample, such as
    /// the first count of a long backlog, does not cause a gap.
    costs: [Duration; 3],
    /// The pause after the last sample; zero before the first.
    pause: Duration,
}

impl Schedule {
    /// Sets the pause after a sample that needed the CPU time `cost`.
    fn add(&mut self, cost: Duration) {
        self.costs.rotate_left(1);
        self.costs[2] = cost;
        let lowest = self.costs.into_iter().min().unwrap_or_default();
        let interval = (lowest * IDLE_RATIO).clamp(INTERVAL_MIN, INTERVAL_MAX);
        self.pause = if self.pause.is_zero() { FIRST_INTERVAL } else { interval };
    }

    /// Whether a sample that starts `elapsed` after the start of the last one continues it.
    fn is_on_time(&self, elapsed: Duration) -> bool {
        // A large sample can itself take longer than `DELAY_MAX`, but its pause is long too.
        elapsed < self.pause + DELAY_MAX.max(self.pause / 4)
    }
}

async fn record(monitoring: &Arc<Monitoring>, cluster: &Cluster) {
    let (mut before, mut schedule) = (None::<Baseline>, Schedule::default());
    loop {
        let (at, time_ms) = (Instant::now(), monitoring.node.time_ms());
        let earlier = before.take().filter(|it| schedule.is_on_time(at - it.at));
        let sample = Sample::collect(monitoring).await;
        let (timer, cluster) = (CpuTimer::start(), cluster.latest());
        let activity =
            Activity::from_sample(monitoring, &sample, earlier.as_ref().map(|it| &it.sample));
        let activity = Arc::new(activity);
        let all = VisibleActivity::new(Arc::clone(&activity), |_| NameFilter::all(), |_| {});
        monitoring.findings.publish(&all);
        let own_cost = timer.used();
        let round = Round {
            monitoring,
            cluster: &cluster,
            activity: &activity,
            time_ms,
            elapsed: earlier.as_ref().map(|it| at - it.at),
            change: earlier.as_ref().map(|it| (sample.since(&it.sample), it.time_ms)),
        };
        // Every node that records asks this node for a report.
        let nodes = cluster.nodes.iter().filter(|node| !node.is_removed()).count();
        let reports_cost = sample.busy * u32::try_from(nodes).unwrap_or(1);
        let cost = round.record().await + own_cost + reports_cost;
        schedule.add(cost);
        before = Some(Baseline { sample, at, time_ms });
        drop((earlier, activity, all));
        sleep(schedule.pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_samples_are_taken_rarely_and_leave_no_gaps() {
        let (mut schedule, cost) = (Schedule::default(), DELAY_MAX * 2);
        let pauses = [cost; 4].map(|cost| {
            schedule.add(cost);
            schedule.pause
        });
        assert_eq!(pauses, [FIRST_INTERVAL, INTERVAL_MIN, INTERVAL_MAX, INTERVAL_MAX]);
        assert!(schedule.is_on_time(cost + INTERVAL_MAX));
        assert!(!schedule.is_on_time(INTERVAL_MAX * 2));
    }

    #[test]
    fn the_interval_follows_the_lowest_recent_cost() {
        let mut schedule = Schedule::default();
        let pauses = [3, 3, 3, 90, 40, 40, 3].map(|cost_ms| {
            schedule.add(Duration::from_millis(cost_ms));
            schedule.pause.as_secs()
        });
        assert_eq!(pauses, [1, 5, 5, 5, 5, 20, 5]);
    }
}
