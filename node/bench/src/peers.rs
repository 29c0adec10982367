//! `kontiki bench peers`: runs the same workloads on Kontiki and on other brokers ("peers") and
//! compares their cost. The systems run alternately on this machine, with three nodes each.
//!
//! - `run` is the entry point; [`PeersArgs`] has the command-line options.
//! - `system` starts the clusters (Kontiki, RabbitMQ, NATS) and implements their producers and
//!   consumers; `workload` has the workloads, which use the same code for every system.
//! - [`metrics`] computes the results of runs; [`table`] formats them; [`memory`] samples the
//!   nodes' memory use.
//! - [`config`] configures the other brokers; [`children`] starts and kills processes; `rabbitmq`
//!   starts a RabbitMQ cluster.
//!
//! Code that needs the other brokers' client libraries is behind the `peers` feature.

pub mod children;
pub mod config;
pub mod memory;
pub mod metrics;
pub(crate) mod rabbitmq;
pub mod table;

#[cfg(feature = "peers")]
mod args;
#[cfg(feature = "peers")]
mod run;
#[cfg(feature = "peers")]
mod system;
#[cfg(feature = "peers")]
mod workload;

#[cfg(feature = "peers")]
pub use self::args::{PeersArgs, RunSettings};
#[cfg(feature = "peers")]
pub(crate) use self::run::run;
