//! Performs a decision: finishes a transaction's parts, and then completes its row. Any node may do
//! so at any time, also concurrently with another, because all these steps are idempotent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_base::{Code, Error, Kind};
use kontiki_shards::{ProposeOptions, Retries};
use kontiki_state::queue::ConsumerWakeup;
use kontiki_state::transaction::{
    Command, Origin, Participant, Phase, Step, StepReply, Transaction, UnitRef, WriteResult,
};
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::propose::{first_step, unexpected_reply};
use crate::{Decision, State, TransactionId, Transactions};

/// The longest time for which a deferred completion waits for another command of its shard. It
/// must be far below the time after which recovery takes over.
const COMPLETION_DELAY: Duration = Duration::from_millis(20);

/// The handling of a [`Step::Complete`] that needs its own command. The transaction's writes are
/// visible before that step, and recovery repeats it if it is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Completion {
    /// The caller waits until it is applied.
    Awaited,
    /// The caller does not wait.
    Detached,
    /// The caller does not wait, and the step may share the shard's next log entry. An entry of its
    /// own would be in progress when the client's next request arrives, and delay that.
    Deferred,
}

/// The remaining work of a decided transaction.
#[derive(Debug)]
pub(crate) struct Finish {
    pub(crate) id: TransactionId,
    /// The transaction's original deadline.
    pub(crate) deadline_ms: i64,
    pub(crate) decision: Decision,
    pub(crate) participants: Vec<Participant>,
    /// The phase that the coordinator's shard finished together with the decision.
    pub(crate) coordinator_phase: Option<Phase>,
    /// Whether the coordinator's part is known to have no writes. Finishing it then makes nothing
    /// visible, and is left to the completion.
    pub(crate) is_coordinator_empty: bool,
    /// The coordinator's committed units for each of the [other output
    /// shards](Self::other_output_shards), as of the decision or later; `None` if not read yet.
    pub(crate) committed: Option<Vec<Vec<UnitRef>>>,
    /// For each shard, the queue whose waiting consumers to serve.
    pub(crate) brings: BTreeMap<ShardId, ConsumerWakeup>,
    /// Shards that count as failed without an attempt, because one has just failed.
    pub(crate) unavailable: BTreeSet<ShardId>,
    pub(crate) completion: Completion,
}

/// The results of the outputs, by shard.
pub(crate) type Results = BTreeMap<ShardId, Vec<WriteResult>>;

/// A shard that did not confirm a step. Recovery repeats the step later.
#[derive(Debug)]
pub(crate) struct Unfinished {
    pub(crate) shard: ShardId,
    pub(crate) error: Error,
    /// All shards that did not confirm the step, including `shard`.
    pub(crate) failed: BTreeSet<ShardId>,
}

impl Unfinished {
    pub(crate) fn new(shard: ShardId, error: Error) -> Self {
        Self { shard, error, failed: BTreeSet::from([shard]) }
    }
}

/// Adds the replies of one round to `results`.
fn collect_round(
    replies: impl Iterator<Item = (ShardId, Result<Vec<WriteResult>, Error>)>,
    results: &mut Results,
) -> Result<(), Unfinished> {
    let mut unfinished = None;
    for (shard, reply) in replies {
        match reply {
            // Keep the first results: a later step repeats them only until the deadline.
            Ok(own) => {
                results.entry(shard).or_insert(own);
            }
            Err(error) => {
                let first = unfinished.get_or_insert_with(|| Unfinished::new(shard, error));
                first.failed.insert(shard);
            }
        }
    }
    unfinished.map_or(Ok(()), Err)
}

impl Finish {
    pub(crate) fn new(
        id: TransactionId,
        deadline_ms: i64,
        decision: Decision,
        participants: Vec<Participant>,
    ) -> Self {
        Self {
            id,
            deadline_ms,
            decision,
            participants,
            coordinator_phase: None,
            is_coordinator_empty: false,
            committed: None,
            brings: BTreeMap::new(),
            unavailable: BTreeSet::new(),
            completion: Completion::Detached,
        }
    }

    /// Returns the remaining work of a transaction; `None` if it is undecided or complete.
    pub(crate) fn of(row: &Transaction) -> Option<Self> {
        let State::Decided(decision) = row.state else { return None };
        // A Kafka transaction has no predecessors, because its records already have their offsets.
        let committed = matches!(row.origin, Origin::Kafka { .. }).then(Vec::new);
        let finish = Self::new(row.id, row.deadline_ms, decision, row.participants.clone());
        Some(Self { committed, ..finish })
    }

