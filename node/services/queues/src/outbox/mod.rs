//! Transfers from a queue to other queues. Outgoing messages are in the queue's outbox, or are
//! parked (set aside) while their target does not accept them.
//!
//! * `plan`: loads the records and resolves their targets
//! * `transfer`: sends them to the targets and removes them from the source
//! * `parked`: retries the messages parked for one target
//!
//! The outbox is processed in order and never blocks for long: messages that cannot be transferred
//! are parked, as are later ones for the same target. Each target thus gets messages in order.

mod give;
mod parked;
mod plan;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use kontiki_raft::Shard;
use kontiki_shards::{Code, Error, Kind, leads};
use kontiki_state::catalog::FeatureLevel;
pub(super) use kontiki_state::queue::read::NOWHERE;
use kontiki_state::queue::read::{self as rows, Outgoing};
use kontiki_state::queue::{
    Command, History, Park, QueueSettings, RedriveSpec, Reply, Shared, Transfer,
};
use kontiki_storage::id::{PartitionId, TopicId};
use tokio::time::Instant;

pub(super) use self::parked::{From, one as one_parked};
use crate::lookup::misunderstood;
use crate::outbox::plan::Told;
use crate::state::Queues;

/// Maximum number of messages that one command transfers.
pub(super) const MOVED_AT_ONCE: usize = 256;

/// The source queue of a transfer.
struct Source<'a> {
    shard: &'a Shard,
    queue: PartitionId,
    topic: TopicId,
    name: String,
    settings: Arc<QueueSettings>,
    /// Whether the queue is deleted and only draining; a new queue may have its name.
    is_deleted: bool,
}

/// The destination of a transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Goal {
    Queue(String),
    Exchange {
        name: String,
        key: Option<String>,
    },
    /// The source queue itself, as a last resort. If it is deleted, the messages are dropped.
    Back,
}

/// A message to transfer, with its failure history if one was recorded.
#[derive(Debug, Clone)]
struct Leaving {
    /// The message's sequence in the outbox, or its number among the parked messages.
    number: u64,
    /// The sequence or number by which the target deduplicates the message.
    known_as: u64,
    outgoing: Outgoing,
    history: Option<History>,
}

/// The destination and transfer options that a group of messages shares.
struct Way {
    goal: Goal,
    /// The target that the messages are parked for; `None`: they are in the outbox.
    parked: Option<PartitionId>,
    /// Whether targets deduplicate the messages by parked number instead of outbox sequence.
    renumbered: bool,
    /// Whether the messages also go to other queues, so they cannot be rerouted to a new target.
    shared: bool,
    /// The header edits of redrives, by redrive number.
    edits: BTreeMap<u64, RedriveSpec>,
}

/// Consecutive messages with the same destination and the same `kind`.
struct Same<K> {
    goal: Goal,
    edits: BTreeMap<u64, RedriveSpec>,
    messages: Vec<Leaving>,
    kind: K,
}

/// The outcome of one step on an outbox or on parked messages.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Step {
    /// Whether the step made progress, so more work may remain.
    pub(super) more: bool,
    /// Whether messages were parked, possibly for a new target.
    pub(super) parked: bool,
}

impl Step {
    fn done() -> Self {
        Self { more: true, parked: false }
    }
}

