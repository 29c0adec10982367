//! A group member whose client is connected to this node.
//!
//! This node sends long-polling heartbeats on the client's behalf, and the coordinator responds as
//! soon as the member's assignment changes, so changes reach clients within milliseconds. If the
//! coordinator moves to another node, the heartbeats follow it and no member has to rejoin.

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

/// Grace period in which a disconnected client may reconnect before its partitions are reassigned.
const LINGER: Duration = Duration::from_secs(3);
/// Number of heartbeats per session timeout.
const SESSION_PART: u32 = 3;
/// Maximum heartbeats in flight: one long poll, and one that reports released partitions.
const ASKS_MAX: usize = 2;
/// Heartbeat interval while an assigned partition cannot be passed to the client yet.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// A client's request to join a group or to resume its membership.
#[derive(Debug, Clone, Default)]
pub struct Join {
    /// Group name.
    pub group: String,
    /// Member id when resuming after a reconnect, otherwise empty.
    pub member: String,
    /// The last epoch that the client received, or 0.
    pub epoch: i32,
    /// The partitions that the client currently owns.
    pub owned: Vec<(String, u32)>,
    /// Client id, host and instance id of the member.
    pub about: About,
    /// Subscribed topics.
    pub subscription: Subscription,
    /// Name of the preferred assignor; `None` for the default.
    pub assignor: Option<String>,
    /// Session timeout: the member is removed after this long without a message from the client.
    /// `None` for the default.
    pub session_ms: Option<u32>,
    /// Rebalance timeout: the time that the client may take to revoke partitions. `None` for the
    /// default.
    pub rebalance_ms: Option<u32>,
}

/// An event to pass to the member's client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum News {
    /// The client is still a member, and its epoch and assignment are unchanged.
    Still,
    /// The member has a new assignment or epoch.
    Assigned(Assignment),
}

/// A member's full assignment. The client must revoke any partition that is not listed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// Member id.
    pub member: String,
    /// Member epoch, which the client sends when it resumes on another connection.
    pub epoch: i32,
    /// Session timeout: the member is removed after this long without a message from the client.
    pub session_ms: u32,
    /// Assigned partitions. Only newly assigned ones carry a committed offset.
    pub partitions: Vec<Position>,
}

/// The group membership of a client that is connected to this node. End it with
/// [`leave`](Self::leave) or [`linger`](Self::linger).
pub struct Membership {
    groups: Arc<Groups>,
    join: Join,
    /// Sequence number of this connection of the member; 0 until the coordinator first responds.
    line: u32,
    /// Whether the client supplied its member id, which it may also be using on another connection.
    resumes: bool,
    session: Duration,
    heard_at: Instant,
    /// Partitions that the client owns, including those that it is still revoking.
    owned: BTreeMap<(String, u32), TopicPartition>,
    /// The epoch and assignment that were last sent to the client.
    told: (i32, BTreeSet<TopicPartition>),
    /// Whether an assigned partition cannot be passed to the client yet.
    hides: bool,
    /// Whether the client has released a partition since the last heartbeat.
    released: bool,
    heartbeat: Duration,
    /// Earliest time of the next heartbeat, unless the client releases a partition.
    paused_until: Option<Instant>,
    asks: FuturesUnordered<BoxFuture<'static, Asked>>,
    asked: u64,
    /// Sequence number of the newest heartbeat that got a response.
    answered: u64,
    _counted: Counted,
}

