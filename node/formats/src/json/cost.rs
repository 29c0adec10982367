//! Limits the work and the stack of validating messages.
//!
//! `boon` cannot be interrupted, and it applies every subschema even after an error. So before it
//! is called, its work on that value is counted by a traversal that can stop.

use super::graph::{Graph, Id, Node};
use super::limits::{
    BATCH_EXTRA_STEPS, EXTRA_STEPS, LIBRARY_LEVELS, LIBRARY_STEPS_MAX, NESTING_MAX, STEPS_MAX,
    STEPS_PER_BYTE, YIELD_STEPS,
};
use crate::value::{JsonValue, Position};

/// The limit that validation reached.
#[derive(Debug, Clone, Copy)]
pub(super) enum Exceeded {
    Steps(usize),
    Batch,
    Nesting,
}

impl Exceeded {
    pub fn reason(self) -> String {
        match self {
            Self::Steps(limit) => format!(
                "validation takes more than the limit of {limit} steps; simplify the schema or \
                 the message"
            ),
            Self::Batch => format!(
                "validating the batch takes more than the limit of {BATCH_EXTRA_STEPS} extra \
                 steps; send smaller batches, or simplify the schema"
            ),
            Self::Nesting => "the value is nested too deeply to validate with this schema".into(),
        }
    }
}

/// Limits the work that the JSON messages of one batch take together, beyond what their sizes
/// allow. Otherwise a batch of many tiny messages would multiply the fixed allowance of each.
#[derive(Debug, Default)]
pub struct BatchBudget {
    used: usize,
    /// The extra steps of earlier batches since the caller last yielded.
    since_yield: usize,
}

impl BatchBudget {
    /// Starts the next batch. Returns whether the caller should first yield to other tasks.
    #[must_use]
    pub fn renew(&mut self) -> bool {
        self.since_yield += std::mem::take(&mut self.used);
        let should_yield = self.since_yield >= YIELD_STEPS;
        if should_yield {
            self.since_yield = 0;
        }
        should_yield
    }
}

/// Counts the steps of one message.
pub(super) struct Budget {
    used: usize,
    /// The steps that the size of the message allows.
    own: usize,
    limit: usize,
    /// The error at `limit`.
    exceeded: Exceeded,
}

impl Budget {
    pub fn new(value: &JsonValue, batch: &BatchBudget) -> Self {
        let own = value.text().len().saturating_mul(STEPS_PER_BYTE).min(STEPS_MAX);
        let alone = (own + EXTRA_STEPS).min(STEPS_MAX);
        let limit = alone.min(own + BATCH_EXTRA_STEPS.saturating_sub(batch.used));
        let exceeded = if limit < alone { Exceeded::Batch } else { Exceeded::Steps(limit) };
        Self { used: 0, own, limit, exceeded }
    }

    /// Charges the batch for the extra steps that were taken.
    pub fn finish(self, batch: &mut BatchBudget) {
        batch.used += self.used.min(self.limit).saturating_sub(self.own);
    }

    #[inline]
    pub fn spend(&mut self, steps: usize) -> Result<(), Exceeded> {
        self.used = self.used.saturating_add(steps);
        if self.used > self.limit { Err(self.exceeded) } else { Ok(()) }
    }

    /// Spends an upper bound of the steps that `boon` takes to validate the value at `position`.
    pub fn spend_on_library(
        &mut self,
        graph: &Graph,
        value: &JsonValue,
        (id, position): (Id, Position),
        nesting: usize,
    ) -> Result<(), Exceeded> {
        self.spend(size(value, position))?;
        let mut estimate = Estimate { graph, value, budget: self, applications: 0 };
        estimate.apply(id, position, nesting, 0, false)
    }
}

struct Estimate<'a> {
    graph: &'a Graph,
    value: &'a JsonValue,
    budget: &'a mut Budget,
    /// The steps that can allocate an error.
    applications: usize,
}

impl Estimate<'_> {
    /// `is_tracked`: an enclosing subschema for the same value has an `unevaluated` keyword.
    fn apply(
        &mut self,
        id: Id,
        position: Position,
        nesting: usize,
        depth: usize,
        is_tracked: bool,
    ) -> Result<(), Exceeded> {
        let (node, value) = (self.graph.node(id), self.value);
        let nesting = nesting + LIBRARY_LEVELS;
        if nesting > NESTING_MAX {
            return Err(Exceeded::Nesting);
        }
        // Each error has a copy of the path.
        let errors =
            (1 + depth / 4) * (1 + node.dependent_required.len()) + node.required.len() / 8;
        self.applications += errors;
        if self.applications > LIBRARY_STEPS_MAX {
            return Err(Exceeded::Steps(LIBRARY_STEPS_MAX));
        }
        self.budget.spend(errors)?;
        let is_tracked =
            is_tracked || node.unevaluated_properties.or(node.unevaluated_items).is_some();
        if is_tracked {
            // Before it checks the type, `boon` builds a set of all members or items, both for the
            // subschema and for the reference to it.
            let names: usize = value.members(position).map(|(name, _)| 1 + name.len() / 64).sum();
            self.budget.spend(2 * (names + value.items(position).count()))?;
        }
        if !node.allows_type(value.token(position)) {
            return Ok(());
        }
        self.budget.spend(self.own_steps(node, position))?;
        for child in node.in_place() {
            self.apply(child, position, nesting, depth, is_tracked)?;
        }
        for (name, member) in value.members(position) {
            self.budget.spend(1 + name.len() / 64)?;
            let mut children = Vec::from_iter(node.properties.get(name).copied());
            for (pattern, child) in &node.pattern_properties {
                self.budget.spend(pattern.steps(name).saturating_mul(2))?;
                children.extend(pattern.regex.is_match(name).then_some(*child));
            }
            if children.is_empty() {
                children.extend(node.additional_properties.or(node.unevaluated_properties));
            }
            for child in children {
                self.apply(child, member, nesting, depth + 1, false)?;
            }
            if let Some(child) = node.property_names {
                self.apply(child, member - 1, nesting, depth + 1, false)?;
            }
        }
        for (index, item) in value.items(position).enumerate() {
            self.budget.spend(1)?;
            let own =
                node.prefix_items.get(index).copied().or(node.items).or(node.unevaluated_items);
            for child in own.into_iter().chain(node.contains) {
                self.apply(child, item, nesting, depth + 1, false)?;
            }
        }
        Ok(())
    }

    /// The steps of the keywords that have no subschemas.
    fn own_steps(&self, node: &Node, position: Position) -> usize {
        let names = node.dependent_required.values().chain([&node.required]);
        let mut steps = names.map(std::collections::BTreeSet::len).sum::<usize>();
        steps += node.values.as_ref().map_or(0, |values| values.bytes / 32);
        steps += node.multiple_of.map_or(0, |_| 8);
        if node.has_unique_items {
            steps += 2 * size(self.value, position);
        }
        if let Some(string) = self.value.string(position) {
            steps += string.len() / if node.format.is_some() { 2 } else { 64 };
            steps += node.pattern.as_ref().map_or(0, |pattern| pattern.steps(string));
        }
        steps
    }
}

/// The steps of copying a value.
fn size(value: &JsonValue, position: Position) -> usize {
    (position..value.end(position)).map(|at| 1 + value.string(at).map_or(0, str::len) / 64).sum()
}
