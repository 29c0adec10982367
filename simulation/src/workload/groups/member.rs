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

use crate::history::{Answer, Assignment, Call, GroupAnswer, GroupCall, OpId, Outcome, Part};
use crate::workload::direct::{self, PATIENCE, failure};
use crate::workload::{Context, outcome, probe, rewind};

/// Maximum number of requests buffered for the stream.
const REQUESTS_MAX: usize = 64;
/// Fetch timeout; short because the member sends no heartbeats while it waits.
const FETCH: Duration = Duration::from_millis(700);
/// Error code of a fetch at an offset that is out of range.
const OUT_OF_RANGE: u32 = 1012;

/// The configuration with which a member joins its group.
pub(super) struct Wanted {
    pub(super) group: &'static str,
    /// The topics to subscribe to; empty: subscribe by pattern.
    pub(super) topics: Vec<String>,
    /// Instance name for static membership; empty for a dynamic member.
    pub(super) instance: String,
    /// Whether to use the range assignor, which assigns adjacent partitions to the same member.
    pub(super) range: bool,
    pub(super) session_ms: u32,
    /// Whether the member keeps reading revoked partitions until the coordinator evicts it.
    pub(super) stubborn: bool,
}

/// A client's membership status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// The client is a member and has an open stream.
    Member,
    /// The stream has failed; the client may still be a member.
    Broken,
    /// The client is no longer a member.
    Lost,
}

pub(super) struct Member {
    wanted: Wanted,
    stream: Option<Stream>,
    id: String,
    epoch: i32,
    has: BTreeMap<Part, Place>,
    /// In-flight commits by commit ID.
    asked: BTreeMap<u64, Commit>,
    commits: u64,
    spoke: Instant,
    /// Whether the member is leaving, and therefore ignores new assignments.
    leaves: bool,
}

struct Stream {
    requests: mpsc::Sender<JoinGroupRequest>,
    answers: Streaming<JoinGroupResponse>,
}

struct Commit {
    op: OpId,
    offsets: Vec<(Part, u64)>,
}

/// The offsets of a partition that the member owns.
#[derive(Debug, Clone, Copy, Default)]
struct Place {
    /// The next offset to read.
    next: u64,
    /// The latest offset for which a commit was sent.
    asked: u64,
    /// The committed offset.
    committed: u64,
    /// Whether the coordinator has revoked the partition.
    is_taken: bool,
}

fn at(part: &Part) -> TopicPartition {
    TopicPartition { topic: part.topic.clone(), partition: part.partition }
}

impl Member {
    /// Joins the group. Returns `None` if the request fails or its outcome is unknown.
    pub(super) async fn join(context: &mut Context, wanted: Wanted) -> Option<Self> {
        // A member that ignores revocations has no session guarantee: its short rebalance timeout
        // may expire before it receives the revocation.
        let session_ms = if wanted.stubborn { 0 } else { wanted.session_ms.into() };
        let mut member = Self {
            id: String::new(),
            wanted,
            stream: None,
            epoch: 0,
            has: BTreeMap::new(),
            asked: BTreeMap::new(),
            commits: 0,
            spoke: Instant::now(),
            leaves: false,
        };
        let state = member.open(context, GroupCall::Join { session_ms }).await;
        (state == State::Member).then_some(member)
    }

    /// Resumes the membership on a new stream.
    pub(super) async fn resume(&mut self, context: &mut Context) -> State {
        self.open(context, GroupCall::Resume).await
    }

    pub(super) fn session_ms(&self) -> u64 {
        self.wanted.session_ms.into()
    }

    fn call(&self, call: GroupCall) -> Call {
        Call::Group { group: self.wanted.group.to_owned(), call }
    }

    /// Records an operation that has no response.
    fn note(&self, context: &Context, call: GroupCall) {
        let op = context.invoke(self.call(call));
        context.complete(op, Outcome::Ok(Answer::Done));
    }

