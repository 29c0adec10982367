//! Tests the worker against a fake queue: every leased message is eventually settled.

#![allow(clippy::unwrap_used)]

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::Stream;
use kontiki_client::{Client, Options, Verdict, WorkerOptions, WorkerSummary, v1};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status, Streaming};
use v1::queue_server::{Queue, QueueServer};

/// Timeout for an expected event.
const EVENT_TIMEOUT: Duration = Duration::from_secs(60);

/// The messages of the fake queue and the log of its events.
#[derive(Debug, Default)]
struct QueueState {
    fifo: bool,
    available: VecDeque<String>,
    /// Events in order, such as `acknowledge a`.
    events: Vec<String>,
}

/// Pairs of events that force an order: after logging the first event, the fake node waits for the
/// second.
const WAITS: [(&str, &str); 2] = [("acknowledge slow", "extend long"), ("lease last", "stopped")];

/// A fake node with one queue, `q`.
struct FakeServer {
    node: Node,
    address: String,
    server: tokio::task::JoinHandle<()>,
}

impl FakeServer {
    async fn start() -> Self {
        let world = Arc::<Mutex<QueueState>>::default();
        let (changed, _) = watch::channel(());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let node = Node { state: world, changed };
        let server = tonic::transport::Server::builder()
            .add_service(QueueServer::new(node.clone()))
            .serve_with_incoming(TcpListenerStream::new(listener));
        let server = tokio::spawn(async move { server.await.unwrap() });
        Self { node, address, server }
    }

    fn client(&self) -> Client {
        Client::new(Options::bootstrap(&[&self.address])).unwrap()
    }

    fn send(&self, bodies: &[&str]) {
        let bodies = bodies.iter().map(|body| (*body).to_owned());
        self.node.state.lock().unwrap().available.extend(bodies);
        self.node.changed.send_replace(());
    }

    /// Runs a worker until the event `until` is logged.
    async fn work<F, W>(&self, options: WorkerOptions, until: &str, work: W) -> WorkerSummary
    where
        F: Future<Output = Verdict> + Send + 'static,
        W: Fn(v1::IncomingMessage) -> F,
    {
        let (stop, stopped) = watch::channel(false);
        let client = self.client();
        let stopping = async {
            self.node.wait_for_event(until).await;
            stop.send_replace(true);
            // Yield so that the worker sees the stop signal first.
            tokio::task::yield_now().await;
            self.node.log_event("stopped");
        };
        let (summary, ()) = tokio::join!(client.work("q", options, stopped, work), stopping);
        summary.unwrap()
    }
}

impl Drop for FakeServer {
    fn drop(&mut self) {
        self.server.abort();
    }
}

#[derive(Clone)]
struct Node {
    state: Arc<Mutex<QueueState>>,
    changed: watch::Sender<()>,
}

impl Node {
    fn log_event(&self, event: &str) {
        self.state.lock().unwrap().events.push(event.to_owned());
        self.changed.send_replace(());
    }

    fn has_event(&self, event: &str) -> bool {
        self.state.lock().unwrap().events.iter().any(|one| one == event)
    }

    /// Waits until the event is logged.
    async fn wait_for_event(&self, event: &str) {
        let mut changed = self.changed.subscribe();
        let logged = async {
            while !self.has_event(event) {
                changed.changed().await.unwrap();
            }
        };
        let in_time = tokio::time::timeout(EVENT_TIMEOUT, logged).await;
        assert!(in_time.is_ok(), "{event}: {:?}", self.state.lock().unwrap().events);
    }

    /// Logs an event. If `WAITS` pairs it with a second event, blocks until that one is logged too.
    async fn log_and_block(&self, event: &str) {
        self.log_event(event);
        if let Some((_, until)) = WAITS.iter().find(|(begun, _)| *begun == event) {
            self.wait_for_event(until).await;
        }
    }

    /// Logs one event per receipt of a settle or extend request. In this fake, a message's receipt
    /// is its body.
    async fn settled(
        &self,
        action: &str,
        receipts: Vec<String>,
    ) -> Result<Response<v1::SettleResponse>, Status> {
        for receipt in &receipts {
            self.log_and_block(&format!("{action} {receipt}")).await;
        }
        let result = |receipt| v1::settle_response::Result { receipt, ..Default::default() };
        let results = receipts.into_iter().map(result).collect();
        Ok(Response::new(v1::SettleResponse { results }))
    }
}

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

