//! The base of an incremental backup: the newest backup in the cluster's newest set. A newer backup
//! of an older set has overlapped with the full one, which may have been made to replace that set.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use kontiki_client::v1::BeginBackupResponse;
use object_store::ObjectMeta;

use crate::connector::is_archived;
use crate::contents::Contents;
use crate::layout::Layout;
use crate::listing::{find, inspect_backup};
use crate::manifest::File;
use crate::reader::{Reader, read_file};
use crate::{BackupState, Error, Manifest, Target, file, index, manifest, name, verify};

/// The number of a base's files that are requested from a bucket, to find what no listing shows.
const SAMPLE_FILES_PER_SHARD: usize = 2;
/// The total size of those that are read in full. Of the others, one byte is read.
const SAMPLE_BYTES: u64 = 16 << 20;

/// Returns the newest backup in the newest set of the cluster, if it has the target's key.
pub(crate) async fn newest(
    target: &Target,
    contents: &Contents,
    cluster_id: &str,
) -> Result<Option<Manifest>, Error> {
    let (key_id, mut has_warned) = (target.key().map(|key| key.id().to_string()), false);
    for set in contents.sets().into_iter().rev() {
        for name in set.into_iter().rev() {
            // This authenticates a manifest that has the target's key.
            match inspect_backup(target, name).await? {
                BackupState::Complete(it) if it.cluster_id != cluster_id => break,
                BackupState::Complete(it) if name == it.original_name() => {
                    let has_index = it.shards.iter().any(|shard| shard.index.is_some());
                    return Ok((has_index && it.key_id == key_id).then_some(it));
                }
                BackupState::Unreadable(reason) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!("an incremental backup cannot build on {name}: {reason}");
                    }
                    break;
                }
                BackupState::Complete(_) | BackupState::Incomplete | BackupState::Corrupt(_) => {}
            }
        }
    }
    Ok(None)
}

/// Returns the base for the backup of `header`, or `None` if that must begin a new set.
pub(crate) async fn select(
    target: &Target,
    contents: &Contents,
    header: &BeginBackupResponse,
    full_every: Duration,
) -> Result<Option<Manifest>, Error> {
    if full_every.is_zero() {
        return Ok(None);
    }
    let age = |it: &Manifest| Duration::from_millis(header.time_ms.abs_diff(it.own_set().time_ms));
    let base = newest(target, contents, &header.cluster_id).await?;
    let Some(base) = base.filter(|it| age(it) < full_every) else { return Ok(None) };
    let base = Reader::new(target, base.original_name(), base).await?;
    let checked = check(&base).await;
    target.progress().bytes.store(0, std::sync::atomic::Ordering::Relaxed);
    match checked {
        Ok(()) => Ok(Some(base.manifest)),
        Err(error) if error.is_store_unavailable() => Err(error),
        Err(error) => {
            tracing::warn!("making a full backup instead of building on {}: {error}", base.name);
            Ok(None)
        }
    }
}

/// Checks the files of a base, with a number of requests that does not depend on its history.
async fn check(base: &Reader<'_>) -> Result<(), Error> {
    let (target, files) = (base.target, base.files());
    let listed = list_files(target, &files).await?;
    if let Some((path, problem)) = find_unusable(&base.contents, &files, &listed) {
        // Reading the file marks it, if it is damaged and not only archived or moved.
        let found = verify::check(base, BTreeMap::from([(path.clone(), files[path])])).await;
        let _ = found.record(base).await;
        return Err(Error::NotFound(format!("{path} {problem}")));
    }
    let completed = listed.get(&manifest::path(&base.name)).map(|it| it.last_modified);
    let (mut sample, random) = (Vec::from_iter(files.clone()), RandomState::new());
    // Rules that archive objects select old and large ones.
    let oldest = files.iter().min_by_key(|(path, it)| (name::of_path(path), Reverse(it.bytes)));
    sample.sort_by_cached_key(|(path, _)| {
        let is_reusable = path.contains("/shard-") && !path.contains("/shard-0/");
        (Some(path) != oldest.map(|it| it.0), !is_reusable, random.hash_one(path))
    });
    let (mut unread, mut budget) = (BTreeMap::new(), SAMPLE_BYTES);
    for (at, (path, file)) in sample.into_iter().enumerate().rev() {
        let is_sampled =
            at < SAMPLE_FILES_PER_SHARD * base.manifest.shards.len() || target.is_directory();
        if is_sampled && file.bytes <= budget {
            budget -= file.bytes;
            unread.insert(path, file);
        } else if Some(listed[&path].last_modified) > completed
            || is_sampled && !target.is_readable(&path).await
        {
            unread.insert(path, file);
        }
    }
    verify::check(base, unread).await.record(base).await
}

