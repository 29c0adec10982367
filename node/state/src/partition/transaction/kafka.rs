//! Opens and closes Kafka transactions in a partition, and admits their batches.

use kontiki_storage::id::PartitionId;
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::{Error, Family, key};

use super::{OPEN_MAX, OpenTransaction, marker};
use crate::apply::{ApplyError, Context};
use crate::level::FeatureLevel;
use crate::mutant::{self, Mutant};
use crate::partition::append::{self, ValidAppend};
use crate::partition::read::AbortedRow;
use crate::partition::{PartitionState, Partitions, ProducerStamp, Sequence};
use crate::rejection::{
    BatchFault, Rejection, StoreOperation, TransactionLimit, TransactionRejection,
};
use crate::transaction_id::{Decision, ProducerIdentity, TransactionId};

/// Lets `producer` append transactional batches to a partition until [`close`]. Idempotent.
/// With `is_new_epoch`, its first batch must have sequence 0.
///
/// # Errors
/// Rejects a missing partition, a queue, an event store, a producer id that has another open
/// transaction in the partition, and more than [`OPEN_MAX`] open transactions.
pub fn open(
    partitions: &mut Partitions,
    context: Context<'_>,
    id: TransactionId,
    partition: PartitionId,
    producer: ProducerIdentity,
    is_new_epoch: bool,
) -> Result<(), ApplyError> {
    let state = partitions.live_log(partition)?;
    if state.settings.event_store {
        return Err(Rejection::IsAnEventStore(StoreOperation::Produce).into());
    }
    if state.settings.is_mirror {
        return Err(Rejection::IsAMirror.into());
    }
    if partitions.level < FeatureLevel::TRANSACTIONS {
        return Err(Rejection::TransactionsUnsupported(partition).into());
    }
    // Readers could not parse a marker with a negative producer id or epoch.
    if producer.id.0.cast_signed() < 0 || producer.epoch.0 < 0 {
        return Err(Rejection::InvalidRecord { partition, fault: BatchFault::ProducerField }.into());
    }
    let all = state.open_transactions();
    match all.iter().find(|open| open.id == id || open.producer.id == producer.id) {
        Some(open) if open.id == id && open.producer == producer => return Ok(()),
        Some(_) => {
            let subject = format!("producer {} in partition {partition}", producer.id);
            return Err(TransactionRejection::Contended(subject).into());
        }
        None if all.len() >= OPEN_MAX => {
            let limit = TransactionLimit::OpenInPartition;
            return Err(TransactionRejection::Limit(limit, OPEN_MAX as u64).into());
        }
        None => {}
    }
    partitions.row_mut(partition).insert_open(id, producer, is_new_epoch);
    partitions.put(partition, context.batch);
    Ok(())
}

/// Undoes an [`open`] of the same command, without a marker. A transaction that already has records
/// stays open, because removing it would make them visible.
pub fn cancel_open(
    partitions: &mut Partitions,
    context: Context<'_>,
    id: TransactionId,
    partition: PartitionId,
) {
    if find(partitions, id, partition).is_some_and(|open| open.first_offset.is_none()) {
        partitions.row_mut(partition).remove_open(id);
        partitions.put(partition, context.batch);
    }
}

/// Ends a transaction in a partition: appends its marker, and stores the range of its records if it
/// is aborted. Does nothing if the transaction is not open there, or the partition is deleted.
///
/// # Errors
/// None at present: the marker and the range need no stored row.
pub fn close(
    partitions: &mut Partitions,
    mut context: Context<'_>,
    id: TransactionId,
    partition: PartitionId,
    decision: Decision,
) -> Result<(), Error> {
    let Some(open) = find(partitions, id, partition) else { return Ok(()) };
    let now_ms = context.stamp.time_ms;
    let (header, bytes) = marker::encode(open.producer, decision, now_ms);
    let payload = PayloadRef::Inline(bytes);
    // Without an offset for the marker, the transaction stays open to keep its records hidden.
    let state = partitions.row_mut(partition);
    let Some(new) = ValidAppend::staged(state, &header, &payload, now_ms) else { return Ok(()) };
    let marker = append::store(partitions, context.reborrow(), partition, &header, new);

    let state = partitions.row_mut(partition);
    state.remove_open(id);
    if let Some(first_offset) = open.first_offset
        && decision == Decision::Abort
        && !mutant::is(Mutant::TransactionAbortedRangeMissing)
    {
        let stable_offset = state.first_unstable_offset();
        let row = AbortedRow { producer: open.producer.id, first_offset, stable_offset };
        let row_key = key::aborted(partitions.space, partition, marker.base_offset);
        context.batch.put(Family::State, row_key, row.encode());
    }
    partitions.put(partition, context.batch);
    Ok(())
}

fn find(
    partitions: &Partitions,
    id: TransactionId,
    partition: PartitionId,
) -> Option<OpenTransaction> {
    let state = partitions.live(partition).ok()?;
    state.open_transactions().iter().find(|open| open.id == id).copied()
}

/// Checks that a producer's new batch is transactional exactly if the producer has an open
/// transaction, and that it has that transaction's epoch.
pub(crate) fn check_batch(
    partition: PartitionId,
    state: &PartitionState,
    ProducerStamp { id, epoch, .. }: ProducerStamp,
    is_transactional: bool,
) -> Result<(), Rejection> {
    match state.open_transaction_of(id).map(|open| open.producer.epoch) {
        None if !is_transactional => Ok(()),
        Some(current) if is_transactional && epoch == current => Ok(()),
        Some(current) if epoch < current => {
            Err(Rejection::ProducerFenced { partition, producer: id, epoch, current })
        }
        Some(_) | None => {
            let producer = ProducerIdentity { id, epoch };
            Err(TransactionRejection::NotInTransaction(partition, producer).into())
        }
    }
}

/// Checks the sequence of an admitted batch whose producer has no state in the partition.
///
/// After an earlier transaction of the same epoch, the state may have expired while the producer
/// kept its sequence. Refusing it would be permanent, and some clients then commit the rest of
/// their transaction.
pub(crate) fn check_first_sequence(
    partition: PartitionId,
    state: &PartitionState,
    ProducerStamp { id: producer, epoch, base_sequence: got }: ProducerStamp,
) -> Result<(), Rejection> {
    let expected = Sequence(0);
    if got != expected && state.open_transaction_of(producer).is_some_and(|it| it.is_new_epoch) {
        // Clients retry this error if an earlier batch is still unacknowledged.
        return Err(Rejection::OutOfOrderSequence { partition, producer, epoch, expected, got });
    }
    Ok(())
}
