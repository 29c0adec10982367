//! `FetchStream`: continuous reading with credit-based flow control.
//!
//! Each stream has one task with two halves: one applies the client's requests, the other sends the
//! fetched records. The reader is polled only when the response channel has capacity, so a client
//! that does not read uses no extra memory.

use std::collections::HashMap;

use futures_util::{Stream, StreamExt};
use kontiki_broker::Error;
use kontiki_broker::fetch::{
    FetchPartition, FetchedPartition, Isolation, ReaderControl, ReaderOutput,
};
use kontiki_gateway::wakeups::absorb_self_wakes;
use kontiki_proto::v1;
use kontiki_proto::v1::fetch_stream_request::Request;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::fetch;
use super::split::split_partition;
use crate::Service;
use crate::call::{Call, Responses};
use crate::conversion::{DeferredResponses, Requests, prepend};

/// Capacity of the response channel: one slot for fetched records, and one for the rejection of an
/// `open` request.
const RESPONSES_MAX: usize = 2;

type ResponseSender = mpsc::Sender<Result<v1::FetchStreamResponse, Status>>;

/// Controls the task that reads records for a fetch stream: opens and closes partitions, and adds
/// credit.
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

/// The source of records for a fetch stream. Yields `None` once the stream's [`Control`] is dropped
/// or the node stops.
trait Output: Send {
    fn next(&mut self) -> impl Future<Output = Option<(FetchedPartition, u32)>> + Send;
}

impl Output for ReaderOutput {
    fn next(&mut self) -> impl Future<Output = Option<(FetchedPartition, u32)>> + Send {
        Self::next(self)
    }
}

/// Reads until the client half-closes the stream, its permissions change, or the node stops.
pub(super) async fn fetch_stream(
    service: &Service,
    requests: Streaming<v1::FetchStreamRequest>,
    call: Call,
) -> Result<DeferredResponses<v1::FetchStreamResponse>, Error> {
    let isolation = super::isolation::from_metadata(&call.metadata)?;
    let conversion = service.conversion(None, &call.metadata).await?;
    let field = |first: &v1::FetchStreamRequest| first.conversion.clone();
    Ok(conversion.on_first_request(service, requests, field, move |service, first, rest, _| {
        let requested = super::isolation::from_field(first.as_ref().map_or(0, |it| it.isolation))?;
        Ok(start(service, prepend(first, rest), requested.unwrap_or(isolation)))
    }))
}

fn start(
    service: Service,
    requests: Requests<v1::FetchStreamRequest>,
    isolation: Isolation,
) -> Responses<v1::FetchStreamResponse> {
    let (responses, receiver) = mpsc::channel(RESPONSES_MAX);
    let (control, output) = service.session.reader(isolation);
    tokio::spawn(absorb_self_wakes(async move {
        let wire = |error| service.wire_error(error);
        let stopped = service.session.stopped();
        let bytes_max = service.options.answer_bytes_max;
        let error_sender = responses.clone();
        let sink = (responses, bytes_max, service.options.decoded_bytes_max);
        tokio::select! {
            biased;
            error = service.session.ended() => {
                // The client may have disconnected.
                let _ = error_sender.send(Err(service.status(error))).await;
            }
            () = serve(requests, (control, output), stopped, wire, sink) => {}
        }
    }));
    ReceiverStream::new(receiver)
}

/// The offset at which the client opened each partition. Records before it are removed from fetched
/// batches. Reads do not advance it, because a read may have begun before the client's latest seek.
#[derive(Debug, Default)]
struct StartOffsets(Mutex<HashMap<(String, u32), u64>>);

impl StartOffsets {
    fn set(&self, partition: &FetchPartition) {
        let key = (partition.topic.clone(), partition.partition);
        self.0.lock().insert(key, partition.offset);
    }

    fn remove(&self, topic: String, partition: u32) {
        self.0.lock().remove(&(topic, partition));
    }

