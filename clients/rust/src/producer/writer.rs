//! The partition writer: one task for each partition that the producer writes to.
//!
//! It takes due batches, assigns their sequence numbers, and keeps up to `in_flight_max` of them in
//! flight on the stream to the partition's leader. [`Pipeline`] decides on ordering and retries;
//! this module adds the timers and connections.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use kontiki_proto::v1;
use kontiki_records::{Batch, Limits, Producer as RecordsProducer};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::accumulator::{Accumulator, PendingBatch};
use super::delivery::{BatchPromise, Delivered};
use super::pipeline::{
    AttemptResult, BatchId, BatchOutcome, FinishedBatch, Pipeline, PipelineStep,
};
use super::produce_stream::Job;
use super::route::Router;
use super::topic::Topic;
use super::{ProducerCore, response};
use crate::Error;
use crate::backoff::Backoff;
use crate::request_stream::GRACE;

/// Time without a response after which the writer checks whether the leader has changed.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(2);
/// Interval between further leader checks while the node remains unresponsive.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout for looking up metadata or getting a new producer epoch. The partition sends nothing
/// meanwhile.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// State shared by the producer and a partition's writer task.
#[derive(Debug)]
pub(crate) struct WriterShared {
    pub(crate) partition: u32,
    accumulator: Mutex<Accumulator>,
    wake: Notify,
}

impl WriterShared {
    pub(crate) fn new(partition: u32, core: &ProducerCore) -> Self {
        let options = &core.options;
        let linger = Duration::from_millis(options.linger_ms);
        let (limits, buffer) = (core.limits, core.buffer.clone());
        let accumulator = Accumulator::new(partition, limits, options.batch_bytes, linger, buffer);
        Self { partition, accumulator: Mutex::new(accumulator), wake: Notify::new() }
    }

    pub(crate) fn accumulator(&self) -> MutexGuard<'_, Accumulator> {
        self.accumulator.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wakes the writer task.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }
}

/// An encoded batch and its retry state.
#[derive(Debug)]
struct EncodedBatch {
    records: u32,
    bytes: Bytes,
    promise: BatchPromise,
    deadline: Instant,
    /// The number of NOT_FOUND errors for this batch.
    not_found: u32,
    last_error: Option<Error>,
}

type KeyedResult = (u64, Result<v1::ProduceResult, Error>);

/// The task that sends the batches of one partition.
pub(crate) struct PartitionWriter {
    core: Arc<ProducerCore>,
    topic: Arc<Topic>,
    shared: Arc<WriterShared>,
    pipeline: Pipeline<EncodedBatch>,
    responses: FuturesUnordered<BoxFuture<'static, KeyedResult>>,
    router: Router,
    backoff: Backoff,
    /// The retry delay that the last error suggested.
    retry_after_ms: u32,
    /// When to check whether the partition's leader has changed, if no response arrives before
    /// then.
    check_at: Instant,
}

impl PartitionWriter {
    pub(crate) async fn new(
        core: Arc<ProducerCore>,
        topic: Arc<Topic>,
        shared: Arc<WriterShared>,
    ) -> Self {
        let producer = match &core.identity {
            Some(identity) => Some(identity.newest().await),
            None => None,
        };
        let pipeline = Pipeline::new(core.options.in_flight_max, producer);
        let router = Router::new(topic.name.clone(), shared.partition);
        let backoff = Backoff::new(core.client.options());
        let responses = FuturesUnordered::new();
        Self {
            core,
            topic,
            shared,
            pipeline,
            responses,
            router,
            backoff,
            retry_after_ms: 0,
            check_at: Instant::now(),
        }
    }

    /// Runs until the producer is closed and every record has an outcome.
    pub(crate) async fn run(mut self) {
        loop {
            self.expire();
            match self.pipeline.step() {
                PipelineStep::Send => self.send_due().await,
                PipelineStep::Drain => {}
                PipelineStep::Resume => {
                    self.find_leader().await;
                    continue;
                }
                PipelineStep::NewEpoch if self.has_work() => {
                    self.bump_epoch().await;
                    continue;
                }
                PipelineStep::NewEpoch => {}
                PipelineStep::Stop => return self.stop().await,
            }
            if self.is_done() {
                return;
            }
            self.wait().await;
        }
    }

