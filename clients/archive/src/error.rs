//! Errors of backup operations, and the classification of a store's errors.

use object_store::client::HttpError;

/// The start of the client's message for an error response. The client does not export that error's
/// type, so the status is available only as text.
const STATUS_PREFIX: &str = "Server returned non-2xx status code: ";
/// The error codes of S3 and STS that ask for a retry although their status is 400 or 409.
const TRANSIENT_CODES: [&str; 6] = [
    "SlowDown",
    "Throttling",
    "ThrottlingException",
    "RequestTimeout",
    "OperationAborted",
    "IDPCommunicationError",
];
/// Maximum length of any other response in an error. A proxy may respond with a whole page.
const REASON_CHARS_MAX: usize = 400;

/// A failure to create, list, verify or restore a backup.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The backup location (a directory or bucket) is invalid, misconfigured or unusable.
    #[error("{0}")]
    Target(String),
    /// The backup or the target directory does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The given keys do not fit the backup.
    #[error("{0}")]
    Key(String),
    /// Files of the backup are missing or corrupt.
    #[error("backup is corrupt: {}", .0.join("; "))]
    Corrupt(Vec<String>),
    /// An operation on the directory or object store failed.
    #[error("{what}: {}", reason(.source))]
    Store {
        /// The location of the directory, bucket or file on which the operation failed.
        what: String,
        /// The underlying error.
        source: object_store::Error,
    },
    /// The caller canceled the backup.
    #[error("interrupted; no backup was created")]
    Interrupted,
    /// The cluster rejected a request or is unreachable.
    #[error(transparent)]
    Cluster(#[from] kontiki_client::Error),
}

impl Error {
    /// The error for a manifest that cannot be read, which says nothing about its backup.
    pub(crate) fn unreadable(reason: String) -> Self {
        let source = object_store::Error::Generic { store: "target", source: reason.into() };
        Self::Store { what: "failed to read a manifest".to_owned(), source }
    }

    /// Whether the disk has failed to read a file.
    pub(crate) fn is_bad_sector(&self) -> bool {
        let Self::Store { source, .. } = self else { return false };
        let mut causes = sources(source).filter_map(|it| it.downcast_ref::<std::io::Error>());
        causes.any(|it| it.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error()))
    }

    /// Whether the store reports that it has no space. Stores have no common code for that.
    pub fn is_store_full(&self) -> bool {
        let Self::Store { source, .. } = self else { return false };
        let text = reason(source).to_ascii_lowercase();
        ["quota", "no space", "insufficient storage"].iter().any(|it| text.contains(it))
    }

    /// Whether the store was unavailable for the whole retry period.
    pub(crate) fn is_store_unavailable(&self) -> bool {
        matches!(self, Self::Store { source, .. } if is_transient(source))
    }
}

/// Returns the error and its causes, outermost first.
pub(crate) fn sources(
    error: &object_store::Error,
) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    let first: &(dyn std::error::Error + 'static) = error;
    std::iter::successors(Some(first), |&error| error.source())
}

fn root_cause(error: &object_store::Error) -> String {
    sources(error).last().map(ToString::to_string).unwrap_or_default()
}

/// Returns the text of the first XML element with this name.
fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    rest.split('<').next()
}

/// Returns S3's error code in a response with status 404. It is empty if the response has none.
fn not_found_code(error: &object_store::Error) -> Option<String> {
    let text = root_cause(error);
    let response = text.strip_prefix(STATUS_PREFIX).filter(|it| it.starts_with("404"))?;
    Some(element(response, "Code").unwrap_or_default().to_owned())
}

/// Whether a response has status 404, but says nothing about the object. A proxy such as Traefik
/// responds like that while the store behind it restarts.
pub(crate) fn is_misrouted(error: &object_store::Error) -> bool {
    not_found_code(error).is_some_and(|code| code != "NoSuchKey")
}

pub(crate) fn is_missing_bucket(error: &object_store::Error) -> bool {
    not_found_code(error).is_some_and(|code| code == "NoSuchBucket")
}

/// Whether the file system or the store itself reports that the object does not exist.
pub(crate) fn is_missing_object(error: &object_store::Error) -> bool {
    matches!(error, object_store::Error::NotFound { .. }) && !is_misrouted(error)
}

/// Whether the same request may succeed later.
pub(crate) fn is_transient(error: &object_store::Error) -> bool {
    if is_misrouted(error) || sources(error).any(|it| it.downcast_ref::<HttpError>().is_some()) {
        return true;
    }
    let text = root_cause(error);
    text.strip_prefix(STATUS_PREFIX).is_some_and(|response| {
        let status = response.get(..3).and_then(|digits| digits.parse::<u16>().ok());
        matches!(status, Some(408 | 429 | 500 | 502..=599))
            || element(response, "Code").is_some_and(|code| TRANSIENT_CODES.contains(&code))
    })
}

/// Returns the message of the root cause, which is the most specific one. Of an error document, it
/// keeps only the code and message: the other elements can repeat the session token.
pub(crate) fn reason(error: &object_store::Error) -> String {
    let text = root_cause(error);
    if let Some(response) = text.strip_prefix(STATUS_PREFIX)
        && let Some(code) = element(response, "Code")
    {
        let status = response.split(':').next().unwrap_or_default();
        let message = element(response, "Message").unwrap_or("no message");
        return format!("{status}: {code}: {message}");
    }
    text.chars().take(REASON_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_code_of_s3_says_that_an_object_is_missing() {
        for (body, is_missing) in [
            ("<Error><Code>NoSuchKey</Code></Error>", true),
            ("<Error><Code>NoSuchBucket</Code></Error>", false),
            ("404 page not found", false),
            ("", false),
        ] {
            let source = format!("{STATUS_PREFIX}404 Not Found: {body}").into();
            let error = object_store::Error::NotFound { path: "a".to_owned(), source };
            assert_eq!(is_missing_object(&error), is_missing, "{body}");
            assert_eq!(is_transient(&error), !is_missing, "{body}");
        }
    }

    #[test]
    fn only_the_code_and_message_of_an_error_document_are_shown() {
        let body = "<Error><Code>InvalidToken</Code><Message>Bad token</Message>\
                    <Token-0>hidden</Token-0></Error>";
        let source = format!("{STATUS_PREFIX}400 Bad Request: {body}").into();
        let error = object_store::Error::Generic { store: "S3", source };
        assert_eq!(reason(&error), "400 Bad Request: InvalidToken: Bad token");
    }
}
