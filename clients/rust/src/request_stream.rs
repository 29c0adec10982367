//! A bidirectional gRPC stream to one node that pipelines requests and matches their responses.
//!
//! Requests are sent in the order in which they are queued. If the stream breaks, in-flight
//! requests have an unknown outcome; requests not yet written to it had no effect.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_proto::v1;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use crate::security::Channel;
use crate::{Client, Error};

/// The API's limit on in-flight requests per stream.
const IN_FLIGHT_MAX: usize = 1_024;
/// Capacity of the channel of requests that wait to be written to the stream.
pub(crate) const QUEUE_MAX: usize = 64;
/// If a response is still missing this long after its request timed out, the stream counts as
/// broken.
pub(crate) const GRACE: Duration = Duration::from_secs(5);

/// A streaming RPC whose responses are matched to requests by correlation id.
pub(crate) trait StreamingCall {
    type Request: Send + 'static;
    type StreamResponse;
    /// The result that is returned to the caller.
    type Outcome;
    /// A guard that reserves memory for a request until its response arrives.
    type Permit;

    /// Opens a stream.
    fn open(
        client: &Client,
        channel: Channel,
        requests: ReceiverStream<Self::Request>,
    ) -> impl Future<Output = Result<Response<Streaming<Self::StreamResponse>>, Status>> + Send;

    fn set_correlation_id(request: &mut Self::Request, correlation_id: u64);

    /// Returns the correlation id of a response and its result, or `None` if it has no result.
    fn parse_response(
        response: Self::StreamResponse,
    ) -> (u64, Option<Result<Self::Outcome, Error>>);
}

/// A request and the channel for its response.
pub(crate) struct Job<C: StreamingCall> {
    pub(crate) request: C::Request,
    pub(crate) response_tx: ResponseSender<C>,
    pub(crate) permit: C::Permit,
}

type ResponseSender<C> = oneshot::Sender<Result<<C as StreamingCall>::Outcome, Error>>;

struct InFlightRequest<C: StreamingCall> {
    sent_at: Instant,
    response_tx: ResponseSender<C>,
    _permit: C::Permit,
}

/// The state of one stream: its in-flight requests by correlation id.
pub(crate) struct RequestStream<'a, C: StreamingCall> {
    address: &'a str,
    timeout: Duration,
    next_id: u64,
    in_flight: BTreeMap<u64, InFlightRequest<C>>,
}

impl<'a, C: StreamingCall> RequestStream<'a, C> {
    pub(crate) fn new(client: &Client, address: &'a str) -> Self {
        let timeout = Duration::from_millis(client.options().request_timeout_ms) + GRACE;
        Self { address, timeout, next_id: 1, in_flight: BTreeMap::new() }
    }

    /// Sends the requests from `jobs` until that channel closes or `should_switch` says that a
    /// request belongs on another stream. Then waits for the outstanding responses, and returns
    /// that unsent request, if any.
    ///
    /// # Errors
    /// Returns an error if the stream breaks. The caller must then [fail](Self::fail) the in-flight
    /// requests.
    pub(crate) async fn serve(
        &mut self,
        client: &Client,
        channel: Channel,
        first: Job<C>,
        jobs: &mut mpsc::Receiver<Job<C>>,
        should_switch: impl Fn() -> bool,
    ) -> Result<Option<Job<C>>, Error> {
        let (requests, outgoing) = mpsc::channel(IN_FLIGHT_MAX);
        self.write(first, &requests);
        let opening = C::open(client, channel, ReceiverStream::new(outgoing));
        let mut responses = match tokio::time::timeout(self.timeout, opening).await {
            Ok(Ok(responses)) => responses.into_inner(),
            Ok(Err(status)) => return Err(Error::from_status(&status, self.address)),
            Err(_) => return Err(self.timeout_error()),
        };
        let (mut open, mut unsent) = (true, None);
        while (open && unsent.is_none()) || !self.in_flight.is_empty() {
            let accepts = open && unsent.is_none() && self.in_flight.len() < IN_FLIGHT_MAX;
            let oldest = self.in_flight.first_key_value().map(|(_, oldest)| oldest.sent_at);
            let deadline = oldest.unwrap_or_else(Instant::now) + self.timeout;
            tokio::select! {
                response = responses.message() => self.handle_response(response)?,
                job = jobs.recv(), if accepts => match job {
                    Some(job) if should_switch() => unsent = Some(job),
                    Some(job) => self.write(job, &requests),
                    None => open = false,
                },
                () = tokio::time::sleep_until(deadline), if oldest.is_some() => {
                    return Err(self.timeout_error());
                }
            }
        }
        Ok(unsent)
    }

    fn write(&mut self, job: Job<C>, requests: &mpsc::Sender<C::Request>) {
        let Job { mut request, response_tx, permit } = job;
        let id = self.next_id;
        self.next_id += 1;
        C::set_correlation_id(&mut request, id);
        // The send can fail only if the stream has closed, since the channel has room for all
        // in-flight requests. This request then fails when the response stream ends.
        let _ = requests.try_send(request);
        self.in_flight
            .insert(id, InFlightRequest { sent_at: Instant::now(), response_tx, _permit: permit });
    }

    fn handle_response(
        &mut self,
        response: Result<Option<C::StreamResponse>, Status>,
    ) -> Result<(), Error> {
        let response = match response {
            Ok(Some(response)) => response,
            Ok(None) => {
                let message = format!("{} closed the stream", self.address);
                return Err(Error::new(v1::ErrorKind::Unknown, message));
            }
            Err(status) => return Err(Error::from_status(&status, self.address)),
        };
        let (id, outcome) = C::parse_response(response);
        let Some(request) = self.in_flight.remove(&id) else {
            let message = format!("{} sent a response for unknown request {id}", self.address);
            return Err(Error::new(v1::ErrorKind::Unknown, message));
        };
        let outcome = outcome.unwrap_or_else(|| {
            let message = format!("{} sent a response without a result", self.address);
            Err(Error::new(v1::ErrorKind::Unknown, message))
        });
        // The caller may have stopped waiting.
        let _ = request.response_tx.send(outcome);
        Ok(())
    }

    fn timeout_error(&self) -> Error {
        let ms = self.timeout.as_millis();
        let message = format!("{} did not respond within {ms} ms", self.address);
        Error::new(v1::ErrorKind::Unknown, message)
    }

    /// Fails all in-flight requests. If the node was unreachable, or ended the stream with an error
    /// code, it had not started them, so they get that error. Otherwise their outcome is unknown.
    pub(crate) fn fail(&mut self, error: &Error) {
        let is_unstarted = error.code != 0 || error.kind == v1::ErrorKind::Unavailable;
        let kind = if is_unstarted { error.kind } else { v1::ErrorKind::Unknown };
        for (_, request) in std::mem::take(&mut self.in_flight) {
            let _ = request.response_tx.send(Err(Error { kind, ..error.clone() }));
        }
    }
}
