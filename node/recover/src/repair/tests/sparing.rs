//! Tests with a shard of the first release, where a lowered limit leaves stored messages alone.

use kontiki_state::catalog::AlterTopic;
use kontiki_state::queue::Overflow;

use super::*;

const QUEUE: PartitionId = PartitionId(1);
const MESSAGES: u64 = 10;

fn with_length_max(length_max: i64) -> Option<QueueSettings> {
    Some(QueueSettings { length_max, overflow: Overflow::DropHead, ..QueueSettings::default() })
}

/// Returns a cluster with a queue on shard 1, whose limit only the catalog has lowered.
fn overfull_cluster() -> ClusterState {
    let mut cluster = cluster();
    cluster.declare("jobs", 1, with_length_max(100));
    let create = partition::Command::CreatePartition {
        partition: QUEUE,
        topic: TopicId(1),
        settings: Settings::default(),
        settings_version: 1,
        queue: with_length_max(100),
        level: None,
    };
    cluster.run(1, create);
    for _ in 0..MESSAGES {
        let enqueue = Enqueue {
            queue: QUEUE,
            payload: 0,
            header: header(),
            attributes: Vec::new(),
            origin: None,
            sizes: Vec::new(),
            aliases: None,
        };
        cluster.run(1, queue::Command::Enqueue(enqueue));
    }
    let alter = AlterTopic {
        topic: TopicId(1),
        set: Overrides::default(),
        reset: Vec::new(),
        settings_version: None,
        validate_only: false,
        queue: with_length_max(3),
    };
    cluster.run(0, catalog::Command::AlterTopic(alter));
    cluster
}

#[test]
fn an_old_shard_keeps_its_messages_under_a_limit_that_only_the_catalog_has() {
    for level in [FeatureLevel::OLDEST, FeatureLevel::FLOOR, FeatureLevel::NEWEST] {
        let mut cluster = overfull_cluster();
        if level > FeatureLevel::OLDEST {
            cluster.run(0, catalog::Command::SetFeatureLevel { level });
        }
        // Both shards lack a partition of this topic.
        cluster.declare("t", 2, None);
        assert_eq!(cluster.repaired(), "");

        // The steps of the restored cluster, at the lowest level that the backup allows.
        let raise =
            partition::Command::RaiseLevel { level: crate::export::feature_level(&cluster) };
        let update = partition::Command::UpdateSettings {
            partition: QUEUE,
            settings: Settings::default(),
            settings_version: 2,
            queue: with_length_max(3),
        };
        cluster.run(1, raise);
        cluster.run(1, update);
        cluster.run(1, queue::Command::Tick { queue: QUEUE, limit: 100, unattended_to: None });
        let queues = cluster.shards[&ShardId(1)].machine.queues().unwrap();
        assert_eq!(queues.get(QUEUE).unwrap().unsettled, MESSAGES, "catalog at level {level}");
    }
}
