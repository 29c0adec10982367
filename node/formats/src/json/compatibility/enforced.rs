//! The rules for keywords that validation enforces, but that Confluent's comparison ignores.

use std::sync::Arc;

use boon::Type;

use super::condition::Conditions;
use super::term::{Kind, Pair, Term};
use crate::json::format;
use crate::json::graph::Id;
use crate::json::pattern::Pattern;

/// The terms have the same kind.
pub(super) fn apply<'a>(conditions: &mut Conditions<'a>, (writer, reader): Pair<'a>) {
    let (old, new) = (writer.node(), reader.node());
    if reader.kind == Kind::Conditional {
        if let (Some(written), Some(read)) = (old.condition, new.condition) {
            // The same values must take each branch.
            let (written, read) = (writer.at(written), reader.at(read));
            for pair in [(written, read), (read, written)] {
                let reason = "the reader and the writer have different conditions";
                conditions.require_any(&["if"], "CONDITION_CHANGED", reason, vec![pair]);
            }
        }
        compare(conditions, "then", (writer, old.then), (reader, new.then));
        compare(conditions, "else", (writer, old.otherwise), (reader, new.otherwise));
    } else if reader.single_type() == Some(Type::String) {
        let Some(name) = new.format.as_deref().filter(|it| format::is_checked(it)) else { return };
        if old.format != new.format || (old.is_format_loose && !new.is_format_loose) {
            let reason = format!("the writer allows strings without the reader's format {name:?}");
            conditions.refuse(&["format"], "FORMAT_NARROWED", reason);
        }
    } else if reader.single_type() == Some(Type::Array) {
        compare(conditions, "contains", (writer, old.contains), (reader, new.contains));
    } else if reader.single_type() == Some(Type::Object) {
        for name in new.required.difference(&old.required) {
            let reason = format!("the reader requires {name:?}, but the writer does not");
            conditions.refuse(&["required", name], "REQUIRED_ATTRIBUTE_ADDED", reason);
        }
        let names = ((writer, old.property_names), (reader, new.property_names));
        compare(conditions, "propertyNames", names.0, names.1);
        compare_patterns(conditions, writer, reader);
    }
}

/// Compares a keyword that has one subschema.
fn compare<'a>(
    conditions: &mut Conditions<'a>,
    keyword: &str,
    (writer, old): (Term<'a>, Option<Id>),
    (reader, new): (Term<'a>, Option<Id>),
) {
    match (old, new) {
        (Some(old), Some(new)) => conditions.require(&[keyword], (writer.at(old), reader.at(new))),
        (None, Some(_)) => {
            let reason = format!("the reader has {keyword:?}, but the writer does not");
            conditions.refuse(&[keyword], "KEYWORD_ADDED", reason);
        }
        (_, None) => {}
    }
}

fn compare_patterns<'a>(conditions: &mut Conditions<'a>, writer: Term<'a>, reader: Term<'a>) {
    const KEYWORD: &str = "patternProperties";
    let (old, new) = (writer.node(), reader.node());
    // The lists are sorted by their patterns.
    let find = |all: &[(Arc<Pattern>, Id)], wanted: &Pattern| {
        all.binary_search_by(|(it, _)| it.source.cmp(&wanted.source)).ok().map(|at| all[at].1)
    };
    for (pattern, id) in &new.pattern_properties {
        // The names that a new pattern matches were additional properties before.
        let written = find(&old.pattern_properties, pattern).or(old.additional_properties);
        compare(conditions, KEYWORD, (writer, written), (reader, Some(*id)));
    }
    for (pattern, id) in &old.pattern_properties {
        conditions.steps += 1;
        if find(&new.pattern_properties, pattern).is_none() {
            compare(conditions, KEYWORD, (writer, Some(*id)), (reader, new.additional_properties));
        }
    }
}
