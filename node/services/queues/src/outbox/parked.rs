//! Retries the messages that a queue has parked (set aside) for one target: transfers them once the
//! target accepts them, or reroutes them if their destination has changed.

use std::sync::Arc;

use kontiki_raft::Shard;
use kontiki_shards::{Error, Kind};
use kontiki_state::queue::read::{self as rows, Parked};
use kontiki_state::queue::{Command, Dropped, ParkedFor};
use kontiki_storage::id::PartitionId;
use tokio::time::Instant;

use crate::limits::ASKED;
use crate::outbox::plan::Told;
use crate::outbox::{Goal, Leaving, NOWHERE, Same, Source, Step, Way, is_gone, is_missing, plan};
use crate::state::Queues;

/// A position in the messages that a queue has parked for one target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct From {
    /// The target that the messages are parked for.
    pub(crate) target: PartitionId,
    /// Lower bound on the numbers of the remaining messages.
    pub(crate) number: u64,
    /// Number of messages to try in one attempt.
    pub(crate) at_once: usize,
}

/// Transfers the first messages parked for a target. Also returns the number to resume from.
///
/// # Errors
/// The target does not accept the messages yet.
pub(crate) async fn one(
    queues: &Arc<Queues>,
    shard: &Shard,
    queue: PartitionId,
    from: From,
) -> Result<(Step, u64), Error> {
    let nothing = (Step::default(), from.number);
    let Some(source) = Source::of(queues, shard, queue) else { return Ok(nothing) };
    let (view, space) = shard.view();
    let place = (from.target, from.number);
    let parked = rows::parked(view.as_ref(), space, queue, place, from.at_once)?;
    let Some((number, head)) = parked.first().cloned() else { return Ok(nothing) };
    drop(view);
    let messages = parked.into_iter().map(|(number, parked)| {
        let Parked { outgoing, sequence, shared } = parked;
        let is_wanted = outgoing.transfer.wanted().is_some();
        let known_as = sequence.unwrap_or(number);
        let message = Leaving { number, known_as, outgoing, history: None };
        (message, (is_wanted, sequence.is_none(), shared.is_some()))
    });
    let Some(same) = source.same_way(messages.collect())? else {
        source.drop_parked(queues, from.target, number).await?;
        return Ok((Step::done(), number + 1));
    };
    let Same { goal, edits, messages, kind: (is_wanted, renumbered, shared) } = same;
    // Messages parked for their own queue are being returned to it.
    let goal = if from.target == queue { Goal::Back } else { goal };
    let parked = Some(from.target);
    let way = Way { goal, parked, renumbered, shared, edits };
    let done = plan::bring(queues, &source, &way, messages.clone(), Told::Everything).await;
    let step = match done {
        Ok(step) => step,
        Err(error) if is_wanted && from.target != queue => {
            let Goal::Queue(name) = &way.goal else { return Err(error) };
            let left = if is_gone(queues, name, &error).await? {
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
            source.park(queues, &way, left, vec![queue], None).await?
        }
        Err(error) if is_missing(&error) => {
            if is_wanted || shared || from.target == NOWHERE {
                return Err(error);
            }
            source.park(queues, &way, &messages, vec![NOWHERE], None).await?
        }
        // Retry without dead-letter headers: the record is then no larger than when it was sent.
        Err(error) if error.kind == Kind::Invalid => {
            let head = messages.into_iter().take(1).collect();
            plan::bring(queues, &source, &way, head, Told::Nothing).await?
        }
        Err(error) => return Err(error),
    };
    Ok((step, number))
}

impl Source<'_> {
    /// Drops a parked dead letter after its queue's dead-letter destination was unset.
    async fn drop_parked(
        &self,
        queues: &Arc<Queues>,
        target: PartitionId,
        number: u64,
    ) -> Result<(), Error> {
        let parked = Some(ParkedFor { target, first: number });
        let (queue, dropped) = (self.queue, Some(Dropped::Unroutable));
        let command = Command::Transferred { queue, through: number, dropped, parked };
        let deadline = Instant::now() + ASKED;
        queues.node.ask_queue(self.shard.id(), command, Vec::new(), deadline).await.map(drop)
    }
}
