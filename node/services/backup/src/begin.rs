//! Copies all shards at one moment: each leader holds its shards, and when all are held, they go
//! on. What was acknowledged before is in the copies, and where something is in them, everything is
//! that came before it, on whatever shard.
//!
//! If a leadership moves or a node is slow, there was no such moment, and all begins again.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_proto::node::{
    Failure, HoldShardsRequest, HoldShardsResponse, KeepCopiesRequest, KeepCopiesResponse,
    ReleaseShardsRequest, ReleaseShardsResponse,
};
use kontiki_shards::{Code, Error, Kind};
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::restore::BackupId;
use kontiki_storage::id::{NodeId, ShardId};
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::Backups;

/// Shards are held no longer: if the node that asked for it is gone, they go on by themselves.
const HOLD: Duration = Duration::from_secs(1);
/// How long another node may take for what isn't about holding.
const ASKED: Duration = Duration::from_secs(5);
/// The pause before all begins again; it doubles.
const PAUSE: Duration = Duration::from_millis(100);

/// Copies of all shards, on the nodes that led them.
#[derive(Debug, Clone)]
pub struct Begun {
    /// Names them.
    pub backup: BackupId,
    /// The cluster.
    pub cluster_id: String,
    /// The moment, milliseconds since 1970.
    pub time_ms: i64,
    /// The cluster's feature level.
    pub feature_level: FeatureLevel,
    /// For how long shards took no commands, at most.
    pub paused: Duration,
    /// Where the copy of each shard is.
    pub shards: BTreeMap<ShardId, NodeId>,
}

impl Backups {
    /// Copies all shards as they are at one moment.
    ///
    /// # Errors
    /// That was not possible in time: a shard has no leader, or leaderships move again and again.
    pub async fn begin(&self) -> Result<Begun, Error> {
        let deadline = self.node.default_deadline();
        self.node.catalog_barrier(deadline).await?;
        let backup = BackupId(self.node.random());
        let mut pause = PAUSE;
        loop {
            let why = match self.attempt(backup).await {
                Ok(begun) => return Ok(begun),
                Err(why) => why,
            };
            tracing::info!(%backup, %why, "the shards are not copied yet");
            if Instant::now() + pause >= deadline {
                return Err(why);
            }
            tokio::time::sleep(pause).await;
            pause *= 2;
        }
    }

    async fn attempt(&self, backup: BackupId) -> Result<Begun, Error> {
        let (cluster, shards) = self.node.catalog.look(|catalog| {
            let shards: Vec<ShardId> = catalog.placements().map(|one| one.shard).collect();
            (catalog.cluster().cloned(), shards)
        });
        let cluster = cluster.ok_or_else(Error::not_ready)?;
        let mut led: BTreeMap<NodeId, Vec<ShardId>> = BTreeMap::new();
        for shard in &shards {
            let leader = self.node.router.leader(*shard);
            let leader = leader.ok_or_else(|| self.node.router.no_leader(*shard))?;
            led.entry(leader).or_default().push(*shard);
        }
        let held = led.iter().map(|(node, shards)| self.hold_on(*node, backup, shards));
        let held: Result<Vec<()>, Error> = join_all(held).await.into_iter().collect();
        let time_ms = self.node.time_ms();
        // Also where one is not held: the others are to go on.
        let released = led.keys().map(|node| self.release_on(*node, backup));
        let released: Result<Vec<Duration>, Error> = join_all(released).await.into_iter().collect();
        match held.and(released) {
            Ok(paused) => Ok(Begun {
                backup,
                cluster_id: cluster.cluster_id,
                time_ms,
                feature_level: cluster.feature_level,
                paused: paused.into_iter().max().unwrap_or_default(),
                shards: led
                    .into_iter()
                    .flat_map(|(node, shards)| shards.into_iter().map(move |shard| (shard, node)))
                    .collect(),
            }),
            Err(why) => {
                self.end(backup, led.into_keys()).await;
                Err(why)
            }
        }
    }

