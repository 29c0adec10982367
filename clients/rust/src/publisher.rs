//! The publisher: pipelines publish requests, in order, over one stream to one node.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::FutureExt as _;
use kontiki_proto::v1;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};
use v1::exchanges_client::ExchangesClient;
use v1::publish_response::Result as Published;

use crate::options::in_range;
use crate::request_stream::{self, RequestStream, StreamingCall};
use crate::security::Channel;
use crate::sender::{connect_any, message_bytes};
use crate::{Client, Error};

/// Options for a [`Publisher`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PublisherOptions {
    /// Maximum total size of in-flight messages, in bytes. `publish` waits at the limit, and a
    /// larger request is sent alone. Data beyond the node's per-stream limit
    /// (`grpc.stream_unanswered_bytes_max`, 16 MiB by default) queues in the connection. 64 KiB ..=
    /// 1 GiB; default 16 MiB.
    pub in_flight_bytes_max: usize,
    /// Time that a node may take to store the messages of one call, in milliseconds. At most the
    /// client's `request_timeout_ms`. The default, 0, means `request_timeout_ms`.
    pub timeout_ms: u32,
}

impl Default for PublisherOptions {
    fn default() -> Self {
        Self { in_flight_bytes_max: 16 << 20, timeout_ms: 0 }
    }
}

impl PublisherOptions {
    /// Checks every field against its range.
    ///
    /// # Errors
    /// Returns INVALID, naming the first field that is out of range.
    pub fn validate(&self) -> Result<(), Error> {
        in_range("in_flight_bytes_max", self.in_flight_bytes_max as u64, 64 << 10, 1 << 30)
    }
}

/// The `PublishStream` RPC.
struct PublishCall;

type Job = request_stream::Job<PublishCall>;

impl StreamingCall for PublishCall {
    type Request = v1::PublishRequest;
    type StreamResponse = v1::PublishStreamResponse;
    type Outcome = Vec<Published>;
    type Permit = OwnedSemaphorePermit;

    async fn open(
        client: &Client,
        channel: Channel,
        requests: ReceiverStream<v1::PublishRequest>,
    ) -> Result<Response<Streaming<v1::PublishStreamResponse>>, Status> {
        let bytes_max = client.options().message_bytes_max;
        let mut service = ExchangesClient::new(channel)
            .max_decoding_message_size(bytes_max)
            .max_encoding_message_size(bytes_max);
        service.publish_stream(requests).await
    }

    fn set_correlation_id(request: &mut v1::PublishRequest, correlation_id: u64) {
        request.correlation_id = correlation_id;
    }

    fn parse_response(
        response: v1::PublishStreamResponse,
    ) -> (u64, Option<Result<Vec<Published>, Error>>) {
        let v1::PublishStreamResponse { correlation_id, error, results } = response;
        (correlation_id, Some(error.map_or(Ok(results), |error| Err(error.into()))))
    }
}

/// Publishes messages to exchanges. Created by [`Client::publisher`]. Clones are cheap and share
/// one stream.
///
/// Each queue stores messages in the order of the calls, even across exchanges, unless a call is
/// rejected or the stream breaks. Calls are never retried. To retry safely after UNKNOWN, give each
/// message a deduplication id and publish it again.
#[derive(Debug, Clone)]
pub struct Publisher {
    options: PublisherOptions,
    jobs: mpsc::Sender<Job>,
    capacity: Arc<Semaphore>,
}

impl Client {
    /// Creates a publisher. It connects on the first publish.
    ///
    /// # Errors
    /// Returns INVALID if an option is out of range.
    pub fn publisher(&self, mut options: PublisherOptions) -> Result<Publisher, Error> {
        options.validate()?;
        let timeout_max = self.options().request_timeout_ms;
        in_range("timeout_ms", options.timeout_ms.into(), 0, timeout_max)?;
        if options.timeout_ms == 0 {
            options.timeout_ms = u32::try_from(timeout_max).unwrap_or(0);
        }
        let (sender, jobs) = mpsc::channel(request_stream::QUEUE_MAX);
        tokio::spawn(run(self.clone(), jobs));
        let capacity = Arc::new(Semaphore::new(options.in_flight_bytes_max));
        Ok(Publisher { options, jobs: sender, capacity })
    }
}

