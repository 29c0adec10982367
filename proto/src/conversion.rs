//! The request metadata with which a read asks for converted or decoded values. `schemas.proto`
//! describes its effect.

use crate::v1;

/// The key of the subject whose converters apply. Its value is percent-encoded.
pub const SUBJECT_KEY: &str = "kontiki-convert-subject";
/// The key of the version to convert to. Its value is percent-encoded.
pub const VERSION_KEY: &str = "kontiki-convert-version";
/// The key that asks for registered formats as plain JSON.
pub const DECODE_KEY: &str = "kontiki-decode";
/// The usual value of [`DECODE_KEY`].
pub const DECODE_JSON: &str = "json";
/// The value of [`DECODE_KEY`] that also asks for Avro decimals as strings of digits.
pub const DECODE_JSON_DECIMALS: &str = "json-decimals";
/// The header that says why a value is returned unchanged. Its name is not reserved, so that a
/// consumer can forward it; a converted read removes any stored one.
pub const ERROR_HEADER: &str = "kontiki-convert-error";

impl v1::Record {
    /// Returns the reason why the value is as stored, although the read asked for a conversion.
    #[must_use]
    pub fn conversion_error(&self) -> Option<&str> {
        error_in(&self.headers)
    }
}

impl v1::IncomingMessage {
    /// Returns the reason why the body is as stored, although the read asked for a conversion.
    #[must_use]
    pub fn conversion_error(&self) -> Option<&str> {
        error_in(&self.headers)
    }
}

impl v1::Event {
    /// Returns the reason why the data is as stored, although the read asked for a conversion.
    #[must_use]
    pub fn conversion_error(&self) -> Option<&str> {
        Some(self.convert_error.as_str()).filter(|reason| !reason.is_empty())
    }
}

fn error_in(headers: &[v1::Header]) -> Option<&str> {
    let header = headers.iter().rfind(|header| header.name == ERROR_HEADER)?;
    std::str::from_utf8(header.value.as_deref()?).ok()
}
