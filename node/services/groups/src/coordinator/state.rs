//! The coordinator of one group, which runs on the leader of the group's shard.

use kontiki_state::codec::Undecodable;
use kontiki_state::group::GroupKind;
use kontiki_state::mutant::{self, Mutant};

use crate::coordinator::classic::ClassicGroup;
use crate::coordinator::consumer::ConsumerGroup;
use crate::coordinator::context::{Context, Environment, Limits, Token, Topics};
use crate::coordinator::messages::{
    Committer, CoordinatorRequest, CoordinatorResponse, GroupDescription, GroupRejection,
    GroupState, Heartbeat, LeavingMember,
};
use crate::coordinator::migration;
use crate::coordinator::partitions::Partitions;
use crate::coordinator::stored::StoredMembers;

/// The state machine of one consumer group. The caller must persist each state change before it
/// sends the resulting responses.
#[derive(Debug, Default)]
pub struct Coordinator {
    limits: Limits,
    epoch: u32,
    members: Members,
    changed: bool,
    /// The time of the last request or tick.
    now_ms: u64,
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
    pub fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Restores a coordinator from stored state. Every member's session timeout starts again,
    /// less its stored silence.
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
        Ok(Self { limits, epoch, members, now_ms, ..Self::default() })
    }

    /// Makes a group without members, or one that was just loaded, a share group. It stays one, so
    /// the caller must pass no requests of other protocols.
    pub fn make_share(&mut self) {
        if !matches!(self.members, Members::Consumer(_)) {
            (self.members, self.changed) = (Members::Consumer(ConsumerGroup::default()), true);
        }
        if let Members::Consumer(group) = &mut self.members {
            group.is_share = true;
        }
    }

    /// Whether this is a share group.
    pub fn is_share(&self) -> bool {
        matches!(&self.members, Members::Consumer(group) if group.is_share)
    }

    /// Sets the session timeout of Kafka members, and the heartbeat interval. They
    /// apply to a member from its next heartbeat.
    pub fn set_timeouts(&mut self, session_ms: u32, heartbeat_ms: u32) {
        self.limits.session_ms = session_ms;
        self.limits.heartbeat_ms = heartbeat_ms;
    }

    /// Handles a request. Its response is returned by a later call of
    /// [`take_step`](Self::take_step), not necessarily the next one.
    pub fn handle(&mut self, env: &Environment<'_>, token: Token, request: CoordinatorRequest) {
        self.now_ms = env.now_ms;
        let Self { limits, epoch, members, changed, responses, .. } = self;
        let mut context = Context { env, limits, epoch, changed, responses };
        match members.select_type(&mut context, &request) {
            Ok(()) => members.handle(&mut context, token, request),
            Err(rejection) => context.respond(token, Err(rejection)),
        }
        members.downgrade(&mut context);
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
                group.check_generation(by, self.epoch)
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
        self.now_ms = env.now_ms;
        let Self { limits, epoch, members, changed, responses, .. } = self;
        let mut context = Context { env, limits, epoch, changed, responses };
        match members {
            Members::Empty => {}
            Members::Classic(group) => group.tick(&mut context),
            Members::Consumer(group) => group.tick(&mut context),
        }
        members.downgrade(&mut context);
    }

    /// Returns the time of the next timeout, if there is one.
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
        let has_new_silence = match &mut self.members {
            Members::Empty => false,
            Members::Classic(group) => group.update_silence(self.now_ms),
            Members::Consumer(group) => group.update_silence(self.now_ms),
        };
        let changed = std::mem::take(&mut self.changed) || has_new_silence;
        let responses = std::mem::take(&mut self.responses);
        Step { save: changed.then(|| self.to_stored()), responses }
    }

    /// Whether the group has no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the group in its stored form.
    pub fn to_stored(&self) -> StoredGroup {
        let (kind, members, protocol, stored) = match &self.members {
            Members::Empty => (GroupKind::Offsets, 0, String::new(), StoredMembers::Empty),
            Members::Classic(group) => {
                let stored = group.stored();
                let protocol = stored.protocol_type.clone();
                (GroupKind::Classic, stored.members.len(), protocol, StoredMembers::Classic(stored))
            }
            Members::Consumer(group) => {
                let (stored, (kind, protocol)) = (group.stored(), group.kind());
                (kind, stored.members.len(), protocol.to_owned(), StoredMembers::Consumer(stored))
            }
        };
        let members = u32::try_from(members).unwrap_or(u32::MAX);
        StoredGroup { kind, epoch: self.epoch, members, protocol, state: stored.encode() }
    }

    /// Returns the group's state and members.
    pub fn describe(&self) -> GroupDescription {
        self.members.describe(self.epoch)
    }
}

