//! Adds shards to a running cluster, and waits until they serve.
//!
//! The catalog only records the new shards. Their nodes then create and initialize the replicas as
//! they do at bootstrap, so growth completes even if the requesting node fails.

use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use kontiki_base::{Code, Error, Kind};
use kontiki_shards::boxed;
use kontiki_state::catalog::plan::{self, NewShard};
use kontiki_state::catalog::{Catalog, Command, NodeState, SHARDS_MAX};
use kontiki_storage::id::{NodeId, ShardId};

use super::Cluster;
use super::upgrade::raise_shards;

/// How long one request waits for shards to start. Shorter than the request timeout of clients, so
/// that they can show the reason.
const START_TIMEOUT: Duration = Duration::from_secs(15);

/// A request to add shards. Exactly one of `total` and `per_node` is not 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AddShards {
    /// The number of data shards that the cluster should have; not below the current number.
    pub total: u32,
    /// The minimum number of data shards per active node. The cluster may already have more.
    pub per_node: u32,
    /// Whether to return the plan without changing anything.
    pub dry_run: bool,
}

/// The result of [`AddShards`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddedShards {
    /// The number of data shards after the request.
    pub total: u32,
    /// The shards that the request added, with their planned nodes; empty if it is a repeat.
    pub shards: Vec<NewShard>,
}

impl AddShards {
    /// Returns the number of data shards that the cluster has after this request.
    fn resolve(self, current: u32, active_nodes: usize) -> Result<u32, Error> {
        let total = match (self.total, self.per_node) {
            (0, 0) | (1.., 1..) => {
                let given = format!("{} and per_node is {}", self.total, self.per_node);
                return Err(Error::invalid("total", given, "exactly one of them to be above 0"));
            }
            (total, 0) => u64::from(total),
            (0, per_node) => (u64::from(per_node) * active_nodes as u64).max(u64::from(current)),
        };
        let detail = match u32::try_from(total) {
            Ok(total) if (current..=SHARDS_MAX).contains(&total) => return Ok(total),
            Ok(total) if total < current => format!(
                "the cluster has {current} shards, and shards cannot be removed: request at least \
                 {current} instead of {total}"
            ),
            Ok(_) | Err(_) => format!(
                "{total} shards exceed the limit of {SHARDS_MAX}: request fewer, about two per node"
            ),
        };
        Err(Error::new(Kind::Invalid, Code::SHARD_COUNT, detail))
    }
}

impl Cluster {
    /// Adds shards, and waits until all shards that were ever added serve. Idempotent.
    ///
    /// # Errors
    /// The number is out of range, the nodes of a new shard or the
    /// catalog are unavailable, or the shards do not start in time.
    #[boxed]
    pub async fn add_shards(&self, request: AddShards) -> Result<AddedShards, Error> {
        let node = &self.0.shards;
        node.catalog_barrier(node.default_deadline()).await?;
        let is_unavailable = |it: &NodeId| !self.0.raft.reachable(*it) || self.is_known_low(*it);
        let unavailable = Vec::from_iter(self.known_nodes().into_keys().filter(is_unavailable));
        let added = self.with_catalog(|catalog| plan_request(catalog, request, &unavailable))?;
        added.shards.iter().try_for_each(|shard| self.check_reachable(shard))?;
        if request.dry_run {
            return Ok(added);
        }
        if !added.shards.is_empty() {
            let (total, unavailable) = (added.total, Some(unavailable));
            self.propose(Command::AddShards { total, unavailable }).await?;
            tracing::info!(total = added.total, "added shards");
        }
        // A repeat runs these steps too, because the first request may have ended before them.
        if !added.shards.is_empty() || self.with_catalog(Catalog::has_added_shards) {
            self.wait_until_serving(added.total).await?;
            // Best effort: a node also raises a shard before its first command there.
            let _ = tokio::time::timeout(self.0.options.call_timeout(), raise_shards(node)).await;
            // Best effort: leaders also move by themselves, after `leader_keep_ms`.
            let transfers = Box::pin(self.prefer_leaders());
            let _ = tokio::time::timeout(self.0.options.call_timeout(), transfers).await;
            node.sync_catalog_all().await;
        }
        Ok(added)
    }

