//! Keeps the proposals of one shard in order across leader changes.
//!
//! The caller holds each proposal's future; this module tracks their order. While proposals are in
//! flight, a task watches for leader changes, and stops waiting for a former leader that does not
//! respond.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::poll_fn;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_raft::Sequence;
use kontiki_storage::id::{NodeId, ShardId};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::proposal::{InFlight, PipelinePosition, Queued, ResponseReceiver, is_reroutable};
use super::{Ack, ProposalFuture, Request, Router, Routing};
use crate::error::Error;

type Responder = oneshot::Sender<Result<Bytes, Error>>;

/// How long the task that watches for leader changes outlives the last proposal. This avoids
/// spawning a task for each occasional proposal.
const WATCH_IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends this node's proposals for one shard to the shard's leader, in order.
#[derive(Debug)]
pub(super) struct Pipeline {
    shard: ShardId,
    state: Mutex<State>,
    /// Notified when no proposal is in flight any more.
    all_completed: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The sequence number of the next proposal.
    next: u64,
    /// Counts leader changes, so that a late response from a previous leader is recognized and does
    /// not change `in_flight`. Retries also begin a new round, once nothing is in flight.
    round: u64,
    /// Number of proposals in flight to the current leader.
    in_flight: usize,
    /// The leader that the in-flight proposals were sent to.
    leader: Option<NodeId>,
    /// Proposals that wait for a leader, by sequence number.
    waiting: BTreeMap<u64, QueuedProposal>,
    /// Whether a background task is sending the queued proposals to the leader.
    draining: bool,
    /// Whether a task is watching for leader changes.
    watched: bool,
    /// The node that last rejected a proposal, and when. Proposals are not sent to that node again
    /// immediately.
    last_rejection: Option<(NodeId, Instant)>,
    /// The last round in which another node rejected a proposal.
    rejected_round: Option<u64>,
    /// The in-flight proposals, if this node is their leader.
    sequence: Sequence,
}

/// A completed wait for the in-flight proposals: the next leader, and the abandoned one, if any.
type Waited = (Option<NodeId>, Option<NodeId>);

impl State {
    /// Whether the waiting proposals must wait for the in-flight ones, given the previous wait.
    fn must_wait(&self, wait @ (_, former): Waited, waited: Option<Waited>) -> bool {
        // A leader rejects the rest of such a round, which ends only when nothing is in flight.
        let is_rejected = former.is_none() && self.rejected_round == Some(self.round);
        self.in_flight > 0 && (is_rejected || waited != Some(wait))
    }
}

#[derive(Debug)]
struct QueuedProposal {
    request: Request,
    responder: Responder,
}

/// The next step of the task that sends queued proposals to the leader.
enum DrainStep {
    /// No proposal is waiting.
    Done,
    /// No leader is available yet.
    Wait,
    /// Send the waiting proposals to this node.
    SendTo(NodeId),
    /// Wait for the in-flight proposals to complete. The value is the previous leader, if it has
    /// changed.
    WaitInFlight(Option<NodeId>),
}

/// A proposal that was dequeued and sent to a leader.
struct DequeuedProposal {
    position: PipelinePosition,
    leader: NodeId,
    request: Request,
    responder: Responder,
    receiver: Result<ResponseReceiver, Error>,
}

impl Pipeline {
    pub(super) fn new(shard: ShardId) -> Self {
        Self { shard, state: Mutex::default(), all_completed: Notify::new() }
    }

    pub(super) fn shard(&self) -> ShardId {
        self.shard
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }

    /// Assigns the next sequence number, and sends the proposal to the leader or queues it.
    pub(super) fn propose(self: &Arc<Self>, router: &Router, request: Request) -> ProposalFuture {
        let leader = router.leader(self.shard);
        if request.options.routing == Routing::LeaderOnly && leader != Some(router.0.node) {
            let subject = format!("shard {}", self.shard);
            return ProposalFuture::failed(self.shard, Error::not_leader(&subject, leader));
        }
        let mut state = self.lock();
        let number = state.next;
        state.next += 1;
        let moved = state.leader != leader && state.in_flight > 0;
        // If the shard has no quorum, do not send the proposal. The caller can then be told that it
        // was definitely not applied.
        let can_send = !state.draining && !moved && router.shortfall(self.shard).is_none();
        let Some(leader) = leader.filter(|_| can_send) else {
            return self.enqueue(router, &mut state, number, request);
        };
        if state.in_flight == 0 {
            state.sequence = Sequence::default();
        }
        match self.submit(router, &mut state, leader, &request) {
            Ok(receiver) => {
                state.leader = Some(leader);
                state.in_flight += 1;
                let position = PipelinePosition { number, round: state.round };
                self.start_watcher(router, &mut state);
                drop(state);
                let (router, pipeline) = (router.clone(), Arc::clone(self));
                let (request, receiver) = (Some(request), Some(receiver));
                let sent = InFlight { router, pipeline, position, leader, request, receiver };
                ProposalFuture::sent(self.shard, sent)
            }
            Err(error) if is_reroutable(&error) => {
                self.enqueue(router, &mut state, number, request)
            }
            Err(error) => ProposalFuture::failed(self.shard, error),
        }
    }

