//! The internal `one` command: runs a seed in the child process. Users run `replay` instead.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use serde::{Deserialize, Serialize};

use super::run_config::RunConfig;
use super::{Verdict, orphan, terminal};
use crate::report::Plan;

/// Arguments of the `one` command.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct OneArgs {
    /// The inputs of the run.
    #[command(flatten)]
    pub config: RunConfig,
    /// Write all events to this file, one JSON object per line.
    #[arg(long, value_name = "FILE")]
    pub trace: Option<PathBuf>,
    /// Write the input of the checks to this file, as JSON.
    #[arg(long, value_name = "FILE")]
    pub evidence: Option<PathBuf>,
    /// Write the events needed for a report to this file, as JSON.
    #[arg(long, value_name = "FILE")]
    pub details: Option<PathBuf>,
}

impl OneArgs {
    /// Returns the equivalent command-line arguments.
    #[must_use]
    pub fn arguments(&self) -> Vec<String> {
        let mut argv = self.config.arguments();
        for (flag, file) in
            [("--trace", &self.trace), ("--evidence", &self.evidence), ("--details", &self.details)]
        {
            if let Some(file) = file {
                argv.extend([flag.to_owned(), file.display().to_string()]);
            }
        }
        argv
    }
}

/// The line in which a child process reports its fault plan to the parent, before any fault is
/// injected.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PlanAnnouncement {
    /// The fault plan derived from the seed.
    pub plan: Plan,
}

/// Prints the fault plan in advance, so that the parent process has it even if this process
/// crashes.
pub fn announce(plan: &Plan) {
    let line = serde_json::to_string(&PlanAnnouncement { plan: plan.clone() });
    terminal::print(&line.expect("a plan always serializes"));
}

/// Runs the seed in this process and prints its result. An invariant violation is part of that
/// result and does not make this process fail.
///
/// # Errors
/// Fails if the run cannot be started or a file cannot be written.
pub fn run(args: &OneArgs) -> anyhow::Result<Verdict> {
    orphan::exit_with_parent();
    let (finished, details) = crate::run::run_from_args(args)?;
    if let Some(path) = &args.details {
        let write = || -> anyhow::Result<()> {
            let mut file = BufWriter::new(File::create(path)?);
            serde_json::to_writer(&mut file, &details)?;
            Ok(file.flush()?)
        };
        write().with_context(|| format!("failed to write {}", path.display()))?;
    }
    terminal::print(&serde_json::to_string(&finished).context("failed to serialize the result")?);
    Ok(Verdict::Passed)
}
