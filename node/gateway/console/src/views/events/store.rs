//! Lists event stores, and reads from them.

use kontiki_broker::events::request::{Page, Read};
use kontiki_broker::events::{DEFAULT_STORE, store_name};
use kontiki_broker::{Error, Operation, Session};
use kontiki_definitions::Owned;
use serde_json::json;

use crate::request::{ViewRequest, json};
use crate::views::deadline::in_time;

pub(super) fn list(request: &ViewRequest<'_>) -> Result<String, Error> {
    let session = request.session;
    let row = |name: &String| {
        let owner = Owned::Topic(name).owner(session);
        json!({ "name": name, "owner": owner, "can": { "read": may_read(session, name) } })
    };
    let stores: Vec<_> = session.list_event_stores()?.iter().map(row).collect();
    json(&json!({ "stores": stores, "default": DEFAULT_STORE }))
}

/// Reads a page of events. The broker creates the default store on first use, which a GET must not
/// cause, so a missing default store is read as an empty one.
pub(super) async fn read(session: &Session, store: &str, read: Read) -> Result<Page, Error> {
    let store = store_name(store);
    if store == DEFAULT_STORE && may_read(session, store) {
        let (first, _) = session.list_topics(store, "", 1)?;
        if !first.iter().any(|it| it.topic == store) {
            return Ok(Page::default());
        }
    }
    in_time("the event store", Box::pin(session.read_events(store, read))).await
}

fn may_read(session: &Session, store: &str) -> bool {
    session.can(Operation::ReadEvents, store)
}
