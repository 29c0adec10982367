//! The receiving side of a link: decodes its frames, passes them to the shards, and responds.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, MaybeDone, maybe_done};
use futures_util::stream::{FuturesUnordered, Stream, StreamExt as _};
use kontiki_proto::node::{Frame, FrameKind, Frames};
use kontiki_storage::id::{NodeId, ReplicaId};
use tokio::task::coop::unconstrained;
use tonic::Streaming;

use super::{RaftService, check_disk};
use crate::election::VOTE_TIMEOUT_FACTOR;
use crate::link::fragments::Reassembly;
use crate::link::{ranges, response_to};
use crate::mutant::{self, Mutant};
use crate::node::RaftNode;
use crate::shard::Shard;
use crate::types::{AppendError, AppendRequest, AppendResult, append_need};
use crate::{codec, reversion, syncs};

/// Maximum number of queued AppendEntries requests per replication stream. A leader always has
/// fewer than this in flight.
const SESSION_APPENDS: usize = 1_024;

/// Maximum number of requests in progress on one peer connection. At the limit, reading from it
/// pauses.
const CALLS_MAX: usize = 4_096;

type Call = BoxFuture<'static, Frame>;

/// The responses to the frames of one incoming link. Polling them also reads and dispatches the
/// requests, so that the connection needs no further task.
pub(super) struct Responses {
    service: RaftService,
    peer: NodeId,
    incoming: Streaming<Frames>,
    sessions: BTreeMap<u64, Session>,
    calls: FuturesUnordered<Call>,
    /// The responses that are ready to be sent.
    ready: Vec<Frame>,
    fragments: Reassembly,
    /// Followers hold weak references, to see whether their leader is still connected.
    connection: Arc<()>,
}

/// The AppendEntries requests of one replication stream, which are answered in order.
#[derive(Default)]
struct Session {
    /// For each unanswered request, its frame without the contents, and its outcome.
    in_flight: VecDeque<(Frame, MaybeDone<BoxFuture<'static, AppendOutcome>>)>,
    /// Set by a failed request. The leader then opens another stream.
    has_ended: bool,
}

impl Session {
    fn poll_responses(&mut self, ready: &mut Vec<Frame>, context: &mut Context<'_>) {
        while let Some((request, outcome)) = self.in_flight.front_mut() {
            let _ = outcome.poll_unpin(context);
            let Some(outcome) = Pin::new(outcome).take_output() else { return };
            ready.push(append_response(request, &outcome));
            self.in_flight.pop_front();
            if !matches!(outcome, Ok(Ok(_))) {
                self.has_ended = true;
                self.in_flight.clear();
            }
        }
    }
}

impl Stream for Responses {
    type Item = Frames;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Frames>> {
        let link = self.get_mut();
        loop {
            while let Poll::Ready(Some(response)) = link.calls.poll_next_unpin(context) {
                link.ready.push(response);
            }
            link.sessions.values_mut().for_each(|it| it.poll_responses(&mut link.ready, context));
            if !link.ready.is_empty() {
                let frames = std::mem::take(&mut link.ready);
                return Poll::Ready(Some(Frames { hello: None, frames }));
            }
            if link.calls.len() >= CALLS_MAX {
                return Poll::Pending;
            }
            let Some(Ok(message)) = ready!(link.incoming.poll_next_unpin(context)) else {
                return Poll::Ready(None);
            };
            message.frames.into_iter().for_each(|frame| link.dispatch(frame, context));
        }
    }
}

impl Responses {
    pub(super) fn new(service: RaftService, peer: NodeId, incoming: Streaming<Frames>) -> Self {
        let fragments = Reassembly::new(service.node.0.options.link_message_bytes_max);
        let (sessions, calls, ready, connection) = Default::default();
        Self { service, peer, incoming, sessions, calls, ready, fragments, connection }
    }

