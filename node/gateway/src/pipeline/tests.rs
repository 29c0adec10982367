//! Tests of a pipeline's ordering, limits and shutdown, without a broker.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;

use super::*;

/// A request: its ID and its number of parts. Each part counts as ten bytes.
type Request = (u64, usize);

/// A request pipeline under test. The test decides when each request completes.
struct Fixture {
    requests: mpsc::Sender<Result<Request, StreamError>>,
    responses: mpsc::Receiver<Result<u64, StreamError>>,
    started: mpsc::Receiver<u64>,
    completions: Completions,
    is_congested: Arc<AtomicBool>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

/// The errors that end a stream.
#[derive(Debug, PartialEq, Eq)]
enum StreamError {
    TooLarge,
    Stopping,
}

type Completions = Arc<Mutex<HashMap<u64, oneshot::Sender<()>>>>;

const HIGH_LIMITS: PipelineLimits =
    PipelineLimits { requests: 1_024, parts: 16_384, bytes: usize::MAX };

/// A fake request handler.
struct FakeHandler {
    completions: Completions,
    starting: mpsc::Sender<u64>,
    is_congested: Arc<AtomicBool>,
}

impl PipelineHandler<Request, u64> for FakeHandler {
    fn parts(&self, request: &Request) -> usize {
        request.1
    }

    fn bytes(&self, request: &Request) -> usize {
        10 * request.1
    }

    fn is_congested(&self) -> bool {
        self.is_congested.load(Ordering::Relaxed)
    }

    fn start(&self, (id, _): Request) -> BoxFuture<'static, u64> {
        let (end, ended) = oneshot::channel();
        self.completions.lock().insert(id, end);
        self.starting.try_send(id).expect("the channel has capacity");
        async move {
            ended.await.expect("the test completes the request");
            id
        }
        .boxed()
    }
}

fn fixture(limits: PipelineLimits, capacity: usize) -> Fixture {
    fixture_with_order(ResponseOrder::Completion, limits, capacity)
}

fn fixture_with_order(order: ResponseOrder, limits: PipelineLimits, capacity: usize) -> Fixture {
    let (requests, received) = mpsc::channel(4_096);
    let (sender, responses) = mpsc::channel(capacity);
    let (starting, started) = mpsc::channel(4_096);
    let (stop, stopped) = oneshot::channel();
    let completions: Completions = Arc::default();
    let is_congested = Arc::<AtomicBool>::default();
    let handler = FakeHandler {
        completions: Arc::clone(&completions),
        starting,
        is_congested: Arc::clone(&is_congested),
    };
    let task = tokio::spawn(async move {
        let stopped = async {
            stopped.await.expect("the fixture is alive");
            StreamError::Stopping
        };
        serve(ReceiverStream::new(received), handler, stopped, limits, order, sender).await;
    });
    Fixture { requests, responses, started, completions, is_congested, stop, task }
}

impl Fixture {
    async fn send_request(&self, id: u64, parts: usize) {
        self.requests.send(Ok((id, parts))).await.expect("the stream is open");
    }

    fn complete(&self, id: u64) {
        let end = self.completions.lock().remove(&id).expect("the request has started");
        end.send(()).expect("the request is pending");
    }

    async fn next_response(&mut self) -> u64 {
        self.responses.recv().await.expect("a response").expect("not an error")
    }

