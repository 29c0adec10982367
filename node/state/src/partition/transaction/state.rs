//! The open Kafka transactions of a partition, and the last stable offset that follows from them.

use kontiki_storage::id::{Offset, ProducerId};
use minicbor::{Decode, Encode};

use crate::mutant::{self, Mutant};
use crate::partition::PartitionState;
use crate::transaction_id::{ProducerIdentity, TransactionId};

/// Maximum number of open transactions in a partition. Each adds up to 50 bytes to the partition's
/// row, which every append writes.
pub const OPEN_MAX: usize = 1_024;

/// A Kafka transaction that may append batches to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct OpenTransaction {
    /// The transaction's id.
    #[n(0)]
    pub id: TransactionId,
    /// The transaction's producer.
    #[n(1)]
    pub producer: ProducerIdentity,
    /// The offset of the transaction's first record in the partition; `None` while it has none. It
    /// can be below the log start.
    #[cbor(n(2), with = "crate::codec::id")]
    pub first_offset: Option<Offset>,
    /// Whether this is the first transaction of the producer's epoch, so that sequences start at 0.
    #[cbor(n(3), with = "crate::codec::unset", has_nil)]
    pub is_new_epoch: bool,
}

/// The Kafka transactions of a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct TransactionState {
    /// Sorted by producer id, with at most one entry for each.
    #[n(0)]
    open: Vec<OpenTransaction>,
    /// Whether a transactional batch or a marker was ever appended.
    #[n(1)]
    has_batches: bool,
}

impl TransactionState {
    fn position(&self, producer: ProducerId) -> Result<usize, usize> {
        self.open.binary_search_by_key(&producer, |open| open.producer.id)
    }

    /// Whether the open transactions are in order, and begin before `log_end`.
    pub(crate) fn is_consistent(&self, log_end: Offset) -> bool {
        let is_inside = |first: Offset| self.has_batches && first < log_end;
        self.open.len() <= OPEN_MAX
            && self.open.is_sorted_by(|a, b| a.producer.id < b.producer.id)
            && self.open.iter().filter_map(|open| open.first_offset).all(is_inside)
    }
}

impl PartitionState {
    /// Returns the open transactions, sorted by producer id.
    pub fn open_transactions(&self) -> &[OpenTransaction] {
        self.transactions.as_ref().map_or(&[], |state| &state.open)
    }

    /// Returns a producer's open transaction, whatever its epoch.
    pub fn open_transaction_of(&self, producer: ProducerId) -> Option<&OpenTransaction> {
        let state = self.transactions.as_ref()?;
        state.open.get(state.position(producer).ok()?)
    }

    /// Returns the offset below which no record belongs to an open transaction. It is at least the
    /// log start, at most the log end, and never decreases.
    pub fn last_stable_offset(&self) -> Offset {
        if mutant::is(Mutant::TransactionStableOffsetIgnoresOpen) {
            return self.log_end_offset;
        }
        self.first_unstable_offset().max(self.log_start_offset)
    }

    /// Whether a transactional batch or a marker was ever appended.
    pub fn has_transactions(&self) -> bool {
        self.transactions.as_ref().is_some_and(|state| state.has_batches)
    }

    /// Returns the lowest first offset of the open transactions, or else the log end.
    pub(super) fn first_unstable_offset(&self) -> Offset {
        let firsts = self.open_transactions().iter().filter_map(|open| open.first_offset);
        firsts.min().unwrap_or(self.log_end_offset)
    }

    /// Adds the transaction of a producer that has no open one.
    pub(super) fn insert_open(
        &mut self,
        id: TransactionId,
        producer: ProducerIdentity,
        is_new_epoch: bool,
    ) {
        let state = self.transactions.get_or_insert_default();
        let at = state.position(producer.id).expect_err("the producer has no open transaction");
        state.open.insert(at, OpenTransaction { id, producer, first_offset: None, is_new_epoch });
    }

    pub(super) fn remove_open(&mut self, id: TransactionId) {
        let Some(state) = &mut self.transactions else { return };
        state.open.retain(|open| open.id != id);
        if **state == TransactionState::default() {
            self.transactions = None;
        }
    }

    /// Records that the log has a marker that belongs to no transaction.
    pub(crate) fn note_marker(&mut self) {
        self.transactions.get_or_insert_default().has_batches = true;
    }

    /// Records that the next batch is a transactional batch or marker of `producer`.
    pub(crate) fn enter_transaction(&mut self, producer: ProducerId) {
        let state = self.transactions.get_or_insert_default();
        let at = state.position(producer).expect("the producer has an open transaction");
        state.open[at].first_offset.get_or_insert(self.log_end_offset);
        state.has_batches = true;
    }
}
