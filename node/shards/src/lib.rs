//! One node and its shards: the infrastructure that all services share. Contains no service itself.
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
//! * `serve`: handlers for the proposals and reads of other nodes
//! * `machine`, `catalog`, `hub`: the replicas' state machines, and change notifications
//! * `catalog_sync`, `catalog_lease`: keeping the catalog current on all nodes; `retry`: retries
//! * `declarations`: the limit on clients' concurrent catalog changes
//! * `tasks`: supervised tasks; `leadership`: their work on led shards; `backoff`: retry delays
//! * [`memory`], `budget`, `read_limits`: memory limits for clients; [`options`]: settings
//! * [`batch`]: building record batches; `batch_cache`: partly read ones
//! * [`filters`]: compiling filters
//! * [`headers`]: reserved headers, and the properties that all protocols share
//! * [`validation`]: checking values against schemas; [`validator`]: the registry's side of it
//! * [`dead_letter_targets`]: the queues that a queue's dead letters can reach
//! * `refusal_log`: warnings about schema violations; `erasure`: deleted records in live batches
//! * [`discards`]: counts the messages that fail to reach a reader
//! * [`object_metrics`]: selects and encodes the objects that have their own metrics
//! * [`trace`]: the trace contexts of messages, and the spans that link to them
//! * [`NameFilter`]: the names that a client may see; [`error`]: errors returned to callers

// The compiler needs a higher limit for the deeply nested futures of this crate.
#![recursion_limit = "256"]

mod backoff;
pub mod batch;
mod batch_cache;
pub mod batcher;
mod budget;
mod catalog;
mod catalog_lease;
mod catalog_sync;
mod claim;
mod commands;
pub mod dead_letter_targets;
mod declarations;
pub mod discards;
mod erasure;
pub mod error;
pub mod filters;
mod gaps;
pub mod headers;
mod hub;
pub mod leader_read;
mod leadership;
mod machine;
pub mod memory;
pub mod moves;
mod name_filter;
mod node;
pub mod object_metrics;
pub mod options;
pub mod outbox;
mod read;
mod read_limits;
mod refusal_log;
mod retry;
mod route;
mod serve;
mod serving;
pub mod standing;
mod tasks;
pub mod trace;
pub mod validation;
pub mod validator;
mod wall_time;
pub mod wire;
mod write_window;

pub use kontiki_boxed::boxed;
pub use kontiki_raft::{TaskGroup, batching};

pub use self::backoff::Backoff;
pub use self::budget::{Budget, Share};
pub use self::catalog::{CatalogCopy, PartitionLocation};
pub use self::claim::Claim;
pub use self::declarations::DeclarationTurn;
pub use self::error::{Code, Error, Kind};
pub use self::gaps::BatchGaps;
pub use self::hub::{ChangeHub, PartitionWatch};
pub use self::leadership::{LedPartitions, while_leader};
pub use self::machine::QueueEvents;
pub use self::name_filter::NameFilter;
pub use self::node::{Node, ShutdownGuard, Start, StartError, check_corruption, is_ready_leader};
pub use self::options::{InvalidOption, Options};
pub use self::read::ReadHandler;
pub use self::read_limits::{ReadLimits, ReadReservation, WaitPermit};
pub use self::retry::{RetryOutcome, RetryPolicy};
pub use self::route::{
    Admission, ProposalFuture, ProposeOptions, QuorumShortfall, Retries, Router, Routing,
};
pub use self::serving::{Isolation, ServingState};
pub use self::tasks::{Tasks, spawn_for_request, task_output};
pub use self::write_window::{WriteSlot, WriteWindow};
