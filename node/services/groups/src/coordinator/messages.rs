//! Requests to a group coordinator and its responses. These types are also the encoding between
//! nodes: CBOR field numbers are only ever appended.

use kontiki_state::group::GroupKind;
use minicbor::{Decode, Encode};

use crate::coordinator::Partitions;
use crate::coordinator::context::Pattern;

/// A member's client id and host, for display, and its instance id, for static membership.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct MemberInfo {
    /// Instance id of a static member. A client that rejoins with this id within the session
    /// timeout replaces the previous member.
    #[n(0)]
    pub instance: Option<String>,
    /// Client id, chosen by the client.
    #[n(1)]
    pub client: String,
    /// Host that the client connected from.
    #[n(2)]
    pub host: String,
}

impl MemberInfo {
    /// Returns a new member id of the form `CLIENT_ID-NAME`. The caller must pass a unique `name`.
    pub fn new_id(&self, name: &str) -> String {
        const CLIENT_CHARS_MAX: usize = 64;
        let client: String = self.client.chars().take(CLIENT_CHARS_MAX).collect();
        format!("{client}-{name}")
    }
}

/// A request to the coordinator of one group.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum CoordinatorRequest {
    /// Joins a classic group (Kafka's JoinGroup). The response is sent once all members have
    /// joined.
    #[n(0)]
    Join(#[n(0)] JoinRequest),
    /// Requests the member's assignment (Kafka's SyncGroup). The response is sent once the group
    /// leader has submitted the assignments.
    #[n(1)]
    Sync(#[n(0)] SyncRequest),
    /// Heartbeat of a member of a classic group.
    #[n(2)]
    ClassicHeartbeat(#[n(0)] ClassicHeartbeat),
    /// Removes these members from the group.
    #[n(3)]
    Leave(#[n(0)] Vec<LeavingMember>),
    /// Heartbeat of a member of a group with server-side assignment (KIP-848).
    #[n(4)]
    Heartbeat(#[n(0)] Heartbeat),
    /// Checks whether a member may commit offsets for these partitions.
    #[n(5)]
    Commit {
        /// The committing member.
        #[n(0)]
        by: Committer,
        /// The partitions whose offsets are committed.
        #[n(1)]
        partitions: Partitions,
    },
    /// Describes the group's state and members.
    #[n(6)]
    Describe,
    /// Checks that the group has no members, which administrative changes require.
    #[n(7)]
    CheckEmpty,
    /// Finds those of these partitions whose topics a member subscribes to.
    #[n(8)]
    FindSubscribed(#[n(0)] Partitions),
}

/// A protocol that a member supports, such as an assignment strategy, with the member's metadata.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Protocol {
    /// Protocol name, such as `range`.
    #[n(0)]
    pub name: String,
    /// The member's data for this protocol. The coordinator passes it to the group leader without
    /// interpreting it.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub metadata: Vec<u8>,
}

/// Parameters of [`CoordinatorRequest::Join`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct JoinRequest {
    /// Member id; empty on the first join.
    #[n(0)]
    pub member: String,
    /// Client id, host and instance id of the member.
    #[n(1)]
    pub info: MemberInfo,
    /// Whether a new member must first obtain a member id and then join again with it (KIP-394).
    /// This keeps a rebalance from waiting for clients that disconnected during their first join.
    #[n(2)]
    pub require_member_id: bool,
    /// Session timeout: the member is removed after this long without a heartbeat.
    #[n(3)]
    pub session_ms: u32,
    /// Rebalance timeout: the time that the member may take to rejoin.
    #[n(4)]
    pub rebalance_ms: u32,
    /// Protocol type of the group, such as `consumer` or `connect`.
    #[n(5)]
    pub protocol_type: String,
    /// Supported protocols, in order of preference.
    #[n(6)]
    pub protocols: Vec<Protocol>,
    /// Whether the client understands [`JoinResponse::skip_assignment`].
    #[cbor(n(7), with = "kontiki_state::codec::unset", has_nil)]
    pub can_skip_assignment: bool,
}

/// Parameters of [`CoordinatorRequest::Sync`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SyncRequest {
    /// Member id.
    #[n(0)]
    pub member: String,
    /// Instance id, if the member is static.
    #[n(1)]
    pub instance: Option<String>,
    /// Generation from the join response.
    #[n(2)]
    pub generation: u32,
    /// Protocol type from the join response, if the client sends it.
    #[n(3)]
    pub protocol_type: Option<String>,
    /// Protocol name from the join response, if the client sends it.
    #[n(4)]
    pub protocol: Option<String>,
    /// Assignments of all members; only the group leader sends them.
    #[n(5)]
    pub assignments: Vec<SyncAssignment>,
}

/// One member's assignment, as computed by the group leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SyncAssignment {
    /// Member id.
    #[n(0)]
    pub member: String,
    /// The encoded assignment, opaque to the coordinator.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub assignment: Vec<u8>,
}

/// Parameters of [`CoordinatorRequest::ClassicHeartbeat`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ClassicHeartbeat {
    /// Member id.
    #[n(0)]
    pub member: String,
    /// Instance id, if the member is static.
    #[n(1)]
    pub instance: Option<String>,
    /// Generation from the join response.
    #[n(2)]
    pub generation: u32,
}