macro_rules! not_scripted {
    ($($name:ident($request:ty) -> $response:ty;)*) => {
        impl Queue for Node {
            type RedriveStream = ResponseStream<v1::RedriveProgress>;
            type SendStreamStream = ResponseStream<v1::SendStreamResponse>;
            type StreamingReceiveStream = ResponseStream<v1::StreamingReceiveResponse>;

            async fn receive(
                &self,
                request: Request<v1::ReceiveRequest>,
            ) -> Result<Response<v1::ReceiveResponse>, Status> {
                self.received(request.into_inner()).await
            }

            async fn describe_queue(
                &self,
                _: Request<v1::DescribeQueueRequest>,
            ) -> Result<Response<v1::DescribeQueueResponse>, Status> {
                let fifo = self.state.lock().unwrap().fifo.to_string();
                let attempts = ("attempts_max".to_owned(), "2".to_owned());
                let settings = [("fifo".to_owned(), fifo), attempts].into();
                Ok(Response::new(v1::DescribeQueueResponse { settings, ..Default::default() }))
            }

            async fn acknowledge(
                &self,
                request: Request<v1::AcknowledgeRequest>,
            ) -> Result<Response<v1::SettleResponse>, Status> {
                self.settled("acknowledge", request.into_inner().receipts).await
            }

            async fn release(
                &self,
                request: Request<v1::ReleaseRequest>,
            ) -> Result<Response<v1::SettleResponse>, Status> {
                let request = request.into_inner();
                let v1::ReleaseRequest { receipts, failed, error_class, error, .. } = request;
                assert_ne!(failed, request.unattempted, "a released message is failed or \
                     unattempted");
                let failure = format!("fail {error_class} {error}:");
                self.settled(if failed { &failure } else { "release" }, receipts).await
            }

            async fn extend(
                &self,
                request: Request<v1::ExtendRequest>,
            ) -> Result<Response<v1::SettleResponse>, Status> {
                self.settled("extend", request.into_inner().receipts).await
            }

            $(async fn $name(
                &self,
                _: Request<$request>,
            ) -> Result<Response<$response>, Status> {
                Err(Status::unimplemented("not part of this fake"))
            })*
        }
    };
}

not_scripted! {
    create_queue(v1::CreateQueueRequest) -> v1::CreateQueueResponse;
    alter_queue(v1::AlterQueueRequest) -> v1::AlterQueueResponse;
    list_queues(v1::ListQueuesRequest) -> v1::ListQueuesResponse;
    delete_queue(v1::DeleteQueueRequest) -> v1::DeleteQueueResponse;
    purge_queue(v1::PurgeQueueRequest) -> v1::PurgeQueueResponse;
    redrive(v1::RedriveRequest) -> Self::RedriveStream;
    start_redrive(v1::RedriveRequest) -> v1::StartRedriveResponse;
    list_redrives(v1::ListRedrivesRequest) -> v1::ListRedrivesResponse;
    describe_redrive(v1::DescribeRedriveRequest) -> v1::DescribeRedriveResponse;
    cancel_redrive(v1::CancelRedriveRequest) -> v1::CancelRedriveResponse;
    send(v1::SendRequest) -> v1::SendResponse;
    send_stream(Streaming<v1::SendRequest>) -> Self::SendStreamStream;
    streaming_receive(Streaming<v1::StreamingReceiveRequest>) -> Self::StreamingReceiveStream;
    receive_attempt(v1::ReceiveAttemptRequest) -> v1::ReceiveResponse;
    reject(v1::RejectRequest) -> v1::SettleResponse;
    peek(v1::PeekRequest) -> v1::PeekResponse;
}

impl Node {
    fn take(&self, max: usize) -> Vec<String> {
        let mut world = self.state.lock().unwrap();
        let count = world.available.len().min(max);
        world.available.drain(..count).collect()
    }

    async fn received(
        &self,
        request: v1::ReceiveRequest,
    ) -> Result<Response<v1::ReceiveResponse>, Status> {
        let mut changed = self.changed.subscribe();
        let some = async {
            loop {
                let some = self.take(request.max_messages as usize);
                if !some.is_empty() {
                    break some;
                }
                changed.changed().await.unwrap();
            }
        };
        let wait = Duration::from_millis(request.wait_ms.into());
        let bodies = tokio::time::timeout(wait, some).await.unwrap_or_default();
        for body in &bodies {
            self.log_and_block(&format!("lease {body}")).await;
        }
        let message = |body: String| v1::IncomingMessage {
            receipt: body.clone(),
            deliveries: if body.starts_with("again") { 2 } else { 1 },
            body: body.into_bytes().into(),
            ..Default::default()
        };
        let messages = bodies.into_iter().map(message).collect();
        Ok(Response::new(v1::ReceiveResponse { messages }))
    }
}

fn text(message: v1::IncomingMessage) -> String {
    String::from_utf8(message.body.to_vec()).unwrap()
}

/// A message whose handler panics must be settled as failed. Otherwise the worker would keep
/// extending its lease.
#[tokio::test]
async fn a_panicking_handler_fails_its_message() {
    let fake = FakeServer::start().await;
    fake.send(&["text", "formatted", "at once", "good"]);
    let options = WorkerOptions { concurrency: 1, ..WorkerOptions::default() };
    let summary = fake.work(options, "acknowledge good", |message| {
        let body = text(message);
        assert!(body != "at once", "before its future");
        async move {
            match body.as_str() {
                "text" => panic!("a text"),
                "formatted" => panic!("of {body}"),
                _ => Verdict::Acknowledge,
            }
        }
    });
    let expected = WorkerSummary { acknowledged: 1, retried: 3, ..WorkerSummary::default() };
    assert_eq!(summary.await, expected);
    let settled = |one: &&String| !one.starts_with("lease ") && *one != "stopped";
    let world = fake.node.state.lock().unwrap();
    let events: Vec<&String> = world.events.iter().filter(settled).collect();
    let all = [
        "fail panic a text: text",
        "fail panic of formatted: formatted",
        "fail panic before its future: at once",
        "acknowledge good",
    ];
    assert_eq!(events, all);
}

