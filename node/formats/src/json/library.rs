//! The use of `boon`: checking keywords against the meta-schemas, and compiling a [`Graph`].

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::OnceLock;

use boon::{Compiler, Draft, Format, SchemaIndex, Schemas, SchemeUrlLoader, ValidationError};
use serde_json::{Map, Value, json};

use super::divisor::{Divisors, MULTIPLE_OF};
use super::graph::{Graph, Id, Node, TYPES, equality_key};
use super::violation::{self, UNIQUE_ITEMS};
use crate::error::SchemaError;
use crate::memory;

const DOCUMENT: &str = "schema:g";

/// Every subschema of a graph, compiled.
pub(super) struct Library {
    schemas: Schemas,
    indexes: Vec<SchemaIndex>,
    divisors: Divisors,
    /// The memory of the generated document, which is close to that of its compiled form.
    pub document_bytes: usize,
}

impl Library {
    pub fn new(graph: &Graph) -> Result<Self, SchemaError> {
        let failed = |error| SchemaError(format!("invalid JSON Schema: {error:#}"));
        let ids = || (0..graph.nodes.len()).filter(|id| !graph.nodes[*id].is_alias);
        let divisors = Divisors::new(graph)?;
        let definitions =
            ids().map(|id| (id.to_string(), definition(graph, &divisors, &graph.nodes[id])));
        let document = Value::from_iter([("$defs", definitions.collect::<Value>())]);
        let document_bytes = memory::of_tree(&document);
        let mut compiler = compiler();
        compiler.set_default_draft(Draft::V2020_12);
        compiler.enable_format_assertions();
        compiler.register_format(Format { name: UNIQUE_ITEMS, func: check_unique });
        for format in divisors.formats() {
            compiler.register_format(*format);
        }
        compiler.add_resource(DOCUMENT, document).map_err(failed)?;
        let mut schemas = Schemas::new();
        let mut indexes = vec![SchemaIndex::default(); graph.nodes.len()];
        // One call takes quadratic time in the subschemas that it adds, so children come first.
        for id in ids().rev() {
            let location = format!("{DOCUMENT}#/$defs/{id}");
            indexes[id] = compiler.compile(&location, &mut schemas).map_err(failed)?;
        }
        Ok(Self { schemas, indexes, divisors, document_bytes })
    }

    /// `id` is not an alias. The caller has checked the cost.
    pub fn validate<'s, 'v>(
        &'s self,
        id: Id,
        value: &'v Value,
    ) -> Result<(), Box<ValidationError<'s, 'v>>> {
        self.divisors.select();
        self.schemas.validate(value, self.indexes[id]).map_err(Box::new)
    }
}

/// A compiler without the default loader, which reads files.
fn compiler() -> Compiler {
    let mut compiler = Compiler::new();
    compiler.use_loader(Box::new(SchemeUrlLoader::new()));
    compiler
}

/// Validates the keywords of one subschema, but not its own subschemas, against the meta-schema.
pub(super) fn check_keywords(schema: &Value, draft: Draft) -> Result<(), String> {
    /// Bounds the errors that `boon` collects. The callers check further entries themselves.
    const ITEMS_MAX: usize = 16;
    let Value::Object(members) = schema else {
        return Err("a schema must be an object or a boolean".into());
    };
    let emptied = |value: &Value| match value {
        Value::Object(_) => json!({}),
        Value::Array(_) => json!([]),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    };
    let mut outline = Map::new();
    for (keyword, value) in members {
        let value = match (keyword.as_str(), value) {
            // Generated schemas often have references that are not valid URLs, and repeated values.
            ("pattern" | "$ref" | "$id" | "id" | "$schema", Value::String(_))
            | ("enum" | "required", Value::Array(_)) => continue,
            (_, Value::Array(items)) => items.iter().take(ITEMS_MAX).map(emptied).collect(),
            (_, other) => emptied(other),
        };
        outline.insert(keyword.clone(), value);
    }
    let (schemas, index) = meta_schema(draft).as_ref().map_err(String::clone)?;
    schemas
        .validate(&Value::Object(outline), *index)
        .map_err(|error| violation::describe(String::new(), &error).to_string())
}

