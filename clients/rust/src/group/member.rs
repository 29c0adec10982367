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
use super::commits::Commits;
use super::shared::{Shared, Told};
use crate::backoff::Backoff;
use crate::consumer::Key;
use crate::error::code;
use crate::{Client, Error};

/// Capacity of the channel of outgoing stream requests.
const REQUESTS_MAX: usize = 16;
/// Minimum number of heartbeats per session timeout.
const SESSION_PART: u32 = 3;
/// Timeout of each step of leaving the group: the final commit, and the end of the stream.
const LEAVING: Duration = Duration::from_secs(5);

type Requests = mpsc::Sender<v1::JoinGroupRequest>;

/// The recovery action after a stream fails.
enum Next {
    /// Open a new stream and keep the assigned partitions.
    GoOn,
    /// Drop all partitions and join the group again.
    Anew,
    /// Stop: the error is permanent.
    End,
}

/// The task that maintains one group membership.
pub(crate) struct Member {
    client: Client,
    options: GroupOptions,
    shared: Arc<Shared>,
    told: watch::Sender<Told>,
    /// Reports errors to the application.
    errors: mpsc::Sender<Error>,
    id: String,
    epoch: i32,
    /// The partitions that the member owns, including revoked ones that are not yet released.
    has: BTreeMap<Key, Option<u64>>,
    /// The partitions received so far of an assignment that spans several responses.
    parts: Vec<Assigned>,
    commits: Commits,
    heard_at: Instant,
    /// Whether the current stream has received a response.
    heard: bool,
    leaves_at: Option<Instant>,
    failing_since: Option<Instant>,
}

