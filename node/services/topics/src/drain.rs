//! Draining: a deleted queue finishes moving its messages to other queues (such as dead letters),
//! unless it makes no progress for too long.
//!
//! Only the time for which the current leader has had a quorum and seen no progress counts toward
//! that timeout. An outage or a restore from an old backup therefore discards no messages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_lock::Mutex;
use kontiki_raft::Shard;
use kontiki_shards::Node;
use kontiki_shards::leader_read::ReadContext;
use kontiki_state::catalog::Cluster;
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::partition::{Command, Phase, read};
use kontiki_state::queue::read as rows;
use kontiki_storage::Error;
use kontiki_storage::id::{PartitionId, ShardId};
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

/// Time for a leader to confirm its term, in addition to two round trips.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the command that deletes a partition. A deleted queue first finishes moving messages
/// (such as dead letters) to other queues.
pub(crate) fn command(node: &Node, partition: PartitionId) -> Command {
    let limit = node.options.timers.purge_rows;
    if mutant::is(Mutant::QueueDeleteDropsOutbox) {
        return Command::DeletePartition { partition, limit };
    }
    Command::DrainPartition { partition, limit }
}

/// The next step in removing a deleted partition, which may still have messages to move to other
/// queues.
pub(crate) enum DrainStep {
    /// The partition's rows are removed, and it cannot be created again.
    Done,
    Delete,
    /// The deleted queue still has messages to move to other queues.
    Wait,
    /// Discard the messages (this many) that the deleted queue has yet to move to other queues.
    /// Either it timed out, or too many deleted queues are in this state.
    Discard(u64),
}

/// The last observed progress of a deleted queue that is still moving messages to other queues.
#[derive(Debug, Clone, Copy)]
struct Progress {
    moving: u64,
    /// Whether the target queue or exchange is missing for every message that this deleted queue
    /// still has to move.
    is_target_missing: bool,
    at: Instant,
    /// Whether this queue's messages must be discarded because its shard has too many deleted
    /// queues that are still moving messages (see `drain_queues_max`).
    is_excess: bool,
}

/// The deleted queues that are still moving messages to other queues, on the shards that this node
/// leads.
#[derive(Debug, Default)]
pub(crate) struct Drains {
    progress: Mutex<BTreeMap<(ShardId, PartitionId), Progress>>,
    /// Number of messages discarded because their deleted source queue could not finish moving
    /// them.
    pub(crate) discarded: Counter,
}

impl Drains {
    /// Stops tracking the deleted queues of every shard for which `keep` returns false.
    pub(crate) fn retain(&self, keep: impl Fn(&ShardId) -> bool) {
        self.progress.lock().retain(|(shard, _), _| keep(shard));
    }

    /// Whether a deleted queue still had messages to move to other queues when it was last checked.
    pub(crate) fn is_tracked(&self, shard: ShardId, queue: PartitionId) -> bool {
        self.progress.lock().contains_key(&(shard, queue))
    }

    /// Returns a shard's deleted queues that are still moving messages to other queues. If the
    /// shard has too many (`drain_queues_max` / number of shards), those stalled longest are marked
    /// to discard their messages.
    ///
    /// Returns none, and restarts their timeouts, unless this node still leads in `term`. Without a
    /// quorum no queue can make progress, and a deposed leader does not see that of its successor.
    pub(crate) async fn poll(
        &self,
        node: &Arc<Node>,
        replica: &Shard,
        term: u64,
    ) -> Vec<PartitionId> {
        let queues = (replica.id(), PartitionId(0))..=(replica.id(), PartitionId(u64::MAX));
        if self.progress.lock().range(queues.clone()).next().is_none() {
            return Vec::new();
        }
        let started = Instant::now();
        let deadline = started + CONFIRM_TIMEOUT + node.raft.round_trips(2);
        let reading = ReadContext { node, replica, deadline, started };
        if reading.confirm_term(term).await.is_err() {
            let now = Instant::now();
            self.progress.lock().range_mut(queues).for_each(|(_, progress)| progress.at = now);
            return Vec::new();
        }
        // Added shards do not count: a smaller share would discard messages of the existing ones.
        let shards = node.catalog.read(|it| it.cluster().map_or(1, Cluster::hashed_shards));
        let share = (node.options.timers.drain_queues_max / shards.max(1)).max(1);
        let mut all = self.progress.lock();
        let of_shard = all.range_mut(queues);
        let mut waiting: Vec<_> = of_shard.map(|((_, queue), it)| (*queue, it)).collect();
        waiting.sort_unstable_by_key(|(queue, progress)| (progress.at, *queue));
        let excess = waiting.len().saturating_sub(share as usize);
        for (rank, (_, progress)) in waiting.iter_mut().enumerate() {
            progress.is_excess = rank < excess;
        }
        waiting.into_iter().map(|(queue, _)| queue).collect()
    }

