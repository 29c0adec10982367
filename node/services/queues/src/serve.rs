//! Handles queue requests on the leader: receive, peek, counts, redrives and consumer presence.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::Shard;
use kontiki_records::BatchBuilder;
use kontiki_shards::batch::ANY;
use kontiki_shards::reading::Answer;
use kontiki_shards::reading::{Looked, Reading, gone};
use kontiki_shards::wire::{
    Consumer, Delivered, Peek, QueueConsumers, QueueCounts, Receive, Response,
};
use kontiki_shards::{Code, Error, Kind, Node};
use kontiki_state::partition::PartitionState;
use kontiki_state::partition::read::{self as partitions, Batch};
use kontiki_state::queue::read::{self as rows, Standing};
use kontiki_state::queue::{Acquire, Command, Grant, Reply, Totals};
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::consumers::Shown as ShownConsumers;
use crate::leased::Leased;
use crate::lookup::{misunderstood, settings_of};
use crate::peek::Standing as Shown;
use crate::state::Queues;
use crate::waiting::ReceiveWaiter;

/// Maximum number of offsets that one peek scans.
const LOOKED_AT_MAX: u64 = 20_000;
/// Maximum number of batches that one peek reads.
const PEEKED_BATCHES: usize = 256;
/// Estimated response bytes per message, excluding its record.
const MESSAGE_BYTES: u64 = 128;

impl Queues {
    /// Handles a queue request on the shard's leader.
    ///
    /// # Errors
    /// This node does not lead the queue, or has reached a limit.
    pub async fn serve(
        self: &Arc<Self>,
        reading: &Reading<'_>,
        request: QueueRequest,
    ) -> Result<Answer, Error> {
        match request {
            QueueRequest::Receive(asked) => Box::pin(receive(self, reading, asked)).await,
            QueueRequest::Peek(asked) => Box::pin(peek(reading, asked)).await,
            QueueRequest::Counts(ids) => counts(self, reading, &ids).await,
            QueueRequest::Redrives(queue) => redrives(reading, queue).await,
            QueueRequest::Consumer(said) => {
                Box::pin(crate::attend::note(self, reading, said)).await
            }
        }
    }

    /// Reads the counts of a queue that this node leads; `partition` is its partition state.
    ///
    /// # Errors
    /// A storage error.
    pub fn count(
        &self,
        replica: &Shard,
        queue: PartitionId,
        partition: &PartitionState,
    ) -> Result<Option<QueueCounts>, kontiki_storage::Error> {
        let (view, space) = replica.view();
        let counts = count(view.as_ref(), space, queue, partition)?;
        let consumers = consumers_of(self, queue, replica.role().term, Instant::now());
        Ok(counts.map(|counts| QueueCounts { consumers, ..counts }))
    }
}

/// A request to the leader of a queue.
#[derive(Debug)]
pub enum QueueRequest {
    /// Lease and return messages.
    Receive(Receive),
    /// Return messages without leasing them.
    Peek(Peek),
    /// Return the message counts of these queues.
    Counts(Vec<u64>),
    /// List a queue's redrives.
    Redrives(PartitionId),
    /// Update a consumer's presence.
    Consumer(Consumer),
}

async fn receive(
    queues: &Arc<Queues>,
    reading: &Reading<'_>,
    receive: Receive,
) -> Result<Answer, Error> {
    // Only waiting receives count against the limit, so idle consumers cannot block the others.
    let _ticket = (receive.wait_ms > 0).then(|| reading.node.reads.wait()).transpose()?;
    let queue = PartitionId(receive.queue);
    let waits = Duration::from_millis(receive.wait_ms.into());
    let until = (reading.begun + waits).min(reading.deadline);
    let refuse_at_limit = receive.refuse_at_limit == Some(true);
    // The guard releases the leases on any early return.
    let leased = lease(queues, reading, receive, until).await?;
    if leased.grants().is_empty() {
        if refuse_at_limit {
            check_in_flight(queues, reading, queue)?;
        }
        // Confirm leadership before returning an empty result: a deposed leader may be stale.
        return nothing(reading, until).await;
    }
    let asked = leased.grants().iter().map(asked).collect();
    let most = reading.node.options.queues.receive_bytes_max as u64;
    let Loaded { messages, payloads, .. } = load(reading, queue, asked, Some(most)).await?;
    if messages.len() == leased.grants().len() {
        leased.given(|_| true);
    } else {
        let given: BTreeSet<u64> = messages.iter().map(|message| message.offset).collect();
        leased.given(|grant| given.contains(&grant.offset.0));
    }
    Ok(Answer { response: Response::Received(messages), payloads })
}

