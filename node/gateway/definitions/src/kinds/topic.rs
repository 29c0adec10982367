//! Topics, including event stores.

use kontiki_amqp::topology::stream_settings;
use kontiki_broker::ParameterKey;
use kontiki_broker::topics::{NewTopic, is_internal_topic, settings};
use kontiki_kafka::check_stored_config;
use kontiki_state::catalog::{self, AlterTopic, Catalog, Command, CreateTopic, FeatureLevel};
use kontiki_state::settings::{DEFAULT_RETENTION_CONFIG, KafkaConfigs, Overrides, SettingName};
use kontiki_storage::id::TopicId;
use serde::{Deserialize, Serialize};

use super::{find_topic, is_default, is_unmanaged};
use crate::data_loss;
use crate::edit::{Edit, Object, Refusal, at, invalid};
use crate::texts::{Map, Texts};

/// The definition of a topic.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Topic {
    name: String,
    #[serde(default, skip_serializing_if = "is_default")]
    partitions: Option<u32>,
    #[serde(default, skip_serializing_if = "is_default")]
    settings: Texts,
    #[serde(default, skip_serializing_if = "is_default")]
    kafka_configs: Texts,
}

/// Returns the settings that are set explicitly.
pub(super) fn explicit(overrides: &Overrides) -> Map {
    let mut all = settings::show(&overrides.effective());
    let set = SettingName::ALL.into_iter().filter(|name| overrides.is_set(*name));
    set.filter_map(|name| all.remove_entry(name.as_str())).collect()
}

/// Parses topic settings. An error names the one that is wrong.
pub(super) fn parse(given: &Map) -> Result<Overrides, Refusal> {
    let wrong = given.iter().find(|(name, value)| settings::normalize(name, value).is_none());
    settings::parse(given).map_err(|error| match wrong {
        Some((name, _)) => at(name)(error),
        None => error.into(),
    })
}

/// Returns the command that replaces the settings `old` with `new`.
pub(super) fn alteration(topic: TopicId, old: &Overrides, new: Overrides) -> AlterTopic {
    let is_removed = |name: &SettingName| old.is_set(*name) && !new.is_set(*name);
    let reset = SettingName::ALL.into_iter().filter(is_removed).collect();
    AlterTopic { topic, set: new, reset, settings_version: None, validate_only: false, queue: None }
}

/// Returns the step that deletes a topic or queue.
pub(super) fn deletion(found: Option<&catalog::Topic>, contents: &str) -> Edit {
    let mut edit = Edit::default();
    if let Some(topic) = found.map(|row| row.topic) {
        edit.report.data_loss.push(format!("its {contents} are deleted"));
        edit.step(Command::DeleteTopic { topic }, async move |it| it.delete_by_id(topic.0).await);
    }
    edit
}

/// Returns the highest `min.insync.replicas` that the cluster can meet.
fn in_sync_max(catalog: &Catalog) -> u32 {
    let replicas = catalog.placements().map(|it| it.voters.len()).min().unwrap_or(1);
    u32::try_from(replicas).unwrap_or(u32::MAX)
}

/// Returns the explicit settings, with a stream's declared values in place of those that a RabbitMQ
/// policy has set. A file with the latter would revert a later change of the policy.
fn without_policy(row: &catalog::Topic, catalog: &Catalog) -> Map {
    let mut all = explicit(&row.overrides);
    let key = ParameterKey::of_stream(&row.name);
    let stream = catalog.parameters().get(&key).and_then(|it| stream_settings(&it.value));
    let [applied, mut declared] = stream.unwrap_or_default();
    for (name, value) in applied {
        if all.get(&name) == Some(&value) {
            all.remove(&name);
            all.extend(declared.remove_entry(&name));
        }
    }
    all
}

/// Returns the settings that override a stream's policy with the declared or the default value.
/// The exported topic does not show that they are overrides.
pub(super) fn implicit_overrides(row: &catalog::Topic, declaration: &str) -> Vec<String> {
    let all = explicit(&row.overrides);
    let [mut applied, declared] = stream_settings(declaration).unwrap_or_default();
    applied.retain(|name, value| {
        let declared = declared.get(name);
        declared != Some(value) && all.get(name).is_none_or(|current| Some(current) == declared)
    });
    applied.into_keys().collect()
}

/// Whether a RabbitMQ policy has replaced a stream's declared value of this setting.
pub(super) fn is_set_by_policy(row: &catalog::Topic, name: &str, catalog: &Catalog) -> bool {
    without_policy(row, catalog).get(name) != explicit(&row.overrides).get(name)
}

/// Returns the settings to store. Those that `wanted` leaves as exported keep a policy's value.
fn with_policy(mut wanted: Map, row: &catalog::Topic, catalog: &Catalog) -> Map {
    let (exported, mut kept) = (without_policy(row, catalog), explicit(&row.overrides));
    kept.retain(|name, _| wanted.get(name) == exported.get(name));
    wanted.extend(kept);
    wanted
}

/// Returns the overrides that give an existing topic the `wanted` settings.
fn overrides_for(
    mut wanted: Overrides,
    row: &catalog::Topic,
    catalog: &Catalog,
) -> Result<Overrides, Refusal> {
    wanted.retention_ms = wanted.retention_ms.or(row.overrides.retention_after_reset());
    let mut overrides = parse(&with_policy(explicit(&wanted), row, catalog))?;
    // An export spells out a default retention, which is no change.
    if overrides.effective().retention_ms == row.settings().retention_ms {
        overrides.retention_ms = row.overrides.retention_ms;
    }
    Ok(overrides)
}

