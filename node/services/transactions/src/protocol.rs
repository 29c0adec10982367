//! Stages a unit of work on its shards, and commits or prepares it.
//!
//! Only the node that stages an open unit can commit or prepare it. Until that step may have been
//! applied, every error is therefore definite. After that, an error is [`Kind::Unknown`] unless the
//! coordinator has confirmed an abort.

use std::mem::take;

use futures_util::future::{Either, join, select, try_join_all};
use kontiki_base::{Code, Error, Kind};
use kontiki_state::Rejection;
use kontiki_state::rejection::TransactionRejection;
use kontiki_state::transaction::{
    Decider, Participant, Phase, Refusal, Reply, Step, StepReply, WriteResult,
};
use kontiki_storage::id::ShardId;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::finish::{Completion, Finish, Results};
use crate::metrics::{Form, Outcome};
use crate::order::{Targets, committed_of};
use crate::parts::{Part, Piece};
use crate::propose::{
    GRACE, definite, may_be_applied, outcome_unknown, rejection_error, with_grace,
};
use crate::unit::UNIT_BYTES_MAX;
use crate::{Decision, TransactionId, Transactions};

/// The step that follows staging.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Goal {
    Commit,
    /// Prepare the unit, and keep its eventual outcome for this long.
    Prepare {
        retention_ms: i64,
    },
}

/// The reason why a unit of work failed.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) error: Error,
    /// The index in the plan of the write that was refused, if a write was the cause.
    pub(crate) planned: Option<usize>,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { error, planned: None }
    }
}

impl Failure {
    fn refused(refusal: Refusal, planned: &[Option<usize>]) -> Self {
        let planned = refusal.write.and_then(|write| *planned.get(write as usize)?);
        Self { error: refusal.rejection.into(), planned }
    }
}

/// The results of the committed outputs, each with its index in the plan.
pub(crate) type Outputs = Vec<(usize, WriteResult)>;

/// One attempt to commit or prepare a unit of work.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) id: TransactionId,
    pub(crate) goal: Goal,
    /// The idempotency key, which operators see as the unit's name.
    pub(crate) key: Option<String>,
    pub(crate) deadline: Instant,
    /// The same deadline in the cluster's time.
    pub(crate) deadline_ms: i64,
    /// At least one part, the coordinator's first.
    pub(crate) parts: Vec<Part>,
}

/// The meaning of the coordinator's answer to `Decide(Commit)` or `Prepare`.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// The step was applied. The value has the results of the coordinator's outputs.
    Applied(Vec<WriteResult>),
    /// The step was not applied, and never will be.
    Failed(Error),
    /// The step was refused, but a delayed copy of it could still be applied.
    Refused(Error),
    Unknown,
}

impl Verdict {
    fn of(answer: Result<Reply, Error>) -> Self {
        let Reply { mut steps, refusal } = match answer {
            Ok(reply) => reply,
            Err(error) if may_be_applied(&error) => return Self::Unknown,
            Err(error) => return Self::Failed(error),
        };
        let Some(Refusal { rejection, .. }) = refusal.filter(|_| steps.is_empty()) else {
            let Some(StepReply::Finished(results)) = steps.pop() else {
                return Self::Applied(Vec::new());
            };
            return Self::Applied(results);
        };
        // The router repeats a step whose reply was lost, so the refusal may be that of a repeat.
        let Rejection::Transaction(reason) = &rejection else {
            return Self::Refused(rejection.into());
        };
        if matches!(reason, TransactionRejection::Unknown(_)) {
            Self::Unknown
        } else if matches!(
            reason,
            TransactionRejection::Decided(_, Decision::Abort) | TransactionRejection::TimedOut(_)
        ) {
            Self::Failed(rejection.into())
        } else {
            Self::Refused(rejection.into())
        }
    }
}

impl Attempt {
    /// Whether one `Execute` step can commit the unit.
    pub(crate) fn is_single_step(&self) -> bool {
        self.goal == Goal::Commit && matches!(&self.parts[..], [part] if part.pieces.len() == 1)
    }

    /// Commits a unit for which [`is_single_step`](Self::is_single_step) holds.
    pub(crate) async fn execute(mut self, service: &Transactions) -> Result<Outputs, Failure> {
        let (id, mut part) = (self.id, self.parts.swap_remove(0));
        let mut piece = part.pieces.swap_remove(0);
        let (writes, payloads) = piece.encode(service)?;
        let execute = (Step::Execute { id, writes }, payloads);
        let proposal =
            service.execute_in_order(id, execute, part.targets(), part.brings, self.deadline);
        let mut reply = match Box::pin(proposal).await {
            Ok(reply) => reply,
            Err(error) if may_be_applied(&error) => return Err(self.unknown_execution().into()),
            Err(error) => return Err(error.into()),
        };
        if let Some(refusal) = reply.refusal {
            return Err(Failure::refused(refusal, &piece.planned));
        }
        let Some(StepReply::Finished(results)) = reply.steps.pop() else {
            return Err(self.unknown_execution().into());
        };
        service.metrics.count(Form::Unit, Outcome::Committed);
        Ok(part.outputs.into_iter().zip(results).collect())
    }

