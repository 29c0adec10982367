//! Prepares a move of messages to other queues, as for dead-lettering: loads their records, adds
//! headers and resolves the destinations.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_base::batch::{BATCH_BYTES, Record};
use kontiki_base::filters::{self, YieldBudget};
use kontiki_base::{Code, Error};
use kontiki_records::{BatchBuilder, Header};
use kontiki_shards::leader_read::lost_messages;
use kontiki_shards::wire::DeliveredMessage;
use kontiki_shards::{Node, PartitionLocation, ProposeOptions};
use kontiki_state::queue::{Transfer, read as rows};
use kontiki_state::{partition, shard};
use kontiki_storage::id::{Offset, PartitionId, TopicId};
use tokio::time::Instant;

use crate::exchanges::compiled::Content;
use crate::exchanges::keys;
use crate::exchanges::keys::{EXCHANGE, ROUTING_KEY};
use crate::limits::STEP_TIMEOUT;
use crate::lookup::{Destination, destination, unknown_queue};
use crate::messages::envelope::{bare, envelope, unchanged};
use crate::messages::keys::{ORIGINAL_CC, ORIGINAL_EXCHANGE, ORIGINAL_ROUTING_KEY};
use crate::messages::path::Path;
use crate::messages::records::records_of;
use crate::state::Queues;
use crate::transfer::outbox::{
    NO_ROUTE, OutboxMessage, Source, Step, TransferGoal, TransferRoute, rules, transfer,
};
use crate::writing::send::priority_and_group;

/// Maximum bytes of messages that one command moves to another queue.
const TRANSFER_BYTES_MAX: usize = 1 << 20;

/// Whether dead-letter headers are added to messages that move to another queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DeadLetterHeaders {
    Add,
    Omit,
}

/// A queue or topic to which messages are moved, for example by dead-lettering.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) name: String,
    pub(super) location: PartitionLocation,
    /// Whether the destination queue uses message groups, for FIFO order or fair delivery.
    pub(super) grouped: bool,
    /// Whether the destination is a topic rather than a queue. A topic does not deduplicate, so a
    /// retried move can store a message twice.
    pub(super) is_stream: bool,
    bytes_max: usize,
}

/// Consecutive messages that move to the same destination queues.
#[derive(Default)]
pub(super) struct TransferBatch {
    pub(super) messages: Vec<(OutboxMessage, Record)>,
    /// The destination queues. If there are none, the messages are unroutable.
    pub(super) targets: Vec<Target>,
    /// Whether all destinations were excluded because the messages would form a dead-letter cycle.
    pub(super) is_cycle: bool,
    /// Whether a binding's filter reached a resource limit on the only message, which must wait.
    is_undecided: bool,
}

/// A message to move, with its record.
#[derive(Clone)]
struct LoadedMessage {
    message: OutboxMessage,
    /// The record with its dead-letter headers, on which routing and cycle detection depend.
    record: Record,
    /// The record to store instead, if those headers are omitted.
    stripped: Option<Record>,
}

