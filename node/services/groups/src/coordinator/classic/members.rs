//! Members of a classic group, and the selection of the group's protocol.

use std::collections::BTreeSet;

use kontiki_storage::id::TopicId;

use crate::coordinator::classic::ClassicGroup;
use crate::coordinator::consumer_protocol::{
    ClassicAssignment, ClassicSubscription, PROTOCOL_TYPE,
};
use crate::coordinator::context::{Context, Token, Topics};
use crate::coordinator::messages::{Committer, GroupRejection, JoinRequest};
use crate::coordinator::partitions::Partitions;
use crate::coordinator::session::SessionTimer;
use crate::coordinator::stored::StoredClassicMember;

/// A member: its stored row and the state that exists only in the coordinator's memory.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) row: StoredClassicMember,
    /// Whether the member belongs to the last completed generation.
    pub(super) in_generation: bool,
    /// Whether this is a static member that missed the last rebalance and is expected to return.
    pub(super) is_absent: bool,
    /// The member's pending join request, which waits for the other members.
    pub(super) joining: Option<Token>,
    /// The member's pending sync request, which waits for the leader's assignments.
    pub(super) syncing: Option<Token>,
    session: SessionTimer,
}

impl Member {
    pub(super) fn new(join: JoinRequest, token: Token, now: u64) -> Self {
        let JoinRequest { info, session_ms, rebalance_ms, protocols, .. } = join;
        let (assignment, generation) = (Vec::new(), None);
        let row = StoredClassicMember {
            info,
            session_ms,
            rebalance_ms,
            protocols,
            assignment,
            generation,
            silence: None,
        };
        let mut member = Self::load(row, now);
        (member.in_generation, member.joining) = (false, Some(token));
        member
    }

    pub(super) fn load(row: StoredClassicMember, now: u64) -> Self {
        let session = SessionTimer::start(now, row.session_ms, row.silence);
        let (in_generation, is_absent) = (true, false);
        Self { row, in_generation, is_absent, joining: None, syncing: None, session }
    }

    pub(super) fn update(&mut self, join: JoinRequest, now: u64) {
        let JoinRequest { info, session_ms, rebalance_ms, protocols, .. } = join;
        let row = &mut self.row;
        (row.info, row.protocols) = (info, protocols);
        (row.session_ms, row.rebalance_ms) = (session_ms, rebalance_ms);
        self.renew_session(now);
    }

    /// Whether a restarted static consumer can continue with this member's assignment. Only the
    /// topics are compared, because the rest of a subscription describes the previous process.
    pub(super) fn can_pass_assignment_to(&self, join: &JoinRequest) -> bool {
        let before = ClassicSubscription::of(&self.row.protocols);
        let (Some(before), Some(after)) = (before, ClassicSubscription::of(&join.protocols)) else {
            return self.row.protocols == join.protocols;
        };
        let assigned = ClassicAssignment::decode(&self.row.assignment);
        let assigned = assigned.map(|one| one.partitions).unwrap_or_default();
        // Partitions that a cooperative member had to revoke have no owner until the rebalance that
        // the previous process would have started.
        let was_revoking = before.owned.iter().any(|at| assigned.binary_search(at).is_err());
        before.topics == after.topics && !was_revoking
    }

    pub(super) fn renew_session(&mut self, now: u64) {
        self.session = SessionTimer::start(now, self.row.session_ms, None);
    }

    /// Returns the session's timer; `None` while a join or sync is pending.
    fn running_session(&self) -> Option<SessionTimer> {
        (self.joining.is_none() && self.syncing.is_none()).then_some(self.session)
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.running_session().map(|session| session.due_ms(self.row.silence))
    }

    /// Updates the row's silence, and returns whether the group must be stored.
    pub(super) fn update_silence(&mut self, now: u64) -> bool {
        let silence = self.running_session().and_then(|session| session.silence(now));
        std::mem::replace(&mut self.row.silence, silence) != silence && self.in_generation
    }

    pub(super) fn is_expired(&self, now: u64) -> bool {
        self.running_session().is_some_and(|session| session.is_expired(now))
    }

    /// Returns the member's metadata for `protocol`.
    pub(super) fn metadata_for(&self, protocol: &str) -> Vec<u8> {
        let known = self.row.protocols.iter().find(|one| one.name == protocol);
        known.map(|one| one.metadata.clone()).unwrap_or_default()
    }

