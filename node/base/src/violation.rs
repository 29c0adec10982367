//! The error for a value that violates its schema: its text, and the parts of that text that some
//! protocols read or remove.

use crate::error::{Code, Error, Kind};
use crate::validator::Mismatch;

/// The start of a violation's text, which the message's index follows.
const INDEX_PREFIX: &str = "schema violation in message ";
/// Maximum length of a field's path in an error, so that the start of the reason still fits into
/// AMQP's 255 bytes.
const PATH_BYTES_MAX: usize = 100;

/// Returns the error for a refused value. The field comes before the names, because some protocols
/// truncate the text.
pub fn violation(index: usize, destination: &str, mismatch: &Mismatch) -> Error {
    let Mismatch { subject, version, path, reason } = mismatch;
    let start = path.ceil_char_boundary(path.len().saturating_sub(PATH_BYTES_MAX));
    let field = match (path.is_empty(), start) {
        (true, _) => String::new(),
        (false, 0) => format!("field {path:?}: "),
        (false, _) => format!("field ...{:?}: ", &path[start..]),
    };
    let version = version.map(|number| format!(", version {number}")).unwrap_or_default();
    let detail = format!(
        "{INDEX_PREFIX}{index}: {field}{reason} ({destination} requires subject \
         {subject:?}{version})"
    );
    Error::new(Kind::Invalid, Code::SCHEMA_VIOLATION, detail)
}

fn split(error: &Error) -> Option<(&str, &str)> {
    if error.code != Code::SCHEMA_VIOLATION {
        return None;
    }
    error.detail.split_once(INDEX_PREFIX)?.1.split_once(": ")
}

/// Returns the index of the refused message in its batch, if `error` is a schema violation.
pub fn refused_index(error: &Error) -> Option<usize> {
    split(error)?.0.parse().ok()
}

/// Removes the message's position in the request from a schema violation, for clients that did not
/// form that request. Returns other errors unchanged.
#[must_use]
pub fn without_index(error: Error) -> Error {
    let detail = split(&error).map(|(_, rest)| format!("schema violation: {rest}"));
    match detail {
        Some(detail) => Error { detail, ..error },
        None => error,
    }
}

/// Removes the field and the reason of a schema violation from a status, for a client that may not
/// read the refused message: both can contain its keys. Leaves other texts unchanged.
pub fn redact(status: &mut String) {
    const START: &str = "schema violation";
    if let Some(at) = status.find(START) {
        status.truncate(at + START.len());
        status.push_str(" (the details need the read permission on the source)");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(path: &str) -> Error {
        let [subject, path, reason] = ["s", path, "want number"].map(str::to_owned);
        violation(12, "queue \"q\"", &Mismatch { subject, version: Some(3), path, reason })
    }

    #[test]
    fn the_index_can_be_read_and_removed_after_a_prefix_is_added() {
        let error = refusal("/a/b").about("write 4");
        assert_eq!(refused_index(&error), Some(12));
        let expected = "schema violation: field \"/a/b\": want number (queue \"q\" requires \
                        subject \"s\", version 3)";
        assert_eq!(without_index(error.clone()).detail, expected);

        let other = Error { code: Code::INVALID_FIELD, ..error };
        assert_eq!((refused_index(&other), without_index(other.clone())), (None, other));
    }

    #[test]
    fn a_long_path_keeps_its_end() {
        let detail = refusal(&format!("{}/price", "/é".repeat(200))).detail;
        assert!(detail.find("/price\": want number").is_some_and(|at| at < 150), "{detail}");
    }
}