    fn start_offset(&self, topic: &str, partition: u32) -> u64 {
        self.0.lock().get(&(topic.to_owned(), partition)).copied().unwrap_or_default()
    }
}

/// State shared by the request and response halves of a stream.
struct FetchStreamState<W> {
    format: v1::RecordFormat,
    start_offsets: StartOffsets,
    wire: W,
    responses: ResponseSender,
    /// Maximum size of one response.
    bytes_max: usize,
    /// Maximum size of the batches that are decompressed at a time.
    decoded_bytes_max: usize,
}

async fn serve(
    requests: impl Stream<Item = Result<v1::FetchStreamRequest, Status>> + Send,
    (control, output): (impl Control, impl Output),
    stopped: impl Future<Output = ()>,
    wire: impl Fn(Error) -> v1::Error,
    (responses, bytes_max, decoded_bytes_max): (ResponseSender, usize, usize),
) {
    tokio::pin!(requests);
    let first = tokio::select! {
        () = responses.closed() => return,
        () = stopped => Err(end_status(Error::stopping(), &wire)),
        first = requests.next() => match first {
            None => return,
            Some(first) => first,
        },
    };
    let format = first.and_then(|first| {
        let format = fetch::parse_format(first.format).map_err(|error| end_status(error, &wire))?;
        Ok((format, first.request))
    });
    let (format, first) = match format {
        Ok(parsed) => parsed,
        Err(status) => {
            let _ = responses.send(Err(status)).await;
            return;
        }
    };
    let state = FetchStreamState {
        format,
        start_offsets: StartOffsets::default(),
        wire,
        responses,
        bytes_max,
        decoded_bytes_max,
    };
    let end = state.run(first, requests, control, output).await;
    if let Err(status) = end {
        // The client may have disconnected.
        let _ = state.responses.send(Err(status)).await;
    }
}

impl<W: Fn(Error) -> v1::Error> FetchStreamState<W> {
    async fn run(
        &self,
        first: Option<Request>,
        requests: impl Stream<Item = Result<v1::FetchStreamRequest, Status>> + Send,
        control: impl Control,
        output: impl Output,
    ) -> Result<(), Status> {
        let applied = self.apply_requests(first, requests, control);
        let sent = self.send(output);
        tokio::pin!(applied, sent);
        tokio::select! {
            () = self.responses.closed() => Ok(()),
            // Records stop while the client is still connected only if the node is shutting down.
            () = &mut sent => Err(end_status(Error::stopping(), &self.wire)),
            applied = &mut applied => {
                applied?;
                // The client half-closed the stream: send the records that were already read.
                tokio::select! {
                    () = self.responses.closed() => {}
                    () = sent => {}
                }
                Ok(())
            }
        }
    }

    /// Applies the client's requests until it half-closes the stream.
    async fn apply_requests(
        &self,
        first: Option<Request>,
        requests: impl Stream<Item = Result<v1::FetchStreamRequest, Status>> + Send,
        control: impl Control,
    ) -> Result<(), Status> {
        // `first` is `None` if the stream's first message only set the record format.
        if let Some(first) = first {
            self.apply_request(first, &control).await?;
        }
        tokio::pin!(requests);
        while let Some(request) = requests.next().await {
            let v1::FetchStreamRequest { format, request, isolation, conversion } = request?;
            if isolation != 0 || conversion.is_some() {
                let field = if isolation == 0 { "conversion" } else { "isolation" };
                let expected = "no value after the first message";
                return Err(self.end_status(Error::invalid(field, "set", expected)));
            }
            if format != 0 && format != i32::from(self.format) {
                let expected = "the format of the first message, or no value";
                return Err(self.end_status(Error::invalid("format", format, expected)));
            }
            let Some(request) = request else {
                let expected = "open, close or credit";
                return Err(self.end_status(Error::invalid("request", "absent", expected)));
            };
            self.apply_request(request, &control).await?;
        }
        Ok(())
    }

