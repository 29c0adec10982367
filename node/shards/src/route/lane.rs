//! Keeps the proposals of one shard in order across leader changes.
//!
//! The caller holds each proposal's future; the pipeline tracks their order. While proposals are in
//! flight, a task watches for leader changes, and recalls the proposals that the former leader does
//! not respond to.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::poll_fn;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_storage::id::{NodeId, ShardId};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::proposed::{Carrier, Place, Sent, Waits, is_refusal};
use super::{Ack, Proposed, Request, Router, Routing};
use crate::error::Error;

type Answer = oneshot::Sender<Result<Bytes, Error>>;

/// The time for which an idle pipeline keeps its watcher task, so that sparse proposals do not each
/// spawn one.
const WATCHED: Duration = Duration::from_secs(10);

/// The ordered proposals of one shard on this node.
#[derive(Debug)]
pub(super) struct Lane {
    shard: ShardId,
    state: Mutex<State>,
    /// Notified when no proposal is in flight any more.
    all_answered: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The sequence number of the next proposal.
    next: u64,
    /// Incremented when proposals go to another leader; responses from earlier rounds are not
    /// counted.
    round: u64,
    /// The number of in-flight proposals of this round.
    in_flight: usize,
    /// The leader that the in-flight proposals were sent to.
    leader: Option<NodeId>,
    /// Proposals that wait for a leader, by sequence number.
    waiting: BTreeMap<u64, Waiting>,
    /// Whether a task is running to send the waiting proposals.
    draining: bool,
    /// Whether a task is watching for leader changes.
    watched: bool,
    /// The node that last rejected a proposal, and when. It is not retried immediately.
    refused: Option<(NodeId, Instant)>,
}

#[derive(Debug)]
struct Waiting {
    request: Request,
    answer: Answer,
}

/// The next step for a draining pipeline.
enum Next {
    /// No proposal is waiting.
    Nothing,
    /// No leader is available yet.
    Wait,
    /// Send the waiting proposals to this node.
    Go(NodeId),
    /// Wait for the in-flight proposals first. Holds the former leader if the leader has changed.
    WaitInFlight(Option<NodeId>),
}

/// A proposal that was dequeued and sent to a leader.
struct Taken {
    place: Place,
    leader: NodeId,
    request: Request,
    answer: Answer,
    carrier: Result<Carrier, Error>,
}

impl Lane {
    pub(super) fn new(shard: ShardId) -> Self {
        Self { shard, state: Mutex::default(), all_answered: Notify::new() }
    }

    pub(super) fn shard(&self) -> ShardId {
        self.shard
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }

    /// Assigns the next sequence number, and sends the proposal to the leader or queues it.
    pub(super) fn propose(self: &Arc<Self>, router: &Router, request: Request) -> Proposed {
        let leader = router.leader(self.shard);
        if request.options.routing == Routing::LeaderOnly && leader != Some(router.0.node) {
            let thing = format!("shard {}", self.shard);
            return Proposed::failed(self.shard, Error::not_leader(&thing, leader));
        }
        let mut state = self.lock();
        let number = state.next;
        state.next += 1;
        let moved = state.leader != leader && state.in_flight > 0;
        // Without a quorum, keep the proposal out of the log: then it is definitely not applied.
        let stands = !state.draining && !moved && router.missing(self.shard).is_none();
        let Some(leader) = leader.filter(|_| stands) else {
            return self.wait(router, &mut state, number, request);
        };
        match self.carry(router, leader, &request) {
            Ok(carrier) => {
                state.leader = Some(leader);
                state.in_flight += 1;
                let place = Place { number, round: state.round };
                self.begin_to_watch(router, &mut state);
                drop(state);
                let (router, lane) = (router.clone(), Arc::clone(self));
                let (request, carrier) = (Some(request), Some(carrier));
                let sent = Sent { router, lane, place, leader, request, carrier };
                Proposed::sent(self.shard, sent)
            }
            Err(error) if is_refusal(&error) => self.wait(router, &mut state, number, request),
            Err(error) => Proposed::failed(self.shard, error),
        }
    }

    fn wait(
        self: &Arc<Self>,
        router: &Router,
        state: &mut State,
        number: u64,
        request: Request,
    ) -> Proposed {
        let limit = router.0.options.waiting_max;
        if !router.enter_waiting(limit) {
            let retry_ms = u32::try_from(router.0.options.retry_ms).unwrap_or(u32::MAX);
            let error = Error::throttled("broker.route.waiting_max", limit, retry_ms);
            return Proposed::failed(self.shard, error);
        }
        let (sender, answer) = oneshot::channel();
        state.waiting.insert(number, Waiting { request, answer: sender });
        self.begin_drain(router, state);
        let (router, lane) = (router.clone(), Arc::clone(self));
        Proposed::waits(self.shard, Waits { router, lane, number, answer })
    }

