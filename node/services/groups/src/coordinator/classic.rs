//! Kafka's classic group protocol, in which one member, the group leader, assigns the partitions.
//!
//! A rebalance is a barrier. When the last member has joined, all members receive the new
//! generation, and the leader also receives the member list. The leader then submits the
//! assignments, and each member receives its own. Members learn of a new rebalance from a heartbeat
//! response and rejoin.

mod members;

use std::collections::BTreeMap;

use kontiki_state::group::GroupKind;

use self::members::Member;
use crate::coordinator::consumer_protocol::PROTOCOL_TYPE;
use crate::coordinator::context::{Context, Token};
use crate::coordinator::messages::{
    ClassicHeartbeat, Committer, CoordinatorResponse, GroupDescription, GroupRejection, GroupState,
    JoinRequest, JoinResponse, JoinedMember, LeavingMember, MemberDescription, SyncRequest,
    SyncResponse,
};
use crate::coordinator::stored::StoredClassic;

/// Maximum time that a rebalance waits for a client that received a member id but has not joined
/// with it yet.
const PENDING_MEMBER_WAIT_MS: u64 = 1_000;
/// Each new member extends the delay of a group's first rebalance, up to this multiple of the
/// initial delay.
const INITIAL_DELAY_FACTOR: u64 = 10;

/// The state of a group that uses the classic protocol.
#[derive(Debug, Default)]
pub(crate) struct ClassicGroup {
    protocol_type: String,
    protocol: String,
    leader: String,
    members: BTreeMap<String, Member>,
    phase: Phase,
    /// Member ids that were issued to clients that have not joined with them yet.
    pending: BTreeMap<String, PendingMember>,
}

#[derive(Debug, Clone, Copy)]
struct PendingMember {
    /// Time until which a rebalance waits for this client to join. `None` after that time.
    expected_until: Option<u64>,
    /// Time at which the member id expires.
    valid_until: u64,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    #[default]
    Empty,
    /// Waiting for members to join, at most until `until`. A group's first rebalance is delayed to
    /// let more members join: `initial_delay` holds the current and the latest possible end of that
    /// delay.
    Joining {
        until: u64,
        initial_delay: Option<(u64, u64)>,
    },
    /// Waiting for the sync requests of the leader and the other members, until the deadline.
    Syncing {
        until: u64,
    },
    Stable,
}

impl ClassicGroup {
    pub(crate) fn load(stored: StoredClassic, now: u64) -> Self {
        let StoredClassic { protocol_type, protocol, leader, stable, members } = stored;
        let members: BTreeMap<String, Member> =
            members.into_iter().map(|(id, row)| (id, Member::load(row, now))).collect();
        let mut group = Self { protocol_type, protocol, leader, members, ..Self::default() };
        group.phase = match (group.members.is_empty(), stable) {
            (true, _) => Phase::Empty,
            (false, true) => Phase::Stable,
            (false, false) => {
                Phase::Joining { until: now + group.rebalance_ms(), initial_delay: None }
            }
        };
        group
    }