    fn dispatch(&mut self, mut frame: Frame, context: &mut Context<'_>) {
        if ReplicaId(frame.from).node() != self.peer {
            tracing::warn!(peer = %self.peer, "dropping frame with a mismatched sender");
            return;
        }
        let kind = FrameKind::try_from(frame.kind).unwrap_or(FrameKind::Unspecified);
        if let Err(reason) = self.fragments.accept(&mut frame) {
            return self.reject(&frame, reason);
        }
        if kind == FrameKind::Fragment {
            return;
        }
        if kind == FrameKind::Close {
            self.sessions.remove(&frame.session);
            return;
        }
        if kind == FrameKind::Clock {
            let clock = Some(self.service.node.0.clocks.reading());
            let response = response_to(&frame, FrameKind::ClockReply, Bytes::new());
            return self.ready.push(Frame { clock, ..response });
        }
        let shard = match self.service.shard_of(frame.shard, frame.to) {
            Ok(shard) => shard,
            Err(reason) => return self.reject(&frame, &reason),
        };
        if shard.0.progress.is_rejecting() {
            return self.reject_stalled(&shard, kind, &frame);
        }
        match kind {
            FrameKind::Append if frame.sequence > 0 => self.append(shard, frame, context),
            FrameKind::Append => {
                let node = self.service.node.clone();
                let connection = Arc::downgrade(&self.connection);
                self.call_shard(frame, |frame| heartbeat(node, shard, frame, connection));
            }
            FrameKind::Vote => self.call_shard(frame, |frame| vote(shard, frame, false)),
            FrameKind::PreVote => self.call_shard(frame, |frame| vote(shard, frame, true)),
            FrameKind::TransferLeader => self.call_shard(frame, |frame| transfer(shard, frame)),
            FrameKind::Close
            | FrameKind::Unspecified
            | FrameKind::AppendReply
            | FrameKind::VoteReply
            | FrameKind::PreVoteReply
            | FrameKind::TransferLeaderReply
            | FrameKind::Clock
            | FrameKind::ClockReply
            | FrameKind::Fragment
            | FrameKind::Error => self.reject(&frame, "frame is not a request"),
        }
    }

    /// Starts handling a request, with a timeout. Without it, requests that wait for a stalled disk
    /// could pile up to [`CALLS_MAX`] and block the connection.
    fn call_shard<F>(&mut self, frame: Frame, call: impl FnOnce(Frame) -> F)
    where
        F: Future<Output = Frame> + Send + 'static,
    {
        let factor = if frame.kind == FrameKind::Vote as i32 { VOTE_TIMEOUT_FACTOR } else { 1 };
        let limit = Duration::from_millis(self.service.node.0.options.append_timeout_ms) * factor;
        let timed_out = response_to(&frame, FrameKind::Error, Bytes::from_static(b"timed out"));
        let response = tokio::time::timeout(limit, call(frame));
        self.calls.push(response.map(|response| response.unwrap_or(timed_out)).boxed());
    }

    /// Rejects a Raft request because this node's disk is stalled (see [`crate::stall`]). A
    /// rejected heartbeat still tells this node who the leader is.
    fn reject_stalled(&mut self, shard: &Shard, kind: FrameKind, frame: &Frame) {
        if kind == FrameKind::Append
            && frame.sequence == 0
            && let Ok(heartbeat) = codec::decode_append(frame.body.clone(), Vec::new())
        {
            shard.0.progress.record_heartbeat(ReplicaId(frame.from), heartbeat.vote.leader_id.term);
        }
        self.reject(frame, syncs::STALLED_ERROR);
    }

    fn reject(&mut self, frame: &Frame, reason: &str) {
        self.sessions.remove(&frame.session);
        self.ready.push(error_response(frame, reason));
    }

