//! Leases that guarantee to a node that its catalog copy has every acknowledged change.
//!
//! A node renews its lease in the background at the catalog's leader, and reports its applied index
//! each time. A catalog change is acknowledged only after every node has applied it or lost its
//! lease. So a node with a valid lease can answer "not found" from its own copy.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_base::Error;
use kontiki_proto::node::{BarrierRequest, CatalogLease};
use kontiki_raft::Shard;
use kontiki_storage::id::{LogIndex, NodeId, ShardId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::node::Node;

/// Duration of the lease that lets a node trust its copy of the catalog, counted from its request.
/// Long enough to outlast an election; a failed node can delay catalog changes by this much. Not
/// configurable, because all nodes must agree on it.
pub(crate) const LEASE: Duration = Duration::from_secs(2);
/// How long a node trusts its copy of the catalog after renewing its lease. Shorter than the lease,
/// to allow for clock drift.
const LEASE_USED: Duration = Duration::from_millis(1_800);
/// Time between renewals of a node's lease on its catalog copy, while the catalog does not change.
const RENEW_INTERVAL: Duration = Duration::from_millis(400);
/// The time for which a stopping node tries to release its lease.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(300);

/// The leases that this node, as the catalog's leader, has granted. A lease lets a node trust its
/// own copy of the catalog.
pub(crate) struct LeaseTable(watch::Sender<Grants>);

#[derive(Default)]
struct Grants {
    holders: BTreeMap<NodeId, Holder>,
    /// The latest term in which this node led the catalog, and the time by which all leases granted
    /// by earlier leaders have expired.
    inherited: Option<(u64, Instant)>,
}

struct Holder {
    /// The highest catalog log index that the node has reported as applied. It catches up to at
    /// least this index before using a new lease, even after a restart.
    applied: u64,
    expires: Instant,
    /// The process that has renewed the lease last, and whether it has released it.
    process: u64,
    is_released: bool,
}

impl Grants {
    /// Returns until when any of `nodes` may still trust a copy of the catalog that lacks log entry
    /// `index`.
    fn stale_until(&self, nodes: &[NodeId], index: u64) -> Option<Instant> {
        let inherited = self.inherited.map(|(_, expires)| expires);
        let until = |node: &NodeId| match self.holders.get(node) {
            Some(holder) if holder.applied >= index || holder.is_released => None,
            holder => holder.map(|holder| holder.expires).max(inherited),
        };
        nodes.iter().chain(self.holders.keys()).filter_map(until).max()
    }
}

impl LeaseTable {
    pub(crate) fn new() -> Self {
        Self(watch::Sender::default())
    }

    /// Records that a node may trust its catalog copy for one lease period. Call it before reading
    /// the commit index for that node, so that every later change waits for the node.
    pub(crate) fn grant(&self, lease: CatalogLease) {
        let expires = Instant::now() + LEASE;
        self.0.send_modify(|grants| {
            let known = grants.holders.get(&NodeId(lease.node));
            let holder = Holder {
                applied: known.map_or(0, |it| it.applied).max(lease.applied_index),
                expires,
                process: lease.process,
                // A renewal can arrive after the release.
                is_released: known.is_some_and(|it| it.is_released && it.process == lease.process),
            };
            grants.holders.insert(NodeId(lease.node), holder);
        });
    }

    /// Records that a process no longer uses its lease, unless its node has restarted since. Call
    /// it after [`observe_term`](Self::observe_term).
    pub(crate) fn release(&self, CatalogLease { node, process, .. }: CatalogLease) {
        self.0.send_modify(|grants| {
            let new = Holder { applied: 0, expires: Instant::now(), process, is_released: true };
            let holder = grants.holders.entry(NodeId(node)).or_insert(new);
            holder.is_released |= holder.process == process;
        });
    }

    /// Records that this node leads the catalog in `term`. It cannot know which leases earlier
    /// leaders granted, so it assumes that every node has one for a full lease period.
    pub(crate) fn observe_term(&self, term: u64) {
        self.0.send_if_modified(|grants| {
            let is_new = grants.inherited.is_none_or(|(known, _)| known < term);
            if is_new {
                grants.inherited = Some((term, Instant::now() + LEASE));
                // The node may have restarted, and got a lease from another leader.
                grants.holders.retain(|_, holder| !holder.is_released);
            }
            is_new
        });
    }

    /// Waits until every node in `nodes` has applied the catalog entry `index`, or its lease on its
    /// catalog copy has expired.
    pub(crate) async fn wait_for_holders(&self, nodes: &[NodeId], index: u64) {
        // Wait at most one lease period: a node that gets a lease from now on must apply `index`
        // before using it.
        let limit = Instant::now() + LEASE;
        let mut grants = self.0.subscribe();
        loop {
            let until = grants.borrow_and_update().stale_until(nodes, index);
            let until = until.map(|until| until.min(limit));
            let Some(until) = until.filter(|until| *until > Instant::now()) else { return };
            let _ = timeout_at(until, grants.changed()).await;
        }
    }
}

impl Node {
    /// Returns when this node's copy has every change that was acknowledged before the call.
    /// Contacts the catalog's leader only if the lease has expired.
    ///
    /// # Errors
    /// Fails if this node's lease on its catalog copy has expired and no leader responds in time.
    pub async fn ensure_current_catalog(&self, deadline: Instant) -> Result<(), Error> {
        if self.catalog.is_current() {
            return Ok(());
        }
        self.catalog.read(|catalog| catalog.cluster().map(drop)).ok_or_else(Error::not_ready)?;
        self.catalog_barrier(deadline).await
    }

    /// Keeps renewing the lease that lets this node trust its copy of the catalog. Never returns.
    pub(crate) async fn renew_catalog_lease(&self) {
        loop {
            if self.renew_once().await.is_none() {
                sleep(Duration::from_millis(self.options.route.retry_ms)).await;
            }
        }
    }

    /// Gives up the lease, so that the declarations of the clients that move to other nodes do not
    /// wait for its end.
    pub(crate) async fn release_catalog_lease(&self) {
        if self.router.leader(ShardId::CATALOG) == Some(self.id) || !self.catalog.is_current() {
            return;
        }
        self.catalog.release_lease();
        let (request, deadline) = (self.lease_request(0, true), Instant::now() + RELEASE_TIMEOUT);
        while self.commit_index(ShardId::CATALOG, request, deadline).await.is_none()
            && self.backoff().wait_before(deadline).await
        {}
    }

    fn lease_request(&self, applied_index: u64, released: bool) -> BarrierRequest {
        let (node, process) = (self.id.0, self.router.process());
        let lease = Some(CatalogLease { node, applied_index, process, released });
        BarrierRequest { lease, ..BarrierRequest::default() }
    }

    /// Renews the lease, and waits until the next renewal is due.
    async fn renew_once(&self) -> Option<()> {
        let replica = self.raft.shard(ShardId::CATALOG).filter(|it| !it.has_failed())?;
        let (applied_index, sent) = (replica.applied().0, Instant::now());
        let request = self.lease_request(applied_index, false);
        let index = self.commit_index(ShardId::CATALOG, request, sent + LEASE).await?;
        // Catch up before renewing the lease again. Otherwise a stuck replica would keep its lease
        // and delay every catalog change.
        loop {
            let reached = timeout(RENEW_INTERVAL, replica.wait_applied(LogIndex(index))).await;
            self.is_catalog_replica(&replica).then_some(())?;
            if reached.is_ok() {
                break;
            }
        }
        self.catalog.extend_lease(sent + LEASE_USED);
        // Renew early if the catalog changes. The leader acknowledges a change only after renewals
        // report it as applied.
        let changed = replica.wait_applied(LogIndex(applied_index + 1));
        let _ = timeout_at(sent + RENEW_INTERVAL, changed).await;
        Some(())
    }

    fn is_catalog_replica(&self, replica: &Shard) -> bool {
        // A failed replica is restarted under the same id, so comparing ids alone would accept a
        // dead handle.
        !replica.has_failed()
            && self
                .raft
                .shard(ShardId::CATALOG)
                .is_some_and(|now| now.replica() == replica.replica())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];

    fn report(table: &LeaseTable, node: u32, applied_index: u64) {
        table.grant(CatalogLease { node, applied_index, ..Default::default() });
    }

    async fn waited(table: &LeaseTable, index: u64) -> Duration {
        let start = Instant::now();
        table.wait_for_holders(&NODES, index).await;
        start.elapsed()
    }

    async fn established() -> LeaseTable {
        let table = LeaseTable::new();
        table.observe_term(1);
        sleep(LEASE).await;
        NODES.iter().for_each(|node| report(&table, node.0, 5));
        table
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_waits_for_reports_and_no_longer() {
        let table = established().await;
        assert_eq!(waited(&table, 5).await, Duration::ZERO);
        let reports = async {
            for node in NODES {
                sleep(Duration::from_millis(10)).await;
                report(&table, node.0, 6);
            }
        };
        assert_eq!(tokio::join!(waited(&table, 6), reports).0, Duration::from_millis(20));
    }

    #[tokio::test(start_paused = true)]
    async fn a_release_ends_only_the_lease_of_its_own_process_and_term() {
        let table = established().await;
        let of = |process| CatalogLease { node: 2, process, ..Default::default() };
        report(&table, 1, 9);
        table.grant(of(7));
        table.release(of(7));
        table.grant(of(7));
        assert_eq!(waited(&table, 6).await, Duration::ZERO, "a late renewal has no effect");
        table.grant(of(8));
        table.release(of(7));
        assert_eq!(waited(&table, 6).await, LEASE, "the node has restarted");
        table.release(of(8));
        table.observe_term(2);
        assert_eq!(waited(&table, 6).await, LEASE, "another leader may have granted a lease");
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_first_change_waits_for_a_silent_holder() {
        let table = established().await;
        report(&table, 1, 7);
        assert_eq!(waited(&table, 6).await, LEASE);
        assert_eq!(waited(&table, 7).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_assumes_that_silent_nodes_hold_leases() {
        let table = established().await;
        sleep(LEASE * 2).await;
        table.observe_term(3);
        report(&table, 1, 6);
        assert_eq!(waited(&table, 6).await, LEASE);
        table.observe_term(3);
        assert_eq!(waited(&table, 6).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_holder_that_gets_no_responses_delays_a_change_by_one_lease() {
        let table = established().await;
        let retries = async {
            loop {
                sleep(RENEW_INTERVAL).await;
                report(&table, 2, 5);
            }
        };
        tokio::select! {
            time = waited(&table, 6) => assert_eq!(time, LEASE),
            () = retries => {}
        }
    }
}
