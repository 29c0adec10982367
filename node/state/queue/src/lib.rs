//! The queue state machine: delivers each message of a partition to one consumer at a time, until
//! it is settled.
//!
//! A queue is a partition (a log of record batches with dense offsets) plus delivery state. Its
//! cursor is the next offset to deliver in order. An ordinary available message has no row: it is
//! just an offset between the cursor and the log end. A message has rows only if it is leased or
//! scheduled, has a priority, group or expiry, or was settled ahead of the cursor. Memory holds
//! only the messages that are leased or awaiting redelivery, at most `in_flight_max`, and does not
//! grow with the queue's depth.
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
//! | leased, or awaiting redelivery | delivery | yes |
//! | in transit to another queue | message, outbox | - |
//! | parked: the target queue does not accept it | message, parked (one per target) | - |
//! | settled ahead of the cursor | message | - |
//!
//! If the queue has a dead-letter queue, a message with a failed delivery also has a history row.
//! With fair groups, a message in a group has a message row and a group row. Groups that the cursor
//! skipped, in favor of groups with fewer messages in flight, are tracked in memory by their next
//! message (see the `fair` module).
//!
//! A redrive is a background task that moves a queue's messages to other queues. Its row holds its
//! specification, progress and outcome. Each step moves messages and records its progress in the
//! same command.
//!
//! [`Acquire`](Command::Acquire) takes redeliveries first, then messages that are available out of
//! order, then the messages at the cursor. With weighted priorities, the priority classes take
//! turns (see [`QueueState::leads`]). A record batch is removed from the log once all its messages
//! are settled, regardless of earlier batches.

mod apply;
mod batches;
mod bounds;
mod command;
mod delivery;
mod fair;
mod fifo;
mod gaps;
mod history;
mod hooks;
mod machine;
mod message;
mod pending;
mod prefetch;
pub mod read;
mod redrive;
mod reply;
mod scans;
mod search;
mod state;
mod weights;

use kontiki_partition as partition;
use kontiki_state_core::{
    codec, effect, era, filter, level, mutant, name, rejection, restore, settings, stamp,
};

pub use self::command::{
    Acquire, Action, Attributes, Command, ConsumerWakeup, DropReason, Enqueue, FailureReport,
    Origin, Park, ParkedRange, Settlement, Shared, SparseRange, Transfer,
};
pub use self::delivery::DeliveryState;
pub use self::history::{
    ATTEMPTS_KEPT, ERROR_BYTES_MAX, FailedAttempt, FailureHistory, FailureKind,
};
pub use self::machine::Queues;
pub use self::message::Message;
pub use self::redrive::{
    RedriveMove, RedriveProgress, RedriveSpec, RedriveStatus, RedriveStep, RedriveTask,
    limits as redrive_limits,
};
pub use self::reply::{EnqueueReply, Grant, Reply, SettleOutcome};
pub use kontiki_state_core::queue_settings::{
    AttemptCounter, Backoff, Breaker, CLASS_BYTES_MAX, CLASSES_MAX, Deduplication, HORIZON_MS_MAX,
    LengthCounted, LimitScope, Overflow, PriorityOrder, PurgeScope, QueueSettings, Retry, Scope,
    is_class,
};

pub use self::state::{Counts, Demand, QueueState, Totals};

#[cfg(test)]
mod tests;
