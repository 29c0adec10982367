//! Tests of the share group APIs.

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::share_fetch_request::{self as wire, AcknowledgementBatch};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, IncrementalAlterConfigsRequest, ShareFetchRequest,
    ShareGroupHeartbeatRequest,
};

use super::*;
use crate::groups::text;

/// Joins the group, and returns the id of the assigned topic.
async fn join(client: &mut Client, member: &str) -> Uuid {
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(text(member))
        .with_subscribed_topic_names(Some(vec![topic()]));
    let assigned = client.call(1, &request).await.assignment.expect("an assignment");
    assert_eq!(assigned.topic_partitions[0].partitions, [0]);
    assigned.topic_partitions[0].topic_id
}

fn share_fetch(member: &str, topic: Uuid, epoch: i32, accepted: &[i64]) -> ShareFetchRequest {
    let accept = |offset: &i64| {
        let batch = AcknowledgementBatch::default().with_acknowledge_types(vec![1]);
        batch.with_first_offset(*offset).with_last_offset(*offset)
    };
    let partition = wire::FetchPartition::default()
        .with_acknowledgement_batches(accepted.iter().map(accept).collect());
    let topic = wire::FetchTopic::default().with_topic_id(topic).with_partitions(vec![partition]);
    ShareFetchRequest::default()
        .with_group_id(Some(text("g").into()))
        .with_member_id(Some(text(member)))
        .with_share_session_epoch(epoch)
        .with_max_wait_ms(30_000)
        .with_max_bytes(1 << 20)
        .with_max_records(10)
        .with_topics(vec![topic])
}

#[tokio::test]
async fn records_arrive_unchanged_and_a_closed_connection_releases_them() {
    let (node, mut one) = setup().await;
    let id = join(&mut one, "one").await;
    let (mut builder, now_ms) =
        (BatchBuilder::new(Limits::default()), crate::tests::node::now_ms());
    builder.push(now_ms, Some(b"key"), None, &[Header::new("color", "red")]).unwrap();
    builder.push(now_ms - 5, None, Some(b"value"), &[]).unwrap();
    produce_batch(&mut one, 9, builder.finish(Compression::Lz4, None).unwrap().into_bytes()).await;
    let offset = kontiki_broker::groups::offsets::Offset {
        topic: TOPIC.to_owned(),
        partition: 0,
        offset: 0,
        leader_epoch: None,
        metadata: String::new(),
    };
    let session = node.session();
    assert!(session.reset_share_offsets("g", vec![offset]).await.is_err(), "it has a member");
    let earliest = [("share.auto.offset.reset".to_owned(), Some("earliest".to_owned()))].into();
    let group = kontiki_broker::configs::ConfigResource::Group;
    session.alter_kafka_configs(group, "g", earliest, false).await.unwrap();

    let part = one.call(1, &share_fetch("one", id, 0, &[])).await.responses[0].partitions.remove(0);
    let stored = records(&read(&mut one, 12, &fetch(0)).await);
    let contents = |all: Vec<Record>| {
        let each = all.into_iter().map(|it| {
            let headers = it.headers.iter().map(|header| format!("{header:?}"));
            (it.offset, it.timestamp, it.key, it.value, headers.collect::<String>())
        });
        each.collect::<Vec<_>>()
    };
    let leased = records(&PartitionData::default().with_records(part.records));
    assert_eq!(contents(leased), contents(stored));
    assert_eq!(one.call(1, &share_fetch("one", id, 7, &[])).await.error_code, 123);
    let accept = share_fetch("one", id, 1, &[0]).with_max_records(0);
    assert_eq!(one.call(1, &accept).await.responses[0].partitions[0].acknowledge_error_code, 0);
    drop(one);

    let mut two = node.connect().await;
    assert_eq!(join(&mut two, "two").await, id);
    let part = two.call(2, &share_fetch("two", id, 0, &[])).await.responses[0].partitions.remove(0);
    let range = &part.acquired_records[0];
    assert_eq!((range.first_offset, range.last_offset, range.delivery_count), (1, 1, 2));
    let other = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(text("three"))
        .with_rebalance_timeout_ms(10_000)
        .with_subscribed_topic_names(Some(vec![topic()]))
        .with_topic_partitions(Some(Vec::new()));
    assert_eq!(two.call(1, &other).await.error_code, 69);
}

/// Sets a config of the group, and returns the error code.
async fn configure(client: &mut Client, name: &str, value: &str) -> i16 {
    let config = AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)));
    let group =
        AlterConfigsResource::default().with_resource_type(32).with_resource_name(text("g"));
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(vec![group.with_configs(vec![config])]);
    client.call(1, &request).await.responses[0].error_code
}

#[tokio::test]
async fn waiting_records_prevent_a_change_to_read_committed() {
    let (_node, mut client) = setup().await;
    let id = join(&mut client, "one").await;
    produce_batch(&mut client, 9, batch(&["a"], Compression::None, None)).await;
    assert_eq!(configure(&mut client, "share.auto.offset.reset", "earliest").await, 0);
    client.call(1, &share_fetch("one", id, 0, &[])).await;
    assert_eq!(configure(&mut client, "share.isolation.level", "read_committed").await, 40);
    client.call(1, &share_fetch("one", id, 1, &[0]).with_max_records(0)).await;
    assert_eq!(configure(&mut client, "share.isolation.level", "read_committed").await, 0);
}
