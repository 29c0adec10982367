//! `FetchStream`: continuous reading with credit-based flow control.
//!
//! Each stream has one task with two halves: one applies the client's requests, the other sends the
//! fetched records. The reader is polled only when the response channel has capacity, so a client
//! that does not read uses no extra memory.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use futures_util::{Stream, StreamExt};
use kontiki_broker::Error;
use kontiki_broker::fetch::{FetchPartition, FetchedPartition, ReaderControl, ReaderOutput};
use kontiki_proto::v1;
use kontiki_proto::v1::fetch_stream_request::Request;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::fetch;
use super::pieces::pieces;
use crate::Service;

/// Capacity of the response channel: one slot for fetched records, and one for the rejection of an
/// `open` request.
const ANSWERS: usize = 2;

type Answers = mpsc::Sender<Result<v1::FetchStreamResponse, Status>>;

/// The control half of a reader: opens and closes partitions, and adds credit.
trait Control: Send {
    fn open(&self, partition: FetchPartition) -> Result<(), Error>;
    fn close(&self, topic: &str, partition: u32);
    fn credit(&self, bytes: u32) -> Result<(), Error>;
}

impl Control for ReaderControl {
    fn open(&self, partition: FetchPartition) -> Result<(), Error> {
        Self::open(self, partition)
    }

    fn close(&self, topic: &str, partition: u32) {
        Self::close(self, topic, partition);
    }

    fn credit(&self, bytes: u32) -> Result<(), Error> {
        Self::credit(self, bytes)
    }
}

/// The output half of a reader. Yields `None` once the control half is dropped or the node stops.
trait Output: Send {
    fn next(&mut self) -> impl Future<Output = Option<(FetchedPartition, u32)>> + Send;
}

impl Output for ReaderOutput {
    fn next(&mut self) -> impl Future<Output = Option<(FetchedPartition, u32)>> + Send {
        Self::next(self)
    }
}

impl Service {
    /// Reads until the client half-closes the stream, its permissions change, or the node stops.
    pub(super) fn read_stream(
        &self,
        requests: Streaming<v1::FetchStreamRequest>,
    ) -> ReceiverStream<Result<v1::FetchStreamResponse, Status>> {
        let (answers, receiver) = mpsc::channel(ANSWERS);
        let (control, output) = self.session.reader();
        let service = self.clone();
        tokio::spawn(async move {
            let wire = |error| service.error(error);
            let stopped = service.session.stopped();
            let bytes_max = service.options.answer_bytes_max;
            let told = answers.clone();
            tokio::select! {
                biased;
                error = service.session.rights_ended() => {
                    // The client may have disconnected.
                    let _ = told.send(Err(service.status(error))).await;
                }
                () = serve(requests, (control, output), stopped, wire, (answers, bytes_max)) => {}
            }
        });
        ReceiverStream::new(receiver)
    }
}

/// The offset at which the client opened each partition; earlier records of a batch are skipped.
/// Reads do not advance it, because an in-flight read may belong to the position before the client
/// reopened the partition.
#[derive(Debug, Default)]
struct Wanted(Mutex<HashMap<(String, u32), u64>>);

impl Wanted {
    fn set(&self, partition: &FetchPartition) {
        let key = (partition.topic.clone(), partition.partition);
        self.lock().insert(key, partition.offset);
    }

    fn forget(&self, topic: String, partition: u32) {
        self.lock().remove(&(topic, partition));
    }

