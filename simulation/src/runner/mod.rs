//! Runs many seeds, each in its own process. Process-wide state (task IDs, hash table seeds)
//! affects a run, so a second run in the same process would differ from one in a fresh process.
//!
//! * [`Scene`]: the inputs of a run; `one` runs in the child process, `child` in the parent
//! * `parallel`: runs several child processes concurrently
//! * `batch`, `replay`, `determinism`, `mutants`, `list`: the commands
//! * `analysis`: failure analysis, which uses `shrink`
//! * `names`: the names accepted on the command line
//!
//! Nothing in this module is simulated: it uses real time, threads and files.

mod batch;
mod child;
mod clock;
mod failed;
mod list;
mod mutants;
mod names;
mod numbers;
mod one;
mod orphan;
mod parallel;
mod progress;
mod replay;
mod scene;
mod scratch;
mod shrink;
pub mod terminal;
mod twice;

pub use self::batch::{BatchArgs, Output, run as batch};
pub use self::child::{ChildArgs, Children, Ended};
pub use self::list::list;
pub use self::mutants::{MutantsArgs, run as mutants};
pub use self::numbers::Numbers;
pub use self::one::{OneArgs, announce, run as one};
pub use self::parallel::Stop;
pub use self::replay::{ReplayArgs, run as replay};
pub use self::scene::{Scene, Variant};
pub use self::shrink::{Shrunk, shrink};
pub use self::twice::{DeterminismArgs, run as check_determinism};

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
pub const UNABLE: u8 = 2;