    async fn hold_on(
        &self,
        node: NodeId,
        backup: BackupId,
        shards: &[ShardId],
    ) -> Result<(), Error> {
        if node == self.node.id {
            return self.copies.hold(backup, shards, HOLD).await;
        }
        let mut peer = self.peer(node)?;
        let request = HoldShardsRequest {
            backup: backup.0.to_vec().into(),
            shards: shards.iter().map(|shard| shard.0).collect(),
            hold_ms: u32::try_from(HOLD.as_millis()).expect("it is short"),
        };
        answered(node, HOLD, peer.hold_shards(request)).await.map(drop)
    }

    async fn release_on(&self, node: NodeId, backup: BackupId) -> Result<Duration, Error> {
        if node == self.node.id {
            return self.copies.release(backup).await;
        }
        let mut peer = self.peer(node)?;
        let request = ReleaseShardsRequest { backup: backup.0.to_vec().into() };
        let answer = answered(node, ASKED, peer.release_shards(request)).await?;
        Ok(Duration::from_millis(answer.held_ms.into()))
    }

    /// Says that copies are still needed; to be said at least once a minute.
    ///
    /// # Errors
    /// A node has lost its own: the backup can't be completed.
    pub async fn keep(
        &self,
        backup: BackupId,
        nodes: impl IntoIterator<Item = NodeId>,
    ) -> Result<(), Error> {
        let kept = nodes.into_iter().map(|node| self.keep_on(node, backup, false));
        join_all(kept).await.into_iter().collect()
    }

    /// Says that copies are not needed any more. A node that doesn't hear of it forgets them in a
    /// minute.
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
        answered(node, ASKED, peer.keep_copies(request)).await.map(drop)
    }
}

/// What another node asks of this one.
impl Backups {
    /// Holds shards that this node leads.
    pub async fn take_hold(&self, request: HoldShardsRequest) -> HoldShardsResponse {
        let shards: Vec<ShardId> = request.shards.into_iter().map(ShardId).collect();
        let within = Duration::from_millis(request.hold_ms.into()).min(HOLD);
        let held = async {
            let backup = backup_id(&request.backup)?;
            self.copies.hold(backup, &shards, within).await
        };
        HoldShardsResponse { failure: held.await.err().map(|error| Failure::from(&error)) }
    }

    /// Lets them go on.
    pub async fn take_release(&self, request: ReleaseShardsRequest) -> ReleaseShardsResponse {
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

    /// Keeps copies, or gives them up.
    pub fn take_keep(&self, request: &KeepCopiesRequest) -> KeepCopiesResponse {
        let kept = |backup| self.copies.keep(backup, request.end);
        let done = backup_id(&request.backup).and_then(kept);
        KeepCopiesResponse { failure: done.err().map(|error| Failure::from(&error)) }
    }
}

/// The id that a request names.
pub(crate) fn backup_id(bytes: &[u8]) -> Result<BackupId, Error> {
    let id = <[u8; 16]>::try_from(bytes);
    id.map(BackupId).map_err(|_| Error::invalid("backup", bytes.len(), "an id of 16 bytes"))
}

/// An answer that may say why something was not done.
pub(crate) trait MayFail {
    fn failure(&mut self) -> Option<Failure>;
}

macro_rules! may_fail {
    ($($answer:ty),*) => {$(
        impl MayFail for $answer {
            fn failure(&mut self) -> Option<Failure> {
                self.failure.take()
            }
        }
    )*};
}

may_fail!(HoldShardsResponse, ReleaseShardsResponse, KeepCopiesResponse);

async fn answered<T: MayFail>(
    node: NodeId,
    within: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Error> {
    let mut answer = match tokio::time::timeout(within, call).await {
        Ok(Ok(answer)) => answer.into_inner(),
        Ok(Err(status)) => return Err(refused(node, &status)),
        Err(_) => return Err(Error::unreachable(node, "no answer in time")),
    };
    match answer.failure() {
        Some(failure) => Err(failure.into()),
        None => Ok(answer),
    }
}

/// Why another node doesn't even answer.
pub(crate) fn refused(node: NodeId, status: &Status) -> Error {
    if status.code() == tonic::Code::Unimplemented {
        let detail = format!("node {node} runs a release without backups: upgrade it first");
        return Error::new(Kind::Conflict, Code::BACKUP_FAILED, detail);
    }
    Error::unreachable(node, status.message())
}