/// Returns the leases of an earlier receive with the same attempt id, or acquires new ones.
async fn lease(
    queues: &Arc<Queues>,
    reading: &Reading<'_>,
    receive: Receive,
    until: Instant,
) -> Result<Leased, Error> {
    let (shard, queue) = (reading.replica.id(), PartitionId(receive.queue));
    let Receive { max, lease_ms, attempt, .. } = receive;
    let wanted = Acquire { max, lease_ms, attempt, polls: receive.wait_ms == 0, peers: 0 };
    if attempt.is_some() {
        let again = Command::Reacquire { queue, wanted };
        let reply = reading.node.ask_queue(shard, again, Vec::new(), reading.deadline).await?;
        let Reply::Acquired(mut granted) = reply else { return Err(misunderstood(&reply)) };
        if let Some(grants) = granted.pop().filter(|grants| !grants.is_empty()) {
            return Ok(Leased::new(reading.node, shard, queue, grants));
        }
    }
    let (answer, granted) = oneshot::channel();
    let waiter = ReceiveWaiter {
        wanted,
        passing: receive.passing == Some(true),
        evenly: receive.evenly == Some(true),
        sole: receive.sole == Some(true),
        until,
        consumer: Arc::from(receive.consumer.unwrap_or_default()),
        priority: receive.priority.unwrap_or(0),
        answer,
    };
    queues.wait_for_messages(reading.replica, queue, waiter)?;
    let granted = tokio::time::timeout_at(reading.deadline, granted).await;
    let late = |_| Error::outcome_unknown(&format!("the leader of shard {shard}"));
    granted.map_err(late)?.unwrap_or_else(|_| Err(Error::stopping()))
}

fn check_in_flight(
    queues: &Queues,
    reading: &Reading<'_>,
    queue: PartitionId,
) -> Result<(), Error> {
    let max = queues.queue_settings(queue).ok_or_else(gone)?.in_flight_max;
    let (view, space) = reading.replica.view();
    if rows::queue(view.as_ref(), space, queue)?.is_none_or(|state| state.leased < max.into()) {
        return Ok(());
    }
    let detail = format!("in_flight_max = {max} messages are leased: settle some, or raise it");
    Err(Error::new(Kind::Throttled, Code::IN_FLIGHT_LIMIT, detail))
}

async fn nothing(reading: &Reading<'_>, until: Instant) -> Result<Answer, Error> {
    let shard = reading.replica.id();
    tokio::select! {
        biased;
        current = reading.current(|_, _| Ok(())) => current?,
        missing = reading.node.router.given_up(shard, until) => {
            return Err(Error::no_quorum(&missing));
        }
    }
    Ok(Response::Received(Vec::new()).into())
}

fn asked(grant: &Grant) -> Delivered {
    Delivered {
        offset: grant.offset.0,
        lease: grant.lease,
        until_ms: grant.until_ms,
        acquired: grant.acquired,
        failed: grant.failed,
        first_ms: grant.first_ms,
        append_time_ms: 0,
        standing: 0,
        payload: 0,
        number: 0,
    }
}

/// Reads the records of messages from a local replica of their queue.
pub(crate) async fn load_here(
    node: &Arc<Node>,
    replica: &Shard,
    deadline: Instant,
    queue: PartitionId,
    messages: Vec<Delivered>,
) -> Result<(Vec<Delivered>, Vec<Bytes>), Error> {
    let reading = Reading { node, replica, deadline, begun: Instant::now() };
    let Loaded { messages, payloads, .. } = load(&reading, queue, messages, None).await?;
    Ok((messages, payloads))
}

