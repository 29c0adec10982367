//! Measures the CPU and memory cost of idle groups and idle connections.

use std::time::Duration;

use anyhow::Context as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_client::v1;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::Bench;
use crate::produce::{Load, TOPIC};
use crate::report::Report;
use crate::stats::Latencies;

/// Number of groups or connections created concurrently.
const CONCURRENCY: usize = 64;
/// Delay before measuring, so that the background tasks that coordinate empty consumer groups have
/// stopped.
const SETTLE_TIME: Duration = Duration::from_secs(6);
/// An `ApiVersions` v0 request frame without a client id.
const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];

/// Measures the same cluster without groups, then with idle groups. Each group has a different
/// committed offset and a nonzero lag.
pub(super) async fn groups(bench: &Bench<'_>) -> anyhow::Result<Vec<Report>> {
    let (client, count) = (bench.cluster.client()?, bench.params.idle);
    bench.cluster.create_topic(&client, TOPIC, 1).await?;
    let mut load = Load::start(&client, 1, bench.args.record_bytes, None).await?;
    load.send(count.into(), 1_024, &mut Latencies::default()).await?;
    let without = measure_idle(bench, "no groups".to_owned(), None).await;
    let (admin, before) = (&client.admin(), bench.cluster.cost().rss_bytes);
    let create = |number: u32| async move {
        let (group, topic) = (format!("group-{number}"), TOPIC.to_owned());
        let offsets = vec![v1::GroupOffset { topic, offset: number.into(), ..Default::default() }];
        let request = v1::ResetOffsetsRequest { group, offsets, ..Default::default() };
        let failures = admin.reset_offsets(request).await?.failures;
        anyhow::ensure!(failures.is_empty(), "failed to commit an offset: {failures:?}");
        Ok(())
    };
    stream::iter(0..count).map(create).buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
    Ok(vec![without, measure_idle(bench, format!("{count} groups, idle"), Some(before)).await])
}

/// Measures idle connections, all to the same node.
pub(super) async fn connections(bench: &Bench<'_>) -> anyhow::Result<Report> {
    kontiki_platform::raise_open_files();
    let (addresses, count) = (bench.cluster.kafka_addresses(), bench.params.idle);
    let before = bench.cluster.cost().rss_bytes;
    let opened =
        stream::iter(0..count).map(|_| connect(&addresses[0])).buffer_unordered(CONCURRENCY);
    let failed =
        || format!("failed to open {count} connections: lower --idle or raise `ulimit -n`");
    let _open: Vec<TcpStream> = opened.try_collect().await.with_context(failed)?;
    Ok(measure_idle(bench, format!("{count} connections, idle"), Some(before)).await)
}

async fn connect(address: &str) -> std::io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(&API_VERSIONS).await?;
    let mut response = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut response).await?;
    Ok(stream)
}

async fn measure_idle(bench: &Bench<'_>, workload: String, rss_before: Option<u64>) -> Report {
    let time = Duration::from_secs(if bench.args.short { 20 } else { 60 });
    sleep(SETTLE_TIME).await;
    let before = bench.cluster.cost();
    sleep(time).await;
    let cost = bench.cluster.cost().since(before);
    let grown = rss_before.map(|before| cost.rss_bytes.saturating_sub(before));
    Report {
        cluster_cpu_share: Some(cost.cpu_s / time.as_secs_f64()),
        rss_mb_max: Some(cost.rss_bytes as f64 / f64::from(1 << 20)),
        kib_each: grown.map(|bytes| bytes as f64 / 1_024.0 / f64::from(bench.params.idle)),
        ..Report::new(workload, bench.args.nodes, 0)
    }
}
