//! Subscription edge cases: stale catalogs, consumer takeover, and size limits.

use bytes::Bytes;
use kontiki_records::Compression;
use kontiki_state::settings::Settings;
use kontiki_state::shard::ShardMachine;
use kontiki_state::{partition, shard};
use kontiki_storage::id::{PartitionId, ShardId, TopicId};
use kontiki_storage::key::Space;
use kontiki_storage::memory::{Disk, MemoryEngine};

use super::{
    BTreeMap, Code, Duration, Error, Kind, LONG, Options, Start, SubscribeParams, Subscriber,
    SubscriptionOutput, TestNode, cel, durable, earliest, node, node_with_timers, pattern, record,
};
use crate::Routing;
use crate::produce::{self, Acks, Data, PartitionRecords, RecordSet};
use kontiki_base::batch;
use kontiki_shards::ProposeOptions;
use kontiki_shards::wire::{Select, SelectPart, SelectedPart, call};

/// While a node rebuilds a corrupt copy of the catalog, existing topics and subscriptions are
/// missing from it. Open subscriptions must survive that.
#[tokio::test(start_paused = true)]
async fn a_stale_catalog_does_not_end_subscriptions() {
    let node = node().await;
    for topic in ["t.a", "t.b"] {
        node.topic(topic).await;
        node.write(topic, &["old"]).await;
    }
    node.durable("s", "t.*", Start::Earliest).await;
    let mut all = Vec::new();
    for subscribe in [durable("s"), earliest(pattern("t.*"))] {
        all.push(Subscriber::open(&node, subscribe).await);
    }
    for one in &mut all {
        assert_eq!(one.take(2).await, ["t.a@0=old", "t.b@0=old"]);
    }
    let catalog = &node.broker.node().catalog;
    let view = MemoryEngine::open(&Disk::new());
    let empty = ShardMachine::load(view.as_ref(), Space { shard: ShardId(0), generation: 0 });
    let empty = empty.expect("an empty catalog loads");
    let known = catalog.write(|machine| std::mem::replace(machine, empty));
    catalog.publish();
    for one in &mut all {
        // Wait longer than a subscription takes to react to a catalog change.
        let step = tokio::time::timeout(Duration::from_millis(600), one.subscribed.next());
        assert!(!matches!(step.await, Ok(Err(_) | Ok(Some(SubscriptionOutput::Records { .. })))));
    }
    catalog.write(|machine| *machine = known);
    catalog.publish();
    node.write("t.b", &["new"]).await;
    for one in &mut all {
        assert_eq!(one.take(1).await, ["t.b@1=new"]);
    }
}

/// A node may lead a partition that its outdated copy of the catalog does not list. Reading that
/// partition must fail, so that readers do not retry forever.
#[tokio::test(start_paused = true)]
async fn reading_a_partition_missing_from_the_catalog_fails() {
    let node = node().await;
    node.topic("t").await;
    let core = node.broker.node();
    let shard = core.catalog.locate("t", 0).expect("t exists").shard;
    let partition = PartitionId(99_999);
    let settings = Settings::default();
    let create = partition::Command::CreatePartition {
        partition,
        topic: TopicId(99_999),
        settings: settings.clone(),
        settings_version: 1,
        queue: None,
        level: None,
    };
    let (header, batch) =
        batch::build_for_topic(&[record(b"a")], &core.options.produce, &settings).expect("a batch");
    let append = partition::Append { partition, payload: 0, header, leader_term: None };
    let append = partition::Command::Append(append);
    for (command, payloads) in [(create, vec![]), (append, vec![batch])] {
        let command = shard::Command::from(command).encode();
        let options = ProposeOptions::applied_by(core.default_deadline());
        core.router.propose(shard, command, payloads, options).await.expect("applied");
    }
    let partitions = vec![SelectPart { partition: partition.0, offset: 0 }];
    let select = Select { partitions, max_bytes: 1 << 20, wait_ms: 60_000, ..Select::default() };
    let select = call::Select(select);
    let read = core.read_shard(shard, select, core.default_deadline());
    let (parts, payloads) = read.await.expect("a response");
    assert_eq!(payloads.len(), 0);
    let [SelectedPart::Failed { partition: 99_999, failed }] = &parts[..] else {
        panic!("{parts:?}");
    };
    assert_eq!(Error::from(failed.clone()).kind, Kind::NotFound);
}