    /// Returns the shards, except the coordinator, on which outputs are to be performed.
    pub(crate) fn other_output_shards(&self) -> Vec<ShardId> {
        let (is_commit, coordinator) = (self.decision == Decision::Commit, self.id.coordinator());
        let outputs = self.participants.iter().filter(|part| is_commit && part.has_outputs);
        outputs.map(|part| part.shard).filter(|shard| *shard != coordinator).collect()
    }

    /// Returns the step that finishes `phase` of a part.
    pub(crate) fn step(&self, phase: Phase) -> Step {
        Step::Finish { id: self.id, deadline_ms: self.deadline_ms, decision: self.decision, phase }
    }

    /// Returns the error for a client whose transaction is decided, but not finished in time.
    pub(crate) fn error(&self, unfinished: &Unfinished) -> Error {
        let Self { id, decision, .. } = self;
        let consequence = match decision {
            Decision::Commit => "its writes will become visible without a retry",
            Decision::Abort => "its writes will be dropped without a retry",
        };
        let Unfinished { shard, error, .. } = unfinished;
        tracing::debug!(%id, %shard, %error, "failed to finish a transaction; recovery will retry");
        let detail = format!(
            "transaction {id} is {decision}, but shard {shard} did not finish its part in time: \
             {consequence}; run `kontiki cluster health` if this persists"
        );
        Error::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail)
    }

    /// Returns the `Finish` steps in rounds. A round starts after the previous one has succeeded.
    fn rounds(&self) -> Vec<(Phase, Vec<ShardId>)> {
        let (mut outputs, mut inputs) = (Vec::new(), Vec::new());
        for part in &self.participants {
            let is_coordinator = part.shard == self.id.coordinator();
            if is_coordinator && self.is_coordinator_empty {
                continue;
            }
            let done = self.coordinator_phase.filter(|_| is_coordinator);
            let is_abort = self.decision == Decision::Abort;
            if !is_abort && part.has_outputs && done.is_none() {
                outputs.push(part.shard);
            }
            if (is_abort || part.has_inputs) && done != Some(Phase::All) {
                inputs.push(part.shard);
            }
        }
        // The only shard with unfinished outputs can finish its inputs in the same step.
        let first = if let [only] = outputs[..] {
            inputs.retain(|shard| *shard != only);
            Phase::All
        } else {
            Phase::Outputs
        };
        let rounds = [(first, outputs), (Phase::All, inputs)];
        rounds.into_iter().filter(|(_, shards)| !shards.is_empty()).collect()
    }
}

impl Transactions {
    /// Finishes all parts of a decided transaction, and proposes its completion.
    pub(crate) async fn finish(
        &self,
        finish: &Finish,
        deadline: Instant,
    ) -> Result<Results, Unfinished> {
        let (coordinator, rounds) = (finish.id.coordinator(), finish.rounds());
        let predecessors = self.predecessors(finish, deadline).await;
        let mut predecessors = predecessors.map_err(|error| Unfinished::new(coordinator, error))?;
        let (mut results, mut is_complete) = (Results::new(), false);
        for (number, (phase, shards)) in rounds.iter().enumerate() {
            let mut steps = vec![finish.step(*phase)];
            is_complete = number + 1 == rounds.len() && shards[..] == [coordinator];
            steps.extend(is_complete.then_some(Step::Complete(finish.id)));
            let mut calls = Vec::with_capacity(shards.len());
            for shard in shards {
                let earlier = predecessors.remove(shard);
                calls.push(self.finish_part(finish, *shard, earlier, &steps, deadline));
            }
            let replies = join_all(calls).await;
            collect_round(shards.iter().copied().zip(replies), &mut results)?;
        }
        if !is_complete {
            let completed = self.complete(finish, deadline).await;
            completed.map_err(|error| Unfinished::new(coordinator, error))?;
        }
        Ok(results)
    }

    /// Proposes the completion of a transaction whose rounds have all succeeded.
    async fn complete(&self, finish: &Finish, deadline: Instant) -> Result<(), Error> {
        let mut steps = Vec::new();
        if finish.is_coordinator_empty {
            steps.push(finish.step(Phase::All));
        }
        steps.push(Step::Complete(finish.id));
        let is_deferred = finish.completion == Completion::Deferred;
        let deferred_until = is_deferred.then(|| Instant::now() + COMPLETION_DELAY);
        let options = ProposeOptions::applied_by(deadline).fail_fast().with_retries(Retries::Safe);
        let options = ProposeOptions { deferred_until, ..options };
        let (shard, command) = (finish.id.coordinator(), Command { steps });
        let proposal = self.node.call_transaction_with(shard, command, Vec::new(), options);
        if finish.completion == Completion::Awaited {
            return proposal.await.map(drop);
        }
        // The router retries a proposal only while its future exists.
        self.tasks.spawn_optional(proposal);
        Ok(())
    }

