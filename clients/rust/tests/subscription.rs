//! Tests a durable subscription against failing nodes: either acknowledgments are committed, or
//! `close` returns an error.

#![allow(clippy::unwrap_used)]

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use futures_util::Stream;
use kontiki_client::v1::ErrorKind;
use kontiki_client::{Client, Options, Published, SubscribeOptions, Subscription, v1};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status, Streaming};
use v1::pub_sub_server::{PubSub, PubSubServer};

/// The behavior of one mock stream: it reports its start positions, then delivers three records of
/// topic `t`.
#[derive(Debug, Clone)]
struct Script {
    start_positions: Vec<(&'static str, u64)>,
    /// Whether the stream breaks on the first acknowledgment.
    breaks: bool,
}

#[derive(Debug, Default)]
struct QueueState {
    scripts: VecDeque<Script>,
    /// The acknowledgments received on all streams, as `topic@offset`.
    acknowledged: Vec<String>,
}

struct FakeServer {
    state: Arc<Mutex<QueueState>>,
    address: String,
    server: tokio::task::JoinHandle<()>,
}

impl FakeServer {
    async fn start(scripts: &[Script]) -> Self {
        let scripts = scripts.iter().cloned().collect();
        let state = Arc::new(Mutex::new(QueueState { scripts, ..QueueState::default() }));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = tonic::transport::Server::builder()
            .add_service(PubSubServer::new(Node(Arc::clone(&state))))
            .serve_with_incoming(TcpListenerStream::new(listener));
        let server = tokio::spawn(async move { server.await.unwrap() });
        Self { state, address, server }
    }

    async fn subscribe(&self) -> Subscription {
        let options = Options {
            retry_backoff_ms_min: 1,
            retry_backoff_ms_max: 10,
            ..Options::bootstrap(&[&self.address])
        };
        let subscribe = SubscribeOptions { name: "s".to_owned(), ..SubscribeOptions::default() };
        Client::new(options).unwrap().subscribe(subscribe).await.unwrap()
    }

    fn acknowledged(&self) -> Vec<String> {
        self.state.lock().unwrap().acknowledged.clone()
    }
}

impl Drop for FakeServer {
    fn drop(&mut self) {
        self.server.abort();
    }
}

struct Node(Arc<Mutex<QueueState>>);

type ResponseStream = Pin<Box<dyn Stream<Item = Result<v1::SubscribeResponse, Status>> + Send>>;

fn position(topic: &str, offset: u64) -> v1::SubscriptionPosition {
    v1::SubscriptionPosition { topic: topic.to_owned(), partition: 0, offset }
}

fn not_scripted<T>() -> Result<Response<T>, Status> {
    Err(Status::unimplemented("not part of this fake"))
}

impl PubSub for Node {
    type SubscribeStream = ResponseStream;

    async fn subscribe(
        &self,
        request: Request<Streaming<v1::SubscribeRequest>>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let mut requests = request.into_inner();
        let (responses, out) = mpsc::channel(8);
        let state = Arc::clone(&self.0);
        let script = state.lock().unwrap().scripts.pop_front();
        let script = script.ok_or_else(|| Status::unavailable("no more scripted streams"))?;
        let start_positions =
            script.start_positions.iter().map(|(topic, offset)| position(topic, *offset));
        let start_positions =
            v1::SubscribeResponse { positions: start_positions.collect(), ..Default::default() };
        let from =
            script.start_positions.iter().find(|(topic, _)| *topic == "t").map_or(0, |at| at.1);
        let record = |offset| v1::Record { offset, ..Default::default() };
        let records = v1::SubscribeResponse {
            topic: "t".to_owned(),
            records: (from..from + 3).map(record).collect(),
            positions: vec![position("t", from + 3)],
            ..Default::default()
        };
        tokio::spawn(async move {
            for response in [start_positions, records] {
                let _ = responses.send(Ok(response)).await;
            }
            while let Ok(Some(request)) = requests.message().await {
                let positions = request.acknowledged.iter();
                let positions = positions.map(|at| format!("{}@{}", at.topic, at.offset));
                state.lock().unwrap().acknowledged.extend(positions);
                if script.breaks && !request.acknowledged.is_empty() {
                    let _ = responses.send(Err(Status::unavailable("killed"))).await;
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(out))))
    }

    async fn create_subscription(
        &self,
        _: Request<v1::CreateSubscriptionRequest>,
    ) -> Result<Response<v1::CreateSubscriptionResponse>, Status> {
        not_scripted()
    }

    async fn delete_subscription(
        &self,
        _: Request<v1::DeleteSubscriptionRequest>,
    ) -> Result<Response<v1::DeleteSubscriptionResponse>, Status> {
        not_scripted()
    }

    async fn list_subscriptions(
        &self,
        _: Request<v1::ListSubscriptionsRequest>,
    ) -> Result<Response<v1::ListSubscriptionsResponse>, Status> {
        not_scripted()
    }
}

/// Returns a subscription that has reconnected once, after its first stream broke on an
/// acknowledgment. The second stream starts at `start_positions`.
async fn resumed_subscription(
    start_positions: &[(&'static str, u64)],
) -> (FakeServer, Subscription) {
    let first = Script { start_positions: vec![("gone", 5), ("t", 0)], breaks: true };
    let fake = FakeServer::start(&[
        first,
        Script { start_positions: start_positions.to_vec(), breaks: false },
    ])
    .await;
    let mut subscription = fake.subscribe().await;
    let published = subscription.next().await.unwrap();
    assert_eq!(published.next_offset, 3);
    subscription.acknowledge(&published);
    let again = subscription.next().await.unwrap();
    assert_eq!(fake.acknowledged(), ["t@3"]);
    assert_eq!(
        again.next_offset,
        start_positions.iter().find(|at| at.0 == "t").map_or(0, |at| at.1) + 3
    );
    (fake, subscription)
}

#[tokio::test]
async fn close_fails_if_an_acknowledgment_was_lost_with_its_node() {
    let (fake, subscription) = resumed_subscription(&[("t", 0)]).await;
    let error = subscription.close().await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unknown);
    assert!(error.message.contains("below offset 3 of t/0"), "{error}");
    assert_eq!(
        fake.acknowledged(),
        ["t@3"],
        "redelivered records must not be acknowledged implicitly"
    );
}

#[tokio::test]
async fn redelivered_records_are_acknowledged_again() {
    let first = Script { start_positions: vec![("t", 0)], breaks: true };
    let second = Script { start_positions: vec![("t", 0)], breaks: false };
    let fake = FakeServer::start(&[first, second]).await;
    let mut subscription = fake.subscribe().await;
    for _ in 0..2 {
        let published = subscription.next().await.unwrap();
        subscription.acknowledge(&published);
    }
    subscription.close().await.unwrap();
    assert_eq!(fake.acknowledged(), ["t@3", "t@3"]);
}

#[tokio::test]
async fn close_succeeds_if_the_failed_node_had_committed() {
    let (fake, subscription) = resumed_subscription(&[("t", 3)]).await;
    subscription.close().await.unwrap();
    assert_eq!(fake.acknowledged(), ["t@3"]);
}

#[tokio::test]
async fn acknowledgments_for_a_deleted_topic_are_ignored() {
    let (fake, mut subscription) = resumed_subscription(&[("t", 3)]).await;
    subscription.acknowledge(&Published {
        topic: "gone".to_owned(),
        partition: 0,
        records: Vec::new(),
        next_offset: 5,
    });
    subscription.close().await.unwrap();
    assert_eq!(fake.acknowledged(), ["t@3"]);
}
