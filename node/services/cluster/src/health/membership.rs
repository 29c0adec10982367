//! Reports that this node is not a member, or that its cluster waits for an upgrade.

use super::problems::{Problem, ProblemKind, problem};
use crate::{Cluster, upgrade};

impl Cluster {
    pub(super) fn upgrade_problem(&self, since_ms: i64) -> Option<Problem> {
        self.0.shards.catalog.require_floor().err()?;
        let obstacle = self.with_catalog(|it| it.cluster().map(|_| upgrade::obstacle(it)))?;
        let last_error = || self.0.wait_reason.lock().clone();
        let reason = obstacle.unwrap_or_else(last_error);
        let text = format!("no client is served until the old data is upgraded: {reason}");
        Some(Problem { since_ms, ..problem(ProblemKind::UpgradeWaiting, text, upgrade::ADVICE) })
    }

    pub(super) fn membership_problem(&self, since_ms: i64) -> Option<Problem> {
        if self.cluster_id().is_some() {
            return None;
        }
        let node = self.0.node;
        let reason = self.0.wait_reason.lock().clone();
        let text = format!("node {node} is empty, and has not joined a cluster: {reason}");
        let advice = "in a new cluster, start all initial members. Otherwise, ask another node, \
                      and do not delete any data directory or volume: it may have the last copy \
                      (docs/runbooks/lost-quorum.md)";
        let found = problem(ProblemKind::NotJoined, text, advice);
        Some(Problem { nodes: vec![node], since_ms, ..found })
    }
}
