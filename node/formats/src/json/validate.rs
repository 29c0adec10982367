//! Validates a message directly on its tokens. It counts its steps, and stops at the first
//! mismatch. A property test checks that it agrees with `boon`.

use std::collections::BTreeSet;

use super::cost::{BatchBudget, Budget, Exceeded};
use super::divisor::is_multiple;
use super::format;
use super::graph::{Graph, Id, Node, Quantity, ROOT, equality_key};
use super::limits::{MARK_STEPS, NESTING_MAX};
use super::pattern::Pattern;
use super::plan::{Plan, Union, name_order};
use super::violation::{self, Cause, Mismatch};
use crate::error::Violation;
use crate::value::{JsonValue, Position, Token};

/// `plans` has the plan of each subschema.
pub(super) fn validate(
    graph: &Graph,
    plans: &[Plan],
    value: &JsonValue,
    batch: &mut BatchBudget,
) -> Result<(), Violation> {
    let (budget, seen, evaluated) = (Budget::new(value, batch), Vec::new(), Vec::new());
    let mut run = Run { graph, plans, value, budget, nesting: 0, seen, tracked: None, evaluated };
    let outcome = run.check(ROOT, 0);
    run.budget.finish(batch);
    match outcome {
        Ok(None) => Ok(()),
        Ok(Some(mismatch)) => Err(violation::describe(graph, value, mismatch)),
        Err(exceeded) => Err(Violation::new("", exceeded.reason())),
    }
}

/// `Ok(None)` if the value is valid.
type Outcome = Result<Option<Mismatch>, Exceeded>;

/// Returns from the function unless the value is valid.
macro_rules! require {
    ($outcome:expr) => {
        if let Some(mismatch) = $outcome? {
            return Ok(Some(mismatch));
        }
    };
}

/// The validation of one message.
struct Run<'a> {
    graph: &'a Graph,
    plans: &'a [Plan],
    value: &'a JsonValue,
    budget: Budget,
    nesting: usize,
    /// For each object that is being checked, which of its required names it has.
    seen: Vec<bool>,
    /// The innermost object or array to which an `unevaluated` keyword is about to apply.
    tracked: Option<Position>,
    /// The members and items of such values that a matching subschema has described.
    evaluated: Vec<Position>,
}

