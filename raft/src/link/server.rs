//! The gRPC service that other nodes call: accepts their links, snapshots and range copies.

mod responses;

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use kontiki_proto::node::raft_server::Raft as RaftRpc;
use kontiki_proto::node::{
    Frames, Hello, InspectReplicaRequest, InspectReplicaResponse, RangeRequest, ReadPayloadRequest,
    ReadPayloadResponse, SnapshotDone, SnapshotPart,
};
use kontiki_storage::id::{NodeId, ShardId};
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

use self::responses::Responses;
use super::{VERSION, ranges};
use crate::codec;
use crate::node::RaftNode;
use crate::reversion;
use crate::shard::Shard;
use crate::snapshot::ReceiveError;
use crate::snapshot::Snapshot;
use crate::syncs;
use crate::types::{SnapshotMeta, SpaceNeed, Vote};

/// The time that a peer may take to send its `Hello`.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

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
        let first = Frames { hello: Some(own_hello), frames: Vec::new() };
        let responses = Responses::new(self.clone(), from, incoming);
        Ok(Response::new(stream::iter([first]).chain(responses).map(Ok).boxed()))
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
