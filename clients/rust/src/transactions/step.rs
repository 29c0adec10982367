//! The steps of the exactly-once processors: their results, and how a step's unit is committed.

use kontiki_proto::v1;

use super::{Outcome, Unit};
use crate::{Error, Failure, codes};

/// The result of processing one message or one batch of records.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Step {
    /// No message arrived within `wait_ms`.
    Idle,
    /// The handler's writes are committed, together with the acknowledgement or offset.
    ///
    /// If the handler set an idempotency key that was already committed, the outcome is a
    /// [duplicate](Outcome::duplicate): its writes are discarded, and the input is skipped.
    Committed(Outcome),
    /// Processing failed, and nothing was written. The input is delivered again, unless its queue
    /// dead-letters it.
    Failed(Failure),
    /// The unit was dropped because of an ended lease, a rebalance, a full queue, a timeout or a
    /// node failure. If [`Error::surely_not_done`] is false, it may have committed. The input is
    /// delivered again if, and only if, it did not. A timeout or an expired lease counts as an
    /// attempt, so a queue may dead-letter the input instead.
    Dropped(Error),
}

/// The number of steps of each kind in a processor's run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The number of [`Step::Committed`].
    pub committed: u64,
    /// The number of [`Step::Failed`].
    pub failed: u64,
    /// The number of [`Step::Dropped`].
    pub dropped: u64,
}

impl Summary {
    /// Counts a step, and logs it unless it committed. `source` names the queue or the group.
    pub(super) fn record(&mut self, source: &str, step: &Step) {
        match step {
            Step::Idle => {}
            Step::Committed(_) => self.committed += 1,
            Step::Failed(Failure { class, error }) => {
                tracing::warn!(source, class, error, "processing failed; nothing was written");
                self.failed += 1;
            }
            Step::Dropped(error) => {
                tracing::debug!(source, %error, "unit of work dropped");
                self.dropped += 1;
            }
        }
    }
}

/// Commits a step's unit. A duplicate writes nothing, so `input_only` then commits the settlement
/// or offset by itself; otherwise the input would be delivered forever.
pub(super) async fn commit(unit: &Unit, input_only: &Unit) -> Result<Outcome, Error> {
    let outcome = unit.commit().await?;
    if outcome.duplicate.is_some()
        && let Err(error) = input_only.commit().await
    {
        // Either an earlier attempt of this unit has consumed the input, or it is delivered again.
        tracing::debug!(%error, "failed to skip the input of a duplicate unit");
    }
    Ok(outcome)
}

/// Whether a unit failed for a reason other than its outputs, so that processing its input again
/// can succeed.
pub(super) fn is_transient(error: &Error) -> bool {
    const CODES: [u32; 9] = [
        codes::UNKNOWN_TRANSACTION,
        codes::TRANSACTION_DECIDED,
        codes::TRANSACTION_TIMED_OUT,
        codes::TRANSACTION_LEASE_ENDED,
        codes::OFFSET_CHANGED,
        codes::GROUP_UNKNOWN_MEMBER,
        codes::GROUP_EPOCH_FENCED,
        codes::GROUP_EPOCH_STALE,
        codes::GROUP_NOT_ASSIGNED,
    ];
    // An internal error is local to one node.
    error.is_retriable() || error.kind == v1::ErrorKind::Internal || CODES.contains(&error.code)
}
