//! Background task that moves messages between queues, for example to dead-letter them. Each source
//! queue is scheduled separately. Messages that a target queue does not accept are parked (set
//! aside) and retried later.
//!
//! A target queue that does not accept messages is retried with exponential backoff, from one
//! source queue at a time. Once it accepts them, its source queues are served round-robin. The cost
//! does not grow with the number of waiting messages.
//!
//! Memory: about 100 bytes per paused outbox, and per pair of source and target with parked
//! messages.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_base::{Backoff, Error};
use kontiki_raft::Shard;
use kontiki_shards::check_corruption;
use kontiki_state::queue::read as rows;
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

use crate::limits::PROPOSALS_MAX;
use crate::state::Queues;
use crate::transfer::outbox;
use crate::transfer::outbox::{MISSING_TARGET, NO_ROUTE, ParkedCursor, Step, TRANSFER_BATCH_MAX};
use crate::transfer::routing::Routing;

/// The longest pause between two scans for messages to move.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// Maximum number of queues per shard that one scan checks for messages whose move to another queue
/// must be retried.
const QUEUES_PER_SCAN: usize = 256;
/// Page size for listing the target queues to which a queue must retry moving messages.
const TARGETS_PER_PAGE: usize = 1_000;

/// One unit of work in moving messages between queues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TransferJob {
    /// Move a queue's outgoing messages, such as dead letters, to their target queues.
    Outbox(PartitionId),
    /// Retry moving the messages of a queue that the given target did not accept earlier.
    Parked(Target, PartitionId),
}

/// The queue to which messages must be moved. For messages without a destination, it is
/// `MISSING_TARGET` or `NO_ROUTE`, paired with their source queue.
type Target = (PartitionId, Option<PartitionId>);

type JobFuture<'a> = BoxFuture<'a, (TransferJob, Result<(Step, u64), Error>)>;

pub(crate) async fn run(queues: &Arc<Queues>) {
    let timers = &queues.node.options.timers;
    let backoff = Backoff::from_millis(timers.refused_again_ms, timers.refused_again_ms_max);
    let mut state = TransferState::new(backoff);
    let mut in_flight: FuturesUnordered<JobFuture<'_>> = FuturesUnordered::new();
    let mut next_scan = Instant::now();
    let (mut catalog, mut was_changing) = (queues.node.catalog.watch(), false);
    loop {
        let now = Instant::now();
        // A fenced cluster would refuse and log every transfer.
        let is_fenced = queues.node.catalog.read(|catalog| catalog.fence().is_some());
        let led = if is_fenced { Vec::new() } else { queues.node.led_shards() };
        if now >= next_scan {
            next_scan = now + PAUSE_MAX;
            // Wait until the changes have ended, because an application binds one queue at a time.
            let is_changing = catalog.borrow_and_update().has_changed();
            if std::mem::replace(&mut was_changing, is_changing) && !is_changing {
                state.retries.reset_backoff(|source| has_destination(queues, source));
                state.retries.start_passes(|source| Routing::of(queues, source));
            }
            std::mem::take(&mut *queues.parked.changed())
                .into_iter()
                .for_each(|it| state.reload(it));
            for shard in &led {
                state.find_parked(queues, shard).await;
            }
        }
        state.paused.retain(|_, at| *at > now);
        state.damaged.retain(|_, at| *at > now);
        state.round = state.round.wrapping_add(1);
        for shard in led.iter().cycle().skip(state.round % led.len().max(1)).take(led.len()) {
            let capacity = PROPOSALS_MAX.saturating_sub(state.busy.len());
            let free = |queue: &PartitionId| {
                !state.busy.contains(queue) && !state.paused.contains_key(queue)
            };
            let last = state.last.get(&shard.id()).copied().unwrap_or(PartitionId(0));
            for queue in queues.timers.moving(shard.id(), last, capacity, free) {
                state.busy.insert(queue);
                state.last.insert(shard.id(), queue);
                let shard = shard.clone();
                in_flight.push(Box::pin(async move {
                    let done = outbox::transfer_head(queues, &shard, queue).await;
                    (TransferJob::Outbox(queue), done.map(|step| (step, 0)))
                }));
            }
        }
        while let Some((target, source, from)) = state.retries.next(now) {
            let shard = state.known.get(&source).map(|known| known.shard);
            let shard = shard.and_then(|id| led.iter().find(|shard| shard.id() == id)).cloned();
            let job = TransferJob::Parked(target, source);
            in_flight.push(Box::pin(async move {
                let Some(shard) = shard else { return (job, Ok((Step::default(), 0))) };
                let _shared = queues.parked.retries.read().await;
                (job, outbox::one_parked(queues, &shard, source, from).await)
            }));
        }
        let until = state.paused.values().copied().chain(state.retries.next_at());
        let until = until.fold(now + PAUSE_MAX, Instant::min);
        tokio::select! {
            Some((job, done)) = in_flight.next(), if !in_flight.is_empty() => {
                state.finish(job, done, Instant::now());
            }
            () = queues.timers.outbox_filled() => {}
            () = tokio::time::sleep_until(until) => {}
        }
    }
}

