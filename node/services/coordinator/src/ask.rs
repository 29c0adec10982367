//! What members say to their coordinator, and what it answers. Between nodes it travels as it is
//! here: numbers are only ever appended.

use kontiki_state::group::Kind;
use minicbor::{Decode, Encode};

use crate::Partitions;
use crate::context::Pattern;

/// Who a member is, for people; and its name where it is to be known again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct About {
    /// Whoever comes back with it within its session takes the place of who had it before.
    #[n(0)]
    pub instance: Option<String>,
    /// What the client calls itself.
    #[n(1)]
    pub client: String,
    /// Where it is.
    #[n(2)]
    pub host: String,
}

impl About {
    /// An id that says whose it is; `name` is one that nobody else has.
    #[must_use]
    pub fn new_id(&self, name: &str) -> String {
        const SHOWN_MAX: usize = 64;
        let client: String = self.client.chars().take(SHOWN_MAX).collect();
        format!("{client}-{name}")
    }
}

/// A question about one group.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Ask {
    /// A member wants to take part; answered when all others are there.
    #[n(0)]
    Join(#[n(0)] Join),
    /// What is mine? Answered when the leader has said it.
    #[n(1)]
    Sync(#[n(0)] Sync),
    /// It is still there.
    #[n(2)]
    Beat(#[n(0)] Beat),
    /// They go.
    #[n(3)]
    Leave(#[n(0)] Vec<Leaver>),
    /// Of a member to which the coordinator assigns.
    #[n(4)]
    Heartbeat(#[n(0)] Heartbeat),
    /// May this member commit offsets of these partitions?
    #[n(5)]
    Commit {
        /// Who.
        #[n(0)]
        by: Committer,
        /// Of what.
        #[n(1)]
        partitions: Partitions,
    },
    /// How it is.
    #[n(6)]
    Describe,
    /// May it be changed by somebody who is no member? Only when it has none.
    #[n(7)]
    Change,
}

/// What members agree upon, with what one of them has to say to it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Protocol {
    /// Its name.
    #[n(0)]
    pub name: String,
    /// For the leader of the group.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub metadata: Vec<u8>,
}

/// See [`Ask::Join`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Join {
    /// Its id; empty: it has none yet.
    #[n(0)]
    pub member: String,
    /// Who it is.
    #[n(1)]
    pub about: About,
    /// It is given an id first, and joins again with it: so nobody waits for one that has gone.
    #[n(2)]
    pub id_first: bool,
    /// It is gone when it isn't heard of for so long.
    #[n(3)]
    pub session_ms: u32,
    /// So long it may take to join again.
    #[n(4)]
    pub rebalance_ms: u32,
    /// What the members are for.
    #[n(5)]
    pub protocol_type: String,
    /// What it can do, best first.
    #[n(6)]
    pub protocols: Vec<Protocol>,
}

/// See [`Ask::Sync`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Sync {
    /// Who asks.
    #[n(0)]
    pub member: String,
    /// By which name it is known again.
    #[n(1)]
    pub instance: Option<String>,
    /// The generation that it was told.
    #[n(2)]
    pub generation: u32,
    /// What it was told, where it says so.
    #[n(3)]
    pub protocol_type: Option<String>,
    /// What it was told, where it says so.
    #[n(4)]
    pub protocol: Option<String>,
    /// Of the leader: who gets what.
    #[n(5)]
    pub assignments: Vec<Assigned>,
}

/// What a member gets.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Assigned {
    /// Who.
    #[n(0)]
    pub member: String,
    /// What.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub assignment: Vec<u8>,
}

/// See [`Ask::Beat`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Beat {
    /// Who.
    #[n(0)]
    pub member: String,
    /// By which name it is known again.
    #[n(1)]
    pub instance: Option<String>,
    /// The generation that it was told.
    #[n(2)]
    pub generation: u32,
}

/// See [`Ask::Leave`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Leaver {
    /// Its id; empty: whoever has the instance.
    #[n(0)]
    pub member: String,
    /// By which name it is known again.
    #[n(1)]
    pub instance: Option<String>,
}

