//! The internal `one` command: runs a seed in the child process. Users run `replay` instead.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use serde::{Deserialize, Serialize};

use super::run_config::RunConfig;
use super::{Verdict, orphan, terminal};
use crate::bug::Bug;
use crate::profile::{Profile, Script, SeedParams};
use crate::report::trace::Trace;
use crate::report::{Details, Plan, RunResult};
use crate::run::{Spec, run as simulate};
use crate::scenario::ScenarioFile;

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
fn announce(plan: &Plan) {
    let line = serde_json::to_string(&PlanAnnouncement { plan: plan.clone() });
    terminal::print(&line.expect("a plan always serializes"));
}

/// Runs the seed in this process and prints its result. An invariant violation is part of that
/// result and does not make this process fail.
pub fn run(args: &OneArgs) -> anyhow::Result<Verdict> {
    orphan::exit_with_parent();
    let (finished, details) = run_from_args(args)?;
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

pub(super) fn seed_params(config: &RunConfig) -> anyhow::Result<SeedParams> {
    if let Some(path) = &config.scenario {
        return Ok(SeedParams::of_file(config.seed, ScenarioFile::load(path)?));
    }
    let name = &config.profile;
    if let Some(script) = Script::all().find(|script| script.name == name) {
        let has_overrides = config.nodes.is_some() || config.duration_ms.is_some();
        anyhow::ensure!(!has_overrides, "{name} does not support --nodes or --duration-ms");
        return Ok(script.params(config.seed));
    }
    let profile = Profile::ALL.into_iter().find(|profile| profile.name() == name);
    let profile = profile.with_context(|| format!("unknown profile {name}"))?;
    let derive = if config.unmixed { SeedParams::unmixed } else { SeedParams::new };
    Ok(derive(config.seed, profile, config.nodes, config.duration_ms).with_drawn_upgrade())
}

/// Runs the seed that `args` specifies in this process.
fn run_from_args(args: &OneArgs) -> anyhow::Result<(RunResult, Details)> {
    let config = &args.config;
    let mutant = config.mutant.as_ref().map(|name| {
        let found = Bug::all().find(|mutant| mutant.name() == name);
        found.with_context(|| format!("unknown mutant {name}"))
    });
    let spec = Spec {
        profile: config.name(),
        params: seed_params(config)?,
        drop: config.drop.to_vec(),
        mutant: mutant.transpose()?,
    };
    let trace = match &args.trace {
        None => Trace::default(),
        Some(path) => {
            let file = File::create(path);
            let file = file.with_context(|| format!("failed to write {}", path.display()))?;
            Trace::into_file(BufWriter::new(file))
        }
    };
    exit_on_panic(&trace, args.details.clone());
    let (finished, evidence) = simulate(&spec, &trace, announce);
    trace.finish().context("failed to write the trace")?;
    if let Some(path) = &args.evidence {
        let file = File::create(path).and_then(|file| {
            serde_json::to_writer(BufWriter::new(file), &evidence).map_err(Into::into)
        });
        file.with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok((finished, Details::of(&trace)))
}

/// Installs a panic hook that saves the events so far and exits the process, so that a panic in a
/// spawned task cannot go unnoticed.
fn exit_on_panic(trace: &Trace, details: Option<PathBuf>) {
    let (trace, default_hook) = (trace.clone(), std::panic::take_hook());
    std::panic::set_hook(Box::new(move |panic| {
        default_hook(panic);
        // Write errors are ignored here and below: there is nowhere to report them.
        let _ = writeln!(std::io::stderr(), "at {} ms of simulated time", trace.now());
        if let Some(file) = details.as_ref().and_then(|path| File::create(path).ok()) {
            let _ = serde_json::to_writer(BufWriter::new(file), &Details::of(&trace));
        }
        std::process::exit(101);
    }));
}