    /// Removes a waiting proposal. Returns `None` if it was already sent or completed.
    pub(super) fn take_back(&self, router: &Router, number: u64) -> Option<Request> {
        let waiting = self.lock().waiting.remove(&number)?;
        router.leave_waiting();
        Some(waiting.request)
    }

    /// Submits a proposal to a local or remote leader.
    fn carry(&self, router: &Router, leader: NodeId, request: &Request) -> Result<Carrier, Error> {
        if leader != router.0.node {
            if request.options.routing == Routing::LeaderOnly {
                let thing = format!("shard {}", self.shard);
                return Err(Error::not_leader(&thing, Some(leader)));
            }
            let link = router.link(leader);
            let link = link.ok_or_else(|| Error::unreachable(leader, "its address is unknown"))?;
            return link.send(router, self.shard, request).map(Carrier::There);
        }
        let thing = format_args!("shard {}", self.shard).to_string();
        let replica = router.0.raft.shard(self.shard);
        let replica = replica.ok_or_else(|| Error::not_leader(&thing, None))?;
        let pending = replica.submit(request.command.clone(), request.payloads.clone());
        if let Some(brings) = request.options.brings {
            router.0.queues.submitted(&replica, brings);
        }
        Ok(match request.options.ack {
            Ack::Applied => Carrier::Here(pending),
            Ack::Accepted => Carrier::Accepted(Box::pin(pending.accepted())),
        })
    }

    /// Records that a proposal has received its response, or that its caller has dropped it.
    pub(super) fn completed(&self, place: Place) {
        let mut state = self.lock();
        if place.round == state.round {
            state.in_flight -= 1;
            if state.in_flight == 0 && state.draining {
                self.all_answered.notify_one();
            }
        }
    }

    /// Queues a proposal that a leader has rejected, at its original position.
    pub(super) fn requeue(
        self: &Arc<Self>,
        router: &Router,
        place: Place,
        leader: NodeId,
        request: Request,
        answer: Answer,
    ) {
        router.enter_waiting(usize::MAX);
        let mut state = self.lock();
        state.waiting.insert(place.number, Waiting { request, answer });
        state.refused = Some((leader, Instant::now()));
        self.begin_drain(router, &mut state);
        drop(state);
        self.completed(place);
    }

    fn begin_drain(self: &Arc<Self>, router: &Router, state: &mut State) {
        if state.draining {
            return;
        }
        state.draining = true;
        tokio::spawn(Arc::clone(self).settle(router.clone()));
    }

    fn begin_to_watch(self: &Arc<Self>, router: &Router, state: &mut State) {
        if !state.watched {
            state.watched = true;
            tokio::spawn(Arc::clone(self).watch_leader(router.clone()));
        }
    }

    /// Watches for leader changes while proposals are in flight.
    async fn watch_leader(self: Arc<Self>, router: Router) {
        let mut busy_at = Instant::now();
        loop {
            let mut news = router.news(self.shard);
            let leader = router.leader(self.shard);
            {
                let mut state = self.lock();
                if state.in_flight > 0 {
                    busy_at = Instant::now();
                    if leader.is_some() && leader != state.leader {
                        self.begin_drain(&router, &mut state);
                    }
                } else if busy_at.elapsed() >= WATCHED {
                    state.watched = false;
                    return;
                }
            }
            // A timeout is not an error: the loop checks again.
            let _ = tokio::time::timeout(WATCHED, news.changed()).await;
        }
    }

    /// Waits for the in-flight proposals, then sends the waiting ones to the current leader.
    async fn settle(self: Arc<Self>, router: Router) {
        let mut turn = 0;
        // The candidate leader for which the in-flight proposals have already been waited for.
        let mut waited_for = None;
        loop {
            self.expire(&router);
            let candidate = router.candidate(self.shard, turn);
            let has_waited = waited_for.is_some() && waited_for == candidate;
            match self.next(&router, candidate, has_waited) {
                Next::Nothing => return,
                Next::Wait => {
                    turn += 1;
                    router.wait_for_leader(self.shard).await;
                }
                Next::WaitInFlight(former) => {
                    self.wait_for_former_leader(&router, former).await;
                    waited_for = candidate;
                }
                Next::Go(leader) => {
                    let taken = self.take(&router, leader);
                    if !taken.is_empty() {
                        tokio::spawn(drive(Arc::clone(&self), router, taken));
                    }
                    return;
                }
            }
        }
    }

