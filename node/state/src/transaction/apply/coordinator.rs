//! The states of a transaction on its coordinator: open, prepared, decided and complete.

use kontiki_storage::Error;
use kontiki_storage::key::transaction as keys;

use super::{Machine, decrease};
use crate::apply::ApplyError;
use crate::partition::events::{self, AppendEvents};
use crate::rejection::{Rejection, TransactionLimit, TransactionRejection};
use crate::transaction::rows::bucket_of;
use crate::transaction::{
    Decider, Decision, Origin, Participant, Phase, RETRY_WINDOW_MS, State, Transaction,
    TransactionId,
};

impl Machine<'_> {
    pub(super) fn begin(
        &mut self,
        id: TransactionId,
        deadline_ms: i64,
        participants: &[Participant],
        key: Option<String>,
        open_max: u64,
    ) -> Result<Transaction, ApplyError> {
        if let Some(transaction) = self.transaction(id)? {
            return Ok(transaction);
        }
        // A row is kept until its deadline, so a delayed repeat cannot begin the unit again.
        if self.now_ms() >= deadline_ms {
            return Err(TransactionRejection::TimedOut(id).into());
        }
        self.create(id, Origin::Unit { key }, deadline_ms, participants, open_max)
    }

    /// Stores a new open transaction.
    pub(super) fn create(
        &mut self,
        id: TransactionId,
        origin: Origin,
        deadline_ms: i64,
        participants: &[Participant],
        open_max: u64,
    ) -> Result<Transaction, ApplyError> {
        if id.coordinator() != self.space.shard {
            return Err(Rejection::WrongShard { shard: self.space.shard }.into());
        }
        let totals = self.totals()?;
        if totals.unfinished >= open_max {
            return Err(TransactionRejection::Limit(TransactionLimit::Open, open_max).into());
        }
        totals.unfinished += 1;
        self.set_unfinished(id, true)?;
        let mut transaction = Transaction {
            id,
            origin,
            state: State::Open,
            started_ms: self.now_ms(),
            changed_ms: self.now_ms(),
            deadline_ms,
            participants: Vec::new(),
            retention_ms: None,
        };
        add_participants(&mut transaction, participants);
        self.put_transaction(&transaction);
        Ok(transaction)
    }

    pub(super) fn prepare(
        &mut self,
        id: TransactionId,
        retention_ms: i64,
        prepared_max: u64,
    ) -> Result<Transaction, ApplyError> {
        let mut transaction = self.transaction(id)?.ok_or(TransactionRejection::Unknown(id))?;
        if matches!(transaction.origin, Origin::Kafka { .. }) {
            return Err(Rejection::invalid("the transaction", id, "a unit of work").into());
        }
        self.abort_if_overdue(&mut transaction)?;
        match transaction.state {
            State::Open => {}
            State::Prepared => return Ok(transaction),
            State::Decided(decision) | State::Complete(decision) => {
                let is_repeat = decision == Decision::Commit && transaction.retention_ms.is_some();
                return if is_repeat {
                    Ok(transaction)
                } else {
                    Err(self.already_decided(&transaction, decision))
                };
            }
        }
        if self.totals()?.prepared >= prepared_max {
            let limit = TransactionLimit::Prepared;
            return Err(TransactionRejection::Limit(limit, prepared_max).into());
        }
        transaction.retention_ms = Some(retention_ms);
        self.set_state(&mut transaction, State::Prepared)?;
        Ok(transaction)
    }

    pub(super) fn decide(
        &mut self,
        id: TransactionId,
        decision: Decision,
        by: Decider,
    ) -> Result<Transaction, ApplyError> {
        let mut transaction = self.transaction(id)?.ok_or(TransactionRejection::Unknown(id))?;
        self.abort_if_overdue(&mut transaction)?;
        match (transaction.state, by) {
            (_, Decider::Timeout) => return Ok(transaction),
            (State::Decided(first) | State::Complete(first), _) => {
                return if first == decision {
                    Ok(transaction)
                } else {
                    Err(self.already_decided(&transaction, first))
                };
            }
            (State::Prepared, Decider::Proposer) => {
                let expected = "an open one: commit or abort a prepared unit by its id";
                return Err(Rejection::invalid("the transaction", id, expected).into());
            }
            (State::Prepared, Decider::Client) => {}
            (State::Open, _) if decision == Decision::Abort => self.fence(&transaction, false)?,
            (State::Open, _) => {
                if by == Decider::Client || matches!(transaction.origin, Origin::Kafka { .. }) {
                    return Err(TransactionRejection::NotPrepared(id).into());
                }
            }
        }
        let was_prepared = transaction.state == State::Prepared;
        self.set_state(&mut transaction, State::Decided(decision))?;
        if decision == Decision::Commit {
            self.add_committed(&transaction)?;
            // The proposer of an open unit finishes them with a further step of this command.
            if was_prepared {
                self.finish_own_outputs(&transaction)?;
            }
        }
        Ok(transaction)
    }

    pub(super) fn commit_with_events(
        &mut self,
        id: TransactionId,
        command: &AppendEvents,
    ) -> Result<(), ApplyError> {
        // Deciding again would succeed, and the events would then be appended twice.
        let transaction = self.transaction(id)?.ok_or(TransactionRejection::Unknown(id))?;
        if let State::Decided(first) | State::Complete(first) = transaction.state {
            return Err(self.already_decided(&transaction, first));
        }
        let valid = events::check(self.partitions, &mut self.context, command)?;
        self.decide(id, Decision::Commit, Decider::Proposer)?;
        events::perform(self.partitions, self.context.reborrow(), command, valid);
        Ok(self.finish_own_outputs(&transaction)?)
    }

    pub(super) fn complete(&mut self, id: TransactionId) -> Result<(), ApplyError> {
        let Some(mut transaction) = self.transaction(id)? else { return Ok(()) };
        let decision = match transaction.state {
            State::Decided(decision) => decision,
            State::Complete(_) => return Ok(()),
            State::Open | State::Prepared => {
                return Err(Rejection::invalid("the transaction", id, "a decided one").into());
            }
        };
        self.set_state(&mut transaction, State::Complete(decision))?;
        self.set_unfinished(id, false)?;
        self.remove_committed(&transaction)?;
        decrease(&mut self.totals()?.unfinished, 1);
        let kept_ms = transaction.retention_ms.unwrap_or(0).max(RETRY_WINDOW_MS);
        let expires_ms = self.now_ms().saturating_add(kept_ms).max(transaction.deadline_ms);
        Ok(self.schedule_expiry(&keys::transaction(self.space, id.0), expires_ms)?)
    }

    pub(super) fn complete_local(&mut self, id: TransactionId) -> Result<(), ApplyError> {
        let Some(row) = self.transaction(id)?.filter(Transaction::is_local) else { return Ok(()) };
        let State::Decided(decision) = row.state else { return Ok(()) };
        self.finish(id, row.deadline_ms, decision, Phase::All)?;
        self.complete(id)
    }

    /// Aborts an open transaction whose deadline has passed. Returns whether it did.
    pub(super) fn abort_if_overdue(
        &mut self,
        transaction: &mut Transaction,
    ) -> Result<bool, Error> {
        let is_overdue = transaction.is_overdue(self.now_ms());
        if is_overdue {
            self.fence(transaction, true)?;
            self.set_state(transaction, State::Decided(Decision::Abort))?;
        }
        Ok(is_overdue)
    }

    pub(super) fn set_state(
        &mut self,
        transaction: &mut Transaction,
        state: State,
    ) -> Result<(), Error> {
        if state == State::Prepared {
            self.totals()?.prepared += 1;
        } else if transaction.state == State::Prepared {
            decrease(&mut self.totals()?.prepared, 1);
        }
        (transaction.state, transaction.changed_ms) = (state, self.now_ms());
        self.put_transaction(transaction);
        Ok(())
    }

    pub(super) fn transaction(&self, id: TransactionId) -> Result<Option<Transaction>, Error> {
        self.get(&keys::transaction(self.space, id.0))
    }

    pub(super) fn put_transaction(&mut self, transaction: &Transaction) {
        self.put(keys::transaction(self.space, transaction.id.0), transaction);
    }

    /// Returns the refusal of a step that contradicts the transaction's decision.
    fn already_decided(&self, transaction: &Transaction, decision: Decision) -> ApplyError {
        let is_late =
            transaction.retention_ms.is_none() && self.now_ms() >= transaction.deadline_ms;
        if decision == Decision::Abort && is_late {
            TransactionRejection::TimedOut(transaction.id).into()
        } else {
            TransactionRejection::Decided(transaction.id, decision).into()
        }
    }

    /// Adds a transaction to the index of unfinished ones, or removes it.
    fn set_unfinished(&mut self, id: TransactionId, is_unfinished: bool) -> Result<(), Error> {
        let row_key = keys::unfinished(self.space, bucket_of(id));
        let mut ids: Vec<TransactionId> = self.get(&row_key)?.unwrap_or_default();
        ids.retain(|other| *other != id);
        if is_unfinished {
            ids.insert(ids.partition_point(|other| *other < id), id);
        }
        if ids.is_empty() {
            self.delete(row_key);
        } else {
            self.put(row_key, &ids);
        }
        Ok(())
    }
}

/// Merges `added` into the transaction's participants, which stay sorted by shard.
pub(super) fn add_participants(transaction: &mut Transaction, added: &[Participant]) {
    let participants = &mut transaction.participants;
    for new in added {
        match participants.binary_search_by_key(&new.shard, |known| known.shard) {
            Ok(index) => {
                participants[index].has_outputs |= new.has_outputs;
                participants[index].has_inputs |= new.has_inputs;
            }
            Err(index) => participants.insert(index, *new),
        }
    }
}
