//! Tests of requests that are delayed or pipelined.

use super::*;

#[tokio::test]
async fn with_kip_890_requests_that_are_delayed_into_the_next_transaction_change_nothing() {
    let (node, mut client) = setup().await;
    let mut producer = Producer::init(&mut client, "t", Variant::Kip890).await;
    // This connection's cache has partition 0 in the first transaction.
    let mut slow = node.connect().await;
    producer.write(&mut slow, 0, "a").await;
    let mut delayed = producer.clone();
    assert_eq!(producer.commit(&mut client).await, 0);
    producer.write(&mut client, 0, "b").await;
    for partition in [0, 1] {
        assert_eq!(produce(&mut slow, 12, &delayed.request(partition, "late")).await, [47]);
    }
    assert_eq!(commit_offset(&mut slow, 5, &delayed.offset_request(7)).await, 47);
    assert_eq!((delayed.commit(&mut slow).await, delayed.abort(&mut slow).await), (90, 90));
    assert_eq!(ends(&mut client, 0).await, (2, 3), "the second transaction is still open");
    assert_eq!(producer.commit(&mut client).await, 0);
    assert_eq!(committed(&mut client, 0).await, "a b");
    assert_eq!(ends(&mut client, 1).await, (0, 0));
}

#[tokio::test]
async fn a_produce_after_the_abort_is_refused_and_the_partition_is_stable() {
    for (variant, code) in [(Variant::Old, 48), (Variant::Kip890, 47)] {
        let (_node, mut client) = setup().await;
        let mut producer = Producer::init(&mut client, "t", variant).await;
        producer.write(&mut client, 0, "a").await;
        let delayed = [producer.request(0, "late"), producer.request(1, "late")];
        assert_eq!(producer.abort(&mut client).await, 0);
        for request in &delayed {
            assert_eq!(produce(&mut client, producer.version(9, 12), request).await, [code]);
        }
        assert_eq!([ends(&mut client, 0).await, ends(&mut client, 1).await], [(2, 2), (0, 0)]);
    }
}

#[tokio::test]
async fn an_old_end_on_a_superseded_connection_closes_it_and_is_not_applied() {
    let (node, mut slow) = setup().await;
    let mut producer = Producer::init(&mut slow, "t", Variant::Old).await;
    producer.write(&mut slow, 0, "a").await;
    // The commit gets no response in time, so the producer repeats it on a new connection.
    let delayed = producer.end_request(true);
    let mut client = node.connect().await;
    assert_eq!(producer.commit(&mut client).await, 0);
    producer.write(&mut client, 0, "b").await;
    slow.send(3, &delayed).await;
    assert!(slow.read().await.is_none(), "the connection is closed");
    assert_eq!(producer.abort(&mut node.connect().await).await, 0);
    assert_eq!(committed(&mut client, 0).await, "a");
}

#[tokio::test]
async fn pipelined_requests_keep_their_order_while_partitions_are_added() {
    let (_node, mut client) = setup().await;
    let mut producer = Producer::init(&mut client, "t", Variant::Kip890).await;
    producer.write(&mut client, 0, "a").await;
    // The first request waits until partition 1 is added. The second has nothing to add.
    let mut first = producer.request(0, "b");
    first.topic_data.extend(producer.request(1, "x").topic_data);
    for request in [first, producer.request(0, "c"), producer.request(1, "y")] {
        client.send(12, &request).await;
    }
    for expected in [vec![0, 0], vec![0], vec![0]] {
        assert_eq!(produce_codes(&client.receive::<ProduceRequest>(12).await), expected);
    }
    assert_eq!(producer.commit(&mut client).await, 0);
    assert_eq!(
        [committed(&mut client, 0).await, committed(&mut client, 1).await],
        ["a b c", "x y"]
    );
}

#[tokio::test]
async fn a_new_produce_version_works_with_an_old_end_version() {
    let (_node, mut client) = setup().await;
    let mut producer = Producer::init(&mut client, "t", Variant::Old).await;
    for value in ["a", "b"] {
        assert_eq!(producer.add(&mut client, 3, &[(TOPIC, 0)]).await, [0]);
        assert_eq!(produce(&mut client, 12, &producer.request(0, value)).await, [0]);
        assert_eq!(producer.commit(&mut client).await, 0);
    }
    // Without an explicit add, the stale cache entry costs one retry.
    let request = producer.request(0, "c");
    assert_eq!(produce(&mut client, 12, &request).await, [19]);
    assert_eq!(produce(&mut client, 12, &request).await, [0]);
    assert_eq!(producer.commit(&mut client).await, 0);
    assert_eq!(committed(&mut client, 0).await, "a b c");
}
