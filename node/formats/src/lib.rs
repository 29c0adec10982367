//! Parses, compares and applies Avro, JSON and Protobuf schemas.
//!
//! The crate is pure: it reads no clock, and a reference never opens a file or URL. Schemas and
//! messages come from clients, so all work is bounded by [`limits`].
//!
//! | module | purpose |
//! |---|---|
//! | `schema` | [`Schema`], the interface to all formats |
//! | `avro`, `json`, `protobuf` | parsing, compatibility rules and validation of one format |
//! | `unparsed` | imported schemas that cannot be parsed |
//! | `binary` | reading the binary data of Avro and Protobuf |
//! | `source`, `decimal` | the JSON input of their encoders, and exact decimals |
//! | [`frame`] | the schema id in a record |
//! | [`convert`] | converters between versions of JSON messages |
//! | `value`, `text` | JSON messages and JSON text |
//! | `memory` | estimates of the memory of JSON trees |

mod avro;
mod binary;
pub mod convert;
mod decimal;
mod dependency;
mod error;
pub mod frame;
mod json;
pub mod limits;
mod memory;
mod protobuf;
mod schema;
mod source;
mod text;
mod unparsed;
mod value;

pub use avro::inline_avro;
pub use binary::JsonForm;
pub use dependency::Dependency;
pub use error::{Incompatibility, SchemaError, Violation};
pub use json::BatchBudget;
pub use schema::{Format, Schema};
pub use value::JsonValue;
