//! Members that use the classic protocol in a group with server-side assignment.
//!
//! There is no barrier and no group leader. A join reports the member's partitions and performs one
//! step of reconciliation, and the following sync returns the result. A heartbeat tells the member
//! to rejoin when another step is possible. Its generation is its member epoch.

use super::ConsumerGroup;
use super::members::Member;
use crate::coordinator::consumer_protocol::{
    ClassicSubscription, PROTOCOL_TYPE, encode_assignment, resolve,
};
use crate::coordinator::context::Context;
use crate::coordinator::messages::{
    ClassicHeartbeat, CoordinatorResponse, GroupRejection, JoinRequest, JoinResponse, Subscription,
    SyncRequest, SyncResponse,
};

impl ConsumerGroup {
    pub(crate) fn has_classic_members(&self) -> bool {
        self.members.values().any(Member::is_classic)
    }

    pub(crate) fn has_only_classic_members(&self) -> bool {
        !self.is_empty() && self.members.values().all(Member::is_classic)
    }

    pub(crate) fn has_grpc_members(&self) -> bool {
        self.members.values().any(|member| member.row.connection > 0)
    }

    pub(crate) fn classic_join(
        &mut self,
        context: &mut Context<'_>,
        join: JoinRequest,
    ) -> Result<CoordinatorResponse, GroupRejection> {
        context.limits.check_session(join.session_ms)?;
        let subscription = ClassicSubscription::of(&join.protocols)
            .filter(|_| self.is_compatible(&join))
            .ok_or(GroupRejection::InconsistentProtocol)?;
        let is_static = join.info.instance.is_some();
        let (id, is_new) = if join.member.is_empty() {
            let id = context.new_id(&join.info);
            if join.require_member_id && !is_static {
                return Ok(CoordinatorResponse::MemberIdRequired(id));
            }
            (id, true)
        } else {
            // Issued ids are not recorded, so an unknown id joins as a new member. A client that
            // still has partitions was removed instead, and must learn that it has lost them.
            let is_new = !is_static
                && subscription.owned.is_empty()
                && !self.members.contains_key(&join.member);
            (join.member.clone(), is_new)
        };
        if is_new {
            self.add_member(context, &id, &join.info, true)?;
        } else {
            self.classic_member(&id, join.info.instance.as_deref())?;
        }
        let owned = resolve(&subscription.owned, context.env.topics);
        let subscription = Subscription { topics: subscription.topic_names(), pattern: None };
        let protocol = join.protocols.first().map(|one| one.name.clone()).unwrap_or_default();

        let row = &mut self.members.get_mut(&id).expect("the member was added or checked").row;
        let changed = row.assignor.take().is_some() || row.subscription != subscription;
        (row.session_ms, row.rebalance_ms) = (join.session_ms, join.rebalance_ms);
        (row.subscription, row.classic_protocols) = (subscription, Some(join.protocols));
        // The member has stopped reading what it does not report. It gets such a partition anew, so
        // that its earlier commits are fenced, and only if no other member claims it.
        row.assigned.0.retain(|at, _| owned.0.contains(at));
        let reported = (row.epoch.cast_signed(), &owned);
        *context.changed = true;
        self.refresh_topics(context, changed)?;
        self.reconcile(context, &id, Some(reported));

        let member = self.members.get_mut(&id).expect("the member was added or checked");
        member.record_heartbeat(context.now());
        member.start_rebalance_timeout(context.now());
        Ok(CoordinatorResponse::Joined(JoinResponse {
            generation: member.row.epoch,
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocol,
            leader: String::new(),
            member: id,
            members: Vec::new(),
            skip_assignment: false,
        }))
    }

