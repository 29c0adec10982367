//! Takes a consistent point-in-time copy of all shards by briefly pausing them all at once. The
//! copy has every write that was acknowledged before the backup began. If it has a write, it also
//! has all earlier writes, on every shard.
//!
//! The attempt is retried if a leader change or a slow node kept the shards from being paused at
//! the same time, or if shards were added meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_base::{Backoff, Code, Error, Kind};
use kontiki_proto::node::{
    Failure, HoldShardsRequest, HoldShardsResponse, KeepCopiesRequest, KeepCopiesResponse,
    ReleaseShardsRequest, ReleaseShardsResponse,
};
use kontiki_shards::boxed;
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::restore::BackupId;
use kontiki_state::switch::Fence;
use kontiki_storage::id::{NodeId, ShardId};
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::backup::Backups;

/// Maximum time for which a backup pauses a shard. The shard then resumes even if the node that
/// runs the backup has failed.
const HOLD_MAX: Duration = Duration::from_secs(1);
/// Timeout of backup requests to other nodes, except the request that pauses shards.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// The delays between attempts. Only the deadline limits them.
const BACKOFF: Backoff = Backoff::from_millis(100, u64::MAX);

/// A started backup: a copy of every shard, kept on the node that was its leader.
#[derive(Debug, Clone)]
pub struct BackupInfo {
    /// Id of the backup.
    pub backup: BackupId,
    /// Id of the source cluster.
    pub cluster_id: String,
    /// The point in time of the backup, in Unix milliseconds.
    pub time_ms: i64,
    /// The cluster's feature level: the version number that enables new behavior after an upgrade.
    pub feature_level: FeatureLevel,
    /// The time since which a planned switch has stopped the cluster's writes, if that is known.
    pub fenced_ms: Option<i64>,
    /// The longest time for which the backup paused writes to a shard.
    pub paused: Duration,
    /// The node that has each shard's copy.
    pub shards: BTreeMap<ShardId, NodeId>,
}

impl Backups {
    /// Takes a consistent point-in-time copy of all shards.
    ///
    /// # Errors
    /// Fails if the deadline passes first, because a shard has no leader or leaders keep changing.
    #[boxed]
    pub async fn begin(&self) -> Result<BackupInfo, Error> {
        let deadline = self.node.default_deadline();
        self.node.catalog_barrier(deadline).await?;
        self.node.catalog.require_restored()?;
        let backup = BackupId(self.node.random());
        let mut backoff = BACKOFF;
        loop {
            let why = match self.attempt(backup).await {
                Ok(begun) => return Ok(begun),
                Err(why) => why,
            };
            tracing::info!(target: "kontiki_backup::begin", %backup, %why, "backup attempt failed");
            if !backoff.wait_before(deadline).await {
                return Err(why);
            }
        }
    }

    async fn attempt(&self, backup: BackupId) -> Result<BackupInfo, Error> {
        let (cluster, shards) = self.node.catalog.read(|catalog| {
            let shards: Vec<ShardId> = catalog.placements().map(|one| one.shard).collect();
            (catalog.cluster().cloned(), shards)
        });
        let cluster = cluster.ok_or_else(Error::not_ready)?;
        let mut by_leader: BTreeMap<NodeId, Vec<ShardId>> = BTreeMap::new();
        for shard in &shards {
            let leader = self.node.router.leader(*shard);
            let leader = leader.ok_or_else(|| self.node.router.no_leader(*shard))?;
            by_leader.entry(leader).or_default().push(*shard);
        }
        let held = by_leader.iter().map(|(node, shards)| self.hold_on(*node, backup, shards));
        let held: Result<Vec<()>, Error> = join_all(held).await.into_iter().collect();
        let time_ms = self.node.time_ms();
        // Resume the shards on all nodes, even if pausing failed on one of them.
        let released = by_leader.keys().map(|node| self.release_on(*node, backup));
        let released: Result<Vec<Duration>, Error> = join_all(released).await.into_iter().collect();
        let mut paused = held.and(released);
        if paused.is_ok() {
            paused = Box::pin(self.check_shard_count(cluster.shard_count)).await.and(paused);
        }
        match paused {
            Ok(paused) => Ok(BackupInfo {
                backup,
                fenced_ms: cluster.fence.filter(Fence::is_active).and(cluster.fenced_ms),
                cluster_id: cluster.cluster_id,
                time_ms,
                feature_level: cluster.feature_level,
                paused: paused.into_iter().max().unwrap_or_default(),
                shards: by_leader
                    .into_iter()
                    .flat_map(|(node, shards)| shards.into_iter().map(move |shard| (shard, node)))
                    .collect(),
            }),
            Err(why) => {
                self.end(backup, by_leader.into_keys()).await;
                Err(why)
            }
        }
    }

    /// Checks that no shard was added since the attempt began. The copy of the catalog would
    /// otherwise name shards that the backup lacks.
    async fn check_shard_count(&self, expected: u32) -> Result<(), Error> {
        self.node.catalog_barrier(Instant::now() + PEER_TIMEOUT).await?;
        let count = self.node.catalog.read(|catalog| catalog.cluster().map(|one| one.shard_count));
        if count == Some(expected) {
            return Ok(());
        }
        let detail = "shards were added while the backup began: retry";
        Err(Error::new(Kind::Unavailable, Code::BACKUP_FAILED, detail))
    }

