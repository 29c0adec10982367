//! Moves messages from a source queue to all their target queues, for example to dead-letter them.
//! Messages that a target rejects are parked: set aside for a later retry.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt as _};
use kontiki_base::trace::{MessageSpan, Operation};
use kontiki_base::{Error, Kind, batch};
use kontiki_records::BatchBuilder;
use kontiki_shards::PartitionLocation;
use kontiki_state::queue::tracking::{self, Aliases, Bucket};
use kontiki_state::queue::{
    Attributes, Command, DropReason, Enqueue, Origin, ParkedRange, Reply, Shared, SparseRange,
};
use kontiki_storage::id::PartitionId;
use tokio::time::Instant;

use crate::limits::{PROPOSALS_MAX, STEP_TIMEOUT};
use crate::lookup::unexpected_reply;
use crate::messages::envelope::sent_expiry_ms;
use crate::messages::keys::take_bcc;
use crate::requests::caller_deadline;
use crate::state::Queues;
use crate::transfer::outbox::plan::{Target, TransferBatch};
use crate::transfer::outbox::{OutboxMessage, Source, Step, TransferGoal, TransferRoute, rules};
use crate::writing::calls::SendOptions;
use crate::writing::send::{may_be_message_error, priority_and_group};

/// How long a move to an unreachable queue is retried before its messages are set aside, so that
/// other moves can continue.
const PARK_AFTER_MS: i64 = 5_000;
/// Maximum size of the copies of one batch that are sent concurrently, unless there is only one.
const COPIES_BYTES_MAX: usize = 32 << 20;

/// A destination queue that did not get the moved messages, and the error. The error is `None` if
/// no attempt was made, because earlier messages for that queue await a retry.
type TargetFailure = (PartitionId, Option<Error>);

/// Moves a batch of messages to their destination queues. Messages that a destination rejects are
/// set aside for a later retry. After a failure, only the first message may have been handled.
pub(super) async fn deliver(
    queues: &Arc<Queues>,
    source: &Source<'_>,
    route: &TransferRoute,
    mut run: TransferBatch,
) -> Result<Step, Error> {
    let is_queue = |target: &Target| !target.is_stream;
    let mut failures = send_to_targets(queues, source, route, &run, is_queue).await?;
    let parks = route.parked.is_none();
    // A redrive is parked as soon as its target is full, because retries adapt their batch size.
    let parks_whole = parks && run.messages[0].0.outgoing.transfer.explicit_target().is_some();
    let count = run.messages.len();
    let needs_split = |(_, error): &TargetFailure| {
        error
            .as_ref()
            .is_some_and(|it| may_be_message_error(it) && !(parks_whole && should_park(it, 0)))
    };
    if count > 1 && failures.iter().any(needs_split) {
        // Retry with only the first message. The batch may have failed because it is too large, or
        // because one message is invalid or was already moved.
        let others = run.messages.split_off(1);
        let again = send_to_targets(queues, source, route, &run, is_queue).await?;
        if failures.iter().all(|(queue, _)| again.iter().any(|(other, _)| other == queue)) {
            // The destination queues also rejected a single message, so treat the whole batch as
            // failed.
            run.messages.extend(others);
        }
        failures = again;
    }
    let since_ms = run.messages[0].0.outgoing.since_ms;
    let waited_ms = source.shard.time_ms().saturating_sub(since_ms);
    let waits = |error: &Error| parks && should_park(error, waited_ms);
    if let Some(at) =
        (failures.iter()).position(|(_, error)| error.as_ref().is_some_and(|error| !waits(error)))
    {
        let (_, error) = failures.swap_remove(at);
        return Err(error.unwrap_or_else(|| Error::internal("transfer rejected without an error")));
    }
    // Write to destination topics last. They do not deduplicate, so a retry caused by a failed
    // queue would store the messages in them twice.
    for failure in send_to_targets(queues, source, route, &run, |target| target.is_stream).await? {
        match failure {
            (_, Some(error)) if !parks => return Err(error),
            failure => failures.push(failure),
        }
    }
    if failures.is_empty() {
        let step = remove_from_source(queues, source, route, &run).await?;
        return Ok(Step { split: run.messages.len() < count, ..step });
    }
    if let Some((_, Some(error))) = failures.first() {
        tracing::warn!(
            queue = source.name, %error,
            "target did not accept messages; parking them so that other transfers continue"
        );
    }
    let shared = (run.targets.len() > failures.len()).then_some(Shared::Yes);
    let failed = failures.into_iter().map(|(queue, _)| queue).collect();
    let messages: Vec<OutboxMessage> =
        run.messages.into_iter().map(|(message, _)| message).collect();
    source.park(queues, route, &messages, failed, shared).await
}

