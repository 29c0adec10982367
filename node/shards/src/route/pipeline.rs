//! Sends this node's proposals for one shard to its leader, in the order that [`Window`] keeps.
//!
//! While the leader is stable, callers send their own proposals, and responses go directly to them.
//! The pipeline's task handles the rest: leader changes, resending and deadlines. Its timers decide
//! only how long it waits for a response, never the order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_lock::{Mutex, MutexGuard};
use kontiki_proto::node::ProposeRequest;
use kontiki_raft::{CommitTime, Expiry, Sequence, Shard, Timing};
use kontiki_state::partition;
use kontiki_state::shard::{Command, Skipped, decode_outcome};
use kontiki_storage::id::{NodeId, ShardId};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::link::Link;
use super::proposal::ProposalHandle;
use super::window::{Proposal, Window};
use super::{Admission, ProposalFuture, ProposeOptions, Request, Retries, Router, Routing};

/// The interval at which the task checks deadlines and the connection, and ends if it is idle.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The wait for a response that is expected, as a multiple of `broker.route.settle_ms`.
const EXPECTED_RESPONSE_FACTOR: u32 = 8;
/// The delay between attempts to raise the level of a shard, which refuses during a restore.
const RAISE_RETRY: Duration = Duration::from_secs(1);

pub(super) struct Pipeline {
    pub(super) shard: ShardId,
    state: Mutex<State>,
    /// Wakes the task when a round is closed, when its last proposal has left it, and when a held
    /// write can be sent.
    wake: Notify,
    /// Whether [`Self::raise_level`] is in progress or has succeeded.
    is_raising: AtomicBool,
}

pub(super) struct State {
    pub(super) window: Window,
    next_id: u64,
    /// The node to which the round is sent.
    leader: Option<NodeId>,
    /// The stream to that node, unless it is this one.
    pub(super) link: Option<Link>,
    /// Guards the order of a round without envelopes, if this node is its leader.
    sequence: Sequence,
    /// Whether the commands of new rounds get envelopes.
    is_checked: bool,
    /// The leader's [estimate](Shard::commit_time), as last seen.
    pub(super) commit_time: CommitTime,
    has_task: bool,
    /// Whether the task is ending the round, so that no caller may begin the next one.
    is_fencing: bool,
}

/// The state of a shard as this node knows it. It is read before the pipeline is locked, because
/// replicas take that lock to report outcomes.
struct Target {
    leader: Option<NodeId>,
    term: u64,
    replica: Option<Shard>,
    /// Without a quorum nothing is sent, so that callers learn that nothing was applied.
    has_quorum: bool,
}

impl State {
    /// During a leader change, a backlog is the effect of the delay and not its cause.
    fn overload_error(&self, target: &Target, admission: Admission) -> Option<Error> {
        let is_served = target.has_quorum && target.leader == self.leader && !self.is_fencing;
        self.window.overload_error(admission).filter(|_| is_served)
    }
}

