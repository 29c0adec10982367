//! The coordinator of one group, which runs on the leader of the group's shard.

use kontiki_state::codec::Undecodable;
use kontiki_state::group::GroupKind;
use kontiki_state::mutant::{self, Mutant};

use crate::classic::ClassicGroup;
use crate::consumer::ConsumerGroup;
use crate::context::{Context, Environment, Limits, Token};
use crate::messages::{
    Committer, CoordinatorRequest, CoordinatorResponse, GroupDescription, GroupRejection,
    GroupState,
};
use crate::partitions::Partitions;
use crate::stored::StoredMembers;

/// The state machine of one consumer group. The caller must persist each state change before it
/// sends the resulting responses.
#[derive(Debug, Default)]
pub struct Coordinator {
    limits: Limits,
    epoch: u32,
    members: Members,
    changed: bool,
    responses: Vec<(Token, Result<CoordinatorResponse, GroupRejection>)>,
}

#[derive(Debug, Default)]
enum Members {
    #[default]
    Empty,
    Classic(ClassicGroup),
    Consumer(ConsumerGroup),
}

/// The coordinator's pending output: group state to store, and responses to send.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// Group state that must be stored before any response is sent.
    pub save: Option<StoredGroup>,
    /// Responses to send, each with the token of its request.
    pub responses: Vec<(Token, Result<CoordinatorResponse, GroupRejection>)>,
}

/// A group in its stored form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredGroup {
    /// Group type, which determines whether a member or the coordinator assigns partitions.
    pub kind: GroupKind,
    /// Generation of a classic group, otherwise the group epoch.
    pub epoch: u32,
    /// Number of members.
    pub members: u32,
    /// Protocol type of the group, such as `consumer` or `connect`.
    pub protocol: String,
    /// The encoded members.
    pub state: Vec<u8>,
}

impl Coordinator {
    /// Creates the coordinator of a new group.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Restores a coordinator from stored state. Every member's session timeout starts again.
    ///
    /// # Errors
    /// The bytes are corrupt or were written by a newer release.
    pub fn load(
        limits: Limits,
        epoch: u32,
        state: &[u8],
        now_ms: u64,
    ) -> Result<Self, Undecodable> {
        let members = match StoredMembers::decode(state)? {
            _ if mutant::is(Mutant::GroupForgetsMembers) => Members::Empty,
            StoredMembers::Empty => Members::Empty,
            StoredMembers::Classic(stored) => Members::Classic(ClassicGroup::load(stored, now_ms)),
            StoredMembers::Consumer(stored) => {
                Members::Consumer(ConsumerGroup::load(stored, now_ms))
            }
        };
        Ok(Self { limits, epoch, members, ..Self::default() })
    }

    /// Sets the heartbeat interval that later responses return to members.
    pub fn set_heartbeat_interval(&mut self, heartbeat_ms: u32) {
        self.limits.heartbeat_ms = heartbeat_ms;
    }

