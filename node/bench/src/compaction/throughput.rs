//! Compares producing to a topic that is compacted continuously with the same load on a topic that
//! is not. The topics alternate, so that a temporary slowdown of the machine affects both.

use std::time::{Duration, Instant};

use anyhow::ensure;

use super::sweeps::{Totals, wait_until_removed};
use super::{ALWAYS_DUE, CHECK_OFTEN, create_topic};
use crate::comparison::Row;
use crate::produce::Load;
use crate::stats::Latencies;
use crate::{BenchArgs, progress};

/// Number of rounds. The median is reported.
const ROUNDS: usize = 5;
const IN_FLIGHT: usize = 1_024;
/// The lowest desired ratio to the throughput without compaction.
const TARGET: f64 = 0.7;
/// Time before each sample in which the nodes free the space of the previous one.
const PAUSE: Duration = Duration::from_secs(1);

pub(super) async fn measure(args: &BenchArgs, keys: u64) -> anyhow::Result<Vec<Row>> {
    progress("measuring the throughput during compaction");
    let cluster = args.cluster_with(&[CHECK_OFTEN]).await?;
    let client = cluster.client()?;
    let mut loads = Vec::new();
    for (topic, settings) in [("plain", &ALWAYS_DUE[..0]), ("compacted", &ALWAYS_DUE[..])] {
        create_topic(&client, topic, settings).await?;
        let load = Load::start(&client, 1, args.record_bytes, None).await?;
        let mut load = load.with_keys(topic, keys);
        // Write each key once, so that every later record supersedes one.
        load.send(keys, IN_FLIGHT, &mut Latencies::default()).await?;
        loads.push(load);
    }
    let records = args.records(None, 40_000, 200_000);
    let mut rates = [[0.0; 2]; ROUNDS];
    let (mut sweeps, mut removed, mut superseded) = ([0; 2], [0; 2], 0);
    for round in &mut rates {
        for (side, load) in loads.iter_mut().enumerate() {
            // Sweeps that continue after the load must not slow down the baseline.
            wait_until_removed(&cluster, superseded).await?;
            tokio::time::sleep(PAUSE).await;
            let before = Totals::of(&cluster).await?;
            let started = Instant::now();
            load.send(records, IN_FLIGHT, &mut Latencies::default()).await?;
            round[side] = records as f64 / started.elapsed().as_secs_f64();
            let after = Totals::of(&cluster).await?;
            sweeps[side] += after.sweeps - before.sweeps;
            removed[side] += after.removed_records - before.removed_records;
        }
        superseded += records;
    }
    ensure!(removed[1] > 0, "compaction removed no record during the measurement: lower --keys");
    Ok(vec![
        Row::measured("produce: records/s", 0, &rates).with_target_min(TARGET),
        Row::observed("records produced", [records * ROUNDS as u64; 2]),
        Row::observed("records removed meanwhile", removed),
        Row::observed("sweeps finished meanwhile", sweeps),
    ])
}