/// A completed heartbeat request.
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
    /// Creates the membership of a client that is connected to this node. The member joins on the
    /// first call of [`next`](Membership::next).
    ///
    /// # Errors
    /// The group name is invalid, or the catalog is not available yet.
    pub fn attend(self: &Arc<Self>, mut join: Join) -> Result<Membership, Error> {
        self.shard_of(&join.group)?;
        let resumes = !join.member.is_empty();
        if !resumes {
            // Generate the id before joining, so that a retry after a lost response is idempotent.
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
            // An impossible epoch, so that the first response counts as a change.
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
    /// Records activity from the client, which renews its session.
    pub fn heard(&mut self) {
        self.heard_at = Instant::now();
    }

    /// Returns the group name.
    #[must_use]
    pub fn group(&self) -> &str {
        &self.join.group
    }

    /// Returns the identity with which this member commits offsets.
    #[must_use]
    pub fn committer(&self) -> Committer {
        Committer {
            member: self.join.member.clone(),
            instance: self.join.about.instance.clone(),
            epoch: u32::try_from(self.join.epoch).ok(),
            line: Some(self.line),
        }
    }

    /// Checks that the member owns a partition. Only the current owner may commit its offset.
    ///
    /// # Errors
    /// The partition is not assigned to this member.
    pub fn check(&self, topic: &str, partition: u32) -> Result<(), Error> {
        if self.owned.contains_key(&(topic.to_owned(), partition)) {
            return Ok(());
        }
        let detail = format!(
            "group {}: {topic}/{partition} is not assigned to this member: commit offsets only for \
             assigned partitions",
            self.join.group
        );
        Err(Error::new(Kind::Conflict, Code::GROUP_NOT_ASSIGNED, detail))
    }

    /// Records that the client has stopped reading revoked partitions, so they can be reassigned.
    pub fn release(&mut self, partitions: impl IntoIterator<Item = (String, u32)>) {
        for place in partitions {
            let is_taken = |at: &TopicPartition| !self.told.1.contains(at);
            if self.owned.get(&place).is_some_and(is_taken) {
                self.owned.remove(&place);
                self.released = true;
            }
        }
    }

    /// Waits for the member's next event, at most a third of the session timeout. Cancel safe.
    ///
    /// # Errors
    /// The membership has ended: the client must rejoin, or is not allowed to.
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
                        "group {}: session timed out after {} ms without a heartbeat from this \
                         client: rejoin the group",
                        self.join.group,
                        self.session.as_millis()
                    );
                    return Err(Error::new(Kind::NotFound, Code::GROUP_UNKNOWN_MEMBER, detail));
                }
            }
        }
    }

    /// Sends a heartbeat to the coordinator if one is due.
    fn ask(&mut self) {
        let joined = self.line > 0;
        let room = self.released && joined && self.asks.len() < ASKS_MAX;
        if !(self.asks.is_empty() || room) {
            return;
        }
        let every = self.session / SESSION_PART;
        // The member gets no new partitions until it has released the revoked ones.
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
        // The initial join is not retried, so that the client gets the error immediately.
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

    /// Applies a heartbeat's result. Returns the event for the client, or `None` if a newer
    /// heartbeat supersedes this one.
    fn take(&mut self, Asked { number, outcome }: Asked) -> Result<Option<News>, Error> {
        let heard = match outcome {
            Ok(heard) if number > self.answered => heard,
            Ok(_) => return Ok(None),
            // The other in-flight heartbeat has replaced this long poll.
            Err(error) if error.code == Code::GROUP_EPOCH_STALE && !self.asks.is_empty() => {
                return Ok(None);
            }
            // This heartbeat arrived after a newer one; only the newer one's response counts.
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
            // A deleted topic has no name and nothing to read.
            let known = names.get(&at.topic).map(|name| (name.clone(), at.partition));
            let Some(place) = known else {
                self.hides = true;
                continue;
            };
            let committed = match self.owned.get(&place) {
                Some(its) if *its == at => None,
                // The client must first release this partition of a deleted topic with the same
                // name.
                Some(_) => {
                    self.hides = true;
                    continue;
                }
                None => match committed.remove(&at) {
                    Some(committed) => committed,
                    // Released after the heartbeat was sent: the next response brings its committed
                    // offset.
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

    /// Leaves the group. A static member's partitions stay reserved until its session times out.
    ///
    /// # Errors
    /// The coordinator is unavailable.
    pub async fn leave(self) -> Result<(), Error> {
        let Self { groups, join, line, resumes, .. } = self;
        if resumes && line == 0 {
            // The coordinator cannot distinguish this connection from one that the member still
            // uses.
            return Ok(());
        }
        let epoch = match join.about.instance {
            Some(_) => Heartbeat::PAUSES,
            None => Heartbeat::LEAVES,
        };
        let line = Some(line).filter(|line| *line > 0);
        let leaves = Heartbeat { member: join.member, epoch, line, ..Heartbeat::default() };
        match groups.beat(&join.group, leaves, Instant::now() + LINGER).await {
            // The member has already left, or has resumed on another connection.
            Err(error) if !should_retry(&error) => Ok(()),
            done => done.map(drop),
        }
    }

    /// Handles a disconnect: the member leaves after a grace period, unless the client reconnects
    /// to any node before then.
    pub fn linger(self) {
        let left = (self.heard_at + self.session).min(Instant::now() + LINGER);
        let node = Arc::clone(&self.groups.node);
        tokio::spawn(async move {
            let leaves = async {
                tokio::time::sleep_until(left).await;
                if let Err(error) = self.leave().await {
                    tracing::debug!(%error, "failed to leave group; the member stays until its \
                         session times out");
                }
            };
            tokio::select! {
                () = leaves => {}
                // This node is stopping, and the client will reconnect to another one.
                () = node.stopped() => {}
            }
        });
    }
}