    /// Handles a request. Its response is returned by a later call of
    /// [`take_step`](Self::take_step), not necessarily the next one.
    pub fn handle(&mut self, env: &Environment<'_>, token: Token, request: CoordinatorRequest) {
        if let Err(rejection) = self.select_group_type(&request) {
            self.responses.push((token, Err(rejection)));
            return;
        }
        let description = matches!(request, CoordinatorRequest::Describe).then(|| self.describe());
        let Self { limits, epoch, members, changed, responses } = self;
        let mut context = Context { env, limits, epoch, changed, responses };
        let context = &mut context;
        match (request, members) {
            (CoordinatorRequest::Describe, _) => {
                let described = description.expect("computed above for a describe request");
                context.respond(token, Ok(CoordinatorResponse::Described(described)));
            }
            (CoordinatorRequest::Join(join), Members::Classic(group)) => {
                group.join(context, token, join)
            }
            (CoordinatorRequest::Sync(sync), Members::Classic(group)) => {
                group.sync(context, token, sync)
            }
            (CoordinatorRequest::ClassicHeartbeat(heartbeat), Members::Classic(group)) => {
                let result = group.heartbeat(context, &heartbeat);
                context.respond(token, result.map(|()| CoordinatorResponse::Done));
            }
            (CoordinatorRequest::Leave(leaving), Members::Classic(group)) => {
                let left = leaving.iter().map(|one| group.leave(context, one).err()).collect();
                context.respond(token, Ok(CoordinatorResponse::Left(left)));
            }
            (CoordinatorRequest::Leave(leaving), Members::Consumer(group)) => {
                let left = leaving.iter().map(|one| group.leave(context, one).err()).collect();
                context.respond(token, Ok(CoordinatorResponse::Left(left)));
            }
            (CoordinatorRequest::Leave(leaving), Members::Empty) => {
                let left = leaving.iter().map(|_| Some(GroupRejection::UnknownMember)).collect();
                context.respond(token, Ok(CoordinatorResponse::Left(left)));
            }
            (CoordinatorRequest::Heartbeat(heartbeat), Members::Consumer(group)) => {
                group.heartbeat(context, token, heartbeat);
            }
            (CoordinatorRequest::Commit { by, partitions }, members) => {
                let result = members.check_commit(context, &by, &partitions);
                context.respond(token, result.map(|()| CoordinatorResponse::Done));
            }
            (CoordinatorRequest::CheckEmpty, members) => {
                let result = if members.is_empty() {
                    Ok(CoordinatorResponse::Done)
                } else {
                    Err(GroupRejection::NotEmpty)
                };
                context.respond(token, result);
            }
            // The requester is not a member: the group is empty, or its type (classic or consumer)
            // does not match the request.
            (
                CoordinatorRequest::Join(_)
                | CoordinatorRequest::Sync(_)
                | CoordinatorRequest::ClassicHeartbeat(_)
                | CoordinatorRequest::Heartbeat(_),
                _,
            ) => {
                context.respond(token, Err(GroupRejection::UnknownMember));
            }
        }
    }

    /// Checks whether a transaction may commit offsets for these partitions (KIP-447). Unlike a
    /// plain commit, it is accepted in any phase of a rebalance, and from a client that names no
    /// member. It does not renew the member's session, because a producer sends it.
    ///
    /// # Errors
    /// The committer is not a member, or is out of date.
    pub fn check_transactional(
        &self,
        by: &Committer,
        partitions: &Partitions,
    ) -> Result<(), GroupRejection> {
        let names_member = !by.member.is_empty() || by.instance.is_some();
        if by.epoch.is_none() && (!names_member || self.is_empty()) {
            return Ok(());
        }
        match &self.members {
            Members::Empty => Err(GroupRejection::UnknownMember),
            Members::Classic(group) => {
                group.check_member(&by.member, by.instance.as_deref())?;
                let is_current = by.epoch == Some(self.epoch);
                if is_current { Ok(()) } else { Err(GroupRejection::IllegalGeneration) }
            }
            Members::Consumer(group) => group.check_transactional(by, partitions),
        }
    }

    /// Like [`check_transactional`](Self::check_transactional), for a unit of work. As in a plain
    /// commit, a client that names no member may commit only while the group is empty.
    ///
    /// # Errors
    /// The committer is not a member, or is out of date.
    pub fn check_unit(
        &self,
        by: &Committer,
        partitions: &Partitions,
    ) -> Result<(), GroupRejection> {
        if by.epoch.is_none() && by.member.is_empty() && !self.is_empty() {
            return Err(GroupRejection::NotEmpty);
        }
        self.check_transactional(by, partitions)
    }

    /// Processes timeouts and topic changes. Call it at the time that [`due_ms`](Self::due_ms)
    /// returns.
    pub fn tick(&mut self, env: &Environment<'_>) {
        let Self { limits, epoch, members, changed, responses } = self;
        let mut context = Context { env, limits, epoch, changed, responses };
        match members {
            Members::Empty => {}
            Members::Classic(group) => group.tick(&mut context),
            Members::Consumer(group) => group.tick(&mut context),
        }
    }

