//! Applies transaction commands, step by step.
//!
//! * `coordinator`: the states of a transaction
//! * `producer`: Kafka's transactional ids, which drive the coordinator
//! * `participant`: the part of a transaction on one shard
//! * `write`, `key`: staging, committing and aborting one write of a unit of work
//! * `order`: the lists that keep a unit of work from overtaking an earlier one
//! * `expire`: the index that removes old rows; `ids`: the removal of transactional ids

mod coordinator;
mod expire;
mod ids;
mod key;
mod order;
mod participant;
mod producer;
mod write;

use std::collections::BTreeSet;

use bytes::Bytes;
use kontiki_storage::key::{Space, transaction as keys};
use kontiki_storage::{Error, Family};
use minicbor::{Decode, Encode};

use self::producer::{Ending, Enlistment, Initialization};
use crate::accounting;
use crate::apply::{ApplyError, Context};
use crate::level::FeatureLevel;
use crate::overlay;
use crate::partition::Partitions;
use crate::queue::Queues;
use crate::rejection::{Rejection, TransactionRejection};
use crate::transaction::{
    Command, NAME_BYTES_MAX, Refusal, Reply, Step, StepReply, Totals, Transaction, rows,
};

/// Applies one committed command. A refused step is part of the [`Reply`]; the whole command is
/// rejected only if the shard's feature level is too low.
///
/// # Errors
/// Fails on a storage error, after which `partitions` and `queues` must not be used again.
pub fn apply(
    partitions: &mut Partitions,
    queues: &mut Queues,
    mut context: Context<'_>,
    command: &Command,
) -> Result<Result<Reply, Rejection>, Error> {
    let space = partitions.space();
    if partitions.level() < FeatureLevel::TRANSACTIONS {
        return Ok(Err(TransactionRejection::FeatureLevelTooLow(space.shard).into()));
    }
    let (context, used_payloads) = (context.reborrow(), BTreeSet::new());
    let mut machine = Machine { partitions, queues, context, space, totals: None, used_payloads };
    let mut reply = Reply { steps: Vec::with_capacity(command.steps.len()), refusal: None };
    for step in &command.steps {
        match machine.step(step, reply.steps.last()) {
            Ok(done) => reply.steps.push(done),
            Err(StepError { error: ApplyError::Failed(error), .. }) => return Err(error),
            Err(StepError { write, error: ApplyError::Rejected(rejection) }) => {
                reply.refusal = Some(Refusal { write, rejection });
                break;
            }
        }
    }
    if let Some((_, totals)) = machine.totals.filter(|(stored, current)| stored != current) {
        machine.put(keys::totals(space), &totals);
    }
    Ok(Ok(reply))
}

/// The state of a shard while one command is applied.
struct Machine<'a> {
    partitions: &'a mut Partitions,
    queues: &'a mut Queues,
    context: Context<'a>,
    space: Space,
    /// The counters as stored and as changed. They are read on first use.
    totals: Option<(Totals, Totals)>,
    /// The command's payloads that a write has taken. A payload can have only one owner.
    used_payloads: BTreeSet<u16>,
}

/// The reason why a step did not complete.
struct StepError {
    /// The index of the write that was refused, if a write was the cause.
    write: Option<u32>,
    error: ApplyError,
}

impl StepError {
    fn of_write(index: usize, error: ApplyError) -> Self {
        Self { write: u32::try_from(index).ok(), error }
    }
}

impl<E: Into<ApplyError>> From<E> for StepError {
    fn from(error: E) -> Self {
        Self { write: None, error: error.into() }
    }
}