    fn supports(&self, protocol: &str) -> bool {
        self.row.protocols.iter().any(|one| one.name == protocol)
    }
}

impl ClassicGroup {
    /// Whether a joining member has the group's protocol type and at least one protocol that all
    /// other members support.
    pub(super) fn is_compatible(&self, join: &JoinRequest) -> bool {
        let others = || self.members.iter().filter(|(id, _)| **id != join.member);
        let is_common = |protocol: &str| others().all(|(_, member)| member.supports(protocol));
        let same_type = others().next().is_none() || join.protocol_type == self.protocol_type;
        !join.protocol_type.is_empty()
            && same_type
            && join.protocols.iter().any(|protocol| is_common(&protocol.name))
    }

    /// Returns the protocol that most members prefer, among those that all members support.
    pub(super) fn select_protocol(&self) -> String {
        let is_common = |name: &str| self.members.values().all(|member| member.supports(name));
        let mut votes: Vec<(&str, usize)> = Vec::new();
        for member in self.members.values() {
            let Some(best) = member.row.protocols.iter().find(|one| is_common(&one.name)) else {
                continue;
            };
            match votes.iter_mut().find(|(name, _)| *name == best.name) {
                Some((_, count)) => *count += 1,
                None => votes.push((&best.name, 1)),
            }
        }
        // On a tie, the first protocol wins.
        let best = votes.iter().rev().max_by_key(|(_, count)| *count);
        best.map(|(name, _)| (*name).to_owned()).unwrap_or_default()
    }

    pub(crate) fn find_instance(&self, name: &str) -> Option<String> {
        let has = |instance: &Option<String>| instance.as_deref() == Some(name);
        let mut found = self.members.iter().filter(|(_, member)| has(&member.row.info.instance));
        found.next().map(|(id, _)| id.clone())
    }

    /// Checks that `id` is a member and that no newer member has taken its instance id.
    pub(crate) fn check_member(
        &self,
        id: &str,
        instance: Option<&str>,
    ) -> Result<(), GroupRejection> {
        if let Some(other) = instance.and_then(|name| self.find_instance(name))
            && other != id
        {
            return Err(GroupRejection::InstanceFenced);
        }
        if self.members.contains_key(id) { Ok(()) } else { Err(GroupRejection::UnknownMember) }
    }

    /// Checks that a member commits offsets in its current generation.
    pub(crate) fn check_generation(
        &self,
        by: &Committer,
        generation: u32,
    ) -> Result<(), GroupRejection> {
        let own = self.members.get(&by.member).and_then(|member| member.row.generation);
        let is_current = by.epoch == Some(own.unwrap_or(generation));
        if is_current { Ok(()) } else { Err(GroupRejection::IllegalGeneration) }
    }

    /// Returns those of `partitions` whose topics a member subscribes to, or may subscribe to.
    pub(crate) fn find_subscribed(
        &self,
        mut partitions: Partitions,
        topics: &dyn Topics,
    ) -> Result<Partitions, GroupRejection> {
        if !self.is_empty() && self.protocol_type != PROTOCOL_TYPE {
            return Err(GroupRejection::NotEmpty);
        }
        let mut names = BTreeSet::new();
        for member in self.members.values() {
            let Some(subscription) = ClassicSubscription::of(&member.row.protocols) else {
                return Ok(partitions);
            };
            names.extend(subscription.topics);
        }
        let subscribed: BTreeSet<TopicId> =
            names.into_iter().filter_map(|name| Some(topics.named(name)?.0)).collect();
        partitions.0.retain(|at| subscribed.contains(&at.topic));
        Ok(partitions)
    }

    /// Tells the members that wait for a join or sync response to join again.
    pub(crate) fn reject_pending_requests(&mut self, context: &mut Context<'_>) {
        for member in self.members.values_mut() {
            for token in member.joining.take().into_iter().chain(member.syncing.take()) {
                context.respond(token, Err(GroupRejection::Rebalancing));
            }
        }
    }

    pub(crate) fn check_size(&self, context: &Context<'_>) -> Result<(), GroupRejection> {
        if self.members.len() < context.limits.members_max {
            return Ok(());
        }
        Err(GroupRejection::Full)
    }

    /// Returns the longest rebalance timeout of any member.
    pub(super) fn rebalance_ms(&self) -> u64 {
        self.members.values().map(|member| u64::from(member.row.rebalance_ms)).max().unwrap_or(0)
    }
}
