//! The internal `record` command: saves the logs of one run, which later releases must replay.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, anyhow};
use clap::Args;
use kontiki_state::catalog::FeatureLevel;

use super::Verdict;
use super::one::seed_params;
use super::run_config::RunConfig;
use crate::run::{Spec, record};

const ZSTD_LEVEL: i32 = 19;

/// Arguments of the `record` command.
#[derive(Debug, Clone, Args)]
pub struct RecordArgs {
    /// The inputs of the run.
    #[command(flatten)]
    pub config: RunConfig,
    /// The feature level at which the cluster is created, then the one to which it is raised.
    #[arg(long, value_delimiter = ',', required = true)]
    pub levels: Vec<u32>,
    /// The file to write.
    pub file: PathBuf,
}

/// Runs the seed in this process and writes its logs.
pub fn run(args: &RecordArgs) -> anyhow::Result<Verdict> {
    let levels: Vec<_> = args.levels.iter().copied().map(FeatureLevel).collect();
    let params = seed_params(&args.config)?.with_levels(&levels)?;
    let drop = args.config.drop.to_vec();
    let logs = record(&Spec { profile: args.config.name(), params, drop, mutant: None });
    let logs = logs.map_err(|it| anyhow!("the run failed: {}: {}", it.check, it.text))?;
    let bytes = zstd::encode_all(minicbor::to_vec(logs)?.as_slice(), ZSTD_LEVEL)?;
    fs::write(&args.file, bytes)
        .with_context(|| format!("failed to write {}", args.file.display()))?;
    Ok(Verdict::Passed)
}
