//! The limits of the schema registry, which every node keeps in memory.

use super::rows::{Converter, Definition};
use crate::name::check_within;
use crate::rejection::{Rejection, SchemaRejection};

/// Maximum size of all schemas, subjects, versions and converters, in bytes.
pub const BYTES_MAX: usize = 64 << 20;
/// Maximum number of subjects, including those that only have settings.
pub const SUBJECTS_MAX: usize = 50_000;
/// Maximum number of versions of a subject, including soft-deleted ones.
pub const VERSIONS_MAX: usize = 10_000;
/// Maximum number of converters of a subject.
pub const CONVERTERS_MAX: usize = 100;
/// Number of permanently deleted schemas that can be imported again with their ids.
pub const RETIRED_MAX: usize = 50_000;
/// The highest id and version number. Confluent's clients represent both as `i32`.
pub const ID_MAX: u32 = i32::MAX.cast_unsigned();
/// Maximum length of a subject's name, in bytes.
pub const SUBJECT_BYTES_MAX: usize = 255;
/// Maximum length of a version's label, in bytes.
pub const LABEL_BYTES_MAX: usize = 64;
/// Maximum size of a schema's stored text, in bytes.
pub const TEXT_BYTES_MAX: usize = 1 << 20;
/// Maximum number of direct references of a schema.
pub const REFERENCES_MAX: usize = 256;
/// Maximum size of a converter's patch, in bytes.
pub const PATCH_BYTES_MAX: usize = 64 << 10;
/// Maximum size of a schema's metadata or rule set, and of the settings for them, in bytes.
pub const METADATA_BYTES_MAX: usize = 64 << 10;

const REFERENCE_NAME_BYTES_MAX: usize = 1_024;

/// Validates the name of a subject.
///
/// # Errors
/// The name is empty, too long, or contains control characters.
pub fn check_subject(name: &str) -> Result<(), Rejection> {
    check_name("subject", name, SUBJECT_BYTES_MAX)
}

/// Validates the labels of a converter and the size of its patch.
///
/// # Errors
/// A label is invalid, both are the same, or the patch is too large.
pub fn check_converter(converter: &Converter) -> Result<(), Rejection> {
    check_name("the converter's source version", &converter.from, LABEL_BYTES_MAX)?;
    let field = "the converter's target version";
    check_name(field, &converter.to, LABEL_BYTES_MAX)?;
    if converter.from == converter.to {
        let expected = "a version other than its source";
        return Err(Rejection::invalid(field, format!("{:?}", converter.to), expected));
    }
    check_size("the patch", &converter.patch, PATCH_BYTES_MAX)
}

pub(super) fn check_name(field: &str, name: &str, bytes_max: usize) -> Result<(), Rejection> {
    if !name.is_empty() && check_within(field, name, bytes_max).is_ok() {
        return Ok(());
    }
    let truncated: String = name.chars().take(64).collect();
    let expected = format!("1 to {bytes_max} bytes without control characters");
    Err(Rejection::invalid(field, format!("{truncated:?}"), &expected))
}

pub(super) fn check_definition(definition: &Definition) -> Result<(), Rejection> {
    check_size("the stored form of the schema", &definition.text, TEXT_BYTES_MAX)?;
    check_size("the schema's metadata", &definition.metadata, METADATA_BYTES_MAX)?;
    check_size("the schema's rule set", &definition.rule_set, METADATA_BYTES_MAX)?;
    let count = definition.references.len();
    if count > REFERENCES_MAX {
        let text = format!("the schema has {count} references, but the limit is {REFERENCES_MAX}");
        return Err(SchemaRejection::Invalid(text).into());
    }
    let mut names = definition.references.iter().map(|reference| &reference.name);
    names.try_for_each(|name| check_size("the name of a reference", name, REFERENCE_NAME_BYTES_MAX))
}

pub(super) fn check_size(field: &str, text: &str, bytes_max: usize) -> Result<(), Rejection> {
    if text.len() <= bytes_max {
        return Ok(());
    }
    let text = format!("{field} has {} bytes, but the limit is {bytes_max}", text.len());
    Err(SchemaRejection::Invalid(text).into())
}