impl Publisher {
    /// Publishes 1 to 1,000 messages to an exchange.
    ///
    /// Waits while `in_flight_bytes_max` is reached. The returned future resolves once the messages
    /// are stored; dropping it does not cancel the request.
    ///
    /// # Errors
    /// Returns INVALID if `messages` is empty or has more than 1,000 entries.
    pub async fn publish(
        &self,
        exchange: &str,
        messages: Vec<v1::Publication>,
    ) -> Result<Publishing, Error> {
        in_range("the number of messages", messages.len() as u64, 1, 1_000)?;
        let bytes = messages.iter().map(bytes_of_publication).sum::<usize>();
        let size = bytes.min(self.options.in_flight_bytes_max);
        let permit = u32::try_from(size).expect("the limit is at most 1 GiB");
        let acquired = Arc::clone(&self.capacity).acquire_many_owned(permit).await;
        let permit = acquired.expect("the semaphore is never closed");
        let (exchange, timeout_ms) = (exchange.to_owned(), self.options.timeout_ms);
        let request = v1::PublishRequest { exchange, messages, timeout_ms, correlation_id: 0 };
        let (response_tx, response_rx) = oneshot::channel();
        // The send fails only during runtime shutdown, in which case nothing is published.
        let _ = self.jobs.send(Job { request, response_tx, permit }).await;
        Ok(Publishing { response_rx })
    }
}

fn bytes_of_publication(publication: &v1::Publication) -> usize {
    let v1::Publication { routing_key, message, cc, bcc, mandatory: _ } = publication;
    let keys = cc.iter().chain(bcc).map(String::len);
    routing_key.len() + keys.sum::<usize>() + message.as_ref().map_or(0, message_bytes)
}

/// A future that resolves to the results of [`Publisher::publish`].
#[must_use = "await this future to find out whether the messages were stored"]
pub struct Publishing {
    response_rx: oneshot::Receiver<Result<Vec<Published>, Error>>,
}

impl std::fmt::Debug for Publishing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Publishing").finish_non_exhaustive()
    }
}

/// Resolves to one result per message, in order; check each of them. Fails with the node's error if
/// the request is rejected, or with UNAVAILABLE or UNKNOWN.
impl Future for Publishing {
    type Output = Result<Vec<Published>, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let stopped = || Error::new(v1::ErrorKind::Unknown, "publisher task has stopped");
        let outcome = ready!(self.response_rx.poll_unpin(context));
        Poll::Ready(outcome.unwrap_or_else(|_| Err(stopped())))
    }
}

/// The publisher's stream task. Runs until all clones are dropped and all requests have completed.
async fn run(client: Client, mut jobs: mpsc::Receiver<Job>) {
    let mut next = jobs.recv().await;
    while let Some(first) = next {
        let (address, channel) = match connect_any(&client, None).await {
            Ok(connected) => connected,
            Err(error) => {
                // Connecting failed, so fail this publish request and all that are queued behind
                // it. None of them was sent.
                let _ = first.response_tx.send(Err(error.clone()));
                while let Ok(job) = jobs.try_recv() {
                    let _ = job.response_tx.send(Err(error.clone()));
                }
                next = jobs.recv().await;
                continue;
            }
        };
        let mut stream = RequestStream::<PublishCall>::new(&client, &address);
        next = match stream.serve(&client, channel, first, &mut jobs, || false).await {
            Ok(next) => next,
            Err(error) => {
                tracing::debug!(%address, %error, "publish stream failed");
                client.pool().discard(&address);
                client.cache().avoid(&address);
                stream.fail(&error);
                jobs.recv().await
            }
        };
    }
}
