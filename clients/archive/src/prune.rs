//! Deletes the oldest backups of a cluster after a new one is complete.
//!
//! The manifest is deleted first. A backup therefore never appears complete while files are
//! missing, and it stays intact if its manifest, whose lock expires last, cannot be deleted.
//!
//! A backup stays while a later one of its set exists, because that may need its files. Backups are
//! therefore deleted from the newest to the oldest.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use bytes::Bytes;

use crate::draft::marker_path;
use crate::listing::find;
use crate::{BackupState, CreatedBackup, Error, ListedBackup, Manifest, Target};
use crate::{list, manifest};

/// Time without a write after which an unfinished backup counts as abandoned, in seconds.
const ABANDONED_S: i64 = 24 * 3_600;

/// The result of [`prune`].
#[derive(Debug, Default)]
pub struct PruneReport {
    /// Names of the deleted backups, oldest first.
    pub deleted: Vec<String>,
    /// Names of the expired backups that stay because a later one builds on them, oldest first.
    pub needed: Vec<String>,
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
/// were renamed, or have a damaged or lost manifest. It keeps the backups that any remaining one
/// builds on.
pub async fn prune(target: &Target, created: &CreatedBackup, keep: NonZeroUsize) -> PruneReport {
    let mut report = PruneReport::default();
    let (expired, mut remaining) = match expired(target, created, keep).await {
        Ok(found) => found,
        Err(error) => return PruneReport { errors: vec![error], ..report },
    };
    let times =
        BTreeMap::from_iter(expired.iter().map(|it| (it.name.clone(), it.manifest.time_ms)));
    for backup in expired {
        let (set, time_ms) = (backup.manifest.own_set().backup_id, backup.manifest.time_ms);
        let is_complete = backup.progress == Progress::Complete;
        let is_needed = is_complete && remaining.get(&set).is_some_and(|newest| *newest > time_ms);
        let deleted = if is_needed { Ok(false) } else { delete(target, &backup).await };
        if is_complete && !matches!(deleted, Ok(true)) {
            record_remaining(&mut remaining, &backup.manifest);
        }
        match deleted {
            Ok(true) => report.deleted.push(backup.name),
            Ok(false) => report.needed.push(backup.name),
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
    // Names have only whole seconds.
    report.deleted.sort_by_key(|name| times[name]);
    report.needed.sort_by_key(|name| times[name]);
    report
}

/// The time of the newest remaining incremental backup of each set, by the set's id.
type Remaining = BTreeMap<String, i64>;

fn record_remaining(remaining: &mut Remaining, backup: &Manifest) {
    if let Some(set) = &backup.set {
        let newest = remaining.entry(set.backup_id.clone()).or_insert(backup.time_ms);
        *newest = backup.time_ms.max(*newest);
    }
}

/// The copy of the manifest that identifies a partly deleted backup.
fn remainder_path(name: &str) -> String {
    format!("{name}/deleting.json")
}

/// Returns the backups to delete: partly deleted and abandoned ones, then complete ones from the
/// newest on. Also returns which complete ones remain.
async fn expired(
    target: &Target,
    created: &CreatedBackup,
    keep: NonZeroUsize,
) -> Result<(Vec<Candidate>, Remaining), Error> {
    let (mut expired, mut complete, mut remaining) = (Vec::new(), Vec::new(), Remaining::new());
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
        if manifest.cluster_id == created.manifest.cluster_id
            && manifest.time_ms < created.manifest.time_ms
            && name == manifest.original_name()
        {
            if progress == Progress::Unfinished && !is_abandoned(target, &name, created).await? {
                continue;
            }
            let backups = if progress == Progress::Complete { &mut complete } else { &mut expired };
            backups.push(Candidate { name, manifest, progress });
        } else if progress == Progress::Complete {
            record_remaining(&mut remaining, &manifest);
        }
    }
    let newest = complete.split_off(complete.len().saturating_sub(keep.get() - 1));
    for backup in newest {
        record_remaining(&mut remaining, &backup.manifest);
    }
    expired.extend(complete.into_iter().rev());
    Ok((expired, remaining))
}

/// Whether a later backup of the set exists now, even an unfinished or damaged one.
async fn has_successor(target: &Target, backup: &Manifest) -> Result<bool, Error> {
    let (suffix, own) = (backup.own_set().suffix(), backup.original_name());
    for name in target.list_directories().await?.into_iter().rev() {
        // Names are ordered by whole seconds.
        if !name.ends_with(&suffix) || name == own || name.get(..16) < own.get(..16) {
            continue;
        }
        // The marker is removed after the manifest is written, so it must be read first.
        for path in [marker_path(&name), manifest::path(&name)] {
            let Some(bytes) = target.get(&path).await? else { continue };
            if !Manifest::read(&bytes).is_ok_and(|it| it.time_ms <= backup.time_ms) {
                return Ok(true);
            }
        }
    }
    Ok(false)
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

/// Returns false if the backup stays, because a later one builds on it.
async fn delete(target: &Target, backup: &Candidate) -> Result<bool, Error> {
    let remainder = remainder_path(&backup.name);
    match backup.progress {
        Progress::Unfinished => {
            // Remove the marker first, so that a suspended command cannot complete the backup.
            target.put(&remainder, backup.manifest.clone().seal().1.into()).await?;
            delete_files(target, &backup.name, &backup.manifest).await?;
            return target.delete(&remainder).await.map(|()| true);
        }
        Progress::PartlyDeleted => {
            delete_files(target, &backup.name, &backup.manifest).await?;
            return target.delete(&remainder).await.map(|()| true);
        }
        Progress::Complete => {}
    }
    if has_successor(target, &backup.manifest).await? {
        return Ok(false);
    }
    let (_, manifest) = find(target, Some(&backup.name)).await?;
    let bytes = Bytes::from(manifest.clone().seal().1);
    target.delete(&manifest::path(&backup.name)).await?;
    target.sync().await?;
    // An incremental backup may have chosen this base meanwhile.
    let is_needed = has_successor(target, &manifest).await;
    if !matches!(is_needed, Ok(false)) {
        target.put(&manifest::path(&backup.name), bytes).await?;
        target.sync().await?;
        return is_needed.map(|_| false);
    }
    // Best effort, because the store may be full: without this file, the rest of an interrupted
    // deletion is left like an interrupted backup.
    let _ = target.put(&remainder, bytes).await;
    delete_files(target, &backup.name, &manifest).await?;
    target.delete(&remainder).await.map(|()| true)
}

/// Deletes a backup's marker and its own data files, and no others.
async fn delete_files(target: &Target, name: &str, manifest: &Manifest) -> Result<(), Error> {
    target.delete(&marker_path(name)).await?;
    // The marker of an unfinished backup lists no files.
    if manifest.shards.is_empty() {
        return target.delete_data_files(name).await;
    }
    let mut files = manifest.files(name);
    files.retain(|_, file| file.reused.is_none());
    target.delete_all(files.into_keys().collect()).await
}

#[cfg(test)]
mod tests;