    fn has_work(&self) -> bool {
        !self.pipeline.is_empty() || !self.shared.accumulator().is_empty()
    }

    /// Whether the producer is closed and this partition has no records left to send. If so,
    /// further records are rejected.
    fn is_done(&self) -> bool {
        if !self.core.is_closing() || !self.pipeline.is_empty() {
            return false;
        }
        let mut accumulator = self.shared.accumulator();
        accumulator.seal();
        if accumulator.is_empty() {
            accumulator.close(Error::closed());
            return true;
        }
        drop(accumulator);
        self.shared.wake();
        false
    }

    /// Waits for a response, a new record or a timer, whichever comes first.
    async fn wait(&mut self) {
        let timer = match self.pipeline.step() {
            PipelineStep::Send => self.next_timer(),
            PipelineStep::Drain => None,
            // The writer can take these steps immediately, so do not wait.
            PipelineStep::Resume | PipelineStep::Stop => return,
            PipelineStep::NewEpoch if self.has_work() => return,
            PipelineStep::NewEpoch => None,
        };
        let has_in_flight = !self.responses.is_empty();
        let check_at = has_in_flight.then_some(self.check_at);
        let next = timer.into_iter().chain(check_at).min();
        let at = next.unwrap_or_else(Instant::now);
        tokio::select! {
            Some((key, result)) = self.responses.next(), if has_in_flight => {
                self.check_at = Instant::now() + UNRESPONSIVE_AFTER;
                self.handle_result(key, result);
            }
            () = self.shared.wake.notified() => {}
            () = tokio::time::sleep_until(at), if next.is_some() => {}
        }
        if has_in_flight && self.check_at <= Instant::now() {
            self.check_leader();
        }
    }

    /// Checks whether an unresponsive node is still the leader. If not, gives up on its pending
    /// responses, because the connection to a frozen node can look alive for a long time.
    fn check_leader(&mut self) {
        self.check_at = Instant::now() + RECHECK_INTERVAL;
        let client = &self.core.client;
        if self.core.options.idempotent && self.router.has_new_leader(client) {
            self.responses.clear();
            let message = "the node stopped responding and is no longer the leader";
            for key in self.pipeline.keys_in_flight() {
                self.handle_result(key, Err(Error::new(v1::ErrorKind::Unknown, message)));
            }
        } else {
            // Avoid the unresponsive node. Its address may be unknown here, because a failed
            // request clears it.
            if let Some(address) = self.router.selected_address() {
                client.cache().avoid(address);
            }
            client.refresh_soon(&self.topic.name);
        }
    }

    fn next_timer(&self) -> Option<Instant> {
        let accumulator = self.shared.accumulator();
        let due = if self.pipeline.has_capacity() && !self.router.is_switching() {
            accumulator.due_at(self.pipeline.is_empty())
        } else {
            None
        };
        let overdue = accumulator.oldest().map(|oldest| oldest + self.core.delivery_timeout);
        due.into_iter().chain(overdue).min()
    }

    /// Sends batches up to the in-flight limit: retries first, then new batches.
    async fn send_due(&mut self) {
        let in_flight = self.pipeline.in_flight();
        if !self.router.choose(&self.core.client, in_flight) {
            return;
        }
        self.send_pending().await;
        while self.pipeline.has_capacity() {
            let idle = self.pipeline.is_empty();
            let pending = self.shared.accumulator().take(Instant::now(), idle);
            let Some(pending) = pending else { return };
            self.topic.on_batch_closed(self.shared.partition, &self.core.client);
            self.admit(pending);
            self.send_pending().await;
        }
    }

