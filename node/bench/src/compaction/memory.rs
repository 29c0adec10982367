//! Compares a node's peak memory with few and with many keys. Both nodes get the same number of
//! records, because a node's caches fill with the data that it writes, whatever the keys are.

use anyhow::Context as _;
use kontiki_client::v1;

use super::sweeps::wait_until_removed;
use super::{ALWAYS_DUE, CHECK_OFTEN, create_topic};
use crate::comparison::Row;
use crate::produce::{Load, TOPIC};
use crate::stats::{Latencies, peak_resident_bytes};
use crate::{BenchArgs, progress};

const VALUE_BYTES: usize = 16;
const IN_FLIGHT: usize = 32_768;
/// Memory should not depend on the number of keys. This ratio allows for the allocator's noise.
const TARGET: f64 = 1.1;
/// Sweeps may use a whole core, which only shortens the run.
const UNTHROTTLED: &str = "broker.compaction.busy_percent_max=100";
/// A key map that the fewer keys of a short run fill, as a million keys fill the default one.
const SMALL_MAP: &str = "broker.compaction.map_bytes_max=2MiB";
const LAG_MIN: &str = "compaction_lag_ms_min";

struct Sample {
    peak_mib: f64,
    sweeps: u64,
}

pub(super) async fn measure(args: &BenchArgs) -> anyhow::Result<Vec<Row>> {
    let many = args.records(None, 1_000_000, 10_000_000);
    let few = many / 10;
    // The extra record supersedes another, whose removal shows that sweeps have reached the end.
    let records = many + 1;
    let samples = [sample(args, few, records).await?, sample(args, many, records).await?];
    let name = format!("{few} and {many} keys");
    let peaks = samples.each_ref().map(|sample| sample.peak_mib);
    Ok(vec![
        Row::measured(format!("{name}: peak memory, MiB"), 0, &[peaks]).with_target(TARGET),
        Row::observed(format!("{name}: sweeps"), samples.map(|sample| sample.sweeps)),
    ])
}

/// Produces to a compacted topic on a new node, and compacts all of it.
async fn sample(args: &BenchArgs, keys: u64, records: u64) -> anyhow::Result<Sample> {
    progress(&format!("measuring memory with {keys} keys"));
    let mut settings = vec![CHECK_OFTEN, UNTHROTTLED];
    settings.extend(args.short.then_some(SMALL_MAP));
    let cluster = BenchArgs { nodes: 1, ..args.clone() }.cluster_with(&settings).await?;
    let client = cluster.client()?;
    // Delay the sweeps until all records are written. Otherwise the size of their key maps would
    // depend on how far they fall behind the producer.
    let [policy, ratio] = ALWAYS_DUE;
    create_topic(&client, TOPIC, &[policy, ratio, (LAG_MIN, "86400000")]).await?;
    let mut load = Load::start(&client, 1, VALUE_BYTES, None).await?.with_keys(TOPIC, keys);
    load.send(records, IN_FLIGHT, &mut Latencies::default()).await?;
    let (topic, reset) = (TOPIC.to_owned(), vec![LAG_MIN.to_owned()]);
    client
        .admin()
        .alter_topic(v1::AlterTopicRequest { topic, reset, ..Default::default() })
        .await?;
    let totals = wait_until_removed(&cluster, records - keys).await?;
    let peak = cluster.pids().first().copied().and_then(peak_resident_bytes);
    let peak = peak.context("failed to read the node's peak memory from /proc")?;
    Ok(Sample { peak_mib: peak as f64 / f64::from(1 << 20), sweeps: totals.sweeps })
}
