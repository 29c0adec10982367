//! Tests of `StreamingReceive`, with a fake queue.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use kontiki_broker::Code;
use kontiki_broker::queues::{Departure, Receive, SettlementResult};
use kontiki_gateway::consumer::{
    CREDIT_MAX, DetachFuture, LOST_RECEIVES_MAX, LeaseCheckFuture, NotifyFuture,
    RECEIVE_MESSAGES_MAX, ReceiveFuture, SettleFuture,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::*;

const BEGIN_MS: i64 = 1_000_000;

/// The fake queue's recorded calls and scripted results.
#[derive(Default)]
struct FakeQueueState {
    results: VecDeque<Result<Vec<Message>, Error>>,
    requested: Vec<u32>,
    /// For each settle call: the number of receipts and the last action.
    settled: Vec<(usize, Action)>,
    settle_error: Option<Error>,
    /// The receipts of leases that have ended outside the stream.
    ended: Vec<String>,
    lease_checks: u32,
    heartbeats: Vec<Instant>,
    heartbeat_error: Option<Error>,
    detached: u32,
    time_ms: i64,
}

#[derive(Clone, Default)]
struct FakeQueue {
    state: Arc<Mutex<FakeQueueState>>,
    ready: Arc<Notify>,
}

impl FakeQueue {
    fn with_state<T>(&self, with_state: impl FnOnce(&mut FakeQueueState) -> T) -> T {
        with_state(&mut self.state.lock())
    }

    fn push_result(&self, results: Result<Vec<Message>, Error>) {
        self.with_state(|state| state.results.push_back(results));
        self.ready.notify_one();
    }
}

impl QueueOperations for FakeQueue {
    fn receive(&self, receive: Receive) -> ReceiveFuture {
        let this = self.clone();
        Box::pin(async move {
            this.with_state(|state| state.requested.push(receive.max));
            loop {
                if let Some(result) = this.with_state(|state| state.results.pop_front()) {
                    return result;
                }
                this.ready.notified().await;
            }
        })
    }

    fn settle(&self, _: &str, settlements: Vec<Settle>) -> SettleFuture {
        let last = settlements.last().expect("not empty").action;
        let failure = self.with_state(|state| {
            state.settled.push((settlements.len(), last));
            state.settle_error.clone()
        });
        let lease_until_ms = match last {
            Action::Extend { lease_ms } => Some(BEGIN_MS + lease_ms),
            Action::Acknowledge
            | Action::ChangeVisibility { .. }
            | Action::Delete
            | Action::Release { .. }
            | Action::Return
            | Action::Postpone { .. }
            | Action::Discard
            | Action::Reject => None,
        };
        let outcomes = vec![Ok(SettlementResult { lease_until_ms }); settlements.len()];
        Box::pin(future::ready(failure.map_or(Ok(outcomes), Err)))
    }

    fn ended_leases(&self, _: &str, mut receipts: Vec<String>) -> LeaseCheckFuture {
        let this = self.clone();
        Box::pin(async move {
            this.with_state(|state| {
                state.lease_checks += 1;
                receipts.retain(|receipt| state.ended.contains(receipt));
            });
            Ok(receipts)
        })
    }

    fn heartbeat(&self, _: &Arc<Attachment>) -> NotifyFuture {
        let failure = self.with_state(|state| {
            state.heartbeats.push(Instant::now());
            state.heartbeat_error.clone()
        });
        Box::pin(future::ready(failure.map_or(Ok(()), Err)))
    }

    fn heartbeat_interval(&self, _: &str) -> Duration {
        Duration::from_millis(666)
    }

    fn detach(&self, _: &Arc<Attachment>, _: Departure) -> DetachFuture {
        self.with_state(|state| state.detached += 1);
        Box::pin(future::ready(Ok(false)))
    }

    fn consumer_id(&self) -> String {
        "c".to_owned()
    }

    fn time_ms(&self) -> i64 {
        self.with_state(|state| state.time_ms)
    }
}

struct Fixture {
    requests: mpsc::Sender<Result<v1::StreamingReceiveRequest, Status>>,
    responses: mpsc::Receiver<Result<v1::StreamingReceiveResponse, Status>>,
    fake: FakeQueue,
    stop: oneshot::Sender<()>,
    /// Closed once the stream has released its unsettled messages.
    shutdown_guard: oneshot::Receiver<()>,
    task: JoinHandle<()>,
}

async fn fixture(credit: u32) -> Fixture {
    let (requests, received) = mpsc::channel(8);
    let (sender, responses) = mpsc::channel(RESPONSES_MAX);
    let fake = FakeQueue::default();
    fake.with_state(|state| state.time_ms = BEGIN_MS);
    let client =
        ReceiveStream { responses: sender, addresses: Box::new(|_| None), skew_ms: Box::new(|| 0) };
    let (stop, stopped) = oneshot::channel::<()>();
    let stopped = async move {
        if stopped.await.is_err() {
            future::pending::<()>().await;
        }
        Error::stopping()
    };
    let (guard, shutdown_guard) = oneshot::channel::<()>();
    let task =
        tokio::spawn(client.run(fake.clone(), ReceiverStream::new(received), stopped, guard));
    let queue = "q".to_owned();
    let first = v1::StreamingReceiveRequest { queue, credit, ..Default::default() };
    requests.send(Ok(first)).await.expect("the stream is open");
    Fixture { requests, responses, fake, stop, shutdown_guard, task }
}

impl Fixture {
    async fn send_request(&self, request: v1::StreamingReceiveRequest) {
        self.requests.send(Ok(request)).await.expect("the stream is open");
    }

    async fn settle(&self, receipts: impl Iterator<Item = usize>, action: ProtoAction) {
        let settlement =
            |number| v1::Settlement { receipt: receipt(number), action: Some(action.clone()) };
        let settlements = receipts.map(settlement).collect();
        self.send_request(v1::StreamingReceiveRequest { settlements, ..Default::default() }).await;
    }

    /// Withdraws and then adds credit, and returns the confirmed amount.
    async fn withdraw(&mut self, withdraw_credit: u32, credit: u32) -> Option<u32> {
        self.send_request(Request { withdraw_credit, credit, ..Default::default() }).await;
        self.next().await.withdrawn_credit
    }

    async fn next(&mut self) -> v1::StreamingReceiveResponse {
        self.responses.recv().await.expect("a response").expect("not an error")
    }

    /// Waits for the stream to end, and returns the fake queue and the error status, if any.
    async fn ended(mut self) -> (FakeQueue, Option<Status>) {
        let mut status = None;
        while let Some(response) = self.responses.recv().await {
            status = response.err();
        }
        self.shutdown_guard.await.expect_err("the guard is dropped");
        self.task.await.expect("no panic");
        (self.fake, status)
    }

    /// Waits until all tasks are idle: paused time advances only then.
    async fn wait_idle(&self) {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

use v1::settlement::{Acknowledged, Action as ProtoAction, Extended};

fn acknowledge() -> ProtoAction {
    ProtoAction::Acknowledge(Acknowledged { even_if_ended: false })
}

fn receipt(number: usize) -> String {
    format!("r{number}")
}

fn message(number: usize, bytes: usize) -> Message {
    Message {
        message_id: number.to_string(),
        receipt: receipt(number),
        key: None,
        body: Bytes::from(vec![b'x'; bytes]),
        headers: Vec::new(),
        sent_ms: 0,
        acquired: 1,
        failed: 0,
        first_received_ms: BEGIN_MS,
        lease_until_ms: BEGIN_MS + 30_000,
        group: String::new(),
        priority: 0,
    }
}

fn messages(numbers: std::ops::Range<usize>) -> Vec<Message> {
    numbers.map(|number| message(number, 1)).collect()
}

fn release_action(failed: bool) -> Action {
    if failed { Action::Release { delay_ms: None, failed } } else { Action::Return }
}

#[tokio::test(start_paused = true)]
async fn responses_respect_the_size_limit() {
    let mut fixture = fixture(100).await;
    let large: Vec<Message> =
        [400, 400, 400, 3_000, 10].map(|kib| message(kib, kib << 10)).to_vec();
    fixture.fake.push_result(Ok(large));
    let mut counts = Vec::new();
    while counts.iter().sum::<usize>() < 5 {
        counts.push(fixture.next().await.messages.len());
    }
    assert_eq!(counts, [2, 1, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_settlement_does_not_end_the_stream() {
    let mut fixture = fixture(3_000).await;
    fixture.fake.push_result(Ok(messages(0..2)));
    fixture.next().await;
    let failure = Error::throttled("broker.queues.waiting_max", 1, 100);
    fixture.fake.with_state(|state| state.settle_error = Some(failure));
    fixture.settle(0..1_500, acknowledge()).await;
    for count in [1_000, 500] {
        let results = fixture.next().await.results;
        assert_eq!(results.len(), count);
        let failed = |one: &v1::settle_response::Result| {
            one.error.as_ref().is_some_and(|error| error.kind() == v1::ErrorKind::Throttled)
        };
        assert!(results.iter().all(failed));
    }
    fixture.fake.with_state(|state| state.settle_error = None);
    fixture.settle(0..1, acknowledge()).await;
    assert_eq!(fixture.next().await.results[0].error, None);
    fixture.fake.push_result(Ok(messages(2..3)));
    assert_eq!(fixture.next().await.messages.len(), 1);
    let (closed, _) = mpsc::channel(1);
    fixture.requests = closed;
    let (fake, status) = fixture.ended().await;
    assert!(status.is_none());
    let settled = fake.with_state(|state| state.settled.clone());
    let expected = [(1_000, Action::Acknowledge), (500, Action::Acknowledge)];
    assert_eq!(settled[..2], expected);
    // Two messages stayed unsettled because settling them failed, so they were released when the
    // stream ended.
    assert_eq!(settled[2..], [(1, Action::Acknowledge), (2, release_action(true))]);
}

#[tokio::test(start_paused = true)]
async fn messages_released_at_shutdown_do_not_count_as_failed() {
    let mut fixture = fixture(10).await;
    fixture.fake.push_result(Ok(messages(0..3)));
    fixture.next().await;
    fixture.settle(0..1, acknowledge()).await;
    fixture.next().await;
    let (other, _) = oneshot::channel();
    std::mem::replace(&mut fixture.stop, other).send(()).expect("the receiver is alive");
    let (fake, status) = fixture.ended().await;
    let status = status.expect("an error status");
    assert_eq!(status.code(), tonic::Code::Unavailable);
    assert!(status.message().contains("shutting down"), "{status}");
    let (settled, detached) = fake.with_state(|state| (state.settled.clone(), state.detached));
    assert_eq!(settled, [(1, Action::Acknowledge), (2, release_action(false))]);
    assert_eq!(detached, 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stops_does_not_wait_for_a_client_that_does_not_read() {
    let mut fixture = fixture(1_000).await;
    for number in 0..20 {
        fixture.fake.push_result(Ok(messages(number..number + 1)));
    }
    fixture.wait_idle().await;
    let (other, _) = oneshot::channel();
    std::mem::replace(&mut fixture.stop, other).send(()).expect("the receiver is alive");
    (&mut fixture.shutdown_guard).await.expect_err("the guard is dropped");
    let settled = fixture.fake.with_state(|state| state.settled.clone());
    // The stream leased only one message. The client never read it, so it was released at shutdown.
    assert_eq!(settled, [(1, release_action(false))]);
}

#[tokio::test(start_paused = true)]
async fn messages_released_after_a_server_error_do_not_count_as_failed() {
    let mut fixture = fixture(10).await;
    fixture.fake.push_result(Ok(messages(0..3)));
    fixture.next().await;
    fixture.fake.push_result(Err(Error::leader_timeout("shard 1")));
    let (fake, status) = fixture.ended().await;
    assert_eq!(status.expect("an error status").code(), tonic::Code::Unavailable);
    assert_eq!(fake.with_state(|state| state.settled.clone()), [(3, release_action(false))]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_receive_response_is_retried() {
    let mut fixture = fixture(10).await;
    let lost = || Err(Error::outcome_unknown("the leader"));
    for _ in 0..LOST_RECEIVES_MAX {
        fixture.fake.push_result(lost());
    }
    fixture.fake.push_result(Ok(messages(0..1)));
    assert_eq!(fixture.next().await.messages.len(), 1);
    for _ in 0..=LOST_RECEIVES_MAX {
        fixture.fake.push_result(lost());
    }
    let (_, status) = fixture.ended().await;
    assert_eq!(status.expect("an error status").code(), tonic::Code::DeadlineExceeded);
}

#[tokio::test(start_paused = true)]
async fn messages_for_withdrawn_credit_are_returned_before_the_next_receive() {
    let mut fixture = fixture(10).await;
    fixture.fake.push_result(Ok(messages(0..3)));
    fixture.next().await;
    assert_eq!(fixture.withdraw(u32::MAX, 3).await, Some(7));
    assert_eq!(fixture.withdraw(1, 0).await, Some(1));
    let throttled = Error::throttled("broker.queues.waiting_max", 1, 100);
    fixture.fake.with_state(|state| state.settle_error = Some(throttled));
    fixture.fake.push_result(Ok(messages(3..8)));
    assert_eq!(fixture.next().await.messages.len(), 2);
    let receives = fixture.fake.with_state(|state| state.requested.len());
    fixture.send_request(Request { credit: 4, ..Default::default() }).await;
    fixture.wait_idle().await;
    assert_eq!(fixture.fake.with_state(|state| state.requested.len()), receives);

    fixture.fake.with_state(|state| state.settle_error = None);
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(fixture.fake.with_state(|state| state.requested[receives..].to_vec()), [4]);
    let settled = fixture.fake.with_state(|state| state.settled.clone());
    assert!(settled.len() > 1 && settled.iter().all(|it| *it == (3, Action::Return)));
}

#[tokio::test(start_paused = true)]
async fn messages_for_withdrawn_credit_do_not_fail_when_the_client_closes() {
    let throttled = Some(Error::throttled("broker.queues.waiting_max", 1, 100));
    for final_error in [None, throttled.clone()] {
        let mut fixture = fixture(10).await;
        fixture.wait_idle().await;
        assert_eq!(fixture.withdraw(9, 0).await, Some(9));
        fixture.fake.with_state(|state| state.settle_error = throttled.clone());
        fixture.fake.push_result(Ok(messages(0..4)));
        fixture.next().await;
        fixture.fake.with_state(|state| state.heartbeats.clear());
        // Close between two retries of the return. At the same instant, either could come first.
        tokio::time::sleep(Duration::from_millis(1_250)).await;
        assert!(fixture.fake.with_state(|state| !state.heartbeats.is_empty()));
        let is_returned = final_error.is_none();
        fixture.fake.with_state(|it| (it.settle_error, it.settled) = (final_error, Vec::new()));
        fixture.requests = mpsc::channel(1).0;
        let (fake, _) = fixture.ended().await;
        let settled = fake.with_state(|state| state.settled.clone());
        assert_eq!(settled, [(3, Action::Return), (1, release_action(is_returned))]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_without_credit_keeps_sending_heartbeats() {
    let mut fixture = fixture(0).await;
    let transient = Error::leader_timeout("shard 1");
    fixture.fake.with_state(|state| state.heartbeat_error = Some(transient));
    for number in 0..10 {
        fixture.settle(number..number + 1, acknowledge()).await;
        fixture.next().await;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    let heartbeats = fixture.fake.with_state(|state| state.heartbeats.clone());
    assert!(heartbeats.len() >= 7, "{heartbeats:?}");
    let pauses = heartbeats.windows(2).map(|two| two[1] - two[0]);
    assert!(pauses.max().expect("not empty") < Duration::from_secs(1));
    // Another consumer has taken the exclusive queue.
    let detail = "the queue is exclusive to another consumer";
    let conflict = Error::new(Kind::Conflict, Code::QUEUE_EXCLUSIVE, detail);
    fixture.fake.with_state(|state| state.heartbeat_error = Some(conflict));
    let (_, status) = fixture.ended().await;
    assert_eq!(status.expect("an error status").code(), tonic::Code::FailedPrecondition);
}

/// Returns a stream that holds as many leases as it may, and has no credit.
async fn full_stream() -> Fixture {
    let mut fixture = fixture(CREDIT_MAX).await;
    let full = CREDIT_MAX as usize;
    let mut got = 0;
    while got < full {
        let some = (full - got).min(RECEIVE_MESSAGES_MAX as usize);
        fixture.fake.push_result(Ok(messages(got..got + some)));
        got += fixture.next().await.messages.len();
    }
    fixture
}

#[tokio::test(start_paused = true)]
async fn leases_that_end_outside_the_stream_free_capacity() {
    let fixture = full_stream().await;
    fixture.wait_idle().await;
    let (receives, checks) = fixture.fake.with_state(|it| (it.requested.len(), it.lease_checks));
    assert_eq!(checks, 0, "the limit has not held back any credit");
    fixture.send_request(v1::StreamingReceiveRequest { credit: 9, ..Default::default() }).await;
    tokio::time::sleep(Duration::from_millis(30_500)).await;
    let state = fixture.fake.with_state(|it| (it.requested.len(), it.lease_checks));
    assert_eq!(state, (receives, 6), "the limit holds, with checks after 0, 1, 3, 7, 15 and 23 s");
    fixture.fake.with_state(|state| state.ended = (0..4).map(receipt).collect());
    fixture.wait_idle().await;
    assert_eq!(fixture.fake.with_state(|state| state.requested[receives..].to_vec()), [4]);
}

#[tokio::test(start_paused = true)]
async fn expired_leases_free_capacity() {
    let mut fixture = full_stream().await;
    // Extend one lease.
    fixture.settle(5..6, ProtoAction::Extend(Extended { lease_ms: 100_000 })).await;
    fixture.next().await;
    fixture.send_request(v1::StreamingReceiveRequest { credit: 3, ..Default::default() }).await;
    let receives = fixture.fake.with_state(|state| state.requested.len());
    fixture.wait_idle().await;
    assert_eq!(
        fixture.fake.with_state(|state| state.requested.len()),
        receives,
        "at the limit of unsettled messages"
    );
    fixture.fake.with_state(|state| state.time_ms += 30_001);
    fixture.wait_idle().await;
    assert_eq!(fixture.fake.with_state(|state| state.requested[receives..].to_vec()), [3]);
    let (closed, _) = mpsc::channel(1);
    fixture.requests = closed;
    let (fake, _) = fixture.ended().await;
    let settled = fake.with_state(|state| state.settled.clone());
    assert_eq!(settled.last(), Some(&(1, release_action(true))));
}
