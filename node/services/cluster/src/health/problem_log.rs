//! Tracks how long each problem has lasted, and logs one line when it starts and one when it is
//! resolved.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_storage::id::{NodeId, ShardId};
use tokio::time::Instant;

use super::problems::{Problem, ProblemKind, Severity};

/// Shorter problems, such as elections and reconnects, are not logged.
const LOG_AFTER: Duration = Duration::from_secs(2);

/// Identifies a problem across health checks.
type ProblemKey = (ProblemKind, Vec<NodeId>, Vec<ShardId>);

struct TrackedProblem {
    since: Instant,
    since_ms: i64,
    /// The message that was logged when the problem began; `None` if it has not been logged yet.
    logged: Option<String>,
}

/// The current problems, with their start times.
#[derive(Default)]
pub(super) struct ProblemLog(BTreeMap<ProblemKey, TrackedProblem>);

/// A log line about a problem.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LogLine {
    Started(Problem),
    /// A problem is resolved; holds the text that was logged for it.
    Resolved(String),
}

impl ProblemLog {
    /// Sets the start time of each problem, and returns the lines to log.
    pub(super) fn update(
        &mut self,
        problems: &mut [Problem],
        now: Instant,
        now_ms: i64,
    ) -> Vec<LogLine> {
        let mut lines = Vec::new();
        let mut before = std::mem::take(&mut self.0);
        // A problem keeps its start time when the set of affected shards changes.
        let mut started: BTreeMap<(ProblemKind, Vec<NodeId>), i64> = BTreeMap::new();
        for ((kind, nodes, _), tracked) in &before {
            let started = started.entry((*kind, nodes.clone())).or_insert(tracked.since_ms);
            *started = tracked.since_ms.min(*started);
        }
        for problem in problems {
            let key = key(problem);
            let started = started.get(&(key.0, key.1.clone())).copied().unwrap_or(now_ms);
            let new = || TrackedProblem { since: now, since_ms: started, logged: None };
            let mut tracked = before.remove(&key).unwrap_or_else(new);
            problem.since_ms = tracked.since_ms;
            let lasts = now.saturating_duration_since(tracked.since) >= LOG_AFTER;
            let matters = problem.kind.severity() > Severity::Notice
                || matches!(problem.kind, ProblemKind::Overloaded(_));
            // Nodes that seemed slow may turn out to be unreachable, which needs other advice.
            tracked
                .logged
                .take_if(|text| problem.kind == ProblemKind::NoQuorum && *text != problem.text);
            if tracked.logged.is_none() && lasts && matters {
                tracked.logged = Some(problem.text.clone());
                lines.push(LogLine::Started(problem.clone()));
            }
            self.0.insert(key, tracked);
        }
        let lasts = |kind, nodes: &[NodeId]| {
            self.0.keys().any(|(other, other_nodes, _)| *other == kind && other_nodes == nodes)
        };
        let resolved = before.into_iter().filter(|((kind, nodes, _), _)| !lasts(*kind, nodes));
        lines.extend(resolved.filter_map(|(_, tracked)| tracked.logged).map(LogLine::Resolved));
        lines
    }
}

fn key(problem: &Problem) -> ProblemKey {
    let Problem { kind, nodes, shards, .. } = problem;
    match kind {
        ProblemKind::NoQuorum | ProblemKind::ShardHalted | ProblemKind::ReplicaHalted => {
            (*kind, Vec::new(), shards.clone())
        }
        ProblemKind::NodeUnreachable
        | ProblemKind::NotJoined
        | ProblemKind::UpgradeWaiting
        | ProblemKind::NoResponse
        | ProblemKind::DiskStalled
        | ProblemKind::LowDisk
        | ProblemKind::Rebuilding
        | ProblemKind::Opening
        | ProblemKind::Behind
        | ProblemKind::StaleCatalog
        | ProblemKind::Isolated
        | ProblemKind::LinkDown
        | ProblemKind::SlowNode
        | ProblemKind::SlowLink
        | ProblemKind::Overloaded(_)
        | ProblemKind::NotEncrypted
        | ProblemKind::IssuerKeysMissing
        | ProblemKind::IssuerFailing
        | ProblemKind::Leaving => (*kind, nodes.clone(), Vec::new()),
        // These problems are identified by their kind alone, because the set of affected shards may
        // change constantly.
        ProblemKind::NoLeader
        | ProblemKind::LeaseTooShort
        | ProblemKind::BatchLost
        | ProblemKind::BatchDamaged
        | ProblemKind::Fenced
        | ProblemKind::AtRisk
        | ProblemKind::Starting
        | ProblemKind::Restoring
        | ProblemKind::UnenforcedAcl
        | ProblemKind::Standby
        | ProblemKind::TooFewReplicas
        | ProblemKind::MoveBlocked
        | ProblemKind::TooFewShards
        | ProblemKind::PermissionsWithoutUser
        | ProblemKind::UsersInDoubt
        | ProblemKind::GraceEnded
        | ProblemKind::GracePeriod
        | ProblemKind::Moving
        | ProblemKind::OldFeatureLevel => (*kind, Vec::new(), Vec::new()),
    }
}