    /// Checks that a new shard could elect a leader. Otherwise it would block backups.
    fn check_reachable(&self, planned: &NewShard) -> Result<(), Error> {
        let is_down = |node: &&NodeId| !self.0.raft.reachable(**node);
        let down: Vec<String> =
            planned.nodes.iter().filter(is_down).map(ToString::to_string).collect();
        if down.is_empty() || down.len() * 2 < planned.nodes.len() {
            return Ok(());
        }
        let detail = format!(
            "cannot add shard {}, because it would have no quorum: no response from node {}; start \
             or remove the unreachable nodes first",
            planned.shard,
            down.join(" and node ")
        );
        Err(Error::new(Kind::Unavailable, Code::SHARD_NODES_UNREACHABLE, detail))
    }

    /// Waits until this node's copy of the catalog shows that shards `1..=total` serve.
    async fn wait_until_serving(&self, total: u32) -> Result<(), Error> {
        let missing = || {
            self.with_catalog(|catalog| {
                let serving = catalog.serving_shards().filter(|shard| shard.0 <= total).count();
                total as usize - serving
            })
        };
        let deadline = tokio::time::Instant::now() + START_TIMEOUT;
        let mut versions = self.0.shards.catalog.watch();
        loop {
            let count = missing();
            if count == 0 {
                return Ok(());
            }
            if !matches!(tokio::time::timeout_at(deadline, versions.changed()).await, Ok(Ok(()))) {
                let detail = format!(
                    "the cluster has {total} shards, {count} of them still starting: repeat the \
                     request to keep waiting, and run `kontiki cluster health` if this persists"
                );
                return Err(Error::new(Kind::Unknown, Code::SHARDS_STARTING, detail));
            }
        }
    }

    /// Transfers the leaderships of added shards to their preferred nodes, because any replica may
    /// have won the first election. Skips those with partitions, so a repeat disturbs no client.
    async fn prefer_leaders(&self) {
        let shards: Vec<ShardId> =
            self.with_catalog(|catalog| catalog.empty_added_shards().collect());
        let leaders = self.leaders().await;
        let mut transfers = self.with_catalog(plan::leader_preferences);
        transfers.retain(|shard, to| shards.contains(shard) && leaders.get(shard) != Some(&*to));
        let transfer = |(shard, to): (ShardId, NodeId)| async move {
            if self.is_known_low(to) {
                return;
            }
            if let Err(error) = self.transfer_leadership(shard, to).await {
                tracing::debug!(%shard, %error, "leadership transfer failed");
            }
        };
        stream::iter(transfers)
            .for_each_concurrent(self.0.options.leader_moves_max, transfer)
            .await;
    }
}

fn plan_request(
    catalog: &Catalog,
    request: AddShards,
    unavailable: &[NodeId],
) -> Result<AddedShards, Error> {
    let cluster = catalog.cluster().ok_or_else(Error::not_ready)?;
    let active = catalog.nodes().filter(|node| node.state == NodeState::Active).count();
    let total = request.resolve(cluster.shard_count, active)?;
    Ok(AddedShards { total, shards: plan::plan_shards(catalog, total, unavailable) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_never_decreases_or_exceeds_the_limit() {
        let resolve = |total, per_node| {
            let request = AddShards { total, per_node, dry_run: false };
            request.resolve(8, 5).map_err(|error| error.code)
        };
        assert_eq!([resolve(8, 0), resolve(4_096, 0)], [Ok(8), Ok(4_096)]);
        assert_eq!([resolve(0, 1), resolve(0, 2)], [Ok(8), Ok(10)]);
        for (total, per_node) in [(7, 0), (4_097, 0), (0, 820), (0, u32::MAX)] {
            assert_eq!(resolve(total, per_node), Err(Code::SHARD_COUNT));
        }
        assert_eq!([resolve(0, 0), resolve(9, 2)], [Err(Code::INVALID_FIELD); 2]);
    }
}