    async fn hold_on(
        &self,
        node: NodeId,
        backup: BackupId,
        shards: &[ShardId],
    ) -> Result<(), Error> {
        if node == self.node.id {
            return self.copies.hold(backup, shards, HOLD_MAX);
        }
        let mut peer = self.peer(node)?;
        let request = HoldShardsRequest {
            backup: backup.0.to_vec().into(),
            shards: shards.iter().map(|shard| shard.0).collect(),
            hold_ms: u32::try_from(HOLD_MAX.as_millis()).expect("the constant fits into a u32"),
        };
        check(call_peer(node, HOLD_MAX, peer.hold_shards(request)).await?.failure)
    }

    async fn release_on(&self, node: NodeId, backup: BackupId) -> Result<Duration, Error> {
        if node == self.node.id {
            return self.copies.release(backup).await;
        }
        let mut peer = self.peer(node)?;
        let request = ReleaseShardsRequest { backup: backup.0.to_vec().into() };
        let response = call_peer(node, PEER_TIMEOUT, peer.release_shards(request)).await?;
        check(response.failure)?;
        Ok(Duration::from_millis(response.held_ms.into()))
    }

    /// Keeps the nodes from discarding the shard copies taken for a backup. Must be called at least
    /// once a minute.
    ///
    /// # Errors
    /// Fails if a node has already lost its shard copies. The backup cannot be completed then.
    pub async fn keep(
        &self,
        backup: BackupId,
        nodes: impl IntoIterator<Item = NodeId>,
    ) -> Result<(), Error> {
        let kept = nodes.into_iter().map(|node| self.keep_on(node, backup, false));
        join_all(kept).await.into_iter().collect()
    }

    /// Discards the shard copies taken for a backup. A node that misses this request discards its
    /// copies after a minute.
    pub async fn end(&self, backup: BackupId, nodes: impl IntoIterator<Item = NodeId>) {
        let ended = nodes.into_iter().map(|node| self.keep_on(node, backup, true));
        join_all(ended).await;
    }

    async fn keep_on(&self, node: NodeId, backup: BackupId, end: bool) -> Result<(), Error> {
        if node == self.node.id {
            return self.copies.keep(backup, end);
        }
        let mut peer = self.peer(node)?;
        let request = KeepCopiesRequest { backup: backup.0.to_vec().into(), end };
        check(call_peer(node, PEER_TIMEOUT, peer.keep_copies(request)).await?.failure)
    }
}

/// Handlers for requests from other nodes.
impl Backups {
    /// Pauses writes to the requested shards, which this node leads, so that a backup can copy
    /// them.
    #[boxed]
    pub async fn handle_hold(&self, request: HoldShardsRequest) -> HoldShardsResponse {
        let shards: Vec<ShardId> = request.shards.into_iter().map(ShardId).collect();
        let timeout = Duration::from_millis(request.hold_ms.into()).min(HOLD_MAX);
        let held = backup_id(&request.backup).and_then(|it| self.copies.hold(it, &shards, timeout));
        HoldShardsResponse { failure: held.err().map(|error| Failure::from(&error)) }
    }

    /// Resumes the shards that were paused for a backup.
    #[boxed]
    pub async fn handle_release(&self, request: ReleaseShardsRequest) -> ReleaseShardsResponse {
        let released = async { self.copies.release(backup_id(&request.backup)?).await };
        match released.await {
            Ok(held) => {
                let held_ms = u32::try_from(held.as_millis()).unwrap_or(u32::MAX);
                ReleaseShardsResponse { failure: None, held_ms }
            }
            Err(error) => {
                ReleaseShardsResponse { failure: Some(Failure::from(&error)), held_ms: 0 }
            }
        }
    }

    /// Extends the lifetime of the shard copies that this node took for a backup, or discards them.
    pub fn handle_keep(&self, request: &KeepCopiesRequest) -> KeepCopiesResponse {
        let kept = |backup| self.copies.keep(backup, request.end);
        let done = backup_id(&request.backup).and_then(kept);
        KeepCopiesResponse { failure: done.err().map(|error| Failure::from(&error)) }
    }
}

/// Parses the backup id in a request.
pub(crate) fn backup_id(bytes: &[u8]) -> Result<BackupId, Error> {
    let id = <[u8; 16]>::try_from(bytes);
    id.map(BackupId).map_err(|_| Error::invalid("backup id length", bytes.len(), "16 bytes"))
}

async fn call_peer<T>(
    node: NodeId,
    timeout: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Error> {
    match tokio::time::timeout(timeout, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(Error::unreachable(node, status.message())),
        Err(_) => Err(Error::unreachable(node, "request timed out")),
    }
}

/// Returns the failure that a node has responded with, if any.
fn check(failure: Option<Failure>) -> Result<(), Error> {
    failure.map_or(Ok(()), |failure| Err(failure.into()))
}