    fn first(&self) -> v1::join_group_request::Member {
        let Wanted { group, topics, instance, range, session_ms, stubborn } = &self.wanted;
        let family = SHARED[0].split('.').next().expect("split returns at least one part");
        v1::join_group_request::Member {
            group: (*group).to_owned(),
            topics: topics.clone(),
            pattern: if topics.is_empty() { format!("{family}.*") } else { String::new() },
            member_id: self.id.clone(),
            epoch: self.epoch,
            owned: self.has.keys().map(at).collect(),
            instance: instance.clone(),
            assignor: if *range { "range".to_owned() } else { String::new() },
            session_ms: *session_ms,
            rebalance_ms: if *stubborn { 3_000 } else { 60_000 },
            client: "simulated".to_owned(),
            ..Default::default()
        }
    }

    async fn open(&mut self, context: &mut Context, call: GroupCall) -> State {
        self.cut(context);
        let node = context.direct.any(&mut context.rng);
        let op = context.invoke(self.call(call));
        let opened = timeout(PATIENCE, self.open_at(context, node)).await;
        let late = || Err(failure(v1::ErrorKind::Unknown, "request timed out"));
        match opened.unwrap_or_else(|_| late()) {
            Ok(told) => {
                let answer = GroupAnswer::Assigned(self.take(told));
                context.complete(op, Outcome::Ok(Answer::Group(answer)));
                State::Member
            }
            Err(error) => {
                context.direct.broke(node, &error);
                let state = after(&error);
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
        let first = JoinGroupRequest { member: Some(self.first()), ..Default::default() };
        requests.try_send(first).expect("the channel is empty");
        self.spoke = Instant::now();
        let opened = GroupsClient::new(channel).join(ReceiverStream::new(received)).await;
        let mut answers = opened.map_err(|status| direct::error(&status))?.into_inner();
        loop {
            let answer = answers.message().await.map_err(|status| direct::error(&status))?;
            let ended = || failure(v1::ErrorKind::Unknown, "the stream ended");
            if let Some(told) = answer.ok_or_else(ended)?.assignment {
                self.stream = Some(Stream { requests, answers });
                return Ok(told);
            }
        }
    }

    /// Applies an assignment: adds new partitions and marks missing ones as revoked.
    fn take(&mut self, told: v1::join_group_response::Assignment) -> Assignment {
        let v1::join_group_response::Assignment { member_id, epoch, partitions, .. } = told;
        let told = partitions.into_iter().map(|one| {
            let v1::join_group_response::Assigned { topic, partition, offset } = one;
            (Part { topic, partition }, offset)
        });
        let partitions: Vec<(Part, Option<u64>)> = told.collect();
        let its_own: BTreeSet<&Part> = partitions.iter().map(|(part, _)| part).collect();
        for (part, place) in &mut self.has {
            place.is_taken = !its_own.contains(part);
        }
        for (part, offset) in &partitions {
            let next = offset.unwrap_or(0);
            let place = Place { next, asked: next, committed: next, is_taken: false };
            self.has.entry(part.clone()).or_insert(place);
        }
        (self.id, self.epoch) = (member_id.clone(), epoch);
        Assignment { member: member_id, epoch, partitions }
    }

    /// Processes responses until none arrives within `wait` or the stream ends.
    pub(super) async fn hear(&mut self, context: &Context, wait: Duration) -> State {
        loop {
            let Some(stream) = &mut self.stream else { return State::Broken };
            let heard = match timeout(wait, stream.answers.message()).await {
                Err(_) => return State::Member,
                Ok(heard) => heard,
            };
            let error = match heard {
                Ok(Some(answer)) => {
                    self.heard(context, answer);
                    continue;
                }
                Ok(None) => failure(v1::ErrorKind::Unknown, "the stream ended"),
                Err(status) => direct::error(&status),
            };
            self.cut(context);
            let state = after(&error);
            if state == State::Lost && !self.leaves {
                let op = context.invoke(self.call(GroupCall::Hear));
                context.complete(op, outcome(Err(error)));
            }
            return state;
        }
    }

    fn heard(&mut self, context: &Context, answer: JoinGroupResponse) {
        if let Some(told) = answer.assignment.filter(|_| !self.leaves) {
            let answer = GroupAnswer::Assigned(self.take(told));
            let op = context.invoke(self.call(GroupCall::Hear));
            context.complete(op, Outcome::Ok(Answer::Group(answer)));
        }
        let Some(v1::join_group_response::Committed { commit_id, failures }) = answer.committed
        else {
            return;
        };
        let Some(Commit { op, offsets }) = self.asked.remove(&commit_id) else { return };
        let failed =
            failures.into_iter().map(|one| Part { topic: one.topic, partition: one.partition });
        let refused: Vec<Part> = failed.collect();
        for (part, offset) in offsets {
            let Some(place) = self.has.get_mut(&part) else { continue };
            if refused.contains(&part) {
                place.asked = place.committed;
            } else {
                place.committed = offset;
            }
        }
        let answer = GroupAnswer::Committed { refused };
        context.complete(op, Outcome::Ok(Answer::Group(answer)));
    }

    /// Fetches from a random partition that the member owns.
    pub(super) async fn read(&mut self, context: &mut Context) {
        if self.has.is_empty() {
            return;
        }
        let place = context.rng.random_range(0..self.has.len());
        let part = self.has.keys().nth(place).expect("the index is in range").clone();
        self.read_from(context, part).await;
    }

    /// Fetches once from each assigned partition whose position is below its offset in `ends`.
    pub(super) async fn read_to(&mut self, context: &mut Context, ends: &BTreeMap<Part, u64>) {
        let is_behind = |(part, place): &(&Part, &Place)| {
            !place.is_taken && ends.get(part).is_some_and(|end| place.next < *end)
        };
        let behind = self.has.iter().filter(is_behind).map(|(part, _)| part.clone());
        for part in behind.collect::<Vec<_>>() {
            self.read_from(context, part).await;
        }
    }

    /// Returns the member ID and the assigned partitions with their committed offsets.
    pub(super) fn reads(&self) -> (&str, impl Iterator<Item = (&Part, u64)>) {
        let its_own = self.has.iter().filter(|(_, place)| !place.is_taken);
        (self.id.as_str(), its_own.map(|(part, place)| (part, place.committed)))
    }

    async fn read_from(&mut self, context: &mut Context, part: Part) {
        let from = self.has[&part].next;
        let max_bytes = context.rng.random_range(500..50_000);
        let op = context.invoke(Call::Fetch { at: part.clone(), from });
        let fetched = rewind::fetch(&context.client, &part, from, max_bytes, 0);
        let late = |_| Err(failure(v1::ErrorKind::Unknown, "request timed out"));
        let fetched = timeout(FETCH, fetched).await.unwrap_or_else(late);
        let is_gone = fetched.as_ref().is_err_and(|error| error.code == OUT_OF_RANGE);
        let mut next = match &fetched {
            Ok(Answer::Fetched { next, .. }) => Some(*next),
            Ok(_) | Err(_) => None,
        };
        context.complete(op, outcome(fetched));
        if is_gone {
            let earliest = timeout(FETCH, probe::list(&context.client, &part, false)).await;
            if let Ok(Ok(Answer::Offset(start))) = earliest {
                next = Some(start);
            }
        }
        if let (Some(next), Some(place)) = (next, self.has.get_mut(&part)) {
            place.next = next;
        }
    }

    /// Commits the current read positions.
    pub(super) fn commit(&mut self, context: &Context) {
        let request = self.commit_of(context, |_| true);
        self.send(request);
    }

    fn commit_of(&mut self, context: &Context, of: impl Fn(&Place) -> bool) -> JoinGroupRequest {
        if self.stream.is_none() {
            return JoinGroupRequest::default();
        }
        let read = self.has.iter_mut().filter(|(_, place)| place.next > place.asked && of(place));
        let offsets: Vec<(Part, u64)> = read
            .map(|(part, place)| {
                place.asked = place.next;
                (part.clone(), place.next)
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
        self.asked.insert(commit_id, Commit { op, offsets });
        JoinGroupRequest { commit, commit_id, ..Default::default() }
    }

    /// Releases the revoked partitions, after a final commit if `commits` is set.
    pub(super) fn release(&mut self, context: &Context, commits: bool) {
        let taken = self.has.iter().filter(|(_, place)| place.is_taken);
        let taken: Vec<Part> = taken.map(|(part, _)| part.clone()).collect();
        if taken.is_empty() || self.stream.is_none() || self.wanted.stubborn {
            return;
        }
        let request = self.commit_of(context, |place| commits && place.is_taken);
        let released = taken.iter().map(at).collect();
        self.has.retain(|part, _| !taken.contains(part));
        self.note(context, GroupCall::GiveUp(taken));
        self.send(JoinGroupRequest { released, ..request });
    }

    /// Sends a heartbeat if no request was sent for a fifth of the session timeout.
    pub(super) fn speak(&mut self) {
        if self.spoke.elapsed() >= Duration::from_millis(self.session_ms() / 5) {
            self.send_always(JoinGroupRequest::default());
        }
    }

    fn send(&mut self, request: JoinGroupRequest) {
        if request != JoinGroupRequest::default() {
            self.send_always(request);
        }
    }

    /// Sends a request even if it is empty. If the buffer is full, the connection is broken and the
    /// request gets no response.
    fn send_always(&mut self, request: JoinGroupRequest) {
        if let Some(stream) = &self.stream
            && stream.requests.try_send(request).is_ok()
        {
            self.spoke = Instant::now();
        }
    }

    /// Requests the group's committed offsets from a random node.
    pub(super) async fn look(&mut self, context: &mut Context) {
        let node = context.direct.any(&mut context.rng);
        let group = self.wanted.group.to_owned();
        let request = v1::DescribeGroupRequest { group, ..Default::default() };
        let describe =
            async |channel: Channel| GroupsClient::new(channel).describe_group(request).await;
        let work = async {
            let described = context.direct.call(node, describe).await?;
            let offset = |one: v1::GroupLag| {
                (Part { topic: one.topic, partition: one.partition }, one.offset)
            };
            let committed = described.offsets.into_iter().filter(|one| one.committed_ms != 0);
            let offsets = committed.map(offset).collect();
            Ok(Answer::Group(GroupAnswer::Offsets(offsets)))
        };
        context.op(self.call(GroupCall::Describe), work).await;
    }

    /// Drops the stream. In-flight commits get an unknown outcome and are sent again later.
    pub(super) fn cut(&mut self, context: &Context) {
        self.stream = None;
        for Commit { op, .. } in std::mem::take(&mut self.asked).into_values() {
            context.complete(op, Outcome::Unknown("the stream ended".to_owned()));
        }
        self.has.values_mut().for_each(|place| place.asked = place.committed);
    }

    /// Commits the read positions and leaves the group gracefully.
    pub(super) async fn leave(mut self, context: &Context) {
        let request = self.commit_of(context, |_| true);
        self.note(context, GroupCall::Leave);
        self.leaves = true;
        self.send(JoinGroupRequest { leave: true, ..request });
        // The node closes the stream once it has processed the leave request.
        let since = Instant::now();
        while since.elapsed() < PATIENCE && self.hear(context, PATIENCE).await == State::Member {}
        self.cut(context);
    }

    /// Disconnects without sending a leave request.
    pub(super) fn end(mut self, context: &Context) {
        self.cut(context);
        self.note(context, GroupCall::Leave);
    }
}

/// Returns the membership status after an error.
fn after(error: &Error) -> State {
    let is_lost = matches!(error.kind, v1::ErrorKind::NotFound | v1::ErrorKind::Fenced);
    if is_lost { State::Lost } else { State::Broken }
}