    /// Lets all tasks run until they are idle, and returns the IDs of the requests that started
    /// since the last call.
    async fn started_when_idle(&mut self) -> Vec<u64> {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        std::iter::from_fn(|| self.started.try_recv().ok()).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn requests_start_in_order_and_respond_in_completion_order() {
    let mut fixture = fixture(HIGH_LIMITS, 16);
    for id in 0..100 {
        fixture.send_request(id, 1).await;
    }
    assert_eq!(fixture.started_when_idle().await, (0..100).collect::<Vec<_>>());
    fixture.complete(40);
    assert_eq!(fixture.next_response().await, 40);
    fixture.complete(7);
    assert_eq!(fixture.next_response().await, 7);
}

#[tokio::test(start_paused = true)]
async fn reading_stops_at_the_request_limit() {
    let mut fixture = fixture(PipelineLimits { requests: 3, ..HIGH_LIMITS }, 1);
    for id in 0..10 {
        fixture.send_request(id, 1).await;
    }
    assert_eq!(fixture.started_when_idle().await, [0, 1, 2]);
    // The response channel has room for one response. The other two requests stay in flight, so
    // only one new request starts.
    for id in 0..3 {
        fixture.complete(id);
    }
    assert_eq!(fixture.started_when_idle().await, [3]);
    fixture.next_response().await;
    assert_eq!(fixture.started_when_idle().await, [4]);
}

#[tokio::test(start_paused = true)]
async fn reading_stops_at_the_part_limit() {
    let mut fixture = fixture(PipelineLimits { parts: 1_000, ..HIGH_LIMITS }, 16);
    for id in 0..4 {
        fixture.send_request(id, 600).await;
    }
    assert_eq!(fixture.started_when_idle().await, [0, 1]);
    fixture.complete(1);
    assert_eq!(fixture.next_response().await, 1);
    assert_eq!(fixture.started_when_idle().await, [2]);
}

#[tokio::test(start_paused = true)]
async fn reading_stops_at_the_byte_limit() {
    let mut fixture = fixture_with_order(
        ResponseOrder::Arrival,
        PipelineLimits { bytes: 10_000, ..HIGH_LIMITS },
        1,
    );
    for (id, parts) in [(0, 5_000), (1, 900), (2, 100), (3, 1)] {
        fixture.send_request(id, parts).await;
    }
    assert_eq!(fixture.started_when_idle().await, [0], "one request of any size is allowed");
    fixture.complete(0);
    assert_eq!(fixture.started_when_idle().await, [1, 2], "up to the limit");
    fixture.complete(2);
    assert_eq!(fixture.next_response().await, 0);
    assert_eq!(
        fixture.started_when_idle().await,
        [0; 0],
        "request 2 is complete but still waits for request 1"
    );
    fixture.complete(1);
    assert_eq!(fixture.next_response().await, 1);
    assert_eq!(fixture.started_when_idle().await, [3]);
}

#[tokio::test(start_paused = true)]
async fn responses_keep_request_order_if_configured() {
    let mut fixture = fixture_with_order(ResponseOrder::Arrival, HIGH_LIMITS, 16);
    for id in 0..100 {
        fixture.send_request(id, 1).await;
    }
    assert_eq!(
        fixture.started_when_idle().await,
        (0..100).collect::<Vec<_>>(),
        "all are in flight"
    );
    for id in (1..100).rev() {
        fixture.complete(id);
    }
    assert_eq!(fixture.started_when_idle().await, [0; 0]);
    assert!(fixture.responses.try_recv().is_err(), "the first has not finished");
    fixture.complete(0);
    for id in 0..100 {
        assert_eq!(fixture.next_response().await, id);
    }
}

#[tokio::test(start_paused = true)]
async fn in_flight_requests_complete_after_a_half_close() {
    let mut fixture = fixture(HIGH_LIMITS, 16);
    fixture.send_request(1, 1).await;
    fixture.send_request(2, 1).await;
    assert_eq!(fixture.started_when_idle().await, [1, 2]);
    let (other, _) = mpsc::channel(1);
    drop(std::mem::replace(&mut fixture.requests, other));
    fixture.complete(2);
    assert_eq!(fixture.next_response().await, 2);
    fixture.complete(1);
    assert_eq!(fixture.next_response().await, 1);
    assert!(fixture.responses.recv().await.is_none(), "a clean end");
    fixture.task.await.expect("no panic");
}

#[tokio::test(start_paused = true)]
async fn a_read_error_ends_the_stream_after_pending_responses() {
    let mut fixture = fixture(HIGH_LIMITS, 16);
    fixture.send_request(1, 1).await;
    fixture.requests.send(Err(StreamError::TooLarge)).await.expect("the stream is open");
    fixture.send_request(2, 1).await;
    assert_eq!(fixture.started_when_idle().await, [1]);
    fixture.complete(1);
    assert_eq!(fixture.next_response().await, 1);
    assert_eq!(
        fixture.responses.recv().await.expect("the stream ends"),
        Err(StreamError::TooLarge)
    );
    assert!(fixture.responses.recv().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn shutdown_completes_started_requests() {
    let mut fixture = fixture(HIGH_LIMITS, 16);
    fixture.send_request(1, 1).await;
    assert_eq!(fixture.started_when_idle().await, [1]);
    let (other, _) = oneshot::channel();
    std::mem::replace(&mut fixture.stop, other).send(()).expect("the receiver is alive");
    assert_eq!(fixture.started_when_idle().await, [0; 0]);
    fixture.send_request(2, 1).await;
    fixture.complete(1);
    assert_eq!(fixture.next_response().await, 1);
    assert_eq!(
        fixture.responses.recv().await.expect("the stream ends"),
        Err(StreamError::Stopping)
    );
    assert_eq!(fixture.started_when_idle().await, [0; 0], "request 2 is not started");
}

#[tokio::test(start_paused = true)]
async fn a_disconnect_ends_the_task() {
    let Fixture { requests, responses, task, started, completions, stop, .. } =
        fixture(HIGH_LIMITS, 16);
    drop(responses);
    task.await.expect("no panic");
    drop((requests, started, completions, stop));
}

#[tokio::test(start_paused = true)]
async fn only_congestion_limits_a_stream_to_its_window() {
    let mut fixture = fixture(PipelineLimits { parts: usize::MAX, ..HIGH_LIMITS }, 16);
    let started_after_a_wait = async |fixture: &mut Fixture| {
        tokio::time::sleep(Duration::from_secs(4)).await;
        Vec::from_iter(std::iter::from_fn(|| fixture.started.try_recv().ok()))
    };
    fixture.is_congested.store(true, Ordering::Relaxed);
    for id in 0..6 {
        fixture.send_request(id, 100_000).await;
    }
    assert_eq!(started_after_a_wait(&mut fixture).await, [0, 1]);
    // A slow response shrinks the window to one request.
    fixture.complete(0);
    assert!(started_after_a_wait(&mut fixture).await.is_empty());
    fixture.complete(1);
    assert_eq!(started_after_a_wait(&mut fixture).await, [2]);
    fixture.is_congested.store(false, Ordering::Relaxed);
    assert_eq!(started_after_a_wait(&mut fixture).await, [3, 4, 5]);
}
