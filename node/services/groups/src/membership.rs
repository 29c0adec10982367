//! A member whose client is connected to this node.
//!
//! This node asks the group's coordinator in the client's place, and the coordinator answers when
//! something changes for the member: so everybody hears of it within milliseconds. Where the
//! coordinator moves to another node, that one is asked, and nobody has to join again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_coordinator::{About, Committer, Heartbeat, Subscription, TopicPartition};
use kontiki_shards::{Code, Error, Kind};
use prometheus_client::metrics::gauge::Gauge;
use tokio::time::Instant;

use crate::Groups;
use crate::hear::{Heard, should_retry};
use crate::offsets::Position;

/// A client whose connection broke may come back for so long before others get what it has.
const LINGER: Duration = Duration::from_secs(3);
/// So often in a session the coordinator hears of the member.
const SESSION_PART: u32 = 3;
/// Questions that are under way: one that waits, and one that says what has changed.
const ASKS_MAX: usize = 2;
/// How often is asked about a topic that can't be told of yet.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// What a client wants to read, and what it knows of its membership.
#[derive(Debug, Clone, Default)]
pub struct Join {
    /// The group.
    pub group: String,
    /// The member's id, where it goes on after its connection broke; else empty.
    pub member: String,
    /// What it was told last; else 0.
    pub epoch: i32,
    /// The partitions that it has.
    pub owned: Vec<(String, u32)>,
    /// Who it is.
    pub about: About,
    /// What it reads.
    pub subscription: Subscription,
    /// How it wants partitions to be shared out; `None`: as by default.
    pub assignor: Option<String>,
    /// It is gone when it isn't heard of for so long; `None`: as by default.
    pub session_ms: Option<u32>,
    /// So long it may take to give partitions up; `None`: as by default.
    pub rebalance_ms: Option<u32>,
}

/// What a member hears.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum News {
    /// It is still a member, and nothing has changed.
    Still,
    /// It has something else to read, or another epoch.
    Assigned(Assignment),
}

/// What a member is to read. What it had and isn't here any more, it gives up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// Its id.
    pub member: String,
    /// To be said when it goes on over another connection.
    pub epoch: i32,
    /// It is gone when it isn't heard of for so long.
    pub session_ms: u32,
    /// Where the group has come to is said of those that it didn't have.
    pub partitions: Vec<Position>,
}

/// See the module. To be ended with [`leave`](Self::leave) or [`linger`](Self::linger).
pub struct Membership {
    groups: Arc<Groups>,
    join: Join,
    /// Which of its connections this is; 0: the coordinator hasn't answered yet.
    line: u32,
    /// The client has brought its id, and may use it over another connection.
    resumes: bool,
    session: Duration,
    heard_at: Instant,
    /// What the client has: also what it is still giving up.
    owned: BTreeMap<(String, u32), TopicPartition>,
    /// What it was told to read, and with which epoch.
    told: (i32, BTreeSet<TopicPartition>),
    /// Something can't be told of yet.
    hides: bool,
    /// The client has given something up since the coordinator was asked last.
    released: bool,
    heartbeat: Duration,
    /// The next question waits until then, unless the client gives something up.
    paused_until: Option<Instant>,
    asks: FuturesUnordered<BoxFuture<'static, Asked>>,
    asked: u64,
    /// The newest question that was answered.
    answered: u64,
    _counted: Counted,
}

/// A question that has ended.
struct Asked {
    number: u64,
    outcome: Result<Heard, Error>,
}

struct Counted(Gauge);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Groups {
    /// Takes care of a member whose client is connected here. It joins with the first
    /// [`next`](Membership::next).
    ///
    /// # Errors
    /// A name that can't be, or no catalog yet.
    pub fn attend(self: &Arc<Self>, mut join: Join) -> Result<Membership, Error> {
        self.shard_of(&join.group)?;
        let resumes = !join.member.is_empty();
        if !resumes {
            // Known before it joins, so that it joins once where an answer is lost.
            join.member = join.about.new_id(&self.node.random_name());
            join.epoch = 0;
        }
        let place = |at: (String, u32)| {
            let place = self.node.catalog.place(&at.0, at.1).ok()?;
            let (topic, partition) = (place.topic, at.1);
            Some((at, TopicPartition { topic, partition }))
        };
        let owned = std::mem::take(&mut join.owned).into_iter().filter_map(place).collect();
        let session_ms = join.session_ms.unwrap_or(self.node.options.groups.session_ms);
        let attached = self.metrics.attached.clone();
        attached.inc();
        Ok(Membership {
            groups: Arc::clone(self),
            line: 0,
            resumes,
            session: Duration::from_millis(session_ms.into()),
            heard_at: Instant::now(),
            owned,
            // Whatever is said first is news.
            told: (-1, BTreeSet::new()),
            hides: false,
            released: false,
            heartbeat: Duration::ZERO,
            asks: FuturesUnordered::new(),
            paused_until: None,
            asked: 0,
            answered: 0,
            join,
            _counted: Counted(attached),
        })
    }
}

