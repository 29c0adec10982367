//! Observes the other services, for the console, the command line and alerts.
//!
//! * [`activity`]: cluster-wide throughput, queue depths and lag
//! * [`history`]: a day of these statistics in bounded memory
//! * [`diagnosis`]: the objects that need attention
//! * [`connections`]: the client connections of all nodes
//! * [`limits`]: warnings before a limit stops producers
//!
//! Each service exports the metrics of its own objects.

// The compiler needs a higher limit for the deeply nested futures of this crate.
#![recursion_limit = "256"]

pub mod activity;
pub mod connections;
pub mod diagnosis;
pub mod history;
pub mod limits;
mod state;

pub use self::state::Monitoring;
