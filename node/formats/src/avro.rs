//! Avro schemas (specification 1.12), with the canonical text of Confluent's registry.
//!
//! `apache-avro` serves only as a reference in the tests. Its parser copies a type for each alias
//! and refuses schemas that Confluent accepts, and its decoder does not name the failing field.

mod canonical;
mod compatibility;
mod decimal;
mod decode;
mod defaults;
mod document;
mod encode;
mod inline;
mod parse;
#[cfg(test)]
mod tests;
mod types;

use self::decimal::Decimals;
use self::document::Value;
pub use self::inline::inline_avro;
use self::types::{Id, Type, Types};
use crate::binary::{JsonForm, Output};
use crate::dependency::Dependency;
use crate::error::{Incompatibility, SchemaError, Violation};
use crate::source::Source;

/// A parsed Avro schema.
#[derive(Debug)]
pub(crate) struct Avro {
    types: Types,
    decimals: Decimals,
    root: Id,
    canonical: String,
    /// The first invalid default.
    default_error: Option<SchemaError>,
}

impl Avro {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, SchemaError> {
        // Only a schema that needs it is reordered, so that stored ones keep their canonical text.
        Self::parse_in_order(text, dependencies).or_else(|error| {
            let ordered = error.0.contains("unknown type").then(|| inline::in_order(text));
            Self::parse_in_order(&ordered.flatten().ok_or(error)?, dependencies)
        })
    }

    fn parse_in_order(text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, SchemaError> {
        let invalid = |reason| SchemaError(format!("invalid Avro schema: {reason}"));
        let mut parser = parse::Parser::default();
        for (index, Dependency { name, text }) in dependencies.iter().enumerate() {
            // Two references can lead to the same schema under different names.
            if dependencies[..index].iter().all(|earlier| earlier.text != *text) {
                Value::parse(text)
                    .and_then(|document| parser.add(&document))
                    .map_err(|reason| invalid(format!("reference {name:?}: {reason}")))?;
            }
        }
        let document = Value::parse(text).map_err(invalid)?;
        let root = parser.add(&document).map_err(invalid)?;
        let canonical = canonical::text(&document, false);
        let default_error = parser.check_defaults().err().map(invalid);
        let (types, decimals) = parser.finish();
        Ok(Self { types, decimals, root, canonical, default_error })
    }

    pub(crate) fn check_defaults(&self) -> Result<(), SchemaError> {
        self.default_error.clone().map_or(Ok(()), Err)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.types.iter().map(Type::bytes).sum::<usize>() + 48 * self.decimals.len()
    }

    pub(crate) fn canonical(&self) -> &str {
        &self.canonical
    }

    pub(crate) fn normalized(&self) -> String {
        Value::parse(&self.canonical)
            .map_or_else(|_| self.canonical.clone(), |document| canonical::text(&document, true))
    }

    /// Only Protobuf has a serialized form.
    pub(crate) fn serialized(&self) -> Option<String> {
        None
    }

    pub(crate) fn can_read(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::compare(&self.types, self.root, &writer.types, writer.root)
    }

    pub(crate) fn validate(&self, payload: &[u8]) -> Result<(), Violation> {
        decode::read(&self.types, self.root, payload, None, &self.decimals)
    }

    pub(crate) fn to_json(&self, payload: &[u8], form: JsonForm) -> Result<String, Violation> {
        let mut output = Output::new(form);
        decode::read(&self.types, self.root, payload, Some(&mut output), &self.decimals)?;
        output.finish()
    }

    pub(crate) fn encode(&self, source: &Source) -> Result<Vec<u8>, Violation> {
        encode::write(&self.types, &self.decimals, self.root, source)
    }
}
