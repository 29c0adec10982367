//! The state of the schema registry: schemas by id, and subjects with their versions, settings and
//! converters.
//!
//! The catalog never parses a schema. The proposer parses it, checks its compatibility, and states
//! in the [`SchemaCommand`] which catalog version it has seen.
//!
//! * `rows`, `config`, `command`: the stored types; `registry`: the rows in memory, and lookups
//! * `admission`, `deletion`: the rules for adding and deleting versions
//! * `ids`: assigns ids, so that none ever names two schemas in one context
//! * `context`: the context of a subject, and the settings that it inherits

mod admission;
mod command;
mod config;
mod context;
mod deletion;
mod ids;
mod limits;
mod registry;
mod rows;

pub use self::admission::Admission;
pub use self::command::{Change, NewVersion, SchemaCommand, Selector};
pub use self::config::{Compatibility, Config, Configs, Mode};
pub use self::context::context_prefix;
pub use self::limits::{
    BYTES_MAX, CONVERTERS_MAX, ID_MAX, LABEL_BYTES_MAX, METADATA_BYTES_MAX, PATCH_BYTES_MAX,
    REFERENCES_MAX, RETIRED_MAX, SUBJECT_BYTES_MAX, SUBJECTS_MAX, TEXT_BYTES_MAX, VERSIONS_MAX,
    check_converter, check_subject,
};
pub use self::registry::{Registry, Subject};
pub use self::rows::{
    Converter, Definition, Guid, Reference, Schema, SchemaFormat, SchemaId, Version,
};
pub(crate) use self::rows::{ConverterRow, Ids, Retired, Row, SubjectRow};
