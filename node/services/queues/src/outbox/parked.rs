//! Messages of a queue that wait for one other queue: they are handed over when that takes them, or
//! go on where another one is to have them by now.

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

/// Where to look for the messages that a queue has parked for another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct From {
    /// The queue that they wait for.
    pub(crate) target: PartitionId,
    /// There are none with lower numbers.
    pub(crate) number: u64,
    /// Messages that are tried at a time.
    pub(crate) at_once: usize,
}

/// Hands over the first messages that wait for a queue. Returns where to look next as well.
///
/// # Errors
/// The queue doesn't take them yet.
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
    // What waits for its own queue can go nowhere else.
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
                "what was on its way to another queue can't get there, and is put back"
            );
            source.park(queues, &way, left, vec![queue], None).await?
        }
        Err(error) if is_missing(&error) => {
            if is_wanted || shared || from.target == NOWHERE {
                return Err(error);
            }
            source.park(queues, &way, &messages, vec![NOWHERE], None).await?
        }
        // Better without what is told about it than not at all: then it is no larger than what has
        // been taken once.
        Err(error) if error.kind == Kind::Invalid => {
            let head = messages.into_iter().take(1).collect();
            plan::bring(queues, &source, &way, head, Told::Nothing).await?
        }
        Err(error) => return Err(error),
    };
    Ok((step, number))
}

impl Source<'_> {
    /// Dead letters of a queue that has no use for them any more.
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
