//! Consumer groups: who their members are, and which of them reads what.
//!
//! Pure: no clock, no randomness, no I/O. The leader of a group's shard has a [`Coordinator`] for
//! it, hands it what members [ask](Ask), and after each step stores what has changed before anybody
//! is answered. Another leader begins with what is stored, and the group goes on without a
//! rebalance. Who was heard when, and who waits for what, is known to the coordinator alone.
//!
//! There are two ways to share partitions out, and one group knows one of them at a time:
//!
//! * `classic`: the members meet at a barrier, and one of them says who gets what
//! * `consumer`: the coordinator says it ([`assign`]), and moves only what has to move: nobody gets
//!   a partition before its former reader has given it up
//!
//! The others: `ask` is what members say and hear, `stored` what is stored, `coordinator` leads
//! each question to where it belongs.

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