/// Which topics a member reads.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Subscription {
    /// By their names.
    #[n(0)]
    pub topics: Vec<String>,
    /// And those that match.
    #[n(1)]
    pub pattern: Option<Pattern>,
}

/// See [`Ask::Heartbeat`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Heartbeat {
    /// Its id; empty: it gets one.
    #[n(0)]
    pub member: String,
    /// What it was told last; 0: it joins; see also [`Heartbeat::LEAVES`].
    #[n(1)]
    pub epoch: i32,
    /// Who it is.
    #[n(2)]
    pub about: About,
    /// So long it may take to give partitions up; `None`: as before.
    #[n(3)]
    pub rebalance_ms: Option<u32>,
    /// It is gone when it isn't heard of for so long; `None`: as before, or the default.
    #[n(4)]
    pub session_ms: Option<u32>,
    /// What it reads; `None`: as before.
    #[n(5)]
    pub subscription: Option<Subscription>,
    /// How it wants partitions to be shared out; `None`: as before, or the default.
    #[n(6)]
    pub assignor: Option<String>,
    /// What it has; `None`: as before.
    #[n(7)]
    pub owned: Option<Partitions>,
    /// It is answered after so long, or when there is something to say.
    #[n(8)]
    pub wait_ms: u32,
    /// Of a member that is heard over connections that follow each other: which one this is, as the
    /// answer to the first question over it said; 0 in that one. What comes over a former one isn't
    /// heard any more.
    #[n(9)]
    pub line: Option<u32>,
    /// The part of `subscription` that stays as it was.
    #[n(10)]
    pub unchanged: Option<Unchanged>,
}

/// Kafka's clients send only the part of a subscription that has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Unchanged {
    /// The names of topics.
    #[n(0)]
    Topics,
    /// The pattern.
    #[n(1)]
    Pattern,
}

impl Heartbeat {
    /// The epoch of a member that leaves.
    pub const LEAVES: i32 = -1;
    /// The epoch of one that comes back soon: what it has is kept for it until its session ends.
    pub const PAUSES: i32 = -2;
}

/// Who commits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Committer {
    /// Its id; empty: nobody's.
    #[n(0)]
    pub member: String,
    /// By which name it is known again.
    #[n(1)]
    pub instance: Option<String>,
    /// The generation or epoch that it was told; `None`: whoever commits is no member.
    #[n(2)]
    pub epoch: Option<u32>,
    /// See [`Heartbeat::line`].
    #[n(3)]
    pub line: Option<u32>,
}

