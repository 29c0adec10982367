//! Tests of memory accounting, with a fake client and a fake service.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::Write as _;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http_body::{Body as _, Frame};
use kontiki_broker::options::MemoryOptions;
use kontiki_proto::v1;
use parking_lot::Mutex;
use tonic::{Code, Status};

use super::*;

const MIB: usize = 1 << 20;

fn memory(bytes: usize) -> Arc<Memory> {
    Memory::new(MemoryOptions { client_bytes_max: bytes, ..MemoryOptions::default() })
}

/// A body that arrives in chunks. Clones can observe how many chunks are left.
#[derive(Clone, Default)]
struct ChunkedBody(Arc<Mutex<VecDeque<Bytes>>>);

impl ChunkedBody {
    fn new(bytes: &[u8], chunk: usize) -> Self {
        Self(Arc::new(Mutex::new(bytes.chunks(chunk).map(Bytes::copy_from_slice).collect())))
    }

    fn left(&self) -> usize {
        self.0.lock().len()
    }
}

impl http_body::Body for ChunkedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let next = self.0.lock().pop_front();
        Poll::Ready(next.map(|bytes| Ok(Frame::data(bytes))))
    }
}

/// Encodes a message with its gRPC length prefix.
fn framed(message: &impl prost::Message) -> Vec<u8> {
    let bytes = message.encode_to_vec();
    let length = u32::try_from(bytes.len()).expect("within limits").to_be_bytes();
    [&[0][..], &length, &bytes].concat()
}

/// Like [`framed`], with gzip.
fn compressed(message: &impl prost::Message) -> Vec<u8> {
    compressed_with(message, flate2::Compression::fast())
}

fn compressed_with(message: &impl prost::Message, level: flate2::Compression) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), level);
    encoder.write_all(&message.encode_to_vec()).expect("writes to memory");
    let bytes = encoder.finish().expect("writes to memory");
    let length = u32::try_from(bytes.len()).expect("within limits").to_be_bytes();
    [&[1][..], &length, &bytes].concat()
}

async fn next(body: &mut Body) -> Option<Result<Frame<Bytes>, Status>> {
    poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await
}

/// A service that reads the whole request, records peak memory use, and returns a fixed body.
#[derive(Clone)]
struct FakeService {
    memory: Arc<Memory>,
    peak: Arc<Mutex<usize>>,
    response_body: ChunkedBody,
}

impl NamedService for FakeService {
    const NAME: &'static str = "fake";
}

impl Service<http::Request<Body>> for FakeService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let Self { memory, peak, response_body } = self.clone();
        async move {
            let mut body = request.into_body();
            while let Some(frame) = next(&mut body).await {
                if let Err(status) = frame {
                    return Ok(status.into_http());
                }
                let mut peak = peak.lock();
                *peak = memory.used().max(*peak);
            }
            Ok(http::Response::new(Body::new(response_body)))
        }
        .boxed()
    }
}

struct Fixture {
    memory: Arc<Memory>,
    service: Metered<FakeService>,
}

fn fixture(memory_bytes: usize, response_body: &[u8]) -> Fixture {
    let memory = memory(memory_bytes);
    let response_body = ChunkedBody::new(response_body, usize::MAX);
    let fake = FakeService { memory: Arc::clone(&memory), peak: Arc::default(), response_body };
    let service = Metered::new(fake, &memory, &Arc::new(DecodeCosts::new()), 64 * MIB);
    Fixture { memory, service }
}

impl Fixture {
    async fn call(&mut self, path: &str, body: &ChunkedBody) -> http::Response<Body> {
        let mut request = http::Request::new(Body::new(body.clone()));
        *request.uri_mut() = path.parse().expect("a path");
        self.service.call(request).await.expect("the service is infallible")
    }

    async fn produce_with_gzip(&mut self, bytes: &[u8]) -> http::Response<Body> {
        let request = http::Request::post(PRODUCE).header(ENCODING_HEADER, "gzip");
        let request = request.body(Body::new(ChunkedBody::new(bytes, 1_000))).expect("is valid");
        self.service.call(request).await.expect("the service is infallible")
    }

    fn peak(&self) -> usize {
        *self.service.service.peak.lock()
    }
}

/// Returns the status of a trailers-only response.
fn status(response: &http::Response<Body>) -> Status {
    Status::from_header_map(response.headers()).expect("the response has a status")
}

fn produce(records: Vec<v1::Record>) -> v1::ProduceRequest {
    let set = v1::RecordSet { records, ..Default::default() };
    let data = Some(v1::partition_records::Data::Records(set));
    let partition = v1::PartitionRecords { topic: "t".to_owned(), partition: 0, data };
    v1::ProduceRequest { partitions: vec![partition], ..Default::default() }
}

fn record(bytes: usize) -> v1::Record {
    v1::Record { value: Some(vec![b'x'; bytes].into()), ..Default::default() }
}

