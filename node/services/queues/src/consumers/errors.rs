//! The errors for a consumer that another one excludes.

use kontiki_shards::{Code, Error, Kind};

/// Returns the error for an `exclusive` queue that belongs to `owner`.
#[must_use]
pub fn owned_error(owner: &str) -> Error {
    let detail = format!(
        "queue is exclusive to consumer {owner:?}: use another queue, or use that consumer id"
    );
    Error::new(Kind::Conflict, Code::QUEUE_EXCLUSIVE, detail)
}

/// Returns the error for a queue that has an exclusive consumer.
#[must_use]
pub fn exclusive_consumer_error() -> Error {
    let detail = "queue has an exclusive consumer: retry after that consumer leaves";
    Error::new(Kind::Conflict, Code::QUEUE_EXCLUSIVE, detail)
}

/// Returns the error for a request that needs a queue without consumers.
#[must_use]
pub fn in_use_error() -> Error {
    let detail = "queue has other consumers: retry after they leave";
    Error::new(Kind::Conflict, Code::QUEUE_EXCLUSIVE, detail)
}
