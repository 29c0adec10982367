//! A sequential model of a log, with appends and reads of the end offset.

use super::Model;

/// The model of an initially empty log.
#[derive(Debug, Clone, Copy, Default)]
pub struct Log;

/// An operation on a [`Log`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogOp {
    /// Appends one value.
    Append {
        /// The assigned offset; `None` if the outcome is unknown.
        offset: Option<u64>,
    },
    /// Reads the end offset, with the given result.
    Latest(u64),
}

impl Model for Log {
    /// The end offset: the offset after the last value.
    type State = u64;
    type Op = LogOp;

    fn initial(&self) -> u64 {
        0
    }

    fn step(&self, end: &u64, op: &LogOp) -> Option<u64> {
        match op {
            LogOp::Append { offset } => (offset.unwrap_or(*end) == *end).then_some(*end + 1),
            LogOp::Latest(read) => (read == end).then_some(*end),
        }
    }

    fn is_read_only(&self, op: &LogOp) -> bool {
        matches!(op, LogOp::Latest(_))
    }
}
