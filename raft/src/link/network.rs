//! Implements openraft's network traits: one [`Network`] per shard and follower, multiplexed over
//! the shared peer links.

use std::future::Future;
use std::pin::Pin;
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
use openraft::raft::{
    AppendEntriesResponse, SnapshotResponse, StreamAppendError, TransferLeaderResponse,
};
use prometheus_client::metrics::counter::Counter;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep};

use super::client::{AppendSession, Link, Links};
use super::in_flight::InFlightAppends;
use super::pacing::{Pacing, Sent};
use super::ranges::INCOMPLETE_ERROR;
use super::{CopySource, QuorumProbe, snapshot};
use crate::codec;
use crate::election::VOTE_TIMEOUT_FACTOR;
use crate::log::ShardLog;
use crate::mutant::{self, Mutant};
use crate::mutant_learners;
use crate::reversion::{FollowerAck, Followers};
use crate::shard::Progress;
use crate::snapshot::Snapshot;
use crate::snapshot::SnapshotData;
use crate::types::{
    AppendRequest, AppendResult, LogId, TransferRequest, Types, Vote, VoteRequest, VoteResponse,
};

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
    /// Whether this RPC client is used for heartbeats. They are sent as separate calls, so that
    /// they do not wait behind log entries.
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
            session: 0,
            sequence: 0,
            body,
            payloads,
            clock: None,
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
            if self.heartbeat { link.send_heartbeat(frame).await } else { link.call(frame).await }
        };
        match tokio::time::timeout(timeout, call).await {
            Ok(response) => response.map_err(|error| rpc_error(&error)),
            Err(_) => {
                let node = self.target.node();
                let reason = "request timed out".to_owned();
                Err(rpc_error(&super::client::Unreachable { node, reason }))
            }
        }
    }

    /// Sends a heartbeat: a single AppendEntries request without entries.
    async fn append_once(
        &self,
        request: AppendRequest,
        timeout: Duration,
    ) -> Result<AppendResult, RpcError> {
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
            Err(StreamAppendError::Conflict(missing)) if !mutant::is(Mutant::TrustOlderDisk) => {
                Err(self.reverted(missing))
            }
            result => Ok(result),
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
            Err(StreamAppendError::Conflict(missing))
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
            Err(StreamAppendError::Conflict(_) | StreamAppendError::HigherVote(_)) => {}
        }
        Ok(result)
    }

    /// Sends AppendEntries requests with several in flight at once, and yields the responses in
    /// order.
    fn pipeline<'s, S>(&'s self, session: AppendSession, input: S) -> ResponseStream<'s>
    where
        S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
    {
        let state = Pipeline {
            network: self,
            session,
            input: input.fuse(),
            appended: self.factory.log.appended(),
            in_flight: InFlightAppends::default(),
            timer: Box::pin(tokio::time::sleep(self.factory.timeout)),
            sequence: 0,
            pacing: Pacing::new(
                self.factory.replication_linger,
                self.factory.commit_linger,
                Instant::now(),
            ),
            sent_index: 0,
            last: None,
            vote: None,
        };
        Box::pin(stream::unfold(Some(state), |state| async move {
            let mut state = state?;
            let mut result = state.next().await?;
            if let (Ok(response), Some(vote)) = (&result, state.vote) {
                let (network, response) = (state.network, response.clone());
                result = network.check_reversion(vote, response).await;
            }
            match result {
                Ok(result) => {
                    let next = if result.is_ok() { Some(state) } else { None };
                    Some((Ok(result), next))
                }
                Err(error) => {
                    let (Network { factory, target, .. }, vote) = (state.network, state.vote);
                    snapshot::on_rejection(factory, *target, vote, error.to_string()).await;
                    crate::syncs::back_off_if_stalled(error.to_string()).await;
                    Some((Err(error), None))
                }
            }
        }))
    }
}

