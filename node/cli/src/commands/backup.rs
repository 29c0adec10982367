//! `kontiki backup`: backs up a cluster to a directory or S3, and restores it into a new cluster.

mod progress;
mod prune;
mod restore;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use kontiki_archive::{
    BackupState, CreatedBackup, Error, ListedBackup, Manifest, NewestBackup, Target,
};
use kontiki_broker::FeatureLevel;
use kontiki_client::Admin;
use serde_json::{Value, json};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::output::{self, line};
use super::{CommandError, Globals, key};

// The archive is a client, and cannot depend on the state machines.
const _: () = assert!(kontiki_archive::floor::LEVEL == FeatureLevel::FLOOR.0);

/// Subcommands of `kontiki backup`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Create a point-in-time backup of the whole cluster while it is running
    Create(CreateArgs),
    /// List backups, oldest first
    List {
        /// Backup location: a directory or s3://BUCKET/PREFIX
        target: String,
    },
    /// Read every file of a backup and report corrupt files
    ///
    /// Every backup that needs such a file is then listed as damaged, until it passes this check.
    Verify(BackupSelector),
    /// Restore a backup into a new, empty cluster
    ///
    /// The restored data is not visible to clients until the restore is complete. If the restore is
    /// interrupted, run it again. Users are restored without passwords and access keys.
    ///
    /// If TARGET has backups of several clusters, --backup or --cluster-id is required.
    Restore(restore::RestoreArgs),
    /// Delete old backups without making a new one, for example from a full store
    ///
    /// It needs no cluster. The newest backup is read first, and is not counted if it is damaged.
    Prune(prune::PruneArgs),
}

/// Arguments of `kontiki backup create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Backup location: a directory or s3://BUCKET/PREFIX
    target: String,
    /// After a successful backup, delete all but the newest N backups of this cluster
    ///
    /// Damaged backups are not counted. Backups that a kept one builds on, backups of other
    /// clusters, and renamed ones are kept. The files of a killed command are deleted after a day.
    /// If an old backup cannot be deleted, for example because it is locked, a warning is printed.
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// Copy only what has changed since this cluster's newest backup in TARGET
    ///
    /// The new backup needs files of the earlier ones, back to the last full backup. If there is no
    /// earlier backup with the same key and usable files, a full one is made.
    #[arg(long)]
    incremental: bool,
    /// With --incremental, make a full backup if the last full one is at least this old
    #[arg(long, value_name = "DURATION", default_value = "7d", requires = "incremental")]
    #[arg(value_parser = humantime::parse_duration)]
    full_every: Duration,
    /// Encrypt the backup with the first key of this file; see `kontiki key generate`
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Write an unencrypted backup although the cluster is encrypted
    #[arg(long, conflicts_with = "key_file")]
    allow_unencrypted: bool,
}

/// Arguments that select one backup.
#[derive(Debug, Args)]
pub struct BackupSelector {
    /// Backup location: a directory or s3://BUCKET/PREFIX
    target: String,
    /// Backup name, as shown by `backup list` [default: the newest backup]
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
    /// Use the newest backup of this cluster, if TARGET has those of several
    #[arg(long, value_name = "ID", conflicts_with = "backup")]
    cluster_id: Option<String>,
    /// File with the key of an encrypted backup (repeatable)
    #[arg(long, value_name = "FILE")]
    key_file: Vec<PathBuf>,
    /// Accept an unencrypted backup although --key-file is given
    #[arg(long)]
    allow_unencrypted: bool,
}

impl BackupSelector {
    fn open(&self) -> Result<Target, CommandError> {
        let target = Target::open(&self.target, false)?.with_keys(key::load(&self.key_file)?);
        Ok(target.with_unencrypted_allowed(self.allow_unencrypted))
    }
}

/// Runs a `kontiki backup` subcommand.
pub(super) async fn run(command: BackupCommand, globals: &Globals) -> Result<(), CommandError> {
    let json = globals.is_json();
    match command {
        BackupCommand::Create(args) => Box::pin(create(args, globals)).await,
        BackupCommand::List { target } => {
            let backups = kontiki_archive::list(&Target::open(&target, false)?).await?;
            if json {
                return output::json(&backups.iter().map(listing_json).collect());
            }
            let columns = ["BACKUP", "CLUSTER", "ROWS", "BYTES", "STATE"];
            output::table(&columns, &backups.iter().map(row).collect::<Vec<_>>())
        }
        BackupCommand::Verify(selector) => {
            let target = selector.open()?;
            let newest = kontiki_archive::newest(&target, selector.cluster_id.as_deref());
            let name = resolve_backup_name(&target, selector.backup, newest).await?;
            let verify = kontiki_archive::verify(&target, Some(&name));
            let (name, manifest) = progress::show("verifying", target.progress(), verify).await?;
            print_summary(json, "Verified", &name, &manifest, "; all files are intact")
        }
        BackupCommand::Restore(args) => Box::pin(restore::run(args, globals)).await,
        BackupCommand::Prune(args) => Box::pin(prune::run(args, globals)).await,
    }
}