/// Whether a queue's dead-letter queue exists, or its dead-letter exchange has a binding. An early
/// retry would otherwise drop the dead letters of an exchange that is about to be bound.
fn has_destination(queues: &Queues, source: PartitionId) -> bool {
    let Some(settings) = queues.queue_settings(source) else { return false };
    queues.node.catalog.read(|catalog| {
        let is_bound = |exchange| catalog.routes().count_from(exchange) > 0;
        settings.dead_letter.as_deref().is_some_and(|name| catalog.topic_named(name).is_some())
            || settings.dead_letter_exchange.as_deref().is_some_and(is_bound)
    })
}

/// The state of a queue that has messages to retry because their target queue did not accept them.
#[derive(Debug, Clone, Copy)]
struct ParkedSource {
    shard: ShardId,
    /// The Raft term in which this queue's list of retry targets was last loaded; `None` if it must
    /// be reloaded.
    term: Option<u64>,
    /// Number of target queues to which this queue must retry moving messages.
    targets: usize,
}

#[derive(Debug)]
struct TransferState {
    /// Source queues that have a move to another queue in flight.
    busy: HashSet<PartitionId>,
    /// Queues that must wait before moving more messages to other queues, and until when.
    paused: HashMap<PartitionId, Instant>,
    /// Queues that could not read a parked message, and until when scans omit them.
    damaged: HashMap<PartitionId, Instant>,
    /// For each shard, the queue whose outgoing messages were moved most recently. Used for
    /// round-robin order.
    last: HashMap<ShardId, PartitionId>,
    /// Number of scheduling passes so far. Rotates the shard that is served first.
    round: usize,
    known: HashMap<PartitionId, ParkedSource>,
    retries: ParkedTargets,
}

impl TransferState {
    fn new(backoff: Backoff) -> Self {
        let (busy, paused, damaged, last, known) = Default::default();
        Self { busy, paused, damaged, last, round: 0, known, retries: ParkedTargets::new(backoff) }
    }

    /// Finds the queues of a shard that have messages to retry, and schedules retries for the
    /// target queues that did not accept them.
    async fn find_parked(&mut self, queues: &Arc<Queues>, shard: &Shard) {
        let term = Some(shard.role().term);
        let changed = |queue: &PartitionId| {
            self.known
                .get(queue)
                .is_none_or(|known| (known.shard, known.term) != (shard.id(), term))
                && !self.damaged.contains_key(queue)
        };
        for queue in queues.timers.parked(shard.id(), QUEUES_PER_SCAN, changed) {
            let (view, space) = shard.view();
            let known = ParkedSource { shard: shard.id(), term: None, targets: 0 };
            let known = self.known.entry(queue).or_insert(known);
            known.shard = shard.id();
            let mut after = None;
            loop {
                let limit = TARGETS_PER_PAGE;
                let found = rows::parked_targets(view.as_ref(), space, queue, after, limit);
                let Some(found) = check_corruption(shard, found).await else { return };
                after = found.last().copied();
                for target in &found {
                    let only = [MISSING_TARGET, NO_ROUTE].contains(target).then_some(queue);
                    known.targets += usize::from(self.retries.add((*target, only), queue));
                }
                if found.len() < limit {
                    break;
                }
            }
            known.term = term;
        }
    }

