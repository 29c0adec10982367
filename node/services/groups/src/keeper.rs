//! The task that runs one group's coordinator on the leader of its shard.
//!
//! There is one task for each group that has members or had a recent request. It drains all queued
//! requests, passes them to the coordinator, stores the changes and then responds, so many
//! concurrent joins cost one write. Offset commits are proposed in order, and the task does not
//! wait for one to complete before it handles other requests.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_coordinator::{Answer, Ask, Coordinator, Limits, Moment, Refusal, Saved, Step, Token};
use kontiki_raft::Shard;
use kontiki_shards::options::GroupOptions;
use kontiki_shards::reading::Reading;
use kontiki_shards::{Code, Error, Kind};
use kontiki_state::group::{Command, Commit, Reply, Save, TopicPartition, read};
use kontiki_storage::View;
use kontiki_storage::id::ShardId;
use kontiki_storage::key::Space;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::Groups;
use crate::error::{level, refused, unknown_group};
use crate::offsets::Offset;
use crate::question::{Told, What};
use crate::topics::CatalogTopics;

/// Maximum number of queued requests per group.
const WAITING_MAX: usize = 1_024;
/// The task of a group without members ends after this long without a request.
const IDLE: Duration = Duration::from_secs(5);
/// Bounds of the heartbeat interval, which grows with the number of groups on this node.
const HEARTBEAT_MS: std::ops::RangeInclusive<u32> = 500..=5_000;

/// Handle to the task of a group that this node coordinates.
pub(crate) struct Open {
    /// The Raft term in which the task was started.
    term: u64,
    questions: mpsc::Sender<Asked>,
}

/// A queued request and the channel for its response.
pub(crate) struct Asked {
    what: What,
    answer: oneshot::Sender<Result<Told, Error>>,
}

/// The action to perform once the coordinator has accepted a request.
enum Waiting {
    Answer,
    Commit(Vec<Commit>),
    Forget(Vec<TopicPartition>),
    Delete,
}

struct Keeper {
    groups: Arc<Groups>,
    shard: Shard,
    term: u64,
    name: String,
    coordinator: Coordinator,
    /// Number of times that the group was stored; 0 if it does not exist yet.
    version: u64,
    waiting: HashMap<Token, (Waiting, oneshot::Sender<Result<Told, Error>>)>,
    tokens: Token,
    begun: Instant,
}

impl Groups {
    /// Sends a request to the group's task on this node, and waits for the response.
    pub(crate) async fn ask_keeper(
        self: &Arc<Self>,
        reading: &Reading<'_>,
        group: String,
        what: What,
    ) -> Result<Told, Error> {
        let (answer, answered) = oneshot::channel();
        let asked = Asked { what, answer };
        self.hand_over(reading.replica, group, asked).await;
        let late = |_| Error::not_done_in_time("the group's coordinator");
        let answer = tokio::time::timeout_at(reading.deadline, answered).await.map_err(late)?;
        answer.unwrap_or_else(|_| Err(moved(reading.replica)))
    }

    async fn hand_over(self: &Arc<Self>, shard: &Shard, group: String, mut asked: Asked) {
        loop {
            let questions = self.keeper(shard, &group);
            match questions.send(asked).await {
                Ok(()) => return,
                // The task has just ended: the next iteration starts a new one.
                Err(mpsc::error::SendError(back)) => asked = back,
            }
        }
    }

    /// Starts the group's task unless it is running, so that its members' sessions can time out.
    pub(crate) fn wake(self: &Arc<Self>, shard: &Shard, group: &str) {
        self.keeper(shard, group);
    }

    /// Returns the request channel of the group's task in the current term, starting the task if
    /// necessary.
    fn keeper(self: &Arc<Self>, shard: &Shard, group: &str) -> mpsc::Sender<Asked> {
        let term = shard.role().term;
        let mut open = self.open.lock().expect("the lock is not poisoned");
        let key = (shard.id(), group.to_owned());
        if let Some(known) = open.get(&key)
            && known.term == term
            && !known.questions.is_closed()
        {
            return known.questions.clone();
        }
        let (questions, asked) = mpsc::channel(WAITING_MAX);
        open.insert(key, Open { term, questions: questions.clone() });
        let (groups, shard, name) = (Arc::clone(self), shard.clone(), group.to_owned());
        tokio::spawn(async move {
            groups.keep(shard, term, name, asked).await;
        });
        questions
    }

