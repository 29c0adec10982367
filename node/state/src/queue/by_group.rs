//! The order in which an SQS receive takes the messages of a FIFO queue: all that it can get of one
//! group, then the next group. That leaves the other groups to other consumers.
//!
//! A group's later messages are found through the per-group index, so they may be leased before
//! the cursor reaches them. Groups take turns: one that awaits redelivery follows the groups that
//! were already waiting. The `fifo` module decides which groups are blocked.

use kontiki_storage::Error;
use kontiki_storage::id::Offset;

use super::fifo::{first_of_group_below, take_in_group};
use super::machine::{Queue, QueueContext};
use super::search::{Detached, MessageSearch};

impl MessageSearch {
    /// Takes the next message of the group that the consumer is receiving, or else the first of
    /// another group.
    pub(super) fn next_by_group(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
    ) -> Result<Option<Detached>, Error> {
        if let Some(offset) = self.following.first().copied() {
            return Ok(Some(self.redeliver(queue, ctx, offset)));
        }
        if let Some(next) = self.continue_group(queue, ctx)? {
            return Ok(Some(next));
        }
        let Some((turn, offset)) = queue.redelivery_turns.first().copied() else {
            return self.begin_group(queue, ctx, self.end);
        };
        if queue.state.next_lease < turn.until_lease
            && let Some(next) = self.begin_group(queue, ctx, turn.behind)?
        {
            return Ok(Some(next));
        }
        Ok(Some(self.redeliver(queue, ctx, offset)))
    }

    /// Takes the next undelivered message of the group that the consumer is receiving.
    fn continue_group(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
    ) -> Result<Option<Detached>, Error> {
        while let Some(group) = self.groups.pop_first() {
            if !self.is_blocked(queue, ctx, group)
                && let Some(offset) = first_of_group_below(queue, ctx, group, self.end)?
                && let Some(next) = take_in_group(queue, ctx, offset)?
            {
                // A message that is settled ahead of the cursor needs a row, so avoid that case.
                if offset == queue.state.cursor {
                    queue.state.cursor.0 += 1;
                }
                return Ok(Some(next));
            }
        }
        Ok(None)
    }

    /// Takes the first message of a group without messages in flight. The cursor stops at `before`.
    fn begin_group(
        &mut self,
        queue: &mut Queue,
        ctx: &mut QueueContext<'_>,
        before: Offset,
    ) -> Result<Option<Detached>, Error> {
        if let Some(class) = queue.state.first_class() {
            return self.next_ready(queue, ctx, class);
        }
        if let Some(next) = self.next_unblocked(queue, ctx)? {
            return Ok(Some(next));
        }
        let end = self.end;
        let next = self.in_order_before(queue, ctx, before.min(end));
        self.end = end;
        next
    }
}
