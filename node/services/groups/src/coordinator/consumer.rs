//! Groups in which the coordinator assigns the partitions, as in Kafka's consumer protocol
//! (KIP-848).
//!
//! When a member joins, leaves or changes its subscription, the group epoch increases and every
//! member gets a new target assignment. Each member reconciles independently: it first revokes the
//! partitions that are not in its target, then receives those that no other member owns. Partitions
//! that do not move are consumed without interruption, and no partition has two owners.

mod classic_members;
mod members;
mod reconcile;
mod share;

use std::collections::{BTreeMap, BTreeSet};

use kontiki_state::group::GroupKind;
use kontiki_storage::id::TopicId;

use self::members::{LongPoll, Member};
use crate::coordinator::assign::{Assignor, Subscriber, assign};
use crate::coordinator::context::{Context, Token, Topics};
use crate::coordinator::messages::{
    Committer, CoordinatorResponse, GroupDescription, GroupRejection, GroupState, Heartbeat,
    HeartbeatResponse, LeavingMember, MemberDescription,
};
use crate::coordinator::partitions::Partitions;
use crate::coordinator::stored::StoredConsumer;

/// A member must be able to send this many heartbeats per session timeout. This limits the
/// heartbeat interval and the duration of a long poll.
const HEARTBEATS_PER_SESSION: u32 = 3;
/// Factor by which a member heartbeats more often while it waits for partitions.
const RECONCILE_SPEEDUP: u32 = 5;

/// The state of a group with server-side assignment.
#[derive(Debug, Default)]
pub(crate) struct ConsumerGroup {
    /// The subscribed topics and their partition counts.
    topics: BTreeMap<TopicId, u32>,
    members: BTreeMap<String, Member>,
    /// Version of the topic metadata when the subscriptions were last resolved.
    topics_version: Option<u64>,
    /// Whether this is a share group. The group's summary stores that, as its kind.
    pub(crate) is_share: bool,
}

impl ConsumerGroup {
    pub(crate) fn load(stored: StoredConsumer, now: u64) -> Self {
        let StoredConsumer { topics, members } = stored;
        let members = members.into_iter().map(|(id, row)| (id, Member::load(row, now)));
        let topics = topics.into_iter().map(|(topic, count)| (TopicId(topic), count));
        Self { topics: topics.collect(), members: members.collect(), ..Self::default() }
    }

    pub(crate) fn stored(&self) -> StoredConsumer {
        let members = self.members.iter().map(|(id, member)| (id.clone(), member.row.clone()));
        let topics = self.topics.iter().map(|(topic, count)| (topic.0, *count));
        StoredConsumer { topics: topics.collect(), members: members.collect() }
    }

