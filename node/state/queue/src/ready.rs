//! Finds the next message to deliver, and maintains message rows and their indexes.
//!
//! To detach a message is to remove it from its rows and indexes. The caller then leases, requeues
//! or settles it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::Offset;
use kontiki_storage::key::queue as keys;

use super::fair::{Turn, take_passed};
use super::held::Place;
use super::machine::{Queue, Work};
use super::mark::{LAST_CLASS, Mark, Waiting};
use super::ranked::Ranked;
use super::{Message, PriorityOrder, QueueSettings, shares};

/// Message rows per scan.
const PAGE: u64 = 256;

/// A search for deliverable messages, which lasts for one command.
pub(super) struct Search {
    /// The offset at which the search stops, normally the log end.
    end: Offset,
    fifo: bool,
    /// Whether groups are served fairly.
    fair: bool,
    /// Whether priorities are weighted rather than strict.
    weighted: bool,
    /// Number of messages skipped for fair delivery.
    pub(super) looked_ahead: u32,
    /// Whether messages are taken even if they are not due.
    early: bool,
    /// Number of messages that may still be skipped or found undeliverable.
    patience: u32,
    /// Prefetched message rows from the cursor up to `ahead_to`.
    ahead: BTreeMap<Offset, Mark>,
    ahead_to: Offset,
    /// Prefetched rows of the ready index, by priority class.
    ranked: BTreeMap<u8, Ranked>,
    /// Prefetched rows of scheduled messages that are now due.
    overdue: Ranked,
    /// Messages leased to the current consumer. They do not block their groups for that consumer.
    pub(super) given: BTreeSet<Offset>,
    /// FIFO groups from which the current consumer received a message, and may receive more.
    pub(super) groups: BTreeSet<u64>,
    /// Messages awaiting redelivery that directly follow the current consumer's messages in their
    /// FIFO groups.
    pub(super) following: BTreeSet<Offset>,
}

/// A message that was removed from its rows and indexes, to be leased, requeued or settled.
#[derive(Debug, Clone, Copy)]
pub(super) struct Next {
    pub offset: Offset,
    pub message: Message,
    /// The base offset of the message's batch, if known.
    pub base: Option<Offset>,
}

impl Search {
    pub(super) fn new(end: Offset, fifo: bool, patience: u32) -> Self {
        Self {
            end,
            fifo,
            fair: false,
            weighted: false,
            looked_ahead: 0,
            early: false,
            patience,
            ahead: BTreeMap::new(),
            ahead_to: Offset(0),
            ranked: BTreeMap::new(),
            overdue: Ranked::default(),
            given: BTreeSet::new(),
            groups: BTreeSet::new(),
            following: BTreeSet::new(),
        }
    }

    /// Creates a search for consumers, which respects fair groups and weighted priorities.
    pub(super) fn fair_shares(end: Offset, settings: &QueueSettings, patience: u32) -> Self {
        let weighted = match settings.priority_order {
            PriorityOrder::Weighted => !settings.fifo,
            PriorityOrder::Strict => false,
        };
        Self { fair: settings.fair_groups, weighted, ..Self::new(end, settings.fifo, patience) }
    }

    /// Creates a search for removal, which takes every message at the cursor, even if it is blocked
    /// or not due.
    pub(super) fn everything(end: Offset, patience: u32) -> Self {
        Self { early: true, ..Self::new(end, false, patience) }
    }

    /// Resets the per-consumer state for the next consumer.
    pub(super) fn begin_consumer(&mut self) {
        self.given.clear();
        self.groups.clear();
        self.following.clear();
    }

    /// Counts an undeliverable message against the skip budget.
    pub(super) fn found_in_vain(&mut self) {
        self.patience = self.patience.saturating_sub(1);
    }

    /// Sets the number of messages that may still be skipped.
    pub(super) fn set_patience(&mut self, patience: u32) {
        self.patience = patience;
    }

    /// Whether the command has used up its budget of skipped and undeliverable messages.
    pub(super) fn is_out_of_patience(&self) -> bool {
        self.patience == 0
    }

    /// Detaches the next deliverable message. Returns `None` if there is none or the skip budget is
    /// exhausted; the next command then resumes at the cursor.
    pub(super) fn next(
        &mut self,
        queue: &mut Queue,
        work: &mut Work<'_>,
    ) -> Result<Option<Next>, Error> {
        let next = self.find(queue, work)?;
        self.note(queue, next.as_ref());
        Ok(next)
    }

