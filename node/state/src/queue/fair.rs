//! Fair delivery among message groups in a non-FIFO queue. The group with the fewest messages in
//! flight is served next, so a busy group does not delay the others.
//!
//! The queue is scanned once, in offset order. If a message's group already has messages in flight,
//! the scan skips it to look for an idle group. Skipped messages are indexed by group and delivered
//! later. One command skips at most [`LOOKAHEAD_MAX`] messages, and at most [`SKIPPED_GROUPS_MAX`]
//! groups (about 150 bytes each) can have skipped messages at a time. A message without a group is
//! never skipped.
//!
//! Order within a group is not guaranteed. Groups are ignored for messages that have a priority or
//! are redelivered without delay.

use kontiki_storage::Error;
use kontiki_storage::id::Offset;

use super::fifo;
use super::machine::{Queue, QueueContext};
use super::search::{self, Detached, MessageSearch};

/// Maximum number of messages that one command skips in search of a less busy message group.
pub(super) const LOOKAHEAD_MAX: u32 = 1_024;
/// Maximum number of message groups that can have skipped messages at a time, in a queue that
/// serves groups fairly.
pub(super) const SKIPPED_GROUPS_MAX: usize = 1_024;

/// The decision on a queue's next message, so that all message groups get a fair share of
/// deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FairDecision {
    /// Deliver the message now.
    Deliver,
    /// Skip the message.
    Skip,
    /// Stop scanning at this message, and deliver a previously skipped one instead.
    Stop,
}

impl Queue {
    /// Returns the number of a group's messages that are leased or awaiting redelivery.
    pub(super) fn in_flight(&self, group: u64) -> usize {
        self.groups.get(&group).map_or(0, std::collections::BTreeSet::len)
    }

    /// Updates a message group's position in `skipped_groups` after its in-flight count changed.
    /// `before` computes the old count from the new one.
    pub(super) fn update_in_flight(&mut self, group: u64, before: impl Fn(usize) -> usize) {
        if self.skipped_groups.is_empty() {
            return;
        }
        let now = self.in_flight(group);
        if let Some(offset) = self.resume_by_group.get(&group) {
            self.skipped_groups.remove(&(before(now), *offset));
            self.skipped_groups.insert((now, *offset));
        }
    }

    /// Records that a message group was skipped in favor of less busy groups, and resumes at
    /// `offset`.
    pub(super) fn skip_group(&mut self, ctx: &mut QueueContext<'_>, group: u64, offset: Offset) {
        self.set_resume_point(ctx, group, offset);
        self.skipped_groups.insert((self.in_flight(group), offset));
        self.state.skipped_groups += 1;
    }

    /// Forgets that a message group has skipped messages, starting at `offset`.
    pub(super) fn unskip_group(&mut self, ctx: &mut QueueContext<'_>, offset: Offset) {
        let group =
            self.resume_points.get(&offset).expect("the caller checked that a group resumes here");
        self.skipped_groups.remove(&(self.in_flight(*group), offset));
        self.clear_resume_point(ctx, offset);
        self.state.skipped_groups -= 1;
    }

    /// Whether the message at `offset` can be skipped in favor of other message groups. At most
    /// [`SKIPPED_GROUPS_MAX`] groups can have skipped messages at a time.
    pub(super) fn can_skip(&self, group: u64, offset: Offset) -> bool {
        offset >= self.state.cursor
            || self.resume_by_group.contains_key(&group)
            || self.resume_points.len() < SKIPPED_GROUPS_MAX
    }
}

impl MessageSearch {
    /// Takes the next message to deliver, preferring the message group with the fewest messages in
    /// flight. Messages with a priority are handled elsewhere.
    pub(super) fn next_fair(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
    ) -> Result<Option<Detached>, Error> {
        let idle = queue.skipped_groups.first().is_some_and(|(in_flight, _)| *in_flight == 0);
        if !idle && let Some(next) = self.in_order(queue, ctx)? {
            return Ok(Some(next));
        }
        let Some((_, offset)) = queue.skipped_groups.first().copied() else { return Ok(None) };
        take_skipped(queue, ctx, offset).map(Some)
    }

    /// Decides whether to deliver the queue's next message, which belongs to `group`, or to skip it
    /// in favor of other message groups.
    pub(super) fn fair_decision(&mut self, queue: &Queue, group: u64) -> FairDecision {
        let is_tracked = queue.resume_by_group.contains_key(&group);
        if !is_tracked && queue.in_flight(group) == 0 {
            return FairDecision::Deliver;
        }
        let can_track = is_tracked || queue.resume_points.len() < SKIPPED_GROUPS_MAX;
        if can_track && self.lookahead < LOOKAHEAD_MAX {
            self.lookahead += 1;
            return FairDecision::Skip;
        }
        if queue.skipped_groups.is_empty() { FairDecision::Deliver } else { FairDecision::Stop }
    }
}

/// Takes a message for delivery that was skipped earlier in favor of other message groups.
pub(super) fn take_skipped(
    queue: &mut Queue,
    ctx: &mut QueueContext<'_>,
    offset: Offset,
) -> Result<Detached, Error> {
    let row = search::read_row(ctx, offset)?;
    let row = row.ok_or_else(|| ctx.corrupt("message", "a skipped message has no row"))?;
    queue.unskip_group(ctx, offset);
    search::remove_row(queue, ctx, offset, &row);
    advance_group(queue, ctx, row.message.group)?;
    Ok(Detached { offset, message: row.message, base: None })
}

/// Looks up the next skipped message of a message group, after the previous one was removed, so
/// that delivery resumes there.
pub(super) fn advance_group(
    queue: &mut Queue,
    ctx: &mut QueueContext<'_>,
    group: Option<u64>,
) -> Result<(), Error> {
    let Some(group) = group else { return Ok(()) };
    if let Some(next) = fifo::first_of_group(queue, ctx, group)? {
        queue.skip_group(ctx, group, next);
    }
    Ok(())
}
