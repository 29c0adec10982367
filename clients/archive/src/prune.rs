//! Decides which backups of a cluster have expired, and deletes them.
//!
//! A complete backup is deleted only after a newer one has been written or read in full. It stays
//! while a later one of its set exists, so backups are deleted from the newest to the oldest.

mod deletion;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::atomic::Ordering;

use crate::contents::{Contents, damage_mark, marked_backup};
use crate::listing::{self, inspect_backup};
use crate::reader::Reader;
use crate::{
    BackupState, CreatedBackup, Error, ListedBackup, Manifest, Target, manifest, name, verify,
};

/// The settings of [`prune_store`].
#[derive(Debug, Clone)]
pub struct PruneOptions {
    /// The number of undamaged backups to keep.
    pub keep: NonZeroUsize,
    /// The cluster whose backups are deleted. It is required if the target has those of several.
    pub cluster_id: Option<String>,
    /// Whether to report the result without changing the target.
    pub is_dry_run: bool,
    /// Whether to delete backups that a command may still be writing or restoring.
    pub ignores_running: bool,
    /// Whether to delete backups of any age that are still damaged when they are read again, if an
    /// intact one remains.
    pub deletes_damaged: bool,
}

/// The result of [`prune`] and [`prune_store`].
#[derive(Debug, Default)]
pub struct PruneReport {
    /// Names of the deleted backups, oldest first.
    pub deleted: Vec<String>,
    /// The size of their files.
    pub bytes: u64,
    /// Names of the expired backups that stay because a later one builds on them, oldest first.
    pub needed: Vec<String>,
    /// Names of the backups that stay because a command may be writing or restoring them.
    pub running: Vec<String>,
    /// The backups that were not counted because reading them failed, each with the reason.
    pub unusable: BTreeMap<String, String>,
    /// The failures, such as locked objects. The next call tries these backups again.
    pub errors: Vec<Error>,
}

/// Keeps `created` and the `keep - 1` undamaged backups before it, and deletes the older ones. It
/// also deletes the files of killed commands.
///
/// It neither counts nor deletes backups that are newer than `created`, belong to another cluster,
/// were renamed, or have a damaged manifest. It keeps the backups that any remaining one builds on.
pub async fn prune(target: &Target, created: &CreatedBackup, keep: NonZeroUsize) -> PruneReport {
    let cluster_id = Some(created.manifest.cluster_id.clone());
    let options = PruneOptions {
        keep,
        cluster_id,
        is_dry_run: false,
        ignores_running: false,
        deletes_damaged: false,
    };
    match Pruner::open(target, options, Some(created)).await {
        Ok(pruner) => Box::pin(pruner.run()).await,
        Err(error) => PruneReport { errors: vec![error], ..PruneReport::default() },
    }
}

/// Like [`prune`], without a new backup. It also works if the target refuses all writes.
///
/// # Errors
/// The target cannot be listed, or the options select no single cluster.
pub async fn prune_store(target: &Target, options: PruneOptions) -> Result<PruneReport, Error> {
    let mut pruner = Pruner::open(target, options, None).await?;
    pruner.identify_sets().await?;
    let found = BTreeSet::from_iter(pruner.clusters.values().cloned());
    let unknown = pruner.options.cluster_id.clone().filter(|id| !found.contains(id));
    if pruner.options.cluster_id.is_none() {
        if found.len() > 1 {
            let ids = Vec::from_iter(found).join(", ");
            return Err(Error::Target(format!(
                "{target} has backups of the clusters {ids}: select one with --cluster-id"
            )));
        }
        pruner.options.cluster_id = found.into_iter().next();
    }
    let report = Box::pin(pruner.run()).await;
    // The cluster may have had only unfinished backups.
    match unknown.filter(|_| report.deleted.is_empty() && report.running.is_empty()) {
        Some(id) => Err(Error::NotFound(format!(
            "{target} has no readable backup of cluster {id}: see `kontiki backup list`"
        ))),
        None => Ok(report),
    }
}

/// The totals of the files of one backup.
#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    /// The store's time of the manifest, if there is one.
    completed_ms: Option<i64>,
    is_being_deleted: bool,
    bytes: u64,
    /// The store's time of the last write; `None` without files.
    modified_ms: Option<i64>,
}

struct Pruner<'a> {
    target: &'a Target,
    options: PruneOptions,
    created: Option<&'a CreatedBackup>,
    contents: Contents,
    /// All backups that were not renamed.
    usage: BTreeMap<String, Usage>,
    renamed: Vec<(String, Manifest)>,
    /// The cluster of each set, after [`identify_sets`](Self::identify_sets).
    clusters: BTreeMap<String, String>,
    report: PruneReport,
}

