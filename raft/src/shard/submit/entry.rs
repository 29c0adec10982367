//! An entry in flight, and the results of its commands.

use kontiki_storage::id::{LogIndex, ReplicaId};
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use prometheus_client::metrics::histogram::Histogram;
use tokio::time::Instant;

use super::window::Slot;
use super::{Applied, CommandWaiter, Submitter};
use crate::error::ProposeError;
use crate::replica::Raft;
use crate::shard::CallbackResponder;
use crate::types::{Command, Proposal, Types};

pub(super) async fn propose(
    raft: &Raft,
    proposal: Proposal,
    entry: InFlightEntry,
    replicated: &Histogram,
) {
    let replicated = replicated.clone();
    let responder = CallbackResponder::new(move |result: ClientWriteResult<Types>| {
        if result.is_ok() {
            let now = Instant::now();
            replicated.observe((now - entry.slot.proposed_at).as_secs_f64());
            entry.submitter.0.queue.lock().window.on_commit(entry.slot, now);
        }
        entry.complete(result);
    });
    // If openraft has stopped, it drops the responder, which fails the commands.
    let _ = raft.client_write_ff(proposal, Some(responder)).await;
}

/// An in-flight entry. If it is dropped without a result, the outcome of its commands is unknown.
pub(super) struct InFlightEntry {
    pub(super) submitter: Submitter,
    pub(super) number: u64,
    pub(super) slot: Slot,
}

impl InFlightEntry {
    /// Takes the callers that wait for this log entry. `None` if they have already been given a
    /// result.
    fn take_waiters(&self) -> Option<Vec<CommandWaiter>> {
        let mut queue = self.submitter.0.queue.lock();
        let at = queue.entries.iter().position(|(number, _)| *number == self.number)?;
        Some(queue.entries.remove(at).1)
    }

    /// Fails and removes some `commands` of an entry that is not proposed yet.
    pub(super) fn reject(
        &self,
        commands: &mut Vec<Command>,
        is_rejected: impl Fn(&Command) -> bool,
        error: &ProposeError,
    ) {
        let mut queue = self.submitter.0.queue.lock();
        let entry = queue.entries.iter_mut().find(|(number, _)| *number == self.number);
        let Some((_, waiters)) = entry else { return commands.clear() };
        let mut flags = commands.iter().map(&is_rejected);
        let rejected: Vec<_> = waiters.extract_if(.., |_| flags.next() == Some(true)).collect();
        drop(queue);
        commands.retain(|command| !is_rejected(command));
        rejected.into_iter().for_each(|waiter| waiter.finish(Err(error.clone())));
    }

    pub(super) fn complete(self, result: ClientWriteResult<Types>) {
        let Some(mut pending) = self.take_waiters() else { return };
        match result {
            Ok(response) => {
                let id = response.log_id;
                let replies = response.data.0;
                assert_eq!(replies.len(), pending.len(), "every command has a reply");
                for (pending, reply) in pending.into_iter().zip(replies) {
                    let (index, term) = (LogIndex(id.index), id.leader_id.term);
                    pending.finish(Ok(Applied { index, term, reply }));
                }
            }
            Err(error) => {
                let error = propose_error(&error);
                if matches!(error, ProposeError::NotLeader { .. }) {
                    // A leader without a lease refuses too. It may have one for the next entry,
                    // whose commands would then overtake the retries of these.
                    pending.extend(self.submitter.0.queue.lock().refuse_all());
                }
                pending.into_iter().for_each(|pending| pending.finish(Err(error.clone())));
            }
        }
    }
}

impl Drop for InFlightEntry {
    fn drop(&mut self) {
        drop(self.take_waiters());
        let mut queue = self.submitter.0.queue.lock();
        queue.window.remove(self.slot);
        let (is_idle, has_queued) = (queue.window.entries() == 0, !queue.commands.is_empty());
        drop(queue);
        if is_idle {
            self.submitter.0.idle.notify_waiters();
        }
        if has_queued {
            self.submitter.0.wake.notify_one();
        }
    }
}

/// Converts an openraft write error. The outcome is unknown unless the entry was rejected before it
/// was appended.
fn propose_error(error: &ClientWriteError<Types>) -> ProposeError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => {
            ProposeError::NotLeader { leader: forward.leader_id.map(ReplicaId) }
        }
        ClientWriteError::LogEntryDiscarded(_)
        | ClientWriteError::ChangeMembershipError(_)
        | ClientWriteError::PreconditionFailed(_) => ProposeError::Unknown,
    }
}
