//! Proposes changes of a queue's consumers, and completes the deletions that they decide.

use std::collections::BTreeMap;

use futures_util::stream::{self, StreamExt as _};
use kontiki_base::{Code, Error, Kind};
use kontiki_raft::Shard;
use kontiki_shards::boxed;
use kontiki_state::queue::{Command, ConsumerChange, ConsumerOutcome, Detach, DetachCause, Reply};
use kontiki_state::shard::{self, decode_outcome};
use kontiki_storage::id::{PartitionId, ShardId, TopicId};
use tokio::time::{Instant, timeout_at};

use super::errors::detached_error;
use crate::consumers::{ConsumerRef, exclusive_consumer_error, in_use_error, owned_error};
use crate::limits::CATALOG_TIMEOUT;
use crate::lookup::{destination, unexpected_reply};
use crate::state::Queues;

/// Maximum number of consumers that one command detaches.
const DETACHED_MAX: usize = 4_096;
/// Maximum number of concurrent detaches. A failed node can have consumers on thousands of queues.
const DETACHES_IN_FLIGHT_MAX: usize = 256;

/// The conditions under which a queue is deleted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DeleteIf {
    /// The queue must have no consumer.
    pub unused: bool,
    /// The queue must have no available message.
    pub empty: bool,
}

/// Returns the number of released messages, and whether the queue is closed.
pub(super) fn into_result(outcome: ConsumerOutcome) -> Result<(u64, bool), Error> {
    match outcome {
        ConsumerOutcome::Done { released, is_closed } => Ok((released, is_closed)),
        ConsumerOutcome::NotAttached => Err(detached_error()),
        ConsumerOutcome::OwnedBy(owner) => Err(owned_error(&owner)),
        ConsumerOutcome::HasExclusiveConsumer => Err(exclusive_consumer_error()),
        ConsumerOutcome::InUse => Err(in_use_error()),
        ConsumerOutcome::NotEmpty => {
            let detail = "queue has messages: purge it, or delete it unconditionally";
            Err(Error::new(Kind::Conflict, Code::QUEUE_NOT_EMPTY, detail))
        }
    }
}

/// Proposes a change at a local leader. It is never forwarded, because it may rest on that leader's
/// timers.
pub(crate) async fn submit(
    leader: &Shard,
    queue: PartitionId,
    change: ConsumerChange,
    deadline: Instant,
) -> Result<(u64, bool), Error> {
    let command = shard::Command::from(Command::Consumers { queue, change }).encode();
    let applied = timeout_at(deadline, leader.submit(command, Vec::new())).await;
    let resource = || format!("shard {}", leader.id());
    let applied = applied.map_err(|_| Error::outcome_unknown(&resource()))?.map_err(|error| {
        // Changes are idempotent, so the caller's node may repeat this one at the next leader.
        let error = Error::propose(leader.id(), &error);
        if error.kind == Kind::Unknown { Error::not_leader(&resource(), None) } else { error }
    })?;
    let shard::Reply::Queue(Reply::Consumers(outcome)) = decode_outcome(&applied.reply)?? else {
        return Err(Error::internal("unexpected reply to a change of consumers"));
    };
    into_result(outcome)
}

/// Detaches unresponsive consumers of a shard, and returns the queues that were closed as a result.
/// With `leader`, this happens only while that replica leads in that term.
pub(super) async fn detach_all(
    queues: &Queues,
    shard: ShardId,
    leader: Option<(&Shard, u64)>,
    consumers: Vec<ConsumerRef>,
    cause: DetachCause,
) -> Vec<PartitionId> {
    let mut by_queue: BTreeMap<PartitionId, Vec<u64>> = BTreeMap::new();
    consumers.into_iter().for_each(|(queue, key)| by_queue.entry(queue).or_default().push(key));
    let detached = stream::iter(by_queue).map(|(queue, mut keys)| async move {
        // The next round finds the remaining consumers, as it does after an error.
        keys.truncate(DETACHED_MAX);
        let change = ConsumerChange::Detach(Detach::unresponsive(keys, cause));
        let result = match leader {
            Some((leader, term)) if leader.role().term != term => return None,
            Some((leader, _)) => {
                submit(leader, queue, change, queues.node.default_deadline()).await
            }
            None => queues.propose_change(shard, queue, change).await,
        };
        let result =
            result.inspect_err(|error| tracing::debug!(%queue, %error, "detach failed; retrying"));
        result.is_ok_and(|(_, is_closed)| is_closed).then_some(queue)
    });
    detached.buffer_unordered(DETACHES_IN_FLIGHT_MAX).filter_map(std::future::ready).collect().await
}

impl Queues {
    async fn propose_change(
        &self,
        shard: ShardId,
        queue: PartitionId,
        change: ConsumerChange,
    ) -> Result<(u64, bool), Error> {
        let (command, deadline) =
            (Command::Consumers { queue, change }, self.node.default_deadline());
        let reply = self.node.call_queue(shard, command, Vec::new(), deadline).await?;
        let Reply::Consumers(outcome) = reply else { return Err(unexpected_reply(&reply)) };
        into_result(outcome)
    }

    /// Checks the conditions of a deletion, and in the same command closes the queue for consumers
    /// and messages. The caller then deletes it. Does nothing for a topic.
    ///
    /// # Errors
    /// [`Code::QUEUE_EXCLUSIVE`] if the queue has consumers, [`Code::QUEUE_NOT_EMPTY`], or no
    /// leader in time.
    #[boxed]
    pub async fn close_if(&self, queue: TopicId, conditions: DeleteIf) -> Result<(), Error> {
        let found = destination(&self.node.catalog, queue).filter(|it| it.settings.is_some());
        let Some(location) = found.map(|found| found.location) else { return Ok(()) };
        if conditions == DeleteIf::default() {
            return Ok(());
        }
        let DeleteIf { unused: if_unused, empty: if_empty } = conditions;
        let change = ConsumerChange::Close { if_unused, if_empty, revision: None };
        self.propose_change(location.shard, location.partition, change).await.map(drop)
    }

    /// Removes an unused queue from the catalog, and returns whether it is gone.
    pub(crate) async fn delete_unused(&self, queue: PartitionId, why: &'static str) -> bool {
        let found = self.node.catalog.read(|catalog| {
            let topic =
                catalog.topic(catalog.partition(queue)?.topic).filter(|it| it.is_active())?;
            Some((topic.topic, topic.name.clone()))
        });
        if let Some((topic, name)) = found {
            match self.topics.delete_by_id(topic, &name, Instant::now() + CATALOG_TIMEOUT).await {
                Ok(()) => {
                    tracing::info!(queue = name, why, "deleted unused queue");
                    self.metrics.queues_gone.inc();
                }
                Err(error) if error.kind == Kind::NotFound => {}
                Err(error) => {
                    tracing::warn!(queue = name, %error, "failed to delete unused queue; retrying");
                    return false;
                }
            }
        }
        self.consumers.remove(queue);
        true
    }
}
