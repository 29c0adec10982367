//! The results of failed parsing, comparison and validation, which all formats share.

use std::fmt;

use crate::limits::ERROR_BYTES_MAX;

/// The reason why a schema or a converter is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SchemaError(pub String);

/// A difference that keeps a reader's schema from reading a writer's data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incompatibility {
    /// Confluent's name for the difference, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub kind: &'static str,
    /// The location in the schema.
    pub path: String,
    /// A description for the user.
    pub reason: String,
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {:?}: {}", self.kind, self.path, self.reason)
    }
}

/// The reason why a message does not match a schema. It names fields, but never quotes a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// A JSON Pointer to the field, such as `/payload/source`; empty for the whole message.
    pub path: String,
    /// A description for the user.
    pub reason: String,
}

impl Violation {
    /// Truncates both parts to [`ERROR_BYTES_MAX`].
    pub(crate) fn new(path: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { path: truncate(path.into()), reason: truncate(reason.into()) }
    }

    pub(crate) fn truncated(self) -> Self {
        Self::new(self.path, self.reason)
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() {
            f.write_str(&self.reason)
        } else {
            write!(f, "field {:?}: {}", self.path, self.reason)
        }
    }
}

impl std::error::Error for Violation {}

/// Shortens `text` to at most [`ERROR_BYTES_MAX`] bytes, marking the cut with `...`.
pub(crate) fn truncate(mut text: String) -> String {
    const MARK: &str = "...";
    if text.len() > ERROR_BYTES_MAX {
        text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX - MARK.len()));
        text.push_str(MARK);
    }
    text
}