async fn create(args: CreateArgs, globals: &Globals) -> Result<(), CommandError> {
    let CreateArgs { target, keep, incremental, full_every, key_file, allow_unencrypted } = args;
    let keys = key::load_to_encrypt(key_file.as_slice())?;
    let target =
        Target::open(&target, true)?.with_keys(keys).with_unencrypted_allowed(allow_unencrypted);
    let full_every = if incremental { full_every } else { Duration::ZERO };
    let admin = globals.client()?.admin();
    let (mut first, mut second) = (Signals::new()?, Signals::new()?);
    let create =
        Box::pin(kontiki_archive::create_incremental(&admin, &target, full_every, first.recv()));
    let created = tokio::select! {
        created = progress::show("copying", target.progress(), create) => created?,
        () = async { second.recv().await; second.recv().await } => {
            let text = "interrupted twice; `kontiki backup list` may show an incomplete backup";
            return Err(CommandError::failed(text));
        }
    };
    tokio::select! {
        biased;
        () = first.recv() => {
            Err(CommandError::failed(format!("interrupted after creating backup {}", created.name)))
        }
        result = Box::pin(finish(&admin, &target, &created, keep, globals)) => result,
    }
}

/// SIGINT and SIGTERM. Every instance receives each signal.
pub(super) struct Signals(Signal, Signal);

impl Signals {
    pub(super) fn new() -> std::io::Result<Self> {
        Ok(Self(signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?))
    }

    pub(super) async fn recv(&mut self) {
        tokio::select! {
            _ = self.0.recv() => {}
            _ = self.1.recv() => {}
        }
    }
}

/// Records a complete backup in the cluster, deletes old ones, and prints the result.
async fn finish(
    admin: &Admin,
    target: &Target,
    created: &CreatedBackup,
    keep: Option<NonZeroUsize>,
    globals: &Globals,
) -> Result<(), CommandError> {
    let (name, manifest) = (&created.name, &created.manifest);
    if let Err(error) = kontiki_archive::record(admin, manifest).await {
        output::notice(&format!("warning: the metrics do not show backup {name}: {error}"));
    }
    warn_of_fence(name, manifest);
    let mut document = manifest_json(name, manifest);
    let mut note = format!("; writes paused for {} ms", manifest.paused_ms);
    if let Some(keep) = keep {
        let prune = kontiki_archive::prune(target, created, keep);
        let report = progress::show("pruning", target.progress(), prune).await;
        let errors = prune::warn(&report);
        if report.unusable.contains_key(name) {
            let text = format!("backup {name} needs an unusable file: make a full backup");
            return Err(CommandError::failed(text));
        }
        let deleted = output::counted(report.deleted.len() as u64, "old backup");
        note = format!("{note}; deleted {deleted}");
        if !report.needed.is_empty() {
            note = format!("{note}, and kept {} that later ones need", report.needed.len());
        }
        document["deleted"] = json!(report.deleted);
        document["delete_errors"] = json!(errors);
    }
    if globals.is_json() {
        return output::json(&document);
    }
    print_summary(false, "Created", name, manifest, &note)
}

fn warn_of_fence(name: &str, manifest: &Manifest) {
    if let Some(time) = manifest.fenced_ms.map(output::format_time) {
        output::notice(&format!(
            "warning: a planned switch fenced cluster {} at {time}, so backup {name} has no later \
             writes: those are only in the backups of the new primary",
            manifest.cluster_id
        ));
    }
}

/// Returns the requested backup name, or else that of `newest`.
async fn resolve_backup_name(
    target: &Target,
    requested: Option<String>,
    newest: impl Future<Output = Result<NewestBackup, Error>>,
) -> Result<String, Error> {
    if let Some(name) = requested {
        return Ok(name);
    }
    let NewestBackup { name, manifest, incomplete, other_clusters } = newest.await?;
    if !other_clusters.is_empty() {
        output::notice(&format!(
            "warning: using {name} of cluster {}, but {target} also has backups of {}: see \
             `kontiki backup list`, and select another with --backup or --cluster-id",
            manifest.cluster_id,
            Vec::from_iter(other_clusters).join(", ")
        ));
    }
    warn_of_fence(&name, &manifest);
    for later in incomplete {
        output::notice(&format!(
            "warning: using {name}, because the later backup {later} has no manifest: it is still \
             running, was interrupted, or has lost the file"
        ));
    }
    Ok(name)
}

