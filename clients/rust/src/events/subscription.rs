//! A subscription to events that resumes after failures, without gaps or repeats.

use std::time::Duration;

use kontiki_proto::v1;
use kontiki_proto::v1::events_client::EventsClient;
use tokio::time::{sleep, timeout};
use tonic::{Request, Response, Status, Streaming};
use v1::SubscribeEventsResponse as Batch;

use super::service::Service;
use crate::Error;
use crate::backoff::Backoff;
use crate::client::RetryPolicy;

/// Time without a response after which a stream is replaced. Nodes respond every 10 seconds.
const SILENCE_MAX: Duration = Duration::from_secs(25);

/// Stored events, followed by new ones. Created by
/// [`EventStore::subscribe`](super::EventStore::subscribe).
#[derive(Debug)]
pub struct EventSubscription {
    service: Service,
    /// Its `start` is the cursor to resume from.
    request: v1::SubscribeEventsRequest,
    stream: Option<Streaming<Batch>>,
    /// The first response of `stream`, until it is returned.
    first: Option<Batch>,
    backoff: Backoff,
}

impl EventSubscription {
    pub(super) async fn new(
        service: Service,
        request: v1::SubscribeEventsRequest,
    ) -> Result<Self, Error> {
        let backoff = Backoff::new(service.client.options());
        let mut subscription = Self { service, request, stream: None, first: None, backoff };
        subscription.first = Some(subscription.open().await?);
        Ok(subscription)
    }

    /// Returns the next events, and in `next` the cursor that follows them. There may be no events:
    /// the cursor also advances past events that do not match, and an idle subscription returns
    /// about every 10 seconds. No event is lost if the future is dropped. `missed` is set if new
    /// events were deleted and removed before the subscription reached them.
    ///
    /// # Errors
    /// Returns the node's error if it refuses the subscription, and UNAVAILABLE or UNKNOWN if no
    /// node can serve it within `retry_timeout_ms`. The next call resumes at the same cursor.
    pub async fn next(&mut self) -> Result<Batch, Error> {
        if let Some(first) = self.first.take() {
            return Ok(first);
        }
        if let Some(stream) = &mut self.stream {
            let received = timeout(SILENCE_MAX, stream.message()).await;
            if let Ok(Ok(Some(batch))) = received {
                self.advance(&batch);
                self.backoff.reset();
                return Ok(batch);
            }
            // A permanent error occurs again when the stream is reopened, and is returned then.
            tracing::debug!(store = &*self.service.store, ?received, "event stream ended");
            self.stream = None;
            sleep(self.backoff.next(0)).await;
        }
        self.open().await
    }

    /// Opens a stream and returns its first response, which fixes the cursor.
    async fn open(&mut self) -> Result<Batch, Error> {
        let bytes_max = self.service.client.options().message_bytes_max;
        let call = self.service.call(RetryPolicy::Always).custom(
            self.request.clone(),
            |channel, mut request: Request<v1::SubscribeEventsRequest>| async move {
                // The timeout applies to the first response, not to the stream.
                request.metadata_mut().remove("grpc-timeout");
                let mut events = EventsClient::new(channel)
                    .max_decoding_message_size(bytes_max)
                    .max_encoding_message_size(bytes_max);
                let mut stream = events.subscribe(request).await?.into_inner();
                let first = stream.message().await?;
                let first = first.ok_or_else(|| Status::unavailable("event stream ended"))?;
                Ok(Response::new((stream, first)))
            },
        );
        let (stream, first) = call.await?;
        self.stream = Some(stream);
        self.advance(&first);
        Ok(first)
    }

    /// Makes the request resume after `batch`.
    fn advance(&mut self, batch: &Batch) {
        self.request.start = Some(batch.next);
        self.request.live_from = batch.live_from.or(self.request.live_from);
        if batch.missed {
            let (store, next) = (&*self.service.store, batch.next);
            tracing::warn!(store, next, "the subscription has missed events that were deleted");
        }
    }
}
