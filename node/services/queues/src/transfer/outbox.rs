//! Moves messages from a queue to other queues, for dead-lettering and redrives. Messages to move
//! wait in a per-queue list, the outbox. If a target does not accept them, they are "parked": kept
//! in a separate list and retried later.
//!
//! * `size`: limits the bytes that are loaded at a time
//! * `plan`: loads the records and resolves their targets
//! * `transfer`: sends them to the targets and removes them from the source
//! * `parked`: retries the messages parked for one target
//! * `purge`: removes the dead letters that their target still refuses
//! * `rules`: the dead-letter rules of AMQP queues
//!
//! Messages to move are processed in order. If one cannot be moved, it is parked for a later retry,
//! as are later messages for the same target. So each target gets its messages in order, and a
//! failing target does not block the others.

mod parked;
mod plan;
mod purge;
pub(crate) mod rules;
mod size;
mod transfer;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use kontiki_base::{Code, Error, Kind};
use kontiki_raft::Shard;
use kontiki_shards::is_ready_leader;
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::partition::moves::Stage;
use kontiki_state::partition::read as partitions;
use kontiki_state::queue::read::{self as rows, OutboxRow};
pub(crate) use kontiki_state::queue::read::{MISSING_TARGET, NO_ROUTE};
use kontiki_state::queue::{
    Command, FailureHistory, Park, QueueSettings, RedriveSpec, Reply, Shared, Transfer,
};
use kontiki_storage::id::{PartitionId, TopicId};
use tokio::time::Instant;

pub(crate) use self::parked::{ParkedCursor, retry_parked as one_parked};
pub(crate) use self::purge::ParkedAccess;
use crate::lookup::unexpected_reply;
use crate::state::Queues;
use crate::transfer::outbox::plan::DeadLetterHeaders;

/// Maximum number of messages that one command moves to another queue.
pub(crate) const TRANSFER_BATCH_MAX: usize = 256;

/// The queue from which messages are moved, for example by dead-lettering.
struct Source<'a> {
    shard: &'a Shard,
    queue: PartitionId,
    topic: TopicId,
    name: String,
    settings: Arc<QueueSettings>,
    /// Whether the queue has been deleted, but is kept until its pending moves to other queues
    /// finish. Its name may already belong to a new queue.
    is_deleted: bool,
}

/// The destination to which a message is moved.
#[derive(Debug, Clone, PartialEq, Eq)]
enum TransferGoal {
    Queue(String),
    Exchange {
        name: String,
        key: Option<String>,
    },
    /// The message goes back to the queue that it came from, as a last resort. If that queue is
    /// deleted, the message is dropped. One that was kept there is kept again.
    Back,
}

/// A message to move to another queue, with its failure history if one was recorded.
#[derive(Debug, Clone)]
struct OutboxMessage {
    /// The message's sequence number in the list where it waits: the source queue's list of
    /// messages to move, or of messages that their target did not accept.
    number: u64,
    /// The sequence number by which the target queue deduplicates the message.
    dedup_number: u64,
    outgoing: OutboxRow,
    history: Option<FailureHistory>,
}

/// The destination and options shared by messages that are moved together.
struct TransferRoute {
    goal: TransferGoal,
    /// If this is a retry of messages that a target queue did not accept earlier, the id of that
    /// queue.
    parked: Option<PartitionId>,
    /// Whether these messages got new sequence numbers when they were kept for a later retry. If
    /// so, the target queues detect duplicates by the new numbers.
    renumbered: bool,
    /// Whether an exchange also routed these messages to other queues. If so, they cannot be sent
    /// to a different destination instead.
    shared: bool,
    /// The definitions of the redrives (bulk moves) that move these messages, by redrive number.
    /// They specify which headers to change.
    edits: BTreeMap<u64, RedriveSpec>,
}

/// Consecutive messages that can be moved to another queue in one batch: they have the same
/// destination and the same caller-defined `kind`.
struct MessageGroup<K> {
    goal: TransferGoal,
    edits: BTreeMap<u64, RedriveSpec>,
    messages: Vec<OutboxMessage>,
    kind: K,
}

/// The outcome of one attempt to move messages, such as dead letters, from a queue to their target.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Step {
    /// Whether this attempt made progress, so that the caller should try to move more messages.
    pub(crate) more: bool,
    /// Whether a target did not accept some messages, so that they were kept for a later retry.
    pub(crate) parked: bool,
    /// Whether a target refused the batch but accepted its first message.
    pub(crate) split: bool,
}

impl Step {
    fn done() -> Self {
        Self { more: true, parked: false, split: false }
    }
}

