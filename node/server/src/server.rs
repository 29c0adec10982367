//! `kontiki server`: one node, composed of its storage, its broker and its listeners.
//!
//! `data_dir` locks the data directory, `keys` decrypts its key, `bind` binds the ports,
//! `components` opens storage and the broker, and `lifecycle` runs the node from startup to
//! shutdown.

mod bind;
mod components;
mod data_dir;
mod descriptors;
mod dev;
mod keys;
mod lifecycle;
mod listeners;
mod memory_limit;
mod preflight;

use anyhow::Context as _;

pub use self::dev::DevOptions;
pub use self::memory_limit::usable_memory;
pub use self::preflight::check;
use crate::config::Config;
use crate::exit::Failure;

/// Runs a node until it receives a shutdown signal.
///
/// # Errors
/// Startup failed or a fatal error occurred. The error includes the exit status.
pub fn run(mut config: Config, dev: DevOptions) -> Result<(), Failure> {
    memory_limit::apply_defaults(&mut config);
    // Every connection uses a descriptor. The metrics report the effective limit.
    kontiki_platform::raise_open_files();
    let shares = descriptors::DescriptorBudget::of(&config, descriptors::limit());
    config.storage.open_files_max = shares.rows;
    config.segments.open_files_max = shares.segments;
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.enable_all().thread_name("kontiki");
    // Each queue's tasks may wait for a cold row, and the workers stop if no thread is left.
    runtime.max_blocking_threads(2_048);
    if config.server.worker_threads > 0 {
        runtime.worker_threads(config.server.worker_threads);
    }
    let runtime = runtime.build().context("failed to start the worker threads")?;
    let result = runtime.block_on(lifecycle::run(config, dev));
    // Stuck tasks, such as a client that is slow to disconnect, must not delay the exit.
    runtime.shutdown_timeout(std::time::Duration::from_secs(1));
    result
}

/// Arranges for this process to receive SIGTERM when its parent exits.
///
/// # Errors
/// The parent has already exited, or the system call fails.
pub fn exit_with_parent(parent: i32) -> Result<(), Failure> {
    kontiki_platform::terminate_with_parent().context("failed to set the parent death signal")?;
    let now = rustix::process::getppid().map(rustix::process::Pid::as_raw_pid);
    if now == Some(parent) {
        return Ok(());
    }
    Err(Failure::from(anyhow::anyhow!("parent process {parent} has already exited")))
}

#[cfg(test)]
mod tests;
