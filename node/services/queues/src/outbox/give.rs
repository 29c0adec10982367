//! Transfers messages to all their targets, then removes them from the source. Messages that a
//! target rejects are parked: set aside for a later retry.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt as _};
use kontiki_shards::batch;
use kontiki_shards::{Error, Kind, Place};
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::queue::{
    Attributes, Command, Dropped, Enqueue, Gapped, Origin, ParkedFor, Reply, Shared,
};
use kontiki_storage::id::PartitionId;
use tokio::time::Instant;

use crate::limits::ASKED;
use crate::limits::PROPOSALS_AT_ONCE;
use crate::lookup::misunderstood;
use crate::outbox::plan::{Run, Target};
use crate::outbox::{Goal, Leaving, Source, Step, Way};
use crate::requests::waits_until;
use crate::send::{asked, may_be_one};
use crate::state::Queues;

/// How long the outbox retries an unreachable target before it parks the messages.
const PATIENCE_MS: i64 = 5_000;

/// A target that did not get the messages. `None`: skipped, since it has earlier parked messages.
type Refusal = (PartitionId, Option<Error>);

/// Transfers all messages or only the first, or parks them for the targets that reject them.
pub(super) async fn deliver(
    queues: &Arc<Queues>,
    source: &Source<'_>,
    way: &Way,
    mut run: Run,
) -> Result<Step, Error> {
    let is_queue = |target: &Target| !target.is_stream;
    let mut refusals = give(queues, source, way, &run, is_queue).await?;
    let may_be_one = |(_, error): &Refusal| error.as_ref().is_some_and(may_be_one);
    if run.messages.len() > 1 && refusals.iter().any(may_be_one) {
        // Retry with one message: the batch may contain duplicates of an earlier transfer, exceed
        // the target's capacity, or have a single invalid message.
        let others = run.messages.split_off(1);
        let again = give(queues, source, way, &run, is_queue).await?;
        if refusals.iter().all(|(queue, _)| again.iter().any(|(other, _)| other == queue)) {
            // The same targets reject even one message, so handle the whole batch together.
            run.messages.extend(others);
        }
        refusals = again;
    }
    let since_ms = run.messages[0].0.outgoing.since_ms;
    let waited_ms = source.shard.time_ms().saturating_sub(since_ms);
    let parks = way.parked.is_none() && queues.node.is_at(FeatureLevel::PARKING);
    let waits = |error: &Error| parks && is_to_wait(error, waited_ms);
    if let Some(at) =
        (refusals.iter()).position(|(_, error)| error.as_ref().is_some_and(|error| !waits(error)))
    {
        let (_, error) = refusals.swap_remove(at);
        return Err(error.unwrap_or_else(|| Error::internal("transfer rejected without an error")));
    }
    // Streams do not deduplicate, so write to them last, once no queue can force a retry.
    for refusal in give(queues, source, way, &run, |target| target.is_stream).await? {
        match refusal {
            (_, Some(error)) if !parks => return Err(error),
            refusal => refusals.push(refusal),
        }
    }
    if refusals.is_empty() {
        return depart(queues, source, way, &run).await;
    }
    if let Some((_, Some(error))) = refusals.first() {
        tracing::warn!(
            queue = source.name, %error,
            "target did not accept messages; parking them so that other transfers continue"
        );
    }
    let shared = (run.targets.len() > refusals.len()).then_some(Shared::Yes);
    let refused = refusals.into_iter().map(|(queue, _)| queue).collect();
    let messages: Vec<Leaving> = run.messages.into_iter().map(|(message, _)| message).collect();
    source.park(queues, way, &messages, refused, shared).await
}

/// Whether to park messages after this error. If they did arrive, the target deduplicates them.
fn is_to_wait(error: &Error, waited_ms: i64) -> bool {
    let is_full = error.kind == Kind::Throttled && error.code.is_of_a_state_machine();
    is_full || error.is_retryable() && waited_ms > PATIENCE_MS
}

/// Sends messages to the targets that match `chosen`. Returns the targets that did not get them.
async fn give(
    queues: &Arc<Queues>,
    source: &Source<'_>,
    way: &Way,
    run: &Run,
    chosen: fn(&Target) -> bool,
) -> Result<Vec<Refusal>, Error> {
    let deadline = Instant::now() + ASKED;
    let mut refusals = Vec::new();
    let mut given: Vec<BoxFuture<'_, Option<Refusal>>> = Vec::with_capacity(run.targets.len());
    for target in run.targets.iter().filter(|target| chosen(target)) {
        let queue = target.place.partition;
        if way.parked.is_none() && source.has_parked(queue)? {
            refusals.push((queue, None));
            continue;
        }
        given.push(Box::pin(async move {
            let given = give_one(queues, source, way, run, target, deadline).await;
            given.err().map(|error| (queue, Some(error)))
        }));
    }
    let given = stream::iter(given).buffer_unordered(PROPOSALS_AT_ONCE);
    // Try every target even if one fails, so that only the failed ones need a retry.
    refusals.extend(given.filter_map(std::future::ready).collect::<Vec<_>>().await);
    Ok(refusals)
}

