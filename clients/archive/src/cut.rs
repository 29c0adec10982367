//! A cut: the copies of all shards at one point in time, which the nodes keep for a backup.

use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_client::{Admin, codes, v1};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::draft::BEST_EFFORT_TIMEOUT;
use crate::{Error, floor};

/// Interval between `KeepBackup` requests. Nodes release their snapshots after a minute without
/// one.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// The delay between requests for a new cut.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Whether a later cut may succeed after this error.
pub(crate) fn is_temporary(error: &kontiki_client::Error) -> bool {
    error.is_retriable() || [codes::UNKNOWN_BACKUP, codes::BACKUP_FAILED].contains(&error.code)
}

/// Sends `KeepBackup` requests periodically until it ends or is dropped.
pub(crate) struct Cut<'a> {
    pub admin: &'a Admin,
    pub header: v1::BeginBackupResponse,
    /// The nodes that have the copies.
    pub node_ids: Vec<u32>,
    keep_alive: JoinHandle<()>,
}

impl<'a> Cut<'a> {
    pub(crate) async fn begin(admin: &'a Admin) -> Result<Self, Error> {
        let header = admin.begin_backup(v1::BeginBackupRequest {}).await?;
        let nodes = BTreeSet::from_iter(header.shards.iter().map(|shard| shard.node_id));
        let (backup_id, node_ids) = (header.backup_id.clone(), Vec::from_iter(nodes));
        let request = v1::KeepBackupRequest { backup_id, node_ids: node_ids.clone() };
        let keep_alive = tokio::spawn(keep_alive(admin.clone(), request));
        let cut = Self { admin, header, node_ids, keep_alive };
        if let Err(error) = floor::check(cut.header.feature_level) {
            cut.end().await;
            return Err(error.into());
        }
        Ok(cut)
    }

    /// Replaces the cut with a new one of the same cluster, which may be unavailable for `wait`.
    pub(crate) async fn renew(&mut self, wait: Duration) -> Result<(), Error> {
        let deadline = Instant::now() + wait;
        let has_ended = self.end().await;
        let next = loop {
            match Self::begin(self.admin).await {
                Err(Error::Cluster(error)) if is_temporary(&error) && Instant::now() < deadline => {
                    sleep(RETRY_INTERVAL).await;
                }
                result => break result?,
            }
        };
        let lost = std::mem::replace(self, next);
        if !has_ended {
            // A node keeps only a few cuts at a time.
            lost.end().await;
        }
        let (before, now) = (&lost.header.cluster_id, &self.header.cluster_id);
        if before != now {
            return Err(Error::NotFound(format!(
                "cluster {before} was replaced by cluster {now} during the backup: check the \
                 addresses, and create the backup again"
            )));
        }
        Ok(())
    }

    /// Releases the copies, and returns whether the cluster has responded. A node that misses this
    /// request releases them after a minute.
    pub(crate) async fn end(&self) -> bool {
        self.keep_alive.abort();
        let (backup_id, node_ids) = (self.header.backup_id.clone(), self.node_ids.clone());
        let end = self.admin.end_backup(v1::EndBackupRequest { backup_id, node_ids });
        matches!(timeout(BEST_EFFORT_TIMEOUT, end).await, Ok(Ok(_)))
    }
}

impl Drop for Cut<'_> {
    fn drop(&mut self) {
        self.keep_alive.abort();
    }
}

async fn keep_alive(admin: Admin, request: v1::KeepBackupRequest) {
    loop {
        sleep(KEEP_ALIVE_INTERVAL).await;
        // A failed keepalive is not fatal. If a node discards its snapshot as a result, reading the
        // snapshot fails later.
        if let Err(error) = admin.keep_backup(request.clone()).await {
            tracing::debug!(%error, "backup keepalive failed; snapshots may expire");
        }
    }
}
