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
const UNANSWERED_MAX: usize = 1_024;
/// Capacity of the channel of requests that wait to be written to the stream.
pub(crate) const QUEUE_MAX: usize = 64;
/// Extra time allowed beyond the request timeout before the stream counts as broken.
pub(crate) const GRACE: Duration = Duration::from_secs(5);

/// A streaming RPC whose responses are matched to requests by correlation id.
pub(crate) trait Call {
    type Request: Send + 'static;
    type Answer;
    /// The result that is returned to the caller.
    type Outcome;
    /// A buffer reservation that is held until the response arrives.
    type Share;

    /// Opens a stream.
    fn open(
        client: &Client,
        channel: Channel,
        requests: ReceiverStream<Self::Request>,
    ) -> impl Future<Output = Result<Response<Streaming<Self::Answer>>, Status>> + Send;

    fn number(request: &mut Self::Request, correlation_id: u64);

    /// Returns the correlation id of a response and its result, or `None` if it has no result.
    fn read(answer: Self::Answer) -> (u64, Option<Result<Self::Outcome, Error>>);
}

/// A request and the channel for its response.
pub(crate) struct Job<C: Call> {
    pub(crate) request: C::Request,
    pub(crate) answer: Asker<C>,
    pub(crate) share: C::Share,
}

type Asker<C> = oneshot::Sender<Result<<C as Call>::Outcome, Error>>;

struct Unanswered<C: Call> {
    since: Instant,
    answer: Asker<C>,
    _share: C::Share,
}

/// The state of one stream: its in-flight requests by correlation id.
pub(crate) struct Link<'a, C: Call> {
    address: &'a str,
    patience: Duration,
    next_id: u64,
    unanswered: BTreeMap<u64, Unanswered<C>>,
}

impl<'a, C: Call> Link<'a, C> {
    pub(crate) fn new(client: &Client, address: &'a str) -> Self {
        let patience = Duration::from_millis(client.options().request_timeout_ms) + GRACE;
        Self { address, patience, next_id: 1, unanswered: BTreeMap::new() }
    }

    /// Sends jobs until `jobs` is closed or `elsewhere` returns true, then waits for the in-flight
    /// responses. In the second case, returns the unsent job that belongs on another stream.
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
        elsewhere: impl Fn() -> bool,
    ) -> Result<Option<Job<C>>, Error> {
        let (requests, outgoing) = mpsc::channel(UNANSWERED_MAX);
        self.write(first, &requests);
        let opening = C::open(client, channel, ReceiverStream::new(outgoing));
        let mut answers = match tokio::time::timeout(self.patience, opening).await {
            Ok(Ok(answers)) => answers.into_inner(),
            Ok(Err(status)) => return Err(Error::from_status(&status, self.address)),
            Err(_) => return Err(self.silent()),
        };
        let (mut open, mut kept) = (true, None);
        while (open && kept.is_none()) || !self.unanswered.is_empty() {
            let reads = open && kept.is_none() && self.unanswered.len() < UNANSWERED_MAX;
            let oldest = self.unanswered.first_key_value().map(|(_, oldest)| oldest.since);
            let silent_at = oldest.unwrap_or_else(Instant::now) + self.patience;
            tokio::select! {
                answer = answers.message() => self.take(answer)?,
                job = jobs.recv(), if reads => match job {
                    Some(job) if elsewhere() => kept = Some(job),
                    Some(job) => self.write(job, &requests),
                    None => open = false,
                },
                () = tokio::time::sleep_until(silent_at), if oldest.is_some() => {
                    return Err(self.silent());
                }
            }
        }
        Ok(kept)
    }

    fn write(&mut self, job: Job<C>, requests: &mpsc::Sender<C::Request>) {
        let Job { mut request, answer, share } = job;
        let id = self.next_id;
        self.next_id += 1;
        C::number(&mut request, id);
        // The channel has capacity for all in-flight requests. If it is closed, the response stream
        // ends too, which fails this request.
        let _ = requests.try_send(request);
        self.unanswered.insert(id, Unanswered { since: Instant::now(), answer, _share: share });
    }

    fn take(&mut self, answer: Result<Option<C::Answer>, Status>) -> Result<(), Error> {
        let answer = match answer {
            Ok(Some(answer)) => answer,
            Ok(None) => {
                let message = format!("{} closed the stream", self.address);
                return Err(Error::new(v1::ErrorKind::Unknown, message));
            }
            Err(status) => return Err(Error::from_status(&status, self.address)),
        };
        let (id, outcome) = C::read(answer);
        let Some(unanswered) = self.unanswered.remove(&id) else {
            let message = format!("{} sent a response for unknown request {id}", self.address);
            return Err(Error::new(v1::ErrorKind::Unknown, message));
        };
        let outcome = outcome.unwrap_or_else(|| {
            let message = format!("{} sent a response without a result", self.address);
            Err(Error::new(v1::ErrorKind::Unknown, message))
        });
        // The caller may have stopped waiting.
        let _ = unanswered.answer.send(outcome);
        Ok(())
    }

    fn silent(&self) -> Error {
        let ms = self.patience.as_millis();
        let message = format!("{} did not respond within {ms} ms", self.address);
        Error::new(v1::ErrorKind::Unknown, message)
    }

    /// Fails all in-flight requests. Their outcome is unknown unless the node ended the stream with
    /// an error code: a node first responds to every request that it has started.
    pub(crate) fn fail(&mut self, error: &Error) {
        let kind = if error.code == 0 { v1::ErrorKind::Unknown } else { error.kind };
        for (_, unanswered) in std::mem::take(&mut self.unanswered) {
            let _ = unanswered.answer.send(Err(Error { kind, ..error.clone() }));
        }
    }
}
