//! Applies a topic's changed settings to one of its partitions.

use std::sync::Arc;

use kontiki_storage::id::PartitionId;

use super::Context;
use crate::effect::Effect;
use crate::level::FeatureLevel;
use crate::queue_settings::QueueSettings;
use crate::rejection::Rejection;
use crate::settings::Settings;
use crate::{PartitionKind, Partitions, QueueHooks, Reply};

pub(super) fn apply(
    machine: &mut Partitions,
    queues: &mut dyn QueueHooks,
    context: Context<'_>,
    partition: PartitionId,
    settings: &Settings,
    settings_version: u64,
    queue: Option<&QueueSettings>,
) -> Result<Reply, Rejection> {
    let known = machine.live(partition)?;
    if settings_version <= known.settings_version {
        // Updates can arrive out of order: ignore an older version.
        return Ok(Reply::SettingsUpdated { settings_version: known.settings_version });
    }
    settings.validate()?;
    match (known.kind.queue(), queue) {
        (Some(known), Some(queue)) => known.validate_change(queue)?,
        (None, Some(_)) => return Err(Rejection::NotAQueue(partition)),
        (_, None) => {}
    }
    let now_ms = context.stamp.time_ms;
    // If a FIFO queue's delay was shortened, stored messages may be due after newer ones.
    let late = known.kind.queue().zip(queue).filter(|(known, queue)| {
        let follows = machine.level >= FeatureLevel::QUEUE_SETTINGS;
        follows && queue.fifo && queue.delay_ms < known.delay_ms
    });
    let end = known.log_end_offset;
    let late = late.map(|(known, _)| (end, now_ms.saturating_add(known.delay_ms)));
    let state = machine.row_mut(partition);
    state.settings = settings.clone();
    if let Some(queue) = queue {
        state.kind = PartitionKind::Queue(Arc::new(queue.clone()));
    }
    state.settings_version = settings_version;
    machine.put(partition, context.batch);
    if queue.is_some() {
        // A shorter time limit or a removed dead-letter queue may affect stored messages.
        queues.wake(partition, now_ms, late, context.batch);
        context.effects.push(Effect::QueueChanged { queue: partition });
    }
    Ok(Reply::SettingsUpdated { settings_version })
}