    /// Runs the full protocol. A prepared unit has no outputs yet.
    pub(crate) async fn run(mut self, service: &Transactions) -> Result<Outputs, Failure> {
        self.stage_all(service).await?;
        let mut commit = self.finish(Decision::Commit, &self.parts);
        let steps = self.goal_steps(service, &mut commit);
        let (coordinator, deadline) = (self.id.coordinator(), with_grace(self.deadline));
        let brings = self.parts[0].brings.filter(|_| self.goal == Goal::Commit);
        let answer = service.propose_with_retries(coordinator, &steps, brings, deadline).await;
        commit.committed = answer.as_ref().ok().and_then(committed_of);
        let own = match Verdict::of(answer) {
            Verdict::Applied(own) => own,
            Verdict::Unknown => return Err(self.unknown().into()),
            Verdict::Refused(error) => {
                let deadline = with_grace(self.deadline);
                let aborted = service.decide(self.id, Decision::Abort, Decider::Client, deadline);
                aborted.await.map_err(|_| self.unknown())?;
                self.abort(service, &self.parts).await;
                return Err(error.into());
            }
            Verdict::Failed(error) => {
                self.abort(service, &self.parts).await;
                return Err(error.into());
            }
        };
        if self.goal != Goal::Commit {
            return Ok(Vec::new());
        }
        self.finish_commit(service, commit, Some(own)).await
    }

    /// Finishes a committed unit. `own` has the results of the coordinator's outputs, if it has
    /// finished them with the decision.
    pub(crate) async fn finish_commit(
        self,
        service: &Transactions,
        mut commit: Finish,
        own: Option<Vec<WriteResult>>,
    ) -> Result<Outputs, Failure> {
        service.metrics.count(Form::Unit, Outcome::Committed);
        commit.completion = Completion::Deferred;
        commit.is_coordinator_empty = !self.parts[0].has_writes;
        for part in &self.parts {
            commit.brings.extend(part.brings.map(|brings| (part.participant.shard, brings)));
        }
        let finished = service.finish(&commit, with_grace(self.deadline)).await;
        let mut results = finished.map_err(|unfinished| commit.error(&unfinished))?;
        results.extend(own.map(|own| (self.id.coordinator(), own)));
        Ok(self.outputs(results))
    }

    /// Returns the coordinator's steps after staging, and records in `commit` what they finish.
    fn goal_steps(&self, service: &Transactions, commit: &mut Finish) -> Vec<Step> {
        let id = self.id;
        if let Goal::Prepare { retention_ms } = self.goal {
            let prepared_max = service.node.options.transactions.prepared_max;
            return vec![Step::Prepare { id, retention_ms, prepared_max }];
        }
        let has_other_outputs = self.parts[1..].iter().any(|part| part.participant.has_outputs);
        let phase = if has_other_outputs { Phase::Outputs } else { Phase::All };
        commit.coordinator_phase = Some(phase);
        let mut steps =
            vec![Step::Decide { id, decision: Decision::Commit, by: Decider::Proposer }];
        if has_other_outputs {
            steps.push(Step::ListCommitted(commit.other_output_shards()));
        }
        steps.push(commit.step(phase));
        steps
    }

    /// Stages all parts, or aborts the unit. For a commit, it meanwhile finishes the units of other
    /// coordinators that must precede this one.
    pub(crate) async fn stage_all(&mut self, service: &Transactions) -> Result<(), Failure> {
        let (mut pieces, mut targets) = (Vec::with_capacity(self.parts.len()), Targets::new());
        for part in &mut self.parts {
            pieces.push((part.participant.shard, take(&mut part.pieces)));
            targets.push((part.participant.shard, part.targets()));
        }
        let staged = Box::pin(self.stage_parts(service, pieces));
        if self.goal != Goal::Commit {
            return staged.await;
        }
        let ordered = service.finish_foreign(self.id, targets, self.deadline);
        // Staging always runs to its end, because it aborts the unit if it fails.
        let ordered = match select(staged, ordered).await {
            Either::Left((staged, ordered)) => {
                staged?;
                ordered.await
            }
            Either::Right((ordered, staged)) => {
                staged.await?;
                ordered
            }
        };
        let Err(error) = ordered else { return Ok(()) };
        self.abort(service, &self.parts).await;
        Err(error.into())
    }

