//! Dead-letters messages that a full queue has rejected. They are never available in that queue.

use kontiki_state_core::apply::{Context, Stop};
use kontiki_storage::id::Offset;

use super::{Parts, sizes};
use crate::machine::Machine;
use crate::partition::{Append, Checked, Giver, append};
use crate::ready::Next;
use crate::rejection::Rejection;
use crate::{Enqueue, Message, Reply, Transfer};

pub(super) fn apply(
    machine: &mut Machine<'_>,
    mut context: Context<'_>,
    enqueue: &Enqueue,
) -> Result<Reply, Stop> {
    let Enqueue { queue, payload, header, .. } = *enqueue;
    machine.partitions.live(queue)?.kind.queue().ok_or(Rejection::NotAQueue(queue))?;
    sizes::check(machine.partitions.level(), enqueue)?;
    let append = Append { partition: queue, payload, header, leader_term: None };
    let Checked::New(mut new) =
        append::check(machine.partitions, &mut context, &append, Giver::Sender)?
    else {
        return Ok(Reply::Diverted { messages: 0 });
    };
    new.sizes = sizes::stored(machine.partitions.level(), enqueue);
    let base = append::perform(machine.partitions, context.again(), &append, new).base_offset;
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
