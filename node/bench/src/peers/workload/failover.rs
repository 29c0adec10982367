//! Kills the leader with SIGKILL while producing, and measures the longest gap between
//! acknowledgements.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Bodies;
use crate::peers::args::RunSettings;
use crate::peers::metrics::{Metric, Metrics};
use crate::peers::system::{Producer, Purpose, System};

/// Maximum number of unacknowledged records.
pub const IN_FLIGHT: usize = 64;
/// The run is abandoned after this long without an acknowledgement.
const GAP_MAX: Duration = Duration::from_secs(60);
/// Delay before a producer retries after an error.
const RETRY_DELAY: Duration = Duration::from_millis(10);
/// The run ends once acknowledgements have arrived steadily for this long after the failover.
const STABLE_PERIOD: Duration = Duration::from_secs(1);

/// Tracks the gaps between acknowledgements.
struct Gaps {
    last: Instant,
    longest: Duration,
    /// When acknowledgements last resumed after a gap of more than 100 ms.
    resumed: Instant,
}

impl Gaps {
    fn record_ack(&mut self) {
        let gap = self.last.elapsed();
        self.last = Instant::now();
        self.longest = self.longest.max(gap);
        if gap > Duration::from_millis(100) {
            self.resumed = self.last;
        }
    }
}

/// Runs the workload. Each record is resent until it is acknowledged, so a system without
/// deduplication may store some records twice.
pub async fn run<S: System>(
    system: &mut S,
    name: &str,
    settings: &RunSettings,
) -> anyhow::Result<Metrics> {
    let (before, after) = if settings.short { (1, 3) } else { (3, 6) };
    let producer = Arc::new(system.producer(name, Purpose::Failover).await?);
    let body = Bodies::new(settings.record_bytes).0;
    let now = Instant::now();
    let gaps = Arc::new(Mutex::new(Gaps { last: now, longest: Duration::ZERO, resumed: now }));
    let mut tasks = JoinSet::new();
    for _ in 0..IN_FLIGHT {
        tasks.spawn(send_forever(Arc::clone(&producer), body.clone(), Arc::clone(&gaps)));
    }
    tokio::time::sleep(Duration::from_secs(before)).await;
    {
        // Ignore gaps before the kill, such as the time to connect.
        let mut gaps = gaps.lock().unwrap_or_else(PoisonError::into_inner);
        anyhow::ensure!(gaps.last > now, "no record was acknowledged before the leader was killed");
        gaps.longest = Duration::ZERO;
    }
    system.kill_leader(name).await?;
    let killed = Instant::now();
    loop {
        tokio::time::sleep(Duration::from_millis(50)).await;
        let mut gaps = gaps.lock().unwrap_or_else(PoisonError::into_inner);
        let gap = gaps.last.elapsed();
        gaps.longest = gaps.longest.max(gap);
        let is_stable = gap < Duration::from_millis(100) && gaps.resumed.elapsed() > STABLE_PERIOD;
        if killed.elapsed() > Duration::from_secs(after) && is_stable || gap > GAP_MAX {
            break;
        }
    }
    tasks.shutdown().await;
    let gaps = gaps.lock().unwrap_or_else(PoisonError::into_inner);
    Ok([(Metric::LongestGapMs, gaps.longest.as_secs_f64() * 1_000.0)].into())
}

async fn send_forever<P: Producer>(producer: Arc<P>, body: Bytes, gaps: Arc<Mutex<Gaps>>) {
    loop {
        let attempt = async { P::confirmed(producer.send(body.clone()).await?).await };
        match tokio::time::timeout(P::ATTEMPT_TIMEOUT, attempt).await {
            Ok(Ok(())) => gaps.lock().unwrap_or_else(PoisonError::into_inner).record_ack(),
            Ok(Err(_)) => tokio::time::sleep(RETRY_DELAY).await,
            Err(_) => {}
        }
    }
}