/// Messages with their records.
struct Loaded {
    messages: Vec<Delivered>,
    payloads: Vec<Bytes>,
    /// Offset of the first message that did not fit.
    left: Option<u64>,
}

/// A batch and the records to read from it: their numbers in the batch and indexes in the request.
type Wanted = (Batch, Vec<(u32, usize)>);

/// Reads the records of messages, omitting those of a deleted queue. With a byte limit, also omits
/// messages that exceed it (except the first) or that the node has no memory for.
async fn load(
    reading: &Reading<'_>,
    queue: PartitionId,
    messages: Vec<Delivered>,
    most: Option<u64>,
) -> Result<Loaded, Error> {
    // Pin the payloads, which could otherwise be moved or deleted during the read.
    let _pin = reading.node.payloads.pin();
    let parts = find(reading, queue, &messages).await?;
    let fetch = &reading.node.reads;
    let sum = parts.iter().map(|(batch, _)| batch.row.payload.len() as u64).sum();
    let all = if most.is_none() { Some(fetch.take(sum)?) } else { None };
    let mut room = most.unwrap_or(u64::MAX);
    let mut left = None;
    let mut payloads: Vec<Bytes> = Vec::with_capacity(parts.len());
    let mut placed: Vec<Option<Delivered>> = vec![None; messages.len()];
    for (batch, mut wanted) in parts {
        let share = match &all {
            Some(share) => share.clone(),
            None => match fetch.take(batch.row.payload.len() as u64) {
                Ok(share) => share,
                Err(error) if payloads.is_empty() => return Err(error),
                Err(_) => {
                    left = wanted.first().map(|(_, at)| messages[*at].offset);
                    break;
                }
            },
        };
        let append_time_ms = batch.row.append_time;
        let count = batch.next_offset().0 - batch.base_offset.0;
        let stored = reading.batch(batch).await?;
        let bytes = stored.bytes().len() as u64 + wanted.len() as u64 * MESSAGE_BYTES;
        // The decoded size of a compressed batch is not known in advance.
        let plain = stored.header().compression == kontiki_records::Compression::None;
        let fits = most.is_none() || plain && bytes <= room;
        let whole = fits && wanted.len() as u64 * 2 >= count;
        let bytes = if whole {
            stored.into_bytes()
        } else {
            let (taken, bytes) = some(&stored, &wanted, room, payloads.is_empty())?;
            left = wanted.get(taken).map(|(_, at)| messages[*at].offset);
            wanted.truncate(taken);
            bytes
        };
        if !wanted.is_empty() {
            room = room.saturating_sub(bytes.len() as u64 + wanted.len() as u64 * MESSAGE_BYTES);
            let payload = u32::try_from(payloads.len()).expect("bounded by the number of messages");
            payloads.push(share.hold(bytes));
            for (place, (number, at)) in (0..).zip(wanted) {
                let number = if whole { number } else { place };
                placed[at] = Some(Delivered { append_time_ms, payload, number, ..messages[at] });
            }
        }
        if left.is_some() {
            break;
        }
    }
    Ok(Loaded { messages: placed.into_iter().flatten().collect(), payloads, left })
}