impl Membership {
    /// The client has said something: it is there.
    pub fn heard(&mut self) {
        self.heard_at = Instant::now();
    }

    /// Its group.
    #[must_use]
    pub fn group(&self) -> &str {
        &self.join.group
    }

    /// Who commits offsets.
    #[must_use]
    pub fn committer(&self) -> Committer {
        Committer {
            member: self.join.member.clone(),
            instance: self.join.about.instance.clone(),
            epoch: u32::try_from(self.join.epoch).ok(),
            line: Some(self.line),
        }
    }

    /// Refuses to commit for a partition that the member doesn't have (any more): whoever has it
    /// does that.
    ///
    /// # Errors
    /// It is none of its own.
    pub fn check(&self, topic: &str, partition: u32) -> Result<(), Error> {
        if self.owned.contains_key(&(topic.to_owned(), partition)) {
            return Ok(());
        }
        let detail = format!(
            "group {}: {topic}/{partition} is not assigned to this member: leave it to the one \
             that has it",
            self.join.group
        );
        Err(Error::new(Kind::Conflict, Code::GROUP_NOT_ASSIGNED, detail))
    }

    /// The client is done with partitions that were taken away from it: others may have them.
    pub fn release(&mut self, partitions: impl IntoIterator<Item = (String, u32)>) {
        for place in partitions {
            let is_taken = |at: &TopicPartition| !self.told.1.contains(at);
            if self.owned.get(&place).is_some_and(is_taken) {
                self.owned.remove(&place);
                self.released = true;
            }
        }
    }

    /// What is new for the member; at the latest after a third of its session. Nothing is lost
    /// where the future is dropped.
    ///
    /// # Errors
    /// It is a member no more: it has to join again, or may not.
    pub async fn next(&mut self) -> Result<News, Error> {
        loop {
            self.ask();
            let silent_at = self.heard_at + self.session;
            let paused_until = self.paused_until.unwrap_or(silent_at);
            tokio::select! {
                () = tokio::time::sleep_until(paused_until), if self.paused_until.is_some() => {}
                Some(asked) = self.asks.next() => {
                    if let Some(news) = self.take(asked)? {
                        return Ok(news);
                    }
                }
                () = tokio::time::sleep_until(silent_at) => {
                    let detail = format!(
                        "group {}: nothing was heard of this client for its session of {} ms: join \
                         again",
                        self.join.group,
                        self.session.as_millis()
                    );
                    return Err(Error::new(Kind::NotFound, Code::GROUP_UNKNOWN_MEMBER, detail));
                }
            }
        }
    }

    /// Asks the coordinator, if there is anything to ask.
    fn ask(&mut self) {
        let joined = self.line > 0;
        let room = self.released && joined && self.asks.len() < ASKS_MAX;
        if !(self.asks.is_empty() || room) {
            return;
        }
        let every = self.session / SESSION_PART;
        // Until it has given up what it is to give up, there is nothing else for it.
        let gives_up = self.owned.len() > self.told.1.len();
        let place = self.groups.hold(&self.join.group);
        let (wait, pause) = match &place {
            _ if !joined => (Duration::ZERO, Duration::ZERO),
            _ if self.released => (every, Duration::ZERO),
            _ if self.hides => (Duration::ZERO, LOOK_AGAIN),
            _ if gives_up => (Duration::ZERO, every),
            Some(_) => (every, Duration::ZERO),
            None => (Duration::ZERO, self.heartbeat),
        };
        let now = Instant::now();
        if !pause.is_zero() && now < *self.paused_until.get_or_insert(now + pause) {
            return;
        }
        (self.released, self.paused_until) = (false, None);
        self.asked += 1;
        let (number, beat) = (self.asked, self.beat(wait));
        let (groups, group) = (Arc::clone(&self.groups), self.join.group.clone());
        // Whoever joins hears at once why that can't be.
        let until = now + if joined { self.session } else { Duration::ZERO };
        self.asks.push(Box::pin(async move {
            let outcome = groups.hear(&group, beat, until).await;
            drop(place);
            Asked { number, outcome }
        }));
    }

