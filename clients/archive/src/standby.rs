//! Keeps a standby cluster at the newest backup of its primary, and promotes it.
//!
//! All progress is stored in the standby, and every step is conditional on it. Any number of
//! processes can therefore call these functions, and can be killed at any time.

use std::time::Duration;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_client::{Admin, v1};

use crate::changes::{self, Change};
use crate::create::{Purpose, create_as};
use crate::manifest::ShardFiles;
use crate::parts::PartReader;
use crate::reader::Reader;
use crate::restore::parse_backup_id;
use crate::{BackupState, CreatedBackup, Error, Manifest, SHARD_CONCURRENCY, Target, list};

/// The state of a standby.
pub type State = v1::DescribeStandbyResponse;

/// Like [`create_incremental`](crate::create_incremental), for a standby. With `secrets`, the
/// backup has the users' password hashes and access keys.
///
/// # Errors
/// As [`create_incremental`](crate::create_incremental), or there are secrets but no key.
pub async fn create(
    primary: &Admin,
    target: &Target,
    full_every: Duration,
    secrets: bool,
    interrupt: impl Future<Output = ()>,
) -> Result<CreatedBackup, Error> {
    if secrets && target.key().is_none() {
        return Err(Error::Key("a backup with secrets must be encrypted: set a key".to_owned()));
    }
    create_as(primary, target, full_every, Purpose::Standby { secrets }, interrupt).await
}

/// Returns the state of a standby.
pub async fn describe(standby: &Admin) -> Result<State, Error> {
    Ok(standby.describe_standby(v1::DescribeStandbyRequest::default()).await?)
}

/// Whether a standby has applied all of its current backup.
pub fn is_complete(state: &State) -> bool {
    state.backup.as_ref().is_some_and(|backup| state.complete_ms == Some(backup.time_ms))
}

/// Finishes the backup that the standby is applying, and then applies the newest backup of the
/// cluster `primary`.
///
/// # Errors
/// A needed file is missing or corrupt, another process has moved the standby on or promoted it, or
/// the cluster or the target is unreachable.
pub async fn catch_up(
    standby: &Admin,
    target: &Target,
    primary: &str,
    behind_max: Duration,
) -> Result<(), Error> {
    advance(standby, target, primary, None, behind_max).await
}

/// Like [`catch_up`], for a caller that has just made `created`. That backup counts as new even if
/// a slow clock has dated it before the standby's.
pub async fn catch_up_to(
    standby: &Admin,
    target: &Target,
    created: &Manifest,
    behind_max: Duration,
) -> Result<(), Error> {
    advance(standby, target, &created.cluster_id, Some(&created.backup_id), behind_max).await
}