/// Moves one batch from the front of `messages` to other queues. All messages in the batch have the
/// same destinations.
pub(super) async fn transfer_batch(
    queues: &Arc<Queues>,
    source: &Source<'_>,
    route: &TransferRoute,
    messages: Vec<OutboxMessage>,
    mode: DeadLetterHeaders,
) -> Result<Step, Error> {
    let mut loaded = load(queues, source, route, messages, mode).await?;
    // Route with an up-to-date catalog: a stale one may lack recently added bindings.
    queues.node.ensure_current_catalog(Instant::now() + STEP_TIMEOUT).await?;
    let mut run = plan(queues, source, route, loaded.clone()).await?;
    let is_at_least_once = rules::is_at_least_once(&source.settings);
    let keeps = (is_at_least_once || source.keeps_unroutable(queues))
        && matches!(route.goal, TransferGoal::Exchange { .. })
        && !route.shared;
    // No binding ends the cycle of a native queue's dead letter, so that does not wait.
    let waits = |run: &TransferBatch| {
        run.is_undecided || keeps && run.targets.is_empty() && (is_at_least_once || !run.is_cycle)
    };
    if run.targets.is_empty() && !waits(&run) {
        // Before dropping messages, make sure that the local catalog is up to date.
        queues.node.catalog_barrier(Instant::now() + STEP_TIMEOUT).await?;
        let current = Source::of(queues, source.shard, source.queue);
        if current.is_none_or(|it| it.settings != source.settings) {
            // The route was derived from stale settings, so start over.
            return Ok(Step::done());
        }
        run = plan(queues, source, route, loaded.clone()).await?;
    }
    // Skip the waiting dead letters that still have no route, because later ones may have one.
    while waits(&run) && route.parked == Some(NO_ROUTE) {
        loaded.drain(..run.messages.len());
        if loaded.is_empty() {
            return Err(source.no_route());
        }
        run = plan(queues, source, route, loaded.clone()).await?;
    }
    if waits(&run) {
        let messages: Vec<OutboxMessage> = run.messages.into_iter().map(|(one, _)| one).collect();
        return source.park(queues, route, &messages, vec![NO_ROUTE], None).await;
    }
    let targets: Vec<PartitionId> = run.targets.iter().map(|one| one.location.partition).collect();
    match route.parked {
        // These messages were waiting for a destination queue, but are now routed elsewhere. Make
        // them wait for their new destinations.
        Some(parked) if !targets.is_empty() && targets != [parked] => {
            let messages: Vec<OutboxMessage> =
                run.messages.into_iter().map(|(one, _)| one).collect();
            source.park(queues, route, &messages, targets, None).await
        }
        Some(_) | None => transfer::deliver(queues, source, route, run).await,
    }
}

/// Reads the records of the messages to move to another queue, up to the first damaged one, and
/// prepares their headers.
async fn load(
    queues: &Arc<Queues>,
    source: &Source<'_>,
    route: &TransferRoute,
    messages: Vec<OutboxMessage>,
    mode: DeadLetterHeaders,
) -> Result<Vec<LoadedMessage>, Error> {
    let delivered: Vec<DeliveredMessage> = messages
        .iter()
        .map(|OutboxMessage { outgoing, .. }| DeliveredMessage {
            offset: outgoing.offset.0,
            lease: 0,
            until_ms: 0,
            acquired: outgoing.message.acquired,
            failed: outgoing.message.failed,
            append_time_ms: 0,
            state: 0,
            payload: 0,
            number: 0,
            first_ms: None,
            is_qualified: None,
        })
        .collect();
    let (deadline, queue) = (Instant::now() + STEP_TIMEOUT, source.queue);
    let loaded =
        crate::serve::load_local(&queues.node, source.shard, deadline, queue, delivered).await;
    if source.is_deleted && loaded.as_ref().is_err_and(|error| error.code == Code::BATCH_LOST) {
        Box::pin(skip_lost_batches(&queues.node, source)).await?;
    }
    let (found, payloads) = loaded?;
    if found.is_empty() {
        return Err(Error::internal("records of outbox messages not found"));
    }
    let records = records_of(&found, &payloads)?;
    let ids = queues.ids(queue);
    let wrapped = messages.into_iter().zip(records).zip(found).map(|((message, record), found)| {
        let OutboxMessage { outgoing, history, .. } = &message;
        let edits = match outgoing.transfer {
            Transfer::Redriven { redrive, .. } => route.edits.get(&redrive),
            Transfer::Rejected
            | Transfer::Expired
            | Transfer::MaxLength
            | Transfer::AttemptsExhausted
            | Transfer::Diverted { .. } => None,
        };
        if route.goal == TransferGoal::Back {
            return LoadedMessage { message, record: unchanged(record), stripped: None };
        }
        let stripped = (mode == DeadLetterHeaders::Omit).then(|| bare(record.clone()));
        let direct = matches!(route.goal, TransferGoal::Queue(_));
        let id = (&ids, found.is_qualified == Some(true));
        let record = envelope(&source.name, id, direct, outgoing, history.as_ref(), edits, record);
        LoadedMessage { message, record, stripped }
    });
    Ok(wrapped.collect())
}

