//! Confluent's data contracts: how a schema's `metadata` and `ruleSet` are inherited, merged with
//! the settings, and compared. Nodes never execute rules.

use std::collections::BTreeSet;

use kontiki_base::Error;
use kontiki_formats::JsonValue;
use kontiki_state::catalog::schemas::{self as stored, Config, METADATA_BYTES_MAX, Registry};
use serde_json::{Map, Value};

use crate::Definition;
use crate::compile::invalid;

/// The settings whose values are objects: the metadata and rules that a new version starts from,
/// and those that replace its own.
pub const OBJECT_SETTINGS: [&str; 4] =
    ["defaultMetadata", "overrideMetadata", "defaultRuleSet", "overrideRuleSet"];
/// The setting that names a property of the metadata. Only versions in which it is equal are
/// compared for compatibility.
pub const GROUP_SETTING: &str = "compatibilityGroup";
/// In a request, metadata or a rule set that is empty instead of inherited.
pub const NONE: &str = "{}";
/// The property in which Confluent keeps the version number, if a version has it.
const VERSION_PROPERTY: &str = "confluent:version";

type Object = Map<String, Value>;

/// Returns the settings for data contracts that are set on one level.
pub fn settings(config: &Config) -> Map<String, Value> {
    object(config.contract.as_deref().unwrap_or_default())
}

/// Parses a change of the settings for data contracts.
///
/// # Errors
/// The text is too large, or is not a JSON object of such settings.
pub fn parse_change(text: &str) -> Result<Map<String, Value>, Error> {
    let is_valid = |(name, value): (&String, &Value)| {
        if name == GROUP_SETTING {
            return value.is_string() || value.is_null();
        }
        OBJECT_SETTINGS.contains(&name.as_str()) && (value.is_object() || value.is_null())
    };
    let parsed = (text.len() <= METADATA_BYTES_MAX).then(|| serde_json::from_str::<Object>(text));
    parsed.and_then(Result::ok).filter(|all| all.iter().all(is_valid)).ok_or_else(|| {
        let expected = format!(
            "a JSON object of at most {METADATA_BYTES_MAX} bytes, with the string {GROUP_SETTING} \
             or the objects {}",
            OBJECT_SETTINGS.join(", ")
        );
        Error::invalid("contract", "another text", &expected)
    })
}

/// Returns the stored form of the settings after a change.
pub(crate) fn altered(config: &Config, changes: &Object) -> Option<String> {
    let mut all = settings(config);
    all.extend(changes.clone());
    all.retain(|_, value| !is_unset(value));
    Some(text(all)).filter(|text| !text.is_empty())
}

/// The settings for data contracts that apply to a subject.
pub(crate) struct Policy(Object);

impl Policy {
    /// Returns the settings of a subject and those that it inherits, to be parsed without the lock.
    pub(crate) fn read(registry: &Registry, subject: &str) -> [Config; 2] {
        [registry.configs(subject).own, registry.inherited(subject)]
    }

    /// As in Confluent's registry, a subject with any setting of its own inherits only the group.
    pub(crate) fn new([own, registry]: &[Config; 2]) -> Self {
        let mut inherited = settings(registry);
        inherited.retain(|name, _| name == GROUP_SETTING || !own.has_settings());
        inherited.extend(settings(own));
        Self(inherited)
    }

    /// Whether the settings add to the metadata or rules of new versions.
    pub(crate) fn has_additions(&self) -> bool {
        OBJECT_SETTINGS.iter().any(|name| self.0.contains_key(*name))
    }

    /// Returns the compatibility group of a schema with this metadata.
    pub(crate) fn group(&self, metadata: &str) -> Option<Value> {
        let property = self.0.get(GROUP_SETTING)?.as_str()?;
        object(metadata).get("properties")?.get(property).cloned()
    }

    /// Returns the metadata and rules that a request gets as the successor of `latest`.
    pub(crate) fn apply(
        &self,
        request: &Definition,
        latest: Option<&stored::Definition>,
    ) -> Contract {
        let merged = |given: &str, inherited: Option<&str>, names: &[&str]| {
            let own = if given.is_empty() { inherited.unwrap_or_default() } else { given };
            let [default, overriding] =
                [names[0], names[1]].map(|name| self.0.get(name).and_then(Value::as_object));
            if default.is_none() && overriding.is_none() {
                // The text is part of the schema's identity.
                return stored_text(own);
            }
            let mut all = default.cloned().unwrap_or_default();
            merge(&mut all, object(own));
            merge(&mut all, overriding.cloned().unwrap_or_default());
            text(all)
        };
        let (metadata, rule_set) = OBJECT_SETTINGS.split_at(2);
        Contract {
            metadata: merged(&request.metadata, latest.map(|it| it.metadata.as_str()), metadata),
            rule_set: merged(&request.rule_set, latest.map(|it| it.rule_set.as_str()), rule_set),
        }
    }
}

/// The metadata and rules of a schema, in their stored form.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Contract {
    pub(crate) metadata: String,
    pub(crate) rule_set: String,
}