    pub(crate) fn classic_sync(
        &mut self,
        context: &Context<'_>,
        sync: &SyncRequest,
    ) -> Result<SyncResponse, GroupRejection> {
        let member = self.classic_member(&sync.member, sync.instance.as_deref())?;
        member.record_heartbeat(context.now());
        if sync.generation != member.row.epoch {
            return Err(GroupRejection::IllegalGeneration);
        }
        let mut supported = member.row.classic_protocols.iter().flatten();
        let protocol = supported
            .find(|one| sync.protocol.as_ref().is_none_or(|name| *name == one.name))
            .filter(|_| sync.protocol_type.as_deref().is_none_or(|name| name == PROTOCOL_TYPE))
            .map(|one| one.name.clone())
            .ok_or(GroupRejection::InconsistentProtocol)?;
        // A member that must revoke partitions stays in its epoch, and needs this response to learn
        // which ones.
        if member.row.revoking.0.is_empty() {
            if member.row.epoch != *context.epoch {
                member.start_rebalance_timeout(context.now());
                return Err(GroupRejection::Rebalancing);
            }
            member.revoke_until = None;
        }
        let assignment = encode_assignment(&member.row.assigned.partitions(), context.env.topics);
        Ok(SyncResponse { protocol_type: PROTOCOL_TYPE.to_owned(), protocol, assignment })
    }

    pub(crate) fn classic_heartbeat(
        &mut self,
        context: &Context<'_>,
        request: &ClassicHeartbeat,
    ) -> Result<(), GroupRejection> {
        let must_rejoin = self.must_rejoin(&request.member, *context.epoch);
        let member = self.classic_member(&request.member, request.instance.as_deref())?;
        member.record_heartbeat(context.now());
        if request.generation != member.row.epoch {
            return Err(GroupRejection::IllegalGeneration);
        }
        if must_rejoin {
            member.start_rebalance_timeout(context.now());
            return Err(GroupRejection::Rebalancing);
        }
        Ok(())
    }

    /// Whether a join would move the member toward its target. An eager member stops reading for
    /// each join, so it waits until all the partitions that it lacks are free.
    fn must_rejoin(&self, id: &str, epoch: u32) -> bool {
        let Some(Member { row, .. }) = self.members.get(id) else { return false };
        let missing = || row.target.0.iter().filter(|at| !row.assigned.0.contains_key(at));
        row.epoch != epoch
            || !row.revoking.0.is_empty()
            || missing().next().is_some() && missing().all(|at| !self.is_owned_by_other(id, at))
    }

    /// Whether a joining consumer has a protocol that all other classic members support. The group
    /// needs one when it becomes a classic group again.
    fn is_compatible(&self, join: &JoinRequest) -> bool {
        let is_common = |name: &str| {
            let others = self.members.iter().filter(|(id, _)| **id != join.member);
            let mut lists = others.filter_map(|(_, member)| member.row.classic_protocols.as_ref());
            lists.all(|protocols| protocols.iter().any(|one| one.name == name))
        };
        join.protocol_type == PROTOCOL_TYPE && join.protocols.iter().any(|one| is_common(&one.name))
    }

    /// Returns the classic member with this id, unless a newer member has taken its instance id.
    fn classic_member(
        &mut self,
        id: &str,
        instance: Option<&str>,
    ) -> Result<&mut Member, GroupRejection> {
        if instance.and_then(|name| self.find_instance(name)).is_some_and(|other| other != id) {
            return Err(GroupRejection::InstanceFenced);
        }
        let member = self.members.get_mut(id).filter(|member| member.is_classic());
        member.ok_or(GroupRejection::UnknownMember)
    }

    /// Rejects a request of a static member that a classic member has replaced. Otherwise it would
    /// rejoin, and take the instance id back.
    pub(super) fn check_not_replaced(
        &self,
        id: &str,
        instance: Option<&str>,
    ) -> Result<(), GroupRejection> {
        if self.members.contains_key(id) {
            return Ok(());
        }
        let successor = instance.and_then(|name| self.find_instance(name));
        if successor.is_some_and(|other| self.members[&other].is_classic()) {
            return Err(GroupRejection::InstanceFenced);
        }
        Ok(())
    }
}
