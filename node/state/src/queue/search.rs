//! Finds the next message to deliver, and maintains message rows and their indexes.
//!
//! To detach a message is to remove it from its rows and indexes. The caller then leases, requeues
//! or settles it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::Offset;
use kontiki_storage::key::queue as keys;

use super::delivery::DeliveryState;
use super::fair::{FairDecision, take_skipped};
use super::machine::{Queue, QueueContext};
use super::message::{LAST_CLASS, Location, MessageRow};
use super::prefetch::Prefetch;
use super::{Message, PriorityOrder, QueueSettings, weights};

/// Message rows per scan.
const ROWS_PER_SCAN: u64 = 256;

/// The state of a search for deliverable messages while one Raft command is applied.
pub(super) struct MessageSearch {
    /// The offset at which the search stops, normally the log end.
    pub(super) end: Offset,
    fifo: bool,
    /// Whether the consumer being served takes all it can of one FIFO group before the next.
    pub(super) by_group: bool,
    /// Whether deliveries are shared fairly among message groups (`fair_groups`).
    fair: bool,
    /// Whether priorities are weighted rather than strict.
    weighted: bool,
    /// Number of messages skipped so far to share deliveries fairly among message groups.
    pub(super) lookahead: u32,
    /// Whether to also take messages whose delivery delay has not ended.
    ignore_delay: bool,
    /// Number of messages that this search may still skip before it stops.
    skip_budget: u32,
    /// Prefetched rows of the next messages in offset order, up to the offset `ahead_to`.
    ahead: BTreeMap<Offset, MessageRow>,
    ahead_to: Offset,
    /// Prefetched entries of the index of available messages, by priority.
    prefetched: BTreeMap<u8, Prefetch>,
    /// Prefetched rows of scheduled messages that are now due.
    overdue: Prefetch,
    /// Messages just leased to the consumer being served. That consumer may also receive later
    /// messages of their FIFO groups.
    pub(super) granted: BTreeSet<Offset>,
    /// FIFO groups from which the current consumer received a message, and may receive more.
    pub(super) groups: BTreeSet<u64>,
    /// Messages that await redelivery and may go to the consumer being served, because it just got
    /// the previous message of their FIFO group.
    pub(super) following: BTreeSet<Offset>,
}

/// A message that was taken out of the queue's rows and indexes. The caller must lease, requeue or
/// settle it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Detached {
    pub offset: Offset,
    pub message: Message,
    /// The base offset of the message's batch, if known.
    pub base: Option<Offset>,
}

impl MessageSearch {
    pub(super) fn new(end: Offset, fifo: bool, skip_budget: u32) -> Self {
        Self {
            end,
            fifo,
            by_group: false,
            fair: false,
            weighted: false,
            lookahead: 0,
            ignore_delay: false,
            skip_budget,
            ahead: BTreeMap::new(),
            ahead_to: Offset(0),
            prefetched: BTreeMap::new(),
            overdue: Prefetch::default(),
            granted: BTreeSet::new(),
            groups: BTreeSet::new(),
            following: BTreeSet::new(),
        }
    }

    /// Creates a search for consumers, which respects fair groups and weighted priorities.
    pub(super) fn for_delivery(end: Offset, settings: &QueueSettings, skip_budget: u32) -> Self {
        let weighted = match settings.priority_order {
            PriorityOrder::Weighted => !settings.fifo,
            PriorityOrder::Strict => false,
        };
        Self { fair: settings.fair_groups, weighted, ..Self::new(end, settings.fifo, skip_budget) }
    }

    /// Creates a search for messages to remove. It takes messages in offset order, even if they are
    /// delayed or blocked by their FIFO group.
    pub(super) fn for_removal(end: Offset, skip_budget: u32) -> Self {
        Self { ignore_delay: true, ..Self::new(end, false, skip_budget) }
    }

    /// Forgets which messages and FIFO groups went to the previous consumer, before searching for
    /// the next one.
    pub(super) fn begin_consumer(&mut self, is_sqs: bool) {
        self.by_group = is_sqs && self.fifo;
        self.granted.clear();
        self.groups.clear();
        self.following.clear();
    }

