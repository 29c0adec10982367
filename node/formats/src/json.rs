//! JSON Schema, drafts 4 to 2020-12.
//!
//! A schema and its dependencies are first read into a graph with all references resolved. The
//! limits are checked on that graph, and `boon` compiles a document that is generated from it, so
//! `boon` never resolves a user's reference and cannot run anything that was not checked.
//!
//! | module | purpose |
//! |---|---|
//! | `resolve`, `pattern`, `build`, `graph` | reading a schema |
//! | `complexity` | refusing schemas whose validation takes exponential time |
//! | `library`, `violation` | validation by `boon`, and the wording of its errors |
//! | `divisor` | `multipleOf` in decimal arithmetic |
//! | `validate`, `cost` | a fast path for common keywords, and the limit on work per message |
//! | `compatibility` | Confluent's rules |

mod build;
mod compatibility;
mod complexity;
mod cost;
mod divisor;
mod graph;
mod library;
mod limits;
mod pattern;
mod resolve;
#[cfg(test)]
mod tests;
mod validate;
mod violation;

use serde_json::Value;

pub use self::cost::BatchBudget;
use self::graph::{Graph, Node};
use self::validate::Validator;
use crate::dependency::Dependency;
use crate::error::{Incompatibility, SchemaError, Violation};
use crate::limits::DEPTH_MAX;
use crate::text::compact;
use crate::value::JsonValue;

/// A parsed JSON Schema.
pub(crate) struct Json {
    canonical: String,
    graph: Graph,
    validator: Validator,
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
        let graph = build::build(&root, &documents)?;
        let validator = Validator::new(&graph)?;
        Ok(Self { canonical, graph, validator })
    }

    pub(crate) fn bytes(&self) -> usize {
        let nodes = &self.graph.nodes;
        let patterns = nodes.iter().flat_map(|node| {
            node.pattern.iter().chain(node.pattern_properties.iter().map(|(pattern, _)| pattern))
        });
        let patterns: usize = patterns.map(|pattern| pattern.size).sum();
        // The graph and `boon` each have a copy of the keywords and of the patterns. A pattern has
        // a second automaton for searching backwards, which the rounding of its size partly covers.
        nodes.len() * size_of::<Node>() + 2 * self.validator.library.document_bytes + 3 * patterns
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
        compatibility::compare(&writer.graph, &self.graph)
    }

    pub(crate) fn validate(&self, payload: &[u8]) -> Result<(), Violation> {
        self.validate_json(&JsonValue::parse(payload)?, &mut BatchBudget::default())
    }

    pub(crate) fn validate_json(
        &self,
        value: &JsonValue,
        batch: &mut BatchBudget,
    ) -> Result<(), Violation> {
        self.validator.validate(&self.graph, value, batch)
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