impl Contract {
    /// Returns those that a request has itself.
    pub(crate) fn given(request: &Definition) -> Self {
        Self { metadata: stored_text(&request.metadata), rule_set: stored_text(&request.rule_set) }
    }

    /// Returns the contract for a new version. Metadata that has a version number gets this one.
    pub(crate) fn numbered(self, number: u32) -> Self {
        let mut metadata = object(&self.metadata);
        let properties = metadata.get_mut("properties");
        let Some(value) = properties.and_then(|it| it.get_mut(VERSION_PROPERTY)) else {
            return self;
        };
        *value = number.to_string().into();
        Self { metadata: text(metadata), ..self }
    }

    /// Whether the version `number` has this contract. Either may omit the version number.
    pub(crate) fn matches(&self, number: u32, definition: &stored::Definition) -> bool {
        if (&self.metadata, &self.rule_set) == (&definition.metadata, &definition.rule_set) {
            return true;
        }
        let ((wanted, version), (found, stored)) =
            (comparable(&self.metadata), comparable(&definition.metadata));
        let stored = stored.unwrap_or_else(|| number.to_string().into());
        wanted == found
            && version.is_none_or(|version| version == stored)
            && comparable(&self.rule_set) == comparable(&definition.rule_set)
    }
}

/// Checks the parts of a schema that the REST API returns as JSON objects.
pub(crate) fn check(definition: &Definition) -> Result<(), Error> {
    for (field, text) in [("metadata", &definition.metadata), ("rule set", &definition.rule_set)] {
        if text.is_empty() {
            continue;
        }
        if text.len() > METADATA_BYTES_MAX {
            let bytes = text.len();
            return Err(invalid(format!(
                "the schema's {field} has {bytes} bytes, but the limit is {METADATA_BYTES_MAX}"
            )));
        }
        let reason = match JsonValue::parse(text.as_bytes()) {
            Ok(_) if text.trim_start().starts_with('{') => continue,
            Ok(_) => "it is another JSON value".to_owned(),
            Err(violation) => violation.reason,
        };
        return Err(invalid(format!("the schema's {field} must be a JSON object: {reason}")));
    }
    Ok(())
}

fn stored_text(given: &str) -> String {
    if given == NONE { String::new() } else { given.to_owned() }
}

fn object(text: &str) -> Object {
    serde_json::from_str(text).unwrap_or_default()
}

fn text(object: Object) -> String {
    if object.is_empty() {
        return String::new();
    }
    let mut object = Value::Object(object);
    object.sort_all_objects();
    object.to_string()
}

fn is_unset(value: &Value) -> bool {
    value.is_null()
        || value.as_array().is_some_and(Vec::is_empty)
        || value.as_object().is_some_and(Map::is_empty)
}

/// Adds `newer` to metadata or a rule set. Properties, tags and rules replace those with their
/// name, and the names of sensitive properties are united.
fn merge(all: &mut Object, newer: Object) {
    for (name, value) in newer {
        match (all.entry(name).or_insert(Value::Null), value) {
            (_, Value::Null) => {}
            (Value::Object(old), Value::Object(new)) => old.extend(new),
            (Value::Array(old), Value::Array(new)) => {
                let replaced: BTreeSet<_> = new.iter().map(|it| name_of(it).to_string()).collect();
                old.retain(|item| !replaced.contains(&name_of(item).to_string()));
                old.extend(new);
            }
            (old, new) => *old = new,
        }
    }
    all.retain(|_, value| !is_unset(value));
}

fn name_of(item: &Value) -> &Value {
    item.get("name").unwrap_or(item)
}

/// Returns metadata or a rule set without the differences between clients, and its version number.
fn comparable(text: &str) -> (Value, Option<Value>) {
    let mut all = object(text);
    let properties = all.get_mut("properties").and_then(Value::as_object_mut);
    let version = properties.and_then(|properties| properties.remove(VERSION_PROPERTY));
    let mut all = Value::Object(all);
    normalize(&mut all);
    (all, version)
}

/// Removes members that are unset or false, and sorts sets of strings.
fn normalize(value: &mut Value) {
    if let Value::Object(members) = value {
        members.values_mut().for_each(normalize);
        members.retain(|_, member| !is_unset(member) && member.as_bool() != Some(false));
    } else if let Value::Array(items) = value {
        items.iter_mut().for_each(normalize);
        // The sort is stable, so rules keep their order.
        items.sort_by(|one, other| one.as_str().cmp(&other.as_str()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_settings_are_a_valid_change() {
        let stored = r#"{"compatibilityGroup":"major","defaultMetadata":{"properties":{"a":"b"}}}"#;
        let change = parse_change(stored).unwrap();
        assert_eq!(altered(&Config::default(), &change).as_deref(), Some(stored));
        for bad in ["[]", r#"{"alias":{}}"#, r#"{"compatibilityGroup":{}}"#] {
            assert!(parse_change(bad).is_err(), "{bad}");
        }
    }
}