    /// Encodes a batch with the next sequence number and adds it to the pipeline.
    fn admit(&mut self, pending: PendingBatch) {
        let PendingBatch { mut builder, promise, opened_at } = pending;
        let records = builder.len();
        let producer = self.pipeline.next_batch_id().map(records_producer);
        let batch = match builder.finish(self.core.options.compression, producer) {
            Ok(batch) => batch,
            Err(error) => return promise.complete(Err(error.into())),
        };
        self.shared.accumulator().recycle(builder);
        let deadline = opened_at + self.core.delivery_timeout;
        let bytes = batch.into_bytes();
        let encoded =
            EncodedBatch { records, bytes, promise, deadline, not_found: 0, last_error: None };
        self.pipeline.admit(records, deadline, encoded);
    }

    async fn send_pending(&mut self) {
        let request_timeout = Duration::from_millis(self.core.client.options().request_timeout_ms);
        while let Some((key, encoded)) = self.pipeline.send_next() {
            let remaining = encoded.deadline.saturating_duration_since(Instant::now());
            let timeout = remaining.clamp(Duration::from_millis(10), request_timeout);
            let (address, routing) = self.router.current();
            let request = v1::ProduceRequest {
                correlation_id: 0,
                acks: self.core.options.acks.to_proto().into(),
                timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
                routing: routing.into(),
                partitions: vec![v1::PartitionRecords {
                    topic: self.topic.name.to_string(),
                    partition: self.shared.partition,
                    data: Some(v1::partition_records::Data::Batch(encoded.bytes.clone())),
                }],
            };
            if self.responses.is_empty() {
                self.check_at = Instant::now() + UNRESPONSIVE_AFTER;
            }
            let (response_tx, response_rx) = oneshot::channel();
            let stream = self.core.stream_to(&address);
            let sent = stream.send(Job { request, response_tx, permit: () }).await.is_ok();
            self.responses.push(Box::pin(async move {
                let lost = || {
                    Error::new(
                        v1::ErrorKind::Unknown,
                        "connection closed before a response arrived",
                    )
                };
                let result = match tokio::time::timeout(timeout + GRACE, response_rx).await {
                    Ok(Ok(result)) => result,
                    Ok(Err(_)) if !sent => {
                        Err(Error { kind: v1::ErrorKind::Unavailable, ..lost() })
                    }
                    Ok(Err(_)) => Err(lost()),
                    Err(_) => Err(Error::new(
                        v1::ErrorKind::Unknown,
                        format!("{address} did not respond within {} ms", timeout.as_millis()),
                    )),
                };
                (key, result)
            }));
        }
    }

    /// Handles the result of one produce attempt.
    fn handle_result(&mut self, key: u64, result: Result<v1::ProduceResult, Error>) {
        let outcome = response::outcome(self.shared.partition, result);
        let Some(encoded) = self.pipeline.in_flight_mut(key) else { return };
        let verdict = response::classify(&outcome, encoded.not_found, self.core.options.idempotent);
        match &outcome {
            Ok(_) => self.backoff.reset(),
            Err(error) => {
                encoded.not_found += u32::from(error.kind == v1::ErrorKind::NotFound);
                encoded.last_error = Some(error.clone());
                self.retry_after_ms = error.retry_after_ms;
                self.router.on_failure(&self.core.client, error);
                tracing::debug!(topic = %self.topic.name, partition = self.shared.partition,
                    %error, ?verdict, "produce request failed");
            }
        }
        if verdict == AttemptResult::Fenced {
            self.core.fence(outcome.as_ref().err());
        }
        if let Some(finished) = self.pipeline.on_result(key, verdict) {
            let records = finished.payload.records as usize;
            self.shared.accumulator().on_completed(Instant::now(), records);
            complete_batch(finished, outcome.ok());
        }
    }

    /// Fails the batches whose delivery timeout has expired, including unsent ones.
    fn expire(&mut self) {
        let now = Instant::now();
        self.pipeline.expire(now).into_iter().for_each(|finished| complete_batch(finished, None));
        let Some(cutoff) = now.checked_sub(self.core.delivery_timeout) else { return };
        loop {
            let Some(overdue) = self.shared.accumulator().take_older(cutoff) else { return };
            let ms = self.core.delivery_timeout.as_millis();
            let message = format!(
                "record was not sent: {}/{} accepted no records for {ms} ms (delivery_timeout_ms)",
                self.topic.name, self.shared.partition
            );
            overdue.promise.complete(Err(Error::new(v1::ErrorKind::Unavailable, message)));
        }
    }

