//! Schemas and versions as JSON, in requests and responses.

use kontiki_broker::schemas::{
    Definition, Format, Reference, Registration, SchemaKey, Version, contract,
};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use uuid::Uuid;

use crate::call::Call;
use crate::context;
use crate::error::{ApiError, Result};

/// The values of `schemaType`.
pub(crate) const TYPES: [(&str, Format); 3] =
    [("JSON", Format::Json), ("PROTOBUF", Format::Protobuf), ("AVRO", Format::Avro)];

/// The body of a registration, lookup or compatibility check. Other members are ignored, so that a
/// version from one registry can be posted to another.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaRequest {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<ReferenceRequest>>,
    metadata: Option<Map<String, Value>>,
    rule_set: Option<Map<String, Value>>,
    label: Option<String>,
    id: Option<i32>,
    version: Option<i32>,
    schema_tags_to_add: Option<Vec<Value>>,
    schema_tags_to_remove: Option<Vec<Value>>,
}

#[derive(Deserialize)]
struct ReferenceRequest {
    name: String,
    subject: String,
    version: i32,
}

/// Reads the schema of a request about `subject`.
pub(crate) fn read(call: &Call, subject: &str) -> Result<Registration, ApiError> {
    read_optional(call, subject)?.ok_or_else(|| ApiError::new(42201, "Empty schema"))
}

/// Like [`read`], but returns `None` if the request has no schema, metadata or rules.
pub(crate) fn read_optional(call: &Call, subject: &str) -> Result<Option<Registration>, ApiError> {
    let request: SchemaRequest = call.json()?;
    let text = request.schema.filter(|text| !text.trim().is_empty()).unwrap_or_default();
    if text.is_empty() && request.metadata.is_none() && request.rule_set.is_none() {
        return Ok(None);
    }
    for (name, tags) in [
        ("schemaTagsToAdd", request.schema_tags_to_add),
        ("schemaTagsToRemove", request.schema_tags_to_remove),
    ] {
        if tags.is_some_and(|tags| !tags.is_empty()) {
            let reason = format!("{name} is not supported: change the tags in the schema itself");
            return Err(ApiError::not_permitted(reason));
        }
    }
    // Clients send 0 or -1 for "none".
    let positive = |number: Option<i32>| number.filter(|it| *it > 0).map(i32::unsigned_abs);
    // An import inherits nothing, so its empty objects equal absent ones.
    let empty = if positive(request.id).is_some() { "" } else { contract::NONE };
    let references = request.references.unwrap_or_default().into_iter();
    let references = references.map(|one| reference(one, context::of(subject)));
    let definition = Definition {
        format: schema_format(request.schema_type.as_deref().unwrap_or_default())?,
        text,
        references: references.collect::<Result<_, _>>()?,
        metadata: compact(request.metadata, empty),
        rule_set: compact(request.rule_set, empty),
    };
    Ok(Some(Registration {
        subject: subject.to_owned(),
        definition,
        label: request.label.unwrap_or_default(),
        normalize: call.query.flag("normalize"),
        id: positive(request.id),
        version: positive(request.version),
    }))
}

fn schema_format(name: &str) -> Result<Format, ApiError> {
    let found = TYPES.into_iter().find(|(known, _)| *known == name).map(|(_, format)| format);
    found.or(name.is_empty().then_some(Format::Avro)).ok_or_else(|| {
        ApiError::new(42201, format!("Invalid schema type {name:?}: use AVRO, JSON or PROTOBUF"))
    })
}

/// Reads a reference of a schema in the context `parent`.
fn reference(request: ReferenceRequest, parent: &str) -> Result<Reference, ApiError> {
    let version = match request.version {
        -1 => 0,
        number @ 1.. => number.unsigned_abs(),
        number => return Err(ApiError::invalid_version(number)),
    };
    let subject = context::without_default(&context::qualify(parent, &request.subject)).to_owned();
    Ok(Reference { name: request.name, subject, version })
}

/// Returns the stored form of `metadata` or `ruleSet`. It is part of a schema's identity, so the
/// order of members, and members that some clients send as null or empty, must not affect it.
fn compact(object: Option<Map<String, Value>>, empty: &str) -> String {
    let Some(mut object) = object else { return String::new() };
    object.retain(|_, value| {
        !(value.is_null()
            || value.as_array().is_some_and(Vec::is_empty)
            || value.as_object().is_some_and(Map::is_empty))
    });
    if object.is_empty() {
        return empty.to_owned();
    }
    let mut object = Value::Object(object);
    object.sort_all_objects();
    object.to_string()
}

/// Returns the text of a schema in the form that the parameter `format` asks for. A form
/// that does not apply to the schema's type is ignored.
pub(crate) async fn text(call: &Call, guid: [u8; 16], definition: &Definition) -> Result {
    let serialized = match (call.query.get("format"), definition.format) {
        (Some("serialized"), Format::Protobuf) => {
            call.session.serialized_schema(SchemaKey::Guid(guid)).await?
        }
        (Some("resolved"), Format::Avro) if !definition.references.is_empty() => {
            let reason = "format=resolved is not supported: read the schema's references instead";
            return Err(ApiError::not_permitted(reason).into());
        }
        _ => None,
    };
    Ok(serialized.unwrap_or_else(|| definition.text.clone()))
}

/// Returns the JSON object for a schema of `subject` whose text is `text`. Members with default
/// values are omitted.
pub(crate) fn schema_json(definition: &Definition, subject: &str, text: String) -> Value {
    let mut object = json!({});
    object["schema"] = text.into();
    let named = TYPES.into_iter().find(|(_, format)| *format == definition.format);
    if let Some((name, Format::Json | Format::Protobuf)) = named {
        object["schemaType"] = name.into();
    }
    if !definition.references.is_empty() {
        // Clients look for an unqualified subject in the context of the schema that names it.
        let default = if context::of(subject).is_empty() { "" } else { context::DEFAULT };
        let encode = |it: &Reference| {
            let prefix = if context::of(&it.subject).is_empty() { default } else { "" };
            let subject = format!("{prefix}{}", it.subject);
            json!({ "name": it.name, "subject": subject, "version": it.version })
        };
        object["references"] = definition.references.iter().map(encode).collect();
    }
    for (name, stored) in [("metadata", &definition.metadata), ("ruleSet", &definition.rule_set)] {
        if let Ok(value) = serde_json::from_str::<Value>(stored) {
            object[name] = value;
        }
    }
    object
}

/// Returns the JSON object for a version, without `guid` and `ts`.
pub(crate) fn short_version_json(version: &Version, text: String) -> Value {
    let mut object = schema_json(&version.definition, &version.subject, text);
    object["subject"] = version.subject.as_str().into();
    object["version"] = version.version.into();
    object["id"] = version.id.into();
    if !version.label.is_empty() {
        object["label"] = version.label.as_str().into();
    }
    if version.is_deleted {
        object["deleted"] = true.into();
    }
    object
}

/// Returns the JSON object for a version whose schema has the text `text`.
pub(crate) fn version_json(version: &Version, text: String) -> Value {
    let mut object = short_version_json(version, text);
    object["guid"] = guid_json(version.guid);
    object["ts"] = version.created_ms.into();
    object
}

pub(crate) fn guid_json(guid: [u8; 16]) -> Value {
    Uuid::from_bytes(guid).to_string().into()
}
