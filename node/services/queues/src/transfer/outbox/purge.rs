//! Purges the dead letters whose target is missing or refuses them.
//!
//! Being parked does not show that: the target may have been created since, or may only lack a
//! leader. The purge therefore retries each target once, and removes messages only after a refusal.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::Error;
use kontiki_lock::{Mutex, MutexGuard};
use kontiki_raft::Shard;
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::Response;
use kontiki_state::queue::read::{self as rows, ParkedRow};
use kontiki_state::queue::{Command, DropReason, ParkedRange, QueueState, Reply};
use kontiki_storage::id::{Offset, PartitionId};
use tokio::sync::RwLock;
use tokio::time::{Instant, sleep};

use crate::lookup::unexpected_reply;
use crate::state::Queues;
use crate::transfer::outbox::parked::{ParkedCursor, retry_parked};
use crate::transfer::outbox::{Step, is_missing};
use crate::writing::send::may_be_message_error;

/// Maximum time that a purge waits for the messages in transit to arrive or to be parked.
const OUTBOX_WAIT: Duration = Duration::from_secs(2);
const OUTBOX_POLL: Duration = Duration::from_millis(10);
/// Maximum number of messages that one command removes.
const BATCH_MAX: usize = 4_096;
/// Maximum number of messages per target and request that are parked for a new target.
const REROUTED_MAX: usize = 256;
/// A request ends after it has removed this many messages, so that it meets its deadline.
const REQUEST_MAX: u64 = 65_536;

/// Coordinates purges with the background task that retries parked messages.
#[derive(Debug, Default)]
pub(crate) struct ParkedAccess {
    /// The task's retries share this lock, and that of a purge takes it exclusively. Two concurrent
    /// retries would store a message in a topic twice.
    pub(crate) retries: RwLock<()>,
    changed: Mutex<BTreeSet<PartitionId>>,
}

impl ParkedAccess {
    /// The queues in which a purge may have parked messages for targets that the task does not
    /// know.
    pub(crate) fn changed(&self) -> MutexGuard<'_, BTreeSet<PartitionId>> {
        self.changed.lock()
    }
}

fn state_of(shard: &Shard, queue: PartitionId) -> Result<Option<QueueState>, Error> {
    let (view, space) = shard.view();
    Ok(rows::queue(view.as_ref(), space, queue)?)
}

impl Queues {
    /// Removes the refused dead letters below the offset `before` from a queue that this node
    /// leads.
    ///
    /// # Errors
    /// This node does not lead the queue, or a command times out.
    pub async fn purge_refused(
        self: &Arc<Self>,
        reading: &ReadContext<'_>,
        queue: PartitionId,
        before: u64,
    ) -> Result<ReadOutput, Error> {
        let (shard, until) = (reading.replica, Instant::now() + OUTBOX_WAIT);
        let term = shard.role().term;
        reading.confirm_term(term).await?;
        let end = state_of(shard, queue)?.map_or(0, |state| state.outbox_next);
        while state_of(shard, queue)?.is_some_and(|it| it.outbox_first < end)
            && Instant::now() < until
        {
            sleep(OUTBOX_POLL).await;
        }
        let targets = {
            let (view, space) = shard.view();
            rows::parked_targets(view.as_ref(), space, queue, None, usize::MAX)?
        };
        let (mut removed, mut is_rerouted) = (0, false);
        for target in targets {
            if removed >= REQUEST_MAX {
                break;
            }
            match Box::pin(self.retry_target(shard, queue, target)).await {
                Some(step) => is_rerouted |= step.parked,
                None => removed += purge_target(reading, queue, target, Offset(before)).await?,
            }
        }
        // A node that has lost the leadership finds no refusal, which must not count as success.
        reading.confirm_term(term).await?;
        reading.check_hosted([queue]).await?;
        let more = removed >= REQUEST_MAX || is_rerouted;
        Ok(Response::Purged(removed, more).into())
    }

    /// Retries the oldest messages that are parked for `target`; `None` if it refuses them. They
    /// may be parked for another target instead, which the next request tries.
    async fn retry_target(
        self: &Arc<Self>,
        shard: &Shard,
        queue: PartitionId,
        target: PartitionId,
    ) -> Option<Step> {
        let _exclusive = self.parked.retries.write().await;
        let oldest = ParkedCursor { target, number: 0, batch_size: 1, has_new_routes: false };
        let retried = retry_parked(self, shard, queue, oldest).await;
        if retried.as_ref().is_ok_and(|(step, _)| step.parked) {
            // An error shows again in the next request.
            let _ = retry_parked(
                self,
                shard,
                queue,
                ParkedCursor { batch_size: REROUTED_MAX, ..oldest },
            )
            .await;
        }
        self.parked.changed().insert(queue);
        // A target that the catalog lists but its shard does not is still being created.
        let is_listed = self.node.catalog.read(|catalog| catalog.partition(target).is_some());
        match retried {
            // The message could not be read, so the target has not refused it.
            Err(error) if error.is_damaged_batch() => Some(Step::default()),
            Err(error) if is_missing(&error) && !is_listed || may_be_message_error(&error) => None,
            retried => Some(retried.unwrap_or_default().0),
        }
    }
}

/// Removes the dead letters that are parked for `target`. Redriven messages stay.
async fn purge_target(
    reading: &ReadContext<'_>,
    queue: PartitionId,
    target: PartitionId,
    before: Offset,
) -> Result<u64, Error> {
    let ReadContext { node, replica, deadline, .. } = *reading;
    let is_purged = |(_, ParkedRow { outgoing, .. }): &(u64, ParkedRow)| {
        outgoing.offset < before && outgoing.transfer.explicit_target().is_none()
    };
    let end = state_of(replica, queue)?.map_or(0, |state| state.parked_next);
    let (mut from, mut all) = (0, 0);
    while from < end && all < REQUEST_MAX {
        let parked = {
            let (view, space) = replica.view();
            rows::parked(view.as_ref(), space, queue, (target, from), BATCH_MAX)?
        };
        from = parked.last().map_or(end, |(last, _)| last + 1);
        let runs = parked.split(|row| !is_purged(row));
        let runs: Vec<_> = runs.filter_map(|run| Some((run.first()?.0, run.last()?.0))).collect();
        for (first, through) in runs {
            let (dropped, parked) = (Some(DropReason::Purged), Some(ParkedRange { target, first }));
            let command = Command::Transferred { queue, through, dropped, parked };
            let reply = node.call_queue(replica.id(), command, Vec::new(), deadline).await?;
            let Reply::Transferred { removed } = reply else {
                return Err(unexpected_reply(&reply));
            };
            all += removed;
        }
        tokio::task::yield_now().await;
    }
    Ok(all)
}
