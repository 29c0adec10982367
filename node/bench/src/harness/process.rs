//! A child process with a log file.

use std::fmt::Display;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};

/// A child process. Dropping it kills the process with SIGKILL, and waits for it.
#[derive(Debug)]
pub struct Process {
    /// The operating system's process.
    pub child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts `command`, and appends its output to `log`. Errors name the process after that file.
    pub fn spawn(command: &mut Command, log: &Path) -> anyhow::Result<Self> {
        let file = File::options().create(true).append(true).open(log)?;
        let child = command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).spawn();
        let failed = || format!("failed to start {}", command.get_program().display());
        Ok(Self { child: child.with_context(failed)?, log: log.to_owned() })
    }

    /// Fails with the end of the log if the process has exited.
    pub(crate) fn check(&mut self) -> anyhow::Result<()> {
        let Some(status) = self.child.try_wait()? else { return Ok(()) };
        self.fail(&format!("exited with {status}"))
    }

    /// Polls `probe` until it succeeds.
    ///
    /// # Errors
    /// The process exits or the timeout passes. The error includes the end of the log.
    pub async fn wait_ready<T, E: Display, F: Future<Output = Result<T, E>>>(
        &mut self,
        timeout: Duration,
        mut probe: impl FnMut() -> F,
    ) -> anyhow::Result<T> {
        let started = Instant::now();
        loop {
            self.check()?;
            match probe().await.map_err(|reason| reason.to_string()) {
                Ok(value) => return Ok(value),
                Err(_) if started.elapsed() < timeout => {}
                Err(why) => return self.fail(&format!("is not ready after {timeout:?} ({why})")),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    fn fail<T>(&self, problem: &str) -> anyhow::Result<T> {
        let name = self.log.file_stem().unwrap_or_default().display();
        bail!("{name} {problem}:\n{}", log_tail(&self.log))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already. SIGKILL also ends one that SIGSTOP has paused.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the last 4 KiB of a log.
pub fn log_tail(log: &Path) -> String {
    match fs::read(log) {
        Ok(text) => String::from_utf8_lossy(&text[text.len().saturating_sub(4_096)..]).into_owned(),
        Err(error) => format!("{}: {error}", log.display()),
    }
}
