//! Tests the publisher against scripted fake nodes: ordering, rejections and broken streams.

#![allow(clippy::unwrap_used)]

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use futures_util::{FutureExt as _, Stream};
use kontiki_client::v1;
use kontiki_client::{Client, Options, Publisher, PublisherOptions, Publishing};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status, Streaming};
use v1::exchanges_server::{Exchanges, ExchangesServer};

/// The fault to inject into one publish request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    /// The request is rejected, and the stream stays open.
    Reject,
    /// The messages are stored, and the stream breaks before the response.
    Break,
}

/// State shared by all fake nodes.
#[derive(Default)]
struct QueueState {
    script: VecDeque<Fault>,
    /// The exchange, routing key and body of each message, in arrival order.
    stored: Vec<(String, String, String)>,
    streams: usize,
}

#[derive(Clone)]
struct Node {
    state: Arc<Mutex<QueueState>>,
    /// While true, the node handles no requests.
    paused: watch::Receiver<bool>,
}

struct Cluster {
    state: Arc<Mutex<QueueState>>,
    pause: watch::Sender<bool>,
    addresses: Vec<String>,
    servers: Vec<tokio::task::JoinHandle<()>>,
}

impl Cluster {
    /// Starts two nodes.
    async fn start(script: &[Fault]) -> Self {
        let state =
            QueueState { script: script.iter().copied().collect(), ..QueueState::default() };
        let state = Arc::new(Mutex::new(state));
        let (pause, paused) = watch::channel(false);
        let (mut addresses, mut servers) = (Vec::new(), Vec::new());
        for _ in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            addresses.push(listener.local_addr().unwrap().to_string());
            let node = Node { state: Arc::clone(&state), paused: paused.clone() };
            let server = tonic::transport::Server::builder()
                .add_service(ExchangesServer::new(node))
                .serve_with_incoming(TcpListenerStream::new(listener));
            servers.push(tokio::spawn(async move { server.await.unwrap() }));
        }
        Self { state, pause, addresses, servers }
    }

    fn publisher(&self, options: PublisherOptions) -> Publisher {
        let bootstrap = self.addresses.clone();
        let client = Client::new(Options { bootstrap, ..Options::default() }).unwrap();
        client.publisher(options).unwrap()
    }

    fn bodies(&self) -> Vec<String> {
        self.state.lock().unwrap().stored.iter().map(|(_, _, body)| body.clone()).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.servers.iter().for_each(tokio::task::JoinHandle::abort);
    }
}

fn rejection() -> v1::Error {
    let kind = v1::ErrorKind::NotFound.into();
    v1::Error {
        kind,
        code: 1026,
        message: "exchange does not exist".to_owned(),
        ..v1::Error::default()
    }
}

impl Node {
    fn handle_publish(
        &self,
        request: v1::PublishRequest,
    ) -> Result<v1::PublishStreamResponse, Status> {
        let mut state = self.state.lock().unwrap();
        let fault = state.script.pop_front().unwrap_or(Fault::None);
        let v1::PublishRequest { exchange, messages, correlation_id, timeout_ms } = request;
        assert!(timeout_ms > 0, "the client must set a timeout");
        if fault == Fault::Reject {
            let error = Some(rejection());
            return Ok(v1::PublishStreamResponse { correlation_id, error, results: Vec::new() });
        }
        let results = messages.into_iter().map(|publication| {
            let body = publication.message.unwrap().body;
            let body = String::from_utf8(body.to_vec()).unwrap();
            let message_ids = vec![format!("1-{body}")];
            state.stored.push((exchange.clone(), publication.routing_key, body));
            v1::publish_response::Result { error: None, queues: 1, message_ids }
        });
        let results = results.collect();
        match fault {
            Fault::Break => Err(Status::unavailable("the node was killed")),
            Fault::None | Fault::Reject => {
                Ok(v1::PublishStreamResponse { correlation_id, error: None, results })
            }
        }
    }
}

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;
type RpcResult<T> = Result<Response<T>, Status>;

fn not_scripted<T>() -> RpcResult<T> {
    Err(Status::unimplemented("not part of this fake"))
}

impl Exchanges for Node {
    type PublishStreamStream = ResponseStream<v1::PublishStreamResponse>;

