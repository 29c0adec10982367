//! The request metadata with which a read asks for converted or decoded values. `schemas.proto`
//! describes its effect.

/// The key of the subject whose converters apply. Its value is percent-encoded.
pub const SUBJECT_KEY: &str = "kontiki-convert-subject";
/// The key of the version to convert to. Its value is percent-encoded.
pub const VERSION_KEY: &str = "kontiki-convert-version";
/// The key that asks for registered formats as plain JSON.
pub const DECODE_KEY: &str = "kontiki-decode";
/// The only value of [`DECODE_KEY`].
pub const DECODE_JSON: &str = "json";
/// The header that says why a value is returned unchanged.
pub const ERROR_HEADER: &str = "kontiki.convert.error";
