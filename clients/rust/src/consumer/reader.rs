//! The fetch stream to one node, shared by all partitions that are read from that node.
//!
//! One task runs the stream. It reads a response only when the prefetch buffer has room, so a full
//! buffer never blocks it from handling commands. When the stream ends, the task reports where each
//! partition must resume, and exits.
//!
//! A response does not identify the request that opened its partition. If it starts after the
//! expected offset, either the node has skipped offsets (of compacted or aborted records, or of
//! transaction markers), or it was fetched before a seek. Such a gap is accepted only if no earlier
//! position can have responses in flight. Otherwise the task ends the stream, and its partitions
//! resume on a new one, where the gap is unambiguous.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kontiki_proto::v1;
use kontiki_records::{Decompressor, Limits};
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use v1::fetch_stream_request::{Close, Credit, Open, Request};

use super::decode::{self, DecodedRecords};
use super::{ConsumerOptions, Fetched, PartitionKey, PrefetchItem};
use crate::{Client, Error};

/// Capacity of the channel of outgoing stream requests.
const REQUESTS_MAX: usize = 256;
/// Capacity of the command channel of a node's fetch task.
pub(crate) const READER_COMMANDS_MAX: usize = 256;

/// A command from the consumer's background task to a node's fetch task.
#[derive(Debug)]
pub(crate) enum ReaderCommand {
    /// Start fetching a partition at an offset.
    Open { key: PartitionKey, generation: u64, offset: u64 },
    /// Stop fetching a partition and report its next offset.
    Close { key: PartitionKey, generation: u64 },
}

/// An event from a node's fetch task to the consumer's background task.
#[derive(Debug)]
pub(crate) enum ReaderEvent {
    /// The fetch task has stopped reading a partition; `next` is the offset at which to resume.
    PartitionClosed { key: PartitionKey, generation: u64, next: u64, error: Option<Error> },
    /// The task that fetched from the node at `address` has exited.
    Exited { address: Arc<str>, id: u64 },
}

/// Counts the prefetched bytes that the application has consumed. The consumer then lets the node
/// send that many more.
#[derive(Debug, Default)]
pub(crate) struct FreedCredit {
    bytes: AtomicU64,
    wake: Notify,
}

impl FreedCredit {
    pub(crate) fn add(&self, bytes: u32) {
        self.bytes.fetch_add(u64::from(bytes), Ordering::AcqRel);
        self.wake.notify_one();
    }
}

#[derive(Debug, Clone, Copy)]
struct FetchPosition {
    generation: u64,
    next: u64,
    /// Whether the stream may still deliver responses for an earlier position in this partition.
    may_be_stale: bool,
}

/// The reason why a fetch stream ended without an error.
#[derive(Debug)]
enum StreamEnd {
    /// The consumer was dropped.
    Dropped,
    /// The partitions must resume on a new stream.
    Restart,
}

/// The task that runs the fetch stream to one node.
#[derive(Debug)]
pub(crate) struct Reader {
    pub(crate) client: Client,
    pub(crate) address: Arc<str>,
    pub(crate) id: u64,
    pub(crate) options: ConsumerOptions,
    pub(crate) commands: mpsc::Receiver<ReaderCommand>,
    pub(crate) events: mpsc::Sender<ReaderEvent>,
    pub(crate) items: mpsc::Sender<PrefetchItem>,
}

impl Reader {
    /// Runs until the stream breaks or must be replaced, or the consumer is dropped.
    pub(crate) async fn run(mut self) {
        let mut session = FetchSession::new(&self.options);
        let ended = self.serve(&mut session).await;
        let error = match ended {
            Ok(StreamEnd::Dropped) => return,
            Ok(StreamEnd::Restart) => None,
            Err(error) => {
                tracing::debug!(address = %self.address, %error, "fetch stream failed");
                self.client.pool().discard(&self.address);
                Some(error)
            }
        };
        // Process the commands that are still queued, so that the partitions they open are reported
        // as closed too.
        self.commands.close();
        while let Some(command) = self.commands.recv().await {
            // Report closed partitions here: they are no longer in `positions`, so the loop below
            // would miss them.
            if let Some(event) = session.handle_command(command).event
                && self.events.send(event).await.is_err()
            {
                return;
            }
        }
        for (key, FetchPosition { generation, next, .. }) in session.positions {
            let error = error.clone();
            if self
                .events
                .send(ReaderEvent::PartitionClosed { key, generation, next, error })
                .await
                .is_err()
            {
                return;
            }
        }
        let exited = ReaderEvent::Exited { address: self.address.clone(), id: self.id };
        // The send fails only if the consumer was dropped.
        let _ = self.events.send(exited).await;
    }

