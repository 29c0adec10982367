//! Starts nodes as child processes on loopback, for the benchmarks and the integration tests.

mod node;
pub mod ports;
mod process;

pub use self::node::{NodeSpec, initial_members};
pub use self::process::{Process, log_tail};
