//! Retries moving messages that were set aside because their target queue did not accept them. If
//! their destination has changed since, they go to the new one.

use std::sync::Arc;

use kontiki_base::{Code, Error, Kind};
use kontiki_raft::Shard;
use kontiki_state::queue::read::{self as rows, ParkedRow};
use kontiki_state::queue::{Command, DropReason, ParkedRange, Reply};
use kontiki_storage::id::PartitionId;
use tokio::time::Instant;

use crate::limits::STEP_TIMEOUT;
use crate::state::Queues;
use crate::transfer::outbox::plan::DeadLetterHeaders;
use crate::transfer::outbox::{
    MISSING_TARGET, MessageGroup, NO_ROUTE, OutboxMessage, Source, Step, TransferGoal,
    TransferRoute, is_gone, is_missing, plan,
};
use crate::transfer::redrive_step::finish_cancel;
use crate::transfer::redrive_wait;

/// How many of a queue's oldest dead letters without a route each retry routes again. RabbitMQ
/// retries as many.
const NO_ROUTE_BATCH_MIN: usize = 32;

/// A position in a queue's list of messages to retry for one target queue, which did not accept
/// them earlier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ParkedCursor {
    /// The target queue that did not accept the messages.
    pub(crate) target: PartitionId,
    /// Position of the next message to retry. All earlier ones are gone.
    pub(crate) number: u64,
    /// Maximum number of messages to move in one retry.
    pub(crate) batch_size: usize,
    /// Whether routes may have changed, so that a retry continues past dead letters without one.
    pub(crate) has_new_routes: bool,
}

/// Retries moving the oldest messages that their target queue did not accept earlier. Also returns
/// the position at which the next retry resumes.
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
    source.check_unsealed()?;
    let (parked, is_full_page) = source.parked_page(from)?;
    let Some((number, head)) = parked.first().cloned() else { return Ok(nothing) };
    let messages = parked.into_iter().map(|(number, row)| to_message(from.target, number, row));
    let Some(same) = source.leading_group(messages.collect())? else {
        return source.end_parked(queues, from.target, number, &head).await;
    };
    let MessageGroup { goal, edits, messages, kind: (is_manual, renumbered, shared) } = same;
    // The target may be the source queue itself, when messages are being returned to it.
    let is_return = from.target == queue && !head.outgoing.message.is_retried;
    let goal = if is_return { TransferGoal::Back } else { goal };
    let route = TransferRoute { goal, parked: Some(from.target), renumbered, shared, edits };
    let first = source.loadable(&route, &messages);
    let has_more = is_full_page || first.len() < messages.len();
    let after = first.last().filter(|_| has_more && from.has_new_routes).map(|it| it.number + 1);
    let done = plan::transfer_batch(queues, &source, &route, first, DeadLetterHeaders::Add).await;
    let refusal = done.as_ref().err().filter(|_| is_manual);
    let is_cancelled = redrive_wait::is_cancelled(shard, queue, &head.outgoing.transfer, refusal)?;
    let step = match done {
        Ok(step) => step,
        // A kept message needs no room and has no order, so it can always return.
        Err(_) if is_cancelled && head.outgoing.message.kept_for.is_some() => {
            let route = TransferRoute { goal: TransferGoal::Back, ..route };
            let kept = source.loadable(&route, &messages);
            plan::transfer_batch(queues, &source, &route, kept, DeadLetterHeaders::Omit).await?
        }
        Err(error) if is_cancelled && !source.returns_on_cancel(queues, &route.goal) => {
            return Box::pin(finish_cancel(queues, shard, queue)).await.and(Err(error));
        }
        Err(error) if is_manual && from.target != queue => {
            let TransferGoal::Queue(name) = &route.goal else { return Err(error) };
            let returns_all = is_cancelled || is_gone(queues, name, &error).await?;
            if !returns_all && error.kind != Kind::Invalid {
                return Err(error);
            }
            let returned = if returns_all { &messages[..] } else { &messages[..1] };
            tracing::warn!(
                queue = source.name, target = name, offset = %head.outgoing.offset, %error,
                "redrive target is missing or rejects the messages; returning them to the source"
            );
            source.park(queues, &route, returned, vec![queue], None).await?
        }
        Err(error) if is_missing(&error) => {
            let has_no_route = error.code == Code::RETURNED;
            if let Some(after) = after.filter(|_| has_no_route && source.is_live_native()) {
                return Ok((Step::done(), after));
            }
            if is_manual || shared || has_no_route || from.target == MISSING_TARGET {
                return Err(error);
            }
            source.park(queues, &route, &messages, vec![MISSING_TARGET], None).await?
        }
        // The dead-letter headers may have made the message too large, so retry without them.
        Err(error) if error.kind == Kind::Invalid => {
            let head = messages.into_iter().take(1).collect();
            plan::transfer_batch(queues, &source, &route, head, DeadLetterHeaders::Omit).await?
        }
        Err(error) => return Err(error),
    };
    Ok((step, number))
}