/// Whether this error should make a move between queues set its messages aside and retry later.
/// That is safe even if they arrived, because the destination queue deduplicates them.
fn should_park(error: &Error, waited_ms: i64) -> bool {
    let is_full = error.kind == Kind::Throttled && error.code.is_state_machine_code();
    is_full || error.is_retryable() && waited_ms > PARK_AFTER_MS
}

/// Sends messages to the targets that match `chosen`. Returns the targets that did not get them.
async fn send_to_targets(
    queues: &Arc<Queues>,
    source: &Source<'_>,
    route: &TransferRoute,
    run: &TransferBatch,
    chosen: fn(&Target) -> bool,
) -> Result<Vec<TargetFailure>, Error> {
    let size = |(_, record): &(OutboxMessage, batch::Record)| {
        BatchBuilder::record_bytes_max(
            record.key.as_deref(),
            record.value.as_deref(),
            &record.headers,
        )
    };
    let bytes: usize = run.messages.iter().map(size).sum();
    let concurrency = (COPIES_BYTES_MAX / bytes.max(1)).clamp(1, PROPOSALS_MAX);
    let timeout =
        STEP_TIMEOUT + batch::replication_time(bytes * concurrency.min(run.targets.len()));
    let mut failures = Vec::new();
    let mut sends: Vec<BoxFuture<'_, Option<TargetFailure>>> =
        Vec::with_capacity(run.targets.len());
    for target in run.targets.iter().filter(|target| chosen(target)) {
        let queue = target.location.partition;
        if route.parked.is_none() && source.has_parked(queue)? {
            failures.push((queue, None));
            continue;
        }
        sends.push(Box::pin(async move {
            // A send that has waited for a stalled target still gets its full time.
            let deadline = Instant::now() + timeout;
            let span = start_span(source, route, run, target);
            let sends = send_to_target(queues, source, route, run, target, deadline).await;
            span.finish(sends.as_ref().err());
            sends.err().map(|error| (queue, Some(error)))
        }));
    }
    let sends = stream::iter(sends).buffer_unordered(concurrency);
    // Try every destination queue even if one fails, so that only the failed ones need a retry.
    failures.extend(sends.filter_map(std::future::ready).collect::<Vec<_>>().await);
    Ok(failures)
}

fn start_span(
    source: &Source<'_>,
    route: &TransferRoute,
    run: &TransferBatch,
    target: &Target,
) -> MessageSpan {
    let is_manual = run.messages[0].0.outgoing.transfer.explicit_target().is_some();
    let is_redrive = is_manual || route.goal == TransferGoal::Back;
    let operation = if is_redrive { Operation::Redrive } else { Operation::DeadLetter };
    let span = MessageSpan::start(operation, None, &target.name, |summary| {
        summary.add_headers(run.messages.iter().map(|(_, record)| &record.headers));
    });
    span.set_source(&source.name);
    span
}

/// Returns `Some` if moved messages must stay in their source queue until a separate `Transferred`
/// command removes them. With `None`, a destination on the same shard removes them as it stores
/// them.
fn stays_in_source(route: &TransferRoute, run: &TransferBatch) -> Option<Shared> {
    let has_stream = run.targets.iter().any(|target| target.is_stream);
    (has_stream || run.targets.len() > 1 || route.parked.is_some()).then_some(Shared::Yes)
}

