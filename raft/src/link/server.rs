//! The receiving side of Raft connections between nodes: decodes frames and dispatches them to the
//! shards.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, FuturesOrdered, FuturesUnordered, StreamExt};
use kontiki_proto::node::raft_server::Raft as RaftRpc;
use kontiki_proto::node::{
    Frame, FrameKind, Frames, Hello, InspectReplicaRequest, InspectReplicaResponse, RangeRequest,
    ReadPayloadRequest, ReadPayloadResponse, SnapshotDone, SnapshotPart,
};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

use super::fragments::Reassembly;
use super::{VERSION, ranges, response_to};
use crate::codec;
use crate::election::VOTE_TIMEOUT_FACTOR;
use crate::mutant::{self, Mutant};
use crate::node::RaftNode;
use crate::reversion;
use crate::shard::Shard;
use crate::snapshot::ReceiveError;
use crate::snapshot::Snapshot;
use crate::syncs;
use crate::types::{
    AppendError, AppendRequest, AppendResult, SnapshotMeta, SpaceNeed, Vote, append_need,
};

/// The time that a peer may take to send its `Hello`.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of queued AppendEntries requests per replication stream. A leader always has
/// fewer than this in flight.
const SESSION_APPENDS: usize = 1_024;

/// Maximum number of requests in progress on one peer connection. At the limit, reading from it
/// pauses.
const CALLS_MAX: usize = 4_096;

/// A snapshot that is being received is synced to disk after every this many chunks.
const SNAPSHOT_PARTS_UNSYNCED: u32 = 32;

/// Part of the error text with which a replica rejects entries for lack of disk space. Leaders
/// recognize a full follower by it.
pub(super) const FULL_ERROR: &str = "bytes are free on the disk of node";

/// The header of a snapshot or range copy.
pub(super) struct SnapshotOffer {
    pub(super) shard: Shard,
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
    /// The snapshot's encoded `applied` row, in a range copy.
    pub(super) applied: Bytes,
    /// Whether the offer is only for an incomplete replica.
    pub(super) if_incomplete: bool,
}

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
            let (remote, local) = (hello.version, VERSION);
            return Err(Status::failed_precondition(format!(
                "peer protocol version mismatch: the caller uses {remote}, the receiver uses \
                 {local}"
            )));
        }
        self.check_cluster(&hello.cluster_id).inspect_err(|_| {
            if hello.to_node == self.node.node().0 {
                let is_member = !self.node.0.links.cluster().is_empty();
                self.node.0.foreign_callers.record(hello, is_member);
            }
        })?;
        // Remember the caller's address before rejecting a connection meant for another node. If
        // nodes have swapped addresses, this is how they learn the new ones.
        let link = self.node.0.links.get(NodeId(hello.from_node));
        if let Some(link) = &link {
            *link.advertised() = Some(hello.peer_address.clone()).filter(|at| !at.is_empty());
        }
        if hello.to_node != self.node.node().0 {
            let (remote, local) = (hello.to_node, self.node.node());
            return Err(Status::failed_precondition(format!(
                "expected node {remote} at this address, but found node {local}; check the \
                 advertised addresses"
            )));
        }
        if let Some(link) = link.filter(|_| hello.is_relayed) {
            link.contact().peer_relayed_at = Some(tokio::time::Instant::now());
        }
        Ok(NodeId(hello.from_node))
    }

    fn check_cluster(&self, remote: &str) -> Result<(), Status> {
        let local = self.node.0.links.cluster();
        if local == remote && !local.is_empty() {
            return Ok(());
        }
        let local = if local.is_empty() { "no cluster yet" } else { &local };
        Err(Status::failed_precondition(format!(
            "cluster mismatch: the caller belongs to cluster {remote}, the receiver to {local}"
        )))
    }

    /// Returns the running replica that a frame is addressed to.
    fn shard_of(&self, shard: u32, to: u64) -> Result<Shard, String> {
        let shard = ShardId(shard);
        let Some(found) = self.node.shard(shard) else {
            return Err(format!("node {} has no replica of shard {shard}", self.node.node()));
        };
        if found.replica().0 != to {
            let local = found.replica();
            return Err(format!(
                "replica {to} of shard {shard} does not exist; this node has {local}"
            ));
        }
        if found.has_failed() {
            return Err(format!("replica {to} of shard {shard} has failed"));
        }
        Ok(found)
    }

    /// Reads and validates the first message of a snapshot or range copy.
    async fn offer(
        &self,
        request: Request<Streaming<SnapshotPart>>,
    ) -> Result<(SnapshotOffer, Streaming<SnapshotPart>), Status> {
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
        if shard.0.progress.is_rejecting() {
            return Err(Status::unavailable(syncs::STALLED_ERROR));
        }
        let invalid = |error: codec::DecodeError| Status::invalid_argument(error.to_string());
        let vote = codec::decode_vote(head.vote).map_err(invalid)?;
        let meta = codec::decode_meta(head.meta).map_err(invalid)?;
        if reversion::halt_if_leader_reverted(&shard, vote, meta.last_log_id.into_iter()) {
            return Err(Status::failed_precondition("the replica has halted"));
        }
        let (applied, if_incomplete) = (head.applied, head.if_incomplete);
        Ok((SnapshotOffer { shard, vote, meta, applied, if_incomplete }, parts))
    }
}

