//! Applies a topic's changed settings to one of its partitions.

use kontiki_storage::id::PartitionId;

use super::{ApplyError, Context};
use crate::effect::Effect;
use crate::level::FeatureLevel;
use crate::partition::{PartitionKind, Partitions, QueueHooks, Reply, lookups};
use crate::queue_settings::QueueSettings;
use crate::rejection::Rejection;
use crate::settings::Settings;

pub(super) fn apply(
    machine: &mut Partitions,
    queues: &mut dyn QueueHooks,
    mut context: Context<'_>,
    partition: PartitionId,
    settings: &Settings,
    settings_version: u64,
    queue: Option<&QueueSettings>,
) -> Result<Reply, ApplyError> {
    let current = machine.live(partition)?;
    // Earlier releases sent the same version without its labels.
    let adds_labels = settings_version == current.settings_version
        && machine.level >= FeatureLevel::KEPT_MESSAGES
        && current.kind.queue().zip(queue).is_some_and(|(old, new)| old.lacks_labels_of(new));
    if settings_version <= current.settings_version && !adds_labels {
        // Updates can arrive out of order: ignore an older version.
        return Ok(Reply::SettingsUpdated { settings_version: current.settings_version });
    }
    settings.validate()?;
    match (current.kind.queue(), queue) {
        (Some(current), Some(queue)) => current.validate_change(queue)?,
        (None, Some(_)) => return Err(Rejection::NotAQueue(partition).into()),
        (_, None) => {}
    }
    let now_ms = context.stamp.time_ms;
    // If a FIFO queue's delivery delay was shortened, new messages may become deliverable before
    // older ones.
    let unordered = current.kind.queue().zip(queue).filter(|(current, queue)| {
        let is_supported = machine.level >= FeatureLevel::QUEUE_SETTINGS;
        is_supported && queue.fifo && queue.delay_ms < current.delay_ms
    });
    let end = current.log_end_offset;
    let unordered = unordered.map(|(current, _)| (end, now_ms.saturating_add(current.delay_ms)));
    let old = current.kind.queue().cloned();
    let state = machine.row_mut(partition);
    if state.settings.is_mirror && settings.grace.is_some() {
        state.grace_end = end.0;
    }
    state.settings = settings.clone();
    if let Some(queue) = queue {
        state.kind = PartitionKind::new(Some(queue.clone()));
    }
    state.settings_version = settings_version;
    lookups::follow_settings(machine, queues, context.reborrow(), partition)?;
    machine.put(partition, context.batch);
    if let Some((old, new)) = old.as_deref().zip(queue) {
        // The new settings may affect stored messages, for example if the dead-letter queue was
        // removed.
        queues.settings_changed(partition, now_ms, unordered, [old, new], end, context.batch);
        context.effects.push(Effect::QueueChanged { queue: partition });
    }
    Ok(Reply::SettingsUpdated { settings_version })
}