async fn advance(
    standby: &Admin,
    target: &Target,
    primary: &str,
    created_id: Option<&str>,
    behind_max: Duration,
) -> Result<(), Error> {
    let state = describe(standby).await?;
    let stored = list(target).await?.into_iter().filter_map(|listed| match listed.state {
        BackupState::Complete(it) if it.cluster_id == primary => Some((listed.name, it)),
        BackupState::Complete(_)
        | BackupState::Incomplete
        | BackupState::Corrupt(_)
        | BackupState::Unreadable(_) => None,
    });
    let follower = Follower { standby, target, stored: stored.collect() };
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
    let is_newer = |it: &Manifest| {
        state.backup.as_ref().is_none_or(|at| {
            // After a backup that a wrong clock has dated in the future, the store's order decides.
            let is_misdated = u128::from(at.time_ms.unsigned_abs()) > now_ms
                && follower.name_of(&at.backup_id).is_ok();
            let is_other = parse_backup_id(&it.backup_id).is_some_and(|id| id != at.backup_id);
            at.time_ms < it.time_ms
                || is_other && (is_misdated || created_id == Some(it.backup_id.as_str()))
        })
    };
    let newest = follower.stored.last().map(|(_, it)| it).filter(|it| is_newer(it));
    let mut base_id = state.backup.as_ref().map(|it| it.backup_id.clone()).unwrap_or_default();
    if let Some(current) = state.backup.as_ref().filter(|_| !is_complete(&state)) {
        match follower.apply(current).await {
            Err(error) if newest.is_some() && is_unusable(&error) => {
                tracing::warn!(%error, "cannot finish a backup; applying a newer one in full");
                base_id.clear();
            }
            applied => applied?,
        }
    }
    let Some(newest) = newest else { return Ok(()) };
    let mut next = v1::StandbyBackup {
        backup_id: parse_backup_id(&newest.backup_id)
            .ok_or_else(|| Error::Corrupt(vec![format!("invalid backup id in {target}")]))?,
        ..Default::default()
    };
    let time_ms_min = state.backup.as_ref().map_or(0, |at| at.time_ms.saturating_add(1));
    (next.cluster_id, next.time_ms) = (newest.cluster_id.clone(), newest.time_ms.max(time_ms_min));
    next.shard_count = u32::try_from(newest.shards.len().saturating_sub(1)).unwrap_or(u32::MAX);
    next.behind_ms_max = u64::try_from(behind_max.as_millis()).unwrap_or(u64::MAX);
    if follower.name_of(&base_id).is_ok() {
        next.base_id = base_id;
    }
    follower.apply(&next).await
}

/// Makes a standby an ordinary cluster with the data of its complete backup. Idempotent.
///
/// # Errors
/// The standby has moved on or is applying the backup, or is unavailable.
pub async fn promote(standby: &Admin, backup: &v1::StandbyBackup) -> Result<(), Error> {
    let shards = follow(standby, backup, 0).await?;
    if !shards.iter().all(|shard| shard.finished) {
        let backup_id = backup.backup_id.clone();
        standby.finish_restore(v1::FinishRestoreRequest { backup_id, shards }).await?;
    }
    Ok(())
}

/// Makes `backup` the standby's current one, and returns the progress of all its shards.
async fn follow(
    standby: &Admin,
    backup: &v1::StandbyBackup,
    feature_level: u32,
) -> Result<Vec<v1::RestoredShard>, Error> {
    let mut request = v1::FollowBackupRequest::default();
    (request.backup, request.feature_level) = (Some(backup.clone()), feature_level);
    loop {
        let shards = standby.follow_backup(request.clone()).await?.shards;
        if !shards.is_empty() {
            return Ok(shards);
        }
        let grow = v1::AddShardsRequest { total: backup.shard_count, ..Default::default() };
        standby.add_shards(grow).await?;
    }
}

/// Whether an error shows that a backup cannot be applied, however often that is tried.
fn is_unusable(error: &Error) -> bool {
    match error {
        Error::NotFound(_) | Error::Corrupt(_) | Error::Key(_) => true,
        Error::Cluster(error) => error.kind == v1::ErrorKind::Invalid,
        Error::Target(_) | Error::Store { .. } | Error::Interrupted => false,
    }
}

struct Follower<'a> {
    standby: &'a Admin,
    target: &'a Target,
    /// The names and manifests of the primary's backups, oldest first.
    stored: Vec<(String, Manifest)>,
}