impl RaftRpc for RaftService {
    type LinkStream = BoxStream<'static, Result<Frames, Status>>;
    type CopyRangesStream = BoxStream<'static, Result<RangeRequest, Status>>;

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
        let own_hello = Hello {
            version: VERSION,
            cluster_id: hello.cluster_id,
            from_node: self.node.node().0,
            to_node: from.0,
            promise_ms: self.node.0.links.promise_ms(),
            clock: Some(self.node.0.clocks.reading()),
            peer_address: String::new(),
            accepts_fragments: true,
            is_relayed: false,
        };
        let (responses, frames) = mpsc::channel(self.node.0.options.link_frames_max);
        let reader = LinkReader {
            service: self.clone(),
            peer: from,
            responses,
            sessions: BTreeMap::new(),
            calls: FuturesUnordered::new(),
            fragments: Reassembly::new(self.node.0.options.link_message_bytes_max),
            connection: Arc::default(),
        };
        tokio::spawn(reader.run(incoming));
        let outgoing = super::outgoing(Some(own_hello), frames);
        Ok(Response::new(outgoing.map(Ok).boxed()))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<SnapshotPart>>,
    ) -> Result<Response<SnapshotDone>, Status> {
        let (SnapshotOffer { shard, vote, meta, .. }, mut parts) = self.offer(request).await?;
        if self.node.0.admission.free_bytes() < self.node.0.options.free_bytes_append_min {
            return Err(Status::resource_exhausted("disk is nearly full"));
        }
        let staged = self.node.0.staging.begin(shard.id());
        if let Some(error) = staged.as_ref().err().filter(|error| error.is_corrupt()) {
            // Every retry would fail the same way, so the replica must be rebuilt.
            shard.quarantine_for(error).await;
        }
        let mut receiver = staged
            .map_err(|error| Status::internal(error.to_string()))?
            .ok_or_else(|| Status::aborted("another snapshot of the shard is in progress"))?;
        tracing::info!(shard = %shard.id(), at = ?meta.last_log_id,
            "receiving snapshot");
        let receive_error = |error: ReceiveError| Status::internal(error.to_string());
        let mut unsynced = 0;
        let total = loop {
            let part = parts.message().await?;
            let part = part.ok_or_else(|| Status::aborted("snapshot stream ended early"))?;
            receiver.write_part(part.rows, part.crc).map_err(receive_error)?;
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
        let data = receiver.finish(total).map_err(receive_error)?;
        let snapshot = Snapshot { meta, snapshot: data };
        let installed = shard.0.raft.install_full_snapshot(vote, snapshot).await;
        let response = installed.map_err(|error| Status::unavailable(error.to_string()))?;
        tracing::info!(shard = %shard.id(), rows = total, "snapshot installed");
        Ok(Response::new(SnapshotDone { reply: codec::encode_vote(&response.vote) }))
    }

    async fn copy_ranges(
        &self,
        request: Request<Streaming<SnapshotPart>>,
    ) -> Result<Response<Self::CopyRangesStream>, Status> {
        let (offer, parts) = self.offer(request).await?;
        let (requests, mut outgoing) = mpsc::channel(1);
        let supervisor = self.node.0.supervisor.for_shard(offer.shard.id());
        supervisor.spawn(Box::pin(ranges::receive(self.node.clone(), offer, parts, requests)));
        Ok(Response::new(stream::poll_fn(move |context| outgoing.poll_recv(context)).boxed()))
    }

    async fn read_payload(
        &self,
        request: Request<ReadPayloadRequest>,
    ) -> Result<Response<ReadPayloadResponse>, Status> {
        self.node.recipient_check().check(request.metadata())?;
        self.check_cluster(&request.get_ref().cluster_id)?;
        let read = kontiki_storage::blocking::run(|| self.node.read_for_repair(request.get_ref()));
        read.map(Response::new).map_err(|error| Status::internal(error.to_string()))
    }

    async fn inspect_replica(
        &self,
        request: Request<InspectReplicaRequest>,
    ) -> Result<Response<InspectReplicaResponse>, Status> {
        self.node.recipient_check().check(request.metadata())?;
        let InspectReplicaRequest { cluster_id, shard, range } = request.into_inner();
        self.check_cluster(&cluster_id)?;
        let inspect = || self.node.inspect_replica(ShardId(shard), range.map(ranges::decode_range));
        let report = kontiki_storage::blocking::run(inspect);
        report.map(Response::new).map_err(|error| Status::unavailable(error.to_string()))
    }
}

