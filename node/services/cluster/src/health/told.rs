//! Tracks how long each problem has lasted, and logs one line when it starts and one when it is
//! resolved.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_storage::id::{NodeId, ShardId};
use tokio::time::Instant;

use super::problems::{Problem, ProblemKind, Severity};

/// Shorter problems, such as elections and reconnects, are not logged.
const LASTS: Duration = Duration::from_secs(2);

/// Identifies a problem across health checks.
type Key = (ProblemKind, Vec<NodeId>, Vec<ShardId>);

struct Known {
    since: Instant,
    since_ms: i64,
    /// The logged text, if the problem has been logged.
    told: Option<String>,
}

/// The current problems, with their start times.
#[derive(Default)]
pub(super) struct Told(BTreeMap<Key, Known>);

/// A log line about a problem.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line {
    Begins(Problem),
    /// A problem is resolved; holds the text that was logged for it.
    Over(String),
}

impl Told {
    /// Sets the start time of each problem, and returns the lines to log.
    pub(super) fn look(
        &mut self,
        problems: &mut [Problem],
        now: Instant,
        now_ms: i64,
    ) -> Vec<Line> {
        let mut lines = Vec::new();
        let mut before = std::mem::take(&mut self.0);
        // A problem keeps its start time when the set of affected shards changes.
        let mut began: BTreeMap<(ProblemKind, Vec<NodeId>), i64> = BTreeMap::new();
        for ((kind, nodes, _), known) in &before {
            let began = began.entry((*kind, nodes.clone())).or_insert(known.since_ms);
            *began = known.since_ms.min(*began);
        }
        for problem in problems {
            let key = key(problem);
            let began = began.get(&(key.0, key.1.clone())).copied().unwrap_or(now_ms);
            let new = || Known { since: now, since_ms: began, told: None };
            let mut known = before.remove(&key).unwrap_or_else(new);
            problem.since_ms = known.since_ms;
            let lasts = now.saturating_duration_since(known.since) >= LASTS;
            let matters = problem.kind.severity() > Severity::Notice;
            if known.told.is_none() && lasts && matters {
                known.told = Some(problem.text.clone());
                lines.push(Line::Begins(problem.clone()));
            }
            self.0.insert(key, known);
        }
        let lasts = |kind, nodes: &[NodeId]| {
            self.0.keys().any(|(other, theirs, _)| *other == kind && theirs == nodes)
        };
        let over = before.into_iter().filter(|((kind, nodes, _), _)| !lasts(*kind, nodes));
        lines.extend(over.filter_map(|(_, known)| known.told).map(Line::Over));
        lines
    }
}

fn key(problem: &Problem) -> Key {
    let Problem { kind, nodes, shards, .. } = problem;
    match kind {
        ProblemKind::NoQuorum => (*kind, Vec::new(), shards.clone()),
        ProblemKind::NodeUnreachable
        | ProblemKind::DiskStalled
        | ProblemKind::LowDisk
        | ProblemKind::Rebuilding
        | ProblemKind::Behind
        | ProblemKind::SlowLink
        | ProblemKind::Leaving => (*kind, nodes.clone(), Vec::new()),
        // The affected shards may change constantly, so they are not part of the key.
        ProblemKind::NoLeader
        | ProblemKind::AtRisk
        | ProblemKind::TooFewReplicas
        | ProblemKind::Moving
        | ProblemKind::OldFeatureLevel => (*kind, Vec::new(), Vec::new()),
    }
}

impl Line {
    pub(super) fn log(&self) {
        match self {
            Self::Begins(Problem { kind, text, advice, .. }) => {
                let kind = (kind.name(), kind.severity());
                match kind {
                    (kind, Severity::Critical) => tracing::error!(kind, advice, "{text}"),
                    (kind, Severity::Warning | Severity::Notice) => {
                        tracing::warn!(kind, advice, "{text}");
                    }
                }
            }
            Self::Over(text) => tracing::info!("resolved: {text}"),
        }
    }
}

/// Summarizes in one line why a node cannot serve clients: unavailable shards and unreachable
/// nodes, each with its duration.
pub(super) fn summary(problems: &[Problem], now_ms: i64) -> String {
    let is_cause = |problem: &&Problem| {
        problem.kind == ProblemKind::NodeUnreachable
            || problem.kind.severity() == Severity::Critical
    };
    let causes = problems.iter().filter(is_cause);
    let causes = causes.map(|it| format!("{} (for {})", it.text, lasting(now_ms - it.since_ms)));
    causes.collect::<Vec<_>>().join("; ")
}

fn lasting(ms: i64) -> String {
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

    fn away(node: u32) -> Problem {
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
    fn a_problem_that_lasts_is_told_once_and_so_is_its_end() {
        let (begun, mut told) = (Instant::now(), Told::default());
        let mut look = |s: i64, mut problems: Vec<Problem>| {
            let now = begun + Duration::from_secs(s.unsigned_abs());
            let lines = told.look(&mut problems, now, s * 1_000);
            (lines, problems.iter().map(|problem| problem.since_ms).collect::<Vec<_>>())
        };
        assert_eq!(look(10, vec![away(1)]), (vec![], vec![10_000]));
        // The first problem is resolved too quickly to be logged.
        assert_eq!(look(11, vec![away(2)]), (vec![], vec![11_000]));
        let begins = Line::Begins(Problem { since_ms: 11_000, ..away(2) });
        assert_eq!(look(13, vec![away(2)]), (vec![begins], vec![11_000]));
        assert_eq!(look(60, vec![away(2)]), (vec![], vec![11_000]));
        assert_eq!(look(61, vec![]), (vec![Line::Over("node 2 is unreachable".into())], vec![]));
        assert_eq!(look(70, vec![away(2)]), (vec![], vec![70_000]));
    }

    #[test]
    fn more_shards_without_a_quorum_are_told_but_began_when_the_first_did() {
        let (begun, mut told) = (Instant::now(), Told::default());
        let mut look = |s: i64, shards: &[u32]| {
            let shards = shards.iter().copied().map(ShardId).collect();
            let mut problems = [Problem { kind: ProblemKind::NoQuorum, shards, ..away(1) }];
            let now = begun + Duration::from_secs(s.unsigned_abs());
            (told.look(&mut problems, now, s * 1_000).len(), problems[0].since_ms)
        };
        assert_eq!([look(1, &[1]), look(3, &[1])], [(0, 1_000), (1, 1_000)]);
        assert_eq!([look(5, &[1, 2]), look(7, &[1, 2])], [(0, 1_000), (1, 1_000)]);
    }

    #[test]
    fn what_keeps_a_node_from_serving_is_said_with_its_age() {
        let behind = Problem { kind: ProblemKind::Behind, ..away(1) };
        let problems = [away(1), behind, Problem { since_ms: -300_000, ..away(2) }];
        let said = "node 1 is unreachable (for 7 s); node 2 is unreachable (for 5 min)";
        assert_eq!(summary(&problems, 7_000), said);
        assert_eq!([lasting(7_200_000), lasting(1 << 30)], ["2 h", "12 days"]);
    }
}
