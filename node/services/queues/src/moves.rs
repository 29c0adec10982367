//! Messages on their way to other queues go on: each outbox by itself, and what is parked by the
//! queues that it waits for.
//!
//! A queue that takes nothing is asked again after a pause that grows, on behalf of one of those
//! that have something for it; once it takes something, all have their turns. So what waits costs
//! nothing, however much it is.
//!
//! Memory: some 100 bytes for each outbox that had to pause, and for each pair of a queue that has
//! parked messages and one that they wait for.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_raft::Shard;
use kontiki_shards::{Error, sound};
use kontiki_state::queue::read as rows;
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

use crate::limits::PROPOSALS_AT_ONCE;
use crate::outbox;
use crate::outbox::From;
use crate::outbox::{MOVED_AT_ONCE, NOWHERE, Step};
use crate::state::Queues;

/// The longest pause between two looks.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// Queues that are looked at in one round.
const QUEUES_AT_ONCE: usize = 256;
/// Queues of which it is asked at a time who waits for them.
const TARGETS_AT_ONCE: usize = 1_000;

/// What one look is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Errand {
    /// The outbox of a queue.
    Outbox(PartitionId),
    /// What a queue has parked.
    Parked(Target, PartitionId),
}

/// What messages wait for: a queue, or that there is one for the dead letters of a queue.
type Target = (PartitionId, Option<PartitionId>);

type Look<'a> = BoxFuture<'a, (Errand, Result<(Step, u64), Error>)>;

pub(super) async fn run(queues: &Arc<Queues>) {
    let timers = &queues.node.options.timers;
    let first = Duration::from_millis(timers.refused_again_ms);
    let longest = Duration::from_millis(timers.refused_again_ms_max).max(first);
    let mut moves = Moves::new(Pauses { first, longest });
    let mut under_way: FuturesUnordered<Look<'_>> = FuturesUnordered::new();
    let mut look_for_parked = Instant::now();
    loop {
        let now = Instant::now();
        let led = queues.node.led();
        if now >= look_for_parked {
            look_for_parked = now + PAUSE_MAX;
            for shard in &led {
                moves.find_parked(queues, shard).await;
            }
        }
        moves.paused.retain(|_, at| *at > now);
        moves.round = moves.round.wrapping_add(1);
        for shard in led.iter().cycle().skip(moves.round % led.len().max(1)).take(led.len()) {
            let room = PROPOSALS_AT_ONCE.saturating_sub(moves.busy.len());
            let free = |queue: &PartitionId| {
                !moves.busy.contains(queue) && !moves.paused.contains_key(queue)
            };
            let last = moves.last.get(&shard.id()).copied().unwrap_or(PartitionId(0));
            for queue in queues.dues.moving(shard.id(), last, room, free) {
                moves.busy.insert(queue);
                moves.last.insert(shard.id(), queue);
                let shard = shard.clone();
                under_way.push(Box::pin(async move {
                    let done = outbox::one(queues, &shard, queue).await;
                    (Errand::Outbox(queue), done.map(|step| (step, 0)))
                }));
            }
        }
        while let Some((target, source, from)) = moves.waiting.next(now) {
            let shard = moves.known.get(&source).map(|known| known.shard);
            let shard = shard.and_then(|id| led.iter().find(|shard| shard.id() == id)).cloned();
            let errand = Errand::Parked(target, source);
            under_way.push(Box::pin(async move {
                let Some(shard) = shard else { return (errand, Ok((Step::default(), 0))) };
                (errand, outbox::one_parked(queues, &shard, source, from).await)
            }));
        }
        let until = moves.paused.values().copied().chain(moves.waiting.next_at());
        let until = until.fold(now + PAUSE_MAX, Instant::min);
        tokio::select! {
            Some((errand, done)) = under_way.next(), if !under_way.is_empty() => {
                moves.ended(errand, done, Instant::now());
            }
            () = queues.dues.moved() => {}
            () = tokio::time::sleep_until(until) => {}
        }
    }
}

/// What is known of a queue with parked messages.
#[derive(Debug, Clone, Copy)]
struct Known {
    shard: ShardId,
    /// In which term this node has looked for whom they wait; `None`: it is to look again.
    term: Option<u64>,
    /// For how many they do.
    targets: usize,
}

/// How long a queue that refused something is left alone.
#[derive(Debug, Clone, Copy)]
struct Pauses {
    first: Duration,
    longest: Duration,
}

#[derive(Debug)]
struct Moves {
    /// Outboxes that are looked at.
    busy: HashSet<PartitionId>,
    /// Those that are not to be looked at before.
    paused: HashMap<PartitionId, Instant>,
    /// The outbox of each shard that had its turn last.
    last: HashMap<ShardId, PartitionId>,
    /// Each begins with another shard.
    round: usize,
    known: HashMap<PartitionId, Known>,
    waiting: Waiting,
}

