//! Tests of a fetch stream, with a fake client and a fake reader.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kontiki_broker::fetch::FetchedRecords;
use kontiki_proto::v1::fetch_stream_request::{Close, Credit, Open};
use kontiki_records::{BatchBuilder, Compression, Limits};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::Code;

use super::*;

/// Maximum response size.
const RESPONSE_BYTES: usize = 4 << 10;
/// Maximum size of the batches that are decompressed at a time.
const DECODED_BYTES: usize = 1 << 10;

type Read = (FetchedPartition, u32);

/// A test double that records which partitions a fetch stream opens and closes. Opening the topic
/// "refused" fails.
struct FakeControl {
    calls: Arc<Mutex<Vec<String>>>,
    /// Never used; holding this sender keeps the channel of fetched records open.
    _output: mpsc::Sender<Read>,
}

impl Control for FakeControl {
    fn open(&self, partition: FetchPartition) -> Result<(), Error> {
        let FetchPartition { topic, partition, offset, .. } = partition;
        self.calls.lock().push(format!("open {topic}/{partition} at {offset}"));
        if topic == "refused" { Err(Error::unknown_topic(&topic)) } else { Ok(()) }
    }

    fn close(&self, topic: &str, partition: u32) {
        self.calls.lock().push(format!("close {topic}/{partition}"));
    }

    fn credit(&self, bytes: u32) -> Result<(), Error> {
        self.calls.lock().push(format!("credit {bytes}"));
        if bytes > 100 { Err(Error::invalid("credit", bytes, "less")) } else { Ok(()) }
    }
}

struct FakeOutput {
    reads: mpsc::Receiver<Read>,
    taken: Arc<AtomicUsize>,
}

impl Output for FakeOutput {
    async fn next(&mut self) -> Option<Read> {
        let read = self.reads.recv().await?;
        self.taken.fetch_add(1, Ordering::SeqCst);
        Some(read)
    }
}

struct Fixture {
    requests: mpsc::Sender<Result<v1::FetchStreamRequest, Status>>,
    responses: mpsc::Receiver<Result<v1::FetchStreamResponse, Status>>,
    reads: mpsc::WeakSender<Read>,
    calls: Arc<Mutex<Vec<String>>>,
    taken: Arc<AtomicUsize>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

fn fixture() -> Fixture {
    let (requests, received) = mpsc::channel(100);
    let (sender, responses) = mpsc::channel(RESPONSES_MAX);
    let (output, reads) = mpsc::channel(100);
    let (stop, stopped) = oneshot::channel();
    let calls: Arc<Mutex<Vec<String>>> = Arc::default();
    let taken: Arc<AtomicUsize> = Arc::default();
    let weak = output.downgrade();
    let control = FakeControl { calls: Arc::clone(&calls), _output: output };
    let source = FakeOutput { reads, taken: Arc::clone(&taken) };
    let task = tokio::spawn(async move {
        let stopped = async { stopped.await.expect("the fixture is alive") };
        let wire = |error| crate::error::to_wire(error, |_| None);
        let requests = ReceiverStream::new(received);
        serve(requests, (control, source), stopped, wire, (sender, RESPONSE_BYTES, DECODED_BYTES))
            .await;
    });
    Fixture { requests, responses, reads: weak, calls, taken, stop, task }
}

impl Fixture {
    async fn send_request(&self, format: i32, request: Option<Request>) {
        let request = v1::FetchStreamRequest { format, request, ..Default::default() };
        self.requests.send(Ok(request)).await.expect("the stream is open");
    }

    async fn open(&self, format: v1::RecordFormat, topic: &str, offset: u64) {
        let topic = topic.to_owned();
        let partition = Some(v1::FetchPartition { topic, partition: 1, offset, max_bytes: 0 });
        self.send_request(format.into(), Some(Request::Open(Open { partition }))).await;
    }

    /// Makes the fake partition reader return a batch of `count` records, starting at offset
    /// `base`.
    async fn read(&self, base: i64, count: i64) {
        let mut builder = BatchBuilder::new(Limits::default());
        for number in 0..count {
            builder.push(number, None, Some(b"v"), &[]).expect("within limits");
        }
        let batch = builder.finish(Compression::None, None).expect("not empty").at(base, 1);
        let batches = vec![batch.into_bytes()];
        let next_offset = (base + count).cast_unsigned();
        let outcome = Ok(FetchedRecords { batches, next_offset, ..FetchedRecords::default() });
        self.deliver(FetchedPartition { topic: "t".to_owned(), partition: 1, outcome }).await;
    }

    async fn deliver(&self, fetched: FetchedPartition) {
        let reads = self.reads.upgrade().expect("the control half is alive");
        reads.send((fetched, 10)).await.expect("the output is open");
    }

