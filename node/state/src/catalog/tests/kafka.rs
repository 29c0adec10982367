//! Tests of replica orders, and of the configs of groups and brokers.

use std::collections::BTreeMap;

use kontiki_storage::id::{NodeId, ShardId, TopicId};

use super::any_order::settle;
use super::{Shard, spec};
use crate::catalog::configs::{CONFIGURED_GROUPS_MAX, ConfigResource, THROTTLED_RATE};
use crate::catalog::kafka::KafkaCommand;
use crate::catalog::{
    Command, CreateTopic, FeatureLevel, InitCluster, Limits, ReplicaOrder, ReplicaOrders, plan,
};
use crate::fixtures::Scripted as _;
use crate::settings::Overrides;

const SHARD: ShardId = ShardId(1);

/// Returns a cluster of three nodes, with the topics 1 and 2.
fn cluster(feature_level: FeatureLevel) -> Shard {
    let mut shard = Shard::new();
    let init = InitCluster {
        cluster_id: "c".to_owned(),
        shard_count: 3,
        replication_factor: 3,
        feature_level,
        limits: Limits::default(),
        nodes: (1..=3).map(|node| spec(node, 1, None)).collect(),
        catalog_nodes: (1..=3).map(NodeId).collect(),
    };
    shard.apply(&Command::InitCluster(init)).unwrap();
    settle(&mut shard);
    for name in ["a", "b"] {
        let create = CreateTopic {
            name: name.to_owned(),
            partitions: 6,
            overrides: Overrides::default(),
            request: None,
            validate_only: false,
            queue: None,
        };
        shard.apply(&Command::CreateTopic(create)).unwrap();
    }
    shard
}

fn order(topic: u64, nodes: [u32; 3]) -> Command {
    let nodes = nodes.map(NodeId).to_vec();
    let partitions = BTreeMap::from([(TopicId(topic), BTreeMap::from([(0, nodes.clone())]))]);
    let order = Some(ReplicaOrder { nodes, partitions });
    Command::Kafka(Box::new(KafkaCommand::OrderReplicas { shard: SHARD, order }))
}

fn set_rate(resource: ConfigResource, name: &str, rate: Option<&str>) -> Command {
    let changes = [(THROTTLED_RATE.to_owned(), rate.map(str::to_owned))].into();
    Command::Kafka(Box::new(KafkaCommand::AlterConfigs {
        resource,
        name: name.to_owned(),
        changes,
    }))
}

fn listed(shard: &Shard, host: ShardId, topic: u64, partition: u32) -> [u32; 3] {
    let mut nodes = [1, 2, 3].map(NodeId);
    ReplicaOrders::of(&shard.catalog).sort(host, TopicId(topic), partition, &mut nodes);
    nodes.map(|node| node.0)
}

#[test]
fn the_preferred_leader_is_listed_first() {
    let shard = cluster(FeatureLevel::NEWEST);
    let all = [1, 2, 3].map(|host| listed(&shard, ShardId(host), 1, 0));
    assert_eq!(all, [[2, 3, 1], [3, 1, 2], [1, 2, 3]]);
    assert_eq!(plan::leader_preferences(&shard.catalog)[&SHARD], NodeId(2));
}

#[test]
fn a_partition_keeps_its_assigned_order_and_the_shard_follows_the_newest() {
    let mut shard = cluster(FeatureLevel::NEWEST);
    shard.apply(&order(1, [3, 2, 1])).unwrap();
    shard.apply(&order(2, [1, 3, 2])).unwrap();
    shard.reload();
    let all = [(1, 0), (2, 0), (1, 3)].map(|(topic, number)| listed(&shard, SHARD, topic, number));
    assert_eq!(all, [[3, 2, 1], [1, 3, 2], [1, 3, 2]]);
    assert_eq!(plan::leader_preferences(&shard.catalog)[&SHARD], NodeId(1));

    shard.apply(&Command::DeleteTopic { topic: TopicId(1) }).unwrap();
    shard.apply(&order(2, [1, 3, 2])).unwrap();
    let stored = shard.catalog.placement(SHARD).unwrap().order.clone().unwrap();
    assert!(stored.partitions.keys().eq([&TopicId(2)]));

    let clear = KafkaCommand::OrderReplicas { shard: SHARD, order: None };
    shard.apply(&Command::Kafka(Box::new(clear))).unwrap();
    assert_eq!(listed(&shard, SHARD, 2, 0), [2, 3, 1]);
}

#[test]
fn a_throttle_applies_only_while_a_shard_moves_and_no_replica_is_lost() {
    let mut shard = cluster(FeatureLevel::NEWEST);
    shard.apply(&set_rate(ConfigResource::Broker, "1", Some("5"))).unwrap();
    shard.apply(&set_rate(ConfigResource::Broker, "", Some("7"))).unwrap();
    shard.reload();
    let rates =
        |shard: &Shard| [1, 2].map(|node| shard.catalog.copy_throttle(NodeId(node), |_| true));
    assert_eq!(rates(&shard), [None, None]);
    shard.apply(&Command::JoinNode(spec(4, 1, None))).unwrap();
    let placement = shard.catalog.placement(SHARD).unwrap().clone();
    let (version, nodes) = (placement.version, [1, 2, 4].map(NodeId).to_vec());
    shard.apply(&Command::PlaceShard { shard: SHARD, version, nodes, reason: None }).unwrap();
    assert_eq!(rates(&shard), [Some(5), Some(7)]);
    // The replicas of a dead node are moved without being marked as lost.
    assert_eq!(shard.catalog.copy_throttle(NodeId(1), |node| node != NodeId(3)), None);
    shard.apply(&Command::MarkReplicaLost { shard: SHARD, replica: placement.voters[0] }).unwrap();
    assert_eq!(rates(&shard), [None, None]);
}

#[test]
fn the_number_of_groups_with_configs_is_limited() {
    let mut shard = cluster(FeatureLevel::NEWEST);
    for group in 1..CONFIGURED_GROUPS_MAX {
        let configs = [(THROTTLED_RATE.to_owned(), "1".to_owned())].into();
        shard.catalog.configs.insert((ConfigResource::Group, group.to_string(), configs));
    }
    let steps =
        [("a", Some("1")), ("b", Some("1")), ("a", Some("2")), ("a", None), ("b", Some("1"))];
    let accepted =
        steps.map(|(name, rate)| shard.apply(&set_rate(ConfigResource::Group, name, rate)).is_ok());
    assert_eq!(accepted, [true, false, true, true, true]);
}

#[test]
fn the_commands_need_their_feature_level() {
    let mut shard = cluster(FeatureLevel::KAFKA_ADMIN);
    assert!(shard.apply(&order(1, [3, 2, 1])).is_err());
    assert!(shard.apply(&set_rate(ConfigResource::Broker, "", Some("1"))).is_err());
}