/// A member to remove with [`CoordinatorRequest::Leave`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct LeavingMember {
    /// Member id; if empty, `instance` identifies the member.
    #[n(0)]
    pub member: String,
    /// Instance id, if the member is static.
    #[n(1)]
    pub instance: Option<String>,
}

/// The topics that a member subscribes to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Subscription {
    /// Topic names.
    #[n(0)]
    pub topics: Vec<String>,
    /// Pattern that selects additional topics.
    #[n(1)]
    pub pattern: Option<Pattern>,
}

/// Parameters of [`CoordinatorRequest::Heartbeat`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Heartbeat {
    /// Member id; if empty, the coordinator generates one.
    #[n(0)]
    pub member: String,
    /// Member epoch from the last response; 0 to join. See also [`Heartbeat::LEAVE_EPOCH`].
    #[n(1)]
    pub epoch: i32,
    /// Client id, host and instance id of the member.
    #[n(2)]
    pub info: MemberInfo,
    /// Rebalance timeout: the time that the member may take to revoke partitions. `None`:
    /// unchanged.
    #[n(3)]
    pub rebalance_ms: Option<u32>,
    /// Session timeout: the member is removed after this long without a heartbeat. `None`:
    /// unchanged, or the default.
    #[n(4)]
    pub session_ms: Option<u32>,
    /// Subscribed topics. `None`: unchanged.
    #[n(5)]
    pub subscription: Option<Subscription>,
    /// Name of the preferred assignor. `None`: unchanged, or the default.
    #[n(6)]
    pub assignor: Option<String>,
    /// Partitions that the member currently owns. `None`: unchanged.
    #[n(7)]
    pub owned: Option<Partitions>,
    /// Long-poll timeout: the response is delayed up to this long while the member's epoch and
    /// assignment are unchanged.
    #[n(8)]
    pub wait_ms: u32,
    /// Numbers the connections of a member that can reconnect, so that requests from its earlier
    /// connections can be rejected. The first heartbeat on a connection sends 0; later ones send
    /// the number from its response.
    #[n(9)]
    pub connection: Option<u32>,
    /// The part of `subscription` (topic names or pattern) that this heartbeat omits because it is
    /// unchanged.
    #[n(10)]
    pub unchanged: Option<UnchangedPart>,
    /// Whether the member belongs to a share group.
    #[cbor(n(11), with = "kontiki_state::codec::unset", has_nil)]
    pub is_share: bool,
}

/// Tells whether a heartbeat omits the subscribed topic names or the topic pattern. Kafka clients
/// send only the one that changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum UnchangedPart {
    /// The heartbeat omits the topic names, because they are unchanged.
    #[n(0)]
    Topics,
    /// The heartbeat omits the topic pattern, because it is unchanged.
    #[n(1)]
    Pattern,
}

