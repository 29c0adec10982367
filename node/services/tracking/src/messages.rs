//! Finds the messages that have an id, and follows each to the queues before and after it.
//!
//! A moved message has its earlier native ids as aliases. Each round therefore reads the earlier
//! ids of the last round's messages, and looks up their own ids as aliases.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_messages::receipt::Ids;
use kontiki_state::catalog::{Catalog, Topic};
use kontiki_state::queue::tracking::{Step, StepKind};
use kontiki_storage::id::{Offset, PartitionId, ShardId};

use crate::id;
use crate::limits::{MESSAGES_MAX, ROUNDS_MAX, STEP_BYTES_MAX};
use crate::report::{MessageState, TrackedMessage, Visibility};
use crate::search::Search;
use crate::wire::{FoundMessage, MessageQuery, ShardQuery};

/// The messages found so far, by their native ids.
#[derive(Default)]
struct Trail {
    messages: BTreeMap<String, TrackedMessage>,
    /// Pairs of an earlier and a later native id of one message.
    moves: BTreeSet<(String, String)>,
    step_bytes: usize,
    is_truncated: bool,
}

/// The ids that one round searches for.
#[derive(Default)]
struct Round {
    natives: BTreeSet<String>,
    aliases: BTreeSet<String>,
}

/// Returns the messages that have the native id `id` or one of `aliases`, oldest first.
pub(crate) async fn find(
    search: &mut Search<'_>,
    id: &str,
    aliases: BTreeSet<String>,
) -> Vec<TrackedMessage> {
    let (node, visible) = (search.node, search.visible);
    let tracked = node.catalog.read(|catalog| tracked_queues(catalog, visible));
    let (mut trail, mut searched) = (Trail::default(), Round::default());
    let mut round = Round { natives: BTreeSet::from([id.to_owned()]), aliases };
    for number in 0.. {
        round.natives.retain(|id| searched.natives.insert(id.clone()));
        round.aliases.retain(|id| searched.aliases.insert(id.clone()));
        if round.natives.is_empty() && round.aliases.is_empty() {
            break;
        }
        if number == ROUNDS_MAX {
            trail.is_truncated = true;
            break;
        }
        let queries = node.catalog.read(|catalog| round.queries(catalog, visible, &tracked));
        let found = search.request::<FoundMessage>(queries).await;
        trail.is_truncated |= found.is_truncated;
        round = node.catalog.read(|catalog| trail.add(catalog, found.items, &round, number == 0));
    }
    if trail.is_truncated {
        search.warn(format!(
            "the search stopped at a limit, such as that of {MESSAGES_MAX} messages, and some may \
             be missing: search for one of the listed ids to continue from there"
        ));
    }
    let followed: BTreeSet<_> = trail.moves.iter().map(|(earlier, _)| earlier.clone()).collect();
    let mut messages = trail.into_sorted();
    for message in &mut messages {
        prepare_steps(search, &mut message.steps);
        warn_of_gaps(search, message, followed.contains(&message.message_id));
    }
    messages
}

/// Explains why a search that found nothing may have missed a message.
pub(crate) fn warn_of_untracked_queues(search: &mut Search<'_>) {
    let (first, count) = search.node.catalog.read(|catalog| {
        let is_relevant = |topic: &&Topic| {
            is_untracked_queue(topic) && search.visible.readable_queues.allows(&topic.name)
        };
        let mut queues = catalog.active_topics().filter(is_relevant);
        (queues.next().map(|topic| topic.name.clone()), queues.count())
    });
    let Some(first) = first else { return };
    let queues = match count {
        0 => format!("queue {first:?} is"),
        _ => format!("queue {first:?} and {count} more are"),
    };
    search.warn(format!(
        "{queues} not tracked, so only a queue's own message ids are found there: set track_ms to \
         find later messages by any id"
    ));
}

fn is_untracked_queue(topic: &Topic) -> bool {
    topic.queue.as_ref().is_some_and(|settings| settings.track_ms == 0)
}

/// Returns the tracked queues that the client may read, by shard.
fn tracked_queues(catalog: &Catalog, visible: &Visibility) -> BTreeMap<ShardId, Vec<u64>> {
    let mut queues: BTreeMap<ShardId, Vec<u64>> = BTreeMap::new();
    for topic in catalog.active_topics() {
        if topic.queue.as_ref().is_some_and(|settings| settings.track_ms > 0)
            && visible.readable_queues.allows(&topic.name)
            && let Some(at) = topic.partitions.first()
        {
            queues.entry(at.shard).or_default().push(at.partition.0);
        }
    }
    queues
}

fn active_queue(catalog: &Catalog, queue: PartitionId) -> Option<&Topic> {
    let topic = catalog.topic(catalog.partition(queue)?.topic)?;
    (topic.is_active() && topic.queue.is_some()).then_some(topic)
}

impl Round {
    fn queries(
        &self,
        catalog: &Catalog,
        visible: &Visibility,
        tracked: &BTreeMap<ShardId, Vec<u64>>,
    ) -> Vec<(ShardId, ShardQuery)> {
        let mut queries: BTreeMap<ShardId, MessageQuery> = BTreeMap::new();
        for text in &self.natives {
            // An id from another era names a message that a restore has lost.
            if let Some((queue, offset)) = id::native(text)
                && let Some(topic) = active_queue(catalog, queue)
                && visible.readable_queues.allows(&topic.name)
                && Ids::new(catalog, queue).message_id(offset) == *text
                && let Some(at) = topic.partitions.first()
            {
                queries.entry(at.shard).or_default().messages.push((queue.0, offset.0));
            }
        }
        if !self.aliases.is_empty() {
            for (shard, queues) in tracked {
                let query = queries.entry(*shard).or_default();
                query.queues.clone_from(queues);
                query.aliases = self.aliases.iter().cloned().collect();
            }
        }
        queries.into_iter().map(|(shard, query)| (shard, ShardQuery::Messages(query))).collect()
    }
}

