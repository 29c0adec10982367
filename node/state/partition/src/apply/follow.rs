//! Raises a shard's feature level to that of the cluster.

use kontiki_storage::Family;
use kontiki_storage::key;

use super::{Context, Stop};
use crate::level::FeatureLevel;
use crate::{Partitions, QueueHooks, Reply, read};

pub(super) fn apply(
    machine: &mut Partitions,
    queues: &mut dyn QueueHooks,
    context: Context<'_>,
    level: FeatureLevel,
) -> Result<Reply, Stop> {
    if level > machine.level {
        let before = std::mem::replace(&mut machine.level, level);
        let row = read::encode_level(level);
        context.batch.put(Family::State, key::level(machine.space), row);
        queues.follow(machine, context, before)?;
    }
    Ok(Reply::Follows { level: machine.level })
}