fn print_summary(
    json: bool,
    verb: &str,
    name: &str,
    manifest: &Manifest,
    note: &str,
) -> Result<(), CommandError> {
    if json {
        return output::json(&manifest_json(name, manifest));
    }
    let (rows, bytes) = (manifest.rows(), manifest.bytes());
    line(&format!(
        "{verb} backup {name} ({rows} rows, {bytes} bytes{}){note}",
        properties(manifest)
    ))
}

/// Describes what sets a backup apart from a plain, full one, each property after a comma.
fn properties(manifest: &Manifest) -> String {
    let own_bytes = manifest.own_bytes();
    let incremental =
        manifest.set.as_ref().map(|_| format!(", incremental with {own_bytes} new bytes"));
    let key = manifest.key_id.as_ref().map(|id| format!(", encrypted with key {id}"));
    let time = output::format_time(manifest.time_ms);
    let time = manifest.started_ms.map(|_| format!(", taken at {time}"));
    let fence = manifest.fenced_ms.map(|at| format!(", fenced since {}", output::format_time(at)));
    incremental.into_iter().chain(key).chain(time).chain(fence).collect()
}

fn manifest_json(name: &str, manifest: &Manifest) -> Value {
    json!({
        "backup": name,
        "state": "complete",
        "cluster_id": manifest.cluster_id,
        "time_ms": manifest.time_ms,
        "fenced_ms": manifest.fenced_ms,
        "version": manifest.version,
        "shards": manifest.shards.len().saturating_sub(1),
        "rows": manifest.rows(),
        "bytes": manifest.bytes(),
        "new_bytes": manifest.own_bytes(),
        "incremental": manifest.set.is_some(),
        "key_id": manifest.key_id,
        "paused_ms": manifest.paused_ms,
    })
}

fn listing_json(backup: &ListedBackup) -> Value {
    match &backup.state {
        BackupState::Complete(manifest) => {
            let mut document = manifest_json(&backup.name, manifest);
            if let Some(reason) = &backup.damage {
                document["state"] = json!("damaged");
                document["why"] = json!(reason);
            }
            document
        }
        BackupState::Unreadable(reason) => {
            json!({ "backup": backup.name, "state": "unreadable", "why": reason })
        }
        BackupState::Incomplete => json!({ "backup": backup.name, "state": "incomplete" }),
        BackupState::Corrupt(reason) => {
            json!({ "backup": backup.name, "state": "damaged", "why": reason })
        }
    }
}

fn row(backup: &ListedBackup) -> Vec<String> {
    let (cluster, rows, bytes, state) = match &backup.state {
        BackupState::Complete(manifest) => {
            let (rows, bytes) = (manifest.rows().to_string(), manifest.bytes().to_string());
            let state = match &backup.damage {
                Some(reason) => format!("damaged: {reason}"),
                None => format!("complete{}", properties(manifest)),
            };
            (manifest.cluster_id.as_str(), rows, bytes, state)
        }
        BackupState::Unreadable(reason) => {
            ("-", "-".to_owned(), "-".to_owned(), format!("unreadable: {reason}"))
        }
        BackupState::Incomplete => ("-", "-".to_owned(), "-".to_owned(), "incomplete".to_owned()),
        BackupState::Corrupt(reason) => {
            ("-", "-".to_owned(), "-".to_owned(), format!("damaged: {reason}"))
        }
    };
    vec![backup.name.clone(), cluster.to_owned(), rows, bytes, state]
}

impl From<Error> for CommandError {
    fn from(error: Error) -> Self {
        match error {
            Error::Cluster(error) => error.into(),
            Error::Target(_) | Error::Key(_) => Self::usage(error.to_string()),
            Error::NotFound(_) => Self::not_found(error.to_string()),
            Error::Store { .. } if error.is_store_full() => {
                Self::failed(format!("{error}; to delete old backups, run `kontiki backup prune`"))
            }
            Error::Corrupt(_) | Error::Store { .. } | Error::Interrupted => {
                Self::failed(error.to_string())
            }
        }
    }
}