/// Replaces the lost batches of a deleted queue with placeholders. An operator can no longer name
/// that queue, and the intact messages behind them would be discarded with it.
async fn skip_lost_batches(node: &Node, source: &Source<'_>) -> Result<(), Error> {
    let (partition, mut lost) = (source.queue, node.raft.permanently_lost_batches());
    lost.retain(|it| it.partition == partition);
    for lost in lost {
        let ((view, space), base_offset) = (source.shard.view(), Offset(lost.base_offset));
        let Some(batch) = rows::batch_of(view.as_ref(), space, partition, base_offset)? else {
            continue;
        };
        let record_count = batch.row.record_count;
        let command = partition::Command::SkipBatch { partition, base_offset, record_count };
        let (command, payload) = (shard::Command::from(command), lost_messages(&batch.row)?);
        let options = ProposeOptions::applied_by(Instant::now() + STEP_TIMEOUT);
        node.call(source.shard.id(), command.encode(), vec![payload], options).await?;
        tracing::warn!(
            queue = source.name,
            first_offset = lost.base_offset,
            last_offset = lost.last_offset,
            "skipped a lost batch of a deleted queue; its messages are moved without their content"
        );
    }
    Ok(())
}

/// Selects the next batch to move: the longest prefix of `loaded` that has the same destination
/// queues and fits in one batch.
async fn plan(
    queues: &Queues,
    source: &Source<'_>,
    route: &TransferRoute,
    loaded: Vec<LoadedMessage>,
) -> Result<TransferBatch, Error> {
    let mut run = TransferBatch::default();
    let (mut sum, mut turn) = (BATCH_BYTES, YieldBudget::default());
    // All messages have the same target, unless an exchange routes them.
    let fixed = match &route.goal {
        _ if route.shared => None,
        TransferGoal::Queue(name) => Some((queues.queue(name)?.0.topic, name)),
        TransferGoal::Back if source.is_deleted => None,
        TransferGoal::Back => Some((source.topic, &source.name)),
        TransferGoal::Exchange { .. } => None,
    };
    let fixed = fixed.map(|(topic, name)| target(queues, topic).ok_or_else(|| unknown_queue(name)));
    let fixed = fixed.transpose()?;
    for LoadedMessage { message, mut record, mut stripped } in loaded {
        let is_first = run.messages.is_empty();
        let own = route.parked.filter(|_| route.shared).and_then(|queue| target_at(queues, queue));
        let stays = route.goal == TransferGoal::Back && message.outgoing.message.kept_for.is_some();
        let mut targets: Vec<Target> =
            fixed.iter().filter(|_| !stays).cloned().chain(own).collect();
        if let TransferGoal::Exchange { name, key } = &route.goal {
            // Binding filters must not see the BCC keys. The queue's own key replaces them.
            let bcc = keys::take_bcc(&mut record.headers);
            let bcc = if key.is_some() { Vec::new() } else { bcc };
            let mut all = set_routing_headers(source, (name, key.as_deref()), &mut record);
            all.extend_from_slice(&bcc);
            if !route.shared {
                let found = routed(queues, source, (name, &all), &record, &mut turn).await;
                if found.as_ref().is_err_and(filters::is_limit) {
                    run.is_undecided = is_first;
                    run.messages.extend(is_first.then_some((message, record)));
                    break;
                }
                targets = found?;
            }
            keys::store_bcc(&mut record.headers, &bcc);
            if let Some(stripped) = &mut stripped {
                keys::take_bcc(&mut stripped.headers);
                set_routing_headers(source, (name, key.as_deref()), stripped);
                keys::store_bcc(&mut stripped.headers, &bcc);
            }
        }
        let routed_count = targets.len();
        if message.outgoing.transfer.explicit_target().is_none() {
            let path = Path::of(&record.headers);
            targets.retain(|target| !rules::is_cycle(&source.settings, &path, &target.name));
        }
        let is_cycle = targets.is_empty() && routed_count > 0;
        if !is_first && (targets != run.targets || is_cycle != run.is_cycle) {
            break;
        }
        (run.targets, run.is_cycle) = (targets, is_cycle);
        let limit = run.targets.iter().map(|target| target.bytes_max).min();
        let limit = limit.map_or(TRANSFER_BYTES_MAX, |limit| limit.min(TRANSFER_BYTES_MAX));
        let record = stripped.unwrap_or(record);
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        sum += BatchBuilder::record_bytes_max(key, value, &record.headers);
        if !is_first && sum > limit {
            break;
        }
        run.messages.push((message, record));
    }
    Ok(run)
}