    /// Queues an AppendEntries request behind the earlier ones of its replication stream.
    fn append(&mut self, shard: Shard, mut frame: Frame, context: &mut Context<'_>) {
        let payloads = std::mem::take(&mut frame.payloads);
        let request = match codec::decode_append(frame.body.clone(), payloads) {
            Ok(request) => request,
            Err(reason) => return self.reject(&frame, &reason.to_string()),
        };
        // An incomplete replica reports that instead, because it needs a copy in any case.
        let need = append_need(&request, shard.0.log.bounds().1);
        if !shard.is_incomplete()
            && let Err(reason) = check_disk(&self.service.node, need)
        {
            return self.reject(&frame, &reason);
        }
        frame.body = Bytes::new();
        let session = self.sessions.entry(frame.session).or_default();
        if session.has_ended || session.in_flight.len() >= SESSION_APPENDS {
            return self.reject(&frame, "append session has ended");
        }
        // Requests must reach openraft in order, so each is polled at once, and even if the task
        // has used up its cooperative budget.
        let mut outcome = maybe_done(unconstrained(append(shard, request, false)).boxed());
        let _ = outcome.poll_unpin(context);
        session.in_flight.push_back((frame, outcome));
    }
}

type AppendOutcome = Result<AppendResult, String>;

/// Passes an AppendEntries request to openraft. Its streaming API is not used, because that would
/// add another task.
async fn append(shard: Shard, mut request: AppendRequest, is_heartbeat: bool) -> AppendOutcome {
    // A range copy can be installed only beyond the replica's log and commit index, so neither may
    // advance. Heartbeats still tell the replica who leads.
    let permit = shard.0.progress.appends.try_read().ok().filter(|_| !shard.is_incomplete());
    if permit.is_none() {
        if !is_heartbeat {
            return Err(ranges::INCOMPLETE_ERROR.to_owned());
        }
        request.leader_commit = None;
    }
    shard.append(request).await.map_err(|error| error.to_string())
}

fn append_response(frame: &Frame, result: &AppendOutcome) -> Frame {
    match result {
        Ok(result) => {
            response_to(frame, FrameKind::AppendReply, codec::encode_append_result(result))
        }
        Err(reason) => error_response(frame, reason),
    }
}

fn error_response(frame: &Frame, reason: &str) -> Frame {
    response_to(frame, FrameKind::Error, Bytes::copy_from_slice(reason.as_bytes()))
}

/// Handles a heartbeat: an AppendEntries request that is not part of a replication stream.
async fn heartbeat(node: RaftNode, shard: Shard, mut frame: Frame, connection: Weak<()>) -> Frame {
    let payloads = std::mem::take(&mut frame.payloads);
    let request = match codec::decode_append(frame.body.clone(), payloads) {
        Ok(request) => request,
        Err(reason) => return error_response(&frame, &reason.to_string()),
    };
    let (leader, term) = (ReplicaId(frame.from), request.vote.leader_id.term);
    shard.0.progress.election.record_contact(leader, term, connection);
    let result = append(shard.clone(), request, true).await;
    if node.is_disk_stalled() && matches!(result, Ok(Ok(_))) {
        // openraft does not wait for earlier entries, but a quorum that cannot store them must not
        // renew the lease. The wait cannot fail while `shard` holds the log.
        let _ = shard.0.log.wait_flushed(shard.0.log.bounds().1).await;
    }
    if matches!(result, Ok(Err(AppendError::Conflict { .. })))
        && !mutant::is(Mutant::TrustOlderDisk)
    {
        reversion::quarantine(shard, node.commits().clone());
        return error_response(&frame, "replica has lost log entries that it had acknowledged");
    }
    let mut response = append_response(&frame, &result);
    if shard.is_incomplete() {
        // The heartbeat must succeed, because the leader may need it for its quorum.
        response.payloads.push(Bytes::from_static(ranges::INCOMPLETE_ERROR.as_bytes()));
    }
    response
}

async fn vote(shard: Shard, frame: Frame, pre: bool) -> Frame {
    let request = match codec::decode_vote_request(frame.body.clone(), shard.0.log.vote()) {
        Ok(request) => request,
        Err(reason) => return error_response(&frame, &reason.to_string()),
    };
    match shard.vote(request, pre).await {
        Ok(response) => {
            let kind = if pre { FrameKind::PreVoteReply } else { FrameKind::VoteReply };
            let response = response_to(&frame, kind, codec::encode_vote_response(&response));
            Frame { keeps_leading: shard.keeps_leading(), ..response }
        }
        Err(reason) => error_response(&frame, &reason.to_string()),
    }
}

async fn transfer(shard: Shard, frame: Frame) -> Frame {
    let request = match codec::decode_transfer(frame.body.clone()) {
        Ok(request) => request,
        Err(reason) => return error_response(&frame, &reason.to_string()),
    };
    match shard.0.raft.handle_transfer_leader(request).await {
        Ok(Ok(())) => response_to(&frame, FrameKind::TransferLeaderReply, Bytes::new()),
        Ok(Err(reason)) => error_response(&frame, &reason.to_string()),
        Err(reason) => error_response(&frame, &reason.to_string()),
    }
}
