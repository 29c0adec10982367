//! Tests of the gRPC stream that delivers a subscription's records, using a fake subscription.

use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::Kind;
use kontiki_records::{Batch, BatchBuilder, Compression, Header, Limits};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::task::JoinHandle;

use super::*;

/// Maximum response size.
const RESPONSE_BYTES: usize = 4 << 10;

/// The calls that the fake subscription has received.
type CallLog = Arc<Mutex<Vec<String>>>;

struct FakeSubscription {
    calls: CallLog,
    outputs: mpsc::Receiver<Result<Option<SubscriptionOutput>, Error>>,
}

impl SubscriptionSource for FakeSubscription {
    fn credit(&mut self, messages: u32) -> Result<(), Error> {
        if messages > 100 {
            return Err(Error::invalid("credit", messages, "at most 100"));
        }
        self.calls.lock().push(format!("credit {messages}"));
        Ok(())
    }

    fn acknowledge(&mut self, position: &PartitionPosition) {
        let PartitionPosition { topic, partition, offset } = position;
        self.calls.lock().push(format!("done {topic}/{partition} {offset}"));
    }

    async fn next(&mut self) -> Result<Option<SubscriptionOutput>, Error> {
        match self.outputs.recv().await {
            Some(output) => output,
            None => std::future::pending().await,
        }
    }

    async fn absorb(&mut self) -> Error {
        std::future::pending().await
    }
}

struct Fixture {
    requests: mpsc::Sender<Result<v1::SubscribeRequest, Status>>,
    responses: mpsc::Receiver<Result<v1::SubscribeResponse, Status>>,
    outputs: mpsc::Sender<Result<Option<SubscriptionOutput>, Error>>,
    calls: CallLog,
    task: JoinHandle<Result<(), Error>>,
}

fn fixture() -> Fixture {
    let (requests, received) = mpsc::channel(8);
    let (sender, responses) = mpsc::channel(RESPONSES_MAX);
    let (outputs, script) = mpsc::channel(64);
    let calls = CallLog::default();
    let mut source = FakeSubscription { calls: Arc::clone(&calls), outputs: script };
    let task = tokio::spawn(async move {
        let first = v1::SubscribeRequest { credit: 5, ..Default::default() };
        serve_subscription(
            &mut source,
            first,
            ReceiverStream::new(received),
            &sender,
            RESPONSE_BYTES,
        )
        .await
    });
    Fixture { requests, responses, outputs, calls, task }
}

impl Fixture {
    async fn send_request(&self, request: v1::SubscribeRequest) {
        self.requests.send(Ok(request)).await.expect("the stream is open");
    }

    /// Waits until all tasks are idle: paused time advances only then.
    async fn wait_idle(&self) {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }

    async fn join(self) -> Result<(), Error> {
        self.task.await.expect("no panic")
    }
}

fn at(offset: u64) -> PartitionPosition {
    PartitionPosition { topic: "t".into(), partition: 3, offset }
}

fn records() -> SubscriptionOutput {
    let mut builder = BatchBuilder::new(Limits::default());
    let headers = [Header::new("color", "red")];
    builder.push(77, Some(b"k"), Some(b"v"), &headers).expect("within limits");
    builder.push(78, None, None, &[]).expect("within limits");
    let bytes = builder.finish(Compression::None, None).expect("not empty").into_bytes();
    let batch = Batch::parse(bytes, &Limits::default()).expect("valid");
    let decoded = batch.records(&Limits::default()).expect("valid");
    let decoded = decoded.map(|record| record.expect("valid"));
    SubscriptionOutput::Records {
        position: at(12),
        records: [5, 9].into_iter().zip(decoded).collect(),
    }
}

