//! The transaction APIs, one file per API. `InitProducerId` and `Produce` are in `data`.
//!
//! The protocol has two variants, and the version of each request selects one:
//!
//! | | version 1 | version 2 (KIP-890) |
//! |---|---|---|
//! | adds a partition | `AddPartitionsToTxn` | `Produce` 12 and later |
//! | adds a group | `AddOffsetsToTxn` | `TxnOffsetCommit` 5 |
//! | `EndTxn` | up to 4: keeps the epoch | 5: raises the epoch |
//!
//! `added` caches the partitions that `Produce` has added. `connections` detects delayed `EndTxn`
//! requests of version 1, which the epoch does not reveal. `error` chooses the error codes.

mod add_offsets;
mod add_partitions;
pub(crate) mod added;
mod commit_offsets;
pub(crate) mod connections;
mod describe;
mod end;
pub(crate) mod error;
mod list;

use kontiki_broker::access::{Kind as ResourceKind, Right};
use kontiki_broker::transactions::{Decision, ProducerIdentity, State};
use kontiki_broker::{ProducerEpoch, Session};
use kontiki_storage::id::ProducerId;

use crate::api::ApiEntry;

/// The transaction APIs.
pub(crate) const APIS: &[ApiEntry] = &[
    ApiEntry::of::<add_partitions::AddPartitionsToTxn>(),
    ApiEntry::of::<add_offsets::AddOffsetsToTxn>(),
    ApiEntry::of::<commit_offsets::TxnOffsetCommit>(),
    ApiEntry::of::<end::EndTxn>(),
    ApiEntry::of::<describe::DescribeTransactions>(),
    ApiEntry::of::<list::ListTransactions>(),
];

/// Converts the producer fields of a request. A negative id matches no producer.
pub(crate) fn identity(id: i64, epoch: i16) -> ProducerIdentity {
    ProducerIdentity { id: ProducerId(id.cast_unsigned()), epoch: ProducerEpoch(epoch) }
}

/// Whether the client may use a transactional id. A denial is not audited.
fn may_use(session: &Session, name: &str) -> bool {
    session.client().allowed(Right::Write, ResourceKind::Transaction, name)
}

/// Returns Kafka's name for the state of a transactional id's latest transaction.
fn state_name(state: Option<State>) -> &'static str {
    match state {
        None => "Empty",
        Some(State::Open | State::Prepared) => "Ongoing",
        Some(State::Decided(Decision::Commit)) => "PrepareCommit",
        Some(State::Decided(Decision::Abort)) => "PrepareAbort",
        Some(State::Complete(Decision::Commit)) => "CompleteCommit",
        Some(State::Complete(Decision::Abort)) => "CompleteAbort",
    }
}