impl Trail {
    /// Adds the results of a round, and returns the next one.
    fn add(
        &mut self,
        catalog: &Catalog,
        found: Vec<FoundMessage>,
        round: &Round,
        is_first: bool,
    ) -> Round {
        let mut next = Round::default();
        for message in found {
            let queue = PartitionId(message.queue);
            let Some(topic) = active_queue(catalog, queue) else { continue };
            let id = Ids::new(catalog, queue).message_id(Offset(message.offset));
            // A sender's own id can equal the native id of an unrelated message.
            let is_earlier = round.natives.contains(&id) && may_have_moved(&message);
            let is_related = is_first || is_earlier || !message.earlier_ids.is_empty();
            if !is_related || self.messages.contains_key(&id) {
                continue;
            }
            let step_bytes = self.step_bytes + message.step_bytes();
            if self.messages.len() == MESSAGES_MAX || step_bytes > STEP_BYTES_MAX {
                self.is_truncated = true;
                continue;
            }
            self.step_bytes = step_bytes;
            if may_have_moved(&message) {
                next.aliases.insert(id.clone());
            }
            self.moves.extend(message.earlier_ids.iter().map(|it| (it.clone(), id.clone())));
            // An earlier id is also an alias, in case its own queue is deleted or unreadable.
            next.aliases.extend(message.earlier_ids.iter().cloned());
            next.natives.extend(message.earlier_ids);
            let FoundMessage { state, is_tracked, steps, steps_omitted, .. } = message;
            let (queue, message_id) = (topic.name.clone(), id.clone());
            let message =
                TrackedMessage { queue, message_id, state, is_tracked, steps, steps_omitted };
            self.messages.insert(id, message);
        }
        next.natives.retain(|id| !self.messages.contains_key(id));
        next
    }

    /// Returns the messages by the time of their first steps. A message never precedes its earlier
    /// self, even if their times are equal or unknown, or the shards' clocks differ.
    fn into_sorted(self) -> Vec<TrackedMessage> {
        let start = |message: &TrackedMessage| message.steps.first().map_or(0, |step| step.at_ms);
        let mut ranks: BTreeMap<String, (i64, usize)> =
            self.messages.iter().map(|(id, message)| (id.clone(), (start(message), 0))).collect();
        for _ in 0..self.messages.len() {
            for (earlier, later) in &self.moves {
                if let Some((at_ms, depth)) = ranks.get(earlier).copied()
                    && let Some(rank) = ranks.get_mut(later)
                {
                    *rank = (at_ms, depth + 1).max(*rank);
                }
            }
        }
        let mut messages: Vec<_> = self.messages.into_values().collect();
        messages.sort_by_key(|it| (ranks.get(&it.message_id).copied(), id::native(&it.message_id)));
        messages
    }
}

fn is_departure(step: &Step) -> bool {
    matches!(step.kind, StepKind::DeadLettered | StepKind::Redriven)
}

fn may_have_moved(message: &FoundMessage) -> bool {
    if message.is_tracked {
        return message.steps.iter().any(is_departure);
    }
    matches!(message.state, MessageState::Moving | MessageState::Removed)
}

/// Converts times to wall-clock time, and removes the names that the client may not see.
fn prepare_steps(search: &Search<'_>, steps: &mut [Step]) {
    let skew_ms = search.node.raft.clock_skew_ms();
    for step in steps {
        if step.at_ms > 0 {
            step.at_ms = step.at_ms.saturating_add(skew_ms);
        }
        if !search.visible.queues.allows(&step.other_queue) {
            step.other_queue.clear();
        }
    }
}

/// Warns if a message has no history, or went to a queue in which it was not found.
fn warn_of_gaps(search: &mut Search<'_>, message: &TrackedMessage, is_followed: bool) {
    let node = search.node;
    let is_untracked = |name: &str| {
        node.catalog.read(|catalog| catalog.topic_named(name).is_some_and(is_untracked_queue))
    };
    let (queue, id) = (&message.queue, &message.message_id);
    if !message.is_tracked {
        search.warn(if is_untracked(queue) {
            format!("queue {queue:?} is not tracked: set its track_ms to record later messages")
        } else {
            format!(
                "message {id} has no history: it is older than the setting track_ms of queue \
                 {queue:?}, or its history has expired"
            )
        });
    }
    let has_left = message.state == MessageState::Removed && !is_followed;
    let Some(last) = message.steps.last().filter(|step| has_left && is_departure(step)) else {
        return;
    };
    let target = &last.other_queue;
    search.warn(if is_untracked(target) {
        format!(
            "message {id} went to queue {target:?}, which is not tracked: set its track_ms to \
             follow later messages there"
        )
    } else {
        format!(
            "message {id} was not found after it left queue {queue:?}: its next queue needs the \
             setting track_ms, and you need permission to read it"
        )
    });
}
