//! Input and outcome of applying one command on a data shard.

use kontiki_storage::payload::PayloadRef;
use kontiki_storage::{Error, View, WriteBatch};

use crate::effect::Effect;
use crate::rejection::Rejection;
use crate::stamp::Stamp;

/// The reason why a command did not complete.
pub enum ApplyError {
    /// The command was rejected, identically on every replica.
    Rejected(Rejection),
    /// A storage error occurred, and this replica cannot continue.
    Failed(Error),
}

impl From<Rejection> for ApplyError {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl From<Error> for ApplyError {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// The inputs and outputs of applying a command.
pub struct Context<'a> {
    /// The rows in the storage engine.
    pub view: &'a dyn View,
    /// Index, term and time of the command.
    pub stamp: Stamp,
    /// The payloads of the command's log entry.
    pub payloads: &'a [PayloadRef],
    /// Changed rows that are not written to the storage engine yet.
    pub batch: &'a mut WriteBatch,
    /// Notifications that the command produces for the local node, such as to wake a long poll.
    pub effects: &'a mut Vec<Effect>,
}

impl<'a> Context<'a> {
    /// Reborrows the context, to pass it to one of several steps.
    pub fn reborrow(&mut self) -> Context<'_> {
        let Self { view, stamp, payloads, batch, effects } = self;
        Context { view: *view, stamp: *stamp, payloads, batch, effects }
    }
}

/// Converts a command's result to a nested `Result`, with storage errors in the outer one and
/// rejections in the inner one.
///
/// # Errors
/// The storage error of [`ApplyError::Failed`].
pub fn outcome<R>(result: Result<R, ApplyError>) -> Result<Result<R, Rejection>, Error> {
    match result {
        Ok(reply) => Ok(Ok(reply)),
        Err(ApplyError::Rejected(rejection)) => Ok(Err(rejection)),
        Err(ApplyError::Failed(error)) => Err(error),
    }
}