/// Reads until the subscription fails, and returns the error.
async fn next_error(subscriber: &mut Subscriber) -> Error {
    loop {
        if let Err(error) = subscriber.step().await {
            break error;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replaced_consumer_cannot_undo_a_replay() {
    let node = node().await;
    node.topic("t").await;
    node.write("t", &["a", "b", "c"]).await;
    node.durable("d", "t", Start::Earliest).await;
    let mut first = Subscriber::open(&node, durable("d")).await;
    assert_eq!(first.take(3).await, ["t@0=a", "t@1=b", "t@2=c"]);
    let replay = SubscribeParams { takeover: true, reset: true, ..earliest(durable("d")) };
    let mut second = Subscriber::open(&node, replay).await;
    // The first consumer acknowledges records before it notices that the second one has replaced
    // it.
    first.acknowledge("t", 2);
    assert_eq!(next_error(&mut first).await.code, Code::SUBSCRIPTION_ATTACHED);
    assert_eq!(node.lag("d").await["t/0"], (0, 3));
    first.acknowledge("t", 3);
    let closed = first.subscribed.close().await.expect_err("the commit is fenced");
    assert_eq!(closed.code, Code::SUBSCRIPTION_ATTACHED);
    assert_eq!(node.lag("d").await["t/0"], (0, 3));
    assert_eq!(second.take(3).await, ["t@0=a", "t@1=b", "t@2=c"]);
    second.acknowledge("t", 1);
    second.close().await;
    assert_eq!(node.lag("d").await["t/0"], (1, 3));
    // The next consumer resumes at the committed position.
    let mut third = Subscriber::open(&node, durable("d")).await;
    assert_eq!(third.take(2).await, ["t@1=b", "t@2=c"]);
    third.acknowledge("t", 3);
    third.close().await;
    assert_eq!(node.lag("d").await["t/0"], (3, 3));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_noticed_its_takeover_commits_nothing() {
    let node = node().await;
    node.topic("t").await;
    node.write("t", &["a", "b"]).await;
    node.durable("d", "t", Start::Earliest).await;
    let mut first = Subscriber::open(&node, durable("d")).await;
    assert_eq!(first.take(2).await, ["t@0=a", "t@1=b"]);
    let second = Subscriber::open(&node, SubscribeParams { takeover: true, ..durable("d") }).await;
    assert_eq!(next_error(&mut first).await.code, Code::SUBSCRIPTION_ATTACHED);
    first.acknowledge("t", 2);
    let closed = first.subscribed.close().await.expect_err("the commit is fenced");
    assert_eq!((closed.kind, closed.code), (Kind::Conflict, Code::SUBSCRIPTION_ATTACHED));
    assert_eq!(node.lag("d").await["t/0"], (0, 2));
    second.close().await;
}

/// A client may try to acknowledge records that this stream never delivered, for example after
/// reconnecting from another node. That must not skip them.
#[tokio::test(start_paused = true)]
async fn undelivered_records_cannot_be_acknowledged() {
    let node = node().await;
    node.topic("t").await;
    node.write("t", &["a", "b", "c"]).await;
    node.durable("d", "t", Start::Earliest).await;
    let mut subscribed = node.session.subscribe(durable("d")).await.expect("opens");
    subscribed.credit(1).expect("the credit is within the limit");
    let mut one = Subscriber { subscribed, positions: BTreeMap::new() };
    one.acknowledge("t", 3);
    assert_eq!(one.take(1).await, ["t@0=a"]);
    one.close().await;
    assert_eq!(node.lag("d").await["t/0"], (0, 3), "acknowledged before delivery");
    let mut two = Subscriber::open(&node, durable("d")).await;
    assert_eq!(two.take(3).await.len(), 3);
    two.acknowledge("t", 100);
    two.close().await;
    node.write("t", &["d"]).await;
    assert_eq!(node.lag("d").await["t/0"], (3, 4));
}

/// Writes one compressed batch of zero-filled records with these sizes.
async fn write_zeros(node: &TestNode, sizes: &[usize]) {
    let records = sizes.iter().map(|size| record(&vec![0; *size])).collect();
    let set = RecordSet { records, compression: Compression::Zstd, producer: None };
    let data = Data::Records(set);
    let partitions = vec![PartitionRecords { topic: "t".to_owned(), partition: 0, data }];
    let request = produce::Request {
        acks: Acks::Quorum,
        timeout: LONG,
        routing: Routing::Forward,
        partitions,
    };
    let mut results = node.session.produce(request).expect("the request is valid").await;
    results.pop().expect("one result").expect("write succeeds");
}

#[tokio::test(start_paused = true)]
async fn the_selection_from_a_compressed_batch_is_bounded() {
    const KIB: usize = 1_024;
    let node = node().await;
    node.topic("t").await;
    write_zeros(&node, &[20 * KIB; 10]).await;
    write_zeros(&node, &[90 * KIB, KIB]).await;
    let location = node.broker.node().catalog.locate("t", 0).expect("t exists");
    let mut offset = 0;
    let mut found = Vec::new();
    while offset < 12 {
        let partitions = vec![SelectPart { partition: location.partition.0, offset }];
        let filter = cel("meta.offset != 1");
        let select = Select { partitions, filter, max_bytes: 64 << 10, ..Select::default() };
        let deadline = node.broker.node().default_deadline();
        let read =
            node.broker.node().read_shard(location.shard, call::Select(select), deadline).await;
        let (parts, payloads) = read.expect("a response");
        let [SelectedPart::Done(selected)] = &parts[..] else { panic!("{parts:?}") };
        let bytes: usize = payloads.iter().map(Bytes::len).sum();
        found.push((selected.batches.concat(), selected.unmatched, bytes / KIB));
        assert!(selected.next_offset > offset, "the scan advances");
        offset = selected.next_offset;
    }
    let expected = [
        (vec![0, 2, 3], 1, 60),
        (vec![4, 5, 6], 0, 60),
        (vec![7, 8, 9], 0, 60),
        (vec![10], 0, 90),
        (vec![11], 0, 1),
    ];
    assert_eq!(found, expected);
}

#[tokio::test(start_paused = true)]
async fn compressed_batches_are_delivered_in_bounded_parts() {
    const KIB: usize = 1_024;
    let mut options = Options::default();
    options.subscribe.buffer_bytes = 64 << 10;
    let node = node_with_timers(options).await;
    node.topic("t").await;
    for _ in 0..3 {
        write_zeros(&node, &[300 * KIB; 10]).await;
    }
    for filter in [None, cel("meta.offset >= 0")] {
        let subscribe = earliest(SubscribeParams { filter, ..pattern("t") });
        let mut subscriber = Subscriber::open(&node, subscribe).await;
        let mut offsets = Vec::new();
        while offsets.len() < 30 {
            let records = subscriber.step().await.expect("no error");
            let bytes: usize = records.iter().map(|(_, _, value)| value.len()).sum();
            assert!(bytes <= KIB * KIB, "{bytes}");
            offsets.extend(records.into_iter().map(|(_, offset, _)| offset));
        }
        assert_eq!(offsets, (0..30).collect::<Vec<u64>>());
    }
}
