//! Runs many seeds, each in its own process. Process-wide state (task IDs, hash table seeds)
//! affects a run, so a second run in the same process would differ from one in a fresh process.
//!
//! * [`cli`]: the command line
//! * [`RunConfig`]: the inputs of a run; `one` runs in the child process, `child` in the parent
//! * `parallel`: runs several child processes concurrently
//! * `batch`, `replay`, `determinism`, `mutants`, `list`, `record`: the commands
//! * `scenario`: the results of scenario files
//! * `analysis`: failure analysis, which uses [`shrink`]
//! * `names`: the names accepted on the command line
//!
//! Nothing in this module is simulated: it uses real time, threads and files.

mod analysis;
mod batch;
mod child;
pub mod cli;
mod clock;
mod determinism;
mod list;
mod mutants;
mod names;
mod one;
mod orphan;
mod parallel;
mod progress;
mod record;
mod replay;
mod run_config;
mod scenario;
mod scratch;
pub mod terminal;

pub use self::batch::{BatchArgs, Output, run as batch};
pub use self::child::{ChildArgs, ChildOutcome, Spawner};
pub use self::determinism::{DeterminismArgs, run as check_determinism};
pub use self::list::list;
pub use self::mutants::{MutantsArgs, run as mutants};
pub use self::one::{OneArgs, run as one};
pub use self::parallel::CancelFlag;
pub use self::record::{RecordArgs, run as record};
pub use self::replay::{ReplayArgs, run as replay};
pub use self::run_config::{RunConfig, RunTemplate};
pub use crate::report::{FaultNumbers, ShrinkResult, shrink};

/// The result of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// All runs passed.
    Passed,
    /// A run violated an invariant or crashed, or a mutant was not detected.
    Failed,
}

/// Exit status of a process that cannot run the simulation at all; also used for an invalid command
/// line.
pub const EXIT_FATAL: u8 = 2;