impl Moves {
    fn new(pauses: Pauses) -> Self {
        let (busy, paused, last, known) = Default::default();
        Self { busy, paused, last, round: 0, known, waiting: Waiting::new(pauses) }
    }

    /// Looks who waits for whom, in queues where that may have changed.
    async fn find_parked(&mut self, queues: &Arc<Queues>, shard: &Shard) {
        let term = Some(shard.role().term);
        let changed =
            |queue: &PartitionId| self.known.get(queue).is_none_or(|known| known.term != term);
        for queue in queues.dues.parked(shard.id(), QUEUES_AT_ONCE, changed) {
            let (view, space) = shard.view();
            let known = Known { shard: shard.id(), term: None, targets: 0 };
            let known = self.known.entry(queue).or_insert(known);
            let mut after = None;
            loop {
                let limit = TARGETS_AT_ONCE;
                let found = rows::parked_targets(view.as_ref(), space, queue, after, limit);
                let Some(found) = sound(shard, found).await else { return };
                after = found.last().copied();
                for target in &found {
                    let only = (*target == NOWHERE).then_some(queue);
                    known.targets += usize::from(self.waiting.add((*target, only), queue));
                }
                if found.len() < limit {
                    break;
                }
            }
            known.term = term;
        }
    }

    fn ended(&mut self, errand: Errand, done: Result<(Step, u64), Error>, now: Instant) {
        let (Errand::Outbox(source) | Errand::Parked(_, source)) = errand;
        // It may wait for others now, or for one no more. What came to no answer may have been
        // done.
        let changed = match &done {
            Ok((step, _)) => step.parked || !step.more,
            Err(_) => matches!(errand, Errand::Outbox(_)),
        };
        if changed && let Some(known) = self.known.get_mut(&source) {
            known.term = None;
        }
        match errand {
            Errand::Outbox(queue) => {
                self.busy.remove(&queue);
                match done {
                    Ok((Step { more: true, .. }, _)) => return,
                    // It is led elsewhere by now, or this node's catalog doesn't know it (yet).
                    Ok(_) => {}
                    Err(error) => tracing::warn!(
                        %queue, %error,
                        "messages can't be moved to another queue yet; they are kept, and tried \
                         again"
                    ),
                }
                self.paused.insert(queue, now + self.waiting.pauses.first);
            }
            Errand::Parked(target, source) => {
                if let Err(error) = &done {
                    tracing::debug!(%source, target = %target.0, %error, "messages go on waiting");
                }
                let done = done.map(|(step, number)| step.more.then_some(number));
                if self.waiting.ended(target, source, done.map_err(drop), now) {
                    self.forget(source);
                }
            }
        }
    }

    /// One queue less has messages of another one to wait for.
    fn forget(&mut self, source: PartitionId) {
        let Some(known) = self.known.get_mut(&source) else { return };
        known.targets -= 1;
        if known.targets == 0 {
            self.known.remove(&source);
        }
    }
}

/// Queues that didn't take messages, and those whose messages wait for them.
#[derive(Debug)]
struct Waiting {
    pauses: Pauses,
    queues: HashMap<Target, Queue>,
    /// When they are asked next; those that are asked now are not among them.
    due: BTreeSet<(Instant, Target)>,
}

#[derive(Debug)]
struct Queue {
    /// Whose messages wait, and the number from which on they are.
    sources: BTreeMap<PartitionId, u64>,
    /// The one that had its turn last.
    last: PartitionId,
    /// How many messages it is offered at a time.
    at_once: usize,
    pause: Duration,
}

impl Waiting {
    fn new(pauses: Pauses) -> Self {
        let (queues, due) = Default::default();
        Self { pauses, queues, due }
    }

    /// Returns whether that was new.
    fn add(&mut self, target: Target, source: PartitionId) -> bool {
        let Self { pauses: Pauses { first, .. }, queues, due } = self;
        let queue = queues.entry(target).or_insert_with(|| {
            // It has just refused something, or nobody has asked it for long.
            due.insert((Instant::now() + *first, target));
            let (sources, last) = (BTreeMap::new(), PartitionId(0));
            Queue { sources, last, at_once: 1, pause: *first }
        });
        let is_new = !queue.sources.contains_key(&source);
        queue.sources.entry(source).or_insert(0);
        is_new
    }

    /// As many are asked at this moment as may be: an answer comes before anybody's turn does.
    fn is_busy(&self) -> bool {
        self.queues.len() - self.due.len() >= PROPOSALS_AT_ONCE
    }

