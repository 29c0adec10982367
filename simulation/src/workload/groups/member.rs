//! A consumer group member: its stream to one node and its assigned partitions. It calls the node
//! directly, without retries, so that the outcome of each attempt is known.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kontiki_checks::names::SHARED;
use kontiki_client::{Error, v1};
use rand::Rng as _;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;
use v1::groups_client::GroupsClient;
use v1::{JoinGroupRequest, JoinGroupResponse, TopicPartition};

use crate::history::{
    Assignment, Call, GroupCall, GroupResponse, OpId, OpResponse, Outcome, PartitionName,
};
use crate::workload::direct::{self, REQUEST_TIMEOUT, failure};
use crate::workload::{Context, outcome, probe, rewind};

/// Maximum number of requests buffered for the stream.
const REQUESTS_MAX: usize = 64;
/// Fetch timeout; short because the member sends no heartbeats while it waits.
const FETCH_TIMEOUT: Duration = Duration::from_millis(700);
/// Error code of a fetch at an offset that is out of range.
const OUT_OF_RANGE: u32 = 1012;

/// The configuration with which a member joins its group.
pub(super) struct MemberConfig {
    pub(super) group: &'static str,
    /// The topics to subscribe to; empty: subscribe by pattern.
    pub(super) topics: Vec<String>,
    /// Instance name for static membership; empty for a dynamic member.
    pub(super) instance: String,
    /// Whether to use the range assignor, which assigns adjacent partitions to the same member.
    pub(super) range: bool,
    pub(super) session_ms: u32,
    /// Whether to simulate a faulty member that keeps reading revoked partitions until the
    /// coordinator evicts it.
    pub(super) ignores_revokes: bool,
}

/// A client's membership status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MemberState {
    /// The client is a member and has an open stream.
    Member,
    /// The stream has failed; the client may still be a member.
    Disconnected,
    /// The client is no longer a member.
    Evicted,
}

pub(super) struct Member {
    config: MemberConfig,
    stream: Option<Stream>,
    id: String,
    epoch: i32,
    owned: BTreeMap<PartitionName, OwnedPartition>,
    /// In-flight commits by commit ID.
    pending_commits: BTreeMap<u64, PendingCommit>,
    commits: u64,
    last_sent: Instant,
    /// Whether the member is leaving, and therefore ignores new assignments.
    is_leaving: bool,
}

struct Stream {
    requests: mpsc::Sender<JoinGroupRequest>,
    responses: Streaming<JoinGroupResponse>,
}

struct PendingCommit {
    op: OpId,
    offsets: Vec<(PartitionName, u64)>,
}

/// The offsets of a partition that the member owns.
#[derive(Debug, Clone, Copy, Default)]
struct OwnedPartition {
    /// The next offset to read.
    next: u64,
    /// The latest offset for which a commit was sent.
    requested: u64,
    /// The committed offset.
    committed: u64,
    /// Whether the coordinator has revoked the partition.
    is_revoked: bool,
}

fn to_proto(part: &PartitionName) -> TopicPartition {
    TopicPartition { topic: part.topic.clone(), partition: part.partition }
}

impl Member {
    /// Joins the group. Returns `None` if the request fails or its outcome is unknown.
    pub(super) async fn join(context: &mut Context, config: MemberConfig) -> Option<Self> {
        // A member that ignores revocations can be evicted at any time. Record its session timeout
        // as 0, so that the checks do not expect it to stay a member.
        let session_ms = if config.ignores_revokes { 0 } else { config.session_ms.into() };
        let mut member = Self {
            id: String::new(),
            config,
            stream: None,
            epoch: 0,
            owned: BTreeMap::new(),
            pending_commits: BTreeMap::new(),
            commits: 0,
            last_sent: Instant::now(),
            is_leaving: false,
        };
        let state = member.open(context, GroupCall::Join { session_ms }).await;
        (state == MemberState::Member).then_some(member)
    }

    /// Resumes the membership on a new stream.
    pub(super) async fn resume(&mut self, context: &mut Context) -> MemberState {
        self.open(context, GroupCall::Resume).await
    }

    pub(super) fn session_ms(&self) -> u64 {
        self.config.session_ms.into()
    }

    fn call(&self, call: GroupCall) -> Call {
        Call::Group { group: self.config.group.to_owned(), call }
    }

    /// Records an operation that has no response.
    fn record_call(&self, context: &Context, call: GroupCall) {
        let op = context.invoke(self.call(call));
        context.complete(op, Outcome::Ok(OpResponse::Done));
    }

