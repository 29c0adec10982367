//! Property tests over random catalog commands. They check that reloading the catalog from storage
//! changes nothing, and that repeated rebalancing eventually stops moving shards.

use std::collections::BTreeMap;

use kontiki_storage::id::{NodeId, PartitionId, ReplicaId, ShardId, TopicId};
use proptest::prelude::*;

use crate::catalog::tests::{Shard, spec};
use crate::catalog::{
    AlterTopic, Bind, Command, CreateExchange, CreateSubscription, CreateTopic, Destination,
    ExchangeKind, FeatureLevel, InitCluster, Limits, PlacementVersion, Reply, Route, Start, plan,
};
use crate::filter::{FilterText, Language, PatternSyntax};
use crate::fixtures::Scripted as _;
use crate::queue_settings::QueueSettings;
use crate::rejection::Rejection;
use crate::settings::Overrides;

fn init() -> Command {
    Command::InitCluster(InitCluster {
        cluster_id: "kontiki".to_owned(),
        shard_count: 3,
        replication_factor: 2,
        nodes: (1..4).map(|node| spec(node, 1, Some("a"))).collect(),
        catalog_nodes: vec![NodeId(1), NodeId(2)],
        limits: Limits { topics_max: 6, partitions_max: 20, ..Limits::default() },
        feature_level: FeatureLevel::NEWEST,
    })
}

fn command() -> impl Strategy<Value = Command> {
    let node = || (1..6_u32).prop_map(NodeId);
    let shard = || (0..6_u32).prop_map(ShardId);
    let topic = || (1..8_u64).prop_map(TopicId);
    let version = || (1..6_u64).prop_map(PlacementVersion);
    let replica = || (1..6_u32, 1..3_u32).prop_map(|(node, i)| ReplicaId::new(NodeId(node), i));
    let retention =
        || (-1..4_i64).prop_map(|ms| Overrides { retention_ms: Some(ms), ..Overrides::default() });
    prop_oneof![
        3 => (1..6_u32, 1..3_u8).prop_map(|(node, disk)| {
            Command::JoinNode(spec(node, disk, Some(if node % 2 == 0 { "a" } else { "b" })))
        }),
        1 => node().prop_map(|node| Command::DrainNode { node }),
        1 => node().prop_map(|node| Command::ActivateNode { node }),
        1 => node().prop_map(|node| Command::RemoveNode { node }),
        1 => (shard(), replica())
            .prop_map(|(shard, replica)| Command::MarkReplicaLost { shard, replica }),
        4 => ("[ab][._]?c", 1..5_u32, retention()).prop_map(|(name, partitions, overrides)| {
            let (request, validate_only) = (None, false);
            let create =
                CreateTopic { name, partitions, overrides, request, validate_only, queue: None };
            Command::CreateTopic(create)
        }),
        1 => (topic(), retention()).prop_map(|(topic, set)| {
            let (reset, settings_version, validate_only) = (Vec::new(), None, false);
            let alter = AlterTopic {
                topic,
                set,
                reset,
                settings_version,
                validate_only,
                queue: None,
            };
            Command::AlterTopic(alter)
        }),
        1 => (topic(), 1..7_u32).prop_map(|(topic, total)| {
            Command::AddPartitions { topic, total, validate_only: false }
        }),
        2 => topic().prop_map(|topic| Command::DeleteTopic { topic }),
        2 => (topic(), prop::collection::vec((1..20_u64).prop_map(PartitionId), 0..12))
            .prop_map(|(topic, partitions)| Command::PartitionsPurged { topic, partitions }),
        3 => (shard(), version(), prop::collection::vec(node(), 1..4))
            .prop_map(|(shard, version, nodes)| {
                Command::PlaceShard { shard, version, nodes, reason: None }
            }),
        4 => (shard(), version(), prop::collection::vec(replica(), 1..4)).prop_map(
            |(shard, version, voters)| Command::CommitPlacement { shard, version, voters }
        ),
        1 => (0..9_u32).prop_map(|count| Command::AllocateProducerIds { count }),
        1 => (2..6_u32).prop_map(|total| Command::AddShards { total, unavailable: None }),
        6 => routing_command(),
        3 => subscription_command(),
    ]
}