    /// Whose turn it is, if a queue is to be asked now and not too many are.
    fn next(&mut self, now: Instant) -> Option<(Target, PartitionId, From)> {
        if self.is_busy() {
            return None;
        }
        let (_, target) = *self.due.first().filter(|(at, _)| *at <= now)?;
        self.due.pop_first();
        let queue = self.queues.get_mut(&target).expect("it is due");
        let behind = queue.sources.range(PartitionId(queue.last.0 + 1)..).next();
        let (source, number) = behind.or_else(|| queue.sources.first_key_value())?;
        queue.last = *source;
        let from = From { target: target.0, number: *number, at_once: queue.at_once };
        Some((target, *source, from))
    }

    fn next_at(&self) -> Option<Instant> {
        self.due.first().filter(|_| !self.is_busy()).map(|(at, _)| *at)
    }

    /// `done`: from which number on there are more; none, if there are no more; or the queue takes
    /// nothing yet. Returns whether the source has left.
    fn ended(
        &mut self,
        target: Target,
        source: PartitionId,
        done: Result<Option<u64>, ()>,
        now: Instant,
    ) -> bool {
        let queue = self.queues.get_mut(&target).expect("it is asked");
        let mut at = now;
        match done {
            Ok(Some(number)) => {
                queue.sources.insert(source, number);
                queue.at_once = (queue.at_once * 4).min(MOVED_AT_ONCE);
                queue.pause = Duration::ZERO;
            }
            Ok(None) => drop(queue.sources.remove(&source)),
            Err(()) => {
                queue.at_once = 1;
                queue.pause = (queue.pause * 2).clamp(self.pauses.first, self.pauses.longest);
                at += queue.pause;
            }
        }
        if queue.sources.is_empty() {
            self.queues.remove(&target);
        } else {
            self.due.insert((at, target));
        }
        done == Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGET: Target = (PartitionId(9), None);
    const ONE: PartitionId = PartitionId(1);
    const TWO: PartitionId = PartitionId(2);
    const FIRST: Duration = Duration::from_secs(1);

    fn waiting() -> Waiting {
        Waiting::new(Pauses { first: FIRST, longest: Duration::from_secs(8) })
    }

    fn turn(waiting: &mut Waiting, at: Instant) -> Option<(PartitionId, usize)> {
        waiting.next(at).map(|(_, source, from)| (source, from.at_once))
    }

    #[tokio::test(start_paused = true)]
    async fn one_asks_for_all_and_then_they_have_their_turns() {
        let mut waiting = waiting();
        let begin = Instant::now();
        assert!(waiting.add(TARGET, ONE) && waiting.add(TARGET, TWO) && !waiting.add(TARGET, ONE));
        assert_eq!(turn(&mut waiting, begin), None, "it has just refused");
        let mut at = begin + FIRST;
        for (source, pause_s) in [(ONE, 2), (TWO, 4), (ONE, 8), (TWO, 8)] {
            assert_eq!(turn(&mut waiting, at), Some((source, 1)));
            assert_eq!(turn(&mut waiting, at), None, "it is asked once at a time");
            assert!(!waiting.ended(TARGET, source, Err(()), at));
            at += Duration::from_secs(pause_s);
            assert_eq!(waiting.next_at(), Some(at));
        }
        for (source, at_once) in [(ONE, 1), (TWO, 4), (ONE, 16)] {
            assert_eq!(turn(&mut waiting, at), Some((source, at_once)));
            assert!(!waiting.ended(TARGET, source, Ok(Some(7)), at));
        }
        assert_eq!(turn(&mut waiting, at), Some((TWO, 64)));
        assert!(waiting.ended(TARGET, TWO, Ok(None), at));
        assert_eq!(waiting.next(at).map(|(_, source, from)| (source, from.number)), Some((ONE, 7)));
        assert!(waiting.ended(TARGET, ONE, Ok(None), at));
        assert_eq!((waiting.next_at(), waiting.queues.len()), (None, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn no_more_are_asked_at_a_time_than_may_be() {
        let mut waiting = waiting();
        let count = 2 * PROPOSALS_AT_ONCE as u64;
        for target in 0..count {
            waiting.add((PartitionId(target), None), ONE);
        }
        let at = Instant::now() + FIRST;
        let asked = std::iter::from_fn(|| waiting.next(at)).count();
        assert_eq!(asked, PROPOSALS_AT_ONCE);
        assert_eq!(waiting.next_at(), None, "nothing is to be done before an answer comes");
        waiting.ended((PartitionId(0), None), ONE, Err(()), at);
        assert_eq!(waiting.next_at(), Some(at));
    }
}