impl Heartbeat {
    /// Epoch sent by a member that leaves the group.
    pub const LEAVE_EPOCH: i32 = -1;
    /// Epoch sent by a static member that leaves temporarily. Its assignment is reserved until its
    /// session times out.
    pub const STATIC_LEAVE_EPOCH: i32 = -2;
}

/// Identity of the client that commits offsets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Committer {
    /// Member id; empty if the client is not a member.
    #[n(0)]
    pub member: String,
    /// Instance id, if the member is static.
    #[n(1)]
    pub instance: Option<String>,
    /// The member's generation or epoch; `None` if the client is not a member.
    #[n(2)]
    pub epoch: Option<u32>,
    /// Sequence number of the member's connection; see [`Heartbeat::connection`].
    #[n(3)]
    pub connection: Option<u32>,
}

/// A coordinator's response to a successful request.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum CoordinatorResponse {
    /// Response to [`CoordinatorRequest::Join`]: the client must join again with this member id.
    #[n(0)]
    MemberIdRequired(#[n(0)] String),
    /// Response to [`CoordinatorRequest::Join`].
    #[n(1)]
    Joined(#[n(0)] JoinResponse),
    /// Response to [`CoordinatorRequest::Sync`].
    #[n(2)]
    Synced(#[n(0)] SyncResponse),
    /// The request succeeded and returns no data.
    #[n(3)]
    Done,
    /// Response to [`CoordinatorRequest::Leave`]: one entry per member, `None` on success.
    #[n(4)]
    Left(#[n(0)] Vec<Option<GroupRejection>>),
    /// Response to [`CoordinatorRequest::Heartbeat`].
    #[n(5)]
    Heartbeat(#[n(0)] HeartbeatResponse),
    /// Response to [`CoordinatorRequest::Describe`].
    #[n(6)]
    Described(#[n(0)] GroupDescription),
    /// Response to [`CoordinatorRequest::FindSubscribed`].
    #[n(7)]
    Subscribed(#[n(0)] Partitions),
}

/// The result of a successful join.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct JoinResponse {
    /// The group's generation.
    #[n(0)]
    pub generation: u32,
    /// Protocol type of the group, such as `consumer` or `connect`.
    #[n(1)]
    pub protocol_type: String,
    /// Name of the selected protocol.
    #[n(2)]
    pub protocol: String,
    /// Member id of the group leader, which computes the assignments; empty if the coordinator
    /// computes them.
    #[n(3)]
    pub leader: String,
    /// Id of the member that joined.
    #[n(4)]
    pub member: String,
    /// All members if the recipient is the group leader, otherwise empty.
    #[n(5)]
    pub members: Vec<JoinedMember>,
    /// Whether the recipient is a restarted static leader, which must keep the current assignments
    /// and only watch the members' topics (KIP-814).
    #[cbor(n(6), with = "kontiki_state::codec::unset", has_nil)]
    pub skip_assignment: bool,
}

/// A member as listed in the group leader's join response.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct JoinedMember {
    /// Member id.
    #[n(0)]
    pub member: String,
    /// Instance id, if the member is static.
    #[n(1)]
    pub instance: Option<String>,
    /// The member's metadata for the selected protocol.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub metadata: Vec<u8>,
}

/// The result of a successful sync: the assignment that the group leader computed for the member.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SyncResponse {
    /// Protocol type of the group, such as `consumer` or `connect`.
    #[n(0)]
    pub protocol_type: String,
    /// Name of the selected protocol.
    #[n(1)]
    pub protocol: String,
    /// The encoded assignment, opaque to the coordinator.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub assignment: Vec<u8>,
}

/// Response to a heartbeat: the member's epoch and current assignment.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct HeartbeatResponse {
    /// Member id.
    #[n(0)]
    pub member: String,
    /// Member epoch, to be sent with the next heartbeat and with commits.
    #[n(1)]
    pub epoch: i32,
    /// Heartbeat interval: time until the next heartbeat is due.
    #[n(2)]
    pub heartbeat_ms: u32,
    /// Partitions that the member may read. It must revoke any others that it owns.
    #[n(3)]
    pub assignment: Partitions,
    /// Whether the assignment differs from the one in the previous response, or the member has not
    /// reported it yet. Otherwise the response to a Kafka client may omit it.
    #[n(4)]
    pub changed: bool,
    /// Sequence number of the member's connection; see [`Heartbeat::connection`].
    #[n(5)]
    pub connection: u32,
}

/// The state of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum GroupState {
    /// The group has no members.
    #[n(0)]
    Empty,
    /// A rebalance is waiting for the members to join (Kafka's PreparingRebalance).
    #[n(1)]
    Joining,
    /// A rebalance is waiting for the leader's assignments (Kafka's CompletingRebalance).
    #[n(2)]
    Syncing,
    /// Partitions are moving between members.
    #[n(3)]
    Reconciling,
    /// Every member has its target assignment.
    #[n(4)]
    Stable,
}

/// A group's state and members.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct GroupDescription {
    /// Group type, which determines whether a member or the coordinator assigns partitions.
    #[n(0)]
    pub kind: GroupKind,
    /// Current state of the group.
    #[n(1)]
    pub state: GroupState,
    /// Generation of a classic group, otherwise the group epoch.
    #[n(2)]
    pub epoch: u32,
    /// Protocol type of the group, such as `consumer` or `connect`.
    #[n(3)]
    pub protocol_type: String,
    /// Name of the selected protocol or assignor.
    #[n(4)]
    pub protocol: String,
    /// Members, sorted by id.
    #[n(5)]
    pub members: Vec<MemberDescription>,
}

