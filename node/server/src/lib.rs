//! Starts and stops a node: storage, broker, listeners and telemetry. [`run`] takes a loaded
//! configuration; flags are parsed in the crate `kontiki`.

pub mod authority;
pub mod config;
mod exit;
mod heap;
mod net;
pub mod profile;
mod server;
mod telemetry;

pub use self::exit::{Exit, Failure};
pub use self::server::{DevOptions, check, exit_with_parent, run, usable_memory};
pub use self::telemetry::install_for_commands;
