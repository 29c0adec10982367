//! Tests of the admin APIs for topics and the cluster.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteRecordsRequest, DeleteTopicsRequest, DescribeClusterRequest, DescribeLogDirsRequest,
    DescribeProducersRequest, DescribeQuorumRequest, DescribeTopicPartitionsRequest,
    ElectLeadersRequest, ListPartitionReassignmentsRequest, TopicName, describe_quorum_request,
};

use super::node::{Client, TestNode};
use crate::Options;
use crate::groups::text;

pub(super) fn topic(name: &str) -> TopicName {
    text(name).into()
}

/// Returns a topic definition with default partition count and replication factor.
pub(super) fn new_topic(name: &str) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(topic(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
}

pub(super) async fn create(
    client: &mut Client,
    version: i16,
    topics: Vec<CreatableTopic>,
) -> Vec<CreatableTopicResult> {
    let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(1_000);
    client.call(version, &request).await.topics
}

pub(super) fn config(name: &str, value: &str) -> CreatableTopicConfig {
    CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
}

#[tokio::test]
async fn create_topics_version_1_has_no_throttle_time() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    // API key 19, version 1, correlation id 7, no client id.
    let header = b"\0\x13\0\x01\0\0\0\x07\xff\xff";
    // Topic "t": one partition, the default replication factor, no assignments and no configs.
    let topics = b"\0\0\0\x01\0\x01t\0\0\0\x01\xff\xff\0\0\0\0\0\0\0\0";
    let timeout_and_validate_only = b"\0\0\x03\xe8\0";
    client.write(&[&header[..], topics, timeout_and_validate_only].concat()).await;
    let response = client.read().await.expect("the connection is open");
    assert_eq!(&response[..13], b"\0\0\0\x07\0\0\0\x01\0\x01t\0\0");
    assert_eq!(create(&mut client, 2, vec![new_topic("t")]).await[0].error_code, 36);
}

#[tokio::test]
async fn topics_are_created_and_deleted_in_every_version() {
    let node = TestNode::start(Options { partitions: 3, ..Options::default() }).await;
    let mut client = node.connect().await;
    for version in 2..=7 {
        let requested = new_topic("orders").with_configs(vec![config("retention.ms", "5000")]);
        let validate_only = CreateTopicsRequest::default()
            .with_topics(vec![requested.clone()])
            .with_validate_only(true);
        assert_eq!(
            client.call(version, &validate_only).await.topics[0].error_code,
            0,
            "version {version}"
        );
        let created = &create(&mut client, version, vec![requested.clone()]).await[0];
        assert_eq!((created.error_code, &created.error_message), (0, &None), "{created:?}");
        if version >= 5 {
            assert_eq!((created.num_partitions, created.replication_factor), (3, 1));
            let configs = created.configs.as_ref().expect("the response has configs");
            let retention = configs.iter().find(|one| &*one.name == "retention.ms");
            let retention = retention.expect("retention.ms is listed");
            assert_eq!((retention.value.as_deref(), retention.config_source), (Some("5000"), 1));
        }
        let again = &create(&mut client, version, vec![requested]).await[0];
        assert_eq!(again.error_code, 36);
        assert!(again.error_message.as_ref().is_some_and(|reason| reason.contains("orders")));

        let deleting = version - 1;
        let request = match deleting {
            ..=5 => DeleteTopicsRequest::default().with_topic_names(vec![topic("orders")]),
            6.. => DeleteTopicsRequest::default().with_topics(vec![
                DeleteTopicState::default().with_name(None).with_topic_id(created.topic_id),
            ]),
        };
        let deleted = &client.call(deleting, &request).await.responses[0];
        assert_eq!((deleted.error_code, &deleted.name), (0, &Some(topic("orders"))));
        let repeated_code = client.call(deleting, &request).await.responses[0].error_code;
        assert_eq!(repeated_code, if deleting == 6 { 100 } else { 3 });
    }
}

