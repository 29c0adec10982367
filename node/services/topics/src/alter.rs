//! Changes settings: first in the catalog, then on every partition.

use std::collections::BTreeMap;

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::{RetryPolicy, boxed};
use kontiki_state::catalog::{AlterTopic, Command, Reply, Topic};
use kontiki_state::partition;
use kontiki_state::queue::QueueSettings;
use kontiki_state::settings::{KafkaConfigs, Overrides, SettingName, Settings};
use tokio::time::Instant;

use crate::create::unexpected_reply;
use crate::entity::Entity;
use crate::{Topics, require_topic, settings};

impl Topics {
    /// Changes a topic's settings and returns all effective settings. With `validate_only`, returns
    /// the settings that would result. If a setting is in both `set` and `reset`, `set` wins.
    ///
    /// # Errors
    /// Fails if the topic does not exist or is a queue, a setting is invalid, or the catalog is
    /// unavailable.
    #[boxed]
    pub async fn alter_topic(
        &self,
        topic: &str,
        set: BTreeMap<String, String>,
        reset: Vec<String>,
        kafka_configs: KafkaConfigs,
        validate_only: bool,
    ) -> Result<BTreeMap<String, String>, Error> {
        let deadline = self.node.default_deadline();
        let mut set = Overrides { kafka_configs, ..settings::parse_changes(&set)? };
        let reset = settings::parse_names(&reset)?;
        let inspect = |topic: &Topic| {
            let is_topic = require_topic(topic, "use AlterQueue (kontiki queue alter)");
            is_topic.map(|()| (topic.topic, topic.overrides.clone()))
        };
        let (id, mut overrides) = self.node.with_current_topic(topic, deadline, inspect).await??;
        if reset.contains(&SettingName::RetentionMs) {
            set.retention_ms = set.retention_ms.or(overrides.retention_after_reset());
        }
        for name in &reset {
            overrides.reset(*name);
        }
        overrides.set(&set);
        let (settings_version, queue) = (None, None);
        let alter = AlterTopic { topic: id, set, reset, settings_version, validate_only, queue };
        let changed = self.apply_alter(topic, alter, deadline).await?;
        Ok(settings::show(&changed.unwrap_or_else(|| overrides.effective())))
    }

    /// Changes a topic or queue in the catalog, then updates its partitions. Returns the new
    /// settings, or `None` with `validate_only`.
    ///
    /// # Errors
    /// Fails if the topic or queue does not exist or was modified concurrently, or if the catalog
    /// is unavailable.
    #[boxed]
    pub async fn apply_alter(
        &self,
        name: &str,
        alter: AlterTopic,
        deadline: Instant,
    ) -> Result<Option<Settings>, Error> {
        let (node, queue) = (&self.node, alter.queue.clone().map(QueueSettings::for_shard));
        let entity = Entity::new(queue.is_some());
        let command = Command::AlterTopic(alter);
        let proposal = node.propose_to_catalog(command, RetryPolicy::IfNotApplied, deadline).await;
        let reply = proposal.into_result().map_err(|error| entity.named(name, error))?;
        if reply == Reply::Valid {
            return Ok(None);
        }
        let Reply::TopicAltered { settings_version, settings, partitions } = reply else {
            return Err(unexpected_reply(name));
        };
        let updated = self.propose_to_partitions(
            entity,
            name,
            partitions,
            settings_version,
            deadline,
            |at| {
                let (partition, settings, queue) = (at.partition, settings.clone(), queue.clone());
                partition::Command::UpdateSettings { partition, settings, settings_version, queue }
            },
        );
        let (updated, ()) = tokio::join!(updated, node.sync_catalog_all());
        updated.map_err(|error| {
            let detail = format!(
                "{name} was changed in the catalog, but some partitions are not updated yet and \
                 will be updated in the background: {}",
                error.detail
            );
            // The change is already committed in the catalog and will still reach the partitions,
            // so do not report a definite failure.
            Error::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail)
        })?;
        Ok(Some(settings))
    }
}
