//! `kontiki backup prune`: deletes old backups without making a new one.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::Args;
use kontiki_archive::{PruneOptions, PruneReport, Target};
use serde_json::json;

use super::progress;
use crate::commands::output::{self, line};
use crate::commands::{CommandError, Globals, key};

/// Arguments of `kontiki backup prune`.
#[derive(Debug, Args)]
pub struct PruneArgs {
    /// Backup location: a directory or s3://BUCKET/PREFIX
    target: String,
    /// Keep the newest N undamaged backups, and those that they build on
    #[arg(long, value_name = "N")]
    keep: NonZeroUsize,
    /// Show what would be deleted, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// The cluster whose backups are deleted, if TARGET has those of several
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    /// Also delete unfinished backups, and old ones that are being restored
    ///
    /// Use this after a command was killed. One that still runs then fails.
    #[arg(long)]
    ignore_running: bool,
    /// Also delete damaged backups of any age, if an intact one remains
    ///
    /// Their damaged files are read again first, and a backup that is intact by then stays.
    #[arg(long)]
    damaged: bool,
    /// Authenticate the manifests of backups that have a key of this file (repeatable)
    #[arg(long, value_name = "FILE")]
    key_file: Vec<PathBuf>,
}

pub(super) async fn run(args: PruneArgs, globals: &Globals) -> Result<(), CommandError> {
    let PruneArgs { target, keep, dry_run, cluster_id, ignore_running, damaged, key_file } = args;
    let target = Target::open(&target, false)?.with_keys(key::load(&key_file)?);
    let options = PruneOptions {
        keep,
        cluster_id,
        is_dry_run: dry_run,
        ignores_running: ignore_running,
        deletes_damaged: damaged,
    };
    let prune = kontiki_archive::prune_store(&target, options);
    let report = progress::show("pruning", target.progress(), prune).await?;
    let errors = warn(&report);
    let PruneReport { deleted, bytes, needed, running, .. } = report;
    if globals.is_json() {
        output::json(&json!({
            "dry_run": dry_run,
            "deleted": deleted,
            "bytes": bytes,
            "needed": needed,
            "running": running,
            "delete_errors": errors,
        }))?;
    } else {
        let verb = if dry_run { "Would delete" } else { "Deleted" };
        for name in &deleted {
            line(&format!("{verb} backup {name}"))?;
        }
        for name in &running {
            line(&format!(
                "Kept backup {name}, which a command may be writing or restoring: if none is, \
                 pass --ignore-running"
            ))?;
        }
        let count = output::counted(deleted.len() as u64, "backup");
        let note = match needed.len() {
            0 => String::new(),
            count => format!("; kept {count} that later ones need"),
        };
        line(&format!("{verb} {count} ({bytes} bytes){note}"))?;
    }
    if errors.is_empty() {
        return Ok(());
    }
    Err(CommandError::failed("some backups were not pruned: correct the cause, and run this again"))
}

/// Prints the problems of a report, and returns its errors.
pub(super) fn warn(report: &PruneReport) -> Vec<String> {
    for (name, reason) in &report.unusable {
        output::notice(&format!("warning: --keep does not count backup {name}: {reason}"));
    }
    let errors = Vec::from_iter(report.errors.iter().map(ToString::to_string));
    for error in &errors {
        output::notice(&format!("warning: failed to delete an old backup: {error}"));
    }
    errors
}
