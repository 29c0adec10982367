//! Tests of commits, aborts, fencing and timeouts.

use futures_util::future::join_all;
use kafka_protocol::messages::DeleteTopicsRequest;

use super::*;

/// The last epoch that a producer can get.
const EPOCH_MAX: i16 = i16::MAX - 1;

#[tokio::test]
async fn only_committed_records_are_read_in_all_partitions() {
    for variant in VARIANTS {
        let (_node, mut client) = setup().await;
        let mut producer = Producer::init(&mut client, "t", variant).await;
        for (value, commits, expected) in [("a", true, "a"), ("b", false, "a"), ("c", true, "a c")]
        {
            let (before, epoch) = (committed(&mut client, 0).await, producer.epoch);
            for partition in 0..3 {
                producer.write(&mut client, partition, value).await;
                assert_eq!(committed(&mut client, partition).await, before, "{variant:?}");
            }
            assert_eq!(producer.end(&mut client, commits).await, 0);
            assert_eq!(describe(&mut client, "t").await.producer_epoch, producer.epoch);
            assert_eq!(producer.epoch - epoch, i16::from(variant == Variant::Kip890));
            for partition in 0..3 {
                assert_eq!(committed(&mut client, partition).await, expected, "{variant:?}");
            }
        }
    }
}

#[tokio::test]
async fn a_fetch_inside_aborted_transactions_lists_them_by_first_offset() {
    for variant in VARIANTS {
        let (_node, mut client) = setup().await;
        let mut outer = Producer::init(&mut client, "outer", variant).await;
        let mut inner = Producer::init(&mut client, "inner", variant).await;
        outer.write(&mut client, 0, "a").await;
        inner.write(&mut client, 0, "b").await;
        inner.write(&mut client, 0, "c").await;
        assert_eq!(inner.abort(&mut client).await, 0);
        outer.write(&mut client, 0, "d").await;
        assert_eq!(outer.abort(&mut client).await, 0);
        inner.write(&mut client, 0, "e").await;
        assert_eq!(inner.commit(&mut client).await, 0);
        let found = fetch(&mut client, 0, 2, 1).await;
        let listed = found.aborted_transactions.iter().flatten();
        let listed: Vec<_> = listed.map(|one| (one.producer_id.0, one.first_offset)).collect();
        assert_eq!(listed, [(outer.id, 0), (inner.id, 1)]);
        assert_eq!(delivered(&found), "e");
        assert_eq!(delivered(&fetch(&mut client, 0, 2, 0).await), "c d e");
    }
}

#[tokio::test]
async fn a_repeated_end_succeeds_without_a_second_marker_and_the_opposite_is_refused() {
    for variant in VARIANTS {
        let (node, mut client) = setup().await;
        let mut producer = Producer::init(&mut client, "t", variant).await;
        for (commits, state, end) in [(true, "CompleteCommit", 2), (false, "CompleteAbort", 4)] {
            producer.write(&mut client, 0, "a").await;
            let mut repeated = producer.clone();
            assert_eq!(producer.end(&mut client, commits).await, 0);
            await_state(&node, "t", state).await;
            assert_eq!(repeated.end(&mut client, !commits).await, 48, "{variant:?}");
            assert_eq!(repeated.end(&mut client, commits).await, 0, "{variant:?}");
            assert_eq!((repeated.id, repeated.epoch), (producer.id, producer.epoch));
            assert_eq!(ends(&mut client, 0).await, (end, end));
        }
        assert_eq!(committed(&mut client, 0).await, "a");
    }
}

