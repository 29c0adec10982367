//! Decides whether a reader's schema accepts a writer's data, by Confluent's rules.
//!
//! The rules turn a pair of subschemas into conditions on further pairs. Every pair is assumed to
//! be compatible until one of its conditions fails, so recursive schemas need no special case, each
//! pair is examined once, and nothing recurses.

mod condition;
mod containers;
mod enforced;
mod rules;
mod term;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, VecDeque};

use self::condition::{Condition, Conditions};
use self::term::{Pair, Term};
use super::graph::{Graph, ROOT};
use super::limits::ANALYSIS_STEPS_MAX;
use crate::error::{Incompatibility, truncate};
use crate::limits::INCOMPATIBILITIES_MAX;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rules {
    Confluent,
    /// Also those for the keywords that only validation applies.
    Enforced,
}

pub(super) fn compare(writer: &Graph, reader: &Graph, rules: Rules) -> Vec<Incompatibility> {
    let mut comparison = Comparison::default();
    comparison.index((Term::new(writer, ROOT), Term::new(reader, ROOT)));
    let is_complete = comparison.run(rules);
    let mut found = comparison.explain();
    if !is_complete && found.is_empty() {
        found.push(Incompatibility {
            kind: "SCHEMA_TOO_COMPLEX",
            path: "#/".into(),
            reason: format!(
                "comparing the schemas takes more than the limit of {ANALYSIS_STEPS_MAX} steps; \
                 simplify their unions, or use the compatibility level NONE"
            ),
        });
    }
    found
}

/// The state of one pair.
struct Entry<'a> {
    pair: Pair<'a>,
    conditions: Vec<Condition<'a>>,
    has_failed: bool,
    /// The conditions that currently rely on this pair, as indexes of an entry and its condition.
    dependents: Vec<(usize, usize)>,
}

#[derive(Default)]
struct Comparison<'a> {
    /// The first is the pair of the roots.
    entries: Vec<Entry<'a>>,
    indexes: HashMap<Pair<'a>, usize>,
}

impl<'a> Comparison<'a> {
    fn index(&mut self, pair: Pair<'a>) -> usize {
        *self.indexes.entry(pair).or_insert_with(|| {
            let (conditions, dependents) = (Vec::new(), Vec::new());
            self.entries.push(Entry { pair, conditions, has_failed: false, dependents });
            self.entries.len() - 1
        })
    }

    /// Returns `false` if it reached the limit.
    fn run(&mut self, selected: Rules) -> bool {
        /// The memory of a pair and its bookkeeping, relative to one option of a condition.
        const PAIR_STEPS: usize = 16;
        let (mut next, mut steps) = (0, 0);
        while next < self.entries.len() {
            let mut conditions = Conditions::new(steps + PAIR_STEPS);
            let (writer, reader) = self.entries[next].pair;
            rules::apply(&mut conditions, (writer, reader));
            if selected == Rules::Enforced && writer.kind == reader.kind {
                enforced::apply(&mut conditions, (writer, reader));
            }
            if conditions.is_over_limit() {
                return false;
            }
            steps = conditions.steps;
            let pending = (0..conditions.list.len()).map(|index| (next, index)).collect();
            self.entries[next].conditions = conditions.list;
            self.advance(pending);
            next += 1;
        }
        true
    }

    /// Moves each pending condition to its first option that has not failed. Without one, its
    /// pair fails, and the conditions that relied on that pair become pending.
    fn advance(&mut self, mut pending: Vec<(usize, usize)>) {
        while let Some((owner, index)) = pending.pop() {
            let condition = &self.entries[owner].conditions[index];
            let Some(option) = condition.options.get(condition.failed).copied() else {
                self.entries[owner].has_failed = true;
                pending.append(&mut self.entries[owner].dependents);
                continue;
            };
            let option = self.index(option);
            if self.entries[option].has_failed {
                self.entries[owner].conditions[index].failed += 1;
                pending.push((owner, index));
            } else {
                self.entries[option].dependents.push((owner, index));
            }
        }
    }

    /// Lists the failed conditions that the roots depend on, the outermost first.
    fn explain(&self) -> Vec<Incompatibility> {
        let mut found = Vec::new();
        let mut is_visited = vec![false; self.entries.len()];
        let mut pending = VecDeque::from([(0, "#".to_owned())]);
        while let Some((index, parent)) = pending.pop_front() {
            for condition in self.entries[index].conditions.iter().filter(|c| c.has_failed()) {
                let path = truncate(format!("{parent}{}", condition.path));
                if let Some((kind, reason)) = &condition.problem {
                    let path = if path == "#" { "#/".to_owned() } else { path.clone() };
                    found.push(Incompatibility { kind, path, reason: reason.clone() });
                    if found.len() == INCOMPATIBILITIES_MAX {
                        return found;
                    }
                }
                if let Some(next) = self.closest_option(condition)
                    && !std::mem::replace(&mut is_visited[next], true)
                {
                    pending.push_back((next, path));
                }
            }
        }
        found
    }

    /// The option whose own failures say most about a failed condition.
    fn closest_option(&self, condition: &Condition<'a>) -> Option<usize> {
        let is_similar = |(writer, reader): &&Pair<'a>| {
            condition.problem.is_none() || !writer.is_unlike(*reader)
        };
        let option = condition.options.iter().filter(|_| !condition.is_negated).find(is_similar)?;
        self.indexes.get(option).copied()
    }
}
