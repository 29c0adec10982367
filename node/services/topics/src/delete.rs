//! Deletes a topic. Its name can be reused immediately; its rows are removed in the background.

use std::time::Duration;

use futures_util::stream::{StreamExt as _, iter};
use kontiki_base::{Code, Error};
use kontiki_shards::{RetryOutcome, RetryPolicy, boxed};
use kontiki_state::Rejection;
use kontiki_state::catalog::{Command, PartitionPlacement, Reply, Topic};
use kontiki_storage::id::TopicId;
use tokio::time::Instant;

use crate::create::unexpected_reply;
use crate::entity::Entity;
use crate::{Topics, drain, require_topic};

impl Topics {
    /// Deletes a topic. On return, its name can be reused.
    #[boxed]
    pub async fn delete_topic(&self, topic: &str) -> Result<(), Error> {
        let node = &self.node;
        let deadline = node.default_deadline();
        let inspect = |topic: &Topic| {
            require_topic(topic, "use DeleteQueue (kontiki queue delete)").map(|()| topic.topic)
        };
        let id = node.with_current_topic(topic, deadline, inspect).await??;
        self.delete_by_id(id, topic, deadline).await
    }

    /// Deletes the topic or queue with this id. `topic` is its name, for error messages.
    #[boxed]
    pub async fn delete_by_id(
        &self,
        id: TopicId,
        topic: &str,
        deadline: Instant,
    ) -> Result<(), Error> {
        let entity = self.node.catalog.read(|it| it.topic(id).map_or(Entity::Topic, Entity::of));
        let command = Command::DeleteTopic { topic: id };
        let RetryOutcome { outcome, maybe_applied: maybe_before } =
            self.node.propose_to_catalog(command, RetryPolicy::Always, deadline).await;
        let unknown_topic_code = Code(Rejection::UnknownTopic { topic: id }.code().into());
        let partitions = match outcome {
            Ok(Reply::TopicDeleted { partitions }) => partitions,
            Ok(_) => return Err(unexpected_reply(topic)),
            // The topic is unknown because an earlier attempt of this request deleted it, so report
            // success.
            Err(error) if maybe_before && error.code == unknown_topic_code => Vec::new(),
            Err(error) => return Err(entity.named(topic, error)),
        };
        tokio::join!(self.close_partitions(partitions), self.node.sync_catalog_all());
        Ok(())
    }

    /// Tells the shards of a deleted topic to reject further requests for its partitions. Failures
    /// are ignored, because a background task retries them.
    async fn close_partitions(&self, partitions: Vec<PartitionPlacement>) {
        let deadline = Instant::now() + Duration::from_millis(self.node.options.topics.visible_ms);
        let closed = partitions.into_iter().map(|at| async move {
            let PartitionPlacement { partition, shard } = at;
            let command = drain::command(&self.node, partition);
            if let Err(error) = self.node.call_partitions(shard, command, deadline).await {
                tracing::debug!(%partition, %error, "failed to close a deleted partition; the \
                     reconciler will retry");
            }
        });
        let mut closed = iter(closed).buffer_unordered(self.node.options.topics.partitions_at_once);
        while closed.next().await.is_some() {}
    }
}
