//! Groups in which the coordinator assigns the partitions, as in Kafka's consumer protocol
//! (KIP-848).
//!
//! When a member joins, leaves or changes its subscription, the group epoch increases and every
//! member gets a new target assignment. Each member reconciles independently: it first revokes the
//! partitions that are not in its target, then receives those that no other member owns. Partitions
//! that do not move are consumed without interruption, and no partition has two owners.

mod members;
mod reconcile;

use std::collections::{BTreeMap, BTreeSet};

use kontiki_state::group::Kind;
use kontiki_storage::id::TopicId;

use self::members::{Member, Waiting};
use crate::ask::{
    Answer, Beaten, Committer, Described, Description, Heartbeat, Leaver, Refusal, State,
};
use crate::assign::{Assignor, Reader, assign};
use crate::context::{Context, Token};
use crate::partitions::Partitions;
use crate::stored::StoredConsumer;

/// Minimum number of heartbeats per session timeout. Also bounds the duration of a long poll.
const SESSION_PART: u32 = 3;
/// Factor by which a member heartbeats more often while it waits for partitions.
const HURRY: u32 = 5;

/// The state of a group with server-side assignment.
#[derive(Debug, Default)]
pub(crate) struct Consumer {
    /// The subscribed topics and their partition counts.
    topics: BTreeMap<TopicId, u32>,
    members: BTreeMap<String, Member>,
    /// Version of the topic metadata when the subscriptions were last resolved.
    seen: Option<u64>,
}

impl Consumer {
    pub(crate) fn load(stored: StoredConsumer, now: u64) -> Self {
        let StoredConsumer { topics, members } = stored;
        let members = members.into_iter().map(|(id, row)| (id, Member::load(row, now)));
        let topics = topics.into_iter().map(|(topic, count)| (TopicId(topic), count));
        Self { topics: topics.collect(), members: members.collect(), seen: None }
    }

