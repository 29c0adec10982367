//! Messages of a queue on their way to others: what is in its outbox, and what is parked because
//! its target doesn't take it.
//!
//! * `plan`: their records, and the queues that are to get them
//! * `give`: brings them there, and lets them go
//! * `parked`: those that wait for one queue
//!
//! The outbox goes in order, and is not held up for long: what can't be handed over is parked, and
//! so is what comes behind it for the same queue. So each queue gets messages in their order.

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

/// Messages that are handed over in one command.
pub(super) const MOVED_AT_ONCE: usize = 256;

/// The queue whose messages they are.
struct Source<'a> {
    shard: &'a Shard,
    queue: PartitionId,
    topic: TopicId,
    name: String,
    settings: Arc<QueueSettings>,
    /// It only drains, and its name may belong to another queue by now.
    is_deleted: bool,
}

/// Where messages are to go.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Goal {
    Queue(String),
    Exchange {
        name: String,
        key: Option<String>,
    },
    /// The queue that it is in: it can go nowhere else. If that is deleted, it is dropped.
    Back,
}

/// A message, and how its deliveries failed where that is written down.
#[derive(Debug, Clone)]
struct Leaving {
    /// Its sequence in the outbox, or its number among those that are parked.
    number: u64,
    /// The same as its target knows it.
    known_as: u64,
    outgoing: Outgoing,
    history: Option<History>,
}

/// The way that some messages take.
struct Way {
    goal: Goal,
    /// The queue that they are parked for; `None`: they are in the outbox.
    parked: Option<PartitionId>,
    /// Their targets know them by the numbers that they were parked under.
    renumbered: bool,
    /// Other queues get them too: they go to this one or nowhere.
    shared: bool,
    /// What redrives change, by their numbers.
    edits: BTreeMap<u64, RedriveSpec>,
}

/// Messages that go the same way, and what they have in common besides.
struct Same<K> {
    goal: Goal,
    edits: BTreeMap<u64, RedriveSpec>,
    messages: Vec<Leaving>,
    kind: K,
}

/// What a look at an outbox, or at parked messages, has come to.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Step {
    /// Something was done, and there may be more to do.
    pub(super) more: bool,
    /// Messages wait for a queue for which none of this one may have waited before.
    pub(super) parked: bool,
}

impl Step {
    fn done() -> Self {
        Self { more: true, parked: false }
    }
}

/// Hands over what is at the head of a queue's outbox, or parks it.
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
                "what was on its way to another queue can't get there, and is put back"
            );
            let way = Way { goal: Goal::Back, ..way };
            plan::bring(queues, &source, &way, left, Told::Nothing).await
        }
        _ if is_missing(&error) && queues.node.is_at(FeatureLevel::PARKING) => {
            tracing::warn!(
                queue = source.name, %error,
                "dead letters can't go anywhere yet; they are kept until they can"
            );
            source.park(queues, &way, &messages, vec![NOWHERE], None).await
        }
        // Better without what is told about it than not at all: then it is no larger than what has
        // been taken once.
        _ if error.kind == Kind::Invalid => {
            plan::bring(queues, &source, &way, vec![head], Told::Nothing).await
        }
        Goal::Queue(_) | Goal::Exchange { .. } | Goal::Back => Err(error),
    }
}

/// Whether there is no such queue or exchange, as far as this node knows.
fn is_missing(error: &Error) -> bool {
    error.kind == Kind::NotFound || error.code == Code::NOT_A_QUEUE
}

/// Whether the queue that a redrive moves to is none any more.
async fn is_gone(queues: &Queues, name: &str, error: &Error) -> Result<bool, Error> {
    if !matches!(error.kind, Kind::NotFound | Kind::Invalid) {
        return Ok(false);
    }
    // This node's copy of the catalog may be old.
    let deadline = Instant::now() + crate::limits::ASKED;
    match queues.node.known_topic(name, deadline, |topic| topic.queue.is_some()).await {
        Ok(is_queue) => Ok(!is_queue),
        Err(gone) if gone.kind == Kind::NotFound => Ok(true),
        Err(other) => Err(other),
    }
}

impl<'a> Source<'a> {
    /// `None`: it is led elsewhere by now, or this node's catalog doesn't know it (yet).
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

    /// The messages at the head of the outbox that go the same way.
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

    /// Of some messages the first ones that go the same way and are of the same kind, with all that
    /// their records will need.
    fn same_way<K: PartialEq + Copy>(
        &self,
        messages: Vec<(Leaving, K)>,
    ) -> Result<Option<Same<K>>, Error> {
        let (queue, (view, space)) = (self.queue, self.shard.view());
        let Some((head, kind)) = messages.first() else { return Ok(None) };
        // Where there is nowhere to go any more, they are dropped: by a tick, those of the outbox.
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
                let lost = || Error::internal(format!("the headers of redrive {redrive} are lost"));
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

    /// Whether messages of the outbox have to wait, for there are parked ones that come first: then
    /// for which queue.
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

    /// Has messages wait for queues that don't take them. `shared`: others have them already.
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
