//! A backup that is being written. It is either completed with its manifest, or deleted.
//!
//! A marker file names the backup's cluster meanwhile, so that `prune` can recognize the files of a
//! command that was killed.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use kontiki_client::v1::BeginBackupResponse;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::contents::Contents;
use crate::create::CreatedBackup;
use crate::file::FileBuilder;
use crate::manifest::{self, File, Manifest, Set, ShardFiles};
use crate::{Error, Target, base, listing, name};

/// Maximum wait for a request whose result does not affect the backup.
pub(crate) const BEST_EFFORT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time to delete a failed backup. The store's unavailability may have caused the failure.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the path of the marker, which is a manifest without files.
pub(crate) fn marker_path(name: &str) -> String {
    format!("{name}/creating.json")
}

/// The directory of a backup that has no manifest yet.
pub(crate) struct Draft<'a> {
    pub(crate) target: &'a Target,
    header: &'a BeginBackupResponse,
    /// The cut that has replaced the one of `header`.
    later: Option<BeginBackupResponse>,
    /// The [fence](Manifest::fenced_ms) of the last cut.
    pub(crate) fenced_ms: Option<i64>,
    id: String,
    name_ms: i64,
    set: Option<Set>,
    pub(crate) name: String,
    /// A canceled write can still create its file, so each runs as a task that can be awaited.
    writes: Mutex<JoinSet<()>>,
}

impl<'a> Draft<'a> {
    /// Creates the directory of the backup with the id and time of `header`. An incremental one
    /// has a `set`.
    pub(crate) async fn begin(
        target: &'a Target,
        header: &'a BeginBackupResponse,
        set: Option<Set>,
    ) -> Result<Self, Error> {
        let contents = Contents::read_if_allowed(target).await?;
        Self::begin_after(target, header, set, listing::latest_ms(target, &contents).await?).await
    }

    /// Like [`begin`](Self::begin), with the latest time in the name of any earlier backup.
    pub(crate) async fn begin_after(
        target: &'a Target,
        header: &'a BeginBackupResponse,
        set: Option<Set>,
        latest_ms: Option<i64>,
    ) -> Result<Self, Error> {
        let started_ms =
            latest_ms.filter(|it| *it > header.time_ms).map(|it| it.saturating_add(1_000));
        let name_ms = started_ms.unwrap_or(header.time_ms);
        let id = name::id(name_ms, &header.backup_id);
        let mut marker = Manifest::new(id.clone(), header, Vec::new());
        marker.started_ms = started_ms;
        let marker = marker.sign(set.clone(), None);
        let (name, (_, marker)) = (marker.original_name(), marker.seal());
        let draft = Self {
            target,
            header,
            later: None,
            fenced_ms: None,
            id,
            name_ms,
            set,
            name,
            writes: Mutex::default(),
        };
        if let Err(error) = target.put(&marker_path(&draft.name), marker.into()).await {
            if target.is_directory() {
                draft.discard().await;
            }
            return Err(error);
        }
        Ok(draft)
    }

    /// Moves the backup to a later point in time. It keeps its id and name.
    pub(crate) fn move_to(&mut self, header: &BeginBackupResponse) {
        self.later = Some(header.clone());
    }

    /// Packs and writes one of the backup's files, and returns its manifest entry.
    pub(crate) async fn write(&self, path: String, builder: FileBuilder) -> Result<File, Error> {
        let key = self.target.key().cloned();
        let packed = tokio::task::spawn_blocking(move || builder.pack(key.as_ref())).await;
        let packed = packed.unwrap_or_else(|error| Err(error.to_string()));
        let (bytes, file) = packed.map_err(|reason| Error::Target(format!("{path}: {reason}")))?;
        self.put(path, bytes).await?;
        self.target.progress().bytes.fetch_add(file.bytes, Ordering::Relaxed);
        Ok(file)
    }

    async fn put(&self, path: String, bytes: Bytes) -> Result<(), Error> {
        let (target, (sender, result)) = (self.target.clone(), oneshot::channel());
        {
            let mut writes = self.writes.lock();
            while writes.try_join_next().is_some() {}
            // The receiver is gone if the backup has failed meanwhile.
            writes.spawn(async move { drop(sender.send(target.put(&path, bytes).await)) });
        }
        result.await.expect("the task is aborted only when the draft is consumed")
    }

