//! The distribution of a new topic over the nodes of a cluster that has grown.

use std::collections::BTreeMap;

use kontiki_storage::id::NodeId;

use super::any_order::settle;
use super::{Shard, spec};
use crate::catalog::{Command, CreateTopic, FeatureLevel, InitCluster, Limits, Reply, plan};
use crate::settings::Overrides;

fn rebalance(shard: &mut Shard) {
    settle(shard);
    for planned in
        plan::plan_rebalance(&shard.catalog, &super::autopilot::observe(&shard.catalog, &[]))
    {
        shard.apply(&planned.command(&shard.catalog)).unwrap();
    }
    settle(shard);
}

/// Returns a cluster that has grown from 3 nodes and `initial` shards.
fn grown(initial: u32, nodes: u32, total: u32, rebalances_first: bool) -> Shard {
    let mut shard = Shard::new();
    let init = InitCluster {
        cluster_id: "kontiki".to_owned(),
        shard_count: initial,
        replication_factor: 3,
        nodes: (1..=3).map(|node| spec(node, 1, None)).collect(),
        catalog_nodes: (1..=3).map(NodeId).collect(),
        limits: Limits::default(),
        feature_level: FeatureLevel::NEWEST,
    };
    shard.apply(&Command::InitCluster(init)).unwrap();
    for node in 4..=nodes {
        shard.apply(&Command::JoinNode(spec(node, 1, None))).unwrap();
    }
    if rebalances_first {
        rebalance(&mut shard);
    }
    shard.apply(&Command::AddShards { total, unavailable: None }).unwrap();
    rebalance(&mut shard);
    shard
}

/// Creates a topic. Returns the most partitions that one node leads, and that one node stores.
fn busiest(shard: &mut Shard, partitions: u32) -> (u32, u32) {
    let create = CreateTopic {
        name: "wide".to_owned(),
        partitions,
        overrides: Overrides::default(),
        request: None,
        validate_only: false,
        queue: None,
    };
    let reply = shard.apply(&Command::CreateTopic(create)).unwrap();
    let Reply::TopicCreated { partitions, .. } = reply else { panic!("{reply:?}") };
    let leaders = plan::leader_preferences(&shard.catalog);
    let (mut led, mut stored) = (BTreeMap::new(), BTreeMap::new());
    for partition in partitions {
        *led.entry(leaders[&partition.shard]).or_insert(0_u32) += 1;
        for replica in &shard.catalog.placement(partition.shard).unwrap().voters {
            *stored.entry(replica.node()).or_insert(0_u32) += 1;
        }
    }
    (led.into_values().max().unwrap(), stored.into_values().max().unwrap())
}

#[test]
fn a_new_topic_is_spread_evenly_after_growth() {
    for nodes in 5..=9 {
        for (per_node, rebalances_first) in [(1, false), (1, true), (2, false), (2, true)] {
            let mut shard = grown(4, nodes, nodes * per_node, rebalances_first);
            let case = format!("{nodes} nodes, {per_node} shards each, {rebalances_first}");
            assert_eq!(busiest(&mut shard, nodes * 12), (12, 36), "{case}");
        }
    }
}

#[test]
fn a_cluster_that_was_bootstrapped_with_many_shards_is_balanced_too() {
    for nodes in 5..=9 {
        let mut shard = grown(nodes, nodes, nodes, false);
        assert!(!shard.catalog.has_added_shards());
        assert_eq!(busiest(&mut shard, nodes * 12), (12, 36), "{nodes} nodes");
    }
    assert!(!grown(4, 7, 4, false).catalog.balances_data_shards());
}