    fn join_request(&self) -> v1::join_group_request::Member {
        let MemberConfig { group, topics, instance, range, session_ms, ignores_revokes } =
            &self.config;
        let family = SHARED[0].split('.').next().expect("split returns at least one part");
        v1::join_group_request::Member {
            group: (*group).to_owned(),
            topics: topics.clone(),
            pattern: if topics.is_empty() { format!("{family}.*") } else { String::new() },
            member_id: self.id.clone(),
            epoch: self.epoch,
            owned: self.owned.keys().map(to_proto).collect(),
            instance: instance.clone(),
            assignor: if *range { "range".to_owned() } else { String::new() },
            session_ms: *session_ms,
            rebalance_ms: if *ignores_revokes { 3_000 } else { 60_000 },
            client: "simulated".to_owned(),
            ..Default::default()
        }
    }

    async fn open(&mut self, context: &mut Context, call: GroupCall) -> MemberState {
        self.disconnect(context);
        let node = context.direct.random_node(&mut context.rng);
        let op = context.invoke(self.call(call));
        let opened = timeout(REQUEST_TIMEOUT, self.open_at(context, node)).await;
        let timed_out = || Err(failure(v1::ErrorKind::Unknown, "request timed out"));
        match opened.unwrap_or_else(|_| timed_out()) {
            Ok(assigned) => {
                let response = GroupResponse::Assigned(self.apply_assignment(assigned));
                context.complete(op, Outcome::Ok(OpResponse::Group(response)));
                MemberState::Member
            }
            Err(error) => {
                context.direct.evict_if_broken(node, &error);
                let state = state_after(&error);
                context.complete(op, outcome(Err(error)));
                state
            }
        }
    }

    /// Opens a stream to a node and waits for the first assignment.
    async fn open_at(
        &mut self,
        context: &Context,
        node: u32,
    ) -> Result<v1::join_group_response::Assignment, Error> {
        let channel = context.direct.channel(node).await?;
        let (requests, received) = mpsc::channel(REQUESTS_MAX);
        let join_request =
            JoinGroupRequest { member: Some(self.join_request()), ..Default::default() };
        requests.try_send(join_request).expect("the channel is empty");
        self.last_sent = Instant::now();
        let opened = GroupsClient::new(channel).join(ReceiverStream::new(received)).await;
        let mut responses = opened.map_err(|status| direct::error(&status))?.into_inner();
        loop {
            let response = responses.message().await.map_err(|status| direct::error(&status))?;
            let ended = || failure(v1::ErrorKind::Unknown, "the stream ended");
            if let Some(assigned) = response.ok_or_else(ended)?.assignment {
                self.stream = Some(Stream { requests, responses });
                return Ok(assigned);
            }
        }
    }

    /// Applies an assignment: adds new partitions and marks missing ones as revoked.
    fn apply_assignment(&mut self, assigned: v1::join_group_response::Assignment) -> Assignment {
        let v1::join_group_response::Assignment { member_id, epoch, partitions, .. } = assigned;
        let assigned = partitions.into_iter().map(|one| {
            let v1::join_group_response::Assigned { topic, partition, offset } = one;
            (PartitionName { topic, partition }, offset)
        });
        let partitions: Vec<(PartitionName, Option<u64>)> = assigned.collect();
        let current: BTreeSet<&PartitionName> = partitions.iter().map(|(part, _)| part).collect();
        for (part, slot) in &mut self.owned {
            slot.is_revoked = !current.contains(part);
        }
        for (part, offset) in &partitions {
            let next = offset.unwrap_or(0);
            let slot = OwnedPartition { next, requested: next, committed: next, is_revoked: false };
            self.owned.entry(part.clone()).or_insert(slot);
        }
        (self.id, self.epoch) = (member_id.clone(), epoch);
        Assignment { member: member_id, epoch, partitions }
    }

    /// Processes responses until none arrives within `wait` or the stream ends.
    pub(super) async fn poll_responses(
        &mut self,
        context: &Context,
        wait: Duration,
    ) -> MemberState {
        loop {
            let Some(stream) = &mut self.stream else { return MemberState::Disconnected };
            let received = match timeout(wait, stream.responses.message()).await {
                Err(_) => return MemberState::Member,
                Ok(received) => received,
            };
            let error = match received {
                Ok(Some(response)) => {
                    self.handle_response(context, response);
                    continue;
                }
                Ok(None) => failure(v1::ErrorKind::Unknown, "the stream ended"),
                Err(status) => direct::error(&status),
            };
            self.disconnect(context);
            let state = state_after(&error);
            if state == MemberState::Evicted && !self.is_leaving {
                let op = context.invoke(self.call(GroupCall::Poll));
                context.complete(op, outcome(Err(error)));
            }
            return state;
        }
    }

