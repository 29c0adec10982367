//! The writes of transactions to partitions, for the transaction state machine to call.
//!
//! A unit of work stages its batches, and appends them when it commits. A Kafka transaction is
//! opened in a partition, appends its batches at once, and is closed with a marker.

mod kafka;
pub(crate) mod marker;
mod position;
mod staged;
mod state;

pub use self::kafka::{cancel_open, close, open};
pub(crate) use self::kafka::{check_batch, check_first_sequence};
pub use self::position::{AdvancePosition, finish_position, stage_position};
pub use self::staged::{STAGED, check_produce, commit_produce, stage_payload, take_payload};
pub use self::state::{OPEN_MAX, OpenTransaction, TransactionState};