    /// Counts one skipped message. Each command may skip only a limited number.
    pub(super) fn count_skip(&mut self) {
        self.skip_budget = self.skip_budget.saturating_sub(1);
    }

    /// Counts a message that this search returned, and that is removed instead of leased.
    pub(super) fn count_removal(&mut self, queue: &Queue, offset: Offset) {
        if self.by_group {
            // The message may be ahead of the cursor, where only a lease hides its prefetched row.
            self.invalidate_ahead(queue, offset);
        }
        self.count_skip();
    }

    /// Sets the number of messages that may still be skipped.
    pub(super) fn set_skip_budget(&mut self, skip_budget: u32) {
        self.skip_budget = skip_budget;
    }

    /// Whether the search must stop because the command has skipped as many messages as it may.
    pub(super) fn is_exhausted(&self) -> bool {
        self.skip_budget == 0
    }

    /// Takes the next deliverable message out of the queue's indexes. Returns `None` if there is
    /// none, or if this command has skipped too many messages; the next command then continues the
    /// search.
    pub(super) fn next(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
    ) -> Result<Option<Detached>, Error> {
        let next = self.find(queue, ctx)?;
        self.track_fifo_lease(queue, next.as_ref());
        Ok(next)
    }

    /// Takes the next message that awaits redelivery out of the queue's indexes.
    pub(super) fn next_returned(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
    ) -> Option<Detached> {
        let (_, offset) = if self.weighted {
            let class = weights::next(&queue.state.leads, returned_classes(queue).into_iter())?;
            weights::charge(&mut queue.state.leads, class);
            returned_of(queue, class)?
        } else {
            self.peek_returned(queue, ctx)?
        };
        let next = self.redeliver(queue, ctx, offset);
        self.track_fifo_lease(queue, Some(&next));
        Some(next)
    }

    /// Takes the message at `offset`, which awaits redelivery.
    pub(super) fn redeliver(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
        offset: Offset,
    ) -> Detached {
        self.invalidate_ahead(queue, offset);
        take_returned(queue, ctx, offset)
    }

    fn track_fifo_lease(&mut self, queue: &Queue, next: Option<&Detached>) {
        if let Some(next) = next
            && self.fifo
        {
            self.record_lease(queue, next);
        }
    }

    fn find(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
    ) -> Result<Option<Detached>, Error> {
        if self.weighted {
            return self.next_weighted(queue, ctx);
        }
        if self.by_group {
            return self.next_by_group(queue, ctx);
        }
        let returned = self.peek_returned(queue, ctx);
        let ready = queue.state.first_class();
        match (returned, ready) {
            (Some((class, offset)), ready) if ready.is_none_or(|ready| class <= ready) => {
                return Ok(Some(self.redeliver(queue, ctx, offset)));
            }
            (_, Some(class)) => return self.next_ready(queue, ctx, class),
            (_, None) => {}
        }
        self.next_unprioritized(queue, ctx)
    }

    /// Takes the next message without a priority: one that was skipped earlier, or else the next in
    /// offset order.
    fn next_unprioritized(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
    ) -> Result<Option<Detached>, Error> {
        if self.fifo {
            if let Some(next) = self.next_unblocked(queue, ctx)? {
                return Ok(Some(next));
            }
        } else if self.fair {
            return self.next_fair(queue, ctx);
        } else if let Some(offset) = queue.resume_points.keys().next().copied() {
            // First deliver the messages that were skipped while the setting `fair_groups` was
            // still on.
            return take_skipped(queue, ctx, offset).map(Some);
        }
        self.in_order(queue, ctx)
    }

