//! One node, and the access to shards that all services share. Contains no service itself. Errors,
//! settings and other code that needs no running node are in [`kontiki_base`].
//!
//! [`Node`] holds the catalog copy, the router to each shard's leader, and the memory budgets for
//! clients. A service proposes commands to a shard ([`Node::call_queue`] and similar methods) and
//! reads from its leader ([`Node::read_shard`]), on whichever node that is. A service keeps its own
//! state in its own crate: it observes changes through [`QueueEvents`], and serves reads through
//! [`ReadHandler`].
//!
//! * `node`: startup and shutdown; `serving`: sending clients elsewhere
//! * `commands`: proposing commands; [`batcher`]: merging calls to a partition into one command
//! * [`wire`]: read requests between nodes; `read`: sending them; [`leader_read`]: serving them
//! * [`standing`]: receives that keep their credit, and have many responses
//! * [`outbox`]: the window and the turns of the reads that another node has forwarded
//! * `route`: ordered delivery to a shard's leader, across leader changes
//! * [`moves`]: requests that follow a moved partition
//! * `serve`: handlers for the proposals and reads of other nodes
//! * `machine`, `catalog`, `hub`: the replicas' state machines, and change notifications
//! * `catalog_sync`, `catalog_lease`: keeping the catalog current on all nodes; `retry`: retries
//! * `gaps`: the rows that a salvage has lost; `wall_time`: the time that clients see
//! * `declarations`: the limit on clients' concurrent catalog changes
//! * `leadership`: background work on led shards
//! * `read_limits`: memory limits for reads; `batch_cache`: partly read record batches
//! * [`validation`]: checking values against the schemas that the catalog requires

// The compiler needs a higher limit for the deeply nested futures of this crate.
#![recursion_limit = "256"]

mod batch_cache;
pub mod batcher;
mod catalog;
mod catalog_lease;
mod catalog_sync;
mod commands;
mod declarations;
mod gaps;
mod hub;
pub mod leader_read;
mod leadership;
mod machine;
pub mod moves;
mod node;
pub mod outbox;
mod read;
mod read_limits;
mod retry;
mod route;
mod serve;
mod serving;
pub mod standing;
pub mod validation;
mod wall_time;
pub mod wire;

pub use kontiki_boxed::boxed;
pub use kontiki_raft::{TaskGroup, batching};

pub use self::catalog::{CatalogCopy, PartitionLocation};
pub use self::declarations::DeclarationTurn;
pub use self::gaps::BatchGaps;
pub use self::hub::{ChangeHub, PartitionWatch};
pub use self::leadership::{LedPartitions, while_leader};
pub use self::machine::QueueEvents;
pub use self::node::{Node, ShutdownGuard, Start, StartError, check_corruption, is_ready_leader};
pub use self::read::ReadHandler;
pub use self::read_limits::{ReadLimits, ReadReservation, WaitPermit};
pub use self::retry::{RetryOutcome, RetryPolicy};
pub use self::route::{Admission, ProposalFuture, ProposeOptions, Retries, Router, Routing};
pub use self::serving::{Isolation, ServingState};