    async fn serve(&mut self, session: &mut FetchSession) -> Result<StreamEnd, Error> {
        let channel = self.client.channel(&self.address).await?;
        let (requests, outgoing) = mpsc::channel(REQUESTS_MAX);
        // The first request grants the initial credit and selects the format. Batches are cheaper,
        // but the node converts only single records.
        let mut first = FetchSession::grant(self.options.credit_bytes);
        if !channel.conversion.is_active() {
            first.set_format(v1::RecordFormat::Batches);
        }
        let _ = requests.try_send(first);
        let mut log = self.client.log(channel);
        let to_error = |status: tonic::Status| Error::from_status(&status, &self.address);
        let request = tonic::Request::new(ReceiverStream::new(outgoing));
        let opening = log.fetch_stream(request);
        let timeout = std::time::Duration::from_millis(self.client.options().request_timeout_ms);
        let opened = tokio::time::timeout(timeout, opening).await.map_err(|_| {
            let ms = timeout.as_millis();
            let message = format!("{} did not respond within {ms} ms", self.address);
            Error::new(v1::ErrorKind::Unknown, message)
        })?;
        let mut responses = opened.map_err(to_error)?.into_inner();
        let mut slot = None;
        loop {
            let has_capacity = requests.capacity() > 0;
            tokio::select! {
                command = self.commands.recv(), if has_capacity => {
                    let Some(command) = command else { return Ok(StreamEnd::Dropped) };
                    let effects = session.handle_command(command);
                    // `has_capacity` rules out a full channel. A closed one is reported when the
                    // response stream ends.
                    effects.request.into_iter().for_each(|next| drop(requests.try_send(next)));
                    if let Some(event) = effects.event {
                        let _ = self.events.send(event).await;
                    }
                }
                () = session.freed_credit.wake.notified(), if has_capacity => {
                    session.grant_freed().into_iter()
                        .for_each(|credit| drop(requests.try_send(credit)));
                }
                permit = self.items.clone().reserve_owned(), if slot.is_none() => {
                    let Ok(permit) = permit else { return Ok(StreamEnd::Dropped) };
                    slot = Some(permit);
                }
                response = responses.message(), if slot.is_some() => {
                    let Some(response) = response.map_err(to_error)? else {
                        let message = format!("{} closed the fetch stream", self.address);
                        return Err(Error::new(v1::ErrorKind::Unavailable, message));
                    };
                    match session.handle_response(response) {
                        FetchOutput::Item(item) => drop(slot.take().map(|slot| slot.send(*item))),
                        FetchOutput::ReaderEvent(event) => drop(self.events.send(event).await),
                        FetchOutput::Restart => return Ok(StreamEnd::Restart),
                        FetchOutput::Nothing => {}
                    }
                }
            }
        }
    }
}

#[derive(Debug)]
struct CommandEffects {
    request: Option<v1::FetchStreamRequest>,
    event: Option<ReaderEvent>,
}

enum FetchOutput {
    Item(Box<PrefetchItem>),
    ReaderEvent(ReaderEvent),
    /// The response has a gap that may be due to a seek, so the stream must be replaced.
    Restart,
    Nothing,
}

/// The state of a fetch stream. Performs no I/O.
#[derive(Debug)]
struct FetchSession {
    positions: HashMap<PartitionKey, FetchPosition>,
    /// Whether any partition was closed on this stream. A single flag, unlike a set of closed
    /// partitions, needs no size limit, and costs only an occasional extra restart.
    has_closed: bool,
    freed_credit: Arc<FreedCredit>,
    credit_bytes: u32,
    partition_bytes_max: u32,
    limits: Limits,
    decompressor: Decompressor,
}

impl FetchSession {
    fn new(options: &ConsumerOptions) -> Self {
        let limits = Limits {
            batch_bytes_max: 1 << 30,
            decompressed_bytes_max: options.decompressed_bytes_max,
            records_max: i32::MAX as u32,
            headers_max: i32::MAX as u32,
            ..Limits::default()
        };
        Self {
            positions: HashMap::new(),
            has_closed: false,
            freed_credit: Arc::default(),
            credit_bytes: options.credit_bytes,
            partition_bytes_max: options.partition_bytes_max,
            limits,
            decompressor: Decompressor::default(),
        }
    }

