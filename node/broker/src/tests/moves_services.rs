//! Subscriptions, event stores, lookups, tracking, feeds and transactions while their partitions
//! move. One node leads both shards, and each partition moves there and back.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use kontiki_records::{BatchBuilder, Compression, Limits};
use kontiki_state::catalog::{Command, MoveCommand, MoveOutcome};
use kontiki_state::settings::{CleanupPolicy, Overrides};
use kontiki_storage::id::ShardId;
use tokio::time::{Instant, sleep, timeout};

use super::events_read::{STORE, append, empty_node, event, events, store_node, stream};
use super::node::{BEGIN_MS, TestNode, record, records};
use super::transactions::pipeline::keyed;
use crate::Routing;
use crate::events::request::{Append, Poll, Read};
use crate::events::visibility::{EventKey, Visibility};
use crate::feeds::NewFeed;
use crate::lookups::{Get, List};
use crate::produce::{self, Acks, Data, PartitionRecords, Record, RecordSet};
use crate::queues::NewMessage;
use crate::subscriptions::{SubscribeParams, SubscriptionOutput, SubscriptionStream};
use crate::transactions::unit::{Unit, UnitWrite, WriteOutcome};
use crate::transactions::{Decision, ProducerIdentity};
use crate::v1::FindMessageRequest;

const LONG: Duration = Duration::from_secs(60);

/// Starts a node with the topic `t`.
async fn node(partitions: u32, overrides: Overrides) -> TestNode {
    let node = Box::pin(empty_node(|options| {
        (options.subscribe.attach_ms, options.subscribe.commit_ms) = (200, 10)
    }))
    .await;
    Box::pin(node.create("t", partitions, overrides)).await;
    node
}