#[tokio::test(start_paused = true)]
async fn requests_reach_the_subscription_and_output_reaches_the_client() {
    let mut fixture = fixture();
    let acknowledged = vec![convert::position_to_wire(at(7)), convert::position_to_wire(at(8))];
    fixture
        .send_request(v1::SubscribeRequest { credit: 2, acknowledged, ..Default::default() })
        .await;
    fixture
        .outputs
        .send(Ok(Some(SubscriptionOutput::Positions(vec![at(4)]))))
        .await
        .expect("the receiver is alive");
    fixture.outputs.send(Ok(Some(records()))).await.expect("the receiver is alive");
    let first = fixture.responses.recv().await.expect("a response").expect("not an error");
    assert_eq!(first.positions, [convert::position_to_wire(at(4))]);
    assert!(first.records.is_empty() && first.topic.is_empty());
    let second = fixture.responses.recv().await.expect("a response").expect("not an error");
    assert_eq!((second.topic.as_str(), second.partition), ("t", 3));
    assert_eq!(second.positions, [convert::position_to_wire(at(12))]);
    let [one, other] = &second.records[..] else { panic!("{second:?}") };
    assert_eq!((one.offset, one.timestamp_ms, one.headers.len()), (5, 77, 1));
    assert_eq!((one.key.as_deref(), one.value.as_deref()), (Some(&b"k"[..]), Some(&b"v"[..])));
    assert_eq!((other.offset, other.value.as_deref()), (9, None));
    fixture.wait_idle().await;
    let calls = fixture.calls.lock().clone();
    assert_eq!(calls, ["credit 5", "done t/3 7", "done t/3 8", "credit 2"]);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_stops_the_subscription() {
    let mut fixture = fixture();
    for _ in 0..20 {
        fixture.outputs.send(Ok(Some(records()))).await.expect("the channel has capacity");
    }
    fixture.wait_idle().await;
    let left = fixture.outputs.max_capacity() - fixture.outputs.capacity();
    assert_eq!(left, 20 - RESPONSES_MAX);
    fixture.responses.recv().await.expect("a response").expect("not an error");
    fixture.wait_idle().await;
    let left = fixture.outputs.max_capacity() - fixture.outputs.capacity();
    assert_eq!(left, 20 - RESPONSES_MAX - 1);
    // Although the client reads no records, its acknowledgements are still processed.
    let acknowledged = vec![convert::position_to_wire(at(7))];
    fixture.send_request(v1::SubscribeRequest { acknowledged, ..Default::default() }).await;
    fixture.wait_idle().await;
    assert!(fixture.calls.lock().contains(&"done t/3 7".to_owned()));
}

#[test]
fn records_are_split_across_responses_each_with_its_position() {
    let mut builder = BatchBuilder::new(Limits::default());
    for _ in 0..7 {
        builder.push(1, None, Some(&[b'x'; 1_000]), &[]).expect("within limits");
    }
    let batch = builder.finish(Compression::None, None).expect("not empty");
    let decoded = batch.records(&Limits::default()).expect("valid");
    let records = (1..).zip(decoded.map(|record| record.expect("valid"))).collect();
    let got =
        split_responses(SubscriptionOutput::Records { position: at(20), records }, RESPONSE_BYTES);
    let shape: Vec<_> =
        got.iter().map(|one| (one.records.len(), one.positions[0].offset)).collect();
    assert_eq!(shape, [(3, 4), (3, 7), (1, 20)]);
    assert!(got.iter().all(|one| prost::Message::encoded_len(one) <= RESPONSE_BYTES));
    assert!(got.iter().all(|one| (one.topic.as_str(), one.partition) == ("t", 3)));
}

#[tokio::test(start_paused = true)]
async fn the_stream_ends_on_disconnect_shutdown_or_subscription_error() {
    let closed = fixture();
    let (other, _) = mpsc::channel(1);
    let mut closed = closed;
    drop(std::mem::replace(&mut closed.requests, other));
    assert_eq!(closed.join().await, Ok(()));

    let disconnected = fixture();
    let Fixture { responses, task, requests, outputs, .. } = disconnected;
    drop(responses);
    assert_eq!(task.await.expect("no panic"), Ok(()));
    drop((requests, outputs));

    let stopping = fixture();
    stopping.outputs.send(Ok(None)).await.expect("the receiver is alive");
    assert_eq!(stopping.join().await.expect_err("the node is stopping").kind, Kind::Unavailable);

    let failed = fixture();
    let error = Error::unknown_topic("t");
    failed.outputs.send(Err(error.clone())).await.expect("the receiver is alive");
    assert_eq!(failed.join().await, Err(error));
}

#[tokio::test(start_paused = true)]
async fn an_invalid_request_ends_the_stream() {
    let again = v1::SubscribeRequest { subscribe: Some(Default::default()), ..Default::default() };
    let too_much = v1::SubscribeRequest { credit: 101, ..Default::default() };
    let position = convert::position_to_wire(at(1));
    let acknowledged = vec![position; POSITIONS_MAX + 1];
    let too_many = v1::SubscribeRequest { acknowledged, ..Default::default() };
    for (request, field) in
        [(again, "subscribe is set"), (too_much, "credit is 101"), (too_many, "the number of")]
    {
        let fixture = fixture();
        fixture.send_request(request).await;
        let error = fixture.join().await.expect_err("invalid request");
        assert_eq!(error.kind, Kind::Invalid);
        assert!(error.detail.starts_with(field), "{error}");
    }
}

#[test]
fn a_subscription_needs_a_pattern_or_a_name() {
    let subscription = v1::subscribe_request::Subscription::default();
    let error = parse_subscription(subscription.clone()).expect_err("no pattern and no name");
    assert!(error.detail.starts_with("pattern is empty"), "{error}");
    let named =
        v1::subscribe_request::Subscription { subscription: "d".to_owned(), ..subscription };
    assert_eq!(parse_subscription(named).expect("a name is enough").name, "d");
}

#[tokio::test(start_paused = true)]
async fn a_disconnect_cancels_opening_the_subscription() {
    let (responses, receiver) = mpsc::channel(RESPONSES_MAX);
    let (alive, mut dropped) = oneshot::channel::<()>();
    let opening = async move {
        let _alive = alive;
        std::future::pending::<Result<(), Error>>().await
    };
    let task = tokio::spawn(async move { unless_disconnected(&responses, opening).await });
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(dropped.try_recv(), Err(TryRecvError::Empty), "opening is still pending");
    drop(receiver);
    assert_eq!(task.await.expect("no panic"), Ok(None));
    assert_eq!(dropped.try_recv(), Err(TryRecvError::Closed), "opening was cancelled");
}