    fn enqueue(
        self: &Arc<Self>,
        router: &Router,
        state: &mut State,
        number: u64,
        request: Request,
    ) -> ProposalFuture {
        let limit = router.0.options.waiting_max;
        if !router.enter_waiting(limit) {
            let retry_ms = u32::try_from(router.0.options.retry_ms).unwrap_or(u32::MAX);
            let error = Error::throttled("broker.route.waiting_max", limit, retry_ms);
            return ProposalFuture::failed(self.shard, error);
        }
        let (sender, response) = oneshot::channel();
        state.waiting.insert(number, QueuedProposal { request, responder: sender });
        self.start_drain(router, state);
        let (router, pipeline) = (router.clone(), Arc::clone(self));
        ProposalFuture::queued(self.shard, Queued { router, pipeline, number, response })
    }

    /// Removes a waiting proposal. Returns `None` if it was already sent or completed.
    pub(super) fn cancel(&self, router: &Router, number: u64) -> Option<Request> {
        let waiting = self.lock().waiting.remove(&number)?;
        router.leave_waiting();
        Some(waiting.request)
    }

    /// Submits a proposal to a local or remote leader.
    fn submit(
        &self,
        router: &Router,
        state: &mut State,
        leader: NodeId,
        request: &Request,
    ) -> Result<ResponseReceiver, Error> {
        if leader != router.0.node {
            if request.options.routing == Routing::LeaderOnly {
                let subject = format!("shard {}", self.shard);
                return Err(Error::not_leader(&subject, Some(leader)));
            }
            let link = router.link(leader);
            let link = link.ok_or_else(|| Error::unreachable(leader, "its address is unknown"))?;
            // On the wire, round 0 is that of older nodes.
            return link
                .send(router, (self.shard, state.round + 1), request)
                .map(ResponseReceiver::Remote);
        }
        let Some(replica) = router.0.raft.shard(self.shard) else {
            return Err(Error::not_leader(&format!("shard {}", self.shard), None));
        };
        let pending = replica.submit_in(
            &mut state.sequence,
            request.command.clone(),
            request.payloads.clone(),
        );
        if let Some(brings) = request.options.brings {
            router.0.queues.submitted(&replica, brings);
        }
        Ok(match request.options.ack {
            Ack::Applied => ResponseReceiver::Local(pending),
            Ack::Accepted => ResponseReceiver::Accepted(Box::pin(pending.accepted())),
        })
    }

    /// Stops counting a proposal as in flight, because it was answered or its caller dropped it.
    pub(super) fn completed(&self, position: PipelinePosition) {
        let mut state = self.lock();
        if position.round == state.round {
            state.in_flight -= 1;
            if state.in_flight == 0 && state.draining {
                self.all_completed.notify_one();
            }
        }
    }

    /// Puts a proposal that a leader has rejected back into the send queue, in its original order.
    pub(super) fn requeue(
        self: &Arc<Self>,
        router: &Router,
        position: PipelinePosition,
        leader: NodeId,
        request: Request,
        responder: Responder,
    ) {
        router.enter_waiting(usize::MAX);
        let mut state = self.lock();
        state.waiting.insert(position.number, QueuedProposal { request, responder });
        state.last_rejection = Some((leader, Instant::now()));
        if leader != router.0.node {
            state.rejected_round = state.rejected_round.max(Some(position.round));
        }
        self.start_drain(router, &mut state);
        drop(state);
        self.completed(position);
    }

    fn start_drain(self: &Arc<Self>, router: &Router, state: &mut State) {
        if state.draining {
            return;
        }
        state.draining = true;
        router.0.supervisor.spawn("proposal drain", Arc::clone(self).drain(router.clone()));
    }

