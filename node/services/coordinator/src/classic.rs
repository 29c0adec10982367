//! Kafka's classic group protocol, in which one member, the group leader, assigns the partitions.
//!
//! A rebalance is a barrier. When the last member has joined, all members receive the new
//! generation, and the leader also receives the member list. The leader then submits the
//! assignments, and each member receives its own. Members learn of a new rebalance from a heartbeat
//! response and rejoin.

mod members;

use std::collections::BTreeMap;

use kontiki_state::group::Kind;

use self::members::Member;
use crate::ask::{
    Answer, Beat, Committer, Described, Description, Join, Joined, Leaver, Peer, Refusal, State,
    Sync, Synced,
};
use crate::context::{Context, Token};
use crate::stored::StoredClassic;

/// Maximum time that a rebalance waits for a client that received a member id but has not joined
/// with it yet.
const PROMISED_MS: u64 = 1_000;
/// Maximum total delay of a group's initial rebalance, as a multiple of the delay per new member.
const FIRST_WAITS: u64 = 10;

/// The state of a group that uses the classic protocol.
#[derive(Debug, Default)]
pub(crate) struct Classic {
    protocol_type: String,
    protocol: String,
    leader: String,
    members: BTreeMap<String, Member>,
    phase: Phase,
    /// Member ids that were issued to clients that have not joined with them yet.
    promised: BTreeMap<String, Promised>,
}

#[derive(Debug, Clone, Copy)]
struct Promised {
    /// Time until which a rebalance waits for this client; `None` once that time has passed.
    expected_until: Option<u64>,
    /// Time at which the member id expires.
    valid_until: u64,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    #[default]
    Empty,
    /// Waiting for members to join, until the rebalance deadline. The initial rebalance is also
    /// delayed for more members: `first_until` holds the current and the latest end of that delay.
    Joining {
        until: u64,
        first_until: Option<(u64, u64)>,
    },
    /// Waiting for the sync requests of the leader and the other members, until the deadline.
    Syncing {
        until: u64,
    },
    Stable,
}

impl Classic {
    pub(crate) fn load(stored: StoredClassic, now: u64) -> Self {
        let StoredClassic { protocol_type, protocol, leader, settled, members } = stored;
        let members: BTreeMap<String, Member> =
            members.into_iter().map(|(id, row)| (id, Member::load(row, now))).collect();
        let mut group = Self { protocol_type, protocol, leader, members, ..Self::default() };
        group.phase = match (group.members.is_empty(), settled) {
            (true, _) => Phase::Empty,
            (false, true) => Phase::Stable,
            (false, false) => {
                Phase::Joining { until: now + group.rebalance_ms(), first_until: None }
            }
        };
        group
    }