    async fn apply_request(&self, request: Request, control: &impl Control) -> Result<(), Status> {
        match request {
            Request::Open(open) => {
                let Some(requested) = open.partition else {
                    let error = Error::invalid("open.partition", "absent", "a partition");
                    return Err(self.end_status(error));
                };
                let partition = fetch::parse_partition("open.partition.topic", requested)
                    .map_err(|error| self.end_status(error))?;
                let key = (partition.topic.clone(), partition.partition);
                // Set the start offset before opening the partition, because records may arrive
                // immediately.
                self.start_offsets.set(&partition);
                if let Err(error) = control.open(partition) {
                    self.reject_partition(key, error).await;
                }
            }
            Request::Close(close) => {
                control.close(&close.topic, close.partition);
                self.start_offsets.remove(close.topic, close.partition);
            }
            Request::Credit(credit) => {
                control.credit(credit.bytes).map_err(|error| self.end_status(error))?;
            }
        }
        Ok(())
    }

    async fn reject_partition(&self, (topic, partition): (String, u32), error: Error) {
        self.start_offsets.remove(topic.clone(), partition);
        let error = Some((self.wire)(error));
        let rejected = v1::FetchedPartition { topic, partition, error, ..Default::default() };
        let response = v1::FetchStreamResponse { partition: Some(rejected), credit_used: 0 };
        // A failed send means that the client has disconnected, which `run` detects and handles.
        let _ = self.responses.send(Ok(response)).await;
    }

    /// Sends fetched records to the client until `output` ends or the client disconnects.
    async fn send(&self, mut output: impl Output) {
        // The batches of the last read that are not decoded yet.
        let mut rest = None;
        // Read more records only when the response channel is empty.
        while let Ok(mut permits) = self.responses.reserve_many(RESPONSES_MAX).await {
            let Some(permit) = permits.next() else { return };
            drop(permits);
            let read = if rest.is_some() { rest.take() } else { output.next().await };
            let Some((fetched, credit_used)) = read else { return };
            // Send all these records, even if that takes several responses: they will not be read
            // again.
            let (parts, remaining) = self.split_responses(fetched, credit_used);
            rest = remaining.map(|remaining| (remaining, credit_used));
            let mut parts = parts.into_iter();
            if let Some(first) = parts.next() {
                permit.send(Ok(first));
            }
            for part in parts {
                if self.responses.send(Ok(part)).await.is_err() {
                    return;
                }
            }
        }
    }

    /// Splits a fetched partition into responses, and the batches that must be decoded later. The
    /// last response of a read reports the credit used.
    fn split_responses(
        &self,
        fetched: FetchedPartition,
        credit_used: u32,
    ) -> (Vec<v1::FetchStreamResponse>, Option<FetchedPartition>) {
        let from = self.start_offsets.start_offset(&fetched.topic, fetched.partition);
        if fetched.outcome.is_err() {
            // An error closes the partition on this stream, so forget its start offset.
            self.start_offsets.remove(fetched.topic.clone(), fetched.partition);
        }
        let (partition, rest) =
            fetch::stream_result(fetched, from, self.format, self.decoded_bytes_max, &self.wire);
        let response = |part| v1::FetchStreamResponse { partition: Some(part), credit_used: 0 };
        let mut responses: Vec<_> =
            split_partition(partition, self.bytes_max).into_iter().map(response).collect();
        if let Some(last) = responses.last_mut().filter(|_| rest.is_none()) {
            last.credit_used = credit_used;
        }
        (responses, rest)
    }

    fn end_status(&self, error: Error) -> Status {
        end_status(error, &self.wire)
    }
}

/// Converts an error to the status that ends the stream.
fn end_status(error: Error, wire: impl Fn(Error) -> v1::Error) -> Status {
    let code = crate::error::codes(error.kind).0;
    kontiki_proto::details::status(code, &wire(error))
}

#[cfg(test)]
mod tests;
