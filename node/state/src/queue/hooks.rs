//! Updates a queue's state when its underlying partition is created, altered or deleted, or when
//! the feature level is raised.

use kontiki_storage::engine::KeyRange;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{Space, queue as keys};
use kontiki_storage::{Error, Family, View, WriteBatch};

use crate::apply::Context;
use crate::effect::Effect;
use crate::level::FeatureLevel;
use crate::merged::MergedView;
use crate::partition::read::Batch;
use crate::partition::{Partitions, QueueHooks};
use crate::queue::QueueSettings;
use crate::queue::consumers::ConsumerSummary;
use crate::queue::machine::{Machine, Queue, Queues};

/// A key range with fewer rows than this is deleted row by row, because a range tombstone slows
/// every later read.
const POINT_DELETES_MAX: usize = 256;
/// If a queue has held more messages than this over its lifetime, its rows are deleted by range,
/// because a scan could hit too many tombstones.
const SCANNED_MESSAGES_MAX: u64 = 10_000;

fn remove_consumers(queue: &mut Queue, space: Space, id: PartitionId, batch: &mut WriteBatch) {
    for key in std::mem::take(&mut queue.consumers.rows).into_keys() {
        batch.delete(Family::State, keys::consumer(space, id, key));
    }
    queue.consumers.connected.clear();
    queue.state.consumers = ConsumerSummary::default();
}

impl QueueHooks for Queues {
    fn create(&mut self, queue: PartitionId, level: FeatureLevel, batch: &mut WriteBatch) {
        let mut created = Queue::default();
        created.state.consumers.is_stored = level >= FeatureLevel::STORED_CONSUMERS;
        batch.put(Family::State, keys::queue(self.space, queue), created.state.encode());
        self.queues.insert(queue, Box::new(created));
    }

    fn settings_changed(
        &mut self,
        queue: PartitionId,
        time_ms: i64,
        unordered: Option<(Offset, i64)>,
        change @ [_, new]: [&QueueSettings; 2],
        end: Offset,
        batch: &mut WriteBatch,
    ) {
        if let Some(entry) = self.queues.get_mut(&queue) {
            if let Some((end, until_ms)) = unordered.filter(|_| entry.state.scheduled > 0) {
                let previous_ms =
                    entry.state.unordered.map_or(until_ms, |(_, previous_ms)| previous_ms);
                entry.state.unordered = Some((end.0, until_ms.max(previous_ms)));
                entry.state.reschedule_from = new.retroactive_delay.then_some((0, 0));
            }
            entry.state.spare(change, end);
            if entry.state.grace.held > 0 {
                entry.state.grace.review_from = Some(0);
            }
            entry.state.wake_at(time_ms);
            batch.put(Family::State, keys::queue(self.space, queue), entry.state.encode());
        }
    }

    fn overflow_deferred(
        &mut self,
        partitions: &mut Partitions,
        context: Context<'_>,
        queue: PartitionId,
    ) -> Result<(), Error> {
        Machine { partitions, queues: self }.overflow_deferred(context, queue)
    }

    fn must_drain(&self, queue: PartitionId, since_ms: i64, has_dead_letter: bool) -> bool {
        self.get(queue).is_some_and(|queue| {
            // If the queue's timer was due before the deletion, expired messages may still need to
            // be dead-lettered.
            let is_due = queue.due_ms.is_some_and(|due_ms| due_ms <= since_ms);
            queue.moving() > 0 || (is_due && has_dead_letter)
        })
    }

    fn close(&mut self, queue: PartitionId, time_ms: i64, batch: &mut WriteBatch) {
        if let Some(entry) = self.queues.get_mut(&queue) {
            entry.state.due_ms.take_if(|due_ms| *due_ms > time_ms);
            remove_consumers(entry, self.space, queue, batch);
            batch.put(Family::State, keys::queue(self.space, queue), entry.state.encode());
        }
    }

