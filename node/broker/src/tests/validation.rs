//! The setting `schema_subject`, and the validation of writes.

mod rules;
mod setting;
mod writes;

use kontiki_state::settings::Overrides;

use super::node::{TestNode, node};
use crate::queues::NewMessage;
use crate::testing::orders::{self, SUBJECT};
use crate::violation::refused_index;
use crate::{Code, Error, Kind};

const REQUIRED: (&str, &str) = ("schema_subject", SUBJECT);

fn requiring(subject: &str) -> Overrides {
    Overrides { schema_subject: Some(subject.to_owned()), ..Overrides::default() }
}

/// Starts a node whose topic `t` and queue `q` require [`SUBJECT`]. The queue `free` does not.
async fn validating_node() -> TestNode {
    let node = Box::pin(node()).await;
    orders::register(&node.session).await;
    Box::pin(node.create("t", 1, requiring(SUBJECT))).await;
    Box::pin(node.create_queue("q", &[REQUIRED])).await;
    Box::pin(node.create_queue("free", &[])).await;
    node
}

fn message(body: &'static str) -> NewMessage {
    NewMessage { body: body.into(), ..NewMessage::default() }
}

/// Asserts that message `index` was refused with an error that contains `part`.
#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, Error>, index: usize, part: &str) {
    let error = result.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Invalid, Code::SCHEMA_VIOLATION), "{error}");
    assert_eq!(refused_index(&error), Some(index), "{error}");
    assert!(error.detail.contains(part), "{error}");
}