impl Members {
    /// Changes the group's type if a joining member needs that. Rejects a member that cannot share
    /// the group with the existing ones. Clients of the gRPC API never share one with classic
    /// members.
    fn select_type(
        &mut self,
        context: &mut Context<'_>,
        request: &CoordinatorRequest,
    ) -> Result<(), GroupRejection> {
        let is_empty = self.is_empty();
        match (request, &mut *self) {
            (CoordinatorRequest::Join(_), Self::Empty | Self::Consumer(_)) if is_empty => {
                *self = Self::Classic(ClassicGroup::default());
            }
            (CoordinatorRequest::Heartbeat(heartbeat), Self::Empty | Self::Classic(_))
                if is_empty && heartbeat.epoch == 0 =>
            {
                ConsumerGroup::check_settings(context, heartbeat)?;
                *self = Self::Consumer(ConsumerGroup::default());
            }
            (CoordinatorRequest::Join(_), Self::Consumer(group)) if group.has_grpc_members() => {
                return Err(GroupRejection::InconsistentProtocol);
            }
            (CoordinatorRequest::Heartbeat(heartbeat), Self::Consumer(group))
                if heartbeat.connection == Some(0) && group.has_classic_members() =>
            {
                return Err(GroupRejection::InconsistentProtocol);
            }
            (CoordinatorRequest::Heartbeat(heartbeat), Self::Classic(group)) if !is_empty => {
                if heartbeat.connection.is_some() {
                    return Err(GroupRejection::InconsistentProtocol);
                }
                let upgraded = Self::upgrade(context, group, heartbeat)?;
                *self = Self::Consumer(upgraded);
            }
            (_, _) => {}
        }
        Ok(())
    }

    /// Converts a classic group for a member that joins with `heartbeat`. A heartbeat that would be
    /// rejected leaves the group as it is.
    fn upgrade(
        context: &mut Context<'_>,
        group: &mut ClassicGroup,
        heartbeat: &Heartbeat,
    ) -> Result<ConsumerGroup, GroupRejection> {
        let instance = heartbeat.info.instance.as_deref();
        if heartbeat.epoch != 0 {
            group.check_member(&heartbeat.member, instance)?;
            return Err(GroupRejection::UnknownMember);
        }
        ConsumerGroup::check_settings(context, heartbeat)?;
        if instance.and_then(|name| group.find_instance(name)).is_none() {
            group.check_size(context)?;
        }
        let stored = migration::upgrade(group.stored(), *context.epoch, context.env.topics)
            .ok_or(GroupRejection::InconsistentProtocol)?;
        group.reject_pending_requests(context);
        *context.changed = true;
        Ok(ConsumerGroup::load(stored, context.now()))
    }

    /// Converts a consumer group to a classic one if only classic members remain.
    fn downgrade(&mut self, context: &mut Context<'_>) {
        if let Self::Consumer(group) = self
            && group.has_only_classic_members()
        {
            let stored = migration::downgrade(group.stored(), context.env.topics);
            *self = Self::Classic(ClassicGroup::load(stored, context.now()));
            *context.changed = true;
        }
    }

