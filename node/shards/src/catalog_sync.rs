//! Waits until committed catalog changes are applied on this node or on all nodes.
//!
//! After a catalog change, such as creating a topic, a client may use any node. The request
//! therefore waits until every node has applied the change, or has lost its lease to serve from its
//! own copy of the catalog (see `catalog_lease`).

use std::sync::atomic::Ordering;
use std::time::Duration;

use kontiki_base::Error;
use kontiki_proto::node::BarrierRequest;
use kontiki_raft::Shard;
use kontiki_state::catalog::{Catalog, Topic};
use kontiki_storage::id::{LogIndex, ShardId};
use tokio::time::Instant;

use crate::boxed;
use crate::catalog_lease::LEASE;
use crate::node::Node;

/// Timeout for asking the catalog's leader for its commit index. The request is then retried,
/// because the leader may have changed.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);

impl Node {
    /// Waits until no node can serve an outdated catalog: each has either applied all committed
    /// changes or stopped using its copy. Call this before acknowledging a catalog change.
    #[boxed]
    pub async fn sync_catalog_all(&self) {
        // A node trusts its copy of the catalog only while it holds a lease. If the leader cannot
        // confirm that all nodes are up to date, wait until all current leases have expired.
        let expired = Instant::now() + LEASE;
        if Box::pin(self.wait_for_barrier(true, expired)).await.is_err() {
            tokio::time::sleep_until(expired).await;
        }
    }

    /// Like [`sync_catalog_all`](Self::sync_catalog_all), but only for the changes that this node's
    /// copy includes. One wait for each version is enough, because a node that has lost its lease
    /// catches up before it gets a new one.
    #[boxed]
    pub async fn sync_known_changes(&self) {
        let version = self.catalog.read(Catalog::version).0;
        if self.catalog.synced_version.load(Ordering::Acquire) != version {
            self.sync_catalog_all().await;
            self.catalog.synced_version.store(version, Ordering::Release);
        }
    }

    /// Waits until this node's copy of the catalog includes every change that was acknowledged
    /// before this call.
    #[boxed]
    pub async fn catalog_barrier(&self, deadline: Instant) -> Result<(), Error> {
        tokio::select! {
            biased;
            done = Box::pin(self.wait_for_barrier(false, deadline)) => done,
            shortfall = self.router.quorum_timeout(ShardId::CATALOG, Instant::now()) => {
                Err(Error::no_quorum(&shortfall))
            }
        }
    }

    /// Brings the catalog copy up to date, then runs a closure on an active topic.
    pub async fn with_current_topic<T>(
        &self,
        name: &str,
        deadline: Instant,
        read: impl Fn(&Topic) -> T,
    ) -> Result<T, Error> {
        let find = |catalog: &Catalog| match catalog.cluster() {
            None => Err(Error::not_ready()),
            Some(_) => Ok(catalog.topic_named(name).map(&read)),
        };
        self.catalog.read(|catalog| find(catalog).map(drop))?;
        self.catalog_barrier(deadline).await?;
        self.catalog.read(find)?.ok_or_else(|| Error::unknown_topic(name))
    }

    async fn wait_for_barrier(
        &self,
        wait_for_leases: bool,
        deadline: Instant,
    ) -> Result<(), Error> {
        let request = BarrierRequest { wait_for_leases, ..BarrierRequest::default() };
        loop {
            if let Some(index) = self.commit_index(ShardId::CATALOG, request, deadline).await
                && let Some(replica) = self.raft.shard(ShardId::CATALOG)
            {
                // Fail immediately if this node's disk has stalled: its copy of the catalog cannot
                // catch up until the disk recovers.
                if replica.is_withdrawn() && replica.applied().0 < index {
                    return Err(Error::not_caught_up());
                }
                let reached = replica.wait_applied(LogIndex(index));
                if tokio::time::timeout_at(deadline, reached).await.is_ok() {
                    return Ok(());
                }
            }
            if !self.backoff().wait_before(deadline).await {
                return Err(self.router.no_leader(ShardId::CATALOG));
            }
        }
    }

    /// Whether a replica applies all that its leader has committed by now, before `deadline`.
    #[boxed]
    pub async fn catches_up(&self, replica: &Shard, deadline: Instant) -> bool {
        let index = self.commit_index(replica.id(), BarrierRequest::default(), deadline).await;
        let Some(index) = index else { return false };
        tokio::time::timeout_at(deadline, replica.wait_applied(LogIndex(index))).await.is_ok()
    }

    /// Asks a shard's leader to confirm its leadership, and returns its commit index.
    pub(crate) async fn commit_index(
        &self,
        shard: ShardId,
        request: BarrierRequest,
        deadline: Instant,
    ) -> Option<u64> {
        let leader = self.router.leader(shard)?;
        let longest =
            if request.wait_for_leases { BARRIER_TIMEOUT + LEASE } else { BARRIER_TIMEOUT };
        let limit = deadline.min(Instant::now() + longest);
        let timeout_ms = u32::try_from(BARRIER_TIMEOUT.as_millis()).unwrap_or(u32::MAX);
        let request = BarrierRequest { shard: shard.0, timeout_ms, ..request };
        let response = if leader == self.id {
            tokio::time::timeout_at(limit, self.serve_barrier(request)).await.ok()?
        } else {
            // Renew the catalog lease over the connection that is reserved for control traffic,
            // where client requests cannot delay it.
            let mut client = if request.lease.is_some() {
                self.router.control_peer(leader)?
            } else {
                self.router.peer(leader)?
            };
            let rpc = tokio::select! {
                biased;
                rpc = tokio::time::timeout_at(limit, client.barrier(request)) => rpc,
                // Stop waiting once a new leader is elected, or the link to this one is relayed.
                _ = self.router.redirection(shard, leader) => return None,
            };
            rpc.ok()?.ok()?.into_inner()
        };
        response.failure.is_none().then_some(response.applied_index)
    }
}