    /// Returns the members of the last generation for storage. Members that joined since are
    /// omitted and must rejoin after a failover.
    pub(crate) fn stored(&self) -> StoredClassic {
        let members = self.members.iter().filter(|(_, member)| member.in_generation);
        StoredClassic {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            stable: self.phase == Phase::Stable,
            members: members.map(|(id, member)| (id.clone(), member.row.clone())).collect(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(crate) fn join(&mut self, context: &mut Context<'_>, token: Token, join: JoinRequest) {
        match self.try_join(context, token, join) {
            // The response is deferred until the other members have joined.
            Ok(None) => self.try_complete_join(context),
            Ok(Some(response)) => context.respond(token, Ok(response)),
            Err(rejection) => context.respond(token, Err(rejection)),
        }
    }

    fn try_join(
        &mut self,
        context: &mut Context<'_>,
        token: Token,
        join: JoinRequest,
    ) -> Result<Option<CoordinatorResponse>, GroupRejection> {
        let limits = context.limits;
        limits.check_session(join.session_ms)?;
        if !self.is_compatible(&join) {
            return Err(GroupRejection::InconsistentProtocol);
        }
        let known = join.info.instance.as_deref().and_then(|name| self.find_instance(name));
        match (join.member.clone(), known) {
            (id, Some(previous)) if id.is_empty() => {
                Ok(self.replace_static_member(context, token, &previous, join))
            }
            (id, Some(other)) if id != other => Err(GroupRejection::InstanceFenced),
            (id, None) if id.is_empty() => {
                let id = context.new_id(&join.info);
                if !join.require_member_id || join.info.instance.is_some() {
                    return self.add_member(context, token, id, join);
                }
                self.check_size(context)?;
                if self.pending.len() >= limits.members_max {
                    return Err(GroupRejection::Full);
                }
                let now = context.now();
                let pending = PendingMember {
                    expected_until: Some(now + PENDING_MEMBER_WAIT_MS),
                    valid_until: now + u64::from(join.session_ms),
                };
                self.pending.insert(id.clone(), pending);
                Ok(Some(CoordinatorResponse::MemberIdRequired(id)))
            }
            (id, _) if self.pending.remove(&id).is_some() => {
                self.add_member(context, token, id, join)
            }
            (id, _) if self.members.contains_key(&id) => Ok(self.rejoin(context, token, &id, join)),
            (_, _) => Err(GroupRejection::UnknownMember),
        }
    }

    /// Adds a new member and starts a rebalance.
    fn add_member(
        &mut self,
        context: &mut Context<'_>,
        token: Token,
        id: String,
        join: JoinRequest,
    ) -> Result<Option<CoordinatorResponse>, GroupRejection> {
        self.check_size(context)?;
        if self.members.is_empty() {
            self.protocol_type.clone_from(&join.protocol_type);
        }
        self.members.insert(id, Member::new(join, token, context.now()));
        self.start_rebalance(context);
        Ok(None)
    }

    /// Handles a join from an existing member, which is rejoining for a rebalance or has changed
    /// its protocols.
    fn rejoin(
        &mut self,
        context: &mut Context<'_>,
        token: Token,
        id: &str,
        join: JoinRequest,
    ) -> Option<CoordinatorResponse> {
        let is_leader = self.leader == id;
        let member = self.members.get_mut(id).expect("the caller checked that the member exists");
        let is_same = member.row.protocols == join.protocols;
        member.update(join, context.now());
        let skips_rebalance = match self.phase {
            Phase::Joining { .. } | Phase::Empty => false,
            // An unchanged join request is a retry after a lost response, so it needs no new
            // rebalance.
            Phase::Syncing { .. } => is_same,
            Phase::Stable => is_same && !is_leader,
        };
        if skips_rebalance {
            return Some(CoordinatorResponse::Joined(self.join_response(*context.epoch, id)));
        }
        if let Some(previous) = member.joining.replace(token) {
            context.respond(previous, Err(GroupRejection::Rebalancing));
        }
        self.start_rebalance(context);
        None
    }

    /// Handles a static member that rejoins without a member id: replaces its previous entry.
    fn replace_static_member(
        &mut self,
        context: &mut Context<'_>,
        token: Token,
        previous: &str,
        join: JoinRequest,
    ) -> Option<CoordinatorResponse> {
        let id = context.new_id(&join.info);
        let mut member =
            self.members.remove(previous).expect("the caller checked that the member exists");
        for deferred in member.joining.take().into_iter().chain(member.syncing.take()) {
            context.respond(deferred, Err(GroupRejection::InstanceFenced));
        }
        let keeps_assignment = member.in_generation
            && (self.protocol_type != PROTOCOL_TYPE || member.can_pass_assignment_to(&join));
        let can_skip_assignment = join.can_skip_assignment;
        member.update(join, context.now());
        let was_leader = self.leader == previous;
        self.members.insert(id.clone(), member);
        if was_leader {
            self.leader.clone_from(&id);
        }
        *context.changed = true;
        if self.phase == Phase::Stable
            && keeps_assignment
            && self.select_protocol() == self.protocol
        {
            let mut joined = self.join_response(*context.epoch, &id);
            joined.skip_assignment = was_leader && can_skip_assignment;
            if was_leader && !can_skip_assignment {
                // An older client that is named as the leader would compute assignments, which a
                // stable group ignores. Naming its old member id makes it act as a follower.
                (joined.leader, joined.members) = (previous.to_owned(), Vec::new());
            }
            return Some(CoordinatorResponse::Joined(joined));
        }
        self.members.get_mut(&id).expect("the member was just inserted").joining = Some(token);
        self.start_rebalance(context);
        None
    }

    /// Starts a rebalance, in which all members must rejoin.
    fn start_rebalance(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        let delay_ms = u64::from(context.limits.first_wait_ms);
        let initial_delay = match self.phase {
            Phase::Empty => Some((now + delay_ms, now + delay_ms * INITIAL_DELAY_FACTOR)),
            // Another member joined during the initial delay: extend the delay.
            Phase::Joining { initial_delay: Some((_, last)), .. } => {
                Some(((now + delay_ms).min(last), last))
            }
            Phase::Joining { .. } => return,
            Phase::Syncing { .. } | Phase::Stable => None,
        };
        let was_stable = self.phase == Phase::Stable;
        for member in self.members.values_mut() {
            if let Some(token) = member.syncing.take() {
                // Renew the session: the member could not send heartbeats while it waited for its
                // `SyncGroup` response.
                member.renew_session(now);
                context.respond(token, Err(GroupRejection::Rebalancing));
            }
        }
        self.phase = Phase::Joining { until: now + self.rebalance_ms(), initial_delay };
        // Persist that a rebalance has begun, so that the next coordinator does not consider the
        // group stable after a failover.
        *context.changed |= was_stable;
    }

    /// Completes the join phase if all members have joined or the rebalance timeout has expired.
    fn try_complete_join(&mut self, context: &mut Context<'_>) {
        let Phase::Joining { until, initial_delay } = self.phase else { return };
        let now = context.now();
        let is_late = now >= until;
        let is_delayed = initial_delay.is_some_and(|(first, _)| now < first);
        let is_expected = self.pending.values().any(|one| Some(now) < one.expected_until);
        let all_joined = self.members.values().all(|member| member.joining.is_some());
        if !is_late && (is_delayed || is_expected || !all_joined) {
            return;
        }
        // A static member that has not rejoined stays until its session times out.
        self.members
            .retain(|_, member| member.joining.is_some() || member.row.info.instance.is_some());
        if self.members.is_empty() {
            return self.become_empty(context);
        }
        let Some((first, _)) = self.members.iter().find(|(_, one)| one.joining.is_some()) else {
            self.phase = Phase::Joining { until: now + self.rebalance_ms(), initial_delay: None };
            return;
        };
        let is_leader = self.members.get(&self.leader).is_some_and(|one| one.joining.is_some());
        if !is_leader {
            self.leader.clone_from(first);
        }
        self.protocol = self.select_protocol();
        self.phase = Phase::Syncing { until: now + self.rebalance_ms() };
        context.next_epoch();
        let mut deferred = Vec::new();
        for (id, member) in &mut self.members {
            (member.in_generation, member.is_absent) = (true, member.joining.is_none());
            member.row.assignment.clear();
            member.row.generation = None;
            if let Some(token) = member.joining.take() {
                member.renew_session(now);
                deferred.push((token, id.clone()));
            }
        }
        for (token, id) in deferred {
            let joined = self.join_response(*context.epoch, &id);
            context.respond(token, Ok(CoordinatorResponse::Joined(joined)));
        }
    }

    /// Marks the group as empty after its last member has left.
    fn become_empty(&mut self, context: &mut Context<'_>) {
        self.phase = Phase::Empty;
        self.protocol.clear();
        self.leader.clear();
        context.next_epoch();
    }

    pub(crate) fn sync(&mut self, context: &mut Context<'_>, token: Token, sync: SyncRequest) {
        match self.try_sync(context, token, sync) {
            Ok(None) => {}
            Ok(Some(response)) => context.respond(token, Ok(response)),
            Err(rejection) => context.respond(token, Err(rejection)),
        }
    }

    fn try_sync(
        &mut self,
        context: &mut Context<'_>,
        token: Token,
        sync: SyncRequest,
    ) -> Result<Option<CoordinatorResponse>, GroupRejection> {
        self.check_member(&sync.member, sync.instance.as_deref())?;
        let now = context.now();
        self.members
            .get_mut(&sync.member)
            .expect("the member was checked above")
            .renew_session(now);
        self.check_not_joining(&sync.member, sync.generation, *context.epoch)?;
        if sync.generation != *context.epoch {
            return Err(GroupRejection::IllegalGeneration);
        }
        let differs = |sent: &Option<String>, is: &str| sent.as_deref().is_some_and(|it| it != is);
        if differs(&sync.protocol_type, &self.protocol_type)
            || differs(&sync.protocol, &self.protocol)
        {
            return Err(GroupRejection::InconsistentProtocol);
        }
        if self.phase == Phase::Stable {
            return Ok(Some(CoordinatorResponse::Synced(self.sync_response(&sync.member))));
        }
        let member = self.members.get_mut(&sync.member).expect("the member was checked above");
        if let Some(previous) = member.syncing.replace(token) {
            context.respond(previous, Err(GroupRejection::Rebalancing));
        }
        if sync.member != self.leader {
            return Ok(None);
        }
        for assigned in sync.assignments {
            if let Some(member) = self.members.get_mut(&assigned.member) {
                member.row.assignment = assigned.assignment;
            }
        }
        self.phase = Phase::Stable;
        *context.changed = true;
        let deferred: Vec<(Token, String)> = self
            .members
            .iter_mut()
            .filter_map(|(id, member)| Some((member.syncing.take()?, id.clone())))
            .collect();
        for (token, id) in deferred {
            self.members.get_mut(&id).expect("the id comes from the member map").renew_session(now);
            context.respond(token, Ok(CoordinatorResponse::Synced(self.sync_response(&id))));
        }
        Ok(None)
    }

    pub(crate) fn heartbeat(
        &mut self,
        context: &Context<'_>,
        request: &ClassicHeartbeat,
    ) -> Result<(), GroupRejection> {
        self.check_member(&request.member, request.instance.as_deref())?;
        let member = self.members.get_mut(&request.member).expect("the member was checked above");
        member.renew_session(context.now());
        self.check_not_joining(&request.member, request.generation, *context.epoch)?;
        if request.generation == *context.epoch {
            Ok(())
        } else {
            Err(GroupRejection::IllegalGeneration)
        }
    }

    /// Makes a member rejoin during the join phase. One that has missed a generation must first
    /// learn that it has lost its partitions.
    fn check_not_joining(&self, id: &str, sent: u32, epoch: u32) -> Result<(), GroupRejection> {
        if !matches!(self.phase, Phase::Joining { .. }) {
            return Ok(());
        }
        let own = self.members.get(id).and_then(|member| member.row.generation);
        let is_current = sent == own.unwrap_or(epoch);
        Err(if is_current {
            GroupRejection::Rebalancing
        } else {
            GroupRejection::IllegalGeneration
        })
    }

    pub(crate) fn leave(
        &mut self,
        context: &mut Context<'_>,
        leaving: &LeavingMember,
    ) -> Result<(), GroupRejection> {
        let instance = leaving.instance.as_deref();
        let id = match (leaving.member.as_str(), instance) {
            ("", Some(name)) => self.find_instance(name).ok_or(GroupRejection::UnknownMember)?,
            (id, _) => {
                if self.pending.remove(id).is_some() {
                    self.try_complete_join(context);
                    return Ok(());
                }
                self.check_member(id, instance)?;
                id.to_owned()
            }
        };
        self.remove(context, &id);
        Ok(())
    }

    fn remove(&mut self, context: &mut Context<'_>, id: &str) {
        let Some(mut member) = self.members.remove(id) else { return };
        for deferred in member.joining.take().into_iter().chain(member.syncing.take()) {
            context.respond(deferred, Err(GroupRejection::UnknownMember));
        }
        *context.changed |= member.in_generation;
        if self.members.is_empty() {
            self.become_empty(context);
            return;
        }
        self.start_rebalance(context);
        self.try_complete_join(context);
    }

    pub(crate) fn check_commit(
        &mut self,
        context: &Context<'_>,
        by: &Committer,
    ) -> Result<(), GroupRejection> {
        self.check_member(&by.member, by.instance.as_deref())?;
        let member = self.members.get_mut(&by.member).expect("the member was checked above");
        member.renew_session(context.now());
        self.check_generation(by, *context.epoch)?;
        // Commits are allowed in the join phase, so that a member can commit before it rejoins.
        if matches!(self.phase, Phase::Syncing { .. }) {
            return Err(GroupRejection::Rebalancing);
        }
        Ok(())
    }

    pub(crate) fn tick(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        self.pending.retain(|_, one| now < one.valid_until);
        // Clear expired deadlines, so that they do not trigger another tick.
        for one in self.pending.values_mut() {
            one.expected_until.take_if(|until| *until <= now);
        }
        if let Phase::Joining { initial_delay, .. } = &mut self.phase {
            initial_delay.take_if(|(first, _)| *first <= now);
        }
        let expired = self.members.iter().filter(|(_, member)| member.is_expired(now));
        let expired: Vec<String> = expired.map(|(id, _)| id.clone()).collect();
        for id in expired {
            self.remove(context, &id);
        }
        if let Phase::Syncing { until } = self.phase
            && now >= until
        {
            // The leader sent no assignments in time: remove the members that have not synced.
            let is_late = |member: &Member| member.syncing.is_none() && !member.is_absent;
            let late = self.members.iter().filter(|(_, member)| is_late(member));
            let late: Vec<String> = late.map(|(id, _)| id.clone()).collect();
            for id in late {
                self.remove(context, &id);
            }
        }
        self.try_complete_join(context);
    }

    /// Updates the silence in the members' rows, and returns whether it must be stored.
    pub(crate) fn update_silence(&mut self, now: u64) -> bool {
        self.members.values_mut().fold(false, |changed, it| it.update_silence(now) | changed)
    }

    pub(crate) fn due_ms(&self) -> Option<u64> {
        let members = self.members.values().filter_map(Member::due_ms);
        let phase = match self.phase {
            Phase::Empty | Phase::Stable => None,
            Phase::Joining { until, initial_delay: Some((first, _)) } => Some(until.min(first)),
            Phase::Joining { until, .. } | Phase::Syncing { until } => Some(until),
        };
        let pending = self.pending.values();
        let pending = pending.map(|one| one.expected_until.unwrap_or(one.valid_until));
        members.chain(phase).chain(pending).min()
    }

    pub(crate) fn describe(&self, epoch: u32) -> GroupDescription {
        let state = match self.phase {
            Phase::Empty => GroupState::Empty,
            Phase::Joining { .. } => GroupState::Joining,
            Phase::Syncing { .. } => GroupState::Syncing,
            Phase::Stable => GroupState::Stable,
        };
        let describe = |(id, member): (&String, &Member)| MemberDescription {
            member: id.clone(),
            info: member.row.info.clone(),
            epoch,
            metadata: member.metadata_for(&self.protocol),
            encoded_assignment: member.row.assignment.clone(),
            ..MemberDescription::default()
        };
        GroupDescription {
            kind: GroupKind::Classic,
            state,
            epoch,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            members: self.members.iter().map(describe).collect(),
        }
    }

    fn join_response(&self, generation: u32, id: &str) -> JoinResponse {
        let peer = |(id, member): (&String, &Member)| JoinedMember {
            member: id.clone(),
            instance: member.row.info.instance.clone(),
            metadata: member.metadata_for(&self.protocol),
        };
        let is_leader = self.leader == id;
        JoinResponse {
            generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            member: id.to_owned(),
            members: if is_leader { self.members.iter().map(peer).collect() } else { Vec::new() },
            skip_assignment: false,
        }
    }

    fn sync_response(&self, id: &str) -> SyncResponse {
        SyncResponse {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment: self.members[id].row.assignment.clone(),
        }
    }
}
