//! Receiving from queues: size limits, release of undelivered messages, dispatch and shutdown.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kontiki_storage::memory::Device;
use tokio::time::{Instant, sleep};

use super::node::{TestNode, eventually, node, node_with};
use crate::queues::{Action, Attachment, Create, Message, NewMessage, Receive, Send, Settle};
use crate::{Code, Error, Options};

const RELEASE: Action = Action::Release { delay_ms: None, failed: false };

impl TestNode {
    async fn create_q(&self, settings: &[(&str, &str)]) {
        let settings: BTreeMap<String, String> =
            settings.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let queue = "q".to_owned();
        let create = Create { queue, settings, validate_only: false, if_not_exists: false };
        self.session.create_queue(create).await.expect("create succeeds");
    }

    async fn send_q(&self, messages: Vec<NewMessage>) {
        for batch in messages.chunks(1_000) {
            let timeout = Duration::from_secs(20);
            let send = Send { queue: "q".to_owned(), messages: batch.to_vec(), timeout };
            self.session.send(send).await.expect("send succeeds");
        }
    }

    async fn receive_q(&self, max: u32, wait_ms: u32) -> Result<Vec<Message>, Error> {
        let (queue, consumer) = ("q".to_owned(), String::new());
        let receive = Receive {
            queue,
            max,
            lease_ms: None,
            wait_ms,
            consumer,
            priority: 0,
            ..Receive::default()
        };
        self.session.receive(receive).await
    }

    async fn release(&self, message: &Message) -> Result<(), Error> {
        let settle = Settle { receipt: message.receipt.clone(), action: RELEASE, cause: None };
        self.session.settle("q", vec![settle]).await?.remove(0).map(|_| ())
    }

    async fn available_q(&self) -> u64 {
        self.session.describe_queue("q").await.expect("the queue exists").counts.available
    }

    async fn wait_available(&self, available: u64) {
        let polling = async {
            while self.available_q().await != available {
                sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), polling)
            .await
            .expect("messages are released");
    }

    fn commands(&self) -> u64 {
        let (location, _) = self.broker.services.queues.queue("q").expect("the queue exists");
        self.broker.node().raft.shard(location.shard).expect("the shard is local").status().last.0
    }
}

fn sized(bytes: usize) -> NewMessage {
    NewMessage { body: Bytes::from(vec![b'x'; bytes]), ..NewMessage::default() }
}

fn grouped(group: &str) -> NewMessage {
    NewMessage { group: group.to_owned(), ..sized(1) }
}

fn small_responses() -> Options {
    let mut options = Options::default();
    options.queues.receive_bytes_max = 4_096;
    options
}

#[tokio::test(start_paused = true)]
async fn messages_beyond_the_response_size_limit_are_released_without_an_attempt() {
    let node = node_with(small_responses()).await;
    node.create_q(&[("attempts_max", "2"), ("dead_letter", "")]).await;
    let many: Vec<NewMessage> = (0..20).map(|_| sized(1_000)).collect();
    node.send_q(many[..10].to_vec()).await;
    // Also cover batches of a single message.
    for one in &many[10..] {
        node.send_q(vec![one.clone()]).await;
    }
    let mut got = Vec::new();
    while got.len() < 20 {
        let batch = node.receive_q(20, 5_000).await.expect("received");
        assert!((1..=3).contains(&batch.len()), "{}", batch.len());
        assert!(batch.iter().all(|message| (message.acquired, message.failed) == (1, 0)));
        got.extend(batch);
        node.wait_available(20 - got.len() as u64).await;
    }
    got.sort_by(|one, other| one.message_id.cmp(&other.message_id));
    got.dedup_by(|one, other| one.message_id == other.message_id);
    assert_eq!(got.len(), 20);
}

#[tokio::test(start_paused = true)]
async fn the_first_message_is_delivered_whatever_its_size() {
    let node = node_with(small_responses()).await;
    node.create_q(&[]).await;
    node.send_q(vec![sized(100_000), sized(10), sized(100_000)]).await;
    let mut sizes = Vec::new();
    while sizes.len() < 3 {
        let batch = node.receive_q(3, 5_000).await.expect("received");
        assert_eq!(batch.len(), 1);
        sizes.push(batch[0].body.len());
    }
    sizes.sort_unstable();
    assert_eq!(sizes, [10, 100_000, 100_000]);
}

#[tokio::test(start_paused = true)]
async fn a_peek_continues_after_a_full_page() {
    let node = node_with(small_responses()).await;
    node.create_q(&[]).await;
    node.send_q((0..10).map(|_| sized(1_000)).collect()).await;
    let (mut from, mut seen) = (Some(0), Vec::new());
    while let Some(next) = from {
        let page = node.session.peek("q", next, 10).await.expect("peek succeeds");
        assert!(page.messages.len() <= 3);
        seen.extend(page.messages.into_iter().map(|(message, _)| message.message_id));
        from = page.next;
    }
    assert_eq!(seen.len(), 10);
    seen.dedup();
    assert_eq!(seen.len(), 10);
}

