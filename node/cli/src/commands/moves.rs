//! `kontiki topic move`, `queue move` and `cluster rebalance --partitions`: move partitions between
//! shards. The cluster performs the moves, so interrupting a command does not cancel them.

pub(super) mod print;
mod rebalance;
mod wait;

use clap::{Args, value_parser};
use kontiki_client::v1::PartitionMoveState as State;
use kontiki_client::{Admin, v1};
use serde_json::json;

pub(super) use self::rebalance::run as rebalance;
use self::wait::Waiter;
use super::CommandError;
use super::globals::ms;
use super::output::{self, counted, line};

/// Arguments of `topic move`.
#[derive(Debug, Args)]
pub struct TopicMoveArgs {
    /// Name of the topic or event store
    topic: String,
    /// Partition to move; required if there are several, except with --cancel
    #[arg(long, value_name = "NUMBER")]
    partition: Option<u32>,
    #[command(flatten)]
    flags: MoveFlags,
}

/// Arguments of `queue move`.
#[derive(Debug, Args)]
pub struct QueueMoveArgs {
    /// Queue name
    queue: String,
    #[command(flatten)]
    flags: MoveFlags,
}

#[derive(Debug, Args)]
struct MoveFlags {
    /// Id of the target shard [default: the least loaded other shard]
    #[arg(long, value_name = "SHARD", value_parser = value_parser!(u32).range(1..))]
    to_shard: Option<u32>,
    /// Show what would be moved or canceled, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Cancel the running move instead of starting one
    #[arg(long, conflicts_with_all = ["to_shard", "wait", "detach"])]
    cancel: bool,
    /// Wait at most this long, such as 10min; the move then continues [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = ms::<u64>, conflicts_with = "dry_run")]
    wait: Option<u64>,
    /// Return as soon as the move has started
    #[arg(long, conflicts_with_all = ["dry_run", "wait"])]
    detach: bool,
}

pub(super) async fn topic(
    admin: &Admin,
    args: TopicMoveArgs,
    json: bool,
) -> Result<(), CommandError> {
    let TopicMoveArgs { topic, partition, flags } = args;
    if flags.cancel {
        return cancel(admin, Some((topic, partition)), flags.dry_run, json).await;
    }
    if partition.is_none() {
        let request = v1::DescribeTopicRequest { topic: topic.clone() };
        let count = admin.describe_topic(request).await?.partitions.len();
        if count > 1 {
            return Err(CommandError::usage(format!(
                "topic {topic} has {count} partitions: choose one with --partition, or run \
                 `kontiki cluster rebalance --partitions`"
            )));
        }
    }
    start(admin, topic, partition.unwrap_or(0), &flags, json).await
}

pub(super) async fn queue(
    admin: &Admin,
    args: QueueMoveArgs,
    json: bool,
) -> Result<(), CommandError> {
    let QueueMoveArgs { queue, flags } = args;
    if flags.cancel {
        return cancel(admin, Some((queue, None)), flags.dry_run, json).await;
    }
    // If the name were a topic's, the request would move its first partition.
    let request = kontiki_client::v1::DescribeQueueRequest { queue: queue.clone() };
    admin.describe_queue(request).await?;
    start(admin, queue, 0, &flags, json).await
}

async fn start(
    admin: &Admin,
    topic: String,
    partition: u32,
    flags: &MoveFlags,
    json: bool,
) -> Result<(), CommandError> {
    let (dry_run, shard) = (flags.dry_run, flags.to_shard.unwrap_or(0));
    let mut request = v1::MovePartitionRequest::default();
    (request.topic, request.partition) = (topic, partition);
    (request.shard, request.dry_run) = (shard, dry_run);
    let mut moves = Vec::from_iter(admin.move_partition(request).await?.partition_move);
    if !json {
        let verb = if dry_run { "Would move" } else { "Moving" };
        line(&match moves.first() {
            Some(first) => format!("{verb} {}", print::route(first)),
            None => format!("Nothing to move: it is already on shard {shard}"),
        })?;
    }
    if !dry_run && !flags.detach {
        moves = Waiter::new(admin, flags.wait, json).outcomes(moves).await?;
    }
    if json {
        output::json(&json!({ "dry_run": dry_run, "moves": print::json(&moves) }))?;
    }
    match moves.first().map(|first| (first, first.state())) {
        Some((first, State::Canceled)) => Err(canceled(first)),
        Some((first, State::Moved)) if !json => line(&format!("Moved {}", print::route(first))),
        Some(_) | None => Ok(()),
    }
}

fn canceled(report: &v1::PartitionMove) -> CommandError {
    let (route, reason) = (print::route(report), &report.cancel_reason);
    CommandError::conflict(format!("the move of {route} was canceled: {reason}"))
}

/// Cancels the running moves of a topic or one of its partitions, or else all.
pub(super) async fn cancel(
    admin: &Admin,
    selected: Option<(String, Option<u32>)>,
    dry_run: bool,
    json: bool,
) -> Result<(), CommandError> {
    // In a request, an empty name selects all topics.
    if selected.as_ref().is_some_and(|(topic, _)| topic.is_empty()) {
        return Err(CommandError::usage("the name is empty"));
    }
    let mut request = v1::CancelPartitionMovesRequest::default();
    (request.topic, request.partition) = selected.unwrap_or_default();
    request.dry_run = dry_run;
    let moves = admin.cancel_partition_moves(request).await?.moves;
    if json {
        return output::json(&json!({ "dry_run": dry_run, "moves": print::json(&moves) }));
    }
    if moves.is_empty() {
        return line("No move is running");
    }
    print::table(&moves)?;
    let count = moves.iter().filter(|it| it.state() != State::Moved).count() as u64;
    let verb = if dry_run { "Would cancel" } else { "Canceled" };
    line(&format!("{verb} {}", counted(count, "move")))
}
