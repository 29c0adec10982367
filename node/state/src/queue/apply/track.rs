//! Records the steps of messages in a tracked queue, and deletes them `track_ms` after the messages
//! have left. See [`crate::queue::tracking`] for the rows.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_storage::id::Offset;
use kontiki_storage::key::queue as keys;
use kontiki_storage::{Error, Family};

use super::QueueUpdate;
use super::delivery_end::{DeliveryEnd, Failure};
use crate::grace::Limit;
use crate::mutant::{self, Mutant};
use crate::queue::search::Detached;
use crate::queue::state::TrackingState;
use crate::queue::tracking::page::{self, NewStep, PAGES_MAX, Page};
use crate::queue::tracking::{Step, StepKind, native_alias, sqs_alias};
use crate::queue::{Enqueue, FailureKind, Transfer};

/// Removals are listed under multiples of this interval, so that one command deletes the history of
/// many messages.
const CLEANUP_INTERVAL_MS: i64 = 1_000;
/// Number of buckets per scan when deleting history.
const BUCKETS_PER_SCAN: usize = 64;

impl QueueUpdate<'_> {
    fn is_tracked(&self) -> bool {
        self.settings.track_ms > 0
    }

    fn page(&mut self, offset: Offset) -> &mut Page {
        self.pages.entry(page::bucket_of(offset)).or_default()
    }

    fn add_step(&mut self, offset: Offset, position: u32, step: &NewStep<'_>) {
        let now_ms = self.ctx.stamp.time_ms;
        self.page(offset).add(offset, position, step, now_ms);
    }

    /// Records the first step and the aliases of a batch's messages. A duplicate is dropped at
    /// once, and has the id of its original as an alias.
    pub(super) fn track_stored(
        &mut self,
        enqueue: &Enqueue,
        base: Offset,
        duplicates: &BTreeMap<u32, Offset>,
    ) {
        if !self.is_tracked() {
            return;
        }
        let count = enqueue.header.record_count;
        let offset_of = |number: u32| (number < count).then(|| Offset(base.0 + u64::from(number)));
        let stored = |number: u32| offset_of(number).filter(|_| !duplicates.contains_key(&number));
        let aliases = enqueue.aliases.as_deref();
        let other_queue = aliases.map_or("", |aliases| aliases.source.as_str());
        let step = NewStep { other_queue, ..NewStep::of(StepKind::Stored) };
        for offset in (0..count).filter_map(stored) {
            self.add_step(offset, page::STORED, &step);
        }
        for offset in duplicates.keys().copied().filter_map(offset_of) {
            self.track_removal(offset, Some(&NewStep::dropped(Step::DUPLICATE)));
        }
        let Some(aliases) = aliases else { return };
        let id = |offset: Offset| format!("{}{:x}", aliases.id_prefix, offset.0);
        let listed = aliases.listed.iter();
        let listed = listed.filter_map(|(number, alias)| Some((offset_of(*number)?, *alias)));
        // The sender of a duplicate is given the SQS id of the original.
        let sqs = aliases.sqs.iter().copied().filter_map(stored);
        let sqs = sqs.map(|offset| (offset, sqs_alias(&aliases.cluster, id(offset).as_bytes())));
        let originals = duplicates.iter().filter_map(|(number, original)| {
            Some((offset_of(*number)?, native_alias(id(*original).as_bytes())))
        });
        // The listed aliases are older, and a moved message keeps only its first few.
        for (offset, alias) in listed.chain(sqs).chain(originals) {
            self.page(offset).aliases.push((offset.0, alias));
            self.ctx.put(keys::alias(self.ctx.space, self.ctx.id, alias.0, offset), Bytes::new());
        }
    }

    /// Records the start or the end of a delivery. The caller must store the changed `next`.
    pub(super) fn track_delivery(&mut self, next: &mut Detached, step: &NewStep<'_>) {
        if !self.is_tracked() {
            return;
        }
        let (offset, position) = (next.offset, next.message.steps.saturating_add(1));
        let position = position.min(page::MOVED - 1);
        next.message.steps = position;
        let Some(number) = page::reused_page(offset, position) else {
            return self.add_step(offset, position, step);
        };
        let mut own = Page::default();
        own.add(offset, position, step, self.ctx.stamp.time_ms);
        self.put_page(page::bucket_of(offset), number, &own);
    }

    /// Records the end of a delivery that was not acknowledged.
    pub(super) fn track_end(&mut self, next: &mut Detached, end: DeliveryEnd<'_>) {
        let released = NewStep::of(StepKind::Released);
        let step = match end {
            DeliveryEnd::Released => released,
            DeliveryEnd::Undelivered => NewStep { reason: "undelivered", ..released },
            DeliveryEnd::Interrupted => NewStep { reason: "interrupted", ..released },
            DeliveryEnd::Failed(Failure { kind, reason: report }) => {
                let kind = match kind {
                    FailureKind::Released if mutant::is(Mutant::SchemasFailureUntracked) => return,
                    FailureKind::Released => StepKind::Failed,
                    FailureKind::LeaseExpired => StepKind::LeaseExpired,
                    FailureKind::Rejected => StepKind::Rejected,
                };
                let (reason, error) =
                    report.map_or(("", ""), |it| (it.class.as_str(), it.error.as_str()));
                NewStep { reason, error, ..NewStep::of(kind) }
            }
        };
        self.track_delivery(next, &step);
    }

    /// Records the start of a move to another queue.
    pub(super) fn track_move(&mut self, offset: Offset, transfer: &Transfer) {
        if !self.is_tracked() {
            return;
        }
        let step = match transfer.explicit_target() {
            Some(other_queue) => NewStep { other_queue, ..NewStep::of(StepKind::Redriven) },
            None => NewStep {
                reason: transfer.reason(),
                other_queue: self.settings.dead_letter.as_deref().unwrap_or_default(),
                ..NewStep::of(StepKind::DeadLettered)
            },
        };
        let page = self.pages.entry(page::bucket_of(offset)).or_default();
        page.add(offset, page::MOVED, &step, self.ctx.stamp.time_ms);
    }

    /// Records that a message has left the queue. A completed move has no further `step`.
    pub(super) fn track_removal(&mut self, offset: Offset, step: Option<&NewStep<'_>>) {
        if !self.is_tracked() {
            return;
        }
        let now_ms = self.ctx.stamp.time_ms;
        let page = self.page(offset);
        page.removed.get_or_insert((0, now_ms)).0 |= page::bit_of(offset);
        if let Some(step) = step {
            page.add(offset, page::REMOVED, step, now_ms);
        }
    }

    fn put_page(&mut self, bucket: Offset, number: u64, page: &Page) {
        self.queue.state.tracking.pages += 1;
        self.ctx.put(keys::track_page(self.ctx.space, self.ctx.id, bucket, number), page.encode());
    }

    /// Writes the recorded pages. If tracking was turned off, deletes all history instead, because
    /// it would become incomplete from this command on.
    pub(super) fn flush_tracking(&mut self) {
        let (space, id) = (self.ctx.space, self.ctx.id);
        if !self.is_tracked() {
            if self.queue.state.tracking.is_used() {
                self.queue.state.tracking = TrackingState::default();
                for range in keys::tracking_rows_of(space, id) {
                    self.ctx.batch.delete_range(Family::State, range);
                }
            }
            return;
        }
        let interval = self.ctx.stamp.time_ms / CLEANUP_INTERVAL_MS;
        let listed_ms = interval.saturating_add(1).saturating_mul(CLEANUP_INTERVAL_MS);
        for (bucket, page) in std::mem::take(&mut self.pages) {
            self.put_page(bucket, page::FIRST_SHARED_PAGE + self.queue.state.tracking.pages, &page);
            if page.removed.is_some() {
                self.ctx.put(keys::track_removal(space, id, listed_ms, bucket), Bytes::new());
                self.queue.bounds.removals.put((listed_ms, bucket));
                let oldest_ms = &mut self.queue.state.tracking.oldest_removal_ms;
                *oldest_ms = Some(oldest_ms.map_or(listed_ms, |known| known.min(listed_ms)));
            }
        }
        if let Some(due_ms) = next_due(self) {
            self.queue.state.wake_at(due_ms);
        }
    }
}