    /// Detaches the next message that awaits redelivery.
    pub(super) fn next_returned(&mut self, queue: &mut Queue, work: &mut Work<'_>) -> Option<Next> {
        let (_, offset) = if self.weighted {
            let class = shares::next(&queue.state.leads, returned_classes(queue).into_iter())?;
            shares::charge(&mut queue.state.leads, class);
            returned_of(queue, class)?
        } else {
            self.returned(queue, work)?
        };
        self.look_again(queue, offset);
        let next = take_held(queue, work, offset);
        self.note(queue, Some(&next));
        Some(next)
    }

    fn note(&mut self, queue: &Queue, next: Option<&Next>) {
        if let Some(next) = next
            && self.fifo
        {
            self.give(queue, next);
        }
    }

    fn find(&mut self, queue: &mut Queue, work: &mut Work<'_>) -> Result<Option<Next>, Error> {
        if self.weighted {
            return self.weighted(queue, work);
        }
        let returned = self.returned(queue, work);
        let ready = queue.state.first_class();
        match (returned, ready) {
            (Some((class, offset)), ready) if ready.is_none_or(|ready| class <= ready) => {
                self.look_again(queue, offset);
                return Ok(Some(take_held(queue, work, offset)));
            }
            (_, Some(class)) => return self.ready(queue, work, class),
            (_, None) => {}
        }
        self.unranked(queue, work)
    }

    /// Detaches the next message without a priority: a previously skipped one, or the one at the
    /// cursor.
    fn unranked(&mut self, queue: &mut Queue, work: &mut Work<'_>) -> Result<Option<Next>, Error> {
        if self.fifo {
            if let Some(next) = self.free_group(queue, work)? {
                return Ok(Some(next));
            }
        } else if self.fair {
            return self.fair(queue, work);
        } else if let Some(offset) = queue.free.keys().next().copied() {
            // These messages were skipped while the queue had fair groups enabled.
            return take_passed(queue, work, offset).map(Some);
        }
        self.in_order(queue, work)
    }

    /// Detaches the next message of the priority class that is next by weight.
    fn weighted(&mut self, queue: &mut Queue, work: &mut Work<'_>) -> Result<Option<Next>, Error> {
        let returned = returned_classes(queue);
        let mut unranked = Some(LAST_CLASS);
        loop {
            let ready = queue.state.ready.keys().copied().chain(queue.state.first_class());
            let classes = returned.iter().copied().chain(ready).chain(unranked);
            let Some(class) = shares::next(&queue.state.leads, classes) else { return Ok(None) };
            let next = if let Some((_, offset)) = returned_of(queue, class) {
                self.look_again(queue, offset);
                Some(take_held(queue, work, offset))
            } else if queue.state.has_class(class) {
                self.ready(queue, work, class)?
            } else {
                self.unranked(queue, work)?
            };
            if next.is_some() {
                shares::charge(&mut queue.state.leads, class);
                return Ok(next);
            }
            // Only the lowest class can turn out to be empty.
            unranked = None;
        }
    }

    fn returned(&self, queue: &Queue, work: &Work<'_>) -> Option<(u8, Offset)> {
        if self.fifo { self.in_turn(queue, work) } else { queue.returned.first().copied() }
    }

    fn ready(
        &mut self,
        queue: &mut Queue,
        work: &mut Work<'_>,
        class: u8,
    ) -> Result<Option<Next>, Error> {
        let ranked = if queue.state.ready.contains_key(&class) {
            let ranked = self.ranked.entry(class).or_default();
            if ranked.rows.is_empty() {
                ranked.read_class(queue, work, class)?;
            }
            ranked
        } else {
            if self.overdue.rows.is_empty() {
                self.overdue.read_overdue(queue, work)?;
            }
            &mut self.overdue
        };
        let next = ranked.rows.pop_front();
        let next = next
            .ok_or_else(|| work.corrupt("queue", "a priority class has fewer rows than counted"));
        let (offset, mark) = next?;
        self.look_again(queue, offset);
        leave(queue, work, offset, &mark);
        Ok(Some(Next { offset, message: mark.message, base: None }))
    }

    /// Invalidates the prefetched message rows if the message taken at `offset` may be among them.
    pub(super) fn look_again(&mut self, queue: &Queue, offset: Offset) {
        if offset >= queue.state.cursor {
            self.ahead_to = Offset(0);
        }
    }

