//! Consumer group coordination: membership and partition assignment.
//!
//! This crate is pure: no clock, no randomness, no I/O. The leader of a group's shard runs a
//! [`Coordinator`] for the group, passes it the members' [requests](Ask), and after each step
//! stores the changes before it sends the responses. A new shard leader starts from the stored
//! state, so the group continues without a rebalance. Heartbeat times and pending requests exist
//! only in the coordinator's memory.
//!
//! A group uses one of two protocols at a time:
//!
//! * `classic`: the members join at a barrier, and the group leader assigns the partitions
//! * `consumer`: the coordinator assigns the partitions ([`assign`]) and moves as few as possible;
//!   a partition is reassigned only after its previous owner has revoked it
//!
//! Other modules: `messages` has the requests and responses, `stored` has the storage format, and
//! `coordinator` dispatches each request to the group's protocol.

mod ask;
pub mod assign;
mod classic;
mod consumer;
mod context;
mod coordinator;
mod partitions;
mod stored;

pub use self::ask::{
    About, Answer, Ask, Assigned, Beat, Beaten, Committer, Described, Description, Heartbeat, Join,
    Joined, Leaver, Peer, Protocol, Refusal, State, Subscription, Sync, Synced, Unchanged,
};
pub use self::context::{Limits, Moment, Pattern, PatternSyntax, Reader, Token, Topics};
pub use self::coordinator::{Coordinator, Saved, Step};
pub use self::partitions::Partitions;
pub use kontiki_state::group::{Kind, TopicPartition};

#[cfg(test)]
mod tests;
