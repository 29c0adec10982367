//! The requests of Kafka's transactional producers. Any node can serve them.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use kontiki_base::{Code, Error, Kind};
use kontiki_groups::coordinator::Committer;
use kontiki_groups::offsets::{Offset, ValidatedOffsets};
use kontiki_shards::{PartitionLocation, boxed};
use kontiki_state::Rejection;
use kontiki_state::group::{Expected, StageOffsets, TopicPartition};
use kontiki_state::partition::ProducerEpoch;
use kontiki_state::rejection::{StoreOperation, TransactionRejection};
use kontiki_state::transaction::{
    EPOCH_MAX, PARTITIONS_MAX, Participant, Phase, RETRY_WINDOW_MS, Refusal, Reply, Step,
    StepReply, Transaction, Write, read,
};
use kontiki_storage::id::{NodeId, PartitionId, ProducerId, ShardId};
use tokio::time::Instant;

use crate::finish::{Completion, Finish};
use crate::metrics::{Form, Outcome};
use crate::propose::{
    definite, first_step, outcome_unknown, rejection_error, transaction_of, unexpected_reply,
    with_grace,
};
use crate::query::{GetProducer, ProducerEntry};
use crate::submit::GROUP_RETRIES_MAX;
use crate::{Decision, ProducerIdentity, State, TransactionId, Transactions, timeouts};

/// Maximum time to wait for another transaction to finish. After that, the client must retry.
const CONTENTION_WAIT: Duration = Duration::from_secs(1);
/// From this epoch on, a producer may need a new id: a timeout can have raised its epoch by one.
const SPARE_FROM: ProducerEpoch = ProducerEpoch(EPOCH_MAX - 1);

impl Transactions {
    /// Returns the node that leads the shard of a transactional id, if it is known.
    ///
    /// # Errors
    /// The name is invalid, or the cluster does not support transactions yet.
    pub fn transaction_coordinator(&self, name: &str) -> Result<Option<NodeId>, Error> {
        Ok(self.node.router.advertised_leader(self.coordinator_of(name)?).0)
    }

    /// Kafka's `InitProducerId`: fences the earlier producers of a transactional id. Returns the
    /// new identity after their last transaction has finished.
    ///
    /// # Errors
    /// The name or timeout is invalid, `current` is fenced, or a shard is unavailable.
    #[boxed]
    pub async fn init_transactions(
        &self,
        name: &str,
        current: Option<ProducerIdentity>,
        timeout_ms: i64,
    ) -> Result<ProducerIdentity, Error> {
        let shard = self.coordinator_of(name)?;
        self.check_timeout(timeout_ms)?;
        let options = &self.node.options.transactions;
        let init = Step::Init {
            name: name.to_owned(),
            current,
            spare: self.spare_producer_id().await?,
            timeout_ms,
            expiry_ms: options.id_expiry_ms.cast_signed(),
            ids_max: options.ids_max,
        };
        let deadline = self.node.default_deadline();
        let reply = self.coordinate(shard, &[init], deadline).await?;
        let (producer, unfinished) = producer_of(first_step(reply)?)?;
        if let Some(finish) = unfinished {
            if finish.decision == Decision::Abort {
                self.metrics.count(Form::Kafka, Outcome::Aborted);
            }
            self.finish_previous(&finish, deadline).await?;
        }
        Ok(producer)
    }

