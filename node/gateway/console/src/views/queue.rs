//! The queue page.
//!
//! * `status`: figures, problems, settings, and the objects that feed the queue
//! * `messages`: browses, counts and summarizes messages
//! * `seek`: finds the offset of a time
//! * `changes`: creates, alters, purges and deletes queues; sends and deletes messages
//! * `redrives`: starts, lists and cancels redrives

mod changes;
pub(super) mod messages;
mod redrives;
mod seek;
pub(super) mod status;

use std::time::Duration;

use kontiki_broker::Error;
use serde::Deserialize;

use crate::request::{Route, route};

pub(super) const ROUTES: &[Route] = &[
    route!(Status "queue" => status::view),
    route!(Status "queue/consumers" => status::consumers),
    route!(Status "queue/links" => sync status::links),
    route!(Read "queue/messages" => messages::browse),
    route!(Read "queue/follow" => messages::follow),
    route!(Read "queue/ids" => messages::ids),
    route!(Read "queue/summary" => messages::summary),
    route!(Read "queue/message" => messages::detail),
    route!(Read "queue/body" => messages::body),
    route!(Full "queue/create" => changes::create),
    route!(Full "queue/alter" => changes::alter),
    route!(Full "queue/send" => changes::send),
    route!(Full "queue/purge" => changes::purge),
    route!(Full "queue/delete" => changes::delete),
    route!(Full "queue/delete-messages" => changes::delete_messages),
    route!(Full "queue/redrive" => redrives::start),
    route!(Full "queue/cancel-redrive" => redrives::cancel),
];

/// The longest wait for a queue's leader. Pages abandon a polled request after 5 seconds.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// The parameters of a route that needs only the queue.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct QueueName {
    name: String,
}

/// Fails a read from the leader of queue `name` after [`READ_TIMEOUT`].
fn with_timeout<T>(
    name: &str,
    read: impl Future<Output = Result<T, Error>>,
) -> impl Future<Output = Result<T, Error>> {
    let read = tokio::time::timeout(READ_TIMEOUT, Box::pin(read));
    async move { read.await.map_err(|_| Error::leader_timeout(&format!("queue {name:?}")))? }
}
