//! Protobuf schemas (proto2 and proto3), as source text or as base64 file descriptors.

mod builtin;
mod compatibility;
mod encode;
mod json;
mod load;
mod names;
mod options;
mod print;
mod repair;
mod scan;
mod structure;
#[cfg(test)]
mod tests;
mod text;
mod undeclared;
mod validate;

use std::panic::catch_unwind;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::{FileDescriptor, MessageDescriptor};

use self::load::Loader;
use self::repair::Repair;
use self::undeclared::Undeclared;
use self::validate::Layouts;
use crate::binary::{Input, JsonForm, violation};
use crate::dependency::Dependency;
use crate::error::{Incompatibility, SchemaError, Violation};
use crate::source::Source;

/// The estimated memory of a definition in a pool, without its names.
const DEFINITION_BYTES: usize = 1024;
/// Maximum estimated memory of a message that is decoded.
const DECODED_BYTES_MAX: usize = 64 << 20;

/// A parsed Protobuf file.
#[derive(Debug)]
pub(crate) struct Protobuf {
    /// Parsed from `canonical`, so that all spellings of a schema behave alike.
    file: FileDescriptor,
    undeclared: Undeclared,
    layouts: Layouts,
    canonical: String,
    repair: Repair,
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
        // Only a file that needs it is repaired, so that stored schemas keep their canonical text.
        Self::link(text, dependencies, Repair::None).or_else(|reason| {
            Self::link(text, dependencies, Repair::Names)
                .or_else(|_| Self::link(text, dependencies, Repair::Structure))
                .map_err(|last| match reason.starts_with("import ") {
                    // A missing import explains the unknown names that follow from it.
                    true => reason,
                    false => last,
                })
        })
    }

    fn link(text: &str, dependencies: &[Dependency<'_>], repair: Repair) -> Result<Self, String> {
        let mut loader = Loader::new(dependencies, repair)?;
        let (given, undeclared) = loader.root(text)?;
        if repair == Repair::Structure {
            let (layouts, canonical) = (Layouts::new(&given), text.trim().to_owned());
            return Ok(Self { file: given, undeclared, layouts, canonical, repair });
        }
        let canonical = print::source(&given, &undeclared, false)?;
        let (file, undeclared) = if canonical == text {
            (given.clone(), undeclared)
        } else {
            loader.root(&canonical)?
        };
        print::check_indexes(&given, &file)?;
        Ok(Self { layouts: Layouts::new(&file), file, undeclared, canonical, repair })
    }

    /// Whether `canonical` is the given text, because `file` lacks parts of it.
    fn is_verbatim(&self) -> bool {
        self.repair == Repair::Structure
    }

    /// Counts the whole pool: each schema has its own copy of its imports, even built-in ones.
    pub(crate) fn bytes(&self) -> usize {
        let pool = self.file.parent_pool();
        // Each member stores its full name several times.
        let scope =
            |name: &str, members: usize| (1 + members) * (DEFINITION_BYTES + 3 * name.len());
        let messages = pool
            .all_messages()
            .map(|it| scope(it.full_name(), it.fields().len() + it.oneofs().len()));
        let enums = pool.all_enums().map(|it| scope(it.full_name(), it.values().len()));
        let services = pool.services().map(|it| scope(it.full_name(), it.methods().len()));
        let extensions = pool.all_extensions().map(|it| scope(it.full_name(), 0));
        let files = pool.files().map(|it| scope(it.name(), 1) + 8 * it.encode_to_vec().len());
        let definitions = messages.chain(enums).chain(services).chain(extensions);
        definitions.chain(files).sum::<usize>() + self.undeclared.bytes()
    }

    pub(crate) fn canonical(&self) -> &str {
        &self.canonical
    }

    /// Falls back to the canonical text if the full type names exceed the size limit.
    pub(crate) fn normalized(&self) -> String {
        if self.is_verbatim() {
            return self.canonical.clone();
        }
        print::source(&self.file, &self.undeclared, true).unwrap_or_else(|_| self.canonical.clone())
    }

    pub(crate) fn serialized(&self) -> Option<String> {
        if self.is_verbatim() && STANDARD.decode(&self.canonical).is_ok() {
            return Some(self.canonical.clone());
        }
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
        self.layouts.validate(self.layouts.select(&mut Input(&[0]))?, payload).map(drop)
    }

    pub(crate) fn to_json(&self, payload: &[u8], form: JsonForm) -> Result<String, Violation> {
        let (descriptor, message, bytes) = self.validated(payload)?;
        if bytes > DECODED_BYTES_MAX {
            return Err(violation(format_args!(
                "its fields need about {bytes} bytes of memory, more than the limit of \
                 {DECODED_BYTES_MAX}; decode it in the client"
            )));
        }
        let json = json::convert(descriptor, message, form)?;
        let is_first = self.file.messages().next().as_ref() == Some(descriptor);
        if !form.names_types() || is_first {
            return Ok(json);
        }
        // The encoder would take such a value for the first message.
        let fits_first =
            Source::parse(json.as_bytes()).is_ok_and(|source| self.encode(&source, None).is_ok());
        let Some(members) = json.strip_prefix('{').filter(|_| fits_first) else { return Ok(json) };
        let (name, comma) = (descriptor.full_name(), if members == "}" { "" } else { "," });
        Ok(format!(r#"{{"{}":"{name}"{comma}{members}"#, encode::TYPE_MEMBER))
    }

    /// Returns the message indexes and the message.
    pub(crate) fn encode(&self, source: &Source, name: Option<&str>) -> Result<Vec<u8>, Violation> {
        encode::write(&self.file, name, source)
    }

    /// Returns the selected message's type, its bytes, and its estimated memory when decoded.
    fn validated<'a>(
        &self,
        payload: &'a [u8],
    ) -> Result<(&MessageDescriptor, &'a [u8], usize), Violation> {
        let mut input = Input(payload);
        let layout = self.layouts.select(&mut input)?;
        let bytes = self.layouts.validate(layout, input.0)?;
        Ok((&layout.descriptor, input.0, bytes))
    }
}