impl LogLine {
    pub(super) fn log(&self) {
        match self {
            Self::Started(Problem { kind, text, advice, .. }) => {
                let kind = (kind.name(), kind.severity());
                match kind {
                    (kind, Severity::Critical) => tracing::error!(kind, advice, "{text}"),
                    (kind, Severity::Warning | Severity::Notice) => {
                        tracing::warn!(kind, advice, "{text}");
                    }
                }
            }
            Self::Resolved(text) => tracing::info!("resolved: {text}"),
        }
    }
}

/// Summarizes in one line why a node cannot serve clients: unavailable shards and unreachable
/// nodes, each with its duration.
pub(super) fn summary(problems: &[Problem], now_ms: i64) -> String {
    let is_cause = |problem: &&Problem| {
        matches!(problem.kind, ProblemKind::NodeUnreachable | ProblemKind::NoResponse)
            || (problem.kind.severity() == Severity::Critical
                && !matches!(problem.kind, ProblemKind::BatchLost | ProblemKind::Restoring))
    };
    let causes = problems.iter().filter(is_cause);
    let causes =
        causes.map(|it| format!("{} (for {})", it.text, format_duration(now_ms - it.since_ms)));
    causes.collect::<Vec<_>>().join("; ")
}

fn format_duration(ms: i64) -> String {
    let s = ms.max(0) / 1_000;
    match s {
        0..120 => format!("{s} s"),
        120..7_200 => format!("{} min", s / 60),
        7_200..172_800 => format!("{} h", s / 3_600),
        _ => format!("{} days", s / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unreachable(node: u32) -> Problem {
        Problem {
            kind: ProblemKind::NodeUnreachable,
            text: format!("node {node} is unreachable"),
            advice: "start it".to_owned(),
            since_ms: 0,
            nodes: vec![NodeId(node)],
            shards: Vec::new(),
        }
    }

    #[test]
    fn a_lasting_problem_and_its_resolution_are_logged_once() {
        let (start, mut logged) = (Instant::now(), ProblemLog::default());
        let mut update = |s: i64, mut problems: Vec<Problem>| {
            let now = start + Duration::from_secs(s.unsigned_abs());
            let lines = logged.update(&mut problems, now, s * 1_000);
            (lines, problems.iter().map(|problem| problem.since_ms).collect::<Vec<_>>())
        };
        assert_eq!(update(10, vec![unreachable(1)]), (vec![], vec![10_000]));
        // Node 1 is reachable again too soon for its problem to be logged.
        assert_eq!(update(11, vec![unreachable(2)]), (vec![], vec![11_000]));
        let begins = LogLine::Started(Problem { since_ms: 11_000, ..unreachable(2) });
        assert_eq!(update(13, vec![unreachable(2)]), (vec![begins], vec![11_000]));
        assert_eq!(update(60, vec![unreachable(2)]), (vec![], vec![11_000]));
        assert_eq!(
            update(61, vec![]),
            (vec![LogLine::Resolved("node 2 is unreachable".into())], vec![])
        );
        assert_eq!(update(70, vec![unreachable(2)]), (vec![], vec![70_000]));
    }

    #[test]
    fn more_shards_without_quorum_are_logged_with_the_original_start_time() {
        let (start, mut logged) = (Instant::now(), ProblemLog::default());
        let mut update = |s: i64, shards: &[u32]| {
            let shards = shards.iter().copied().map(ShardId).collect();
            let mut problems = [Problem { kind: ProblemKind::NoQuorum, shards, ..unreachable(1) }];
            let now = start + Duration::from_secs(s.unsigned_abs());
            (logged.update(&mut problems, now, s * 1_000).len(), problems[0].since_ms)
        };
        assert_eq!([update(1, &[1]), update(3, &[1])], [(0, 1_000), (1, 1_000)]);
        assert_eq!([update(5, &[1, 2]), update(7, &[1, 2])], [(0, 1_000), (1, 1_000)]);
    }

    #[test]
    fn the_summary_lists_each_cause_with_its_duration() {
        let behind = Problem { kind: ProblemKind::Behind, ..unreachable(1) };
        let problems = [unreachable(1), behind, Problem { since_ms: -300_000, ..unreachable(2) }];
        let expected = "node 1 is unreachable (for 7 s); node 2 is unreachable (for 5 min)";
        assert_eq!(summary(&problems, 7_000), expected);
        assert_eq!([format_duration(7_200_000), format_duration(1 << 30)], ["2 h", "12 days"]);
    }
}