#[tokio::test]
async fn a_new_producer_aborts_the_open_transaction_and_fences_the_old_one() {
    for variant in VARIANTS {
        let (_node, mut client) = setup().await;
        let mut old = Producer::init(&mut client, "t", variant).await;
        old.write(&mut client, 0, "old").await;
        let mut new = Producer::init(&mut client, "t", variant).await;
        assert_eq!(ends(&mut client, 0).await, (2, 2));
        for (version, partition) in [(12, 0), (12, 1), (9, 0), (9, 1)] {
            assert_eq!(produce(&mut client, version, &old.request(partition, "late")).await, [47]);
        }
        for (version, code) in [(1, 47), (2, 90)] {
            assert_eq!(old.add(&mut client, version, &[(TOPIC, 0)]).await, [code]);
            assert_eq!(old.add_group(&mut client, version).await, code);
            assert_eq!(client.call(version, &old.end_request(true)).await.error_code, code);
        }
        assert_eq!(old.commit(&mut client).await, 90);
        assert_eq!(commit_offset(&mut client, old.version(3, 5), &old.offset_request(1)).await, 47);
        let recover = init_request("t", TIMEOUT_MS).with_producer_id(ProducerId(old.id));
        let recover = recover.with_producer_epoch(old.epoch);
        assert_eq!(client.call(3, &recover).await.error_code, 47);
        assert_eq!(client.call(4, &recover).await.error_code, 90);
        new.write(&mut client, 0, "new").await;
        assert_eq!(new.commit(&mut client).await, 0);
        assert_eq!(committed(&mut client, 0).await, "new");
    }
}

/// Begins a transaction whose timeout is 1 ms, and waits until it is aborted.
async fn time_out(node: &TestNode, client: &mut Client, producer: &Producer) {
    assert_eq!(producer.add_group(client, 3).await, 0);
    await_state(node, producer.name, "CompleteAbort").await;
}

/// Initializes a producer again, with a long timeout (KIP-360).
async fn recover(client: &mut Client, producer: &Producer) -> Producer {
    let request = init_request(producer.name, TIMEOUT_MS).with_producer_id(ProducerId(producer.id));
    let request = request.with_producer_epoch(producer.epoch);
    Producer::init_with(client, producer.name, producer.variant, &request).await
}

#[tokio::test]
async fn a_timed_out_transaction_cannot_commit_and_its_producer_recovers() {
    for variant in VARIANTS {
        let (node, mut client) = setup().await;
        let mut producer =
            Producer::init_with(&mut client, "t", variant, &init_request("t", 1)).await;
        time_out(&node, &mut client, &producer).await;
        let late = producer.request(0, "late");
        assert_eq!(produce(&mut client, producer.version(9, 12), &late).await, [47]);
        assert_eq!(producer.commit(&mut client).await, 90);
        if variant == Variant::Kip890 {
            assert_eq!(producer.abort(&mut client).await, 0);
        }
        let mut producer = recover(&mut client, &producer).await;
        producer.write(&mut client, 0, "a").await;
        assert_eq!(producer.commit(&mut client).await, 0);
        assert_eq!(committed(&mut client, 0).await, "a");
    }
}

/// Returns a producer of KIP-890 that has the last epoch.
async fn exhausted(
    node: &TestNode,
    client: &mut Client,
    name: &'static str,
    timeout_ms: i32,
) -> Producer {
    let session = node.session();
    let mut left = EPOCH_MAX;
    while left > 0 {
        // Concurrent requests share Raft entries.
        let inits = (0..left.min(256)).map(|_| session.init_transactions(name, None, 1_000));
        let epochs = join_all(inits).await.into_iter().map(|producer| producer.unwrap().epoch.0);
        left = EPOCH_MAX - 1 - epochs.max().unwrap();
    }
    let request = init_request(name, timeout_ms);
    let producer = Producer::init_with(client, name, Variant::Kip890, &request).await;
    assert_eq!(producer.epoch, EPOCH_MAX);
    producer
}

#[tokio::test]
async fn a_commit_and_its_retry_at_the_last_epoch_get_the_same_new_producer_id() {
    let (node, mut client) = setup().await;
    let mut producer = exhausted(&node, &mut client, "t", TIMEOUT_MS).await;
    producer.write(&mut client, 0, "a").await;
    let (old_id, mut retry) = (producer.id, producer.clone());
    assert_eq!((producer.commit(&mut client).await, retry.commit(&mut client).await), (0, 0));
    assert_ne!(producer.id, old_id);
    assert_eq!((retry.id, retry.epoch), (producer.id, 0));
    producer.write(&mut client, 0, "b").await;
    assert_eq!(producer.commit(&mut client).await, 0);
    assert_eq!(committed(&mut client, 0).await, "a b");
}