    async fn keep(
        self: Arc<Self>,
        shard: Shard,
        term: u64,
        name: String,
        mut asked: mpsc::Receiver<Asked>,
    ) {
        let key = (shard.id(), name.clone());
        let failed = match Keeper::load(&self, &shard, term, name).await {
            Ok(mut keeper) => {
                if let Err(error) = keeper.run(&mut asked).await {
                    tracing::debug!(group = keeper.name, %error, "group task stopped");
                    for (_, (_, answer)) in keeper.waiting.drain() {
                        let _ = answer.send(Err(error.clone()));
                    }
                }
                None
            }
            Err(error) => Some(error),
        };
        // Unregister before closing the channel. Otherwise this could remove a successor task of
        // the same term.
        let mut open = self.open.lock().expect("the lock is not poisoned");
        if open.get(&key).is_some_and(|known| known.term == term) {
            open.remove(&key);
        }
        drop(open);
        // Forward the requests that are still queued to a new task.
        asked.close();
        while let Ok(one) = asked.try_recv() {
            if let Some(error) = &failed {
                let _ = one.answer.send(Err(error.clone()));
                continue;
            }
            let (groups, shard, group) = (Arc::clone(&self), shard.clone(), key.1.clone());
            tokio::spawn(async move { groups.hand_over(&shard, group, one).await });
        }
    }

    /// Returns the groups with a running task, in no particular order. This includes every group
    /// with members.
    pub(crate) fn kept_names(&self) -> Vec<(ShardId, String)> {
        self.open.lock().expect("the lock is not poisoned").keys().cloned().collect()
    }

    /// Returns the number of running group tasks.
    pub(crate) fn kept(&self) -> usize {
        self.open.lock().expect("the lock is not poisoned").len()
    }
}