    async fn next_partition(&mut self) -> v1::FetchedPartition {
        let response = self.responses.recv().await.expect("a response").expect("not an error");
        response.partition.expect("the partition is set")
    }

    async fn final_status(&mut self) -> Status {
        let end = tokio::time::timeout(Duration::from_secs(60), self.responses.recv()).await;
        end.expect("the stream ends").expect("a status").expect_err("the stream ends")
    }

    /// Waits until all tasks are idle: paused time advances only then.
    async fn wait_idle(&self) {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }

    fn half_close(&mut self) {
        let (other, _) = mpsc::channel(1);
        drop(std::mem::replace(&mut self.requests, other));
    }

    fn calls(&self) -> Vec<String> {
        self.calls.lock().clone()
    }
}

fn offsets(fetched: &v1::FetchedPartition) -> Vec<u64> {
    fetched.records.iter().map(|record| record.offset).collect()
}

const RECORDS: v1::RecordFormat = v1::RecordFormat::Records;
const BATCHES: v1::RecordFormat = v1::RecordFormat::Batches;

#[tokio::test(start_paused = true)]
async fn client_requests_are_passed_to_the_reader() {
    let fixture = fixture();
    fixture.open(RECORDS, "t", 5).await;
    fixture.send_request(0, Some(Request::Credit(Credit { bytes: 100 }))).await;
    let close = Close { topic: "t".to_owned(), partition: 1 };
    fixture.send_request(0, Some(Request::Close(close))).await;
    fixture.wait_idle().await;
    assert_eq!(fixture.calls(), ["open t/1 at 5", "credit 100", "close t/1"]);
}

#[tokio::test(start_paused = true)]
async fn records_start_at_the_offset_that_was_opened() {
    let mut fixture = fixture();
    fixture.open(RECORDS, "t", 7).await;
    fixture.wait_idle().await;
    fixture.read(5, 4).await;
    assert_eq!(offsets(&fixture.next_partition().await), [7, 8]);
    fixture.read(9, 2).await;
    assert_eq!(offsets(&fixture.next_partition().await), [9, 10]);
    // Seek back to offset 2. Records that were already being read still arrive, followed by those
    // from offset 2.
    fixture.open(RECORDS, "t", 2).await;
    fixture.wait_idle().await;
    fixture.read(11, 1).await;
    assert_eq!(offsets(&fixture.next_partition().await), [11]);
    fixture.read(0, 4).await;
    assert_eq!(offsets(&fixture.next_partition().await), [2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_read_is_decompressed_in_parts() {
    let mut fixture = fixture();
    fixture.open(RECORDS, "t", 0).await;
    let batch = |base| {
        let mut builder = BatchBuilder::new(Limits::default());
        builder.push(1, None, Some(&[0; 400]), &[]).expect("within limits");
        builder.finish(Compression::Zstd, None).expect("not empty").at(base, 1).into_bytes()
    };
    let batches = (0..5).map(batch).collect();
    let found = FetchedRecords { batches, next_offset: 6, high_watermark: 9, ..Default::default() };
    let fetched = FetchedPartition { topic: "t".to_owned(), partition: 1, outcome: Ok(found) };
    fixture.deliver(fetched).await;
    for expected in [(vec![0, 1], 2, 0), (vec![2, 3], 4, 0), (vec![4], 6, 10)] {
        let response = fixture.responses.recv().await.expect("a response").expect("not an error");
        let part = response.partition.expect("the partition is set");
        assert_eq!((offsets(&part), part.next_offset, response.credit_used), expected);
        assert_eq!((part.topic.as_str(), part.partition, part.high_watermark), ("t", 1, 9));
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_message_sets_the_format() {
    let mut fixture = fixture();
    fixture.send_request(BATCHES.into(), None).await;
    fixture.open(RECORDS, "t", 1).await;
    fixture.wait_idle().await;
    fixture.read(0, 3).await;
    let response = fixture.next_partition().await;
    assert_eq!((response.batches.len(), response.records.len(), response.next_offset), (1, 0, 3));
    fixture.open(BATCHES, "t", 1).await;
    fixture.wait_idle().await;
    assert_eq!(fixture.calls().len(), 2, "the same format may be repeated");
}

#[tokio::test(start_paused = true)]
async fn another_format_later_ends_the_stream() {
    let mut fixture = fixture();
    fixture.open(RECORDS, "t", 1).await;
    fixture.open(BATCHES, "t", 1).await;
    let status = fixture.final_status().await;
    assert_eq!(status.code(), Code::InvalidArgument);
    assert!(status.message().starts_with("format is 1"), "{}", status.message());
}

#[tokio::test(start_paused = true)]
async fn an_invalid_request_ends_the_stream() {
    let nothing = None;
    let no_partition = Some(Request::Open(Open { partition: None }));
    let no_topic = Some(Request::Open(Open { partition: Some(v1::FetchPartition::default()) }));
    let too_much = Some(Request::Credit(Credit { bytes: 101 }));
    for (request, field) in [
        (nothing, "request is absent"),
        (no_partition, "open.partition is absent"),
        (no_topic, "open.partition.topic is empty"),
        (too_much, "credit is 101"),
    ] {
        let mut fixture = fixture();
        fixture.open(RECORDS, "t", 0).await;
        fixture.send_request(0, request).await;
        let status = fixture.final_status().await;
        assert_eq!(status.code(), Code::InvalidArgument);
        assert!(status.message().starts_with(field), "{}", status.message());
        assert!(fixture.responses.recv().await.is_none());
    }
    let mut fixture = fixture();
    fixture.send_request(5, None).await;
    assert!(fixture.final_status().await.message().starts_with("format is 5"));
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_cannot_be_opened_does_not_end_the_stream() {
    let mut fixture = fixture();
    fixture.open(RECORDS, "refused", 0).await;
    let response = fixture.next_partition().await;
    assert_eq!(response.topic, "refused");
    assert_eq!(response.error.expect("an error").kind(), v1::ErrorKind::NotFound);
    fixture.open(RECORDS, "t", 0).await;
    fixture.wait_idle().await;
    fixture.read(0, 1).await;
    assert_eq!(offsets(&fixture.next_partition().await), [0]);
    let failed = Err(Error::unknown_topic("t"));
    let failed = FetchedPartition { topic: "t".to_owned(), partition: 1, outcome: failed };
    fixture.deliver(failed).await;
    assert!(fixture.next_partition().await.error.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_stops_the_reader() {
    let mut fixture = fixture();
    fixture.open(RECORDS, "t", 0).await;
    fixture.wait_idle().await;
    for base in 0..50 {
        fixture.read(base, 1).await;
    }
    fixture.wait_idle().await;
    assert_eq!(fixture.taken.load(Ordering::SeqCst), 1);
    assert_eq!(offsets(&fixture.next_partition().await), [0]);
    fixture.wait_idle().await;
    assert_eq!(fixture.taken.load(Ordering::SeqCst), 2);
}

#[tokio::test(start_paused = true)]
async fn fetched_records_are_sent_after_a_half_close() {
    let mut fixture = fixture();
    fixture.open(RECORDS, "t", 0).await;
    fixture.wait_idle().await;
    for base in 0..5 {
        fixture.read(base, 1).await;
    }
    fixture.half_close();
    for base in 0..5 {
        assert_eq!(offsets(&fixture.next_partition().await), [base]);
    }
    assert!(fixture.responses.recv().await.is_none(), "a clean end");
    fixture.task.await.expect("no panic");
}

#[tokio::test(start_paused = true)]
async fn a_stream_without_messages_ends_on_shutdown_or_disconnect() {
    let mut stopped = fixture();
    let (other, _) = oneshot::channel();
    std::mem::replace(&mut stopped.stop, other).send(()).expect("the receiver is alive");
    assert_eq!(stopped.final_status().await.code(), Code::Unavailable);
    let mut closed = fixture();
    closed.half_close();
    assert!(closed.responses.recv().await.is_none());
    let Fixture { requests, responses, task, stop, .. } = fixture();
    drop(responses);
    task.await.expect("no panic");
    drop((requests, stop));
}

#[tokio::test(start_paused = true)]
async fn the_stream_ends_as_unavailable_when_the_reader_ends() {
    let (requests, received) = mpsc::channel(1);
    let (sender, mut responses) = mpsc::channel(RESPONSES_MAX);
    let (output, _) = mpsc::channel(1);
    let (_, reads) = mpsc::channel(1);
    let control = FakeControl { calls: Arc::default(), _output: output };
    let source = FakeOutput { reads, taken: Arc::default() };
    let first = v1::FetchStreamRequest::default();
    requests.send(Ok(first)).await.expect("the channel has capacity");
    let wire = |error| crate::error::to_wire(error, |_| None);
    let requests_seen = ReceiverStream::new(received);
    serve(
        requests_seen,
        (control, source),
        std::future::pending(),
        wire,
        (sender, RESPONSE_BYTES, DECODED_BYTES),
    )
    .await;
    let end = responses.recv().await.expect("a status").expect_err("the stream ends");
    assert_eq!(end.code(), Code::Unavailable);
    drop(requests);
}

#[tokio::test(start_paused = true)]
async fn an_isolation_level_after_the_first_message_ends_the_stream() {
    let mut fixture = fixture();
    fixture.open(RECORDS, "t", 0).await;
    let mut late = v1::FetchStreamRequest::default();
    late.set_isolation(v1::IsolationLevel::ReadCommitted);
    fixture.requests.send(Ok(late)).await.expect("the stream is open");
    assert!(fixture.final_status().await.message().starts_with("isolation is set"));
}
