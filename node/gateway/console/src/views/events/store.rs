//! Lists event stores, and reads from them.

use kontiki_broker::events::request::{Page, Read};
use kontiki_broker::events::{DEFAULT_STORE, store_name};
use kontiki_broker::{Error, Operation, Session};
use kontiki_definitions::Owned;
use serde::Serialize;

use crate::request::{ViewRequest, json};
use crate::views::ReadPermission;
use crate::views::deadline::in_time;

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(in crate::views) struct Stores {
    stores: Vec<Row>,
    default: &'static str,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "StoreRow"))]
struct Row {
    name: String,
    owner: Option<String>,
    can: ReadPermission,
}

pub(super) fn list(request: &ViewRequest<'_>) -> Result<String, Error> {
    let session = request.session;
    let row = |name: String| Row {
        owner: Owned::Topic(&name).owner(session),
        can: ReadPermission { read: may_read(session, &name) },
        name,
    };
    let stores = session.list_event_stores()?.into_iter().map(row).collect();
    json(&Stores { stores, default: DEFAULT_STORE })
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
