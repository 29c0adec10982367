//! One node and its shards: the infrastructure that all services share. Contains no service itself.
//!
//! [`Node`] holds the catalog copy, the router to each shard's leader, and the memory budgets for
//! clients. A service proposes commands to a shard ([`Node::ask_queue`] and similar methods) and
//! reads from its leader ([`Node::read_shard`]), on whichever node that is. A service keeps its own
//! state in its own crate: it observes changes through [`QueueEvents`], and serves reads through
//! [`Reads`].
//!
//! * `node`: startup and shutdown; `commands`: proposing commands
//! * [`wire`]: read requests between nodes; `read`: sending them; [`reading`]: serving them
//! * `route`: ordered delivery to a shard's leader, across leader changes
//! * `serve`: handlers for the proposals and reads of other nodes
//! * `machine`, `catalog`, `hub`: the replicas' state machines, and change notifications
//! * `catalog_sync`, `catalog_lease`: keeping the catalog current on all nodes; `retry`: retries
//! * [`memory`], `budget`, `read_limits`: memory limits for clients; [`options`]: settings
//! * [`batch`]: building record batches; [`filters`]: compiling filters
//! * [`Seen`]: the names that a client may see; [`error`]: errors returned to callers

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
