//! Request/reply messaging, with requester and worker on one node.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_records::Header;
use kontiki_storage::id::NodeId;
use kontiki_storage::memory::CrashRetention;

use super::node::{BEGIN_MS, TestNode, node, node_at, node_with};
use crate::options::Options;
use crate::queues::{Action, Create, Message, NewMessage, Receive, Redrive, Settle};
use crate::requests::{CORRELATION_ID, REPLY_ERROR, REPLY_TO, Reply, Request};
use crate::{Code, Error, Kind};

const QUEUE: &str = "jobs";

impl TestNode {
    pub(super) async fn create_queue(&self, queue: &str, settings: &[(&str, &str)]) {
        let settings: BTreeMap<String, String> =
            settings.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let queue = queue.to_owned();
        let create = Create { queue, settings, validate_only: false, if_not_exists: false };
        self.session.create_queue(create).await.expect("create succeeds");
    }

    pub(super) async fn receive(&self, queue: &str, max: u32, wait_ms: u32) -> Vec<Message> {
        let (queue, consumer) = (queue.to_owned(), String::new());
        let (lease_ms, priority) = (None, 0);
        let receive =
            Receive { queue, max, lease_ms, wait_ms, consumer, priority, ..Receive::default() };
        self.session.receive(receive).await.expect("receive succeeds")
    }
}

fn request(body: &'static str, timeout: Duration) -> Request {
    let message = NewMessage { body: body.into(), ..NewMessage::default() };
    Request { queue: QUEUE.to_owned(), message, timeout, reservation: None }
}

fn header(message: &Message, name: &str) -> String {
    let found = message.headers.iter().find(|header| header.name == name.as_bytes());
    let value = found.and_then(|header| header.value.clone()).expect("the header is set");
    String::from_utf8(value.to_vec()).expect("UTF-8")
}

fn reply(reply_to: &str) -> Reply {
    Reply { reply_to: reply_to.to_owned(), body: "42".into(), ..Reply::default() }
}

const LONG: Duration = Duration::from_secs(60);

#[tokio::test(start_paused = true)]
async fn a_reply_reaches_its_requester_and_a_second_reply_is_rejected() {
    let node = node().await;
    // Requests with equal bodies stay distinct despite content-based deduplication.
    node.create_queue(QUEUE, &[("deduplication", "content")]).await;
    for _ in 0..2 {
        let session = node.session.clone();
        let pending = tokio::spawn(async move { session.request(request("6 * 7", LONG)).await });
        let received = node.receive(QUEUE, 1, 10_000).await;
        assert_eq!(&received[0].body[..], b"6 * 7");
        let reply_to = header(&received[0], REPLY_TO);
        assert!(reply_to.starts_with("node:1:"), "{reply_to}");
        let color = Header::new("color", "red");
        let outgoing = Reply { headers: vec![color.clone()], ..reply(&reply_to) };
        node.session.reply(outgoing.clone()).await.expect("the requester waits");
        let response = pending.await.expect("no panic").expect("a reply arrives");
        assert_eq!((&response.body[..], response.headers), (&b"42"[..], vec![color]));
        assert_eq!(response.error, None);
        assert_eq!(response.correlation_id, header(&received[0], CORRELATION_ID));
        let error = node.session.reply(outgoing).await.unwrap_err();
        assert_eq!((error.kind, error.code), (Kind::NotFound, Code::REQUESTER_GONE));
        let receipt = received[0].receipt.clone();
        let settle = Settle { receipt, action: Action::Acknowledge, cause: None };
        let settled = node.session.settle(QUEUE, vec![settle]).await;
        assert!(settled.expect("settle succeeds")[0].is_ok());
    }
    assert_eq!(node.broker.services.queues.callers(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_request_without_a_reply_times_out_and_is_not_delivered_later() {
    let node = node().await;
    node.create_queue(QUEUE, &[]).await;
    let error = node.session.request(request("x", Duration::from_millis(300))).await.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Unknown, Code::NO_REPLY));
    assert!(error.detail.contains("no reply within 300 ms"), "{error}");
    assert_eq!(node.broker.services.queues.callers(), 0);
    // Advance the simulated clock, so that the request expires in the queue.
    node.time_ms.fetch_add(10_000, std::sync::atomic::Ordering::SeqCst);
    let is_empty = || async { node.receive(QUEUE, 1, 0).await.is_empty() };
    let mut tries = 0;
    while !is_empty().await {
        tries += 1;
        assert!(tries < 1_000, "a request was delivered after its requester timed out");
    }
    let error: Error = node
        .session
        .request(Request { queue: "nowhere".to_owned(), ..request("x", LONG) })
        .await
        .unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::NotFound, Code::UNKNOWN_QUEUE));
}

