//! The replication stream from a leader to one follower.

use std::collections::VecDeque;
use std::pin::Pin;

use futures_util::stream::{self, Stream, StreamExt};
use kontiki_proto::node::{Frame, FrameKind};
use kontiki_storage::id::ShardId;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep};

use super::{Network, ResponseStream, RpcError, decode_error, rpc_error};
use crate::link::catch_up::CatchUp;
use crate::link::client::{AppendSession, Unreachable};
use crate::link::outbox::Priority;
use crate::link::pacing::{Pacing, Sent};
use crate::link::snapshot;
use crate::types::{AppendRequest, AppendResult, LogId, Vote, log_id};
use crate::{codec, mutant_learners};

impl Network {
    /// Sends AppendEntries requests with several in flight at once, and yields the responses in
    /// order.
    pub(super) fn pipeline<'s, S>(&'s self, session: AppendSession, input: S) -> ResponseStream<'s>
    where
        S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
    {
        let state = Pipeline {
            network: self,
            session,
            input: input.fuse(),
            appended: self.factory.log.appended(),
            all_needed: self.factory.progress.watch_all_needed(),
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            timer: Box::pin(tokio::time::sleep(self.factory.timeout)),
            sequence: 0,
            pacing: Pacing::new(
                self.factory.replication_linger,
                self.factory.commit_linger,
                Instant::now(),
            ),
            catch_up: CatchUp::default(),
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
                    // The input may hold an unfinished read of the log, which blocks a purge.
                    drop(state);
                    snapshot::on_rejection(factory, *target, vote, error.to_string()).await;
                    crate::syncs::back_off_if_stalled(error.to_string()).await;
                    Some((Err(error), None))
                }
            }
        }))
    }

    /// Whether a quorum without this follower has the entry at `index` of the leader with `vote`.
    fn is_covered(&self, vote: Vote, index: u64) -> bool {
        let (entry, voters) = (log_id(vote.leader_id.term, index), self.factory.progress.voters());
        self.factory.followers.has_quorum_without(self.target, &voters, vote, entry)
    }
}