impl Machine<'_> {
    fn step(&mut self, step: &Step, previous: Option<&StepReply>) -> Result<StepReply, StepError> {
        let row = |transaction: Transaction| StepReply::Transaction(Box::new(transaction));
        Ok(match *step {
            Step::Execute { id, ref writes } => StepReply::Finished(self.execute(id, writes)?),
            Step::Begin { id, deadline_ms, ref participants, ref key, open_max } => {
                row(self.begin(id, deadline_ms, participants, key.clone(), open_max)?)
            }
            Step::Stage { id, deadline_ms, piece, ref writes, staged_bytes_max } => {
                self.stage(id, deadline_ms, piece, writes, staged_bytes_max)?;
                StepReply::Done
            }
            Step::StageEnlisted(ref writes) => {
                self.stage_enlisted(previous, writes.clone())?;
                StepReply::Done
            }
            Step::Prepare { id, retention_ms, prepared_max } => {
                row(self.prepare(id, retention_ms, prepared_max)?)
            }
            Step::Decide { id, decision, by } => row(self.decide(id, decision, by)?),
            Step::CommitWithEvents { id, ref events } => {
                self.commit_with_events(id, events)?;
                StepReply::Done
            }
            Step::Finish { id, deadline_ms, decision, phase } => {
                StepReply::Finished(self.finish(id, deadline_ms, decision, phase)?)
            }
            Step::Complete(id) => {
                self.complete(id)?;
                StepReply::Done
            }
            Step::CompleteLocal(id) => {
                self.complete_local(id)?;
                StepReply::Done
            }
            Step::CheckStaged(ref targets) => {
                self.check_staged(targets)?;
                StepReply::Done
            }
            Step::ListCommitted(ref shards) => StepReply::Committed(self.list_committed(shards)?),
            Step::FinishEarlier(ref units) => {
                self.finish_earlier(units)?;
                StepReply::Done
            }
            Step::Expire(limit) => StepReply::Expired(self.expire(limit)?),
            Step::ExpireIds { limit, expiry_ms, ids_max } => {
                StepReply::Expired(self.expire_ids(limit, expiry_ms, ids_max)?)
            }
            Step::Init { ref name, current, spare, timeout_ms, expiry_ms, ids_max } => {
                self.init(name, Initialization { current, spare, timeout_ms, expiry_ms, ids_max })?
            }
            Step::Enlist {
                ref name,
                producer,
                begin,
                ref participants,
                ref partitions,
                open_max,
            } => {
                let enlistment = Enlistment { begin, participants, partitions, open_max };
                row(self.enlist(name, producer, enlistment)?)
            }
            Step::End { ref name, producer, decision, raises_epoch, spare, expected } => {
                self.end(name, producer, Ending { decision, raises_epoch, spare, expected })?
            }
        })
    }

    fn now_ms(&self) -> i64 {
        self.context.stamp.time_ms
    }

    fn get<T: for<'b> Decode<'b, ()>>(&self, row_key: &[u8]) -> Result<Option<T>, Error> {
        let row = overlay::get(self.context.view, self.context.batch, row_key)?;
        row.map(|row| rows::decode(self.space, &row)).transpose()
    }

    fn put(&mut self, row_key: Bytes, row: &impl Encode<()>) {
        self.context.batch.put(Family::State, row_key, rows::encode(row));
    }

    fn delete(&mut self, row_key: Bytes) {
        self.context.batch.delete(Family::State, row_key);
    }

    /// Returns the counters, which are stored at the end of the command if they have changed.
    fn totals(&mut self) -> Result<&mut Totals, Error> {
        let totals = match self.totals {
            Some(totals) => totals,
            None => {
                let stored: Totals = self.get(&keys::totals(self.space))?.unwrap_or_default();
                (stored, stored)
            }
        };
        Ok(&mut self.totals.insert(totals).1)
    }
}

#[track_caller]
fn decrease(counter: &mut u64, amount: u64) {
    *counter = accounting::subtract(*counter, amount);
}

fn check_name(field: &str, name: &str) -> Result<(), Rejection> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) {
        return Ok(());
    }
    Err(Rejection::invalid(field, format!("{name:?}"), &format!("1 to {NAME_BYTES_MAX} bytes")))
}

fn check_count(field: &str, count: usize, max: usize) -> Result<(), Rejection> {
    if count <= max {
        return Ok(());
    }
    Err(Rejection::invalid(field, count, &format!("at most {max}: use smaller transactions")))
}