    /// Backs off after a failure, then looks up the partition's leader if it is unknown.
    async fn find_leader(&mut self) {
        if !self.pipeline.is_empty() {
            self.back_off().await;
        }
        let client = &self.core.client;
        if self.router.needs_metadata(client) {
            let lookup =
                tokio::time::timeout(LOOKUP_TIMEOUT, client.refresh(&self.topic.name)).await;
            if lookup.is_err() {
                // The first known node did not answer the metadata request, so try other nodes
                // first next time.
                client.cache().candidates().first().inspect(|first| client.cache().avoid(first));
            }
        }
        self.pipeline.resume();
    }

    async fn back_off(&mut self) {
        let delay = self.backoff.next(self.retry_after_ms);
        self.retry_after_ms = 0;
        let end = Instant::now() + delay;
        let end = self.pipeline.next_deadline().map_or(end, |deadline| deadline.min(end));
        tokio::time::sleep_until(end).await;
    }

    async fn bump_epoch(&mut self) {
        let identity =
            self.core.identity.as_ref().expect("only idempotent producers change epochs");
        let used = self.pipeline.next_batch_id().expect("only idempotent producers change epochs");
        let used = (used.producer_id, used.epoch);
        let newer = identity.newer_than(used, &self.core.client);
        match tokio::time::timeout(LOOKUP_TIMEOUT, newer).await {
            Ok(Ok(newer)) => {
                let finished = self.pipeline.restart(newer, |encoded, batch_id| {
                    encoded.bytes = with_batch_id(&encoded.bytes, batch_id);
                });
                finished.into_iter().for_each(|finished| complete_batch(finished, None));
            }
            Ok(Err(error)) => {
                tracing::debug!(topic = %self.topic.name, %error, "failed to get a new producer \
                     epoch");
                self.back_off().await;
            }
            Err(_) => self.back_off().await,
        }
    }

    /// Fails all remaining batches after the producer was fenced.
    async fn stop(mut self) {
        while let Some((key, result)) = self.responses.next().await {
            self.handle_result(key, result);
        }
        let error = self.core.fenced().unwrap_or_else(Error::closed);
        let fail = |promise: BatchPromise, outcome| {
            let error = error.clone();
            let unknown = outcome == BatchOutcome::Unknown;
            promise.complete(Err(if unknown { error.after_unknown() } else { error }));
        };
        for FinishedBatch { payload, outcome } in self.pipeline.stop() {
            fail(payload.promise, outcome);
        }
        let mut accumulator = self.shared.accumulator();
        accumulator.close(error.clone());
        accumulator.seal();
        while let Some(pending) = accumulator.take(Instant::now(), true) {
            fail(pending.promise, BatchOutcome::Failed);
        }
    }
}

/// Resolves the deliveries of a finished batch.
fn complete_batch(finished: FinishedBatch<EncodedBatch>, delivered: Option<Delivered>) {
    let FinishedBatch { payload: EncodedBatch { promise, last_error, .. }, outcome } = finished;
    let last_error = last_error.unwrap_or_else(|| {
        Error::new(v1::ErrorKind::Unavailable, "records expired before they were sent")
    });
    promise.complete(match (outcome, delivered) {
        (BatchOutcome::Stored, Some(delivered)) => Ok(delivered),
        (BatchOutcome::Stored | BatchOutcome::Unknown, _) if last_error.is_retriable() => {
            let message = format!(
                "outcome unknown: the records may have been stored; last error: {}",
                last_error.message
            );
            Err(Error { kind: v1::ErrorKind::Unknown, message, ..last_error })
        }
        (BatchOutcome::Stored | BatchOutcome::Unknown, _) => Err(last_error.after_unknown()),
        (BatchOutcome::Failed, _) => Err(last_error),
    });
}