/// The ordered AppendEntries requests of one replication stream to a follower.
///
/// openraft creates an empty request whenever the commit index changes, which would double the
/// number of messages. To avoid that, a request is taken from openraft only if there are entries to
/// send or the stream has been idle for a while. [`Pacing`] can delay it further. No empty request
/// follows unanswered entries, because their response may advance the commit index again.
struct Pipeline<'s, S> {
    network: &'s Network,
    session: AppendSession,
    input: futures_util::stream::Fuse<S>,
    /// The index of the last entry in the leader's log.
    appended: watch::Receiver<u64>,
    /// Changes when a follower that was a spare is needed at once.
    all_needed: watch::Receiver<Option<Instant>>,
    /// For each unanswered request, the size of its entries (0 if it has none) and its send time.
    in_flight: VecDeque<(usize, Instant)>,
    in_flight_bytes: usize,
    timer: Pin<Box<Sleep>>,
    sequence: u64,
    pacing: Pacing,
    catch_up: CatchUp,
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
            let has_in_flight = !self.in_flight.is_empty();
            if !has_in_flight && self.input.is_done() {
                return None;
            }
            let has_capacity = self.in_flight.len() < factory.window
                && self.in_flight_bytes < factory.window_bytes;
            let open = has_capacity && !self.input.is_done();
            let now = Instant::now();
            let paused_until = self.spare_due(now).max(self.catch_up_due());
            let commit_due = (self.in_flight_bytes == 0).then(|| self.pacing.commit_due());
            let polls_input = open
                && paused_until.is_none()
                && (self.has_entries() || commit_due.is_some_and(|due| due <= now));
            let linger_until = paused_until.or(commit_due).filter(|_| open && !polls_input);
            let wake_at = linger_until.map_or(deadline, |until| until.min(deadline));
            // Resetting a timer is costly, so do it only if the timer has fired or must fire
            // earlier.
            if self.timer.is_elapsed() || wake_at < self.timer.deadline() {
                self.timer.as_mut().reset(wake_at);
            }
            tokio::select! {
                biased;
                response = self.session.responses.recv(), if has_in_flight => {
                    return Some(self.decode_response(response).inspect(|it| self.on_response(it)));
                }
                request = self.input.next(), if polls_input => {
                    if let Some(request) = request
                        && let Err(error) = self.send(request)
                    {
                        return Some(self.failed(rpc_error(&error)));
                    }
                    deadline = Instant::now() + factory.timeout;
                }
                // `changed` cannot fail: the Raft log owns the channel's sender and outlives this
                // stream.
                _ = self.appended.changed(), if open && !polls_input => {}
                _ = self.all_needed.changed(), if paused_until.is_some() => {}
                () = self.timer.as_mut(), if has_in_flight || open && !polls_input => {
                    if deadline <= Instant::now() && !self.extend(&mut deadline) {
                        let timed_out = self.session.error("AppendEntries timed out");
                        return Some(self.failed(rpc_error(&timed_out)));
                    }
                }
            }
        }
    }

    /// Extends a deadline that has passed, unless the follower has had that time to respond.
    fn extend(&self, deadline: &mut Instant) -> bool {
        let is_idle = self.in_flight.is_empty();
        let start = if is_idle { Some(Instant::now()) } else { self.session.drained_at() };
        *deadline = start.map_or(*deadline, |start| start + self.network.factory.timeout);
        Instant::now() < *deadline
    }

    /// Whether there may be log entries to send to the follower. For a stream's first two requests
    /// this is not known yet, so it returns true.
    fn has_entries(&mut self) -> bool {
        self.sequence < 2 || *self.appended.borrow_and_update() > self.sent_index
    }

    fn on_response(&mut self, response: &AppendResult) {
        let Some((bytes, sent_at)) = self.in_flight.pop_front() else { return };
        self.in_flight_bytes -= bytes;
        let matched = response.as_ref().ok().copied().flatten();
        if bytes > 0
            && let (Some(vote), Some(matched)) = (self.vote, matched)
        {
            self.network.acknowledged.record(vote, Some(matched));
            let is_fast = self.pacing.on_response(sent_at.elapsed());
            self.pacing.set_spare(is_fast && self.network.is_covered(vote, matched.index));
        }
    }

    /// Returns the time until which this follower gets no entries because it is a spare.
    fn spare_due(&mut self, now: Instant) -> Option<Instant> {
        let (network, vote, last) = (self.network, self.vote?, *self.appended.borrow_and_update());
        let unsent = || network.factory.log.bytes_after(self.sent_index).unwrap_or(u64::MAX);
        let due =
            self.pacing.paused_until(now, last, unsent, |index| network.is_covered(vote, index));
        due.filter(|_| !network.factory.progress.are_all_needed())
    }

    /// Returns the time until which the rate limit of a catch-up delays the next request.
    fn catch_up_due(&mut self) -> Option<Instant> {
        let (network @ Network { factory, target, .. }, vote) = (self.network, self.vote?);
        let is_spare = |index| {
            factory.shard != ShardId::CATALOG
                && network.is_covered(vote, index)
                && !factory.progress.are_all_needed()
                && !factory.log.transfers.get(*target).is_some_and(|it| it.is_urgent())
        };
        self.catch_up.paused_until(&factory.source, || *self.appended.borrow(), is_spare)
    }

    fn send(&mut self, mut request: AppendRequest) -> Result<(), Unreachable> {
        let last = request.entries.last().map(|entry| entry.log_id);
        self.last = last.or(self.last);
        self.sent_index = last.or(request.prev_log_id).map_or(0, |id| id.index);
        let sent = Sent {
            last: self.sent_index,
            entries: request.entries.len(),
            bytes: request.entries.iter().map(crate::types::entry_size).sum(),
            is_uncommitted: request.leader_commit < last,
            has_backlog: *self.appended.borrow() > self.sent_index,
        };
        let is_behind = last.is_some() && last < request.leader_commit;
        let commit = request.leader_commit.map_or(0, |id| id.index);
        self.catch_up.on_sent(&self.network.factory.source, sent.bytes, self.sent_index, commit);
        let is_due = self.pacing.on_sent(sent, Instant::now());
        let term = request.vote.leader_id.term;
        request.leader_commit = self.pacing.announce(request.leader_commit, term, is_due);
        let (body, payloads) = codec::encode_append(&request);
        let mut frame = self.network.frame(FrameKind::Append, body, payloads);
        self.sequence += 1;
        self.vote = Some(request.vote);
        frame.session = self.session.id;
        frame.sequence = self.sequence;
        self.in_flight.push_back((sent.bytes, Instant::now()));
        self.in_flight_bytes += sent.bytes;
        self.network.factory.append_requests.inc();
        self.session.send(frame, if is_behind { Priority::CatchUp } else { Priority::Client })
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
