//! The upgrade of a cluster: the release that each node claims to run, and the feature level.
//!
//! All nodes run this code. A node of an earlier release only advertises that release's levels.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_client::{Client, v1};
use kontiki_state::catalog::{Catalog, FeatureLevel, FeatureRange};
use kontiki_state::partition::read;
use kontiki_storage::id::ShardId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{Cluster, StopMode, host};
use crate::history::Ms;

/// The time between a node's stop and its start with the new release.
const RESTART_MS: Ms = 200;
/// The pause after a raise has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug)]
struct Releases {
    /// The newest level of the release that a node runs from its next start.
    installed: FeatureLevel,
    /// The same for each node's last start.
    started: BTreeMap<u32, FeatureLevel>,
    /// The node that the rolling upgrade has restarted last.
    restarted: Option<u32>,
    /// The level that all nodes and data shards have reached.
    reached: FeatureLevel,
}

/// The progress of the upgrade, shared by all clones.
#[derive(Debug, Clone)]
pub struct Upgrade {
    releases: Arc<Mutex<Releases>>,
    /// Tells the operator to raise the level.
    raise_request: Arc<Notify>,
}

impl Upgrade {
    pub(super) fn new(first: FeatureLevel) -> Self {
        let releases = Releases {
            installed: first,
            started: BTreeMap::new(),
            restarted: None,
            reached: first,
        };
        Self { releases: Arc::new(Mutex::new(releases)), raise_request: Arc::default() }
    }

    /// Returns the levels that a starting node advertises.
    pub(super) fn start(&self, node: u32) -> FeatureRange {
        let mut releases = self.releases.lock();
        let newest = releases.installed;
        releases.started.insert(node, newest);
        FeatureRange { newest, ..FeatureRange::THIS_RELEASE }
    }

    /// Gives each node the new release from its next start, whatever causes that.
    pub fn install(&self) {
        self.releases.lock().installed = FeatureLevel::NEWEST;
    }

    /// Makes the operator ask for the newest level until the cluster has it.
    pub fn request_raise(&self) {
        self.raise_request.notify_one();
    }

    /// Returns the level that all nodes and data shards have reached.
    pub fn level(&self) -> FeatureLevel {
        self.releases.lock().reached
    }

    fn newest_of(&self, node: u32) -> FeatureLevel {
        let releases = self.releases.lock();
        releases.started.get(&node).copied().unwrap_or(releases.installed)
    }

    /// Sends the operator's requests, like `kontiki cluster raise-feature-level`. They do not use
    /// the [`Operator`](super::Operator), so that they overlap its changes of membership.
    pub async fn raise(self, client: Client) {
        self.raise_request.notified().await;
        let request = || v1::RaiseFeatureLevelRequest { level: FeatureLevel::NEWEST.0 };
        while let Err(error) = client.admin().raise_feature_level(request()).await {
            tracing::info!(%error, "the raise failed; retrying");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

impl Cluster {
    /// Returns the members that last started with the earlier release.
    pub fn outdated_nodes(&self) -> Vec<u32> {
        self.members().filter(|it| self.upgrade.newest_of(*it) < FeatureLevel::NEWEST).collect()
    }

    /// Restarts a running node, which then has the installed release.
    pub fn restart_for_upgrade(&mut self, node: u32) {
        self.stop(node, StopMode::Killed);
        self.start_at(node, self.now() + RESTART_MS);
        self.record_event(None, "node-upgraded", &host(node));
    }

    /// Restarts the next outdated node, if the previous one is ready and the fault budget allows
    /// it. Returns whether all are upgraded and the last one is ready.
    pub fn continue_rolling_upgrade(&mut self, number: usize) -> bool {
        let restarted = self.upgrade.releases.lock().restarted;
        let is_ready = |node| self.nodes[&node].broker().is_some_and(|it| it.is_ready().is_ok());
        if restarted.is_some_and(|node| !self.removed.contains(&node) && !is_ready(node)) {
            return false;
        }
        self.recover(number);
        let outdated = self.outdated_nodes();
        let next = outdated.iter().copied().find(|it| self.is_up(*it) && self.may_impair(*it));
        self.upgrade.releases.lock().restarted = next;
        // Share the budget of an active fault, or a waiting one would take it when that one ends.
        let held = next.or_else(|| self.members().find(|it| self.may_impair(*it)));
        if let Some(node) = held.filter(|_| !outdated.is_empty()) {
            self.impair(node, number);
        }
        if let Some(node) = next {
            self.restart_for_upgrade(node);
        }
        outdated.is_empty()
    }

    /// Records the level that all nodes and data shards have reached, if it has risen.
    ///
    /// # Errors
    /// The level was raised beyond the release of a node.
    pub fn observe_level(&mut self) -> Result<(), String> {
        let mut reached = FeatureLevel::NEWEST;
        for node in self.members() {
            let read = |catalog: &Catalog| Some(catalog.cluster()?.feature_level);
            let level = self.nodes[&node].broker().and_then(|it| it.with_catalog(read));
            let level = level.unwrap_or(FeatureLevel::OLDEST);
            if level > self.upgrade.newest_of(node) {
                return Err(format!("the level is {level}, although n{node} does not support it"));
            }
            reached = reached.min(level);
        }
        if reached > self.upgrade.level() {
            let shards = (1..=self.shards).map(|shard| self.shard_level(ShardId(shard)));
            reached = shards.fold(reached, FeatureLevel::min);
        }
        if reached > self.upgrade.level() {
            self.upgrade.releases.lock().reached = reached;
            self.record_event(None, "level-reached", &format!("feature level {reached}"));
        }
        Ok(())
    }

    /// Returns the highest level that a replica of the shard has applied.
    pub fn shard_level(&self, shard: ShardId) -> FeatureLevel {
        let level = |node| {
            let replica = self.nodes[&node].broker()?.raft().shard(shard)?;
            let (view, space) = replica.view();
            read::level(view.as_ref(), space).ok()
        };
        self.running_nodes().filter_map(level).max().unwrap_or(FeatureLevel::OLDEST)
    }
}
