//! The handle to an event store, with one method for each call.

use std::sync::{Arc, OnceLock};

use kontiki_proto::v1;
use kontiki_proto::v1::events_client::methods;

use super::append::{Append, AppendError, Expected};
use super::batcher::Batcher;
use super::read::{Pages, Read, Selection};
use super::service::{Service, store_name};
use super::subscription::EventSubscription;
use crate::backoff::Retries;
use crate::client::RetryPolicy::{Always, IfNoEffect};
use crate::{Client, Error};

/// A handle to an event store. Created by [`Client::events`]. Clones are cheap, and their
/// concurrent appends share requests.
///
/// Every call can fail with NOT_FOUND if the store does not exist, and with UNAVAILABLE or UNKNOWN
/// if no node can serve it within `retry_timeout_ms`.
#[derive(Debug, Clone)]
pub struct EventStore {
    service: Service,
    batcher: Arc<OnceLock<Batcher>>,
}

/// Changes to the limits of a stream. `None` keeps a limit, and 0 removes it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamLimits {
    /// Keep only this many of the newest events.
    pub count_max: Option<u64>,
    /// Keep events for this long, in milliseconds, rounded up to seconds.
    pub age_ms_max: Option<u64>,
    /// Remove the events with a lower revision.
    pub truncate_before: Option<u64>,
}

impl Client {
    /// Returns a handle to an event store. An empty name selects the default store.
    #[must_use]
    pub fn events(&self, store: &str) -> EventStore {
        let service = Service { client: self.clone(), store: store_name(store).into() };
        EventStore { service, batcher: Arc::default() }
    }
}

impl EventStore {
    /// Returns the name of the store's topic.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.service.store
    }

    /// Returns the client that this handle uses.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.service.client
    }

    /// Creates the store, unless it exists.
    ///
    /// # Errors
    /// Returns the node's error if the name is invalid or belongs to another topic or queue.
    pub async fn create(&self) -> Result<(), Error> {
        let request = v1::CreateStoreRequest { store: self.name().to_owned() };
        let call = self.service.call(Always).unary(methods::create_store, request);
        call.await.map(|_| ())
    }

    /// Appends events atomically, if all conditions hold. Concurrent appends have no defined order.
    ///
    /// Every retryable error is retried, because the events' ids prevent duplicates. The response
    /// has `duplicate` set if an earlier attempt stored them. Dropping the future may not cancel
    /// the append.
    ///
    /// # Errors
    /// Returns CONFLICT with [`AppendError::conflicts`] if a condition does not hold. Unless
    /// [`Error::surely_not_done`] is true, append a clone again to learn the outcome.
    pub async fn append(&self, append: Append) -> Result<v1::AppendResponse, AppendError> {
        let request = Arc::new(append.into_request(self.name()));
        let batcher = self.batcher.get_or_init(|| Batcher::spawn(self.service.clone()));
        let (mut retries, mut is_unknown) = (Retries::new(self.client().options()), false);
        loop {
            let mut failure = match batcher.append(Arc::clone(&request)).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            if !failure.error.is_retriable() || !retries.wait(&failure.error).await {
                failure.error.earlier_unknown |= is_unknown;
                return Err(failure);
            }
            is_unknown |= !failure.error.surely_not_done();
        }
    }

    /// Returns the first page of a read. It includes every append acknowledged before the call.
    ///
    /// # Errors
    /// Returns CONFLICT if the selected stream is tombstoned. A missing stream is not an error.
    pub async fn read(&self, read: Read) -> Result<v1::ReadEventsResponse, Error> {
        Ok(self.pages(read).next().await?.unwrap_or_default())
    }

    /// Returns all pages of a read, each fetched on demand.
    #[must_use]
    pub fn pages(&self, read: Read) -> Pages {
        Pages::new(self.service.clone(), read)
    }

    /// Subscribes from the cursor `start`, inclusive. With `None`, it receives only the events
    /// that are appended from now on.
    ///
    /// # Errors
    /// Same as [`EventSubscription::next`].
    pub async fn subscribe(
        &self,
        selection: Selection,
        start: Option<u64>,
    ) -> Result<EventSubscription, Error> {
        let mut request = v1::SubscribeEventsRequest::default();
        (request.selection, request.start) = (Some(selection.in_store(self.name())), start);
        EventSubscription::new(self.service.clone(), request).await
    }

    /// Returns a stream's status, number of events and limits.
    ///
    /// # Errors
    /// Returns INVALID if the name is invalid. A missing stream is not an error.
    pub async fn describe_stream(&self, stream: &str) -> Result<v1::StreamDescription, Error> {
        let mut request = v1::DescribeStreamRequest::default();
        (request.store, request.stream) = (self.name().to_owned(), stream.to_owned());
        let call = self.service.call(Always).unary(methods::describe_stream, request);
        Ok(call.await?.stream.unwrap_or_default())
    }

    /// Changes the limits of a stream, which need not exist yet.
    ///
    /// # Errors
    /// Returns CONFLICT if the stream is tombstoned.
    pub async fn alter_stream(&self, stream: &str, limits: StreamLimits) -> Result<(), Error> {
        let mut request = v1::AlterStreamRequest::default();
        (request.store, request.stream) = (self.name().to_owned(), stream.to_owned());
        (request.count_max, request.age_ms_max) = (limits.count_max, limits.age_ms_max);
        request.truncate_before = limits.truncate_before;
        let call = self.service.call(Always).unary(methods::alter_stream, request);
        call.await.map(|_| ())
    }

    /// Deletes a stream's events, and returns the position of the event that records this. With
    /// `tombstone`, the name cannot be used again; otherwise an append continues the revisions.
    ///
    /// # Errors
    /// Returns CONFLICT if the stream is not as `expected`. An unknown outcome is not retried,
    /// because the retry could delete newer events.
    pub async fn delete_stream(
        &self,
        stream: &str,
        expected: Expected,
        tombstone: bool,
    ) -> Result<u64, Error> {
        let mut request = v1::DeleteStreamRequest::default();
        (request.store, request.tombstone) = (self.name().to_owned(), tombstone);
        request.condition = Some(expected.of(stream.to_owned()));
        let call = self.service.call(IfNoEffect).unary(methods::delete_stream, request);
        Ok(call.await?.position)
    }
}
