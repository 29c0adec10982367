//! The task that runs one group's coordinator on the leader of its shard.
//!
//! Each group with members or a recent request has one task. The task handles all queued requests
//! together and stores their changes in one write before it responds. Offset commits are proposed
//! in order, and complete in the background.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::options::GroupOptions;
use kontiki_base::{Code, Error, Kind};
use kontiki_raft::Shard;
use kontiki_shards::is_ready_leader;
use kontiki_shards::leader_read::ReadContext;
use kontiki_state::catalog::configs::{HEARTBEAT_INTERVAL, SESSION_TIMEOUT, share};
use kontiki_state::group::{Command, PartitionCommit, Reply, SaveGroup, TopicPartition, read};
use kontiki_storage::View;
use kontiki_storage::id::ShardId;
use kontiki_storage::key::Space;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::coordinator::{
    Committer, Coordinator, CoordinatorRequest, CoordinatorResponse, Environment, GroupKind,
    GroupRejection, Limits, Partitions, Step, StoredGroup, Token,
};
use crate::error::{rejection_error, unknown_group};
use crate::offsets::Offset;
use crate::request::{GroupOperation, GroupResponse};
use crate::topics::CatalogTopics;
use crate::{Groups, group_type};

/// Maximum number of queued requests per group.
const QUEUED_MAX: usize = 1_024;
/// The task of a group without members ends after this long without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Bounds of the heartbeat interval, which grows with the number of groups on this node.
const HEARTBEAT_MS: std::ops::RangeInclusive<u32> = 500..=5_000;

/// Handle to the task of a group that this node coordinates.
pub(crate) struct TaskHandle {
    /// The Raft term in which the task was started.
    term: u64,
    requests: mpsc::Sender<QueuedRequest>,
}

/// A queued request and the channel for its response.
pub(crate) struct QueuedRequest {
    operation: GroupOperation,
    /// Whether a later request must not overtake this one, so that it cannot pass to another task.
    is_ordered: bool,
    response: oneshot::Sender<Result<GroupResponse, Error>>,
}

/// The remaining work for a request after the group coordinator has accepted it.
enum PendingAction {
    Respond,
    Commit { offsets: Vec<PartitionCommit>, permanent_max: Option<u32> },
    DeleteOffsets(Vec<TopicPartition>),
    Delete,
}

/// A request to validate the committer of a transaction.
struct Validation {
    by: Committer,
    partitions: Partitions,
    is_unit: bool,
    response: oneshot::Sender<Result<GroupResponse, Error>>,
}

struct GroupTask {
    groups: Arc<Groups>,
    shard: Shard,
    term: u64,
    name: String,
    coordinator: Coordinator,
    /// Version of the group's stored state, incremented on each save; 0 if it was never saved.
    version: u64,
    pending: HashMap<Token, (PendingAction, oneshot::Sender<Result<GroupResponse, Error>>)>,
    /// The validations of the current batch, which are performed at its end.
    validations: Vec<Validation>,
    last_token: Token,
    /// Whether the task started after a restore. Otherwise, one replaces its group.
    is_restored: bool,
    started: Instant,
}

impl Groups {
    /// Sends a request to the group's task on this node, and waits for the response.
    pub(crate) async fn call_task(
        self: &Arc<Self>,
        reading: &ReadContext<'_>,
        group: String,
        operation: GroupOperation,
    ) -> Result<GroupResponse, Error> {
        let (response, receiver) = oneshot::channel();
        let queued = QueuedRequest { operation, is_ordered: false, response };
        self.enqueue(reading.replica, group, queued).await;
        let timed_out = |_| Error::leader_timeout("the group's coordinator");
        let response =
            tokio::time::timeout_at(reading.deadline, receiver).await.map_err(timed_out)?;
        response.unwrap_or_else(|_| Err(not_leader(reading.replica)))
    }

    /// Queues a request without waiting, if this node coordinates the group and has room. Such
    /// requests take effect in the order of these calls, or fail.
    pub(crate) fn try_enqueue(
        self: &Arc<Self>,
        group: &str,
        operation: GroupOperation,
    ) -> Option<oneshot::Receiver<Result<GroupResponse, Error>>> {
        let shard = self.node.raft.shard(self.shard_of(group).ok()?);
        let shard = shard.filter(|shard| is_ready_leader(shard) && !self.node.is_stopping())?;
        let (response, receiver) = oneshot::channel();
        let queued = QueuedRequest { operation, is_ordered: true, response };
        self.task_sender(&shard, group).try_send(queued).ok().map(|()| receiver)
    }

