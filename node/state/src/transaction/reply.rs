//! The replies to transaction commands.

use minicbor::{Decode, Encode};

use crate::partition::BatchAppendReply;
use crate::queue::EnqueueReply;
use crate::rejection::Rejection;
use crate::transaction::{ProducerIdentity, Transaction, UnitRef};

/// The reply to a [`Command`](crate::transaction::Command).
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Reply {
    /// One reply for each step that was applied, in order.
    #[n(0)]
    pub steps: Vec<StepReply>,
    /// The reason why the next step was refused, if one was.
    #[n(1)]
    pub refusal: Option<Refusal>,
}

/// A refused step.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Refusal {
    /// The index of the refused write within its step, if a write was the cause.
    #[n(0)]
    pub write: Option<u32>,
    /// The reason.
    #[n(1)]
    pub rejection: Rejection,
}

/// The result of one [`Step`](crate::transaction::Step).
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum StepReply {
    /// The reply to the steps that return nothing.
    #[n(0)]
    Done,
    /// The reply to `Begin`, `Enlist`, `Prepare` and `Decide`: the row after the step.
    #[n(1)]
    Transaction(#[n(0)] Box<Transaction>),
    /// The reply to `Execute` and `Finish`: one result for each committed `Produce` and `Send` of
    /// the part, in staging order. A repeat returns them again while the stub exists.
    #[n(2)]
    Finished(#[n(0)] Vec<WriteResult>),
    /// The reply to `Init` and `End`.
    #[n(3)]
    Producer {
        /// The identity with which the producer continues.
        #[n(0)]
        producer: ProducerIdentity,
        /// The producer's decided transaction, if it is not complete yet.
        #[n(1)]
        unfinished: Option<Box<Transaction>>,
    },
    /// The reply to `Expire` and `ExpireIds`: whether more rows are due.
    #[n(4)]
    Expired(#[n(0)] bool),
    /// The reply to `ListCommitted`: one list for each shard.
    #[n(5)]
    Committed(#[n(0)] Vec<Vec<UnitRef>>),
}

/// The result of a committed output.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum WriteResult {
    /// The batch was appended to its partition.
    #[n(0)]
    Appended(#[n(0)] BatchAppendReply),
    /// The messages were stored in their queue.
    #[n(1)]
    Enqueued(#[n(0)] EnqueueReply),
    /// The write was dropped, because its topic or queue had been deleted.
    #[n(2)]
    Dropped,
}
