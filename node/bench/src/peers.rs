//! Other brokers beside ours. All of it is in the crate kontiki-peers.

use std::io::Write as _;

use kontiki_peers::{Ground, PeersArgs, run as compare, table};

use super::BenchArgs;
use crate::commands;

/// Says on the standard error how far it is. Where nobody reads it, it goes on.
fn tell(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Prints the comparison: a table, or a JSON object for each of its rows.
pub async fn run(args: &BenchArgs, own: &PeersArgs, json: bool) -> anyhow::Result<()> {
    let ground = Ground {
        kontiki: args.binary()?,
        config: args.config.clone(),
        dir: args.dir.clone(),
        nodes: args.nodes,
        record_bytes: args.record_bytes,
        short: args.short,
        repetitions: args.repetitions(),
    };
    let rows = compare(&ground, own, &tell).await?;
    if json {
        for row in &rows {
            commands::print(&(serde_json::to_string(row)? + "\n"))?;
        }
    } else {
        commands::print(&table::table(&rows))?;
    }
    Ok(())
}