    /// Detaches the next message at the cursor, if its offset is below `before`.
    pub(super) fn in_order_before(
        &mut self,
        queue: &mut Queue,
        work: &mut Work<'_>,
        before: Offset,
    ) -> Result<Option<Next>, Error> {
        self.end = before;
        self.in_order(queue, work)
    }

    /// Detaches the next message at the cursor.
    pub(super) fn in_order(
        &mut self,
        queue: &mut Queue,
        work: &mut Work<'_>,
    ) -> Result<Option<Next>, Error> {
        while queue.state.cursor < self.end && self.patience > 0 {
            let offset = queue.state.cursor;
            if queue.held.contains_key(&offset) {
                queue.state.cursor.0 += 1;
                self.patience -= 1;
                continue;
            }
            let Some(mark) = self.mark_ahead(queue, work, offset)? else {
                queue.state.cursor.0 += 1;
                let message = Message::plain();
                return Ok(Some(Next { offset, message, base: None }));
            };
            match mark.waiting {
                Waiting::InOrder { due_ms: Some(due) }
                    if due > work.stamp.time_ms && !self.early =>
                {
                    if work.is_old() || !queue.state.passes_over(offset) {
                        return Ok(None);
                    }
                    // The delay was shortened, so later messages may be due earlier.
                    queue.state.cursor.0 += 1;
                }
                Waiting::InOrder { .. } => {
                    let waits = match mark.message.group {
                        Some(group) if self.fifo => self.waits(queue, work, group)?,
                        Some(group) if self.fair => match self.turn(queue, group) {
                            Turn::Now => false,
                            Turn::Later => {
                                if !queue.free_groups.contains_key(&group) {
                                    queue.pass_over(work, group, offset);
                                }
                                true
                            }
                            Turn::Stays => return Ok(None),
                        },
                        Some(_) | None => false,
                    };
                    queue.state.cursor.0 += 1;
                    if !waits {
                        leave(queue, work, offset, &mark);
                        return Ok(Some(Next { offset, message: mark.message, base: None }));
                    }
                }
                Waiting::Gone => {
                    leave(queue, work, offset, &mark);
                    queue.state.cursor.0 += 1;
                }
                Waiting::Due { .. } | Waiting::Ready | Waiting::Outbox { .. } | Waiting::Head => {
                    queue.state.cursor.0 += 1;
                }
            }
            self.patience -= 1;
        }
        Ok(None)
    }

    fn mark_ahead(
        &mut self,
        queue: &Queue,
        work: &mut Work<'_>,
        offset: Offset,
    ) -> Result<Option<Mark>, Error> {
        if queue.state.marks == 0 {
            return Ok(None);
        }
        if offset >= self.ahead_to {
            self.ahead.clear();
            self.ahead_to = Offset(self.end.0.min(offset.0 + PAGE));
            let range = keys::marks(work.space, work.id, offset, self.ahead_to);
            let page = usize::try_from(PAGE).expect("the page size fits in usize");
            for (row_key, value) in work.scan(range, page)? {
                let at = keys::offset_of(&row_key);
                let at = at.ok_or_else(|| work.corrupt("message", "its key is too short"))?;
                self.ahead.insert(at, Mark::decode(work.space.shard, &value)?);
            }
        }
        Ok(self.ahead.get(&offset).copied())
    }
}

/// Returns the distinct priority classes of the messages that can be redelivered now.
pub(super) fn returned_classes(queue: &Queue) -> Vec<u8> {
    let mut classes = Vec::new();
    let mut from = Some(0_u8);
    while let Some(class) = from
        && let Some((class, _)) = queue.returned.range((class, Offset(0))..).next()
    {
        classes.push(*class);
        from = class.checked_add(1);
    }
    classes
}

/// Returns the first message of a priority class that can be redelivered now.
pub(super) fn returned_of(queue: &Queue, class: u8) -> Option<(u8, Offset)> {
    queue.returned.range((class, Offset(0))..=(class, Offset(u64::MAX))).next().copied()
}

fn take_held(queue: &mut Queue, work: &mut Work<'_>, offset: Offset) -> Next {
    let held = queue.let_go(offset);
    match held.place {
        Place::Returned { .. } => queue.state.returned -= 1,
        Place::Leased { .. } => panic!("message {offset} is leased but indexed for redelivery"),
    }
    work.delete(keys::held(work.space, work.id, offset));
    Next { offset, message: held.message, base: Some(held.base) }
}

/// Reads the message row at `offset`.
pub(super) fn mark_of(work: &mut Work<'_>, offset: Offset) -> Result<Option<Mark>, Error> {
    let row = work.get(&keys::mark(work.space, work.id, offset))?;
    row.map(|row| Mark::decode(work.space.shard, &row)).transpose()
}

