//! Kafka's transactional ids: producer epochs, fencing, and the start and end of transactions. The
//! rules are those of Kafka 4's transaction coordinator (KIP-98, KIP-360, KIP-588 and KIP-890).

use kontiki_storage::Error;
use kontiki_storage::id::ProducerId;
use kontiki_storage::key::transaction as keys;

use super::coordinator::add_participants;
use super::{Machine, check_count, check_name};
use crate::apply::ApplyError;
use crate::group::TopicPartition;
use crate::partition::ProducerEpoch;
use crate::rejection::{Rejection, TransactionLimit, TransactionRejection};
use crate::transaction::rows::EpochChange;
use crate::transaction::{
    Decision, EPOCH_MAX, Origin, PARTITIONS_MAX, Participant, ProducerIdentity, ProducerRow, State,
    StepReply, Transaction, TransactionId,
};

/// The arguments of [`Step::Init`](crate::transaction::Step::Init).
#[derive(Clone, Copy)]
pub(super) struct Initialization {
    pub current: Option<ProducerIdentity>,
    pub spare: ProducerId,
    pub timeout_ms: i64,
    pub expiry_ms: i64,
    pub ids_max: u64,
}

/// The arguments of [`Step::Enlist`](crate::transaction::Step::Enlist).
#[derive(Clone, Copy)]
pub(super) struct Enlistment<'a> {
    pub begin: Option<TransactionId>,
    pub participants: &'a [Participant],
    pub partitions: &'a [TopicPartition],
    pub open_max: u64,
}

/// The arguments of [`Step::End`](crate::transaction::Step::End).
#[derive(Clone, Copy)]
pub(super) struct Ending {
    pub decision: Decision,
    pub raises_epoch: bool,
    pub spare: Option<ProducerId>,
    pub expected: Option<TransactionId>,
}

