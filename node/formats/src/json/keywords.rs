//! Checks the keywords of a subschema against the meta-schemas, which are part of `boon`.

use std::sync::OnceLock;

use boon::{Compiler, Draft, ErrorKind, SchemaIndex, Schemas, SchemeUrlLoader, ValidationError};
use serde_json::{Map, Value, json};

/// A keyword that the meta-schema refuses.
pub(super) enum Defect {
    /// It has the wrong type, so the subschema cannot be read.
    Malformed(String),
    /// It is out of range, such as a negative length. Confluent's registry stores such schemas.
    OutOfRange(String),
}

/// A compiler without the default loader, which reads files.
pub(super) fn compiler() -> Compiler {
    let mut compiler = Compiler::new();
    compiler.use_loader(Box::new(SchemeUrlLoader::new()));
    compiler
}

/// Validates the keywords of one subschema, but not its own subschemas.
pub(super) fn check(schema: &Value, draft: Draft) -> Result<(), Defect> {
    /// Bounds the errors that `boon` collects. The callers check further entries themselves.
    const ITEMS_MAX: usize = 16;
    let Value::Object(members) = schema else {
        return Err(Defect::Malformed("a schema must be an object or a boolean".into()));
    };
    let emptied = |value: &Value| match value {
        Value::Object(_) => json!({}),
        Value::Array(_) => json!([]),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    };
    let mut outline = Map::new();
    for (keyword, value) in members {
        let value = match (keyword.as_str(), value) {
            // Generated schemas often have references that are not valid URLs, repeated values, and
            // annotations of another type.
            ("pattern" | "$ref" | "$id" | "id" | "$schema", Value::String(_))
            | ("enum" | "required", Value::Array(_))
            | ("examples" | "$comment" | "deprecated" | "definitions" | "$defs", _)
            | ("contentEncoding" | "contentMediaType", _) => continue,
            (_, Value::Array(items)) => items.iter().take(ITEMS_MAX).map(emptied).collect(),
            (_, other) => emptied(other),
        };
        outline.insert(keyword.clone(), value);
    }
    let (schemas, index) =
        meta_schema(draft).as_ref().map_err(|error| Defect::Malformed(error.clone()))?;
    let outline = Value::Object(outline);
    let Err(error) = schemas.validate(&outline, *index) else { return Ok(()) };
    let error = cause(&error);
    let reason = format!("field {:?}: {}", error.instance_location.to_string(), error.kind);
    Err(if is_malformed(error) { Defect::Malformed(reason) } else { Defect::OutOfRange(reason) })
}

fn is_malformed(error: &ValidationError<'_, '_>) -> bool {
    matches!(error.kind, ErrorKind::Type { .. } | ErrorKind::Enum { .. })
}

/// Finds the most specific error. Of several, one about a value of the right type says most.
fn cause<'e, 's, 'v>(error: &'e ValidationError<'s, 'v>) -> &'e ValidationError<'s, 'v> {
    let causes = error.causes.iter().map(cause);
    let found = if matches!(error.kind, ErrorKind::AnyOf) {
        causes.min_by_key(|found| is_malformed(found))
    } else {
        causes.min_by_key(|found| !is_malformed(found))
    };
    found.unwrap_or(error)
}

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
