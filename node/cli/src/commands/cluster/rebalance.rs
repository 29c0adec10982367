//! `kontiki cluster rebalance`: distributes shards and leaders evenly.

use std::cell::RefCell;
use std::collections::BTreeSet;

use clap::Args;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};

use super::poll::{self, PollStatus};
use crate::commands::globals::ms;
use crate::commands::output::{self, line, list};
use crate::commands::{CommandError, moves};

/// An empty node that has been unreachable for this long is not awaited. It is less than the
/// default time after which the autopilot empties a node.
const NEW_NODE_WAIT_MS: i64 = 600_000;

/// Arguments of `cluster rebalance`.
#[derive(Debug, Args)]
pub struct RebalanceArgs {
    /// Show the planned moves without making them
    #[arg(long)]
    dry_run: bool,
    /// Wait up to this long for all moves to complete, such as 10min [default: do not wait; with
    /// --partitions, no limit]
    #[arg(long, value_name = "DURATION", value_parser = ms::<u64>, conflicts_with = "dry_run")]
    wait: Option<u64>,
    /// Move partitions, queues and event stores between shards, instead of shards between nodes
    #[arg(long)]
    partitions: bool,
    /// Cancel all running partition moves
    #[arg(long, requires = "partitions", conflicts_with_all = ["wait", "detach"])]
    cancel: bool,
    /// Return as soon as the partition moves have started
    #[arg(long, requires = "partitions", conflicts_with_all = ["wait", "dry_run"])]
    detach: bool,
}

pub(super) async fn run(
    admin: &Admin,
    args: RebalanceArgs,
    json: bool,
) -> Result<(), CommandError> {
    let dry_run = args.dry_run;
    if args.cancel {
        return moves::cancel(admin, None, dry_run, json).await;
    }
    if args.partitions {
        return Box::pin(moves::rebalance(admin, dry_run, args.detach, args.wait, json)).await;
    }
    if let Some(wait_ms) = args.wait {
        poll::until(admin, wait_ms, json, empty_nodes_status).await?;
    }
    let plan = admin.rebalance(v1::RebalanceRequest { dry_run }).await?;
    let started = RefCell::default();
    let status = |cluster: &v1::DescribeClusterResponse| {
        move_status(cluster, &plan.moves, &mut started.borrow_mut())
    };
    if json {
        if let Some(wait_ms) = args.wait {
            poll::until(admin, wait_ms, json, status).await?;
        }
        let moves = plan.moves.iter();
        let moves = moves.map(
            |planned| json!({ "shard": planned.shard, "from": planned.from, "to": planned.to }),
        );
        let transfers = plan.transfers.iter();
        let transfers = transfers.map(
            |planned| json!({ "shard": planned.shard, "from": planned.from, "to": planned.to }),
        );
        return output::json(&json!({
            "dry_run": dry_run,
            "moves": moves.collect::<Value>(),
            "transfers": transfers.collect::<Value>(),
        }));
    }
    print_plan(&plan, dry_run)?;
    if let Some(wait_ms) = args.wait {
        poll::until(admin, wait_ms, json, status).await?;
        line("All shard moves are complete")?;
    }
    Ok(())
}

fn print_plan(plan: &v1::RebalanceResponse, dry_run: bool) -> Result<(), CommandError> {
    let moves = plan.moves.iter().map(|planned| {
        vec![
            "replicas".to_owned(),
            planned.shard.to_string(),
            list(&planned.from),
            list(&planned.to),
        ]
    });
    let transfers = plan.transfers.iter().map(|planned| {
        let (from, to) = (planned.from.to_string(), planned.to.to_string());
        vec!["leadership".to_owned(), planned.shard.to_string(), from, to]
    });
    let rows: Vec<_> = moves.chain(transfers).collect();
    if rows.is_empty() {
        return line("The cluster is already balanced");
    }
    line(if dry_run { "Would move:" } else { "Moving:" })?;
    output::table(&["WHAT", "SHARD", "FROM", "TO"], &rows)
}

/// Checks that no empty node is unreachable. A plan would leave such a new node empty.
fn empty_nodes_status(cluster: &v1::DescribeClusterResponse) -> PollStatus {
    let now_ms = cluster.health.as_ref().map_or(0, |health| health.time_ms);
    let is_awaited = |node: &&v1::NodeDescription| {
        let is_recent = node.unreachable_since_ms.is_some_and(|ms| now_ms - ms < NEW_NODE_WAIT_MS);
        node.state() == v1::NodeState::Active && node.replicas == 0 && is_recent
    };
    let nodes = Vec::from_iter(cluster.nodes.iter().filter(is_awaited).map(|node| node.node_id));
    if nodes.is_empty() {
        return PollStatus::Done;
    }
    PollStatus::Pending(format!("start or remove the unreachable empty nodes: {}", list(&nodes)))
}

/// Checks whether every planned move has started, and no move is in progress. The autopilot may
/// redirect, continue or cancel a move, so `started` collects the shards that were seen moving.
fn move_status(
    cluster: &v1::DescribeClusterResponse,
    moves: &[v1::rebalance_response::Move],
    started: &mut BTreeSet<u32>,
) -> PollStatus {
    started.extend(cluster.shards.iter().filter(|it| !it.moving.is_empty()).map(|it| it.shard));
    let sorted = |nodes: &[u32]| {
        let mut nodes = nodes.to_vec();
        nodes.sort_unstable();
        nodes
    };
    let is_in_place = |shard: &v1::ShardDescription| {
        let planned = moves.iter().find(|planned| planned.shard == shard.shard);
        let planned = planned.filter(|_| !started.contains(&shard.shard));
        shard.moving.is_empty()
            && planned.is_none_or(|planned| sorted(&planned.from) != sorted(&shard.voters))
    };
    let pending: Vec<u32> = cluster
        .shards
        .iter()
        .filter(|shard| !is_in_place(shard))
        .map(|shard| shard.shard)
        .collect();
    if pending.is_empty() {
        return PollStatus::Done;
    }
    PollStatus::Pending(format!("shards still moving ({}): {}", pending.len(), list(&pending)))
}