/// The ordered AppendEntries requests of one replication stream to a follower.
///
/// openraft creates an empty request whenever the commit index changes, which would double the
/// number of messages. To avoid that, a request is taken from openraft only if there are entries to
/// send or the stream has been idle for a while. [`Pacing`] can delay it further.
struct Pipeline<'s, S> {
    network: &'s Network,
    session: AppendSession,
    input: futures_util::stream::Fuse<S>,
    /// The index of the last entry in the leader's log.
    appended: watch::Receiver<u64>,
    in_flight: InFlightAppends,
    timer: Pin<Box<Sleep>>,
    sequence: u64,
    pacing: Pacing,
    /// The highest log index that this stream has sent to the follower, or named as `prev_log_id`.
    sent_index: u64,
    /// The last entry that was sent.
    last: Option<LogId>,
    /// The leader's term and id (openraft's `Vote`); `None` until the first request is sent.
    vote: Option<Vote>,
}

impl<S> Pipeline<'_, S>
where
    S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
{
    async fn next(&mut self) -> Option<Result<AppendResult, RpcError>> {
        let factory = &self.network.factory;
        if self.sequence > 0 && self.sent_index < factory.log.purge_requested() {
            let behind = self.session.error("follower lags behind the retained log");
            return Some(Err(rpc_error(&behind)));
        }
        let mut deadline = Instant::now() + factory.timeout;
        loop {
            if let Some(response) = self.in_flight.pop_response() {
                return Some(Ok(response));
            }
            let has_in_flight = !self.in_flight.requests.is_empty();
            if !has_in_flight && self.input.is_done() {
                return None;
            }
            let has_capacity = self.in_flight.requests.len() < factory.window
                && self.in_flight.bytes < factory.window_bytes;
            let open = has_capacity && !self.input.is_done();
            let now = Instant::now();
            let paused_until = self.pacing.entries_due().filter(|due| now < *due);
            let linger_until = paused_until.unwrap_or(self.pacing.commit_due());
            let polls_input =
                open && paused_until.is_none() && (self.has_entries() || linger_until <= now);
            let wake_at = if open && !polls_input { linger_until.min(deadline) } else { deadline };
            // Resetting a timer is costly, so do it only if the timer has fired or must fire
            // earlier.
            if self.timer.is_elapsed() || wake_at < self.timer.deadline() {
                self.timer.as_mut().reset(wake_at);
            }
            tokio::select! {
                biased;
                response = self.session.responses.recv(), if has_in_flight => {
                    match self.decode_response(response) {
                        Ok(response) => {
                            self.on_response(response);
                            deadline = Instant::now() + factory.timeout;
                        }
                        // Unprocessed responses are lost when the stream ends. That is safe,
                        // because openraft resends their requests.
                        Err(error) => return Some(Err(error)),
                    }
                }
                request = self.input.next(), if polls_input => {
                    if let Some(request) = request
                        && let Err(error) = self.send(request).await
                    {
                        return Some(self.failed(rpc_error(&error)));
                    }
                    deadline = Instant::now() + factory.timeout;
                }
                // `changed` cannot fail: the Raft log owns the channel's sender and outlives this
                // stream.
                _ = self.appended.changed(), if open && !polls_input && paused_until.is_none() => {}
                () = self.timer.as_mut(), if has_in_flight || open && !polls_input => {
                    if has_in_flight && deadline <= Instant::now() {
                        let timed_out = self.session.error("AppendEntries timed out");
                        return Some(self.failed(rpc_error(&timed_out)));
                    }
                }
            }
        }
    }

    /// Whether there may be log entries to send to the follower. For a stream's first two requests
    /// this is not known yet, so it returns true.
    fn has_entries(&mut self) -> bool {
        self.sequence < 2 || *self.appended.borrow_and_update() > self.sent_index
    }

    fn on_response(&mut self, response: AppendResult) {
        let matched = response.as_ref().ok().copied().flatten();
        if self.in_flight.on_response(response)
            && let (Some(vote), Some(matched)) = (self.vote, matched)
        {
            let Network { factory, target, acknowledged, .. } = self.network;
            acknowledged.record(vote, Some(matched));
            let voters = factory.progress.voters();
            let is_spare = factory.followers.has_quorum_without(*target, &voters, vote, matched);
            self.pacing.set_spare(is_spare && !factory.progress.are_all_needed());
        }
    }

    async fn send(&mut self, mut request: AppendRequest) -> Result<(), super::client::Unreachable> {
        let last = request.entries.last().map(|entry| entry.log_id);
        self.last = last.or(self.last);
        self.sent_index = last.or(request.prev_log_id).map_or(0, |id| id.index);
        let sent = Sent {
            entries: request.entries.len(),
            bytes: request.entries.iter().map(crate::types::entry_size).sum(),
            is_uncommitted: request.leader_commit < last,
            has_backlog: *self.appended.borrow() > self.sent_index,
        };
        let is_due = self.pacing.on_sent(sent, Instant::now());
        let term = request.vote.leader_id.term;
        request.leader_commit = self.pacing.announce(request.leader_commit, term, is_due);
        let (body, payloads) = codec::encode_append(&request);
        let mut frame = self.network.frame(FrameKind::Append, body, payloads);
        self.sequence += 1;
        self.vote = Some(request.vote);
        frame.session = self.session.id;
        frame.sequence = self.sequence;
        self.in_flight.on_sent(sent.bytes);
        self.network.factory.append_requests.inc();
        self.session.send(frame).await
    }

    fn failed(&self, error: RpcError) -> Result<AppendResult, RpcError> {
        let factory = &self.network.factory;
        match self.last {
            Some(last) if mutant_learners::learner_has(factory.own, factory.shard, last.index) => {
                Ok(Ok(Some(last)))
            }
            Some(_) | None => Err(error),
        }
    }

    fn decode_response(&self, response: Option<Frame>) -> Result<AppendResult, RpcError> {
        let Some(response) = response else {
            return self.failed(rpc_error(&self.session.error("connection lost")));
        };
        if response.kind == FrameKind::Error as i32 {
            let reason = String::from_utf8_lossy(&response.body);
            return Err(rpc_error(&self.session.error(&reason)));
        }
        codec::decode_append_result(response.body).map_err(|error| decode_error(&error))
    }
}

