//! Validates a message. The common keywords are checked directly on its tokens, which needs no
//! tree and stops at the first mismatch. `boon` validates each value whose subschema has another
//! keyword, and explains the mismatch. A property test checks that both agree.

use boon::Type;

use super::cost::{BatchBudget, Budget, Exceeded};
use super::graph::{Bound, Graph, Id, Node, Quantity, ROOT, Values, equality_key, type_of};
use super::library::Library;
use super::limits::NESTING_MAX;
use super::violation;
use crate::error::{SchemaError, Violation};
use crate::value::{JsonValue, Position, Token};

/// The number of an alternative's tags that are checked before its other keywords.
const TAGS_MAX: usize = 4;

pub(super) struct Validator {
    pub library: Library,
    plans: Vec<Plan>,
}

/// Data for the fast path of one subschema.
#[derive(Default)]
struct Plan {
    /// The [`Type`] bits of the values that only `boon` can validate.
    library_types: u8,
    /// The declared and the required names, sorted by [`name_order`].
    fields: Vec<Field>,
    /// The most selective of [`Graph::tags`].
    tags: Vec<(Box<str>, Id)>,
    has_combinations: bool,
}

struct Field {
    name: Box<str>,
    schema: Option<Id>,
    /// The index among the required names.
    required: Option<usize>,
}

/// Most names differ in length, which is faster to compare than their bytes.
#[inline]
fn name_order(name: &str) -> (usize, Option<&u8>, &str) {
    (name.len(), name.as_bytes().first(), name)
}

impl Validator {
    pub fn new(graph: &Graph) -> Result<Self, SchemaError> {
        let plans = (0..graph.nodes.len()).map(|id| Plan::new(graph, id)).collect();
        Ok(Self { library: Library::new(graph)?, plans })
    }

    pub fn validate(
        &self,
        graph: &Graph,
        value: &JsonValue,
        batch: &mut BatchBudget,
    ) -> Result<(), Violation> {
        let budget = Budget::new(value, batch);
        let mut run = Run { validator: self, graph, value, budget, nesting: 0, seen: Vec::new() };
        let outcome = run.check(ROOT, 0);
        run.budget.finish(batch);
        let Mismatch { id, position, cause } = match outcome {
            Ok(None) => return Ok(()),
            Ok(Some(mismatch)) => mismatch,
            Err(exceeded) => return Err(Violation::new("", exceeded.reason())),
        };
        let path = value.pointer(position);
        if let Cause::Missing(index) = cause {
            let name = graph.nodes[id].required.iter().nth(index);
            return Err(violation::missing(path, name.map_or("", String::as_str)));
        }
        if Budget::new(value, batch).spend_on_library(graph, value, (id, position), 0).is_ok()
            && let Err(error) = self.library.validate(id, &value.tree(position))
        {
            return Err(violation::describe(path, &error));
        }
        Err(Violation::new(path, "does not match the schema"))
    }
}

impl Plan {
    fn new(graph: &Graph, id: Id) -> Self {
        let node = &graph.nodes[id];
        if node.is_alias {
            return Self::default();
        }
        let counts_members = node.bounds.iter().any(|(b, _)| b.quantity == Quantity::Members);
        let needs_library = [
            (Type::Number, node.multiple_of.is_some()),
            (Type::String, node.format.is_some()),
            (Type::Array, node.has_unique_items || node.contains.is_some()),
            (Type::Array, node.unevaluated_items.is_some()),
            (Type::Object, node.property_names.or(node.unevaluated_properties).is_some()),
            (Type::Object, !node.dependent_required.is_empty() || counts_members),
            (Type::Object, !node.dependent_schemas.is_empty()),
        ];
        let containers = Type::Array as u8 | Type::Object as u8;
        let mut library_types = if node.values.is_some() { containers } else { 0 };
        for (kind, _) in needs_library.into_iter().filter(|(_, is_needed)| *is_needed) {
            library_types |= kind as u8;
        }
        let field = |name: &String, required| Field {
            name: name.as_str().into(),
            schema: node.properties.get(name).map(|id| graph.resolve(*id)),
            required,
        };
        let optional = node.properties.keys().filter(|name| !node.required.contains(*name));
        let mut fields: Vec<_> = optional.map(|name| field(name, None)).collect();
        fields
            .extend(node.required.iter().enumerate().map(|(index, name)| field(name, Some(index))));
        fields.sort_by(|a, b| name_order(&a.name).cmp(&name_order(&b.name)));
        // Names are copied, and many subschemas can share a part, so long ones are left out.
        let mut tags: Vec<_> = graph.tags(id).filter(|(name, _)| name.len() <= 256).collect();
        tags.sort_by_key(|(_, id)| graph.node(*id).values.as_ref().map(Values::count));
        let tags = tags.into_iter().take(TAGS_MAX).map(|(name, id)| (name.as_str().into(), id));
        let has_combinations = node.in_place().next().is_some();
        Self { library_types, fields, tags: tags.collect(), has_combinations }
    }
}