/// Decodes the copy of a message row in a ready or due-time index entry. Entries of earlier
/// releases are empty, so the row itself is read for them.
pub(super) fn mark_in(work: &mut Work<'_>, offset: Offset, row: &[u8]) -> Result<Mark, Error> {
    if !row.is_empty() {
        return Mark::decode(work.space.shard, row);
    }
    let mark = mark_of(work, offset)?;
    mark.ok_or_else(|| work.corrupt("message", "an index entry has no message row"))
}

/// Writes a message row and its index entries.
pub(super) fn wait(queue: &mut Queue, work: &mut Work<'_>, offset: Offset, mark: &Mark) {
    let (space, id) = (work.space, work.id);
    let row = mark.encode();
    work.put(keys::mark(space, id, offset), row.clone());
    queue.state.marks += 1;
    queue.begins.put_mark(offset);
    match mark.waiting {
        Waiting::InOrder { due_ms } => {
            if let Some(group) = mark.message.group {
                work.put(keys::group(space, id, group, offset), Bytes::new());
                queue.begins.put_in_group(group, offset);
            }
            if let Some(due_ms) = due_ms {
                schedule(queue, work, due_ms, offset, row);
            }
        }
        Waiting::Due { due_ms } => schedule(queue, work, due_ms, offset, row),
        Waiting::Ready | Waiting::Head => {
            let Message { class, group, .. } = mark.message;
            if let Some(group) = group.filter(|_| mark.waiting == Waiting::Head) {
                work.put(keys::group(space, id, group, offset), Bytes::new());
                queue.begins.put_in_group(group, offset);
            }
            work.put(keys::ready(space, id, class, offset), row);
            queue.begins.put_ready(class, offset);
            *queue.state.ready.entry(class).or_default() += 1;
        }
        Waiting::Gone | Waiting::Outbox { .. } => return,
    }
    if let Some(expires) = mark.message.expires_ms {
        work.put(keys::expiry(space, id, expires, offset), Bytes::new());
        queue.begins.put_expiry(expires, offset);
        queue.state.wake_at(expires);
    }
}

fn schedule(queue: &mut Queue, work: &mut Work<'_>, due_ms: i64, offset: Offset, row: Bytes) {
    work.put(keys::due(work.space, work.id, due_ms, offset), row);
    queue.begins.dues.put((due_ms, offset));
    if queue.state.is_overdue(due_ms, offset) {
        queue.state.overdue += 1;
    } else {
        queue.state.scheduled += 1;
        queue.state.wake_at(due_ms);
    }
}

fn unschedule(queue: &mut Queue, work: &mut Work<'_>, due_ms: i64, offset: Offset) {
    work.delete(keys::due(work.space, work.id, due_ms, offset));
    let state = &mut queue.state;
    if state.is_overdue(due_ms, offset) {
        state.overdue -= 1;
    } else {
        state.scheduled -= 1;
    }
    if state.overdue == 0 && state.scheduled == 0 {
        state.due_through = None;
    }
}

/// Deletes a message row and its index entries.
pub(super) fn leave(queue: &mut Queue, work: &mut Work<'_>, offset: Offset, mark: &Mark) {
    let (space, id) = (work.space, work.id);
    work.delete(keys::mark(space, id, offset));
    queue.state.marks -= 1;
    match mark.waiting {
        Waiting::InOrder { due_ms } => {
            if let Some(group) = mark.message.group {
                work.delete(keys::group(space, id, group, offset));
            }
            if let Some(due_ms) = due_ms {
                unschedule(queue, work, due_ms, offset);
            }
        }
        Waiting::Due { due_ms } => unschedule(queue, work, due_ms, offset),
        Waiting::Ready | Waiting::Head => {
            let Message { class, group, .. } = mark.message;
            if let Some(group) = group.filter(|_| mark.waiting == Waiting::Head) {
                work.delete(keys::group(space, id, group, offset));
            }
            work.delete(keys::ready(space, id, class, offset));
            let left =
                queue.state.ready.get_mut(&class).expect("the message was counted in its class");
            *left -= 1;
            if *left == 0 {
                queue.state.ready.remove(&class);
            }
        }
        Waiting::Gone | Waiting::Outbox { .. } => return,
    }
    if let Some(expires) = mark.message.expires_ms {
        work.delete(keys::expiry(space, id, expires, offset));
    }
}
