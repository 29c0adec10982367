//! `kontiki cluster rebalance`: distributes shards and leaders evenly.

use clap::Args;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};

use super::waiting::{self, Found};
use crate::commands::CommandError;
use crate::commands::globals::ms;
use crate::commands::output::{self, line, list};

/// Arguments of `cluster rebalance`.
#[derive(Debug, Args)]
pub struct RebalanceArgs {
    /// Show the planned moves without making them
    #[arg(long)]
    dry_run: bool,
    /// Wait up to this long for all shard moves to complete, such as 10min
    #[arg(long, value_name = "TIME", value_parser = ms::<u64>, conflicts_with = "dry_run")]
    wait: Option<u64>,
}

pub(super) async fn run(
    admin: &Admin,
    args: RebalanceArgs,
    json: bool,
) -> Result<(), CommandError> {
    let dry_run = args.dry_run;
    let answer = admin.rebalance(v1::RebalanceRequest { dry_run }).await?;
    if json {
        if let Some(wait_ms) = args.wait {
            waiting::until(admin, wait_ms, json, |seen| moved(seen, &answer.moves)).await?;
        }
        let moves = answer.moves.iter();
        let moves = moves.map(|its| json!({ "shard": its.shard, "from": its.from, "to": its.to }));
        let transfers = answer.transfers.iter();
        let transfers =
            transfers.map(|its| json!({ "shard": its.shard, "from": its.from, "to": its.to }));
        return output::json(&json!({
            "dry_run": dry_run,
            "moves": moves.collect::<Value>(),
            "transfers": transfers.collect::<Value>(),
        }));
    }
    show(&answer, dry_run)?;
    if let Some(wait_ms) = args.wait {
        waiting::until(admin, wait_ms, json, |seen| moved(seen, &answer.moves)).await?;
        line("All shard moves are complete")?;
    }
    Ok(())
}

fn show(answer: &v1::RebalanceResponse, dry_run: bool) -> Result<(), CommandError> {
    let moves = answer.moves.iter().map(|its| {
        vec!["replicas".to_owned(), its.shard.to_string(), list(&its.from), list(&its.to)]
    });
    let transfers = answer.transfers.iter().map(|its| {
        let (from, to) = (its.from.to_string(), its.to.to_string());
        vec!["leadership".to_owned(), its.shard.to_string(), from, to]
    });
    let rows: Vec<_> = moves.chain(transfers).collect();
    if rows.is_empty() {
        return line("The cluster is already balanced");
    }
    line(if dry_run { "Would move:" } else { "Moving:" })?;
    output::table(&["WHAT", "SHARD", "FROM", "TO"], &rows)
}

/// Checks whether every shard has its planned voters and no move is in progress.
fn moved(seen: &v1::DescribeClusterResponse, moves: &[v1::rebalance_response::Move]) -> Found {
    let sorted = |nodes: &[u32]| {
        let mut nodes = nodes.to_vec();
        nodes.sort_unstable();
        nodes
    };
    let is_there = |shard: &v1::ShardDescription| {
        let its = moves.iter().find(|its| its.shard == shard.shard);
        shard.moving.is_empty() && its.is_none_or(|its| sorted(&its.to) == sorted(&shard.voters))
    };
    let left: Vec<u32> =
        seen.shards.iter().filter(|shard| !is_there(shard)).map(|shard| shard.shard).collect();
    if left.is_empty() {
        return Found::Done;
    }
    Found::Waits(format!("shards still moving ({}): {}", left.len(), list(&left)))
}
