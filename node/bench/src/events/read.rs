//! Compares the latency of reading a stream, and a node's peak memory, with few and with many
//! streams. Both nodes get the same number of events, because a node's caches fill with the data
//! that it writes, whatever the streams are.

use std::time::Instant;

use anyhow::{Context as _, ensure};
use kontiki_client::events::{Append, EventStore, Read, Selection, new_event};

use super::{EVENT_TYPE, ROUNDS, STREAMS};
use crate::cluster::Cluster;
use crate::comparison::Row;
use crate::queue::run_tasks;
use crate::stats::{Latencies, peak_resident_bytes};
use crate::{BenchArgs, progress};

/// Number of streams that are read. Each is read only once, so that no earlier read has cached it.
const PROBES: u64 = 500;
const PROBE_EVENTS: u64 = 100;
const DATA: &str = r#"{"total":123456}"#;
/// An append is never split. This many events fill a batch about as single appends would.
const APPEND_EVENTS: u64 = 100;
const APPENDS_IN_FLIGHT: usize = 128;
const LATENCY_TARGET: f64 = 1.5;
/// Memory should not depend on the number of streams. This ratio allows for the allocator's noise.
const MEMORY_TARGET: f64 = 1.1;

/// Assigns the events of a store to its streams.
#[derive(Debug, Clone, Copy)]
struct Layout {
    streams: u64,
    /// One in this many events belongs to a stream that is read.
    gap: u64,
}

impl Layout {
    /// Returns the layouts with few and with `many` streams.
    fn pair(many: u64) -> [Self; 2] {
        let gap = (many - PROBES).div_ceil(PROBES * PROBE_EVENTS) + 1;
        [STREAMS, many].map(|streams| Self { streams, gap })
    }

    fn events(self) -> u64 {
        self.gap * PROBES * PROBE_EVENTS
    }

    fn stream_of(self, event: u64) -> String {
        let turn = event / self.gap;
        if event.is_multiple_of(self.gap) {
            return self.probe(turn % PROBES);
        }
        format!("stream-{:09}", (event - turn - 1) % (self.streams - PROBES))
    }

    /// Returns the name of a stream that is read. These names are spread over the whole index.
    fn probe(self, number: u64) -> String {
        format!("stream-{:09}-read", number * self.streams / PROBES)
    }
}

/// A single node with a filled store.
struct Sample {
    cluster: Cluster,
    store: EventStore,
    layout: Layout,
}

pub(super) async fn measure(args: &BenchArgs, streams: u64) -> anyhow::Result<Vec<Row>> {
    let [few, many] = Layout::pair(streams);
    progress(&format!("appending {} events to each of two nodes", many.events()));
    // One after the other, so that the nodes cannot choose the same ports.
    let samples = [Sample::start(args, few).await?, Sample::start(args, many).await?];
    tokio::try_join!(samples[0].fill(), samples[1].fill())?;
    progress("measuring the latency of reads");
    let mut medians = Vec::new();
    for round in 0..ROUNDS as u64 {
        let mut latencies = [Latencies::default(), Latencies::default()];
        for probe in (round..PROBES).step_by(ROUNDS) {
            for (sample, latencies) in samples.iter().zip(&mut latencies) {
                Box::pin(sample.read(probe, latencies)).await?;
            }
        }
        medians.push(latencies.map(|side| side.quantile_ms(0.5).unwrap_or_default()));
    }
    let peaks = [samples[0].peak_mib()?, samples[1].peak_mib()?];
    let name = format!("{STREAMS} and {streams} streams");
    Ok(vec![
        Row::measured(format!("{name}: read {PROBE_EVENTS} events, ms"), 2, &medians)
            .with_target(LATENCY_TARGET),
        Row::measured(format!("{name}: peak memory, MiB"), 0, &[peaks]).with_target(MEMORY_TARGET),
    ])
}

impl Sample {
    async fn start(args: &BenchArgs, layout: Layout) -> anyhow::Result<Self> {
        let cluster = Box::pin(BenchArgs { nodes: 1, ..args.clone() }.cluster()).await?;
        let store = cluster.client()?.events("events");
        Box::pin(store.create()).await?;
        Ok(Self { cluster, store, layout })
    }

    async fn fill(&self) -> anyhow::Result<()> {
        let layout = self.layout;
        let event = move |number: u64| {
            let mut event = new_event(layout.stream_of(number), EVENT_TYPE, DATA);
            // Ascending ids load faster than random ones, and reads do not use their index.
            event.id = format!("{number:010}");
            event
        };
        run_tasks(APPENDS_IN_FLIGHT, |task| {
            let store = self.store.clone();
            async move {
                let appends = layout.events() / APPEND_EVENTS;
                for number in (task as u64..appends).step_by(APPENDS_IN_FLIGHT) {
                    let numbers = number * APPEND_EVENTS..(number + 1) * APPEND_EVENTS;
                    let append = Append::new().events(numbers.map(event));
                    store.append(append).await?;
                }
                anyhow::Ok(())
            }
        })
        .await
    }

    async fn read(&self, probe: u64, latencies: &mut Latencies) -> anyhow::Result<()> {
        let (stream, started) = (self.layout.probe(probe), Instant::now());
        let mut pages = self.store.pages(Read::new(Selection::stream(&stream)));
        let mut count = 0;
        while let Some(page) = pages.next().await? {
            count += page.events.len() as u64;
        }
        latencies.record(started.elapsed());
        ensure!(count == PROBE_EVENTS, "{stream} has {count} events, expected {PROBE_EVENTS}");
        Ok(())
    }

    fn peak_mib(&self) -> anyhow::Result<f64> {
        let peak = self.cluster.pids().first().copied().and_then(peak_resident_bytes);
        let peak = peak.context("failed to read the node's peak memory from /proc")?;
        Ok(peak as f64 / f64::from(1 << 20))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn both_stores_have_their_streams_and_the_same_number_of_events() {
        let layouts = Layout::pair(60_001);
        assert_eq!(layouts[0].events(), layouts[1].events());
        for (layout, streams) in layouts.into_iter().zip([10_000, 60_001]) {
            let mut counts = BTreeMap::<String, u64>::new();
            for event in 0..layout.events() {
                *counts.entry(layout.stream_of(event)).or_default() += 1;
            }
            assert_eq!(counts.len(), streams);
            assert!((0..PROBES).all(|probe| counts[&layout.probe(probe)] == PROBE_EVENTS));
        }
    }
}
