//! Proposes steps to a shard, and classifies the errors.

use std::time::Duration;

use bytes::Bytes;
use kontiki_base::{Code, Error, Kind};
use kontiki_shards::{Admission, ProposeOptions, Retries};
use kontiki_state::Rejection;
use kontiki_state::queue::ConsumerWakeup;
use kontiki_state::rejection::TransactionRejection;
use kontiki_state::transaction::{Command, Decider, Reply, Step, StepReply, Transaction};
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::{Decision, TransactionId, Transactions};

/// The minimum time for deciding a transaction, and again for finishing it. It covers an election.
pub(crate) const GRACE: Duration = Duration::from_secs(3);

/// The delay before a step that a move has refused is planned again. Each attempt takes several
/// Raft entries, and a move can refuse new parts for seconds.
const MOVE_PAUSE: Duration = Duration::from_millis(100);

/// Returns `deadline`, or a later time if less than [`GRACE`] is left.
pub(crate) fn with_grace(deadline: Instant) -> Instant {
    deadline.max(Instant::now() + GRACE)
}

impl Transactions {
    /// Proposes a command. Its order in the shard is fixed when this function returns. The router
    /// retries it after a leader change, if it is idempotent.
    pub(crate) fn propose(
        &self,
        shard: ShardId,
        steps: Vec<Step>,
        mut payloads: Vec<Bytes>,
        brings: Option<ConsumerWakeup>,
        deadline: Instant,
    ) -> impl Future<Output = Result<Reply, Error>> + Send + use<> {
        let command = Command { steps };
        // Raft admits commands without payloads on a nearly full disk, because they usually free
        // space. A key stays for its retention, so an unused payload subjects it to the full check.
        if payloads.is_empty() && command.claims_key() {
            payloads.push(Bytes::from_static(&[0]));
        }
        let retries = if command.is_idempotent() { Retries::Safe } else { Retries::Unsafe };
        let options = ProposeOptions::applied_by(deadline).fail_fast().with_retries(retries);
        // The steps without payloads decide or finish a transaction, or only settle.
        let admission =
            if payloads.is_empty() { Admission::Immediate } else { Admission::Expiring };
        let options = ProposeOptions { brings, admission, ..options };
        self.node.call_transaction_with(shard, command, payloads, options)
    }

    /// Proposes a command without payloads, and retries while the node is overloaded. Most of
    /// these commands free resources, so giving up would add to the load.
    pub(crate) async fn propose_with_retries(
        &self,
        shard: ShardId,
        steps: &[Step],
        brings: Option<ConsumerWakeup>,
        deadline: Instant,
    ) -> Result<Reply, Error> {
        loop {
            match self.propose(shard, steps.to_vec(), Vec::new(), brings, deadline).await {
                Err(error) if error.kind == Kind::Throttled => {
                    self.back_off(error, deadline).await?;
                }
                result => return result,
            }
        }
    }

    /// Fails if a shard is known to have no quorum, and waits while it elects a leader. A
    /// transaction that names such a shard cannot complete, so each retry of a client would take
    /// more of its coordinator's `open_max`.
    pub(crate) async fn check_participant(
        &self,
        shard: ShardId,
        deadline: Instant,
    ) -> Result<(), Error> {
        let router = &self.node.router;
        loop {
            if let Some(shortfall) = router.shortfall(shard) {
                return Err(Error::no_quorum(&shortfall));
            }
            // Term 0 means that this node has no replica to ask. A proposal then finds the leader.
            let (leader, term) = router.leader_and_term(shard);
            if leader.is_some() || term == 0 {
                return Ok(());
            }
            self.back_off(router.no_leader(shard), deadline).await?;
        }
    }

    /// Waits before a retry. Returns `error` if there is no time for one.
    pub(crate) async fn back_off(&self, error: Error, deadline: Instant) -> Result<(), Error> {
        let may_retry =
            self.node.check_serving().is_ok() && self.node.backoff().wait_before(deadline).await;
        if may_retry { Ok(()) } else { Err(error) }
    }

