//! Tests the planner on clusters that have grown from four shards.

use super::*;

const MIB: u64 = 1 << 20;

/// Returns empty shards, each with three replicas on consecutive nodes.
fn cluster(shards: u32, nodes: u32) -> Survey {
    let hosts = |shard: u32| (0..3).map(|at| NodeId((shard + at) % nodes + 1)).collect();
    let shards = (1..=shards).map(|shard| (ShardId(shard), hosts(shard))).collect();
    Survey { shards, ..Survey::default() }
}

/// Adds a topic on the first four shards.
fn add(survey: &mut Survey, sizes: impl IntoIterator<Item = u64>) {
    let topic = TopicId(survey.partitions.len() as u64);
    for bytes in sizes {
        let shard = ShardId(u32::try_from(survey.partitions.len() % 4).unwrap() + 1);
        let mobility = Mobility::Movable;
        survey.partitions.push(Partition { topic, shard, bytes: Some(bytes), mobility });
    }
}

/// Returns a reproducible number below `limit`.
fn scatter(seed: u64, limit: u64) -> u64 {
    let mixed = (seed + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    ((mixed ^ (mixed >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 32) % limit
}

fn size(partition: &Partition) -> u64 {
    partition.bytes.unwrap_or(0)
}

/// Applies a plan, and returns the bytes that it moves.
fn apply(survey: &mut Survey) -> u64 {
    let mut moved = 0;
    for (index, target) in rebalance(survey).moves {
        survey.partitions[index].shard = target;
        moved += size(&survey.partitions[index]);
    }
    moved
}

/// Returns the weight of the busiest node, in percent of an even share.
fn busiest_node(survey: &Survey, weight: impl Fn(&Partition) -> u64) -> u64 {
    let mut nodes = BTreeMap::from_iter(survey.shards.values().flatten().map(|node| (node, 0)));
    for partition in &survey.partitions {
        for node in &survey.shards[&partition.shard] {
            *nodes.get_mut(node).unwrap() += weight(partition);
        }
    }
    nodes.values().max().unwrap() * 100 * nodes.len() as u64 / nodes.values().sum::<u64>()
}

fn counts(survey: &Survey, select: impl Fn(&Partition) -> bool) -> Vec<usize> {
    let on = |shard| survey.partitions.iter().filter(|it| it.shard == shard && select(it)).count();
    survey.shards.keys().copied().map(on).collect()
}

#[test]
fn a_balanced_cluster_needs_no_moves() {
    assert_eq!(rebalance(&Survey::default()), Plan::default());
    let mut survey = cluster(4, 3);
    add(&mut survey, (0..9).map(|seed| 100 * MIB + scatter(seed, MIB)));
    (0..7).for_each(|seed| add(&mut survey, [scatter(seed, 1_000)]));
    assert_eq!(rebalance(&survey), Plan::default());
}

#[test]
fn three_nodes_grow_to_nine() {
    for seed in 0..60 {
        let mut survey = cluster(18, 9);
        let draw = |salt: u64, limit| scatter(seed * 1_000 + salt, limit);
        for topic in 0..=seed % 3 {
            let (partitions, base) = (18 + draw(topic, 30), (20 + draw(topic + 10, 80)) * MIB);
            add(&mut survey, (0..partitions).map(|at| base + draw(at + 20, base / 10)));
        }
        (0..seed % 20).for_each(|queue| add(&mut survey, [draw(queue + 100, 20 * MIB)]));
        let total: u64 = survey.partitions.iter().map(size).sum();
        let moved = apply(&mut survey);
        let (bytes, count) = (busiest_node(&survey, size), busiest_node(&survey, |_| 1));
        assert!(bytes <= 130 && count <= 130, "seed {seed}: {bytes}% of bytes, {count}% of count");
        assert!(moved <= total * 14 / 18 * 12 / 10, "seed {seed}: moved {moved} of {total}");
        let spread = counts(&survey, |it| it.topic == TopicId(0));
        assert!(spread.iter().max().unwrap() - spread.iter().min().unwrap() <= 1, "{spread:?}");
        assert_eq!(rebalance(&survey), Plan::default(), "seed {seed}");
    }
}

#[test]
fn empty_queues_are_distributed_by_number() {
    let mut survey = cluster(8, 4);
    (0..16).for_each(|_| add(&mut survey, [0]));
    assert_eq!(rebalance(&survey).moves.len(), 8);
    apply(&mut survey);
    assert_eq!(counts(&survey, |_| true), [2; 8]);
}

#[test]
fn large_partitions_of_one_topic_are_separated_by_exchanges() {
    let mut survey = cluster(4, 3);
    add(&mut survey, (0..16).map(|at| if at % 4 == 0 { 100 * MIB } else { MIB }));
    assert_eq!(apply(&mut survey), 303 * MIB);
    assert_eq!(counts(&survey, |it| size(it) > MIB), [1; 4]);
    assert_eq!(counts(&survey, |_| true), [4; 4]);
}

#[test]
fn running_moves_count_as_done() {
    let mut survey = cluster(8, 4);
    add(&mut survey, [MIB; 16]);
    let planned = rebalance(&survey).moves;
    let sources = planned[..4].iter().map(|(index, _)| survey.partitions[*index].shard);
    assert_eq!(BTreeSet::from_iter(sources).len(), 4, "sources take turns");
    for (index, target) in &planned[..5] {
        let partition = &mut survey.partitions[*index];
        (partition.shard, partition.mobility) = (*target, Mobility::Arriving);
    }
    assert_eq!(rebalance(&survey).moves.len(), 3);
}

#[test]
fn fixed_partitions_and_those_of_unknown_size_stay() {
    let mut survey = cluster(8, 4);
    add(&mut survey, [MIB; 16]);
    (0..16).for_each(|_| add(&mut survey, [MIB]));
    survey.partitions[..16].iter_mut().for_each(|it| it.bytes = None);
    survey.partitions[16..].iter_mut().for_each(|it| it.mobility = Mobility::Fixed);
    assert_eq!(rebalance(&survey), Plan::default());
}

#[test]
fn a_node_gets_no_more_than_it_has_space_for() {
    let mut survey = cluster(4, 3);
    survey.shards.insert(ShardId(5), vec![NodeId(4)]);
    survey.shards.insert(ShardId(6), vec![NodeId(4)]);
    survey.shards.insert(ShardId(7), vec![NodeId(5)]);
    survey.room_bytes = BTreeMap::from([(NodeId(4), 35 << 20), (NodeId(5), -1)]);
    add(&mut survey, [10 * MIB; 28]);
    assert_eq!(rebalance(&survey).full_shards, [5, 6, 7].map(ShardId));
    assert_eq!(apply(&mut survey), 30 * MIB);
    assert_eq!(counts(&survey, |_| true)[6], 0);
}

#[test]
fn the_default_target_is_the_least_loaded_shard_with_space() {
    let mut survey = cluster(4, 3);
    [5, 9, 2, 7].into_iter().for_each(|bytes| add(&mut survey, [bytes * MIB]));
    let partition = survey.partitions[0];
    assert_eq!(targets(&survey, &partition), [3, 4, 2].map(ShardId));
    survey.shards.insert(ShardId(3), vec![NodeId(4)]);
    survey.room_bytes.insert(NodeId(4), 6 << 20);
    assert_eq!(targets(&survey, &partition)[0], ShardId(3));
    survey.partitions[2].mobility = Mobility::Arriving;
    assert_eq!(targets(&survey, &partition), [4, 2].map(ShardId));
}

#[test]
fn small_queues_do_not_pile_up_on_the_shard_with_the_fewest_bytes() {
    let mut survey = cluster(4, 3);
    add(&mut survey, [9 * MIB, 9 * MIB, 9 * MIB, 0]);
    (0..12).for_each(|_| add(&mut survey, [1_000]));
    survey.partitions[4..].iter_mut().for_each(|queue| queue.shard = ShardId(1));
    for index in 4..16 {
        survey.partitions[index].shard = targets(&survey, &survey.partitions[index])[0];
    }
    assert_eq!(counts(&survey, |_| true), [1, 5, 5, 5]);
}

#[test]
fn a_hundred_thousand_partitions_are_balanced() {
    let mut survey = cluster(60, 30);
    for topic in 0..500 {
        add(&mut survey, (0..100).map(|at| scatter(topic * 100 + at, (topic + 1) * MIB)));
    }
    (0..50_000).for_each(|queue| add(&mut survey, [scatter(queue, 10_000).pow(2)]));
    apply(&mut survey);
    assert!(busiest_node(&survey, size) <= 110);
    assert!(busiest_node(&survey, |_| 1) <= 110);
}
