//! The cluster health summary shown on every page. It covers nodes and shards, and its text says
//! so: backlogs and dead letters are on the overview.

use kontiki_broker::cluster::ClusterDescription;
use serde::Serialize;

use super::level;
use crate::endpoint::ReadinessCheck;

/// Severity and a short text, such as `Cluster healthy` or `2 cluster problems`.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Health {
    level: &'static str,
    text: String,
}

impl Health {
    pub(super) fn of(cluster: &ClusterDescription, ready: &ReadinessCheck) -> Self {
        // The most severe problem determines the level.
        let worst = cluster.problems.iter().map(|problem| problem.kind.severity()).max();
        match (worst, cluster.problems.len()) {
            (Some(worst), 1) => Self { level: level(worst), text: "1 cluster problem".to_owned() },
            (Some(worst), count) => {
                Self { level: level(worst), text: format!("{count} cluster problems") }
            }
            (None, _) if ready().is_err() => {
                Self { level: "critical", text: "Not ready".to_owned() }
            }
            (None, _) => Self { level: "good", text: "Cluster healthy".to_owned() },
        }
    }
}
