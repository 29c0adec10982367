//! AMQP virtual hosts and their permissions, policies, limits and stream declarations. Global
//! parameters are omitted, because they may contain credentials.

use kontiki_amqp::topology::{Policy, normalize_stream};
use kontiki_broker::access::Permission;
use kontiki_state::catalog::{self, Catalog, Command, Component, ParameterKey, host};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::topic::{implicit_overrides, is_set_by_policy};
use super::{DECLARATION, is_default, undefined};
use crate::edit::{Edit, Object, Refusal, at, invalid};

/// The kinds, in the order of their creation.
const COMPONENTS: [(&str, Component); 6] = [
    ("vhost", Component::Host),
    ("permission", Component::Permission),
    ("policy", Component::Policy),
    ("operator-policy", Component::OperatorPolicy),
    ("limit", Component::Limit),
    ("stream", Component::Stream),
];

/// The field of a stream's declaration with the policy that the AMQP gateway last applied.
const POLICY: &str = "policy";
/// The field of a stream's declaration with the settings that its first policy must not change.
const OVERRIDDEN: &str = "overridden";
/// The field of a stream's declaration with the end of the records that its policy spares.
const SPARED_TO: &str = "spared_to";

/// The definition of a parameter.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Parameter {
    kind: String,
    vhost: String,
    #[serde(default, skip_serializing_if = "is_default")]
    name: String,
    /// A JSON document.
    value: String,
}

impl Parameter {
    fn key(&self) -> Result<ParameterKey, Refusal> {
        let Some((_, component)) = COMPONENTS.iter().find(|(kind, _)| *kind == self.kind) else {
            let kinds = COMPONENTS.map(|(kind, _)| kind).join(", ");
            return Err(invalid(format!("kind is {:?}, expected one of {kinds}", self.kind)));
        };
        if self.name.is_empty() != (*component == Component::Host) {
            return Err(invalid("name is required, except for the kind vhost, which has none"));
        }
        Ok(ParameterKey::new(*component, &self.vhost, &self.name))
    }

    /// Returns the virtual host, if this is a policy.
    pub(crate) fn policy_host(&self) -> Option<&str> {
        let kind = self.key().ok()?.component;
        matches!(kind, Component::Policy | Component::OperatorPolicy).then_some(&self.vhost)
    }

    /// Validates the value, and returns it with its defaults.
    fn document(&self, component: Component) -> Result<Value, Refusal> {
        let wrong = |error: &dyn std::fmt::Display| invalid(format!("value: {error}"));
        let document: Value = serde_json::from_str(&self.value).map_err(|error| wrong(&error))?;
        match component {
            Component::Policy | Component::OperatorPolicy => {
                let policy = Policy::deserialize(document).map_err(|error| wrong(&error))?;
                policy.check(component).map_err(|error| wrong(&error))?;
                Ok(json!(policy))
            }
            Component::Permission => {
                Permission::parse(&self.value).map(|_| document).map_err(at("value"))
            }
            Component::Limit if !["max-connections", "max-queues"].contains(&&*self.name) => {
                Err(invalid("name must be max-connections or max-queues"))
            }
            Component::Limit if document.is_i64() => Ok(document),
            Component::Limit => Err(wrong(&"expected an integer")),
            Component::Host if document.is_object() => Ok(document),
            Component::Stream if document.is_object() => {
                normalize_stream(&document).map_err(|error| wrong(&error))
            }
            Component::Host
            | Component::Stream
            | Component::Global
            | Component::Owner
            | Component::TopicPermission
            | Component::User => Err(wrong(&"expected a JSON object")),
        }
    }
}

fn stored(key: &ParameterKey, catalog: &Catalog) -> Option<Value> {
    catalog.parameters().get(key).map(|row| serde_json::from_str(&row.value).unwrap_or_default())
}

/// Removes these fields from a stream's declaration, and returns them.
fn take(key: &ParameterKey, document: &mut Value, fields: &[&str]) -> Map<String, Value> {
    match document.as_object_mut().filter(|_| key.component == Component::Stream) {
        Some(all) => fields.iter().filter_map(|field| all.remove_entry(*field)).collect(),
        None => Map::new(),
    }
}

fn exported(key: &ParameterKey, catalog: &Catalog) -> String {
    let mut document = stored(key, catalog).unwrap_or_default();
    if key.component == Component::Stream
        && document.is_object()
        && let Some(topic) = catalog.amqp_topic(&host::native(&key.host, &key.name))
    {
        let overridden = implicit_overrides(topic, &document.to_string());
        if !overridden.is_empty() {
            document[OVERRIDDEN] = overridden.into();
        }
    }
    take(key, &mut document, &[POLICY, SPARED_TO]);
    document.sort_all_objects();
    document.to_string()
}

/// Refuses overrides that would have no effect, because the policy may delete records sooner.
fn check_overrides(key: &ParameterKey, stream: &Value, catalog: &Catalog) -> Result<(), Refusal> {
    let topic = catalog.amqp_topic(&host::native(&key.host, &key.name));
    for name in stream[OVERRIDDEN].as_array().into_iter().flatten().filter_map(Value::as_str) {
        if topic.is_some_and(|row| is_set_by_policy(row, name, catalog)) {
            return Err(invalid(format!(
                "value lists {name} as overridden, but a policy has already set it: override it \
                 with `kontiki topic alter`, or remove it from the list"
            )));
        }
    }
    Ok(())
}