    async fn enqueue(self: &Arc<Self>, shard: &Shard, group: String, mut queued: QueuedRequest) {
        loop {
            let requests = self.task_sender(shard, &group);
            match requests.send(queued).await {
                Ok(()) => return,
                // The group's task has just ended. The next iteration starts a new one and resends
                // the request.
                Err(mpsc::error::SendError(back)) => queued = back,
            }
        }
    }

    /// Starts the group's task unless it is running, so that its members' sessions can time out.
    pub(crate) fn ensure_task(self: &Arc<Self>, shard: &Shard, group: &str) {
        self.task_sender(shard, group);
    }

    /// Returns the channel to the task that coordinates a group. Starts the task if none is running
    /// in the current Raft term.
    fn task_sender(self: &Arc<Self>, shard: &Shard, group: &str) -> mpsc::Sender<QueuedRequest> {
        let term = shard.role().term;
        let mut tasks = self.tasks.lock();
        let key = (shard.id(), group.to_owned());
        if let Some(known) = tasks.get(&key)
            && known.term == term
            && !known.requests.is_closed()
        {
            return known.requests.clone();
        }
        let (requests, queued) = mpsc::channel(QUEUED_MAX);
        tasks.insert(key, TaskHandle { term, requests: requests.clone() });
        let (groups, shard, name) = (Arc::clone(self), shard.clone(), group.to_owned());
        self.node.spawn("group coordinator", async move {
            groups.run_task(shard, term, name, queued).await;
        });
        requests
    }

    async fn run_task(
        self: Arc<Self>,
        shard: Shard,
        term: u64,
        name: String,
        mut queued: mpsc::Receiver<QueuedRequest>,
    ) {
        let key = (shard.id(), name.clone());
        let failed = match GroupTask::load(&self, &shard, term, name).await {
            Ok(mut task) => {
                if let Err(error) = task.run(&mut queued).await {
                    tracing::debug!(group = task.name, %error, "group task stopped");
                    let pending = task.pending.into_values().map(|(_, response)| response);
                    let validations = task.validations.into_iter().map(|one| one.response);
                    for response in pending.chain(validations) {
                        let _ = response.send(Err(error.clone()));
                    }
                }
                None
            }
            Err(error) => Some(error),
        };
        // Unregister before closing the channel. In the other order, a new task could register for
        // the group in between and be unregistered by mistake.
        let mut tasks = self.tasks.lock();
        if tasks.get(&key).is_some_and(|known| known.term == term) {
            tasks.remove(&key);
        }
        drop(tasks);
        // Pass requests that are still queued to a new task, or reject them if this task failed.
        queued.close();
        while let Ok(one) = queued.try_recv() {
            if let Some(error) = &failed {
                let _ = one.response.send(Err(error.clone()));
                continue;
            }
            if one.is_ordered {
                continue;
            }
            let (groups, shard, group) = (Arc::clone(&self), shard.clone(), key.1.clone());
            kontiki_base::spawn_for_request(
                async move { groups.enqueue(&shard, group, one).await },
            );
        }
    }

    /// Returns the groups with a running task, in no particular order. This includes every group
    /// with members.
    pub(crate) fn active_groups(&self) -> Vec<(ShardId, String)> {
        self.tasks.lock().keys().cloned().collect()
    }

    /// Returns the number of running group tasks.
    pub(crate) fn active_count(&self) -> usize {
        self.tasks.lock().len()
    }
}

fn not_leader(shard: &Shard) -> Error {
    Error::not_leader(&format!("shard {}", shard.id()), None)
}

fn limits(options: &GroupOptions) -> Limits {
    Limits {
        members_max: options.members_max,
        session_min_ms: options.session_min_ms,
        session_max_ms: options.session_max_ms,
        session_ms: options.session_ms,
        first_wait_ms: options.first_wait_ms,
        ..Limits::default()
    }
}