    /// Decides whether to remove a deleted partition, wait for it to move its remaining messages to
    /// other queues, or discard those messages. Proposes no Raft command.
    pub(crate) fn next_step(
        &self,
        node: &Node,
        shard: &Shard,
        queue: PartitionId,
    ) -> Result<DrainStep, Error> {
        let (view, space) = shard.view();
        let partition = read::partition(view.as_ref(), space, queue)?;
        let is_purged = match &partition {
            Some(state) => matches!(state.phase, Phase::Deleted { .. }),
            None => queue < read::floor(view.as_ref(), space)?,
        };
        let is_draining = partition.is_some_and(|state| state.draining_since_ms().is_some());
        let state = rows::queue(view.as_ref(), space, queue)?;
        let Some(state) = state.filter(|state| is_draining && state.moving() > 0) else {
            self.progress.lock().remove(&(shard.id(), queue));
            return Ok(if is_purged { DrainStep::Done } else { DrainStep::Delete });
        };
        // A damaged batch keeps messages parked even after their target was created.
        let is_target_missing = state.in_outbox() == 0
            && rows::parked_targets(view.as_ref(), space, queue, None, 2)?
                == [rows::MISSING_TARGET]
            && node.raft.damaged_batches().iter().all(|batch| batch.partition != queue);
        let moving = state.moving();
        let at = Instant::now();
        let now = Progress { moving, is_target_missing, at, is_excess: false };
        let mut all = self.progress.lock();
        let last = all.entry((shard.id(), queue)).or_insert(now);
        if (last.moving, last.is_target_missing) != (moving, is_target_missing) {
            *last = now;
        }
        let timers = &node.options.timers;
        let limit_ms =
            if is_target_missing { timers.drain_missing_ms } else { timers.drain_stalled_ms };
        if !last.is_excess && last.at.elapsed() < Duration::from_millis(limit_ms) {
            return Ok(DrainStep::Wait);
        }
        Ok(DrainStep::Discard(moving))
    }

    /// Deletes a queue and discards the messages that it was still moving to other queues.
    pub(crate) async fn discard(
        &self,
        node: &Node,
        shard: &Shard,
        partition: PartitionId,
        messages: u64,
    ) -> Result<(), kontiki_base::Error> {
        let name = node
            .catalog
            .read(|catalog| Some(catalog.topic(catalog.partition(partition)?.topic)?.name.clone()));
        let limit = node.options.timers.purge_rows;
        node.call_partitions_default(shard.id(), Command::DeletePartition { partition, limit })
            .await?;
        self.progress.lock().remove(&(shard.id(), partition));
        self.discarded.inc_by(messages);
        tracing::warn!(
            queue = name.unwrap_or_default(),
            messages,
            "discarded messages of a deleted queue: their target accepted none within \
             broker.timers.drain_stalled_ms or was missing for broker.timers.drain_missing_ms, or \
             more than broker.timers.drain_queues_max deleted queues were draining"
        );
        Ok(())
    }
}