/// Returns the batches that contain the messages, in request order, or in offset order for a FIFO
/// queue.
async fn find(
    reading: &Reading<'_>,
    queue: PartitionId,
    messages: &[Delivered],
) -> Result<Vec<Wanted>, Error> {
    let offsets: Vec<u64> = messages.iter().map(|message| message.offset).collect();
    let find = |view: &dyn View, space: Space| {
        let mut batches: Vec<Batch> = Vec::new();
        for offset in &offsets {
            let here =
                |batch: &&Batch| (batch.base_offset.0..batch.next_offset().0).contains(offset);
            if batches.iter().rev().take(4).find(here).is_none() {
                batches.extend(rows::batch_of(view, space, queue, Offset(*offset))?);
            }
        }
        Ok(batches)
    };
    let mut batches = reading.sound(reading.look(find)).await?;
    batches.sort_by_key(|batch| batch.base_offset);
    batches.dedup_by_key(|batch| batch.base_offset);
    let wanted = |batch: Batch| {
        let (base, next) = (batch.base_offset.0, batch.next_offset().0);
        let mut wanted: Vec<(u32, usize)> = (offsets.iter().enumerate())
            .filter(|(_, offset)| (base..next).contains(offset))
            .map(|(at, offset)| {
                (u32::try_from(offset - base).expect("the offset is within the batch"), at)
            })
            .collect();
        wanted.sort_unstable();
        (batch, wanted)
    };
    let mut parts: Vec<Wanted> = batches.into_iter().map(wanted).collect();
    // FIFO keeps offset order, so a truncated response never skips a group's earlier message.
    let settings = settings_of(&reading.node.catalog, queue);
    if settings.is_some_and(|settings| !settings.fifo) {
        parts.sort_by_key(|(_, wanted)| wanted.iter().map(|(_, at)| *at).min());
    }
    Ok(parts)
}

/// Builds a batch of as many `wanted` records as fit in `room` bytes, and returns their count with
/// it. `first`: include the first record regardless of its size.
fn some(
    batch: &kontiki_records::Batch,
    wanted: &[(u32, usize)],
    room: u64,
    first: bool,
) -> Result<(usize, Bytes), Error> {
    let mut wanted = wanted.iter().map(|(number, _)| *number).peekable();
    let mut builder = BatchBuilder::new(ANY);
    let (mut taken, mut bytes) = (0, 0);
    for (number, record) in (0..).zip(batch.records(&ANY)?) {
        let record = record?;
        if wanted.next_if_eq(&number).is_none() {
            continue;
        }
        let headers: Vec<kontiki_records::Header> = record.headers.iter().collect();
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        bytes += BatchBuilder::record_bytes_max(key, value, &headers) as u64 + MESSAGE_BYTES;
        if bytes > room && !(first && taken == 0) {
            break;
        }
        builder.push(record.timestamp.max(0), key, value, &headers)?;
        taken += 1;
        if wanted.peek().is_none() {
            break;
        }
    }
    if taken == 0 {
        return Ok((0, Bytes::new()));
    }
    let built = builder.finish(kontiki_records::Compression::None, None)?;
    Ok((taken, built.into_bytes()))
}

async fn peek(reading: &Reading<'_>, peek: Peek) -> Result<Answer, Error> {
    let queue = PartitionId(peek.queue);
    let states = reading.states(&[peek.queue]).await?;
    let state = states.into_iter().next().ok_or_else(gone)??;
    if !state.kind.is_queue() {
        return Err(kontiki_state::Rejection::NotAQueue(queue).into());
    }
    let look = |view: &dyn View, space: Space| look(view, space, queue, peek);
    let (messages, next) = reading.current(look).await?;
    let most = reading.node.options.queues.receive_bytes_max as u64;
    let Loaded { messages, payloads, left } = load(reading, queue, messages, Some(most)).await?;
    let next = left.or(next);
    Ok(Answer { response: Response::Peeked { messages, next }, payloads })
}

