//! Creates a backup of a running cluster.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::TryFutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_client::{Admin, v1};
use tokio::task::JoinHandle;

use crate::draft::{BEST_EFFORT_TIMEOUT, Draft};
use crate::file::{self, FileBuilder, checksum};
use crate::manifest::{File, Manifest, ShardFiles};
use crate::{Error, SHARD_CONCURRENCY, Target};

/// Size before compression at which a backup file is closed and the next one is started.
pub(crate) const FILE_BYTES: usize = 16 << 20;
/// Interval between `KeepBackup` requests. Nodes release their snapshots after a minute without
/// one.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// Maximum number of consecutive retries of a shard's read stream that make no progress.
const RETRIES_MAX: u32 = 5;

/// A completed backup.
#[derive(Debug, Clone)]
pub struct CreatedBackup {
    /// Name of the backup in the target.
    pub name: String,
    /// Manifest listing the backup's files.
    pub manifest: Manifest,
}

/// Creates a point-in-time backup of a cluster. The backup is incomplete until this returns. If it
/// fails, or `interrupt` completes before all rows are copied, its files are deleted.
///
/// # Errors
/// Fails if the cluster cannot be read, the target cannot be written, or it is interrupted.
pub async fn create(
    admin: &Admin,
    target: &Target,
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
    let draft = match unless(&mut interrupt, Draft::begin(target, &response)).await {
        Ok(draft) => draft,
        Err(error) => {
            end.await;
            return Err(error);
        }
    };
    let writer = BackupWriter { admin, draft: &draft, backup_id: &response.backup_id };
    let copies = stream::iter(&response.shards).map(|shard| writer.copy(shard));
    let copied = unless(interrupt, copies.buffered(SHARD_CONCURRENCY).try_collect()).await;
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

/// Copies the shards of one backup from the cluster to the target.
struct BackupWriter<'a> {
    admin: &'a Admin,
    draft: &'a Draft<'a>,
    backup_id: &'a Bytes,
}

impl BackupWriter<'_> {
    async fn copy(&self, shard: &v1::BackupShard) -> Result<ShardFiles, Error> {
        let mut files: Vec<File> = Vec::new();
        let mut builder = FileBuilder::default();
        let mut after = Bytes::new();
        let mut failures = 0;
        loop {
            let request = v1::ReadBackupRequest {
                backup_id: self.backup_id.clone(),
                shard: shard.shard,
                node_id: shard.node_id,
                after: after.clone(),
            };
            let mut parts = self.admin.read_backup(request).await?;
            let stream_error = loop {
                let part = match parts.next().await {
                    Ok(Some(part)) => part,
                    Ok(None) => break None,
                    Err(error) if error.is_retriable() => break Some(error),
                    Err(error) => return Err(error.into()),
                };
                if checksum(&part.rows) != part.crc {
                    break None;
                }
                if let Some(row) = part.rows.last() {
                    after = row.key.clone();
                    failures = 0;
                    builder.push(&part);
                }
                if builder.len() >= FILE_BYTES || part.last && builder.len() > 0 {
                    let file = std::mem::take(&mut builder);
                    files.push(self.write(shard.shard, files.len(), file).await?);
                }
                if part.last {
                    return Ok(ShardFiles { shard: shard.shard, files });
                }
            };
            failures += 1;
            if failures > RETRIES_MAX {
                let text =
                    format!("failed to read shard {} from node {}", shard.shard, shard.node_id);
                return Err(stream_error.map_or_else(|| Error::Target(text), Error::Cluster));
            }
            tokio::time::sleep(Duration::from_millis(200) * failures).await;
        }
    }

    async fn write(&self, shard: u32, number: usize, builder: FileBuilder) -> Result<File, Error> {
        let path = file::path(&self.draft.name, shard, number);
        let packed = tokio::task::spawn_blocking(move || builder.pack()).await;
        let packed = packed.unwrap_or_else(|error| Err(error.to_string()));
        let (bytes, file) = packed.map_err(|reason| Error::Target(format!("{path}: {reason}")))?;
        self.draft.put(path, bytes).await?;
        Ok(file)
    }
}

/// Formats a time so that names sort chronologically: `20261224T180000Z`. Clamps the time to the
/// years 1970 to 9999, because `humantime` fails outside them.
pub(crate) fn format_timestamp(time_ms: i64) -> String {
    let time_ms = time_ms.clamp(0, 253_402_300_799_999).cast_unsigned();
    let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(time_ms));
    time.to_string().replace(['-', ':'], "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_formatted_as_sortable_names() {
        let cases = [
            (0, "19700101T000000Z"),
            (951_782_399_999, "20000228T235959Z"),
            (951_782_400_000, "20000229T000000Z"),
            (1_798_135_200_000, "20261224T180000Z"),
            (4_107_542_400_000, "21000301T000000Z"),
            (i64::MIN, "19700101T000000Z"),
            (i64::MAX, "99991231T235959Z"),
        ];
        for (time_ms, name) in cases {
            assert_eq!(format_timestamp(time_ms), name);
        }
    }
}
