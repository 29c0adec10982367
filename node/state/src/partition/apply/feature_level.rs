//! Raises a shard's feature level (the version number that enables new behavior) to that of the
//! cluster.

use kontiki_storage::{Family, key};

use super::{ApplyError, Context};
use crate::level::FeatureLevel;
use crate::partition::{Partitions, QueueHooks, Reply, read};
use crate::rejection::Rejection;

pub(super) fn apply(
    machine: &mut Partitions,
    queues: &mut dyn QueueHooks,
    context: Context<'_>,
    level: FeatureLevel,
) -> Result<Reply, ApplyError> {
    raise(machine, queues, context, level, level >= FeatureLevel::SPARING_RAISES)
}

/// Applies [`RaiseSparing`](crate::partition::Command::RaiseSparing).
pub(super) fn spare(
    machine: &mut Partitions,
    queues: &mut dyn QueueHooks,
    context: Context<'_>,
    level: FeatureLevel,
) -> Result<Reply, ApplyError> {
    if !machine.level.needs_sparing() {
        return Ok(Reply::LevelRaised { level: machine.level });
    }
    if level < FeatureLevel::MESSAGE_LIMITS {
        let expected = format!("at least {}", FeatureLevel::MESSAGE_LIMITS);
        return Err(Rejection::invalid("level", level, &expected).into());
    }
    raise(machine, queues, context, level, true)
}

fn raise(
    machine: &mut Partitions,
    queues: &mut dyn QueueHooks,
    mut context: Context<'_>,
    level: FeatureLevel,
    spares: bool,
) -> Result<Reply, ApplyError> {
    if level > machine.level {
        let before = std::mem::replace(&mut machine.level, level);
        let row = read::encode_level(level);
        context.batch.put(Family::State, key::level(machine.space), row);
        queues.migrate(machine, context.reborrow(), before)?;
        if spares && before.needs_sparing() {
            queues.spare_stored(machine, context);
        }
    }
    Ok(Reply::LevelRaised { level: machine.level })
}