/// A value that does not match a subschema.
#[derive(Clone, Copy)]
struct Mismatch {
    id: Id,
    position: Position,
    cause: Cause,
}

#[derive(Clone, Copy)]
enum Cause {
    Type,
    Tag,
    /// The index of a required name.
    Missing(usize),
    Other,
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

fn mismatch_unless(is_valid: bool, id: Id, position: Position) -> Option<Mismatch> {
    (!is_valid).then_some(Mismatch { id, position, cause: Cause::Other })
}

/// The validation of one message.
struct Run<'a> {
    validator: &'a Validator,
    graph: &'a Graph,
    value: &'a JsonValue,
    budget: Budget,
    nesting: usize,
    /// For each object that is being checked, which of its required names it has.
    seen: Vec<bool>,
}

impl Run<'_> {
    fn check(&mut self, id: Id, position: Position) -> Outcome {
        self.budget.spend(1)?;
        let id = self.graph.resolve(id);
        let (node, plan) = (&self.graph.nodes[id], &self.validator.plans[id]);
        let token = self.value.token(position);
        if node.is_false || !node.allows_type(token) {
            return Ok(Some(Mismatch { id, position, cause: Cause::Type }));
        }
        if plan.library_types & type_of(token) as u8 != 0 {
            return self.check_with_library(id, position);
        }
        if self.nesting == NESTING_MAX {
            return Err(Exceeded::Nesting);
        }
        self.nesting += 1;
        let mut found = match token {
            Token::Null | Token::Bool(_) | Token::Number(_) if !self.is_listed(node, position) => {
                mismatch_unless(false, id, position)
            }
            Token::Null | Token::Bool(_) => None,
            Token::Number(number) => {
                let number = || number.as_f64().unwrap_or_default();
                mismatch_unless(is_within(node, Quantity::Number, number), id, position)
            }
            Token::String { .. } => {
                mismatch_unless(self.is_valid_string(node, position)?, id, position)
            }
            Token::Array { length, .. } => self.check_array(id, position, *length)?,
            Token::Object { .. } => {
                let start = self.seen.len();
                self.seen.resize(start + node.required.len(), false);
                let found = self.check_object(id, position, start)?;
                self.seen.truncate(start);
                found
            }
        };
        if found.is_none() && plan.has_combinations {
            found = self.check_combinations(id, position)?;
        }
        self.nesting -= 1;
        Ok(found)
    }

    #[inline(never)]
    fn check_with_library(&mut self, id: Id, position: Position) -> Outcome {
        self.budget.spend_on_library(self.graph, self.value, (id, position), self.nesting)?;
        let is_valid = self.validator.library.validate(id, &self.value.tree(position)).is_ok();
        Ok(mismatch_unless(is_valid, id, position))
    }

    /// Whether `enum` allows a scalar that is not a string.
    #[inline]
    fn is_listed(&self, node: &Node, position: Position) -> bool {
        let key = || equality_key(&self.value.tree(position));
        node.values.as_ref().is_none_or(|values| values.others.contains_key(&key()))
    }

    #[inline]
    fn is_valid_string(&mut self, node: &Node, position: Position) -> Result<bool, Exceeded> {
        if node.values.is_none() && node.pattern.is_none() && node.bounds.is_empty() {
            return Ok(true);
        }
        let string = self.value.string(position).unwrap_or_default();
        let matching = node.pattern.as_ref().map_or(0, |pattern| pattern.steps(string));
        self.budget.spend(string.len() / 64 + matching)?;
        Ok(node.values.as_ref().is_none_or(|values| values.strings.contains(string))
            && is_within(node, Quantity::Characters, || string.chars().count() as f64)
            && node.pattern.as_ref().is_none_or(|pattern| pattern.regex.is_match(string)))
    }

    fn check_array(&mut self, id: Id, position: Position, length: usize) -> Outcome {
        let node = &self.graph.nodes[id];
        if !is_within(node, Quantity::Items, || length as f64) {
            return Ok(mismatch_unless(false, id, position));
        }
        for (index, item) in self.value.items(position).enumerate() {
            let Some(child) = node.prefix_items.get(index).copied().or(node.items) else { break };
            require!(self.check(child, item));
        }
        Ok(None)
    }

    /// The object's part of `seen` begins at `start`.
    fn check_object(&mut self, id: Id, position: Position, start: usize) -> Outcome {
        let (node, fields) = (&self.graph.nodes[id], &self.validator.plans[id].fields);
        self.budget.spend(node.required.len() / 64)?;
        for (name, member) in self.value.members(position) {
            self.budget.spend(1 + name.len() / 64)?;
            let order = name_order(name);
            let index = fields.binary_search_by(|field| name_order(&field.name).cmp(&order));
            let field = index.ok().map(|index| &fields[index]);
            if let Some(index) = field.and_then(|field| field.required) {
                self.seen[start + index] = true;
            }
            let mut is_described = false;
            if let Some(child) = field.and_then(|field| field.schema) {
                is_described = true;
                require!(self.check(child, member));
            }
            for (pattern, child) in &node.pattern_properties {
                self.budget.spend(pattern.steps(name))?;
                if pattern.regex.is_match(name) {
                    is_described = true;
                    require!(self.check(*child, member));
                }
            }
            if let Some(child) = node.additional_properties.filter(|_| !is_described) {
                require!(self.check(child, member));
            }
        }
        let missing = self.seen[start..].iter().position(|is_seen| !is_seen);
        Ok(missing.map(|index| Mismatch { id, position, cause: Cause::Missing(index) }))
    }

    fn check_combinations(&mut self, id: Id, position: Position) -> Outcome {
        let node = &self.graph.nodes[id];
        for child in node.reference.iter().chain(&node.all_of) {
            require!(self.check(*child, position));
        }
        require!(self.check_union(id, position, &node.any_of, false));
        require!(self.check_union(id, position, &node.one_of, true));
        if let Some(child) = node.not
            && self.check(child, position)?.is_none()
        {
            return Ok(mismatch_unless(false, id, position));
        }
        let Some(condition) = node.condition else { return Ok(None) };
        let holds = self.check(condition, position)?.is_none();
        let branch = if holds { node.then } else { node.otherwise };
        branch.map_or(Ok(None), |child| self.check(child, position))
    }

    /// If no alternative matches, reports the mismatch of the one that was probably intended.
    fn check_union(&mut self, id: Id, position: Position, union: &[Id], is_one: bool) -> Outcome {
        let whole = Mismatch { id, position, cause: Cause::Type };
        let rank = |mismatch: &Mismatch| match mismatch.cause {
            Cause::Type if mismatch.position == position => 0,
            Cause::Tag => 1,
            Cause::Type | Cause::Missing(_) | Cause::Other => 2,
        };
        let (mut best, mut is_matched) = (whole, union.is_empty());
        for alternative in union {
            let found = match self.check_tags(*alternative, position)? {
                None => self.check(*alternative, position)?,
                wrong_tag => wrong_tag,
            };
            match found {
                None if !is_one => return Ok(None),
                None if is_matched => return Ok(mismatch_unless(false, id, position)),
                None => is_matched = true,
                Some(mismatch) if rank(&mismatch) > rank(&best) => best = mismatch,
                Some(_) => {}
            }
        }
        Ok((!is_matched).then_some(best))
    }

    /// Rules out an alternative before it descends. Otherwise a recursive union would validate
    /// each nested value once for every alternative at every level above it.
    fn check_tags(&mut self, alternative: Id, position: Position) -> Outcome {
        for (tag, child) in &self.validator.plans[self.graph.resolve(alternative)].tags {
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
fn is_within(node: &Node, quantity: Quantity, measure: impl Fn() -> f64) -> bool {
    let is_met = |(bound, limit): &(&Bound, f64)| {
        bound.quantity != quantity || bound.allows(*limit, measure())
    };
    node.bounds.iter().all(is_met)
}
