//! `kontiki server`: one node, composed of its storage, its broker and its listeners.
//!
//! `folder` is the data directory, `bind` the ports, `parts` what is opened, `running` the life of
//! the node until it has stopped, `standby` how many of its threads work.

mod bind;
mod descriptors;
mod folder;
mod limit;
mod listeners;
mod parts;
mod preflight;
mod running;
mod standby;

use anyhow::Context as _;
use rustix::process::{Resource, Rlimit, Signal};

pub use self::preflight::check;
use crate::config::Config;
use crate::exit::Failure;

/// Runs a node until it is asked to stop.
///
/// # Errors
/// Why it couldn't start, or had to end, with the exit status for that.
pub fn run(mut config: Config) -> Result<(), Failure> {
    limit::fit(&mut config);
    raise_open_files();
    let shares = descriptors::Shares::of(&config, descriptors::limit());
    config.storage.open_files_max = shares.rows;
    config.segments.open_files_max = shares.segments;
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.enable_all().thread_name("kontiki");
    if config.server.worker_threads > 0 {
        runtime.worker_threads(config.server.worker_threads);
    }
    let runtime = runtime.build().context("the threads of the server can't be started")?;
    let adapts = config.server.worker_threads == 0 && runtime.metrics().num_workers() > 1;
    let standby = adapts.then(|| standby::Standby::start(runtime.handle().clone())).transpose();
    let standby = standby.context("the threads of the server can't be started")?;
    let ended = runtime.block_on(running::run(config));
    drop(standby);
    // Tasks that don't end (a client that is slow to hang up) don't keep the process.
    runtime.shutdown_timeout(std::time::Duration::from_secs(1));
    ended
}

/// Asks the system for SIGTERM when the parent is gone; it may be gone already.
///
/// # Errors
/// The parent has already exited, or the system call fails.
pub fn end_with(parent: i32) -> Result<(), Failure> {
    rustix::process::set_parent_process_death_signal(Some(Signal::TERM))
        .context("the system doesn't tell when the parent process ends")?;
    let now = rustix::process::getppid().map(rustix::process::Pid::as_raw_pid);
    if now == Some(parent) {
        return Ok(());
    }
    Err(Failure::from(anyhow::anyhow!("process {parent}, which has started this node, is gone")))
}

/// Every connection is an open file: as many as the system lets this process have.
fn raise_open_files() {
    let limit = rustix::process::getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    // Where it is refused, the limit stays, and is in the metrics.
    let _ = rustix::process::setrlimit(Resource::Nofile, raised);
}

#[cfg(test)]
#[path = "log_store_test.rs"]
mod log_store_tests;