    /// Proposes `steps`, after finishing the outputs of the `earlier` units in the same command.
    async fn finish_part(
        &self,
        finish: &Finish,
        shard: ShardId,
        earlier: Option<Vec<UnitRef>>,
        steps: &[Step],
        deadline: Instant,
    ) -> Result<Vec<WriteResult>, Error> {
        if finish.unavailable.contains(&shard) {
            return Err(Error::leader_timeout(&format!("shard {shard}")));
        }
        let brings = finish.brings.get(&shard).copied();
        let mut all = Vec::from_iter(earlier.map(Step::FinishEarlier));
        let added = all.len();
        all.extend_from_slice(steps);
        let mut reply = self.propose_with_retries(shard, &all, brings, deadline).await?;
        reply.steps.drain(..added.min(reply.steps.len()));
        let StepReply::Finished(results) = first_step(reply)? else {
            return Err(unexpected_reply());
        };
        Ok(results)
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::{Abort, Commit};
    use super::Phase::{All, Outputs};
    use super::*;

    /// Returns the rounds for shards 1, 2, ... that have outputs (`o`) or inputs (`i`). Shard 1
    /// coordinates.
    fn rounds(decision: Decision, done: Option<Phase>, parts: &[&str]) -> Vec<(Phase, Vec<u32>)> {
        let participants = (1..).zip(parts).map(|(shard, part)| Participant {
            shard: ShardId(shard),
            has_outputs: part.contains('o'),
            has_inputs: part.contains('i'),
        });
        let id = TransactionId::new(ShardId(1), [0; 12]);
        let mut finish = Finish::new(id, 0, decision, participants.collect());
        finish.coordinator_phase = done;
        let rounds = finish.rounds().into_iter();
        rounds.map(|(phase, shards)| (phase, shards.iter().map(|it| it.0).collect())).collect()
    }

    #[test]
    fn a_commit_finishes_all_outputs_before_any_input() {
        let expected = [(Outputs, vec![1, 2]), (All, vec![1, 3])];
        assert_eq!(rounds(Commit, None, &["oi", "o", "i"]), expected);
    }

    #[test]
    fn the_last_shard_with_outputs_finishes_its_inputs_with_them() {
        assert_eq!(rounds(Commit, Some(Outputs), &["oi", "oi"]), [(All, vec![2]), (All, vec![1])]);
        assert_eq!(rounds(Commit, None, &["i", "o", "i"]), [(All, vec![2]), (All, vec![1, 3])]);
    }

    #[test]
    fn the_phase_that_the_coordinator_has_finished_is_not_repeated() {
        assert_eq!(rounds(Commit, Some(All), &["oi", "i"]), [(All, vec![2])]);
        assert_eq!(rounds(Commit, Some(Outputs), &["o"]), []);
        assert_eq!(rounds(Abort, Some(All), &["oi", "o"]), [(All, vec![2])]);
    }

    #[test]
    fn an_abort_finishes_every_part_in_one_round() {
        assert_eq!(rounds(Abort, None, &["oi", "o", "i"]), [(All, vec![1, 2, 3])]);
    }

    #[test]
    fn an_unfinished_commit_is_unknown_and_says_that_it_is_committed() {
        let id = TransactionId::new(ShardId(1), [7; 12]);
        let unfinished = Unfinished::new(ShardId(2), Error::stopping());
        let error = Finish::new(id, 0, Commit, Vec::new()).error(&unfinished);
        assert_eq!(error.kind, Kind::Unknown);
        assert!(error.detail.starts_with(&format!("transaction {id} is committed")), "{error}");
    }

    #[test]
    fn a_round_reports_every_shard_that_failed() {
        let replies = [Err(Error::stopping()), Ok(Vec::new()), Err(Error::stopping())];
        let replies = (1..).map(ShardId).zip(replies);
        let unfinished = collect_round(replies, &mut Results::new()).unwrap_err();
        assert_eq!(unfinished.failed, BTreeSet::from([ShardId(1), ShardId(3)]));
    }
}
