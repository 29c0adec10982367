//! One node and its shards: what all use cases need, and no use case itself.
//!
//! [`Node`] has the copy of the catalog, the way to the leader of each shard, and the budgets for
//! what is held for clients. A use case proposes commands to a shard ([`Node::ask_queue`] and its
//! siblings) and reads from its leader ([`Node::read_shard`]), wherever that is. What it keeps for
//! itself is in its own crate: it hears of changes through [`QueueEvents`], and answers reads
//! through [`Reads`].
//!
//! * `node`: the node, from its start to its end; `ask`: commands
//! * [`wire`]: reads as bytes between nodes; `read`: asks a leader; [`reading`]: answers as one
//! * `route`: to the leader of a shard, in order, through its changes
//! * `serve`: proposals and reads of other nodes
//! * `machine`, `catalog`, `hub`: the replicas' state machines, and who hears of what they did
//! * `spread`, `catalog_lease`: keeping the catalog current on all nodes; `repeat`: asking again
//! * [`memory`], `budget`, `reads`: what is held for clients; [`options`]: every limit
//! * [`batch`]: record batches of the node's own making; [`filters`]: filters, compiled
//! * [`Seen`]: which names a client gets to see; [`error`]: what callers are told

mod ask;
pub mod batch;
mod budget;
mod catalog;
mod catalog_lease;
mod claim;
pub mod error;
pub mod filters;
mod hub;
mod machine;
pub mod memory;
mod node;
pub mod options;
mod read;
pub mod reading;
mod reads;
mod repeat;
mod route;
mod seen;
mod serve;
mod spread;
mod wall_time;
pub mod wire;

pub use self::budget::{Budget, Share};
pub use self::catalog::{CatalogCopy, Place};
pub use self::claim::Claim;
pub use self::error::{Code, Error, Kind};
pub use self::hub::{Hub, Watch};
pub use self::machine::QueueEvents;
pub use self::node::{Node, Open, Start, StartError, leads, sound};
pub use self::options::{InvalidOption, Options};
pub use self::read::Reads;
pub use self::reads::{Held, Limits, Ticket};
pub use self::repeat::{Asked, Repeat};
pub use self::route::{Ack, Missing, ProposeOptions, Proposed, Retries, Router, Routing};
pub use self::seen::Seen;
