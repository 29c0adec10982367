//! The state that a queue's leader keeps about its consumers, in memory and without I/O.

mod breaker;
mod errors;
mod index;
mod registry;
mod tracker;

pub use self::breaker::{BreakerState, millis};
pub use self::errors::{exclusive_consumer_error, in_use_error, owned_error};
pub use self::index::{ConsumerIndex, ConsumerRef, Round, SILENT_ROUNDS_MAX, ShardConsumers};
pub use self::registry::{
    CONSUMERS_MAX, ConsumerRegistry, ConsumerStats, DeleteReason, DeliveryPlan, RECONNECT_MIN,
};
pub use self::tracker::{ConsumerTracker, Consumers};
