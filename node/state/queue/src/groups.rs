//! Delivery order within FIFO groups: which message is next, and where a group resumes.
//!
//! While a group has a message that is leased or awaiting redelivery, its later messages are
//! delivered only to the consumer that holds all such messages. The cursor skips blocked messages.
//! Once the group is unblocked, it finds them through its own index rows.
//!
//! The cursor stops at a message that is not due yet, because later messages are due later. The
//! exception is a queue whose delay was shortened: the cursor then skips such messages, and a group
//! that starts with one resumes when it is due, as a group head ([`Waiting::Head`]). The number of
//! heads is unbounded, so they are not held in memory.

use kontiki_storage::Error;
use kontiki_storage::id::Offset;
use kontiki_storage::key::queue as keys;

use super::held::Place;
use super::machine::{Queue, Work};
use super::mark::{Mark, Waiting};
use super::ready::{self, Next, Search};
use crate::mutant::{self, Mutant};

/// Number of released messages that earlier releases examined to find a deliverable one.
const RETURNED_LOOKED_AT_MAX: usize = 1_024;

impl Queue {
    /// Returns a group's first in-flight message, if it can be redelivered now.
    fn turn_of(&self, group: u64) -> Option<Offset> {
        let first = *self.groups.get(&group)?.first()?;
        self.is_returned(first).then_some(first)
    }

    fn is_returned(&self, offset: Offset) -> bool {
        self.held.get(&offset).is_some_and(|held| match held.place {
            Place::Returned { due_ms } => due_ms.is_none(),
            Place::Leased { .. } => false,
        })
    }

    /// Applies a change to a group's in-flight messages and keeps [`Queue::turns`] up to date.
    pub(super) fn in_group<T>(
        &mut self,
        group: Option<u64>,
        change: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let Some(group) = group else { return change(self) };
        let before = self.turn_of(group);
        let changed = change(self);
        let after = self.turn_of(group);
        if before != after {
            if let Some(offset) = before {
                self.turns.remove(&offset);
            }
            self.turns.extend(after);
        }
        changed
    }
}

impl Search {
    /// Returns the first message of a FIFO queue that awaits redelivery and is not blocked by its
    /// group.
    pub(super) fn in_turn(&self, queue: &Queue, work: &Work<'_>) -> Option<(u8, Offset)> {
        if work.is_old() {
            let mut candidates = queue.returned.iter().take(RETURNED_LOOKED_AT_MAX);
            return candidates.find(|(_, offset)| self.is_turn(queue, *offset)).copied();
        }
        let first = queue.turns.first().into_iter().chain(self.following.first()).min()?;
        let held = queue.held.get(first).expect("a message awaiting redelivery has a delivery row");
        Some((held.message.class, *first))
    }

    /// Records that a detached message is leased to the current consumer.
    pub(super) fn give(&mut self, queue: &Queue, next: &Next) {
        self.given.insert(next.offset);
        self.following.remove(&next.offset);
        let Some(group) = next.message.group else { return };
        self.groups.insert(group);
        let held = queue.groups.get(&group);
        let behind = held.and_then(|held| held.range(next.offset..).next());
        self.following.extend(behind.filter(|offset| queue.is_returned(**offset)));
    }

    /// Whether the current consumer holds all earlier in-flight messages of this message's group.
    fn is_turn(&self, queue: &Queue, offset: Offset) -> bool {
        let group = queue.held.get(&offset).and_then(|held| held.message.group);
        let Some(offsets) = group.and_then(|group| queue.groups.get(&group)) else { return true };
        offsets.range(..offset).all(|earlier| self.given.contains(earlier))
    }

    /// Whether a group has in-flight messages that the current consumer did not receive.
    fn is_blocked(&self, queue: &Queue, work: &Work<'_>, group: u64) -> bool {
        let Some(held) = queue.groups.get(&group) else { return false };
        let is_given = |offset: &Offset| self.given.contains(offset);
        if work.is_old() {
            return !held.iter().all(is_given);
        }
        // Checking both ends suffices: other consumers' messages precede this consumer's, and
        // messages awaiting redelivery follow them.
        !held.first().is_some_and(is_given) || !held.last().is_some_and(is_given)
    }

    /// Whether the message at the cursor must wait for an earlier message of its group.
    pub(super) fn waits(
        &self,
        queue: &mut Queue,
        work: &mut Work<'_>,
        group: u64,
    ) -> Result<bool, Error> {
        if mutant::is(Mutant::GroupsOutOfOrder) {
            return Ok(false);
        }
        if self.is_blocked(queue, work, group) || queue.free_groups.contains_key(&group) {
            return Ok(true);
        }
        // The current consumer's messages do not block the group, but earlier ones may have been
        // skipped while another consumer held the group or before they were due.
        let passed = queue.groups.contains_key(&group) || queue.state.is_unordered();
        Ok(passed && first_of_group(queue, work, group)?.is_some())
    }

