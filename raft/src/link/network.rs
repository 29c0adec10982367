//! Implements openraft's network traits: one [`Network`] per shard and follower, multiplexed over
//! the shared peer links.

mod pipeline;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use kontiki_proto::node::{Frame, FrameKind};
use kontiki_storage::id::{ReplicaId, ShardId};
use openraft::OptionalSend;
use openraft::base::BoxFuture;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::impls::EmptyNode;
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{SnapshotResponse, TransferLeaderResponse};
use prometheus_client::metrics::counter::Counter;
use tokio::time::{Instant, MissedTickBehavior};

use super::client::{DISCONNECTED_ERROR, Link, Links};
use super::ranges::INCOMPLETE_ERROR;
use super::{CopySource, QuorumProbe, snapshot};
use crate::codec;
use crate::election::VOTE_TIMEOUT_FACTOR;
use crate::log::ShardLog;
use crate::mutant::{self, Mutant};
use crate::reversion::{FollowerAck, Followers};
use crate::shard::Progress;
use crate::snapshot::Snapshot;
use crate::snapshot::SnapshotData;
use crate::syncs::STALLED_ERROR;
use crate::types::{
    AppendError, AppendRequest, AppendResult, LogId, TransferRequest, Types, Vote, VoteRequest,
    VoteResponse,
};

/// The patience of the other followers may end this much later.
const PATIENCE_MARGIN: Duration = Duration::from_millis(8);
/// How long a leader leaves the next term to the target of its transfer. By then, the timers of the
/// other followers have expired too.
const SUCCESSOR_WAIT_LEASES: u32 = 4;

const TIMEOUT_ERROR: &str = "request timed out";

type RpcError = RPCError<Types>;
type ResponseStream<'s> = BoxStream<'s, Result<AppendResult, RpcError>>;

/// Creates the network clients of one replica.
#[derive(Clone)]
pub(crate) struct NetworkFactory {
    pub(crate) shard: ShardId,
    pub(crate) own: ReplicaId,
    pub(crate) links: Arc<Links>,
    pub(crate) source: Arc<CopySource>,
    pub(crate) window: usize,
    pub(crate) window_bytes: usize,
    pub(crate) timeout: Duration,
    pub(crate) commit_linger: Duration,
    pub(crate) replication_linger: Duration,
    pub(crate) append_requests: Counter,
    pub(crate) log: Arc<ShardLog>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) followers: Followers,
    pub(crate) quorum_probe: Arc<QuorumProbe>,
}

impl NetworkFactory {
    fn network(&self, target: ReplicaId, heartbeat: bool) -> Network {
        let acknowledged = self.followers.get(target);
        Network { factory: self.clone(), target, acknowledged, heartbeat, created: Instant::now() }
    }
}

/// The RPC client from one replica to another replica of the same shard.
pub(crate) struct Network {
    factory: NetworkFactory,
    target: ReplicaId,
    acknowledged: Arc<FollowerAck>,
    /// Whether this RPC client is used for heartbeats. They are separate calls on the control
    /// connection.
    heartbeat: bool,
    /// When this RPC client was created. For heartbeats, that is when this replica began to lead
    /// the follower.
    created: Instant,
}

impl RaftNetworkFactory<Types> for NetworkFactory {
    type Network = Network;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> Network {
        self.network(ReplicaId(target), false)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _node: &EmptyNode) -> Network {
        self.network(ReplicaId(target), true)
    }
}

fn rpc_error(error: &super::client::Unreachable) -> RpcError {
    RPCError::Unreachable(Unreachable::new(error))
}

fn decode_error(error: &codec::DecodeError) -> RpcError {
    RPCError::Unreachable(Unreachable::new(error))
}

/// Whether a leader's response to a pre-vote, or the lack of one, may only mean that it is late.
fn may_still_lead(response: &Result<Frame, RpcError>) -> bool {
    match response.as_ref().map_err(ToString::to_string) {
        Ok(frame) => frame.keeps_leading,
        Err(error) => {
            [TIMEOUT_ERROR, DISCONNECTED_ERROR, STALLED_ERROR].iter().any(|it| error.contains(it))
        }
    }
}

impl Network {
    fn link(&self) -> Result<Arc<Link>, RpcError> {
        let node = self.target.node();
        self.factory.links.get(node).ok_or_else(|| {
            let reason = "address unknown".to_owned();
            rpc_error(&super::client::Unreachable { node, reason })
        })
    }

    fn frame(&self, kind: FrameKind, body: Bytes, payloads: Vec<Bytes>) -> Frame {
        Frame {
            kind: kind as i32,
            shard: self.factory.shard.0,
            from: self.factory.own.0,
            to: self.target.0,
            body,
            payloads,
            ..Frame::default()
        }
    }

