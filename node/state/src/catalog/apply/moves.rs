//! Records and decides the moves of partitions.

use kontiki_storage::WriteBatch;
use kontiki_storage::id::{PartitionId, ShardId};

use crate::catalog::moves::MoveRow;
use crate::catalog::{
    Catalog, FeatureLevel, MoveCommand, MoveOutcome, PARTITION_MOVES_MAX, PartitionMove, Reply,
};
use crate::rejection::Rejection;
use crate::stamp::Stamp;

/// Maximum length of the stored reason for a cancellation, in characters.
const REASON_CHARS_MAX: usize = 256;

pub(super) fn apply(
    catalog: &mut Catalog,
    stamp: Stamp,
    command: &MoveCommand,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let (MoveCommand::Begin { partition, number, .. }
    | MoveCommand::Commit { partition, number, .. }
    | MoveCommand::Cancel { partition, number, .. }
    | MoveCommand::Finished { partition, number, .. }) = *command;
    let at = catalog.partition(partition).ok_or(Rejection::UnknownPartition { partition })?;
    let last = catalog.partition_move(partition);
    let mut next = match (command, last) {
        (MoveCommand::Begin { source, target, .. }, Some(last))
            if (last.number, last.source, last.target) == (number, *source, *target) =>
        {
            last.clone()
        }
        (MoveCommand::Begin { source, target, .. }, _) => {
            catalog.active_topic(at.topic)?;
            check_shards(catalog, partition, *source, *target)?;
            check_turn(catalog, last, number)?;
            PartitionMove {
                number,
                source: *source,
                target: *target,
                started_ms: stamp.time_ms,
                outcome: None,
                epoch_base: catalog.epoch_base(partition),
                unreported: vec![*source, *target],
            }
        }
        (_, Some(last)) => last.clone(),
        (_, None) => return Err(Rejection::invalid("the move", number, "one that has begun")),
    };
    if next.number == number {
        advance(&mut next, command);
    }
    if last != Some(&next) {
        catalog.put_move(MoveRow { topic: at.topic, partition, last: next.clone() }, batch);
    }
    Ok(Reply::Move(Box::new(next)))
}

fn advance(current: &mut PartitionMove, command: &MoveCommand) {
    match (command, &current.outcome) {
        (MoveCommand::Commit { epoch_base, .. }, None) => {
            (current.outcome, current.epoch_base) = (Some(MoveOutcome::Committed), *epoch_base);
        }
        (MoveCommand::Cancel { reason, .. }, None) => {
            let reason = reason.chars().take(REASON_CHARS_MAX).collect();
            current.outcome = Some(MoveOutcome::Canceled(reason));
        }
        (MoveCommand::Finished { shard, .. }, Some(_)) => {
            current.unreported.retain(|other| other != shard);
        }
        (MoveCommand::Commit { .. } | MoveCommand::Cancel { .. }, Some(_))
        | (MoveCommand::Finished { .. }, None)
        | (MoveCommand::Begin { .. }, _) => {}
    }
}

fn check_shards(
    catalog: &Catalog,
    partition: PartitionId,
    source: ShardId,
    target: ShardId,
) -> Result<(), Rejection> {
    let level = catalog.require_cluster()?.feature_level;
    catalog.require_placement(target)?;
    if target == ShardId::CATALOG || target == source {
        return Err(Rejection::invalid("the target shard", target, "another data shard"));
    }
    let problem = if let Err(error) = level.require(FeatureLevel::PARTITION_MOVES, "moves") {
        error.to_string()
    } else if catalog.is_starting(target) {
        format!("shard {target} is still starting: retry later")
    } else if catalog.partition(partition).is_none_or(|at| at.shard != source) {
        format!("the partition is no longer on shard {source}: retry")
    } else {
        return Ok(());
    };
    Err(Rejection::MoveConflict(problem))
}

fn check_turn(
    catalog: &Catalog,
    last: Option<&PartitionMove>,
    number: u64,
) -> Result<(), Rejection> {
    let problem = if let Some(last) = last.filter(|last| !last.is_finished()) {
        format!("the partition's move to shard {} is unfinished: wait, or cancel it", last.target)
    } else if number != last.map_or(0, |last| last.number) + 1 {
        "the partition was moved concurrently: retry".to_owned()
    } else if catalog.moving.len() >= PARTITION_MOVES_MAX {
        format!("{PARTITION_MOVES_MAX} moves are unfinished, which is the limit: wait for them")
    } else {
        return Ok(());
    };
    Err(Rejection::MoveConflict(problem))
}
