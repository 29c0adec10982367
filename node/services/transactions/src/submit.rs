//! Commits or prepares a client's unit of work: plans it, reserves its memory, runs the protocol,
//! and reports the outcome.

use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::{Code, Error, Kind};
use kontiki_events::UnitAppend;
use kontiki_shards::boxed;
use kontiki_state::transaction::KeyClaim;
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::events::EventCommit;
use crate::metrics::{Form, Outcome};
use crate::parts::{Part, set_coordinator, split};
use crate::plan::{Plan, plan};
use crate::propose::definite;
use crate::protocol::{Attempt, Failure, Goal, Outputs};
use crate::unit::{TIMEOUT_DEFAULT, Unit, UnitOutcome, UnitWrite, WriteOutcome};
use crate::{TransactionId, Transactions};

/// Maximum number of retries after a group changed between the validation and the staging of its
/// offsets.
pub(crate) const GROUP_RETRIES_MAX: usize = 3;

/// The properties of a unit of work that are the same in all attempts.
struct Submission {
    goal: Goal,
    key: Option<(ShardId, KeyClaim)>,
    deadline: Instant,
    deadline_ms: i64,
    /// The most time that a large unit may add to the deadline; none if it has set its timeout.
    extra_time_max: Duration,
    is_buffered: bool,
    /// The id of the latest attempt that was proposed.
    proposed: Option<TransactionId>,
}

impl Transactions {
    /// Commits a unit of work, and returns once all its writes are visible. After its first
    /// proposal, the unit continues even if the future is dropped.
    ///
    /// # Errors
    /// With [`Kind::Unknown`], the unit may be committed. With any other kind, none of its writes
    /// is or will be visible.
    #[boxed]
    pub async fn commit_unit(self: &Arc<Self>, mut unit: Unit) -> Result<UnitOutcome, Error> {
        let started = Instant::now();
        let key = unit.key.take().map(|key| self.claim(key, &unit.writes)).transpose()?;
        let outcome = self.submit(unit, Goal::Commit, key).await?;
        if outcome.duplicate.is_none() {
            self.metrics.observe_commit(Form::Unit, started);
        }
        Ok(outcome)
    }

    /// Stages a unit of work, which then waits without a deadline for
    /// [`decide_transaction`](Self::decide_transaction).
    ///
    /// # Errors
    /// The unit has no idempotency key, or is refused. With [`Kind::Unknown`], it may be prepared.
    #[boxed]
    pub async fn prepare_unit(self: &Arc<Self>, mut unit: Unit) -> Result<UnitOutcome, Error> {
        let expected = "a key, by which the prepared unit of work can be found after a crash";
        let key = unit
            .key
            .take()
            .ok_or_else(|| Error::invalid("the idempotency key", "unset", expected))?;
        let (shard, claim) = self.claim(key, &unit.writes)?;
        let goal = Goal::Prepare { retention_ms: claim.retention_ms };
        self.submit(unit, goal, Some((shard, claim))).await
    }