const PRODUCE: &str = "/kontiki.v1.Log/Produce";
const ACKNOWLEDGE: &str = "/kontiki.v1.Queue/Acknowledge";
const FETCH_STREAM: &str = "/kontiki.v1.Log/FetchStream";

#[tokio::test(start_paused = true)]
async fn a_request_is_counted_until_its_response_starts() {
    let mut fixture = fixture(64 * MIB, b"done");
    let body = ChunkedBody::new(&framed(&produce(vec![record(MIB)])), 10_000);
    let mut response = fixture.call(PRODUCE, &body).await;
    assert!((2 * MIB..3 * MIB).contains(&fixture.peak()), "{}", fixture.peak());
    assert!(fixture.memory.used() < 100_000, "{}", fixture.memory.used());
    let data = next(response.body_mut()).await.expect("a response").expect("not an error");
    assert_eq!(data.into_data().expect("data"), "done");
    drop(response);
    assert_eq!(fixture.memory.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn millions_of_empty_records_are_rejected_before_decoding() {
    let mut fixture = fixture(64 * MIB, b"");
    let body = ChunkedBody::new(&framed(&produce(vec![v1::Record::default(); 2 * MIB])), 16 << 10);
    let chunks = body.left();
    let response = fixture.call(PRODUCE, &body).await;
    let status = status(&response);
    assert_eq!(status.code(), Code::InvalidArgument, "not retryable");
    assert!(status.message().contains("broker.memory.client_bytes_max"), "{}", status.message());
    assert!(body.left() > chunks / 2, "{} of {chunks} left", body.left());
    drop(response);
    assert_eq!(fixture.memory.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn compressed_and_plain_messages_are_passed_on_as_plain_ones() {
    let (first, second) = (produce(vec![record(5_000)]), produce(vec![]));
    let sent = [compressed(&first), framed(&second), compressed(&second)].concat();
    let expected = [framed(&first), framed(&second), framed(&second)].concat();
    for chunk in [1, 7, usize::MAX] {
        let limits = request::Limits { request_bytes_max: MIB, writes: true };
        let body = Body::new(ChunkedBody::new(&sent, chunk));
        let mut body = gzip::decompress(body, memory(8 * MIB), limits, Reservations::new(true));
        let mut got = Vec::new();
        while let Some(frame) = next(&mut body).await {
            got.push(frame.expect("not an error").into_data().expect("data"));
        }
        assert_eq!(got.concat(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_compressed_request_counts_with_its_real_size() {
    let mut fixture = fixture(64 * MIB, b"");
    let valid = compressed(&produce(vec![record(MIB)]));
    assert!(fixture.produce_with_gzip(&valid).await.headers().is_empty(), "the call succeeds");
    assert!((2 * MIB..3 * MIB).contains(&fixture.peak()), "{}", fixture.peak());
    let declaring = |size: usize| {
        let size = u32::try_from(size).expect("within limits").to_le_bytes();
        [&valid[..valid.len() - 4], &size[..]].concat()
    };
    let empty_records = compressed(&produce(vec![v1::Record::default(); MIB]));
    for (request, code, text) in [
        (empty_records, Code::InvalidArgument, "broker.memory.client_bytes_max"),
        (declaring(64 * MIB + 1), Code::OutOfRange, "exceeds the limit"),
        (declaring(100), Code::InvalidArgument, "corrupt"),
        (declaring(2 * MIB), Code::InvalidArgument, "corrupt"),
    ] {
        let status = status(&fixture.produce_with_gzip(&request).await);
        assert_eq!(status.code(), code, "{status}");
        assert!(status.message().contains(text), "{status}");
    }
    assert_eq!(fixture.memory.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn data_after_the_first_gzip_member_is_refused() {
    let mut fixture = fixture(64 * MIB, b"");
    let member = |bytes| compressed(&produce(vec![record(bytes)])).split_off(5);
    let first = member(100);
    // The last one is no member, but ends with the size of the first.
    for rest in [member(100), member(50), member(200), first[first.len() - 4..].to_vec()] {
        let length = u32::try_from(first.len() + rest.len()).expect("within limits").to_be_bytes();
        let request = [&[1][..], &length[..], &first[..], &rest[..]].concat();
        let status = status(&fixture.produce_with_gzip(&request).await);
        assert_eq!(status.code(), Code::InvalidArgument, "{status}");
        assert!(status.message().contains("several gzip members"), "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn low_memory_rejects_produce_requests_but_not_acknowledgements() {
    let mut fixture = fixture(8 * MIB, b"");
    let full = fixture.memory.force_reserve(9 * MIB);
    let body = ChunkedBody::new(&framed(&produce(vec![record(100)])), 1 << 20);
    let rejected = status(&fixture.call(PRODUCE, &body).await);
    assert_eq!(rejected.code(), Code::ResourceExhausted);
    assert!(rejected.message().contains("client memory: 94"), "{}", rejected.message());
    let rejected = status(&fixture.call(FETCH_STREAM, &ChunkedBody::default()).await);
    assert_eq!(rejected.code(), Code::ResourceExhausted);
    let receipts = vec!["x".repeat(60); 1_000];
    let acknowledge = v1::AcknowledgeRequest { receipts, ..Default::default() };
    let response =
        fixture.call(ACKNOWLEDGE, &ChunkedBody::new(&framed(&acknowledge), 16 << 10)).await;
    assert!(response.headers().is_empty(), "the call succeeds");
    drop(full);
    let response = fixture.call(PRODUCE, &ChunkedBody::new(&framed(&produce(vec![])), 3)).await;
    assert!(response.headers().is_empty(), "the call succeeds");
}

#[tokio::test(start_paused = true)]
async fn a_request_just_below_the_limit_is_throttled_beside_others_and_then_succeeds() {
    let mut fixture = fixture(8 * MIB, b"");
    let request = produce(vec![record(2 * MIB - (4 << 10))]);
    let (plain, gzip) = (framed(&request), compressed_with(&request, flate2::Compression::none()));
    for (others, expected) in [(MIB, Some(Code::ResourceExhausted)), (0, None)] {
        let _others = fixture.memory.force_reserve(others);
        let code = |response: http::Response<Body>| {
            Status::from_header_map(response.headers()).map(|status| status.code())
        };
        let body = ChunkedBody::new(&plain, 16 << 10);
        assert_eq!(code(fixture.call(PRODUCE, &body).await), expected);
        assert_eq!(code(fixture.produce_with_gzip(&gzip).await), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_request_whose_decoded_form_never_fits_is_not_retryable() {
    let mut fixture = fixture(MIB, b"");
    let receipts = vec![String::new(); 60_000];
    let request = framed(&v1::AcknowledgeRequest { receipts, ..Default::default() });
    let response = fixture.call(ACKNOWLEDGE, &ChunkedBody::new(&request, MIB)).await;
    assert_eq!(status(&response).code(), Code::InvalidArgument);
}

#[tokio::test(start_paused = true)]
async fn a_produce_request_waits_for_memory() {
    let mut fixture = fixture(8 * MIB, b"");
    let full = fixture.memory.force_reserve(4 * MIB);
    let memory = Arc::clone(&fixture.memory);
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(300)).await;
        drop(full);
        drop(memory);
    });
    let body = ChunkedBody::new(&framed(&produce(vec![record(1_000), record(1_000)])), 700);
    let response = fixture.call(PRODUCE, &body).await;
    assert!(response.headers().is_empty(), "the call succeeds");
    assert_eq!(body.left(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_response_is_counted_until_its_last_chunk_is_dropped() {
    let mut fixture = fixture(64 * MIB, &vec![7; MIB]);
    let mut response = fixture.call(ACKNOWLEDGE, &ChunkedBody::default()).await;
    let mut chunks = Vec::new();
    while let Some(frame) = next(response.body_mut()).await {
        chunks.push(frame.expect("not an error").into_data().expect("data"));
    }
    assert_eq!(chunks.iter().map(Bytes::len).sum::<usize>(), MIB);
    assert!(chunks.len() > 10, "the body is chunked");
    assert!(fixture.memory.used() >= MIB);
    drop(response);
    assert!(fixture.memory.used() >= MIB, "the connection still holds the chunks");
    drop(chunks);
    assert_eq!(fixture.memory.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_unread_response_is_evicted_when_memory_is_needed() {
    let mut fixture = fixture(4 * MIB, &vec![7; 3 * MIB]);
    let mut response = fixture.call(FETCH_STREAM, &ChunkedBody::default()).await;
    let stuck = next(response.body_mut()).await.expect("a response").expect("not an error");
    assert!(fixture.memory.try_reserve(2 * MIB, Purpose::Read).is_none());
    tokio::time::sleep(Duration::from_secs(11)).await;
    let other =
        fixture.memory.try_reserve(2 * MIB, Purpose::Read).expect("the response was evicted");
    // If the client later reads the evicted response, it gets an error status.
    let end = next(response.body_mut()).await.expect("trailers").expect("no error");
    let trailers = end.into_trailers().expect("trailers");
    let status = Status::from_header_map(&trailers).expect("a status");
    assert_eq!(status.code(), Code::DeadlineExceeded, "the outcome is unknown");
    assert!(status.message().contains("broker.memory.unread_ms"));
    assert!(next(response.body_mut()).await.is_none());
    drop((stuck, response, other));
    assert_eq!(fixture.memory.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_is_not_evicted() {
    let mut fixture = fixture(4 * MIB, &vec![7; 3 * MIB]);
    let mut response = fixture.call(FETCH_STREAM, &ChunkedBody::default()).await;
    for _ in 0..20 {
        let chunk = next(response.body_mut()).await.expect("another chunk").expect("not an error");
        assert!(chunk.is_data());
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert!(fixture.memory.try_reserve(2 * MIB, Purpose::Read).is_none());
    }
}
