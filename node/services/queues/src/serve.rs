//! Handles requests on a queue's leader: receive, peek, count messages, list redrives, and track
//! which consumers are connected.

mod kept;
mod link;
mod records;
mod standing;

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::leader_read::{ReadContext, ReadOutput, StorageResult, deleted_error};
use kontiki_shards::outbox::release_if_slow;
use kontiki_shards::wire::{Consumer, DeliveredMessage, Peek, QueueCounts, Receive, Response};
use kontiki_state::partition::read as partitions;
use kontiki_state::queue::read::{self as rows, MessageState};
use kontiki_state::queue::{Acquire, Command, Reply};
use kontiki_storage::View;
use kontiki_storage::id::{NodeId, Offset, PartitionId};
use kontiki_storage::key::Space;
use tokio::time::Instant;

pub(crate) use self::records::load_local;
use self::records::{MessageRecords, load, mark_qualified, postponement_ms, to_delivered};
use crate::consumers::leader;
use crate::delivery::dispatcher::PendingReceive;
use crate::delivery::leased::LeaseGuard;
use crate::delivery::peek::DeliveryState as PeekedState;
use crate::delivery::scheduler::{ReceiveKind, ReceiveParams};
use crate::limits::MESSAGES_MAX;
use crate::lookup::unexpected_reply;
use crate::messages::webhook::is_link;
use crate::state::Queues;
use crate::statistics::measurement::Measurement;

/// Maximum number of offsets that one peek scans.
const PEEKED_OFFSETS_MAX: u64 = 20_000;
/// Maximum number of batches that one peek reads.
const PEEKED_BATCHES: usize = 256;
/// The messages that a receive may get if it delivers once. Their leases are short.
const SINGLE_DELIVERY_MESSAGES: u32 = 256;
/// The pause before a polling consumer is attached again.
const REATTACH_BACKOFF: Duration = Duration::from_millis(10);
/// The time beyond a round trip that a long poll's node has to respond, however short the leases.
const POLL_CHECK_MIN: Duration = Duration::from_millis(200);
/// The silence after which that response is no longer awaited. A working link is polled every
/// second.
const POLL_SILENCE_MAX: Duration = Duration::from_secs(2);

