//! The order of FIFO groups: whose turn it is, and where a group goes on.
//!
//! As long as something of a group is held (leased, or to be delivered again), nothing behind it is
//! delivered, but to the consumer that has all of it. What the cursor passed over for that is found
//! again by the group's own rows when the group is free: it goes on there.
//!
//! The cursor stops at a message that isn't due yet, for those behind it are due later: unless the
//! queue's delay was made shorter since. Then it passes over them, and a group that begins with one
//! goes on when that is due, as a head ([`Waiting::Head`]): there may be any number of them, so
//! they are not in memory.

use kontiki_storage::Error;
use kontiki_storage::id::Offset;
use kontiki_storage::key::queue as keys;

use super::held::Place;
use super::machine::{Queue, Work};
use super::mark::{Mark, Waiting};
use super::ready::{self, Next, Search};
use crate::mutant::{self, Mutant};

/// How many returned messages earlier releases looked at to find one whose turn it is.
const RETURNED_LOOKED_AT_MAX: usize = 1_024;

impl Queue {
    /// The first held message of a group, where it is to be delivered again now.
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

    /// Changes what is held of a group, and keeps `turns` true.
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
    /// The first message of a FIFO queue that comes again and whose turn it is.
    pub(super) fn in_turn(&self, queue: &Queue, work: &Work<'_>) -> Option<(u8, Offset)> {
        if work.is_old() {
            let mut candidates = queue.returned.iter().take(RETURNED_LOOKED_AT_MAX);
            return candidates.find(|(_, offset)| self.is_turn(queue, *offset)).copied();
        }
        let first = queue.turns.first().into_iter().chain(self.following.first()).min()?;
        let held = queue.held.get(first).expect("it is to be delivered again");
        Some((held.message.class, *first))
    }

    /// The present consumer is given a message, which has left its place.
    pub(super) fn give(&mut self, queue: &Queue, next: &Next) {
        self.given.insert(next.offset);
        self.following.remove(&next.offset);
        let Some(group) = next.message.group else { return };
        self.groups.insert(group);
        let held = queue.groups.get(&group);
        let behind = held.and_then(|held| held.range(next.offset..).next());
        self.following.extend(behind.filter(|offset| queue.is_returned(**offset)));
    }

    /// Whether all earlier messages of the group that are held are with the present consumer.
    fn is_turn(&self, queue: &Queue, offset: Offset) -> bool {
        let group = queue.held.get(&offset).and_then(|held| held.message.group);
        let Some(offsets) = group.and_then(|group| queue.groups.get(&group)) else { return true };
        offsets.range(..offset).all(|earlier| self.given.contains(earlier))
    }

    /// Whether something of a group is held that the present consumer was not given.
    fn is_blocked(&self, queue: &Queue, work: &Work<'_>, group: u64) -> bool {
        let Some(held) = queue.groups.get(&group) else { return false };
        let is_given = |offset: &Offset| self.given.contains(offset);
        if work.is_old() {
            return !held.iter().all(is_given);
        }
        // What others have comes before what this consumer was given, and what is to be delivered
        // again behind it.
        !held.first().is_some_and(is_given) || !held.last().is_some_and(is_given)
    }

    /// Whether something of a group comes before the message that the cursor meets.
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
        // Messages that the present consumer has block nothing, but some may have been passed over
        // while they were with another one, or weren't due.
        let passed = queue.groups.contains_key(&group) || queue.state.is_unordered();
        Ok(passed && first_of_group(queue, work, group)?.is_some())
    }

    /// The next message of the group that the consumer has, or of one that has become free.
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

/// Takes a waiting message of a FIFO group, before the cursor, if its time has come.
fn take_in_group(
    queue: &mut Queue,
    work: &mut Work<'_>,
    offset: Offset,
) -> Result<Option<Next>, Error> {
    let mark = ready::mark_of(work, offset)?;
    let mark = mark.ok_or_else(|| work.corrupt("message", "in a group, and without a mark"))?;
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

/// The oldest waiting message of a group that the cursor has passed.
pub(super) fn first_of_group(
    queue: &mut Queue,
    work: &mut Work<'_>,
    group: u64,
) -> Result<Option<Offset>, Error> {
    // Each row of a group has a mark.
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

/// After a message has left a FIFO group: the group may go on, if nothing else of it is held.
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
            let mark = mark.ok_or_else(|| work.corrupt("message", "in a group, and no mark"))?;
            lead(queue, work, offset, mark);
        }
    }
    Ok(())
}

/// Has a group go on at its first message, which the cursor has passed, if that is due.
fn lead(queue: &mut Queue, work: &mut Work<'_>, offset: Offset, mark: Mark) {
    match mark.waiting {
        Waiting::InOrder { due_ms } if due_ms.is_none_or(|due| due <= work.stamp.time_ms) => {
            ready::leave(queue, work, offset, &mark);
            ready::wait(queue, work, offset, &Mark { waiting: Waiting::Head, ..mark });
        }
        // When its time comes; or it does already.
        Waiting::InOrder { .. }
        | Waiting::Head
        | Waiting::Due { .. }
        | Waiting::Ready
        | Waiting::Gone
        | Waiting::Outbox { .. } => {}
    }
}

/// A message of a FIFO queue is due: it stays where it is, and its group may go on there.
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
