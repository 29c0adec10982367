//! The commands available in catalog scripts.

use std::collections::BTreeMap;

use kontiki_storage::id::{NodeId, PartitionId, ReplicaId, ShardId, TopicId};

use super::Shard;
use crate::catalog::{
    AlterTopic, Catalog, Command, CreateTopic, DiskId, FeatureLevel, FeatureRange, InitCluster,
    Limits, NodeSpec, PartitionPlacement, PlacementVersion, Reply, RequestId, plan,
};
use crate::fixtures::{ScriptLine, format_rejection};
use crate::queue_settings::QueueSettings;
use crate::settings::SettingName;

/// Returns a node registration with plausible addresses.
pub(crate) fn spec(node: u32, disk: u8, rack: Option<&str>) -> NodeSpec {
    NodeSpec {
        node: NodeId(node),
        disk: DiskId([disk; 16]),
        peer_address: format!("node-{node}:7401"),
        client_address: format!("node-{node}:7400"),
        listeners: BTreeMap::from([("kafka".to_owned(), format!("node-{node}:9092"))]),
        rack: rack.map(str::to_owned),
        labels: BTreeMap::new(),
        features: FeatureRange::THIS_RELEASE,
    }
}

fn spec_of(words: &ScriptLine<'_>) -> NodeSpec {
    let node = words.arg(0);
    let mut spec = spec(node, words.number("disk").unwrap_or(1), words.text("rack"));
    if let Some(address) = words.text("address") {
        address.clone_into(&mut spec.client_address);
    }
    if let Some(newest) = words.number("speaks") {
        spec.features.newest = FeatureLevel(newest);
    }
    spec
}

fn init(words: &ScriptLine<'_>) -> InitCluster {
    let nodes: Vec<u32> = words.list("nodes");
    let racks: Vec<String> = words.list("racks");
    let mut limits = Limits::default();
    limits.topics_max = words.number("topics_max").unwrap_or(limits.topics_max);
    limits.partitions_max = words.number("partitions_max").unwrap_or(limits.partitions_max);
    limits.nodes_max = words.number("nodes_max").unwrap_or(limits.nodes_max);
    let rack = |at: usize| racks.get(at).map(String::as_str);
    InitCluster {
        cluster_id: words.args[0].to_owned(),
        shard_count: words.number("shards").unwrap_or(4),
        replication_factor: words.number("factor").unwrap_or(3),
        nodes: nodes.iter().enumerate().map(|(at, node)| spec(*node, 1, rack(at))).collect(),
        catalog_nodes: nodes.iter().copied().map(NodeId).collect(),
        limits,
        feature_level: FeatureLevel(1),
    }
}

/// Parses a replica id: `2.1` is node 2, incarnation 1.
fn replica(text: &str) -> ReplicaId {
    let (node, incarnation) = text.split_once('.').unwrap();
    ReplicaId::new(NodeId(node.parse().unwrap()), incarnation.parse().unwrap())
}

fn version(shard: &Shard, id: ShardId, words: &ScriptLine<'_>) -> PlacementVersion {
    let current = shard.catalog.placement(id).map(|placement| placement.version);
    words.number("version").map_or(current.unwrap_or_default(), PlacementVersion)
}

pub(super) fn step(shard: &mut Shard, words: &ScriptLine<'_>) -> Vec<String> {
    let node = || NodeId(words.arg(0));
    let topic = || TopicId(words.arg(0));
    let at = || ShardId(words.arg(0));
    let validate_only = words.has("validate");
    let command = match words.verb {
        "init" => Command::InitCluster(init(words)),
        "join" => Command::JoinNode(spec_of(words)),
        "update" => Command::UpdateNode(spec_of(words)),
        "drain" => Command::DrainNode { node: node() },
        "activate" => Command::ActivateNode { node: node() },
        "remove" => Command::RemoveNode { node: node() },
        "lost" => Command::MarkReplicaLost { shard: at(), replica: replica(words.args[1]) },
        "create" => create(words),
        "alter" => {
            let reset: Vec<String> = words.list("reset");
            let named = |text: &String| SettingName::ALL.into_iter().find(|n| n.as_str() == text);
            Command::AlterTopic(AlterTopic {
                topic: topic(),
                reset: reset.iter().map(|text| named(text).unwrap()).collect(),
                settings_version: words.number("version"),
                validate_only,
                set: words.settings(),
                queue: None,
            })
        }
        "add" => Command::AddPartitions {
            topic: topic(),
            total: words.number("total").unwrap(),
            validate_only,
        },
        "delete" => Command::DeleteTopic { topic: topic() },
        "purged" => Command::PartitionsPurged {
            topic: topic(),
            partitions: words.list("partitions").into_iter().map(PartitionId).collect(),
        },
        "place" => Command::PlaceShard {
            shard: at(),
            version: version(shard, at(), words),
            nodes: words.list("nodes").into_iter().map(NodeId).collect(),
            reason: None,
        },
        "commit" => Command::CommitPlacement {
            shard: at(),
            version: version(shard, at(), words),
            voters: words.list::<String>("voters").iter().map(|text| replica(text)).collect(),
        },
        "add_shards" => {
            Command::AddShards { total: words.number("total").unwrap(), unavailable: None }
        }
        "producer_ids" => Command::AllocateProducerIds { count: words.arg(0) },
        "level" => Command::SetFeatureLevel { level: FeatureLevel(words.arg(0)) },
        _ => return query(&shard.catalog, words),
    };
    words.assert_consumed();
    match shard.apply(&command) {
        Ok(reply) => format_reply(&reply),
        Err(rejection) => format_rejection(&rejection),
    }
}

