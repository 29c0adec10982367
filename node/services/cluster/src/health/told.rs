//! Since when something is wrong, and what the log has been told: a line when it begins, and one
//! when it is over.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_storage::id::{NodeId, ShardId};
use tokio::time::Instant;

use super::problems::{Problem, ProblemKind, Severity};

/// What is over sooner is not told: elections, connections that are made again.
const LASTS: Duration = Duration::from_secs(2);

/// What makes a problem the same as one of the look before.
type Key = (ProblemKind, Vec<NodeId>, Vec<ShardId>);

struct Known {
    since: Instant,
    since_ms: i64,
    /// What the log was told.
    told: Option<String>,
}

/// See the module.
#[derive(Default)]
pub(super) struct Told(BTreeMap<Key, Known>);

/// Something to be logged.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line {
    Begins(Problem),
    /// With its text.
    Over(String),
}

impl Told {
    /// Notes since when each problem is there, and returns what is new.
    pub(super) fn look(
        &mut self,
        problems: &mut [Problem],
        now: Instant,
        now_ms: i64,
    ) -> Vec<Line> {
        let mut lines = Vec::new();
        let mut before = std::mem::take(&mut self.0);
        // Of shards that are more or fewer now, it is still the same trouble.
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
        // Which shards these are may change all the time.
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
            Self::Over(text) => tracing::info!("solved: {text}"),
        }
    }
}

/// What keeps a node from serving, in one line: shards that don't work, and nodes that can't be
/// reached, each with how long that has been so.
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
            text: format!("node {node} can't be reached"),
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
        // Over at once.
        assert_eq!(look(11, vec![away(2)]), (vec![], vec![11_000]));
        let begins = Line::Begins(Problem { since_ms: 11_000, ..away(2) });
        assert_eq!(look(13, vec![away(2)]), (vec![begins], vec![11_000]));
        assert_eq!(look(60, vec![away(2)]), (vec![], vec![11_000]));
        assert_eq!(look(61, vec![]), (vec![Line::Over("node 2 can't be reached".into())], vec![]));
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
        let said = "node 1 can't be reached (for 7 s); node 2 can't be reached (for 5 min)";
        assert_eq!(summary(&problems, 7_000), said);
        assert_eq!([lasting(7_200_000), lasting(1 << 30)], ["2 h", "12 days"]);
    }
}
