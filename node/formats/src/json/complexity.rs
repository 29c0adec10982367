//! Finds schemas that multiply the work of validation. This gives the schema's author an early
//! error; the guarantee is the limit on steps per message, which also covers what is missed here.

use std::collections::{BTreeMap, HashSet};

use super::graph::{Graph, Id};
use super::limits::{ANALYSIS_STEPS_MAX, EXPANSION_MAX};
use crate::limits::{DEPTH_MAX, VALUE_DEPTH_MAX};

/// The subschema at fault, and the reason.
type Refusal = (Id, String);

pub(super) fn check(graph: &Graph) -> Result<(), Refusal> {
    let mut states = vec![State::Unvisited; graph.nodes.len()];
    for id in 0..graph.nodes.len() {
        measure(graph, id, 0, &mut states)?;
    }
    let is_tagged = (0..graph.nodes.len()).map(|id| graph.tags(id).next().is_some()).collect();
    let mut search = Search { graph, is_tagged, visited: HashSet::new(), steps: 0 };
    match (0..graph.nodes.len()).find(|id| search.exceeds_limit(vec![*id], 0)) {
        None => Ok(()),
        Some(id) => Err((
            id,
            format!(
                "several branches describe the same field, so more than the limit of \
                 {EXPANSION_MAX} subschemas apply to a nested value; describe the field once, or \
                 give each alternative a property with \"const\""
            ),
        )),
    }
}

#[derive(Clone, Copy)]
enum State {
    Unvisited,
    InProgress,
    Measured { count: usize, depth: usize },
}

/// Returns the number and the depth of the subschemas that `id` applies to its own value.
fn measure(
    graph: &Graph,
    id: Id,
    level: usize,
    states: &mut [State],
) -> Result<(usize, usize), Refusal> {
    let too_deep = || {
        (id, format!("references and combinations are nested deeper than the limit of {DEPTH_MAX}"))
    };
    match states[id] {
        State::Measured { count, depth } => return Ok((count, depth)),
        State::InProgress => {
            return Err((id, "it refers to itself without descending into a field or item".into()));
        }
        State::Unvisited if level == DEPTH_MAX => return Err(too_deep()),
        State::Unvisited => states[id] = State::InProgress,
    }
    let (mut count, mut depth) = (1, 1);
    for child in graph.nodes[id].in_place() {
        let (child_count, child_depth) = measure(graph, child, level + 1, states)?;
        count += child_count;
        depth = depth.max(child_depth + 1);
    }
    if depth > DEPTH_MAX {
        return Err(too_deep());
    }
    if count > EXPANSION_MAX {
        let reason =
            format!("more than the limit of {EXPANSION_MAX} subschemas apply to one value");
        return Err((id, reason));
    }
    states[id] = State::Measured { count, depth };
    Ok((count, depth))
}

/// Follows the fields and items that several subschemas describe at once.
struct Search<'a> {
    graph: &'a Graph,
    is_tagged: Vec<bool>,
    visited: HashSet<Vec<Id>>,
    steps: usize,
}

/// A way from a value to a value within it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Descent<'a> {
    Property(&'a str),
    OtherProperty,
    FirstItem,
    LaterItem,
}

impl Search<'_> {
    /// `applied` are the subschemas of one value, with repetitions.
    fn exceeds_limit(&mut self, mut applied: Vec<Id>, depth: usize) -> bool {
        applied.sort_unstable();
        let is_over = depth > VALUE_DEPTH_MAX || self.steps > ANALYSIS_STEPS_MAX;
        if is_over || !self.visited.insert(applied.clone()) {
            return false;
        }
        let mut descents: BTreeMap<Descent<'_>, Vec<Id>> = BTreeMap::new();
        let mut count = 0;
        while let Some(id) = applied.pop() {
            let node = &self.graph.nodes[id];
            count += 1;
            self.steps += 1 + node.properties.len() + node.in_place().count();
            if count > EXPANSION_MAX || self.steps > ANALYSIS_STEPS_MAX {
                return count > EXPANSION_MAX;
            }
            // A tagged alternative and the branches of `if` exclude others, so each of them is
            // searched on its own.
            let untagged =
                node.any_of.iter().chain(&node.one_of).filter(|id| !self.is_tagged[**id]);
            applied.extend(untagged.chain(&node.all_of).chain(node.dependent_schemas.values()));
            applied.extend([node.reference, node.not, node.condition].into_iter().flatten());
            let named =
                node.properties.iter().map(|(name, id)| (Descent::Property(name), Some(*id)));
            for (descent, child) in named.chain([
                (Descent::OtherProperty, node.additional_properties),
                (Descent::FirstItem, node.prefix_items.first().copied()),
                (Descent::LaterItem, node.items),
                (Descent::LaterItem, node.contains),
            ]) {
                if let Some(child) = child {
                    descents.entry(descent).or_default().push(self.graph.resolve(child));
                }
            }
        }
        // A single subschema is the start of another search.
        descents.into_values().any(|next| next.len() > 1 && self.exceeds_limit(next, depth + 1))
    }
}
