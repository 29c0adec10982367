//! Backups: a whole cluster into a folder or a store, and into a new cluster.

use clap::{Args, Subcommand};
use kontiki_archive::{Error, Listed, Manifest, Newest, State, Target};
use kontiki_broker::FeatureLevel;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};

use super::output::{self, line};
use super::{CommandError, Globals};

/// What to do with backups.
///
/// TARGET is a folder, or s3://BUCKET/PREFIX. For S3 and what is compatible with it, credentials,
/// region and endpoint come from the usual variables: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY,
/// AWS_REGION, AWS_ENDPOINT_URL.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Copies the whole cluster as it is at one moment, while it is in use
    Create {
        /// A folder, or s3://BUCKET/PREFIX
        target: String,
    },
    /// Lists backups, the oldest first
    List {
        /// A folder, or s3://BUCKET/PREFIX
        target: String,
    },
    /// Reads a backup whole, and names every file that is damaged
    Verify(OneBackup),
    /// Restores a backup into a new cluster, in which nothing has been created yet
    ///
    /// Clients see nothing of it until all is there. If it is interrupted, run it again. Users
    /// come back without passwords and access keys.
    Restore(OneBackup),
}

/// Which backup.
#[derive(Debug, Args)]
pub struct OneBackup {
    /// A folder, or s3://BUCKET/PREFIX
    target: String,
    /// Its name, as `list` shows it; without it, the newest one
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
}

/// Does it.
pub(super) async fn run(command: BackupCommand, globals: &Globals) -> Result<(), CommandError> {
    let json = globals.is_json();
    match command {
        BackupCommand::Create { target } => {
            let target = Target::open(&target, true)?;
            let created = kontiki_archive::create(&globals.client()?.admin(), &target).await?;
            let paused_ms = created.manifest.paused_ms;
            say(json, &created.name, &created.manifest, &format!("writes waited {paused_ms} ms"))
        }
        BackupCommand::List { target } => {
            let backups = kontiki_archive::list(&Target::open(&target, false)?).await?;
            if json {
                return output::json(&backups.iter().map(listed).collect());
            }
            let heads = ["BACKUP", "CLUSTER", "ROWS", "BYTES", "STATE"];
            output::table(&heads, &backups.iter().map(row).collect::<Vec<_>>())
        }
        BackupCommand::Verify(OneBackup { target, backup }) => {
            let target = Target::open(&target, false)?;
            let name = choose(&target, backup).await?;
            let (name, manifest) = kontiki_archive::verify(&target, Some(&name)).await?;
            say(json, &name, &manifest, "every file is as it was written")
        }
        BackupCommand::Restore(OneBackup { target, backup }) => {
            let target = Target::open(&target, false)?;
            let admin = globals.client()?.admin();
            let name = choose(&target, backup).await?;
            warn_of_reused_ids(&admin).await;
            let (name, manifest) = kontiki_archive::restore(&admin, &target, Some(&name)).await?;
            say(json, &name, &manifest, "it is restored, and the cluster can be used")
        }
    }
}

/// The backup that was named, or else the newest one.
async fn choose(target: &Target, named: Option<String>) -> Result<String, Error> {
    if let Some(name) = named {
        return Ok(name);
    }
    let Newest { name, incomplete, .. } = kontiki_archive::newest(target).await?;
    for later in incomplete {
        output::notice(&format!(
            "warning: using {name}, because the later backup {later} has no manifest: it is still \
             running, was interrupted, or has lost the file"
        ));
    }
    Ok(name)
}

/// Best effort: the user may lack the right to describe the cluster.
async fn warn_of_reused_ids(admin: &Admin) {
    let needed = FeatureLevel::RESTORE_ERAS.0;
    if let Ok(cluster) = admin.describe_cluster(v1::DescribeClusterRequest {}).await
        && cluster.feature_level < needed
    {
        output::notice(&format!(
            "warning: this cluster is below feature level {needed}, so SQS message ids change and \
             other ids are reused: stop all clients of the old cluster"
        ));
    }
}

fn say(json: bool, name: &str, manifest: &Manifest, what: &str) -> Result<(), CommandError> {
    if json {
        return output::json(&document(name, manifest));
    }
    let (rows, bytes) = (manifest.rows(), manifest.bytes());
    line(&format!("backup {name}: {rows} rows, {bytes} bytes; {what}"))
}

fn document(name: &str, manifest: &Manifest) -> Value {
    json!({
        "backup": name,
        "state": "complete",
        "cluster_id": manifest.cluster_id,
        "time_ms": manifest.time_ms,
        "version": manifest.version,
        "shards": manifest.shards.len().saturating_sub(1),
        "rows": manifest.rows(),
        "bytes": manifest.bytes(),
        "paused_ms": manifest.paused_ms,
    })
}

fn listed(backup: &Listed) -> Value {
    match &backup.state {
        State::Complete(manifest) => document(&backup.name, manifest),
        State::Incomplete => json!({ "backup": backup.name, "state": "incomplete" }),
        State::Damaged(why) => json!({ "backup": backup.name, "state": "damaged", "why": why }),
    }
}

fn row(backup: &Listed) -> Vec<String> {
    let (cluster, rows, bytes, state) = match &backup.state {
        State::Complete(manifest) => {
            let (rows, bytes) = (manifest.rows().to_string(), manifest.bytes().to_string());
            (manifest.cluster_id.as_str(), rows, bytes, "complete".to_owned())
        }
        State::Incomplete => ("-", "-".to_owned(), "-".to_owned(), "incomplete".to_owned()),
        State::Damaged(why) => ("-", "-".to_owned(), "-".to_owned(), format!("damaged: {why}")),
    };
    vec![backup.name.clone(), cluster.to_owned(), rows, bytes, state]
}

impl From<Error> for CommandError {
    fn from(error: Error) -> Self {
        match error {
            Error::Cluster(error) => error.into(),
            Error::Target(_) => Self::usage(error.to_string()),
            Error::NotFound(_) => Self::missing(error.to_string()),
            Error::Damaged(_) | Error::Store { .. } => Self::fault(error.to_string()),
        }
    }
}
