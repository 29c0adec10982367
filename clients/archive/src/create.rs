//! Creates a backup of a running cluster.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryFutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_client::{Admin, v1};
use tokio::task::JoinHandle;

use crate::base::{self, Base};
use crate::copy::ShardCopier;
use crate::draft::{BEST_EFFORT_TIMEOUT, Draft};
use crate::manifest::Manifest;
use crate::{Error, SHARD_CONCURRENCY, Target};

/// Interval between `KeepBackup` requests. Nodes release their snapshots after a minute without
/// one.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// A completed backup.
#[derive(Debug, Clone)]
pub struct CreatedBackup {
    /// Name of the backup in the target.
    pub name: String,
    /// Manifest listing the backup's files.
    pub manifest: Manifest,
}

/// Creates a full, point-in-time backup of a cluster. It is incomplete until this returns. If it
/// fails, or `interrupt` completes before all rows are copied, its files are deleted.
///
/// # Errors
/// Fails if the cluster cannot be read, the target cannot be written, or it is interrupted.
pub async fn create(
    admin: &Admin,
    target: &Target,
    interrupt: impl Future<Output = ()>,
) -> Result<CreatedBackup, Error> {
    create_incremental(admin, target, Duration::ZERO, interrupt).await
}

/// Like [`create`], but copies only what has changed since the cluster's newest backup in `target`.
/// Makes a full backup if that one cannot be a base, or its set is at least `full_every` old.
///
/// # Errors
/// As [`create`], or a file of the base is deleted meanwhile.
pub async fn create_incremental(
    admin: &Admin,
    target: &Target,
    full_every: Duration,
    interrupt: impl Future<Output = ()>,
) -> Result<CreatedBackup, Error> {
    create_as(admin, target, full_every, Purpose::Restore, interrupt).await
}

/// The use of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Restore,
    /// Even a full backup keeps the key ranges of the previous one, so that the standby finds the
    /// unchanged ones. With `secrets`, it has the users' password hashes and access keys.
    Standby {
        secrets: bool,
    },
}

pub(crate) async fn create_as(
    admin: &Admin,
    target: &Target,
    full_every: Duration,
    purpose: Purpose,
    interrupt: impl Future<Output = ()>,
) -> Result<CreatedBackup, Error> {
    let mut interrupt = pin!(interrupt);
    let begin = admin.begin_backup(v1::BeginBackupRequest {}).err_into();
    let response = unless(&mut interrupt, begin).await?;
    let nodes: BTreeSet<u32> = response.shards.iter().map(|shard| shard.node_id).collect();
    let node_ids: Vec<u32> = nodes.into_iter().collect();
    let keep_alive =
        KeepAliveTask::start(admin.clone(), response.backup_id.clone(), node_ids.clone());
    let end = async {
        drop(keep_alive);
        let request = v1::EndBackupRequest { backup_id: response.backup_id.clone(), node_ids };
        // Best effort: a node that misses this request releases its snapshots after a minute.
        let _ = tokio::time::timeout(BEST_EFFORT_TIMEOUT, admin.end_backup(request)).await;
    };
    let begin = async {
        let base = base::select(target, &response, full_every).await?;
        Ok((Draft::begin(target, &response, base.as_ref().map(Manifest::own_set)).await?, base))
    };
    let (draft, base) = match unless(&mut interrupt, begin).await {
        Ok(begun) => begun,
        Err(error) => {
            end.await;
            return Err(error);
        }
    };
    target.progress().total_shards.store(response.shards.len() as u64, Ordering::Relaxed);
    let copy = async {
        let is_full = base.is_none();
        let base = match base {
            None if purpose != Purpose::Restore => {
                base::select(target, &response, Duration::MAX).await?
            }
            base => base,
        };
        let (base, backup_id) = (Base::open(target, base).await?, &response.backup_id);
        let secrets = purpose == Purpose::Standby { secrets: true };
        let copier = ShardCopier { admin, draft: &draft, backup_id, base, is_full, secrets };
        let copies = Vec::from_iter(response.shards.iter().map(|shard| copier.copy(shard)));
        stream::iter(copies).buffered(SHARD_CONCURRENCY).try_collect().await
    };
    let copied = unless(interrupt, copy).await;
    end.await;
    draft.finish(copied).await
}

/// Runs `work`, unless `interrupt` completes first.
async fn unless<T>(
    interrupt: impl Future<Output = ()>,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    tokio::select! {
        result = Box::pin(work) => result,
        () = interrupt => Err(Error::Interrupted),
    }
}

/// Tells the cluster that a backup is complete, for its metrics.
///
/// # Errors
/// The cluster is unreachable, or below feature level 8.
pub async fn record(admin: &Admin, manifest: &Manifest) -> Result<(), Error> {
    let mut request = v1::RecordBackupRequest::default();
    request.time_ms = manifest.time_ms;
    admin.record_backup(request).await?;
    Ok(())
}

/// Sends `KeepBackup` requests periodically until dropped, so that nodes retain their snapshots.
struct KeepAliveTask(JoinHandle<()>);

impl KeepAliveTask {
    fn start(admin: Admin, backup_id: Bytes, node_ids: Vec<u32>) -> Self {
        Self(tokio::spawn(async move {
            loop {
                tokio::time::sleep(KEEP_ALIVE_INTERVAL).await;
                let (backup_id, node_ids) = (backup_id.clone(), node_ids.clone());
                let request = v1::KeepBackupRequest { backup_id, node_ids };
                // A failed keepalive is not fatal. If a node discards its snapshot as a result,
                // reading the snapshot fails later.
                if let Err(error) = admin.keep_backup(request).await {
                    tracing::debug!(%error, "backup keepalive failed; snapshots may expire");
                }
            }
        }))
    }
}

impl Drop for KeepAliveTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}