/// Transfers or parks the messages at the head of a queue's outbox.
pub(super) async fn one(
    queues: &Arc<Queues>,
    shard: &Shard,
    queue: PartitionId,
) -> Result<Step, Error> {
    let Some(source) = Source::of(queues, shard, queue) else { return Ok(Step::default()) };
    let Some((way, messages)) = source.head()? else { return Ok(Step::default()) };
    if let Some(target) = source.is_behind(queues, &way, &messages[0].outgoing)? {
        return source.park(queues, &way, &messages, vec![target], None).await;
    }
    let head = messages[0].clone();
    let done = plan::bring(queues, &source, &way, messages.clone(), Told::Everything).await;
    let Err(error) = done else { return done };
    match &way.goal {
        Goal::Queue(name) if head.outgoing.transfer.wanted().is_some() => {
            let left = if is_gone(queues, name, &error).await? {
                messages
            } else if error.kind == Kind::Invalid {
                vec![head]
            } else {
                return Err(error);
            };
            tracing::warn!(
                queue = source.name, target = name, offset = %left[0].outgoing.offset, %error,
                "redrive target is missing or rejects the messages; returning them to the source"
            );
            let way = Way { goal: Goal::Back, ..way };
            plan::bring(queues, &source, &way, left, Told::Nothing).await
        }
        _ if is_missing(&error) && queues.node.is_at(FeatureLevel::PARKING) => {
            tracing::warn!(
                queue = source.name, %error,
                "dead-letter destination does not exist; keeping the messages until it does"
            );
            source.park(queues, &way, &messages, vec![NOWHERE], None).await
        }
        // Retry without dead-letter headers: the record is then no larger than when it was sent.
        _ if error.kind == Kind::Invalid => {
            plan::bring(queues, &source, &way, vec![head], Told::Nothing).await
        }
        Goal::Queue(_) | Goal::Exchange { .. } | Goal::Back => Err(error),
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
    let deadline = Instant::now() + crate::limits::ASKED;
    match queues.node.known_topic(name, deadline, |topic| topic.queue.is_some()).await {
        Ok(is_queue) => Ok(!is_queue),
        Err(gone) if gone.kind == Kind::NotFound => Ok(true),
        Err(other) => Err(other),
    }
}

impl<'a> Source<'a> {
    /// `None`: another node leads the queue now, or it is not in the local catalog (yet).
    fn of(queues: &Queues, shard: &'a Shard, queue: PartitionId) -> Option<Self> {
        if !leads(shard) {
            return None;
        }
        queues.node.catalog.look(|catalog| {
            let found = catalog.topic(catalog.partition(queue)?.topic)?;
            let (name, settings) = (found.name.clone(), found.queue.clone()?);
            let is_deleted = !found.is_active();
            Some(Self { shard, queue, topic: found.topic, name, settings, is_deleted })
        })
    }

    /// Returns the messages at the head of the outbox that have the same destination.
    fn head(&self) -> Result<Option<(Way, Vec<Leaving>)>, Error> {
        let (view, space) = self.shard.view();
        let Some(state) = rows::queue(view.as_ref(), space, self.queue)? else { return Ok(None) };
        let outbox = rows::outbox(view.as_ref(), space, self.queue, &state, MOVED_AT_ONCE)?;
        let messages = outbox.into_iter().map(|(number, outgoing)| {
            let is_wanted = outgoing.transfer.wanted().is_some();
            (Leaving { number, known_as: number, outgoing, history: None }, is_wanted)
        });
        let same = self.same_way(messages.collect())?;
        Ok(same.map(|Same { goal, edits, messages, .. }| {
            let way = Way { goal, parked: None, renumbered: false, shared: false, edits };
            (way, messages)
        }))
    }

    /// Returns the leading messages that have the same destination and kind, with the failure
    /// history and header edits needed to build their records.
    fn same_way<K: PartialEq + Copy>(
        &self,
        messages: Vec<(Leaving, K)>,
    ) -> Result<Option<Same<K>>, Error> {
        let (queue, (view, space)) = (self.queue, self.shard.view());
        let Some((head, kind)) = messages.first() else { return Ok(None) };
        // Messages without a destination are dropped; a tick does that for those in the outbox.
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
                && let Entry::Vacant(place) = edits.entry(redrive)
            {
                let task = rows::redrive(view.as_ref(), space, queue, redrive)?;
                let lost =
                    || Error::internal(format!("header edits of redrive {redrive} not found"));
                place.insert(task.ok_or_else(lost)?.spec);
            }
            same.push(message);
        }
        Ok(Some(Same { goal, edits, messages: same, kind }))
    }

    fn goal(&self, outgoing: &Outgoing) -> Option<Goal> {
        if let Some(target) = outgoing.transfer.wanted() {
            return Some(Goal::Queue(target.to_owned()));
        }
        let QueueSettings { dead_letter, dead_letter_exchange, .. } = self.settings.as_ref();
        let exchange = || {
            let key = self.settings.dead_letter_routing_key.clone();
            dead_letter_exchange.clone().map(|name| Goal::Exchange { name, key })
        };
        match dead_letter.clone().map(Goal::Queue).or_else(exchange) {
            Some(Goal::Queue(name)) if self.is_deleted && name == self.name => Some(Goal::Back),
            None if self.is_deleted => Some(Goal::Back),
            goal => goal,
        }
    }

    /// Returns the target for which outbox messages must be parked because earlier messages are
    /// already parked for it.
    fn is_behind(
        &self,
        queues: &Queues,
        way: &Way,
        head: &Outgoing,
    ) -> Result<Option<PartitionId>, Error> {
        if head.transfer.wanted().is_none() && self.has_parked(NOWHERE)? {
            return Ok(Some(NOWHERE));
        }
        let Goal::Queue(name) = &way.goal else { return Ok(None) };
        let Ok((place, _)) = queues.queue(name) else { return Ok(None) };
        Ok(self.has_parked(place.partition)?.then_some(place.partition))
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

    /// Parks messages for the given targets. `shared`: other targets already have them.
    async fn park(
        &self,
        queues: &Arc<Queues>,
        way: &Way,
        messages: &[Leaving],
        targets: Vec<PartitionId>,
        shared: Option<Shared>,
    ) -> Result<Step, Error> {
        let (Some(first), Some(last)) = (messages.first(), messages.last()) else {
            return Ok(Step::default());
        };
        let (first, through, from) = (first.number, last.number, way.parked);
        let park = Park { queue: self.queue, from, first, through, targets, shared };
        let deadline = Instant::now() + crate::limits::ASKED;
        let asked =
            queues.node.ask_queue(self.shard.id(), Command::Park(park), Vec::new(), deadline);
        let reply = asked.await?;
        if matches!(reply, Reply::Diverted { .. }) {
            Ok(Step { more: true, parked: true })
        } else {
            Err(misunderstood(&reply))
        }
    }
}
