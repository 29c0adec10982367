//! Lets requests follow a partition that moves to another shard.
//!
//! * `appends`: keeps the order of pipelined appends
//! * `changes`: tracks the rows that change while a partition is copied

mod appends;
mod changes;

use std::time::Duration;

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_state::catalog::Catalog;
use kontiki_state::{Rejection, shard};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::{Instant, timeout_at};

pub(crate) use self::appends::AppendOrder;
pub use self::appends::{AppendRequest, PendingAppend};
pub(crate) use self::changes::{ChangeTracker, ChangeTrackers};
pub use self::changes::{ChangedKeys, Tracking};
use crate::boxed;
use crate::wire::{PeerRequest, Request, Response};
use crate::{CatalogCopy, Node, PartitionLocation, ProposeOptions, Router, Routing};

/// The pause before a refused request is repeated. A shard opens its copy shortly after the
/// catalog's decision, and sends no notice.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// The same while the move is undecided. The refusal may stem from the move before.
const UNDECIDED_INTERVAL: Duration = Duration::from_millis(200);

impl CatalogCopy {
    fn shard_of(&self, partition: PartitionId, known: ShardId) -> ShardId {
        self.read(|catalog| catalog.partition(partition)).map_or(known, |at| at.shard)
    }

    /// Waits until a request that `partition`'s shard has refused is worth repeating.
    async fn await_decision(&self, partition: PartitionId, deadline: Instant) {
        let is_undecided = |catalog: &Catalog| {
            catalog.partition_move(partition).is_some_and(|it| it.outcome.is_none())
        };
        let mut versions = self.watch();
        if self.read(is_undecided) {
            let until = deadline.min(Instant::now() + UNDECIDED_INTERVAL);
            let decided =
                async { while versions.changed().await.is_ok() && self.read(is_undecided) {} };
            let _ = timeout_at(until, decided).await;
        } else {
            drop(
                timeout_at(deadline.min(Instant::now() + RETRY_INTERVAL), versions.changed()).await,
            );
        }
    }
}

impl Node {
    /// Returns the shard that hosts a partition, or `known` if the catalog does not list it.
    pub fn shard_of(&self, partition: PartitionId, known: ShardId) -> ShardId {
        self.catalog.shard_of(partition, known)
    }

    /// Whether any partition has an unfinished move.
    pub fn has_moves(&self) -> bool {
        self.catalog.read(|catalog| catalog.unfinished_moves().next().is_some())
    }

    /// Pauses before a read that a move has refused is repeated. Returns whether to repeat it.
    #[boxed]
    pub async fn await_move(&self, deadline: Instant) -> bool {
        let until = deadline.min(Instant::now() + RETRY_INTERVAL);
        drop(timeout_at(until, self.catalog.watch().changed()).await);
        Instant::now() < deadline && !self.is_stopping()
    }

    /// Like [`await_move`](Self::await_move), for commands, whose repeats cost more.
    #[boxed]
    pub async fn await_decision(&self, partition: PartitionId, deadline: Instant) -> bool {
        self.catalog.await_decision(partition, deadline).await;
        Instant::now() < deadline && !self.is_stopping()
    }

    /// Like [`read_shard`](Self::read_shard), but follows the partition if it moves.
    pub async fn read_partition<R: PeerRequest>(
        &self,
        location: PartitionLocation,
        request: R,
        deadline: Instant,
    ) -> Result<(R::Response, Vec<Bytes>), Error> {
        let (response, payloads) =
            self.read_following(location, request.into_message(), deadline).await?;
        Ok((R::parse(response)?, payloads?))
    }

    /// Like [`read_untyped`](Self::read_untyped), but follows the partition if it moves.
    pub async fn read_following(
        &self,
        location: PartitionLocation,
        mut request: Request,
        deadline: Instant,
    ) -> Result<(Response, Result<Vec<Bytes>, Error>), Error> {
        let until = Instant::now() + Duration::from_millis(request.wait_ms().into());
        let mut shard = location.shard;
        loop {
            let error =
                match self.read_untyped(shard, request.clone(), deadline, Routing::Forward).await {
                    Err(error) if error.is_moved() => error,
                    result => return result,
                };
            let is_stale = self.shard_of(location.partition, shard) != shard;
            if !is_stale && !self.await_move(deadline).await {
                return Err(error);
            }
            shard = self.shard_of(location.partition, shard);
            let left = until.saturating_duration_since(Instant::now());
            request.set_wait_ms(u32::try_from(left.as_millis()).unwrap_or(u32::MAX));
        }
    }
}

/// A command that may have to follow its partition.
pub(crate) struct Followed {
    pub router: Router,
    pub shard: ShardId,
    pub command: Bytes,
    pub payloads: Vec<Bytes>,
    pub options: ProposeOptions,
}

impl Followed {
    /// Repeats the command on the partition's current shard, after a move has refused it.
    #[boxed]
    pub(crate) async fn repeat(mut self, mut refusal: Rejection) -> Result<shard::Reply, Error> {
        let partition = shard::Command::decode(&self.command)?.followed_partition();
        let Some(partition) = partition.filter(|_| self.options.routing == Routing::Forward) else {
            return Err(refusal.into());
        };
        let (catalog, deadline) = (self.router.catalog(), self.options.deadline);
        loop {
            if catalog.shard_of(partition, self.shard) == self.shard {
                catalog.await_decision(partition, deadline).await;
            }
            // A command that is sent this late would have an unknown outcome.
            if Instant::now() + RETRY_INTERVAL >= deadline {
                return Err(refusal.into());
            }
            self.shard = catalog.shard_of(partition, self.shard);
            let (command, payloads) = (self.command.clone(), self.payloads.clone());
            let proposal = self.router.propose(self.shard, command, payloads, self.options);
            match self.router.outcome(self.shard, proposal, self.options).await? {
                Err(again @ Rejection::PartitionMoved { .. }) => refusal = again,
                outcome => return outcome.map_err(Error::from),
            }
        }
    }
}
