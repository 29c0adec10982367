//! Translates the topic configs of another Kafka cluster into the settings of a mirror.

use std::collections::BTreeMap;

use kontiki_broker::topics::NewTopic;
use kontiki_broker::topics::mirrors::MirrorSpec;
use kontiki_broker::topics::settings;
use kontiki_broker::{Error, Session};

use super::changes::{ConfigChange, SettingChanges};
use super::table::{ConfigMapping, TOPIC};
use crate::admin::placement::Placement;

/// The configs that have no effect on a mirror, each with the reason.
type Skipped = BTreeMap<String, String>;

/// Returns the mirror of a topic with these configs, and the configs that it cannot have. `topic`
/// has no settings yet. Kafka's other configs are reset, and Kontiki's own are left unchanged.
pub fn mirror_spec(
    session: &Session,
    (topic, source): (NewTopic, String),
    configs: &BTreeMap<String, String>,
) -> Result<(MirrorSpec, Skipped), Error> {
    let replicas = Placement::of(session).map_err(|_| Error::not_ready())?.replicas;
    let is_kafkas = |name: &str| !name.starts_with("kontiki.");
    let mut skipped = Skipped::new();
    for (name, value) in configs {
        let change = [(name.as_str(), ConfigChange::Set(value))];
        let problem = match SettingChanges::of_topic(change, &[], replicas) {
            _ if !TOPIC.iter().any(|row| row.name == name && is_kafkas(name)) => {
                Some("Kontiki has no equivalent".to_owned())
            }
            Err(error) => Some(error.message),
            Ok(changes) => {
                let is_valid =
                    |(name, value): (&String, &String)| settings::normalize(name, value).is_some();
                (!changes.set.iter().all(is_valid)).then(|| format!("{value} is out of range"))
            }
        };
        skipped.extend(problem.map(|problem| (name.clone(), problem)));
    }
    let change = |name: &'static str| {
        let value = configs.get(name).filter(|_| !skipped.contains_key(name));
        (name, value.map_or(ConfigChange::Reset, |value| ConfigChange::Set(value)))
    };
    let changes = TOPIC.iter().map(|row| row.name).filter(|name| is_kafkas(name)).map(change);
    let mut changes = SettingChanges::of_topic(changes, &[], replicas)
        .map_err(|error| Error::invalid("configs", error.message, "valid topic configs"))?;
    changes.drop_long_lists(session);
    for row in TOPIC {
        if let (ConfigMapping::Ignored(default), Some(value)) = (row.mapping, configs.get(row.name))
            && value != default
        {
            skipped.insert(row.name.to_owned(), row.documentation.to_owned());
        }
    }
    let SettingChanges { set, reset, given } = changes;
    let topic = NewTopic { settings: set, ..topic };
    Ok((MirrorSpec { topic, source, reset, kafka_configs: given }, skipped))
}
