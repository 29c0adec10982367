//! The rules for objects and arrays. They depend on the content model, which says whether
//! undeclared properties or items may be anything (open), must match a subschema (partially open),
//! or are refused (closed).

use super::condition::Conditions;
use super::term::{Kind, Term};
use crate::json::graph::{Id, Node};

/// The treatment of an undeclared property or item.
#[derive(Clone, Copy)]
enum Model<'a> {
    Open,
    Partial(Term<'a>),
    Closed,
}

impl<'a> Model<'a> {
    fn new(owner: Term<'a>, schema: Option<Id>) -> Self {
        match schema.map(|id| owner.at(id)) {
            Some(term) if term.kind == Kind::Never => Self::Closed,
            Some(term) if term.kind != Kind::Any => Self::Partial(term),
            Some(_) | None => Self::Open,
        }
    }

    fn of_property(conditions: &mut Conditions<'a>, object: Term<'a>, name: &str) -> Self {
        let node = object.node();
        for (pattern, id) in &node.pattern_properties {
            let mut spend = |steps: usize| {
                conditions.steps = conditions.steps.saturating_add(steps);
                if conditions.is_over_limit() { Err(()) } else { Ok(()) }
            };
            match pattern.is_match(name, &mut spend) {
                Ok(true) => return Self::Partial(object.at(*id)),
                Ok(false) => {}
                Err(()) => break,
            }
        }
        Self::new(object, node.additional_properties.or(node.unevaluated_properties))
    }

    fn of_items(array: Term<'a>) -> Self {
        Self::new(array, additional_items(array.node()).or(array.node().unevaluated_items))
    }
}

/// The subschema for the items of a list. Confluent never compares it with those of a tuple.
fn list_items(array: &Node) -> Option<Id> {
    array.items.filter(|_| array.prefix_items.is_empty())
}

/// The subschema for the items that follow those of a tuple.
fn additional_items(array: &Node) -> Option<Id> {
    array.items.filter(|_| !array.prefix_items.is_empty())
}

/// A keyword for undeclared properties or items, with Confluent's names for a reader that refuses
/// them and for one that starts to restrict them.
type Undeclared = (&'static str, &'static str, &'static str);

macro_rules! undeclared {
    ($keyword:literal, $name:literal) => {
        ($keyword, concat!($name, "_REMOVED"), concat!($name, "_NARROWED"))
    };
}

fn compare_undeclared<'a>(
    conditions: &mut Conditions<'a>,
    (keyword, removed, narrowed): Undeclared,
    writer: Model<'a>,
    reader: Model<'a>,
) {
    match (writer, reader) {
        (Model::Closed, _) | (_, Model::Open) => {}
        (Model::Partial(old), Model::Partial(new)) => conditions.require(&[keyword], (old, new)),
        (Model::Open | Model::Partial(_), Model::Closed) => {
            let reason = format!("the writer allows {keyword}, but the reader does not");
            conditions.refuse(&[keyword], removed, reason);
        }
        (Model::Open, Model::Partial(_)) => {
            let reason = format!("the reader restricts {keyword}, but the writer does not");
            conditions.refuse(&[keyword], narrowed, reason);
        }
    }
}

pub(super) fn compare_objects<'a>(
    conditions: &mut Conditions<'a>,
    writer: Term<'a>,
    reader: Term<'a>,
) {
    let (old, new) = (writer.node(), reader.node());
    let names = old.properties.keys().chain(new.properties.keys()).chain(&new.required);
    conditions.steps += names.map(|name| 1 + name.len() / 64).sum::<usize>();
    for name in new.required.difference(&old.required) {
        // Confluent ignores a required name that is not declared in `properties`.
        let is_kept = new.properties.contains_key(name) && old.properties.contains_key(name);
        if is_kept && !has_default(reader, name) {
            let reason = format!("the reader requires {name:?}, but the writer does not");
            conditions.refuse(&["required", name], "REQUIRED_ATTRIBUTE_ADDED", reason);
        }
    }
    for (name, id) in &old.properties {
        let (path, written) = (["properties", name], writer.at(*id));
        if let Some(read) = new.properties.get(name) {
            conditions.require(&path, (written, reader.at(*read)));
            continue;
        }
        let reason = || format!("the reader does not accept the writer's property {name:?}");
        match Model::of_property(conditions, reader, name) {
            Model::Partial(read) => {
                let kind = "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL";
                conditions.require_any(&path, kind, reason(), vec![(written, read)]);
            }
            Model::Closed if written.kind != Kind::Never => {
                conditions.refuse(&path, "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", reason());
            }
            Model::Open | Model::Closed => {}
        }
    }
    for (name, id) in new.properties.iter().filter(|(name, _)| !old.properties.contains_key(*name))
    {
        compare_added_property(conditions, (writer, reader), name, reader.at(*id));
    }
    compare_dependencies(conditions, writer, reader);
    compare_undeclared(
        conditions,
        undeclared!("additionalProperties", "ADDITIONAL_PROPERTIES"),
        Model::new(writer, old.additional_properties),
        Model::new(reader, new.additional_properties),
    );
    compare_undeclared(
        conditions,
        undeclared!("unevaluatedProperties", "UNEVALUATED_PROPERTIES"),
        Model::new(writer, old.unevaluated_properties),
        Model::new(reader, new.unevaluated_properties),
    );
}