    pub(crate) fn stored(&self) -> StoredConsumer {
        let members = self.members.iter().map(|(id, member)| (id.clone(), member.row.clone()));
        let topics = self.topics.iter().map(|(topic, count)| (topic.0, *count));
        StoredConsumer { topics: topics.collect(), members: members.collect() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(crate) fn heartbeat(&mut self, context: &mut Context<'_>, token: Token, beat: Heartbeat) {
        let (said, wait_ms) = ((beat.epoch, beat.owned.clone()), beat.wait_ms);
        let id = match self.hear(context, beat) {
            Ok(Some(id)) => id,
            Ok(None) => {
                let (member, epoch) = (String::new(), said.0);
                let left = Beaten {
                    member,
                    epoch,
                    heartbeat_ms: 0,
                    assignment: Partitions::default(),
                    changed: false,
                    line: 0,
                };
                context.answer(token, Ok(Answer::Beaten(left)));
                self.wake(context);
                return;
            }
            Err(refusal) => return context.answer(token, Err(refusal)),
        };
        let changed = self.reconcile(context, &id, said.1.as_ref().map(|owned| (said.0, owned)));
        let beaten = self.beaten(context, &id, changed);
        let is_known = beaten.epoch == said.0 && said.1.as_ref() == Some(&beaten.assignment);
        let member = self.members.get_mut(&id).expect("the heartbeat was accepted for this member");
        if is_known && wait_ms > 0 {
            let wait_ms = wait_ms.min(member.row.session_ms / SESSION_PART);
            let until = context.now() + u64::from(wait_ms);
            let (epoch, assignment) = (beaten.epoch, beaten.assignment);
            let waiting = Waiting { token, until, epoch, assignment };
            if let Some(former) = member.waiting.replace(waiting) {
                context.answer(former.token, Err(Refusal::EpochStale));
            }
        } else {
            context.answer(token, Ok(Answer::Beaten(beaten)));
        }
        self.wake(context);
    }

    /// Validates and applies a heartbeat. Returns the member id, or `None` if the member left.
    fn hear(
        &mut self,
        context: &mut Context<'_>,
        beat: Heartbeat,
    ) -> Result<Option<String>, Refusal> {
        if beat.epoch < 0 {
            return self.go(context, &beat).map(|()| None);
        }
        if beat.assignor.as_deref().is_some_and(|name| Assignor::named(name).is_none()) {
            return Err(Refusal::UnknownAssignor);
        }
        let pattern = beat.subscription.as_ref().and_then(|one| one.pattern.as_ref());
        if pattern.is_some_and(|pattern| context.moment.topics.matching(pattern).is_none()) {
            return Err(Refusal::InvalidPattern);
        }
        let sessions = context.limits.session_min_ms..=context.limits.session_max_ms;
        if beat.session_ms.is_some_and(|ms| !sessions.contains(&ms)) {
            return Err(Refusal::SessionTime);
        }
        let joins = beat.epoch == 0;
        let id = if joins { self.enter(context, &beat)? } else { beat.member.clone() };
        let member = self.members.get_mut(&id).ok_or(Refusal::UnknownMember)?;
        if !joins {
            member.check(&beat)?;
        }
        let news = member.update(context, beat);
        self.look_at_topics(context, news || joins)?;
        Ok(Some(id))
    }

    fn go(&mut self, context: &mut Context<'_>, beat: &Heartbeat) -> Result<(), Refusal> {
        let member = self.members.get_mut(&beat.member).ok_or(Refusal::UnknownMember)?;
        member.check_line(beat.line)?;
        if beat.epoch == Heartbeat::PAUSES && member.row.about.instance.is_some() {
            member.row.away = true;
            // The member has stopped reading, so its pending revocations are complete.
            member.row.revoked.0.clear();
            member.revoke_until = None;
            *context.changed = true;
            return Ok(());
        }
        self.remove(context, &beat.member.clone())
    }

    pub(crate) fn leave(
        &mut self,
        context: &mut Context<'_>,
        leaver: &Leaver,
    ) -> Result<(), Refusal> {
        let of_instance = || self.of_instance(leaver.instance.as_deref()?);
        let id = if leaver.member.is_empty() { of_instance() } else { Some(leaver.member.clone()) };
        self.remove(context, &id.ok_or(Refusal::UnknownMember)?)?;
        self.wake(context);
        Ok(())
    }

    fn remove(&mut self, context: &mut Context<'_>, id: &str) -> Result<(), Refusal> {
        let member = self.members.remove(id).ok_or(Refusal::UnknownMember)?;
        if let Some(waiting) = member.waiting {
            context.answer(waiting.token, Err(Refusal::UnknownMember));
        }
        self.share_out(context);
        Ok(())
    }

    fn of_instance(&self, name: &str) -> Option<String> {
        let has = |member: &Member| member.row.about.instance.as_deref() == Some(name);
        let mut found = self.members.iter().filter(|(_, member)| has(member));
        found.next().map(|(id, _)| id.clone())
    }

    /// Resolves the subscriptions, and starts a new epoch if the subscribed topics or their
    /// partition counts have changed.
    fn look_at_topics(&mut self, context: &mut Context<'_>, news: bool) -> Result<(), Refusal> {
        let version = context.moment.topics.version();
        if !news && self.seen == Some(version) {
            return Ok(());
        }
        self.seen = Some(version);
        let mut all: BTreeMap<TopicId, u32> = BTreeMap::new();
        let mut changed = news;
        for member in self.members.values_mut() {
            let found = member.resolve(context.moment.topics)?;
            let topics: Vec<u64> = found.keys().map(|topic| topic.0).collect();
            if member.row.topics != topics {
                member.row.topics = topics;
                changed = true;
            }
            all.extend(found);
        }
        if changed || all != self.topics {
            self.topics = all;
            self.share_out(context);
        }
        Ok(())
    }

    /// Starts a new epoch and computes every member's target assignment.
    fn share_out(&mut self, context: &mut Context<'_>) {
        context.next_epoch();
        // Use the assignor that most members prefer; on a tie, the default.
        let votes = |assignor: Assignor| {
            let wants = |member: &&Member| member.assignor() == assignor;
            self.members.values().filter(wants).count()
        };
        let assignor = Assignor::ALL.into_iter().rev().max_by_key(|one| votes(*one));
        let readers: Vec<Reader<'_>> = self
            .members
            .values()
            .map(|member| Reader {
                topics: member.row.topics.iter().copied().map(TopicId).collect::<BTreeSet<_>>(),
                former: Some(&member.row.target),
            })
            .collect();
        let shares = assign(assignor.unwrap_or_default(), &readers, &self.topics);
        for (member, share) in self.members.values_mut().zip(shares) {
            member.row.target = share;
        }
    }

    pub(crate) fn may_commit(
        &mut self,
        context: &Context<'_>,
        by: &Committer,
        partitions: &Partitions,
    ) -> Result<(), Refusal> {
        let member = self.members.get_mut(&by.member).ok_or(Refusal::UnknownMember)?;
        member.heard(context.now());
        member.may_commit(by, partitions)
    }

    pub(crate) fn tick(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        let gone = self.members.iter().filter(|(_, member)| member.is_gone(now));
        let gone: Vec<String> = gone.map(|(id, _)| id.clone()).collect();
        for id in gone {
            self.remove(context, &id).expect("the id comes from the member map");
        }
        // Patterns were validated with the heartbeat that set them.
        self.look_at_topics(context, false).expect("stored patterns are valid");
        self.wake(context);
    }

    /// Responds to long-polling heartbeats that have timed out or whose epoch or assignment
    /// changed.
    fn wake(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        let waits = |member: &Member| member.waiting.is_some();
        let waiting = self.members.iter().filter(|(_, member)| waits(member));
        let waiting: Vec<String> = waiting.map(|(id, _)| id.clone()).collect();
        for id in waiting {
            let changed = self.reconcile(context, &id, None);
            let beaten = self.beaten(context, &id, changed);
            let member = self.members.get_mut(&id).expect("the id comes from the member map");
            let is_due = member.waiting.as_ref().is_some_and(|waiting| {
                waiting.until <= now
                    || waiting.epoch != beaten.epoch
                    || waiting.assignment != beaten.assignment
            });
            if is_due && let Some(waiting) = member.waiting.take() {
                member.heard(now);
                context.answer(waiting.token, Ok(Answer::Beaten(beaten)));
            }
        }
    }

    fn beaten(&self, context: &Context<'_>, id: &str, changed: bool) -> Beaten {
        let row = &self.members[id].row;
        let every = context.limits.heartbeat_ms.min(row.session_ms / SESSION_PART);
        let waits = row.target.0.iter().any(|at| !row.held.0.contains_key(at));
        Beaten {
            member: id.to_owned(),
            epoch: i32::try_from(row.epoch).unwrap_or(i32::MAX),
            heartbeat_ms: if waits { every / HURRY } else { every },
            assignment: row.held.partitions(),
            changed,
            line: row.line,
        }
    }

    pub(crate) fn due_ms(&self) -> Option<u64> {
        self.members.values().map(Member::due_ms).min()
    }

    pub(crate) fn describe(&self, epoch: u32) -> Description {
        let settled = |member: &Member| {
            member.row.epoch == epoch && member.row.held.partitions() == member.row.target
        };
        let state = match self.members.values().all(settled) {
            _ if self.members.is_empty() => State::Empty,
            true => State::Stable,
            false => State::Reconciling,
        };
        let describe = |(id, member): (&String, &Member)| Described {
            member: id.clone(),
            about: member.row.about.clone(),
            epoch: member.row.epoch,
            subscription: member.row.subscription.clone(),
            assignment: member.row.held.partitions(),
            target: member.row.target.clone(),
            ..Described::default()
        };
        let assignor = self.members.values().next().map(Member::assignor).unwrap_or_default();
        Description {
            kind: Kind::Consumer,
            state,
            epoch,
            protocol_type: "consumer".to_owned(),
            protocol: assignor.name().to_owned(),
            members: self.members.iter().map(describe).collect(),
        }
    }
}