/// Removes moved messages from their source queue, once every destination has them or if there is
/// no destination.
async fn remove_from_source(
    queues: &Arc<Queues>,
    source: &Source<'_>,
    route: &TransferRoute,
    run: &TransferBatch,
) -> Result<Step, Error> {
    let dropped = (run.targets.is_empty() && !route.shared).then_some(DropReason::Unroutable);
    let (first, last) = (&run.messages[0].0, &run.messages[run.messages.len() - 1].0);
    let metrics = &queues.metrics.queue;
    let is_manual = first.outgoing.transfer.explicit_target().is_some();
    let counter = match &route.goal {
        TransferGoal::Back => &metrics.came_back,
        TransferGoal::Queue(_) | TransferGoal::Exchange { .. } if is_manual => &metrics.redriven,
        TransferGoal::Queue(_) | TransferGoal::Exchange { .. } => &metrics.dead_lettered,
    };
    if route.parked.is_none() && dropped.is_none() {
        let count = run.messages.len() as u64;
        counter.inc_by(count);
        if !is_manual && route.goal != TransferGoal::Back {
            metrics.dead_letters.add(source.queue, count);
        }
    }
    let here = run.targets.first().map(|target| target.location.shard) == Some(source.shard.id());
    if here && stays_in_source(route, run).is_none() {
        return Ok(Step::done());
    }
    let (queue, through) = (source.queue, last.number);
    let parked = route.parked.map(|target| ParkedRange { target, first: first.number });
    let command = Command::Transferred { queue, through, dropped, parked };
    let deadline = Instant::now() + STEP_TIMEOUT;
    let reply = queues.node.call_queue(source.shard.id(), command, Vec::new(), deadline).await?;
    let Reply::Transferred { removed } = reply else { return Err(unexpected_reply(&reply)) };
    if route.parked.is_some() && dropped.is_none() {
        // Count a retried message only when it leaves the source queue, after its last destination
        // has it.
        counter.inc_by(removed);
    }
    if first.outgoing.message.kept_for.is_some() || !is_manual && source.keeps_unroutable(queues) {
        return Ok(Step::done());
    }
    if run.is_cycle {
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

/// Returns the aliases of messages that move to the queue `target`; `None` if it is not tracked.
async fn aliases(
    queues: &Queues,
    source: &Source<'_>,
    run: &TransferBatch,
    target: PartitionId,
) -> Result<Option<Box<Aliases>>, Error> {
    let settings = queues.queue_settings(target).filter(|settings| settings.track_ms > 0);
    let Some(settings) = settings else { return Ok(None) };
    let tracked = if source.settings.track_ms > 0 { &run.messages[..] } else { &[] };
    let buckets = Bucket::group(tracked.iter().map(|(message, _)| message.outgoing.offset));
    let (ids, mut earlier) = (queues.ids(source.queue), BTreeMap::new());
    for bucket in buckets {
        tokio::task::yield_now().await;
        let (view, space) = source.shard.view();
        earlier.extend(tracking::aliases(view.as_ref(), space, source.queue, bucket)?);
    }
    let messages = run.messages.iter().map(|(message, record)| {
        let offset = message.outgoing.offset;
        (record, ids.message_id(offset), earlier.remove(&offset).unwrap_or_default())
    });
    let aliases = queues.aliases_of_moved(&source.name, &settings, messages)?;
    queues.complete_aliases(target, Some(aliases))
}

/// Whether a full `target` must refuse a redriven message. One that only returns to its queue may
/// exceed the limits, unless that would evict others.
fn waits_for_room(source: &Source<'_>, message: &OutboxMessage, target: PartitionId) -> bool {
    let is_return = target == source.queue && !message.outgoing.message.is_retried;
    message.outgoing.transfer.explicit_target().is_some()
        && (!is_return || source.settings.overflow.evicts())
}

async fn append_to_topic(
    queues: &Arc<Queues>,
    run: &TransferBatch,
    target: &Target,
    deadline: Instant,
) -> Result<(), Error> {
    let mut records: Vec<_> = run.messages.iter().map(|(_, record)| record.clone()).collect();
    // Consumers of a topic get the stored headers.
    for record in &mut records {
        take_bcc(&mut record.headers);
    }
    let options = SendOptions { deadline, share: None, position: None };
    let appended = queues.append_records(target.location, records, Vec::new(), options).await;
    appended.map(drop).map_err(|it| it.about(format_args!("topic {}", target.name)))
}

async fn send_to_target(
    queues: &Arc<Queues>,
    source: &Source<'_>,
    route: &TransferRoute,
    run: &TransferBatch,
    target: &Target,
    deadline: Instant,
) -> Result<(), Error> {
    if target.is_stream {
        return append_to_topic(queues, run, target, deadline).await;
    }
    let records = run.messages.iter().map(|(_, record)| record);
    let PartitionLocation { partition, shard, .. } = target.location;
    let aliases = aliases(queues, source, run, partition).await?;
    let mut attributes = Vec::new();
    for (number, (message, record)) in (0..).zip(&run.messages) {
        let own = &message.outgoing.message;
        // Read priority and message group from the headers, because the source queue tracks them
        // only if it has those features enabled.
        let (priority, group) = priority_and_group(&record.headers);
        let priority = priority.unwrap_or(u8::MAX - own.class);
        let group = group.or(own.group).filter(|_| target.grouped);
        // After a delay, the expiry time can be a copy of the queue's time to live, which restarts.
        let resets_expiry = own.ttl_after_delay || rules::resets_expiry(&source.settings);
        // Otherwise a dead letter loses its expiry time, unless it returns to the same queue.
        let expires_at_ms = match message.outgoing.transfer.explicit_target() {
            None if resets_expiry && route.goal != TransferGoal::Back => None,
            _ if partition == source.queue && !own.is_retried => own.expires_ms,
            // An RPC request that is moved by a redrive expires when its caller stops waiting for
            // the reply. Others keep their sender's time: the row's may be the queue's limit.
            Some(_) => caller_deadline(&record.headers)
                .or_else(|| own.own_expiry_ms().and(sent_expiry_ms(&record.headers)))
                .map(|at| queues.node.raft.time_at_wall_ms(at)),
            None => None,
        };
        let (plain, is_restored) = (Attributes { number, ..Default::default() }, own.is_restored);
        // A FIFO queue refuses due times, and must accept its own messages back.
        let returns_to_fifo = partition == source.queue && source.settings.fifo;
        let deliver_at_ms = message.outgoing.transfer.due_ms().filter(|_| !returns_to_fifo);
        let ttl_after_delay = own.ttl_after_delay && deliver_at_ms.is_some();
        let timed = Attributes { deliver_at_ms, ttl_after_delay, ..plain };
        let own = Attributes { priority, group, expires_at_ms, is_restored, ..timed };
        attributes.extend((own != plain).then_some(own));
    }
    let (header, payload) = batch::build_for_transfer(records.clone())?;
    let sizes = queues.sizes(partition, records);
    let (first, last) = (&run.messages[0].0, &run.messages[run.messages.len() - 1].0);
    let gapped = SparseRange { through: last.dedup_number, renumbered: route.renumbered };
    let origin = Some(Origin {
        queue: source.queue,
        first_sequence: first.dedup_number,
        shared: stays_in_source(route, run),
        gapped: route.parked.map(|_| gapped),
        is_redrive: waits_for_room(source, first, partition),
    });
    let enqueue =
        Enqueue { queue: partition, payload: 0, header, attributes, origin, sizes, aliases };
    let bytes = payload.len();
    let proposal =
        queues.node.call_queue(shard, Command::Enqueue(enqueue), vec![payload], deadline);
    proposal.await.map_err(|error| error.about(format_args!("queue {}", target.name)))?;
    queues.traffic.add_in(target.location.topic, bytes);
    Ok(())
}
