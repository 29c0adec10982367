//! The lines of an export. Each is a JSON object whose member `kind` names its variant.

use serde::{Deserialize, Serialize};

use super::converter::Converter;
use super::input::Schema;

/// One line of an export.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(super) enum Entry {
    Version(Version),
    Converter(Converter),
    /// The compatibility level of a subject, or for the empty name that of the registry.
    Config {
        subject: String,
        compatibility: String,
    },
}

/// One version of a subject.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Version {
    pub(super) subject: String,
    pub(super) version: u32,
    pub(super) id: u32,
    #[serde(default)]
    pub(super) label: String,
    #[serde(default)]
    pub(super) deleted: bool,
    pub(super) schema: Schema,
}
