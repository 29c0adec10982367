//! Forwards proposals to one other node over a single stream. Responses may arrive out of order.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use kontiki_proto::node::{ProposeRequest, ProposeResponse, propose_request};
use kontiki_state::queue::ConsumerWakeup;
use kontiki_storage::id::{NodeId, ShardId};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{Ack, Request, Router};
use crate::error::Error;

type Responder = oneshot::Sender<Result<Bytes, Error>>;

/// The proposal stream to one node; opened on first use.
#[derive(Debug)]
pub(super) struct Link {
    node: NodeId,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    address: String,
    queue: Option<mpsc::Sender<ProposeRequest>>,
    /// Number of the current stream to the peer. When a stream fails, only the proposals that were
    /// queued under its number fail.
    stream: u64,
    next: u64,
    /// The total size of the proposals that await a response from the peer, in bytes.
    bytes: usize,
    /// The time since which the peer has owed a response: that of its last response or, if later,
    /// of the first proposal after an idle period.
    last_response: Option<Instant>,
    in_flight: HashMap<u64, InFlightProposal>,
    /// The last round of each shard that has lost its stream. Its later proposals would overtake
    /// the retries on a new stream.
    broken_rounds: BTreeMap<ShardId, u64>,
}

impl State {
    fn break_round(&mut self, shard: ShardId, round: u64) {
        let broken = self.broken_rounds.entry(shard).or_default();
        *broken = round.max(*broken);
    }
}

/// A proposal that has no response yet.
#[derive(Debug)]
struct InFlightProposal {
    stream: u64,
    shard: ShardId,
    round: u64,
    bytes: usize,
    /// Whether the proposal may have reached the other node.
    sent: bool,
    responder: Responder,
}

impl InFlightProposal {
    /// Returns the error for a proposal that will get no response: "outcome unknown" if it was
    /// sent, otherwise "unreachable".
    fn abandon_error(&self, node: NodeId, reason: &str) -> Error {
        if self.sent {
            Error::outcome_unknown(&format!("node {node}"))
        } else {
            Error::unreachable(node, reason)
        }
    }
}

impl Link {
    pub(super) fn new(node: NodeId) -> Self {
        Self { node, state: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }

    pub(super) fn set_address(&self, address: String) {
        let mut state = self.lock();
        if state.address != address {
            state.address = address;
            state.queue = None;
        }
    }

    /// Queues a proposal for sending. Proposals arrive in the order of the calls.
    pub(super) fn send(
        self: &Arc<Self>,
        router: &Router,
        (shard, round): (ShardId, u64),
        request: &Request,
    ) -> Result<oneshot::Receiver<Result<Bytes, Error>>, Error> {
        let options = &router.0.options;
        let retry_ms = u32::try_from(options.retry_ms).unwrap_or(u32::MAX);
        let mut state = self.lock();
        let bytes = request.bytes();
        if state.bytes > 0 && state.bytes + bytes > options.forward_bytes_max {
            let limit = options.forward_bytes_max;
            return Err(Error::throttled("broker.route.forward_bytes_max", limit, retry_ms));
        }
        let limit = options.forward_requests_max;
        if state.in_flight.len() >= limit {
            return Err(Error::throttled("broker.route.forward_requests_max", limit, retry_ms));
        }
        let earlier_stream = state.stream;
        let slot = loop {
            let slot = state.queue.as_ref().map(|queue| queue.clone().try_reserve_owned());
            match slot {
                Some(Ok(slot)) => break slot,
                Some(Err(TrySendError::Full(_))) => {
                    let limit_name = "broker.route.forward_requests_max";
                    return Err(Error::throttled(limit_name, limit, retry_ms));
                }
                // A runtime that is shutting down drops each new stream's task at once.
                Some(Err(TrySendError::Closed(_))) if state.stream != earlier_stream => {
                    return Err(Error::stopping());
                }
                // There is no stream, or it has just closed: open a new one.
                Some(Err(TrySendError::Closed(_))) | None => {
                    let old =
                        Vec::from_iter(state.in_flight.values().map(|it| (it.shard, it.round)));
                    old.into_iter().for_each(|(shard, round)| state.break_round(shard, round));
                    let (sender, receiver) = mpsc::channel(limit);
                    state.stream += 1;
                    state.queue = Some(sender);
                    let stream = StreamTask { link: Arc::clone(self), number: state.stream };
                    let task = stream.run(router.clone(), state.address.clone(), receiver);
                    router.0.supervisor.spawn("proposal stream", task);
                }
            }
        };
        if state.broken_rounds.get(&shard) == Some(&round) {
            return Err(Error::unreachable(self.node, "its connection was lost"));
        }
        let number = state.next;
        state.next += 1;
        let now = Instant::now();
        slot.send(message(number, (shard, round), request, now));
        let (responder, receiver) = oneshot::channel();
        let stream = state.stream;
        if state.in_flight.is_empty() {
            state.last_response = Some(now);
        }
        state.bytes += bytes;
        state.in_flight.insert(
            number,
            InFlightProposal { stream, shard, round, bytes, sent: false, responder },
        );
        Ok(receiver)
    }

    /// Returns the time for which proposals have been in flight without any response.
    pub(super) fn unresponsive_for(&self) -> Duration {
        let state = self.lock();
        let last_response = state.last_response.filter(|_| !state.in_flight.is_empty());
        last_response.map_or(Duration::ZERO, |last_response| last_response.elapsed())
    }

    /// Fails the pending proposals for `shard` that were forwarded to this peer. Called when the
    /// peer is unresponsive and no longer leads the shard. Proposals that were already sent have an
    /// unknown outcome.
    pub(super) fn abandon(&self, shard: ShardId) {
        self.fail_matching(
            |open| open.shard == shard,
            |open| open.abandon_error(self.node, "it is no longer the leader"),
        );
    }

    fn fail_matching(
        &self,
        which: impl Fn(&InFlightProposal) -> bool,
        reason: impl Fn(&InFlightProposal) -> Error,
    ) {
        let ended: Vec<InFlightProposal> = {
            let mut state = self.lock();
            let ended: Vec<InFlightProposal> =
                state.in_flight.extract_if(|_, open| which(open)).map(|(_, open)| open).collect();
            state.bytes -= ended.iter().map(|open| open.bytes).sum::<usize>();
            ended.iter().for_each(|open| state.break_round(open.shard, open.round));
            ended
        };
        for open in ended {
            let error = reason(&open);
            // Ignore the error: the caller may have stopped waiting for the result.
            let _ = open.responder.send(Err(error));
        }
    }

    /// Marks a proposal as sent. Returns `false` if it was abandoned and must not be sent.
    fn mark_sent(&self, number: u64) -> bool {
        let mut state = self.lock();
        let open = state.in_flight.get_mut(&number);
        open.is_some_and(|open| {
            open.sent = true;
            true
        })
    }

    fn complete(&self, response: ProposeResponse) {
        let open = {
            let mut state = self.lock();
            let Some(open) = state.in_flight.remove(&response.correlation_id) else { return };
            state.bytes -= open.bytes;
            state.last_response = Some(Instant::now());
            open
        };
        let result = match response.failure {
            None => Ok(response.reply),
            Some(failure) => Err(failure.into()),
        };
        // Ignore the error: the caller may have stopped waiting for the result.
        let _ = open.responder.send(result);
    }
}

fn message(
    correlation_id: u64,
    (shard, round): (ShardId, u64),
    request: &Request,
    now: Instant,
) -> ProposeRequest {
    let left = request.options.deadline.saturating_duration_since(now);
    ProposeRequest {
        correlation_id,
        shard: shard.0,
        command: request.command.clone(),
        payloads: request.payloads.clone(),
        timeout_ms: u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1),
        ack: match request.options.ack {
            Ack::Applied => 0,
            Ack::Accepted => 1,
        },
        brings: request.options.brings.map(wire),
        round,
    }
}

