//! The rows of the schema registry.

use std::fmt;

use bytes::Bytes;
use kontiki_storage::key::{self, Space};
use minicbor::{Decode, Encode};

use super::config::Config;
use crate::catalog::cluster::CatalogVersion;

/// The bytes that each row counts in addition to its texts, for its indexes and its label.
const ROW_BYTES: usize = 256;
/// The bytes that each reference counts in addition to its texts.
const REFERENCE_BYTES: usize = 128;

/// A schema's identity: a digest of its definition and of the schemas that it refers to.
pub type Guid = [u8; 16];

/// Identifies a schema in all contexts. The default context sorts first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SchemaId {
    /// The id that serialized values carry.
    pub id: u32,
    /// The context in which that id has a meaning.
    pub context: Option<String>,
}

impl From<u32> for SchemaId {
    /// Returns the id in the default context.
    fn from(id: u32) -> Self {
        Self { id, context: None }
    }
}

impl fmt::Display for SchemaId {
    /// Omits the context's name, because the reader of an error may have no right to know it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = if self.context.is_some() { " of a context" } else { "" };
        write!(f, "{}{place}", self.id)
    }
}

/// The language of a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum SchemaFormat {
    /// Avro.
    #[n(0)]
    Avro,
    /// JSON Schema.
    #[n(1)]
    Json,
    /// Protobuf.
    #[n(2)]
    Protobuf,
}

/// Resolves a name in a schema to another registered schema.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Reference {
    /// The Avro type name, the target of a JSON `$ref`, or the path of a Protobuf import.
    #[n(0)]
    pub name: String,
    /// The subject of the other schema.
    #[n(1)]
    pub subject: String,
    /// Its version. In a request, 0 stands for the latest.
    #[n(2)]
    pub version: u32,
}

/// The stored form of a schema.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Definition {
    /// The language of `text`.
    #[n(0)]
    pub format: SchemaFormat,
    /// The canonical source.
    #[n(1)]
    pub text: String,
    /// The versions that it uses. They cannot be removed while this schema exists.
    #[n(2)]
    pub references: Vec<Reference>,
    /// Confluent's `metadata` as JSON; empty if there is none.
    #[n(3)]
    pub metadata: String,
    /// Confluent's `ruleSet` as JSON; empty if there is none.
    #[n(4)]
    pub rule_set: String,
}

impl Definition {
    /// Returns the bytes that the schema counts toward the registry's limit.
    pub fn bytes(&self) -> usize {
        let of = |one: &Reference| REFERENCE_BYTES + one.name.len() + 2 * one.subject.len();
        let references: usize = self.references.iter().map(of).sum();
        ROW_BYTES + self.text.len() + self.metadata.len() + self.rule_set.len() + references
    }
}

/// A schema that at least one version has.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Schema {
    /// The schema's id.
    #[n(0)]
    pub id: u32,
    /// The schema's identity. Only imports give one schema several ids in a context.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub guid: [u8; 16],
    /// The schema's definition.
    #[n(2)]
    pub definition: Definition,
    /// The context of the id.
    #[n(3)]
    pub context: Option<String>,
}

impl Schema {
    /// Returns the id with its context.
    pub fn schema_id(&self) -> SchemaId {
        SchemaId { id: self.id, context: self.context.clone() }
    }
}

/// One version of a subject.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Version {
    /// The subject's name.
    #[n(0)]
    pub subject: String,
    /// The version number, from 1.
    #[n(1)]
    pub number: u32,
    /// The id of its schema.
    #[n(2)]
    pub id: u32,
    /// Its name in messages and converters, or empty. No two live versions of a subject share it.
    #[n(3)]
    pub label: String,
    /// Whether it is soft-deleted.
    #[n(4)]
    pub is_deleted: bool,
    /// Registration time, in milliseconds since the Unix epoch.
    #[n(5)]
    pub created_ms: i64,
    /// The context of the id. All versions of a subject have the same one.
    #[n(6)]
    pub context: Option<String>,
}

