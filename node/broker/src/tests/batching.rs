//! Concurrent sends, settlements and small records are batched into shared Raft commands.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_state::settings::Overrides;
use kontiki_storage::memory::Device;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use super::events_read::empty_node;
use super::node::{TestNode, node, node_with, record};
use crate::produce::{self, Acks, Compression, Data, PartitionRecords, RecordSet};
use crate::queues::{Action, Create, NewMessage, Receive, Send, SendOutcome, Settle};
use crate::{Code, Error, Kind, Options, Routing};

const CALLS: usize = 50;

impl TestNode {
    async fn queue_with(&self, settings: &[(&str, &str)]) {
        let settings: BTreeMap<String, String> =
            settings.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let queue = "q".to_owned();
        let create = Create { queue, settings, validate_only: false, if_not_exists: false };
        self.session.create_queue(create).await.expect("create succeeds");
    }

    fn send_numbered(
        &self,
        message: NewMessage,
    ) -> impl Future<Output = Result<Vec<SendOutcome>, Error>> + use<> {
        let timeout = Duration::from_secs(10);
        self.session.send(Send { queue: "q".to_owned(), messages: vec![message], timeout })
    }

    fn log_index(&self) -> u64 {
        let (location, _) = self.broker.services.queues.queue("q").expect("the queue exists");
        let shard = self.broker.node().raft.shard(location.shard).expect("the shard is local");
        shard.status().last.0
    }
}