impl Queues {
    /// Handles a queue request on the shard's leader.
    ///
    /// # Errors
    /// This node does not lead the queue, or has reached a limit.
    pub async fn serve(
        self: &Arc<Self>,
        reading: &ReadContext<'_>,
        request: QueueRequest,
    ) -> Result<ReadOutput, Error> {
        match request {
            QueueRequest::Receive(asked) => {
                reading.confirm_rejection(Box::pin(receive(self, reading, asked))).await
            }
            QueueRequest::Peek(asked) => Box::pin(peek(self, reading, asked)).await,
            QueueRequest::Counts(ids) => counts(self, reading, &ids).await,
            QueueRequest::Redrives(queue) => redrives(reading, queue).await,
            QueueRequest::Leases(queue, leases) => check_leases(reading, queue, &leases).await,
            QueueRequest::Consumer(event) => {
                let served = Box::pin(leader::serve_event(self, reading, event));
                reading.confirm_rejection(served).await.map(Into::into)
            }
            QueueRequest::Heartbeat { gateway, digest } => {
                leader::serve_heartbeat(self, reading, gateway, digest).await.map(Into::into)
            }
        }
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
    /// Report whether each of these leases, an offset and a lease number, has ended.
    Leases(PartitionId, Vec<(u64, u64)>),
    /// Report that a consumer is connected to a queue, or has left it.
    Consumer(Consumer),
    /// Keep the consumers of a process attached.
    Heartbeat {
        /// The random id of the process.
        gateway: u64,
        /// The exclusive or of its consumers' keys.
        digest: u64,
    },
}

async fn receive(
    queues: &Arc<Queues>,
    reading: &ReadContext<'_>,
    receive: Receive,
) -> Result<ReadOutput, Error> {
    // Only long polls count toward the limit on waiting reads. A receive that does not wait is
    // never rejected by that limit.
    let _ticket = (receive.wait_ms > 0).then(|| reading.node.reads.wait_permit()).transpose()?;
    let queue = PartitionId(receive.queue);
    let waits = Duration::from_millis(receive.wait_ms.into());
    let until = (reading.started + waits).min(reading.deadline);
    if let Some(deliveries) = receive.deliveries.clone() {
        if receive.wait_ms == 0 {
            return empty_response(reading, until).await;
        }
        let pending = admit(queues, reading, &receive, until).await?;
        let once = receive.delivers_once == Some(true);
        let served = standing::serve(queues, reading, queue, pending, deliveries, once, until);
        return Box::pin(served).await;
    }
    poll(queues, reading, &receive, until).await
}

/// Serves a receive that ends with its first messages.
async fn poll(
    queues: &Arc<Queues>,
    reading: &ReadContext<'_>,
    receive: &Receive,
    mut until: Instant,
) -> Result<ReadOutput, Error> {
    let queue = PartitionId(receive.queue);
    // The error of a postponed batch is returned only if no other message can be delivered, and
    // never to a connected consumer. Its end would count against its other messages' attempts, and
    // could delete the queue.
    let mut lost = None;
    loop {
        // Dropping `leased` returns its messages to the queue, so an early return loses none.
        let mut leased = lease_attached(queues, reading, receive, until).await?;
        if leased.grants().is_empty() {
            lost.map_or(Ok(()), Err)?;
            if receive.fail_at_limit == Some(true) {
                check_in_flight(queues, reading, queue)?;
            }
            // Confirm leadership before reporting no messages: a former leader may not know of new
            // ones.
            return empty_response(reading, until).await;
        }
        let delivered = leased.grants().iter().map(to_delivered).collect();
        // A retry must get all messages of the original response.
        let flow = receive.flow.as_ref().filter(|_| !leased.is_retry());
        let limit = link::response_bytes_max(reading, flow, &leased);
        let loading = load(reading, queue, delivered, Some(limit));
        let loaded = release_if_slow(pin!(loading), || leased.turns.clear()).await;
        if !loaded.as_ref().is_ok_and(|it| it.messages.len() == leased.grants().len()) {
            reading.check_hosted([queue]).await?;
        }
        let MessageRecords { mut messages, payloads, damage, .. } = loaded?;
        if let Some((offsets, error)) = damage.filter(|_| messages.is_empty()) {
            let Some(delay_ms) = postponement_ms(reading, queue, offsets.start, &error) else {
                return Err(error);
            };
            Box::pin(leased.postpone(offsets, delay_ms, reading.deadline)).await?;
            until = Instant::now();
            lost = receive.attachment.is_none().then_some(error);
            if until - reading.started > reading.deadline.saturating_duration_since(until) {
                return lost.map_or(Ok(Response::Received(Vec::new()).into()), Err);
            }
            continue;
        }
        if let Some(flow) = flow
            && !link::spend_turns(queues, queue, &mut leased, messages.len(), &payloads)
            && !link::wait_for_turn(flow, &payloads, Instant::now()).await
        {
            Box::pin(leased.give_back(reading.deadline)).await?;
            continue;
        }
        if receive.consumer.as_deref().is_some_and(is_link) {
            mark_qualified(reading, queue, &mut messages).await?;
        }
        if messages.len() == leased.grants().len() {
            leased.hand_over(|_| true);
        } else {
            let given: BTreeSet<u64> = messages.iter().map(|message| message.offset).collect();
            leased.hand_over(|grant| given.contains(&grant.offset.0));
        }
        return Ok(ReadOutput { response: Response::Received(messages), payloads });
    }
}

/// Whether the response to a long poll would probably be lost, which would cost its messages an
/// attempt. The connection's keepalive ends such a poll much later. Returns the time before which
/// that holds for all polls from its node.
async fn cut_off_at(reading: &ReadContext<'_>, node: NodeId, until_ms: i64) -> Option<Instant> {
    // A request that has not waited shows by itself that its node is connected.
    let (waited, commit_time) = (reading.started.elapsed(), reading.replica.commit_time().duration);
    if waited <= commit_time * 2 {
        return None;
    }
    if let Some(at) = reading.node.raft.reconnected_at(node).filter(|at| *at > reading.started) {
        return Some(at);
    }
    // Usually that node has just responded to the lease's entry, so this needs no round trip.
    let since = reading.started + (waited - commit_time);
    let responds = reading.node.raft.responds_since(node, since, POLL_SILENCE_MAX);
    // The leases must be returned before they expire.
    let left_ms = u64::try_from(until_ms.saturating_sub(reading.node.raft.time_ms())).unwrap_or(0);
    let least = POLL_CHECK_MIN + reading.node.raft.round_trip(node).unwrap_or_default();
    let limit = Duration::from_millis(left_ms / 2).max(least);
    let is_silent = match tokio::time::timeout(limit, responds).await {
        Ok(Some(responds)) => !responds,
        // The link from this node may still be opening.
        Ok(None) => waited >= POLL_SILENCE_MAX,
        Err(_) => true,
    };
    is_silent.then(Instant::now)
}

fn remote_poller(reading: &ReadContext<'_>, receive: &Receive) -> Option<NodeId> {
    receive.polling_node.map(NodeId).filter(|node| *node != reading.node.id)
}

/// Completes once another long poll from the same node is found to be cut off. Each of them would
/// otherwise hold the next message for two commits.
async fn sibling_is_cut_off(queues: &Queues, reading: &ReadContext<'_>, receive: &Receive) {
    let node = remote_poller(reading, receive).filter(|_| receive.wait_ms > 0);
    let Some(node) = node else { return std::future::pending().await };
    let mut cut_off_at = queues.cut_off_at.subscribe();
    _ = cut_off_at.wait_for(|all| all.get(&node).is_some_and(|at| *at > reading.started)).await;
}

/// Like [`lease`], but attaches a polling consumer again if it has just timed out, and leases
/// nothing to one that [is cut off](cut_off_at).
async fn lease_attached(
    queues: &Arc<Queues>,
    reading: &ReadContext<'_>,
    receive: &Receive,
    until: Instant,
) -> Result<LeaseGuard, Error> {
    loop {
        match lease(queues, reading, receive, until).await {
            Err(error)
                if error.code == Code::CONSUMER_DETACHED
                    && receive.attachment.is_none()
                    && Instant::now() < reading.deadline =>
            {
                tokio::time::sleep(REATTACH_BACKOFF).await
            }
            Ok(leased) if !leased.grants().is_empty() => {
                let Some(node) = remote_poller(reading, receive) else { return Ok(leased) };
                let Some(at) = cut_off_at(reading, node, leased.grants()[0].until_ms).await else {
                    return Ok(leased);
                };
                queues.cut_off_at.send_modify(|all| {
                    all.entry(node).and_modify(|known| *known = at.max(*known)).or_insert(at);
                });
                // Dropping the leases returns their messages.
                let (shard, queue) = (reading.replica.id(), PartitionId(receive.queue));
                return Ok(LeaseGuard::new(reading.node, shard, queue, Vec::new()));
            }
            leased => return leased,
        }
    }
}

/// Leases messages for a receive request. A retry with the same attempt id gets the leases of the
/// original request.
async fn lease(
    queues: &Arc<Queues>,
    reading: &ReadContext<'_>,
    receive: &Receive,
    until: Instant,
) -> Result<LeaseGuard, Error> {
    let (shard, queue) = (reading.replica.id(), PartitionId(receive.queue));
    if receive.attempt.is_some() {
        let again = Command::Reacquire { queue, request: acquire(receive) };
        let reply = reading.node.call_queue(shard, again, Vec::new(), reading.deadline).await?;
        let Reply::Acquired(mut granted) = reply else { return Err(unexpected_reply(&reply)) };
        if let Some(grants) = granted.pop().filter(|grants| !grants.is_empty()) {
            return Ok(LeaseGuard::new(reading.node, shard, queue, grants).of_retry());
        }
    }
    let mut pending = admit(queues, reading, receive, until).await?;
    let leased = tokio::select! {
        biased;
        leased = tokio::time::timeout_at(reading.deadline, pending.next()) => leased,
        () = sibling_is_cut_off(queues, reading, receive) => Ok(Ok(None)),
    };
    let late = |_| Error::outcome_unknown(&format!("the leader of shard {shard}"));
    Ok(leased.map_err(late)??.unwrap_or_else(|| pending.guard(Vec::new())))
}

fn acquire(receive: &Receive) -> Acquire {
    let Receive { max, lease_ms, attempt, .. } = *receive;
    // The credit of a standing receive can grow beyond its first value.
    let max = match (&receive.deliveries, receive.delivers_once) {
        (None, _) => max,
        (Some(_), Some(true)) => max.max(SINGLE_DELIVERY_MESSAGES),
        (Some(_), _) => MESSAGES_MAX as u32,
    };
    let (polls, is_sqs) = (receive.wait_ms == 0, receive.is_sqs == Some(true));
    let is_renewed = receive.is_renewed == Some(true);
    Acquire { max, lease_ms, attempt, polls, is_sqs, is_renewed, ..Acquire::default() }
}

/// Passes a receive to its queue's dispatcher.
async fn admit(
    queues: &Arc<Queues>,
    reading: &ReadContext<'_>,
    receive: &Receive,
    until: Instant,
) -> Result<PendingReceive, Error> {
    let continuing = receive.deliveries.clone().filter(|_| receive.delivers_once != Some(true));
    let kind = match (continuing, receive.credit) {
        (Some(mut deliveries), _) => ReceiveKind::Standing(deliveries.credit().limit),
        (None, Some(credit)) => ReceiveKind::Credited(credit.max(receive.max)),
        (None, None) if receive.evenly == Some(true) => ReceiveKind::Even,
        (None, None) => ReceiveKind::Greedy,
    };
    let params = ReceiveParams {
        kind,
        wanted: acquire(receive),
        identity: leader::identify(queues, reading, receive).await?,
        consumer: Arc::from(receive.consumer.as_deref().unwrap_or_default()),
        is_registered: receive.unregistered != Some(true),
        priority: receive.priority.unwrap_or(0),
        read_ahead: receive.read_ahead.unwrap_or(0),
        recipient: receive.recipient.clone(),
        flow: receive.flow.clone(),
    };
    let gives_up_at = link::gives_up_at(reading, receive, until);
    queues.admit_receive(reading.replica, PartitionId(receive.queue), params, until, gives_up_at)
}

fn check_in_flight(
    queues: &Queues,
    reading: &ReadContext<'_>,
    queue: PartitionId,
) -> Result<(), Error> {
    let max = queues.queue_settings(queue).ok_or_else(deleted_error)?.in_flight_max;
    let (view, space) = reading.replica.view();
    if rows::queue(view.as_ref(), space, queue)?.is_none_or(|state| state.leased < max.into()) {
        return Ok(());
    }
    let detail =
        format!("in_flight_max = {max} messages are leased: settle some, or raise the limit");
    Err(Error::new(Kind::Throttled, Code::IN_FLIGHT_LIMIT, detail))
}

async fn empty_response(reading: &ReadContext<'_>, until: Instant) -> Result<ReadOutput, Error> {
    let shard = reading.replica.id();
    tokio::select! {
        biased;
        current = reading.read_confirmed(|_, _| Ok(())) => current?,
        missing = reading.node.router.quorum_timeout(shard, until) => {
            return Err(Error::no_quorum(&missing));
        }
    }
    Ok(Response::Received(Vec::new()).into())
}

async fn peek(queues: &Queues, reading: &ReadContext<'_>, peek: Peek) -> Result<ReadOutput, Error> {
    let queue = PartitionId(peek.queue);
    let states = reading.states(&[peek.queue]).await?;
    let state = states.into_iter().next().ok_or_else(deleted_error)??;
    if !state.kind.is_queue() {
        return Err(kontiki_state::Rejection::NotAQueue(queue).into());
    }
    let look = |view: &dyn View, space: Space| scan_messages(view, space, queue, peek);
    let (messages, next) = reading.read_confirmed(look).await?;
    let limit = reading.node.options.queues.receive_bytes_max as u64;
    let loaded = load(reading, queue, messages, Some(limit)).await;
    reading.check_hosted([queue]).await?;
    let MessageRecords { messages, payloads, left, damage } = loaded?;
    if let Some((_, error)) = damage.filter(|_| messages.is_empty()) {
        return Err(error);
    }
    let next = left.or(next);
    let (messages, payloads) =
        kept::with_headers(queues, reading, queue, messages, payloads).await?;
    Ok(ReadOutput { response: Response::Peeked(messages, next), payloads })
}

fn scan_messages(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    peek: Peek,
) -> StorageResult<(Vec<DeliveredMessage>, Option<u64>)> {
    let Some(state) = rows::queue(view, space, queue)? else { return Ok((Vec::new(), None)) };
    let mut found = Vec::new();
    let mut left = PEEKED_OFFSETS_MAX;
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
            let standing = rows::message_state(view, space, queue, &state, Offset(offset))?;
            let Some((standing, message)) = standing else { continue };
            let (standing, until_ms) = match standing {
                MessageState::Available => (PeekedState::Available, 0),
                MessageState::Leased(until) => (PeekedState::Leased, until),
                MessageState::Scheduled(until) => (PeekedState::Scheduled, until),
                MessageState::Moving => (PeekedState::Moving, 0),
                MessageState::Kept => (PeekedState::Kept, 0),
            };
            found.push(DeliveredMessage {
                offset,
                lease: 0,
                until_ms,
                acquired: message.acquired,
                failed: message.failed,
                first_ms: message.first_acquired_ms,
                is_qualified: None,
                append_time_ms: batch.row.append_time,
                state: standing.number(),
                payload: 0,
                number: 0,
            });
        }
        next = more.then(|| batch.next_offset().0);
    }
    Ok((found, next))
}

