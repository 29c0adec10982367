//! The inputs that determine a run: the seed and the accompanying flags.

use clap::Args;
use serde::{Deserialize, Serialize};

use super::FaultNumbers;
use super::names::{mutant_parser, profile_parser};

/// The flags that a scenario file replaces.
const PROFILE_FLAGS: [&str; 4] = ["profile", "nodes", "duration_ms", "unmixed"];

/// The settings shared by all simulation runs over a range of seeds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct RunTemplate {
    /// Profile that selects the faults, their rate and the workloads.
    #[arg(long, default_value = "default", value_parser = profile_parser())]
    pub profile: String,
    /// Initial number of nodes: 3, 5 or 7 (default: chosen by the seed).
    #[arg(long, value_parser = parse_nodes)]
    pub nodes: Option<u32>,
    /// Mutant (deliberate bug) to enable.
    #[arg(long, value_name = "NAME", value_parser = mutant_parser())]
    pub mutant: Option<String>,
    /// Duration of the client workload and fault injection, in simulated milliseconds (default:
    /// depends on the profile).
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..))]
    pub duration_ms: Option<u64>,
    /// Run only the profile's own clients (default: half of the seeds of a general profile draw
    /// their clients from all features).
    #[arg(long)]
    pub unmixed: bool,
    /// TOML file with the nodes, zones, settings and faults to simulate, instead of a profile.
    #[arg(long, value_name = "FILE", conflicts_with_all = PROFILE_FLAGS)]
    pub scenario: Option<String>,
}

impl RunTemplate {
    /// Returns the run configuration with these settings and the given seed.
    pub fn with_seed(&self, seed: u64) -> RunConfig {
        RunConfig {
            seed,
            profile: self.profile.clone(),
            nodes: self.nodes,
            drop: FaultNumbers::default(),
            mutant: self.mutant.clone(),
            duration_ms: self.duration_ms,
            unmixed: self.unmixed,
            scenario: self.scenario.clone(),
        }
    }
}

/// The inputs that determine a run: equal configurations produce identical events.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
pub struct RunConfig {
    /// Seed of the run.
    #[arg(long, value_name = "NUMBER")]
    pub seed: u64,
    /// Profile that selects the faults, their rate and the workloads.
    #[arg(long, default_value = "default", value_parser = profile_parser())]
    pub profile: String,
    /// Initial number of nodes: 3, 5 or 7 (default: chosen by the seed).
    #[arg(long, value_parser = parse_nodes)]
    pub nodes: Option<u32>,
    /// Injected faults to skip, by their number in the run, such as 0-3,7.
    #[arg(long, value_name = "NUMBERS", default_value = "", hide_default_value = true)]
    pub drop: FaultNumbers,
    /// Mutant (deliberate bug) to enable.
    #[arg(long, value_name = "NAME", value_parser = mutant_parser())]
    pub mutant: Option<String>,
    /// Duration of the client workload and fault injection, in simulated milliseconds (default:
    /// depends on the profile).
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..))]
    pub duration_ms: Option<u64>,
    /// Run only the profile's own clients (default: half of the seeds of a general profile draw
    /// their clients from all features).
    #[arg(long)]
    pub unmixed: bool,
    /// TOML file with the nodes, zones, settings and faults to simulate, instead of a profile.
    #[arg(long, value_name = "FILE", conflicts_with_all = PROFILE_FLAGS)]
    pub scenario: Option<String>,
}

impl RunConfig {
    /// Returns the profile's name in reports.
    pub fn name(&self) -> String {
        if self.scenario.is_some() { "scenario".to_owned() } else { self.profile.clone() }
    }

    /// Returns the command-line arguments that reproduce this run. Values derived from the seed are
    /// omitted, because passing them explicitly could change the run.
    pub fn arguments(&self) -> Vec<String> {
        let mut argv = Vec::new();
        let mut add = |flag: &str, value: String| argv.extend([flag.to_owned(), value]);
        add("--seed", self.seed.to_string());
        match &self.scenario {
            Some(file) => add("--scenario", file.clone()),
            None => add("--profile", self.profile.clone()),
        }
        if let Some(nodes) = self.nodes {
            add("--nodes", nodes.to_string());
        }
        if !self.drop.is_empty() {
            add("--drop", self.drop.to_string());
        }
        if let Some(mutant) = &self.mutant {
            add("--mutant", mutant.clone());
        }
        if let Some(duration_ms) = self.duration_ms {
            add("--duration-ms", duration_ms.to_string());
        }
        if self.unmixed {
            argv.push("--unmixed".to_owned());
        }
        argv
    }

    /// Returns the command that replays this run.
    pub fn replay_command(&self) -> String {
        let quote = |word: String| {
            let is_plain = word.chars().all(|c| c.is_alphanumeric() || "-_.,/".contains(c));
            if is_plain { word } else { format!("'{}'", word.replace('\'', r"'\''")) }
        };
        let words = Vec::from_iter(self.arguments().into_iter().map(quote));
        format!("kontiki sim replay {}", kontiki_text::escape(words.join(" ")))
    }
}

fn parse_nodes(text: &str) -> Result<u32, String> {
    match text {
        "3" => Ok(3),
        "5" => Ok(5),
        "7" => Ok(7),
        _ => Err("expected 3, 5 or 7 nodes".to_owned()),
    }
}