    fn next(&self, router: &Router, candidate: Option<NodeId>, has_waited: bool) -> Next {
        let known = router.leader(self.shard);
        let pause = Duration::from_millis(router.0.options.retry_ms);
        let mut state = self.lock();
        let moved = state.in_flight > 0 && known.is_some() && known != state.leader;
        if state.waiting.is_empty() && !moved {
            state.draining = false;
            return Next::Nothing;
        }
        let Some(leader) = candidate else { return Next::Wait };
        if state.in_flight > 0 && !has_waited {
            return Next::WaitInFlight(state.leader.filter(|_| moved));
        }
        let has_just_refused =
            state.refused.is_some_and(|(node, when)| node == leader && when.elapsed() < pause);
        if has_just_refused || router.missing(self.shard).is_some() {
            return Next::Wait;
        }
        Next::Go(leader)
    }

    /// Waits for responses to the in-flight proposals. If the leader has changed, the remaining
    /// ones then fail with an unknown outcome; idempotent ones are queued again.
    async fn wait_for_former_leader(&self, router: &Router, former: Option<NodeId>) {
        let link = former.and_then(|former| router.known_link(former));
        // Time for which the former leader has already been unresponsive counts toward the wait.
        let silent = link.as_ref().map_or(Duration::ZERO, |link| link.silent_for());
        if self.wait_in_flight(router.settle().saturating_sub(silent)).await {
            return;
        }
        if let Some(link) = link {
            tracing::debug!(shard = %self.shard, ?former, "abandoning unresponsive leader");
            link.give_up(self.shard);
            self.wait_in_flight(router.settle()).await;
        }
    }

    /// Waits for all in-flight proposals to complete. Returns `false` on timeout.
    async fn wait_in_flight(&self, within: Duration) -> bool {
        let all_answered = async {
            while self.lock().in_flight > 0 {
                self.all_answered.notified().await;
            }
        };
        tokio::time::timeout(within, all_answered).await.is_ok()
    }

    /// Fails the waiting proposals whose deadline has passed. Those never sent were not applied.
    fn expire(&self, router: &Router) {
        let now = Instant::now();
        let mut state = self.lock();
        let late: Vec<u64> = state
            .waiting
            .iter()
            .filter(|(_, waiting)| {
                waiting.request.options.deadline <= now || waiting.answer.is_closed()
            })
            .map(|(number, _)| *number)
            .collect();
        for number in late {
            let waiting =
                state.waiting.remove(&number).expect("the key was collected under the same lock");
            router.leave_waiting();
            let answer = waiting.request.told(self.shard, Err(router.no_leader(self.shard)));
            // The caller may have dropped the receiver.
            let _ = waiting.answer.send(answer);
        }
    }

    /// Sends all waiting proposals to `leader`, in order.
    fn take(self: &Arc<Self>, router: &Router, leader: NodeId) -> Vec<Taken> {
        let mut state = self.lock();
        if state.leader != Some(leader) || state.in_flight == 0 {
            state.round += 1;
            state.leader = Some(leader);
            state.in_flight = 0;
        }
        state.draining = false;
        let waiting = std::mem::take(&mut state.waiting);
        state.in_flight += waiting.len();
        let round = state.round;
        if !waiting.is_empty() {
            self.begin_to_watch(router, &mut state);
        }
        let taken = waiting.into_iter().map(|(number, waiting)| {
            router.leave_waiting();
            let Waiting { request, answer } = waiting;
            let carrier = self.carry(router, leader, &request);
            Taken { place: Place { number, round }, leader, request, answer, carrier }
        });
        taken.collect()
    }
}

/// Waits for the responses to dequeued proposals, and forwards them to their callers.
async fn drive(lane: Arc<Lane>, router: Router, taken: Vec<Taken>) {
    let shard = lane.shard;
    let mut in_flight: FuturesUnordered<_> = taken
        .into_iter()
        .map(|taken| async move {
            let Taken { place, leader, request, answer, carrier } = taken;
            let outcome = match carrier {
                Ok(mut carrier) => poll_fn(|context| carrier.poll(shard, context)).await,
                Err(error) => Err(error),
            };
            (place, leader, request, answer, outcome)
        })
        .collect();
    while let Some((place, leader, mut request, answer, outcome)) = in_flight.next().await {
        if request.goes_back(&outcome) {
            if let Err(error) = outcome {
                router.refused(shard, leader, &error);
            }
            lane.requeue(&router, place, leader, request, answer);
        } else {
            // The caller may have dropped the receiver.
            let _ = answer.send(request.told(shard, outcome));
            lane.completed(place);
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
