//! Raises the data of older releases to [`FeatureLevel::FLOOR`], below which no service runs.
//!
//! The data shards are raised first and the catalog last, so a catalog at the floor shows that all
//! of them are there. Every step is idempotent, and every node attempts them.

use futures_util::future::{join_all, try_join_all};
use kontiki_base::{Code, Error, Kind};
use kontiki_proto::node::IdentifyResponse;
use kontiki_shards::{Node, boxed};
use kontiki_state::catalog::{Catalog, Command, FeatureLevel, NodeState};
use kontiki_state::partition;
use kontiki_storage::id::ShardId;

use crate::Cluster;

/// The major and minor version of the release that introduced the floor.
const FLOOR_RELEASE: [u32; 2] = [0, 3];
/// The same for the first release that can raise a cluster which [`needs_full_stop`].
const FULL_STOP_RELEASE: [u32; 2] = [0, 4];

/// The advice for a cluster that cannot reach the floor.
pub(crate) const ADVICE: &str = "start every node with this release. If one is lost, start an \
    empty node with its id and address; if most are lost, use `kontiki recover` \
    (docs/operate/upgrade.md)";

impl Cluster {
    /// Returns once the cluster is at the floor.
    ///
    /// # Errors
    /// A running member is too old for the raise.
    #[boxed]
    pub(crate) async fn reach_floor(&self) -> Result<(), Error> {
        let catalog = &self.0.shards.catalog;
        let (mut versions, mut logged) = (catalog.watch(), String::new());
        while !catalog.is_at_floor() {
            if let Some(reason) = self.try_raise().await?.filter(|it| *it != logged) {
                tracing::info!(reason, "waiting to raise the feature level");
                self.0.wait_reason.lock().clone_from(&reason);
                logged = reason;
            }
            let _ = tokio::time::timeout(self.0.options.check_interval(), versions.changed()).await;
        }
        Ok(())
    }

    /// Returns the reason if the raise must wait.
    async fn try_raise(&self) -> Result<Option<String>, Error> {
        let node = &self.0.shards;
        if self.with_catalog(|catalog| catalog.cluster().is_none()) {
            return Ok(None);
        }
        // A replica that replays an old log also passes through old levels.
        let current = node.catalog_barrier(node.default_deadline()).await;
        let (is_full_stop, obstacle) = self.with_catalog(|it| (needs_full_stop(it), obstacle(it)));
        if node.catalog.is_at_floor() {
            return Ok(None);
        }
        if let Some(obstacle) = obstacle {
            let is_certain = is_full_stop && current.is_ok();
            let oldest = if is_certain { FULL_STOP_RELEASE } else { FLOOR_RELEASE };
            self.refuse_peers_before(oldest).await?;
            return Ok(Some(format!("{obstacle}: {ADVICE}")));
        }
        let raised = match current {
            Ok(()) => self.raise().await,
            Err(error) => Err(error),
        };
        Ok(raised.err().map(|error| error.detail))
    }

    async fn raise(&self) -> Result<(), Error> {
        let (node, level) = (&self.0.shards, FeatureLevel::FLOOR);
        tracing::info!(%level, "raising the feature level");
        let command = &if self.with_catalog(needs_sparing) {
            // A shard spares messages only from the limits that it has. The old release may have
            // stopped when only the catalog had a lowered one.
            kontiki_topics::update_queue_settings(node).await?;
            partition::Command::RaiseSparing { level }
        } else {
            partition::Command::RaiseLevel { level }
        };
        let raise = |shard| async move {
            let raised = raise_shard(node, shard, command.clone()).await;
            raised.map_err(|error| error.about(format_args!("shard {shard}")))?;
            tracing::info!(%shard, "raised a shard");
            Ok::<_, Error>(())
        };
        try_join_all(serving_shards(node).into_iter().map(raise)).await?;
        self.propose(Command::SetFeatureLevel { level }).await?;
        tracing::info!(%level, "raised the cluster");
        Ok(())
    }

    /// Checks, before a data directory below the floor opens its replicas, that no member runs a
    /// release whose messages this one may not understand.
    pub(crate) async fn refuse_older_peers(&self) -> Result<(), Error> {
        if self.0.shards.catalog.is_at_floor() {
            return Ok(());
        }
        self.refuse_peers_before(FLOOR_RELEASE).await
    }