    /// Returns the time of the next timeout, if there is one.
    #[must_use]
    pub fn due_ms(&self) -> Option<u64> {
        match &self.members {
            Members::Empty => None,
            Members::Classic(group) => group.due_ms(),
            Members::Consumer(group) => group.due_ms(),
        }
    }

    /// Takes the group state to store and the responses to send. Send the responses only after the
    /// state is stored.
    pub fn take_step(&mut self) -> Step {
        let changed = std::mem::take(&mut self.changed);
        let responses = std::mem::take(&mut self.responses);
        Step { save: changed.then(|| self.to_stored()), responses }
    }

    /// Whether the group has no members.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the group in its stored form.
    #[must_use]
    pub fn to_stored(&self) -> StoredGroup {
        let (kind, members, protocol, stored) = match &self.members {
            Members::Empty => (GroupKind::Offsets, 0, String::new(), StoredMembers::Empty),
            Members::Classic(group) => {
                let stored = group.stored();
                let protocol = stored.protocol_type.clone();
                (GroupKind::Classic, stored.members.len(), protocol, StoredMembers::Classic(stored))
            }
            Members::Consumer(group) => {
                let (stored, protocol) = (group.stored(), "consumer".to_owned());
                (
                    GroupKind::Consumer,
                    stored.members.len(),
                    protocol,
                    StoredMembers::Consumer(stored),
                )
            }
        };
        let members = u32::try_from(members).unwrap_or(u32::MAX);
        StoredGroup { kind, epoch: self.epoch, members, protocol, state: stored.encode() }
    }

    /// Switches an empty group to the protocol of a joining member. Rejects a join whose protocol
    /// differs from that of the existing members.
    fn select_group_type(&mut self, request: &CoordinatorRequest) -> Result<(), GroupRejection> {
        let is_empty = self.members.is_empty();
        match (request, &self.members) {
            (CoordinatorRequest::Join(_), Members::Empty | Members::Consumer(_)) if is_empty => {
                self.members = Members::Classic(ClassicGroup::default());
            }
            (CoordinatorRequest::Heartbeat(heartbeat), Members::Empty | Members::Classic(_))
                if is_empty && heartbeat.epoch == 0 =>
            {
                self.members = Members::Consumer(ConsumerGroup::default());
            }
            (CoordinatorRequest::Join(_), Members::Consumer(_))
            | (CoordinatorRequest::Heartbeat(_), Members::Classic(_))
                if !is_empty =>
            {
                return Err(GroupRejection::InconsistentProtocol);
            }
            (_, _) => {}
        }
        Ok(())
    }

    /// Returns the group's state and members.
    #[must_use]
    pub fn describe(&self) -> GroupDescription {
        let epoch = self.epoch;
        match &self.members {
            Members::Empty => GroupDescription {
                kind: GroupKind::Offsets,
                state: GroupState::Empty,
                epoch,
                protocol_type: String::new(),
                protocol: String::new(),
                members: Vec::new(),
            },
            Members::Classic(group) => group.describe(epoch),
            Members::Consumer(group) => group.describe(epoch),
        }
    }
}

impl Members {
    fn is_empty(&self) -> bool {
        match self {
            Self::Empty => true,
            Self::Classic(group) => group.is_empty(),
            Self::Consumer(group) => group.is_empty(),
        }
    }

    fn check_commit(
        &mut self,
        context: &Context<'_>,
        by: &Committer,
        partitions: &Partitions,
    ) -> Result<(), GroupRejection> {
        if by.epoch.is_none() && by.member.is_empty() {
            return if self.is_empty() { Ok(()) } else { Err(GroupRejection::UnknownMember) };
        }
        match self {
            Self::Empty => Err(GroupRejection::UnknownMember),
            Self::Classic(group) => group.check_commit(context, by),
            Self::Consumer(group) => group.check_commit(context, by, partitions),
        }
    }
}