impl Member {
    pub(crate) fn new(
        client: Client,
        options: GroupOptions,
        shared: Arc<Shared>,
        told: watch::Sender<Told>,
        errors: mpsc::Sender<Error>,
    ) -> Self {
        let commits = Commits::new(Duration::from_millis(options.commit_ms));
        Self {
            client,
            options,
            shared,
            told,
            errors,
            id: String::new(),
            epoch: 0,
            has: BTreeMap::new(),
            parts: Vec::new(),
            commits,
            heard_at: Instant::now(),
            heard: false,
            leaves_at: None,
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
                let failure = match self.attend(&address).await {
                    Ok(()) => return,
                    Err(failure) => failure,
                };
                tracing::debug!(%address, error = %failure, "group stream failed");
                let was_heard = std::mem::take(&mut self.heard);
                match self.after(&failure) {
                    Next::GoOn => self.client.cache().avoid(&address),
                    Next::Anew => self.lose(&failure).await,
                    Next::End => {
                        self.commits.fail(&self.shared, &failure);
                        // The send fails only if the consumer was dropped.
                        let _ = self.errors.send(failure).await;
                        return;
                    }
                }
                retry_after_ms = failure.retry_after_ms;
                if was_heard {
                    backoff.reset();
                    break;
                }
                self.report(failure);
            }
            if self.heard_at.elapsed() >= self.session() {
                let message = "group session expired: no node responded within session_ms";
                self.lose(&Error::new(ErrorKind::Unavailable, message)).await;
            }
            tokio::select! {
                () = tokio::time::sleep(backoff.next(retry_after_ms)) => {}
                () = self.told.closed() => return,
            }
            if self.shared.said().leaves {
                return;
            }
        }
    }

    fn after(&self, failure: &Error) -> Next {
        match failure.code {
            code::GROUP_UNKNOWN_MEMBER | code::GROUP_EPOCH_FENCED => Next::Anew,
            code::GROUP_INSTANCE_FENCED if self.options.instance.is_empty() => Next::Anew,
            // The member's previous session may briefly still count as alive.
            code::GROUP_INSTANCE_IN_USE | code::GROUP_EPOCH_STALE => Next::GoOn,
            _ if failure.is_retriable() => Next::GoOn,
            _ => Next::End,
        }
    }

    /// Reports a failure to the application once failures have lasted for `retry_timeout_ms`.
    fn report(&mut self, failure: Error) {
        let since = *self.failing_since.get_or_insert_with(Instant::now);
        let patience = Duration::from_millis(self.client.options().retry_timeout_ms);
        if since.elapsed() >= patience {
            self.failing_since = None;
            // If the channel is full, the application already has an error to read.
            let _ = self.errors.try_send(failure);
        }
    }

    /// Drops all partitions, which other members may own by now. Returns once the application has
    /// seen the loss, so that the member can rejoin.
    async fn lose(&mut self, why: &Error) {
        self.epoch = 0;
        self.commits.fail(&self.shared, why);
        if self.has.is_empty() {
            return;
        }
        let group = &self.options.group;
        tracing::warn!(group, error = why.to_string(), "group member lost its partitions");
        self.has.clear();
        let mut number = 0;
        self.told.send_modify(|told| {
            number = told.number + 1;
            *told = Told { number, life: told.life + 1, partitions: Arc::default() };
        });
        loop {
            // Fail commits requested during the wait, since nothing else would complete them.
            self.commits.fail(&self.shared, why);
            if self.shared.has_settled(number) {
                return;
            }
            tokio::select! {
                () = self.shared.woken() => {}
                () = self.told.closed() => return,
            }
        }
    }

    /// Joins the group through one node and serves the stream. Returns `Ok` after leaving the
    /// group.
    async fn attend(&mut self, address: &Arc<str>) -> Result<(), Error> {
        let options = self.client.options();
        let patience = Duration::from_millis(options.request_timeout_ms).min(self.session());
        let bytes_max = options.message_bytes_max;
        let channel = self.client.pool().get(address).await?;
        let (requests, received) = mpsc::channel(REQUESTS_MAX);
        let joins = v1::JoinGroupRequest { member: Some(self.wanted()), ..Default::default() };
        requests.try_send(joins).expect("the channel is empty");
        let mut client = GroupsClient::new(channel).max_decoding_message_size(bytes_max);
        let broken = |status: tonic::Status| Error::from_status(&status, address);
        let silent = || {
            let message = format!("{address} stopped responding to the group member");
            Error::new(ErrorKind::Unavailable, message)
        };
        let joined = async {
            let mut answers = client.join(ReceiverStream::new(received)).await?.into_inner();
            // The first response confirms the membership.
            let first = answers.message().await?;
            Ok((answers, first))
        };
        let joined = tokio::time::timeout(patience, joined).await.map_err(|_| silent())?;
        let (answers, first) = joined.map_err(broken)?;
        self.client.cache().prefer(address);
        self.failing_since = None;
        self.take(first.ok_or_else(silent)?);
        let done = self.serve(&requests, answers, broken, silent).await;
        // An in-flight commit is retried on the next stream.
        self.commits.put_back(&self.shared);
        done
    }

    async fn serve(
        &mut self,
        requests: &Requests,
        mut answers: Streaming<v1::JoinGroupResponse>,
        broken: impl Fn(tonic::Status) -> Error,
        silent: impl Fn() -> Error,
    ) -> Result<(), Error> {
        let busy = Duration::from_millis(self.options.busy_ms.into());
        let every = (self.session() / SESSION_PART).min(busy / 2);
        let mut beat_at = Instant::now() + every;
        loop {
            let leaves = self.shared.said().leaves;
            let commit_at = self.say(requests, leaves);
            let is_done = leaves && self.is_done(commit_at);
            let is_stuck = self.shared.away_for() > busy;
            if is_done || is_stuck {
                self.leave(requests, answers).await;
                return if is_done { Ok(()) } else { Err(self.stuck()) };
            }
            let silent_at = self.heard_at + self.session() * 2 / SESSION_PART;
            tokio::select! {
                answer = answers.message() => {
                    self.take(answer.map_err(&broken)?.ok_or_else(&silent)?);
                }
                () = self.shared.woken() => {}
                () = self.told.closed(), if !leaves => self.shared.said().leaves = true,
                () = tokio::time::sleep_until(beat_at) => {
                    beat_at = Instant::now() + every;
                    // If the channel is full, the queued requests serve as heartbeats.
                    let _ = requests.try_send(v1::JoinGroupRequest::default());
                }
                () = tokio::time::sleep_until(silent_at) => return Err(silent()),
                () = until(commit_at) => {}
            }
        }
    }

    /// Whether a leaving member can leave now: all offsets are committed, or the wait has timed
    /// out.
    fn is_done(&mut self, commit_at: Option<Instant>) -> bool {
        let leaves_at = *self.leaves_at.get_or_insert_with(Instant::now);
        let all_committed = commit_at.is_none() && !self.commits.are_under_way();
        all_committed || leaves_at.elapsed() >= LEAVING
    }

    fn stuck(&self) -> Error {
        let message = format!(
            "record processing took longer than busy_ms = {}: the member has left the group and \
             rejoins when the application next requests records",
            self.options.busy_ms
        );
        let error = Error::new(ErrorKind::NotFound, message);
        Error { code: code::GROUP_UNKNOWN_MEMBER, ..error }
    }

    /// Leaves the group, so that the partitions are reassigned immediately.
    async fn leave(&self, requests: &Requests, mut answers: Streaming<v1::JoinGroupResponse>) {
        let leaves = v1::JoinGroupRequest { leave: true, ..Default::default() };
        let ended = async {
            if requests.send(leaves).await.is_ok() {
                while let Ok(Some(_)) = answers.message().await {}
            }
        };
        // On timeout, the partitions are reassigned when the session expires.
        let _ = tokio::time::timeout(LEAVING, ended).await;
    }

    fn wanted(&self) -> v1::join_group_request::Member {
        let options = &self.options;
        let owned = self.has.keys().map(place).collect();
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
    fn say(&mut self, requests: &Requests, leaves: bool) -> Option<Instant> {
        let Ok(room) = requests.try_reserve() else { return Some(Instant::now() + LEAVING) };
        let mut said = self.shared.said();
        let told = self.told.borrow();
        let mut gone: Vec<Key> = Vec::new();
        if said.settled == told.number {
            gone.extend(self.has.keys().filter(|key| !told.partitions.contains_key(*key)).cloned());
        }
        drop(told);
        // Commit a partition's offset before releasing it, since the next owner starts there.
        let is_due = |key: &Key| said.due.contains_key(key) || self.commits.has(key);
        let hurries = leaves || !said.askers.is_empty() || gone.iter().any(is_due);
        gone.retain(|key| !is_due(key));
        let (request, commit_at) = self.commits.next(&mut said, &self.has, hurries);
        drop(said);
        self.has.retain(|key, _| !gone.contains(key));
        let released: Vec<_> = gone.iter().map(place).collect();
        if request.is_some() || !released.is_empty() {
            room.send(v1::JoinGroupRequest { released, ..request.unwrap_or_default() });
        }
        commit_at
    }

    fn take(&mut self, answer: v1::JoinGroupResponse) {
        (self.heard_at, self.heard) = (Instant::now(), true);
        if let Some(Committed { commit_id, failures }) = answer.committed {
            self.commits.done(&self.shared, commit_id, failures);
        }
        let Some(assignment) = answer.assignment else { return };
        let Assignment { member_id, epoch, partitions, more, .. } = assignment;
        self.parts.extend(partitions);
        if more {
            return;
        }
        (self.id, self.epoch) = (member_id, epoch);
        let mut all = BTreeMap::new();
        for Assigned { topic, partition, offset } in std::mem::take(&mut self.parts) {
            let key: Key = (Arc::from(topic), partition);
            // The node sends the committed offset only when the partition is first assigned.
            let begin = *self.has.entry(key.clone()).or_insert(offset);
            all.insert(key, begin);
        }
        self.told.send_if_modified(|told| {
            let is_new = told.number == 0 || *told.partitions != all;
            if is_new {
                *told = Told { number: told.number + 1, life: told.life, partitions: all.into() };
            }
            is_new
        });
    }
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

fn place((topic, partition): &Key) -> v1::TopicPartition {
    v1::TopicPartition { topic: topic.to_string(), partition: *partition }
}