    async fn stage_parts(
        &self,
        service: &Transactions,
        mut pieces: Vec<(ShardId, Vec<Piece>)>,
    ) -> Result<(), Failure> {
        let begin = Step::Begin {
            id: self.id,
            deadline_ms: self.deadline_ms,
            participants: participants(&self.parts),
            key: self.key.clone(),
            open_max: service.node.options.transactions.open_max,
        };
        // The row must exist before any other part, or recovery could not find that part.
        let ((shard, own), memory) = (pieces.remove(0), Semaphore::new(UNIT_BYTES_MAX));
        let staged = self.stage(service, shard, Some(begin), own, &memory).await;
        if let Err((failure, may_exist)) = staged {
            if may_exist {
                self.abort(service, &self.parts[..1]).await;
            }
            return Err(failure);
        }
        let mut others = Vec::with_capacity(pieces.len());
        for (shard, own) in pieces {
            others.push(self.stage(service, shard, None, own, &memory));
        }
        let Err((failure, _)) = try_join_all(others).await else { return Ok(()) };
        self.abort(service, &self.parts).await;
        Err(failure)
    }

    /// Stages the pieces of a part one at a time, so that a large unit neither fills the queue of
    /// proposals nor is reordered by retries. An error also says if any step may have been applied.
    /// `memory` limits the bytes that the parts of a large unit encode at the same time.
    async fn stage(
        &self,
        service: &Transactions,
        shard: ShardId,
        mut begin: Option<Step>,
        pieces: Vec<Piece>,
        memory: &Semaphore,
    ) -> Result<(), (Failure, bool)> {
        let (id, deadline_ms) = (self.id, self.deadline_ms);
        let staged_bytes_max = Some(service.node.options.transactions.staged_bytes_max);
        for (number, mut piece) in (0_u32..).zip(pieces) {
            let bytes = u32::try_from(piece.deferred_bytes.min(UNIT_BYTES_MAX)).expect("32 MiB");
            let _permit = memory.acquire_many(bytes).await.expect("the semaphore is never closed");
            let (writes, payloads) =
                piece.encode(service).map_err(|failure| (failure, number > 0))?;
            let stage =
                Step::Stage { id, deadline_ms, piece: Some(number), writes, staged_bytes_max };
            let steps = begin.take().into_iter().chain([stage]).collect();
            let (failure, may_exist) =
                match service.propose(shard, steps, payloads, None, self.deadline).await {
                    Ok(Reply { refusal: None, .. }) => continue,
                    Ok(Reply { refusal: Some(refusal), steps }) => {
                        (Failure::refused(refusal, &piece.planned), !steps.is_empty())
                    }
                    Err(error) => {
                        let may_exist = may_be_applied(&error);
                        (self.staging_error(error).into(), may_exist)
                    }
                };
            return Err((failure, may_exist || number > 0));
        }
        Ok(())
    }

    /// Converts the error of a `Stage`. A unit that needs more time than it has must get a timeout,
    /// because clients repeat it without limit if a shard is unavailable.
    fn staging_error(&self, error: Error) -> Error {
        if error.kind == Kind::Unknown && Instant::now() >= self.deadline {
            return rejection_error(TransactionRejection::TimedOut(self.id));
        }
        definite(error)
    }

    /// Aborts a unit that can no longer be committed or prepared. The parts need not wait for the
    /// decision then, so their leases and keys are freed even if the coordinator is unavailable.
    pub(crate) async fn abort(&self, service: &Transactions, parts: &[Part]) {
        let (id, deadline) = (self.id, Instant::now() + GRACE);
        let finish = self.finish(Decision::Abort, parts);
        let decided = service.decide(id, Decision::Abort, Decider::Proposer, deadline);
        let (decided, finished) = join(decided, service.finish(&finish, deadline)).await;
        if let Some(error) = decided.err().or(finished.err().map(|it| it.error)) {
            tracing::debug!(%id, %error, "failed to abort a unit of work; recovery will retry");
        }
    }

    pub(crate) fn finish(&self, decision: Decision, parts: &[Part]) -> Finish {
        Finish::new(self.id, self.deadline_ms, decision, participants(parts))
    }

    fn outputs(self, mut results: Results) -> Outputs {
        let of_part = |part: Part| {
            let own = results.remove(&part.participant.shard).unwrap_or_default();
            part.outputs.into_iter().zip(own)
        };
        self.parts.into_iter().flat_map(of_part).collect()
    }

