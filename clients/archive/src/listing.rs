//! Lists the backups in a directory or bucket and selects one. A corrupt backup is never skipped in
//! favor of an older one, which would silently lose the data in between.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};

use crate::contents::Contents;
use crate::manifest::{format_timestamp, path};
use crate::{Error, Manifest, Target, name};

/// Number of manifests that are read concurrently.
const READ_CONCURRENCY: usize = 8;

/// A directory in the backup location, which may or may not hold a complete backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedBackup {
    /// Name of the directory.
    pub name: String,
    /// State of the backup in the directory.
    pub state: BackupState,
    /// Set if a file that a complete backup needs is known to be damaged.
    pub damage: Option<String>,
}

/// State of a backup, judged by its manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "most backups are complete")]
pub enum BackupState {
    /// The manifest is valid. The other files have not been checked.
    Complete(Manifest),
    /// The manifest is missing: the backup is in progress or was interrupted, or the directory is
    /// not a backup.
    Incomplete,
    /// The manifest is invalid. Holds the reason.
    Corrupt(String),
    /// The store does not return the manifest, for example to these credentials. Holds the reason.
    Unreadable(String),
}

/// The newest complete backup, which is used when the user names none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewestBackup {
    /// Name of the backup.
    pub name: String,
    /// Manifest of the backup.
    pub manifest: Manifest,
    /// Later backups without a manifest. An interrupted backup looks the same as one whose manifest
    /// was deleted, so callers should warn the user.
    pub incomplete: Vec<String>,
    /// The other clusters that have backups in the target. The user may have meant one of them, so
    /// callers should warn.
    pub other_clusters: BTreeSet<String>,
}

impl ListedBackup {
    /// Returns the key that sorts backups by time. It uses the manifest's time, because directory
    /// names are less precise and can change. Without a valid manifest, it uses the time in the
    /// name, or else sorts last.
    fn sort_key(&self) -> (String, i64) {
        match &self.state {
            BackupState::Complete(manifest) => {
                (format_timestamp(manifest.name_ms()), manifest.name_ms())
            }
            BackupState::Incomplete | BackupState::Corrupt(_) | BackupState::Unreadable(_) => {
                (name::timestamp(&self.name).unwrap_or("~").to_owned(), i64::MAX)
            }
        }
    }
}

/// Checks that a manifest is genuine and in its place, if the target has its key.
fn authenticate(target: &Target, name: &str, manifest: Manifest) -> Result<Manifest, String> {
    let keys = target.keys.as_ref().zip(manifest.key_id.as_ref());
    let Some(key) = keys.and_then(|(keys, id)| keys.find(id)) else { return Ok(manifest) };
    if !manifest.is_signed_by(key) {
        return Err("changed by someone without the key".to_owned());
    }
    let original = manifest.original_name();
    if name::timestamp(name).is_some() && !name.starts_with(&original) {
        return Err(format!("belongs to backup {original}"));
    }
    Ok(manifest)
}

pub(crate) async fn inspect_backup(target: &Target, name: &str) -> Result<BackupState, Error> {
    Ok(match target.get(&path(name)).await {
        Ok(None) => BackupState::Incomplete,
        Ok(Some(bytes)) => Manifest::read(&bytes)
            .and_then(|manifest| authenticate(target, name, manifest))
            .map_or_else(BackupState::Corrupt, BackupState::Complete),
        // An outage says nothing about the backup, so it must not suggest using an older one.
        Err(error) if error.is_store_unavailable() => return Err(error),
        Err(error) => BackupState::Unreadable(error.to_string()),
    })
}

/// Returns the complete backups whose names do not have the usual form.
pub(crate) async fn renamed(
    target: &Target,
    contents: &Contents,
) -> Result<Vec<(String, Manifest)>, Error> {
    let mut others = Contents { names: contents.names.clone(), ..Contents::default() };
    others.names.retain(|name| name::set(name).is_none());
    let complete = inspect_all(target, &others).await?.into_iter().filter_map(|it| {
        let BackupState::Complete(manifest) = it.state else { return None };
        Some((it.name, manifest))
    });
    Ok(complete.collect())
}

/// Returns the latest time in the name of any backup.
pub(crate) async fn latest_ms(target: &Target, contents: &Contents) -> Result<Option<i64>, Error> {
    let renamed = renamed(target, contents).await?.pop().map(|(_, it)| it.name_ms());
    Ok(contents.sets().into_iter().flatten().filter_map(name::time_ms).max().max(renamed))
}

/// Lists all backups in a directory or bucket, oldest first, including incomplete and corrupt ones.
/// Their manifests have totals instead of files. A fenced cluster's backup is as old as its fence.
pub async fn list(target: &Target) -> Result<Vec<ListedBackup>, Error> {
    Ok(order_by_data(inspect_all(target, &Contents::read(target).await?).await?))
}

/// Moves the backups of fenced clusters back to the times of their fences, so that those of the new
/// primary follow them. Each cluster's own backups keep their order, whatever its clock says.
fn order_by_data(all: Vec<ListedBackup>) -> Vec<ListedBackup> {
    let mut last_keys = BTreeMap::<String, (String, i64)>::new();
    let mut keyed = Vec::from_iter(all.into_iter().map(|backup| {
        let mut key = backup.sort_key();
        if let BackupState::Complete(manifest) = &backup.state {
            let last = last_keys.entry(manifest.cluster_id.clone()).or_default();
            if let Some(time_ms) = manifest.fenced_ms {
                key = (format_timestamp(time_ms), time_ms).min(key).max(last.clone());
            }
            last.clone_from(&key);
        }
        (key, backup)
    }));
    keyed.sort_by(|one, other| one.0.cmp(&other.0));
    keyed.into_iter().map(|(_, backup)| backup).collect()
}