fn has_default(object: Term<'_>, name: &str) -> bool {
    let (graph, property) = (object.graph, object.node().properties.get(name));
    property.is_some_and(|id| graph.nodes[*id].has_default || graph.node(*id).has_default)
}

fn compare_added_property<'a>(
    conditions: &mut Conditions<'a>,
    (writer, reader): (Term<'a>, Term<'a>),
    name: &str,
    read: Term<'a>,
) {
    let path = ["properties", name];
    let is_required = reader.node().required.contains(name);
    let is_lacking =
        is_required && !writer.node().required.contains(name) && !has_default(reader, name);
    let lacking = || format!("the reader requires {name:?}, which the writer does not have");
    match Model::of_property(conditions, writer, name) {
        Model::Open if is_lacking => {
            return conditions.refuse(
                &path,
                "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                lacking(),
            );
        }
        Model::Open if read.kind != Kind::Any => {
            let kind = match (is_required, has_default(reader, name)) {
                (false, _) => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                (true, false) => "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                (true, true) => "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
            };
            let reason = format!(
                "the reader restricts {name:?}, which may be any value for the writer because it \
                 lacks \"additionalProperties\": false"
            );
            conditions.refuse(&path, kind, reason);
        }
        Model::Partial(written) => {
            let kind = "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL";
            let reason = format!("the writer allows values of {name:?} that the reader refuses");
            conditions.require_any(&path, kind, reason, vec![(written, read)]);
        }
        Model::Open | Model::Closed => {}
    }
    if is_lacking {
        conditions.refuse(&path, "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", lacking());
    }
}

fn compare_dependencies<'a>(conditions: &mut Conditions<'a>, writer: Term<'a>, reader: Term<'a>) {
    for (name, new) in &reader.node().dependent_required {
        conditions.steps += 1 + new.len();
        let kind = match writer.node().dependent_required.get(name) {
            None if new.is_empty() => continue,
            None => "DEPENDENCY_ARRAY_ADDED",
            Some(old) if new.is_subset(old) => continue,
            Some(old) if old.is_subset(new) => "DEPENDENCY_ARRAY_EXTENDED",
            Some(_) => "DEPENDENCY_ARRAY_CHANGED",
        };
        let reason =
            format!("with {name:?}, the reader requires properties that the writer may omit");
        conditions.refuse(&["dependencies", name], kind, reason);
    }
    for (name, new) in &reader.node().dependent_schemas {
        let path = ["dependencies", name];
        if let Some(old) = writer.node().dependent_schemas.get(name) {
            conditions.require(&path, (writer.at(*old), reader.at(*new)));
        } else {
            let reason =
                format!("with {name:?}, the reader applies a schema that the writer lacks");
            conditions.refuse(&path, "DEPENDENCY_SCHEMA_ADDED", reason);
        }
    }
}

pub(super) fn compare_arrays<'a>(
    conditions: &mut Conditions<'a>,
    writer: Term<'a>,
    reader: Term<'a>,
) {
    let (old, new) = (writer.node(), reader.node());
    if new.has_unique_items && !old.has_unique_items {
        let reason = "the reader requires unique items, but the writer does not";
        conditions.refuse(&["uniqueItems"], "UNIQUE_ITEMS_ADDED", reason);
    }
    for index in 0..old.prefix_items.len().max(new.prefix_items.len()) {
        compare_position(conditions, writer, reader, index);
    }
    compare_undeclared(
        conditions,
        undeclared!("additionalItems", "ADDITIONAL_ITEMS"),
        Model::new(writer, additional_items(old)),
        Model::new(reader, additional_items(new)),
    );
    match (list_items(old), list_items(new)) {
        (Some(old), Some(new)) => conditions.require(&["items"], (writer.at(old), reader.at(new))),
        (None, Some(new)) if reader.at(new).kind != Kind::Any => {
            let reason = "the reader has one schema for all items, but the writer does not";
            conditions.refuse(&["items"], "SCHEMA_ADDED", reason);
        }
        _ => {}
    }
    compare_undeclared(
        conditions,
        undeclared!("unevaluatedItems", "UNEVALUATED_ITEMS"),
        Model::new(writer, old.unevaluated_items),
        Model::new(reader, new.unevaluated_items),
    );
}

/// Compares one position of a tuple.
fn compare_position<'a>(
    conditions: &mut Conditions<'a>,
    writer: Term<'a>,
    reader: Term<'a>,
    index: usize,
) {
    conditions.steps += 1;
    let item = |array: Term<'a>| array.node().prefix_items.get(index).map(|id| array.at(*id));
    let position = index.to_string();
    let path = ["items", &position];
    let (kind, options) = match (item(writer), item(reader)) {
        (None, None) => return,
        (Some(written), Some(read)) => return conditions.require(&path, (written, read)),
        (Some(written), None) => match Model::of_items(reader) {
            Model::Partial(read) => {
                ("ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", vec![(written, read)])
            }
            Model::Closed if written.kind != Kind::Never => {
                ("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", Vec::new())
            }
            Model::Open | Model::Closed => return,
        },
        (None, Some(read)) => match Model::of_items(writer) {
            Model::Partial(written) => {
                ("ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", vec![(written, read)])
            }
            Model::Open if read.kind != Kind::Any => {
                ("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", Vec::new())
            }
            Model::Open | Model::Closed => return,
        },
    };
    let reason = format!("the writer allows values of item {index} that the reader refuses");
    conditions.require_any(&path, kind, reason, options);
}