    async fn call(&self, frame: Frame, timeout: Duration) -> Result<Frame, RpcError> {
        let link = self.link()?;
        // Every request makes or keeps its sender a leader.
        if self.factory.progress.is_incomplete() {
            let reason = "an incomplete replica cannot lead".to_owned();
            return Err(rpc_error(&super::client::Unreachable {
                node: self.target.node(),
                reason,
            }));
        }
        let call = async {
            if self.heartbeat && self.factory.links.may_batch_heartbeats() {
                link.send_heartbeat(frame).await
            } else {
                link.call(frame).await
            }
        };
        match tokio::time::timeout(timeout, call).await {
            Ok(response) => response.map_err(|error| rpc_error(&error)),
            Err(_) => {
                let node = self.target.node();
                let reason = TIMEOUT_ERROR.to_owned();
                Err(rpc_error(&super::client::Unreachable { node, reason }))
            }
        }
    }

    /// Sends a heartbeat, and repeats it each `interval` while the response is late. Only the first
    /// one's response counts. openraft dates it to before that request, so it lengthens no lease.
    async fn send_heartbeat(
        &self,
        request: AppendRequest,
        interval: Duration,
    ) -> Result<AppendResult, RpcError> {
        let (progress, term) = (&self.factory.progress, request.vote.leader_id.term);
        let repeat = async {
            let mut ticks = tokio::time::interval_at(Instant::now() + interval, interval);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                if progress.role.borrow().leads && !progress.is_lease_revoked(term) {
                    let _ = self.append_once(request.clone(), interval).await;
                }
            }
        };
        let timeout = interval.max(self.factory.links.load.patience() / 2);
        let timeout = if mutant::is(Mutant::ShortHeartbeatTimeout) { interval } else { timeout };
        tokio::select! {
            biased;
            result = self.append_once(request.clone(), timeout) => result,
            never = repeat => never,
        }
    }

    /// Sends a single AppendEntries request without entries.
    async fn append_once(
        &self,
        mut request: AppendRequest,
        timeout: Duration,
    ) -> Result<AppendResult, RpcError> {
        // A heartbeat overtakes entries, so it may commit only what the follower is known to have.
        request.leader_commit = request.leader_commit.min(request.prev_log_id);
        let (body, payloads) = codec::encode_append(&request);
        let frame = self.frame(FrameKind::Append, body, payloads);
        let response = self.call(frame, timeout).await?;
        // An incomplete follower that has the whole log gets no entries that it could reject.
        let has_log = |acknowledged: LogId| acknowledged.index >= self.factory.log.bounds().1;
        let is_incomplete = response.payloads.first().is_some_and(|it| *it == INCOMPLETE_ERROR);
        if is_incomplete && request.prev_log_id.is_some_and(has_log) {
            snapshot::complete_follower(&self.factory, self.target, request.vote);
        }
        match codec::decode_append_result(response.body).map_err(|error| decode_error(&error))? {
            Err(AppendError::Conflict { log_id: missing, .. })
                if !mutant::is(Mutant::TrustOlderDisk) =>
            {
                Err(self.reverted(missing))
            }
            result => Ok(result),
        }
    }

    /// Waits for the end of the patience with a silent leader, if that comes within `limit`. The
    /// next round of pre-votes could begin a whole election timeout later.
    async fn outlast_patience(&self, request: &VoteRequest, limit: Duration) {
        let (factory, patience) = (&self.factory, self.factory.links.load.patience());
        let election = &factory.progress.election;
        let left = patience.saturating_sub(election.silence().unwrap_or(patience));
        let awaited = election.late_leader(request, patience);
        if left < limit && awaited.is_some_and(|leader| leader != self.target) {
            // The first replica to ask differs by shard, which spreads the leaders.
            let turn = factory.shard.0.wrapping_add(factory.own.node().0) % 3;
            tokio::time::sleep(left + PATIENCE_MARGIN * (1 + turn)).await;
        }
    }

    /// Fails while another election would disrupt the current one; see [`crate::election`].
    fn check_election(&self) -> Result<(), RpcError> {
        if self.factory.progress.election.may_start() {
            return Ok(());
        }
        Err(self.withheld("an election is waiting for a disk"))
    }

    fn withheld(&self, reason: &str) -> RpcError {
        let reason = format!("pre-vote withheld: {reason}");
        rpc_error(&super::client::Unreachable { node: self.target.node(), reason })
    }

    fn reverted(&self, missing: LogId) -> RpcError {
        self.acknowledged.report(self.factory.shard, self.target, missing);
        let reason = format!("follower has lost acknowledged entry {}", missing.index);
        rpc_error(&super::client::Unreachable { node: self.target.node(), reason })
    }

    /// Returns an error if the follower lacks an entry that it had acknowledged; see
    /// [`crate::reversion`].
    async fn check_reversion(
        &self,
        vote: Vote,
        result: AppendResult,
    ) -> Result<AppendResult, RpcError> {
        match result {
            Ok(matched) => self.acknowledged.record(vote, matched),
            Err(AppendError::Conflict { log_id: missing, .. })
                if self.acknowledged.includes(vote, missing)
                    && !mutant::is(Mutant::TrustOlderDisk) =>
            {
                // The follower has lost entries that it had acknowledged. Tell it with a heartbeat
                // that names one of them; it would treat a normal append as an ordinary log
                // conflict.
                let heartbeat = AppendRequest {
                    vote,
                    prev_log_id: Some(missing),
                    entries: Vec::new(),
                    leader_commit: None,
                };
                let _ = Box::pin(self.append_once(heartbeat, self.factory.timeout)).await;
                return Err(self.reverted(missing));
            }
            Err(AppendError::Conflict { .. } | AppendError::HigherVote(_)) => {}
        }
        Ok(result)
    }
}

