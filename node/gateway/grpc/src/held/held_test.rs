//! Tests of memory accounting, with a fake client and a fake service.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http_body::{Body as _, Frame};
use kontiki_broker::options::MemoryOptions;
use kontiki_proto::v1;
use tonic::{Code, Status};

use super::*;

const MIB: usize = 1 << 20;

fn memory(bytes: usize) -> Arc<Memory> {
    Memory::new(MemoryOptions { client_bytes_max: bytes, ..MemoryOptions::default() })
}

/// A body that arrives in chunks. Clones can observe how many chunks are left.
#[derive(Clone, Default)]
struct Pieces(Arc<Mutex<VecDeque<Bytes>>>);

impl Pieces {
    fn new(bytes: &[u8], piece: usize) -> Self {
        Self(Arc::new(Mutex::new(bytes.chunks(piece).map(Bytes::copy_from_slice).collect())))
    }

    fn left(&self) -> usize {
        self.0.lock().expect("not poisoned").len()
    }
}

impl http_body::Body for Pieces {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let next = self.0.lock().expect("not poisoned").pop_front();
        Poll::Ready(next.map(|bytes| Ok(Frame::data(bytes))))
    }
}

/// Encodes a message with its gRPC length prefix.
fn framed(message: &impl prost::Message) -> Vec<u8> {
    let bytes = message.encode_to_vec();
    let length = u32::try_from(bytes.len()).expect("within limits").to_be_bytes();
    [&[0][..], &length, &bytes].concat()
}

async fn next(body: &mut Body) -> Option<Result<Frame<Bytes>, Status>> {
    poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await
}

/// A service that reads the whole request, records peak memory use, and returns a fixed body.
#[derive(Clone)]
struct Fake {
    memory: Arc<Memory>,
    most: Arc<Mutex<usize>>,
    answer: Pieces,
}

impl NamedService for Fake {
    const NAME: &'static str = "fake";
}

impl Service<http::Request<Body>> for Fake {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let Self { memory, most, answer } = self.clone();
        async move {
            let mut body = request.into_body();
            while let Some(frame) = next(&mut body).await {
                if let Err(status) = frame {
                    return Ok(status.into_http());
                }
                let mut most = most.lock().expect("not poisoned");
                *most = memory.used().max(*most);
            }
            Ok(http::Response::new(Body::new(answer)))
        }
        .boxed()
    }
}

struct Stage {
    memory: Arc<Memory>,
    service: Metered<Fake>,
}

fn stage(memory_bytes: usize, answer: &[u8]) -> Stage {
    let memory = memory(memory_bytes);
    let answer = Pieces::new(answer, usize::MAX);
    let fake = Fake { memory: Arc::clone(&memory), most: Arc::default(), answer };
    let service = Metered::new(fake, &memory, &Arc::new(Costs::new()), 64 * MIB);
    Stage { memory, service }
}

impl Stage {
    async fn call(&mut self, path: &str, body: &Pieces) -> http::Response<Body> {
        let mut request = http::Request::new(Body::new(body.clone()));
        *request.uri_mut() = path.parse().expect("a path");
        self.service.call(request).await.expect("the service is infallible")
    }