type Call = Pin<Box<dyn Future<Output = Frame> + Send>>;

/// Reads and dispatches the frames of one incoming Raft connection.
struct LinkReader {
    service: RaftService,
    peer: NodeId,
    responses: mpsc::Sender<Frame>,
    sessions: BTreeMap<u64, mpsc::Sender<AppendRequest>>,
    calls: FuturesUnordered<Call>,
    fragments: Reassembly,
    /// Followers hold weak references, to see whether their leader is still connected.
    connection: Arc<()>,
}

impl LinkReader {
    async fn run(mut self, mut incoming: Streaming<Frames>) {
        loop {
            tokio::select! {
                biased;
                Some(frame) = self.calls.next(), if !self.calls.is_empty() => {
                    if self.responses.send(frame).await.is_err() {
                        return;
                    }
                }
                message = incoming.message(), if self.calls.len() < CALLS_MAX => {
                    let Ok(Some(frames)) = message else { return };
                    for frame in frames.frames {
                        self.dispatch(frame);
                    }
                }
                () = self.responses.closed() => return,
            }
        }
    }

    fn dispatch(&mut self, mut frame: Frame) {
        if ReplicaId(frame.from).node() != self.peer {
            tracing::warn!(peer = %self.peer, "dropping frame with a mismatched sender");
            return;
        }
        let kind = FrameKind::try_from(frame.kind).unwrap_or(FrameKind::Unspecified);
        if let Err(reason) = self.fragments.accept(&mut frame) {
            return self.reject(&frame, reason.to_owned());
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
            return self.call(std::future::ready(Frame { clock, ..response }));
        }
        let shard = match self.service.shard_of(frame.shard, frame.to) {
            Ok(shard) => shard,
            Err(reason) => return self.reject(&frame, reason),
        };
        if shard.0.progress.is_rejecting() {
            return self.reject_stalled(&shard, kind, &frame);
        }
        match kind {
            FrameKind::Append if frame.sequence > 0 => self.append(shard, frame),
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
            | FrameKind::Error => self.reject(&frame, "frame is not a request".to_owned()),
        }
    }

