//! Stages, commits and aborts the sends of transactions.
//!
//! A staged send only reserves capacity. Its messages get their offsets at commit, and their
//! delays, time to live and deduplication start then.
//!
//! | overflow policy | when staged | at commit |
//! |---|---|---|
//! | rejects new messages | refused if stored and reserved messages leave no room | stored |
//! | dead-letters new messages | the same: a refused transaction must store nothing | stored |
//! | evicts old messages | refused only if leased messages leave no room | evicts as usual |
//!
//! Transactions require a feature level at which limits count individual messages, so the older
//! accounting by batches does not apply here.

use std::collections::BTreeMap;

use kontiki_storage::Error;
use kontiki_storage::id::PartitionId;
use kontiki_storage::payload::PayloadRef;

use super::enqueue::{admit, append_of, check, enqueued_reply, find_duplicates, incoming_messages};
use super::{QueueUpdate, limits, sizes};
use crate::accounting;
use crate::apply::{ApplyError, Context, outcome};
use crate::partition::Partitions;
use crate::partition::append::{self, ValidAppend};
use crate::queue::machine::{Machine, Queues};
use crate::queue::{Enqueue, EnqueueReply, Reservation};
use crate::rejection::Rejection;

impl Queues {
    /// Validates a send like [`Command::Enqueue`](crate::queue::Command::Enqueue), and reserves
    /// capacity for it. The caller stores the payload, and must pass the reservation exactly once
    /// to [`commit_send`](Self::commit_send) or [`abort_send`](Self::abort_send).
    ///
    /// # Errors
    /// Rejects what a plain send rejects, and batches with a producer or an origin. A rejection
    /// changes nothing.
    pub fn stage_send(
        &mut self,
        partitions: &mut Partitions,
        mut context: Context<'_>,
        enqueue: &Enqueue,
    ) -> Result<Reservation, ApplyError> {
        let allowed = "no value in a unit of work: use an idempotency key";
        if let Some(producer) = enqueue.header.producer {
            return Err(Rejection::invalid("producer", producer.id, allowed).into());
        }
        if let Some(origin) = enqueue.origin {
            return Err(Rejection::invalid("origin", origin.queue, allowed).into());
        }
        let mut machine = Machine { partitions, queues: self };
        check(&mut machine, &mut context, enqueue)?;
        let update = QueueUpdate::of(&mut machine, context, enqueue.queue)?;
        // Reserve for duplicates too, because their deduplication window may end before the commit.
        let duplicates = BTreeMap::new();
        let arrivals = incoming_messages(enqueue, &duplicates);
        update.check_kept(enqueue.header.record_count.into(), enqueue.header.bytes)?;
        if update.settings.may_reject() {
            limits::check(&update, arrivals.clone(), false)?;
        }
        // Reserve even in a queue without limits, because it may get some before the commit.
        let messages = u64::from(enqueue.header.record_count);
        let bytes = arrivals.map(|incoming| incoming.size).sum();
        update.queue.state.reserved.messages += messages;
        update.queue.state.reserved.bytes += bytes;
        update.finish();
        Ok(Reservation { messages, bytes })
    }

    /// Stores a staged send, even if the queue's current settings would reject it, and acquires
    /// `payload`. Returns `None` and stores nothing if the queue was deleted or has no offsets
    /// left.
    pub fn commit_send(
        &mut self,
        partitions: &mut Partitions,
        mut context: Context<'_>,
        enqueue: &Enqueue,
        reservation: &Reservation,
        payload: &PayloadRef,
    ) -> Result<Option<EnqueueReply>, Error> {
        self.abort_send(partitions, context.reborrow(), enqueue.queue, reservation)?;
        let stored = store(&mut Machine { partitions, queues: self }, context, enqueue, payload);
        // The only possible rejection is that of a deleted queue, and it precedes all writes.
        Ok(outcome(stored)?.unwrap_or(None))
    }

    /// Frees the capacity of a staged send. Does nothing if the queue was deleted.
    ///
    /// # Errors
    /// Never fails. The result has the same type as the other ways to finish a write.
    pub fn abort_send(
        &mut self,
        partitions: &mut Partitions,
        context: Context<'_>,
        queue: PartitionId,
        reservation: &Reservation,
    ) -> Result<(), Error> {
        let mut machine = Machine { partitions, queues: self };
        let Ok(update) = QueueUpdate::of(&mut machine, context, queue) else { return Ok(()) };
        let reserved = &mut update.queue.state.reserved;
        reserved.messages = accounting::subtract(reserved.messages, reservation.messages);
        reserved.bytes = accounting::subtract(reserved.bytes, reservation.bytes);
        update.finish();
        Ok(())
    }
}

fn store(
    machine: &mut Machine<'_>,
    mut context: Context<'_>,
    enqueue: &Enqueue,
    payload: &PayloadRef,
) -> Result<Option<EnqueueReply>, ApplyError> {
    let state = machine.partitions.live(enqueue.queue)?;
    let staged = ValidAppend::staged(state, &enqueue.header, payload, context.stamp.time_ms);
    let Some(mut new) = staged else { return Ok(None) };
    new.sizes = sizes::stored(machine.partitions.level(), enqueue);
    let duplicates = find_duplicates(machine, &mut context, enqueue)?;
    let appended =
        append::perform(machine.partitions, context.reborrow(), &append_of(enqueue), new);
    let mut update =
        QueueUpdate { appended: true, ..QueueUpdate::of(machine, context, enqueue.queue)? };
    update.track_stored(enqueue, appended.base_offset, &duplicates);
    admit(&mut update, incoming_messages(enqueue, &duplicates), appended.base_offset)?;
    update.finish();
    Ok(Some(enqueued_reply(appended.base_offset, appended.append_time_ms, &duplicates)))
}
