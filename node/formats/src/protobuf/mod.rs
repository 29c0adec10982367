//! Protobuf schemas (proto2 and proto3), as source text or as base64 file descriptors.

mod builtin;
mod compatibility;
mod json;
mod load;
mod names;
mod options;
mod print;
mod scan;
mod structure;
#[cfg(test)]
mod tests;
mod text;
mod validate;

use std::panic::catch_unwind;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::{FileDescriptor, MessageDescriptor};

use self::load::Loader;
use self::validate::Layouts;
use crate::binary::Input;
use crate::dependency::Dependency;
use crate::error::{Incompatibility, SchemaError, Violation};

/// A parsed Protobuf file.
#[derive(Debug)]
pub(crate) struct Protobuf {
    /// Parsed from `canonical`, so that all spellings of a schema behave alike.
    file: FileDescriptor,
    layouts: Layouts,
    canonical: String,
}

impl Protobuf {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, SchemaError> {
        // `scan` and `structure` refuse the inputs on which the libraries are known to panic.
        catch_unwind(|| Self::build(text, dependencies))
            .unwrap_or_else(|_| Err("the parser failed; check the file with protoc".to_owned()))
            .map_err(|reason| SchemaError(format!("invalid Protobuf schema: {reason}")))
    }

    fn build(text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, String> {
        if text.trim().is_empty() {
            return Err("the text is empty".to_owned());
        }
        let mut loader = Loader::new(dependencies);
        let given = loader.root(text)?;
        let canonical = print::source(&given, false)?;
        let file = if canonical == text { given.clone() } else { loader.root(&canonical)? };
        print::check_indexes(&given, &file)?;
        Ok(Self { layouts: Layouts::new(&file), file, canonical })
    }

    pub(crate) fn canonical(&self) -> &str {
        &self.canonical
    }

    /// Falls back to the canonical text if the full type names exceed the size limit.
    pub(crate) fn normalized(&self) -> String {
        print::source(&self.file, true).unwrap_or_else(|_| self.canonical.clone())
    }

    pub(crate) fn serialized(&self) -> Option<String> {
        Some(STANDARD.encode(self.file.encode_to_vec()))
    }

    pub(crate) fn can_read(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::compare(&self.file, &writer.file)
    }

    /// Validates message indexes and the message that follows them.
    pub(crate) fn validate(&self, payload: &[u8]) -> Result<(), Violation> {
        self.validated(payload).map(drop)
    }

    /// Validates the file's first message, without indexes.
    pub(crate) fn validate_message(&self, payload: &[u8]) -> Result<(), Violation> {
        self.layouts.validate(self.layouts.select(&mut Input(&[0]))?, payload)
    }

    pub(crate) fn to_json(&self, payload: &[u8]) -> Result<String, Violation> {
        let (descriptor, message) = self.validated(payload)?;
        json::convert(descriptor, message)
    }

    fn validated<'a>(
        &self,
        payload: &'a [u8],
    ) -> Result<(&MessageDescriptor, &'a [u8]), Violation> {
        let mut input = Input(payload);
        let layout = self.layouts.select(&mut input)?;
        self.layouts.validate(layout, input.0)?;
        Ok((&layout.descriptor, input.0))
    }
}