    /// Takes the next message of a queue with weighted priorities. The weights decide which
    /// priority is served.
    fn next_weighted(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
    ) -> Result<Option<Detached>, Error> {
        let returned = returned_classes(queue);
        let mut last_class = Some(LAST_CLASS);
        loop {
            let ready = queue.state.ready.keys().copied().chain(queue.state.first_class());
            let classes = returned.iter().copied().chain(ready).chain(last_class);
            let Some(class) = weights::next(&queue.state.leads, classes) else { return Ok(None) };
            let next = if let Some((_, offset)) = returned_of(queue, class) {
                Some(self.redeliver(queue, ctx, offset))
            } else if queue.state.has_class(class) {
                self.next_ready(queue, ctx, class)?
            } else {
                self.next_unprioritized(queue, ctx)?
            };
            if next.is_some() {
                weights::charge(&mut queue.state.leads, class);
                return Ok(next);
            }
            // The chosen priority has no message, which can happen only for the lowest. Choose
            // again without it.
            last_class = None;
        }
    }

    fn peek_returned(&self, queue: &Queue, ctx: &QueueContext<'_>) -> Option<(u8, Offset)> {
        if self.fifo {
            self.next_fifo_redelivery(queue, ctx)
        } else {
            queue.returned.first().copied()
        }
    }

    pub(super) fn next_ready(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
        class: u8,
    ) -> Result<Option<Detached>, Error> {
        let prefetched = if queue.state.ready.contains_key(&class) {
            let prefetched = self.prefetched.entry(class).or_default();
            if prefetched.rows.is_empty() {
                prefetched.read_class(queue, ctx, class)?;
            }
            prefetched
        } else {
            if self.overdue.rows.is_empty() {
                self.overdue.read_overdue(queue, ctx)?;
            }
            &mut self.overdue
        };
        let next = prefetched.rows.pop_front();
        let next = next
            .ok_or_else(|| ctx.corrupt("queue", "a priority class has fewer rows than counted"));
        let (offset, entry) = next?;
        self.invalidate_ahead(queue, offset);
        remove_row(queue, ctx, offset, &entry);
        Ok(Some(Detached { offset, message: entry.message, base: None }))
    }

    /// Discards the prefetched message rows if taking the message at `offset` may have made them
    /// stale.
    pub(super) fn invalidate_ahead(&mut self, queue: &Queue, offset: Offset) {
        if offset >= queue.state.cursor {
            self.ahead_to = Offset(0);
        }
    }

    /// Takes the next deliverable message in offset order, if its offset is below `before`.
    pub(super) fn in_order_before(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
        before: Offset,
    ) -> Result<Option<Detached>, Error> {
        self.end = before;
        self.in_order(queue, ctx)
    }

    /// Takes the next deliverable message in offset order, continuing from where the last such
    /// search stopped.
    pub(super) fn in_order(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
    ) -> Result<Option<Detached>, Error> {
        while queue.state.cursor < self.end && self.skip_budget > 0 {
            let offset = queue.state.cursor;
            if queue.deliveries.contains_key(&offset) {
                queue.state.cursor.0 += 1;
                self.skip_budget -= 1;
                continue;
            }
            let Some(entry) = self.row_ahead(queue, ctx, offset)? else {
                if self.advance_without_row(queue, ctx)? {
                    continue;
                }
                let message = Message::plain();
                return Ok(Some(Detached { offset, message, base: None }));
            };
            match entry.location {
                Location::InOrder { due_ms: Some(due) }
                    if due > ctx.stamp.time_ms && !self.ignore_delay =>
                {
                    if ctx.is_legacy() || !queue.state.skips_undue(offset) {
                        return Ok(None);
                    }
                    // This message is not due yet. Skip it, because the queue's delay was shortened
                    // and later messages may be due earlier.
                    queue.state.cursor.0 += 1;
                }
                Location::InOrder { .. } => {
                    let skip = match entry.message.group {
                        Some(group) if self.fifo => self.must_wait(queue, ctx, group)?,
                        Some(group) if self.fair => match self.fair_decision(queue, group) {
                            FairDecision::Deliver => false,
                            FairDecision::Skip => {
                                if !queue.resume_by_group.contains_key(&group) {
                                    queue.skip_group(ctx, group, offset);
                                }
                                true
                            }
                            FairDecision::Stop => return Ok(None),
                        },
                        Some(_) | None => false,
                    };
                    queue.state.cursor.0 += 1;
                    if !skip {
                        remove_row(queue, ctx, offset, &entry);
                        return Ok(Some(Detached { offset, message: entry.message, base: None }));
                    }
                }
                Location::Settled => {
                    remove_row(queue, ctx, offset, &entry);
                    queue.state.cursor.0 += 1;
                }
                Location::Due { .. }
                | Location::Ready
                | Location::Outbox { .. }
                | Location::Held
                | Location::GroupHead => {
                    queue.state.cursor.0 += 1;
                }
            }
            self.skip_budget -= 1;
        }
        Ok(None)
    }