    fn beat(&self, wait: Duration) -> Heartbeat {
        let Join { member, epoch, about, subscription, assignor, .. } = &self.join;
        let beat = Heartbeat {
            member: member.clone(),
            epoch: *epoch,
            owned: Some(self.owned.values().copied().collect()),
            wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
            line: Some(self.line),
            ..Heartbeat::default()
        };
        if self.line > 0 {
            return beat;
        }
        Heartbeat {
            about: about.clone(),
            subscription: Some(subscription.clone()),
            assignor: assignor.clone(),
            session_ms: Some(u32::try_from(self.session.as_millis()).unwrap_or(u32::MAX)),
            rebalance_ms: self.join.rebalance_ms,
            ..beat
        }
    }

    /// What is new for the client; `None`: it was an answer to an older question.
    fn take(&mut self, Asked { number, outcome }: Asked) -> Result<Option<News>, Error> {
        let heard = match outcome {
            Ok(heard) if number > self.answered => heard,
            Ok(_) => return Ok(None),
            // The other question has taken its place.
            Err(error) if error.code == Code::GROUP_EPOCH_STALE && !self.asks.is_empty() => {
                return Ok(None);
            }
            // It was late: a newer question has said more, and it is that one's answer that counts.
            Err(error) if number < self.asked && error.code == Code::GROUP_EPOCH_FENCED => {
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        self.answered = number;
        let Heard { beaten, names, mut committed } = heard;
        self.line = beaten.line;
        self.join.epoch = beaten.epoch;
        self.heartbeat = Duration::from_millis(beaten.heartbeat_ms.into());
        self.hides = false;
        let (mut partitions, mut told) = (Vec::new(), BTreeSet::new());
        for at in beaten.assignment.0 {
            // Of a topic that is deleted, there is nothing to read.
            let known = names.get(&at.topic).map(|name| (name.clone(), at.partition));
            let Some(place) = known else {
                self.hides = true;
                continue;
            };
            let committed = match self.owned.get(&place) {
                Some(its) if *its == at => None,
                // It has one of a former topic of this name, and gives that up first.
                Some(_) => {
                    self.hides = true;
                    continue;
                }
                None => match committed.remove(&at) {
                    Some(committed) => committed,
                    // It was given up since the question: the next answer says where it begins.
                    None => {
                        self.released = true;
                        continue;
                    }
                },
            };
            told.insert(at);
            let (topic, partition) = place.clone();
            self.owned.insert(place, at);
            partitions.push(Position { topic, partition, committed });
        }
        let told = (beaten.epoch, told);
        if told == self.told {
            return Ok(Some(News::Still));
        }
        self.told = told;
        let session_ms = u32::try_from(self.session.as_millis()).unwrap_or(u32::MAX);
        let (member, epoch) = (beaten.member, beaten.epoch);
        Ok(Some(News::Assigned(Assignment { member, epoch, session_ms, partitions })))
    }

    /// The client leaves in order. What one with an instance has is kept for it until its session
    /// ends.
    ///
    /// # Errors
    /// The coordinator can't be asked.
    pub async fn leave(self) -> Result<(), Error> {
        let Self { groups, join, line, resumes, .. } = self;
        if resumes && line == 0 {
            // The coordinator can't tell this connection from one that the member still uses.
            return Ok(());
        }
        let epoch = match join.about.instance {
            Some(_) => Heartbeat::PAUSES,
            None => Heartbeat::LEAVES,
        };
        let line = Some(line).filter(|line| *line > 0);
        let leaves = Heartbeat { member: join.member, epoch, line, ..Heartbeat::default() };
        match groups.beat(&join.group, leaves, Instant::now() + LINGER).await {
            // It has left before, or goes on elsewhere.
            Err(error) if !should_retry(&error) => Ok(()),
            done => done.map(drop),
        }
    }

    /// The client has gone without a word: it leaves, unless it soon comes back, to whichever node.
    pub fn linger(self) {
        let left = (self.heard_at + self.session).min(Instant::now() + LINGER);
        let node = Arc::clone(&self.groups.node);
        tokio::spawn(async move {
            let leaves = async {
                tokio::time::sleep_until(left).await;
                if let Err(error) = self.leave().await {
                    tracing::debug!(%error, "a member of a group is gone when its session ends");
                }
            };
            tokio::select! {
                () = leaves => {}
                // Its client goes on at another node.
                () = node.stopped() => {}
            }
        });
    }
}