    fn handle(&mut self, context: &mut Context<'_>, token: Token, request: CoordinatorRequest) {
        use CoordinatorRequest as Request;
        use CoordinatorResponse as Response;
        let response = match (request, self) {
            (Request::Join(join), Self::Classic(group)) => return group.join(context, token, join),
            (Request::Join(join), Self::Consumer(group)) => group.classic_join(context, join),
            (Request::Sync(sync), Self::Classic(group)) => return group.sync(context, token, sync),
            (Request::Sync(sync), Self::Consumer(group)) => {
                group.classic_sync(context, &sync).map(Response::Synced)
            }
            (Request::ClassicHeartbeat(heartbeat), Self::Classic(group)) => {
                group.heartbeat(context, &heartbeat).map(|()| Response::Done)
            }
            (Request::ClassicHeartbeat(heartbeat), Self::Consumer(group)) => {
                group.classic_heartbeat(context, &heartbeat).map(|()| Response::Done)
            }
            (Request::Heartbeat(heartbeat), Self::Consumer(group)) => {
                return group.heartbeat(context, token, heartbeat);
            }
            (Request::Leave(leaving), members) => {
                let left = leaving.iter().map(|one| members.leave(context, one).err());
                Ok(Response::Left(left.collect()))
            }
            (Request::Commit { by, partitions }, members) => {
                members.check_commit(context, &by, &partitions).map(|()| Response::Done)
            }
            (Request::Describe, members) => {
                Ok(Response::Described(members.describe(*context.epoch)))
            }
            (Request::CheckEmpty, members) => {
                members.is_empty().then_some(Response::Done).ok_or(GroupRejection::NotEmpty)
            }
            (Request::FindSubscribed(partitions), members) => {
                members.find_subscribed(partitions, context.env.topics).map(Response::Subscribed)
            }
            // The group is empty, so the requester is not a member.
            (
                Request::Join(_)
                | Request::Sync(_)
                | Request::ClassicHeartbeat(_)
                | Request::Heartbeat(_),
                _,
            ) => Err(GroupRejection::UnknownMember),
        };
        context.respond(token, response);
    }

    fn leave(
        &mut self,
        context: &mut Context<'_>,
        leaving: &LeavingMember,
    ) -> Result<(), GroupRejection> {
        match self {
            Self::Empty => Err(GroupRejection::UnknownMember),
            Self::Classic(group) => group.leave(context, leaving),
            Self::Consumer(group) => group.leave(context, leaving),
        }
    }

    fn find_subscribed(
        &self,
        partitions: Partitions,
        topics: &dyn Topics,
    ) -> Result<Partitions, GroupRejection> {
        match self {
            Self::Empty => Ok(Partitions::default()),
            Self::Classic(group) => group.find_subscribed(partitions, topics),
            Self::Consumer(group) => group.find_subscribed(partitions, topics),
        }
    }

    fn describe(&self, epoch: u32) -> GroupDescription {
        match self {
            Self::Empty => GroupDescription {
                kind: GroupKind::Offsets,
                state: GroupState::Empty,
                epoch,
                protocol_type: String::new(),
                protocol: String::new(),
                members: Vec::new(),
            },
            Self::Classic(group) => group.describe(epoch),
            Self::Consumer(group) => group.describe(epoch),
        }
    }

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
        // A Kafka client may keep its member id after it has left.
        let has_left = by.connection.is_none() && self.is_empty();
        if by.epoch.is_none() && (by.member.is_empty() || has_left) {
            return if self.is_empty() { Ok(()) } else { Err(GroupRejection::UnknownMember) };
        }
        match self {
            Self::Empty => Err(GroupRejection::UnknownMember),
            Self::Classic(group) => group.check_commit(context, by),
            Self::Consumer(group) => group.check_commit(context, by, partitions),
        }
    }
}