fn wire(brings: ConsumerWakeup) -> propose_request::Brings {
    match brings {
        ConsumerWakeup::Messages(queue) => propose_request::Brings::Messages(queue.0),
        ConsumerWakeup::Unblocked(queue) => propose_request::Brings::Turns(queue.0),
    }
}

/// The task that runs one proposal stream.
struct StreamTask {
    link: Arc<Link>,
    number: u64,
}

impl StreamTask {
    async fn run(self, router: Router, address: String, mut queue: mpsc::Receiver<ProposeRequest>) {
        let reason = match self.open(&router, &address).await {
            Ok((sender, responses)) => self.forward(&mut queue, sender, responses).await,
            Err(reason) => reason,
        };
        // Close this stream's channel of outgoing proposals, so that the next proposal opens a new
        // stream.
        queue.close();
        let node = self.link.node;
        tracing::debug!(%node, reason = reason.message(), "proposal stream closed");
        self.link.fail_matching(
            |open| open.stream == self.number,
            |open| open.abandon_error(node, reason.message()),
        );
    }

    /// Opens the proposal stream to the peer. Proposals are sent only after the peer responds, so
    /// none was applied if this fails.
    async fn open(
        &self,
        router: &Router,
        address: &str,
    ) -> Result<(mpsc::Sender<ProposeRequest>, Streaming<ProposeResponse>), Status> {
        let (sender, receiver) = mpsc::channel(64);
        let mut client = router.client(self.link.node, address);
        let opened = client.propose_stream(ReceiverStream::new(receiver));
        let within = Duration::from_millis(router.0.options.open_timeout_ms);
        let opened = tokio::time::timeout(within, opened).await;
        let responses = opened.map_err(|_| Status::unavailable("connection timed out"))??;
        Ok((sender, responses.into_inner()))
    }

    async fn forward(
        &self,
        queue: &mut mpsc::Receiver<ProposeRequest>,
        sender: mpsc::Sender<ProposeRequest>,
        mut responses: Streaming<ProposeResponse>,
    ) -> Status {
        loop {
            tokio::select! {
                biased;
                response = responses.message() => match response {
                    Ok(Some(response)) => self.link.complete(response),
                    Ok(None) => return Status::unavailable("the peer closed the stream"),
                    Err(reason) => return reason,
                },
                permit = sender.reserve() => {
                    let Ok(permit) = permit else {
                        return Status::unavailable("connection closed");
                    };
                    tokio::select! {
                        biased;
                        request = queue.recv() => {
                            let Some(request) = request else {
                                return Status::cancelled("the stream is no longer needed");
                            };
                            if self.link.mark_sent(request.correlation_id) {
                                permit.send(request);
                            }
                        }
                        response = responses.message() => match response {
                            Ok(Some(response)) => self.link.complete(response),
                            Ok(None) => {
                                return Status::unavailable("the peer closed the stream");
                            }
                            Err(reason) => return reason,
                        },
                    }
                }
            }
        }
    }
}