impl RaftNetworkV2<Types> for Network {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendRequest,
        _option: RPCOption,
    ) -> Result<AppendResult, RpcError> {
        self.append_once(rpc, self.factory.timeout).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<ResponseStream<'s>, RpcError>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if self.heartbeat {
                let Some(request) = input.next().await else {
                    return Ok(stream::empty().boxed() as ResponseStream<'s>);
                };
                let factory = &self.factory;
                if factory.quorum_probe.is_paused(self.created.elapsed(), &factory.links) {
                    let reason = "heartbeats are paused because no quorum responds".to_owned();
                    let node = self.target.node();
                    return Err(rpc_error(&super::client::Unreachable { node, reason }));
                }
                let result = self.send_heartbeat(request, option.hard_ttl()).await;
                return Ok(stream::once(std::future::ready(result)).boxed() as ResponseStream<'s>);
            }
            let factory = &self.factory;
            let link = self.link()?;
            let session = link.open(factory.shard.0, factory.own.0, self.target.0, factory.window);
            Ok(self.pipeline(session.map_err(|error| rpc_error(&error))?, input))
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest,
        _option: RPCOption,
    ) -> Result<VoteResponse, RpcError> {
        let _awaited = self.factory.progress.election.await_vote(self.target, &rpc);
        let frame = self.frame(FrameKind::Vote, codec::encode_vote_request(&rpc), Vec::new());
        let response = self.call(frame, self.factory.timeout * VOTE_TIMEOUT_FACTOR).await?;
        codec::decode_vote_response(response.body).map_err(|error| decode_error(&error))
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest,
        option: RPCOption,
    ) -> Result<VoteResponse, RpcError> {
        self.outlast_patience(&rpc, option.hard_ttl()).await;
        self.check_election()?;
        if self.factory.progress.election.has_successor(&rpc) {
            return Err(self.withheld("the target of the leadership transfer may still win"));
        }
        let frame = self.frame(FrameKind::PreVote, codec::encode_vote_request(&rpc), Vec::new());
        let (election, sent_at) = (&self.factory.progress.election, Instant::now());
        let late_leader = || election.late_leader(&rpc, self.factory.links.load.patience());
        let awaited = late_leader();
        if awaited.is_some_and(|leader| leader != self.target) {
            return Err(self.withheld("the leader is connected"));
        }
        let response = self.call(frame, option.hard_ttl()).await;
        if awaited.is_some() && !may_still_lead(&response) {
            election.end_patience(sent_at);
        }
        let body = response?.body;
        let response = codec::decode_vote_response(body).map_err(|error| decode_error(&error))?;
        if response.vote_granted {
            if late_leader().is_some() {
                return Err(self.withheld("the leader has sent a heartbeat"));
            }
            if election.has_rival(&rpc, sent_at) {
                return Err(self.withheld("another replica is starting an election"));
            }
            election.record_support(self.target, &rpc);
            // openraft may have started this request just before those for the actual votes.
            self.check_election()?;
        }
        Ok(response)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let last = snapshot.meta.last_log_id;
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = snapshot::send(&self.factory, self.target, vote, snapshot) => match sent {
                Ok(peer_vote) => {
                    if peer_vote == vote {
                        self.acknowledged.record(vote, last);
                    }
                    Ok(SnapshotResponse::new(peer_vote))
                }
                Err(error) => {
                    Err(StreamingError::Unreachable(Unreachable::new(&error)))
                }
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferRequest,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RpcError> {
        // Give up the leader lease before transferring leadership, because a new leader can then be
        // elected before the lease expires. Doing it here also covers the transfers that openraft
        // starts itself.
        let (progress, term) = (&self.factory.progress, request.from_leader().leader_id.term);
        if !mutant::is(Mutant::TransferWithinLease) {
            progress.revoke_lease(term);
        }
        // The successor cannot start its election before it has the whole log.
        progress.record_all_needed();
        let is_successor = *request.to_node_id() == self.target.0;
        if is_successor {
            let duration = self.factory.links.lease() * SUCCESSOR_WAIT_LEASES;
            progress.election.await_successor(term + 1, duration);
        }
        let body = codec::encode_transfer(&request);
        let frame = self.frame(FrameKind::TransferLeader, body, Vec::new());
        let response = self.call(frame, option.hard_ttl().max(Duration::from_millis(500))).await;
        if is_successor && response.is_err() {
            progress.election.await_successor(term + 1, Duration::ZERO);
        }
        response.map(|_| Ok(()))
    }
}