fn target(queues: &Queues, topic: TopicId) -> Option<Target> {
    let Destination { name, location, settings, bytes_max, .. } =
        destination(&queues.node.catalog, topic)?;
    let grouped = settings.as_ref().is_some_and(|queue| queue.fifo || queue.fair_groups);
    Some(Target { name, location, grouped, is_stream: settings.is_none(), bytes_max })
}

/// Looks up a destination queue by its partition id.
fn target_at(queues: &Queues, queue: PartitionId) -> Option<Target> {
    let topic =
        queues.node.catalog.read(|catalog| catalog.partition(queue).map(|found| found.topic));
    topic.and_then(|topic| target(queues, topic))
}

/// Sets the headers of a record that is about to be routed through an exchange, and returns its
/// routing keys.
fn set_routing_headers(
    source: &Source<'_>,
    (exchange, key): (&str, Option<&str>),
    record: &mut Record,
) -> Vec<String> {
    let published = record.headers.iter().rev().find(|one| one.name == ROUTING_KEY.as_bytes());
    let published = published.and_then(|header| header.value.as_deref());
    let published = published.map(|key| String::from_utf8_lossy(key).into_owned());
    if key.is_some() {
        retire_cc(&mut record.headers);
    }
    let cc = keys::cc_keys(&record.headers);
    let key = key.map(str::to_owned).or(published).unwrap_or_else(|| source.name.clone());
    for (name, original) in [(EXCHANGE, ORIGINAL_EXCHANGE), (ROUTING_KEY, ORIGINAL_ROUTING_KEY)] {
        let is = |header: &Header, name: &str| header.name == name.as_bytes();
        let before = record.headers.iter().position(|header| is(header, name));
        let before = before.map(|at| record.headers.remove(at));
        if !record.headers.iter().any(|header| is(header, original)) {
            let value = before.and_then(|header| header.value).unwrap_or_default();
            record.headers.push(Header::new(original, value));
        }
    }
    record.headers.push(Header::new(EXCHANGE, exchange.to_owned()));
    record.headers.push(Header::new(ROUTING_KEY, key.clone()));
    std::iter::once(key).chain(cc).collect()
}

/// Returns the targets to which an exchange routes a message.
async fn routed(
    queues: &Queues,
    source: &Source<'_>,
    (exchange, keys): (&str, &[String]),
    record: &Record,
    turn: &mut YieldBudget,
) -> Result<Vec<Target>, Error> {
    let content = Content {
        headers: &crate::messages::deaths::routing_headers(&record.headers),
        key: record.key.as_deref(),
        body: record.value.as_deref().unwrap_or_default(),
        timestamp_ms: record.timestamp_ms,
        priority: priority_and_group(&record.headers).0.unwrap_or(0),
    };
    let all: Vec<&str> = keys.iter().map(String::as_str).collect();
    let matched = queues.route(exchange, &all, content, turn).await?;
    queues.count_filter_errors(exchange, matched.filter_errors);
    // A message routed back to its own queue could loop forever, so exclude that queue unless its
    // settings allow it.
    let to_self = source.settings.rejected_may_return;
    let others = matched.queues.into_iter().filter(|queue| to_self || *queue != source.topic);
    Ok(others.filter_map(|queue| target(queues, queue)).collect())
}

/// Renames the CC headers, so that they no longer route the message but are still recorded.
fn retire_cc(headers: &mut [Header]) {
    for header in headers.iter_mut().filter(|header| header.name == keys::CC.as_bytes()) {
        header.name = Bytes::from_static(ORIGINAL_CC.as_bytes());
    }
}