    /// Completes the backup with the files in `shards`, or deletes it after an error.
    pub(crate) async fn finish<E: From<Error>>(
        self,
        shards: Result<Vec<ShardFiles>, E>,
    ) -> Result<CreatedBackup, E> {
        let error = match shards {
            Err(error) => error,
            Ok(shards) => match self.commit(shards).await {
                Ok(manifest) => return Ok(CreatedBackup { name: self.name, manifest }),
                // The manifest may still arrive, and must then find its files.
                Err(error) if error.is_store_unavailable() => return Err(error.into()),
                Err(error) => error.into(),
            },
        };
        self.discard().await;
        Err(error)
    }

    async fn commit(&self, shards: Vec<ShardFiles>) -> Result<Manifest, Error> {
        let (target, marker) = (self.target, marker_path(&self.name));
        let header = self.later.as_ref().unwrap_or(self.header);
        let mut manifest = Manifest::new(self.id.clone(), header, shards);
        manifest.started_ms = (self.name_ms != header.time_ms).then_some(self.name_ms);
        manifest.fenced_ms = self.fenced_ms;
        let (manifest, bytes) = manifest.sign(self.set.clone(), target.key()).seal();
        target.sync().await?;
        base::check_reused_files(target, &manifest).await?;
        self.check_marker().await?;
        target.put(&manifest::path(&self.name), bytes.into()).await?;
        target.sync().await?;
        // `prune` deletes the marker before it looks for a manifest.
        self.check_marker().await?;
        // Best effort: if the manifest were lost, a valid marker would let `prune` delete the rest.
        if !matches!(timeout(BEST_EFFORT_TIMEOUT, target.delete(&marker)).await, Ok(Ok(()))) {
            let _ = timeout(BEST_EFFORT_TIMEOUT, target.put(&marker, Bytes::new())).await;
        }
        Ok(manifest)
    }

    async fn check_marker(&self) -> Result<(), Error> {
        // Ignore an error: the credentials may allow only writes.
        if let Ok(None) = self.target.get(&marker_path(&self.name)).await {
            let name = &self.name;
            let text = format!("backup {name} was deleted while it was written: create it again");
            return Err(Error::NotFound(text));
        }
        Ok(())
    }

    async fn discard(self) {
        let Self { target, name, writes, .. } = self;
        let writes = writes.into_inner();
        // The timeout aborts the writes that are stalled or being retried.
        let _ = timeout(BEST_EFFORT_TIMEOUT, writes.join_all()).await;
        let deletion = async {
            // A backup must never appear complete while files are missing.
            target.delete(&manifest::path(&name)).await?;
            target.delete_data_files(&name).await?;
            target.delete(&marker_path(&name)).await
        };
        let error = match timeout(DISCARD_TIMEOUT, deletion).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("timed out after {} s", DISCARD_TIMEOUT.as_secs()),
        };
        tracing::warn!(%error, "failed to delete the incomplete backup {name}; see `backup prune`");
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    fn target() -> (tempfile::TempDir, Target, BeginBackupResponse) {
        let directory = tempfile::tempdir().unwrap();
        let target = Target::open(directory.path().to_str().unwrap(), false).unwrap();
        let header = BeginBackupResponse { backup_id: vec![7; 16].into(), ..Default::default() };
        (directory, target, header)
    }

    #[tokio::test]
    async fn a_failed_backup_is_deleted_with_the_files_that_were_being_written() {
        let (_directory, target, header) = target();
        target.put("other/file", "rows".into()).await.unwrap();
        let draft = Draft::begin(&target, &header, None).await.unwrap();
        let path = |file| crate::file::path(&draft.name, 1, file);
        draft.put(path(0), "rows".into()).await.unwrap();
        assert!(draft.put(path(1), vec![0; 8 << 20].into()).now_or_never().is_none());
        assert!(matches!(draft.finish(Err(Error::Interrupted)).await, Err(Error::Interrupted)));
        assert_eq!(target.list_directories().await.unwrap(), ["other"]);
    }

    #[tokio::test]
    async fn a_backup_whose_files_were_deleted_gets_no_manifest() {
        let (_directory, target, header) = target();
        let draft = Draft::begin(&target, &header, None).await.unwrap();
        target.delete(&marker_path(&draft.name)).await.unwrap();
        let error = draft.finish::<Error>(Ok(Vec::new())).await.unwrap_err();
        assert!(error.to_string().contains("was deleted while it was written"), "{error}");
        assert_eq!(target.list_directories().await.unwrap(), [""; 0]);
    }
}