/// Whether messages stay in the source until a `Transferred` command. Otherwise, if the target is
/// on the same shard, the command that enqueues them also removes them from the source.
fn stays(way: &Way, run: &Run) -> Option<Shared> {
    let has_stream = run.targets.iter().any(|target| target.is_stream);
    (has_stream || run.targets.len() > 1 || way.parked.is_some()).then_some(Shared::Yes)
}

/// Removes messages from the source after they reached all targets, or if they have no target.
async fn depart(
    queues: &Arc<Queues>,
    source: &Source<'_>,
    way: &Way,
    run: &Run,
) -> Result<Step, Error> {
    let dropped = (run.targets.is_empty() && !way.shared).then_some(Dropped::Unroutable);
    let (first, last) = (&run.messages[0].0, &run.messages[run.messages.len() - 1].0);
    let metrics = &queues.metrics.queue;
    let is_wanted = first.outgoing.transfer.wanted().is_some();
    let counter = match &way.goal {
        Goal::Back => &metrics.came_back,
        Goal::Queue(_) | Goal::Exchange { .. } if is_wanted => &metrics.redriven,
        Goal::Queue(_) | Goal::Exchange { .. } => &metrics.dead_lettered,
    };
    if way.parked.is_none() && dropped.is_none() {
        let count = run.messages.len() as u64;
        counter.inc_by(count);
        if !is_wanted && way.goal != Goal::Back {
            metrics.dead_letters.add(source.queue, count);
        }
    }
    let here = run.targets.first().map(|target| target.place.shard) == Some(source.shard.id());
    if here && stays(way, run).is_none() {
        return Ok(Step::done());
    }
    let (queue, through) = (source.queue, last.number);
    let parked = way.parked.map(|target| ParkedFor { target, first: first.number });
    let command = Command::Transferred { queue, through, dropped, parked };
    let deadline = Instant::now() + ASKED;
    let reply = queues.node.ask_queue(source.shard.id(), command, Vec::new(), deadline).await?;
    let Reply::Transferred { removed } = reply else { return Err(misunderstood(&reply)) };
    if way.parked.is_some() && dropped.is_none() {
        // A message with several targets is counted when it reaches the last one.
        counter.inc_by(removed);
    }
    if run.goes_round {
        queues.metrics.queue.went_round.inc_by(removed);
        tracing::warn!(
            queue = source.name, offset = %first.outgoing.offset, count = removed,
            "dropped dead letters caught in a dead-letter cycle"
        );
    } else if dropped.is_some() {
        queues.metrics.unroutable_dead_letters.inc_by(removed);
    }
    Ok(Step::done())
}

async fn give_one(
    queues: &Arc<Queues>,
    source: &Source<'_>,
    way: &Way,
    run: &Run,
    target: &Target,
    deadline: Instant,
) -> Result<(), Error> {
    let records = run.messages.iter().map(|(_, record)| record);
    if target.is_stream {
        let appended = queues.append_records(target.place, records.collect(), deadline).await;
        return appended.map(drop).map_err(|it| it.about(format_args!("topic {}", target.name)));
    }
    let mut attributes = Vec::new();
    let Place { partition, shard, .. } = target.place;
    for (number, (message, record)) in (0..).zip(&run.messages) {
        let own = &message.outgoing.message;
        // Read the headers: the source may not have stored a priority or group that the target
        // uses.
        let (priority, group) = asked(&record.headers);
        let priority = priority.unwrap_or(u8::MAX - own.class);
        let group = group.or(own.group).filter(|_| target.grouped);
        // Only a message that returns to its own queue keeps its expiry time.
        let expires_at_ms = match message.outgoing.transfer.wanted() {
            _ if partition == source.queue => own.expires_ms,
            // A redriven request expires at its caller's deadline.
            Some(_) => waits_until(&record.headers).map(|at| queues.node.raft.time_at_wall_ms(at)),
            None => None,
        };
        let own = Attributes { number, priority, group, expires_at_ms, ..Attributes::default() };
        if own != (Attributes { number, ..Attributes::default() }) {
            attributes.push(own);
        }
    }
    let (header, payload) = batch::moved(records.clone())?;
    let sizes = queues.sizes(partition, records);
    let (first, last) = (&run.messages[0].0, &run.messages[run.messages.len() - 1].0);
    let gapped = Gapped { through: last.known_as, renumbered: way.renumbered };
    let origin = Some(Origin {
        queue: source.queue,
        first_sequence: first.known_as,
        shared: stays(way, run),
        gapped: way.parked.map(|_| gapped),
    });
    let enqueue = Enqueue { queue: partition, payload: 0, header, attributes, origin, sizes };
    let bytes = payload.len();
    let asked = queues.node.ask_queue(shard, Command::Enqueue(enqueue), vec![payload], deadline);
    asked.await.map_err(|error| error.about(format_args!("queue {}", target.name)))?;
    queues.traffic.came(target.place.topic, bytes);
    Ok(())
}