    /// Detaches the next message of a group that the current consumer holds, or of an unblocked
    /// group.
    pub(super) fn free_group(
        &mut self,
        queue: &mut Queue,
        work: &mut Work<'_>,
    ) -> Result<Option<Next>, Error> {
        while let Some(group) = self.groups.first().copied() {
            if !self.is_blocked(queue, work, group)
                && let Some(offset) = first_of_group(queue, work, group)?
                && let Some(next) = take_in_group(queue, work, offset)?
            {
                return Ok(Some(next));
            }
            self.groups.remove(&group);
        }
        let free: Vec<Offset> = queue.free.keys().take(8).copied().collect();
        for offset in free {
            if let Some(next) = take_in_group(queue, work, offset)? {
                return Ok(Some(next));
            }
        }
        Ok(None)
    }
}

/// Detaches a FIFO group's message before the cursor, if it is due.
fn take_in_group(
    queue: &mut Queue,
    work: &mut Work<'_>,
    offset: Offset,
) -> Result<Option<Next>, Error> {
    let mark = ready::mark_of(work, offset)?;
    let mark = mark.ok_or_else(|| work.corrupt("message", "a group entry has no message row"))?;
    if let Waiting::InOrder { due_ms: Some(due) } = mark.waiting
        && due > work.stamp.time_ms
    {
        return Ok(None);
    }
    if queue.free.contains_key(&offset) {
        queue.unfree(work, offset);
    }
    ready::leave(queue, work, offset, &mark);
    Ok(Some(Next { offset, message: mark.message, base: None }))
}

/// Returns a group's oldest queued message before the cursor.
pub(super) fn first_of_group(
    queue: &mut Queue,
    work: &mut Work<'_>,
    group: u64,
) -> Result<Option<Offset>, Error> {
    // Every group entry has a message row, so there are no entries.
    if queue.state.marks == 0 {
        return Ok(None);
    }
    let (mut from, below) = (queue.begins.group(group), queue.state.cursor);
    if from == Offset(0) && queue.begins.has_forgotten_groups {
        let first_mark = queue.scan_marks(work, from..below, 1)?.pop();
        from = first_mark.map_or(below, |(offset, _)| offset);
    }
    let row = work.first(keys::in_group(work.space, work.id, group, from..below))?;
    let first = row.and_then(|(row_key, _)| keys::offset_of(&row_key));
    queue.begins.group_begins_at(group, first.unwrap_or(from.max(below)));
    Ok(first)
}

/// Resumes a FIFO group after a message was removed, unless others of the group are in flight.
pub(super) fn unblock(
    queue: &mut Queue,
    work: &mut Work<'_>,
    group: Option<u64>,
) -> Result<(), Error> {
    let Some(group) = group else { return Ok(()) };
    if queue.groups.contains_key(&group) || queue.free_groups.contains_key(&group) {
        return Ok(());
    }
    if let Some(offset) = first_of_group(queue, work, group)? {
        if work.is_old() || !queue.state.is_unordered() {
            queue.free(work, group, offset);
        } else {
            let mark = ready::mark_of(work, offset)?;
            let mark =
                mark.ok_or_else(|| work.corrupt("message", "a group entry has no message row"))?;
            lead(queue, work, offset, mark);
        }
    }
    Ok(())
}

/// Makes a group's first message, which the cursor has passed, the group head if it is due.
fn lead(queue: &mut Queue, work: &mut Work<'_>, offset: Offset, mark: Mark) {
    match mark.waiting {
        Waiting::InOrder { due_ms } if due_ms.is_none_or(|due| due <= work.stamp.time_ms) => {
            ready::leave(queue, work, offset, &mark);
            ready::wait(queue, work, offset, &Mark { waiting: Waiting::Head, ..mark });
        }
        // The message is not due yet, or is already the head.
        Waiting::InOrder { .. }
        | Waiting::Head
        | Waiting::Due { .. }
        | Waiting::Ready
        | Waiting::Gone
        | Waiting::Outbox { .. } => {}
    }
}

/// Marks a message of a FIFO queue as due. It keeps its position, and its group may resume there.
pub(super) fn come_due(
    queue: &mut Queue,
    work: &mut Work<'_>,
    offset: Offset,
    mark: Mark,
) -> Result<(), Error> {
    let mark = Mark { waiting: Waiting::InOrder { due_ms: None }, ..mark };
    ready::wait(queue, work, offset, &mark);
    let Some(group) = mark.message.group else { return Ok(()) };
    let passed = !work.is_old() && offset < queue.state.cursor;
    let free = !queue.groups.contains_key(&group) && !queue.free_groups.contains_key(&group);
    if passed && free && first_of_group(queue, work, group)? == Some(offset) {
        lead(queue, work, offset, mark);
    }
    Ok(())
}
