//! The wording of a mismatch. It names fields, but never quotes a value.

use super::graph::{Bound, Graph, Id, Quantity, TYPES, type_of};
use crate::error::Violation;
use crate::value::{JsonValue, Position, push_segment};

/// A value that does not match a subschema.
#[derive(Clone, Copy)]
pub(super) struct Mismatch {
    pub id: Id,
    pub position: Position,
    pub cause: Cause,
}

#[derive(Clone, Copy)]
pub(super) enum Cause {
    /// The bits of the allowed types; 0 if no value is allowed.
    Type(u8),
    /// The value is not the constant that selects an alternative.
    Tag,
    Values,
    /// An index of the subschema's bounds.
    Bound(usize),
    MultipleOf,
    Pattern,
    Format,
    UniqueItems,
    Contains,
    /// The index of a required name.
    Missing(usize),
    /// An index among all the names that other names require.
    MissingDependency(usize),
    /// The name of the member at the mismatch's position.
    Name,
    Not,
    SeveralAlternatives,
}

pub(super) fn describe(graph: &Graph, value: &JsonValue, mismatch: Mismatch) -> Violation {
    let Mismatch { id, position, cause } = mismatch;
    let (node, mut path) = (&graph.nodes[id], value.pointer(position));
    let mut missing = |name: Option<&String>| {
        let name = name.map_or("", String::as_str);
        push_segment(&mut path, name);
        format!("required field {name:?} is missing")
    };
    let reason = match cause {
        Cause::Missing(index) => missing(node.required.iter().nth(index)),
        Cause::MissingDependency(index) => {
            missing(node.dependent_required.values().flatten().nth(index))
        }
        Cause::Type(0) if position == 0 => "the schema allows no value".into(),
        Cause::Type(0) => format!("unexpected field or item {:?}", last_segment(&path)),
        Cause::Name => format!("unexpected field name {:?}", last_segment(&path)),
        Cause::Type(types) => {
            let allowed = TYPES.iter().filter(|(kind, _)| types & *kind as u8 != 0);
            let names: Vec<_> = allowed.map(|(_, name)| *name).collect();
            format!("expected {}, found {}", names.join(" or "), type_of(value.token(position)))
        }
        Cause::Tag | Cause::Values => "not one of the allowed values".into(),
        Cause::Bound(index) => requirement(node.bounds[index].0, node.bounds[index].1),
        Cause::MultipleOf => {
            format!("must be a multiple of {}", number(node.multiple_of.unwrap_or_default()))
        }
        Cause::Pattern => {
            let source = node.pattern.as_ref().map_or("", |pattern| pattern.source.as_str());
            format!("does not match the pattern {source:?}")
        }
        Cause::Format => {
            format!("does not have the format {:?}", node.format.as_deref().unwrap_or_default())
        }
        Cause::UniqueItems => "the items must be unique".into(),
        Cause::Contains => "no item matches \"contains\"".into(),
        Cause::Not => "matches the schema of \"not\"".into(),
        Cause::SeveralAlternatives => "matches more than one alternative of \"oneOf\"".into(),
    };
    Violation::new(path, reason)
}

fn last_segment(path: &str) -> String {
    path.rsplit('/').next().unwrap_or_default().replace("~1", "/").replace("~0", "~")
}

fn requirement(bound: &Bound, limit: f64) -> String {
    let (allowed, found) = match (bound.is_maximum, bound.is_exclusive) {
        (true, true) => ("less than", "more"),
        (true, false) => ("at most", "more"),
        (false, true) => ("more than", "fewer"),
        (false, false) => ("at least", "fewer"),
    };
    let limit = number(limit);
    match bound.quantity {
        Quantity::Number => format!("must be {allowed} {limit}"),
        Quantity::Characters => format!("must have {allowed} {limit} characters"),
        Quantity::Items => format!("must have {allowed} {limit} items"),
        Quantity::Members => format!("must have {allowed} {limit} fields"),
        Quantity::Matches => format!("{found} than {limit} items match \"contains\""),
    }
}

/// The debug form has an exponent where the other would have hundreds of digits.
fn number(number: f64) -> String {
    format!("{number:?}").trim_end_matches(".0").to_owned()
}