    async fn publish_stream(
        &self,
        request: Request<Streaming<v1::PublishRequest>>,
    ) -> RpcResult<Self::PublishStreamStream> {
        self.state.lock().unwrap().streams += 1;
        let mut requests = request.into_inner();
        let (responses, out) = mpsc::channel(64);
        let mut node = self.clone();
        tokio::spawn(async move {
            while let Ok(Some(request)) = requests.message().await {
                if node.paused.wait_for(|paused| !paused).await.is_err() {
                    return;
                }
                let response = node.handle_publish(request);
                let failed = response.is_err();
                if responses.send(response).await.is_err() || failed {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(out))))
    }

    async fn publish(&self, _: Request<v1::PublishRequest>) -> RpcResult<v1::PublishResponse> {
        not_scripted()
    }

    async fn create_exchange(
        &self,
        _: Request<v1::CreateExchangeRequest>,
    ) -> RpcResult<v1::CreateExchangeResponse> {
        not_scripted()
    }

    async fn delete_exchange(
        &self,
        _: Request<v1::DeleteExchangeRequest>,
    ) -> RpcResult<v1::DeleteExchangeResponse> {
        not_scripted()
    }

    async fn list_exchanges(
        &self,
        _: Request<v1::ListExchangesRequest>,
    ) -> RpcResult<v1::ListExchangesResponse> {
        not_scripted()
    }

    async fn describe_exchange(
        &self,
        _: Request<v1::DescribeExchangeRequest>,
    ) -> RpcResult<v1::DescribeExchangeResponse> {
        not_scripted()
    }

    async fn bind(&self, _: Request<v1::BindRequest>) -> RpcResult<v1::BindResponse> {
        not_scripted()
    }

    async fn unbind(&self, _: Request<v1::UnbindRequest>) -> RpcResult<v1::UnbindResponse> {
        not_scripted()
    }

    async fn list_bindings(
        &self,
        _: Request<v1::ListBindingsRequest>,
    ) -> RpcResult<v1::ListBindingsResponse> {
        not_scripted()
    }
}

fn publication(key: &str, body: String) -> v1::Publication {
    let message = v1::OutgoingMessage { body: body.into(), ..Default::default() };
    let (routing_key, message) = (key.to_owned(), Some(message));
    v1::Publication { routing_key, message, ..Default::default() }
}

async fn publish(publisher: &Publisher, exchange: &str, body: usize) -> Publishing {
    let one = publication("k", body.to_string());
    publisher.publish(exchange, vec![one]).await.unwrap()
}

fn numbers(range: impl Iterator<Item = usize>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

#[tokio::test]
async fn requests_are_published_in_order_and_a_rejected_one_fails_alone() {
    let mut script = vec![Fault::None; 300];
    script[150] = Fault::Reject;
    let cluster = Cluster::start(&script).await;
    let publisher = cluster.publisher(PublisherOptions::default());
    let mut all = Vec::new();
    for number in 0..300 {
        let exchange = if number % 2 == 0 { "even" } else { "odd" };
        all.push(publish(&publisher, exchange, number).await);
    }
    for (number, one) in all.into_iter().enumerate() {
        match one.await {
            Ok(results) => assert_eq!(results[0].message_ids, [format!("1-{number}")]),
            Err(error) => assert_eq!((number, error.code), (150, 1026), "{error}"),
        }
    }
    assert_eq!(cluster.bodies(), numbers((0..300).filter(|number| *number != 150)));
    let state = cluster.state.lock().unwrap();
    assert_eq!(state.streams, 1);
    assert!(state.stored.iter().all(|(exchange, key, body)| {
        let even = body.parse::<usize>().unwrap() % 2 == 0;
        (exchange == "even") == even && key == "k"
    }));
}

#[tokio::test]
async fn a_broken_stream_fails_in_flight_requests_and_is_reopened() {
    let cluster = Cluster::start(&[Fault::None, Fault::None, Fault::Break]).await;
    let publisher = cluster.publisher(PublisherOptions::default());
    for number in 0..2 {
        publish(&publisher, "x", number).await.await.unwrap();
    }
    cluster.pause.send_replace(true);
    let mut all = Vec::new();
    for number in 2..5 {
        all.push(publish(&publisher, "x", number).await);
    }
    cluster.pause.send_replace(false);
    let mut expected = numbers(0..3);
    for (number, one) in (2..).zip(all) {
        // A request that was not yet sent when the stream broke succeeds on the next stream.
        match one.await {
            Ok(_) => expected.push(number.to_string()),
            Err(error) => assert_eq!(error.kind, v1::ErrorKind::Unknown, "{error}"),
        }
    }
    assert!(!expected[3..].contains(&"2".to_owned()), "request 2 must fail with UNKNOWN");
    publish(&publisher, "x", 5).await.await.unwrap();
    expected.push("5".to_owned());
    // No request was retried.
    assert_eq!(cluster.bodies(), expected);
    assert_eq!(cluster.state.lock().unwrap().streams, 2);
}

#[tokio::test]
async fn in_flight_bytes_are_limited() {
    let cluster = Cluster::start(&[]).await;
    cluster.pause.send_replace(true);
    let options = PublisherOptions { in_flight_bytes_max: 64 << 10, ..Default::default() };
    let publisher = cluster.publisher(options);
    let large = || vec![publication("k", "x".repeat(30 << 10))];
    let first = publisher.publish("x", large()).await.unwrap();
    let second = publisher.publish("x", large()).await.unwrap();
    let third = publisher.publish("x", large());
    tokio::pin!(third);
    assert!(third.as_mut().now_or_never().is_none(), "the in-flight limit is reached");
    cluster.pause.send_replace(false);
    for one in [first, second] {
        one.await.unwrap();
    }
    third.await.unwrap().await.unwrap();
}

#[tokio::test]
async fn invalid_requests_and_options_are_rejected() {
    let cluster = Cluster::start(&[]).await;
    let publisher = cluster.publisher(PublisherOptions::default());
    let error = publisher.publish("x", Vec::new()).await.unwrap_err();
    assert_eq!(error.message, "the number of messages is 0, expected 1 to 1000");
    let options = PublisherOptions { in_flight_bytes_max: 1, ..Default::default() };
    let client = Client::new(Options::bootstrap(&["127.0.0.1:1"])).unwrap();
    let error = client.publisher(options).unwrap_err();
    assert_eq!(error.kind, v1::ErrorKind::Invalid, "{error}");
    let options = PublisherOptions { timeout_ms: u32::MAX, ..Default::default() };
    assert!(client.publisher(options).is_err());
}
