//! The statistics that all workloads use.
//!
//! - [`ResourceUsage`]: the resource usage of processes, from `/proc`
//! - [`Latencies`]: a latency histogram
//! - [`Spread`]: the median and range of a metric over several runs
//! - [`markdown`]: table formatting

mod cost;
mod latencies;
mod spread;
mod table;

pub use self::cost::{ResourceUsage, peak_resident_bytes};
pub use self::latencies::Latencies;
pub use self::spread::Spread;
pub use self::table::markdown;