    /// Kafka's `AddPartitionsToTxn`: begins a transaction if none is open, and lets the producer
    /// append to the partitions. Returns one entry for each partition; if any is an error, nothing
    /// was added.
    ///
    /// # Errors
    /// The producer is fenced, a limit is reached, or a shard is unavailable.
    #[boxed]
    pub async fn add_partitions_to_transaction(
        &self,
        name: &str,
        producer: ProducerIdentity,
        partitions: Vec<(String, u32)>,
    ) -> Result<Vec<Option<Error>>, Error> {
        let coordinator = self.coordinator_of(name)?;
        if partitions.len() > PARTITIONS_MAX {
            let expected = format!("at most {PARTITIONS_MAX}");
            return Err(Error::invalid("the number of partitions", partitions.len(), &expected));
        }
        let mut by_shard: BTreeMap<ShardId, BTreeSet<PartitionId>> = BTreeMap::new();
        let (mut named, mut errors) = (BTreeSet::new(), Vec::with_capacity(partitions.len()));
        for (topic, partition) in partitions {
            let located = self.locate_topic(&topic, partition);
            if let Ok(at) = &located {
                by_shard.entry(at.shard).or_default().insert(at.partition);
                named.insert(TopicPartition { topic: at.topic, partition });
            }
            errors.push(located.err());
        }
        if errors.iter().any(Option::is_some) {
            return Ok(errors);
        }
        let participants = by_shard.keys().copied().map(output_participant).collect();
        let named = named.into_iter().collect();
        let open = |&partition| Write::Open { partition, producer, is_new_epoch: false };
        let own = by_shard.get(&coordinator).map(|own| own.iter().map(open).collect());
        let (row, is_staged) = self.enlist(name, producer, true, participants, named, own).await?;
        if is_staged {
            by_shard.remove(&coordinator);
        }
        Box::pin(self.open_partitions(name, producer, row, by_shard)).await?;
        Ok(errors)
    }

    /// Lets the producer append to partitions in the transaction `row`, which lists their shards.
    /// Waits for a moving partition, and adds its new shard to the same transaction.
    async fn open_partitions(
        &self,
        name: &str,
        producer: ProducerIdentity,
        mut row: Transaction,
        mut by_shard: BTreeMap<ShardId, BTreeSet<PartitionId>>,
    ) -> Result<(), Error> {
        let is_new_epoch = row.is_new_epoch();
        let (id, deadline) = (row.id, self.node.default_deadline());
        loop {
            let mut stages = Vec::with_capacity(by_shard.len());
            for (shard, partitions) in take(&mut by_shard) {
                let open = |&partition| Write::Open { partition, producer, is_new_epoch };
                let staged = self.stage(&row, shard, partitions.iter().map(open).collect());
                stages.push(async move {
                    match staged.await {
                        Err(error) if error.is_moved() => Ok(Some((shard, partitions))),
                        staged => staged.map(|()| None),
                    }
                });
            }
            let refused: Vec<_> = try_join_all(stages).await?.into_iter().flatten().collect();
            if refused.is_empty() {
                return Ok(());
            }
            if !self.pause_for_move(deadline).await {
                return Err(Error::moved());
            }
            for (shard, partitions) in refused {
                for id in partitions {
                    by_shard.entry(self.node.shard_of(id, shard)).or_default().insert(id);
                }
            }
            let is_listed =
                |shard| row.participants.iter().any(|it| it.shard == shard && it.has_outputs);
            let added = by_shard.keys().copied().filter(|shard| !is_listed(*shard));
            let added: Vec<_> = added.map(output_participant).collect();
            if !added.is_empty() {
                (row, _) = self.enlist(name, producer, false, added, Vec::new(), None).await?;
            }
            // The producer has ended the transaction meanwhile, so this request is outdated.
            if row.id != id {
                let subject = format!("transactional id {name:?}");
                return Err(rejection_error(TransactionRejection::Contended(subject)));
            }
        }
    }

    /// Kafka's `AddOffsetsToTxn`: begins a transaction if none is open, and adds a group's shard.
    ///
    /// # Errors
    /// A name is invalid, the producer is fenced, or its coordinator is unavailable.
    #[boxed]
    pub async fn add_group_to_transaction(
        &self,
        name: &str,
        producer: ProducerIdentity,
        group: &str,
    ) -> Result<(), Error> {
        let participants = vec![group_participant(self.groups.shard_of(group)?)];
        self.enlist(name, producer, true, participants, Vec::new(), None).await.map(drop)
    }

