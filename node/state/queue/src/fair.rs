//! Fair delivery among message groups in a non-FIFO queue. Of the groups known to have available
//! messages, the one with the fewest in flight is served next, so a busy group delays only itself.
//!
//! If the message at the cursor belongs to a group with messages in flight, the cursor skips it to
//! look for an idle group. A skipped message stays before the cursor, indexed by its group, and the
//! group is tracked by its next message. The cursor passes each message once. One command skips at
//! most [`LOOKED_AHEAD_MAX`] messages, and at most [`PASSED_GROUPS_MAX`] groups are tracked at a
//! time (about 150 bytes each). A message without a group is never skipped.
//!
//! Order within a group is not guaranteed. Groups are ignored for messages that have a priority or
//! are redelivered without delay.

use kontiki_storage::Error;
use kontiki_storage::id::Offset;

use super::groups;
use super::machine::{Queue, Work};
use super::ready::{self, Next, Search};

/// Maximum number of messages that one command skips to find another group.
pub(super) const LOOKED_AHEAD_MAX: u32 = 1_024;
/// Maximum number of skipped groups tracked at a time.
pub(super) const PASSED_GROUPS_MAX: usize = 1_024;

/// The decision for the message at the cursor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Turn {
    /// Deliver the message now.
    Now,
    /// Skip the message.
    Later,
    /// Leave the cursor at the message and deliver a previously skipped one.
    Stays,
}

impl Queue {
    /// Returns the number of a group's messages that are leased or awaiting redelivery.
    pub(super) fn in_flight(&self, group: u64) -> usize {
        self.groups.get(&group).map_or(0, std::collections::BTreeSet::len)
    }

    /// Reorders a skipped group after its in-flight count changed by one. `before` computes the
    /// previous count from the current one.
    pub(super) fn note_in_flight(&mut self, group: u64, before: impl Fn(usize) -> usize) {
        if self.shares.is_empty() {
            return;
        }
        let now = self.in_flight(group);
        if let Some(offset) = self.free_groups.get(&group) {
            self.shares.remove(&(before(now), *offset));
            self.shares.insert((now, *offset));
        }
    }

    /// Tracks a skipped group, which resumes at `offset`.
    pub(super) fn pass_over(&mut self, work: &mut Work<'_>, group: u64, offset: Offset) {
        self.free(work, group, offset);
        self.shares.insert((self.in_flight(group), offset));
        self.state.passed += 1;
    }

    /// Stops tracking the skipped group that resumes at `offset`.
    pub(super) fn unpass(&mut self, work: &mut Work<'_>, offset: Offset) {
        let group = self.free.get(&offset).expect("the caller checked that a group resumes here");
        self.shares.remove(&(self.in_flight(*group), offset));
        self.unfree(work, offset);
        self.state.passed -= 1;
    }

    /// Whether a group's message at `offset` can be indexed by its group without exceeding the
    /// limit on skipped groups.
    pub(super) fn can_pass_over(&self, group: u64, offset: Offset) -> bool {
        offset >= self.state.cursor
            || self.free_groups.contains_key(&group)
            || self.free.len() < PASSED_GROUPS_MAX
    }
}

impl Search {
    /// Detaches the next message without a priority, in fair order.
    pub(super) fn fair(
        &mut self,
        queue: &mut Queue,
        work: &mut Work<'_>,
    ) -> Result<Option<Next>, Error> {
        let idle = queue.shares.first().is_some_and(|(in_flight, _)| *in_flight == 0);
        if !idle && let Some(next) = self.in_order(queue, work)? {
            return Ok(Some(next));
        }
        let Some((_, offset)) = queue.shares.first().copied() else { return Ok(None) };
        take_passed(queue, work, offset).map(Some)
    }

    /// Decides whether to deliver or skip the message of `group` at the cursor.
    pub(super) fn turn(&mut self, queue: &Queue, group: u64) -> Turn {
        let known = queue.free_groups.contains_key(&group);
        if !known && queue.in_flight(group) == 0 {
            return Turn::Now;
        }
        let room = known || queue.free.len() < PASSED_GROUPS_MAX;
        if room && self.looked_ahead < LOOKED_AHEAD_MAX {
            self.looked_ahead += 1;
            return Turn::Later;
        }
        if queue.shares.is_empty() { Turn::Now } else { Turn::Stays }
    }
}

/// Detaches a skipped message. Its group resumes at its next message.
pub(super) fn take_passed(
    queue: &mut Queue,
    work: &mut Work<'_>,
    offset: Offset,
) -> Result<Next, Error> {
    let mark = ready::mark_of(work, offset)?;
    let mark = mark.ok_or_else(|| work.corrupt("message", "a skipped message has no row"))?;
    queue.unpass(work, offset);
    ready::leave(queue, work, offset, &mark);
    go_on(queue, work, mark.message.group)?;
    Ok(Next { offset, message: mark.message, base: None })
}

/// Advances a skipped group to its next message, after its previous one was removed.
pub(super) fn go_on(
    queue: &mut Queue,
    work: &mut Work<'_>,
    group: Option<u64>,
) -> Result<(), Error> {
    let Some(group) = group else { return Ok(()) };
    if let Some(next) = groups::first_of_group(queue, work, group)? {
        queue.pass_over(work, group, next);
    }
    Ok(())
}