impl GroupTask {
    async fn load(
        groups: &Arc<Groups>,
        shard: &Shard,
        term: u64,
        name: String,
    ) -> Result<Self, Error> {
        let (node, started) = (&groups.node, Instant::now());
        let deadline = node.default_deadline();
        let reading = ReadContext { node, replica: shard, deadline, started };
        let is_restored = node.catalog.read(|catalog| catalog.lineage().is_some());
        let read_group = |view: &dyn View, space: Space| {
            // A restore can have stored only some of the group's rows, which looks like corruption.
            let is_restoring = kontiki_state::shard::is_restoring(view, space)?;
            (!is_restoring).then(|| read::group(view, space, &name)).transpose()
        };
        let found = reading.read_confirmed(read_group).await?.ok_or_else(Error::not_ready)?;
        if shard.role().term != term {
            return Err(not_leader(shard));
        }
        let limits = limits(&node.options.groups);
        let (coordinator, version) = match found {
            None => (Coordinator::new(limits), 0),
            Some((head, state)) => match Coordinator::load(limits, head.epoch, &state, 0) {
                Ok(mut coordinator) => {
                    if head.kind == GroupKind::Share {
                        coordinator.make_share();
                    }
                    (coordinator, head.version)
                }
                Err(error) => {
                    return Err(reading.fail_replica(&format!("group {name}: {error}")).await);
                }
            },
        };
        let (groups, shard, pending) = (Arc::clone(groups), shard.clone(), HashMap::new());
        Ok(Self {
            groups,
            shard,
            term,
            name,
            coordinator,
            version,
            pending,
            validations: Vec::new(),
            last_token: 0,
            is_restored,
            started,
        })
    }

    /// Handles requests and timeouts. Returns an error if this node may have lost leadership, and
    /// `Ok` when the group is idle.
    async fn run(&mut self, queued: &mut mpsc::Receiver<QueuedRequest>) -> Result<(), Error> {
        let mut role = self.shard.watch();
        let node = Arc::clone(&self.groups.node);
        let mut batch = Vec::new();
        loop {
            let due = self.coordinator.due_ms().map(|ms| self.started + Duration::from_millis(ms));
            let is_idle = self.coordinator.is_empty() && self.pending.is_empty();
            let wake = due.unwrap_or_else(|| Instant::now() + IDLE_TIMEOUT);
            tokio::select! {
                biased;
                changed = role.wait_for(|role| role.term != self.term || !role.ready) => {
                    drop(changed);
                    return Err(not_leader(&self.shard));
                }
                () = node.stopped() => return Err(Error::stopping()),
                count = queued.recv_many(&mut batch, QUEUED_MAX) => {
                    if count == 0 {
                        return Ok(());
                    }
                }
                () = tokio::time::sleep_until(wake) => {
                    if is_idle && due.is_none() {
                        return Ok(());
                    }
                }
            }
            if node.catalog.read(|catalog| catalog.lineage().is_some()) != self.is_restored {
                return Err(not_leader(&self.shard));
            }
            self.step(&mut batch).await?;
        }
    }

    async fn step(&mut self, batch: &mut Vec<QueuedRequest>) -> Result<(), Error> {
        let Step { save, responses } = self.handle_batch(batch);
        if let Some(save) = save {
            self.save(save).await?;
        }
        for (token, response) in responses {
            self.respond(token, response).await?;
        }
        self.validate_committers().await
    }

    /// Validates the committers of transactions. It runs after the batch's changes are stored, when
    /// the coordinator's state is that of `version`. Otherwise a member that a later request of the
    /// batch removes would get the version in which it is no longer a member.
    async fn validate_committers(&mut self) -> Result<(), Error> {
        if self.validations.is_empty() {
            return Ok(());
        }
        // A group expires without notice to its task, and a validation proposes nothing that would
        // reveal it. Without a restart, the task would keep returning an outdated version.
        if self.stored_version().await? != self.version {
            return Err(not_leader(&self.shard));
        }
        let check = |coordinator: &Coordinator, one: &Validation| match one.is_unit {
            true => coordinator.check_unit(&one.by, &one.partitions),
            false => coordinator.check_transactional(&one.by, &one.partitions),
        };
        if self.validations.iter().any(|one| check(&self.coordinator, one).is_ok()) {
            self.ensure_stored().await?;
            if self.coordinator.is_empty() {
                self.record_use();
            }
        }
        for one in self.validations.drain(..) {
            let result = match check(&self.coordinator, &one) {
                Ok(()) => Ok(GroupResponse::Validated(self.version)),
                Err(rejection) => Err(rejection_error(&self.name, rejection)),
            };
            let _ = one.response.send(result);
        }
        Ok(())
    }

    async fn stored_version(&self) -> Result<u64, Error> {
        let (node, started) = (&self.groups.node, Instant::now());
        let deadline = node.default_deadline();
        let reading = ReadContext { node, replica: &self.shard, deadline, started };
        let query = |view: &dyn View, space: Space| read::version(view, space, &self.name);
        reading.read_confirmed(query).await
    }