/// Returns the time at which the next history is deleted.
pub(super) fn next_due(update: &QueueUpdate<'_>) -> Option<i64> {
    let oldest_ms = update.queue.state.tracking.oldest_removal_ms.filter(|_| update.is_tracked());
    let due_ms = oldest_ms?.saturating_add(update.settings.track_ms);
    let grace = update.partition.grace(Limit::History, update.ctx.stamp.time_ms);
    let grace = grace.filter(|_| update.partition.grace_end > 0);
    Some(grace.map_or(due_ms, |grace| due_ms.max(grace.until_ms)))
}

/// Deletes the history of messages that left the queue at least `track_ms` ago. Each row counts
/// against `left`, but a bucket is always finished.
pub(super) fn remove_expired(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<(), Error> {
    let (space, id, now_ms) = (update.ctx.space, update.ctx.id, update.ctx.stamp.time_ms);
    let through_ms = now_ms.saturating_sub(update.settings.track_ms);
    while *left > 0 && next_due(update).is_some_and(|due_ms| due_ms <= now_ms) {
        let range = keys::track_removals(space, id, update.queue.bounds.removals.get());
        let rows = update.ctx.scan(range, BUCKETS_PER_SCAN)?;
        let is_last_scan = rows.len() < BUCKETS_PER_SCAN;
        for (row_key, _) in rows {
            let short = || update.ctx.corrupt("message history", "its key is too short");
            let (listed_ms, bucket) = keys::time_of(&row_key).ok_or_else(short)?;
            update.queue.bounds.removals.advance_to((listed_ms, bucket));
            update.queue.state.tracking.oldest_removal_ms = Some(listed_ms);
            if *left == 0 || listed_ms > through_ms {
                return Ok(());
            }
            update.ctx.delete(row_key);
            *left = left.saturating_sub(1 + clean_bucket(update, bucket, through_ms)?);
        }
        if is_last_scan {
            update.queue.state.tracking.oldest_removal_ms = None;
        }
    }
    Ok(())
}

/// Deletes the messages that were removed by `through_ms` from a bucket's pages. Returns the number
/// of rows that it read or deleted.
fn clean_bucket(
    update: &mut QueueUpdate<'_>,
    bucket: Offset,
    through_ms: i64,
) -> Result<u32, Error> {
    let (space, id) = (update.ctx.space, update.ctx.id);
    let mut pages = Vec::new();
    for (row_key, row) in update.ctx.scan(keys::track_pages(space, id, bucket), PAGES_MAX)? {
        pages.push((row_key, Page::decode(space.shard, &row)?));
    }
    let expired = pages.iter().fold(0, |all, (_, page)| all | page.removed_by(through_ms));
    let mut rows = 0;
    for (row_key, mut page) in pages {
        rows += 1;
        if page.messages() & expired == 0 {
            continue;
        }
        for (offset, alias) in &page.aliases {
            if page::bit_of(Offset(*offset)) & expired != 0 {
                update.ctx.delete(keys::alias(space, id, alias.0, Offset(*offset)));
                rows += 1;
            }
        }
        page.remove(expired);
        if page.messages() == 0 {
            update.ctx.delete(row_key);
        } else {
            update.ctx.put(row_key, page.encode());
        }
    }
    Ok(rows)
}