    fn handle_response(&mut self, context: &Context, response: JoinGroupResponse) {
        if let Some(assigned) = response.assignment.filter(|_| !self.is_leaving) {
            let response = GroupResponse::Assigned(self.apply_assignment(assigned));
            let op = context.invoke(self.call(GroupCall::Poll));
            context.complete(op, Outcome::Ok(OpResponse::Group(response)));
        }
        let Some(v1::join_group_response::Committed { commit_id, failures }) = response.committed
        else {
            return;
        };
        let Some(PendingCommit { op, offsets }) = self.pending_commits.remove(&commit_id) else {
            return;
        };
        let failed = failures
            .into_iter()
            .map(|one| PartitionName { topic: one.topic, partition: one.partition });
        let refused: Vec<PartitionName> = failed.collect();
        for (part, offset) in offsets {
            let Some(slot) = self.owned.get_mut(&part) else { continue };
            if refused.contains(&part) {
                slot.requested = slot.committed;
            } else {
                slot.committed = offset;
            }
        }
        let response = GroupResponse::Committed { refused };
        context.complete(op, Outcome::Ok(OpResponse::Group(response)));
    }

    /// Fetches from a random partition that the member owns.
    pub(super) async fn read(&mut self, context: &mut Context) {
        if self.owned.is_empty() {
            return;
        }
        let slot = context.rng.random_range(0..self.owned.len());
        let part = self.owned.keys().nth(slot).expect("the index is in range").clone();
        self.read_from(context, part).await;
    }

    /// Fetches once from each assigned partition whose position is below its offset in `ends`.
    pub(super) async fn read_to(
        &mut self,
        context: &mut Context,
        ends: &BTreeMap<PartitionName, u64>,
    ) {
        let is_behind = |(part, slot): &(&PartitionName, &OwnedPartition)| {
            !slot.is_revoked && ends.get(part).is_some_and(|end| slot.next < *end)
        };
        let behind = self.owned.iter().filter(is_behind).map(|(part, _)| part.clone());
        for part in behind.collect::<Vec<_>>() {
            self.read_from(context, part).await;
        }
    }

    /// Returns the member ID and the assigned partitions with their committed offsets.
    pub(super) fn assignment(&self) -> (&str, impl Iterator<Item = (&PartitionName, u64)>) {
        let current = self.owned.iter().filter(|(_, slot)| !slot.is_revoked);
        (self.id.as_str(), current.map(|(part, slot)| (part, slot.committed)))
    }

    async fn read_from(&mut self, context: &mut Context, part: PartitionName) {
        let from = self.owned[&part].next;
        let max_bytes = context.rng.random_range(500..50_000);
        let op = context.invoke(Call::Fetch { at: part.clone(), from });
        let fetched = rewind::fetch(&context.client, &part, from, max_bytes, 0);
        let timed_out = |_| Err(failure(v1::ErrorKind::Unknown, "request timed out"));
        let fetched = timeout(FETCH_TIMEOUT, fetched).await.unwrap_or_else(timed_out);
        let is_out_of_range = fetched.as_ref().is_err_and(|error| error.code == OUT_OF_RANGE);
        let mut next = match &fetched {
            Ok(OpResponse::Fetched { next, .. }) => Some(*next),
            Ok(_) | Err(_) => None,
        };
        context.complete(op, outcome(fetched));
        if is_out_of_range {
            let earliest = timeout(FETCH_TIMEOUT, probe::list(&context.client, &part, false)).await;
            if let Ok(Ok(OpResponse::Offset(start))) = earliest {
                next = Some(start);
            }
        }
        if let (Some(next), Some(slot)) = (next, self.owned.get_mut(&part)) {
            slot.next = next;
        }
    }

    /// Commits the current read positions.
    pub(super) fn commit(&mut self, context: &Context) {
        let request = self.commit_request(context, |_| true);
        self.send(request);
    }

