//! Limits that apply to every format.

/// Maximum size of one schema's text.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;

/// Maximum size of a schema together with its transitive references.
pub const TOTAL_BYTES_MAX: usize = 4 << 20;

/// Maximum estimated memory of a parsed schema with its references.
pub const PARSED_BYTES_MAX: usize = 128 << 20;

/// Maximum nesting depth of a schema.
pub const DEPTH_MAX: usize = 64;

/// Maximum nesting depth of a message.
pub const VALUE_DEPTH_MAX: usize = 100;

/// Maximum number of transitive references of a schema.
pub const DEPENDENCIES_MAX: usize = 256;

/// Maximum size of a converter's JSON Patch.
pub const PATCH_BYTES_MAX: usize = 64 << 10;

/// Maximum number of incompatibilities that one comparison reports.
pub const INCOMPATIBILITIES_MAX: usize = 100;

/// Maximum size of a path or reason in an error; longer text is truncated.
pub const ERROR_BYTES_MAX: usize = 512;