/// The files that an incremental backup can reuse.
pub(crate) struct Base {
    name: String,
    manifest: Manifest,
}

impl Base {
    /// Checks that a base still exists. The new backup's marker must exist already: `prune` then
    /// either sees it, or has removed the base's manifest before this call.
    pub(crate) async fn open(
        target: &Target,
        listed: Option<Manifest>,
    ) -> Result<Option<Self>, Error> {
        let Some(listed) = listed else { return Ok(None) };
        let (name, manifest) = match find(target, Some(&listed.original_name())).await {
            Ok(found) if found.1.key_id == listed.key_id => found,
            Ok(_) | Err(Error::NotFound(_) | Error::Corrupt(_)) => return Ok(None),
            Err(error) => return Err(error),
        };
        Ok(Some(Self { name, manifest }))
    }

    /// Returns the parts and files of a shard, or none if its index is missing or unreadable.
    pub(crate) async fn layout(&self, target: &Target, shard: u32) -> Result<Layout, Error> {
        let files = self.manifest.shards.iter().find(|it| it.shard == shard);
        let Some((files, index)) = files.and_then(|it| Some((it, it.index.as_ref()?))) else {
            return Ok(Layout::default());
        };
        let path = file::index_path(&self.name, shard);
        let entries = match read_file(target, &path, index, target.key()).await {
            Err(error) if error.is_store_unavailable() => return Err(error),
            read => read.ok().and_then(index::decode),
        };
        let entries = entries.filter(|all| all.last().is_none_or(|it| it.last_key.is_empty()));
        let Some(layout) = entries.and_then(|it| Layout::new(&self.name, files, it)) else {
            tracing::warn!("{path} is damaged or unreadable; copying all rows of shard {shard}");
            return Ok(Layout::default());
        };
        Ok(layout)
    }
}

/// Lists the backups that contain `files`, and returns their objects by path.
async fn list_files(
    target: &Target,
    files: &BTreeMap<String, &File>,
) -> Result<BTreeMap<String, ObjectMeta>, Error> {
    let names = BTreeSet::from_iter(files.keys().map(|path| name::of_path(path)));
    let listed = target.objects_of(&names).await?;
    Ok(listed.into_iter().map(|it| (it.location.to_string(), it)).collect())
}

/// Returns a file that the listings show to be unusable, and its problem.
fn find_unusable<'a>(
    contents: &Contents,
    files: &'a BTreeMap<String, &File>,
    listed: &BTreeMap<String, ObjectMeta>,
) -> Option<(&'a String, &'static str)> {
    files.iter().find_map(|(path, file)| match listed.get(path) {
        None => Some((path, "was deleted or moved")),
        Some(it) if is_archived(it) => Some((path, "was archived")),
        Some(it) if it.size != file.bytes => Some((path, "has changed")),
        Some(_) => contents.is_damaged(path).then_some((path, "was marked as damaged")),
    })
}