#[tokio::test(start_paused = true)]
async fn a_receive_that_fails_has_leased_nothing() {
    let mut options = Options::default();
    options.fetch.response_bytes_max = 1 << 20;
    let node = node_with(options).await;
    node.create_q(&[("attempts_max", "2")]).await;
    node.send_q(vec![sized(1_000), sized(1_000)]).await;
    let others = node.broker.node().reads.reserve(1 << 20).expect("no other reads");
    for _ in 0..5 {
        let error = node.receive_q(2, 1_000).await.expect_err("no memory is left");
        assert_eq!(error.code, Code::THROTTLED);
        node.wait_available(2).await;
    }
    drop(others);
    let got = node.receive_q(2, 1_000).await.expect("received");
    let counted: Vec<(u32, u32)> = got.iter().map(|one| (one.acquired, one.failed)).collect();
    assert_eq!(counted, [(1, 0), (1, 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_deliverable_message_behind_a_long_blocked_group_is_found_quickly() {
    let node = node().await;
    node.create_q(&[("fifo", "true")]).await;
    node.send_q((0..9_000).map(|_| grouped("a")).collect()).await;
    node.send_q(vec![grouped("b")]).await;
    let first = node.receive_q(1, 1_000).await.expect("received");
    assert_eq!(first[0].group, "a");
    let other = node.receive_q(1, 1_500).await.expect("received");
    assert_eq!(other.len(), 1, "group b was not found in time");
    assert_eq!(other[0].group, "b");
}

#[tokio::test(start_paused = true)]
async fn a_dispatcher_with_nothing_to_deliver_goes_idle() {
    let cases: [&[(&str, &str)]; 5] = [
        &[("fifo", "true")],
        &[("fifo", "true"), ("in_flight_max", "1")],
        &[("in_flight_max", "1")],
        &[("in_flight_max", "1"), ("fair_groups", "true")],
        &[("in_flight_max", "1"), ("priority_order", "weighted"), ("priority_max", "5")],
    ];
    for settings in cases {
        let node = node().await;
        node.create_q(settings).await;
        node.send_q((0..10).map(|_| grouped("a")).collect()).await;
        let first = node.receive_q(1, 1_000).await.expect("received");
        let before = node.commands();
        let none = node.receive_q(1, 1_000).await.expect("received");
        assert!(none.is_empty());
        let commands = node.commands() - before;
        assert!(commands < 8, "{commands} useless commands: {settings:?}");
        let (next, released) = tokio::join!(node.receive_q(1, 1_500), async {
            sleep(Duration::from_millis(200)).await;
            node.release(&first[0]).await
        });
        released.expect("release succeeds");
        assert_eq!(next.expect("received").len(), 1, "{settings:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopping_node_accepts_settlements_while_a_shutdown_guard_is_held() {
    let node = node().await;
    node.create_q(&[]).await;
    node.send_q(vec![sized(1)]).await;
    let message = node.receive_q(1, 1_000).await.expect("received").remove(0);
    let guard = node.session.shutdown_guard();
    let shutdown = node.broker.clone();
    let shutdown = tokio::spawn(async move { shutdown.shutdown().await });
    node.session.stopped().await;
    let error = node.receive_q(1, 0).await.expect_err("receives are rejected");
    assert_eq!(error.code, Code::STOPPING);
    node.release(&message).await.expect("release succeeds");
    drop(guard);
    shutdown.await.expect("shutdown completes");
    let error = node.release(&message).await.expect_err("the node has stopped");
    assert_eq!(error.code, Code::STOPPING);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_guard_cannot_block_shutdown_indefinitely() {
    let node = node().await;
    let _open = node.session.shutdown_guard();
    node.broker.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn the_heartbeat_interval_is_shorter_than_the_consumer_timeout() {
    let node = node().await;
    node.create_q(&[("auto_delete", "true"), ("consumer_timeout_ms", "600")]).await;
    assert_eq!(node.session.heartbeat_interval("q"), Duration::from_millis(200));
    assert_eq!(node.session.heartbeat_interval("unknown"), Duration::from_secs(5));
    let consumer = Attachment::new("q", "c", 0, false);
    let until = Instant::now() + Duration::from_secs(3);
    while Instant::now() < until {
        node.session.attach(&consumer).await.expect("heartbeat succeeds");
        sleep(node.session.heartbeat_interval("q")).await;
    }
    assert!(node.broker.services.queues.queue("q").is_ok(), "heartbeats keep the queue");
}

impl TestNode {
    async fn wait_idle(&self, has_receivers: bool) {
        let (location, _) = self.broker.services.queues.queue("q").expect("the queue exists");
        let queues = &self.broker.services.queues;
        eventually("the dispatcher is idle", || {
            queues.has_receivers(location.partition) == has_receivers
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_for_a_waiting_consumer_is_stored_and_leased_by_one_entry() {
    let node = node().await;
    node.create_q(&[]).await;
    for number in 1..4 {
        let before = node.commands();
        let (got, ()) = tokio::join!(node.receive_q(10, 20_000), async {
            node.wait_idle(true).await;
            node.send_q(vec![sized(number)]).await;
        });
        let got = got.expect("received");
        assert_eq!(got.iter().map(|message| message.body.len()).collect::<Vec<_>>(), [number]);
        assert_eq!(node.commands(), before + 1);
    }
    node.wait_idle(false).await;
}

#[tokio::test(start_paused = true)]
async fn a_settlement_and_the_next_lease_in_its_group_share_one_entry() {
    let node = node().await;
    node.create_q(&[("fifo", "true")]).await;
    let distinct = |number: usize| NewMessage {
        deduplication_id: number.to_string(),
        body: Bytes::from(vec![b'x'; number]),
        ..grouped("g")
    };
    node.send_q(vec![distinct(1), distinct(2)]).await;
    let first = node.receive_q(1, 5_000).await.expect("received").remove(0);
    let (got, before) = tokio::join!(node.receive_q(10, 20_000), async {
        node.wait_idle(true).await;
        let before = node.commands();
        let receipt = first.receipt.clone();
        let settle = Settle { receipt, action: Action::Acknowledge, cause: None };
        let settled = node.session.settle("q", vec![settle]).await.expect("settle succeeds");
        assert!(settled[0].is_ok());
        before
    });
    let sizes: Vec<usize> = got.expect("received").iter().map(|got| got.body.len()).collect();
    assert_eq!((sizes, node.commands()), (vec![2], before + 1));
}

#[tokio::test(start_paused = true)]
async fn a_canceled_receive_leases_no_later_message() {
    let node = node().await;
    node.create_q(&[]).await;
    tokio::select! {
        got = node.receive_q(10, 20_000) => panic!("the queue is empty: {got:?}"),
        () = node.wait_idle(true) => {}
    }
    node.wait_idle(false).await;
    let before = node.commands();
    node.send_q(vec![sized(1)]).await;
    assert_eq!((node.commands(), node.available_q().await), (before + 1, 1));
}

const SLOW_SYNC: Duration = Duration::from_millis(40);

impl TestNode {
    /// Starts a node with slow syncs, the queue `q` and a connected consumer.
    async fn slow(options: Options) -> (Self, Arc<Attachment>) {
        let node = node_with(options).await;
        node.create_q(&[]).await;
        let consumer = node.connect("c", false).await.expect("attached");
        node.disk.faults().set_sync_delay(Device::Rows, SLOW_SYNC);
        (node, consumer)
    }

    /// Sends 12 messages of `bytes`, `bytes + 1`, and so on, several per sync. Returns when each
    /// was confirmed.
    async fn send_steadily(&self, bytes: usize) -> Vec<Instant> {
        let send = async |number: u32| {
            sleep(SLOW_SYNC * (number + 1) * 3 / 10).await;
            self.send_q(vec![sized(bytes + number as usize)]).await;
            Instant::now()
        };
        join_all((0..12).map(send)).await
    }

    /// Receives those messages, with a pause after the first response. Returns when each arrived.
    async fn receive_pipelined(
        &self,
        consumer: &Arc<Attachment>,
        bytes: usize,
        pause: impl Future<Output = ()>,
    ) -> Vec<Instant> {
        let (mut times, mut pause) = (Vec::new(), Some(pause));
        while times.len() < 12 {
            let receive = Receive {
                queue: "q".to_owned(),
                max: 100,
                wait_ms: 1_000,
                consumer: consumer.id.clone(),
                attachment: Some(Arc::clone(consumer)),
                credit: Some(100),
                is_standing: true,
                ..Receive::default()
            };
            consumer.set_credit(100);
            for message in self.session.receive(receive).await.expect("received") {
                assert_eq!((message.body.len(), message.acquired), (bytes + times.len(), 1));
                times.push(Instant::now());
            }
            if let Some(pause) = pause.take() {
                pause.await;
            }
        }
        times
    }
}

#[tokio::test(start_paused = true)]
async fn overlapping_sends_are_each_leased_by_their_own_commit() {
    let (node, consumer) = TestNode::slow(Options::default()).await;
    let streamed = tokio::join!(
        node.send_steadily(1),
        Box::pin(node.receive_pipelined(&consumer, 1, async {}))
    );
    consumer.set_credit(0);
    let poll = async |_| {
        assert_eq!(node.receive_q(1, 5_000).await.expect("received").len(), 1);
        Instant::now()
    };
    let polled = tokio::join!(node.send_steadily(1), join_all((0..12).map(poll)));
    for (confirmed, received) in [streamed, polled] {
        let late = confirmed.iter().zip(received).filter(|(at, it)| *it > **at + SLOW_SYNC / 2);
        assert_eq!(late.count(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn the_leases_of_a_consumer_that_stops_receiving_return_in_order_without_an_attempt() {
    let (node, consumer) = TestNode::slow(Options::default()).await;
    let pause = async {
        sleep(SLOW_SYNC * 2).await;
        assert!(
            node.session.describe_queue("q").await.expect("the queue exists").counts.leased > 1
        );
        sleep(SLOW_SYNC * 10).await;
        assert_eq!(node.available_q().await, 11);
    };
    tokio::join!(node.send_steadily(1), Box::pin(node.receive_pipelined(&consumer, 1, pause)));
}

#[tokio::test(start_paused = true)]
async fn later_leases_do_not_overtake_a_full_response() {
    let (node, consumer) = TestNode::slow(small_responses()).await;
    let receiving = Box::pin(node.receive_pipelined(&consumer, 3_000, async {}));
    tokio::join!(node.send_steadily(3_000), receiving);
}

/// Returns a standing receive of a consumer whose leases must not wait on its node.
fn short_lease_receive(consumer: &Arc<Attachment>, credit: u32) -> Receive {
    Receive {
        queue: "q".to_owned(),
        max: credit,
        lease_ms: Some(2_000),
        wait_ms: 10_000,
        consumer: consumer.id.clone(),
        priority: consumer.priority,
        attachment: Some(Arc::clone(consumer)),
        credit: Some(credit),
        is_standing: true,
        ..Receive::default()
    }
}

impl TestNode {
    /// Receives until a response has messages, and returns their number.
    async fn receive_short(&self, consumer: &Arc<Attachment>, credit: u32) -> usize {
        consumer.set_credit(credit);
        loop {
            let received = self.session.receive(short_lease_receive(consumer, credit)).await;
            if let count @ 1.. = received.expect("received").len() {
                return count;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn credit_that_is_added_during_a_receive_with_short_leases_keeps_its_priority() {
    let node = node().await;
    node.create_q(&[]).await;
    let high = Attachment::new("q", "high", 5, false);
    let receiving = async {
        let mut count = node.receive_short(&high, 1).await;
        while count < 10 {
            count += node.receive_short(&high, 10 - count as u32).await;
        }
    };
    let sending = async {
        sleep(Duration::from_secs(1)).await;
        high.set_credit(10);
        sleep(Duration::from_millis(1)).await;
        node.send_q(vec![sized(1); 12]).await;
    };
    let all = async { tokio::join!(node.receive_q(20, 5_000), receiving, sending).0 };
    let low = tokio::time::timeout(Duration::from_secs(2), Box::pin(all)).await;
    assert_eq!(low.expect("no lease has expired").expect("received").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn credit_that_is_added_during_a_receive_with_short_leases_gets_an_equal_share() {
    let node = node().await;
    node.create_q(&[]).await;
    let [one, other] = ["one", "other"].map(|id| Attachment::new("q", id, 0, false));
    let sending = async {
        sleep(Duration::from_secs(1)).await;
        one.set_credit(100);
        sleep(Duration::from_millis(1)).await;
        node.send_q(vec![sized(1); 100]).await;
    };
    let [first, second] =
        [node.receive_short(&one, 1), node.receive_short(&other, 100)].map(Box::pin);
    assert_eq!(tokio::join!(first, second, sending), (50, 50, ()));
}

#[tokio::test(start_paused = true)]
async fn credit_that_is_added_while_a_receive_backs_off_is_used() {
    let node = node().await;
    node.create_q(&[]).await;
    node.send_q(vec![sized(1); 10]).await;
    let consumer = Attachment::new("q", "c", 0, false);
    consumer.set_credit(1);
    let delayed = node.session.receive(short_lease_receive(&consumer, 1));
    consumer.set_credit(5);
    assert_eq!(delayed.await.expect("received").len(), 5);
}

#[tokio::test(start_paused = true)]
async fn short_leases_are_granted_only_while_their_consumer_receives() {
    let node = node().await;
    node.create_q(&[]).await;
    let consumer = Attachment::new("q", "c", 0, false);
    node.send_q(vec![sized(1)]).await;
    assert_eq!(node.receive_short(&consumer, 10).await, 1);
    node.send_q(vec![sized(1); 3]).await;
    sleep(Duration::from_millis(20)).await;
    assert_eq!(node.available_q().await, 3);
    assert_eq!(node.receive_short(&consumer, 9).await, 3);
}
