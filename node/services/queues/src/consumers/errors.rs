//! The errors for a consumer that is excluded or detached.

use kontiki_base::{Code, Error, Kind};

/// Returns the error for an `exclusive` queue that belongs to `owner`.
pub fn owned_error(owner: &str) -> Error {
    let detail = format!(
        "queue is exclusive to consumer {owner:?}: use another queue, or use that consumer id"
    );
    Error::new(Kind::Conflict, Code::QUEUE_EXCLUSIVE, detail)
}

/// Returns the error for a queue that has an exclusive consumer.
pub fn exclusive_consumer_error() -> Error {
    let detail = "queue has an exclusive consumer: retry after that consumer leaves";
    Error::new(Kind::Conflict, Code::QUEUE_EXCLUSIVE, detail)
}

/// Returns the error for a request that needs a queue without consumers.
pub fn in_use_error() -> Error {
    let detail = "queue has other consumers: retry after they leave";
    Error::new(Kind::Conflict, Code::QUEUE_EXCLUSIVE, detail)
}

pub(crate) fn detached_error() -> Error {
    let detail = "the consumer was detached and its messages were released, because its node did \
                  not reach the queue's leader for 3 s: consume again";
    Error::new(Kind::Unavailable, Code::CONSUMER_DETACHED, detail)
}
