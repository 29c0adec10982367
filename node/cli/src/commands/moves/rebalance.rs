//! `kontiki cluster rebalance --partitions`: plans and waits until the shards are balanced.

use kontiki_client::v1::{PartitionMove, PartitionMoveState as State};
use kontiki_client::{Admin, v1};
use serde_json::json;

use super::wait::Waiter;
use super::{canceled, print};
use crate::commands::CommandError;
use crate::commands::output::{self, counted, line, list};

/// Maximum number of plans that may end with canceled moves, or without any completed one.
const FAILED_PLANS_MAX: u32 = 3;

pub(in crate::commands) async fn run(
    admin: &Admin,
    dry_run: bool,
    detach: bool,
    wait_ms: Option<u64>,
    json: bool,
) -> Result<(), CommandError> {
    let waiter = Waiter::new(admin, wait_ms, json);
    let (mut all, mut failed_plans) = (Vec::new(), 0);
    let (plan, failure) = loop {
        let request = v1::RebalancePartitionsRequest { dry_run };
        let plan = admin.rebalance_partitions(request).await?;
        if !json {
            print_plan(&plan, dry_run)?;
        }
        // The plan relies on the moves that were already running, for example those of an
        // interrupted command.
        let request = v1::ListPartitionMovesRequest::default();
        let mut earlier = admin.list_partition_moves(request).await?.moves;
        earlier.retain(|it| !plan.moves.iter().any(|planned| is_same_partition(it, planned)));
        if dry_run || detach {
            all.extend(plan.moves.iter().cloned());
            let running = earlier.iter().filter(|it| it.state() == State::Running).count() as u64;
            if !json && running > 0 {
                line(&format!("The plan assumes {} to succeed", counted(running, "earlier move")))?;
            }
            break (plan, None);
        }
        // A partition cannot be part of a plan until its canceled move is cleaned up.
        let (blocking, earlier): (Vec<_>, Vec<_>) =
            earlier.into_iter().partition(|it| it.state() == State::Canceled);
        let outcomes = waiter.outcomes([plan.moves.clone(), earlier].concat()).await?;
        let blocking = waiter.outcomes(blocking).await?;
        let failures = Vec::from_iter(outcomes.iter().filter(|it| it.state() == State::Canceled));
        let by_operator = failures.iter().find(|it| it.canceled_by_operator).copied();
        let failure = by_operator.or(failures.first().copied()).or(blocking.first());
        let is_stalled = outcomes.is_empty() && plan.deferred_moves > 0;
        failed_plans += u32::from(failure.is_some() || is_stalled);
        let is_done = failure.is_none() && plan.deferred_moves == 0;
        all.extend(outcomes.iter().cloned());
        if is_done || by_operator.is_some() || failed_plans == FAILED_PLANS_MAX {
            let stalled = || CommandError::conflict("other moves prevent the rebalance: retry");
            break (plan, failure.map(canceled).or_else(|| (!is_done).then(stalled)));
        }
        if let Some(failure) = failure.filter(|_| !json) {
            line(&format!("Planning again, because {}", canceled(failure)))?;
        }
    };
    print_result(&plan, &all, dry_run, json)?;
    match failure {
        Some(failure) => Err(failure),
        None if dry_run || plan.unavailable_shards.is_empty() => Ok(()),
        None => Err(CommandError::conflict(format!(
            "the rebalance left out the unavailable shards {}: see `kontiki cluster health`",
            list(&plan.unavailable_shards)
        ))),
    }
}

fn is_same_partition(first: &PartitionMove, second: &PartitionMove) -> bool {
    first.partition == second.partition && first.topic == second.topic
}

fn print_plan(plan: &v1::RebalancePartitionsResponse, dry_run: bool) -> Result<(), CommandError> {
    if !plan.moves.is_empty() {
        line(if dry_run { "Would move:" } else { "Moving:" })?;
        print::table(&plan.moves)?;
    }
    if plan.deferred_moves > 0 {
        let count = counted(plan.deferred_moves, "further move");
        line(&format!("{count} can start only when others have finished"))?;
    }
    if !plan.unavailable_shards.is_empty() {
        line(&format!("Left out unavailable shards: {}", list(&plan.unavailable_shards)))?;
    }
    if !plan.full_shards.is_empty() {
        line(&format!("Shards with a node that lacks space: {}", list(&plan.full_shards)))?;
    }
    Ok(())
}

fn print_result(
    last_plan: &v1::RebalancePartitionsResponse,
    moves: &[PartitionMove],
    dry_run: bool,
    json: bool,
) -> Result<(), CommandError> {
    if json {
        return output::json(&json!({
            "dry_run": dry_run,
            "moves": print::json(moves),
            "deferred_moves": last_plan.deferred_moves,
            "unavailable_shards": last_plan.unavailable_shards,
            "full_shards": last_plan.full_shards,
        }));
    }
    if moves.is_empty() && last_plan.deferred_moves == 0 {
        return line("No partitions need to move");
    }
    match moves.iter().filter(|it| it.state() == State::Moved).count() as u64 {
        0 => Ok(()),
        count => line(&format!("Moved {}", counted(count, "partition"))),
    }
}
