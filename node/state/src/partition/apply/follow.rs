//! Brings a shard to the feature level of its cluster.

use kontiki_storage::Family;
use kontiki_storage::key;

use super::{Context, Stop};
use crate::catalog::FeatureLevel;
use crate::partition::{Partitions, Reply, read};

pub(super) fn apply(
    machine: &mut Partitions,
    mut context: Context<'_>,
    level: FeatureLevel,
) -> Result<Reply, Stop> {
    if level > machine.level {
        let before = std::mem::replace(&mut machine.level, level);
        let row = read::encode_level(level);
        context.batch.put(Family::State, key::level(machine.space), row);
        if before < FeatureLevel::QUEUE_SETTINGS && level >= FeatureLevel::QUEUE_SETTINGS {
            machine.follow_queue_settings(context.again())?;
        }
        if before < FeatureLevel::MESSAGE_LIMITS && level >= FeatureLevel::MESSAGE_LIMITS {
            machine.estimate_message_sizes(context.again());
        }
    }
    Ok(Reply::Follows { level: machine.level })
}
