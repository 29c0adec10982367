//! The membership task of a group consumer. It keeps a stream open to one node, and reconnects to
//! another node if the stream fails.
//!
//! The task sends heartbeats while the application processes records, and commits offsets. It
//! releases revoked partitions once the application has finished with them and their offsets are
//! committed. It publishes assignments to the application without blocking.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_proto::v1;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use v1::ErrorKind;
use v1::groups_client::GroupsClient;
use v1::join_group_response::{Assigned, Assignment, Committed};

use super::GroupOptions;
use super::commits::Committer;
use super::shared::{MemberAssignment, Shared};
use crate::backoff::Backoff;
use crate::consumer::PartitionKey;
use crate::{Client, Error, codes};

/// Capacity of the channel of outgoing stream requests.
const REQUESTS_MAX: usize = 16;
/// Minimum number of heartbeats per session timeout.
const BEATS_PER_SESSION: u32 = 3;
/// Timeout of each step of leaving the group: the final commit, and the end of the stream.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

type RequestSender = mpsc::Sender<v1::JoinGroupRequest>;

/// The recovery action after a stream fails.
enum Recovery {
    /// Open a new stream and keep the assigned partitions.
    Reconnect,
    /// Drop all partitions and join the group again.
    Rejoin,
    /// Stop: the error is permanent.
    Stop,
}

/// The task that maintains one group membership.
pub(crate) struct Member {
    client: Client,
    options: GroupOptions,
    shared: Arc<Shared>,
    assignments: watch::Sender<MemberAssignment>,
    /// Reports errors to the application.
    errors: mpsc::Sender<Error>,
    id: String,
    epoch: i32,
    /// The partitions that the member owns, including revoked ones that are not yet released.
    owned: BTreeMap<PartitionKey, Option<u64>>,
    /// The partitions received so far of an assignment that spans several responses.
    partial_assignment: Vec<Assigned>,
    committer: Committer,
    last_response_at: Instant,
    /// Whether the current stream has received a response.
    responded: bool,
    leaving_since: Option<Instant>,
    failing_since: Option<Instant>,
}

impl Member {
    pub(crate) fn new(
        client: Client,
        options: GroupOptions,
        shared: Arc<Shared>,
        assignments: watch::Sender<MemberAssignment>,
        errors: mpsc::Sender<Error>,
    ) -> Self {
        let committer = Committer::new(Duration::from_millis(options.commit_ms));
        Self {
            client,
            options,
            shared,
            assignments,
            errors,
            id: String::new(),
            epoch: 0,
            owned: BTreeMap::new(),
            partial_assignment: Vec::new(),
            committer,
            last_response_at: Instant::now(),
            responded: false,
            leaving_since: None,
            failing_since: None,
        }
    }

    fn session(&self) -> Duration {
        Duration::from_millis(self.options.session_ms.into())
    }

    /// Runs until the consumer is closed or dropped, or the membership fails permanently.
    pub(crate) async fn run(mut self) {
        let mut backoff = Backoff::new(self.client.options());
        loop {
            // Try the nodes in turn; those that failed recently come last.
            let candidates = self.client.cache().candidates();
            let mut retry_after_ms = 0;
            for address in candidates {
                let failure = match self.join_at(&address).await {
                    Ok(()) => return,
                    Err(failure) => failure,
                };
                tracing::debug!(%address, error = %failure, "group stream failed");
                let responded = std::mem::take(&mut self.responded);
                match self.recovery_for(&failure) {
                    Recovery::Reconnect => self.client.cache().avoid(&address),
                    Recovery::Rejoin => self.lose_partitions(&failure).await,
                    Recovery::Stop => {
                        self.committer.fail(&self.shared, &failure);
                        // The send fails only if the consumer was dropped.
                        let _ = self.errors.send(failure).await;
                        return;
                    }
                }
                retry_after_ms = failure.retry_after_ms;
                if responded {
                    backoff.reset();
                    break;
                }
                self.report(failure);
            }
            if self.last_response_at.elapsed() >= self.session() {
                let message = "group session expired: no node responded within session_ms";
                self.lose_partitions(&Error::new(ErrorKind::Unavailable, message)).await;
            }
            tokio::select! {
                () = tokio::time::sleep(backoff.next(retry_after_ms)) => {}
                () = self.assignments.closed() => return,
            }
            if self.shared.state().leaving {
                return;
            }
        }
    }

    fn recovery_for(&self, failure: &Error) -> Recovery {
        match failure.code {
            // A stream is fenced only by another stream with the same member id: an earlier one of
            // this client whose first request was delayed.
            codes::GROUP_UNKNOWN_MEMBER
            | codes::GROUP_EPOCH_FENCED
            | codes::GROUP_INSTANCE_FENCED => Recovery::Rejoin,
            // The coordinator may briefly still consider this member's previous session alive, so
            // retry.
            codes::GROUP_INSTANCE_IN_USE | codes::GROUP_EPOCH_STALE => Recovery::Reconnect,
            _ if failure.is_retriable() => Recovery::Reconnect,
            _ => Recovery::Stop,
        }
    }

