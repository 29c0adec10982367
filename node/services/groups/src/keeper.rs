//! Keeps one group, on the leader of its shard.
//!
//! One task for each group that has members or was asked lately. It takes all questions that wait,
//! lets the coordinator decide, stores what has changed, and answers: so many members that come at
//! once cost one write. Offsets are committed in their order, and nobody waits for those of others.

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

/// Questions that wait for one group.
const WAITING_MAX: usize = 1_024;
/// A group without members is kept for so long after the last question.
const IDLE: Duration = Duration::from_secs(5);
/// Members are heard as often as this, however many there are.
const HEARTBEAT_MS: std::ops::RangeInclusive<u32> = 500..=5_000;

/// A group that is kept here.
pub(crate) struct Open {
    /// The term in which this node leads.
    term: u64,
    questions: mpsc::Sender<Asked>,
}

/// A question, and where its answer goes.
pub(crate) struct Asked {
    what: What,
    answer: oneshot::Sender<Result<Told, Error>>,
}

/// What is done when the coordinator permits it.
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
    /// How often the group was saved; 0: there is none yet.
    version: u64,
    waiting: HashMap<Token, (Waiting, oneshot::Sender<Result<Told, Error>>)>,
    tokens: Token,
    begun: Instant,
}

impl Groups {
    /// Asks whoever keeps the group here.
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
                // It ended in this moment: there is another one now.
                Err(mpsc::error::SendError(back)) => asked = back,
            }
        }
    }

    /// Starts the sessions of a group's members, unless it is kept already.
    pub(crate) fn wake(self: &Arc<Self>, shard: &Shard, group: &str) {
        self.keeper(shard, group);
    }

    /// The one that keeps the group in this term.
    fn keeper(self: &Arc<Self>, shard: &Shard, group: &str) -> mpsc::Sender<Asked> {
        let term = shard.role().term;
        let mut open = self.open.lock().expect("nothing panics under this lock");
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
                    tracing::debug!(group = keeper.name, %error, "a group is kept no longer");
                    for (_, (_, answer)) in keeper.waiting.drain() {
                        let _ = answer.send(Err(error.clone()));
                    }
                }
                None
            }
            Err(error) => Some(error),
        };
        // Before nobody can ask here any more: else this would remove the next one of this term.
        let mut open = self.open.lock().expect("nothing panics under this lock");
        if open.get(&key).is_some_and(|known| known.term == term) {
            open.remove(&key);
        }
        drop(open);
        // Whoever has asked since then asks the next one.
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

    /// The groups that are kept here, in no particular order; all with members are among them.
    pub(crate) fn kept_names(&self) -> Vec<(ShardId, String)> {
        self.open.lock().expect("nothing panics under this lock").keys().cloned().collect()
    }

    /// How many groups are kept here.
    pub(crate) fn kept(&self) -> usize {
        self.open.lock().expect("nothing panics under this lock").len()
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

    /// Ends with an error when another node may lead, and without one when nobody needs the group.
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
                    // So that it can be found.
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
        // It has its place in the order now, and others don't wait for it.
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
                "the members of group {} say {} bytes of themselves, more than \
                 broker.groups.members_bytes_max = {limit}: let it have fewer members, or raise \
                 the limit",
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

    /// Changes the group; the version that it has then. Whoever hears that it failed, or that it is
    /// not known, begins anew with what is stored.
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
