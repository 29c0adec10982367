//! Attaches and detaches the consumers of queues. The queue's state machine stores them and decides
//! between them; see `docs/internals/queues.md`.
//!
//! | module | runs on | purpose |
//! |---|---|---|
//! | `attachment` | the consumer's node | the state of one connected consumer |
//! | `credit` | the consumer's node | its credit, and the messages that arrive for it |
//! | `gateway` | the consumer's node | its requests to the leader, and the node's heartbeats |
//! | `leader` | the queue's leader | serves those requests, and attaches polling consumers |
//! | `liveness` | the queue's leader | detaches the consumers of failed nodes, and idle ones |
//! | `index`, `registry`, `tracker`, `breaker` | the queue's leader | its state in memory |
//! | `change` | both | proposes changes, and deletes closed queues |

pub(crate) mod attachment;
mod breaker;
pub(crate) mod change;
pub(crate) mod credit;
mod errors;
pub(crate) mod gateway;
mod index;
pub(crate) mod leader;
pub(crate) mod liveness;
mod registry;
mod tracker;

pub use self::breaker::{BreakerState, millis};
pub(crate) use self::errors::detached_error;
pub use self::errors::{exclusive_consumer_error, in_use_error, owned_error};
pub use self::index::{ConsumerIndex, ConsumerRef, Round, SILENT_ROUNDS_MAX, ShardConsumers};
pub use self::registry::{CONSUMERS_MAX, ConsumerStats, DeleteReason, DeliveryPlan, RECONNECT_MIN};
pub use self::tracker::{ConsumerTracker, Consumers};