impl Machine<'_> {
    pub(super) fn init(
        &mut self,
        name: &str,
        init: Initialization,
    ) -> Result<StepReply, ApplyError> {
        check_name("the transactional id", name)?;
        let Initialization { current, spare, timeout_ms, expiry_ms, ids_max } = init;
        let mut new = ProducerRow {
            producer: first_identity(spare),
            timeout_ms,
            transaction: None,
            outcome: None,
            previous: current.map(|current| (current, EpochChange::Init)),
            last_init: spare,
            used_ms: self.now_ms(),
            expiry_ms,
            restores: self.totals()?.restores,
        };
        let old = self.producer(name)?;
        let mut unfinished = None;
        if let Some(old) = &old {
            unfinished = self.unfinished_of(old)?;
            // After a restore, the old cluster may have issued any later epoch of this producer id.
            if old.restores == new.restores {
                if is_init_repeat(old, init) {
                    return Ok(reply(old, unfinished));
                }
                let may_recover = |it| it == old.producer || old.previous_change(it).is_some();
                if let Some(current) = current.filter(|current| !may_recover(*current)) {
                    return Err(fenced(name, current));
                }
                new.producer = next_identity(old.producer, Some(spare))?;
            }
            if let Some(open) = unfinished.as_mut().filter(|it| it.state == State::Open) {
                self.set_state(open, State::Decided(Decision::Abort))?;
            }
            new.transaction = old.transaction;
        } else if self.evicts_ids() {
            self.add_id(name)?;
        } else {
            let totals = self.totals()?;
            if totals.transactional_ids >= ids_max {
                let limit = TransactionLimit::TransactionalIds;
                return Err(TransactionRejection::Limit(limit, ids_max).into());
            }
            totals.transactional_ids += 1;
        }
        // An existing index entry is moved when it is due, so it only must not be too late.
        if !self.evicts_ids() && old.is_none_or(|old| expiry_ms < old.expiry_ms) {
            self.schedule_expiry(&keys::producer(self.space, name), new.expires_ms())?;
        }
        self.put_producer(name, &mut new);
        Ok(reply(&new, unfinished))
    }

    pub(super) fn enlist(
        &mut self,
        name: &str,
        producer: ProducerIdentity,
        enlistment: Enlistment<'_>,
    ) -> Result<Transaction, ApplyError> {
        let Enlistment { begin, participants, partitions, open_max } = enlistment;
        let mut row = self.initialized_producer(name, producer)?;
        check_identity(name, &row, producer)?;
        let unfinished = self.unfinished_of(&row)?;
        let open_id = unfinished.as_ref().filter(|it| it.state == State::Open).map(|it| it.id);
        // A delayed repeat of the request that began an earlier transaction must neither reopen
        // that one nor extend the current one.
        if let Some(id) = begin.filter(|id| Some(*id) != open_id)
            && (row.transaction == begin || self.transaction(id)?.is_some())
        {
            return Err(not_open(name));
        }
        let id = match (unfinished, begin) {
            (Some(mut open), _) if open.state == State::Open => {
                if self.abort_if_overdue(&mut open)? {
                    return Err(fenced(name, producer));
                }
                return self.extend(open, participants, partitions);
            }
            (_, None) => return Err(not_open(name)),
            (Some(decided), Some(_)) => {
                return Err(TransactionRejection::PreviousUnfinished(decided.id).into());
            }
            (None, Some(id)) => id,
        };
        let mut sorted = Vec::new();
        add_partitions(&mut sorted, partitions)?;
        // `Init` clears the outcome, and every other usable change of the epoch sets `previous`.
        let reuses_epoch = row.outcome.is_some() && row.previous.is_none();
        let origin =
            Origin::Kafka { name: name.to_owned(), producer, partitions: sorted, reuses_epoch };
        let deadline_ms = self.now_ms().saturating_add(row.timeout_ms);
        let transaction = self.create(id, origin, deadline_ms, participants, open_max)?;
        // The producer has received its current identity, so it has no request left to retry.
        (row.transaction, row.outcome, row.previous) = (Some(id), None, None);
        self.put_producer(name, &mut row);
        Ok(transaction)
    }

    fn extend(
        &mut self,
        mut open: Transaction,
        participants: &[Participant],
        added: &[TopicPartition],
    ) -> Result<Transaction, ApplyError> {
        let before = open.clone();
        if let Origin::Kafka { partitions, .. } = &mut open.origin {
            add_partitions(partitions, added)?;
        }
        add_participants(&mut open, participants);
        if open != before {
            self.put_transaction(&open);
        }
        Ok(open)
    }

    pub(super) fn end(
        &mut self,
        name: &str,
        producer: ProducerIdentity,
        ending: Ending,
    ) -> Result<StepReply, ApplyError> {
        let Ending { decision, raises_epoch, spare, expected } = ending;
        let ended = self.end_latest(name, producer, ending);
        let (Err(ApplyError::Rejected(_)), Decision::Commit, Some(id)) =
            (&ended, decision, expected)
        else {
            return ended;
        };
        // An earlier copy of this step may have committed the transaction. A refusal would tell the
        // client that its visible writes have failed.
        let Some(row) = self.transaction(id)? else { return ended };
        let unfinished = match row.state {
            State::Decided(Decision::Commit) => Some(Box::new(row)),
            State::Complete(Decision::Commit) => None,
            State::Open | State::Prepared | State::Decided(_) | State::Complete(_) => return ended,
        };
        // Repeat that copy's reply: the current identity may belong to a newer producer.
        let producer = if raises_epoch { next_identity(producer, spare)? } else { producer };
        Ok(StepReply::Producer { producer, unfinished })
    }

    fn end_latest(
        &mut self,
        name: &str,
        producer: ProducerIdentity,
        ending: Ending,
    ) -> Result<StepReply, ApplyError> {
        let Ending { decision, raises_epoch, spare, expected } = ending;
        let mut row = self.initialized_producer(name, producer)?;
        let mut unfinished = self.unfinished_of(&row)?;
        let change = row.previous_change(producer).filter(|_| raises_epoch);
        let is_retry = change == Some(EpochChange::End);
        // With KIP-890, a producer recovers from a timeout by aborting, not by `InitProducerId`.
        let is_recovery = change == Some(EpochChange::Timeout) && decision == Decision::Abort;
        if !is_retry && !is_recovery {
            check_identity(name, &row, producer)?;
        }
        if !raises_epoch && expected.zip(row.transaction).is_some_and(|(id, latest)| id != latest) {
            let subject = format!("transactional id {name:?}");
            return Err(TransactionRejection::Contended(subject).into());
        }
        let open = unfinished.as_mut().filter(|it| it.state == State::Open);
        if is_retry || (open.is_none() && !raises_epoch) {
            let is_same = row.outcome == Some(decision);
            return if is_same { Ok(reply(&row, unfinished)) } else { Err(not_open(name)) };
        }
        let next = if raises_epoch { next_identity(producer, spare)? } else { producer };
        if let Some(open) = open {
            if decision == Decision::Commit && self.abort_if_overdue(open)? {
                return Err(fenced(name, producer));
            }
            self.set_state(open, State::Decided(decision))?;
        } else if decision == Decision::Commit {
            return Err(not_open(name));
        } else if !is_recovery {
            // The producer cannot know whether its first request began a transaction, so it may
            // abort without one. Raising the epoch fences that request if it is still on its way.
            if let Some(decided) = &unfinished {
                return Err(TransactionRejection::PreviousUnfinished(decided.id).into());
            }
            row.transaction = None;
        }
        (row.producer, row.outcome) = (next, Some(decision));
        row.previous = raises_epoch.then_some((producer, EpochChange::End));
        self.put_producer(name, &mut row);
        Ok(reply(&row, unfinished))
    }

    /// Raises the epoch of the producer whose open transaction is being aborted without its
    /// consent. After a timeout, the producer may recover. Does nothing for a unit of work.
    pub(super) fn fence(&mut self, aborted: &Transaction, is_timeout: bool) -> Result<(), Error> {
        let Origin::Kafka { name, .. } = &aborted.origin else { return Ok(()) };
        let Some(mut row) = self.producer(name)? else { return Ok(()) };
        row.previous = is_timeout.then_some((row.producer, EpochChange::Timeout));
        row.producer.epoch.0 = row.producer.epoch.0.saturating_add(1);
        row.outcome = Some(Decision::Abort);
        self.put_producer(name, &mut row);
        Ok(())
    }

    /// Returns the producer's latest transaction, unless it is complete.
    pub(super) fn unfinished_of(&self, row: &ProducerRow) -> Result<Option<Transaction>, Error> {
        let Some(id) = row.transaction else { return Ok(None) };
        Ok(self.transaction(id)?.filter(|it| !matches!(it.state, State::Complete(_))))
    }

    /// Returns the row of a transactional id that was initialized in this cluster.
    fn initialized_producer(
        &mut self,
        name: &str,
        producer: ProducerIdentity,
    ) -> Result<ProducerRow, ApplyError> {
        check_name("the transactional id", name)?;
        let row = self.producer(name)?.ok_or_else(|| mismatch(name, producer))?;
        if row.restores == self.totals()?.restores { Ok(row) } else { Err(fenced(name, producer)) }
    }

    fn producer(&self, name: &str) -> Result<Option<ProducerRow>, Error> {
        self.get(&keys::producer(self.space, name))
    }

    fn put_producer(&mut self, name: &str, row: &mut ProducerRow) {
        row.used_ms = self.now_ms();
        self.put(keys::producer(self.space, name), row);
    }
}

