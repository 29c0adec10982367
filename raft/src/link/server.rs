//! The server side of links: decodes frames and dispatches them to the shards.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, FuturesOrdered, FuturesUnordered, StreamExt};
use kontiki_proto::node::raft_server::Raft as RaftRpc;
use kontiki_proto::node::{Frame, FrameKind, Frames, Hello, SnapshotDone, SnapshotPart};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use openraft::errors::RaftError;
use openraft::raft::StreamAppendError;
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

use super::{VERSION, answer};
use crate::codec;
use crate::mutant::{self, Mutant};
use crate::node::RaftNode;
use crate::reversion;
use crate::shard::Shard;
use crate::snapshot::ReceiveError;
use crate::snapshot::Snapshot;
use crate::syncs;
use crate::types::{AppendRequest, AppendResult, SpaceNeed, Types, append_need};

/// The time that a peer may take to send its `Hello`.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum queued AppendEntries requests per session; larger than a peer's window.
const SESSION_APPENDS: usize = 1_024;

/// The maximum in-flight unary calls per link; at the limit, the link is not read.
const CALLS_MAX: usize = 4_096;

/// The number of snapshot parts between two syncs.
const SNAPSHOT_PARTS_UNSYNCED: u32 = 32;

/// Node-to-node Raft over gRPC.
#[derive(Clone)]
pub struct RaftService {
    node: RaftNode,
}

impl RaftService {
    pub(crate) fn new(node: RaftNode) -> Self {
        Self { node }
    }

    fn check_hello(&self, hello: &Hello) -> Result<NodeId, Status> {
        if hello.version != VERSION {
            let (theirs, ours) = (hello.version, VERSION);
            return Err(Status::failed_precondition(format!(
                "link protocol version mismatch: the caller uses {theirs}, the receiver uses {ours}"
            )));
        }
        self.check_cluster(&hello.cluster_id).inspect_err(|_| {
            if hello.to_node == self.node.node().0 {
                let is_member = !self.node.0.links.cluster().is_empty();
                self.node.0.foreign_callers.record(hello, is_member);
            }
        })?;
        // Recorded even if the link is misdirected: after addresses rotate, all links are.
        if let Some(link) = self.node.0.links.get(NodeId(hello.from_node)) {
            *link.advertised() = Some(hello.peer_address.clone()).filter(|at| !at.is_empty());
        }
        if hello.to_node != self.node.node().0 {
            let (theirs, ours) = (hello.to_node, self.node.node());
            return Err(Status::failed_precondition(format!(
                "expected node {theirs} at this address, but found node {ours}; check the \
                 advertised addresses"
            )));
        }
        Ok(NodeId(hello.from_node))
    }

    fn check_cluster(&self, theirs: &str) -> Result<(), Status> {
        let ours = self.node.0.links.cluster();
        if ours == theirs && !ours.is_empty() {
            return Ok(());
        }
        let ours = if ours.is_empty() { "no cluster yet" } else { &ours };
        Err(Status::failed_precondition(format!(
            "cluster mismatch: the caller belongs to cluster {theirs}, the receiver to {ours}"
        )))
    }

    /// Returns the running replica that a frame is addressed to.
    fn shard_of(&self, shard: u32, to: u64) -> Result<Shard, String> {
        let shard = ShardId(shard);
        let Some(found) = self.node.shard(shard) else {
            return Err(format!("node {} has no replica of shard {shard}", self.node.node()));
        };
        if found.replica().0 != to {
            let ours = found.replica();
            return Err(format!(
                "replica {to} of shard {shard} does not exist; this node has {ours}"
            ));
        }
        if found.has_failed() {
            return Err(format!("replica {to} of shard {shard} has failed"));
        }
        Ok(found)
    }
}

#[tonic::async_trait]
impl RaftRpc for RaftService {
    type LinkStream = BoxStream<'static, Result<Frames, Status>>;