#[tokio::test]
async fn a_timeout_at_the_last_epoch_leads_to_a_new_producer_id() {
    let (node, mut client) = setup().await;
    let mut old = exhausted(&node, &mut client, "t", 1).await;
    let old_id = old.id;
    time_out(&node, &mut client, &old).await;
    assert_eq!(old.abort(&mut client).await, 0);
    assert_ne!(old.id, old_id);
    let mut producer = recover(&mut client, &old).await;
    producer.write(&mut client, 0, "a").await;
    assert_eq!(producer.commit(&mut client).await, 0);
    assert_eq!(committed(&mut client, 0).await, "a");
}

#[tokio::test]
async fn invalid_requests_get_their_error_codes_and_write_nothing() {
    let (_node, mut client) = setup().await;
    for (name, timeout_ms, code) in [("t", 0, 50), ("t", 900_001, 50), ("", 1_000, 42)] {
        assert_eq!(client.call(4, &init_request(name, timeout_ms)).await.error_code, code);
    }
    let without_id = init_request("t", 1_000).with_producer_epoch(3);
    assert_eq!(client.call(4, &without_id).await.error_code, 42);
    let mut producer = Producer::init(&mut client, "t", Variant::Old).await;
    assert_eq!(producer.commit(&mut client).await, 48);
    let partitions = [(TOPIC, 0), ("missing", 0), (TOPIC, 3), (TOPIC, -1)];
    assert_eq!(producer.add(&mut client, 3, &partitions).await, [55, 3, 3, 3]);
    assert_eq!(client.call(4, &AddPartitionsToTxnRequest::default()).await.error_code, 31);
    let request = producer.request(0, "a");
    assert_eq!(produce(&mut client, 10, &request).await, [48]);
    assert_eq!(produce(&mut client, 11, &request).await, [120]);
    assert_eq!(produce(&mut client, 12, &request.clone().with_transactional_id(None)).await, [53]);
    let mut other = Producer { id: producer.id + 1_000, ..producer };
    assert_eq!(other.add(&mut client, 3, &[(TOPIC, 0)]).await, [49]);
    assert_eq!(produce(&mut client, 12, &other.request(1, "b")).await, [49]);
    let mut mixed = request;
    mixed.topic_data.extend(other.request(2, "b").topic_data);
    assert_eq!(produce(&mut client, 12, &mixed).await, [87, 87]);
    assert_eq!(describe(&mut client, "t").await.transaction_state.as_str(), "Empty");
    assert_eq!(ends(&mut client, 0).await, (0, 0));
}

#[tokio::test]
async fn an_unknown_topic_does_not_fail_the_other_partitions_of_an_implicit_add() {
    let (_node, mut client) = setup().await;
    let mut producer = Producer::init(&mut client, "t", Variant::Kip890).await;
    let mut request = producer.request(0, "lost");
    request.topic_data[0].name = topic("missing");
    request.topic_data.extend(producer.request(1, "a").topic_data);
    assert_eq!(produce(&mut client, 12, &request).await, [3, 0]);
    assert_eq!(producer.commit(&mut client).await, 0);
    assert_eq!(committed(&mut client, 1).await, "a");
}

#[tokio::test]
async fn a_transaction_commits_after_its_topic_is_deleted() {
    let (_node, mut client) = setup().await;
    let mut producer = Producer::init(&mut client, "t", Variant::Kip890).await;
    producer.write(&mut client, 0, "a").await;
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic(TOPIC)]);
    assert_eq!(client.call(5, &delete.with_timeout_ms(30_000)).await.responses[0].error_code, 0);
    assert_eq!(producer.commit(&mut client).await, 0);
}

#[tokio::test]
async fn a_new_epoch_cannot_repeat_the_commit_of_the_previous_one() {
    for variant in VARIANTS {
        let (_node, mut client) = setup().await;
        let mut producer = Producer::init(&mut client, "t", variant).await;
        producer.write(&mut client, 0, "a").await;
        assert_eq!(producer.commit(&mut client).await, 0);
        let mut successor = Producer::init(&mut client, "t", variant).await;
        assert_eq!(successor.commit(&mut client).await, 48, "{variant:?}");
    }
}
