//! Orders the outputs of a unit of work after those of the units that it can depend on.
//!
//! Shards finish their parts independently, so one output of a committed unit can be visible while
//! another is only staged. Two rules keep a later unit from overtaking the staged one:
//!
//! * Units with the same coordinator are finished in the order of their decisions. This covers
//!   appends to one event store, whose conditions are checked only at the decision.
//! * Before a unit is decided, the committed units of other coordinators are finished in its
//!   targets. Every unit whose result was visible when this one arrived is among them.
//!
//! A unit finishes its predecessors itself, and ignores undecided units, so it waits for none.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};
use kontiki_base::{Code, Error};
use kontiki_state::queue::ConsumerWakeup;
use kontiki_state::transaction::{Reply, Step, StepReply, Target, UnitRef, read};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

use crate::finish::Finish;
use crate::propose::{definite, first_step, unexpected_reply};
use crate::query::{ListCommitted, ListStaged, ListTargets};
use crate::{State, TransactionId, Transactions};

/// The partitions and queues that a unit's outputs go to, by shard.
pub(crate) type Targets = Vec<(ShardId, Vec<PartitionId>)>;

impl Transactions {
    /// Finishes the outputs that committed units of other coordinators have staged for the targets
    /// of the undecided unit `id`.
    pub(crate) fn finish_foreign(
        &self,
        id: TransactionId,
        targets: Targets,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let mut calls = Vec::with_capacity(targets.len());
            for (shard, own) in targets {
                if !own.is_empty() {
                    calls.push(Box::pin(self.finish_foreign_on(id, shard, own, deadline)));
                }
            }
            let finished = try_join_all(calls).await;
            let subject = "finishing earlier units of work with the same targets";
            finished.map(drop).map_err(|error| definite(error).about(subject))
        })
    }

    async fn finish_foreign_on(
        &self,
        id: TransactionId,
        shard: ShardId,
        targets: Vec<PartitionId>,
        deadline: Instant,
    ) -> Result<(), Error> {
        let (staged, _) = self.node.read_shard(shard, ListStaged(targets), deadline).await?;
        let mut coordinators: BTreeSet<_> = staged.iter().map(|it| it.coordinator()).collect();
        coordinators.remove(&id.coordinator());
        let mut reads = Vec::with_capacity(coordinators.len());
        for coordinator in coordinators {
            reads.push(self.node.read_shard(coordinator, ListCommitted(vec![shard]), deadline));
        }
        let mut steps = Vec::new();
        for (mut lists, _) in try_join_all(reads).await? {
            let mut units = lists.pop().ok_or_else(unexpected_reply)?;
            // A unit's own predecessors must be finished first, whatever their targets are.
            if let Some(last) = units.iter().rposition(|unit| staged.contains(&unit.id)) {
                units.truncate(last + 1);
                steps.push(Step::FinishEarlier(units));
            }
        }
        if !steps.is_empty() {
            first_step(self.propose_with_retries(shard, &steps, None, deadline).await?)?;
        }
        Ok(())
    }

    /// Like [`finish_foreign`](Self::finish_foreign), for a unit that a client is about to commit
    /// by its id. Does nothing unless the unit is prepared.
    pub(crate) async fn finish_foreign_of_prepared(&self, id: TransactionId) -> Result<(), Error> {
        let row = self.read_transaction(id).await?;
        let Some(row) = row.filter(|row| row.state == State::Prepared) else { return Ok(()) };
        let mut reads = Vec::new();
        for participant in row.participants {
            if participant.has_outputs {
                reads.push(self.output_targets(id, participant.shard));
            }
        }
        let targets = try_join_all(reads).await?;
        self.finish_foreign(id, targets, self.node.default_deadline()).await
    }

    async fn output_targets(
        &self,
        id: TransactionId,
        shard: ShardId,
    ) -> Result<(ShardId, Vec<PartitionId>), Error> {
        let mut targets = BTreeSet::new();
        for (target, _) in self.query(shard, ListTargets(id)).await? {
            if let Target::Records(partition) | Target::Messages(partition) = target {
                targets.insert(partition);
            }
        }
        Ok((shard, targets.into_iter().collect()))
    }

    /// Proposes the `Execute` step of the unit `id`, after the committed outputs for its targets.
    /// Usually none are staged. The same command then verifies that, which saves a round trip.
    pub(crate) async fn execute_in_order(
        &self,
        id: TransactionId,
        (execute, payloads): (Step, Vec<Bytes>),
        targets: Vec<PartitionId>,
        brings: Option<ConsumerWakeup>,
        deadline: Instant,
    ) -> Result<Reply, Error> {
        let shard = id.coordinator();
        if !targets.is_empty() {
            if !self.is_staged_locally(shard, &targets) {
                let steps = vec![Step::CheckStaged(targets.clone()), execute.clone()];
                let reply = self.propose(shard, steps, payloads.clone(), brings, deadline).await?;
                if !reply.steps.is_empty() {
                    return Ok(reply);
                }
            }
            self.finish_foreign(id, vec![(shard, targets)], deadline).await?;
        }
        self.propose(shard, vec![execute], payloads, brings, deadline).await
    }

    /// Whether this node's replica, which may be behind, predicts that `CheckStaged` is refused.
    fn is_staged_locally(&self, shard: ShardId, targets: &[PartitionId]) -> bool {
        self.node.raft.shard(shard).is_some_and(|replica| {
            let (view, space) = replica.view();
            read::staged(view.as_ref(), space, targets).is_ok_and(|ids| !ids.is_empty())
        })
    }

    /// Returns the incomplete units that the coordinator committed before this one, for each shard
    /// on which both have outputs.
    pub(crate) async fn predecessors(
        &self,
        finish: &Finish,
        deadline: Instant,
    ) -> Result<BTreeMap<ShardId, Vec<UnitRef>>, Error> {
        let shards = finish.other_output_shards();
        let lists = match &finish.committed {
            Some(lists) => lists.clone(),
            None if shards.is_empty() => Vec::new(),
            None => Box::pin(self.read_committed(finish.id, shards.clone(), deadline)).await?,
        };
        let mut predecessors = BTreeMap::new();
        for (shard, mut units) in shards.into_iter().zip(lists) {
            // A unit that is no longer listed is complete.
            units.truncate(units.iter().position(|unit| unit.id == finish.id).unwrap_or(0));
            if !units.is_empty() {
                predecessors.insert(shard, units);
            }
        }
        Ok(predecessors)
    }

    /// Returns the committed units of the coordinator of `id`, for each of `shards`.
    async fn read_committed(
        &self,
        id: TransactionId,
        shards: Vec<ShardId>,
        deadline: Instant,
    ) -> Result<Vec<Vec<UnitRef>>, Error> {
        let coordinator = id.coordinator();
        match self.node.read_shard(coordinator, ListCommitted(shards.clone()), deadline).await {
            // A node that is shutting down sends no reads, but still finishes its units.
            Err(error) if error.code == Code::STOPPING => {}
            result => return result.map(|(lists, _)| lists),
        }
        let steps = [Step::ListCommitted(shards)];
        let reply = self.propose_with_retries(coordinator, &steps, None, deadline).await?;
        committed_of(&reply).ok_or_else(unexpected_reply)
    }
}

/// Returns the result of a command's `ListCommitted` step, if one was applied.
pub(crate) fn committed_of(reply: &Reply) -> Option<Vec<Vec<UnitRef>>> {
    reply.steps.iter().find_map(|step| {
        let StepReply::Committed(lists) = step else { return None };
        Some(lists.clone())
    })
}