    /// Returns the group's kind and protocol type.
    pub(crate) fn kind(&self) -> (GroupKind, &'static str) {
        if self.is_share { (GroupKind::Share, "share") } else { (GroupKind::Consumer, "consumer") }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(crate) fn heartbeat(
        &mut self,
        context: &mut Context<'_>,
        token: Token,
        request: Heartbeat,
    ) {
        let (reported, wait_ms) = ((request.epoch, request.owned.clone()), request.wait_ms);
        let id = match self.apply_heartbeat(context, request) {
            Ok(Some(id)) => id,
            Ok(None) => {
                let (member, epoch) = (String::new(), reported.0);
                let left = HeartbeatResponse {
                    member,
                    epoch,
                    heartbeat_ms: 0,
                    assignment: Partitions::default(),
                    changed: false,
                    connection: 0,
                };
                context.respond(token, Ok(CoordinatorResponse::Heartbeat(left)));
                self.complete_long_polls(context);
                return;
            }
            Err(rejection) => return context.respond(token, Err(rejection)),
        };
        let changed = match self.is_share {
            true => self.grant_shared(context, &id),
            false => self.reconcile(context, &id, reported.1.as_ref().map(|it| (reported.0, it))),
        };
        let mut response = self.heartbeat_response(context, &id, changed);
        let member = self.members.get_mut(&id).expect("the heartbeat was accepted for this member");
        // The protocol expects a full request after a lost response, but librdkafka sends none
        // after a timeout. The assignment is therefore repeated until the member reports it.
        let matches = reported.1.as_ref().map(|owned| *owned == response.assignment);
        member.has_acknowledged = matches.unwrap_or(member.has_acknowledged && !changed);
        response.changed |= !member.has_acknowledged;
        let is_up_to_date = response.epoch == reported.0 && matches == Some(true);
        if is_up_to_date && wait_ms > 0 {
            let wait_ms = wait_ms.min(member.row.session_ms / HEARTBEATS_PER_SESSION);
            let until = context.now() + u64::from(wait_ms);
            let (epoch, assignment) = (response.epoch, response.assignment);
            let waiting = LongPoll { token, until, epoch, assignment };
            if let Some(previous) = member.long_poll.replace(waiting) {
                context.respond(previous.token, Err(GroupRejection::EpochStale));
            }
        } else {
            context.respond(token, Ok(CoordinatorResponse::Heartbeat(response)));
        }
        self.complete_long_polls(context);
    }

    /// Checks the assignor, pattern and session timeout of a heartbeat.
    pub(crate) fn check_settings(
        context: &Context<'_>,
        request: &Heartbeat,
    ) -> Result<(), GroupRejection> {
        if request.assignor.as_deref().is_some_and(|name| Assignor::from_name(name).is_none()) {
            return Err(GroupRejection::UnknownAssignor);
        }
        let pattern = request.subscription.as_ref().and_then(|one| one.pattern.as_ref());
        if pattern.is_some_and(|pattern| context.env.topics.matching(pattern).is_none()) {
            return Err(GroupRejection::InvalidPattern);
        }
        request.session_ms.map_or(Ok(()), |ms| context.limits.check_session(ms))
    }

    /// Validates and applies a heartbeat. Returns the member id, or `None` if the member left.
    fn apply_heartbeat(
        &mut self,
        context: &mut Context<'_>,
        request: Heartbeat,
    ) -> Result<Option<String>, GroupRejection> {
        if request.epoch < 0 {
            return self.apply_leave(context, &request).map(|()| None);
        }
        Self::check_settings(context, &request)?;
        let joins = request.epoch == 0;
        let id = match request.member.as_str() {
            "" if joins => context.new_id(&request.info),
            id => id.to_owned(),
        };
        if joins {
            self.add_member(context, &id, &request.info, false)?;
        }
        self.check_not_replaced(&id, request.info.instance.as_deref())?;
        let member = self.members.get_mut(&id).filter(|member| !member.is_classic());
        let member = member.ok_or(GroupRejection::UnknownMember)?;
        if !joins {
            member.check_epoch(&request)?;
        }
        let member_changed = member.update(context, request);
        self.refresh_topics(context, member_changed || joins)?;
        Ok(Some(id))
    }

    fn apply_leave(
        &mut self,
        context: &mut Context<'_>,
        request: &Heartbeat,
    ) -> Result<(), GroupRejection> {
        let member = self.members.get_mut(&request.member).ok_or(GroupRejection::UnknownMember)?;
        member.check_connection(request.connection)?;
        if request.epoch == Heartbeat::STATIC_LEAVE_EPOCH && member.row.info.instance.is_some() {
            member.row.is_absent = true;
            // The leaving member has stopped reading, so treat its revoked partitions as released.
            member.row.revoking.0.clear();
            member.revoke_until = None;
            *context.changed = true;
            return Ok(());
        }
        self.remove(context, &request.member.clone())
    }

    pub(crate) fn leave(
        &mut self,
        context: &mut Context<'_>,
        leaving: &LeavingMember,
    ) -> Result<(), GroupRejection> {
        let of_instance = || self.find_instance(leaving.instance.as_deref()?);
        let id =
            if leaving.member.is_empty() { of_instance() } else { Some(leaving.member.clone()) };
        self.remove(context, &id.ok_or(GroupRejection::UnknownMember)?)?;
        self.complete_long_polls(context);
        Ok(())
    }

    fn remove(&mut self, context: &mut Context<'_>, id: &str) -> Result<(), GroupRejection> {
        let member = self.members.remove(id).ok_or(GroupRejection::UnknownMember)?;
        if let Some(waiting) = member.long_poll {
            context.respond(waiting.token, Err(GroupRejection::UnknownMember));
        }
        self.reassign(context);
        Ok(())
    }

    fn find_instance(&self, name: &str) -> Option<String> {
        let has = |member: &Member| member.row.info.instance.as_deref() == Some(name);
        let mut found = self.members.iter().filter(|(_, member)| has(member));
        found.next().map(|(id, _)| id.clone())
    }

    /// Looks up the topics that the members subscribe to. Starts a new group epoch if these topics
    /// or their partition counts have changed.
    fn refresh_topics(
        &mut self,
        context: &mut Context<'_>,
        member_changed: bool,
    ) -> Result<(), GroupRejection> {
        let version = context.env.topics.version();
        if !member_changed && self.topics_version == Some(version) {
            return Ok(());
        }
        self.topics_version = Some(version);
        let mut all: BTreeMap<TopicId, u32> = BTreeMap::new();
        let mut changed = member_changed;
        for member in self.members.values_mut() {
            let found = member.resolve(context.env.topics)?;
            let topics: Vec<u64> = found.keys().map(|topic| topic.0).collect();
            if member.row.topics != topics {
                member.row.topics = topics;
                changed = true;
            }
            all.extend(found);
        }
        if changed || all != self.topics {
            self.topics = all;
            self.reassign(context);
        }
        Ok(())
    }

    /// Starts a new epoch and computes every member's target assignment.
    fn reassign(&mut self, context: &mut Context<'_>) {
        context.next_epoch();
        if self.is_share {
            return self.assign_shared();
        }
        // Use the assignor that most members prefer; on a tie, the default.
        let votes = |assignor: Assignor| {
            let prefers = |member: &&Member| member.assignor() == Some(assignor);
            self.members.values().filter(prefers).count()
        };
        let assignor = Assignor::ALL.into_iter().rev().max_by_key(|one| votes(*one));
        let subscribers: Vec<Subscriber<'_>> = self
            .members
            .values()
            .map(|member| Subscriber {
                topics: member.row.topics.iter().copied().map(TopicId).collect::<BTreeSet<_>>(),
                previous: Some(&member.row.target),
            })
            .collect();
        let targets = assign(assignor.unwrap_or_default(), &subscribers, &self.topics);
        for (member, target) in self.members.values_mut().zip(targets) {
            member.row.target = target;
        }
    }

    pub(crate) fn check_commit(
        &mut self,
        context: &Context<'_>,
        by: &Committer,
        partitions: &Partitions,
    ) -> Result<(), GroupRejection> {
        self.check_not_replaced(&by.member, by.instance.as_deref())?;
        let member = self.members.get_mut(&by.member).ok_or(GroupRejection::UnknownMember)?;
        member.record_heartbeat(context.now());
        member.check_commit(by, partitions)
    }

    pub(crate) fn check_transactional(
        &self,
        by: &Committer,
        partitions: &Partitions,
    ) -> Result<(), GroupRejection> {
        self.check_not_replaced(&by.member, by.instance.as_deref())?;
        let member = self.members.get(&by.member).filter(|member| !member.row.is_absent);
        member.ok_or(GroupRejection::UnknownMember)?.check_transactional(by, partitions)
    }

    /// Returns those of `partitions` whose topics a member subscribes to.
    pub(crate) fn find_subscribed(
        &self,
        mut partitions: Partitions,
        topics: &dyn Topics,
    ) -> Result<Partitions, GroupRejection> {
        let mut subscribed = BTreeMap::new();
        for member in self.members.values() {
            subscribed.extend(member.resolve(topics)?);
        }
        partitions.0.retain(|at| subscribed.contains_key(&at.topic));
        Ok(partitions)
    }

    pub(crate) fn tick(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        let expired = self.members.iter().filter(|(_, member)| member.has_expired(now));
        let expired: Vec<String> = expired.map(|(id, _)| id.clone()).collect();
        for id in expired {
            self.remove(context, &id).expect("the id comes from the member map");
        }
        // Patterns were validated with the heartbeat that set them.
        self.refresh_topics(context, false).expect("stored patterns are valid");
        self.complete_long_polls(context);
    }

    /// Updates the silence in the members' rows, and returns whether it must be stored.
    pub(crate) fn update_silence(&mut self, now: u64) -> bool {
        self.members.values_mut().fold(false, |changed, it| it.update_silence(now) | changed)
    }

    /// Responds to long-polling heartbeats that have timed out or whose epoch or assignment
    /// changed.
    fn complete_long_polls(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        let waits = |member: &Member| member.long_poll.is_some();
        let waiting = self.members.iter().filter(|(_, member)| waits(member));
        let waiting: Vec<String> = waiting.map(|(id, _)| id.clone()).collect();
        for id in waiting {
            let changed = self.reconcile(context, &id, None);
            let response = self.heartbeat_response(context, &id, changed);
            let member = self.members.get_mut(&id).expect("the id comes from the member map");
            let is_due = member.long_poll.as_ref().is_some_and(|waiting| {
                waiting.until <= now
                    || waiting.epoch != response.epoch
                    || waiting.assignment != response.assignment
            });
            if is_due && let Some(waiting) = member.long_poll.take() {
                member.record_heartbeat(now);
                context.respond(waiting.token, Ok(CoordinatorResponse::Heartbeat(response)));
            }
        }
    }

    fn heartbeat_response(
        &self,
        context: &Context<'_>,
        id: &str,
        changed: bool,
    ) -> HeartbeatResponse {
        let row = &self.members[id].row;
        let interval = context.limits.heartbeat_ms.min(row.session_ms / HEARTBEATS_PER_SESSION);
        let waits = row.target.0.iter().any(|at| !row.assigned.0.contains_key(at));
        HeartbeatResponse {
            member: id.to_owned(),
            epoch: i32::try_from(row.epoch).unwrap_or(i32::MAX),
            heartbeat_ms: if waits { interval / RECONCILE_SPEEDUP } else { interval },
            assignment: row.assigned.partitions(),
            changed,
            connection: row.connection,
        }
    }

    pub(crate) fn due_ms(&self) -> Option<u64> {
        self.members.values().map(Member::due_ms).min()
    }

    pub(crate) fn describe(&self, epoch: u32) -> GroupDescription {
        let is_reconciled = |member: &Member| {
            member.row.epoch == epoch && member.row.assigned.partitions() == member.row.target
        };
        let state = match self.members.values().all(is_reconciled) {
            _ if self.members.is_empty() => GroupState::Empty,
            _ if self.is_share => GroupState::Stable,
            true => GroupState::Stable,
            false => GroupState::Reconciling,
        };
        let describe = |(id, member): (&String, &Member)| MemberDescription {
            member: id.clone(),
            info: member.row.info.clone(),
            epoch: member.row.epoch,
            subscription: member.row.subscription.clone(),
            assignment: member.row.assigned.partitions(),
            target: member.row.target.clone(),
            is_classic: member.is_classic(),
            ..MemberDescription::default()
        };
        let assignor = self.members.values().find_map(Member::assignor).unwrap_or_default();
        let (kind, protocol_type) = self.kind();
        GroupDescription {
            kind,
            state,
            epoch,
            protocol_type: protocol_type.to_owned(),
            protocol: if self.is_share { share::ASSIGNOR } else { assignor.name() }.to_owned(),
            members: self.members.iter().map(describe).collect(),
        }
    }
}
