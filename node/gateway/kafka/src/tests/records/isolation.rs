//! Tests of `Fetch`, `ListOffsets` and `DescribeProducers` in a partition with transactions.

use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, DescribeProducersRequest, ListOffsetsRequest};
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::Session;
use kontiki_broker::transactions::{Decision, ProducerIdentity};
use kontiki_records::{BatchBuilder, Compression, Limits, Producer};

use super::{TOPIC, fetch, produce, read, records, setup, topic};
use crate::tests::node::Client;

const TIME_MS: i64 = 1_700_000_000_000;

/// Begins a transaction with one record, whose timestamp is `time_ms`.
async fn begin(
    session: &Session,
    client: &mut Client,
    name: &str,
    time_ms: i64,
) -> ProducerIdentity {
    let producer = session.init_transactions(name, None, 600_000).await.expect("a producer");
    let partitions = vec![(TOPIC.to_owned(), 0)];
    let added = session.add_partitions_to_transaction(name, producer, partitions).await;
    assert_eq!(added, Ok(vec![None]));
    let mut builder = BatchBuilder::new(Limits::default());
    builder.push(time_ms, None, Some(b"v"), &[]).expect("the record fits");
    let (id, epoch) = (producer.id.0.cast_signed(), producer.epoch.0);
    let stamp = Producer { id, epoch, base_sequence: 0 };
    let batch = builder.finish_transactional(Compression::None, stamp).expect("a batch");
    let request = produce(batch.into_bytes());
    let name = StrBytes::from_string(name.to_owned());
    let response = client.call(9, &request.with_transactional_id(Some(name.into()))).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    producer
}

async fn list_offset(
    client: &mut Client,
    replica: i32,
    isolation_level: i8,
    timestamp: i64,
) -> i64 {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default().with_name(topic()).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_isolation_level(isolation_level);
    let request = request.with_replica_id(BrokerId(replica));
    client.call(7, &request.with_topics(vec![topic])).await.topics[0].partitions[0].offset
}

#[tokio::test]
async fn read_committed_stops_at_an_open_transaction_and_lists_the_aborted_ones() {
    let (node, mut client) = setup().await;
    let session = node.session();
    let first = begin(&session, &mut client, "first", TIME_MS).await;
    let second = begin(&session, &mut client, "second", TIME_MS).await;
    for (name, producer) in [("second", second), ("first", first)] {
        session.end_transaction(name, producer, Decision::Abort, false).await.expect("aborted");
    }
    let open = begin(&session, &mut client, "open", TIME_MS + 5).await;
    // The fetches start after the only record of `first`.
    let aborted = vec![(second.id.0.cast_signed(), 1)];
    for version in [4, 12] {
        for (level, end, listed) in [(0, 5, None), (1, 4, Some(aborted.clone()))] {
            let found = read(&mut client, version, &fetch(1).with_isolation_level(level)).await;
            assert_eq!((found.last_stable_offset, found.high_watermark), (4, 5));
            let offsets: Vec<i64> = records(&found).iter().map(|it| it.offset).collect();
            assert_eq!(offsets, (1..end).collect::<Vec<_>>());
            let starts = found.aborted_transactions.map(|all| {
                all.iter().map(|it| (it.producer_id.0, it.first_offset)).collect::<Vec<_>>()
            });
            assert_eq!(starts, listed);
        }
    }
    for (timestamp, expected) in [(-1, [5, 4]), (-2, [0, 0]), (-3, [4, -1]), (TIME_MS + 1, [4, -1])]
    {
        for (level, expected) in (0..).zip(expected) {
            assert_eq!(
                list_offset(&mut client, -1, level, timestamp).await,
                expected,
                "{timestamp}"
            );
        }
    }
    let partition = TopicRequest::default().with_name(topic()).with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![partition]);
    let response = client.call(0, &request).await;
    let producers = &response.topics[0].partitions[0].active_producers;
    assert_eq!(producers.len(), 3);
    for producer in producers {
        let is_open = producer.producer_id.0 == open.id.0.cast_signed();
        assert_eq!(producer.current_txn_start_offset, if is_open { 4 } else { -1 });
    }
}

#[tokio::test]
async fn only_a_consumer_lists_offsets_with_its_isolation_level() {
    let (node, mut client) = setup().await;
    begin(&node.session(), &mut client, "open", TIME_MS).await;
    for (replica, end, first) in [(-1, 0, -1), (-2, 1, 0), (0, 1, 0), (7, 1, 0)] {
        assert_eq!(list_offset(&mut client, replica, 1, -1).await, end, "{replica}");
        assert_eq!(list_offset(&mut client, replica, 1, TIME_MS).await, first, "{replica}");
    }
}
