//! Determines the version of a value, for both validation and conversion.

use std::borrow::Cow;

use kontiki_formats::JsonValue;
use kontiki_formats::convert::{DEFAULT_VERSION, is_counter};

use crate::{SchemaKey, SubjectView, Version};

/// The version of a value in one subject.
pub(crate) struct Identity<'v, 'a> {
    /// The registered version. It is soft-deleted only if no live one applies.
    pub(crate) version: Option<&'v Version>,
    /// The name of the version for converters, which need not be registered.
    pub(crate) label: Option<&'a str>,
}

/// Identifies a value by the schema that it names, else by the label that it declares, else as the
/// version labeled [`DEFAULT_VERSION`]. The default never applies to a value that names a schema.
pub(crate) fn identify<'v: 'a, 'a>(
    versions: &'v [Version],
    schema: Option<SchemaKey>,
    declared: Option<&'a str>,
) -> Identity<'v, 'a> {
    let matching = versions.iter().rev().filter(|version| match schema {
        Some(SchemaKey::Id(id)) => version.id == id,
        Some(SchemaKey::Guid(guid)) => version.guid == guid,
        None => version.label == declared.unwrap_or(DEFAULT_VERSION),
    });
    let (mut version, mut label) = (None::<&Version>, None);
    for found in matching {
        if version.is_none_or(|newer| newer.is_deleted) {
            version = Some(found);
        }
        // A schema that was deleted and registered again keeps the label of its stored values.
        label = label.or((!found.label.is_empty()).then_some(found.label.as_str()));
        if label.is_some() && !found.is_deleted {
            break;
        }
    }
    Identity { version, label: label.or(declared) }
}

/// Returns the label in a value's header `version`, or else in its member `version`. An integer
/// in that member is the value's own data, unless the subject has integers as labels.
pub(crate) fn declared_label<'a>(
    view: Option<&SubjectView>,
    header: Option<&'a [u8]>,
    value: &'a JsonValue,
) -> Option<Cow<'a, str>> {
    let header = header.filter(|label| !label.is_empty()).map(String::from_utf8_lossy);
    let is_label =
        |text: &str| !is_counter(text) || view.is_none_or(|view| view.has_integer_labels);
    header.or_else(|| value.version().filter(|label| !label.is_empty() && is_label(label)))
}