    /// Kafka's `TxnOffsetCommit`: stages offsets that the transaction's commit makes current.
    /// With `begins` (KIP-890), it begins a transaction if none is open. Returns one result for
    /// each offset.
    ///
    /// # Errors
    /// The producer is fenced, the group rejects the committer, or a shard is unavailable.
    #[boxed]
    pub async fn commit_transactional_offsets(
        &self,
        name: &str,
        producer: ProducerIdentity,
        begins: bool,
        group: &str,
        by: Committer,
        offsets: Vec<Offset>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let coordinator = self.coordinator_of(name)?;
        let (mut enlisted, mut retries) = (None, 0);
        loop {
            let validated = self.groups.validate_transactional(group, by.clone(), offsets.clone());
            let ValidatedOffsets { shard, version, offsets: checked } = Box::pin(validated).await?;
            let (mut commits, mut results) = (Vec::new(), Vec::with_capacity(checked.len()));
            for offset in checked {
                results.push(offset.map(|commit| commits.push((commit, Expected::Any))));
            }
            // As in Kafka, the producer is checked after the partitions, but before their metadata.
            if commits.is_empty() && !results.iter().any(has_oversized_metadata) {
                return Ok(results);
            }
            let writes = (!commits.is_empty()).then(|| {
                let group = group.to_owned();
                vec![Write::Offsets(StageOffsets {
                    group,
                    version,
                    offsets: commits,
                    exclusive: false,
                    permanent_max: None,
                })]
            });
            if enlisted.is_none() && !begins {
                enlisted = Box::pin(self.find_enlisted(name, producer, shard)).await?;
            }
            // A retry must not enlist again: it could reach the producer's next transaction.
            let (row, is_staged) = match enlisted.take() {
                Some(row) => (row, false),
                None => {
                    // Only with KIP-890 does the epoch keep a delayed command out of that one.
                    let own = if begins && shard == coordinator { writes.clone() } else { None };
                    let participants = vec![group_participant(shard)];
                    self.enlist(name, producer, begins, participants, Vec::new(), own).await?
                }
            };
            let Some(writes) = writes.filter(|_| !is_staged) else { return Ok(results) };
            match self.stage(&row, shard, writes).await {
                Err(error) if error.code == Code::GROUP_CHANGED && retries < GROUP_RETRIES_MAX => {}
                staged => return staged.map(|()| results),
            }
            (enlisted, retries) = (Some(row), retries + 1);
        }
    }

    /// Returns the producer's open transaction, if it already lists the shard of a group.
    async fn find_enlisted(
        &self,
        name: &str,
        producer: ProducerIdentity,
        shard: ShardId,
    ) -> Result<Option<Transaction>, Error> {
        let entry = self.query(self.coordinator_of(name)?, GetProducer(name.to_owned())).await?;
        let latest = entry.filter(|it| it.row.producer == producer).and_then(|it| it.transaction);
        Ok(latest.filter(|row| {
            row.state == State::Open
                && !row.is_overdue(self.node.time_ms())
                && row.participants.iter().any(|it| it.shard == shard && it.has_inputs)
        }))
    }