    fn from(&self, topic: &str, partition: u32) -> u64 {
        self.lock().get(&(topic.to_owned(), partition)).copied().unwrap_or_default()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<(String, u32), u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// State shared by the request and response halves of a stream.
struct Reading<W> {
    format: v1::RecordFormat,
    wanted: Wanted,
    wire: W,
    answers: Answers,
    /// Maximum size of one response.
    bytes_max: usize,
}

async fn serve(
    requests: impl Stream<Item = Result<v1::FetchStreamRequest, Status>> + Send,
    (control, output): (impl Control, impl Output),
    stopped: impl Future<Output = ()>,
    wire: impl Fn(Error) -> v1::Error,
    (answers, bytes_max): (Answers, usize),
) {
    tokio::pin!(requests);
    let first = tokio::select! {
        () = answers.closed() => return,
        () = stopped => Err(refused(Error::stopping(), &wire)),
        first = requests.next() => match first {
            None => return,
            Some(first) => first,
        },
    };
    let format = first.and_then(|first| {
        let format = fetch::format(first.format).map_err(|error| refused(error, &wire))?;
        Ok((format, first.request))
    });
    let (format, first) = match format {
        Ok(begun) => begun,
        Err(status) => {
            let _ = answers.send(Err(status)).await;
            return;
        }
    };
    let reading = Reading { format, wanted: Wanted::default(), wire, answers, bytes_max };
    let end = reading.run(first, requests, control, output).await;
    if let Err(status) = end {
        // The client may have disconnected.
        let _ = reading.answers.send(Err(status)).await;
    }
}

impl<W: Fn(Error) -> v1::Error> Reading<W> {
    async fn run(
        &self,
        first: Option<Request>,
        requests: impl Stream<Item = Result<v1::FetchStreamRequest, Status>> + Send,
        control: impl Control,
        output: impl Output,
    ) -> Result<(), Status> {
        let steered = self.steer(first, requests, control);
        let sent = self.send(output);
        tokio::pin!(steered, sent);
        tokio::select! {
            () = self.answers.closed() => Ok(()),
            // The reader ended before the client did, so the node is stopping.
            () = &mut sent => Err(refused(Error::stopping(), &self.wire)),
            steered = &mut steered => {
                steered?;
                // The client half-closed the stream: send the records that were already read.
                tokio::select! {
                    () = self.answers.closed() => {}
                    () = sent => {}
                }
                Ok(())
            }
        }
    }

    /// Applies the client's requests until it half-closes the stream.
    async fn steer(
        &self,
        first: Option<Request>,
        requests: impl Stream<Item = Result<v1::FetchStreamRequest, Status>> + Send,
        control: impl Control,
    ) -> Result<(), Status> {
        // The first message may contain only the format.
        if let Some(first) = first {
            self.follow(first, &control).await?;
        }
        tokio::pin!(requests);
        while let Some(request) = requests.next().await {
            let v1::FetchStreamRequest { format, request } = request?;
            if format != 0 && format != i32::from(self.format) {
                let expected = "the format of the first message, or no value";
                return Err(self.refused(Error::invalid("format", format, expected)));
            }
            let Some(request) = request else {
                let expected = "open, close or credit";
                return Err(self.refused(Error::invalid("request", "absent", expected)));
            };
            self.follow(request, &control).await?;
        }
        Ok(())
    }

    async fn follow(&self, request: Request, control: &impl Control) -> Result<(), Status> {
        match request {
            Request::Open(open) => {
                let Some(asked) = open.partition else {
                    let error = Error::invalid("open.partition", "absent", "a partition");
                    return Err(self.refused(error));
                };
                let wanted = fetch::wanted("open.partition.topic", asked)
                    .map_err(|error| self.refused(error))?;
                let named = (wanted.topic.clone(), wanted.partition);
                // Store the start offset before the reader can return records.
                self.wanted.set(&wanted);
                if let Err(error) = control.open(wanted) {
                    self.refuse_partition(named, error).await;
                }
            }
            Request::Close(close) => {
                control.close(&close.topic, close.partition);
                self.wanted.forget(close.topic, close.partition);
            }
            Request::Credit(credit) => {
                control.credit(credit.bytes).map_err(|error| self.refused(error))?;
            }
        }
        Ok(())
    }

    async fn refuse_partition(&self, (topic, partition): (String, u32), error: Error) {
        self.wanted.forget(topic.clone(), partition);
        let error = Some((self.wire)(error));
        let refused = v1::FetchedPartition { topic, partition, error, ..Default::default() };
        let answer = v1::FetchStreamResponse { partition: Some(refused), credit_used: 0 };
        // If the client has disconnected, `run` ends the stream.
        let _ = self.answers.send(Ok(answer)).await;
    }

    /// Sends fetched records until the reader ends.
    async fn send(&self, mut output: impl Output) {
        // Do not read more until the connection has taken the previous response.
        while let Ok(mut room) = self.answers.reserve_many(ANSWERS).await {
            let Some(permit) = room.next() else { return };
            drop(room);
            let Some((fetched, credit_used)) = output.next().await else { return };
            // The reader has advanced past these records, so all of them must be sent now.
            let mut pieces = self.answer(fetched, credit_used).into_iter();
            if let Some(first) = pieces.next() {
                permit.send(Ok(first));
            }
            for piece in pieces {
                if self.answers.send(Ok(piece)).await.is_err() {
                    return;
                }
            }
        }
    }

    /// Splits a fetched partition into responses. The last one reports the credit used.
    fn answer(&self, fetched: FetchedPartition, credit_used: u32) -> Vec<v1::FetchStreamResponse> {
        let from = self.wanted.from(&fetched.topic, fetched.partition);
        if fetched.outcome.is_err() {
            // The reader closes a partition after an error.
            self.wanted.forget(fetched.topic.clone(), fetched.partition);
        }
        let partition = fetch::whole(fetched, from, self.format, |error| (self.wire)(error));
        let answer = |piece| v1::FetchStreamResponse { partition: Some(piece), credit_used: 0 };
        let mut answers: Vec<_> =
            pieces(partition, self.bytes_max).into_iter().map(answer).collect();
        if let Some(last) = answers.last_mut() {
            last.credit_used = credit_used;
        }
        answers
    }

    fn refused(&self, error: Error) -> Status {
        refused(error, &self.wire)
    }
}

/// Converts an error to the status that ends the stream.
fn refused(error: Error, wire: impl Fn(Error) -> v1::Error) -> Status {
    let code = crate::error::codes(error.kind).0;
    kontiki_proto::details::status(code, &wire(error))
}

#[cfg(test)]
#[path = "fetch_stream_test.rs"]
mod tests;
