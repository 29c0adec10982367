//! Background task that transfers messages between queues. Outboxes are scheduled per source queue;
//! parked messages (set aside until their target accepts them) are scheduled per target.
//!
//! A target that rejects messages is retried with exponential backoff, for one source at a time.
//! Once it accepts, all sources take turns. The cost is independent of the number parked.
//!
//! Memory: about 100 bytes per paused outbox, and per pair of source and target with parked
//! messages.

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

/// The longest pause between two scans.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// Maximum number of queues per shard that one scan for parked messages reads.
const QUEUES_AT_ONCE: usize = 256;
/// Page size for reading the targets of a queue's parked messages.
const TARGETS_AT_ONCE: usize = 1_000;

/// One unit of transfer work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Errand {
    /// The outbox of a queue.
    Outbox(PartitionId),
    /// The messages that a source queue has parked for a target.
    Parked(Target, PartitionId),
}

/// The target of parked messages: a queue, or `NOWHERE` and the source that has no destination.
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

/// Scan state of a source queue with parked messages.
#[derive(Debug, Clone, Copy)]
struct Known {
    shard: ShardId,
    /// The term in which this node read the queue's targets; `None`: they must be read again.
    term: Option<u64>,
    /// Number of targets for which the queue has parked messages.
    targets: usize,
}

/// Backoff bounds for a target that rejected messages.
#[derive(Debug, Clone, Copy)]
struct Pauses {
    first: Duration,
    longest: Duration,
}

#[derive(Debug)]
struct Moves {
    /// Outboxes with a transfer in flight.
    busy: HashSet<PartitionId>,
    /// Paused outboxes, with the time at which each resumes.
    paused: HashMap<PartitionId, Instant>,
    /// The outbox served last on each shard, for round-robin order.
    last: HashMap<ShardId, PartitionId>,
    /// Round counter, so that each round starts with a different shard.
    round: usize,
    known: HashMap<PartitionId, Known>,
    waiting: Waiting,
}

impl Moves {
    fn new(pauses: Pauses) -> Self {
        let (busy, paused, last, known) = Default::default();
        Self { busy, paused, last, round: 0, known, waiting: Waiting::new(pauses) }
    }

    /// Reads the targets of parked messages, for the queues where they may have changed.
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
        // The source's targets may have changed. A command that timed out may have been applied.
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
                    // Another node leads the queue now, or it is not in the local catalog (yet).
                    Ok(_) => {}
                    Err(error) => tracing::warn!(
                        %queue, %error,
                        "failed to transfer messages to another queue; keeping them and retrying"
                    ),
                }
                self.paused.insert(queue, now + self.waiting.pauses.first);
            }
            Errand::Parked(target, source) => {
                if let Err(error) = &done {
                    tracing::debug!(%source, target = %target.0, %error, "messages remain parked");
                }
                let done = done.map(|(step, number)| step.more.then_some(number));
                if self.waiting.ended(target, source, done.map_err(drop), now) {
                    self.forget(source);
                }
            }
        }
    }

    /// Decrements a source's target count, and removes its entry at zero.
    fn forget(&mut self, source: PartitionId) {
        let Some(known) = self.known.get_mut(&source) else { return };
        known.targets -= 1;
        if known.targets == 0 {
            self.known.remove(&source);
        }
    }
}

/// The retry schedule of targets that have parked messages.
#[derive(Debug)]
struct Waiting {
    pauses: Pauses,
    queues: HashMap<Target, Queue>,
    /// The next retry time of each target, except those with an attempt in flight.
    due: BTreeSet<(Instant, Target)>,
}

#[derive(Debug)]
struct Queue {
    /// The sources with parked messages, each with the number of its next message.
    sources: BTreeMap<PartitionId, u64>,
    /// The source served last, for round-robin order.
    last: PartitionId,
    /// Number of messages to offer in the next attempt.
    at_once: usize,
    pause: Duration,
}

impl Waiting {
    fn new(pauses: Pauses) -> Self {
        let (queues, due) = Default::default();
        Self { pauses, queues, due }
    }

    /// Records that a source has parked messages for a target. Returns whether the pair is new.
    fn add(&mut self, target: Target, source: PartitionId) -> bool {
        let Self { pauses: Pauses { first, .. }, queues, due } = self;
        let queue = queues.entry(target).or_insert_with(|| {
            // Start with a pause: the target has probably just rejected a transfer.
            due.insert((Instant::now() + *first, target));
            let (sources, last) = (BTreeMap::new(), PartitionId(0));
            Queue { sources, last, at_once: 1, pause: *first }
        });
        let is_new = !queue.sources.contains_key(&source);
        queue.sources.entry(source).or_insert(0);
        is_new
    }

    /// Whether the limit on in-flight attempts is reached.
    fn is_busy(&self) -> bool {
        self.queues.len() - self.due.len() >= PROPOSALS_AT_ONCE
    }

    /// Starts the next attempt, if a target is due and the in-flight limit allows it.
    fn next(&mut self, now: Instant) -> Option<(Target, PartitionId, From)> {
        if self.is_busy() {
            return None;
        }
        let (_, target) = *self.due.first().filter(|(at, _)| *at <= now)?;
        self.due.pop_first();
        let queue = self.queues.get_mut(&target).expect("every due target has an entry");
        let behind = queue.sources.range(PartitionId(queue.last.0 + 1)..).next();
        let (source, number) = behind.or_else(|| queue.sources.first_key_value())?;
        queue.last = *source;
        let from = From { target: target.0, number: *number, at_once: queue.at_once };
        Some((target, *source, from))
    }

    fn next_at(&self) -> Option<Instant> {
        self.due.first().filter(|_| !self.is_busy()).map(|(at, _)| *at)
    }

    /// Records an attempt's result: the next message number, `None` if no messages remain, or an
    /// error if the target rejected them. Returns whether the source was removed.
    fn ended(
        &mut self,
        target: Target,
        source: PartitionId,
        done: Result<Option<u64>, ()>,
        now: Instant,
    ) -> bool {
        let queue = self.queues.get_mut(&target).expect("an in-flight target has an entry");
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
        assert_eq!(turn(&mut waiting, begin), None, "a new target starts with a pause");
        let mut at = begin + FIRST;
        for (source, pause_s) in [(ONE, 2), (TWO, 4), (ONE, 8), (TWO, 8)] {
            assert_eq!(turn(&mut waiting, at), Some((source, 1)));
            assert_eq!(turn(&mut waiting, at), None, "one attempt per target at a time");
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
        assert_eq!(waiting.next_at(), None, "no timer while at the in-flight limit");
        waiting.ended((PartitionId(0), None), ONE, Err(()), at);
        assert_eq!(waiting.next_at(), Some(at));
    }
}
