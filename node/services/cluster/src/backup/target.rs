//! The steps of a restore that need no backup: its preparation, and the end of an interrupted one.

use std::sync::Arc;
use std::time::Duration;

use kontiki_base::{Code, Error, Kind, spawn_for_request};
use kontiki_raft::Shard;
use kontiki_shards::{Node, boxed};
use kontiki_state::catalog::{Catalog, Command, NodeState, PartitionPlacement};
use kontiki_state::restore::{BackupId, RestoreCommand, RestoreStatus};
use kontiki_state::shard;
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::backup::Backups;
use crate::upgrade::raise_shards;

/// Interval between checks for shards whose restore was left unfinished.
const FINISH_CHECK: Duration = Duration::from_secs(2);
/// Time after which a call reports a pending deletion. It is below the timeouts of clients.
const DELETION_WAIT: Duration = Duration::from_secs(8);

impl Backups {
    /// Proposes the command that begins or resumes the catalog's restore.
    #[boxed]
    pub(super) async fn begin_in_catalog(
        &self,
        command: RestoreCommand,
    ) -> Result<RestoreStatus, Error> {
        let node = &self.node;
        let is_candidate = |it: &Catalog| {
            let is_empty = it.restore_progress().is_none() && it.active_topics().next().is_none();
            is_empty || it.only_default_store().is_some()
        };
        let store = || node.catalog.read(|it| it.only_default_store().map(|store| store.topic));
        let earlier_store = store();
        if node.catalog.read(is_candidate) {
            self.prepare_shards().await?;
            // This is last, because the next read creates the store again. A client that
            // disconnects must not leave it half deleted.
            let discard = discard_default_store(Arc::clone(node), command.backup());
            spawn_for_request(discard).await.map_err(|_| Error::stopping())??;
        }
        let status = self.propose_restore(ShardId::CATALOG, command).await;
        // From here on, no node answers as an empty cluster.
        node.sync_catalog_all().await;
        if status.is_err() && store().is_some_and(|id| Some(id) != earlier_store) {
            let detail = "a client keeps creating the default event store: stop it, or try again";
            return Err(Error::new(Kind::Unavailable, Code::NOT_READY, detail));
        }
        status
    }

    async fn prepare_shards(&self) -> Result<(), Error> {
        let (node, mut backoff) = (&self.node, self.node.backoff());
        let deadline = Instant::now() + DELETION_WAIT;
        while let Some(reason) = self.pending_deletion() {
            if !backoff.wait_before(deadline).await {
                let detail = format!("the restore cannot begin yet, because {reason}: try again");
                return Err(Error::new(Kind::Unavailable, Code::NOT_READY, detail));
            }
        }
        // A shard discards its leftover rows only once it has adopted the level.
        raise_shards(node).await
    }

    /// Returns why a request for a deleted topic could still reach a restored one with its id.
    fn pending_deletion(&self) -> Option<String> {
        let (catalog, raft) = (&self.node.catalog, &self.node.raft);
        if catalog.read(|it| it.topics().any(|topic| !topic.is_active())) {
            return Some("the data of deleted topics or queues is still being removed".to_owned());
        }
        let members = catalog.read(|it| {
            let members = it.nodes().filter(|node| node.state != NodeState::Removed);
            (it.next_topic().0 > 1).then(|| Vec::from_iter(members.map(|node| node.spec.node)))
        });
        let lost = members?.into_iter().find(|id| *id != self.node.id && !raft.reachable(*id))?;
        Some(format!(
            "node {lost} is unreachable, and may have missed a deletion (start or remove it)"
        ))
    }

    /// Finishes the restore of the shards that this node leads, if a call has finished only that of
    /// the catalog. The cluster looks restored by then, so nobody may repeat it. Never returns.
    #[boxed]
    pub async fn finish_interrupted(&self) {
        loop {
            tokio::time::sleep(FINISH_CHECK).await;
            let Some(era) = self.node.catalog.read(|it| Some(it.lineage()?.era)) else { continue };
            let unfinished = |replica: Shard| {
                let (view, space) = replica.view();
                let progress = shard::restore_progress(view.as_ref(), space).ok()??;
                (!progress.done.finished).then_some((space.shard, progress))
            };
            let shards = Vec::from_iter(self.node.led_shards().into_iter().filter_map(unfinished));
            for (shard, progress) in shards {
                // Every node must know the shards that names map to before they accept writes.
                self.node.sync_catalog_all().await;
                let (backup, parts) = (progress.backup, progress.done.parts);
                let Ok(era) = self.era_of_shards(era, backup, vec![shard]).await else { continue };
                if let Err(error) = self.finish_shard(shard, backup, parts, Some(era)).await {
                    tracing::debug!(%shard, %error, "failed to finish a restore; retrying");
                }
            }
        }
    }
}

/// Deletes the default event store, if the cluster has nothing else and the store has no events.
async fn discard_default_store(node: Arc<Node>, backup: BackupId) -> Result<(), Error> {
    let store = node.catalog.read(|it| {
        it.only_default_store().and_then(|store| Some((store.topic, *store.partitions.first()?)))
    });
    let Some((topic, PartitionPlacement { partition, shard })) = store else { return Ok(()) };
    let (discard, deadline) =
        (RestoreCommand::DiscardUnused { backup, partition }, node.default_deadline());
    if node.call_restore(shard, discard, Vec::new(), deadline).await?.finished {
        node.call_catalog(Command::DeleteTopic { topic }, deadline).await?;
        let purged = Command::PartitionsPurged { topic, partitions: vec![partition] };
        node.call_catalog(purged, deadline).await?;
    }
    Ok(())
}
