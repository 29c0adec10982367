//! The sender: pipelines send requests for one queue over one stream to the queue's leader.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kontiki_proto::v1;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};
use v1::queue_client::QueueClient;
use v1::send_response::Result as Sent;

use crate::backoff::Retries;
use crate::client::RetryPolicy;
use crate::options::in_range;
use crate::request_stream::{self, RequestStream, StreamingCall};
use crate::security::Channel;
use crate::{Client, Error};

/// Maximum age of the cached leader of the queue.
const LEADER_AGE_MAX: Duration = Duration::from_secs(10);
/// Approximate size of a message, excluding its body, key and headers.
const MESSAGE_OVERHEAD_BYTES: usize = 64;

/// Options for a [`Sender`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SenderOptions {
    /// Maximum total size of in-flight messages, in bytes. `send` waits at the limit, and a larger
    /// request is sent alone. 64 KiB ..= 1 GiB; default 32 MiB.
    pub in_flight_bytes_max: usize,
    /// Time that a node may take to store the messages of one call, in milliseconds. At most the
    /// client's `request_timeout_ms`. The default, 0, means `request_timeout_ms`.
    pub timeout_ms: u32,
    /// Whether to retry failed sends with deduplication. Default false.
    ///
    /// If true, each message without a deduplication id gets one, and retryable failures are
    /// retried for up to the client's `retry_timeout_ms`. Each message is stored exactly once as
    /// long as that time is shorter than the queue's `deduplication_window_ms`. Retries run only
    /// while the [`Sending`] future is polled, and may reorder messages.
    ///
    /// If false, nothing is retried, and [`Error::surely_not_done`] reports whether failed messages
    /// were certainly not stored.
    pub deduplicate: bool,
}

impl Default for SenderOptions {
    fn default() -> Self {
        Self { in_flight_bytes_max: 32 << 20, timeout_ms: 0, deduplicate: false }
    }
}

impl SenderOptions {
    /// Checks every field against its range.
    ///
    /// # Errors
    /// Returns INVALID, naming the first field that is out of range.
    pub fn validate(&self) -> Result<(), Error> {
        in_range("in_flight_bytes_max", self.in_flight_bytes_max as u64, 64 << 10, 1 << 30)
    }
}

/// The `SendStream` RPC.
struct SendCall;

type Job = request_stream::Job<SendCall>;

impl StreamingCall for SendCall {
    type Request = v1::SendRequest;
    type StreamResponse = v1::SendStreamResponse;
    type Outcome = Vec<Sent>;
    type Permit = OwnedSemaphorePermit;

    async fn open(
        client: &Client,
        channel: Channel,
        requests: ReceiverStream<v1::SendRequest>,
    ) -> Result<Response<Streaming<v1::SendStreamResponse>>, Status> {
        service(client, channel).send_stream(requests).await
    }

    fn set_correlation_id(request: &mut v1::SendRequest, correlation_id: u64) {
        request.correlation_id = correlation_id;
    }

    fn parse_response(response: v1::SendStreamResponse) -> (u64, Option<Result<Vec<Sent>, Error>>) {
        let v1::SendStreamResponse { correlation_id, error, results } = response;
        (correlation_id, Some(error.map_or(Ok(results), |error| Err(error.into()))))
    }
}

fn service(client: &Client, channel: Channel) -> QueueClient<Channel> {
    let bytes_max = client.options().message_bytes_max;
    QueueClient::new(channel)
        .max_decoding_message_size(bytes_max)
        .max_encoding_message_size(bytes_max)
}

/// Sends messages to one queue. Created by [`Client::sender`]. Clones are cheap and share one
/// stream.
///
/// Messages are stored in the order of the calls, unless a call is rejected or the stream breaks.
#[derive(Debug, Clone)]
pub struct Sender {
    client: Client,
    queue: Arc<str>,
    options: SenderOptions,
    jobs: mpsc::Sender<Job>,
    capacity: Arc<Semaphore>,
    /// The random prefix and the counter for generated deduplication ids.
    ids: Arc<(u64, AtomicU64)>,
}