impl RaftNetworkV2<Types> for Network {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendRequest,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RpcError> {
        let result = self.append_once(rpc, self.factory.timeout).await?;
        Ok(result.into())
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
                let result = self.append_once(request, option.hard_ttl()).await;
                return Ok(stream::once(std::future::ready(result)).boxed() as ResponseStream<'s>);
            }
            let factory = &self.factory;
            let opened = self.link().and_then(|link| {
                link.open(factory.shard.0, factory.own.0, self.target.0, factory.window)
                    .map_err(|error| rpc_error(&error))
            });
            match opened {
                Ok(session) => Ok(self.pipeline(session, input)),
                Err(error) => {
                    // Poll `input` once before failing, because that is where openraft waits out
                    // its retry backoff. Otherwise it would retry in a busy loop.
                    let _ = input.next().await;
                    Err(error)
                }
            }
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest,
        _option: RPCOption,
    ) -> Result<VoteResponse, RpcError> {
        crate::supervisor::disable_timeout();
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
        self.check_election()?;
        let frame = self.frame(FrameKind::PreVote, codec::encode_vote_request(&rpc), Vec::new());
        let (election, sent_at) = (&self.factory.progress.election, Instant::now());
        let body = self.call(frame, option.hard_ttl()).await?.body;
        let response = codec::decode_vote_response(body).map_err(|error| decode_error(&error))?;
        if response.vote_granted {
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
        if !mutant::is(Mutant::TransferWithinLease) {
            self.factory.progress.revoke_lease(request.from_leader().leader_id.term);
        }
        let body = codec::encode_transfer(&request);
        let frame = self.frame(FrameKind::TransferLeader, body, Vec::new());
        self.call(frame, option.hard_ttl().max(Duration::from_millis(500))).await?;
        Ok(Ok(()))
    }
}