fn moved(shard: &Shard) -> Error {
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

impl Keeper {
    async fn load(
        groups: &Arc<Groups>,
        shard: &Shard,
        term: u64,
        name: String,
    ) -> Result<Self, Error> {
        let (node, begun) = (&groups.node, Instant::now());
        let deadline = node.default_deadline();
        let reading = Reading { node, replica: shard, deadline, begun };
        let look = |view: &dyn View, space: Space| read::group(view, space, &name);
        let found = reading.current(look).await?;
        if shard.role().term != term {
            return Err(moved(shard));
        }
        let limits = limits(&node.options.groups);
        let (coordinator, version) = match found {
            None => (Coordinator::new(limits), 0),
            Some((head, state)) => match Coordinator::load(limits, head.epoch, &state, 0) {
                Ok(coordinator) => (coordinator, head.version),
                Err(error) => {
                    return Err(reading.condemned(&format!("group {name}: {error}")).await);
                }
            },
        };
        let (groups, shard, waiting) = (Arc::clone(groups), shard.clone(), HashMap::new());
        Ok(Self { groups, shard, term, name, coordinator, version, waiting, tokens: 0, begun })
    }

    /// Handles requests and timeouts. Returns an error if this node may have lost leadership, and
    /// `Ok` when the group is idle.
    async fn run(&mut self, asked: &mut mpsc::Receiver<Asked>) -> Result<(), Error> {
        let mut role = self.shard.watch();
        let node = Arc::clone(&self.groups.node);
        let mut some = Vec::new();
        loop {
            let due = self.coordinator.due_ms().map(|ms| self.begun + Duration::from_millis(ms));
            let is_idle = self.coordinator.is_empty() && self.waiting.is_empty();
            let wake = due.unwrap_or_else(|| Instant::now() + IDLE);
            tokio::select! {
                biased;
                changed = role.wait_for(|role| role.term != self.term || !role.ready) => {
                    drop(changed);
                    return Err(moved(&self.shard));
                }
                () = node.stopped() => return Err(Error::stopping()),
                count = asked.recv_many(&mut some, WAITING_MAX) => {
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
            self.step(&mut some).await?;
        }
    }

    async fn step(&mut self, some: &mut Vec<Asked>) -> Result<(), Error> {
        let Step { save, answers } = self.decide(some);
        if let Some(save) = save {
            self.save(save).await?;
        }
        for (token, answer) in answers {
            self.answer(token, answer).await?;
        }
        Ok(())
    }

    fn decide(&mut self, some: &mut Vec<Asked>) -> Step {
        let every = u32::try_from(self.groups.kept()).unwrap_or(u32::MAX);
        self.coordinator.hear_every(every.clamp(*HEARTBEAT_MS.start(), *HEARTBEAT_MS.end()));
        let now_ms = u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        let node = Arc::clone(&self.groups.node);
        let groups = Arc::clone(&self.groups);
        let topics = CatalogTopics { catalog: &node.catalog, index: &groups.topics };
        let new_name = || node.random_name();
        let moment = Moment { now_ms, topics: &topics, new_name: &new_name };
        for Asked { what, answer } in some.drain(..) {
            self.tokens += 1;
            let (ask, waiting) = match what {
                What::Ask(ask) => (ask, Waiting::Answer),
                What::Commit { by, offsets } => {
                    let partitions = offsets.iter().map(|one| one.at).collect();
                    (Ask::Commit { by, partitions }, Waiting::Commit(offsets))
                }
                What::Forget(partitions) => (Ask::Change, Waiting::Forget(partitions)),
                What::Delete => (Ask::Change, Waiting::Delete),
                What::Committed(_) | What::List(_) => {
                    let _ = answer.send(Err(Groups::misunderstood()));
                    continue;
                }
            };
            let needs_one = matches!(ask, Ask::Describe | Ask::Change);
            if needs_one && self.version == 0 && self.coordinator.is_empty() {
                let _ = answer.send(Err(unknown_group(&self.name)));
                continue;
            }
            self.waiting.insert(self.tokens, (waiting, answer));
            self.coordinator.ask(&moment, self.tokens, ask);
        }
        self.coordinator.tick(&moment);
        self.coordinator.take()
    }

    async fn answer(&mut self, token: Token, answer: Result<Answer, Refusal>) -> Result<(), Error> {
        let Some((waiting, to)) = self.waiting.remove(&token) else { return Ok(()) };
        let answer = match answer {
            Ok(answer) => answer,
            Err(refusal) => {
                let _ = to.send(Err(refused(&self.name, refusal)));
                return Ok(());
            }
        };
        let group = self.name.clone();
        let command = match waiting {
            Waiting::Answer => {
                let _ = to.send(Ok(Told::Answer(answer)));
                return Ok(());
            }
            Waiting::Commit(mut offsets) => {
                if self.version == 0 {
                    // Create the group first, so that it can be listed and described.
                    let saved = self.coordinator.saved();
                    self.save(saved).await?;
                }
                let removed = offsets.extract_if(.., |one| one.offset == Offset::NONE);
                let partitions: Vec<TopicPartition> = removed.map(|one| one.at).collect();
                if !partitions.is_empty() {
                    let (group, version) = (group.clone(), self.version);
                    self.change(Command::Forget { group, version, partitions }).await?;
                }
                if self.coordinator.is_empty() {
                    self.record_use();
                }
                Command::Commit { group, version: self.version, offsets }
            }
            Waiting::Forget(partitions) => {
                Command::Forget { group, version: self.version, partitions }
            }
            Waiting::Delete => {
                let command = Command::Delete { group, version: self.version };
                self.change(command).await?;
                self.groups.recent.remove(self.shard.id(), &self.name);
                self.groups.recent.update_count(self.shard.id(), |count| count.saturating_sub(1));
                self.version = 0;
                self.coordinator = Coordinator::new(limits(&self.groups.node.options.groups));
                let _ = to.send(Ok(Told::Done));
                return Ok(());
            }
        };
        // The command is already ordered, so other requests need not wait for its result.
        let node = &self.groups.node;
        let done = node.ask_group(self.shard.id(), command, node.default_deadline());
        let shard = self.shard.clone();
        tokio::spawn(async move {
            let told = match done.await {
                Ok(Reply::Done { .. }) => Ok(Told::Done),
                Ok(Reply::Changed { .. }) => Err(moved(&shard)),
                Err(error) => Err(error),
            };
            let _ = to.send(told);
        });
        Ok(())
    }

    async fn save(&mut self, saved: Saved) -> Result<(), Error> {
        let node = &self.groups.node;
        level(node)?;
        let Saved { kind, epoch, members, protocol, state } = saved;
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
        let save = Save { group, version, kind, epoch, members, protocol, state };
        self.version = self.change(Command::Save(save)).await?;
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
    async fn change(&self, command: Command) -> Result<u64, Error> {
        let node = &self.groups.node;
        let deadline = node.default_deadline();
        match node.ask_group(self.shard.id(), command, deadline).await {
            Ok(Reply::Done { version }) => Ok(version),
            Ok(Reply::Changed { .. }) => Err(moved(&self.shard)),
            Err(error) if error.kind == Kind::Unknown => Err(moved(&self.shard)),
            Err(error) => Err(error),
        }
    }
}