    fn call(&mut self, call: impl Future<Output = Frame> + Send + 'static) {
        self.calls.push(Box::pin(call));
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
        self.call(
            tokio::time::timeout(limit, call(frame)).map(|response| response.unwrap_or(timed_out)),
        );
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
        self.reject(frame, syncs::STALLED_ERROR.to_owned());
    }

    fn reject(&mut self, frame: &Frame, reason: String) {
        self.sessions.remove(&frame.session);
        let rejection = error_response(frame, &reason);
        self.call(std::future::ready(rejection));
    }

    /// Queues an AppendEntries request behind the earlier ones of its replication stream.
    fn append(&mut self, shard: Shard, mut frame: Frame) {
        let payloads = std::mem::take(&mut frame.payloads);
        let request = match codec::decode_append(frame.body.clone(), payloads) {
            Ok(request) => request,
            Err(reason) => return self.reject(&frame, reason.to_string()),
        };
        // An incomplete replica reports that instead, because it needs a copy in any case.
        let need = append_need(&request, shard.0.log.bounds().1);
        if !shard.is_incomplete()
            && let Err(reason) = check_disk(&self.service.node, need)
        {
            return self.reject(&frame, reason);
        }
        frame.body = Bytes::new();
        let responses = self.responses.clone();
        let session = frame.session;
        let sender = self.sessions.entry(session).or_insert_with(|| {
            let (sender, requests) = mpsc::channel(SESSION_APPENDS);
            tokio::spawn(serve_session(shard, frame.clone(), requests, responses));
            sender
        });
        if sender.try_send(request).is_err() {
            self.reject(&frame, "append session has ended".to_owned());
        }
    }
}

/// Fails if the disk has too little free space for entries or copied rows.
pub(super) fn check_disk(node: &RaftNode, need: SpaceNeed) -> Result<(), String> {
    let node = &node.0;
    let (free, limit) = match need {
        SpaceNeed::Minimal => return Ok(()),
        SpaceNeed::Rows => (node.admission.rows_free_bytes(), node.options.free_bytes_rows_min()),
        SpaceNeed::Payloads => (node.admission.free_bytes(), node.options.free_bytes_append_min),
    };
    if free >= limit {
        return Ok(());
    }
    Err(format!("only {free} {FULL_ERROR} {}; {limit} must stay free", node.node))
}

/// Serves the AppendEntries requests of one replication stream and responds in order.
async fn serve_session(
    shard: Shard,
    mut first: Frame,
    mut requests: mpsc::Receiver<AppendRequest>,
    responses: mpsc::Sender<Frame>,
) {
    let mut in_flight: FuturesOrdered<BoxFuture<'static, AppendOutcome>> = FuturesOrdered::new();
    let mut open = true;
    while open || !in_flight.is_empty() {
        tokio::select! {
            biased;
            Some(result) = in_flight.next() => {
                let succeeded = matches!(result, Ok(Ok(_)));
                let frame = append_response(&first, &result);
                first.sequence += 1;
                if responses.send(frame).await.is_err() || !succeeded {
                    return;
                }
            }
            request = requests.recv(), if open && in_flight.len() < SESSION_APPENDS => {
                let Some(request) = request else {
                    open = false;
                    continue;
                };
                let mut appended = append(shard.clone(), request, false).boxed();
                // Poll the future once now, so that requests reach openraft in the order in which
                // they arrived.
                in_flight.push_back(match futures_util::poll!(appended.as_mut()) {
                    Poll::Ready(result) => std::future::ready(result).boxed(),
                    Poll::Pending => appended,
                });
            }
        }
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