    fn start_watcher(self: &Arc<Self>, router: &Router, state: &mut State) {
        if !state.watched {
            state.watched = true;
            router
                .0
                .supervisor
                .spawn("leader watch", Arc::clone(self).watch_leader(router.clone()));
        }
    }

    /// Watches for leader changes while proposals are in flight.
    async fn watch_leader(self: Arc<Self>, router: Router) {
        let mut busy_at = Instant::now();
        loop {
            let mut changes = router.leader_watch(self.shard);
            let leader = router.leader(self.shard);
            {
                let mut state = self.lock();
                if state.in_flight > 0 {
                    busy_at = Instant::now();
                    if leader.is_some() && leader != state.leader {
                        self.start_drain(&router, &mut state);
                    }
                } else if busy_at.elapsed() >= WATCH_IDLE_TIMEOUT {
                    state.watched = false;
                    return;
                }
            }
            // A timeout is not an error: the loop checks again.
            let _ = tokio::time::timeout(WATCH_IDLE_TIMEOUT, changes.changed()).await;
        }
    }

    /// Waits for the in-flight proposals, then sends the waiting ones to the current leader.
    async fn drain(self: Arc<Self>, router: Router) {
        let mut attempt = 0;
        let mut waited = None;
        loop {
            self.expire(&router);
            let candidate = router.candidate(self.shard, attempt);
            match self.next_step(&router, candidate, waited) {
                DrainStep::Done => return,
                DrainStep::Wait => {
                    attempt += 1;
                    router.wait_for_leader(self.shard).await;
                }
                DrainStep::WaitInFlight(former) => {
                    self.wait_for_former_leader(&router, former).await;
                    waited = Some((candidate, former));
                }
                DrainStep::SendTo(leader) => {
                    let dequeued = self.send_waiting(&router, leader);
                    if !dequeued.is_empty() {
                        let task = drive(Arc::clone(&self), router.clone(), dequeued);
                        router.0.supervisor.spawn("dequeued proposals", task);
                    }
                    return;
                }
            }
        }
    }

    fn next_step(
        &self,
        router: &Router,
        candidate: Option<NodeId>,
        waited: Option<Waited>,
    ) -> DrainStep {
        let known = router.leader(self.shard);
        let pause = Duration::from_millis(router.0.options.retry_ms);
        let mut state = self.lock();
        let moved = state.in_flight > 0 && known.is_some() && known != state.leader;
        if state.waiting.is_empty() && !moved {
            state.draining = false;
            return DrainStep::Done;
        }
        // Proposals to a presumed leader are not abandoned, so no other node may get later ones.
        let presumed = state.leader.filter(|_| known.is_none() && state.in_flight > 0);
        let Some(leader) = candidate.map(|it| presumed.unwrap_or(it)) else {
            return DrainStep::Wait;
        };
        let former = state.leader.filter(|_| moved);
        if state.must_wait((candidate, former), waited) {
            return DrainStep::WaitInFlight(former);
        }
        let just_rejected = state
            .last_rejection
            .is_some_and(|(node, when)| node == leader && when.elapsed() < pause);
        if just_rejected || router.shortfall(self.shard).is_some() {
            return DrainStep::Wait;
        }
        DrainStep::SendTo(leader)
    }

    /// Waits a limited time for responses to the in-flight proposals, then gives up on the `former`
    /// leader, if any. Its unanswered proposals are retried only if they are idempotent.
    async fn wait_for_former_leader(&self, router: &Router, former: Option<NodeId>) {
        let link = former.and_then(|former| router.known_link(former));
        let unresponsive_for = link.as_ref().map_or(Duration::ZERO, |link| link.unresponsive_for());
        if self.wait_in_flight(router.failover_grace().saturating_sub(unresponsive_for)).await {
            return;
        }
        if let Some(link) = link {
            tracing::debug!(shard = %self.shard, ?former, "abandoning unresponsive leader");
            link.abandon(self.shard);
            self.wait_in_flight(router.failover_grace()).await;
        }
    }

    /// Waits for all in-flight proposals to complete. Returns `false` on timeout.
    async fn wait_in_flight(&self, within: Duration) -> bool {
        let all_completed = async {
            while self.lock().in_flight > 0 {
                self.all_completed.notified().await;
            }
        };
        tokio::time::timeout(within, all_completed).await.is_ok()
    }