/// A slow settle request must not block lease extensions. Otherwise a message still being processed
/// would be redelivered.
#[tokio::test]
async fn leases_are_extended_during_a_slow_settle_request() {
    let fake = FakeServer::start().await;
    fake.send(&["slow", "long"]);
    let node = fake.node.clone();
    let options = WorkerOptions { lease_ms: 1_000, ..WorkerOptions::default() };
    let summary = fake.work(options, "acknowledge long", |message| {
        let (body, node) = (text(message), node.clone());
        async move {
            if body == "long" {
                node.wait_for_event("extend long").await;
            }
            Verdict::Acknowledge
        }
    });
    let expected = WorkerSummary { acknowledged: 2, ..WorkerSummary::default() };
    assert_eq!(summary.await, expected);
}

/// The earlier messages take longer to process, so they would finish last if the group ran
/// concurrently.
#[tokio::test]
async fn messages_of_a_group_are_processed_in_order() {
    let fake = FakeServer::start().await;
    fake.node.state.lock().unwrap().fifo = true;
    fake.send(&["3", "2", "1", "0"]);
    let done = Arc::<Mutex<Vec<u64>>>::default();
    let summary = fake.work(WorkerOptions::default(), "acknowledge 0", |message| {
        let (number, done) = (text(message).parse().unwrap(), done.clone());
        async move {
            tokio::time::sleep(Duration::from_millis(5 * number)).await;
            done.lock().unwrap().push(number);
            Verdict::Acknowledge
        }
    });
    assert_eq!(summary.await.acknowledged, 4);
    assert_eq!(*done.lock().unwrap(), [3, 2, 1, 0]);
}

/// When a message fails, the later messages of its FIFO group must go back to the queue, or they
/// would overtake its retry.
#[tokio::test]
async fn messages_behind_a_failure_in_their_group_are_released() {
    let fake = FakeServer::start().await;
    fake.node.state.lock().unwrap().fifo = true;
    fake.send(&["bad", "next", "third"]);
    let summary = fake.work(WorkerOptions::default(), "release third", |message| {
        let body = text(message);
        assert_eq!(body, "bad");
        async { Verdict::Retry }
    });
    assert_eq!(summary.await, WorkerSummary { retried: 3, ..WorkerSummary::default() });
}

/// Messages leased during shutdown become available to other consumers immediately.
#[tokio::test]
async fn messages_received_after_the_stop_are_released() {
    let fake = FakeServer::start().await;
    fake.send(&["last"]);
    let options = WorkerOptions::default();
    let summary = fake.work(options, "lease last", |_| async { Verdict::Acknowledge }).await;
    let expected = WorkerSummary { retried: 1, ..WorkerSummary::default() };
    assert_eq!(summary, expected);
    assert!(fake.node.has_event("release last"));
}

/// Compile-time check that the worker's future can be spawned.
#[expect(dead_code)]
fn a_worker_can_be_spawned(client: Client, stop: watch::Receiver<bool>) {
    tokio::spawn(async move {
        client.work("q", WorkerOptions::default(), stop, |_| async { Verdict::Acknowledge }).await
    });
}

/// Otherwise, a handler that crashes the process would make dead letters of both.
#[tokio::test]
async fn a_second_last_attempt_is_released_before_the_first_starts() {
    let server = FakeServer::start().await;
    server.send(&["new", "again-1", "again-2"]);
    let node = server.node.clone();
    let work = |message: v1::IncomingMessage| {
        assert!(node.has_event("release again-2") && text(message) != "again-2");
        std::future::ready(Verdict::Acknowledge)
    };
    let summary = server.work(WorkerOptions::default(), "acknowledge again-1", work).await;
    assert_eq!((summary.acknowledged, summary.retried), (2, 0));
}

#[tokio::test]
async fn a_slow_last_attempt_does_not_stop_the_other_messages() {
    let server = FakeServer::start().await;
    server.send(&["again-1", "again-2"]);
    let work = |message: v1::IncomingMessage| {
        let (node, is_slow) = (server.node.clone(), text(message) == "again-1");
        if is_slow {
            // The fake does not requeue a released message.
            server.send(&["again-2", "new"]);
        }
        async move {
            if is_slow {
                node.wait_for_event("acknowledge again-2").await;
                node.wait_for_event("acknowledge new").await;
            }
            Verdict::Acknowledge
        }
    };
    let summary = server.work(WorkerOptions::default(), "acknowledge again-1", work).await;
    assert_eq!(summary.acknowledged, 3);
}