impl Follower<'_> {
    fn name_of(&self, id: &[u8]) -> Result<&str, Error> {
        let has_id = |it: &Manifest| parse_backup_id(&it.backup_id).is_some_and(|it| it == id);
        let found = self.stored.iter().find(|(_, manifest)| has_id(manifest));
        found.map(|(name, _)| name.as_str()).ok_or_else(|| {
            Error::NotFound(format!("{} lacks a backup that the standby needs", self.target))
        })
    }

    async fn apply(&self, backup: &v1::StandbyBackup) -> Result<(), Error> {
        let next = Reader::open(self.target, Some(self.name_of(&backup.backup_id)?)).await?;
        let level = next.manifest.feature_level;
        // Planned and read first, so that an unreadable backup leaves the previous one promotable.
        let mut plans = self.plan(backup, &next).await;
        let mut backup = backup.clone();
        if plans.as_ref().is_err_and(is_unusable) {
            let mut in_full = backup.clone();
            in_full.base_id.clear();
            let current = describe(self.standby).await?.backup;
            if current.is_none_or(|it| it.backup_id != backup.backup_id) {
                (plans, backup) = (self.plan(&in_full, &next).await, in_full);
            }
        }
        let (mut plans, before) = (plans?, describe(self.standby).await?);
        if let Some(current) = before.backup.as_ref().filter(|_| is_complete(&before)) {
            // This changes nothing, but refuses a newer feature level before the download.
            follow(self.standby, current, level).await?;
            for (shard, changes) in next.manifest.shards.iter().zip(&plans) {
                let parts = PartReader::open(&next, shard).await?;
                let mut parts = parts.only(changes.iter().filter_map(|it| it.part));
                for change in changes {
                    let Some(part) = change.part else { continue };
                    parts.read(part).await?;
                }
            }
        }
        let mut progress = follow(self.standby, &backup, level).await?;
        // Another link may have begun this backup with another base.
        let decided = describe(self.standby).await?.backup;
        let Some(decided) = decided.filter(|it| it.backup_id == backup.backup_id) else {
            // It has finished this backup. Parts with other numbers would damage a shard.
            return Ok(());
        };
        if decided.base_id != backup.base_id {
            plans = self.plan(&decided, &next).await?;
        }
        let mut uploads = Vec::new();
        for (shard, changes) in next.manifest.shards.iter().zip(plans) {
            let Some(done) = progress.iter_mut().find(|it| it.shard == shard.shard) else {
                return Err(Error::Corrupt(vec![format!("{}: invalid shards", next.name)]));
            };
            let applied = std::mem::replace(&mut done.parts, changes.len() as u64);
            uploads.push(self.upload(&backup, (&next, shard), changes, applied));
        }
        stream::iter(uploads).buffer_unordered(SHARD_CONCURRENCY).try_collect::<()>().await?;
        let request = v1::FinishRestoreRequest { backup_id: backup.backup_id, shards: progress };
        self.standby.complete_backup(request).await?;
        Ok(())
    }

    /// Returns the changes of each shard of `next`.
    async fn plan(
        &self,
        backup: &v1::StandbyBackup,
        next: &Reader<'_>,
    ) -> Result<Vec<Vec<Change>>, Error> {
        let (mut base, mut plans) = (None, Vec::new());
        if !backup.base_id.is_empty() {
            base = Some(Reader::open(self.target, Some(self.name_of(&backup.base_id)?)).await?);
        }
        for shard in &next.manifest.shards {
            plans.push(changes::plan(base.as_ref(), next, shard).await?);
        }
        Ok(plans)
    }

    /// Sends the changes of a shard, except the first `applied`.
    async fn upload(
        &self,
        backup: &v1::StandbyBackup,
        (reader, shard): (&Reader<'_>, &ShardFiles),
        changes: Vec<Change>,
        mut applied: u64,
    ) -> Result<(), Error> {
        let parts = PartReader::open(reader, shard).await?;
        let mut parts = parts.only(changes.iter().filter_map(|it| it.part));
        for (number, Change { part, after, last_key }) in (0..).zip(changes) {
            if number < applied {
                continue;
            }
            let v1::BackupPart { rows, crc, .. } = match part {
                Some(part) => parts.read(part).await?,
                None => v1::BackupPart::default(),
            };
            let (backup_id, shard) = (backup.backup_id.clone(), shard.shard);
            let request = v1::ReplaceRangeRequest {
                part: Some(v1::RestorePartRequest { backup_id, shard, part: number, rows, crc }),
                after,
                last_key,
            };
            applied = self.standby.replace_range(request).await?.parts;
        }
        Ok(())
    }
}