    async fn link(
        &self,
        request: Request<Streaming<Frames>>,
    ) -> Result<Response<Self::LinkStream>, Status> {
        let mut incoming = request.into_inner();
        let first = tokio::time::timeout(HELLO_TIMEOUT, incoming.message())
            .await
            .map_err(|_| Status::deadline_exceeded("timed out waiting for the handshake"))??;
        let hello = first.and_then(|frames| frames.hello);
        let hello =
            hello.ok_or_else(|| Status::invalid_argument("first message is not a handshake"))?;
        let from = self.check_hello(&hello)?;
        let greeting = Hello {
            version: VERSION,
            cluster_id: hello.cluster_id,
            from_node: self.node.node().0,
            to_node: from.0,
            promise_ms: self.node.0.links.promise_ms(),
            clock: Some(self.node.0.clocks.reading()),
            peer_address: String::new(),
        };
        let (answers, frames) = mpsc::channel(self.node.0.options.link_frames_max);
        let reader = Reader {
            service: self.clone(),
            peer: from,
            answers,
            sessions: BTreeMap::new(),
            calls: FuturesUnordered::new(),
        };
        tokio::spawn(reader.run(incoming));
        let outgoing = super::outgoing(Some(greeting), frames);
        Ok(Response::new(outgoing.map(Ok).boxed()))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<SnapshotPart>>,
    ) -> Result<Response<SnapshotDone>, Status> {
        self.node.recipient_check().check(request.metadata())?;
        let mut parts = request.into_inner();
        let head = parts.message().await?.and_then(|part| part.head);
        let head =
            head.ok_or_else(|| Status::invalid_argument("first snapshot part has no header"))?;
        if head.version != VERSION {
            return Err(Status::failed_precondition("unsupported snapshot protocol version"));
        }
        self.check_cluster(&head.cluster_id)?;
        let shard = self.shard_of(head.shard, head.to).map_err(Status::failed_precondition)?;
        if shard.0.progress.is_refusing() {
            return Err(Status::unavailable(syncs::REFUSAL));
        }
        let damaged = |error: codec::DecodeError| Status::invalid_argument(error.to_string());
        let vote = codec::decode_vote(head.vote).map_err(damaged)?;
        let meta = codec::decode_meta(head.meta).map_err(damaged)?;
        if self.node.0.intake.free_bytes() < self.node.0.options.free_bytes_append_min {
            return Err(Status::resource_exhausted("disk is nearly full"));
        }
        let begun = self.node.0.staging.begin(shard.id());
        let mut receiver = begun
            .map_err(|error| Status::internal(error.to_string()))?
            .ok_or_else(|| Status::aborted("another snapshot of the shard is in progress"))?;
        tracing::info!(shard = %shard.id(), from = %ReplicaId(head.from), at = ?meta.last_log_id,
            "receiving snapshot");
        let refused = |error: ReceiveError| Status::internal(error.to_string());
        let mut unsynced = 0;
        let total = loop {
            let part = parts.message().await?;
            let part = part.ok_or_else(|| Status::aborted("snapshot stream ended early"))?;
            receiver.part(part.rows, part.crc).map_err(refused)?;
            if part.last {
                break part.rows_total;
            }
            unsynced += 1;
            if unsynced == SNAPSHOT_PARTS_UNSYNCED {
                unsynced = 0;
                let synced = self.node.commits().write(Default::default(), true).await;
                synced.map_err(|error| Status::internal(error.to_string()))?;
            }
        };
        let data = receiver.finish(total).map_err(refused)?;
        let snapshot = Snapshot { meta, snapshot: data };
        let installed = shard.0.raft.install_full_snapshot(vote, snapshot).await;
        let response = installed.map_err(|error| Status::unavailable(error.to_string()))?;
        tracing::info!(shard = %shard.id(), rows = total, "snapshot installed");
        Ok(Response::new(SnapshotDone { reply: codec::encode_vote(&response.vote) }))
    }
}

type Call = Pin<Box<dyn Future<Output = Frame> + Send>>;

/// Reads and dispatches the frames of one incoming link.
struct Reader {
    service: RaftService,
    peer: NodeId,
    answers: mpsc::Sender<Frame>,
    sessions: BTreeMap<u64, mpsc::Sender<AppendRequest>>,
    calls: FuturesUnordered<Call>,
}

impl Reader {
    async fn run(mut self, mut incoming: Streaming<Frames>) {
        loop {
            tokio::select! {
                biased;
                Some(frame) = self.calls.next(), if !self.calls.is_empty() => {
                    if self.answers.send(frame).await.is_err() {
                        return;
                    }
                }
                message = incoming.message(), if self.calls.len() < CALLS_MAX => {
                    let Ok(Some(frames)) = message else { return };
                    for frame in frames.frames {
                        self.take(frame);
                    }
                }
                () = self.answers.closed() => return,
            }
        }
    }