fn has_policy(stream: &Value) -> bool {
    stream[POLICY].as_object().is_some_and(|policy| !policy.is_empty())
}

/// Describes the risk of changing a policy, if its virtual host has queues or streams that follow
/// policies. Even removing one can put a stricter one in effect.
fn policy_risk(key: &ParameterKey, catalog: &Catalog) -> Option<String> {
    let is_declared = |row: &catalog::Topic| match &row.queue {
        Some(queue) => queue.labels.contains_key(DECLARATION),
        None => catalog.parameters().get(&ParameterKey::of_stream(&row.name)).is_some(),
    };
    let mut in_host = catalog.active_topics().filter(|row| host::split(&row.name).0 == key.host);
    let is_policy = matches!(key.component, Component::Policy | Component::OperatorPolicy);
    let risk = "policies set the limits and dead-letter exchanges of existing queues";
    (is_policy && in_host.any(is_declared)).then(|| risk.to_owned())
}

pub(super) fn has_policies(vhost: &str, catalog: &Catalog) -> bool {
    let has_any = |kind| catalog.parameters().of(kind, Some(vhost)).next().is_some();
    has_any(Component::Policy) || has_any(Component::OperatorPolicy)
}

/// Describes the risk of declaring an existing topic as a stream, which makes it follow policies.
fn stream_risk(key: &ParameterKey, catalog: &Catalog) -> Option<String> {
    let is_at_risk = key.component == Component::Stream
        && catalog.amqp_topic(&host::native(&key.host, &key.name)).is_some()
        && has_policies(&key.host, catalog);
    is_at_risk.then(|| "policies set the retention of the existing topic".to_owned())
}

impl Object for Parameter {
    fn all(catalog: &Catalog) -> Vec<Self> {
        let of_kind = |(kind, component): (&'static str, Component)| {
            catalog.parameters().of(component, None).map(move |row| Self {
                kind: kind.to_owned(),
                vhost: row.key.host.clone(),
                name: row.key.name.clone(),
                value: exported(&row.key, catalog),
            })
        };
        COMPONENTS.into_iter().flat_map(of_kind).collect()
    }

    fn name(&self) -> String {
        host::native(&self.vhost, &self.name).into_owned()
    }

    fn identity(&self) -> String {
        let name =
            if self.name.is_empty() { String::new() } else { format!("{:?} in ", self.name) };
        format!("{} {name}{:?}", self.kind, self.vhost)
    }

    fn rank(&self) -> u32 {
        self.key().map_or(0, |key| key.component as u32)
    }

    fn is_replaceable(&self) -> bool {
        self.key().is_ok_and(|key| key.component == Component::Permission)
    }

    fn likenesses(&self) -> Vec<String> {
        let all = [format!("permission in {}", self.vhost), format!("permission of {}", self.name)];
        if self.is_replaceable() { all.into() } else { Vec::new() }
    }

    fn edit(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let key = self.key()?;
        if key.component != Component::Host && !catalog.parameters().has_host(&key.host) {
            return Err(undefined("vhost", &key.host));
        }
        let (mut old, mut new) = (stored(&key, catalog), self.document(key.component)?);
        if key.component == Component::Stream {
            old = old.map(|old| normalize_stream(&old).unwrap_or(old));
            check_overrides(&key, &new, catalog)?;
        }
        // The gateway maintains these fields. A file can list overrides until a policy applies.
        let fields: &[&str] = match old.as_ref().is_some_and(has_policy) {
            true => &[POLICY, SPARED_TO, OVERRIDDEN],
            false => &[POLICY, SPARED_TO],
        };
        let state = old.as_mut().map(|old| take(&key, old, fields)).unwrap_or_default();
        take(&key, &mut new, fields);
        let shown = |value: &Value| json!({ "value": value });
        let mut edit = Edit::between(old.as_ref().map(shown).as_ref(), &shown(&new), &[]);
        if old.as_ref() != Some(&new) {
            edit.report.data_loss.extend(policy_risk(&key, catalog));
            edit.report.data_loss.extend(stream_risk(&key, catalog));
            for (field, value) in state {
                new[field] = value;
            }
            let parameter = catalog::Parameter { key, value: new.to_string() };
            let command = Command::SetParameter(parameter.clone());
            edit.step(command, async move |session| session.set_parameter(parameter).await);
        }
        Ok(edit)
    }

    fn deletion(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let (mut edit, key) = (Edit::default(), self.key()?);
        let Some(document) = stored(&key, catalog) else { return Ok(edit) };
        if key.component == Component::Host {
            if key.host == host::DEFAULT {
                return Ok(edit);
            }
            if document["protected_from_deletion"] == true {
                return Err(invalid("it is protected from deletion: remove the protection first"));
            }
            edit.report.data_loss.push("everything in the virtual host is deleted".to_owned());
        }
        edit.report.data_loss.extend(policy_risk(&key, catalog));
        let command = Command::ClearParameter(key.clone());
        edit.step(command, async move |session| session.clear_parameter(key).await);
        Ok(edit)
    }
}