async fn redrives(reading: &ReadContext<'_>, queue: PartitionId) -> Result<ReadOutput, Error> {
    let states = reading.states(&[queue.0]).await?;
    states.into_iter().next().ok_or_else(deleted_error)??;
    let damaged = reading.node.raft.damaged_batches();
    let look = |view: &dyn View, space: Space| {
        crate::transfer::redrive_wait::tasks(view, space, queue, &damaged)
    };
    let tasks = reading.read_confirmed(look).await?;
    reading.check_hosted([queue]).await?;
    Ok(Response::Redrives(tasks).into())
}

async fn check_leases(
    reading: &ReadContext<'_>,
    queue: PartitionId,
    leases: &[(u64, u64)],
) -> Result<ReadOutput, Error> {
    let look = |view: &dyn View, space: Space| {
        // With the earliest time, a lease that an unfinished transaction pins has not ended.
        let current = |offset| rows::lease(view, space, queue, Offset(offset), i64::MIN);
        let ended = leases.iter().map(|&(offset, lease)| Ok(current(offset)? != Some(lease)));
        ended.collect::<StorageResult<Vec<bool>>>()
    };
    let ended = reading.read_confirmed(look).await?;
    reading.check_hosted([queue]).await?;
    Ok(Response::LeasesEnded(ended).into())
}