/// Converts a row that is parked for `target`. Also returns whether the message was moved by an
/// operator, is renumbered, and has other targets: messages of one batch agree in these.
fn to_message(
    target: PartitionId,
    number: u64,
    parked: ParkedRow,
) -> (OutboxMessage, (bool, bool, bool)) {
    let ParkedRow { outgoing, sequence, shared, .. } = parked;
    let is_manual = outgoing.transfer.explicit_target().is_some();
    // Dead letters without a route are renumbered before they are sent. Grouping them by their
    // present numbering would hide the later ones from the retry.
    let sequence = sequence.filter(|_| target != NO_ROUTE);
    let dedup_number = sequence.unwrap_or(number);
    let message = OutboxMessage { number, dedup_number, outgoing, history: None };
    (message, (is_manual, sequence.is_none(), shared.is_some()))
}

impl Source<'_> {
    /// Returns the messages of one retry, and whether more may follow.
    fn parked_page(&self, from: ParkedCursor) -> Result<(Vec<(u64, ParkedRow)>, bool), Error> {
        let ParkedCursor { target, number, batch_size, .. } = from;
        let (view, space) = self.shard.view();
        let limit = batch_size.max(if target == NO_ROUTE { NO_ROUTE_BATCH_MIN } else { 1 });
        let page = rows::parked(view.as_ref(), space, self.queue, (target, number), limit)?;
        // The dead letters that a retry has passed still wait, and must not be read again at once.
        if page.is_empty() && target == NO_ROUTE && self.has_parked(NO_ROUTE)? {
            return Err(self.no_route());
        }
        let is_full = page.len() == limit;
        Ok((page, is_full))
    }

    pub(super) fn no_route(&self) -> Error {
        let detail = format!("the dead letters of queue {:?} have no route", self.name);
        Error::new(Kind::NotFound, Code::RETURNED, detail)
    }

    /// Whether a canceled redrive's messages that `goal` has refused can return to this queue.
    fn returns_on_cancel(&self, queues: &Queues, goal: &TransferGoal) -> bool {
        let TransferGoal::Queue(target) = goal else { return false };
        // Returning messages to the end of their queue would change the order of their groups.
        !self.settings.fifo && !queues.queue(target).is_ok_and(|(_, it)| it.fifo)
    }

    /// Keeps or drops a dead letter that was waiting for a retry, because its queue no longer has a
    /// dead-letter destination. Returns the position of the next retry.
    async fn end_parked(
        &self,
        queues: &Arc<Queues>,
        target: PartitionId,
        number: u64,
        row: &ParkedRow,
    ) -> Result<(Step, u64), Error> {
        // A new leader's catalog may be older than the setting that made this a dead letter.
        queues.node.catalog_barrier(Instant::now() + STEP_TIMEOUT).await?;
        let current = Source::of(queues, self.shard, self.queue);
        if current.is_none_or(|it| it.goal(&row.outgoing).is_some()) {
            return Ok((Step::done(), number));
        }
        let parked = Some(ParkedRange { target, first: number });
        let (queue, dropped) = (self.queue, Some(DropReason::Unroutable));
        let command = Command::Transferred { queue, through: number, dropped, parked };
        let deadline = Instant::now() + STEP_TIMEOUT;
        let reply = queues.node.call_queue(self.shard.id(), command, Vec::new(), deadline).await?;
        if let Reply::Transferred { removed } = reply
            && !self.keeps_unroutable(queues)
        {
            queues.metrics.unroutable_dead_letters.inc_by(removed);
        }
        Ok((Step::done(), number + 1))
    }
}