impl Client {
    /// Creates a sender for a queue.
    ///
    /// # Errors
    /// Returns INVALID if an option is out of range, NOT_FOUND if the queue does not exist, and
    /// UNAVAILABLE or UNKNOWN if no node responds.
    pub async fn sender(&self, queue: &str, options: SenderOptions) -> Result<Sender, Error> {
        options.validate()?;
        let timeout_max = self.options().request_timeout_ms;
        in_range("timeout_ms", options.timeout_ms.into(), 0, timeout_max)?;
        self.refresh(queue).await?;
        let queue: Arc<str> = queue.into();
        let (sender, jobs) = mpsc::channel(request_stream::QUEUE_MAX);
        tokio::spawn(run(self.clone(), Arc::clone(&queue), jobs));
        let nonce = RandomState::new().build_hasher().finish();
        Ok(Sender {
            client: self.clone(),
            queue,
            capacity: Arc::new(Semaphore::new(options.in_flight_bytes_max)),
            options,
            jobs: sender,
            ids: Arc::new((nonce, AtomicU64::new(0))),
        })
    }
}

impl Sender {
    /// Sends 1 to 1,000 messages atomically: either all are stored or none.
    ///
    /// Waits while `in_flight_bytes_max` is reached. The returned future resolves once the messages
    /// are stored; dropping it does not cancel the request.
    ///
    /// # Errors
    /// Returns INVALID if `messages` is empty or has more than 1,000 entries.
    pub async fn send(&self, mut messages: Vec<v1::OutgoingMessage>) -> Result<Sending, Error> {
        in_range("the number of messages", messages.len() as u64, 1, 1_000)?;
        let bytes = messages.iter().map(message_bytes).sum::<usize>();
        let size = bytes.min(self.options.in_flight_bytes_max);
        let permit = u32::try_from(size).expect("the limit is at most 1 GiB");
        let acquired = Arc::clone(&self.capacity).acquire_many_owned(permit).await;
        let permit = acquired.expect("the semaphore is never closed");
        let retry_request = self.options.deduplicate.then(|| {
            messages.iter_mut().for_each(|message| self.assign_id(message));
            (self.client.clone(), self.request(messages.clone()))
        });
        let (response_tx, response_rx) = oneshot::channel();
        let request = self.request(messages);
        // This fails only if the runtime is shutting down, and then the request is never sent.
        let _ = self.jobs.send(Job { request, response_tx, permit }).await;
        Ok(Sending { response_rx, retry_request, retry: None })
    }

    fn request(&self, messages: Vec<v1::OutgoingMessage>) -> v1::SendRequest {
        let timeout_ms = match self.options.timeout_ms {
            0 => u32::try_from(self.client.options().request_timeout_ms).unwrap_or(0),
            timeout_ms => timeout_ms,
        };
        let queue = (*self.queue).to_owned();
        v1::SendRequest { queue, messages, timeout_ms, correlation_id: 0 }
    }

    fn assign_id(&self, message: &mut v1::OutgoingMessage) {
        if message.deduplication_id.is_empty() {
            let number = self.ids.1.fetch_add(1, Ordering::Relaxed);
            message.deduplication_id = format!("{:016x}.{number}", self.ids.0);
        }
    }
}

/// Returns the approximate size of a message in bytes.
pub(crate) fn message_bytes(message: &v1::OutgoingMessage) -> usize {
    let headers = message.headers.iter();
    let headers = headers.map(|one| one.name.len() + one.value.as_ref().map_or(0, |it| it.len()));
    let key = message.key.as_ref().map_or(0, |key| key.len());
    MESSAGE_OVERHEAD_BYTES + key + message.body.len() + headers.sum::<usize>()
}

/// A future that resolves to the results of [`Sender::send`].
#[must_use = "await this future to find out whether the messages were stored"]
pub struct Sending {
    response_rx: oneshot::Receiver<Result<Vec<Sent>, Error>>,
    /// A copy of the request for retries, if deduplication is enabled.
    retry_request: Option<(Client, v1::SendRequest)>,
    retry: Option<BoxFuture<'static, Result<Vec<Sent>, Error>>>,
}

impl std::fmt::Debug for Sending {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sending").finish_non_exhaustive()
    }
}

/// Resolves to one result per message, in order. Fails with the node's error if the request is
/// rejected, or with UNAVAILABLE or UNKNOWN.
impl Future for Sending {
    type Output = Result<Vec<Sent>, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        loop {
            if let Some(retry) = &mut self.retry {
                return retry.poll_unpin(context);
            }
            let stopped = || Error::new(v1::ErrorKind::Unknown, "sender task has stopped");
            let outcome =
                ready!(self.response_rx.poll_unpin(context)).unwrap_or_else(|_| Err(stopped()));
            match (outcome, self.retry_request.take()) {
                (Err(error), Some((client, request))) if error.is_retriable() => {
                    self.retry = Some(resend(client, request, error).boxed());
                }
                (outcome, _) => return Poll::Ready(outcome),
            }
        }
    }
}