/// Generates commands for exchanges, bindings and their destination queues.
fn routing_command() -> impl Strategy<Value = Command> {
    let name = || "[xyz]";
    let queue = || (1..8_u64).prop_map(TopicId);
    let destination =
        prop_oneof![queue().prop_map(Destination::Queue), name().prop_map(Destination::Exchange),];
    let route = (name(), destination, "[kl]").prop_map(|(source, destination, key)| {
        let (syntax, arguments) = (PatternSyntax::Amqp, Vec::new());
        Route { source, destination, key, syntax, arguments }
    });
    prop_oneof![
        2 => (name(), any::<bool>()).prop_map(|(name, internal)| {
            let plain = CreateExchange::new(name, ExchangeKind::Topic);
            Command::CreateExchange(CreateExchange { internal, ..plain })
        }),
        1 => (name(), any::<bool>())
            .prop_map(|(name, if_unused)| Command::DeleteExchange { name, if_unused }),
        4 => (route.clone(), any::<bool>()).prop_map(|(route, some)| {
            let text = "true".to_owned();
            let filter = some.then_some(FilterText { language: Language::Cel, text });
            Command::Bind(Bind { route, filter, labels: Default::default() })
        }),
        1 => route.prop_map(|route| Command::Unbind { route }),
        2 => "[qr]".prop_map(|name| {
            let (overrides, request, validate_only) = (Overrides::default(), None, false);
            let queue = Some(QueueSettings::default());
            let partitions = 1;
            let create =
                CreateTopic { name, partitions, overrides, request, validate_only, queue };
            Command::CreateTopic(create)
        }),
    ]
}

/// Generates commands for durable subscriptions.
fn subscription_command() -> impl Strategy<Value = Command> {
    prop_oneof![
        2 => "[ab]c?".prop_map(|name| Command::CreateSubscription(CreateSubscription {
            name,
            pattern: ">".to_owned(),
            syntax: PatternSyntax::Nats,
            filter: None,
            start: Start::Earliest,
            request: None,
            feed: None,
        })),
        1 => "[ab]c?".prop_map(|name| Command::DeleteSubscription { name }),
    ]
}

fn run(
    commands: &[Command],
    mut after: impl FnMut(&mut Shard),
) -> (Shard, Vec<Result<Reply, Rejection>>) {
    let mut shard = Shard::new();
    let mut replies = Vec::new();
    for command in commands {
        shard.stamp.time_ms += 1;
        replies.push(shard.apply(command));
        after(&mut shard);
    }
    shard.reload();
    (shard, replies)
}

fn config() -> ProptestConfig {
    ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn replicas_agree_regardless_of_when_they_reload(
        mut commands in prop::collection::vec(command(), 1..80),
    ) {
        commands.insert(0, init());
        let (mut one, replies) = run(&commands, |_| {});
        let (mut other, other_replies) = run(&commands, Shard::reload);
        prop_assert_eq!(replies, other_replies);
        prop_assert_eq!(one.hash(), other.hash());
    }

    #[test]
    fn a_repeated_declaration_is_recognized(commands in prop::collection::vec(command(), 1..60)) {
        let (mut shard, _) = run(&[init()], |_| {});
        for command in &commands {
            let declares = matches!(
                command,
                Command::Bind(_)
                    | Command::CreateExchange(_)
                    | Command::CreateTopic(_)
                    | Command::AlterTopic(_)
                    | Command::CreateSubscription(_)
            );
            if shard.apply(command).is_ok() && declares {
                let predicted = shard.catalog.outcome_of_repeat(command);
                prop_assert_eq!(predicted, Some(shard.apply(command)));
            }
        }
    }

    /// The catalog accepts every shard move that the planner proposes, and the planner eventually
    /// proposes no more.
    #[test]
    fn placement_plans_converge(commands in prop::collection::vec(command(), 1..60)) {
        let (mut shard, _) = run(&[init()], |_| {});
        for command in &commands {
            // Skip the commands that Raft groups send about their own replicas. `settle` simulates
            // their progress instead.
            let commit = matches!(command, Command::CommitPlacement { .. });
            if !commit && !matches!(command, Command::MarkReplicaLost { .. }) {
                let _ = shard.apply(command);
            }
        }
        settle(&mut shard);
        for _ in 0..10 {
            let planned = planned_commands(&shard);
            if planned.is_empty() {
                break;
            }
            for command in planned {
                prop_assert!(shard.apply(&command).is_ok(), "{command:?}");
            }
            settle(&mut shard);
        }
        prop_assert_eq!(planned_commands(&shard), Vec::new());
    }
}

/// Plans at most one move per shard. In order of preference, a move repairs the shard, takes it off
/// a node that is being removed, or rebalances the cluster.
fn planned_commands(shard: &Shard) -> Vec<Command> {
    let catalog = &shard.catalog;
    let observations = super::autopilot::observe(catalog, &[]);
    let mut planned = plan::plan_rebalance(catalog, &observations);
    planned.extend(plan::next(catalog, &observations).moves);
    let moves = BTreeMap::from_iter(planned.into_iter().map(|one| (one.shard, one)));
    moves.into_values().map(|one| one.command(catalog)).collect()
}

/// Simulates the completion of all shard moves: tells the catalog that each shard now has its
/// desired voters.
pub(super) fn settle(shard: &mut Shard) {
    let placements: Vec<_> = shard.catalog.placements().cloned().collect();
    for at in placements {
        let voters = at.desired_voters().to_vec();
        let command = Command::CommitPlacement { shard: at.shard, version: at.version, voters };
        shard.apply(&command).unwrap();
    }
}
