//! The queue state machine: delivers each message of a partition to one consumer at a time, until
//! it is settled.
//!
//! A queue is a partition (a log of record batches) plus delivery state. Its cursor is the next
//! offset to deliver in order. An ordinary available message needs no row: it is just an offset
//! between the cursor and the log end. A message has rows only if it is leased or scheduled, has a
//! priority, group or expiry, or was settled before the cursor reached it. Memory use does not grow
//! with the queue's depth: it holds only the messages that are leased or await redelivery, at most
//! `in_flight_max`.
//!
//! Each message is in one of these states:
//!
//! | state | rows | in memory |
//! |---|---|---|
//! | in offset order, without attributes | none (at or after the cursor) | - |
//! | in offset order, with attributes | message | - |
//! | in offset order and scheduled, in a FIFO queue | message, due | - |
//! | scheduled, or now due and without a priority | message, due | - |
//! | available out of offset order (priority) | message, ready | - |
//! | head of a FIFO group, skipped by the cursor before it was due | message, group, ready | - |
//! | leased (perhaps pinned), or awaiting redelivery | delivery page | yes |
//! | in transit to another queue | message, outbox | - |
//! | parked: the target queue does not accept it | message, parked (one per target) | - |
//! | kept: a dead letter without a target (see [`Kept`]) | parked | - |
//! | held: expired, but in a [grace period](crate::grace) | message | - |
//! | settled ahead of the cursor | message | - |
//!
//! If a message may become a dead letter, a history row records its failed deliveries. With
//! fair delivery across message groups, a grouped message has a message row and a group row.
//! Delivery may then skip a busy group, whose next message is remembered in memory (see the `fair`
//! module). A queue with the setting `track_ms` also records every step of each message (see
//! [`tracking`]).
//!
//! Each attached consumer has a row, and its leases name it. Detaching it ends them in the same
//! command, and chooses the next active consumer or decides an automatic deletion.
//!
//! A redrive is a background task that moves a queue's messages to other queues. Its row holds its
//! specification, progress and outcome. Each step moves messages and records its progress in the
//! same command.
//!
//! A transaction stages its writes, and later commits or aborts them. A staged send reserves
//! capacity ([`Queues::stage_send`]), and a staged settlement pins its lease
//! ([`Queues::stage_settle`]). The transaction's own rows store the writes.
//!
//! A receive ([`Acquire`](Command::Acquire)) takes redeliveries first, then messages that are
//! available out of offset order, then the next messages in offset order. With weighted priorities,
//! deliveries are shared among the priorities (see [`QueueState::leads`]). A record batch is
//! removed once all its messages are settled, even if earlier batches remain. A receive of an SQS
//! client follows SQS where that differs; see [`Acquire::is_sqs`].

pub(crate) mod apply;
pub(crate) mod batches;
mod bounds;
mod by_group;
mod cache;
mod command;
mod consumers;
mod delivery;
mod fair;
mod fifo;
mod gaps;
mod history;
mod hooks;
mod kept;
mod lease;
mod load;
pub(crate) mod machine;
pub(crate) mod message;
mod pages;
mod pending;
mod prefetch;
pub mod read;
mod redrive;
mod reply;
mod scans;
mod search;
pub(crate) mod spared;
mod state;
pub mod tracking;
mod weights;
mod write;

pub use self::command::{
    Attributes, Command, ConsumerWakeup, DropReason, Enqueue, Origin, Park, ParkedRange, Shared,
    SparseRange, Transfer,
};
pub use self::consumers::{
    ConsumerChange, ConsumerOutcome, ConsumerRow, ConsumerSummary, Detach, DetachCause,
};
pub use self::delivery::DeliveryState;
pub use self::history::{
    ATTEMPTS_KEPT, ERROR_BYTES_MAX, FailedAttempt, FailureHistory, FailureKind,
};
pub use self::kept::{Kept, KeptReason};
pub use self::lease::{Acquire, Action, FailureReport, Settlement, StageSettle};
pub use self::machine::Queues;
pub use self::message::Message;
pub use self::redrive::{
    RedriveMove, RedriveProgress, RedriveSpec, RedriveStatus, RedriveStep, RedriveTask,
    RedriveUser, limits as redrive_limits,
};
pub use self::reply::{EnqueueReply, Grant, Reply, SettleOutcome};
pub use self::spared::Spared;
pub use self::state::{Counts, Demand, GraceState, QueueState, Reservation, Totals, TrackingState};
pub use self::write::{Predecessor, Write, WriteOnce, WriteResult};
pub use crate::queue_settings::{
    AttemptCounter, Backoff, Breaker, CLASS_BYTES_MAX, CLASSES_MAX, Deduplication, HORIZON_MS_MAX,
    LengthCounted, LimitScope, Overflow, PriorityOrder, PurgeScope, QueueSettings, Retry, Scope,
    is_class,
};

#[cfg(test)]
mod tests;
