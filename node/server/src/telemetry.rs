//! Logging, metrics and optional tracing.

mod log;
mod metrics;
mod process;
mod shards;
mod storage;
mod text;
mod traces;

pub use self::log::{Telemetry, install_for_commands, panics};
pub use self::metrics::Metrics;
pub use self::traces::request_span;
