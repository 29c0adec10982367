//! Validates the writes to topics and queues that have the setting `schema_subject`.
//!
//! The node that receives a write validates it, synchronously, so writes keep their order. Callers
//! test the setting in the destination that they have already looked up, and come here only if it
//! is set.
//!
//! A change of the setting or of a subject is acknowledged only when every node has it or has lost
//! its catalog lease. A node without a lease therefore returns a retryable error instead of a
//! verdict. It cannot do so for a destination whose setting it has never seen.

use std::collections::BTreeMap;

use kontiki_base::validator::{BatchValidator, HeaderRef, Mismatch};
use kontiki_base::{Code, Error, Kind};
use kontiki_records::Header;
use kontiki_storage::id::TopicId;

use crate::node::Node;

/// The start of a violation's text, which the message's index follows.
const INDEX_PREFIX: &str = "schema violation in message ";
/// Maximum length of a field's path in an error, so that the start of the reason still fits into
/// AMQP's 255 bytes.
const PATH_BYTES_MAX: usize = 100;

/// Validates the values of one request. It does no work before the first value.
pub struct Validation<'a> {
    node: &'a Node,
    /// `None` for a destination that was deleted, or no longer requires a subject.
    required: BTreeMap<TopicId, Option<Requirement>>,
    validator: Option<Box<dyn BatchValidator>>,
}

struct Requirement {
    /// The kind and name of the destination.
    destination: String,
    subject: String,
}

impl<'a> Validation<'a> {
    /// Begins the validation of a request.
    pub fn new(node: &'a Node) -> Self {
        Self { node, required: BTreeMap::new(), validator: None }
    }

    /// Gives the following values a new work budget, and yields if the earlier ones took much work.
    /// Call it between independent writes: gateways combine those, so no client can send fewer.
    pub async fn renew_budget(&mut self) {
        if self.validator.as_mut().is_some_and(|validator| validator.renew_budget()) {
            tokio::task::yield_now().await;
        }
    }

    /// Validates the value of the request's message `index` for all of its `destinations`.
    ///
    /// # Errors
    /// [`Code::SCHEMA_VIOLATION`] for the first destination that refuses the value. A retryable
    /// error if this node's copy of the catalog may be stale.
    pub fn check(
        &mut self,
        destinations: &[TopicId],
        index: usize,
        value: &[u8],
        headers: &[Header],
    ) -> Result<(), Error> {
        let headers = headers.iter().map(|header| (&header.name[..], header.value.as_deref()));
        self.check_borrowed(destinations, index, value, headers)
    }

    /// Like [`check`](Self::check), for headers that are part of an encoded batch.
    pub fn check_borrowed<'h>(
        &mut self,
        destinations: &[TopicId],
        index: usize,
        value: &[u8],
        mut headers: impl Iterator<Item = HeaderRef<'h>>,
    ) -> Result<(), Error> {
        if destinations.is_empty() {
            return Ok(());
        }
        let Self { node, required, validator } = self;
        let validator = match validator {
            Some(validator) => validator,
            None => {
                // The settings and subjects are read after this check, so they are current.
                node.catalog.require_current()?;
                validator.insert(node.validator().ok_or_else(Error::stopping)?.batch())
            }
        };
        for topic in destinations {
            required.entry(*topic).or_insert_with(|| requirement(node, *topic));
        }
        let required = &*required;
        let mut all = destinations.iter().filter_map(|topic| required.get(topic)?.as_ref());
        let mut subjects = all.clone().map(|one| one.subject.as_str());
        let Some(mismatch) = validator.check(&mut subjects, value, &mut headers)? else {
            return Ok(());
        };
        node.schema_refusals.inc();
        let refusing = all.find(|one| one.subject == mismatch.subject);
        let destination = refusing.map_or("", |one| one.destination.as_str());
        node.refusal_log.warn(destination, &mismatch);
        Err(violation(index, destination, &mismatch))
    }
}

fn requirement(node: &Node, topic: TopicId) -> Option<Requirement> {
    node.catalog.read(|catalog| {
        let found = catalog.topic(topic).filter(|found| found.is_active())?;
        let subject = found.schema_subject()?.to_owned();
        let kind = match (&found.queue, found.overrides.event_store) {
            (Some(_), _) => "queue",
            (None, Some(true)) => "event store",
            (None, _) => "topic",
        };
        Some(Requirement { destination: format!("{kind} {:?}", found.name), subject })
    })
}

/// Returns the error for a refused value. The field comes before the names, because some protocols
/// truncate the text.
fn violation(index: usize, destination: &str, mismatch: &Mismatch) -> Error {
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