    fn take(&mut self, frame: Frame) {
        if ReplicaId(frame.from).node() != self.peer {
            tracing::warn!(peer = %self.peer, "dropping frame with a mismatched sender");
            return;
        }
        let kind = FrameKind::try_from(frame.kind).unwrap_or(FrameKind::Unspecified);
        if kind == FrameKind::Close {
            self.sessions.remove(&frame.session);
            return;
        }
        if kind == FrameKind::Clock {
            let clock = Some(self.service.node.0.clocks.reading());
            let reply = answer(&frame, FrameKind::ClockReply, Bytes::new());
            return self.call(std::future::ready(Frame { clock, ..reply }));
        }
        let shard = match self.service.shard_of(frame.shard, frame.to) {
            Ok(shard) => shard,
            Err(why) => return self.refuse(&frame, why),
        };
        if shard.0.progress.is_refusing() {
            return self.refuse_stalled(&shard, kind, &frame);
        }
        match kind {
            FrameKind::Append if frame.sequence > 0 => self.append(shard, frame),
            FrameKind::Append => {
                let node = self.service.node.clone();
                self.call_shard(frame, |frame| heartbeat(node, shard, frame));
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
            | FrameKind::Error => self.refuse(&frame, "frame is not a request".to_owned()),
        }
    }

    fn call(&mut self, call: impl Future<Output = Frame> + Send + 'static) {
        self.calls.push(Box::pin(call));
    }

    /// Starts a call that may wait for the disk. It times out when the sender would, or the calls
    /// to a stalled shard would use up [`CALLS_MAX`] and block the link.
    fn call_shard<F>(&mut self, frame: Frame, call: impl FnOnce(Frame) -> F)
    where
        F: Future<Output = Frame> + Send + 'static,
    {
        let limit = Duration::from_millis(self.service.node.0.options.append_timeout_ms);
        let late = answer(&frame, FrameKind::Error, Bytes::from_static(b"timed out"));
        self.call(tokio::time::timeout(limit, call(frame)).map(|reply| reply.unwrap_or(late)));
    }

    /// Rejects a request to a stalled replica, but records a heartbeat's leader; see
    /// [`crate::stall`].
    fn refuse_stalled(&mut self, shard: &Shard, kind: FrameKind, frame: &Frame) {
        if kind == FrameKind::Append
            && frame.sequence == 0
            && let Ok(heartbeat) = codec::decode_append(frame.body.clone(), Vec::new())
        {
            shard.0.progress.hear_leader(ReplicaId(frame.from), heartbeat.vote.leader_id.term);
        }
        self.refuse(frame, syncs::REFUSAL.to_owned());
    }

    fn refuse(&mut self, frame: &Frame, why: String) {
        self.sessions.remove(&frame.session);
        let refusal = error(frame, &why);
        self.call(std::future::ready(refusal));
    }

    /// Rejects entries if the disk has too little free space for them.
    fn check_disk(&self, need: SpaceNeed) -> Result<(), String> {
        let node = &self.service.node.0;
        let limit = match need {
            SpaceNeed::Minimal => return Ok(()),
            SpaceNeed::Rows => node.options.free_bytes_rows_min(),
            SpaceNeed::Payloads => node.options.free_bytes_append_min,
        };
        let free = node.intake.free_bytes();
        if free >= limit {
            return Ok(());
        }
        let node = node.node;
        Err(format!(
            "disk of node {node} is nearly full: {free} bytes are free, {limit} must stay free"
        ))
    }

    /// Queues a streamed AppendEntries request in its session, preserving order.
    fn append(&mut self, shard: Shard, mut frame: Frame) {
        let payloads = std::mem::take(&mut frame.payloads);
        let request = match codec::decode_append(frame.body.clone(), payloads) {
            Ok(request) => request,
            Err(why) => return self.refuse(&frame, why.to_string()),
        };
        if let Err(why) = self.check_disk(append_need(&request)) {
            return self.refuse(&frame, why);
        }
        frame.body = Bytes::new();
        let answers = self.answers.clone();
        let session = frame.session;
        let sender = self.sessions.entry(session).or_insert_with(|| {
            let (sender, requests) = mpsc::channel(SESSION_APPENDS);
            tokio::spawn(serve(shard, frame.clone(), requests, answers));
            sender
        });
        if sender.try_send(request).is_err() {
            self.refuse(&frame, "append session has ended".to_owned());
        }
    }
}

/// Serves the AppendEntries requests of one session and responds in order.
async fn serve(
    shard: Shard,
    mut first: Frame,
    mut requests: mpsc::Receiver<AppendRequest>,
    answers: mpsc::Sender<Frame>,
) {
    let mut under_way: FuturesOrdered<BoxFuture<'static, Appended>> = FuturesOrdered::new();
    let mut open = true;
    while open || !under_way.is_empty() {
        tokio::select! {
            biased;
            Some(result) = under_way.next() => {
                let goes_on = matches!(result, Ok(Ok(_)));
                let frame = append_reply(&first, &result);
                first.sequence += 1;
                if answers.send(frame).await.is_err() || !goes_on {
                    return;
                }
            }
            request = requests.recv(), if open && under_way.len() < SESSION_APPENDS => {
                let Some(request) = request else {
                    open = false;
                    continue;
                };
                let mut appended = append(shard.clone(), request).boxed();
                // Poll once to enqueue the request in openraft before the next one, preserving
                // order.
                under_way.push_back(match futures_util::poll!(appended.as_mut()) {
                    Poll::Ready(result) => std::future::ready(result).boxed(),
                    Poll::Pending => appended,
                });
            }
        }
    }
}

type Appended = Result<AppendResult, RaftError<Types>>;

/// Calls openraft directly; its streaming API would add a task between this one and the Raft core.
async fn append(shard: Shard, request: AppendRequest) -> Appended {
    let prev = request.prev_log_id;
    let last = request.entries.last().map(|entry| entry.log_id).or(prev);
    let response = shard.0.raft.append_entries(request).await?;
    Ok(response.into_stream_result(prev, last))
}

fn append_reply(frame: &Frame, result: &Appended) -> Frame {
    match result {
        Ok(result) => answer(frame, FrameKind::AppendReply, codec::encode_append_result(result)),
        Err(why) => error(frame, &why.to_string()),
    }
}

fn error(frame: &Frame, why: &str) -> Frame {
    answer(frame, FrameKind::Error, Bytes::copy_from_slice(why.as_bytes()))
}

/// Handles a heartbeat: an AppendEntries request outside of a session.
async fn heartbeat(node: RaftNode, shard: Shard, mut frame: Frame) -> Frame {
    let payloads = std::mem::take(&mut frame.payloads);
    let request = match codec::decode_append(frame.body.clone(), payloads) {
        Ok(request) => request,
        Err(why) => return error(&frame, &why.to_string()),
    };
    let result = append(shard.clone(), request).await;
    if matches!(result, Ok(Err(StreamAppendError::Conflict(_))))
        && !mutant::is(Mutant::TrustOlderDisk)
    {
        reversion::condemn(shard, node.commits().clone());
        return error(&frame, "replica has lost log entries that it had acknowledged");
    }
    append_reply(&frame, &result)
}

async fn vote(shard: Shard, frame: Frame, pre: bool) -> Frame {
    let request = match codec::decode_vote_request(frame.body.clone()) {
        Ok(request) => request,
        Err(why) => return error(&frame, &why.to_string()),
    };
    match shard.vote(request, pre).await {
        Ok(response) => {
            let kind = if pre { FrameKind::PreVoteReply } else { FrameKind::VoteReply };
            answer(&frame, kind, codec::encode_vote_response(&response))
        }
        Err(why) => error(&frame, &why.to_string()),
    }
}

async fn transfer(shard: Shard, frame: Frame) -> Frame {
    let request = match codec::decode_transfer(frame.body.clone()) {
        Ok(request) => request,
        Err(why) => return error(&frame, &why.to_string()),
    };
    match shard.0.raft.handle_transfer_leader(request).await {
        Ok(Ok(())) => answer(&frame, FrameKind::TransferLeaderReply, Bytes::new()),
        Ok(Err(why)) => error(&frame, &why.to_string()),
        Err(why) => error(&frame, &why.to_string()),
    }
}
