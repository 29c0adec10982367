//! Moves messages from a queue to other queues, for dead-lettering and redrives. Outgoing messages
//! wait in the queue's outbox, or are parked (set aside) while their target does not accept them.
//!
//! * `plan`: loads the records and resolves their targets
//! * `transfer`: sends them to the targets and removes them from the source
//! * `parked`: retries the messages parked for one target
//!
//! The outbox is processed in order and never blocks for long: messages that cannot be transferred
//! are parked, as are later ones for the same target. Each target thus gets messages in order.

mod parked;
mod plan;
mod transfer;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use kontiki_raft::Shard;
use kontiki_shards::{Code, Error, Kind, is_ready_leader};
use kontiki_state::catalog::FeatureLevel;
pub(super) use kontiki_state::queue::read::MISSING_TARGET;
use kontiki_state::queue::read::{self as rows, OutboxRow};
use kontiki_state::queue::{
    Command, FailureHistory, Park, QueueSettings, RedriveSpec, Reply, Shared, Transfer,
};
use kontiki_storage::id::{PartitionId, TopicId};
use tokio::time::Instant;

pub(super) use self::parked::{ParkedCursor, retry_parked as one_parked};
use crate::lookup::unexpected_reply;
use crate::outbox::plan::DeadLetterHeaders;
use crate::state::Queues;

/// Maximum number of messages that one command moves to another queue.
pub(super) const TRANSFER_BATCH_MAX: usize = 256;

/// The queue from which messages are moved, for example by dead-lettering.
struct Source<'a> {
    shard: &'a Shard,
    queue: PartitionId,
    topic: TopicId,
    name: String,
    settings: Arc<QueueSettings>,
    /// Whether the queue is deleted and only kept to move its remaining outgoing messages. A new
    /// queue may have its name.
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
    /// The source queue itself, as a last resort. If that queue is deleted, the messages are
    /// dropped.
    Back,
}

/// A message to move to another queue, with its failure history if one was recorded.
#[derive(Debug, Clone)]
struct OutboxMessage {
    /// The message's sequence number among the queue's outgoing messages or, if it was set aside,
    /// among the set-aside ones.
    number: u64,
    /// The sequence number by which the target queue deduplicates the message.
    dedup_number: u64,
    outgoing: OutboxRow,
    history: Option<FailureHistory>,
}

/// The destination and options shared by messages that are moved together.
struct TransferRoute {
    goal: TransferGoal,
    /// The target queue for which the messages were set aside; `None` if they were not set aside.
    parked: Option<PartitionId>,
    /// Whether targets deduplicate the messages by the number they got when set aside, instead of
    /// by their original sequence number.
    renumbered: bool,
    /// Whether the messages were also routed to other queues. If so, they cannot be rerouted to a
    /// new target.
    shared: bool,
    /// The header edits of redrives, by redrive number.
    edits: BTreeMap<u64, RedriveSpec>,
}

/// Consecutive messages with the same destination and the same `kind`.
struct MessageGroup<K> {
    goal: TransferGoal,
    edits: BTreeMap<u64, RedriveSpec>,
    messages: Vec<OutboxMessage>,
    kind: K,
}

/// The outcome of one attempt to move a queue's outgoing messages to their target.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Step {
    /// Whether the step made progress, so more work may remain.
    pub(super) more: bool,
    /// Whether messages were set aside until their target, possibly a new one, accepts them.
    pub(super) parked: bool,
}

impl Step {
    fn done() -> Self {
        Self { more: true, parked: false }
    }
}

/// Moves a queue's oldest outgoing messages to their target, or sets them aside if the target does
/// not accept them.
pub(super) async fn transfer_head(
    queues: &Arc<Queues>,
    shard: &Shard,
    queue: PartitionId,
) -> Result<Step, Error> {
    let Some(source) = Source::of(queues, shard, queue) else { return Ok(Step::default()) };
    let Some((route, messages)) = source.head()? else { return Ok(Step::default()) };
    if let Some(target) = source.blocked_by(queues, &route, &messages[0].outgoing)? {
        return source.park(queues, &route, &messages, vec![target], None).await;
    }
    let head = messages[0].clone();
    let done =
        plan::transfer_batch(queues, &source, &route, messages.clone(), DeadLetterHeaders::Add)
            .await;
    let Err(error) = done else { return done };
    match &route.goal {
        TransferGoal::Queue(name) if head.outgoing.transfer.explicit_target().is_some() => {
            let returned = if is_gone(queues, name, &error).await? {
                messages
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
        _ if is_missing(&error) && queues.node.supports(FeatureLevel::PARKING) => {
            tracing::warn!(
                queue = source.name, %error,
                "dead-letter destination does not exist; keeping the messages until it does"
            );
            source.park(queues, &route, &messages, vec![MISSING_TARGET], None).await
        }
        // Retry without dead-letter headers: the record is then no larger than when it was sent.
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
    /// Looks up the source queue. `None` if this node is not its leader, or if it is not in this
    /// node's catalog.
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

    /// Returns the first run of messages with the same destination and the same `K` value, with the
    /// failure histories and header edits needed to build their records.
    fn leading_group<K: PartialEq + Copy>(
        &self,
        messages: Vec<(OutboxMessage, K)>,
    ) -> Result<Option<MessageGroup<K>>, Error> {
        let (queue, (view, space)) = (self.queue, self.shard.view());
        let Some((head, kind)) = messages.first() else { return Ok(None) };
        // Messages without a destination are not moved. The queue's timer drops them, unless they
        // were set aside.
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
            let key = self.settings.dead_letter_routing_key.clone();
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

    /// Returns the target of these messages if earlier messages are still set aside for it. To keep
    /// the order, these must then be set aside too.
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
        if state.is_none_or(|state| state.parked == 0) {
            return Ok(false);
        }
        let first = rows::parked(view.as_ref(), space, self.queue, (target, 0), 1)?;
        Ok(!first.is_empty())
    }

    /// Sets messages aside until the given target queues accept them. `shared` is set if other
    /// targets already have them.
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
            Ok(Step { more: true, parked: true })
        } else {
            Err(unexpected_reply(&reply))
        }
    }
}