    fn finish(&mut self, job: TransferJob, done: Result<(Step, u64), Error>, now: Instant) {
        let (TransferJob::Outbox(source) | TransferJob::Parked(_, source)) = job;
        // The set of target queues that this source must retry may have changed, even if the
        // command timed out. If so, reload it.
        let changed = match &done {
            Ok((step, _)) => step.parked || !step.more,
            Err(_) => matches!(job, TransferJob::Outbox(_)),
        };
        if changed {
            self.reload(source);
        }
        match job {
            TransferJob::Outbox(queue) => {
                self.busy.remove(&queue);
                match done {
                    Ok((Step { more: true, .. }, _)) => return,
                    // Nothing more can be moved now: another node leads the queue, or this node's
                    // catalog does not list it.
                    Ok(_) => {}
                    // A damaged batch is logged once, when it is found.
                    Err(error) if error.is_damaged_batch() || error.is_moved() => {}
                    Err(error) => tracing::warn!(
                        %queue, %error,
                        "failed to transfer messages to another queue; keeping them and retrying"
                    ),
                }
                self.paused.insert(queue, now + self.retries.backoff.first);
            }
            // The target has refused nothing, so its backoff must not slow down its other sources.
            // This source leaves the schedule until a later scan finds it again.
            TransferJob::Parked(target, _) if done.as_ref().is_err_and(Error::is_damaged_batch) => {
                self.retries.finish(target, source, Ok(None), now);
                self.remove_target(source);
                self.reload(source);
                self.damaged.insert(source, now + self.retries.backoff.first);
            }
            TransferJob::Parked(target, source) => {
                if let Err(error) = &done {
                    tracing::debug!(%source, to = %target.0, %error, "messages remain parked");
                }
                let split = done.as_ref().is_ok_and(|(step, _)| step.split);
                let done = done.map(|(step, number)| step.more.then_some(number));
                if self.retries.finish(target, source, done.map_err(drop), now) {
                    self.remove_target(source);
                }
                if split && let Some(state) = self.retries.queues.get_mut(&target) {
                    state.batch_size = 1;
                }
            }
        }
    }

    /// Makes the next scan load the targets of `source` again.
    fn reload(&mut self, source: PartitionId) {
        if let Some(known) = self.known.get_mut(&source) {
            known.term = None;
        }
    }

    /// Records that `source` has one target queue fewer to retry. Forgets `source` when none
    /// remain.
    fn remove_target(&mut self, source: PartitionId) {
        let Some(known) = self.known.get_mut(&source) else { return };
        known.targets -= 1;
        if known.targets == 0 {
            self.known.remove(&source);
        }
    }
}

/// The retry schedule of target queues that have rejected moved messages.
#[derive(Debug)]
struct ParkedTargets {
    backoff: Backoff,
    queues: HashMap<Target, TargetState>,
    /// When to retry moving messages to each target queue. A target is absent while its retry is
    /// running.
    due: BTreeSet<(Instant, Target)>,
}

#[derive(Debug)]
struct TargetState {
    /// The queues that have messages to retry for this target queue, each with the position of its
    /// next such message.
    sources: BTreeMap<PartitionId, u64>,
    /// The source queue whose messages were retried most recently. Used for round-robin order.
    last: PartitionId,
    /// Number of messages to send to the target queue in the next attempt.
    batch_size: usize,
    pause: Duration,
    /// The remaining passes over all dead letters without a route. Other retries read the oldest.
    passes: u8,
    /// The routing for which the latest pass was started; `None` until the catalog changes.
    routing: Option<Box<Routing>>,
}

impl ParkedTargets {
    fn new(backoff: Backoff) -> Self {
        let (queues, due) = Default::default();
        Self { backoff, queues, due }
    }

    /// Records that the queue `source` has messages to retry, which the queue `target` did not
    /// accept. Returns whether this pair is new.
    fn add(&mut self, target: Target, source: PartitionId) -> bool {
        let Self { queues, due, .. } = self;
        let queue = queues.entry(target).or_insert_with(|| {
            // Retry at once, because messages that had another target have not tried this one yet.
            due.insert((Instant::now(), target));
            let (sources, last) = (BTreeMap::new(), PartitionId(0));
            TargetState {
                sources,
                last,
                batch_size: 1,
                pause: Duration::ZERO,
                passes: 1,
                routing: None,
            }
        });
        let is_new = !queue.sources.contains_key(&source);
        queue.sources.entry(source).or_insert(0);
        is_new
    }

