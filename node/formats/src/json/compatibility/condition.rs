//! The conditions under which a pair of subschemas is compatible.

use super::term::Pair;
use crate::error::truncate;
use crate::json::limits::ANALYSIS_STEPS_MAX;
use crate::value::push_segment;

/// Holds if one of its options is compatible.
pub(super) struct Condition<'a> {
    /// Relative to the pair that has the condition.
    pub path: String,
    /// Confluent's name and a reason; `None` if the failures of the only option say it all.
    pub problem: Option<(&'static str, String)>,
    pub options: Vec<Pair<'a>>,
    /// Whether writer and reader are swapped in the options, whose failures would then mislead.
    pub is_negated: bool,
    /// The number of options that are known to be incompatible.
    pub failed: usize,
}

impl Condition<'_> {
    pub fn has_failed(&self) -> bool {
        self.failed == self.options.len()
    }
}

/// Collects the conditions of one pair, and counts the work of the whole comparison.
pub(super) struct Conditions<'a> {
    pub list: Vec<Condition<'a>>,
    pub steps: usize,
}

impl<'a> Conditions<'a> {
    pub fn new(steps: usize) -> Self {
        Self { list: Vec::new(), steps }
    }

    pub fn is_over_limit(&self) -> bool {
        self.steps > ANALYSIS_STEPS_MAX
    }

    /// Records an incompatible change.
    pub fn refuse(&mut self, path: &[&str], kind: &'static str, reason: impl Into<String>) {
        self.require_any(path, kind, reason, Vec::new());
    }

    /// Requires that a nested pair is compatible.
    pub fn require(&mut self, path: &[&str], pair: Pair<'a>) {
        self.push(path, None, vec![pair]);
    }

    /// Requires that one of `options` is compatible; they are tried in order.
    pub fn require_any(
        &mut self,
        path: &[&str],
        kind: &'static str,
        reason: impl Into<String>,
        options: Vec<Pair<'a>>,
    ) {
        let reason = reason.into();
        self.steps += reason.len() / 16;
        self.push(path, Some((kind, truncate(reason))), options);
    }

    fn push(
        &mut self,
        segments: &[&str],
        problem: Option<(&'static str, String)>,
        options: Vec<Pair<'a>>,
    ) {
        let mut path = String::new();
        segments.iter().for_each(|segment| push_segment(&mut path, segment));
        self.steps += 4 + path.len() / 16 + 2 * options.len();
        if !self.is_over_limit() {
            self.list.push(Condition { path, problem, options, is_negated: false, failed: 0 });
        }
    }
}