/// Moves partition 0 of a topic to the other shard, and waits until the move has finished.
pub(super) async fn move_away(node: &TestNode, topic: &str) {
    let core = node.broker.node();
    let at = core.catalog.locate(topic, 0).unwrap();
    let (partition, source, target) = (at.partition, at.shard, ShardId(3 - at.shard.0));
    let last = || core.catalog.read(|catalog| catalog.partition_move(partition).cloned());
    let number = last().map_or(1, |last| last.number + 1);
    let begin = Command::Move(MoveCommand::Begin { partition, source, target, number });
    Box::pin(core.call_catalog(begin, core.default_deadline())).await.unwrap();
    let until = Instant::now() + LONG;
    while !last().is_some_and(|last| last.number == number && last.is_finished()) {
        assert!(Instant::now() < until, "the move does not finish: {:?}", last());
        sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(last().unwrap().outcome, Some(MoveOutcome::Committed));
}

/// Runs `step` with the numbers from 0 on: before, during and after two moves of partition 0.
/// Returns the number of steps.
async fn during_moves(node: &TestNode, topic: &str, mut step: impl AsyncFnMut(u64)) -> u64 {
    let is_done = Cell::new(false);
    let moving = async {
        for _ in 0..2 {
            sleep(Duration::from_millis(50)).await;
            move_away(node, topic).await;
        }
        is_done.set(true);
    };
    let stepping = async {
        let mut count = 0;
        loop {
            let is_last = is_done.get();
            timeout(LONG, Box::pin(step(count))).await.expect("a step only pauses");
            count += 1;
            if is_last {
                return count;
            }
            sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::join!(Box::pin(moving), Box::pin(stepping)).1
}

fn text(number: u64) -> Bytes {
    number.to_string().into()
}

async fn write(node: &TestNode, number: u64) {
    node.produce("t", 0, vec![record(&text(number))]).await.unwrap();
}

async fn values(node: &TestNode) -> Vec<Bytes> {
    let fetched = node.fetch("t", &[(0, 0)], Duration::ZERO).await.remove(0).unwrap();
    records(&fetched.batches).into_iter().map(|(_, _, value)| value).collect()
}

async fn attach(node: &TestNode) -> SubscriptionStream {
    let params = SubscribeParams { name: "s".to_owned(), ..SubscribeParams::default() };
    node.session.subscribe(params).await.unwrap()
}

/// Returns the offset of the subscription's next record, and acknowledges it.
async fn take(subscribed: &mut SubscriptionStream) -> u64 {
    subscribed.credit(1).unwrap();
    loop {
        let output = subscribed.next().await.unwrap().unwrap();
        if let SubscriptionOutput::Records { position, records } = output {
            subscribed.acknowledge(&position);
            return records[0].0;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetch_follows_a_partition_and_its_leader_epoch_grows() {
    let node = node(2, Overrides::default()).await;
    let mut epochs = Vec::new();
    during_moves(&node, "t", async |number| {
        let wanted = [(0, number), (1, 0)];
        let (mut fetched, ()) =
            tokio::join!(node.fetch("t", &wanted, LONG / 6), write(&node, number));
        assert!(fetched[1].is_ok(), "{fetched:?}");
        let fetched = fetched.remove(0).unwrap();
        assert_eq!(fetched.next_offset, number + 1);
        epochs.push(fetched.leader_epoch);
    })
    .await;
    assert!(epochs.is_sorted() && epochs.first() < epochs.last(), "{epochs:?}");
}

#[tokio::test(start_paused = true)]
async fn a_subscription_gets_each_record_once_and_keeps_its_position() {
    let node = node(2, Overrides::default()).await;
    node.create_subscription("s", "t").await;
    let mut subscribed = attach(&node).await;
    let count = during_moves(&node, "t", async |number| {
        write(&node, number).await;
        assert_eq!(take(&mut subscribed).await, number);
    })
    .await;

    // The stream is not polled during this move, so its last commit starts at the old shard.
    write(&node, count).await;
    assert_eq!(take(&mut subscribed).await, count);
    move_away(&node, "t").await;
    subscribed.close().await.unwrap();
    write(&node, count + 1).await;
    assert_eq!(take(&mut attach(&node).await).await, count + 1);
}

#[tokio::test(start_paused = true)]
async fn a_store_keeps_its_revisions_subscriptions_and_visible_events() {
    let node = store_node().await;
    let count = during_moves(&node, STORE, async |number| {
        let Read { source, filter, limit, complete_from, .. } = stream("a");
        let (start, wait) = (Some(number), Duration::from_secs(10));
        let poll = Poll { source, filter, start, limit, wait, complete_from };
        let (polled, ()) = tokio::join!(node.session.poll_events(STORE, poll), append(&node, "a"));
        let found = polled.unwrap().events;
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.revision)), [number]);
        let keys = [EventKey::of(&found[0])];
        let visible = node.session.event_visibility(STORE, &keys).await.unwrap();
        assert_eq!(visible.events, [Visibility::Visible(None)]);
    })
    .await;
    assert_eq!(events(&node, Read::default()).await.len() as u64, count);
}

#[tokio::test(start_paused = true)]
async fn lookups_find_the_newest_value() {
    let (cleanup_policy, lookups) = (Some(CleanupPolicy::Compact), Some(true));
    let node = node(2, Overrides { cleanup_policy, lookups, ..Overrides::default() }).await;
    let (key, topic, bytes_max) = (Bytes::from_static(b"k"), || "t".to_owned(), 1 << 20);
    during_moves(&node, "t", async |number| {
        let keyed = Record { key: Some(key.clone()), ..record(&text(number)) };
        node.produce("t", 0, vec![keyed]).await.unwrap();
        let get = Get { topic: topic(), keys: vec![key.clone()], bytes_max, ..Get::default() };
        let list = List { topic: topic(), bytes_max, ..List::default() };
        let (got, listed) =
            tokio::join!(node.session.get_records(get), node.session.list_records(list));
        for mut found in [got.unwrap(), listed.unwrap().records] {
            assert_eq!(found.remove(0).record.unwrap().value, text(number));
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_search_finds_a_record_and_its_reader() {
    let node = node(1, Overrides::default()).await;
    write(&node, 0).await;
    node.create_subscription("s", "t").await;
    during_moves(&node, "t", async |_| {
        let query = FindMessageRequest { id: "t/0/0".to_owned(), ..Default::default() };
        let report = node.session.find_message(query).await.unwrap();
        let readers: Vec<usize> = report.records.iter().map(|it| it.readers.len()).collect();
        assert!(readers == [1] && report.warnings.is_empty(), "{report:?}");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_feed_copies_each_record_once_while_its_topic_or_queue_moves() {
    for moved in ["t", "q"] {
        let node = node(1, Overrides::default()).await;
        node.create_queue("q", &[]).await;
        let [name, topic, queue] = ["f", "t", "q"].map(str::to_owned);
        let feed = NewFeed { name, topic, queue, ..NewFeed::default() };
        node.session.create_topic_feed(feed).await.unwrap();
        let count = during_moves(&node, moved, async |number| {
            write(&node, number).await;
            assert_eq!(node.metric("broker_feeds_paused"), 0);
        })
        .await;
        // An even number of moves would hide a copier that stays on the first shard.
        move_away(&node, moved).await;
        write(&node, count).await;
        for number in 0..=count {
            assert_eq!(node.receive("q", 1, 20_000).await[0].body, text(number));
        }
        assert!(node.receive("q", 1, 3_000).await.is_empty());
    }
}

/// Returns a unit with an idempotency key that writes to `t` and `q`.
fn unit(number: u64) -> Unit {
    let (records, compression) = (vec![record(&text(number))], Compression::None);
    let data = Data::Records(RecordSet { records, compression, producer: None });
    let messages = vec![NewMessage { body: text(number), ..NewMessage::default() }];
    let writes = vec![
        UnitWrite::Produce { topic: "t".to_owned(), partition: 0, data },
        UnitWrite::Send { queue: "q".to_owned(), messages },
    ];
    Unit { writes, ..keyed(&format!("key {number}")) }
}

#[tokio::test(start_paused = true)]
async fn a_unit_of_work_is_committed_once() {
    for moved in ["t", "q", STORE] {
        let node = store_node().await;
        node.create("t", 1, Overrides::default()).await;
        node.create_queue("q", &[]).await;
        let count = during_moves(&node, moved, async |number| {
            let (mut unit, store) = (unit(number), STORE.to_owned());
            let append = Append { events: vec![event("a")], ..Append::default() };
            unit.writes.push(UnitWrite::Append { store, append });
            let outcome = node.session.commit_unit(unit).await.unwrap();
            assert_eq!(outcome.writes[0], WriteOutcome::Produced(number));
        })
        .await;
        assert_eq!(events(&node, stream("a")).await.len() as u64, count);
        assert_eq!(node.state("q", 0).unwrap().log_end_offset.0, count);
    }
}

/// Begins a Kafka transaction that has one record in `t`.
async fn begin(node: &TestNode, name: &str) -> ProducerIdentity {
    let session = &node.session;
    let identity = session.init_transactions(name, None, 60_000).await.unwrap();
    let added = session.add_partitions_to_transaction(name, identity, vec![("t".to_owned(), 0)]);
    assert_eq!(added.await, Ok(vec![None]));
    let mut builder = BatchBuilder::new(Limits::default());
    builder.push(BEGIN_MS, None, Some(name.as_bytes()), &[]).unwrap();
    let (id, epoch) = (identity.id.0.cast_signed(), identity.epoch.0);
    let stamp = kontiki_records::Producer { id, epoch, base_sequence: 0 };
    let batch = builder.finish_transactional(Compression::None, stamp).unwrap().into_bytes();
    let to = PartitionRecords { topic: "t".to_owned(), partition: 0, data: Data::Batch(batch) };
    let (acks, routing) = (Acks::Quorum, Routing::Forward);
    let request = produce::Request { acks, timeout: LONG / 2, routing, partitions: vec![to] };
    let session = session.with_protocol(crate::Protocol::Kafka);
    session.produce(request).unwrap().await.remove(0).unwrap();
    identity
}

async fn commit(node: &TestNode, name: &str, identity: ProducerIdentity) {
    node.session.end_transaction(name, identity, Decision::Commit, false).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn new_transactions_wait_while_an_open_one_delays_the_move() {
    let node = node(1, Overrides::default()).await;
    node.create_queue("q", &[]).await;
    let first = begin(&node, "first").await;
    let open = async {
        sleep(Duration::from_secs(3)).await;
        commit(&node, "first", first).await;
    };
    let kafka = async {
        sleep(Duration::from_secs(2)).await;
        let second = begin(&node, "second").await;
        commit(&node, "second", second).await;
    };
    let native = async {
        sleep(Duration::from_secs(2)).await;
        node.session.commit_unit(unit(7)).await.unwrap();
    };
    tokio::join!(
        Box::pin(move_away(&node, "t")),
        Box::pin(open),
        Box::pin(kafka),
        Box::pin(native)
    );

    let values = values(&node).await;
    for expected in ["first", "second", "7"] {
        assert_eq!(values.iter().filter(|value| *value == expected).count(), 1, "{values:?}");
    }
    let state = node.state("t", 0).unwrap();
    assert_eq!(state.last_stable_offset(), state.log_end_offset);
}

#[tokio::test(start_paused = true)]
async fn a_partition_moves_beside_overlapping_transactions_of_ten_seconds() {
    let (node, has_moved) = (node(1, Overrides::default()).await, Cell::new(false));
    let sink = async |name: &str, delay_seconds| {
        sleep(Duration::from_secs(delay_seconds)).await;
        let mut commits = 0;
        while !has_moved.get() {
            let identity = begin(&node, name).await;
            sleep(Duration::from_secs(10)).await;
            commit(&node, name, identity).await;
            commits += 1;
        }
        commits
    };
    let moving = async {
        sleep(Duration::from_secs(7)).await;
        move_away(&node, "t").await;
        has_moved.set(true);
    };
    let (a, b, ()) = tokio::join!(Box::pin(sink("a", 0)), Box::pin(sink("b", 5)), Box::pin(moving));
    assert_eq!(values(&node).await.iter().filter(|it| *it == "a" || *it == "b").count(), a + b);
}