/// Resends a request whose messages have deduplication ids, for up to `retry_timeout_ms`. The
/// attempt that failed with `first` may have stored the messages, even if a retry is refused.
async fn resend(
    client: Client,
    request: v1::SendRequest,
    first: Error,
) -> Result<Vec<Sent>, Error> {
    let queue = request.queue.clone();
    let call = client.call(RetryPolicy::Always).near(&queue);
    match call.unary(v1::queue_client::methods::send, request).await {
        Ok(response) => Ok(response.results),
        Err(error) if first.surely_not_done() => Err(error),
        Err(error) => Err(error.after_unknown()),
    }
}

/// The background task that writes a [`Sender`]'s requests to its gRPC stream. It ends once every
/// clone of the sender is dropped and all requests have completed.
async fn run(client: Client, queue: Arc<str>, mut jobs: mpsc::Receiver<Job>) {
    let mut next = jobs.recv().await;
    while let Some(first) = next {
        let (address, channel) = match connect_any(&client, Some(&*queue)).await {
            Ok(connected) => connected,
            Err(error) => {
                // Connecting failed, so nothing was sent. Also fail the queued requests, which were
                // waiting for this connection.
                let _ = first.response_tx.send(Err(error.clone()));
                while let Ok(job) = jobs.try_recv() {
                    let _ = job.response_tx.send(Err(error.clone()));
                }
                next = jobs.recv().await;
                continue;
            }
        };
        let connection = Arc::clone(&channel.connection);
        let should_switch = || {
            let cache = client.cache();
            if cache.is_older(&queue, LEADER_AGE_MAX) {
                client.refresh_soon(&queue);
            }
            connection.is_retired()
                || cache.usable_leader(&queue).is_some_and(|leader| leader != address)
        };
        let mut stream = RequestStream::<SendCall>::new(&client, &address);
        next = match stream.serve(&client, channel, first, &mut jobs, should_switch).await {
            Ok(next) => next,
            Err(error) => {
                tracing::debug!(%address, %error, "send stream failed");
                client.pool().discard(&address);
                client.cache().avoid(&address);
                client.refresh_soon(&queue);
                stream.fail(&error);
                jobs.recv().await
            }
        };
    }
}

/// Connects to the queue's leader, or else to another node, which forwards the requests.
pub(crate) async fn connect_any(
    client: &Client,
    queue: Option<&str>,
) -> Result<(Arc<str>, Channel), Error> {
    let mut retries = Retries::new(client.options());
    loop {
        let mut last = None;
        for address in client.cache().candidates_near(queue) {
            match client.pool().get(&address).await {
                Ok(channel) => return Ok((address, channel)),
                Err(error) => {
                    client.cache().avoid(&address);
                    last = Some(error);
                }
            }
        }
        let last = last.expect("there is at least one bootstrap address");
        if !retries.wait(&last).await {
            return Err(last);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio_stream::wrappers::TcpListenerStream;
    use tonic::service::Routes;
    use tonic::transport::Server;
    use v1::ErrorKind;

    use super::*;
    use crate::Options;

    #[tokio::test]
    async fn a_refused_retry_keeps_the_unknown_outcome_of_the_first_attempt() {
        // A server without services refuses every call.
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let bootstrap = vec![listener.local_addr().unwrap().to_string()];
        let router = Server::builder().add_routes(Routes::default());
        let server = tokio::spawn(router.serve_with_incoming(TcpListenerStream::new(listener)));
        let client = Client::new(Options { bootstrap, ..Options::default() }).unwrap();
        for (kind, is_certain) in [(ErrorKind::Unknown, false), (ErrorKind::Throttled, true)] {
            let (response_tx, response_rx) = oneshot::channel();
            response_tx.send(Err(Error::new(kind, "first attempt"))).unwrap();
            let request = v1::SendRequest { queue: "q".to_owned(), ..v1::SendRequest::default() };
            let retry_request = Some((client.clone(), request));
            let error = Sending { response_rx, retry_request, retry: None }.await.unwrap_err();
            assert_eq!((error.kind, error.surely_not_done()), (ErrorKind::Invalid, is_certain));
        }
        server.abort();
    }
}