/// Fails if a file that a new backup takes from earlier ones has become unusable.
pub(crate) async fn check_reused_files(target: &Target, manifest: &Manifest) -> Result<(), Error> {
    let mut reused = manifest.files("");
    reused.retain(|_, file| file.reused.is_some());
    if reused.is_empty() {
        return Ok(());
    }
    let (contents, listed) = (Contents::read(target).await?, list_files(target, &reused).await?);
    match find_unusable(&contents, &reused, &listed) {
        Some((path, problem)) => Err(Error::NotFound(format!(
            "{path} {problem} while an incremental backup that needs it was written: create the \
             backup again"
        ))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use kontiki_client::v1::{BackupRow, BackupShard};

    use super::*;
    use crate::draft::Draft;
    use crate::manifest::ShardFiles;

    const WEEK: Duration = Duration::from_secs(7 * 86_400);

    fn header(cluster_id: &str, second: u8) -> BeginBackupResponse {
        BeginBackupResponse {
            backup_id: vec![second; 16].into(),
            cluster_id: cluster_id.to_owned(),
            time_ms: i64::from(second) * 1_000,
            shards: vec![BackupShard { shard: 1, node_id: 1 }],
            ..BeginBackupResponse::default()
        }
    }

    /// Stores a backup of a running cluster. One of format 1 has no index.
    async fn store(
        target: &Target,
        second: u8,
        has_index: bool,
        base: Option<&Manifest>,
    ) -> Manifest {
        let header = header("ours", second);
        let draft = Draft::begin(target, &header, base.map(Manifest::own_set)).await.unwrap();
        let mut index = None;
        if has_index {
            let path = file::index_path(&draft.name, 1);
            index = Some(draft.write(path, index::encode(Vec::new())).await.unwrap());
        }
        let shards = vec![ShardFiles { shard: 1, files: Vec::new(), index, composed: None }];
        draft.finish(Ok::<_, Error>(shards)).await.unwrap().manifest
    }

    #[tokio::test]
    async fn a_foreign_recovered_or_format_1_backup_is_no_base() {
        let directory = tempfile::tempdir().unwrap();
        let target = Target::open(directory.path().to_str().unwrap(), false).unwrap();
        let base = async |cluster_id: &str| {
            let contents = Contents::read(&target).await.unwrap();
            let base = select(&target, &contents, &header(cluster_id, 99), WEEK).await;
            base.unwrap().map(|it| it.time_ms)
        };
        store(&target, 1, true, None).await;
        assert_eq!((base("ours").await, base("theirs").await), (Some(1_000), None));
        store(&target, 2, false, None).await;
        assert_eq!(base("ours").await, None);

        store(&target, 3, true, None).await;
        assert_eq!(base("ours").await, Some(3_000));
        let row = || Ok::<_, Error>(BackupRow { key: "k".into(), ..BackupRow::default() });
        crate::assemble(&target, &header("ours", 4), |_| [row()].into_iter()).await.unwrap();
        assert_eq!(base("ours").await, None);
    }

    async fn base_name(target: &Target) -> Option<String> {
        let contents = Contents::read(target).await.unwrap();
        let base = select(target, &contents, &header("ours", 9), WEEK).await.unwrap();
        base.map(|it| it.original_name())
    }

    #[tokio::test]
    async fn the_newest_set_is_continued_unless_it_is_damaged() {
        let directory = tempfile::tempdir().unwrap();
        let target = Target::open(directory.path().to_str().unwrap(), false).unwrap();
        let old = store(&target, 1, true, None).await;
        let full = store(&target, 2, true, None).await.original_name();
        store(&target, 3, true, Some(&old)).await;
        assert_eq!(base_name(&target).await.as_ref(), Some(&full));
        let path = file::index_path(&full, 1);
        let size = target.get(&path).await.unwrap().unwrap().len();
        target.put(&path, vec![0; size].into()).await.unwrap();
        assert_eq!(base_name(&target).await, None);
        assert!(crate::list(&target).await.unwrap()[1].damage.is_some());
    }

    #[tokio::test]
    async fn backups_keep_their_order_whatever_the_clock_says() {
        let directory = tempfile::tempdir().unwrap();
        let target = Target::open(directory.path().to_str().unwrap(), false).unwrap();
        for second in [5, 200, 6, 1, 7] {
            let manifest = store(&target, second, true, None).await;
            let name = manifest.original_name();
            assert_eq!(manifest.time_ms, i64::from(second) * 1_000);
            assert_eq!(crate::newest(&target, None).await.unwrap().name, name);
            assert_eq!(base_name(&target).await.as_ref(), Some(&name));
            let created = crate::CreatedBackup { name, manifest };
            crate::prune(&target, &created, std::num::NonZeroUsize::MIN).await;
            assert_eq!(target.list_directories().await.unwrap(), [created.name]);
        }
    }
}