    pub(crate) fn unknown(&self) -> Error {
        outcome_unknown(self.id, self.remedy())
    }

    /// Omits the id: `Execute` stores no row for it, so it is not found even after a commit.
    fn unknown_execution(&self) -> Error {
        let (shard, remedy) = (self.id.coordinator(), self.remedy());
        let detail = format!(
            "the outcome of the unit of work is unknown, because shard {shard} did not confirm it \
             in time: {remedy}"
        );
        Error::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail)
    }

    fn remedy(&self) -> &'static str {
        match (self.goal, &self.key) {
            (Goal::Prepare { .. }, _) => "abort it, or list the prepared units of work to find it",
            (Goal::Commit, Some(_)) => "repeat the unit of work with the same idempotency key",
            (Goal::Commit, None) => "check the result first, or use an idempotency key to retry",
        }
    }
}

/// Returns the participants in ascending order of their shards.
fn participants(parts: &[Part]) -> Vec<Participant> {
    let mut participants: Vec<Participant> = parts.iter().map(|part| part.participant).collect();
    participants.sort_by_key(|participant| participant.shard);
    participants
}

#[cfg(test)]
mod tests {
    use kontiki_state::rejection::TransactionLimit;
    use kontiki_state::transaction::WriteResult::Dropped;

    use super::*;

    const ID: TransactionId = TransactionId([1; 16]);

    fn refused(reason: TransactionRejection) -> Verdict {
        let refusal = Some(Refusal { write: None, rejection: reason.into() });
        Verdict::of(Ok(Reply { steps: Vec::new(), refusal }))
    }

    #[test]
    fn a_decision_that_may_have_been_applied_is_unknown() {
        assert_eq!(Verdict::of(Err(Error::outcome_unknown("shard 1"))), Verdict::Unknown);
        assert_eq!(Verdict::of(Err(Error::internal("undecodable reply"))), Verdict::Unknown);
        // The first copy may have committed the unit, whose row expired before the repeat.
        assert_eq!(refused(TransactionRejection::Unknown(ID)), Verdict::Unknown);
    }

    #[test]
    fn a_failure_is_definite_only_if_no_copy_of_the_decision_can_be_applied() {
        assert_eq!(Verdict::of(Err(Error::stopping())), Verdict::Failed(Error::stopping()));
        assert!(matches!(refused(TransactionRejection::TimedOut(ID)), Verdict::Failed(_)));
        let aborted = TransactionRejection::Decided(ID, Decision::Abort);
        assert!(matches!(refused(aborted), Verdict::Failed(_)));
        let full = TransactionRejection::Limit(TransactionLimit::Prepared, 1);
        assert!(matches!(refused(full), Verdict::Refused(_)));
    }

    #[test]
    fn a_commit_returns_the_results_of_the_coordinator() {
        let steps = vec![StepReply::Done, StepReply::Finished(vec![Dropped])];
        assert_eq!(
            Verdict::of(Ok(Reply { steps, refusal: None })),
            Verdict::Applied(vec![Dropped])
        );
    }

    #[test]
    fn a_refusal_names_the_planned_write() {
        let planned = |write| {
            let refusal = Refusal { write, rejection: TransactionRejection::TimedOut(ID).into() };
            Failure::refused(refusal, &[None, Some(4)]).planned
        };
        assert_eq!([None, Some(0), Some(1), Some(2)].map(planned), [None, None, Some(4), None]);
    }

    #[test]
    fn an_unanswered_stage_is_a_timeout_once_the_deadline_has_passed() {
        let code = |deadline, error| {
            let (goal, parts) = (Goal::Commit, Vec::new());
            let attempt = Attempt { id: ID, goal, key: None, deadline, deadline_ms: 0, parts };
            attempt.staging_error(error).code
        };
        let (now, unanswered) = (Instant::now(), || Error::outcome_unknown("shard 1"));
        assert_eq!(code(now, unanswered()), Code::TRANSACTION_TIMED_OUT);
        assert_eq!(code(now + GRACE * 1_000, unanswered()), Code::NO_LEADER);
        assert_eq!(code(now, Error::stopping()), Code::STOPPING);
    }

    #[test]
    fn an_unknown_outcome_names_only_an_id_that_can_be_described() {
        let (goal, deadline, parts) = (Goal::Commit, Instant::now(), Vec::new());
        let attempt = Attempt { id: ID, goal, key: None, deadline, deadline_ms: 0, parts };
        let errors = [attempt.unknown(), attempt.unknown_execution()];
        assert_eq!(errors.map(|error| error.detail.contains(&ID.to_string())), [true, false]);
    }
}
