//! The command line of `kontiki-sim`.

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::runner::{
    BatchArgs, DeterminismArgs, MutantsArgs, OneArgs, RecordArgs, ReplayArgs, Verdict, terminal,
};

const EXAMPLES: &str = "Examples:
  kontiki sim run --seeds 1000                       Run 1000 seeds, stop at the first failure
  kontiki sim run --minutes 30 --keep-going          Run for 30 minutes, continue after failures
  kontiki sim run --scenario lost-zone.toml          Simulate your own cluster and faults
  kontiki sim replay --seed 7 --profile swarm --timeline out.html
  kontiki sim check-determinism --seeds 20
  kontiki sim mutants                                Verify that each mutant is detected

Exit status:
   0  All runs passed
   1  An invariant was violated, a run crashed, or a mutant was not detected
   2  The command line or scenario file is invalid, or the simulation cannot be run";

/// Run Kontiki clusters on a simulated clock, network and disk, and check their invariants
///
/// The seed determines everything that happens in a run: the same seed always produces the same
/// run, byte for byte. Each seed runs in its own process.
#[derive(Debug, Parser)]
#[command(name = "kontiki-sim", bin_name = "kontiki sim", version, max_term_width = 100)]
#[command(after_help = EXAMPLES)]
pub struct Cli {
    /// The subcommand to run.
    #[command(subcommand)]
    pub command: Command,
}

/// A subcommand of `kontiki-sim`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run many seeds and report invariant violations
    ///
    /// A failing seed is shrunk: faults are removed as long as the run still fails in the same way.
    /// The report lists the remaining faults and a command that replays the run.
    Run(BatchArgs),
    /// Replay one seed exactly
    Replay(ReplayArgs),
    /// Run each seed twice, in separate processes, and compare all events
    CheckDeterminism(DeterminismArgs),
    /// Verify that the checks detect each mutant (deliberate bug)
    Mutants(MutantsArgs),
    /// List the profiles, fault kinds, checks and mutants
    List,
    /// Run one seed in this process and print the result as one line of JSON
    #[command(hide = true)]
    One(OneArgs),
    /// Run one seed and save the commands that its shards apply
    #[command(hide = true)]
    Record(RecordArgs),
}

/// Runs the subcommand.
pub fn run(cli: Cli) -> anyhow::Result<Verdict> {
    match cli.command {
        Command::Run(args) => crate::runner::batch(&args),
        Command::Replay(args) => crate::runner::replay(&args),
        Command::CheckDeterminism(args) => crate::runner::check_determinism(&args),
        Command::Mutants(args) => crate::runner::mutants(&args),
        Command::List => {
            terminal::print(&crate::runner::list());
            Ok(Verdict::Passed)
        }
        Command::One(args) => crate::runner::one(&args),
        Command::Record(args) => crate::runner::record(&args),
    }
}

/// Parses the command line, runs the subcommand and returns the exit status.
pub fn main() -> ExitCode {
    match run(Cli::parse()) {
        Ok(Verdict::Passed) => ExitCode::SUCCESS,
        Ok(Verdict::Failed) => ExitCode::from(1),
        Err(error) => {
            terminal::print_status(&format!("kontiki-sim: {error:#}"));
            ExitCode::from(crate::runner::EXIT_FATAL)
        }
    }
}

#[cfg(test)]
mod tests;