    fn grant(bytes: u32) -> v1::FetchStreamRequest {
        let request = Some(Request::Credit(Credit { bytes }));
        v1::FetchStreamRequest {
            request,
            format: v1::RecordFormat::Records.into(),
            ..Default::default()
        }
    }

    /// Returns a request that lets the node send more bytes, once the application has consumed a
    /// quarter of the prefetch window.
    fn grant_freed(&self) -> Option<v1::FetchStreamRequest> {
        let bytes = self.freed_credit.bytes.load(Ordering::Acquire);
        if bytes == 0 || bytes < u64::from(self.credit_bytes / 4) {
            return None;
        }
        self.freed_credit.bytes.fetch_sub(bytes, Ordering::AcqRel);
        Some(Self::grant(u32::try_from(bytes).unwrap_or(u32::MAX)))
    }

    fn handle_command(&mut self, command: ReaderCommand) -> CommandEffects {
        let format = v1::RecordFormat::Records.into();
        match command {
            ReaderCommand::Open { key, generation, offset } => {
                let partition = v1::FetchPartition {
                    topic: key.0.to_string(),
                    partition: key.1,
                    offset,
                    max_bytes: self.partition_bytes_max,
                };
                let may_be_stale = self.has_closed || self.positions.contains_key(&key);
                let position = FetchPosition { generation, next: offset, may_be_stale };
                self.positions.insert(key, position);
                let request = Some(Request::Open(Open { partition: Some(partition) }));
                CommandEffects {
                    request: Some(v1::FetchStreamRequest { request, format, ..Default::default() }),
                    event: None,
                }
            }
            ReaderCommand::Close { key, generation } => {
                let position = self.positions.get(&key).copied();
                let Some(position) = position.filter(|open| open.generation == generation) else {
                    return CommandEffects { request: None, event: None };
                };
                self.close(&key);
                let close = Close { topic: key.0.to_string(), partition: key.1 };
                let request = Some(Request::Close(close));
                let next = position.next;
                let event =
                    Some(ReaderEvent::PartitionClosed { key, generation, next, error: None });
                CommandEffects {
                    request: Some(v1::FetchStreamRequest { request, format, ..Default::default() }),
                    event,
                }
            }
        }
    }

    fn close(&mut self, key: &PartitionKey) {
        self.positions.remove(key);
        self.has_closed = true;
    }

    fn handle_response(&mut self, response: v1::FetchStreamResponse) -> FetchOutput {
        let used = response.credit_used;
        let Some(part) = response.partition else {
            self.freed_credit.add(used);
            return FetchOutput::Nothing;
        };
        let key: PartitionKey = (Arc::from(&part.topic[..]), part.partition);
        let Some(position) = self.positions.get(&key).copied() else {
            // The partition was closed while this response was in flight. Discard it, and return
            // its flow-control credit.
            self.freed_credit.add(used);
            return FetchOutput::Nothing;
        };
        let FetchPosition { generation, next, may_be_stale } = position;
        // A response without data does not show where it starts.
        let only_skips =
            part.batches.is_empty() && part.records.is_empty() && part.next_offset > next;
        let decoded = match part.error {
            Some(error) => Err(error.into()),
            None if part.batches.is_empty() => Ok(decode::select(part.records, next)),
            None => decode::decode(part.batches, next, &self.limits, &mut self.decompressor),
        };
        let DecodedRecords { records, next, gap } = match decoded {
            Ok(decoded) => decoded,
            Err(error) => {
                self.freed_credit.add(used);
                self.close(&key);
                return FetchOutput::ReaderEvent(ReaderEvent::PartitionClosed {
                    key,
                    generation,
                    next,
                    error: Some(error),
                });
            }
        };
        if (gap || only_skips) && may_be_stale {
            return FetchOutput::Restart;
        }
        let next = next.max(part.next_offset);
        let advanced = next > position.next;
        self.positions.insert(key.clone(), FetchPosition { next, ..position });
        if !advanced {
            self.freed_credit.add(used);
            return FetchOutput::Nothing;
        }
        let fetched = Fetched {
            topic: key.0.clone(),
            partition: key.1,
            records,
            high_watermark: part.high_watermark,
            log_start_offset: part.log_start_offset,
            next_offset: next,
        };
        let freed_credit = self.freed_credit.clone();
        FetchOutput::Item(Box::new(PrefetchItem::Fetched {
            fetched,
            generation,
            used,
            freed_credit,
        }))
    }
}

#[cfg(test)]
mod tests;
