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
use kontiki_base::{Code, Error, Kind};
use kontiki_shards::boxed;
use kontiki_state::catalog::configs::SESSION_TIMEOUT;
use prometheus_client::metrics::gauge::Gauge;
use tokio::time::Instant;

use crate::Groups;
use crate::coordinator::{Committer, Heartbeat, MemberInfo, Subscription, TopicPartition};
use crate::heartbeat::{MemberAssignment, should_retry};
use crate::offsets::Position;

/// Grace period in which a disconnected client may reconnect before its partitions are reassigned.
const LINGER: Duration = Duration::from_secs(3);
/// Number of heartbeats per session timeout.
const HEARTBEATS_PER_SESSION: u32 = 3;
/// Maximum number of heartbeats in flight per member: one that waits for a new assignment, and one
/// that reports released partitions.
const IN_FLIGHT_MAX: usize = 2;
/// Heartbeat interval while an assigned partition cannot be passed to the client yet, for example
/// because its topic is unknown.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Heartbeat interval while an assigned partition has pending offsets. It is less than a third of
/// the shortest session timeout that is allowed by default.
const PENDING_INTERVAL: Duration = Duration::from_millis(200);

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
    pub info: MemberInfo,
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
pub enum MembershipEvent {
    /// The client is still a member, and its epoch and assignment are unchanged.
    Unchanged,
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
    /// The number that the group coordinator has given to this client connection; 0 until the
    /// coordinator first responds.
    connection: u32,
    /// Whether the client is resuming an existing membership. Its previous connection may still be
    /// open.
    resumes: bool,
    session: Duration,
    last_activity: Instant,
    /// Partitions that the client owns, including those that it is still revoking.
    owned: BTreeMap<(String, u32), TopicPartition>,
    /// The epoch and assignment that were last sent to the client.
    announced: (i32, BTreeSet<TopicPartition>),
    /// Whether an assigned partition could not be passed to the client yet, for example because its
    /// topic is unknown.
    has_withheld: bool,
    /// Assigned partitions that the client does not get until their pending offsets are resolved
    /// (KIP-447). Heartbeats report them as owned, and omit them once they are revoked. The
    /// coordinator could otherwise not tell that they are released, and would remove the member if
    /// its rebalance timeout is short.
    waiting: BTreeSet<TopicPartition>,
    /// Whether the client has released a partition since the last heartbeat.
    released: bool,
    heartbeat: Duration,
    /// The next heartbeat is delayed until this time. Releasing a partition ends the delay early.
    paused_until: Option<Instant>,
    in_flight: FuturesUnordered<BoxFuture<'static, CompletedHeartbeat>>,
    last_sent: u64,
    /// Sequence number of the newest heartbeat that got a response.
    last_completed: u64,
    _gauge: GaugeGuard,
}

/// A completed heartbeat request.
struct CompletedHeartbeat {
    number: u64,
    outcome: Result<MemberAssignment, Error>,
}

struct GaugeGuard(Gauge);

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Groups {
    /// Creates the membership of a client that is connected to this node. The member joins on the
    /// first call of [`next`](Membership::next).
    pub fn membership(self: &Arc<Self>, mut join: Join) -> Result<Membership, Error> {
        self.shard_of(&join.group)?;
        let resumes = !join.member.is_empty();
        if !resumes {
            // Generate the id before joining, so that a retry after a lost response is idempotent.
            join.member = join.info.new_id(&self.node.random_name());
            join.epoch = 0;
        }
        let resolve = |at: (String, u32)| {
            let location = self.node.catalog.locate(&at.0, at.1).ok()?;
            let (topic, partition) = (location.topic, at.1);
            Some((at, TopicPartition { topic, partition }))
        };
        let owned = std::mem::take(&mut join.owned).into_iter().filter_map(resolve).collect();
        let configured =
            || self.node.catalog.read(|it| it.group_config_ms(&join.group, SESSION_TIMEOUT));
        let session_ms =
            join.session_ms.or_else(configured).unwrap_or(self.node.options.groups.session_ms);
        let attached = self.metrics.attached.clone();
        attached.inc();
        Ok(Membership {
            groups: Arc::clone(self),
            connection: 0,
            resumes,
            session: Duration::from_millis(session_ms.into()),
            last_activity: Instant::now(),
            owned,
            // Start with the invalid epoch -1, so that the first assignment is always sent to the
            // client.
            announced: (-1, BTreeSet::new()),
            has_withheld: false,
            waiting: BTreeSet::new(),
            released: false,
            heartbeat: Duration::ZERO,
            in_flight: FuturesUnordered::new(),
            paused_until: None,
            last_sent: 0,
            last_completed: 0,
            join,
            _gauge: GaugeGuard(attached),
        })
    }
}