fn records_producer(batch_id: BatchId) -> RecordsProducer {
    RecordsProducer {
        id: i64::try_from(batch_id.producer_id).unwrap_or(i64::MAX),
        epoch: i16::try_from(batch_id.epoch).unwrap_or(i16::MAX),
        base_sequence: i32::try_from(batch_id.sequence).unwrap_or(0),
    }
}

/// Returns a copy of a batch with a new producer id, epoch and sequence number, and a new checksum.
fn with_batch_id(bytes: &Bytes, batch_id: BatchId) -> Bytes {
    let limits = Limits { batch_bytes_max: u32::MAX, records_max: u32::MAX, ..Limits::default() };
    let batch = Batch::from_verified(bytes.clone(), &limits);
    let mut header = *batch.expect("this producer encoded the batch").header();
    header.producer = Some(records_producer(batch_id));
    let mut changed = BytesMut::from(&bytes[..]);
    let front = header.encode();
    changed[..front.len()].copy_from_slice(&front);
    let changed = Batch::from_verified(changed.freeze(), &limits);
    // Set the max timestamp to its current value, only because that recomputes the checksum.
    changed
        .expect("only the producer fields changed")
        .with_max_timestamp(header.max_timestamp)
        .into_bytes()
}

#[cfg(test)]
mod tests {
    use kontiki_records::{BatchBuilder, Compression};

    use super::*;
    use crate::producer::accumulator::RecordFields;
    use crate::{Client, Connect, Connecting, Options, Producer, ProducerOptions};

    #[derive(Debug)]
    struct Unresponsive;

    impl Connect for Unresponsive {
        fn connect(&self, _: tonic::transport::Endpoint) -> Connecting {
            Box::pin(std::future::pending())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_older_batch_completes_after_a_leader_check_without_a_selected_node() {
        let options = Options { bootstrap: vec!["node:1".to_owned()], ..Options::default() };
        let client = Client::with_connect(options, Arc::new(Unresponsive)).unwrap();
        let options = ProducerOptions { idempotent: false, ..ProducerOptions::default() };
        let producer = Producer::new(client, options).await.unwrap();
        let core = Arc::clone(&producer.inner.core);
        let shared = Arc::new(WriterShared::new(0, &core));
        let topic = Arc::new(Topic::new("t".into(), 1, 0));
        let mut writer = PartitionWriter::new(core, topic, Arc::clone(&shared)).await;
        let mut deliveries = Vec::new();
        for _ in 0..2 {
            let record = RecordFields { timestamp_ms: 0, key: None, value: None, headers: &[] };
            deliveries.push(shared.accumulator().push(Instant::now(), record).unwrap().delivery);
            shared.accumulator().seal();
            writer.send_due().await;
        }
        let [older, newer] = writer.pipeline.keys_in_flight()[..] else { panic!("two are sent") };

        writer.handle_result(newer, Err(Error::new(v1::ErrorKind::Unavailable, "stopping")));
        assert_eq!(writer.router.selected_address(), None);
        writer.check_leader();
        writer.handle_result(older, Ok(v1::ProduceResult::default()));
        deliveries.remove(0).await.unwrap();
    }

    #[test]
    fn a_renumbered_batch_is_valid_and_otherwise_unchanged() {
        let mut builder = BatchBuilder::new(Limits::default());
        builder.push(5, Some(b"k"), Some(b"v"), &[]).unwrap();
        builder.push(9, None, Some(b"w"), &[]).unwrap();
        let old = BatchId { producer_id: 1, epoch: 2, sequence: 30 };
        let batch = builder.finish(Compression::None, Some(records_producer(old))).unwrap();
        let new = BatchId { producer_id: 1, epoch: 3, sequence: 0 };
        let changed = Batch::parse(with_batch_id(batch.bytes(), new), &Limits::default()).unwrap();
        assert_eq!(changed.header().producer, Some(records_producer(new)));
        assert_eq!(changed.encoded_records(), batch.encoded_records());
        assert_eq!(changed.header().max_timestamp, 9);
    }
}
