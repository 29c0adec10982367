//! The parent's side of a run: spawns the child process, reads its output, and kills it on timeout.

use std::collections::VecDeque;
use std::io::{BufRead as _, BufReader, Read};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;

use super::clock::Stopwatch;
use super::one::{OneArgs, PlanAnnouncement};
use super::parallel::CancelFlag;
use crate::report::{Plan, RunResult};

/// Concurrency and time limits for the child processes.
#[derive(Debug, Clone, Args)]
pub struct ChildArgs {
    /// Number of parallel runs (default: number of CPU cores).
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1_024))]
    pub jobs: Option<u16>,
    /// Wall-clock timeout for each run, in seconds; a run that exceeds it fails.
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub seed_timeout: u64,
}

impl ChildArgs {
    /// Returns the number of parallel runs.
    pub fn jobs(&self) -> usize {
        let cores = || thread::available_parallelism().map_or(1, usize::from);
        self.jobs.map_or_else(cores, usize::from)
    }
}

/// The outcome of a child process.
#[derive(Debug, Clone)]
pub enum ChildOutcome {
    /// The run completed, crashed or timed out.
    Finished(Box<RunResult>),
    /// The process was killed because its result is no longer needed.
    Canceled,
    /// The child process could not start the simulation, for a reason that would affect every seed.
    Fatal(String),
}

/// Number of trailing stderr lines kept from a child process.
const STDERR_LINES: usize = 100;
/// Number of characters kept from each stderr line.
const STDERR_LINE_CHARS: usize = 1_000;
/// Interval between checks for cancellation and timeout.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A run has one thread, so glibc may keep all small blocks that it frees in that thread's cache.
const MALLOC_TUNABLES: &str = "glibc.malloc.tcache_count=65535:glibc.malloc.top_pad=16777216";

/// Spawns the child processes that run seeds.
#[derive(Debug, Clone)]
pub struct Spawner {
    program: PathBuf,
    /// Command-line arguments that every child process gets, before the arguments for its seed.
    base_args: Vec<String>,
    timeout: Duration,
}

