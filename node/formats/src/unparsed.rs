//! A schema that another registry admitted, but that cannot be parsed.

use crate::error::{SchemaError, Violation};
use crate::limits::SCHEMA_BYTES_MAX;
use crate::schema::Format;
use crate::text::without_bom;

pub(crate) struct Unparsed {
    pub(crate) format: Format,
    pub(crate) text: String,
    pub(crate) error: SchemaError,
}

impl Unparsed {
    /// Returns `error` if the text is too large, or if no registry can have it. Keeping a mistake
    /// would reserve its id for it permanently.
    pub(crate) fn new(
        format: Format,
        text: &str,
        has_references: bool,
        error: SchemaError,
    ) -> Result<Self, SchemaError> {
        let start = without_bom(text).trim_start();
        let is_json = start.starts_with(['{', '[', '"']);
        let is_plausible = match format {
            Format::Avro | Format::Json => is_json || start.starts_with('/'),
            Format::Protobuf => !is_json && !start.is_empty(),
        };
        let is_truncated =
            format != Format::Protobuf && error.0.contains("JSON: EOF while parsing");
        // The request lacks its references, or the type of its JSON Schema.
        let is_undefined =
            format == Format::Avro && !has_references && error.0.contains("unknown type");
        if !is_plausible || is_truncated || is_undefined || text.len() > SCHEMA_BYTES_MAX {
            return Err(error);
        }
        Ok(Self { format, text: text.to_owned(), error })
    }

    pub(crate) fn violation(&self) -> Violation {
        Violation::new("", format!("the schema cannot be enforced or applied: {}", self.error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BatchBudget, JsonValue, Schema};

    #[test]
    fn an_unparsed_schema_keeps_its_text_and_accepts_nothing() {
        let deep = r#"{ "not": "#.repeat(200) + "{}" + &"}".repeat(200);
        for (format, text, valid) in [
            (Format::Avro, r#" [ "int", "int" ] "#, r#""int""#),
            (Format::Json, deep.as_str(), "{}"),
            (Format::Protobuf, "edition = \"2023\";\nmessage M {}", "message M {}"),
        ] {
            let schema = Schema::parse_or_keep(format, text, &[]).unwrap();
            assert_eq!((schema.format(), schema.canonical()), (format, text));
            assert_eq!(schema.check_new(), Schema::parse(format, text, &[]).map(drop));
            assert!(schema.obstacle().is_some(), "{text}");
            assert!(schema.validate(b"{}").is_err() && schema.validate_unframed(b"").is_err());
            let value = JsonValue::parse(b"{}").unwrap();
            assert!(schema.validate_json(&value, &mut BatchBudget::default()).is_err());
            let valid = Schema::parse_or_keep(format, valid, &[]).unwrap();
            assert_eq!(valid.parse_error(), None);
            assert_eq!([valid.can_read(&schema).len(), schema.can_read(&valid).len()], [1, 1]);
        }
    }

    #[test]
    fn a_mistake_or_text_beyond_the_size_limit_is_not_kept() {
        let large = "[".repeat(SCHEMA_BYTES_MAX + 1);
        for (format, text) in [
            (Format::Avro, "message M {}"),
            (Format::Json, large.as_str()),
            (Format::Avro, r#"{"type":"object"}"#),
            (Format::Avro, r#"["null","Money"]"#),
            (Format::Avro, r#"{"type":"int""#),
            (Format::Json, r#"{"type":"#),
            (Format::Protobuf, "{}"),
            (Format::Protobuf, " "),
        ] {
            assert!(Schema::parse_or_keep(format, text, &[]).is_err(), "{format:?}");
        }
    }
}