#[tokio::test]
async fn invalid_topics_are_rejected_with_specific_codes() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    let assigned = |node: i32| {
        let assignment = CreatableReplicaAssignment::default().with_partition_index(0);
        new_topic("a").with_assignments(vec![assignment.with_broker_ids(vec![BrokerId(node)])])
    };
    let rows = [
        (new_topic("a b"), 17),
        (new_topic("a").with_num_partitions(0), 37),
        (new_topic("a").with_replication_factor(2), 38),
        (assigned(2), 39),
        (new_topic("a").with_configs(vec![config("cleanup.policy", "archive")]), 40),
        (new_topic("a").with_configs(vec![config("min.cleanable.dirty.ratio", "1.5")]), 40),
        (new_topic("a").with_configs(vec![config("retention.ms", "-5")]), 40),
        (new_topic("a").with_configs(vec![config("nothing", "1")]), 40),
        (assigned(1), 0),
    ];
    for (requested, code) in rows {
        let created = &create(&mut client, 7, vec![requested.clone()]).await[0];
        assert_eq!(created.error_code, code, "{created:?}");
        assert_eq!(created.error_message.is_some(), code != 0);
    }
    let twice = create(&mut client, 7, vec![new_topic("b"), new_topic("c"), new_topic("b")]).await;
    let codes: Vec<i16> = twice.iter().map(|one| one.error_code).collect();
    assert_eq!(codes, [42, 0]);
}

#[tokio::test]
async fn an_existing_topic_is_reported_before_invalid_arguments() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    create(&mut client, 7, vec![new_topic("a")]).await;
    for requested in [
        new_topic("a").with_num_partitions(0),
        new_topic("a").with_replication_factor(2),
        new_topic("a").with_configs(vec![config("nothing", "1")]),
        new_topic("a").with_configs(vec![config("retention.ms", "-5")]),
    ] {
        for validate_only in [false, true] {
            let request = CreateTopicsRequest::default().with_topics(vec![requested.clone()]);
            let response = client.call(7, &request.with_validate_only(validate_only)).await;
            assert_eq!(response.topics[0].error_code, 36, "{requested:?}");
        }
    }
}

#[tokio::test]
async fn the_catalog_is_described_as_the_metadata_quorum() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    let request = |name: &str| {
        let requested = describe_quorum_request::TopicData::default()
            .with_topic_name(topic(name))
            .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
        DescribeQuorumRequest::default().with_topics(vec![requested])
    };
    for version in 0..=2 {
        let response = client.call(version, &request("__cluster_metadata")).await;
        let quorum = &response.topics[0].partitions[0];
        assert_eq!((response.error_code, quorum.error_code, quorum.leader_id), (0, 0, BrokerId(1)));
        let voters = quorum.current_voters.iter().map(|one| (one.replica_id, one.log_end_offset));
        assert_eq!(voters.collect::<Vec<_>>(), [(BrokerId(1), quorum.high_watermark)]);
        assert!(quorum.high_watermark > 0 && quorum.observers.is_empty());
        assert_eq!(response.nodes.len(), usize::from(version == 2));
        let other = client.call(version, &request("orders")).await;
        assert_eq!(other.topics[0].partitions[0].error_code, 3);
    }
}

#[tokio::test]
async fn partitions_are_added_to_a_topic() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    create(&mut client, 7, vec![new_topic("orders")]).await;
    for version in 0..=3 {
        let mut add_partitions = async |name: &str, count: i32, validate_only: bool| {
            let topic = CreatePartitionsTopic::default().with_name(topic(name)).with_count(count);
            let request = CreatePartitionsRequest::default()
                .with_topics(vec![topic.with_assignments(None)])
                .with_validate_only(validate_only);
            client.call(version, &request).await.results[0].error_code
        };
        let before = i32::from(version) + 1;
        assert_eq!(add_partitions("orders", before + 1, true).await, 0);
        assert_eq!(add_partitions("orders", before + 1, false).await, 0, "version {version}");
        assert_eq!(add_partitions("orders", before + 1, false).await, 37);
        assert_eq!(add_partitions("orders", before, false).await, 37);
        assert_eq!(add_partitions("nothing", 2, false).await, 3);
    }
}

#[tokio::test]
async fn records_are_deleted_up_to_an_offset() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    create(&mut client, 7, vec![new_topic("orders")]).await;
    for version in 0..=2 {
        let partition = |number: i32, offset: i64| {
            DeleteRecordsPartition::default().with_partition_index(number).with_offset(offset)
        };
        let partitions = vec![partition(0, -1), partition(0, 1), partition(0, -2), partition(1, 0)];
        let requested = DeleteRecordsTopic::default().with_name(topic("orders"));
        let request = DeleteRecordsRequest::default()
            .with_topics(vec![requested.with_partitions(partitions)])
            .with_timeout_ms(1_000);
        let partitions = &client.call(version, &request).await.topics[0].partitions;
        let codes: Vec<i16> = partitions.iter().map(|one| one.error_code).collect();
        assert_eq!((codes, partitions[0].low_watermark), (vec![0, 1, 1, 3], 0));
        assert!(partitions[1..].iter().all(|one| one.low_watermark == -1));
    }
}