    /// Waits after a moving partition has refused a step. Returns whether there is time to retry.
    pub(crate) async fn pause_for_move(&self, deadline: Instant) -> bool {
        let until = Instant::now() + MOVE_PAUSE;
        if until >= deadline {
            return false;
        }
        tokio::time::sleep_until(until).await;
        !self.node.is_stopping()
    }

    /// Proposes [`Step::Decide`], and returns the transaction's row after it.
    pub(crate) async fn decide(
        &self,
        id: TransactionId,
        decision: Decision,
        by: Decider,
        deadline: Instant,
    ) -> Result<Transaction, Error> {
        let steps = [Step::Decide { id, decision, by }];
        let reply = self.propose_with_retries(id.coordinator(), &steps, None, deadline).await?;
        transaction_of(first_step(reply)?)
    }
}

/// Returns the reply to a command's first step, or its refusal as an error.
pub(crate) fn first_step(reply: Reply) -> Result<StepReply, Error> {
    let Reply { steps, refusal } = reply;
    let refused = || refusal.map_or_else(unexpected_reply, |it| Error::from(it.rejection));
    steps.into_iter().next().ok_or_else(refused)
}

/// Returns the row in the reply to a coordinator's step.
pub(crate) fn transaction_of(reply: StepReply) -> Result<Transaction, Error> {
    let StepReply::Transaction(row) = reply else { return Err(unexpected_reply()) };
    Ok(*row)
}

pub(crate) fn unexpected_reply() -> Error {
    Error::internal("unexpected reply to a transaction request")
}

/// Returns the error that a client gets for a rejection.
pub(crate) fn rejection_error(rejection: TransactionRejection) -> Error {
    Error::from(Rejection::from(rejection))
}

/// Whether a proposal that failed with this error may have been applied. An internal error can
/// mean that only its reply was unreadable.
pub(crate) fn may_be_applied(error: &Error) -> bool {
    matches!(error.kind, Kind::Unknown | Kind::Internal)
}

/// Converts an error that occurred before a commit was proposed. Even if the failed step was
/// applied, none of the transaction's writes can become visible.
pub(crate) fn definite(error: Error) -> Error {
    if error.kind != Kind::Unknown {
        return error;
    }
    let detail = "a shard did not respond in time, and nothing was committed: retry, and run \
                  `kontiki cluster health` if this persists";
    Error::new(Kind::Unavailable, Code::NO_LEADER, detail)
}

/// Returns the error for a transaction that may or may not be decided.
pub(crate) fn outcome_unknown(id: TransactionId, remedy: &str) -> Error {
    let detail = format!(
        "the outcome of transaction {id} is unknown, because shard {} did not confirm it in time: \
         {remedy}",
        id.coordinator()
    );
    Error::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail)
}

#[cfg(test)]
mod tests {
    use kontiki_state::transaction::Refusal;

    use super::*;

    #[test]
    fn a_lost_reply_before_the_commit_is_a_definite_retryable_error() {
        let error = definite(Error::outcome_unknown("shard 2"));
        assert_eq!(error.kind, Kind::Unavailable);
        assert!(!error.detail.contains("may have been applied"), "{error}");
        assert_eq!(definite(Error::unknown_topic("a")), Error::unknown_topic("a"));
    }

    #[test]
    fn only_the_refusal_of_the_first_step_is_an_error() {
        let rejection = TransactionRejection::Unknown(TransactionId([1; 16])).into();
        let refusal = Some(Refusal { write: None, rejection });
        let later = Reply { steps: vec![StepReply::Done], refusal: refusal.clone() };
        assert_eq!(first_step(later), Ok(StepReply::Done));
        let error = first_step(Reply { steps: Vec::new(), refusal }).unwrap_err();
        assert_eq!(error.code, Code::UNKNOWN_TRANSACTION);
    }
}