    async fn submit(
        self: &Arc<Self>,
        Unit { writes, timeout, is_buffered, .. }: Unit,
        goal: Goal,
        key: Option<(ShardId, KeyClaim)>,
    ) -> Result<UnitOutcome, Error> {
        self.hashed_shards()?;
        let longest = Duration::from_millis(self.node.options.transactions.timeout_ms_max);
        let extra_time_max =
            timeout.map_or(longest.saturating_sub(TIMEOUT_DEFAULT), |_| Duration::ZERO);
        let timeout = timeout.unwrap_or(TIMEOUT_DEFAULT.min(longest));
        let timeout_ms = i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX);
        self.check_timeout(timeout_ms)?;
        let (deadline, deadline_ms) = (Instant::now() + timeout, self.node.time_ms() + timeout_ms);
        let mut submission = Submission {
            goal,
            key,
            deadline,
            deadline_ms,
            extra_time_max,
            is_buffered,
            proposed: None,
        };
        let error = match Box::pin(self.attempt_with_retries(&mut submission, writes)).await {
            Err(error) if error.kind != Kind::Unknown => error,
            result => return result,
        };
        let Submission { key, proposed, .. } = submission;
        let failure = match error.code {
            Code::TRANSACTION_TIMED_OUT => Outcome::TimedOut,
            _ => Outcome::Aborted,
        };
        let result = match key {
            Some((shard, claim)) => {
                Box::pin(self.find_duplicate(shard, &claim, proposed, error)).await
            }
            None => Err(error),
        };
        if result.is_ok() {
            self.metrics.count(Form::Unit, Outcome::Duplicate);
        } else if proposed.is_some() {
            self.metrics.count(Form::Unit, failure);
        }
        result
    }

    async fn attempt_with_retries(
        self: &Arc<Self>,
        submission: &mut Submission,
        mut writes: Vec<UnitWrite>,
    ) -> Result<UnitOutcome, Error> {
        let has_offsets = writes.iter().any(|write| matches!(write, UnitWrite::Offsets { .. }));
        let mut retries = if has_offsets { GROUP_RETRIES_MAX } else { 0 };
        let may_move = self.node.has_moves();
        loop {
            // Only units with offsets, and those during a move, pay for a copy of their writes.
            let copy = (has_offsets || may_move).then(|| writes.clone());
            let error = match self.attempt(submission, writes).await {
                Ok(outcome) => return Ok(outcome),
                Err(error) => error,
            };
            let Some(copy) = copy else { return Err(error) };
            // A refused attempt is aborted, so its key, leases and send rates are free again.
            if error.code == Code::GROUP_CHANGED && retries > 0 {
                retries -= 1;
            } else if !error.is_moved() || !self.pause_for_move(submission.deadline).await {
                return Err(error);
            }
            writes = copy;
        }
    }

    async fn attempt(
        self: &Arc<Self>,
        submission: &mut Submission,
        writes: Vec<UnitWrite>,
    ) -> Result<UnitOutcome, Error> {
        let (goal, deadline) = (submission.goal, submission.deadline);
        let planning = Box::pin(plan(self, writes, submission.is_buffered));
        let planned = tokio::time::timeout_at(deadline, planning).await;
        let timed_out = |_| Error::leader_timeout("the consumer group of a unit of work");
        let mut plan = planned.map_err(timed_out)?.map_err(definite)?;
        let count = plan.writes.len();
        let mut parts = split(take(&mut plan.writes), submission.key.clone());
        let append = plan.append.take();
        if let Some((_, append)) = &append {
            if goal != Goal::Commit {
                let expected = "none in a prepared unit: commit the unit instead";
                return Err(Error::invalid("the number of appends of events", 1, expected));
            }
            set_coordinator(&mut parts, append.location.shard);
        }
        let Some(coordinator) = parts.first().map(|part| part.participant.shard) else {
            // Nothing is proposed, so the id may name any shard.
            let (id, writes) = (self.random_id(ShardId(1)), plan.outcomes(self, Vec::new()));
            return Ok(UnitOutcome { id, duplicate: None, writes });
        };
        for part in &parts {
            self.check_participant(part.participant.shard, deadline).await?;
        }
        self.node.grow_write(&mut plan.share, parts.iter().map(Part::bytes).sum())?;
        plan.rates.take(self)?;
        let extra_time = plan.extra_time.min(submission.extra_time_max);
        let extra_ms = i64::try_from(extra_time.as_millis()).expect("at most timeout_ms_max");
        let (deadline, deadline_ms) = (deadline + extra_time, submission.deadline_ms + extra_ms);
        let id = self.random_id(coordinator);
        let key = submission.key.as_ref().map(|(_, claim)| claim.name.clone());
        let attempt = Attempt { id, goal, key, deadline, deadline_ms, parts };
        submission.proposed = Some(id);
        if let Some(append) = append {
            let (service, guard) = (Arc::clone(self), self.node.shutdown_guard());
            let protocol = async move {
                let _guard = guard;
                Box::pin(service.run_with_events(attempt, (&plan, count), append)).await
            };
            return self.tasks.detach(protocol).await;
        }
        let writes = if attempt.is_single_step() {
            // One command is atomic, so dropping this future leaves nothing to clean up.
            let result = attempt.execute(self).await;
            self.conclude(&plan, count, goal, result)?
        } else {
            let (service, guard) = (Arc::clone(self), self.node.shutdown_guard());
            let protocol = async move {
                let _guard = guard;
                let result = Box::pin(attempt.run(&service)).await;
                service.conclude(&plan, count, goal, result)
            };
            self.tasks.detach(protocol).await?
        };
        Ok(UnitOutcome { id, duplicate: None, writes })
    }

    /// Commits a unit whose write number `source` appends events.
    async fn run_with_events(
        &self,
        attempt: Attempt,
        (plan, count): (&Plan, usize),
        (source, append): (usize, UnitAppend),
    ) -> Result<UnitOutcome, Error> {
        let id = attempt.id;
        let (result, appended) = match attempt.commit_with_events(self, append).await {
            Ok(EventCommit::Committed(outputs, appended)) => (Ok(outputs), appended),
            Ok(EventCommit::Duplicate) => {
                plan.rates.refund(self);
                self.metrics.count(Form::Unit, Outcome::Duplicate);
                return Ok(UnitOutcome { id, duplicate: Some(Bytes::new()), writes: Vec::new() });
            }
            Err(failure) => (Err(failure), None),
        };
        let mut writes = self.conclude(plan, count, Goal::Commit, result)?;
        writes[source] = appended.map_or(WriteOutcome::Done, WriteOutcome::Appended);
        Ok(UnitOutcome { id, duplicate: None, writes })
    }

    /// Converts the result for the `count` writes of a plan into that for the unit's writes.
    fn conclude(
        &self,
        plan: &Plan,
        count: usize,
        goal: Goal,
        result: Result<Outputs, Failure>,
    ) -> Result<Vec<WriteOutcome>, Error> {
        if result.as_ref().is_err_and(|failure| failure.error.kind != Kind::Unknown) {
            plan.rates.refund(self);
        }
        let outputs = result.map_err(|Failure { error, planned }| match planned {
            Some(planned) => plan.describe(planned, error),
            None => error,
        })?;
        if goal != Goal::Commit {
            return Ok(Vec::new());
        }
        let mut results = vec![None; count];
        for (planned, result) in outputs {
            results[planned] = Some(result);
        }
        Ok(plan.outcomes(self, results))
    }
}