pub(crate) async fn inspect_all(
    target: &Target,
    contents: &Contents,
) -> Result<Vec<ListedBackup>, Error> {
    let inspected = stream::iter(contents.names.clone()).map(|name| async move {
        let (mut state, mut damage) = (inspect_backup(target, &name).await?, None);
        if let BackupState::Complete(manifest) = state {
            damage = contents.damage(&name, &manifest);
            state = BackupState::Complete(manifest.without_files());
        }
        Ok::<_, Error>(ListedBackup { name, state, damage })
    });
    let mut all: Vec<ListedBackup> = inspected.buffered(READ_CONCURRENCY).try_collect().await?;
    all.sort_by_cached_key(ListedBackup::sort_key);
    Ok(all)
}

/// Returns the newest backup that has a manifest, of any cluster or of the given one.
///
/// # Errors
/// No such backup exists, its manifest is corrupt, or the target can't be listed.
pub async fn newest(target: &Target, cluster_id: Option<&str>) -> Result<NewestBackup, Error> {
    select_newest(target, list(target).await?, cluster_id)
}

/// Like [`newest`], but never chooses between clusters. The newest backup may be that of an empty
/// replacement, or of a copy that was restored from old data.
///
/// # Errors
/// As [`newest`], or `cluster_id` is `None` and the target may have backups of several clusters.
pub async fn newest_to_restore(
    target: &Target,
    cluster_id: Option<&str>,
) -> Result<NewestBackup, Error> {
    let all = list(target).await?;
    if cluster_id.is_none() {
        require_one_cluster(target, &all)?;
    }
    select_newest(target, all, cluster_id)
}

fn require_one_cluster(target: &Target, all: &[ListedBackup]) -> Result<(), Error> {
    let (mut choices, mut unknown) = (BTreeMap::new(), None);
    for ListedBackup { name, state, .. } in all {
        match state {
            BackupState::Complete(it) => {
                let (id, rows) = (&it.cluster_id, it.rows());
                let fence = if it.fenced_ms.is_some() { ", fenced" } else { "" };
                choices.insert(id, format!("cluster {id} (newest: {name}, {rows} rows{fence})"));
            }
            // The backups of a replaced cluster precede all those of its replacement.
            BackupState::Corrupt(_) | BackupState::Unreadable(_) if choices.is_empty() => {
                unknown = Some(format!("an unknown cluster ({} is unusable)", path(name)));
            }
            BackupState::Corrupt(_) | BackupState::Unreadable(_) | BackupState::Incomplete => {}
        }
    }
    let choices = Vec::from_iter(choices.into_values().chain(unknown));
    if choices.len() < 2 {
        return Ok(());
    }
    Err(Error::Target(format!(
        "{target} has backups of {}: see `kontiki backup list`, and select one with --backup or \
         --cluster-id",
        choices.join(" and of ")
    )))
}

fn select_newest(
    target: &Target,
    mut all: Vec<ListedBackup>,
    cluster_id: Option<&str>,
) -> Result<NewestBackup, Error> {
    if let Some(id) = cluster_id {
        // A backup without a valid manifest may be this cluster's.
        all.retain(|it| !matches!(&it.state, BackupState::Complete(it) if it.cluster_id != id));
    }
    let mut incomplete = Vec::new();
    while let Some(last) = all.pop() {
        let is_named_as_backup = name::timestamp(&last.name).is_some();
        let ListedBackup { name, state, .. } = last;
        let advice = || {
            let is_good = |it: &&ListedBackup| {
                matches!(it.state, BackupState::Complete(_)) && it.damage.is_none()
            };
            match all.iter().rfind(is_good) {
                Some(older) => format!("to use an older backup, pass --backup {}", older.name),
                None => "no older backup can be selected with --backup".to_owned(),
            }
        };
        match state {
            BackupState::Complete(manifest) => {
                let other_clusters = BTreeSet::from_iter(all.into_iter().filter_map(|it| {
                    let BackupState::Complete(older) = it.state else { return None };
                    Some(older.cluster_id).filter(|id| *id != manifest.cluster_id)
                }));
                return Ok(NewestBackup { name, manifest, incomplete, other_clusters });
            }
            BackupState::Incomplete => incomplete.extend(is_named_as_backup.then_some(name)),
            BackupState::Corrupt(reason) => {
                return Err(Error::Corrupt(vec![format!("{}: {reason}", path(&name)), advice()]));
            }
            BackupState::Unreadable(reason) => {
                return Err(Error::unreadable(format!("{reason}; {}", advice())));
            }
        }
    }
    let cluster = cluster_id.map(|id| format!(" of cluster {id}")).unwrap_or_default();
    Err(Error::NotFound(format!("{target} has no backups{cluster}")))
}

/// Returns the named backup, or the newest one if `name` is `None`, with its whole manifest.
pub(crate) async fn find(target: &Target, name: Option<&str>) -> Result<(String, Manifest), Error> {
    let name = &match name {
        Some(name) => name.trim_matches('/').to_owned(),
        None => newest(target, None).await?.name,
    };
    match inspect_backup(target, name).await? {
        BackupState::Unreadable(reason) => Err(Error::unreadable(reason)),
        BackupState::Complete(manifest) => Ok((name.to_owned(), manifest)),
        BackupState::Corrupt(reason) => {
            Err(Error::Corrupt(vec![format!("{}: {reason}", path(name))]))
        }
        BackupState::Incomplete => {
            let text = format!("{target} has no complete backup {name}; run `kontiki backup list`");
            Err(Error::NotFound(text))
        }
    }
}

#[cfg(test)]
mod tests;
