//! Replaces the names that references define with their definitions, as generated classes do.

use std::collections::{BTreeMap, BTreeSet};

use super::document::Value;
use super::{canonical, types};
use crate::dependency::Dependency;
use crate::limits::DEPTH_MAX;

/// Returns the normal form of a valid Avro schema, with each type defined where it is first used.
/// Two schemas have the same result if Avro's Java library parses them to equal schemas.
///
/// Returns `None` if the result is nested too deeply to be a schema.
pub fn inline_avro(text: &str, dependencies: &[Dependency<'_>]) -> Option<String> {
    let documents = dependencies.iter().map(|dependency| Value::parse(dependency.text).ok());
    let (documents, root) = (documents.collect::<Option<Vec<_>>>()?, Value::parse(text).ok()?);
    let mut inliner = Inliner::default();
    for document in &documents {
        inliner.collect(document, "");
    }
    Some(canonical::text(&inliner.schema(&root, "", 0)?, true))
}

/// Moves each definition of a schema to the type's first use, as Avro's Java library prints it.
///
/// Returns `None` if the result is nested too deeply, or would hide that the schema is invalid.
pub(super) fn in_order(text: &str) -> Option<String> {
    let root = Value::parse(text).ok()?;
    let mut inliner = Inliner::default();
    inliner.collect(&root, "");
    let lacks_fields = |schema: &Value| {
        matches!(schema.text("type"), Some("record" | "error"))
            && schema.get("fields").and_then(Value::items).is_none()
    };
    if inliner.collected > inliner.definitions.len()
        || inliner.definitions.values().any(|(schema, _)| lacks_fields(schema))
    {
        return None;
    }
    serde_json::to_string(&inliner.schema(&root, "", 0)?).ok()
}

#[derive(Default)]
struct Inliner<'a> {
    /// The types of the references by full name, each with its enclosing namespace.
    definitions: BTreeMap<String, (&'a Value, &'a str)>,
    /// The number of definitions, including those that repeat a name.
    collected: usize,
    /// The full names that the result defines so far.
    defined: BTreeSet<String>,
}

impl<'a> Inliner<'a> {
    fn collect(&mut self, schema: &'a Value, enclosing: &'a str) {
        for branch in schema.items().unwrap_or_default() {
            self.collect(branch, enclosing);
        }
        let kind = schema.text("type").unwrap_or_default();
        if let Some(inner) = element_key(kind).and_then(|key| schema.get(key)) {
            self.collect(inner, enclosing);
        } else if is_named(kind) {
            let name = types::defined_name(schema, enclosing);
            self.collected += 1;
            self.definitions.entry(types::join(name)).or_insert((schema, enclosing));
            let fields = schema.get("fields").and_then(Value::items).unwrap_or_default();
            for inner in fields.iter().filter_map(|field| field.get("type")) {
                self.collect(inner, name.0);
            }
        }
    }

    fn schema(&mut self, schema: &Value, enclosing: &str, depth: usize) -> Option<Value> {
        if depth > DEPTH_MAX {
            return None;
        }
        if let Some(branches) = schema.items() {
            let branches = branches.iter().map(|branch| self.schema(branch, enclosing, depth + 1));
            return branches.collect::<Option<_>>().map(Value::Array);
        }
        let kind = schema.as_str().or_else(|| schema.text("type"))?;
        if schema.members().is_some() {
            if let Some(key) = element_key(kind) {
                let inner = self.schema(schema.get(key)?, enclosing, depth + 1)?;
                return Some(with(schema, vec![(key, inner)]));
            }
            if is_named(kind) {
                return self.named(schema, enclosing, depth);
            }
        }
        let full = types::join(types::split(kind, enclosing));
        let is_own = self.defined.contains(&full) || types::Primitive::id(kind).is_some();
        match self.definitions.get(&full).or_else(|| self.definitions.get(kind)).copied() {
            Some((definition, enclosing)) if !is_own => self.named(definition, enclosing, depth),
            Some(_) | None => Some(schema.clone()),
        }
    }

    fn named(&mut self, schema: &Value, enclosing: &str, depth: usize) -> Option<Value> {
        let (namespace, simple) = types::defined_name(schema, enclosing);
        let full = types::join((namespace, simple));
        if !self.defined.insert(full.clone()) {
            return Some(Value::string(&full));
        }
        let mut fields = Vec::new();
        for field in schema.get("fields").and_then(Value::items).unwrap_or_default() {
            let inner = self.schema(field.get("type")?, namespace, depth + 1)?;
            fields.push(with(field, vec![("type", inner)]));
        }
        // The definition may move into another namespace.
        let members =
            vec![("namespace", Value::string(namespace)), ("fields", Value::Array(fields))];
        Some(with(schema, members))
    }
}

fn is_named(kind: &str) -> bool {
    matches!(kind, "record" | "error" | "enum" | "fixed")
}

/// The member that has the type of the elements of an array or map.
fn element_key(kind: &str) -> Option<&'static str> {
    match kind {
        "array" => Some("items"),
        "map" => Some("values"),
        _ => None,
    }
}

/// Returns a copy of an object in which some members are replaced.
fn with(object: &Value, replaced: Vec<(&str, Value)>) -> Value {
    let is_kept = |(name, _): &&(String, Value)| replaced.iter().all(|(key, _)| key != name);
    let kept = object.members().unwrap_or_default().iter().filter(is_kept);
    let mut members: Vec<_> = kept.cloned().collect();
    members.extend(replaced.into_iter().map(|(key, value)| (key.to_owned(), value)));
    Value::Object(members)
}