#[tokio::test]
async fn records_are_deleted_only_if_the_cleanup_policy_includes_delete() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    for (name, policy, code) in
        [("prices", "compact", 44), ("windows", "compact,delete", 0), ("archive", "", 0)]
    {
        let requested = new_topic(name).with_configs(vec![config("cleanup.policy", policy)]);
        assert_eq!(create(&mut client, 7, vec![requested]).await[0].error_code, 0);
        let partition =
            |number| DeleteRecordsPartition::default().with_partition_index(number).with_offset(-1);
        let requested = DeleteRecordsTopic::default()
            .with_name(topic(name))
            .with_partitions(vec![partition(0), partition(1)]);
        let request = DeleteRecordsRequest::default().with_topics(vec![requested]);
        let partitions = &client.call(2, &request).await.topics[0].partitions;
        let codes: Vec<i16> = partitions.iter().map(|one| one.error_code).collect();
        assert_eq!(codes, [code, 3], "{policy}");
    }
}

#[tokio::test]
async fn the_cluster_is_described() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    create(&mut client, 7, vec![new_topic("orders").with_num_partitions(2), new_topic("letters")])
        .await;
    for version in 0..=2 {
        let request =
            DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        let found = client.call(version, &request).await;
        assert_eq!((found.error_code, *found.controller_id, found.cluster_id.len()), (0, 1, 22));
        assert_eq!(
            (&*found.brokers[0].host, found.cluster_authorized_operations != 0),
            ("127.0.0.1", true)
        );
        if version >= 1 {
            let controllers = client.call(version, &request.with_endpoint_type(2)).await;
            assert_eq!(controllers.error_code, 114);
        }
    }
    for version in 1..=4 {
        let all = DescribeLogDirsRequest::default().with_topics(None);
        let found = client.call(version, &all).await;
        let sizes = found.results[0].topics.iter();
        let sizes: BTreeMap<&str, usize> =
            sizes.map(|topic| (topic.name.as_str(), topic.partitions.len())).collect();
        assert_eq!(sizes, BTreeMap::from([("letters", 1), ("orders", 2)]), "version {version}");
        let some = DescribableLogDirTopic::default().with_topic(topic("orders"));
        let some = all.with_topics(Some(vec![some.with_partitions(vec![1])]));
        let topics = &client.call(version, &some).await.results[0].topics;
        assert_eq!((topics.len(), topics[0].partitions.len()), (1, 1));
    }
    let requested = TopicRequest::default().with_name(topic("orders"));
    let request = DescribeProducersRequest::default()
        .with_topics(vec![requested.with_partition_indexes(vec![0, 7])]);
    let partitions = &client.call(0, &request).await.topics[0].partitions;
    let codes: Vec<i16> = partitions.iter().map(|one| one.error_code).collect();
    assert_eq!((codes, partitions[0].active_producers.len()), (vec![0, 3], 0));
}

#[tokio::test]
async fn topic_partitions_are_paginated() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    let topics = [("a", 3), ("b", 1), ("c", 2)];
    let topics = topics.map(|(name, count)| new_topic(name).with_num_partitions(count));
    create(&mut client, 7, topics.to_vec()).await;
    let queue = kontiki_broker::queues::Create {
        queue: "bb".to_owned(),
        settings: BTreeMap::new(),
        validate_only: false,
        if_not_exists: false,
    };
    node.session().create_queue(queue).await.expect("the queue is created");
    for names in [vec![], vec!["c", "a", "b"]] {
        for limit in 1..=7 {
            let requested = names.iter().map(|name| {
                kafka_protocol::messages::describe_topic_partitions_request::TopicRequest::default()
                    .with_name(topic(name))
            });
            let mut request = DescribeTopicPartitionsRequest::default()
                .with_topics(requested.collect())
                .with_response_partition_limit(limit);
            let mut seen = Vec::new();
            loop {
                let page = client.call(0, &request).await;
                let entries = page.topics.iter().flat_map(|topic| {
                    let name = topic.name.as_ref().expect("the topic has a name").to_string();
                    assert_eq!(topic.error_code, 0);
                    topic.partitions.iter().map(move |one| (name.clone(), one.partition_index))
                });
                let entries: Vec<_> = entries.collect();
                assert!(entries.len() <= usize::try_from(limit).expect("the limit is positive"));
                seen.extend(entries);
                let Some(next) = page.next_cursor else { break };
                let cursor =
                    kafka_protocol::messages::describe_topic_partitions_request::Cursor::default();
                request = request.with_cursor(Some(
                    cursor
                        .with_topic_name(next.topic_name)
                        .with_partition_index(next.partition_index),
                ));
            }
            let seen: Vec<(&str, i32)> =
                seen.iter().map(|(name, it)| (name.as_str(), *it)).collect();
            let expected = [("a", 0), ("a", 1), ("a", 2), ("b", 0), ("c", 0), ("c", 1)];
            assert_eq!(seen, expected, "{names:?} in pages of {limit}");
        }
    }
}

