//! What the catalog's leader has answered, brought to the copies on all nodes.
//!
//! A change is committed when its caller hears of it, but each node applies it in its own time. A
//! client that is told "created" may go to any node next, so the call waits until every node has
//! applied the change or lost its lease (`catalog_lease`).

use std::time::Duration;

use futures_util::future::join_all;
use kontiki_proto::node::{BarrierRequest, StatusRequest};
use kontiki_state::catalog::{Catalog, FeatureLevel, NodeState, Topic};
use kontiki_storage::id::{LogIndex, NodeId, ShardId};
use tokio::time::Instant;

use crate::catalog_lease::LEASE;
use crate::error::Error;
use crate::node::Node;

/// The first pause between two looks at a node that lags; it doubles up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// A leader that doesn't answer for so long is asked for anew: it may have been replaced.
const BARRIER_MAX: Duration = Duration::from_secs(2);

impl Node {
    /// Waits until no node can answer from a copy that lacks a change committed so far. Call it
    /// before a change is acknowledged.
    pub async fn catalog_everywhere(&self) {
        // Without a leader to report on them, the leases have to expire.
        let expired = Instant::now() + LEASE;
        let leases = async {
            if self.catalog_reached(true, expired).await.is_err() {
                tokio::time::sleep_until(expired).await;
            }
        };
        let earlier_releases = async {
            if !self.is_at(FeatureLevel::CATALOG_LEASES) {
                Box::pin(self.poll_reachable_nodes()).await;
            }
        };
        tokio::join!(Box::pin(leases), earlier_releases);
    }

    /// Waits for the copies of nodes that may hold no leases, for `topics.visible_ms` at most.
    async fn poll_reachable_nodes(&self) {
        let limit = self.visible_by();
        let (newest, seen) = self.newest_catalog(limit).await;
        let here = self.catalog_reaches(newest, limit);
        let lagging = seen.into_iter().filter(|(_, applied)| *applied < newest);
        let there = lagging.map(|(node, _)| self.node_reaches(node, newest, limit));
        tokio::join!(here, join_all(there));
    }

    /// Waits until this node's copy has what the catalog has answered so far, as far as the nodes
    /// that can be reached know of it; but no longer than `topics.visible_ms`.
    pub async fn catalog_here(&self) {
        let limit = self.visible_by();
        let (newest, _) = self.newest_catalog(limit).await;
        self.catalog_reaches(newest, limit).await;
    }

    /// Waits until this node's copy has everything that was answered before the call, as the
    /// catalog's leader knows it: what is looked up in it then is current.
    ///
    /// # Errors
    /// No leader has answered in time.
    pub async fn catalog_barrier(&self, deadline: Instant) -> Result<(), Error> {
        tokio::select! {
            biased;
            done = Box::pin(self.catalog_reached(false, deadline)) => done,
            missing = self.router.given_up(ShardId::CATALOG, Instant::now()) => {
                Err(Error::no_quorum(&missing))
            }
        }
    }

    /// Looks at an active topic, in a copy of the catalog that is brought up to date first.
    ///
    /// # Errors
    /// There is none of that name, or the catalog can't be asked.
    pub async fn known_topic<T>(
        &self,
        name: &str,
        deadline: Instant,
        look: impl Fn(&Topic) -> T,
    ) -> Result<T, Error> {
        let find = |catalog: &Catalog| match catalog.cluster() {
            None => Err(Error::not_ready()),
            Some(_) => Ok(catalog.topic_named(name).map(&look)),
        };
        self.catalog.look(|catalog| find(catalog).map(drop))?;
        self.catalog_barrier(deadline).await?;
        self.catalog.look(find)?.ok_or_else(|| Error::unknown_topic(name))
    }

