//! Drops the queued commands whose callers can no longer wait for them.

use tokio::time::Instant;

use super::{Callback, CommandQueue, Submitter};
use crate::error::ProposeError;
use crate::mutant::{self, Mutant};

/// A smaller backlog is no overload: a node holds writes back only beyond twice this size.
pub const OVERLOAD_BYTES_MIN: usize = 256 << 10;

/// Lets the leader drop a command that it has not proposed in time.
#[derive(Clone, Copy, Debug)]
pub struct Expiry {
    /// From this time on, the command fails with [`ProposeError::Expired`] or
    /// [`ProposeError::Stalled`].
    pub at: Instant,
    /// The length of the command's prefix that is still proposed, without payloads. It keeps the
    /// command's place in the order, so that its successors can be applied.
    pub kept_bytes: usize,
}

impl CommandQueue {
    /// Records the expiry of a queued command.
    pub(super) fn note_expiry(&mut self, expiry: Option<Expiry>) {
        self.expires_at = self.expires_at.into_iter().chain(expiry.map(|it| it.at)).min();
    }

    fn drop_expired(&mut self, now: Instant) -> Vec<Callback> {
        let mut callbacks = Vec::new();
        if self.expires_at.take_if(|at| *at <= now).is_none() {
            return callbacks;
        }
        for (command, waiter) in self.commands.iter_mut().zip(&mut self.waiters) {
            let Some(expiry) = waiter.expiry.take_if(|it| it.at <= now) else { continue };
            if !mutant::is(Mutant::ProposeDroppedWrite) {
                command.bytes.truncate(expiry.kept_bytes);
                command.payloads.clear();
            }
            let freed = waiter.size - command.size();
            waiter.admission.release(freed);
            (waiter.size, self.bytes) = (command.size(), self.bytes - freed);
            callbacks.extend(waiter.callback.take());
        }
        self.expires_at = self.waiters.iter().filter_map(|it| Some(it.expiry?.at)).min();
        callbacks
    }
}

impl Submitter {
    /// Fails the expired commands. Returns the earliest time at which another may expire.
    pub(super) fn drop_expired(&self, now: Instant) -> Option<Instant> {
        let (is_overloaded, callbacks, next) = {
            let mut queue = self.0.queue.lock();
            let is_overloaded = queue.bytes + queue.window.bytes() >= OVERLOAD_BYTES_MIN;
            (is_overloaded, queue.drop_expired(now), queue.expires_at)
        };
        let error = if is_overloaded { ProposeError::Expired } else { ProposeError::Stalled };
        callbacks.into_iter().for_each(|callback| callback(Err(error.clone())));
        next
    }
}