    /// Kafka's `EndTxn`: decides the producer's transaction, and returns after all its markers and
    /// offsets are visible. Returns the identity with which the producer continues.
    ///
    /// # Errors
    /// The producer is fenced or has no such transaction, or a shard is unavailable. With
    /// [`Kind::Unknown`], the decision may stand; repeating the request is safe.
    #[boxed]
    pub async fn end_transaction(
        self: &Arc<Self>,
        name: &str,
        producer: ProducerIdentity,
        decision: Decision,
        raises_epoch: bool,
    ) -> Result<ProducerIdentity, Error> {
        let (shard, started) = (self.coordinator_of(name)?, Instant::now());
        let needs_spare = raises_epoch && producer.epoch >= SPARE_FROM;
        let spare = if needs_spare { Some(self.spare_producer_id().await?) } else { None };
        let entry = Box::pin(self.read_for_end(shard, name)).await?;
        let entry = entry.filter(|entry| entry.row.producer == producer);
        let latest = entry.as_ref().and_then(|entry| entry.row.transaction);
        let has_no_outcome = entry.as_ref().is_some_and(|entry| entry.row.outcome.is_none());
        let open = entry.and_then(|entry| entry.transaction).filter(|it| it.state == State::Open);
        // After `InitProducerId`, the latest transaction belongs to an earlier epoch, so its commit
        // must not count as this request's.
        if !raises_epoch && has_no_outcome && open.is_none() {
            return Err(rejection_error(TransactionRejection::NotOpen(name.to_owned())));
        }
        let expected = if raises_epoch {
            open.as_ref().map(|open| open.id)
        } else {
            // An unused id keeps the step from ending a transaction that begins later.
            Some(latest.unwrap_or_else(|| self.random_id(shard)))
        };
        let name = name.to_owned();
        let end = Step::End { name, producer, decision, raises_epoch, spare, expected };
        let early = open.as_ref().and_then(|open| early_finish(open, decision));
        let local = open.as_ref().filter(|open| open.is_local()).map(|open| open.id);
        let service = Arc::clone(self);
        let ended =
            self.tasks.detach(async move { service.end(shard, end, early, local).await }).await;
        let ended = ended.map_err(|error| match open {
            Some(open) if decision == Decision::Commit => {
                commit_error(error, open.id, started.elapsed())
            }
            Some(_) | None => error,
        })?;
        if decision == Decision::Commit {
            self.metrics.observe_commit(Form::Kafka, started);
        }
        Ok(ended)
    }

    async fn end(
        &self,
        shard: ShardId,
        end: Step,
        early: Option<(Finish, Phase)>,
        local: Option<TransactionId>,
    ) -> Result<ProducerIdentity, Error> {
        let deadline = self.node.default_deadline();
        let mut steps = vec![end];
        steps.extend(early.as_ref().map(|(finish, phase)| finish.step(*phase)));
        steps.extend(local.map(Step::CompleteLocal));
        let reply = self.propose_with_retries(shard, &steps, None, deadline).await?;
        let early = early.filter(|_| reply.refusal.is_none());
        // A shard may have been added since the transaction was read.
        let is_complete = reply.refusal.is_none()
            && matches!(reply.steps.first(), Some(StepReply::Producer { unfinished: Some(row), .. })
                if Some(row.id) == local && row.is_local());
        let (producer, unfinished) = producer_of(first_step(reply)?)?;
        if let Some(mut finish) = unfinished {
            self.metrics.count(Form::Kafka, finish.decision.into());
            if is_complete {
                return Ok(producer);
            }
            finish.coordinator_phase =
                early.and_then(|(early, phase)| (early.id == finish.id).then_some(phase));
            let finished = self.finish(&finish, with_grace(deadline)).await;
            finished.map_err(|unfinished| finish.error(&unfinished))?;
        }
        Ok(producer)
    }

    /// Reads a transactional id from its leader. That can wait for an election, during which the
    /// client may repeat its request elsewhere and begin the next transaction. So a node that
    /// considers itself the leader fails if the result differs from its own earlier row.
    async fn read_for_end(
        &self,
        shard: ShardId,
        name: &str,
    ) -> Result<Option<ProducerEntry>, Error> {
        let leads = self.node.router.leader(shard) == Some(self.node.id);
        let before = self.node.raft.shard(shard).filter(|_| leads).and_then(|replica| {
            let (view, space) = replica.view();
            read::producer(view.as_ref(), space, name).ok().flatten()
        });
        let entry = self.query(shard, GetProducer(name.to_owned())).await?;
        let latest = entry.as_ref().and_then(|entry| entry.row.transaction);
        if before.is_some_and(|before| before.transaction != latest) {
            let subject = format!("transactional id {name:?}");
            return Err(rejection_error(TransactionRejection::Contended(subject)));
        }
        Ok(entry)
    }