fn numbered(number: usize) -> NewMessage {
    NewMessage { body: number.to_string().into(), ..NewMessage::default() }
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_are_batched_and_keep_their_order() {
    let node = node().await;
    node.queue_with(&[]).await;
    let before = node.log_index();
    let calls: Vec<_> = (0..CALLS).map(|number| node.send_numbered(numbered(number))).collect();
    let sent = join_all(calls).await;
    let ids: Vec<String> =
        (sent.into_iter()).map(|sent| sent.expect("send succeeds").remove(0).message_id).collect();
    let after = node.log_index();
    assert!(after - before < 10, "{CALLS} calls became {} entries", after - before);

    let queue = "q".to_owned();
    let (max, consumer) = (100, String::new());
    let receive = Receive {
        queue,
        max,
        lease_ms: None,
        wait_ms: 1_000,
        consumer,
        priority: 0,
        ..Receive::default()
    };
    let received = node.session.receive(receive).await.expect("receive succeeds");
    let received_ids: Vec<&str> = received.iter().map(|one| one.message_id.as_str()).collect();
    assert_eq!(received_ids, ids, "messages keep call order and have their own ids");
    let bodies: Vec<String> =
        received.iter().map(|one| String::from_utf8_lossy(&one.body).into_owned()).collect();
    assert_eq!(bodies, (0..CALLS).map(|number| number.to_string()).collect::<Vec<_>>());

    let before = node.log_index();
    let settle = |receipt: &str| {
        let action = Action::Acknowledge;
        let settle = Settle { receipt: receipt.to_owned(), action, cause: None };
        node.session.settle("q", vec![settle])
    };
    // Settle one receipt twice: only the second call fails.
    let twice = received.iter().chain(received.first());
    let settled = join_all(twice.map(|one| settle(&one.receipt))).await;
    let settled: Vec<_> =
        settled.into_iter().map(|one| one.expect("a valid request").remove(0)).collect();
    let late: Vec<usize> =
        (0..).zip(&settled).filter(|(_, it)| it.is_err()).map(|(at, _)| at).collect();
    assert_eq!(late, [CALLS]);
    assert_eq!(settled[CALLS].as_ref().expect_err("late").code, Code::LEASE_ENDED);
    let after = node.log_index();
    assert!(after - before < 10, "{CALLS} settlements became {} entries", after - before);
}

#[tokio::test(start_paused = true)]
async fn only_a_second_call_starts_a_task() {
    let node = node().await;
    node.queue_with(&[]).await;
    node.send_numbered(numbered(0)).await.expect("send succeeds");
    let tasks = || Handle::current().metrics().num_alive_tasks();
    let (before, mut calls) = (tasks(), Vec::new());
    for started in [0, 1, 1] {
        calls.push(node.send_numbered(numbered(calls.len())));
        assert_eq!(tasks(), before + started);
    }
    assert!(join_all(calls).await.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_stops_polling_or_leaves_does_not_hold_up_later_calls() {
    let node = node().await;
    node.queue_with(&[]).await;
    let unpolled = node.send_numbered(numbered(0));
    node.send_numbered(numbered(1)).await.expect("send succeeds");
    unpolled.await.expect("send succeeds");
    drop(node.send_numbered(numbered(2)));
    node.send_numbered(numbered(3)).await.expect("send succeeds");
    let receive = Receive { queue: "q".to_owned(), max: 100, ..Receive::default() };
    let received = node.session.receive(receive).await.unwrap();
    let expected = (0..4).map(|number| numbered(number).body);
    assert_eq!(Vec::from_iter(received.into_iter().map(|it| it.body)), Vec::from_iter(expected));
}

#[tokio::test(start_paused = true)]
async fn a_rejected_message_does_not_fail_the_rest_of_its_batch() {
    let node = node().await;
    node.queue_with(&[("retention_ms", "60000")]).await;
    let calls: Vec<_> = (0..CALLS)
        .map(|number| {
            // Every tenth message gets a delay longer than the queue's retention, which the queue
            // rejects.
            let delay_ms = (number % 10 == 3).then_some(3_600_000);
            node.send_numbered(NewMessage { delay_ms, ..numbered(number) })
        })
        .collect();
    for (number, sent) in join_all(calls).await.into_iter().enumerate() {
        match sent {
            Ok(_) => assert_ne!(number % 10, 3),
            Err(error) => {
                assert_eq!((number % 10, error.kind), (3, Kind::Invalid), "{error}");
                assert!(error.detail.contains("the delay of a message"), "{error}");
            }
        }
    }
    let described = node.session.describe_queue("q").await.expect("the queue exists");
    assert_eq!(described.counts.available, 45);
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_accepted_up_to_the_queue_capacity() {
    let node = node().await;
    node.queue_with(&[("length_max", "20"), ("overflow", "reject")]).await;
    let calls: Vec<_> = (0..CALLS).map(|number| node.send_numbered(numbered(number))).collect();
    let sent = join_all(calls).await;
    let accepted = sent.iter().filter(|sent| sent.is_ok()).count();
    assert_eq!(accepted, 20);
    assert!(sent[..20].iter().all(Result::is_ok), "the earliest sends are accepted");
    let error = sent.into_iter().find_map(Result::err).expect("the later sends are rejected");
    assert_eq!(error.kind, Kind::Throttled, "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_byte_limit_keeps_the_same_messages_however_they_are_batched() {
    let mut kept = Vec::new();
    for call in [1, 7, 150] {
        let node = node().await;
        node.queue_with(&[("bytes_max", "1000"), ("overflow", "drop-head")]).await;
        let all: Vec<NewMessage> = (100..250).map(numbered).collect();
        for messages in all.chunks(call).map(<[NewMessage]>::to_vec) {
            let send = Send { queue: "q".to_owned(), messages, timeout: Duration::from_secs(10) };
            node.session.send(send).await.expect("the oldest messages are dropped");
        }
        kept.push(
            node.session.describe_queue("q").await.expect("the queue exists").counts.available,
        );
    }
    // Each record takes 10 bytes, so 100 fit in `bytes_max`.
    assert_eq!(kept, [100; 3]);
}

#[tokio::test(start_paused = true)]
async fn later_commands_do_not_overtake_the_rest_of_a_rejected_batch() {
    // Each pair of calls fills a command, so all are proposed before the first one completes.
    let node = Box::pin(empty_node(|options| options.queues.gather_messages_max = 2)).await;
    node.queue_with(&[("retention_ms", "60000")]).await;
    let is_valid = |number: &usize| number % 10 != 3;
    let calls = (0..CALLS).map(|number| {
        let delay_ms = (!is_valid(&number)).then_some(3_600_000);
        node.send_numbered(NewMessage { delay_ms, ..numbered(number) })
    });
    for (number, sent) in join_all(calls).await.iter().enumerate() {
        assert_eq!(sent.is_ok(), is_valid(&number), "{number}: {sent:?}");
    }
    let receive = Receive { queue: "q".to_owned(), max: 100, ..Receive::default() };
    let received = node.session.receive(receive).await.unwrap();
    let expected = (0..CALLS).filter(is_valid).map(|number| numbered(number).body);
    assert_eq!(Vec::from_iter(received.into_iter().map(|it| it.body)), Vec::from_iter(expected));
}

fn write(bytes: usize, compression: Compression) -> produce::Request {
    let set = RecordSet { records: vec![record(&vec![7; bytes])], compression, producer: None };
    let partitions =
        vec![PartitionRecords { topic: "t".into(), partition: 0, data: Data::Records(set) }];
    let (acks, timeout, routing) = (Acks::Quorum, Duration::from_secs(10), Routing::Forward);
    produce::Request { acks, timeout, routing, partitions }
}

/// Writes one record of each size and codec to the topic `t` without waiting, and expects them to
/// be stored in this order.
async fn produce_in_order(node: &TestNode, writes: impl Iterator<Item = (usize, Compression)>) {
    let start = |(bytes, compression)| node.session.produce(write(bytes, compression)).unwrap();
    let started: Vec<_> = writes.map(start).collect();
    for (offset, mut results) in (0..).zip(join_all(started).await) {
        assert_eq!(results.remove(0).expect("stored").base_offset, Some(offset));
    }
}

#[tokio::test(start_paused = true)]
async fn small_records_keep_their_order_among_large_ones_and_other_codecs() {
    let node = node().await;
    node.create("t", 1, Overrides::default()).await;
    let write = |number: usize| {
        let codec = if number % 7 < 2 { Compression::Lz4 } else { Compression::None };
        (if number % 40 == 39 { 50_000 } else { 3_000 }, codec)
    };
    produce_in_order(&node, (0..200).map(write)).await;
}

#[tokio::test(start_paused = true)]
async fn small_records_are_not_merged_beyond_the_limits_of_a_batch() {
    let mut few_records = Options::default();
    few_records.produce.records_max = 5;
    for (options, message_bytes_max) in [(Options::default(), Some(2_000)), (few_records, None)] {
        let node = Box::pin(node_with(options)).await;
        node.create("t", 1, Overrides { message_bytes_max, ..Overrides::default() }).await;
        produce_in_order(&node, std::iter::repeat_n((500, Compression::None), CALLS)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn full_batches_of_small_records_do_not_wait_for_earlier_ones() {
    let node = node().await;
    node.create("t", 1, Overrides::default()).await;
    let sync = Duration::from_millis(100);
    node.disk.faults().set_sync_delay(Device::Rows, sync);
    let before = node.metric("broker_produced_records_total");
    let producing = produce_in_order(&node, std::iter::repeat_n((30_000, Compression::None), 801));
    tokio::join!(producing, async {
        sleep(sync / 10).await;
        assert!(node.metric("broker_produced_records_total") - before >= 799);
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_write_does_not_overtake_small_ones_that_another_client_flushes() {
    let node = &node().await;
    node.create("t", 1, Overrides::default()).await;
    let client = || {
        let session = node.session.clone();
        tokio::spawn(async move {
            for _ in 0..200 {
                let sizes = [20_000, 20_000, 20_000, 40_000].into_iter();
                let writes = sizes.map(|bytes| session.produce(write(bytes, Compression::Lz4)));
                let results = join_all(writes.map(Result::unwrap)).await.into_iter().flatten();
                let offsets = Vec::from_iter(results.map(|it| it.expect("stored").base_offset));
                assert!(offsets.is_sorted(), "{offsets:?}");
            }
        })
    };
    for finished in join_all([client(), client(), client()]).await {
        finished.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_settlement_does_not_wait_behind_many_deferred_ones() {
    let (node, count) = (&node().await, 100);
    node.queue_with(&[]).await;
    join_all((0..count).map(|number| node.send_numbered(numbered(number)))).await;
    let receive = Receive { queue: "q".to_owned(), max: 100, ..Receive::default() };
    let received = node.session.receive(receive).await.expect("receive succeeds");
    let (start, interval) = (Instant::now(), Duration::from_millis(30));
    let settlements = (1..).zip(received).map(|(number, message)| async move {
        sleep(interval * number).await;
        let settle = Settle { receipt: message.receipt, action: Action::Acknowledge, cause: None };
        let deferred_until = (number < 100).then_some(start + interval * 150);
        let settled = node.broker.services.queues.settle("q", vec![settle], deferred_until).await;
        settled.unwrap().remove(0).unwrap();
    });
    assert_eq!(join_all(settlements).await.len(), count);
    assert!(start.elapsed() < interval * 102, "{:?}", start.elapsed());
}
