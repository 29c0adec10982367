//! Starts the two clusters of `bench aged`; the workload is in the crate kontiki-aged.

use std::io::Write as _;

use kontiki_aged::{AgedArgs, Target, check, table};

use super::cluster::Cluster;
use super::produce::noise;
use super::{BenchArgs, Connections};
use crate::commands;

/// Prints a table, or a JSON object for each of its rows.
pub async fn run(args: &BenchArgs, own: &AgedArgs, json: bool) -> anyhow::Result<()> {
    anyhow::ensure!(
        args.compare.is_empty()
            && args.repetitions.is_none()
            && args.connections == Connections::Plain,
        "bench aged compares two clusters itself: leave out --compare, --repetitions, --tls and \
         --users, and name another binary with --binary"
    );
    let target = |cluster: &Cluster| {
        let client = cluster.client()?;
        let (addresses, http_address) = (cluster.addresses(), cluster.http_address());
        anyhow::Ok(Target { client, addresses, http_address, pids: cluster.pids() })
    };
    let (fresh, aged) = (args.cluster().await?, args.cluster().await?);
    // The run continues if nobody reads its progress.
    let progress = |line: &str| drop(writeln!(std::io::stderr(), "{line}"));
    let body = noise(args.record_bytes).into();
    let rows = own.run([&target(&fresh)?, &target(&aged)?], args.short, &body, &progress).await?;
    if json {
        for row in &rows {
            commands::print(&(serde_json::to_string(row)? + "\n"))?;
        }
    } else {
        commands::print(&table(&rows))?;
    }
    check(&rows)
}