impl Spawner {
    /// Creates a spawner for the current executable.
    pub fn new(args: &ChildArgs) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("failed to locate the current executable")?;
        Ok(Self {
            program,
            base_args: vec!["one".to_owned()],
            timeout: Duration::from_secs(args.seed_timeout),
        })
    }

    /// Creates a spawner that passes the run's arguments to a shell script instead of this program.
    #[cfg(test)]
    pub(super) fn for_script(script: &str, timeout: Duration) -> Self {
        let base_args = ["-c", script, "one"].map(str::to_owned).to_vec();
        Self { program: PathBuf::from("/bin/sh"), base_args, timeout }
    }

    /// Runs one seed in a child process and waits for it to exit.
    pub fn run(&self, args: &OneArgs, stop: &CancelFlag) -> ChildOutcome {
        let stopwatch = Stopwatch::start();
        let mut command = Command::new(&self.program);
        command.args(&self.base_args).args(args.arguments());
        command.env("GLIBC_TUNABLES", MALLOC_TUNABLES);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = match command.spawn() {
            Ok(child) => child,
            Err(error) => {
                return ChildOutcome::Fatal(format!(
                    "failed to start {}: {error}",
                    self.program.display()
                ));
            }
        };
        let output = self.collect_output(&mut child, stopwatch, stop);
        let status = child.wait();
        let end = match (output.end, status) {
            (WaitResult::Canceled, _) => return ChildOutcome::Canceled,
            (WaitResult::TimedOut, _) => {
                format!("killed after the timeout of {} s", self.timeout.as_secs())
            }
            (WaitResult::Closed, Ok(status)) if status.success() => match output.finished {
                Some(finished) => return ChildOutcome::Finished(Box::new(finished)),
                None => "the process exited without printing a result".to_owned(),
            },
            (WaitResult::Closed, Ok(status)) if is_fatal(status) => {
                return ChildOutcome::Fatal(output.stderr);
            }
            (WaitResult::Closed, Ok(status)) => status.to_string(),
            (WaitResult::Closed, Err(error)) => format!("failed to wait for the process: {error}"),
        };
        ChildOutcome::Finished(Box::new(crash_result(
            args,
            output.finished,
            output.plan,
            &end,
            &output.stderr,
            stopwatch,
        )))
    }

    fn collect_output(
        &self,
        child: &mut Child,
        stopwatch: Stopwatch,
        stop: &CancelFlag,
    ) -> ChildOutput {
        let stdout = child.stdout.take().expect("stdout is piped");
        let stderr = child.stderr.take().expect("stderr is piped");
        thread::scope(|scope| {
            let (closed, closings) = sync_channel(2);
            let also_closed = closed.clone();
            let parsed = scope.spawn(move || {
                let parsed = parse_stdout(stdout);
                let _ignored = closed.send(());
                parsed
            });
            let stderr_tail = scope.spawn(move || {
                let stderr_tail = last_lines(stderr);
                let _ignored = also_closed.send(());
                stderr_tail
            });
            let end = loop {
                match closings.recv_timeout(POLL_INTERVAL) {
                    // One pipe has closed; wait for the other one.
                    Ok(()) => {}
                    Err(RecvTimeoutError::Disconnected) => break WaitResult::Closed,
                    Err(RecvTimeoutError::Timeout) if stop.is_set() => break WaitResult::Canceled,
                    Err(RecvTimeoutError::Timeout) if stopwatch.elapsed() > self.timeout => {
                        break WaitResult::TimedOut;
                    }
                    Err(RecvTimeoutError::Timeout) => {}
                }
            };
            if end != WaitResult::Closed {
                // This fails only if the process has already exited.
                let _ignored = child.kill();
            }
            let (finished, plan) = parsed.join().unwrap_or_default();
            let stderr = stderr_tail.join().unwrap_or_default();
            ChildOutput { end, finished, plan, stderr }
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WaitResult {
    Closed,
    Canceled,
    TimedOut,
}

struct ChildOutput {
    end: WaitResult,
    finished: Option<RunResult>,
    plan: Option<Plan>,
    stderr: String,
}

fn is_fatal(status: ExitStatus) -> bool {
    status.code() == Some(i32::from(super::EXIT_FATAL))
}

/// Parses the run's result and its announced plan from the child's stdout; either may be missing.
fn parse_stdout(stdout: impl Read) -> (Option<RunResult>, Option<Plan>) {
    let (mut finished, mut plan) = (None, None);
    for line in BufReader::new(stdout).lines().map_while(Result::ok) {
        if let Ok(outcome) = serde_json::from_str(&line) {
            finished = Some(outcome);
        } else if let Ok(PlanAnnouncement { plan: announced }) = serde_json::from_str(&line) {
            plan = Some(announced);
        }
    }
    (finished, plan)
}

fn last_lines(stderr: impl Read) -> String {
    let mut lines: VecDeque<String> = VecDeque::new();
    for line in BufReader::new(stderr).split(b'\n').map_while(Result::ok) {
        if lines.len() == STDERR_LINES {
            lines.pop_front();
        }
        lines.push_back(String::from_utf8_lossy(&line).chars().take(STDERR_LINE_CHARS).collect());
    }
    Vec::from(lines).join("\n")
}

/// Builds the result of a run whose process crashed or timed out before or while printing it.
fn crash_result(
    args: &OneArgs,
    printed: Option<RunResult>,
    plan: Option<Plan>,
    end: &str,
    stderr: &str,
    stopwatch: Stopwatch,
) -> RunResult {
    let config = &args.config;
    let mut finished = printed.unwrap_or_else(|| RunResult {
        seed: config.seed,
        profile: config.name(),
        mutant: config.mutant.clone(),
        plan: plan.unwrap_or_default(),
        real_ms: u64::try_from(stopwatch.elapsed().as_millis()).unwrap_or(u64::MAX),
        ..RunResult::default()
    });
    let mut text = finished.died.take().unwrap_or_else(|| end.to_owned());
    if !stderr.is_empty() {
        text = format!("{text}\n{stderr}");
    }
    finished.died = Some(text);
    finished
}

#[cfg(all(test, unix))]
mod tests;
