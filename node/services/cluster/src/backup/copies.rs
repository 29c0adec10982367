//! This node's copies of the shards that it led when a backup started.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_base::{Code, Error, Kind};
use kontiki_lock::Mutex;
use kontiki_raft::{HeldShard, HoldError, ShardCopy};
use kontiki_shards::Node;
use kontiki_state::restore::BackupId;
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

/// Time after which a backup's shard copies are dropped, unless a keepalive request renews them.
const COPY_TTL: Duration = Duration::from_secs(60);
/// Maximum number of concurrent backups per node. Each one prevents deleted data from being removed
/// from disk.
const BACKUPS_MAX: usize = 4;

pub(crate) struct Copies {
    node: Arc<Node>,
    all: Mutex<BTreeMap<BackupId, BackupState>>,
}

struct BackupState {
    /// The shards that are paused for the backup and accept no commands.
    held: Vec<HeldShard>,
    since: Instant,
    copies: BTreeMap<ShardId, ShardCopy>,
    renewed_at: Instant,
}

impl Copies {
    pub(crate) fn new(node: &Arc<Node>) -> Self {
        Self { node: Arc::clone(node), all: Mutex::default() }
    }

    /// Pauses the given shards, which this node must lead, so that they can be backed up. The pause
    /// lasts at most `timeout`.
    pub(crate) fn hold(
        self: &Arc<Self>,
        backup: BackupId,
        shards: &[ShardId],
        timeout: Duration,
    ) -> Result<(), Error> {
        if self.all.lock().len() >= BACKUPS_MAX {
            let detail = format!(
                "node {} already has the maximum of {BACKUPS_MAX} backups in progress: wait for \
                 one to finish",
                self.node.id
            );
            return Err(Error::new(Kind::Conflict, Code::BACKUP_FAILED, detail));
        }
        let since = Instant::now();
        let held = shards.iter().map(|shard| self.node.raft.hold(*shard, since + timeout));
        let held = held.collect::<Result<_, _>>().map_err(|error| self.failed(&error))?;
        let renewed_at = Instant::now();
        let fresh = BackupState { held, since, copies: BTreeMap::new(), renewed_at };
        self.all.lock().insert(backup, fresh);
        let copies = Arc::clone(self);
        self.node.spawn("backup expiry", async move { copies.expire_when_idle(backup).await });
        Ok(())
    }

    /// Resumes the shards that were paused for a backup, and keeps their copies. Returns how long
    /// they were paused.
    pub(crate) async fn release(&self, backup: BackupId) -> Result<Duration, Error> {
        let (held, since) = match self.all.lock().get_mut(&backup) {
            Some(state) => (std::mem::take(&mut state.held), state.since),
            None => return Err(self.unknown(backup)),
        };
        let ids: Vec<ShardId> = held.iter().map(HeldShard::shard).collect();
        let paused = since.elapsed();
        let released = join_all(held.into_iter().map(HeldShard::release)).await;
        let copies: Result<Vec<ShardCopy>, HoldError> = released.into_iter().collect();
        let copies = copies.map_err(|error| {
            self.end(backup);
            self.failed(&error)
        })?;
        if let Some(state) = self.all.lock().get_mut(&backup) {
            state.copies = ids.into_iter().zip(copies).collect();
        }
        Ok(paused)
    }

    /// Keeps a backup's shard snapshots from expiring. If `end` is set, drops them instead.
    pub(crate) fn keep(&self, backup: BackupId, end: bool) -> Result<(), Error> {
        if end {
            self.end(backup);
            return Ok(());
        }
        let mut all = self.all.lock();
        let state = all.get_mut(&backup).ok_or_else(|| self.unknown(backup))?;
        state.renewed_at = Instant::now();
        Ok(())
    }

    /// Drops this node's shard copies for a backup.
    pub(crate) fn end(&self, backup: BackupId) {
        let ended = self.all.lock().remove(&backup);
        drop(ended);
    }

    pub(crate) fn get(&self, backup: BackupId, shard: ShardId) -> Result<ShardCopy, Error> {
        let all = self.all.lock();
        let copy = all.get(&backup).and_then(|state| state.copies.get(&shard));
        copy.cloned().ok_or_else(|| self.unknown(backup))
    }

    async fn expire_when_idle(&self, backup: BackupId) {
        loop {
            let renewed_at = self.all.lock().get(&backup).map(|state| state.renewed_at);
            let Some(until) = renewed_at.map(|at| at + COPY_TTL) else { return };
            if until <= Instant::now() {
                tracing::warn!(
                    target: "kontiki_backup::copies",
                    %backup, "backup expired: no keepalive for a minute"
                );
                return self.end(backup);
            }
            tokio::time::sleep_until(until).await;
        }
    }

    fn failed(&self, error: &HoldError) -> Error {
        let detail = format!("node {}: {error}", self.node.id);
        Error::new(Kind::Unavailable, Code::BACKUP_FAILED, detail)
    }

    fn unknown(&self, backup: BackupId) -> Error {
        let detail = format!(
            "node {} has no copy for backup {backup}: the node restarted, or the backup expired \
             after a minute without a keepalive; start the backup again",
            self.node.id
        );
        Error::new(Kind::NotFound, Code::UNKNOWN_BACKUP, detail)
    }
}
