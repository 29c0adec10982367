//! Measures one producer with a bounded number of unacknowledged records.

use std::collections::VecDeque;

use bytes::Bytes;
use tokio::time::Instant;

use super::{Bodies, Meter};
use crate::peers::args::RunSettings;
use crate::peers::metrics::{Metrics, latency_metrics};
use crate::peers::system::{Producer, Purpose, System};
use crate::stats::Latencies;

/// Runs the workload after an unmeasured warm-up with a tenth as many records.
pub async fn run<S: System>(
    system: &S,
    name: &str,
    settings: &RunSettings,
    window: usize,
) -> anyhow::Result<Metrics> {
    let (short, long) = match window {
        ..=1 => (2_000, 10_000),
        2..=99 => (30_000, 200_000),
        100..=4_999 => (100_000, 500_000),
        5_000.. => (150_000, 1_000_000),
    };
    let records = if settings.short { short } else { long };
    let producer = system.producer(name, Purpose::Throughput).await?;
    let body = Bodies::new(settings.record_bytes).0;
    send(&producer, &body, records / 10, window.max(1), &mut Latencies::default()).await?;
    let mut latencies = Latencies::default();
    let meter = Meter::start(system);
    send(&producer, &body, records, window.max(1), &mut latencies).await?;
    let mut metrics = meter.stop(records, settings.record_bytes);
    metrics.extend(latency_metrics(&latencies));
    Ok(metrics)
}

/// Sends `records` records, at most `window` in flight, and waits until all are acknowledged.
pub(super) async fn send<P: Producer>(
    producer: &P,
    body: &Bytes,
    records: u64,
    window: usize,
    latencies: &mut Latencies,
) -> anyhow::Result<()> {
    let mut pending: VecDeque<(Instant, P::Confirm)> = VecDeque::with_capacity(window);
    for sent in 0.. {
        if sent >= records || pending.len() == window {
            let Some((started, confirm)) = pending.pop_front() else { break };
            P::confirmed(confirm).await?;
            latencies.record(started.elapsed());
        }
        if sent < records {
            let started = Instant::now();
            pending.push_back((started, producer.send(body.clone()).await?));
        }
    }
    Ok(())
}