    /// Shortens the pause to the first one for the source queues that lacked a destination and now
    /// have one.
    fn reset_backoff(&mut self, has_destination: impl Fn(PartitionId) -> bool) {
        for (mut at, target) in std::mem::take(&mut self.due) {
            if target.1.is_some_and(&has_destination) {
                let queue = self.queues.get_mut(&target).expect("every due target has an entry");
                at -= std::mem::take(&mut queue.pause).saturating_sub(self.backoff.first);
            }
            self.due.insert((at, target));
        }
    }

    /// Starts a pass for the source queues whose routing has changed. A pass reads every waiting
    /// dead letter, which is too much work for other catalog changes.
    fn start_passes(&mut self, routing_of: impl Fn(PartitionId) -> Routing) {
        let waiting = self.queues.iter_mut().filter(|(it, _)| it.0 == NO_ROUTE);
        for (source, queue) in waiting.filter_map(|(it, queue)| Some((it.1?, queue))) {
            let routing = routing_of(source);
            if queue.routing.as_deref() != Some(&routing) {
                queue.routing = Some(Box::new(routing));
                // A running pass may be beyond the dead letters that now have a route.
                queue.passes = 1 + u8::from(queue.passes > 0);
            }
        }
    }

    /// Whether the maximum number of retries to move messages between queues is already running.
    fn is_busy(&self) -> bool {
        self.queues.len() - self.due.len() >= PROPOSALS_MAX
    }

    /// Picks the source and target queue for the next retry of moving messages. Returns `None` if
    /// no retry is due or too many are running.
    fn next(&mut self, now: Instant) -> Option<(Target, PartitionId, ParkedCursor)> {
        if self.is_busy() {
            return None;
        }
        let (_, target) = *self.due.first().filter(|(at, _)| *at <= now)?;
        self.due.pop_first();
        let queue = self.queues.get_mut(&target).expect("every due target has an entry");
        let behind = queue.sources.range(PartitionId(queue.last.0 + 1)..).next();
        let (source, number) = behind.or_else(|| queue.sources.first_key_value())?;
        queue.last = *source;
        let (batch_size, has_new_routes) = (queue.batch_size, queue.passes > 0);
        let from = ParkedCursor { target: target.0, number: *number, batch_size, has_new_routes };
        Some((target, *source, from))
    }

    fn next_at(&self) -> Option<Instant> {
        self.due.first().filter(|_| !self.is_busy()).map(|(at, _)| *at)
    }

