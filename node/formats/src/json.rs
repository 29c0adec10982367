//! JSON Schema, drafts 4 to 2020-12.
//!
//! A schema and its dependencies are read into a graph with all references resolved. Every graph
//! can be compared. One that exceeds the validator's limits has an obstacle, and validates nothing.
//!
//! | module | purpose |
//! |---|---|
//! | `resolve`, `keywords`, `build`, `graph` | reading a schema |
//! | `pattern`, `automaton` | regular expressions |
//! | `complexity` | finding schemas whose validation takes exponential time |
//! | `plan`, `validate`, `violation` | validation, and the wording of its errors |
//! | `divisor`, `format` | `multipleOf` in decimal arithmetic; `format` |
//! | `cost` | the limit on work per message |
//! | `compatibility` | Confluent's rules, and further ones for validated subjects |

mod automaton;
mod build;
mod compatibility;
mod complexity;
mod cost;
mod divisor;
mod format;
mod graph;
mod keywords;
mod limits;
mod pattern;
mod plan;
mod resolve;
#[cfg(test)]
mod tests;
mod validate;
mod violation;

use serde_json::Value;

use self::build::build;
use self::compatibility::Rules;
pub use self::cost::BatchBudget;
use self::graph::Graph;
use self::plan::Plan;
use crate::dependency::Dependency;
use crate::error::{Incompatibility, SchemaError, Violation};
use crate::limits::DEPTH_MAX;
use crate::text::compact;
use crate::value::JsonValue;

/// A parsed JSON Schema.
pub(crate) struct Json {
    canonical: String,
    graph: Graph,
    /// The plan of each subschema of `graph`; empty if that has an obstacle.
    plans: Vec<Plan>,
}

impl Json {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, SchemaError> {
        let canonical = compact(text, DEPTH_MAX)?;
        let root = tree(&canonical)?;
        let mut documents = Vec::with_capacity(dependencies.len());
        for Dependency { name, text } in dependencies {
            let document = compact(text, DEPTH_MAX).and_then(|text| tree(&text));
            let named = |error| SchemaError(format!("in the reference {name:?}: {error}"));
            documents.push((*name, document.map_err(named)?));
        }
        let graph = build(&root, &documents)?;
        let count = if graph.obstacle.is_some() { 0 } else { graph.nodes.len() };
        let plans = (0..count).map(|id| Plan::new(&graph, id)).collect();
        Ok(Self { canonical, graph, plans })
    }

    pub(crate) fn bytes(&self) -> usize {
        let plans: usize = self.plans.iter().map(Plan::bytes).sum();
        self.graph.bytes + plans
    }

    pub(crate) fn check_references(&self) -> Result<(), SchemaError> {
        self.graph.missing_reference.clone().map(SchemaError).map_or(Ok(()), Err)
    }

    pub(crate) fn obstacle(&self) -> Option<&str> {
        self.graph.obstacle.as_deref()
    }

    pub(crate) fn canonical(&self) -> &str {
        &self.canonical
    }

    /// Sorts the members of every object by name.
    pub(crate) fn normalized(&self) -> String {
        let mut sorted = String::with_capacity(self.canonical.len());
        write_sorted(&mut crate::text::tokens(&self.canonical), &mut sorted);
        sorted
    }

    pub(crate) fn can_read(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::compare(&writer.graph, &self.graph, Rules::Confluent)
    }

    pub(crate) fn can_validate(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::compare(&writer.graph, &self.graph, Rules::Enforced)
    }

    pub(crate) fn validate(&self, payload: &[u8]) -> Result<(), Violation> {
        self.validate_json(&JsonValue::parse(payload)?, &mut BatchBudget::default())
    }

    pub(crate) fn validate_json(
        &self,
        value: &JsonValue,
        batch: &mut BatchBudget,
    ) -> Result<(), Violation> {
        if let Some(obstacle) = self.obstacle() {
            return Err(Violation::new("", format!("the schema cannot be enforced: {obstacle}")));
        }
        validate::validate(&self.graph, &self.plans, value, batch)
    }
}

fn tree(text: &str) -> Result<Value, SchemaError> {
    serde_json::from_str(text).map_err(|error| SchemaError(format!("invalid JSON: {error}")))
}

/// Copies one value, or returns `false` at the end of an array. It works on tokens, because a
/// `Value` would round long numbers.
fn write_sorted<'a>(tokens: &mut impl Iterator<Item = &'a str>, output: &mut String) -> bool {
    match tokens.next() {
        None | Some("]") => return false,
        Some("[") => {
            output.push('[');
            while write_sorted(tokens, output) && tokens.next() == Some(",") {
                output.push(',');
            }
            output.push(']');
        }
        Some("{") => {
            let mut members = std::collections::BTreeMap::new();
            while let Some(name) = tokens.find(|token| *token != ",").filter(|name| *name != "}") {
                let mut member = format!("{name}{}", tokens.next().unwrap_or_default());
                write_sorted(tokens, &mut member);
                members.insert(name.strip_suffix('"'), member);
            }
            output.extend(["{", &members.into_values().collect::<Vec<_>>().join(","), "}"]);
        }
        Some(scalar) => output.push_str(scalar),
    }
    true
}