    /// Reports a failure to the application once failures have lasted for `retry_timeout_ms`.
    fn report(&mut self, failure: Error) {
        let since = *self.failing_since.get_or_insert_with(Instant::now);
        let timeout = Duration::from_millis(self.client.options().retry_timeout_ms);
        if since.elapsed() >= timeout {
            self.failing_since = None;
            // If the channel is full, the application already has an error to read.
            let _ = self.errors.try_send(failure);
        }
    }

    /// Gives up all partitions, because other members may own them by now. Returns once the
    /// application has noticed this, so that the member can rejoin.
    async fn lose_partitions(&mut self, cause: &Error) {
        self.epoch = 0;
        self.committer.fail(&self.shared, cause);
        if self.owned.is_empty() {
            return;
        }
        let group = &self.options.group;
        tracing::warn!(group, error = cause.to_string(), "group member lost its partitions");
        self.owned.clear();
        let mut version = 0;
        self.assignments.send_modify(|assignment| {
            version = assignment.version + 1;
            *assignment = MemberAssignment {
                version,
                incarnation: assignment.incarnation + 1,
                ..MemberAssignment::default()
            };
        });
        loop {
            // Fail any offset commits that the application requests meanwhile; they would otherwise
            // never complete.
            self.committer.fail(&self.shared, cause);
            if self.shared.has_applied(version) {
                return;
            }
            tokio::select! {
                () = self.shared.woken() => {}
                () = self.assignments.closed() => return,
            }
        }
    }

    /// Joins the group through one node and serves the stream. Returns `Ok` after leaving the
    /// group.
    async fn join_at(&mut self, address: &Arc<str>) -> Result<(), Error> {
        let options = self.client.options();
        let timeout = Duration::from_millis(options.request_timeout_ms).min(self.session());
        let bytes_max = options.message_bytes_max;
        let channel = self.client.pool().get(address).await?;
        let (requests, received) = mpsc::channel(REQUESTS_MAX);
        let join = v1::JoinGroupRequest { member: Some(self.member_info()), ..Default::default() };
        requests.try_send(join).expect("the channel is empty");
        let mut client = GroupsClient::new(channel).max_decoding_message_size(bytes_max);
        let to_error = |status: tonic::Status| Error::from_status(&status, address);
        let timed_out = || {
            let message = format!("{address} stopped responding to the group member");
            Error::new(ErrorKind::Unavailable, message)
        };
        let joined = async {
            let mut responses = client.join(ReceiverStream::new(received)).await?.into_inner();
            // The first response confirms the membership.
            let first = responses.message().await?;
            Ok((responses, first))
        };
        let joined = tokio::time::timeout(timeout, joined).await.map_err(|_| timed_out())?;
        let (responses, first) = joined.map_err(to_error)?;
        self.client.cache().prefer(address);
        self.failing_since = None;
        self.handle_response(first.ok_or_else(timed_out)?);
        let done = self.serve(&requests, responses, to_error, timed_out).await;
        // Queue any unanswered offset commit again, to retry it on the next stream.
        self.committer.requeue(&self.shared);
        done
    }

    async fn serve(
        &mut self,
        requests: &RequestSender,
        mut responses: Streaming<v1::JoinGroupResponse>,
        to_error: impl Fn(tonic::Status) -> Error,
        timed_out: impl Fn() -> Error,
    ) -> Result<(), Error> {
        let busy = Duration::from_millis(self.options.busy_ms.into());
        let interval = (self.session() / BEATS_PER_SESSION).min(busy / 2);
        let mut heartbeat_at = Instant::now() + interval;
        loop {
            let leaving = self.shared.state().leaving;
            let commit_at = self.send_updates(requests, leaving);
            let is_done = leaving && self.is_ready_to_leave(commit_at);
            let is_stuck = self.shared.busy_for() > busy;
            if is_done || is_stuck {
                self.leave(requests, responses).await;
                return if is_done { Ok(()) } else { Err(self.busy_timeout_error()) };
            }
            let deadline = self.last_response_at + self.session() * 2 / BEATS_PER_SESSION;
            tokio::select! {
                response = responses.message() => {
                    self.handle_response(response.map_err(&to_error)?.ok_or_else(&timed_out)?);
                }
                () = self.shared.woken() => {}
                () = self.assignments.closed(), if !leaving => self.shared.state().leaving = true,
                () = tokio::time::sleep_until(heartbeat_at) => {
                    heartbeat_at = Instant::now() + interval;
                    // If the send buffer is full, skip this heartbeat: the requests in the buffer
                    // also count as heartbeats.
                    let _ = requests.try_send(v1::JoinGroupRequest::default());
                }
                () = tokio::time::sleep_until(deadline) => return Err(timed_out()),
                () = sleep_until_or_pending(commit_at) => {}
            }
        }
    }

