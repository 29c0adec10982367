//! Selects events, and reads them in pages.

use kontiki_proto::v1;
use kontiki_proto::v1::events_client::methods;
use v1::event_selection::Source;

use super::service::Service;
use crate::Error;
use crate::client::RetryPolicy;

/// The events to read or subscribe to. A *cursor* is a revision if one stream is selected, and
/// otherwise a position.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Selection(v1::EventSelection);

impl Selection {
    /// Selects the whole store. This includes deleted and truncated events until they are removed.
    #[must_use]
    pub fn all() -> Self {
        Self::default()
    }

    /// Selects one stream.
    #[must_use]
    pub fn stream(stream: impl Into<String>) -> Self {
        Self::of(Source::Stream(stream.into()))
    }

    /// Selects the events that match a tag query.
    #[must_use]
    pub fn tags(query: v1::TagQuery) -> Self {
        Self::of(Source::Tags(query))
    }

    /// Keeps only the events that match a filter, which replaces any earlier one.
    #[must_use]
    pub fn filter(mut self, filter: v1::EventFilter) -> Self {
        self.0.filter = Some(filter);
        self
    }

    /// Accounts for every selected event. The deleted, truncated and expired ones are returned
    /// while they are stored, and then as placeholders whose [`removal`](v1::Event::removal) is not
    /// 0. A read must be forward, and not bounded by time.
    #[must_use]
    pub fn complete(mut self) -> Self {
        self.0.complete = true;
        self
    }

    fn of(source: Source) -> Self {
        let mut selection = Self::default();
        selection.0.source = Some(source);
        selection
    }

    pub(super) fn in_store(mut self, store: &str) -> v1::EventSelection {
        store.clone_into(&mut self.0.store);
        self.0
    }
}

/// A selection with a direction and bounds. By default it reads all its events, oldest first.
#[derive(Debug, Clone, PartialEq)]
pub struct Read {
    selection: Selection,
    request: v1::ReadEventsRequest,
}

impl Read {
    /// Creates a read without bounds.
    #[must_use]
    pub fn new(selection: Selection) -> Self {
        Self { selection, request: v1::ReadEventsRequest::default() }
    }

    /// Reads from newer to older events.
    #[must_use]
    pub fn backward(mut self) -> Self {
        self.request.backward = true;
        self
    }

    /// Sets the first cursor to read, inclusive.
    #[must_use]
    pub fn start(mut self, cursor: u64) -> Self {
        self.request.start = Some(cursor);
        self
    }

    /// Sets the last cursor to read, inclusive.
    #[must_use]
    pub fn end(mut self, cursor: u64) -> Self {
        self.request.end = Some(cursor);
        self
    }

    /// Omits events appended before this time, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn since_ms(mut self, time_ms: i64) -> Self {
        self.request.since_ms = Some(time_ms);
        self
    }

    /// Omits events appended after this time, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn as_of_ms(mut self, time_ms: i64) -> Self {
        self.request.as_of_ms = Some(time_ms);
        self
    }

    /// Sets the maximum number of events in a page, at most 10,000. Default: 1,000.
    #[must_use]
    pub fn limit(mut self, limit: u32) -> Self {
        self.request.limit = limit;
        self
    }
}

/// The pages of a read. Created by [`EventStore::pages`](super::EventStore::pages).
#[derive(Debug)]
pub struct Pages {
    service: Service,
    /// The request for the next page; `None` after the last.
    request: Option<v1::ReadEventsRequest>,
}

impl Pages {
    pub(super) fn new(service: Service, Read { selection, mut request }: Read) -> Self {
        request.selection = Some(selection.in_store(&service.store));
        Self { service, request: Some(request) }
    }

    /// Returns the next page, or `None` after the last. There is at least one page, and any page
    /// may be empty.
    ///
    /// # Errors
    /// Same as [`EventStore::read`](super::EventStore::read). The next call repeats the request.
    pub async fn next(&mut self) -> Result<Option<v1::ReadEventsResponse>, Error> {
        let Some(request) = &mut self.request else { return Ok(None) };
        let call = self.service.call(RetryPolicy::Always).unary(methods::read, request.clone());
        let page = call.await?;
        request.start = page.next;
        if page.next.is_none() {
            self.request = None;
        }
        Ok(Some(page))
    }
}