    /// Returns the members of the last generation for storage. Members that joined since are
    /// omitted and must rejoin after a failover.
    pub(crate) fn stored(&self) -> StoredClassic {
        let members = self.members.iter().filter(|(_, member)| member.takes_part);
        StoredClassic {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            settled: self.phase == Phase::Stable,
            members: members.map(|(id, member)| (id.clone(), member.row.clone())).collect(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(crate) fn join(&mut self, context: &mut Context<'_>, token: Token, join: Join) {
        match self.admit(context, token, join) {
            // The response is deferred until the other members have joined.
            Ok(None) => self.advance(context),
            Ok(Some(answer)) => context.answer(token, Ok(answer)),
            Err(refusal) => context.answer(token, Err(refusal)),
        }
    }

    fn admit(
        &mut self,
        context: &mut Context<'_>,
        token: Token,
        join: Join,
    ) -> Result<Option<Answer>, Refusal> {
        let limits = context.limits;
        if !(limits.session_min_ms..=limits.session_max_ms).contains(&join.session_ms) {
            return Err(Refusal::SessionTime);
        }
        if !self.understands(&join) {
            return Err(Refusal::OtherProtocol);
        }
        let known = join.about.instance.as_deref().and_then(|name| self.of_instance(name));
        match (join.member.clone(), known) {
            (id, Some(former)) if id.is_empty() => Ok(self.replace(context, token, &former, join)),
            (id, Some(other)) if id != other => Err(Refusal::InstanceFenced),
            (id, None) if id.is_empty() => {
                let id = context.new_id(&join.about);
                if !join.id_first || join.about.instance.is_some() {
                    return self.enter(context, token, id, join);
                }
                self.check_size(context)?;
                if self.promised.len() >= limits.members_max {
                    return Err(Refusal::Full);
                }
                let now = context.now();
                let promised = Promised {
                    expected_until: Some(now + PROMISED_MS),
                    valid_until: now + u64::from(join.session_ms),
                };
                self.promised.insert(id.clone(), promised);
                Ok(Some(Answer::TakeId(id)))
            }
            (id, _) if self.promised.remove(&id).is_some() => self.enter(context, token, id, join),
            (id, _) if self.members.contains_key(&id) => {
                Ok(self.join_again(context, token, &id, join))
            }
            (_, _) => Err(Refusal::UnknownMember),
        }
    }

    /// Adds a new member and starts a rebalance.
    fn enter(
        &mut self,
        context: &mut Context<'_>,
        token: Token,
        id: String,
        join: Join,
    ) -> Result<Option<Answer>, Refusal> {
        self.check_size(context)?;
        if self.members.is_empty() {
            self.protocol_type.clone_from(&join.protocol_type);
        }
        self.members.insert(id, Member::new(join, token, context.now()));
        self.begin(context);
        Ok(None)
    }

    /// Handles a join from an existing member, which is rejoining for a rebalance or has changed
    /// its protocols.
    fn join_again(
        &mut self,
        context: &mut Context<'_>,
        token: Token,
        id: &str,
        join: Join,
    ) -> Option<Answer> {
        let is_leader = self.leader == id;
        let member = self.members.get_mut(id).expect("the caller checked that the member exists");
        let is_same = member.row.protocols == join.protocols;
        member.update(join, context.now());
        let goes_on = match self.phase {
            Phase::Joining { .. } | Phase::Empty => false,
            // The client lost the previous join response.
            Phase::Syncing { .. } => is_same,
            Phase::Stable => is_same && !is_leader,
        };
        if goes_on {
            return Some(Answer::Joined(self.joined(*context.epoch, id)));
        }
        if let Some(former) = member.joining.replace(token) {
            context.answer(former, Err(Refusal::Rebalancing));
        }
        self.begin(context);
        None
    }

    /// Handles a static member that rejoins without a member id: replaces its previous entry.
    fn replace(
        &mut self,
        context: &mut Context<'_>,
        token: Token,
        former: &str,
        join: Join,
    ) -> Option<Answer> {
        let id = context.new_id(&join.about);
        let mut member =
            self.members.remove(former).expect("the caller checked that the member exists");
        for waiting in member.joining.take().into_iter().chain(member.syncing.take()) {
            context.answer(waiting, Err(Refusal::InstanceFenced));
        }
        let agreed = |protocols: &[crate::Protocol]| {
            protocols.iter().find(|one| one.name == self.protocol).cloned()
        };
        let is_same = agreed(&member.row.protocols) == agreed(&join.protocols);
        member.update(join, context.now());
        let goes_on = self.phase == Phase::Stable && is_same && member.takes_part;
        let was_leader = self.leader == former;
        self.members.insert(id.clone(), member);
        if was_leader {
            self.leader.clone_from(&id);
        }
        *context.changed = true;
        if goes_on {
            // Report the previous member id as the leader, so that the client fetches its existing
            // assignment and does not compute a new one.
            let joined = self.joined(*context.epoch, &id);
            let leader = if was_leader { former.to_owned() } else { joined.leader };
            return Some(Answer::Joined(Joined { leader, members: Vec::new(), ..joined }));
        }
        self.members.get_mut(&id).expect("the member was just inserted").joining = Some(token);
        self.begin(context);
        None
    }

    /// Starts a rebalance, in which all members must rejoin.
    fn begin(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        let first_wait = u64::from(context.limits.first_wait_ms);
        let first_until = match self.phase {
            Phase::Empty => Some((now + first_wait, now + first_wait * FIRST_WAITS)),
            // Another member joined during the initial delay: extend the delay.
            Phase::Joining { first_until: Some((_, last)), .. } => {
                Some(((now + first_wait).min(last), last))
            }
            Phase::Joining { .. } => return,
            Phase::Syncing { .. } | Phase::Stable => None,
        };
        let was_stable = self.phase == Phase::Stable;
        for member in self.members.values_mut() {
            if let Some(token) = member.syncing.take() {
                // The member could not send heartbeats while its sync was pending.
                member.hear(now);
                context.answer(token, Err(Refusal::Rebalancing));
            }
        }
        self.phase = Phase::Joining { until: now + self.rebalance_ms(), first_until };
        // Store the new phase: otherwise the next shard leader would consider the group stable.
        *context.changed |= was_stable;
    }

    /// Completes the join phase if all members have joined or the rebalance timeout has expired.
    fn advance(&mut self, context: &mut Context<'_>) {
        let Phase::Joining { until, first_until } = self.phase else { return };
        let now = context.now();
        let is_late = now >= until;
        let waits_for_first = first_until.is_some_and(|(first, _)| now < first);
        let is_expected = self.promised.values().any(|one| Some(now) < one.expected_until);
        let all_there = self.members.values().all(|member| member.joining.is_some());
        if !is_late && (waits_for_first || is_expected || !all_there) {
            return;
        }
        // A static member that has not rejoined stays until its session times out.
        self.members
            .retain(|_, member| member.joining.is_some() || member.row.about.instance.is_some());
        if self.members.is_empty() {
            return self.end(context);
        }
        let Some((first, _)) = self.members.iter().find(|(_, one)| one.joining.is_some()) else {
            self.phase = Phase::Joining { until: now + self.rebalance_ms(), first_until: None };
            return;
        };
        let leads = self.members.get(&self.leader).is_some_and(|one| one.joining.is_some());
        if !leads {
            self.leader.clone_from(first);
        }
        self.protocol = self.agreed();
        self.phase = Phase::Syncing { until: now + self.rebalance_ms() };
        context.next_epoch();
        let mut waiting = Vec::new();
        for (id, member) in &mut self.members {
            (member.takes_part, member.is_away) = (true, member.joining.is_none());
            member.row.assignment.clear();
            if let Some(token) = member.joining.take() {
                member.hear(now);
                waiting.push((token, id.clone()));
            }
        }
        for (token, id) in waiting {
            let joined = self.joined(*context.epoch, &id);
            context.answer(token, Ok(Answer::Joined(joined)));
        }
    }

    /// Marks the group as empty after its last member has left.
    fn end(&mut self, context: &mut Context<'_>) {
        self.phase = Phase::Empty;
        self.protocol.clear();
        self.leader.clear();
        context.next_epoch();
    }

    pub(crate) fn sync(&mut self, context: &mut Context<'_>, token: Token, sync: Sync) {
        match self.take_part(context, token, sync) {
            Ok(None) => {}
            Ok(Some(answer)) => context.answer(token, Ok(answer)),
            Err(refusal) => context.answer(token, Err(refusal)),
        }
    }

    fn take_part(
        &mut self,
        context: &mut Context<'_>,
        token: Token,
        sync: Sync,
    ) -> Result<Option<Answer>, Refusal> {
        self.check(&sync.member, sync.instance.as_deref())?;
        let now = context.now();
        self.members.get_mut(&sync.member).expect("the member was checked above").hear(now);
        if matches!(self.phase, Phase::Joining { .. }) {
            return Err(Refusal::Rebalancing);
        }
        if sync.generation != *context.epoch {
            return Err(Refusal::OldGeneration);
        }
        let differs = |said: &Option<String>, is: &str| said.as_deref().is_some_and(|it| it != is);
        if differs(&sync.protocol_type, &self.protocol_type)
            || differs(&sync.protocol, &self.protocol)
        {
            return Err(Refusal::OtherProtocol);
        }
        if self.phase == Phase::Stable {
            return Ok(Some(Answer::Synced(self.synced(&sync.member))));
        }
        let member = self.members.get_mut(&sync.member).expect("the member was checked above");
        if let Some(former) = member.syncing.replace(token) {
            context.answer(former, Err(Refusal::Rebalancing));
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
        let waiting: Vec<(Token, String)> = self
            .members
            .iter_mut()
            .filter_map(|(id, member)| Some((member.syncing.take()?, id.clone())))
            .collect();
        for (token, id) in waiting {
            self.members.get_mut(&id).expect("the id comes from the member map").hear(now);
            context.answer(token, Ok(Answer::Synced(self.synced(&id))));
        }
        Ok(None)
    }

    pub(crate) fn beat(&mut self, context: &Context<'_>, beat: &Beat) -> Result<(), Refusal> {
        self.check(&beat.member, beat.instance.as_deref())?;
        let member = self.members.get_mut(&beat.member).expect("the member was checked above");
        member.hear(context.now());
        if matches!(self.phase, Phase::Joining { .. }) {
            return Err(Refusal::Rebalancing);
        }
        if beat.generation == *context.epoch { Ok(()) } else { Err(Refusal::OldGeneration) }
    }

    pub(crate) fn leave(
        &mut self,
        context: &mut Context<'_>,
        leaver: &Leaver,
    ) -> Result<(), Refusal> {
        let instance = leaver.instance.as_deref();
        let id = match (leaver.member.as_str(), instance) {
            ("", Some(name)) => self.of_instance(name).ok_or(Refusal::UnknownMember)?,
            (id, _) => {
                if self.promised.remove(id).is_some() {
                    self.advance(context);
                    return Ok(());
                }
                self.check(id, instance)?;
                id.to_owned()
            }
        };
        self.remove(context, &id);
        Ok(())
    }

    fn remove(&mut self, context: &mut Context<'_>, id: &str) {
        let Some(mut member) = self.members.remove(id) else { return };
        for waiting in member.joining.take().into_iter().chain(member.syncing.take()) {
            context.answer(waiting, Err(Refusal::UnknownMember));
        }
        *context.changed |= member.takes_part;
        if self.members.is_empty() {
            self.end(context);
            return;
        }
        self.begin(context);
        self.advance(context);
    }

    pub(crate) fn may_commit(
        &mut self,
        context: &Context<'_>,
        by: &Committer,
    ) -> Result<(), Refusal> {
        self.check(&by.member, by.instance.as_deref())?;
        let member = self.members.get_mut(&by.member).expect("the member was checked above");
        member.hear(context.now());
        if by.epoch != Some(*context.epoch) {
            return Err(Refusal::OldGeneration);
        }
        // Commits are allowed in the join phase, so that a member can commit before it rejoins.
        if matches!(self.phase, Phase::Syncing { .. }) {
            return Err(Refusal::Rebalancing);
        }
        Ok(())
    }

    pub(crate) fn tick(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        self.promised.retain(|_, one| now < one.valid_until);
        // Clear expired deadlines, so that they do not trigger another tick.
        for one in self.promised.values_mut() {
            one.expected_until.take_if(|until| *until <= now);
        }
        if let Phase::Joining { first_until, .. } = &mut self.phase {
            first_until.take_if(|(first, _)| *first <= now);
        }
        let silent = self.members.iter().filter(|(_, member)| member.is_silent(now));
        let silent: Vec<String> = silent.map(|(id, _)| id.clone()).collect();
        for id in silent {
            self.remove(context, &id);
        }
        if let Phase::Syncing { until } = self.phase
            && now >= until
        {
            // The leader sent no assignments in time: remove the members that have not synced.
            let is_late = |member: &Member| member.syncing.is_none() && !member.is_away;
            let late = self.members.iter().filter(|(_, member)| is_late(member));
            let late: Vec<String> = late.map(|(id, _)| id.clone()).collect();
            for id in late {
                self.remove(context, &id);
            }
        }
        self.advance(context);
    }

    pub(crate) fn due_ms(&self) -> Option<u64> {
        let members = self.members.values().filter_map(Member::silent_at);
        let phase = match self.phase {
            Phase::Empty | Phase::Stable => None,
            Phase::Joining { until, first_until: Some((first, _)) } => Some(until.min(first)),
            Phase::Joining { until, .. } | Phase::Syncing { until } => Some(until),
        };
        let promised = self.promised.values();
        let promised = promised.map(|one| one.expected_until.unwrap_or(one.valid_until));
        members.chain(phase).chain(promised).min()
    }

    pub(crate) fn describe(&self, epoch: u32) -> Description {
        let state = match self.phase {
            Phase::Empty => State::Empty,
            Phase::Joining { .. } => State::Joining,
            Phase::Syncing { .. } => State::Syncing,
            Phase::Stable => State::Stable,
        };
        let describe = |(id, member): (&String, &Member)| Described {
            member: id.clone(),
            about: member.row.about.clone(),
            epoch,
            metadata: member.says_to(&self.protocol),
            assigned: member.row.assignment.clone(),
            ..Described::default()
        };
        Description {
            kind: Kind::Classic,
            state,
            epoch,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            members: self.members.iter().map(describe).collect(),
        }
    }

    fn joined(&self, generation: u32, id: &str) -> Joined {
        let peer = |(id, member): (&String, &Member)| Peer {
            member: id.clone(),
            instance: member.row.about.instance.clone(),
            metadata: member.says_to(&self.protocol),
        };
        let leads = self.leader == id;
        Joined {
            generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            member: id.to_owned(),
            members: if leads { self.members.iter().map(peer).collect() } else { Vec::new() },
        }
    }

    fn synced(&self, id: &str) -> Synced {
        Synced {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment: self.members[id].row.assignment.clone(),
        }
    }
}