impl Pipeline {
    pub(super) fn new(shard: ShardId, sender: u64) -> Self {
        let state = State {
            window: Window::new(shard, sender),
            next_id: 0,
            leader: None,
            link: None,
            sequence: Sequence::default(),
            is_checked: false,
            commit_time: CommitTime::default(),
            has_task: false,
            is_fencing: false,
        };
        Self {
            shard,
            state: Mutex::new(state),
            wake: Notify::new(),
            is_raising: AtomicBool::new(false),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Changes the window, and wakes the task if that gives it work.
    pub(super) fn update(&self, change: impl FnOnce(&mut Window)) {
        self.update_locked(&mut self.lock().window, change);
    }

    pub(super) fn update_locked(&self, window: &mut Window, change: impl FnOnce(&mut Window)) {
        let before = (window.is_open(), window.is_round_empty());
        change(window);
        let has_changed = before != (false, window.is_round_empty());
        if (!window.is_open() && has_changed) || window.can_release() {
            self.wake.notify_one();
        }
    }

    fn target(&self, router: &Router) -> Target {
        let (leader, term) = router.leader_and_term(self.shard);
        let has_quorum = router.shortfall(self.shard).is_none();
        Target { leader, term, replica: router.0.raft.shard(self.shard), has_quorum }
    }

    /// Raises the shard to the cluster's level, because a new one starts at the oldest, and then
    /// enables envelopes. The catalog's commands need none, because they are not pipelined.
    pub(super) fn raise_level(self: &Arc<Self>, router: &Router) {
        if self.is_raising.load(Ordering::Relaxed)
            || self.shard == ShardId::CATALOG
            || !router.0.catalog.is_at_floor()
            || self.is_raising.swap(true, Ordering::Relaxed)
        {
            return;
        }
        let level = router.0.catalog.feature_level();
        let command = Command::from(partition::Command::RaiseLevel { level }).encode();
        let deadline = Instant::now() + Duration::from_millis(router.0.options.timeout_ms);
        let options = ProposeOptions::applied_by(deadline).with_retries(Retries::Safe);
        let request = Request { command, payloads: Vec::new(), options, maybe_applied: false };
        let raised = ProposalFuture(Arc::clone(self).propose(router, request));
        let pipeline = Arc::clone(self);
        router.0.supervisor.spawn("shard level", async move {
            if raised.await.is_ok_and(|reply| matches!(decode_outcome(&reply), Ok(Ok(_)))) {
                pipeline.lock().is_checked = true;
            } else {
                sleep(RAISE_RETRY).await;
                pipeline.is_raising.store(false, Ordering::Relaxed);
            }
        });
    }

    /// See [`Router::unsent_error`].
    pub(super) fn unsent_error(&self, router: &Router, admission: Admission) -> Error {
        let target = self.target(router);
        let overload = self.lock().overload_error(&target, admission);
        overload.unwrap_or_else(|| router.no_leader(self.shard))
    }

    fn not_leader(&self, leader: Option<NodeId>) -> Error {
        Error::not_leader(&format!("shard {}", self.shard), leader)
    }

    /// Sends a proposal to the leader, or keeps it for the next round.
    pub(super) fn propose(
        self: Arc<Self>,
        router: &Router,
        request: Request,
    ) -> Result<ProposalHandle, Error> {
        let target = self.target(router);
        if request.options.routing == Routing::LeaderOnly && target.leader != Some(router.0.node) {
            return Err(self.not_leader(target.leader));
        }
        let ((responder, response), admission) = (oneshot::channel(), request.options.admission);
        let mut state = self.lock();
        state.next_id += 1;
        let (id, term, had_waiting) =
            (state.next_id, target.term, !state.window.waiting.is_empty());
        let mut proposal =
            Proposal { id, term, request, responder, shares: [None, None], slot: None };
        let leader = target.leader.filter(|_| target.has_quorum && !state.is_fencing);
        if let Some(leader) = leader.filter(|_| !had_waiting && state.window.is_round_empty()) {
            self.begin_round(router, &mut state, &target, leader);
        }
        // Under steady load, a round would otherwise never end after the feature level is raised.
        let is_outdated = !state.window.is_checked && state.is_checked;
        if state.window.is_open() && state.leader == leader && !is_outdated {
            self.send(router, &mut state, &target, proposal);
        } else {
            let full =
                || router.throttled("broker.route.waiting_max", router.0.options.waiting_max);
            proposal.shares[0] = Some(router.0.waiting.try_reserve(1).ok_or_else(full)?);
            state.window.defer(proposal);
        }
        if !std::mem::replace(&mut state.has_task, true) {
            router.0.supervisor.spawn("proposal pipeline", Arc::clone(&self).run(router.clone()));
        } else if !had_waiting && !state.window.is_open() {
            self.wake.notify_one();
        }
        drop(state);
        Ok(ProposalHandle { router: router.clone(), pipeline: self, id, admission, response })
    }

    /// Begins a round with the waiting proposals.
    fn begin_round(
        self: &Arc<Self>,
        router: &Router,
        state: &mut State,
        target: &Target,
        leader: NodeId,
    ) {
        state.link.take_if(|link| state.leader != Some(leader) || !link.is_usable(router));
        if leader != router.0.node && state.link.is_none() {
            state.link = Link::open(router, self, leader);
        }
        (state.leader, state.sequence) = (Some(leader), Sequence::default());
        let mut waiting = state.window.begin_round(state.is_checked);
        waiting.values_mut().for_each(|proposal| proposal.shares = [None, None]);
        for proposal in waiting.into_values() {
            self.send(router, state, target, proposal);
        }
    }

    fn send(
        self: &Arc<Self>,
        router: &Router,
        state: &mut State,
        target: &Target,
        mut proposal: Proposal,
    ) {
        let window = &mut state.window;
        if !window.is_open() {
            proposal.shares[0] = router.0.waiting.try_reserve(1);
            return window.defer(proposal);
        }
        if !window.must_hold(&proposal) {
            return self.dispatch(router, state, target, proposal);
        }
        match router.reserve_held(&proposal.request) {
            Ok(share) => {
                proposal.shares[0] = Some(share);
                window.held.push_back(proposal);
            }
            Err(error) => window.resolve(proposal, Err(error)),
        }
    }

    /// Passes a proposal of an open round to the stream or the local replica.
    fn dispatch(
        self: &Arc<Self>,
        router: &Router,
        state: &mut State,
        target: &Target,
        mut proposal: Proposal,
    ) {
        let State { window, link, sequence, leader, commit_time, .. } = state;
        window.admit(&mut proposal);
        let request = &proposal.request;
        if let Some(link) = link.as_ref().filter(|_| request.options.routing == Routing::Forward) {
            return link.send(router, window, proposal);
        }
        let Some(replica) = target.replica.as_ref().filter(|_| *leader == Some(router.0.node))
        else {
            return window.resolve(proposal, Err(self.not_leader(None)));
        };
        let ((number, command), pipeline) = (window.encode(&request.command), Arc::clone(self));
        let sequence = if window.is_checked { &mut Sequence::default() } else { sequence };
        let (now, kept_bytes) = (Instant::now(), command.len() - request.command.len());
        let expiry = request.expiry(now).filter(|_| window.is_checked);
        let expiry = expiry.map(|within| Expiry { at: now + within, kept_bytes });
        let timing = Timing { expiry, deferred_until: request.options.deferred_until };
        let payloads = request.payloads.clone();
        *commit_time = replica.commit_time();
        let queued = replica.submit_in(sequence, command, payloads, timing, move |result| {
            let result = result.map_err(|error| Error::propose(pipeline.shard, &error));
            pipeline.update(|window| window.complete(number, result.map(|done| done.reply)));
        });
        if let Err(error) = queued {
            return window.resolve(proposal, Err(Error::propose(self.shard, &error)));
        }
        if let Some(brings) = request.options.brings {
            router.0.queues.submitted(replica, brings);
        }
        window.record_sent(proposal);
    }

    /// Ends the round of a stream that has failed.
    pub(super) fn fail_link(&self, state: &mut State, node: NodeId, reason: &str) {
        tracing::debug!(shard = %self.shard, %node, reason, "proposal stream closed");
        state.link = None;
        state.window.abandon(&Error::outcome_unknown(&format!("node {node}")));
        if !state.window.waiting.is_empty() {
            state.window.refusal = Some(Error::unreachable(node, reason));
        }
        self.wake.notify_one();
    }

    async fn run(self: Arc<Self>, router: Router) {
        let mut backoff = RefusalBackoff::default();
        loop {
            let mut leader_watch = router.leader_watch(self.shard);
            match self.step(&router, &mut backoff) {
                Step::End => return,
                Step::Fence { former, leader } => {
                    self.end_round(&router, former, leader).await;
                    let mut state = self.lock();
                    state.window.abandon(&Error::outcome_unknown(&format!("node {former}")));
                    (state.link, state.is_fencing) = (None, false);
                }
                Step::Wait(time) => tokio::select! {
                    biased;
                    () = self.wake.notified() => {}
                    () = leader_watch.changed() => {}
                    () = sleep(time) => {}
                },
            }
        }
    }

    fn step(self: &Arc<Self>, router: &Router, backoff: &mut RefusalBackoff) -> Step {
        let pause = Duration::from_millis(router.0.options.retry_ms);
        let refusal = {
            let mut state = self.lock();
            state.leader.zip(state.window.refusal.take())
        };
        if let Some((node, error)) = refusal {
            router.record_rejection(self.shard, node, &error);
            backoff.record(node, Instant::now() + pause);
        }
        let target = self.target(router);
        let candidate = target.leader.or_else(|| router.candidate(self.shard, backoff.attempt));
        let state = &mut *self.lock();
        self.expire(router, state, &target);
        if let Some(former) = state.leader.filter(|_| !state.window.is_round_empty()) {
            if let Some(leader) = target.leader.filter(|leader| *leader != former) {
                state.is_fencing = true;
                return Step::Fence { former, leader };
            }
            match state.link.as_ref().filter(|link| !link.is_usable(router)) {
                Some(link) if link.can_drain(router) => state.window.close_round(),
                Some(_) => self.fail_link(state, former, "its connection was lost"),
                None => {}
            }
            if !target.has_quorum && !state.window.held.is_empty() {
                state.window.close_round();
            }
            while let Some(proposal) = state.window.next_held() {
                self.dispatch(router, state, &target, proposal);
            }
            if target.has_quorum && state.window.is_congested() {
                router.0.backlog.record_congestion();
            }
        } else if state.window.waiting.is_empty() {
            if state.window.active_at.elapsed() >= CHECK_INTERVAL {
                state.has_task = false;
                return Step::End;
            }
        } else if let Some(leader) = candidate.filter(|it| backoff.allows(*it))
            && target.has_quorum
            && state.window.refusal.is_none()
        {
            backoff.is_refused = false;
            self.begin_round(router, state, &target, leader);
        }
        Step::Wait(if state.window.waiting.is_empty() { CHECK_INTERVAL } else { pause })
    }

    /// Fails the proposals that are overdue, or that can no longer be sent.
    fn expire(&self, router: &Router, state: &mut State, target: &Target) {
        let overload = state.overload_error(target, Admission::Expiring);
        let window = &mut state.window;
        window.expire_sent(router.failover_grace(), || router.outcome_unknown(self.shard));
        let (now, is_refused) = (Instant::now(), router.refusal(self.shard).is_some());
        if is_refused && router.is_isolated() {
            window.abandon(&router.outcome_unknown(self.shard));
        }
        let leads = |replica: &Shard| {
            // Without a quorum, a proposal waits for one like any other.
            if target.has_quorum { replica.accepts_requests() } else { replica.role().leads }
        };
        let led_term = target.replica.as_ref().filter(|it| leads(it)).map(|it| it.role().term);
        if target.has_quorum {
            window.drop_late(now);
        }
        let is_open = window.is_open();
        window.fail_unsent(|Proposal { request, responder, term, .. }| {
            if is_refused || (!is_open && responder.is_closed()) {
                return Some(router.no_leader(self.shard));
            }
            if request.options.deadline <= now {
                let expires = request.options.admission == Admission::Expiring;
                let overload = overload.clone().filter(|_| expires);
                return Some(overload.unwrap_or_else(|| router.no_leader(self.shard)));
            }
            // Such a command may rest on what its leader knew in that term.
            (request.options.routing == Routing::LeaderOnly && led_term != Some(*term))
                .then(|| self.not_leader(target.leader.filter(|it| *it != router.0.node)))
        });
    }

    /// Learns the outcomes of a round whose leader has changed, as far as it can. The new leader
    /// tells which commands were applied, but only the former one has their replies.
    async fn end_round(&self, router: &Router, former: NodeId, leader: NodeId) {
        let grace = router.failover_grace();
        let patience = grace * EXPECTED_RESPONSE_FACTOR;
        let mut is_expected = former == router.0.node;
        let fence = {
            let window = &mut self.lock().window;
            if is_expected {
                // The local replica only now begins to learn the outcomes from the new leader.
                window.active_at = Instant::now();
            }
            window.fence()
        };
        if let Some(fence) = fence {
            // Waiting delays nothing: later commands could not be applied before the fence.
            let within = Duration::from_millis(router.0.options.timeout_ms);
            let last = tokio::select! {
                biased;
                () = self.round_empty() => return,
                last = timeout(within, self.send_fence(router, leader, fence, within)) => {
                    last.ok().flatten()
                }
                _ = router.redirection(self.shard, leader) => None,
            };
            if let Some(last) = last {
                self.lock().window.fenced(last);
                is_expected = router.0.raft.reachable(former);
            }
        }
        loop {
            let until = {
                let window = &self.lock().window;
                let is_patient = is_expected && window.needs_responses();
                window.active_at + if is_patient { patience } else { grace }
            };
            if until <= Instant::now() || timeout_at(until, self.round_empty()).await.is_ok() {
                return;
            }
        }
    }

    async fn round_empty(&self) {
        while !self.lock().window.is_round_empty() {
            self.wake.notified().await;
        }
    }

    /// Returns the number of the last command that the shard has applied before the fence.
    async fn send_fence(
        &self,
        router: &Router,
        leader: NodeId,
        command: Bytes,
        within: Duration,
    ) -> Option<u64> {
        let reply = if leader == router.0.node {
            router.0.raft.shard(self.shard)?.submit(command, Vec::new()).await.ok()?.reply
        } else {
            let (shard, timeout_ms) = (self.shard.0, u32::try_from(within.as_millis()).ok()?);
            let request = ProposeRequest { shard, command, timeout_ms, ..Default::default() };
            router.control_peer(leader)?.propose(request).await.ok()?.into_inner().reply
        };
        Skipped::decode(&reply)?.last
    }
}

/// The next action of a pipeline's task.
enum Step {
    End,
    Wait(Duration),
    Fence { former: NodeId, leader: NodeId },
}

/// Delays the next round to a node that has refused one.
#[derive(Default)]
struct RefusalBackoff {
    /// The nodes that have refused a round, and the end of their delays.
    until: BTreeMap<NodeId, Instant>,
    /// Selects the replica to try while the leader is unknown.
    attempt: usize,
    /// Whether `attempt` already counts the current round.
    is_refused: bool,
}

impl RefusalBackoff {
    fn record(&mut self, node: NodeId, until: Instant) {
        self.attempt += usize::from(!std::mem::replace(&mut self.is_refused, true));
        self.until.insert(node, until);
    }

    fn allows(&self, node: NodeId) -> bool {
        self.until.get(&node).is_none_or(|until| *until <= Instant::now())
    }
}
