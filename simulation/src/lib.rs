//! A complete Kontiki cluster in one thread. The broker, Raft, the state machines, the gRPC
//! services and the client are the production code; clock, network and disk are simulated.
//!
//! The seed determines everything that happens in a run. The same seed produces the same run, byte
//! for byte, in every process.
//!
//! * [`entropy`]: deterministic time and random numbers
//! * [`profile`]: the parameters derived from a seed: nodes, settings, workloads, faults
//! * [`scenario`]: the files that replace a profile with a user's cluster and faults
//! * [`cluster`]: the nodes, their network, disks and clocks
//! * [`faults`]: fault injection, one file for each family
//! * [`workload`]: the clients, one file for each kind of operation
//! * [`history`]: client requests and their outcomes; [`trace`]: all events
//! * [`check`]: the invariants, one file for each
//! * [`report`]: failure reports, totals and timelines
//! * [`mod@run`]: one run; [`runner`] starts a process for each

#[cfg(not(tokio_unstable))]
compile_error!(
    "the simulation needs `--cfg tokio_unstable`, which .cargo/config.toml sets, to derive tokio's \
     random choices from the seed. The RUSTFLAGS environment variable overrides that file: unset \
     it, or add `--cfg tokio_unstable` to it"
);

pub mod bug;
pub mod clients;
pub mod cluster;
pub mod entropy;
pub mod faults;
pub mod profile;
pub mod report;
pub mod run;
pub mod runner;
pub mod scenario;
pub mod workload;

pub use kontiki_checks::{check, history};

pub use crate::report::trace;
