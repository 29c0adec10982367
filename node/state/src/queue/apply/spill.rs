//! Sends messages that a full queue has rejected to its dead-letter queue. The full queue never
//! delivers them.

use std::collections::BTreeMap;

use kontiki_storage::id::Offset;

use super::{QueueUpdate, sizes};
use crate::apply::{ApplyError, Context};
use crate::partition::{Append, AppendCheck, AppendSource, append};
use crate::queue::machine::Machine;
use crate::queue::search::Detached;
use crate::queue::{Enqueue, Message, Reply, Transfer};
use crate::rejection::Rejection;

pub(super) fn apply(
    machine: &mut Machine<'_>,
    mut context: Context<'_>,
    enqueue: &Enqueue,
) -> Result<Reply, ApplyError> {
    let Enqueue { queue, payload, header, .. } = *enqueue;
    machine.partitions.live(queue)?.kind.queue().ok_or(Rejection::NotAQueue(queue))?;
    sizes::check(machine.partitions.level(), enqueue)?;
    // The sender was refused, so it still has these messages.
    if QueueUpdate::of(machine, context.reborrow(), queue)?.is_closed_by_kept() {
        return Ok(Reply::Diverted { messages: 0 });
    }
    let append = Append { partition: queue, payload, header, leader_term: None };
    let AppendCheck::New(mut new) =
        append::check(machine.partitions, &mut context, &append, AppendSource::Producer)?
    else {
        return Ok(Reply::Diverted { messages: 0 });
    };
    new.sizes = sizes::stored(machine.partitions.level(), enqueue);
    let base = append::perform(machine.partitions, context.reborrow(), &append, new).base_offset;
    let mut update = QueueUpdate { appended: true, ..QueueUpdate::of(machine, context, queue)? };
    let messages = u64::from(header.record_count);
    update.queue.state.unsettled += messages;
    update.queue.state.totals.enqueued += messages;
    update.track_stored(enqueue, base, &BTreeMap::new());
    for offset in (base.0..base.0 + messages).map(Offset) {
        let next = Detached { offset, message: Message::plain(), base: Some(base) };
        let size = update.size(&next)?;
        update.queue.state.bytes += size;
        update.dispose(next, Transfer::MaxLength)?;
    }
    update.finish();
    Ok(Reply::Diverted { messages })
}
