//! Raises a shard's feature level (the version number that enables new behavior) to that of the
//! cluster.

use kontiki_storage::{Family, key};

use super::{ApplyError, Context};
use crate::level::FeatureLevel;
use crate::partition::{Partitions, QueueHooks, Reply, read};

pub(super) fn apply(
    machine: &mut Partitions,
    queues: &mut dyn QueueHooks,
    context: Context<'_>,
    level: FeatureLevel,
) -> Result<Reply, ApplyError> {
    if level > machine.level {
        let before = std::mem::replace(&mut machine.level, level);
        let row = read::encode_level(level);
        context.batch.put(Family::State, key::level(machine.space), row);
        queues.migrate(machine, context, before)?;
    }
    Ok(Reply::LevelRaised { level: machine.level })
}
