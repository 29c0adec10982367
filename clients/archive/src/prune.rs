//! Deletes the oldest backups of a cluster after a new one is complete.
//!
//! The manifest is deleted first. A backup therefore never appears complete while files are
//! missing, and it stays intact if its manifest, whose lock expires last, cannot be deleted.

use std::num::NonZeroUsize;

use crate::create::format_timestamp;
use crate::draft::marker_path;
use crate::{BackupState, CreatedBackup, Error, ListedBackup, Manifest, Target};
use crate::{file, list, manifest};

/// Time without a write after which an unfinished backup counts as abandoned, in seconds.
const ABANDONED_S: i64 = 24 * 3_600;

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
    progress: Progress,
}

/// How far the creation or deletion of a backup has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// Its command has not written the manifest. It may still be running.
    Unfinished,
    Complete,
    /// An earlier call deleted the manifest, but not all files.
    PartlyDeleted,
}

/// Keeps `created` and the `keep - 1` complete backups before it, and deletes the older ones. It
/// also deletes unfinished backups that nothing has written to for a day.
///
/// It neither counts nor deletes backups that are newer than `created`, belong to another cluster,
/// were renamed, or have a damaged or lost manifest.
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

/// Returns the backups to delete: partly deleted and abandoned ones, then the oldest complete ones.
async fn expired(
    target: &Target,
    created: &CreatedBackup,
    keep: NonZeroUsize,
) -> Result<Vec<Candidate>, Error> {
    let (mut expired, mut complete) = (Vec::new(), Vec::new());
    for ListedBackup { name, state } in list(target).await? {
        let (manifest, progress) = match state {
            BackupState::Complete(manifest) => (manifest, Progress::Complete),
            BackupState::Incomplete => match identify(target, &name).await {
                Ok(Some(found)) => found,
                Err(error) if error.is_store_unavailable() => return Err(error),
                // In a shared bucket, the files of another cluster may be unreadable.
                Ok(None) | Err(_) => continue,
            },
            BackupState::Corrupt(_) => continue,
        };
        let id = manifest.backup_id.get(..8).unwrap_or_default();
        if manifest.cluster_id == created.manifest.cluster_id
            && manifest.time_ms < created.manifest.time_ms
            && name == format!("{}-{id}", format_timestamp(manifest.time_ms))
        {
            if progress == Progress::Unfinished && !is_abandoned(target, &name, created).await? {
                continue;
            }
            let backups = if progress == Progress::Complete { &mut complete } else { &mut expired };
            backups.push(Candidate { name, manifest, progress });
        }
    }
    complete.truncate(complete.len().saturating_sub(keep.get() - 1));
    expired.append(&mut complete);
    Ok(expired)
}

/// Reads the file that identifies a backup without a manifest, if there is one.
async fn identify(target: &Target, name: &str) -> Result<Option<(Manifest, Progress)>, Error> {
    for (path, progress) in
        [(remainder_path(name), Progress::PartlyDeleted), (marker_path(name), Progress::Unfinished)]
    {
        if let Some(bytes) = target.get(&path).await? {
            return Ok(Manifest::read(&bytes).ok().map(|manifest| (manifest, progress)));
        }
    }
    Ok(None)
}

/// Compares only times of the store, so that no other clock has to be correct.
async fn is_abandoned(target: &Target, name: &str, created: &CreatedBackup) -> Result<bool, Error> {
    let times = target.modified_s(&created.name).await?.zip(target.modified_s(name).await?);
    Ok(times.is_some_and(|(now_s, modified_s)| now_s - modified_s > ABANDONED_S))
}

async fn delete(target: &Target, backup: &Candidate) -> Result<(), Error> {
    let remainder = remainder_path(&backup.name);
    match backup.progress {
        Progress::Unfinished => {
            // Remove the marker first, so that a suspended command cannot complete the backup.
            target.put(&remainder, backup.manifest.clone().seal().1.into()).await?;
            delete_files(target, backup).await?;
            return target.delete(&remainder).await;
        }
        Progress::PartlyDeleted => {
            delete_files(target, backup).await?;
            return target.delete(&remainder).await;
        }
        Progress::Complete => {}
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

/// Deletes a backup's marker and data files, and no others.
async fn delete_files(target: &Target, backup: &Candidate) -> Result<(), Error> {
    target.delete(&marker_path(&backup.name)).await?;
    // The marker of an unfinished backup lists no files.
    if backup.manifest.shards.is_empty() {
        return target.delete_data_files(&backup.name).await;
    }
    let mut paths = Vec::new();
    for shard in &backup.manifest.shards {
        let path = |number| file::path(&backup.name, shard.shard, number);
        paths.extend((0..shard.files.len()).map(path));
    }
    target.delete_all(paths).await
}

#[cfg(test)]
mod tests;