    /// Stores a group that was never stored. That must precede its offsets, so that it can be
    /// listed and described.
    async fn ensure_stored(&mut self) -> Result<(), Error> {
        if self.version > 0 {
            return Ok(());
        }
        let saved = self.coordinator.to_stored();
        self.save(saved).await
    }

    /// Gives the coordinator the group's configs, or else this node's defaults.
    fn refresh_timeouts(&mut self) {
        let node = &self.groups.node;
        let names = match self.coordinator.is_share() {
            true => [share::SESSION_TIMEOUT, share::HEARTBEAT_INTERVAL],
            false => [SESSION_TIMEOUT, HEARTBEAT_INTERVAL],
        };
        let [session_ms, heartbeat_ms] =
            node.catalog.read(|catalog| names.map(|it| catalog.group_config_ms(&self.name, it)));
        let interval = u32::try_from(self.groups.active_count()).unwrap_or(u32::MAX);
        let interval = interval.clamp(*HEARTBEAT_MS.start(), *HEARTBEAT_MS.end());
        let session_ms = session_ms.unwrap_or(node.options.groups.session_ms);
        self.coordinator.set_timeouts(session_ms, heartbeat_ms.unwrap_or(interval));
    }

    fn handle_batch(&mut self, batch: &mut Vec<QueuedRequest>) -> Step {
        let is_new = self.version == 0 && self.coordinator.is_empty();
        if is_new && batch.iter().any(|it| group_type::creates_share(&it.operation)) {
            self.coordinator.make_share();
        }
        self.refresh_timeouts();
        let now_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let node = Arc::clone(&self.groups.node);
        let groups = Arc::clone(&self.groups);
        let topics = CatalogTopics { catalog: &node.catalog, index: &groups.topics };
        let env = Environment {
            now_ms,
            topics: &topics,
            new_name: &|| node.random_name(),
            random: &|| node.random().first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes)),
        };
        for QueuedRequest { operation, response, .. } in batch.drain(..) {
            let is_share = self.coordinator.is_share();
            if let Err(error) = group_type::check(&self.name, &operation, is_share, is_new) {
                let _ = response.send(Err(error));
                continue;
            }
            self.last_token += 1;
            let (request, pending) = match operation {
                GroupOperation::Coordinator(request) => (request, PendingAction::Respond),
                GroupOperation::Commit { by, offsets, permanent_max } => {
                    let partitions = offsets.iter().map(|one| one.topic_partition).collect();
                    let pending = PendingAction::Commit { offsets, permanent_max };
                    (CoordinatorRequest::Commit { by, partitions }, pending)
                }
                GroupOperation::DeleteOffsets(partitions) => {
                    (CoordinatorRequest::CheckEmpty, PendingAction::DeleteOffsets(partitions))
                }
                GroupOperation::DeleteUnsubscribed(partitions) => {
                    let find =
                        CoordinatorRequest::FindSubscribed(partitions.iter().copied().collect());
                    (find, PendingAction::DeleteOffsets(partitions))
                }
                GroupOperation::EnsureShare => {
                    (CoordinatorRequest::Describe, PendingAction::Respond)
                }
                GroupOperation::Delete => (CoordinatorRequest::CheckEmpty, PendingAction::Delete),
                GroupOperation::Validate { by, partitions, is_unit } => {
                    self.validations.push(Validation { by, partitions, is_unit, response });
                    continue;
                }
                GroupOperation::Committed(_)
                | GroupOperation::Stable(_)
                | GroupOperation::List(_) => {
                    let _ = response.send(Err(Error::internal("a group's task serves no reads")));
                    continue;
                }
            };
            let requires_group = matches!(
                request,
                CoordinatorRequest::Describe
                    | CoordinatorRequest::CheckEmpty
                    | CoordinatorRequest::FindSubscribed(_)
            );
            if requires_group && !is_share && self.version == 0 && self.coordinator.is_empty() {
                let _ = response.send(Err(unknown_group(&self.name)));
                continue;
            }
            self.pending.insert(self.last_token, (pending, response));
            self.coordinator.handle(&env, self.last_token, request);
        }
        self.coordinator.tick(&env);
        self.coordinator.take_step()
    }

    async fn respond(
        &mut self,
        token: Token,
        response: Result<CoordinatorResponse, GroupRejection>,
    ) -> Result<(), Error> {
        let Some((pending, sender)) = self.pending.remove(&token) else { return Ok(()) };
        let response = match response {
            Ok(response) => response,
            Err(rejection) => {
                let _ = sender.send(Err(rejection_error(&self.name, rejection)));
                return Ok(());
            }
        };
        let (group, mut success) = (self.name.clone(), GroupResponse::Done);
        let command = match pending {
            PendingAction::Respond => {
                let _ = sender.send(Ok(GroupResponse::Coordinator(response)));
                return Ok(());
            }
            PendingAction::Commit { mut offsets, permanent_max } => {
                self.ensure_stored().await?;
                let removed = offsets.extract_if(.., |one| one.offset == Offset::NONE);
                let partitions: Vec<TopicPartition> =
                    removed.map(|one| one.topic_partition).collect();
                if !partitions.is_empty() {
                    let (group, version) = (group.clone(), self.version);
                    self.propose(Command::DeleteOffsets { group, version, partitions }).await?;
                }
                if self.coordinator.is_empty() {
                    self.record_use();
                }
                Command::Commit { group, version: self.version, offsets, permanent_max }
            }
            PendingAction::DeleteOffsets(mut partitions) => {
                if let CoordinatorResponse::Subscribed(subscribed) = &response {
                    partitions.retain(|at| !subscribed.0.contains(at));
                    success = GroupResponse::Coordinator(response);
                }
                Command::DeleteOffsets { group, version: self.version, partitions }
            }
            PendingAction::Delete => {
                let command = Command::Delete { group, version: self.version };
                self.propose(command).await?;
                self.groups.recent.remove(self.shard.id(), &self.name);
                self.groups.recent.update_count(self.shard.id(), |count| count.saturating_sub(1));
                self.version = 0;
                self.coordinator = Coordinator::new(limits(&self.groups.node.options.groups));
                let _ = sender.send(Ok(GroupResponse::Done));
                return Ok(());
            }
        };
        self.propose_in_background(command, success, sender);
        Ok(())
    }

    /// Proposes a command, and sends `success` once it is applied.
    fn propose_in_background(
        &self,
        command: Command,
        success: GroupResponse,
        sender: oneshot::Sender<Result<GroupResponse, Error>>,
    ) {
        // `call_group` submits the command before it returns, so awaiting the result in the
        // background cannot reorder commands.
        let node = &self.groups.node;
        let done = node.call_group(self.shard.id(), command, node.default_deadline());
        let shard = self.shard.clone();
        kontiki_base::spawn_for_request(async move {
            let result = match done.await {
                Ok(Reply::Done { .. }) => Ok(success),
                Ok(Reply::VersionConflict { .. }) => Err(not_leader(&shard)),
                Err(error) => Err(error),
            };
            let _ = sender.send(result);
        });
    }

    async fn save(&mut self, saved: StoredGroup) -> Result<(), Error> {
        let node = &self.groups.node;
        let StoredGroup { kind, epoch, members, protocol, state } = saved;
        let limit = node.options.groups.members_bytes_max;
        if state.len() > limit {
            let detail = format!(
                "member metadata of group {} is {} bytes, which exceeds \
                 broker.groups.members_bytes_max = {limit}: use fewer members, or raise the limit",
                self.name,
                state.len()
            );
            return Err(Error::new(Kind::Throttled, Code::GROUP_FULL, detail));
        }
        let (group, version) = (self.name.clone(), self.version);
        let save = SaveGroup { group, version, kind, epoch, members, protocol, state };
        self.version = self.propose(Command::Save(save)).await?;
        self.groups.metrics.saved.inc();
        if version == 0 {
            self.groups.recent.update_count(self.shard.id(), |count| count + 1);
        }
        if members == 0 {
            self.record_use();
        } else {
            self.groups.recent.remove(self.shard.id(), &self.name);
        }
        Ok(())
    }

    fn record_use(&self) {
        self.groups.recent.record_use(self.shard.id(), &self.name, self.groups.node.time_ms());
    }

    /// Proposes a command and returns the group's new version. After a failure or an unknown
    /// outcome, the caller must restart from the stored state.
    async fn propose(&self, command: Command) -> Result<u64, Error> {
        let node = &self.groups.node;
        let deadline = node.default_deadline();
        match node.call_group(self.shard.id(), command, deadline).await {
            Ok(Reply::Done { version }) => Ok(version),
            Ok(Reply::VersionConflict { .. }) => Err(not_leader(&self.shard)),
            Err(error) if error.kind == Kind::Unknown => Err(not_leader(&self.shard)),
            Err(error) => Err(error),
        }
    }
}