impl Topic {
    fn of(row: &catalog::Topic, catalog: &Catalog) -> Self {
        let effective = settings::show(&row.settings());
        // A stored config is obsolete once its setting was changed through another protocol.
        let configs = row.overrides.kafka_configs.iter().filter_map(|(name, value)| {
            let value = value.clone()?;
            check_stored_config(name, &value, &effective, u32::MAX)
                .is_ok()
                .then(|| (name.clone(), value))
        });
        let mut settings = without_policy(row, catalog);
        // The default retention of the topic that the export is applied to may be another one.
        if !row.settings().event_store {
            let name = SettingName::RetentionMs.as_str();
            settings.entry(name.to_owned()).or_insert_with(|| effective[name].clone());
        }
        Self {
            name: row.name.clone(),
            partitions: u32::try_from(row.partitions.len()).ok(),
            settings: Texts::with_units(settings),
            kafka_configs: Texts(configs.collect()),
        }
    }

    fn configs(&self) -> KafkaConfigs {
        self.kafka_configs.0.clone().into_iter().map(|(name, it)| (name, Some(it))).collect()
    }

    fn create(&self, edit: &mut Edit, partitions: u32, overrides: Overrides) {
        let (name, validate_only) = (self.name.clone(), false);
        let request = NewTopic {
            topic: name.clone(),
            partitions,
            settings: self.settings.0.clone(),
            validate_only,
            if_not_exists: false,
            queue: None,
        };
        let create =
            CreateTopic { name, partitions, overrides, request: None, validate_only, queue: None };
        edit.step(Command::CreateTopic(create), async move |it| it.create_topic(request).await);
    }

    fn alter(&self, edit: &mut Edit, topic: TopicId, old: &Overrides, new: Overrides) {
        let removed = old.kafka_configs.keys().filter(|name| *name != DEFAULT_RETENTION_CONFIG);
        let removed = removed.map(|name| (name.clone(), None));
        let configs: KafkaConfigs = removed.chain(self.configs()).collect();
        let alter = alteration(topic, old, Overrides { kafka_configs: configs.clone(), ..new });
        let reset = alter.reset.iter().map(ToString::to_string).collect();
        let (name, set) = (self.name.clone(), self.settings.0.clone());
        edit.step(Command::AlterTopic(alter), async move |session| {
            session.alter_topic_with_configs(&name, set, reset, configs, false).await
        });
    }
}

impl Object for Topic {
    fn all(catalog: &Catalog) -> Vec<Self> {
        let rows = catalog.active_topics().filter(|row| row.queue.is_none() && !is_unmanaged(row));
        rows.filter(|row| !is_internal_topic(&row.name)).map(|row| Self::of(row, catalog)).collect()
    }

    fn name(&self) -> String {
        self.name.clone()
    }

    fn edit(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let found = find_topic(catalog, &self.name, false)?;
        if is_internal_topic(&self.name) {
            return Err(invalid("name is reserved for Kafka: choose another name"));
        }
        if found.is_some_and(is_unmanaged) {
            return Err(invalid("it is a mirror, whose link sets its settings: promote it first"));
        }
        let mut overrides = parse(&self.settings.0)?;
        if let Some(row) = found {
            overrides = overrides_for(overrides, row, catalog)?;
        } else {
            let level = catalog.cluster().map_or(FeatureLevel::NEWEST, |it| it.feature_level);
            overrides.keep_by_default(level);
        }
        let effective = settings::show(&overrides.effective());
        for (name, value) in &self.kafka_configs.0 {
            check_stored_config(name, value, &effective, in_sync_max(catalog))
                .map_err(|it| invalid(it).at(name))?;
        }
        let old = found.map(|row| Self {
            settings: Texts::with_units(explicit(&row.overrides)),
            ..Self::of(row, catalog)
        });
        let total = self.partitions.or(old.as_ref().and_then(|old| old.partitions)).unwrap_or(1);
        let settings = Texts::with_units(explicit(&overrides));
        let new = Self { partitions: Some(total), settings, ..self.clone() };
        let mut edit = Edit::between(old.as_ref(), &new, &["name"]);
        let Some((row, old)) = found.zip(old) else {
            new.create(&mut edit, total, overrides.clone());
            // Creating the topic with its configs would add the defaults of Kafka's clients.
            if !new.kafka_configs.0.is_empty() {
                new.alter(&mut edit, catalog.next_topic(), &Overrides::default(), overrides);
            }
            return Ok(edit);
        };
        if (&old.settings, &old.kafka_configs) != (&new.settings, &new.kafka_configs) {
            let overrides = Overrides { kafka_configs: self.configs(), ..overrides };
            edit.report.data_loss = data_loss::of_topic(&row.overrides, &overrides);
            new.alter(&mut edit, row.topic, &row.overrides, overrides);
        }
        if old.partitions != new.partitions {
            edit.report.warnings.push("a key may map to another partition afterwards".to_owned());
            let add = Command::AddPartitions { topic: row.topic, total, validate_only: false };
            edit.step(add, async move |it| it.add_partitions(&new.name, total, false).await);
        }
        Ok(edit)
    }

    fn deletion(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        Ok(deletion(find_topic(catalog, &self.name, false)?, "records"))
    }
}