async fn counts(
    queues: &Queues,
    reading: &ReadContext<'_>,
    ids: &[u64],
) -> Result<ReadOutput, Error> {
    let states = reading.states(ids).await?;
    let look = |view: &dyn View, space: Space| {
        ids.iter()
            .map(|id| count_queue(view, space, PartitionId(*id)))
            .collect::<StorageResult<Vec<_>>>()
    };
    let found = reading.read_confirmed(look).await?;
    // A move may have removed a queue's rows since.
    let has_vanished = states.iter().zip(&found).any(|(state, it)| state.is_ok() && it.is_none());
    let states = if has_vanished { reading.states(ids).await? } else { states };
    let (shard, time_ms) = (reading.replica.id(), reading.replica.time_ms());
    let parts = states.into_iter().zip(found).zip(ids).map(|((state, counts), id)| {
        let counts = state.and_then(|_| counts.ok_or_else(deleted_error));
        let complete = |found: Measurement| {
            let counts = found.with_consumers(queues, reading.replica, PartitionId(*id)).counts;
            let samples = queues.trends.samples((shard, PartitionId(*id)), time_ms, &counts);
            QueueCounts { samples, ..counts }
        };
        counts.map(complete).into()
    });
    Ok(Response::Queues(parts.collect()).into())
}

fn count_queue(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
) -> StorageResult<Option<Measurement>> {
    let Some(partition) = partitions::partition(view, space, queue)? else { return Ok(None) };
    let found = Measurement::read(view, space, queue, &partition)?;
    Ok(found.filter(|it| !it.state.consumers.is_closed))
}