    /// Fails the waiting proposals whose deadline has passed, or all of them if the shard has
    /// halted. Those never sent were not applied.
    fn expire(&self, router: &Router) {
        let (now, is_halted) = (Instant::now(), router.halted_error(self.shard).is_some());
        let mut state = self.lock();
        let expired: Vec<u64> = state
            .waiting
            .iter()
            .filter(|(_, waiting)| {
                is_halted
                    || waiting.request.options.deadline <= now
                    || waiting.responder.is_closed()
            })
            .map(|(number, _)| *number)
            .collect();
        for number in expired {
            let waiting =
                state.waiting.remove(&number).expect("the key was collected under the same lock");
            router.leave_waiting();
            let result =
                waiting.request.final_result(self.shard, Err(router.no_leader(self.shard)));
            // The caller may have dropped the receiver.
            let _ = waiting.responder.send(result);
        }
    }

    /// Sends all waiting proposals to `leader`, in order.
    fn send_waiting(self: &Arc<Self>, router: &Router, leader: NodeId) -> Vec<DequeuedProposal> {
        let mut state = self.lock();
        if state.leader != Some(leader) || state.in_flight == 0 {
            state.round += 1;
            state.leader = Some(leader);
            state.in_flight = 0;
        }
        (state.draining, state.sequence) = (false, Sequence::default());
        let waiting = std::mem::take(&mut state.waiting);
        state.in_flight += waiting.len();
        let round = state.round;
        if !waiting.is_empty() {
            self.start_watcher(router, &mut state);
        }
        let dequeued = waiting.into_iter().map(|(number, waiting)| {
            router.leave_waiting();
            let QueuedProposal { request, responder } = waiting;
            let receiver = self.submit(router, &mut state, leader, &request);
            DequeuedProposal {
                position: PipelinePosition { number, round },
                leader,
                request,
                responder,
                receiver,
            }
        });
        dequeued.collect()
    }
}

/// Waits for the responses to dequeued proposals, and forwards them to their callers.
async fn drive(pipeline: Arc<Pipeline>, router: Router, dequeued: Vec<DequeuedProposal>) {
    let shard = pipeline.shard;
    let mut in_flight: FuturesUnordered<_> = dequeued
        .into_iter()
        .map(|dequeued| async move {
            let DequeuedProposal { position, leader, request, responder, receiver } = dequeued;
            let outcome = match receiver {
                Ok(mut receiver) => poll_fn(|context| receiver.poll(shard, context)).await,
                Err(error) => Err(error),
            };
            (position, leader, request, responder, outcome)
        })
        .collect();
    while let Some((position, leader, mut request, responder, outcome)) = in_flight.next().await {
        if request.should_retry(&outcome) {
            if let Err(error) = outcome {
                router.record_rejection(shard, leader, &error);
            }
            pipeline.requeue(&router, position, leader, request, responder);
        } else {
            // The caller may have dropped the receiver.
            let _ = responder.send(request.final_result(shard, outcome));
            pipeline.completed(position);
        }
    }
}

impl Router {
    fn enter_waiting(&self, limit: usize) -> bool {
        use std::sync::atomic::Ordering::AcqRel;
        let before = self.0.waiting.fetch_add(1, AcqRel);
        if before >= limit {
            self.0.waiting.fetch_sub(1, AcqRel);
            return false;
        }
        true
    }

    fn leave_waiting(&self) {
        self.0.waiting.fetch_sub(1, std::sync::atomic::Ordering::AcqRel);
    }

    fn known_link(&self, node: NodeId) -> Option<Arc<super::Link>> {
        self.0.links.lock().expect("nothing panics under this lock").get(&node).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Option<NodeId> = Some(NodeId(1));
    const NEW: Option<NodeId> = Some(NodeId(2));

    #[test]
    fn a_rejected_round_ends_before_the_same_leader_gets_retries() {
        let mut state = State { in_flight: 1, round: 3, ..State::default() };
        assert!(!state.must_wait((OLD, None), Some((OLD, None))));
        state.rejected_round = Some(3);
        assert!(state.must_wait((OLD, None), Some((OLD, None))));
        assert!(!state.must_wait((NEW, OLD), Some((NEW, OLD))), "a new leader begins a new round");
        state.in_flight = 0;
        assert!(!state.must_wait((OLD, None), None));
    }

    #[test]
    fn a_presumed_leader_is_abandoned_once_another_is_known() {
        let state = State { in_flight: 1, ..State::default() };
        assert!(state.must_wait((NEW, OLD), Some((NEW, None))));
    }
}
