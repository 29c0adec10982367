//! Planning terminates and copies little, in drawn clusters and in a large one.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::catalog::CreateTopic;

impl Fixture {
    fn rack_count(&self, shard: u32) -> usize {
        let rack = |node| self.state.catalog.node(NodeId(node)).unwrap().spec.rack.clone();
        BTreeSet::from_iter(self.voters(shard).into_iter().map(rack)).len()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn planning_terminates_and_keeps_racks_replicas_and_free_space(
        initial in "[abc]{3,6}",
        joined in "[abcd]{0,5}",
        sizes in prop::collection::vec(0..25_u64, 1..10),
        disks in prop::collection::vec(0..100_u64, 11),
        down in prop::collection::vec(1..12_u32, 0..3),
    ) {
        let (nodes, shards) = (initial.len() + joined.len(), u32::try_from(sizes.len()).unwrap());
        let mut cluster = Fixture::new(&initial, &joined, shards);
        cluster.fill(&disks[..nodes], &sizes);
        let down = Vec::from_iter(down.into_iter().filter(|node| *node as usize <= nodes));
        down.iter().for_each(|node| cluster.set(*node, Liveness::Down));
        let before = Vec::from_iter((1..=shards).map(|it| (it, cluster.rack_count(it))));
        let counts = cluster.counts();
        cluster.converge();
        for (shard, racks) in before {
            prop_assert!(cluster.rack_count(shard) >= racks && cluster.voters(shard).len() == 3);
        }
        for (node, used) in cluster.observed.nodes.values().zip(disks) {
            prop_assert!(node.disk.unwrap().used_bytes <= used.max(90) * GB);
        }
        for at in down.iter().map(|node| *node as usize - 1) {
            prop_assert!(cluster.counts()[at] <= counts[at]);
        }
    }
}

#[test]
fn growing_to_300_nodes_in_three_zones_copies_the_minimum() {
    let mut cluster = Fixture::new(&"abc".repeat(75), &"abc".repeat(25), 600);
    for number in 0..10 {
        let create = CreateTopic {
            name: format!("topic-{number}"),
            partitions: 10_000,
            overrides: Default::default(),
            request: None,
            validate_only: false,
            queue: None,
        };
        cluster.state.apply(&Command::CreateTopic(create)).unwrap();
    }
    assert_eq!((cluster.converge(), cluster.counts()), (75 * 6, vec![6; 300]));
    assert!((1..=600).all(|shard| cluster.rack_count(shard) == 3));
}