/// A member in a group description.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct MemberDescription {
    /// Member id.
    #[n(0)]
    pub member: String,
    /// Client id, host and instance id of the member.
    #[n(1)]
    pub info: MemberInfo,
    /// Member epoch; in a classic group, the generation.
    #[n(2)]
    pub epoch: u32,
    /// Subscribed topics. Empty in a classic group, where `metadata` holds them.
    #[n(3)]
    pub subscription: Subscription,
    /// Partitions that are currently assigned to the member.
    #[n(4)]
    pub assignment: Partitions,
    /// Target assignment: the member's partitions once reconciliation completes.
    #[n(5)]
    pub target: Partitions,
    /// Classic groups only: the member's metadata for the selected protocol.
    #[cbor(n(6), with = "minicbor::bytes")]
    pub metadata: Vec<u8>,
    /// Classic groups only: the encoded assignment from the group leader.
    #[cbor(n(7), with = "minicbor::bytes")]
    pub encoded_assignment: Vec<u8>,
    /// Consumer groups only: whether the member uses the classic protocol.
    #[cbor(n(8), with = "kontiki_state::codec::unset", has_nil)]
    pub is_classic: bool,
}

/// The reason why the coordinator rejected a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum GroupRejection {
    /// No member has this id: its session timed out, or it left the group.
    #[n(0)]
    UnknownMember,
    /// The request's generation is not the group's current one.
    #[n(1)]
    IllegalGeneration,
    /// A rebalance is in progress, and the member must rejoin.
    #[n(2)]
    Rebalancing,
    /// A newer member with the same instance id, or a newer connection, has replaced this one.
    #[n(3)]
    InstanceFenced,
    /// Another member has this instance id and has not left.
    #[n(4)]
    InstanceInUse,
    /// The member's protocol is incompatible with that of the other members.
    #[n(5)]
    InconsistentProtocol,
    /// The session timeout is outside the allowed range.
    #[n(6)]
    InvalidSessionTimeout,
    /// The group has reached its member limit.
    #[n(7)]
    Full,
    /// The member epoch is invalid, and the member must rejoin.
    #[n(8)]
    EpochFenced,
    /// The request's epoch is older than the member's current epoch.
    #[n(9)]
    EpochStale,
    /// No assignor has the requested name.
    #[n(10)]
    UnknownAssignor,
    /// The topic pattern is invalid.
    #[n(11)]
    InvalidPattern,
    /// The operation requires a group without members.
    #[n(12)]
    NotEmpty,
    /// The member has not owned a partition continuously since the request's epoch.
    #[n(13)]
    NotAssigned,
}