impl Run<'_> {
    fn check(&mut self, id: Id, position: Position) -> Outcome {
        self.budget.spend(1)?;
        let id = self.graph.resolve(id);
        let (node, token) = (&self.graph.nodes[id], self.value.token(position));
        let mismatch = |cause| Mismatch { id, position, cause };
        if node.is_false || !node.allows_type(token) {
            return Ok(Some(mismatch(Cause::Type(node.types))));
        }
        if node.values.is_some() && !self.is_listed(node, position)? {
            return Ok(Some(mismatch(Cause::Values)));
        }
        if self.nesting == NESTING_MAX {
            return Err(Exceeded::Nesting);
        }
        self.nesting += 1;
        let cause = match token {
            Token::Null | Token::Bool(_) => None,
            Token::Number(number) => self.check_number(node, number)?,
            Token::String { .. } => self.check_string(node, position)?,
            Token::Array { .. } | Token::Object { .. } => {
                let found = self.check_container(id, position);
                self.nesting -= 1;
                return found;
            }
        };
        let mut found = cause.map(mismatch);
        if found.is_none() && self.plans[id].has_combinations {
            found = self.check_combinations(id, position)?;
        }
        self.nesting -= 1;
        Ok(found)
    }

    fn is_listed(&mut self, node: &Node, position: Position) -> Result<bool, Exceeded> {
        let Some(values) = &node.values else { return Ok(true) };
        if let Some(string) = self.value.string(position) {
            self.budget.spend(string.len() / 64)?;
            return Ok(values.strings.contains(string));
        }
        Ok(!values.others.is_empty() && values.others.contains_key(&self.key(position)?))
    }

    /// The [`equality_key`] of a value.
    fn key(&mut self, position: Position) -> Result<String, Exceeded> {
        let value = self.value;
        let steps = |at| 2 + value.string(at).map_or(0, str::len) / 32;
        self.budget.spend((position..value.end(position)).map(steps).sum::<usize>() - 2)?;
        Ok(equality_key(&value.tree(position)))
    }

    #[inline]
    fn check_number(
        &mut self,
        node: &Node,
        number: &serde_json::Number,
    ) -> Result<Option<Cause>, Exceeded> {
        if let Some(divisor) = node.multiple_of {
            self.budget.spend(8)?;
            if !is_multiple(number, divisor) {
                return Ok(Some(Cause::MultipleOf));
            }
        }
        Ok(broken_bound(node, Quantity::Number, || number.as_f64().unwrap_or_default()))
    }

    #[inline]
    fn check_string(&mut self, node: &Node, position: Position) -> Result<Option<Cause>, Exceeded> {
        if node.format.is_none() && node.pattern.is_none() && node.bounds.is_empty() {
            return Ok(None);
        }
        let string = self.value.string(position).unwrap_or_default();
        self.budget.spend(string.len() / 64)?;
        let length = || string.chars().count() as f64;
        if let Some(cause) = broken_bound(node, Quantity::Characters, length) {
            return Ok(Some(cause));
        }
        if let Some(pattern) = &node.pattern
            && !self.is_match(pattern, string)?
        {
            return Ok(Some(Cause::Pattern));
        }
        let Some(name) = &node.format else { return Ok(None) };
        self.budget.spend(1 + string.len() / 2)?;
        let is_valid = format::matches(name, string)
            || (node.is_format_loose && format::matches_loosely(name, string));
        Ok((!is_valid).then_some(Cause::Format))
    }

    fn is_match(&mut self, pattern: &Pattern, text: &str) -> Result<bool, Exceeded> {
        pattern.is_match(text, &mut |steps| self.budget.spend(steps))
    }

    fn check_container(&mut self, id: Id, position: Position) -> Outcome {
        let node = &self.graph.nodes[id];
        let (outer, marks) = (self.tracked, self.evaluated.len());
        let is_array = matches!(self.value.token(position), Token::Array { .. });
        let rest = if is_array { node.unevaluated_items } else { node.unevaluated_properties };
        if rest.is_some() {
            self.tracked = Some(position);
        }
        let mut found = if let Token::Array { length, .. } = self.value.token(position) {
            self.check_array(id, position, *length)?
        } else {
            let start = self.seen.len();
            self.seen.resize(start + node.required.len(), false);
            let found = self.check_object(id, position, start)?;
            self.seen.truncate(start);
            found
        };
        if found.is_none() && self.plans[id].has_combinations {
            found = self.check_combinations(id, position)?;
        }
        if let (None, Some(child)) = (found, rest) {
            found = self.check_unevaluated(child, position, marks)?;
        }
        self.tracked = outer;
        if found.is_some() || outer != Some(position) {
            self.evaluated.truncate(marks);
        }
        Ok(found)
    }

    /// Records that a subschema has described `child`, a member or item of `parent`.
    #[inline]
    fn mark(&mut self, parent: Position, child: Position) -> Result<(), Exceeded> {
        if self.tracked == Some(parent) {
            self.budget.spend(MARK_STEPS)?;
            self.evaluated.push(child);
        }
        Ok(())
    }

    /// Applies `id` to the members or items that have no mark from `start` on.
    #[inline(never)]
    fn check_unevaluated(&mut self, id: Id, position: Position, start: usize) -> Outcome {
        let (value, mut marks) = (self.value, self.evaluated.split_off(start));
        marks.sort_unstable();
        for child in value.members(position).map(|(_, at)| at).chain(value.items(position)) {
            self.mark(position, child)?;
            if marks.binary_search(&child).is_err() {
                require!(self.check(id, child));
            }
        }
        Ok(None)
    }

    fn check_array(&mut self, id: Id, position: Position, length: usize) -> Outcome {
        let node = &self.graph.nodes[id];
        if let Some(cause) = broken_bound(node, Quantity::Items, || length as f64) {
            return Ok(Some(Mismatch { id, position, cause }));
        }
        for (index, item) in self.value.items(position).enumerate() {
            let Some(child) = node.prefix_items.get(index).copied().or(node.items) else { break };
            require!(self.check(child, item));
            self.mark(position, item)?;
        }
        if node.has_unique_items && !self.is_unique(position)? {
            return Ok(Some(Mismatch { id, position, cause: Cause::UniqueItems }));
        }
        let Some(child) = node.contains else { return Ok(None) };
        let cause = self.check_contains(node, child, position)?;
        Ok(cause.map(|cause| Mismatch { id, position, cause }))
    }

    #[inline(never)]
    fn is_unique(&mut self, position: Position) -> Result<bool, Exceeded> {
        let mut keys = BTreeSet::new();
        for item in self.value.items(position) {
            self.budget.spend(4)?;
            if !keys.insert(self.key(item)?) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    #[inline(never)]
    fn check_contains(
        &mut self,
        node: &Node,
        child: Id,
        position: Position,
    ) -> Result<Option<Cause>, Exceeded> {
        let mut count = 0_usize;
        for item in self.value.items(position) {
            if self.check(child, item)?.is_none() {
                count += 1;
                self.mark(position, item)?;
            }
        }
        if count == 0 && !node.bounds.iter().any(|(bound, _)| bound.keyword == "minContains") {
            return Ok(Some(Cause::Contains));
        }
        Ok(broken_bound(node, Quantity::Matches, || count as f64))
    }

    /// The object's part of `seen` begins at `start`.
    fn check_object(&mut self, id: Id, position: Position, start: usize) -> Outcome {
        let (node, plan) = (&self.graph.nodes[id], &self.plans[id]);
        self.budget.spend(node.required.len() / 64)?;
        for (name, member) in self.value.members(position) {
            self.budget.spend(1 + name.len() / 64)?;
            let order = name_order(name);
            let index = plan.fields.binary_search_by(|field| name_order(&field.name).cmp(&order));
            let field = index.ok().map(|index| &plan.fields[index]);
            if let Some(index) = field.and_then(|field| field.required) {
                self.seen[start + index] = true;
            }
            let mut is_described = false;
            if let Some(child) = field.and_then(|field| field.schema) {
                is_described = true;
                require!(self.check(child, member));
            }
            for (pattern, child) in &node.pattern_properties {
                if self.is_match(pattern, name)? {
                    is_described = true;
                    require!(self.check(*child, member));
                }
            }
            if let Some(child) = node.additional_properties.filter(|_| !is_described) {
                is_described = true;
                require!(self.check(child, member));
            }
            if is_described {
                self.mark(position, member)?;
            }
        }
        if let Some(index) = self.seen[start..].iter().position(|is_seen| !is_seen) {
            return Ok(Some(Mismatch { id, position, cause: Cause::Missing(index) }));
        }
        if plan.needs_names { self.check_names(id, position) } else { Ok(None) }
    }

    #[inline(never)]
    fn check_names(&mut self, id: Id, position: Position) -> Outcome {
        let (node, mut names) = (&self.graph.nodes[id], BTreeSet::new());
        for (name, member) in self.value.members(position) {
            self.budget.spend(1 + name.len() / 64)?;
            names.insert(name);
            if let Some(child) = node.property_names
                && self.check(child, member - 1)?.is_some()
            {
                return Ok(Some(Mismatch { id, position: member, cause: Cause::Name }));
            }
        }
        if let Some(cause) = broken_bound(node, Quantity::Members, || names.len() as f64) {
            return Ok(Some(Mismatch { id, position, cause }));
        }
        let mut index = 0;
        for (name, required) in &node.dependent_required {
            self.budget.spend(1 + required.len())?;
            if names.contains(name.as_str())
                && let Some(at) = required.iter().position(|it| !names.contains(it.as_str()))
            {
                let cause = Cause::MissingDependency(index + at);
                return Ok(Some(Mismatch { id, position, cause }));
            }
            index += required.len();
        }
        for (name, child) in &node.dependent_schemas {
            self.budget.spend(1)?;
            if names.contains(name.as_str()) {
                require!(self.check(*child, position));
            }
        }
        Ok(None)
    }

    fn check_combinations(&mut self, id: Id, position: Position) -> Outcome {
        let (node, plan) = (&self.graph.nodes[id], &self.plans[id]);
        for child in node.reference.iter().chain(&node.all_of) {
            require!(self.check(*child, position));
        }
        if let Some(union) = &plan.any_of {
            require!(self.check_union(id, position, union, false));
        }
        if let Some(union) = &plan.one_of {
            require!(self.check_union(id, position, union, true));
        }
        if let Some(child) = node.not
            && self.check(child, position)?.is_none()
        {
            return Ok(Some(Mismatch { id, position, cause: Cause::Not }));
        }
        let Some(condition) = node.condition else { return Ok(None) };
        let holds = self.check(condition, position)?.is_none();
        let branch = if holds { node.then } else { node.otherwise };
        branch.map_or(Ok(None), |child| self.check(child, position))
    }

    /// If no alternative matches, reports the mismatch of the one that was probably intended.
    fn check_union(&mut self, id: Id, position: Position, union: &Union, is_one: bool) -> Outcome {
        let constants = match self.value.token(position) {
            Token::String { .. } => {
                self.value.string(position).and_then(|it| union.by_string.get(it))
            }
            Token::Null | Token::Bool(_) | Token::Number(_) if !union.by_key.is_empty() => {
                union.by_key.get(&self.key(position)?)
            }
            Token::Null | Token::Bool(_) | Token::Number(_) => None,
            Token::Array { .. } | Token::Object { .. } => None,
        };
        let (mut best, mut types, mut is_matched) = (None::<Mismatch>, 0, false);
        for alternative in constants.into_iter().flatten().chain(&union.others) {
            let found = match self.check_tags(*alternative, position)? {
                None => self.check(*alternative, position)?,
                wrong_tag => wrong_tag,
            };
            match found {
                // An `unevaluated` keyword needs the marks of all matching alternatives.
                None if !is_one && self.tracked != Some(position) => return Ok(None),
                None if is_one && is_matched => {
                    return Ok(Some(Mismatch { id, position, cause: Cause::SeveralAlternatives }));
                }
                None => is_matched = true,
                Some(Mismatch { cause: Cause::Type(allowed), position: at, .. })
                    if at == position =>
                {
                    types |= allowed;
                }
                Some(mismatch) => {
                    let is_tag = |it: Mismatch| matches!(it.cause, Cause::Tag);
                    if best.is_none_or(|best| is_tag(best) && !is_tag(mismatch)) {
                        best = Some(mismatch);
                    }
                }
            }
        }
        let has_constants = !union.by_string.is_empty() || !union.by_key.is_empty();
        let cause = if has_constants { Cause::Values } else { Cause::Type(types) };
        Ok((!is_matched).then_some(best.unwrap_or(Mismatch { id, position, cause })))
    }

    /// Rules out an alternative before it descends. Otherwise a recursive union would validate
    /// each nested value once for every alternative at every level above it.
    fn check_tags(&mut self, alternative: Id, position: Position) -> Outcome {
        for (tag, child) in &self.plans[self.graph.resolve(alternative)].tags {
            for (name, member) in self.value.members(position) {
                self.budget.spend(1)?;
                if name == &**tag {
                    if self.check(*child, member)?.is_some() {
                        return Ok(Some(Mismatch {
                            id: self.graph.resolve(*child),
                            position: member,
                            cause: Cause::Tag,
                        }));
                    }
                    break;
                }
            }
        }
        Ok(None)
    }
}

#[inline]
fn broken_bound(node: &Node, quantity: Quantity, measure: impl Fn() -> f64) -> Option<Cause> {
    let mut bounds = node.bounds.iter();
    let index =
        bounds.position(|(it, limit)| it.quantity == quantity && !it.allows(*limit, measure()));
    index.map(Cause::Bound)
}