    /// Moves the cursor past an offset without a row. Returns whether its message is gone; the
    /// cursor then also skips the others that are.
    fn advance_without_row(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
    ) -> Result<bool, Error> {
        let passed = queue.state.passed.filter(|_| !queue.state.is_queued(queue.state.cursor));
        queue.state.cursor.0 += 1;
        let Some((_, to)) = passed else { return Ok(false) };
        let rest = queue.state.cursor..self.end.min(Offset(to));
        let row = queue.scan_message_rows(ctx, rest.clone(), 1)?.pop();
        queue.state.cursor = row.map_or(rest.end, |(at, _)| at);
        self.skip_budget -= 1;
        Ok(true)
    }

    fn row_ahead(
        &mut self,
        queue: &Queue,
        ctx: &mut QueueContext<'_>,
        offset: Offset,
    ) -> Result<Option<MessageRow>, Error> {
        if queue.state.message_rows == 0 {
            return Ok(None);
        }
        if offset >= self.ahead_to {
            self.ahead.clear();
            self.ahead_to = Offset(self.end.0.min(offset.0 + ROWS_PER_SCAN));
            if self.ahead_to.0 == offset.0 + 1 {
                self.ahead.extend(read_row(ctx, offset)?.map(|row| (offset, row)));
                return Ok(self.ahead.get(&offset).copied());
            }
            let range = keys::messages(ctx.space, ctx.id, offset, self.ahead_to);
            let page = usize::try_from(ROWS_PER_SCAN).expect("the page size fits in usize");
            for (row_key, value) in ctx.scan(range, page)? {
                let at = keys::offset_of(&row_key);
                let at = at.ok_or_else(|| ctx.corrupt("message", "its key is too short"))?;
                self.ahead.insert(at, MessageRow::decode(ctx.space.shard, &value)?);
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

/// Returns the first message of priority `class` that is ready for redelivery.
pub(super) fn returned_of(queue: &Queue, class: u8) -> Option<(u8, Offset)> {
    queue.returned.range((class, Offset(0))..=(class, Offset(u64::MAX))).next().copied()
}

fn take_returned(queue: &mut Queue, ctx: &mut QueueContext<'_>, offset: Offset) -> Detached {
    let delivery = queue.remove_delivery(offset);
    match delivery.state {
        DeliveryState::Returned { .. } => queue.state.returned -= 1,
        DeliveryState::Leased { .. } => {
            panic!("message {offset} is leased but indexed for redelivery")
        }
    }
    queue.store_delivery(ctx, offset);
    Detached { offset, message: delivery.message, base: Some(delivery.base) }
}

/// Reads the message row at `offset`.
pub(super) fn read_row(
    ctx: &mut QueueContext<'_>,
    offset: Offset,
) -> Result<Option<MessageRow>, Error> {
    let row = ctx.get(&keys::message(ctx.space, ctx.id, offset))?;
    row.map(|row| MessageRow::decode(ctx.space.shard, &row)).transpose()
}

/// Decodes a message's row from the copy in an index entry. If the entry is empty, as written by
/// earlier releases, reads the row itself.
pub(super) fn row_from_index(
    ctx: &mut QueueContext<'_>,
    offset: Offset,
    row: &[u8],
) -> Result<MessageRow, Error> {
    if !row.is_empty() {
        return MessageRow::decode(ctx.space.shard, row);
    }
    let entry = read_row(ctx, offset)?;
    entry.ok_or_else(|| ctx.corrupt("message", "an index entry has no message row"))
}

/// Writes a message row and its index entries.
pub(super) fn insert_row(
    queue: &mut Queue,
    ctx: &mut QueueContext<'_>,
    offset: Offset,
    entry: &MessageRow,
) {
    let (space, id) = (ctx.space, ctx.id);
    let row = entry.encode();
    ctx.put(keys::message(space, id, offset), row.clone());
    queue.state.message_rows += 1;
    queue.bounds.put_message(offset);
    match entry.location {
        Location::InOrder { due_ms } => {
            if let Some(group) = entry.message.group {
                ctx.put(keys::group(space, id, group, offset), Bytes::new());
                queue.bounds.put_in_group(group, offset);
            }
            if let Some(due_ms) = due_ms {
                schedule(queue, ctx, due_ms, offset, row);
            }
        }
        Location::Due { due_ms } => schedule(queue, ctx, due_ms, offset, row),
        Location::Ready | Location::GroupHead => {
            let Message { class, group, .. } = entry.message;
            if let Some(group) = group.filter(|_| entry.location == Location::GroupHead) {
                ctx.put(keys::group(space, id, group, offset), Bytes::new());
                queue.bounds.put_in_group(group, offset);
            }
            ctx.put(keys::available(space, id, class, offset), row);
            queue.bounds.put_ready(class, offset);
            *queue.state.ready.entry(class).or_default() += 1;
        }
        Location::Settled | Location::Outbox { .. } | Location::Held => return,
    }
    if let Some(expires) = entry.message.expires_ms {
        ctx.put(keys::expiry(space, id, expires, offset), Bytes::new());
        queue.bounds.put_expiry(expires, offset);
        queue.state.wake_at(expires);
    }
}

fn schedule(
    queue: &mut Queue,
    ctx: &mut QueueContext<'_>,
    due_ms: i64,
    offset: Offset,
    row: Bytes,
) {
    ctx.put(keys::due(ctx.space, ctx.id, due_ms, offset), row);
    queue.bounds.due_times.put((due_ms, offset));
    if queue.state.is_overdue(due_ms, offset) {
        queue.state.overdue += 1;
    } else {
        queue.state.scheduled += 1;
        queue.state.wake_at(due_ms);
    }
}

fn unschedule(queue: &mut Queue, ctx: &mut QueueContext<'_>, due_ms: i64, offset: Offset) {
    ctx.delete(keys::due(ctx.space, ctx.id, due_ms, offset));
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
pub(super) fn remove_row(
    queue: &mut Queue,
    ctx: &mut QueueContext<'_>,
    offset: Offset,
    entry: &MessageRow,
) {
    let (space, id) = (ctx.space, ctx.id);
    ctx.delete(keys::message(space, id, offset));
    queue.state.message_rows -= 1;
    match entry.location {
        Location::InOrder { due_ms } => {
            if let Some(group) = entry.message.group {
                ctx.delete(keys::group(space, id, group, offset));
            }
            if let Some(due_ms) = due_ms {
                unschedule(queue, ctx, due_ms, offset);
            }
        }
        Location::Due { due_ms } => unschedule(queue, ctx, due_ms, offset),
        Location::Ready | Location::GroupHead => {
            let Message { class, group, .. } = entry.message;
            if let Some(group) = group.filter(|_| entry.location == Location::GroupHead) {
                ctx.delete(keys::group(space, id, group, offset));
            }
            ctx.delete(keys::available(space, id, class, offset));
            let left =
                queue.state.ready.get_mut(&class).expect("the message was counted in its class");
            *left -= 1;
            if *left == 0 {
                queue.state.ready.remove(&class);
            }
        }
        Location::Settled | Location::Outbox { .. } | Location::Held => return,
    }
    if let Some(expires) = entry.message.expires_ms {
        ctx.delete(keys::expiry(space, id, expires, offset));
    }
}
