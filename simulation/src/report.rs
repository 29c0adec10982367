//! The [`trace`] of a simulation run, and the reports built from it.
//!
//! The run's process emits [`RunResult`] and [`Details`]. [`Failure`] reports a failed run,
//! [`Totals`] summarizes many runs, and [`timeline`] draws one run.
//! [`shrink`] reduces a failure to the faults that cause it.

mod describe;
mod details;
mod excerpt;
mod failure;
mod numbers;
mod outcome;
pub mod scenario;
mod shrink;
pub mod timeline;
mod totals;
pub mod trace;

pub use self::details::Details;
pub use self::failure::Failure;
pub use self::numbers::FaultNumbers;
pub use self::outcome::{Plan, PlannedFault, RunResult};
pub use self::shrink::{ShrinkResult, shrink};
pub use self::totals::Totals;