    async fn refuse_peers_before(&self, oldest: [u32; 2]) -> Result<(), Error> {
        let mut peers = self.known_nodes();
        peers.remove(&self.0.node);
        let responses = join_all(peers.values().map(|address| self.identify(address))).await;
        let own = self.cluster_id();
        let mut members =
            responses.into_iter().flatten().filter(|it| Some(&it.cluster_id) == own.as_ref());
        let Some(older) = members.find(|it| is_before(it, oldest)) else { return Ok(()) };
        let detail = if oldest == FLOOR_RELEASE {
            older_peer(&older)
        } else {
            format!(
                "node {} runs version {}, which cannot upgrade data that is this old, or fenced \
                 by a planned switch: stop all nodes, then start all with this release. The data \
                 is intact",
                older.node_id, older.version
            )
        };
        Err(Error::new(Kind::Conflict, Code::CHANGE_REFUSED, detail))
    }
}

/// Checks that an empty node can join the cluster of a member.
pub(crate) fn check_release(member: &IdentifyResponse) -> Result<(), String> {
    if is_before(member, FLOOR_RELEASE) { Err(older_peer(member)) } else { Ok(()) }
}

fn older_peer(peer: &IdentifyResponse) -> String {
    let [major, minor] = FLOOR_RELEASE;
    format!(
        "node {} runs version {}, and this release works only beside {major}.{minor} or newer: \
         stop all nodes, then start all with this release; or upgrade to {major}.{minor} first. \
         The data is intact",
        peer.node_id, peer.version
    )
}

fn is_before(peer: &IdentifyResponse, release: [u32; 2]) -> bool {
    peer.version.split('.').map_while(|number| number.parse::<u32>().ok()).lt(release)
}

fn needs_sparing(catalog: &Catalog) -> bool {
    catalog.cluster().is_some_and(|cluster| cluster.feature_level.needs_sparing())
}

/// Whether the floor's release would apply the raise differently.
fn needs_full_stop(catalog: &Catalog) -> bool {
    needs_sparing(catalog) || catalog.fence().is_some()
}

/// Names the members that have not announced a release which can apply the raise. It is never
/// forced, because the oldest releases would apply later commands differently instead of exiting.
pub(crate) fn obstacle(catalog: &Catalog) -> Option<String> {
    let needed = match needs_full_stop(catalog) {
        true => FeatureLevel::FENCED_RAISES.max(FeatureLevel::SPARING_RAISES),
        false => FeatureLevel::FLOOR,
    };
    let members = catalog.nodes().filter(|node| node.state != NodeState::Removed);
    let awaited = members.filter(|node| node.spec.features.newest < needed);
    let names: Vec<String> = awaited.map(|node| format!("node {}", node.spec.node)).collect();
    let names = Some(names).filter(|names| !names.is_empty())?.join(" and ");
    Some(format!("the cluster has not heard that {names} runs this release"))
}

fn serving_shards(node: &Node) -> Vec<ShardId> {
    node.catalog.read(|catalog| catalog.serving_shards().collect())
}

/// Raises all data shards to the cluster's level.
pub(crate) async fn raise_shards(node: &Node) -> Result<(), Error> {
    let command = partition::Command::RaiseLevel { level: node.feature_level() };
    let raise = |shard| raise_shard(node, shard, command.clone());
    try_join_all(serving_shards(node).into_iter().map(raise)).await.map(drop)
}

/// A shard in an unfinished restore refuses the command, and is raised when that finishes.
async fn raise_shard(node: &Node, shard: ShardId, raise: partition::Command) -> Result<(), Error> {
    match node.call_partitions_default(shard, raise).await {
        Err(error) if !error.is_restoring() => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_releases_from_the_floor_on_are_peers() {
        let is_peer = |version: &str| {
            let version = version.to_owned();
            check_release(&IdentifyResponse { version, ..IdentifyResponse::default() }).is_ok()
        };
        assert_eq!(["", "0.1.0", "0.2.9"].map(is_peer), [false; 3]);
        assert_eq!(["0.3.0", "0.4.0-rc.1", "0.10.0", "1.0.0"].map(is_peer), [true; 4]);
    }
}