/// What a coordinator answers.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Answer {
    /// To [`Ask::Join`]: join again, with this id.
    #[n(0)]
    TakeId(#[n(0)] String),
    /// To [`Ask::Join`].
    #[n(1)]
    Joined(#[n(0)] Joined),
    /// To [`Ask::Sync`].
    #[n(2)]
    Synced(#[n(0)] Synced),
    /// It is so, or is done.
    #[n(3)]
    Done,
    /// To [`Ask::Leave`], one for each.
    #[n(4)]
    Left(#[n(0)] Vec<Option<Refusal>>),
    /// To [`Ask::Heartbeat`].
    #[n(5)]
    Beaten(#[n(0)] Beaten),
    /// To [`Ask::Describe`].
    #[n(6)]
    Described(#[n(0)] Description),
}

/// A member has joined.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Joined {
    /// Of the group.
    #[n(0)]
    pub generation: u32,
    /// What the members are for.
    #[n(1)]
    pub protocol_type: String,
    /// What they agree upon.
    #[n(2)]
    pub protocol: String,
    /// The member that says who gets what.
    #[n(3)]
    pub leader: String,
    /// The one that has joined.
    #[n(4)]
    pub member: String,
    /// For the leader: everybody.
    #[n(5)]
    pub members: Vec<Peer>,
}

/// A member, as the leader is told.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Peer {
    /// Its id.
    #[n(0)]
    pub member: String,
    /// By which name it is known again.
    #[n(1)]
    pub instance: Option<String>,
    /// What it says to what they have agreed upon.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub metadata: Vec<u8>,
}

/// What a member gets, as the leader has said it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Synced {
    /// What the members are for.
    #[n(0)]
    pub protocol_type: String,
    /// What they agree upon.
    #[n(1)]
    pub protocol: String,
    /// What it gets.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub assignment: Vec<u8>,
}

/// What a member has to know.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Beaten {
    /// Its id.
    #[n(0)]
    pub member: String,
    /// To be said with the next heartbeat, and with commits.
    #[n(1)]
    pub epoch: i32,
    /// When the next heartbeat is due.
    #[n(2)]
    pub heartbeat_ms: u32,
    /// What it may read. What it has and isn't here, it gives up.
    #[n(3)]
    pub assignment: Partitions,
    /// It is not what it was told before.
    #[n(4)]
    pub changed: bool,
    /// See [`Heartbeat::line`].
    #[n(5)]
    pub line: u32,
}

/// How a group stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum State {
    /// It has no members.
    #[n(0)]
    Empty,
    /// Members are to join.
    #[n(1)]
    Joining,
    /// The leader is to say who gets what.
    #[n(2)]
    Syncing,
    /// Partitions move from one member to another.
    #[n(3)]
    Reconciling,
    /// Everybody has what they get.
    #[n(4)]
    Stable,
}

/// A group.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Description {
    /// Who assigns.
    #[n(0)]
    pub kind: Kind,
    /// How it stands.
    #[n(1)]
    pub state: State,
    /// Generation or epoch.
    #[n(2)]
    pub epoch: u32,
    /// What the members are for.
    #[n(3)]
    pub protocol_type: String,
    /// How partitions are shared out.
    #[n(4)]
    pub protocol: String,
    /// By their ids.
    #[n(5)]
    pub members: Vec<Described>,
}

/// A member of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Described {
    /// Its id.
    #[n(0)]
    pub member: String,
    /// Who it is.
    #[n(1)]
    pub about: About,
    /// The epoch that it has come to; with a leader that assigns, the generation.
    #[n(2)]
    pub epoch: u32,
    /// What it reads; empty where a leader assigns: then it is in the metadata.
    #[n(3)]
    pub subscription: Subscription,
    /// What it has, and what it is to have.
    #[n(4)]
    pub assignment: Partitions,
    /// What it is to have.
    #[n(5)]
    pub target: Partitions,
    /// Where a leader assigns: what the member says to what they have agreed upon.
    #[cbor(n(6), with = "minicbor::bytes")]
    pub metadata: Vec<u8>,
    /// Where a leader assigns: what it has said.
    #[cbor(n(7), with = "minicbor::bytes")]
    pub assigned: Vec<u8>,
}

/// Why something isn't done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Refusal {
    /// No member has this id: it was silent for too long, or has left.
    #[n(0)]
    UnknownMember,
    /// The group has another generation.
    #[n(1)]
    OldGeneration,
    /// The members are to join again.
    #[n(2)]
    Rebalancing,
    /// Another member has come with the same instance.
    #[n(3)]
    InstanceFenced,
    /// Another member has this instance, and hasn't left.
    #[n(4)]
    InstanceInUse,
    /// The other members do something else.
    #[n(5)]
    OtherProtocol,
    /// The session is too short or too long.
    #[n(6)]
    SessionTime,
    /// There are as many members as there may be.
    #[n(7)]
    Full,
    /// The member is to join again: it has an epoch that it can't have.
    #[n(8)]
    EpochFenced,
    /// The member has a newer epoch by now.
    #[n(9)]
    EpochStale,
    /// There is no such way to share partitions out.
    #[n(10)]
    UnknownAssignor,
    /// A pattern that can't be.
    #[n(11)]
    InvalidPattern,
    /// It has members.
    #[n(12)]
    NotEmpty,
}
