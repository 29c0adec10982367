//! Retries the messages that a queue has parked (set aside) for one target: transfers them once the
//! target accepts them, or reroutes them if their destination has changed.

use std::sync::Arc;

use kontiki_raft::Shard;
use kontiki_shards::{Error, Kind};
use kontiki_state::queue::read::{self as rows, ParkedRow};
use kontiki_state::queue::{Command, DropReason, ParkedRange};
use kontiki_storage::id::PartitionId;
use tokio::time::Instant;

use crate::limits::STEP_TIMEOUT;
use crate::outbox::plan::DeadLetterHeaders;
use crate::outbox::{
    MISSING_TARGET, MessageGroup, OutboxMessage, Source, Step, TransferGoal, TransferRoute,
    is_gone, is_missing, plan,
};
use crate::state::Queues;

/// A position in the list of messages that a queue has set aside because one target queue did not
/// accept them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ParkedCursor {
    /// The target queue that did not accept the messages.
    pub(crate) target: PartitionId,
    /// The sequence number at which to resume. No remaining message has a lower one.
    pub(crate) number: u64,
    /// Number of messages to try in one attempt.
    pub(crate) batch_size: usize,
}

/// Retries moving the oldest messages that were set aside because their target queue did not accept
/// them. Also returns the sequence number to resume from.
///
/// # Errors
/// The target does not accept the messages yet.
pub(crate) async fn retry_parked(
    queues: &Arc<Queues>,
    shard: &Shard,
    queue: PartitionId,
    from: ParkedCursor,
) -> Result<(Step, u64), Error> {
    let nothing = (Step::default(), from.number);
    let Some(source) = Source::of(queues, shard, queue) else { return Ok(nothing) };
    let (view, space) = shard.view();
    let position = (from.target, from.number);
    let parked = rows::parked(view.as_ref(), space, queue, position, from.batch_size)?;
    let Some((number, head)) = parked.first().cloned() else { return Ok(nothing) };
    drop(view);
    let messages = parked.into_iter().map(|(number, parked)| {
        let ParkedRow { outgoing, sequence, shared } = parked;
        let is_manual = outgoing.transfer.explicit_target().is_some();
        let dedup_number = sequence.unwrap_or(number);
        let message = OutboxMessage { number, dedup_number, outgoing, history: None };
        (message, (is_manual, sequence.is_none(), shared.is_some()))
    });
    let Some(same) = source.leading_group(messages.collect())? else {
        source.drop_parked(queues, from.target, number).await?;
        return Ok((Step::done(), number + 1));
    };
    let MessageGroup { goal, edits, messages, kind: (is_manual, renumbered, shared) } = same;
    // If the target is the source queue itself, the messages are being put back into it.
    let goal = if from.target == queue { TransferGoal::Back } else { goal };
    let parked = Some(from.target);
    let route = TransferRoute { goal, parked, renumbered, shared, edits };
    let done =
        plan::transfer_batch(queues, &source, &route, messages.clone(), DeadLetterHeaders::Add)
            .await;
    let step = match done {
        Ok(step) => step,
        Err(error) if is_manual && from.target != queue => {
            let TransferGoal::Queue(name) = &route.goal else { return Err(error) };
            let returned = if is_gone(queues, name, &error).await? {
                &messages[..]
            } else if error.kind == Kind::Invalid {
                &messages[..1]
            } else {
                return Err(error);
            };
            tracing::warn!(
                queue = source.name, target = name, offset = %head.outgoing.offset, %error,
                "redrive target is missing or rejects the messages; returning them to the source"
            );
            source.park(queues, &route, returned, vec![queue], None).await?
        }
        Err(error) if is_missing(&error) => {
            if is_manual || shared || from.target == MISSING_TARGET {
                return Err(error);
            }
            source.park(queues, &route, &messages, vec![MISSING_TARGET], None).await?
        }
        // Retry without dead-letter headers: the record is then no larger than when it was sent.
        Err(error) if error.kind == Kind::Invalid => {
            let head = messages.into_iter().take(1).collect();
            plan::transfer_batch(queues, &source, &route, head, DeadLetterHeaders::Omit).await?
        }
        Err(error) => return Err(error),
    };
    Ok((step, number))
}

impl Source<'_> {
    /// Drops a dead letter that was waiting for a retry, after its queue's dead-letter destination
    /// was unset.
    async fn drop_parked(
        &self,
        queues: &Arc<Queues>,
        target: PartitionId,
        number: u64,
    ) -> Result<(), Error> {
        let parked = Some(ParkedRange { target, first: number });
        let (queue, dropped) = (self.queue, Some(DropReason::Unroutable));
        let command = Command::Transferred { queue, through: number, dropped, parked };
        let deadline = Instant::now() + STEP_TIMEOUT;
        queues.node.call_queue(self.shard.id(), command, Vec::new(), deadline).await.map(drop)
    }
}
