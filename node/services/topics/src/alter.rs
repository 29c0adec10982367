//! Changes settings: in the catalog, then on every partition.

use std::collections::BTreeMap;

use kontiki_shards::{Code, Error, Kind, Repeat};
use kontiki_state::catalog::{AlterTopic, Command, Reply, Topic};
use kontiki_state::partition;
use kontiki_state::queue::QueueSettings;
use kontiki_state::settings::Settings;
use tokio::time::Instant;

use crate::create::unexpected;
use crate::entity::Entity;
use crate::{Topics, no_queue, settings};

impl Topics {
    /// Changes settings of a topic; returns all of them, as they are in force then (or would be,
    /// where it is only checked). A setting that is both reset and set is set.
    ///
    /// # Errors
    /// No such topic, a queue, a setting that can't be, or the catalog can't be asked.
    pub async fn alter_topic(
        &self,
        topic: &str,
        set: BTreeMap<String, String>,
        reset: Vec<String>,
        validate_only: bool,
    ) -> Result<BTreeMap<String, String>, Error> {
        let deadline = self.node.default_deadline();
        let set = settings::parse(&set)?;
        let reset = settings::parse_names(&reset)?;
        let look = |topic: &Topic| {
            let is_topic = no_queue(topic, "alter it with AlterQueue (kontiki queue alter)");
            is_topic.map(|()| (topic.topic, topic.overrides.clone()))
        };
        let (id, mut overrides) = self.node.known_topic(topic, deadline, look).await??;
        for name in &reset {
            overrides.reset(*name);
        }
        overrides.set(&set);
        let (settings_version, queue) = (None, None);
        let alter = AlterTopic { topic: id, set, reset, settings_version, validate_only, queue };
        let changed = self.change(topic, alter, deadline).await?;
        Ok(settings::show(&changed.unwrap_or_else(|| overrides.effective())))
    }

    /// Changes what the catalog says of a topic or queue, and tells its partitions. `None`: it was
    /// only checked.
    ///
    /// # Errors
    /// There is none of that name, it has been changed since, or the catalog can't be asked.
    pub async fn change(
        &self,
        name: &str,
        alter: AlterTopic,
        deadline: Instant,
    ) -> Result<Option<Settings>, Error> {
        let (node, queue) = (&self.node, alter.queue.clone().map(QueueSettings::without_labels));
        let entity = Entity::new(queue.is_some());
        let command = Command::AlterTopic(alter);
        let asked = node.propose_to_catalog(command, Repeat::IfNotDone, deadline).await;
        let reply = asked.done().map_err(|error| entity.named(name, error))?;
        if reply == Reply::Valid {
            return Ok(None);
        }
        let Reply::TopicAltered { settings_version, settings, partitions } = reply else {
            return Err(unexpected(name));
        };
        let told = self.tell_partitions(entity, name, partitions, deadline, |at| {
            let (partition, settings, queue) = (at.partition, settings.clone(), queue.clone());
            partition::Command::UpdateSettings { partition, settings, settings_version, queue }
        });
        let (told, ()) = tokio::join!(told, node.catalog_everywhere());
        told.map_err(|error| {
            let detail = format!(
                "{name} is changed in the catalog, but not all of its partitions know yet; they \
                 are told in the background: {}",
                error.detail
            );
            // What was asked for is in the catalog: it is not "surely not done".
            Error::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail)
        })?;
        Ok(Some(settings))
    }
}
