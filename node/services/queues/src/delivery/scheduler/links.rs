//! Limits the leases for other nodes to what the links to them can send soon.

use std::sync::Arc;

use kontiki_shards::outbox::{Flow, Reservation};
use tokio::sync::Notify;

use super::deal::Share;
use super::receiver::Receiver;

/// The estimated size of a message in a response, beyond its key, body and headers.
const MESSAGE_OVERHEAD_BYTES: u64 = 64;

/// A queue's turns on the links to its consumers' nodes.
#[derive(Debug, Default)]
pub(super) struct Links {
    /// The queue's place on each full link.
    waiting: Vec<Reservation>,
    /// The turns that have come, and that the next command may use.
    granted: Vec<Reservation>,
    /// The average size of the messages that were last sent. It corrects the queue's average, if
    /// the messages at its front are larger.
    pub(super) recent_bytes: u64,
}

impl Links {
    /// Collects the turns that have come.
    pub(super) fn collect(&mut self) {
        self.granted.extend(self.waiting.extract_if(.., |turn| turn.is_granted()));
    }

    /// Whether messages for this receive could not be sent now.
    pub(super) fn blocks(&self, receiver: &Receiver) -> bool {
        let flow = receiver.params.flow.as_ref();
        flow.is_some_and(|flow| receiver.is_stalled || self.is_waiting(flow))
    }

    fn is_waiting(&self, flow: &Flow) -> bool {
        self.waiting.iter().any(|turn| turn.flow() == flow)
    }

    /// Cuts the shares of other nodes to the turns that they get, and removes those without one.
    /// Returns whether that left messages for a later command. `wake` is notified of later turns.
    pub(super) fn cut(
        &mut self,
        shares: &mut Vec<Share<'_>>,
        average_bytes: u64,
        wake: &Arc<Notify>,
    ) -> bool {
        let message_bytes = average_bytes.max(self.recent_bytes) + MESSAGE_OVERHEAD_BYTES;
        let mut is_cut = false;
        shares.retain_mut(|share| {
            let Some(flow) = &share.receiver.params.flow else { return true };
            let fitting = (flow.room() / message_bytes).max(1);
            share.turn = self.take_turn(flow, share.count.min(fitting) * message_bytes, wake);
            let granted = share.turn.as_ref().map_or(0, |it| (it.bytes() / message_bytes).max(1));
            is_cut |= granted < share.count;
            (share.count, share.room) = (share.count.min(granted), share.room.min(fitting));
            granted > 0
        });
        is_cut
    }

    fn take_turn(&mut self, flow: &Flow, bytes: u64, wake: &Arc<Notify>) -> Option<Reservation> {
        if let Some(at) = self.granted.iter().position(|turn| turn.flow() == flow) {
            return Some(self.granted.swap_remove(at));
        } else if self.is_waiting(flow) {
            return None;
        }
        let turn = flow.reserve(bytes, wake);
        if turn.is_granted() {
            return Some(turn);
        }
        self.waiting.push(turn);
        None
    }

    pub(super) fn has_unused(&self) -> bool {
        !self.granted.is_empty()
    }

    /// Leaves the turns that no command has used to other queues.
    pub(super) fn release_unused(&mut self) {
        self.granted.clear();
    }

    /// Gives up all turns.
    pub(super) fn clear(&mut self) {
        (self.waiting, self.granted) = Default::default();
    }
}
