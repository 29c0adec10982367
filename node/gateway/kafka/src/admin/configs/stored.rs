//! Checks the topic configs that are stored as a Kafka client gave them.

use std::collections::BTreeMap;

use kontiki_broker::topics::settings;

use super::changes::{ConfigChange, SettingChanges};

/// Checks that a topic with the settings `effective` can have a config. `replicas` is the
/// number of replicas for which a write can wait.
///
/// # Errors
/// The config is invalid, or stands for a setting that has another value.
pub fn check_stored_config(
    name: &str,
    value: &str,
    effective: &BTreeMap<String, String>,
    replicas: u32,
) -> Result<(), String> {
    let change = [(name, ConfigChange::Set(value))];
    let changes = SettingChanges::of_topic(change, &[], replicas);
    for (setting, value) in changes.map_err(|error| error.message)?.set {
        if settings::normalize(&setting, &value).as_ref() != effective.get(&setting) {
            return Err(format!("{name} differs from the setting {setting}: set only that"));
        }
    }
    Ok(())
}
