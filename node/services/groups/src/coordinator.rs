//! Consumer group coordination: membership and partition assignment.
//!
//! It uses no clock, randomness or I/O. The leader of a group's shard runs a
//! [`Coordinator`] and passes it the members' [requests](CoordinatorRequest). It stores each change
//! before responding, so that a new shard leader can continue without a rebalance. Heartbeat times
//! and pending requests are not stored.
//!
//! A group is of one of two types:
//!
//! * `classic`: once all members have joined, one of them assigns the partitions
//! * `consumer`: the coordinator assigns the partitions ([`assign`]) and moves as few as possible;
//!   a partition is reassigned only after its previous owner has revoked it
//!
//! A share group is a `consumer` group whose members read the same partitions (`consumer/share`).
//!
//! A consumer group can also have members that speak the classic protocol, so that applications can
//! change protocol one member at a time. `migration` converts a group when the first member of the
//! consumer protocol joins or the last one leaves. [`consumer_protocol`] has the formats of classic
//! members' subscriptions and assignments.
//!
//! Other modules: `messages` has the requests and responses, `stored` has the storage format, and
//! `coordinator` dispatches each request to the group's protocol.

pub mod assign;
mod classic;
mod consumer;
pub mod consumer_protocol;
mod context;
mod messages;
mod migration;
mod partitions;
mod session;
mod state;
mod stored;

pub use kontiki_state::group::{GroupKind, TopicPartition};

pub use self::context::{Environment, Limits, Pattern, PatternSyntax, PatternUser, Token, Topics};
pub use self::messages::{
    ClassicHeartbeat, Committer, CoordinatorRequest, CoordinatorResponse, GroupDescription,
    GroupRejection, GroupState, Heartbeat, HeartbeatResponse, JoinRequest, JoinResponse,
    JoinedMember, LeavingMember, MemberDescription, MemberInfo, Protocol, Subscription,
    SyncAssignment, SyncRequest, SyncResponse, UnchangedPart,
};
pub use self::partitions::Partitions;
pub use self::state::{Coordinator, Step, StoredGroup};

#[cfg(test)]
mod tests;
