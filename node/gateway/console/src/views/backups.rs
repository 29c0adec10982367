//! Backups, and the states that follow from them: a standby, a restore, a fence and a grace period.

use kontiki_broker::backup::BackupStatus;
use kontiki_broker::cluster::{ClusterDescription, Problem, ProblemKind};
use kontiki_broker::topics::grace::GracePeriod;
use kontiki_broker::{Error, Session};
use serde::Serialize;
use serde_json::json;

use super::deadline::in_time;
use super::seconds;
use crate::request::{Route, ViewRequest, json, route};

pub(super) const ROUTES: &[Route] = &[route!(Status "grace" => expiring)];

/// Number of topics and queues that are listed for a grace period.
const EXPIRING_MAX: usize = 20;

/// The point in time of a copy of the data.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Age {
    time_ms: i64,
    age_s: u64,
}

impl Age {
    fn of(time_ms: Option<i64>, status: &BackupStatus) -> Option<Self> {
        time_ms.map(|time_ms| Self { time_ms, age_s: seconds(time_ms, status.time_ms) })
    }
}

/// The state of a cluster that does not accept writes from clients.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "ClusterRole"))]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(super) enum Role {
    Standby {
        primary: String,
        /// Null until the first backup is complete.
        data: Option<Age>,
        behind_max_s: u64,
        is_behind: bool,
    },
    Restoring {
        text: String,
        advice: String,
    },
    Fenced {
        text: String,
        advice: String,
    },
}

impl Role {
    /// Returns `None` for an ordinary cluster.
    pub(super) fn of(cluster: &ClusterDescription, session: &Session) -> Option<Self> {
        let Problem { kind, text, advice, .. } =
            cluster.problems.iter().find(|it| Self::describes(it))?.clone();
        if kind == ProblemKind::Restoring {
            return Some(Self::Restoring { text, advice });
        } else if kind == ProblemKind::Fenced {
            return Some(Self::Fenced { text, advice });
        }
        let status = session.backup_status()?;
        let standby = status.restore.clone().filter(|it| !it.done.finished)?.standby?;
        // The alert on `standby_behind_seconds` measures the same time.
        let behind_s = seconds(standby.complete_ms.unwrap_or(standby.time_ms), status.time_ms);
        let behind_max_s = standby.behind_ms_max.div_ceil(1_000);
        Some(Self::Standby {
            primary: standby.primary,
            data: Age::of(standby.complete_ms, &status),
            behind_max_s,
            is_behind: behind_max_s > 0 && behind_s > behind_max_s,
        })
    }

    /// Whether a role presents this problem, which is then not counted among the others.
    pub(super) fn describes(problem: &Problem) -> bool {
        matches!(problem.kind, ProblemKind::Standby | ProblemKind::Restoring | ProblemKind::Fenced)
    }
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Backups {
    /// Null if none is recorded.
    last: Option<Age>,
    /// Null if backups are not scheduled.
    age_max_s: Option<u64>,
    is_overdue: bool,
    /// The standby of a planned switch that was undone. Only a switch tells a primary of one.
    standby: Option<String>,
    /// The former primary of a promoted standby.
    promoted_from: Option<String>,
}

impl Backups {
    pub(super) fn of(status: BackupStatus) -> Self {
        let last = Age::of(status.last_backup_ms, &status);
        let age_max_s = status.age_ms_max.map(|ms| ms.div_ceil(1_000));
        let is_restoring = status.restore.as_ref().is_some_and(|it| !it.done.finished);
        let is_fenced = status.fence.as_ref().is_some_and(|fence| fence.is_active());
        let is_old = |max_s| last.as_ref().is_none_or(|last| last.age_s > max_s);
        let followed = status.restore.and_then(|it| it.standby);
        Self {
            is_overdue: !is_restoring && !is_fenced && age_max_s.is_some_and(is_old),
            last,
            age_max_s,
            standby: status.fence.filter(|_| !is_fenced).map(|fence| fence.standby),
            promoted_from: followed.filter(|_| !is_restoring).map(|it| it.primary),
        }
    }
}

/// The end of a running grace period.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Grace {
    until_ms: i64,
    remaining_s: u64,
}

impl Grace {
    pub(super) fn of_cluster(session: &Session) -> Option<Self> {
        session.grace_until_ms().map(|until_ms| Self::until(until_ms, session))
    }

    /// Returns the period of a topic or queue.
    pub(super) fn of(name: &str, session: &Session) -> Option<Self> {
        session.grace_until_ms_of(name).map(|until_ms| Self::until(until_ms, session))
    }

    fn until(until_ms: i64, session: &Session) -> Self {
        Self { until_ms, remaining_s: seconds(session.time_ms(), until_ms) }
    }
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Expiring {
    name: String,
    #[cfg_attr(test, ts(type = "'topic' | 'queue' | 'event store'"))]
    kind: &'static str,
    /// An estimate of the records or messages that are deleted when the period ends.
    expiring: u64,
    also: Vec<&'static str>,
}

/// Lists the topics and queues that lose the most when their grace period ends.
async fn expiring(request: &ViewRequest<'_>) -> Result<String, Error> {
    let mut page = in_time("a topic or queue", request.session.describe_grace("")).await?;
    page.periods.retain(|it| it.expiring > 0 || !it.also.is_empty());
    page.periods.sort_by_key(|it| std::cmp::Reverse(it.expiring));
    let has_more = page.has_more || page.periods.len() > EXPIRING_MAX;
    let row =
        |GracePeriod { name, kind, expiring, also, .. }| Expiring { name, kind, expiring, also };
    let rows: Vec<_> = page.periods.into_iter().take(EXPIRING_MAX).map(row).collect();
    json(&json!({ "rows": rows, "has_more": has_more }))
}