#[tokio::test(start_paused = true)]
async fn pending_requests_are_limited() {
    let mut options = Options::default();
    options.requests.waiting_max = 1;
    let node = node_with(options).await;
    node.create_queue(QUEUE, &[]).await;
    let session = node.session.clone();
    let pending = tokio::spawn(async move { session.request(request("first", LONG)).await });
    let received = node.receive(QUEUE, 1, 10_000).await;
    let error = node.session.request(request("second", LONG)).await.unwrap_err();
    assert_eq!(error.kind, Kind::Throttled);
    assert!(error.detail.contains("broker.requests.waiting_max = 1"), "{error}");
    let failure =
        Reply { error: Some("no such file".to_owned()), ..reply(&header(&received[0], REPLY_TO)) };
    node.session.reply(failure).await.expect("the requester waits");
    let response = pending.await.expect("no panic").expect("a reply arrives");
    assert_eq!(response.error.as_deref(), Some("no such file"));
    // The request that exceeded the limit was never enqueued. Now that the first one is answered, a
    // new request is accepted.
    assert!(node.receive(QUEUE, 1, 0).await.is_empty());
    let error = node.session.request(request("x", Duration::from_millis(50))).await.unwrap_err();
    assert_eq!(error.code, Code::NO_REPLY);
}

#[tokio::test(start_paused = true)]
async fn a_reply_to_a_canceled_request_is_rejected() {
    let node = node().await;
    node.create_queue(QUEUE, &[]).await;
    let session = node.session.clone();
    let pending = tokio::spawn(async move { session.request(request("x", LONG)).await });
    let received = node.receive(QUEUE, 1, 10_000).await;
    pending.abort();
    let _ = pending.await;
    let error = node.session.reply(reply(&header(&received[0], REPLY_TO))).await.unwrap_err();
    assert_eq!(error.code, Code::REQUESTER_GONE);
    // The worker still holds the lease and can settle it.
    let (receipt, action) = (received[0].receipt.clone(), Action::Acknowledge);
    let settled = node.session.settle(QUEUE, vec![Settle { receipt, action, cause: None }]).await;
    assert!(settled.expect("settle succeeds")[0].is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_canceled_request_is_not_delivered() {
    let node = node().await;
    for (queue, fifo) in [(QUEUE, "false"), ("orders", "true")] {
        node.create_queue(queue, &[("fifo", fifo)]).await;
        let session = node.session.clone();
        let mut request = Request { queue: queue.to_owned(), ..request("x", LONG) };
        request.message.group = "g".to_owned();
        let pending = tokio::spawn(async move { session.request(request).await });
        node.until(queue, |queue| queue.counts.available == 1).await;
        pending.abort();
        node.until(queue, |queue| queue.counts.available == 0 && queue.totals.dropped == 1).await;
        assert!(node.receive(queue, 1, 0).await.is_empty());
    }
}

/// A dead-lettered request is redriven only while its requester can still be waiting.
#[tokio::test(start_paused = true)]
async fn a_redrive_skips_expired_requests() {
    let node = node().await;
    node.create_queue("dead", &[]).await;
    node.create_queue(QUEUE, &[("dead_letter", "dead")]).await;
    let redrive = || Redrive { queue: "dead".to_owned(), ..Redrive::default() };
    let session = node.session.clone();
    let pending = tokio::spawn(async move { session.request(request("x", LONG)).await });
    let received = node.receive_one(QUEUE).await;
    node.reject(QUEUE, received.receipt, "not yet").await;
    node.until("dead", |dead| dead.counts.available == 1).await;
    assert_eq!(node.run_redrive(redrive()).await.progress.moved, 1);
    let received = node.receive_one(QUEUE).await;
    node.reject(QUEUE, received.receipt, "not yet").await;
    node.until("dead", |dead| dead.counts.available == 1).await;
    // Restart the node with a clock past the request's deadline. A running node would ignore the
    // clock jump.
    pending.abort();
    node.disk.faults().crash(CrashRetention::ALL);
    let node = node_at(node.disk.clone(), BEGIN_MS + 61_000).await;
    let progress = node.run_redrive(redrive()).await.progress;
    assert_eq!((progress.moved, progress.stranded), (0, 1));
    node.until("dead", |dead| dead.counts.available == 1).await;
}

#[tokio::test(start_paused = true)]
async fn replies_can_go_to_queues_and_invalid_addresses_are_rejected() {
    let node = node().await;
    node.create_queue("answers", &[]).await;
    let outgoing = Reply {
        correlation_id: "17".to_owned(),
        error: Some("no such file".to_owned()),
        ..reply("queue:answers")
    };
    node.session.reply(outgoing).await.expect("the reply is stored");
    let received = node.receive("answers", 1, 10_000).await;
    assert_eq!(&received[0].body[..], b"42");
    assert_eq!(header(&received[0], CORRELATION_ID), "17");
    assert_eq!(header(&received[0], REPLY_ERROR), "no such file");

    let error = node.session.reply(reply("queue:nowhere")).await.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::NotFound, Code::UNKNOWN_QUEUE));
    let error = node.session.reply(reply("answers")).await.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Invalid, Code::INVALID_FIELD));
    // A reply to an unknown request is rejected, whether the node in its address exists (1) or not
    // (9).
    let token = "000102030405060708090a0b0c0d0e0f";
    for unknown in [NodeId(1), NodeId(9)] {
        let to = format!("node:{}:{token}", unknown.0);
        let error = node.session.reply(reply(&to)).await.unwrap_err();
        assert_eq!((error.kind, error.code), (Kind::NotFound, Code::REQUESTER_GONE), "{to}");
    }
    let long = Reply { error: Some("x".repeat(1_025)), ..reply("queue:answers") };
    let error = node.session.reply(long).await.unwrap_err();
    assert!(error.detail.starts_with("error is 1025 bytes"), "{error}");
}