fn look(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    peek: Peek,
) -> Looked<(Vec<Delivered>, Option<u64>)> {
    let Some(state) = rows::queue(view, space, queue)? else { return Ok((Vec::new(), None)) };
    let mut found = Vec::new();
    let mut left = LOOKED_AT_MAX;
    let first = rows::batch_of(view, space, queue, Offset(peek.from))?;
    let from = first.map_or(Offset(peek.from), |batch| batch.base_offset);
    let batches = rows::batches(view, space, queue, from, PEEKED_BATCHES)?;
    let more = batches.len() == PEEKED_BATCHES;
    let mut next = None;
    for batch in batches {
        for offset in batch.base_offset.0.max(peek.from)..batch.next_offset().0 {
            if left == 0 || found.len() >= peek.max as usize {
                return Ok((found, Some(offset)));
            }
            left -= 1;
            let standing = rows::standing(view, space, queue, &state, Offset(offset))?;
            let Some((standing, message)) = standing else { continue };
            let (standing, until_ms) = match standing {
                Standing::Available => (Shown::Available, 0),
                Standing::Leased(until) => (Shown::Leased, until),
                Standing::Scheduled(until) => (Shown::Scheduled, until),
                Standing::Moving => (Shown::Moving, 0),
            };
            found.push(Delivered {
                offset,
                lease: 0,
                until_ms,
                acquired: message.acquired,
                failed: message.failed,
                first_ms: message.first_acquired_ms,
                append_time_ms: batch.row.append_time,
                standing: standing.number(),
                payload: 0,
                number: 0,
            });
        }
        next = more.then(|| batch.next_offset().0);
    }
    Ok((found, next))
}

async fn redrives(reading: &Reading<'_>, queue: PartitionId) -> Result<Answer, Error> {
    let states = reading.states(&[queue.0]).await?;
    states.into_iter().next().ok_or_else(gone)??;
    let look = |view: &dyn View, space: Space| rows::redrives(view, space, queue);
    let tasks = reading.current(look).await?;
    Ok(Response::Redrives(tasks).into())
}

async fn counts(queues: &Queues, reading: &Reading<'_>, ids: &[u64]) -> Result<Answer, Error> {
    let states = reading.states(ids).await?;
    let look = |view: &dyn View, space: Space| {
        ids.iter().map(|id| one(view, space, PartitionId(*id))).collect::<Looked<Vec<_>>>()
    };
    let found = reading.current(look).await?;
    let (now, term) = (Instant::now(), reading.replica.role().term);
    let parts = states.into_iter().zip(found).zip(ids).map(|((state, counts), id)| {
        let counts = state.and_then(|_| counts.ok_or_else(gone));
        let consumers = consumers_of(queues, PartitionId(*id), term, now);
        counts.map(|counts| QueueCounts { consumers, ..counts }).into()
    });
    Ok(Response::Queues(parts.collect()).into())
}

fn consumers_of(
    queues: &Queues,
    queue: PartitionId,
    term: u64,
    now: Instant,
) -> Option<QueueConsumers> {
    let known = queues.consumers.known(queue)?;
    let ShownConsumers { consumers, active, breaker } = known.of_term(term).show(now);
    let (active, breaker) = (active.map(|id| id.to_string()), breaker.number());
    Some(QueueConsumers { count: consumers, active, breaker })
}

fn one(view: &dyn View, space: Space, queue: PartitionId) -> Looked<Option<QueueCounts>> {
    let Some(partition) = partitions::partition(view, space, queue)? else { return Ok(None) };
    count(view, space, queue, &partition)
}

/// Reads a queue's message counts, given its partition state. Leaves `consumers` unset.
fn count(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    partition: &PartitionState,
) -> Looked<Option<QueueCounts>> {
    let Some(state) = rows::queue(view, space, queue)? else { return Ok(None) };
    let oldest = rows::batches(view, space, queue, partition.first_base_offset, 1)?;
    let counts = state.counts();
    let Totals { enqueued, acquired, acknowledged, leases_ended, dropped, .. } = state.totals;
    let Totals { moved, purged, duplicates, .. } = state.totals;
    Ok(Some(QueueCounts {
        available: counts.available,
        leased: counts.leased,
        scheduled: counts.scheduled,
        moving: counts.moving,
        bytes: partition.bytes,
        oldest_ms: oldest.first().map_or(0, |batch| batch.row.append_time),
        end_offset: partition.log_end_offset.0,
        totals: [
            enqueued,
            acquired,
            acknowledged,
            leases_ended,
            dropped,
            moved,
            purged,
            duplicates,
        ],
        consumers: None,
    }))
}