impl<'a> Pruner<'a> {
    async fn open(
        target: &'a Target,
        options: PruneOptions,
        created: Option<&'a CreatedBackup>,
    ) -> Result<Self, Error> {
        target.progress().total_shards.store(0, Ordering::Relaxed);
        target.progress().bytes.store(0, Ordering::Relaxed);
        let contents = Contents::read(target).await?;
        let names = BTreeSet::from_iter(contents.sets().into_iter().flatten());
        let mut usage =
            BTreeMap::from_iter(names.iter().map(|it| ((*it).to_owned(), Usage::default())));
        for object in target.objects_of(&names).await? {
            let (path, time_ms) =
                (object.location.as_ref(), object.last_modified.timestamp_millis());
            let name = name::of_path(path);
            let Some(it) = usage.get_mut(name) else { continue };
            if path == manifest::path(name) {
                it.completed_ms = Some(time_ms);
            }
            it.is_being_deleted |= path == deletion::remainder_path(name);
            it.bytes += object.size;
            it.modified_ms = it.modified_ms.max(Some(time_ms));
        }
        let (renamed, report) = (listing::renamed(target, &contents).await?, Default::default());
        Ok(Self {
            target,
            options,
            created,
            contents,
            usage,
            renamed,
            clusters: BTreeMap::new(),
            report,
        })
    }

    async fn run(mut self) -> PruneReport {
        let result = self.delete_all().await;
        self.report.errors.extend(result.err());
        // Earlier releases' names have no order within a second, so that of the deletions is used.
        for names in [&mut self.report.deleted, &mut self.report.needed] {
            names.reverse();
            names.sort_by_key(|name| name::time_ms(name));
        }
        self.report
    }

    async fn delete_all(&mut self) -> Result<(), Error> {
        // An abandoned backup would keep its set, and a set keeps a member that has no manifest.
        let mut leftovers = Vec::new();
        for (name, usage) in self.usage.clone().into_iter().rev() {
            if usage.completed_ms.is_none() && !self.delete_leftover(&name, usage).await? {
                leftovers.push((name, usage));
            }
        }
        if self.created.is_none() || self.may_expire().await? {
            let mut remaining_sets = BTreeSet::new();
            for (name, manifest) in self.expired().await?.into_iter().rev() {
                let set = name::set(&name).map(str::to_owned);
                if remaining_sets.contains(&set) {
                    self.report.needed.push(name);
                } else if !self.delete_complete(&name, manifest.as_ref()).await?
                    && manifest.is_some()
                {
                    remaining_sets.insert(set);
                }
            }
            for (name, usage) in leftovers {
                self.delete_leftover(&name, usage).await?;
            }
        }
        let remaining = self.usage.keys().filter(|name| !self.report.deleted.contains(name));
        let sets = BTreeSet::from_iter(remaining.filter_map(|name| name::set(name)));
        let mut marks = Vec::from_iter(self.contents.marks.keys().cloned());
        marks.retain(|it| {
            marked_backup(it).and_then(name::set).is_some_and(|it| !sets.contains(it))
        });
        if self.options.is_dry_run { Ok(()) } else { self.target.delete_all(marks).await }
    }

    fn is_own(&self, cluster_id: &str) -> bool {
        self.options.cluster_id.as_deref().is_none_or(|own| own == cluster_id)
    }

    fn is_foreign(&self, name: &str) -> bool {
        name::set(name).and_then(|it| self.clusters.get(it)).is_some_and(|it| !self.is_own(it))
    }

    /// Reads one valid manifest of each set.
    async fn identify_sets(&mut self) -> Result<(), Error> {
        for (name, usage) in &self.usage {
            let set = name::set(name).unwrap_or_default();
            if usage.completed_ms.is_some()
                && !self.clusters.contains_key(set)
                && let BackupState::Complete(it) = inspect_backup(self.target, name).await?
            {
                self.clusters.insert(set.to_owned(), it.cluster_id);
            }
        }
        Ok(())
    }

    /// Whether the names allow that a backup can be deleted. Most runs thus read no manifest.
    async fn may_expire(&mut self) -> Result<bool, Error> {
        let complete = self.usage.iter().filter(|(_, it)| it.completed_ms.is_some());
        let mut names = Vec::from_iter(complete.rev().map(|(name, _)| name.clone()));
        let keep = self.options.keep.get();
        let has_expired_set = |names: &[String]| {
            let kept = BTreeSet::from_iter(names.iter().take(keep).map(|it| name::set(it)));
            names.iter().any(|it| !kept.contains(&name::set(it)))
        };
        if has_expired_set(&names) {
            self.identify_sets().await?;
            names.retain(|name| !self.is_foreign(name));
            if has_expired_set(&names) {
                return Ok(true);
            }
        }
        self.report.needed.extend(names.into_iter().skip(keep));
        Ok(false)
    }

    /// Returns the backups that the options allow to delete, oldest first.
    async fn candidates(&mut self) -> Result<Vec<ListedBackup>, Error> {
        let (mut all, mut error) = (listing::inspect_all(self.target, &self.contents).await?, None);
        all.retain(|it| self.usage.contains_key(&it.name) && !self.is_foreign(&it.name));
        all.retain(|backup| match &backup.state {
            BackupState::Complete(it) => {
                self.is_own(&it.cluster_id)
                    && backup.name == it.original_name()
                    && self.created.is_none_or(|new| it.name_ms() <= new.manifest.name_ms())
            }
            BackupState::Corrupt(reason) => {
                self.options.deletes_damaged && !reason.starts_with(manifest::UNSUPPORTED)
            }
            BackupState::Unreadable(reason) => {
                error = Some(Error::unreadable(reason.clone()));
                false
            }
            BackupState::Incomplete => false,
        });
        self.report.errors.extend(error);
        Ok(all)
    }

