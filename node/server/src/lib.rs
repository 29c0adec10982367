//! Starts and stops a node: storage, broker, listeners and telemetry. [`run`] takes a loaded
//! configuration; flags are parsed in the crate `kontiki`.

pub mod authority;
mod exit;
mod net;
pub mod profile;
mod server;
mod telemetry;

use kontiki_config as config;

pub use self::exit::{Exit, Failure};
pub use self::server::{check, exit_with_parent, run};
pub use self::telemetry::install_for_commands;
