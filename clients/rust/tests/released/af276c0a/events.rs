//! The types and functions of `kontiki_client::events` in this release. Frozen: do not edit.

use std::fmt::Debug;

use bytes::Bytes;
use kontiki_client::events::*;
use kontiki_client::*;

variants!(Expected { Any, NoStream, Exists, Revision(u64), Count(u64) });
implements!(Expected: Debug + Clone + Copy + PartialEq + Eq + Send + Sync);
implements!(Append: Debug + Clone + Default + PartialEq + Send + Sync);
fields!(AppendError { error: Error, conflicts: Vec<v1::AppendConflict> });
implements!(AppendError: Debug + Clone + PartialEq + std::error::Error + Send + Sync);
implements!(AppendError: From<Error>);
implements!(Error: From<AppendError>);
implements!(Selection: Debug + Clone + Default + PartialEq + Send + Sync);
implements!(Read: Debug + Clone + PartialEq + Send + Sync);
implements!(Pages: Debug + Send);
const _: &str = DEFAULT_STORE;
implements!(EventStore: Debug + Clone + Send + Sync);
fields!(StreamLimits {
    count_max: Option<u64>,
    age_ms_max: Option<u64>,
    truncate_before: Option<u64>,
});
implements!(StreamLimits: Debug + Clone + Copy + Default + PartialEq + Eq + Send + Sync);
implements!(EventSubscription: Debug + Send);

fn new_event(
    stream: impl Into<String>,
    event_type: impl Into<String>,
    data: impl Into<Bytes>,
) -> v1::NewEvent {
    kontiki_client::events::new_event(stream, event_type, data)
}
fn new_id() -> String {
    kontiki_client::events::new_id()
}
fn append_new() -> Append {
    Append::new()
}
fn append_event(this: Append, event: v1::NewEvent) -> Append {
    Append::event(this, event)
}
fn append_events(this: Append, events: impl IntoIterator<Item = v1::NewEvent>) -> Append {
    Append::events(this, events)
}
fn append_expect(this: Append, stream: impl Into<String>, expected: Expected) -> Append {
    Append::expect(this, stream, expected)
}
fn append_expect_no_match(this: Append, query: v1::TagQuery, after: u64) -> Append {
    Append::expect_no_match(this, query, after)
}
fn selection_all() -> Selection {
    Selection::all()
}
fn selection_stream(stream: impl Into<String>) -> Selection {
    Selection::stream(stream)
}
fn selection_tags(query: v1::TagQuery) -> Selection {
    Selection::tags(query)
}
fn selection_filter(this: Selection, filter: v1::EventFilter) -> Selection {
    Selection::filter(this, filter)
}
fn read_new(selection: Selection) -> Read {
    Read::new(selection)
}
fn read_backward(this: Read) -> Read {
    Read::backward(this)
}
fn read_start(this: Read, cursor: u64) -> Read {
    Read::start(this, cursor)
}
fn read_end(this: Read, cursor: u64) -> Read {
    Read::end(this, cursor)
}
fn read_since_ms(this: Read, time_ms: i64) -> Read {
    Read::since_ms(this, time_ms)
}
fn read_as_of_ms(this: Read, time_ms: i64) -> Read {
    Read::as_of_ms(this, time_ms)
}
fn read_limit(this: Read, limit: u32) -> Read {
    Read::limit(this, limit)
}
async fn pages_next(this: &mut Pages) -> Result<Option<v1::ReadEventsResponse>, Error> {
    crate::checks::send(Pages::next(this)).await
}
fn store_name(store: &str) -> &str {
    kontiki_client::events::store_name(store)
}
fn client_events(this: &Client, store: &str) -> EventStore {
    Client::events(this, store)
}
fn event_store_name(this: &EventStore) -> &str {
    EventStore::name(this)
}
fn event_store_client(this: &EventStore) -> &Client {
    EventStore::client(this)
}
async fn event_store_create(this: &EventStore) -> Result<(), Error> {
    crate::checks::send(EventStore::create(this)).await
}
async fn event_store_append(
    this: &EventStore,
    append: Append,
) -> Result<v1::AppendResponse, AppendError> {
    crate::checks::send(EventStore::append(this, append)).await
}
async fn event_store_read(this: &EventStore, read: Read) -> Result<v1::ReadEventsResponse, Error> {
    crate::checks::send(EventStore::read(this, read)).await
}
fn event_store_pages(this: &EventStore, read: Read) -> Pages {
    EventStore::pages(this, read)
}
async fn event_store_subscribe(
    this: &EventStore,
    selection: Selection,
    start: Option<u64>,
) -> Result<EventSubscription, Error> {
    crate::checks::send(EventStore::subscribe(this, selection, start)).await
}
async fn event_store_describe_stream(
    this: &EventStore,
    stream: &str,
) -> Result<v1::StreamDescription, Error> {
    crate::checks::send(EventStore::describe_stream(this, stream)).await
}
async fn event_store_alter_stream(
    this: &EventStore,
    stream: &str,
    limits: StreamLimits,
) -> Result<(), Error> {
    crate::checks::send(EventStore::alter_stream(this, stream, limits)).await
}
async fn event_store_delete_stream(
    this: &EventStore,
    stream: &str,
    expected: Expected,
    tombstone: bool,
) -> Result<u64, Error> {
    crate::checks::send(EventStore::delete_stream(this, stream, expected, tombstone)).await
}
async fn event_subscription_next(
    this: &mut EventSubscription,
) -> Result<v1::SubscribeEventsResponse, Error> {
    crate::checks::send(EventSubscription::next(this)).await
}
