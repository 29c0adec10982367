//! Finds the messages that have an id, and follows each to the queues before and after it.
//!
//! A moved message has its earlier native ids as aliases. Each round therefore reads the earlier
//! ids of the last round's messages, and looks up their own ids as aliases.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kontiki_proto::v1::{self, MessageStep, TrackedMessage, TrackedRecord};
use kontiki_queues::messages::receipt::Ids;
use kontiki_state::catalog::{Catalog, Topic};
use kontiki_state::queue::tracking::{Alias, Step, StepKind, alias_of, native_alias};
use kontiki_storage::id::{Offset, PartitionId, ShardId};

use crate::limits::{MESSAGES_MAX, ROUNDS_MAX, STEP_BYTES_MAX};
use crate::records::{SUBSCRIPTION, topic_created_ms};
use crate::search::{Search, Visibility};
use crate::wire::{FindMessages, FoundMessage, MessageQuery, MessageState};
use crate::{id, report};

/// The messages found so far, by their native ids.
#[derive(Default)]
struct Trail {
    messages: BTreeMap<String, TrackedMessage>,
    /// Pairs of an earlier and a later native id of one message.
    moves: BTreeSet<(String, String)>,
    /// The ids and step sizes of the removed messages, in the order in which they were added. At a
    /// limit, the last ones make room for a message that is still in its queue.
    removed: Vec<(String, usize)>,
    /// The same for duplicates, which make room for any other message, such as their original.
    duplicates: Vec<(String, usize)>,
    step_bytes: usize,
    is_truncated: bool,
}

/// The ids that one round searches for.
#[derive(Default)]
struct Round {
    natives: BTreeSet<String>,
    aliases: BTreeSet<Alias>,
}

