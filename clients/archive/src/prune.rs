//! Deletes the oldest backups of a cluster after a new one is complete.
//!
//! The manifest is deleted first. A backup therefore never appears complete while files are
//! missing, and it stays intact if its manifest, whose lock expires last, cannot be deleted.

use std::num::NonZeroUsize;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};

use crate::create::format_timestamp;
use crate::{BackupState, CreatedBackup, Error, ListedBackup, Manifest, Target};
use crate::{file, list, manifest};

/// Number of files that are deleted concurrently.
const DELETE_CONCURRENCY: usize = 8;

/// The result of [`prune`].
#[derive(Debug, Default)]
pub struct PruneReport {
    /// Names of the deleted backups, oldest first.
    pub deleted: Vec<String>,
    /// The failures, such as locked objects. The next call tries these backups again.
    pub errors: Vec<Error>,
}

/// A backup that retention may delete.
struct Candidate {
    name: String,
    manifest: Manifest,
    /// Whether an earlier call deleted the manifest, but not all files.
    is_partly_deleted: bool,
}

/// Keeps `created` and the `keep - 1` complete backups before it, and deletes the older ones.
///
/// It neither counts nor deletes backups that are newer than `created`, belong to another cluster,
/// were renamed, or have no valid manifest.
pub async fn prune(target: &Target, created: &CreatedBackup, keep: NonZeroUsize) -> PruneReport {
    let mut report = PruneReport::default();
    let expired = match expired(target, created, keep).await {
        Ok(expired) => expired,
        Err(error) => return PruneReport { errors: vec![error], ..report },
    };
    for backup in expired {
        match delete(target, &backup).await {
            Ok(()) => report.deleted.push(backup.name),
            Err(error) => {
                // Each further backup would wait for the whole retry period again.
                let is_unavailable = error.is_store_unavailable();
                report.errors.push(error);
                if is_unavailable {
                    break;
                }
            }
        }
    }
    report
}

/// The copy of the manifest that identifies a partly deleted backup.
fn remainder_path(name: &str) -> String {
    format!("{name}/deleting.json")
}

/// Returns the backups to delete: the partly deleted ones, then the oldest complete ones.
async fn expired(
    target: &Target,
    created: &CreatedBackup,
    keep: NonZeroUsize,
) -> Result<Vec<Candidate>, Error> {
    let (mut expired, mut complete) = (Vec::new(), Vec::new());
    for ListedBackup { name, state } in list(target).await? {
        let (manifest, is_partly_deleted) = match state {
            BackupState::Complete(manifest) => (manifest, false),
            BackupState::Incomplete => {
                let Some(bytes) = target.get(&remainder_path(&name)).await? else { continue };
                let Ok(manifest) = Manifest::read(&bytes) else { continue };
                (manifest, true)
            }
            BackupState::Corrupt(_) => continue,
        };
        let id = manifest.backup_id.get(..8).unwrap_or_default();
        if manifest.cluster_id == created.manifest.cluster_id
            && manifest.time_ms < created.manifest.time_ms
            && name == format!("{}-{id}", format_timestamp(manifest.time_ms))
        {
            let backups = if is_partly_deleted { &mut expired } else { &mut complete };
            backups.push(Candidate { name, manifest, is_partly_deleted });
        }
    }
    complete.truncate(complete.len().saturating_sub(keep.get() - 1));
    expired.append(&mut complete);
    Ok(expired)
}

async fn delete(target: &Target, backup: &Candidate) -> Result<(), Error> {
    let remainder = remainder_path(&backup.name);
    if backup.is_partly_deleted {
        delete_files(target, backup).await?;
        return target.delete(&remainder).await;
    }
    target.delete(&manifest::path(&backup.name)).await?;
    target.sync().await?;
    let deleted = delete_files(target, backup).await;
    if deleted.is_err() {
        // Best effort: without this file, the rest is left like an interrupted backup.
        let _ = target.put(&remainder, backup.manifest.clone().seal().1.into()).await;
    }
    deleted
}

/// Deletes the files that the manifest lists, and no others.
async fn delete_files(target: &Target, backup: &Candidate) -> Result<(), Error> {
    let mut paths = Vec::new();
    for shard in &backup.manifest.shards {
        let path = |number| file::path(&backup.name, shard.shard, number);
        paths.extend((0..shard.files.len()).map(path));
    }
    let deletions = stream::iter(paths).map(|path| async move { target.delete(&path).await });
    deletions.buffer_unordered(DELETE_CONCURRENCY).try_collect().await
}

#[cfg(test)]
mod tests;