    async fn catalog_reached(&self, wait_for_leases: bool, deadline: Instant) -> Result<(), Error> {
        let request = BarrierRequest { wait_for_leases, ..BarrierRequest::default() };
        let pause = Duration::from_millis(self.options.route.retry_ms);
        loop {
            if let Some(index) = self.catalog_index(request, deadline).await
                && let Some(replica) = self.raft.shard(ShardId::CATALOG)
            {
                // Its copy stands still until its disk recovers.
                if replica.is_withdrawn() && replica.applied().0 < index {
                    return Err(Error::not_caught_up());
                }
                let reached = replica.wait_applied(LogIndex(index));
                if tokio::time::timeout_at(deadline, reached).await.is_ok() {
                    return Ok(());
                }
            }
            if Instant::now() + pause >= deadline {
                return Err(self.router.no_leader(ShardId::CATALOG));
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// What the catalog's leader has applied, once it knows that it still leads.
    pub(crate) async fn catalog_index(
        &self,
        request: BarrierRequest,
        deadline: Instant,
    ) -> Option<u64> {
        let leader = self.router.leader(ShardId::CATALOG)?;
        let longest = if request.wait_for_leases { BARRIER_MAX + LEASE } else { BARRIER_MAX };
        let limit = deadline.min(Instant::now() + longest);
        let timeout_ms = u32::try_from(BARRIER_MAX.as_millis()).unwrap_or(u32::MAX);
        let request = BarrierRequest { shard: ShardId::CATALOG.0, timeout_ms, ..request };
        let answer = if leader == self.id {
            tokio::time::timeout_at(limit, Box::pin(self.serve_barrier(request))).await.ok()?
        } else {
            // Renewals of the lease must not queue behind the barriers of clients.
            let mut client = if request.lease.is_some() {
                self.router.control_peer(leader)?
            } else {
                self.router.peer(leader)?
            };
            let asked = tokio::select! {
                biased;
                asked = tokio::time::timeout_at(limit, client.barrier(request)) => asked,
                // A silent one is left as soon as another one leads.
                _ = self.router.successor(ShardId::CATALOG, leader) => return None,
            };
            asked.ok()?.ok()?.into_inner()
        };
        answer.failure.is_none().then_some(answer.applied_index)
    }

    fn visible_by(&self) -> Instant {
        Instant::now() + Duration::from_millis(self.options.topics.visible_ms)
    }

    /// The newest index that any node has applied. The leader answers only after it has applied,
    /// so that it is no older than any answer.
    async fn newest_catalog(&self, limit: Instant) -> (u64, Vec<(NodeId, u64)>) {
        let nodes: Vec<NodeId> = self.catalog.look(|catalog| {
            let nodes = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            nodes.map(|node| node.spec.node).collect()
        });
        let others = nodes.into_iter().filter(|node| *node != self.id);
        let others = others.filter(|node| self.raft.reachable(*node));
        let asked = others.map(|node| async move {
            self.applied_on(node, limit).await.map(|applied| (node, applied))
        });
        let seen: Vec<(NodeId, u64)> = join_all(asked).await.into_iter().flatten().collect();
        let here = self.raft.shard(ShardId::CATALOG).map_or(0, |replica| replica.applied().0);
        let newest = seen.iter().map(|(_, applied)| *applied).fold(here, u64::max);
        (newest, seen)
    }

    async fn catalog_reaches(&self, index: u64, limit: Instant) {
        if let Some(replica) = self.raft.shard(ShardId::CATALOG) {
            // Too late is no failure: what depends on the copy looks again.
            let _ = tokio::time::timeout_at(limit, replica.wait_applied(LogIndex(index))).await;
        }
    }

    async fn node_reaches(&self, node: NodeId, index: u64, limit: Instant) {
        let mut pause = PAUSE_MIN;
        while Instant::now() + pause < limit {
            tokio::time::sleep(pause).await;
            match self.applied_on(node, limit).await {
                Some(applied) if applied < index => pause = (pause * 2).min(PAUSE_MAX),
                Some(_) | None => return,
            }
        }
        tracing::debug!(%node, index, "its copy of the catalog lags; not waited for any longer");
    }

    /// How far a node has applied the catalog; `None` where it doesn't say, or has no copy.
    async fn applied_on(&self, node: NodeId, limit: Instant) -> Option<u64> {
        let mut client = self.router.peer(node)?;
        let asked = tokio::time::timeout_at(limit, client.status(StatusRequest::default())).await;
        let status = asked.ok()?.ok()?.into_inner();
        let of_catalog = |shard: &&kontiki_proto::node::status_response::Shard| {
            shard.shard == ShardId::CATALOG.0 && !shard.failed
        };
        status.shards.iter().find(of_catalog).map(|shard| shard.applied_index)
    }
}