/// Returns the messages that have the native id `id` or one of `aliases`, oldest first.
pub(crate) async fn find(
    search: &mut Search<'_>,
    id: &str,
    aliases: BTreeSet<String>,
) -> Vec<TrackedMessage> {
    let (node, visible) = (search.node, search.visible);
    let natives = BTreeSet::from([id.to_owned()]);
    // For any other text the two aliases are equal, and this round would ignore its time below.
    let native = Some(native_alias(id.as_bytes())).filter(|it| *it != alias_of(id.as_bytes()));
    let own = Round { natives, aliases: native.into_iter().collect() };
    // A record's address also matches the copies from a deleted topic of the same name, so each
    // alias has a time before which its messages cannot have been stored.
    let mut starts = BTreeMap::from([(0, own)]);
    for text in aliases {
        let since_ms = node.catalog.read(|catalog| topic_created_ms(catalog, visible, &text));
        starts.entry(since_ms.unwrap_or(0)).or_default().aliases.insert(alias_of(text.as_bytes()));
    }
    let mut trail = Trail::default();
    // The latest time goes first, so that it does not remove the matches of other aliases.
    for (since_ms, round) in starts.into_iter().rev() {
        trail.follow(search, round).await;
        trail.remove_older(since_ms);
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

/// Explains that the copies which feeds made of `records` may be missing from the result.
pub(crate) fn warn_of_untracked_feeds(search: &mut Search<'_>, records: &[TrackedRecord]) {
    let passed = records.iter().flat_map(|record| {
        let readers = record.readers.iter().filter(|it| it.kind == SUBSCRIPTION);
        readers.filter(move |it| it.next_offset > record.offset)
    });
    let visible = search.visible;
    let queues: BTreeSet<String> = search.node.catalog.read(|catalog| {
        let feeds = passed.filter_map(|it| catalog.subscription_named(&it.name)?.feed.as_ref());
        let queues = feeds.filter_map(|feed| catalog.topic_named(&feed.queue));
        queues
            .filter(|queue| {
                is_untracked_queue(queue) && visible.readable_queues.allows(&queue.name)
            })
            .map(|queue| queue.name.clone())
            .collect()
    });
    let Some(first) = queues.first() else { return };
    let queues = match queues.len() - 1 {
        0 => format!("queue {first:?}, which is"),
        count => format!("queue {first:?} and {count} more, which are"),
    };
    search.warn(format!(
        "subscriptions copy to {queues} not tracked, so a copy may still be waiting, parked or \
         dead-lettered: set track_ms there and on the dead-letter queue to follow later copies"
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
    ) -> Vec<(ShardId, FindMessages)> {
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
                query.aliases = self.aliases.iter().copied().collect();
            }
        }
        queries.into_iter().map(|(shard, query)| (shard, FindMessages(query))).collect()
    }
}

impl Trail {
    /// Adds the messages that a round finds, and those before and after them.
    async fn follow(&mut self, search: &mut Search<'_>, mut round: Round) {
        let (node, visible) = (search.node, search.visible);
        let tracked = node.catalog.read(|catalog| tracked_queues(catalog, visible));
        let mut searched = Round::default();
        for number in 0.. {
            round.natives.retain(|id| searched.natives.insert(id.clone()));
            round.aliases.retain(|alias| searched.aliases.insert(*alias));
            if round.natives.is_empty() && round.aliases.is_empty() {
                break;
            }
            if number == ROUNDS_MAX {
                self.is_truncated = true;
                break;
            }
            let queries = node.catalog.read(|catalog| round.queries(catalog, visible, &tracked));
            let found = search.request(queries).await;
            self.is_truncated |= found.is_truncated;
            round = node.catalog.read(|catalog| self.add(catalog, found.items, &round));
        }
    }

    /// Adds the results of a round, and returns the next one.
    fn add(&mut self, catalog: &Catalog, found: Vec<FoundMessage>, round: &Round) -> Round {
        let mut next = Round::default();
        for (id, message) in by_preference(catalog, found, round) {
            let Some(topic) = active_queue(catalog, PartitionId(message.queue)) else { continue };
            if self.messages.contains_key(&id) || !self.reserve(&id, &message) {
                continue;
            }
            if may_have_moved(&message) {
                next.aliases.insert(native_alias(id.as_bytes()));
            }
            if !message.steps.iter().any(Step::is_duplicate) {
                self.moves.extend(message.earlier_ids.iter().map(|it| (it.clone(), id.clone())));
            }
            // An earlier id is also an alias, in case its own queue is deleted or unreadable.
            next.aliases.extend(message.earlier_ids.iter().map(|it| native_alias(it.as_bytes())));
            next.natives.extend(message.earlier_ids.iter().cloned());
            let message = report::message(&topic.name, &id, message);
            self.messages.insert(id, message);
        }
        next.natives.retain(|id| !self.messages.contains_key(id));
        next
    }

    /// Counts a message toward the limits. Returns false if there is no room for it.
    fn reserve(&mut self, id: &str, message: &FoundMessage) -> bool {
        let (bytes, is_removed) = (message.step_bytes(), message.state == MessageState::Removed);
        let is_duplicate = message.steps.iter().any(Step::is_duplicate);
        while self.messages.len() == MESSAGES_MAX || self.step_bytes + bytes > STEP_BYTES_MAX {
            self.is_truncated = true;
            let duplicate = self.duplicates.pop_if(|_| !is_duplicate);
            let Some((evicted, freed)) = duplicate.or_else(|| self.removed.pop_if(|_| !is_removed))
            else {
                return false;
            };
            self.messages.remove(&evicted);
            self.step_bytes -= freed;
        }
        self.step_bytes += bytes;
        let evictable = if is_duplicate { &mut self.duplicates } else { &mut self.removed };
        evictable.extend(is_removed.then(|| (id.to_owned(), bytes)));
        true
    }

    /// Removes the messages that were first stored before `since_ms`, even if they moved later.
    fn remove_older(&mut self, since_ms: i64) {
        let (mut old, mut new) = (BTreeSet::new(), BTreeSet::new());
        for (id, message) in &self.messages {
            let Some(first) = message.steps.first() else { continue };
            if (1..since_ms).contains(&first.time_ms) {
                old.insert(id.clone());
            } else if self.moves.iter().all(|(_, later)| later != id) {
                // A new copy can be linked to an old message that was dead-lettered to the topic.
                new.insert(id.clone());
            }
        }
        let (old, new) = (self.linked(old), self.linked(new));
        self.messages.retain(|id, _| !old.contains(id) || new.contains(id));
    }

    /// Adds the earlier and later ids of the same messages to `ids`.
    fn linked(&self, mut ids: BTreeSet<String>) -> BTreeSet<String> {
        while let Some((earlier, later)) =
            self.moves.iter().find(|(earlier, later)| ids.contains(earlier) != ids.contains(later))
        {
            ids.extend([earlier.clone(), later.clone()]);
        }
        ids
    }

    /// Returns the messages by the time of their first steps. A message never precedes its earlier
    /// self, even if their times are equal or unknown, or the shards' clocks differ.
    fn into_sorted(self) -> Vec<TrackedMessage> {
        let start = |message: &TrackedMessage| message.steps.first().map_or(0, |step| step.time_ms);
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

/// Returns the messages with their native ids: first those that are still in their queues, then
/// those that the round names, then the newest of each queue in turn.
fn by_preference(
    catalog: &Catalog,
    mut found: Vec<FoundMessage>,
    round: &Round,
) -> Vec<(String, FoundMessage)> {
    found.sort_by_key(|message| Reverse(message.offset));
    let (mut ranks, mut sorted) = (BTreeMap::<u64, usize>::new(), BTreeMap::new());
    for message in found {
        let id = Ids::new(catalog, PartitionId(message.queue)).message_id(Offset(message.offset));
        let rank = ranks.entry(message.queue).or_default();
        *rank += 1;
        let is_removed = message.state == MessageState::Removed;
        sorted.insert(
            (is_removed, !round.natives.contains(&id), *rank, message.queue),
            (id, message),
        );
    }
    sorted.into_values().collect()
}

fn may_have_moved(message: &FoundMessage) -> bool {
    if message.is_tracked {
        let is_departure =
            |step: &Step| matches!(step.kind, StepKind::DeadLettered | StepKind::Redriven);
        return message.steps.iter().any(is_departure);
    }
    matches!(message.state, MessageState::Moving | MessageState::Removed)
}

/// Converts times to wall-clock time, and removes the names that the client may not see.
fn prepare_steps(search: &Search<'_>, steps: &mut [MessageStep]) {
    let skew_ms = search.node.raft.clock_skew_ms();
    for step in steps {
        if step.time_ms > 0 {
            step.time_ms = step.time_ms.saturating_add(skew_ms);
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
    if !message.tracked {
        search.warn(if is_untracked(queue) {
            format!("queue {queue:?} is not tracked: set its track_ms to record later messages")
        } else {
            format!(
                "message {id} has no history: it is older than the setting track_ms of queue \
                 {queue:?}, or its history has expired"
            )
        });
    }
    let has_left = message.state() == v1::MessageState::Removed && !is_followed;
    let is_departure = |step: &MessageStep| {
        matches!(step.kind(), v1::StepKind::DeadLettered | v1::StepKind::Redriven)
    };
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
