//! A cluster with the server's default timing, in which the test places leaders and partitions.

use std::time::Duration;

use kontiki_client::v1;
use kontiki_simulation::profile::SeedParams;
use kontiki_storage::id::ShardId;
use tokio::time::sleep;

use crate::setup::{Situation, client};

/// The data shard after [`DATA`](crate::setup::DATA).
pub const SECOND: ShardId = ShardId(2);

/// Starts a healthy cluster in which all nodes are initial members.
pub fn start(nodes: u32, shards: u32, configure: impl FnOnce(&mut SeedParams)) -> Situation {
    let mut it = Situation::new(nodes, |params| {
        params.bootstrap_nodes = nodes;
        params.raft = kontiki_raft::Options { scrub_bytes_per_second: 0, ..Default::default() };
        // The leaders stay where the test puts them.
        let leader_keep_ms = 600_000;
        params.cluster =
            kontiki_broker::cluster::Options { shards, leader_keep_ms, ..Default::default() };
        (params.keepalive_ms, params.connect_timeout_ms) = ((2_000, 3_000), 2_000);
        params.segment_bytes = 16 << 20;
        configure(params);
    });
    it.wait_healthy();
    it.until("the start of all shards", |it| {
        (0..=shards).all(|shard| known_voters(it, ShardId(shard)).is_some())
    });
    it
}

/// Returns the sorted nodes of a started shard's voters, if all nodes' catalogs agree on them.
fn known_voters(it: &Situation, shard: ShardId) -> Option<Vec<u32>> {
    let mut copies = it.cluster.members().map(|node| {
        let placement = it.broker(node)?.with_catalog(|it| it.placement(shard).cloned())?;
        let mut voters = Vec::from_iter(placement.voters.iter().map(|voter| voter.node().0));
        voters.sort_unstable();
        placement.initialized.then_some(voters)
    });
    let first = copies.next()?;
    if copies.all(|copy| copy == first) { first } else { None }
}

/// Moves a shard's replicas to `nodes`, which must be sorted, and waits until all nodes know it.
pub fn place_replicas(it: &mut Situation, shard: ShardId, nodes: &[u32]) {
    it.move_shard(shard, nodes);
    it.until("the new placement", |it| known_voters(it, shard).as_deref() == Some(nodes));
}

pub fn place_leader(it: &mut Situation, shard: ShardId, to_node: u32) {
    it.wait_healthy();
    it.run(async move {
        let request = v1::TransferLeadershipRequest { shard: shard.0, to_node };
        client().admin().transfer_leadership(request).await.unwrap();
    });
    it.until("the new leader", |it| it.cluster.leader(shard.0) == Some(to_node));
}

pub async fn create_queue(queue: &str, shard: ShardId, settings: &[(&str, u32)]) {
    let settings = settings.iter().map(|(name, value)| ((*name).to_owned(), value.to_string()));
    let (name, settings) = (queue.to_owned(), settings.collect());
    let request = v1::CreateQueueRequest { queue: name, settings, ..Default::default() };
    client().admin().create_queue(request).await.unwrap();
    Box::pin(place_partition(queue, shard)).await;
}

/// Moves a queue, or the only partition of a topic, to a shard.
pub async fn place_partition(topic: &str, shard: ShardId) {
    if !partitions_on(topic, shard).await.is_empty() {
        return;
    }
    let request =
        v1::MovePartitionRequest { topic: topic.to_owned(), shard: shard.0, ..Default::default() };
    client().admin().move_partition(request).await.unwrap();
    while partitions_on(topic, shard).await.is_empty() {
        sleep(Duration::from_millis(100)).await;
    }
}

pub async fn partitions_on(topic: &str, shard: ShardId) -> Vec<u32> {
    let request = v1::DescribeTopicRequest { topic: topic.to_owned() };
    let partitions = client().admin().describe_topic(request).await.unwrap().partitions;
    let infos = partitions.into_iter().filter_map(|it| it.info);
    infos.filter(|it| it.shard == shard.0).map(|it| it.partition).collect()
}