    /// Records the result of retrying a move from `source` to `target`, and returns whether that
    /// pair was removed from the schedule. `done` is the next message's position, `None` if none
    /// remain, or `Err` if the target did not accept them.
    fn finish(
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
                queue.batch_size = (queue.batch_size * 4).min(TRANSFER_BATCH_MAX);
                queue.pause = Duration::ZERO;
            }
            Ok(None) => drop(queue.sources.remove(&source)),
            Err(()) => {
                if target.0 == NO_ROUTE {
                    queue.sources.insert(source, 0);
                    queue.passes = queue.passes.saturating_sub(1);
                }
                queue.batch_size = 1;
                queue.pause = self.backoff.after(queue.pause);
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
    use kontiki_base::{Code, Kind};

    use super::*;

    const TARGET: Target = (PartitionId(9), None);
    const ONE: PartitionId = PartitionId(1);
    const TWO: PartitionId = PartitionId(2);
    const FIRST: Duration = Duration::from_secs(1);

    fn retries() -> ParkedTargets {
        ParkedTargets::new(Backoff::new(FIRST, Duration::from_secs(8)))
    }

    fn turn(retries: &mut ParkedTargets, at: Instant) -> Option<(PartitionId, usize)> {
        retries.next(at).map(|(_, source, from)| (source, from.batch_size))
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejecting_target_backs_off_and_then_sources_take_turns() {
        let mut retries = retries();
        let begin = Instant::now();
        assert!(retries.add(TARGET, ONE) && retries.add(TARGET, TWO) && !retries.add(TARGET, ONE));
        let mut at = begin;
        for (source, pause_s) in [ONE, TWO].into_iter().cycle().zip([1, 2, 4, 8, 8, 8]) {
            assert_eq!(turn(&mut retries, at), Some((source, 1)));
            assert_eq!(turn(&mut retries, at), None, "one attempt per target at a time");
            assert!(!retries.finish(TARGET, source, Err(()), at));
            at += Duration::from_secs(pause_s);
            assert_eq!(retries.next_at(), Some(at));
        }
        for (source, batch_size) in [(ONE, 1), (TWO, 4), (ONE, 16)] {
            assert_eq!(turn(&mut retries, at), Some((source, batch_size)));
            assert!(!retries.finish(TARGET, source, Ok(Some(7)), at));
        }
        assert_eq!(turn(&mut retries, at), Some((TWO, 64)));
        assert!(retries.finish(TARGET, TWO, Ok(None), at));
        assert_eq!(retries.next(at).map(|(_, source, from)| (source, from.number)), Some((ONE, 7)));
        assert!(retries.finish(TARGET, ONE, Ok(None), at));
        assert_eq!((retries.next_at(), retries.queues.len()), (None, 0));
    }

    /// Without a catalog, an attempt returns at once. A retry without a pause would never yield.
    #[tokio::test(start_paused = true)]
    async fn an_outbox_is_paused_after_an_attempt_without_progress() {
        let (mut state, at) = (TransferState::new(retries().backoff), Instant::now());
        state.finish(TransferJob::Outbox(ONE), Ok((Step::default(), 0)), at);
        state.finish(TransferJob::Outbox(TWO), Ok((Step { more: true, ..Step::default() }, 0)), at);
        assert_eq!(state.paused, HashMap::from([(ONE, at + FIRST)]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_batch_does_not_delay_the_other_sources_of_its_target() {
        let mut state = TransferState::new(retries().backoff);
        assert!(state.retries.add(TARGET, ONE) && state.retries.add(TARGET, TWO));
        let at = Instant::now();
        assert_eq!(turn(&mut state.retries, at), Some((ONE, 1)));
        let lost = Error::new(Kind::Conflict, Code::BATCH_LOST, "lost");
        state.finish(TransferJob::Parked(TARGET, ONE), Err(lost), at);
        for batch_size in [1, 4, 16] {
            assert_eq!(turn(&mut state.retries, at), Some((TWO, batch_size)));
            state.retries.finish(TARGET, TWO, Ok(Some(7)), at);
        }
        assert_eq!(state.damaged.get(&ONE), Some(&(at + FIRST)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_destination_ends_the_backoff_but_keeps_the_first_pause() {
        let (mut retries, target) = (retries(), (MISSING_TARGET, Some(ONE)));
        retries.add(target, ONE);
        let mut at = Instant::now();
        for _ in 0..5 {
            at = retries.next_at().unwrap();
            turn(&mut retries, at).unwrap();
            retries.finish(target, ONE, Err(()), at);
        }
        for (has_destination, pause) in [(false, 8 * FIRST), (true, FIRST), (true, FIRST)] {
            retries.reset_backoff(|_| has_destination);
            assert_eq!(retries.next_at(), Some(at + pause));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_unrelated_catalog_change_starts_no_pass() {
        let (mut retries, target) = (retries(), (NO_ROUTE, Some(ONE)));
        retries.add(target, ONE);
        for is_pass in [true, true, false, false] {
            retries.start_passes(|_| Routing::default());
            let at = retries.next_at().unwrap();
            assert_eq!(retries.next(at).unwrap().2.has_new_routes, is_pass);
            retries.finish(target, ONE, Err(()), at);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn in_flight_attempts_are_limited() {
        let mut retries = retries();
        let count = 2 * PROPOSALS_MAX as u64;
        for target in 0..count {
            retries.add((PartitionId(target), None), ONE);
        }
        let at = Instant::now();
        let started = std::iter::from_fn(|| retries.next(at)).count();
        assert_eq!(started, PROPOSALS_MAX);
        assert_eq!(retries.next_at(), None, "no timer while at the in-flight limit");
        retries.finish((PartitionId(0), None), ONE, Err(()), at);
        assert_eq!(retries.next_at(), Some(at));
    }
}