impl Membership {
    /// Records activity from the client, which renews its session.
    pub fn renew_session(&mut self) {
        self.last_activity = Instant::now();
    }

    /// Returns the group name.
    pub fn group(&self) -> &str {
        &self.join.group
    }

    /// Returns the identity with which this member commits offsets.
    pub fn committer(&self) -> Committer {
        Committer {
            member: self.join.member.clone(),
            instance: self.join.info.instance.clone(),
            epoch: u32::try_from(self.join.epoch).ok(),
            connection: Some(self.connection),
        }
    }

    /// Checks that the member owns a partition. Only the current owner may commit its offset.
    ///
    /// # Errors
    /// The partition is not assigned to this member.
    pub fn check_owned(&self, topic: &str, partition: u32) -> Result<(), Error> {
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
        for key in partitions {
            let is_revoked = |at: &TopicPartition| !self.announced.1.contains(at);
            if self.owned.get(&key).is_some_and(is_revoked) {
                self.owned.remove(&key);
                self.released = true;
            }
        }
    }

    /// Waits for the next event to pass to the client. Returns within a third of the session
    /// timeout. Cancel safe.
    ///
    /// # Errors
    /// The membership has ended: the client must rejoin, or is not allowed to.
    pub async fn next(&mut self) -> Result<MembershipEvent, Error> {
        loop {
            self.send_heartbeat();
            let expires_at = self.last_activity + self.session;
            let paused_until = self.paused_until.unwrap_or(expires_at);
            tokio::select! {
                () = tokio::time::sleep_until(paused_until), if self.paused_until.is_some() => {}
                Some(completed) = self.in_flight.next() => {
                    if let Some(event) = self.apply_response(completed)? {
                        return Ok(event);
                    }
                }
                () = tokio::time::sleep_until(expires_at) => {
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
    fn send_heartbeat(&mut self) {
        let joined = self.connection > 0;
        let can_send_second = self.released && joined && self.in_flight.len() < IN_FLIGHT_MAX;
        if !(self.in_flight.is_empty() || can_send_second) {
            return;
        }
        let interval = self.session / HEARTBEATS_PER_SESSION;
        // Whether the client still holds partitions that it was told to give up. Until it releases
        // them, it gets no new ones.
        let is_revoking = self.owned.len() > self.announced.1.len();
        let is_waiting = !self.waiting.is_empty();
        let permit = self.groups.reserve_long_poll(&self.join.group);
        let (wait, pause) = match &permit {
            _ if !joined => (Duration::ZERO, Duration::ZERO),
            // The end of a transaction does not complete a long poll.
            _ if is_waiting && self.released => (Duration::ZERO, Duration::ZERO),
            _ if is_waiting => (Duration::ZERO, PENDING_INTERVAL),
            _ if self.released => (interval, Duration::ZERO),
            _ if self.has_withheld => (Duration::ZERO, RECHECK_INTERVAL),
            _ if is_revoking => (Duration::ZERO, interval),
            Some(_) => (interval, Duration::ZERO),
            None => (Duration::ZERO, self.heartbeat),
        };
        let now = Instant::now();
        if !pause.is_zero() && now < *self.paused_until.get_or_insert(now + pause) {
            return;
        }
        (self.released, self.paused_until) = (false, None);
        self.last_sent += 1;
        let (number, request) = (self.last_sent, self.heartbeat_request(wait));
        let (groups, group) = (Arc::clone(&self.groups), self.join.group.clone());
        // The initial join is not retried, so that the client gets the error immediately.
        let deadline = now + if joined { self.session } else { Duration::ZERO };
        let waiting = self.waiting.clone();
        self.in_flight.push(Box::pin(async move {
            let outcome = groups.poll_assignment(&group, request, &waiting, deadline).await;
            drop(permit);
            CompletedHeartbeat { number, outcome }
        }));
    }

    fn heartbeat_request(&self, wait: Duration) -> Heartbeat {
        let Join { member, epoch, info, subscription, assignor, .. } = &self.join;
        let request = Heartbeat {
            member: member.clone(),
            epoch: *epoch,
            owned: Some(self.owned.values().chain(&self.waiting).copied().collect()),
            wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
            connection: Some(self.connection),
            ..Heartbeat::default()
        };
        if self.connection > 0 {
            return request;
        }
        Heartbeat {
            info: info.clone(),
            subscription: Some(subscription.clone()),
            assignor: assignor.clone(),
            session_ms: Some(u32::try_from(self.session.as_millis()).unwrap_or(u32::MAX)),
            rebalance_ms: self.join.rebalance_ms,
            ..request
        }
    }

    /// Applies a heartbeat's result. Returns the event for the client, or `None` if a newer
    /// heartbeat supersedes this one.
    fn apply_response(
        &mut self,
        CompletedHeartbeat { number, outcome }: CompletedHeartbeat,
    ) -> Result<Option<MembershipEvent>, Error> {
        let assignment = match outcome {
            Ok(assignment) if number > self.last_completed => assignment,
            Ok(_) => return Ok(None),
            // A newer heartbeat of this member has replaced this long poll, so ignore the error.
            Err(error) if error.code == Code::GROUP_EPOCH_STALE && !self.in_flight.is_empty() => {
                return Ok(None);
            }
            // The coordinator rejected this heartbeat because a newer one overtook it. Ignore the
            // error.
            Err(error) if number < self.last_sent && error.code == Code::GROUP_EPOCH_FENCED => {
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        self.last_completed = number;
        let MemberAssignment { response, names, mut committed, pending } = assignment;
        (self.connection, self.join.epoch) = (response.connection, response.epoch);
        self.heartbeat = Duration::from_millis(response.heartbeat_ms.into());
        self.has_withheld = false;
        // The client never had a waiting partition, so a revoked one is released at once.
        self.released |= !std::mem::take(&mut self.waiting).is_subset(&response.assignment.0);
        let (mut partitions, mut announced) = (Vec::new(), BTreeSet::new());
        for at in response.assignment.0 {
            // The topic's name is unknown if it was deleted. Do not pass such a partition to the
            // client.
            let known = names.get(&at.topic).map(|name| (name.clone(), at.partition));
            let Some(key) = known else {
                self.has_withheld = true;
                continue;
            };
            let committed = match self.owned.get(&key) {
                Some(its) if *its == at => None,
                // The topic was deleted and recreated. The client must release the old topic's
                // partition before it gets the new one.
                Some(_) => {
                    self.has_withheld = true;
                    continue;
                }
                None if pending.0.contains(&at) => {
                    self.waiting.insert(at);
                    continue;
                }
                None => match committed.remove(&at) {
                    Some(committed) => committed,
                    // The client released this partition while the heartbeat was in flight. Assign
                    // it again after the next heartbeat, which returns its committed offset.
                    None => {
                        self.released = true;
                        continue;
                    }
                },
            };
            announced.insert(at);
            let (topic, partition) = key.clone();
            self.owned.insert(key, at);
            partitions.push(Position { topic, partition, committed });
        }
        let announced = (response.epoch, announced);
        if announced == self.announced {
            return Ok(Some(MembershipEvent::Unchanged));
        }
        self.announced = announced;
        let session_ms = u32::try_from(self.session.as_millis()).unwrap_or(u32::MAX);
        let (member, epoch) = (response.member, response.epoch);
        Ok(Some(MembershipEvent::Assigned(Assignment { member, epoch, session_ms, partitions })))
    }

    /// Leaves the group. A static member's partitions stay reserved until its session times out.
    #[boxed]
    pub async fn leave(self) -> Result<(), Error> {
        let Self { groups, join, connection, resumes, .. } = self;
        if resumes && connection == 0 {
            // Do not leave before the coordinator has accepted this connection: the member may
            // still be active on its previous one.
            return Ok(());
        }
        let epoch = match join.info.instance {
            Some(_) => Heartbeat::STATIC_LEAVE_EPOCH,
            None => Heartbeat::LEAVE_EPOCH,
        };
        let connection = Some(connection).filter(|connection| *connection > 0);
        let leaves = Heartbeat { member: join.member, epoch, connection, ..Heartbeat::default() };
        match groups.heartbeat_with_retries(&join.group, leaves, Instant::now() + LINGER).await {
            // The member has already left, or has resumed on another connection.
            Err(error) if !should_retry(&error) => Ok(()),
            done => done.map(drop),
        }
    }

    /// Handles a disconnect: the member leaves after a grace period, unless the client reconnects
    /// to any node before then.
    pub fn linger(self) {
        let left = (self.last_activity + self.session).min(Instant::now() + LINGER);
        let node = Arc::clone(&self.groups.node);
        Arc::clone(&node).spawn("member departure", async move {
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