    fn coordinator_of(&self, name: &str) -> Result<ShardId, Error> {
        self.shard_of("transactional id", name)
    }

    async fn spare_producer_id(&self) -> Result<ProducerId, Error> {
        let (id, _) = self.log.init_producer(None).await.map_err(definite)?;
        Ok(ProducerId(id))
    }

    /// Locates a partition that must belong to a topic, not to a queue or an event store.
    fn locate_topic(&self, topic: &str, partition: u32) -> Result<PartitionLocation, Error> {
        let catalog = &self.node.catalog;
        let at = catalog.locate(topic, partition)?;
        if catalog.read(|catalog| catalog.topic(at.topic).is_some_and(|it| it.queue.is_some())) {
            let detail = format!("{topic:?} is a queue, not a topic: send to it in a unit of work");
            return Err(Error::new(Kind::Invalid, Code::NOT_A_TOPIC, detail));
        }
        if catalog.settings_of(at.topic).event_store {
            let refusal = Error::from(Rejection::IsAnEventStore(StoreOperation::Produce));
            return Err(refusal.about(format_args!("{topic}/{partition}")));
        }
        if catalog.settings_of(at.topic).is_mirror {
            return Err(
                Error::from(Rejection::IsAMirror).about(format_args!("{topic}/{partition}"))
            );
        }
        Ok(at)
    }

    /// Adds shards to the producer's transaction. Returns its row, and whether the same command has
    /// staged the `own` writes of the coordinator's shard.
    async fn enlist(
        &self,
        name: &str,
        producer: ProducerIdentity,
        begins: bool,
        participants: Vec<Participant>,
        partitions: Vec<TopicPartition>,
        own: Option<Vec<Write>>,
    ) -> Result<(Transaction, bool), Error> {
        let (shard, deadline) = (self.coordinator_of(name)?, self.node.default_deadline());
        for participant in &participants {
            self.check_participant(participant.shard, deadline).await?;
        }
        let enlist = Step::Enlist {
            name: name.to_owned(),
            producer,
            begin: begins.then(|| self.random_id(shard)),
            participants,
            partitions,
            open_max: self.node.options.transactions.open_max,
        };
        let steps: Vec<Step> = [enlist].into_iter().chain(own.map(Step::StageEnlisted)).collect();
        let reply = self.coordinate(shard, &steps, deadline).await?;
        let is_staged = reply.steps.len() > 1;
        Ok((transaction_of(first_step(reply)?)?, is_staged))
    }

    /// Proposes steps to a transactional id's coordinator. If the previous transaction is still
    /// unfinished, finishes it instead of waiting for recovery, and retries.
    async fn coordinate(
        &self,
        shard: ShardId,
        steps: &[Step],
        deadline: Instant,
    ) -> Result<Reply, Error> {
        let mut reply = self.propose_with_retries(shard, steps, None, deadline).await?;
        if let Some(previous) = unfinished_previous(reply.refusal.as_ref()) {
            let row = Box::pin(self.read_transaction(previous)).await?;
            if let Some(mut finish) = row.as_ref().and_then(Finish::of) {
                finish.completion = Completion::Awaited;
                self.finish_previous(&finish, deadline).await?;
            }
            reply = self.propose_with_retries(shard, steps, None, with_grace(deadline)).await?;
        }
        Ok(reply)
    }

    /// Finishes the transaction that precedes the one that a producer is about to begin.
    async fn finish_previous(&self, finish: &Finish, deadline: Instant) -> Result<(), Error> {
        let finished = Box::pin(self.finish(finish, with_grace(deadline))).await;
        finished.map(drop).map_err(|unfinished| {
            let error = rejection_error(TransactionRejection::PreviousUnfinished(finish.id));
            error.about(format_args!("shard {} is unavailable", unfinished.shard))
        })
    }