    /// Returns the backups that are not kept for their own sake, oldest first.
    async fn expired(&mut self) -> Result<Vec<(String, Option<Manifest>)>, Error> {
        let (own, mut firsts) = (self.candidates().await?, BTreeMap::new());
        let manifest = |at: usize| {
            if let BackupState::Complete(it) = &own[at].state { Some(it) } else { None }
        };
        let (mut good, mut damaged): (Vec<usize>, Vec<usize>) =
            (0..own.len()).partition(|at| manifest(*at).is_some() && own[*at].damage.is_none());
        let sets = (0..own.len()).map(|at| *firsts.entry(name::set(&own[at].name)).or_insert(at));
        let sets = Vec::from_iter(sets);
        while let Some(&newest) = good.last() {
            let end = good.len().checked_sub(self.options.keep.get()).map_or(0, |at| good[at]);
            // An incremental backup of an old set can be newer than the full one that replaces it.
            let base = good.iter().copied().max_by_key(|at| sets[*at]);
            // A backup that has moved on to a later cut has newer data than its name says.
            let has_newer_data = |at: usize| {
                manifest(at).map(|it| it.time_ms) > manifest(newest).map(|it| it.time_ms)
                    && self.usage[&own[at].name].completed_ms
                        > self.usage[&own[newest].name].completed_ms
            };
            let is_old = |at: &usize| Some(*at) != base && !has_newer_data(*at);
            let old = BTreeSet::from_iter((0..end).filter(is_old));
            let (expired, kept): (Vec<usize>, Vec<usize>) = (0..own.len()).partition(|at| {
                old.contains(at) || self.options.deletes_damaged && damaged.contains(at)
            });
            let lasts = BTreeMap::from_iter(kept.into_iter().map(|at| (sets[at], at)));
            let deletes_nothing = expired.iter().all(|at| lasts.get(&sets[*at]) > Some(at));
            let checked =
                if deletes_nothing { Ok(()) } else { self.check(&own[newest].name).await };
            match checked {
                Ok(()) => {
                    let mut confirmed = Vec::new();
                    for at in expired {
                        if old.contains(&at) || self.is_still_damaged(&own[at].name).await? {
                            confirmed.push((own[at].name.clone(), manifest(at).cloned()));
                        }
                    }
                    return Ok(confirmed);
                }
                Err(error) if error.is_store_unavailable() => return Err(error),
                // Another command has pruned up to a newer backup.
                Err(Error::NotFound(_)) => break,
                Err(error) => {
                    damaged.extend(good.pop().filter(|_| matches!(error, Error::Corrupt(_))));
                    self.report.unusable.insert(own[newest].name.clone(), error.to_string());
                }
            }
        }
        Ok(Vec::new())
    }

    /// Reads the manifest and the marked files again: they may have been repaired, or the store may
    /// have returned them wrongly. If they are intact, their marks are removed.
    async fn is_still_damaged(&mut self, name: &str) -> Result<bool, Error> {
        let (target, contents, is_dry_run) = (self.target, &self.contents, self.options.is_dry_run);
        let read = Box::pin(async move {
            let reader = Reader::for_checksums(target, name).await?;
            let mut files = reader.files();
            files.retain(|path, _| contents.is_damaged(path));
            let found = verify::check(&reader, files).await;
            if is_dry_run || !found.damaged.is_empty() {
                return found.into_result();
            }
            found.record(&reader).await
        });
        let result = read.await;
        match result {
            Ok(()) | Err(Error::NotFound(_)) => Ok(false),
            Err(Error::Corrupt(_)) => Ok(true),
            Err(error) if error.is_store_unavailable() => Err(error),
            Err(error) => {
                self.report.errors.push(error);
                Ok(false)
            }
        }
    }

    /// Reads all files of a backup, unless this command has just written them.
    async fn check(&mut self, name: &str) -> Result<(), Error> {
        if self.created.is_some_and(|it| it.name == name && it.manifest.set.is_none()) {
            return Ok(());
        }
        let reader = Reader::for_checksums(self.target, name).await?;
        let progress = self.target.progress();
        progress.bytes.store(0, Ordering::Relaxed);
        progress.total_bytes.store(reader.manifest.bytes(), Ordering::Relaxed);
        if let Some(damage) = self.contents.damage(name, &reader.manifest) {
            Err(Error::Corrupt(vec![damage]))
        } else {
            let found = verify::check(&reader, reader.files()).await;
            self.contents.marks.extend(found.damaged.keys().map(|path| (damage_mark(path), 0)));
            if self.options.is_dry_run { found.into_result() } else { found.record(&reader).await }
        }
    }
}

#[cfg(test)]
mod tests;