/// The meta-schemas are part of `boon`.
fn meta_schema(draft: Draft) -> &'static Result<(Schemas, SchemaIndex), String> {
    const URLS: [(Draft, &str); 5] = [
        (Draft::V4, "http://json-schema.org/draft-04/schema"),
        (Draft::V6, "http://json-schema.org/draft-06/schema"),
        (Draft::V7, "http://json-schema.org/draft-07/schema"),
        (Draft::V2019_09, "https://json-schema.org/draft/2019-09/schema"),
        (Draft::V2020_12, "https://json-schema.org/draft/2020-12/schema"),
    ];
    static COMPILED: [OnceLock<Result<(Schemas, SchemaIndex), String>>; 5] =
        [const { OnceLock::new() }; 5];
    let index = URLS.iter().position(|(known, _)| *known == draft).unwrap_or(URLS.len() - 1);
    COMPILED[index].get_or_init(|| {
        let mut schemas = Schemas::new();
        let root = compiler().compile(URLS[index].1, &mut schemas);
        root.map(|root| (schemas, root)).map_err(|error| error.to_string())
    })
}

/// Writes a subschema in draft 2020-12, with a `$ref` for each of its own subschemas.
fn definition(graph: &Graph, divisors: &Divisors, node: &Node) -> Value {
    if node.is_false {
        return Value::Bool(false);
    }
    let link = |id: &Id| json!({ "$ref": format!("#/$defs/{}", graph.resolve(*id)) });
    let mut schema = assertions(node);
    for (keyword, id) in [
        ("not", node.not),
        ("if", node.condition),
        ("then", node.then),
        ("else", node.otherwise),
        ("additionalProperties", node.additional_properties),
        ("unevaluatedProperties", node.unevaluated_properties),
        ("propertyNames", node.property_names),
        ("items", node.items),
        ("unevaluatedItems", node.unevaluated_items),
        ("contains", node.contains),
    ] {
        schema.extend(id.map(|id| (keyword.to_owned(), link(&id))));
    }
    let mut all_of: Vec<_> = node.reference.iter().chain(&node.all_of).map(link).collect();
    // The hash of `boon` is the same for arrays that differ only in nesting, which makes its own
    // `uniqueItems` quadratic.
    all_of.extend(node.has_unique_items.then(|| json!({ "format": UNIQUE_ITEMS })));
    all_of.extend(node.multiple_of.map(|it| json!({ "format": divisors.format_name(it) })));
    for (keyword, list) in [
        ("allOf", all_of),
        ("anyOf", node.any_of.iter().map(link).collect()),
        ("oneOf", node.one_of.iter().map(link).collect()),
        ("prefixItems", node.prefix_items.iter().map(link).collect()),
    ] {
        schema.extend((!list.is_empty()).then(|| (keyword.to_owned(), list.into())));
    }
    let mut patterns = Map::new();
    for (index, (pattern, id)) in node.pattern_properties.iter().enumerate() {
        // Different patterns can have the same translation; the prefix matches the empty string.
        patterns.insert(format!("(?:{index}){{0}}{}", pattern.regex), link(id));
    }
    let named = |(name, id): (&String, &Id)| (name.clone(), link(id));
    for (keyword, map) in [
        ("properties", node.properties.iter().map(named).collect()),
        ("dependentSchemas", node.dependent_schemas.iter().map(named).collect()),
        ("patternProperties", patterns),
    ] {
        schema.extend((!map.is_empty()).then(|| (keyword.to_owned(), Value::Object(map))));
    }
    Value::Object(schema)
}

/// The keywords that have no subschemas.
fn assertions(node: &Node) -> Map<String, Value> {
    let types = TYPES.iter().filter(|(kind, _)| node.has_type(*kind)).map(|(_, name)| *name);
    let values = node.values.as_ref().map(|values| {
        let strings = values.strings.iter().map(|string| Value::from(string.as_str()));
        strings.chain(values.others.values().cloned()).collect()
    });
    let is_internal = |name: &str| name == UNIQUE_ITEMS || name.starts_with(MULTIPLE_OF);
    let dependent = &node.dependent_required;
    let optional = [
        ("type", (node.types != 0).then(|| types.collect())),
        ("enum", values),
        ("pattern", node.pattern.as_ref().map(|pattern| pattern.regex.as_str().into())),
        ("format", node.format.as_deref().filter(|name| !is_internal(name)).map(Value::from)),
        ("required", (!node.required.is_empty()).then(|| json!(node.required))),
        ("dependentRequired", (!dependent.is_empty()).then(|| json!(dependent))),
    ];
    let bounds = node.bounds.iter().map(|(bound, limit)| (bound.keyword, Some(json!(limit))));
    let keywords = optional.into_iter().chain(bounds);
    keywords.filter_map(|(keyword, value)| Some((keyword.to_owned(), value?))).collect()
}

fn check_unique(value: &Value) -> Result<(), Box<dyn Error>> {
    let mut keys = BTreeSet::new();
    let mut items = value.as_array().into_iter().flatten();
    if items.all(|item| keys.insert(equality_key(item))) { Ok(()) } else { Err("repeated".into()) }
}