    /// Adds writes to a part of a Kafka transaction.
    async fn stage(
        &self,
        row: &Transaction,
        shard: ShardId,
        writes: Vec<Write>,
    ) -> Result<(), Error> {
        let steps = [Step::Stage {
            id: row.id,
            deadline_ms: row.deadline_ms,
            piece: None,
            writes,
            staged_bytes_max: None,
        }];
        let (deadline, wait_until) =
            (self.node.default_deadline(), Instant::now() + CONTENTION_WAIT);
        loop {
            let reply = self.propose_with_retries(shard, &steps, None, deadline).await?;
            match first_step(reply) {
                Err(error) if error.code == Code::TRANSACTION_CONTENDED => {
                    self.back_off(error, wait_until).await?;
                }
                staged => return staged.map(drop),
            }
        }
    }
}

/// Returns the `Finish` of the coordinator's own part that can follow `End` in one command.
///
/// Once the transaction was open, a successful `End` either gives it this decision or belongs to a
/// later one, which began after it was complete. A commit finishes only outputs here, because other
/// shards may have been added since.
fn early_finish(open: &Transaction, decision: Decision) -> Option<(Finish, Phase)> {
    let shard = open.id.coordinator();
    let has_outputs = open.participants.iter().any(|it| it.shard == shard && it.has_outputs);
    let phase = match decision {
        Decision::Commit => Phase::Outputs,
        Decision::Abort => Phase::All,
    };
    has_outputs.then(|| (Finish::new(open.id, open.deadline_ms, decision, Vec::new()), phase))
}

/// Returns the error for the commit of an open transaction. A late refusal proves nothing: an
/// earlier copy of the step may have committed the transaction, whose row has expired since.
fn commit_error(error: Error, id: TransactionId, elapsed: Duration) -> Error {
    if error.kind == Kind::Unknown
        || elapsed < Duration::from_millis(RETRY_WINDOW_MS.cast_unsigned())
    {
        return error;
    }
    outcome_unknown(id, "repeat the request")
}

fn has_oversized_metadata(result: &Result<(), Error>) -> bool {
    result.as_ref().is_err_and(|error| error.code == Code::OFFSET_METADATA)
}

fn output_participant(shard: ShardId) -> Participant {
    Participant { shard, has_outputs: true, has_inputs: false }
}

fn group_participant(shard: ShardId) -> Participant {
    Participant { shard, has_outputs: false, has_inputs: true }
}

/// Returns the transaction that must finish before a refused step can be applied.
fn unfinished_previous(refusal: Option<&Refusal>) -> Option<TransactionId> {
    if let Rejection::Transaction(TransactionRejection::PreviousUnfinished(id)) =
        &refusal?.rejection
    {
        return Some(*id);
    }
    None
}

/// Returns the identity in the reply to `Init` or `End`, and the work that is left. Logs a
/// timeout, because recovery will not see a transaction that the caller finishes.
fn producer_of(reply: StepReply) -> Result<(ProducerIdentity, Option<Finish>), Error> {
    let StepReply::Producer { producer, unfinished } = reply else {
        return Err(unexpected_reply());
    };
    if let Some(row) = &unfinished {
        timeouts::log(row);
    }
    Ok((producer, unfinished.as_deref().and_then(Finish::of)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_commit_is_unknown_once_its_row_may_have_expired() {
        let fenced = Error::new(Kind::Fenced, Code::TRANSACTION_FENCED, "");
        let id = TransactionId([1; 16]);
        let after = |seconds| commit_error(fenced.clone(), id, Duration::from_secs(seconds)).kind;
        assert_eq!([after(9), after(10)], [Kind::Fenced, Kind::Unknown]);
    }
}