    fn commit_request(
        &mut self,
        context: &Context,
        filter: impl Fn(&OwnedPartition) -> bool,
    ) -> JoinGroupRequest {
        if self.stream.is_none() {
            return JoinGroupRequest::default();
        }
        let read =
            self.owned.iter_mut().filter(|(_, slot)| slot.next > slot.requested && filter(slot));
        let offsets: Vec<(PartitionName, u64)> = read
            .map(|(part, slot)| {
                slot.requested = slot.next;
                (part.clone(), slot.next)
            })
            .collect();
        if offsets.is_empty() {
            return JoinGroupRequest::default();
        }
        let commit = offsets.iter().map(|(part, offset)| v1::GroupOffset {
            topic: part.topic.clone(),
            partition: part.partition,
            offset: *offset,
            metadata: String::new(),
        });
        self.commits += 1;
        let (commit, commit_id) = (commit.collect(), self.commits);
        let op = context.invoke(self.call(GroupCall::Commit(offsets.clone())));
        self.pending_commits.insert(commit_id, PendingCommit { op, offsets });
        JoinGroupRequest { commit, commit_id, ..Default::default() }
    }

    /// Tells the coordinator that the member has given up its revoked partitions. If `commits` is
    /// set, also commits their offsets.
    pub(super) fn release(&mut self, context: &Context, commits: bool) {
        let revoked = self.owned.iter().filter(|(_, slot)| slot.is_revoked);
        let revoked: Vec<PartitionName> = revoked.map(|(part, _)| part.clone()).collect();
        if revoked.is_empty() || self.stream.is_none() || self.config.ignores_revokes {
            return;
        }
        let request = self.commit_request(context, |slot| commits && slot.is_revoked);
        let released = revoked.iter().map(to_proto).collect();
        self.owned.retain(|part, _| !revoked.contains(part));
        self.record_call(context, GroupCall::GiveUp(revoked));
        self.send(JoinGroupRequest { released, ..request });
    }

    /// Sends a heartbeat if no request was sent for a fifth of the session timeout.
    pub(super) fn heartbeat(&mut self) {
        if self.last_sent.elapsed() >= Duration::from_millis(self.session_ms() / 5) {
            self.send_always(JoinGroupRequest::default());
        }
    }

    fn send(&mut self, request: JoinGroupRequest) {
        if request != JoinGroupRequest::default() {
            self.send_always(request);
        }
    }

    /// Sends a request, even an empty one. If the send buffer is full, the request is dropped, as
    /// on a broken connection.
    fn send_always(&mut self, request: JoinGroupRequest) {
        if let Some(stream) = &self.stream
            && stream.requests.try_send(request).is_ok()
        {
            self.last_sent = Instant::now();
        }
    }

    /// Requests the group's committed offsets from a random node.
    pub(super) async fn describe_offsets(&mut self, context: &mut Context) {
        let node = context.direct.random_node(&mut context.rng);
        let group = self.config.group.to_owned();
        let request = v1::DescribeGroupRequest { group, ..Default::default() };
        let describe =
            async |channel: Channel| GroupsClient::new(channel).describe_group(request).await;
        let work = async {
            let described = context.direct.call(node, describe).await?;
            let offset = |one: v1::GroupLag| {
                (PartitionName { topic: one.topic, partition: one.partition }, one.offset)
            };
            let committed = described.offsets.into_iter().filter(|one| one.committed_ms != 0);
            let offsets = committed.map(offset).collect();
            Ok(OpResponse::Group(GroupResponse::Offsets(offsets)))
        };
        context.op(self.call(GroupCall::Describe), work).await;
    }

    /// Drops the stream. In-flight commits get an unknown outcome and are sent again later.
    pub(super) fn disconnect(&mut self, context: &Context) {
        self.stream = None;
        for PendingCommit { op, .. } in std::mem::take(&mut self.pending_commits).into_values() {
            context.complete(op, Outcome::Unknown("the stream ended".to_owned()));
        }
        self.owned.values_mut().for_each(|slot| slot.requested = slot.committed);
    }

    /// Commits the read positions and leaves the group gracefully.
    pub(super) async fn leave(mut self, context: &Context) {
        let request = self.commit_request(context, |_| true);
        self.record_call(context, GroupCall::Leave);
        self.is_leaving = true;
        self.send(JoinGroupRequest { leave: true, ..request });
        // The node closes the stream once it has processed the leave request.
        let since = Instant::now();
        while since.elapsed() < REQUEST_TIMEOUT
            && self.poll_responses(context, REQUEST_TIMEOUT).await == MemberState::Member
        {}
        self.disconnect(context);
    }

    /// Disconnects without sending a leave request.
    pub(super) fn abandon(mut self, context: &Context) {
        self.disconnect(context);
        self.record_call(context, GroupCall::Leave);
    }
}

/// Returns the membership status after an error.
fn state_after(error: &Error) -> MemberState {
    let is_lost = matches!(error.kind, v1::ErrorKind::NotFound | v1::ErrorKind::Fenced);
    if is_lost { MemberState::Evicted } else { MemberState::Disconnected }
}
