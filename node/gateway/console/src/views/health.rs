//! The cluster health summary shown on every page. It covers nodes and shards, and its text says
//! so: backlogs and dead letters are on the overview.

use kontiki_broker::cluster::{ClusterDescription, Severity};
use serde::Serialize;

use super::backups::Role;
use super::level;
use crate::endpoint::ReadinessCheck;

/// Severity and a short text, such as `Cluster healthy`, `Standby` or `2 cluster problems`.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Health {
    #[cfg_attr(test, ts(type = "Note['level']"))]
    level: &'static str,
    text: String,
}

impl Health {
    pub(super) fn of(
        cluster: &ClusterDescription,
        role: Option<&Role>,
        ready: &ReadinessCheck,
    ) -> Self {
        let role = role.map(|role| match role {
            Role::Standby { is_behind: false, .. } => (Severity::Notice, "Standby"),
            Role::Standby { is_behind: true, .. } => (Severity::Warning, "Standby is behind"),
            Role::Restoring { .. } => (Severity::Critical, "Restore unfinished"),
            Role::Fenced { .. } => (Severity::Warning, "Fenced primary"),
        });
        let problems = || cluster.problems.iter().filter(|problem| !Role::describes(problem));
        // The most severe problem determines the level.
        let worst = problems().map(|problem| problem.kind.severity()).max();
        let problems = match (worst, problems().count()) {
            (Some(worst), 1) => Some((worst, "1 cluster problem".to_owned())),
            (Some(worst), count) => Some((worst, format!("{count} cluster problems"))),
            (None, _) => ready().is_err().then(|| (Severity::Critical, "Not ready".to_owned())),
        };
        let (level, text) = match (role, problems) {
            (Some((own, role)), Some((worst, text))) => {
                (level(own.max(worst)), format!("{role}: {text}"))
            }
            (Some((own, role)), None) => (level(own), role.to_owned()),
            (None, Some((worst, text))) => (level(worst), text),
            (None, None) => ("good", "Cluster healthy".to_owned()),
        };
        Self { level, text }
    }
}
