//! Stores messages that a full queue has refused, as dead letters: they never wait in it.

use kontiki_storage::id::Offset;

use super::{Parts, sizes};
use crate::partition::{Append, Checked, Context, Giver, Partitions, Stop, append};
use crate::queue::ready::Next;
use crate::queue::{Enqueue, Message, Reply, Transfer};
use crate::rejection::Rejection;

pub(super) fn apply(
    machine: &mut Partitions,
    mut context: Context<'_>,
    enqueue: &Enqueue,
) -> Result<Reply, Stop> {
    let Enqueue { queue, payload, header, .. } = *enqueue;
    machine.live(queue)?.queue.as_ref().ok_or(Rejection::NotAQueue(queue))?;
    sizes::check(machine.level, enqueue)?;
    let append = Append { partition: queue, payload, header, leader_term: None };
    let Checked::New(mut new) = append::check(machine, &mut context, &append, Giver::Sender)?
    else {
        return Ok(Reply::Diverted { messages: 0 });
    };
    new.sizes = sizes::stored(machine.level, enqueue);
    let base = append::perform(machine, context.again(), &append, new).base_offset;
    let mut parts = Parts { appended: true, ..Parts::of(machine, context, queue)? };
    let messages = u64::from(header.record_count);
    parts.queue.state.unsettled += messages;
    parts.queue.state.totals.enqueued += messages;
    for offset in (base.0..base.0 + messages).map(Offset) {
        let next = Next { offset, message: Message::plain(), base: Some(base) };
        let size = parts.size(&next)?;
        parts.queue.state.bytes += size;
        parts.dispose(next, Transfer::MaxLength)?;
    }
    parts.finish();
    Ok(Reply::Diverted { messages })
}