/// Moves the oldest messages that are waiting to leave a queue, such as dead letters, to their
/// target. If the target does not accept them, keeps them for a later retry.
pub(crate) async fn transfer_head(
    queues: &Arc<Queues>,
    shard: &Shard,
    queue: PartitionId,
) -> Result<Step, Error> {
    let Some(source) = Source::of(queues, shard, queue) else { return Ok(Step::default()) };
    source.check_unsealed()?;
    let Some((route, messages)) = source.head()? else { return Ok(Step::default()) };
    if let Some(target) = source.blocked_by(queues, &route, &messages[0].outgoing)? {
        return source.park(queues, &route, &messages, vec![target], None).await;
    }
    let head = messages[0].clone();
    let first = source.loadable(&route, &messages);
    let done = plan::transfer_batch(queues, &source, &route, first, DeadLetterHeaders::Add).await;
    let Err(error) = done else { return done };
    match &route.goal {
        TransferGoal::Queue(name) if head.outgoing.transfer.explicit_target().is_some() => {
            let returned = if is_gone(queues, name, &error).await? {
                source.loadable(&route, &messages)
            } else if error.kind == Kind::Invalid {
                vec![head]
            } else {
                return Err(error);
            };
            tracing::warn!(
                queue = source.name, target = name, offset = %returned[0].outgoing.offset, %error,
                "redrive target is missing or rejects the messages; returning them to the source"
            );
            let route = TransferRoute { goal: TransferGoal::Back, ..route };
            plan::transfer_batch(queues, &source, &route, returned, DeadLetterHeaders::Omit).await
        }
        _ if is_missing(&error) => {
            tracing::warn!(
                queue = source.name, %error,
                "dead-letter destination does not exist; keeping the messages until it does"
            );
            source.park(queues, &route, &messages, vec![MISSING_TARGET], None).await
        }
        // The dead-letter headers may have made the record too large, so retry without them.
        _ if error.kind == Kind::Invalid => {
            plan::transfer_batch(queues, &source, &route, vec![head], DeadLetterHeaders::Omit).await
        }
        TransferGoal::Queue(_) | TransferGoal::Exchange { .. } | TransferGoal::Back => Err(error),
    }
}

/// Whether the error means that the target queue or exchange is not in the local catalog.
fn is_missing(error: &Error) -> bool {
    error.kind == Kind::NotFound || error.code == Code::NOT_A_QUEUE
}

/// Whether a redrive's target queue no longer exists.
async fn is_gone(queues: &Queues, name: &str, error: &Error) -> Result<bool, Error> {
    if !matches!(error.kind, Kind::NotFound | Kind::Invalid) {
        return Ok(false);
    }
    // The local copy of the catalog may be stale, so confirm with the catalog's leader.
    let deadline = Instant::now() + crate::limits::STEP_TIMEOUT;
    match queues.node.with_current_topic(name, deadline, |topic| topic.queue.is_some()).await {
        Ok(is_queue) => Ok(!is_queue),
        Err(gone) if gone.kind == Kind::NotFound => Ok(true),
        Err(other) => Err(other),
    }
}

impl<'a> Source<'a> {
    /// Looks up the queue from which messages are moved. Returns `None` if this node does not lead
    /// the queue's shard, or if its catalog lacks the queue.
    fn of(queues: &Queues, shard: &'a Shard, queue: PartitionId) -> Option<Self> {
        if !is_ready_leader(shard) {
            return None;
        }
        queues.node.catalog.read(|catalog| {
            let found = catalog.topic(catalog.partition(queue)?.topic)?;
            let (name, settings) = (found.name.clone(), found.queue.clone()?);
            let is_deleted = !found.is_active();
            Some(Self { shard, queue, topic: found.topic, name, settings, is_deleted })
        })
    }

    /// Whether the state machine keeps this queue's dead letters that have nowhere to go.
    fn keeps_unroutable(&self, queues: &Queues) -> bool {
        queues.node.supports(FeatureLevel::KEPT_MESSAGES) && self.is_live_native()
    }

    fn is_live_native(&self) -> bool {
        !self.is_deleted && !self.settings.is_amqp()
    }

    /// Fails from shortly before a move seals the queue. A transfer could then not be confirmed,
    /// and a topic would store the repeat.
    fn check_unsealed(&self) -> Result<(), Error> {
        let (view, space) = self.shard.view();
        let state = partitions::partition(view.as_ref(), space, self.queue)?;
        let stage = state.and_then(|state| state.move_stage());
        if matches!(stage, None | Some((_, Stage::Copying))) { Ok(()) } else { Err(Error::moved()) }
    }

    /// Returns the oldest outgoing messages that have the same destination.
    fn head(&self) -> Result<Option<(TransferRoute, Vec<OutboxMessage>)>, Error> {
        let (view, space) = self.shard.view();
        let Some(state) = rows::queue(view.as_ref(), space, self.queue)? else { return Ok(None) };
        let outbox = rows::outbox(view.as_ref(), space, self.queue, &state, TRANSFER_BATCH_MAX)?;
        let messages = outbox.into_iter().map(|(number, outgoing)| {
            let is_manual = outgoing.transfer.explicit_target().is_some();
            (OutboxMessage { number, dedup_number: number, outgoing, history: None }, is_manual)
        });
        let same = self.leading_group(messages.collect())?;
        Ok(same.map(|MessageGroup { goal, edits, messages, .. }| {
            let route =
                TransferRoute { goal, parked: None, renumbered: false, shared: false, edits };
            (route, messages)
        }))
    }

