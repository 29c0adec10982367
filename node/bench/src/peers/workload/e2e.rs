//! Measures end-to-end latency from producer to consumer at a constant rate.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{Bodies, Meter};
use crate::peers::args::RunSettings;
use crate::peers::metrics::{Metrics, latency_metrics};
use crate::peers::system::{Producer, Purpose, Reader as _, System};
use crate::stats::Latencies;

/// Maximum number of unacknowledged records: several seconds of traffic.
const UNCONFIRMED_MAX: usize = 20_000;

/// Runs the workload. Each body starts with its scheduled send time, so that a producer that falls
/// behind does not make latencies look lower than they are (coordinated omission).
pub async fn run<S: System>(
    system: &S,
    name: &str,
    settings: &RunSettings,
    rate: u64,
) -> anyhow::Result<Metrics> {
    let rate = rate.max(1);
    let records = rate * if settings.short { 5 } else { 30 };
    let mut reader = system.reader(name).await?;
    let producer = system.producer(name, Purpose::Latency).await?;
    let bodies = Bodies::new(settings.record_bytes);
    let meter = Meter::start(system);
    let epoch = Instant::now();
    let (confirms, mut unconfirmed) = mpsc::channel(UNCONFIRMED_MAX);
    let sending = tokio::spawn(async move {
        for number in 0..records {
            let due = Duration::from_nanos(number * 1_000_000_000 / rate);
            if let Some(early) = due.checked_sub(epoch.elapsed()).filter(|e| e.as_micros() > 500) {
                tokio::time::sleep(early).await;
            }
            let confirm = producer.send(bodies.with_timestamp(due)).await?;
            if confirms.send(confirm).await.is_err() {
                break;
            }
        }
        anyhow::Ok(producer)
    });
    let confirming = tokio::spawn(async move {
        while let Some(confirm) = unconfirmed.recv().await {
            S::Producer::confirmed(confirm).await?;
        }
        anyhow::Ok(())
    });
    let mut latencies = Latencies::default();
    let reading = async {
        let mut read = 0;
        while read < records {
            for due in reader.read().await? {
                latencies.record(epoch.elapsed().saturating_sub(due));
                read += 1;
            }
        }
        anyhow::Ok(())
    };
    // Stop at the first error, so that the reader does not wait for records that were never sent.
    tokio::try_join!(async { sending.await? }, async { confirming.await? }, reading)?;
    let mut metrics = meter.stop(records, settings.record_bytes);
    metrics.extend(latency_metrics(&latencies));
    Ok(metrics)
}
