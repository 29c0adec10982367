//! Forwards proposals to one other node over a single stream. Responses may arrive out of order.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use kontiki_proto::node::{ProposeRequest, ProposeResponse, propose_request};
use kontiki_state::queue::Brings;
use kontiki_storage::id::{NodeId, ShardId};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{Ack, Request, Router};
use crate::error::Error;

type Answer = oneshot::Sender<Result<Bytes, Error>>;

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
    /// The number of the current stream. The task of an earlier stream fails only its own
    /// proposals.
    stream: u64,
    next: u64,
    /// The total size of the in-flight proposals.
    bytes: usize,
    /// The time of the last response, or of the first in-flight proposal if that was sent later.
    heard: Option<Instant>,
    open: HashMap<u64, Open>,
}

/// A proposal that has no response yet.
#[derive(Debug)]
struct Open {
    stream: u64,
    shard: ShardId,
    bytes: usize,
    /// Whether the proposal may have reached the other node.
    sent: bool,
    answer: Answer,
}

impl Open {
    /// Returns the error for a proposal that will get no response.
    fn fate(&self, node: NodeId, why: &str) -> Error {
        if self.sent {
            Error::outcome_unknown(&format!("node {node}"))
        } else {
            Error::unreachable(node, why)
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
        shard: ShardId,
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
        if state.open.len() >= limit {
            return Err(Error::throttled("broker.route.forward_requests_max", limit, retry_ms));
        }
        let place = loop {
            let place = state.queue.as_ref().map(|queue| queue.clone().try_reserve_owned());
            match place {
                Some(Ok(place)) => break place,
                Some(Err(TrySendError::Full(_))) => {
                    let limit_name = "broker.route.forward_requests_max";
                    return Err(Error::throttled(limit_name, limit, retry_ms));
                }
                // There is no stream, or it has just closed: open a new one.
                Some(Err(TrySendError::Closed(_))) | None => {
                    let (sender, receiver) = mpsc::channel(limit);
                    state.stream += 1;
                    state.queue = Some(sender);
                    let stream = Stream { link: Arc::clone(self), number: state.stream };
                    tokio::spawn(stream.run(router.clone(), state.address.clone(), receiver));
                }
            }
        };
        let number = state.next;
        state.next += 1;
        let now = Instant::now();
        let left = request.options.deadline.saturating_duration_since(now);
        let message = ProposeRequest {
            correlation_id: number,
            shard: shard.0,
            command: request.command.clone(),
            payloads: request.payloads.clone(),
            timeout_ms: u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1),
            ack: match request.options.ack {
                Ack::Applied => 0,
                Ack::Accepted => 1,
            },
            brings: request.options.brings.map(wire),
        };
        place.send(message);
        let (answer, receiver) = oneshot::channel();
        let stream = state.stream;
        if state.open.is_empty() {
            state.heard = Some(now);
        }
        state.bytes += bytes;
        state.open.insert(number, Open { stream, shard, bytes, sent: false, answer });
        Ok(receiver)
    }

    /// Returns the time for which proposals have been in flight without any response.
    pub(super) fn silent_for(&self) -> Duration {
        let state = self.lock();
        let heard = state.heard.filter(|_| !state.open.is_empty());
        heard.map_or(Duration::ZERO, |heard| heard.elapsed())
    }

    /// Fails a shard's proposals after this unresponsive node has lost the leadership. Sent
    /// proposals have an unknown outcome; the others are never sent.
    pub(super) fn give_up(&self, shard: ShardId) {
        self.end(
            |open| open.shard == shard,
            |open| open.fate(self.node, "it is no longer the leader"),
        );
    }

    fn end(&self, which: impl Fn(&Open) -> bool, why: impl Fn(&Open) -> Error) {
        let ended: Vec<Open> = {
            let mut state = self.lock();
            let ended: Vec<Open> =
                state.open.extract_if(|_, open| which(open)).map(|(_, open)| open).collect();
            state.bytes -= ended.iter().map(|open| open.bytes).sum::<usize>();
            ended
        };
        for open in ended {
            let error = why(&open);
            // The caller may have dropped the receiver.
            let _ = open.answer.send(Err(error));
        }
    }

    /// Marks a proposal as sent. Returns `false` if it was abandoned and must not be sent.
    fn begin_to_send(&self, number: u64) -> bool {
        let mut state = self.lock();
        let open = state.open.get_mut(&number);
        open.is_some_and(|open| {
            open.sent = true;
            true
        })
    }

    fn answered(&self, response: ProposeResponse) {
        let open = {
            let mut state = self.lock();
            let Some(open) = state.open.remove(&response.correlation_id) else { return };
            state.bytes -= open.bytes;
            state.heard = Some(Instant::now());
            open
        };
        let answer = match response.failure {
            None => Ok(response.reply),
            Some(failure) => Err(failure.into()),
        };
        // The caller may have dropped the receiver.
        let _ = open.answer.send(answer);
    }
}

fn wire(brings: Brings) -> propose_request::Brings {
    match brings {
        Brings::Messages(queue) => propose_request::Brings::Messages(queue.0),
        Brings::Turns(queue) => propose_request::Brings::Turns(queue.0),
    }
}

/// The task that runs one proposal stream.
struct Stream {
    link: Arc<Link>,
    number: u64,
}

impl Stream {
    async fn run(self, router: Router, address: String, mut queue: mpsc::Receiver<ProposeRequest>) {
        let why = match self.open(&router, &address).await {
            Ok((sender, answers)) => self.carry(&mut queue, sender, answers).await,
            Err(why) => why,
        };
        // Closing the queue makes the next proposal open a new stream.
        queue.close();
        let node = self.link.node;
        tracing::debug!(%node, reason = why.message(), "proposal stream closed");
        self.link.end(|open| open.stream == self.number, |open| open.fate(node, why.message()));
    }

    /// Opens the stream. No proposal is sent before the peer responds, so a failure here applies
    /// nothing.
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
        let answers = opened.map_err(|_| Status::unavailable("connection timed out"))??;
        Ok((sender, answers.into_inner()))
    }

    async fn carry(
        &self,
        queue: &mut mpsc::Receiver<ProposeRequest>,
        sender: mpsc::Sender<ProposeRequest>,
        mut answers: Streaming<ProposeResponse>,
    ) -> Status {
        loop {
            tokio::select! {
                biased;
                answer = answers.message() => match answer {
                    Ok(Some(answer)) => self.link.answered(answer),
                    Ok(None) => return Status::unavailable("the peer closed the stream"),
                    Err(why) => return why,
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
                            if self.link.begin_to_send(request.correlation_id) {
                                permit.send(request);
                            }
                        }
                        answer = answers.message() => match answer {
                            Ok(Some(answer)) => self.link.answered(answer),
                            Ok(None) => {
                                return Status::unavailable("the peer closed the stream");
                            }
                            Err(why) => return why,
                        },
                    }
                }
            }
        }
    }
}