    /// Takes messages from the front of `messages` while they have the same destination and `K`
    /// value. Also loads their failure histories and any header changes from redrives.
    fn leading_group<K: PartialEq + Copy>(
        &self,
        messages: Vec<(OutboxMessage, K)>,
    ) -> Result<Option<MessageGroup<K>>, Error> {
        let (queue, (view, space)) = (self.queue, self.shard.view());
        let Some((head, kind)) = messages.first() else { return Ok(None) };
        // A message without a destination cannot be moved. A tick keeps or drops it, unless it is
        // parked.
        let Some(goal) = self.goal(&head.outgoing) else { return Ok(None) };
        let kind = *kind;
        let mut edits = BTreeMap::new();
        let mut same = Vec::new();
        for (mut message, _) in messages.into_iter().take_while(|(one, own)| {
            *own == kind && self.goal(&one.outgoing).as_ref() == Some(&goal)
        }) {
            if message.outgoing.message.history {
                let offset = message.outgoing.offset;
                message.history = rows::history(view.as_ref(), space, queue, offset)?;
            }
            if let Transfer::Redriven { redrive, .. } = message.outgoing.transfer
                && let Entry::Vacant(entry) = edits.entry(redrive)
            {
                let task = rows::redrive(view.as_ref(), space, queue, redrive)?;
                let lost =
                    || Error::internal(format!("header edits of redrive {redrive} not found"));
                entry.insert(task.ok_or_else(lost)?.spec);
            }
            same.push(message);
        }
        Ok(Some(MessageGroup { goal, edits, messages: same, kind }))
    }

    fn goal(&self, outgoing: &OutboxRow) -> Option<TransferGoal> {
        if let Some(target) = outgoing.transfer.explicit_target() {
            return Some(TransferGoal::Queue(target.to_owned()));
        }
        let QueueSettings { dead_letter, dead_letter_exchange, .. } = self.settings.as_ref();
        let exchange = || {
            let key = rules::routing_key(&self.settings);
            dead_letter_exchange.clone().map(|name| TransferGoal::Exchange { name, key })
        };
        match dead_letter.clone().map(TransferGoal::Queue).or_else(exchange) {
            Some(TransferGoal::Queue(name)) if self.is_deleted && name == self.name => {
                Some(TransferGoal::Back)
            }
            None if self.is_deleted => Some(TransferGoal::Back),
            goal => goal,
        }
    }

    /// Returns the target queue of these messages if earlier messages are still waiting for it to
    /// accept them. These messages must then wait too, to preserve the order.
    fn blocked_by(
        &self,
        queues: &Queues,
        route: &TransferRoute,
        head: &OutboxRow,
    ) -> Result<Option<PartitionId>, Error> {
        if head.transfer.explicit_target().is_none() && self.has_parked(MISSING_TARGET)? {
            return Ok(Some(MISSING_TARGET));
        }
        let TransferGoal::Queue(name) = &route.goal else { return Ok(None) };
        let Ok((location, _)) = queues.queue(name) else { return Ok(None) };
        Ok(self.has_parked(location.partition)?.then_some(location.partition))
    }

    fn has_parked(&self, target: PartitionId) -> Result<bool, Error> {
        let (view, space) = self.shard.view();
        let state = rows::queue(view.as_ref(), space, self.queue)?;
        let has_parked = state.is_some_and(|state| state.parked > 0)
            && !rows::parked(view.as_ref(), space, self.queue, (target, 0), 1)?.is_empty();
        // If a move has removed the rows, a later message would overtake the parked ones, which
        // their target would then drop as duplicates.
        let partition = partitions::partition(view.as_ref(), space, self.queue)?;
        if partition.is_some_and(|state| state.is_moving()) {
            return Err(Error::moved());
        }
        Ok(has_parked)
    }

    /// Keeps messages for a later retry, because the queues in `targets` do not accept them now.
    /// `shared` is set if other queues have already received them.
    async fn park(
        &self,
        queues: &Arc<Queues>,
        route: &TransferRoute,
        messages: &[OutboxMessage],
        targets: Vec<PartitionId>,
        shared: Option<Shared>,
    ) -> Result<Step, Error> {
        let (Some(first), Some(last)) = (messages.first(), messages.last()) else {
            return Ok(Step::default());
        };
        let (first, through, from) = (first.number, last.number, route.parked);
        let park = Park { queue: self.queue, from, first, through, targets, shared };
        let deadline = Instant::now() + crate::limits::STEP_TIMEOUT;
        let proposal =
            queues.node.call_queue(self.shard.id(), Command::Park(park), Vec::new(), deadline);
        let reply = proposal.await?;
        if matches!(reply, Reply::Diverted { .. }) {
            Ok(Step { parked: true, ..Step::done() })
        } else {
            Err(unexpected_reply(&reply))
        }
    }
}