    fn most(&self) -> usize {
        *self.service.service.most.lock().expect("not poisoned")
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
async fn a_request_is_counted_until_it_is_answered() {
    let mut stage = stage(64 * MIB, b"done");
    let body = Pieces::new(&framed(&produce(vec![record(MIB)])), 10_000);
    let mut response = stage.call(PRODUCE, &body).await;
    assert!((2 * MIB..3 * MIB).contains(&stage.most()), "{}", stage.most());
    assert!(stage.memory.used() < 100_000, "{}", stage.memory.used());
    let data = next(response.body_mut()).await.expect("a response").expect("not an error");
    assert_eq!(data.into_data().expect("data"), "done");
    drop(response);
    assert_eq!(stage.memory.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn millions_of_empty_records_are_refused_before_they_are_there() {
    let mut stage = stage(64 * MIB, b"");
    let body = Pieces::new(&framed(&produce(vec![v1::Record::default(); 2 * MIB])), 16 << 10);
    let pieces = body.left();
    let response = stage.call(PRODUCE, &body).await;
    let status = status(&response);
    assert_eq!(status.code(), Code::InvalidArgument, "not retryable");
    assert!(status.message().contains("broker.memory.client_bytes_max"), "{}", status.message());
    assert!(body.left() > pieces / 2, "{} of {pieces} left", body.left());
    drop(response);
    assert_eq!(stage.memory.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn where_memory_is_short_producers_are_refused_and_acknowledgements_are_not() {
    let mut stage = stage(8 * MIB, b"");
    let full = stage.memory.hold(9 * MIB);
    let body = Pieces::new(&framed(&produce(vec![record(100)])), 1 << 20);
    let refused = status(&stage.call(PRODUCE, &body).await);
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert!(refused.message().contains("holds 94"), "{}", refused.message());
    let refused = status(&stage.call(FETCH_STREAM, &Pieces::default()).await);
    assert_eq!(refused.code(), Code::ResourceExhausted);
    let receipts = vec!["x".repeat(60); 1_000];
    let acknowledge = v1::AcknowledgeRequest { receipts, ..Default::default() };
    let response = stage.call(ACKNOWLEDGE, &Pieces::new(&framed(&acknowledge), 16 << 10)).await;
    assert!(response.headers().is_empty(), "the call succeeds");
    drop(full);
    let response = stage.call(PRODUCE, &Pieces::new(&framed(&produce(vec![])), 3)).await;
    assert!(response.headers().is_empty(), "the call succeeds");
}

#[tokio::test(start_paused = true)]
async fn a_producer_waits_for_room() {
    let mut stage = stage(8 * MIB, b"");
    let full = stage.memory.hold(4 * MIB);
    let memory = Arc::clone(&stage.memory);
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(300)).await;
        drop(full);
        drop(memory);
    });
    let body = Pieces::new(&framed(&produce(vec![record(1_000), record(1_000)])), 700);
    let response = stage.call(PRODUCE, &body).await;
    assert!(response.headers().is_empty(), "the call succeeds");
    assert_eq!(body.left(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_answer_is_counted_until_the_last_piece_of_it_is_gone() {
    let mut stage = stage(64 * MIB, &vec![7; MIB]);
    let mut response = stage.call(ACKNOWLEDGE, &Pieces::default()).await;
    let mut pieces = Vec::new();
    while let Some(frame) = next(response.body_mut()).await {
        pieces.push(frame.expect("not an error").into_data().expect("data"));
    }
    assert_eq!(pieces.iter().map(Bytes::len).sum::<usize>(), MIB);
    assert!(pieces.len() > 10, "the body is chunked");
    assert!(stage.memory.used() >= MIB);
    drop(response);
    assert!(stage.memory.used() >= MIB, "the connection still holds the chunks");
    drop(pieces);
    assert_eq!(stage.memory.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_nobody_reads_is_given_up_where_others_need_its_memory() {
    let mut stage = stage(4 * MIB, &vec![7; 3 * MIB]);
    let mut response = stage.call(FETCH_STREAM, &Pieces::default()).await;
    let stuck = next(response.body_mut()).await.expect("a response").expect("not an error");
    assert!(stage.memory.take(2 * MIB, Purpose::Read).is_none());
    tokio::time::sleep(Duration::from_secs(11)).await;
    let other = stage.memory.take(2 * MIB, Purpose::Read).expect("the response was evicted");
    // A client that eventually reads receives an error status.
    let end = next(response.body_mut()).await.expect("trailers").expect("no error");
    let trailers = end.into_trailers().expect("trailers");
    let status = Status::from_header_map(&trailers).expect("a status");
    assert_eq!(status.code(), Code::DeadlineExceeded, "the outcome is unknown");
    assert!(status.message().contains("broker.memory.unread_ms"));
    assert!(next(response.body_mut()).await.is_none());
    drop((stuck, response, other));
    assert_eq!(stage.memory.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_slowly_is_left_alone() {
    let mut stage = stage(4 * MIB, &vec![7; 3 * MIB]);
    let mut response = stage.call(FETCH_STREAM, &Pieces::default()).await;
    for _ in 0..20 {
        let piece = next(response.body_mut()).await.expect("another chunk").expect("not an error");
        assert!(piece.is_data());
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert!(stage.memory.take(2 * MIB, Purpose::Read).is_none());
    }
}