    /// Whether a member that wants to leave its group may do so now: its offsets are committed, or
    /// waiting for that has timed out.
    fn is_ready_to_leave(&mut self, commit_at: Option<Instant>) -> bool {
        let leaving_since = *self.leaving_since.get_or_insert_with(Instant::now);
        let all_committed = commit_at.is_none() && !self.committer.is_in_flight();
        all_committed || leaving_since.elapsed() >= LEAVE_TIMEOUT
    }

    fn busy_timeout_error(&self) -> Error {
        let message = format!(
            "record processing took longer than busy_ms = {}: the member has left the group and \
             rejoins when the application next requests records",
            self.options.busy_ms
        );
        let error = Error::new(ErrorKind::NotFound, message);
        Error { code: codes::GROUP_UNKNOWN_MEMBER, ..error }
    }

    /// Leaves the group, so that the partitions are reassigned immediately.
    async fn leave(
        &self,
        requests: &RequestSender,
        mut responses: Streaming<v1::JoinGroupResponse>,
    ) {
        let request = v1::JoinGroupRequest { leave: true, ..Default::default() };
        let ended = async {
            if requests.send(request).await.is_ok() {
                while let Ok(Some(_)) = responses.message().await {}
            }
        };
        // If the wait times out, the coordinator reassigns the partitions when this member's
        // session expires.
        let _ = tokio::time::timeout(LEAVE_TIMEOUT, ended).await;
    }

    fn member_info(&self) -> v1::join_group_request::Member {
        let options = &self.options;
        let owned = self.owned.keys().map(topic_partition).collect();
        v1::join_group_request::Member {
            group: options.group.clone(),
            topics: options.topics.clone(),
            pattern: options.pattern.clone(),
            syntax: options.syntax.into(),
            member_id: self.id.clone(),
            epoch: self.epoch,
            owned,
            instance: options.instance.clone(),
            assignor: options.assignor.clone(),
            session_ms: options.session_ms,
            rebalance_ms: options.busy_ms,
            client: options.client.clone(),
        }
    }

    /// Sends due commits and releases the partitions that the application has finished with.
    /// Returns the time of the next commit.
    fn send_updates(&mut self, requests: &RequestSender, leaving: bool) -> Option<Instant> {
        let Ok(permit) = requests.try_reserve() else {
            return Some(Instant::now() + LEAVE_TIMEOUT);
        };
        let mut state = self.shared.state();
        let assignment = self.assignments.borrow();
        let mut revoked: Vec<PartitionKey> = Vec::new();
        if state.applied_version == assignment.version {
            revoked.extend(
                self.owned.keys().filter(|key| !assignment.partitions.contains_key(*key)).cloned(),
            );
        }
        drop(assignment);
        // Commit a partition's offset before releasing it, since the next owner starts there.
        let is_due = |key: &PartitionKey| {
            state.pending.contains_key(key) || self.committer.is_committing(key)
        };
        let urgent = leaving || !state.waiters.is_empty() || revoked.iter().any(is_due);
        revoked.retain(|key| !is_due(key));
        let (request, commit_at) = self.committer.next(&mut state, &self.owned, urgent);
        drop(state);
        self.owned.retain(|key, _| !revoked.contains(key));
        let released: Vec<_> = revoked.iter().map(topic_partition).collect();
        if request.is_some() || !released.is_empty() {
            permit.send(v1::JoinGroupRequest { released, ..request.unwrap_or_default() });
        }
        commit_at
    }

    fn handle_response(&mut self, response: v1::JoinGroupResponse) {
        (self.last_response_at, self.responded) = (Instant::now(), true);
        if let Some(Committed { commit_id, failures }) = response.committed {
            self.committer.handle_response(&self.shared, commit_id, failures);
        }
        let Some(assignment) = response.assignment else { return };
        let Assignment { member_id, epoch, partitions, more, .. } = assignment;
        self.partial_assignment.extend(partitions);
        if more {
            return;
        }
        (self.id, self.epoch) = (member_id, epoch);
        let mut all = BTreeMap::new();
        for Assigned { topic, partition, offset } in std::mem::take(&mut self.partial_assignment) {
            let key: PartitionKey = (Arc::from(topic), partition);
            // Keep the start offset of a partition that is already owned: the node sends it only on
            // first assignment.
            let begin = *self.owned.entry(key.clone()).or_insert(offset);
            all.insert(key, begin);
        }
        self.assignments.send_if_modified(|current| {
            let is_new = current.version == 0 || *current.partitions != all;
            if is_new {
                current.version += 1;
                current.partitions = all.into();
            }
            current.member = (self.id.clone(), self.epoch);
            is_new
        });
    }
}

async fn sleep_until_or_pending(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

fn topic_partition((topic, partition): &PartitionKey) -> v1::TopicPartition {
    v1::TopicPartition { topic: topic.to_string(), partition: *partition }
}