impl Version {
    /// Returns the id of its schema, with the context.
    pub fn schema_id(&self) -> SchemaId {
        SchemaId { id: self.id, context: self.context.clone() }
    }

    /// Returns the subject's name without the context.
    pub fn local_name(&self) -> &str {
        let prefix = self.context.as_deref().unwrap_or_default();
        self.subject.strip_prefix(prefix).unwrap_or(&self.subject)
    }
}

/// Converts JSON messages from one version to another.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Converter {
    /// The label of the version that it reads.
    #[n(0)]
    pub from: String,
    /// The label of the version that it produces.
    #[n(1)]
    pub to: String,
    /// A JSON Patch (RFC 6902).
    #[n(2)]
    pub patch: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct ConverterRow {
    #[n(0)]
    pub subject: String,
    /// Orders the subject's converters by age. A replacement keeps it.
    #[n(1)]
    pub created: CatalogVersion,
    #[n(2)]
    pub converter: Converter,
}

impl ConverterRow {
    pub(crate) fn bytes(&self) -> usize {
        name_bytes(&self.subject) + self.converter.patch.len()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct SubjectRow {
    /// Empty for the registry's own settings.
    #[n(0)]
    pub name: String,
    /// The catalog version after the subject's last change.
    #[n(1)]
    pub revision: CatalogVersion,
    #[n(2)]
    pub config: Config,
}

/// The counters of the registry, which all contexts share. None of them ever decreases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Ids {
    /// Only higher ids are assigned.
    #[n(0)]
    pub last: u32,
    /// The highest id whose [`Retired`] row was dropped. Unknown ids up to it cannot be imported.
    #[n(1)]
    pub forgotten: u32,
    /// The catalog version after the last removal of a subject. It is the revision of every subject
    /// that does not exist.
    #[n(2)]
    pub removed: CatalogVersion,
}

/// Reserves the id of a permanently deleted schema for that schema.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Retired {
    #[n(0)]
    pub id: u32,
    #[cbor(n(1), with = "minicbor::bytes")]
    pub guid: [u8; 16],
    #[n(2)]
    pub context: Option<String>,
}

impl Retired {
    pub(crate) fn new(SchemaId { id, context }: SchemaId, guid: Guid) -> Self {
        Self { id, guid, context }
    }

    pub(crate) fn schema_id(&self) -> SchemaId {
        SchemaId { id: self.id, context: self.context.clone() }
    }
}

/// The value of any row of the registry.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Row {
    #[n(0)]
    Ids(#[n(0)] Ids),
    #[n(1)]
    Schema(#[n(0)] Schema),
    #[n(2)]
    Retired(#[n(0)] Retired),
    #[n(3)]
    Subject(#[n(0)] SubjectRow),
    #[n(4)]
    Version(#[n(0)] Version),
    #[n(5)]
    Converter(#[n(0)] ConverterRow),
}

impl Row {
    pub(crate) fn key(&self, space: Space) -> Bytes {
        match self {
            Self::Ids(_) => key::schema::ids(space),
            Self::Schema(schema) => {
                key::schema::definition(space, schema.id, schema.context.as_deref())
            }
            Self::Retired(retired) => {
                key::schema::retired(space, retired.id, retired.context.as_deref())
            }
            Self::Subject(subject) => key::schema::subject(space, &subject.name),
            Self::Version(version) => key::schema::version(space, &version.subject, version.number),
            Self::Converter(ConverterRow { subject, converter, .. }) => {
                key::schema::converter(space, subject, &converter.from, &converter.to)
            }
        }
    }
}

/// Returns the bytes that a subject, or one of its versions, counts toward the registry's limit.
pub(super) fn name_bytes(subject: &str) -> usize {
    ROW_BYTES + 2 * subject.len()
}