    fn delete(
        &mut self,
        view: &dyn View,
        batch: &mut WriteBatch,
        id: PartitionId,
        end: Offset,
    ) -> Result<bool, Error> {
        let Some(mut queue) = self.queues.remove(&id) else { return Ok(false) };
        remove_consumers(&mut queue, self.space, id, batch);
        let (space, state) = (self.space, &queue.state);
        if state.tracking.is_used() && end.0 > SCANNED_MESSAGES_MAX {
            for range in keys::tracking_rows_of(space, id) {
                batch.delete_range(Family::State, range);
            }
        } else if state.tracking.is_used() {
            keys::tracking_rows_of(space, id)
                .try_for_each(|range| self.clear(view, batch, range))?;
        }
        if end.0 > SCANNED_MESSAGES_MAX {
            for range in keys::rows_of(space, id) {
                batch.delete_range(Family::State, range);
            }
        } else if state.unsettled + state.kept.messages == 0
            && state.message_rows == 0
            && queue.resume_points.is_empty()
        {
            batch.delete(Family::State, keys::queue(space, id));
            keys::lasting_rows_of(space, id)
                .try_for_each(|range| self.clear(view, batch, range))?;
        } else {
            keys::rows_of(space, id).try_for_each(|range| self.clear(view, batch, range))?;
        }
        Ok(true)
    }

    fn unload(&mut self, queue: PartitionId, effects: &mut Vec<Effect>) {
        if self.queues.remove(&queue).is_some() {
            effects.extend([
                Effect::QueueChanged { queue },
                Effect::ConsumerChanged { queue, key: 0 },
            ]);
        }
    }

    fn load_moved(&mut self, context: Context<'_>, queue: PartitionId) -> Result<(), Error> {
        let Context { view, batch, effects, .. } = context;
        self.load_queues(&MergedView::new(view, batch), Some(queue))?;
        let Some(loaded) = self.queues.get_mut(&queue) else { return Ok(()) };
        // No term is 0, so the demand counts as that of an earlier leader.
        if let Some(demand) = &mut loaded.state.demand {
            demand.term = 0;
            batch.put(Family::State, keys::queue(self.space, queue), loaded.state.encode());
        }
        let consumers = loaded.consumers.rows.keys().copied().chain([0]);
        effects.extend(consumers.map(|key| Effect::ConsumerChanged { queue, key }));
        effects.push(Effect::QueueChanged { queue });
        Ok(())
    }

    fn check_row(&self, row_key: &[u8], value: &[u8]) -> Result<(), Error> {
        Self::check_row(self.space, row_key, value)
    }

    fn settled(
        &self,
        view: &dyn View,
        queue: PartitionId,
        batch: &Batch,
    ) -> Result<Vec<(u32, u32)>, Error> {
        super::read::settled(view, self.space, queue, batch)
    }

    fn clear(
        &mut self,
        view: &dyn View,
        batch: &mut WriteBatch,
        range: KeyRange,
    ) -> Result<(), Error> {
        let rows = self.pending.index.scan(view, batch, range.clone(), POINT_DELETES_MAX)?;
        if rows.len() == POINT_DELETES_MAX {
            batch.delete_range(Family::State, range);
        } else {
            for (row_key, _) in rows {
                batch.delete(Family::State, row_key);
            }
        }
        Ok(())
    }

    fn migrate(
        &mut self,
        partitions: &mut Partitions,
        mut context: Context<'_>,
        before: FeatureLevel,
    ) -> Result<(), Error> {
        let level = partitions.level();
        let mut machine = Machine { partitions, queues: self };
        if before < FeatureLevel::QUEUE_SETTINGS && level >= FeatureLevel::QUEUE_SETTINGS {
            machine.migrate_queue_settings(context.reborrow())?;
        }
        if before < FeatureLevel::MESSAGE_LIMITS && level >= FeatureLevel::MESSAGE_LIMITS {
            machine.estimate_message_sizes(context.reborrow());
        }
        Ok(())
    }

    fn spare_stored(&mut self, partitions: &mut Partitions, context: Context<'_>) {
        Machine { partitions, queues: self }.spare_stored(context);
    }
}