impl ProducerRow {
    /// Returns the time from which the transactional id counts as idle.
    pub(super) fn expires_ms(&self) -> i64 {
        self.used_ms.saturating_add(self.expiry_ms)
    }

    /// If `producer` is the previous identity, returns the reason why it was replaced.
    fn previous_change(&self, producer: ProducerIdentity) -> Option<EpochChange> {
        self.previous.filter(|(previous, _)| *previous == producer).map(|(_, change)| change)
    }
}

/// Whether the step is repeated, or the producer has missed the response with its current identity.
fn is_init_repeat(row: &ProducerRow, init: Initialization) -> bool {
    let change = init.current.and_then(|current| row.previous_change(current));
    row.last_init == init.spare || matches!(change, Some(EpochChange::Init | EpochChange::End))
}

fn check_identity(
    name: &str,
    row: &ProducerRow,
    producer: ProducerIdentity,
) -> Result<(), ApplyError> {
    if producer == row.producer && producer.epoch.0 <= EPOCH_MAX {
        Ok(())
    } else if producer.id == row.producer.id || row.previous_change(producer).is_some() {
        Err(fenced(name, producer))
    } else {
        Err(mismatch(name, producer))
    }
}

fn first_identity(id: ProducerId) -> ProducerIdentity {
    ProducerIdentity { id, epoch: ProducerEpoch(0) }
}

/// Returns the next epoch, or the `spare` producer id if the epochs are exhausted.
fn next_identity(
    producer: ProducerIdentity,
    spare: Option<ProducerId>,
) -> Result<ProducerIdentity, Rejection> {
    if producer.epoch.0 < EPOCH_MAX {
        return Ok(ProducerIdentity { epoch: ProducerEpoch(producer.epoch.0 + 1), ..producer });
    }
    let missing =
        || Rejection::invalid("the spare producer id", "missing", "one at the last epoch");
    spare.map(first_identity).ok_or_else(missing)
}

fn add_partitions(
    partitions: &mut Vec<TopicPartition>,
    added: &[TopicPartition],
) -> Result<(), Rejection> {
    partitions.extend(added);
    partitions.sort();
    partitions.dedup();
    check_count("the number of partitions in the transaction", partitions.len(), PARTITIONS_MAX)
}

fn reply(row: &ProducerRow, unfinished: Option<Transaction>) -> StepReply {
    let decided = unfinished.filter(|it| matches!(it.state, State::Decided(_)));
    StepReply::Producer { producer: row.producer, unfinished: decided.map(Box::new) }
}

fn fenced(name: &str, producer: ProducerIdentity) -> ApplyError {
    TransactionRejection::Fenced(name.to_owned(), producer).into()
}

fn mismatch(name: &str, producer: ProducerIdentity) -> ApplyError {
    TransactionRejection::ProducerMismatch(name.to_owned(), producer).into()
}

fn not_open(name: &str) -> ApplyError {
    TransactionRejection::NotOpen(name.to_owned()).into()
}
