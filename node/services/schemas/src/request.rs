//! The requests and results of the schema registry.

use std::fmt;
use std::sync::Arc;

use kontiki_formats::Format;
use kontiki_state::catalog::schemas::{
    self as stored, Compatibility, Config, Mode, Reference, Registry, SchemaFormat,
};
use serde_json::{Map, Value};

use crate::contract;

/// A schema's definition. All fields are part of its identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Definition {
    /// The language of `text`.
    pub format: Format,
    /// The source. The registry stores and returns its canonical form.
    pub text: String,
    /// The registered schemas that it uses.
    pub references: Vec<Reference>,
    /// Confluent's `metadata` as compact JSON; empty if there is none.
    pub metadata: String,
    /// Confluent's `ruleSet` as compact JSON; empty if there is none. It is never executed.
    pub rule_set: String,
}

impl Definition {
    /// Returns a definition without references, metadata and rules.
    pub fn new(format: Format, text: impl Into<String>) -> Self {
        let (metadata, rule_set) = (String::new(), String::new());
        Self { format, text: text.into(), references: Vec::new(), metadata, rule_set }
    }

    pub(crate) fn from_stored(definition: &stored::Definition) -> Self {
        let stored::Definition { format, text, references, metadata, rule_set } =
            definition.clone();
        Self { format: format_of(format), text, references, metadata, rule_set }
    }
}

pub(crate) fn format_of(format: SchemaFormat) -> Format {
    match format {
        SchemaFormat::Avro => Format::Avro,
        SchemaFormat::Json => Format::Json,
        SchemaFormat::Protobuf => Format::Protobuf,
    }
}

pub(crate) fn stored_format(format: Format) -> SchemaFormat {
    match format {
        Format::Avro => SchemaFormat::Avro,
        Format::Json => SchemaFormat::Json,
        Format::Protobuf => SchemaFormat::Protobuf,
    }
}

/// A request to add a schema to a subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registration {
    /// The subject: 1 to 255 bytes without control characters.
    pub subject: String,
    /// The schema. Unless `id` is given, empty metadata or rules are those of the latest version,
    /// and `{}` stands for none. A request that has either may omit the text in the same way.
    pub definition: Definition,
    /// The version's label, at most 64 bytes; empty for none.
    pub label: String,
    /// Whether to store the schema in its normal form.
    pub normalize: bool,
    /// The id to keep. The mode IMPORT requires it, and the others refuse it for a new version.
    pub id: Option<u32>,
    /// The version number to keep, in the mode IMPORT.
    pub version: Option<u32>,
}

impl Registration {
    /// Returns a request without a label, id and version.
    pub fn new(subject: impl Into<String>, definition: Definition) -> Self {
        let (subject, label) = (subject.into(), String::new());
        Self { subject, definition, label, normalize: false, id: None, version: None }
    }
}

/// One version of a subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    /// The subject's name.
    pub subject: String,
    /// The version number, from 1.
    pub version: u32,
    /// The schema's id.
    pub id: u32,
    /// A digest of the schema, which is the same in every cluster.
    pub guid: [u8; 16],
    /// The version's name in messages and converters; empty if it has none.
    pub label: String,
    /// Whether it is soft-deleted.
    pub is_deleted: bool,
    /// Registration time, in milliseconds since the Unix epoch.
    pub created_ms: i64,
    /// The schema.
    pub definition: Arc<Definition>,
}

impl Version {
    pub(crate) fn new(row: stored::Version, guid: [u8; 16], definition: Arc<Definition>) -> Self {
        let stored::Version { subject, number, id, label, is_deleted, created_ms, .. } = row;
        Self { subject, version: number, id, guid, label, is_deleted, created_ms, definition }
    }
}

/// A schema, and the versions that have it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaInfo {
    /// The schema's id.
    pub id: u32,
    /// See [`Version::guid`].
    pub guid: [u8; 16],
    /// The schema.
    pub definition: Arc<Definition>,
    /// The versions, including soft-deleted ones, sorted by subject and number.
    pub versions: Vec<Version>,
}

/// A subject without its schemas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubjectSummary {
    /// The subject's name.
    pub subject: String,
    /// The number of live versions.
    pub versions: usize,
    /// The number of the latest live version, or else of the latest soft-deleted one.
    pub latest: u32,
    /// The format of that version.
    pub format: Format,
    /// The registration time of that version, in milliseconds since the Unix epoch.
    pub created_ms: i64,
    /// The compatibility level in effect.
    pub compatibility: Compatibility,
}

/// Identifies a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SchemaKey {
    /// By its id.
    Id(u32),
    /// By its [`guid`](Version::guid).
    Guid([u8; 16]),
}

impl fmt::Display for SchemaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "the id {id}"),
            Self::Guid(guid) => write!(f, "the GUID {:032x}", u128::from_be_bytes(*guid)),
        }
    }
}

/// A change of settings. `None` leaves a setting unchanged, and `Some(None)` resets it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConfigChange {
    /// The compatibility level.
    pub compatibility: Option<Option<Compatibility>>,
    /// Whether schemas are always registered and looked up in their normal form.
    pub normalize: Option<Option<bool>>,
    /// The mode.
    pub mode: Option<Option<Mode>>,
    /// Whether to enter the mode IMPORT although schemas exist.
    pub force: bool,
    /// The value to raise the id counter to. Only for the registry, in the mode IMPORT.
    pub last_id: Option<u32>,
    /// New values of the settings for [data contracts](crate::contract). Null resets one.
    pub contract: Map<String, Value>,
}

impl ConfigChange {
    pub(crate) fn applied_to(&self, config: &Config) -> Config {
        Config {
            compatibility: self.compatibility.unwrap_or(config.compatibility),
            normalize: self.normalize.unwrap_or(config.normalize),
            mode: self.mode.unwrap_or(config.mode),
            contract: contract::altered(config, &self.contract),
        }
    }
}

/// Selects a page of subjects. The default selects all that have a live version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subjects {
    /// Only names with this prefix.
    pub prefix: String,
    /// Only names after this one.
    pub after: String,
    /// Maximum number of results.
    pub limit: usize,
    /// Whether soft-deleted versions count.
    pub with_deleted: bool,
    /// The contexts to search.
    pub scope: Scope,
}

/// The meaning of [`Subjects::prefix`] for subjects in contexts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// It applies to the whole name, including the context.
    Names,
    /// Only the default context is searched.
    DefaultContext,
    /// It applies to the name within each context.
    EachContext,
}

impl Subjects {
    /// Returns the selected subjects in name order, without applying the limit.
    pub(crate) fn select<'a>(
        &'a self,
        registry: &'a Registry,
    ) -> impl Iterator<Item = (&'a String, &'a stored::Subject)> {
        let start = if self.scope == Scope::EachContext { "" } else { self.prefix.as_str() };
        registry.subjects(start, &self.after, self.with_deleted).filter(move |(name, _)| {
            let context = registry.context_of(name).unwrap_or_default();
            match self.scope {
                Scope::Names => true,
                Scope::DefaultContext => context.is_empty(),
                Scope::EachContext => name[context.len()..].starts_with(&self.prefix),
            }
        })
    }
}

impl Default for Subjects {
    fn default() -> Self {
        let (prefix, after) = (String::new(), String::new());
        Self { prefix, after, limit: usize::MAX, with_deleted: false, scope: Scope::Names }
    }
}
