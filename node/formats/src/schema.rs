//! One interface to the three formats, with the limits that they share.

use std::fmt;

use crate::avro::Avro;
use crate::binary::{JsonForm, violation};
use crate::dependency::Dependency;
use crate::error::{Incompatibility, SchemaError, Violation, truncate};
use crate::frame;
use crate::json::{BatchBudget, Json};
use crate::limits::{
    DEPENDENCIES_MAX, INCOMPATIBILITIES_MAX, PARSED_BYTES_MAX, SCHEMA_BYTES_MAX, TOTAL_BYTES_MAX,
};
use crate::protobuf::Protobuf;
use crate::source::Source;
use crate::text::without_bom;
use crate::unparsed::Unparsed;
use crate::value::JsonValue;

/// A schema language.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Apache Avro.
    Avro,
    /// JSON Schema.
    Json,
    /// Protocol Buffers.
    Protobuf,
}

/// A parsed schema with its references resolved.
pub struct Schema(Parsed);

enum Parsed {
    Avro(Box<Avro>),
    Json(Box<Json>),
    Protobuf(Box<Protobuf>),
    Verbatim(Box<Unparsed>),
}

impl Schema {
    /// Parses a schema. Any text may start with a byte-order mark.
    ///
    /// # Errors
    ///
    /// The schema is invalid, exceeds a limit, or refers to something that is not a dependency.
    pub fn parse(
        format: Format,
        text: &str,
        dependencies: &[Dependency<'_>],
    ) -> Result<Self, SchemaError> {
        let text = without_bom(text);
        let dependencies: Vec<_> = dependencies
            .iter()
            .map(|dependency| Dependency { text: without_bom(dependency.text), ..*dependency })
            .collect();
        let parsed = check_sizes(text, &dependencies).and_then(|()| {
            Ok(match format {
                Format::Avro => Parsed::Avro(Box::new(Avro::parse(text, &dependencies)?)),
                Format::Json => Parsed::Json(Box::new(Json::parse(text, &dependencies)?)),
                Format::Protobuf => {
                    Parsed::Protobuf(Box::new(Protobuf::parse(text, &dependencies)?))
                }
            })
        });
        let schema = Self(parsed.map_err(|error| SchemaError(truncate(error.0)))?);
        // The canonical text is stored and parsed again, and it can be the longer one.
        check_sizes(schema.canonical(), &dependencies)?;
        if schema.bytes() > PARSED_BYTES_MAX {
            let limit = PARSED_BYTES_MAX >> 20;
            return Err(SchemaError(format!(
                "the parsed schema needs more than the limit of {limit} MiB of memory; simplify it"
            )));
        }
        Ok(schema)
    }

    /// Like [`parse`](Self::parse), but keeps a text that it refuses as it is. The result then has
    /// a [`parse_error`](Self::parse_error), accepts no value, and is compatible with nothing.
    ///
    /// # Errors
    ///
    /// The text is too large, does not have the general syntax of its format, or is Avro that lacks
    /// its references.
    pub fn parse_or_keep(
        format: Format,
        text: &str,
        dependencies: &[Dependency<'_>],
    ) -> Result<Self, SchemaError> {
        Self::parse(format, text, dependencies).or_else(|error| {
            let kept = Unparsed::new(format, text, !dependencies.is_empty(), error)?;
            Ok(Self(Parsed::Verbatim(Box::new(kept))))
        })
    }

    /// The reason why the schema was kept without being parsed, if it was.
    pub fn parse_error(&self) -> Option<&str> {
        if let Parsed::Verbatim(schema) = &self.0 { Some(schema.error.0.as_str()) } else { None }
    }

    /// Applies the rules that only new schemas must meet. Older registries accepted Avro defaults
    /// of the wrong type, and their schemas must remain importable.
    ///
    /// # Errors
    ///
    /// The default of an Avro field does not have the field's type, or a JSON Schema refers to a
    /// URL that is not among its references, or the schema was not parsed.
    pub fn check_new(&self) -> Result<(), SchemaError> {
        match &self.0 {
            Parsed::Avro(schema) => {
                schema.check_defaults().map_err(|error| SchemaError(truncate(error.0)))
            }
            Parsed::Json(schema) => schema.check_references(),
            Parsed::Protobuf(_) => Ok(()),
            Parsed::Verbatim(schema) => Err(schema.error.clone()),
        }
    }

    /// The reason why values cannot be validated against the schema, if there is one. Such a schema
    /// can still be stored and, if it was parsed, compared.
    pub fn obstacle(&self) -> Option<&str> {
        self.json().and_then(Json::obstacle).or_else(|| self.parse_error())
    }

    /// Like [`can_read`](Self::can_read), but with the keywords that validation enforces although
    /// Confluent's comparison ignores them, such as `format`. Empty unless both are JSON Schemas.
    pub fn can_validate(&self, writer: &Self) -> Vec<Incompatibility> {
        let both = self.json().zip(writer.json());
        both.map(|(reader, writer)| reader.can_validate(writer)).unwrap_or_default()
    }

    fn json(&self) -> Option<&Json> {
        if let Parsed::Json(schema) = &self.0 { Some(schema) } else { None }
    }

    /// The estimated memory of the schema with its references; at most [`PARSED_BYTES_MAX`].
    pub fn bytes(&self) -> usize {
        let parsed = match &self.0 {
            Parsed::Avro(schema) => schema.bytes(),
            Parsed::Json(schema) => schema.bytes(),
            Parsed::Protobuf(schema) => schema.bytes(),
            Parsed::Verbatim(schema) => schema.error.0.len(),
        };
        parsed + self.canonical().len()
    }

    /// The schema's language.
    pub fn format(&self) -> Format {
        match &self.0 {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Json(_) => Format::Json,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Verbatim(schema) => schema.format,
        }
    }

    /// The text to store, return and compare for identity. Whitespace does not affect it;
    /// defaults, documentation and the order of members do.
    pub fn canonical(&self) -> &str {
        match &self.0 {
            Parsed::Avro(schema) => schema.canonical(),
            Parsed::Json(schema) => schema.canonical(),
            Parsed::Protobuf(schema) => schema.canonical(),
            Parsed::Verbatim(schema) => &schema.text,
        }
    }

    /// The text for Confluent's `normalize=true`, in which order without meaning is removed too.
    pub fn normalized(&self) -> String {
        match &self.0 {
            Parsed::Avro(schema) => schema.normalized(),
            Parsed::Json(schema) => schema.normalized(),
            Parsed::Protobuf(schema) => schema.normalized(),
            Parsed::Verbatim(schema) => schema.text.clone(),
        }
    }

    /// The base64 `FileDescriptorProto` of a parsed Protobuf schema; `None` for other schemas.
    pub fn serialized(&self) -> Option<String> {
        match &self.0 {
            Parsed::Avro(schema) => schema.serialized(),
            Parsed::Json(_) | Parsed::Verbatim(_) => None,
            Parsed::Protobuf(schema) => schema.serialized(),
        }
    }

    /// Lists why data written with `writer` cannot be read with this schema; empty if it can.
    /// With a new schema as `self`, this is backward compatibility.
    pub fn can_read(&self, writer: &Self) -> Vec<Incompatibility> {
        let found = match (&self.0, &writer.0) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.can_read(writer),
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.can_read(writer),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => reader.can_read(writer),
            (Parsed::Verbatim(schema), _) | (_, Parsed::Verbatim(schema)) => {
                vec![Incompatibility {
                    kind: "SCHEMA_NOT_PARSED",
                    path: String::new(),
                    reason: schema.error.0.clone(),
                }]
            }
            _ => vec![Incompatibility {
                kind: "SCHEMA_TYPE_CHANGED",
                path: String::new(),
                reason: format!(
                    "the reader's schema is {:?}, but the writer's is {:?}",
                    self.format(),
                    writer.format()
                ),
            }],
        };
        let truncated = |Incompatibility { kind, path, reason }| Incompatibility {
            kind,
            path: truncate(path),
            reason: truncate(reason),
        };
        found.into_iter().take(INCOMPATIBILITIES_MAX).map(truncated).collect()
    }

    /// Validates the bytes after a frame's id. Protobuf's start with the message indexes.
    ///
    /// # Errors
    ///
    /// The payload does not match the schema.
    pub fn validate(&self, payload: &[u8]) -> Result<(), Violation> {
        match &self.0 {
            Parsed::Avro(schema) => schema.validate(payload),
            Parsed::Json(schema) => schema.validate(payload),
            Parsed::Protobuf(schema) => schema.validate(payload),
            Parsed::Verbatim(schema) => Err(schema.violation()),
        }
        .map_err(Violation::truncated)
    }

    /// Validates a value that has no frame: JSON text, Avro binary data, or the first message of a
    /// Protobuf schema.
    ///
    /// # Errors
    ///
    /// The value does not match the schema.
    pub fn validate_unframed(&self, payload: &[u8]) -> Result<(), Violation> {
        match &self.0 {
            Parsed::Avro(_) | Parsed::Json(_) | Parsed::Verbatim(_) => self.validate(payload),
            Parsed::Protobuf(schema) => {
                schema.validate_message(payload).map_err(Violation::truncated)
            }
        }
    }

    /// Validates a message that is already parsed. The messages of a batch share one `budget`.
    ///
    /// # Errors
    ///
    /// The value does not match the schema, or the schema is not a JSON Schema.
    pub fn validate_json(
        &self,
        value: &JsonValue,
        budget: &mut BatchBudget,
    ) -> Result<(), Violation> {
        match &self.0 {
            Parsed::Json(schema) => schema.validate_json(value, budget),
            Parsed::Verbatim(schema) => Err(schema.violation()),
            Parsed::Avro(_) | Parsed::Protobuf(_) => {
                Err(Violation::new("", format!("expected {:?} data, found JSON", self.format())))
            }
        }
    }

    /// Decodes the bytes after a frame's id to JSON text.
    ///
    /// # Errors
    ///
    /// The payload cannot be decoded, or the text would be too large.
    pub fn to_json(&self, payload: &[u8]) -> Result<String, Violation> {
        self.to_json_as(payload, JsonForm::Standard)
    }

    /// Like [`to_json`](Self::to_json), in the given form.
    ///
    /// # Errors
    ///
    /// The payload cannot be decoded, or the text or a decimal would be too large.
    pub fn to_json_as(&self, payload: &[u8], form: JsonForm) -> Result<String, Violation> {
        match &self.0 {
            Parsed::Avro(schema) => schema.to_json(payload, form),
            Parsed::Json(_) => JsonValue::parse(payload).map(JsonValue::into_text),
            Parsed::Protobuf(schema) => schema.to_json(payload, form),
            Parsed::Verbatim(schema) if schema.format == Format::Json => {
                JsonValue::parse(payload).map(JsonValue::into_text)
            }
            Parsed::Verbatim(schema) => Err(schema.violation()),
        }
        .map_err(Violation::truncated)
    }

    /// Encodes JSON text in Confluent's wire format, with the schema id `id`. The text has the form
    /// of a decoded value, with decimals as numbers, strings of digits or base64. `message` names a
    /// Protobuf message, with or without its package; the default is the first.
    ///
    /// # Errors
    ///
    /// The text is not JSON, does not match the schema or exceeds a limit, or `message` is unknown.
    pub fn encode(
        &self,
        id: u32,
        json: &[u8],
        message: Option<&str>,
    ) -> Result<Vec<u8>, Violation> {
        let payload = match &self.0 {
            Parsed::Protobuf(schema) => schema.encode(&Source::parse(json)?, message)?,
            Parsed::Verbatim(schema) => return Err(schema.violation()),
            Parsed::Avro(_) | Parsed::Json(_) if message.is_some() => {
                return Err(violation("only Protobuf schemas have message names: omit the name"));
            }
            Parsed::Avro(schema) => schema.encode(&Source::parse(json)?)?,
            Parsed::Json(_) => json.to_vec(),
        };
        // This also finds missing required fields, and values that exceed the limits of decoding.
        self.validate(&payload)?;
        Ok(frame::join(id, &payload))
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Schema").field(&self.format()).field(&self.canonical()).finish()
    }
}

fn check_sizes(text: &str, dependencies: &[Dependency<'_>]) -> Result<(), SchemaError> {
    let check = |subject: &str, found: usize, unit: &str, limit: usize| {
        if found > limit {
            return Err(SchemaError(format!("{subject} {found} {unit}; the limit is {limit}")));
        }
        Ok(())
    };
    check("the schema has", text.len(), "bytes", SCHEMA_BYTES_MAX)?;
    check("the schema has", dependencies.len(), "transitive references", DEPENDENCIES_MAX)?;
    let mut total = text.len();
    for Dependency { name, text } in dependencies {
        check(&format!("the reference {name:?} has"), text.len(), "bytes", SCHEMA_BYTES_MAX)?;
        total += text.len();
    }
    check("the schema and its references have", total, "bytes", TOTAL_BYTES_MAX)
}

#[cfg(test)]
mod tests;
