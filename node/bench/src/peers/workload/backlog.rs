//! Backlog workloads: the memory cost of unread records, and the speed of reading them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use tokio::task::JoinSet;

use super::{Bodies, Meter, produce};
use crate::peers::args::{PeersArgs, RunSettings};
use crate::peers::metrics::{Metric, Metrics};
use crate::peers::system::{Purpose, Reader as _, Sender as _, System};
use crate::stats::{Latencies, ResourceUsage};

/// Number of memory samples, taken twice a second. Sampling starts after a pause of the same total
/// length, so that earlier work can finish.
const SAMPLES: u32 = 6;
/// Maximum number of unacknowledged records while filling a log.
const IN_FLIGHT: usize = 1_024;
/// Maximum time that a reader waits for the next record.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

fn records(settings: &RunSettings) -> u64 {
    if settings.short { 100_000 } else { 500_000 }
}

/// Measures the peak resident memory of the idle cluster.
pub async fn memory<S: System>(system: &S) -> Metrics {
    let half_second = Duration::from_millis(500);
    tokio::time::sleep(half_second * SAMPLES).await;
    let roots = system.children().pids();
    let mut peak = 0;
    for _ in 0..SAMPLES {
        peak = peak.max(ResourceUsage::of_trees(&roots).rss_bytes);
        tokio::time::sleep(half_second).await;
    }
    [(Metric::RssMbMax, peak as f64 / f64::from(1 << 20))].into()
}

/// Fills a queue that has no consumers, then measures the peak resident memory.
pub async fn memory_with_backlog<S: System>(
    system: &S,
    name: &str,
    settings: &RunSettings,
    args: &PeersArgs,
) -> anyhow::Result<Metrics> {
    let (messages, batch) = (records(settings), args.batch.max(1) as u64);
    let bodies = Arc::new(Bodies::new(settings.record_bytes));
    let next = Arc::new(AtomicU64::new(0));
    let mut tasks = JoinSet::new();
    for sender in system.senders(name, args.producers.max(1)).await? {
        let (bodies, next) = (Arc::clone(&bodies), Arc::clone(&next));
        tasks.spawn(async move {
            loop {
                let first = next.fetch_add(batch, Ordering::Relaxed);
                if first >= messages {
                    return anyhow::Ok(());
                }
                let count = batch.min(messages - first);
                sender.send_all((0..count).map(|_| bodies.0.clone()).collect()).await?;
            }
        });
    }
    while let Some(result) = tasks.join_next().await {
        result??;
    }
    Ok(memory(system).await)
}

/// Fills a log, then measures reading all of it.
pub async fn drain<S: System>(
    system: &S,
    name: &str,
    settings: &RunSettings,
) -> anyhow::Result<Metrics> {
    let records = records(settings);
    let producer = system.producer(name, Purpose::Throughput).await?;
    let body = Bodies::new(settings.record_bytes).0;
    produce::send(&producer, &body, records, IN_FLIGHT, &mut Latencies::default()).await?;
    let meter = Meter::start(system);
    let mut reader = system.reader(name).await?;
    let mut read = 0;
    while read < records {
        let next = tokio::time::timeout(READ_TIMEOUT, reader.read()).await;
        let next =
            next.with_context(|| format!("timed out after reading {read} of {records} records"))??;
        read += next.len() as u64;
    }
    let mut metrics = meter.stop(records, settings.record_bytes);
    // Reading causes no disk writes, so this metric does not apply.
    metrics.remove(&Metric::DiskBytesPerPayloadByte);
    Ok(metrics)
}
