//! The types and rules that all parts of a node use. Nothing here accesses a shard or needs a
//! running node: that is the job of `kontiki-shards`.
//!
//! * [`error`]: errors returned to callers; [`options`]: settings
//! * [`memory`], [`Budget`]: memory limits for clients; [`WriteWindow`]: limits unfinished writes
//! * [`Tasks`]: supervised tasks; [`Backoff`]: retry delays; [`Claim`]: canceling an operation
//! * [`CpuTimer`]: the cost of background work
//! * [`batch`]: building record batches
//! * [`headers`]: reserved headers, and the properties that all protocols share
//! * [`filters`]: compiling filters; [`NameFilter`]: the names that a client may see
//! * [`ScanFilter`]: filters messages that are decoded with their schemas
//! * [`validator`]: the interface through which the schema registry validates values
//! * [`violation`]: the error for a refused value; [`RefusalLog`]: warnings about such values
//! * [`dead_letter_targets`]: the queues that a queue's dead letters can reach
//! * [`discards`]: counts the messages that fail to reach a reader
//! * [`object_metrics`]: selects and encodes the objects that have their own metrics
//! * [`trace`]: the trace contexts of messages, and the spans that link to them

mod backoff;
pub mod batch;
mod budget;
mod claim;
mod clock;
pub mod dead_letter_targets;
pub mod discards;
pub mod error;
pub mod filters;
pub mod headers;
pub mod memory;
mod name_filter;
pub mod object_metrics;
pub mod options;
mod refusal_log;
mod scan_filter;
mod tasks;
pub mod trace;
pub mod validator;
pub mod violation;
mod write_window;

pub use self::backoff::Backoff;
pub use self::budget::{Budget, Share};
pub use self::claim::Claim;
pub use self::clock::CpuTimer;
pub use self::error::{Code, Error, Kind, QuorumShortfall};
pub use self::name_filter::NameFilter;
pub use self::options::{InvalidOption, Options};
pub use self::refusal_log::RefusalLog;
pub use self::scan_filter::ScanFilter;
pub use self::tasks::{Supervisor, Tasks, spawn_for_request, task_output};
pub use self::write_window::{WriteSlot, WriteWindow};
