//! Creates a partition.

use kontiki_storage::id::{PartitionId, TopicId};

use super::{ApplyError, Context, feature_level};
use crate::effect::Effect;
use crate::level::FeatureLevel;
use crate::partition::{PartitionKind, PartitionState, Partitions, Phase, QueueHooks, Reply};
use crate::queue_settings::QueueSettings;
use crate::rejection::Rejection;
use crate::settings::Settings;

/// The properties of the partition to create.
pub(super) struct PartitionSpec<'a> {
    pub topic: TopicId,
    pub settings: &'a Settings,
    pub version: u64,
    pub queue: &'a Option<QueueSettings>,
}

pub(super) fn apply(
    machine: &mut Partitions,
    queues: &mut dyn QueueHooks,
    mut context: Context<'_>,
    partition: PartitionId,
    spec: PartitionSpec<'_>,
    level: Option<FeatureLevel>,
) -> Result<Reply, ApplyError> {
    let PartitionSpec { topic, settings, version, queue } = spec;
    if let Some(existing) = machine.get(partition) {
        return match existing.phase {
            Phase::Live if existing.topic == topic => Ok(Reply::PartitionCreated { existed: true }),
            Phase::Live => {
                let (topic, requested) = (existing.topic, topic);
                Err(Rejection::PartitionExists { partition, topic, requested }.into())
            }
            Phase::Moving => Err(Rejection::PartitionMoved { partition }.into()),
            Phase::Draining { .. } | Phase::Deleting { .. } | Phase::Deleted { .. } => {
                Err(Rejection::PartitionDeleted { partition }.into())
            }
        };
    }
    if partition < machine.floor {
        return Err(Rejection::PartitionDeleted { partition }.into());
    }
    settings.validate()?;
    if let Some(queue) = queue {
        queue.validate()?;
    }
    if let Some(level) = level {
        feature_level::apply(machine, queues, context.reborrow(), level)?;
    }
    let now_ms = context.stamp.time_ms;
    if queue.is_some() {
        queues.create(partition, machine.level(), context.batch);
    }
    let state = PartitionState::new(topic, settings.clone(), version, now_ms);
    let state = PartitionState { kind: PartitionKind::new(queue.clone()), ..state };
    machine.rows.insert(partition, Box::new(state));
    machine.put(partition, context.batch);
    context.effects.push(Effect::PartitionCreated { partition });
    Ok(Reply::PartitionCreated { existed: false })
}
