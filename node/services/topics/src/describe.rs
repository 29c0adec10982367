//! Describes a topic: its settings, partitions and sizes.

use std::collections::BTreeMap;

use futures_util::stream::{StreamExt as _, iter};
use kontiki_base::Error;
use kontiki_shards::boxed;
use kontiki_state::catalog::PartitionPlacement;
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

use crate::settings::{KafkaConfigs, Setting};
use crate::{
    PartitionDescription, PartitionSize, TopicDescription, Topics, queue_settings, require_topic,
    settings,
};

impl Topics {
    /// Returns the settings, partitions and sizes of a topic or queue.
    #[boxed]
    pub async fn describe_topic(&self, topic: &str) -> Result<TopicDescription, Error> {
        self.describe_topic_until(topic, self.node.default_deadline()).await
    }

    /// Like [`describe_topic`](Self::describe_topic). Sizes that have not arrived by `deadline` are
    /// unknown.
    #[boxed]
    pub async fn describe_topic_until(
        &self,
        topic: &str,
        deadline: Instant,
    ) -> Result<TopicDescription, Error> {
        let node = &self.node;
        let inspect = |topic: &kontiki_state::catalog::Topic| {
            let settings = match &topic.queue {
                Some(queue) => queue_settings::show_all(&topic.settings(), queue),
                None => settings::show(&topic.settings()),
            };
            (topic.clone(), settings)
        };
        let (topic, settings) = node.with_current_topic(topic, deadline, inspect).await?;
        let (id, is_queue, placements) = (topic.topic, topic.queue.is_some(), &topic.partitions);
        let known = self.all_sizes(placements, deadline).await;
        let infos = self.shard_infos().partitions(&topic);
        let partitions = infos.into_iter().zip(placements);
        let partitions = partitions
            .map(|(info, at)| PartitionDescription {
                info,
                size: known.get(&at.partition).copied(),
            })
            .collect();
        Ok(TopicDescription { topic_id: id.0, settings, is_queue, partitions })
    }

    /// Returns a topic's settings, with their defaults and whether they are overridden, and the
    /// configs that Kafka clients have stored.
    ///
    /// # Errors
    /// The topic does not exist or is a queue.
    #[boxed]
    pub async fn topic_settings(&self, topic: &str) -> Result<(Vec<Setting>, KafkaConfigs), Error> {
        let inspect = |topic: &kontiki_state::catalog::Topic| {
            require_topic(topic, "use DescribeQueue (kontiki queue describe)")
                .map(|()| (settings::all(&topic.overrides), topic.overrides.kafka_configs.clone()))
        };
        self.node.with_current_topic(topic, self.node.default_deadline(), inspect).await?
    }

    /// Returns the sizes of the partitions, omitting shards whose leader does not respond.
    async fn all_sizes(
        &self,
        placements: &[PartitionPlacement],
        deadline: Instant,
    ) -> BTreeMap<PartitionId, PartitionSize> {
        let mut by_shard: BTreeMap<ShardId, Vec<PartitionId>> = BTreeMap::new();
        for at in placements {
            by_shard.entry(at.shard).or_default().push(at.partition);
        }
        let requests = by_shard.into_iter().map(|(shard, partitions)| async move {
            match self.known_sizes(shard, &partitions, deadline).await {
                Ok(sizes) => partitions.into_iter().zip(sizes).collect(),
                Err(error) => {
                    tracing::debug!(%shard, %error, "failed to read partition sizes");
                    Vec::new()
                }
            }
        });
        let requests = iter(requests).buffer_unordered(self.node.options.topics.partitions_at_once);
        let responses: Vec<Vec<(PartitionId, Option<PartitionSize>)>> = requests.collect().await;
        let known = responses.into_iter().flatten();
        known.filter_map(|(partition, size)| size.map(|size| (partition, size))).collect()
    }
}