fn format_reply(reply: &Reply) -> Vec<String> {
    vec![match reply {
        Reply::NodeJoined { incarnation, lost } => {
            let lost: Vec<String> = lost
                .iter()
                .map(|lost| format!("{}:{}", lost.shard, format_replica(lost.replica)))
                .collect();
            format!("joined, incarnation {incarnation}, lost [{}]", lost.join(" "))
        }
        Reply::TopicCreated { topic, partitions, existed, .. } => {
            format!("topic {topic}, {}, existed {existed}", format_partitions(partitions))
        }
        Reply::TopicAltered { settings_version, settings, partitions } => format!(
            "version {settings_version}, retention_ms {}, {}",
            settings.retention_ms,
            format_partitions(partitions)
        ),
        Reply::PartitionsAdded { first, partitions, .. } => {
            format!("from {first}, {}", format_partitions(partitions))
        }
        Reply::TopicDeleted { partitions } => format!("deleted, {}", format_partitions(partitions)),
        Reply::Placed { version, target } => {
            format!("version {version}, target {}", format_replicas(target))
        }
        Reply::Done
        | Reply::Valid
        | Reply::Purged { .. }
        | Reply::PlacementCommitted { .. }
        | Reply::ProducerIds { .. }
        | Reply::RoutingUpdated { .. }
        | Reply::SubscriptionCreated { .. }
        | Reply::SchemaRegistered(_)
        | Reply::Move(_)
        | Reply::RuleAdded { .. } => format!("{reply:?}"),
    }]
}

fn query(catalog: &Catalog, words: &ScriptLine<'_>) -> Vec<String> {
    let down = || super::autopilot::observe(catalog, &words.list::<u32>("down"));
    let format_moves = |moves: &[plan::Move]| -> Vec<String> {
        let nodes =
            |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        moves.iter().map(|one| format!("shard {} to [{}]", one.shard, nodes(&one.nodes))).collect()
    };
    match words.verb {
        "placement" => {
            let at = catalog.placement(ShardId(words.arg(0))).unwrap();
            let target = at.target.as_deref().map_or("none".to_owned(), format_replicas);
            let (voters, lost) = (format_replicas(&at.voters), format_replicas(&at.lost));
            let (version, initialized) = (at.version, at.initialized);
            vec![format!(
                "version {version}, initialized {initialized}, voters {voters}, target {target}, \
                 lost {lost}"
            )]
        }
        "shards" => {
            let cluster = catalog.cluster().unwrap();
            let (total, hashed) = (cluster.shard_count, cluster.hashed_shards());
            let starting: Vec<u32> = catalog.starting_shards().map(|shard| shard.0).collect();
            vec![format!("total {total}, hashed {hashed}, starting {starting:?}")]
        }
        "nodes" => catalog
            .nodes()
            .map(|node| format!("{} {} #{}", node.spec.node, node.state, node.incarnation))
            .collect(),
        "topics" => catalog
            .topics()
            .map(|topic| format!("{} {} {:?}", topic.topic, topic.name, topic.state))
            .collect(),
        "plan_drain" => {
            let plan = plan::plan_drain(catalog, NodeId(words.arg(0)), &down());
            let mut lines = format_moves(&plan.moves);
            lines.extend(plan.blocked.iter().map(|shard| format!("shard {shard} is blocked")));
            lines
        }
        "plan_repair" => format_moves(&plan::next(catalog, &down()).moves),
        "plan_rebalance" => format_moves(&plan::plan_rebalance(catalog, &down())),
        "leaders" => {
            let preferred = plan::leader_preferences(catalog);
            let each = preferred.iter().map(|(shard, node)| format!("{shard}:{node}"));
            vec![each.collect::<Vec<_>>().join(" ")]
        }
        other => panic!("unknown verb: {other}"),
    }
}

fn format_replica(replica: ReplicaId) -> String {
    format!("{}.{}", replica.node(), replica.incarnation())
}

fn format_replicas(replicas: &[ReplicaId]) -> String {
    format!("[{}]", replicas.iter().map(|r| format_replica(*r)).collect::<Vec<_>>().join(" "))
}

fn format_partitions(partitions: &[PartitionPlacement]) -> String {
    let each = partitions.iter().map(|at| format!("{}@{}", at.partition, at.shard));
    format!("[{}]", each.collect::<Vec<_>>().join(" "))
}

fn create(words: &ScriptLine<'_>) -> Command {
    let preferred: Vec<ShardId> = words.list("prefer").into_iter().map(ShardId).collect();
    let create = CreateTopic {
        name: words.args[0].to_owned(),
        partitions: words.number("partitions").unwrap_or(1),
        request: words.number("request").map(|byte| RequestId([byte; 16])),
        validate_only: words.has("validate"),
        overrides: words.settings(),
        queue: words.has("queue").then(QueueSettings::default),
    };
    if preferred.is_empty() {
        return Command::CreateTopic(create);
    }
    Command::CreateTopicOn { create, preferred }
}