#[tokio::test]
async fn elections_and_reassignments_are_validated_on_a_single_node() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    create(&mut client, 7, vec![new_topic("orders")]).await;
    for version in 0..=2 {
        let some = TopicPartitions::default().with_topic(topic("orders"));
        let some = vec![some.with_partitions(vec![0, 5])];
        let request = ElectLeadersRequest::default().with_topic_partitions(Some(some));
        let found = &client.call(version, &request).await.replica_election_results[0];
        let codes: Vec<i16> = found.partition_result.iter().map(|one| one.error_code).collect();
        assert_eq!(codes, [84, 3], "version {version}");
        let all = client.call(version, &request.with_topic_partitions(None)).await;
        assert!(all.replica_election_results.is_empty(), "no election is needed");
    }
    for version in 0..=1 {
        let to = |number: i32, nodes: Option<Vec<i32>>| {
            let nodes = nodes.map(|nodes| nodes.into_iter().map(BrokerId).collect());
            ReassignablePartition::default().with_partition_index(number).with_replicas(nodes)
        };
        for (partition, code) in [
            (to(0, Some(vec![1])), 0),
            (to(0, Some(vec![2])), 39),
            (to(0, Some(vec![1, 2])), 38),
            (to(0, Some(vec![1, 1])), 39),
            (to(0, Some(vec![])), 39),
            (to(0, None), 85),
            (to(9, Some(vec![1])), 3),
        ] {
            let requested = ReassignableTopic::default().with_name(topic("orders"));
            let request = AlterPartitionReassignmentsRequest::default()
                .with_topics(vec![requested.with_partitions(vec![partition])]);
            let response = client.call(version, &request).await;
            let outcome = &response.responses[0].partitions[0];
            assert_eq!((response.error_code, outcome.error_code), (0, code), "{outcome:?}");
        }
    }
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    assert!(client.call(0, &request).await.topics.is_empty());
}

#[tokio::test]
async fn a_feature_can_be_updated_only_to_its_current_level() {
    use kafka_protocol::messages::UpdateFeaturesRequest;
    use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    for version in 0..=2 {
        for (name, level, code) in
            [("transaction.version", 2, 0), ("transaction.version", 1, 95), ("other", 1, 95)]
        {
            let update =
                FeatureUpdateKey::default().with_feature(text(name)).with_max_version_level(level);
            let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
            let response = client.call(version, &request).await;
            let results = usize::from(code == 0 && version < 2);
            assert_eq!((response.error_code, response.results.len()), (code, results), "{name}");
        }
    }
}

#[tokio::test]
async fn an_ambiguous_deletion_deletes_nothing() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    let id = create(&mut client, 7, vec![new_topic("a")]).await[0].topic_id;
    let named = DeleteTopicState::default().with_name(Some(topic("a")));
    for (topics, code, topic_id) in [
        (vec![named.clone(), named.clone()], 42, uuid::Uuid::nil()),
        (vec![named.clone().with_topic_id(id)], 42, id),
        (vec![named], 0, id),
    ] {
        let response = client.call(6, &DeleteTopicsRequest::default().with_topics(topics)).await;
        let results: Vec<_> =
            response.responses.iter().map(|it| (it.error_code, it.topic_id)).collect();
        assert_eq!(results, [(code, topic_id)]);
    }
    let request = super::basics::metadata_request("a b").with_allow_auto_topic_creation(false);
    assert_eq!(client.call(12, &request).await.topics[0].error_code, 17);
}
