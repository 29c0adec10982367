//! The declarations of the queues in a file of definitions.

use kontiki_broker::host;
use kontiki_broker::queues::{Overflow, QueueSettings};
use kontiki_broker::topics::adoption;
use serde::Deserialize as _;

use super::queue::{DECLARATION_LABEL, Declaration};
use super::settings::SettingsMap;
use super::{AmqpError, Arguments, Policies, QueueType, validation, with_policy};

const TYPE: &str = "x-queue-type";
const RESOURCE: &str = "the queue";

/// The settings that a stored declaration gives its queue.
#[derive(Debug, Default)]
pub struct DeclaredSettings {
    /// All that differ from the defaults, including the label and the values of the policy.
    pub values: SettingsMap,
    /// The names of those that the declaration itself states.
    pub stated: Vec<String>,
}

/// Returns the settings of the declaration `label` in the virtual host `host`. An adopted queue has
/// settings of its own, and gets only the label.
pub fn declared_settings(label: &str, host: &str) -> DeclaredSettings {
    let mut settings = DeclaredSettings::default();
    if let Ok(declared) = serde_json::from_str::<Declaration>(label)
        && declared.adopted.is_none()
        && declared.kind != QueueType::Stream
    {
        settings.values = declared.settings(host);
        let declared = Declaration { policy: Arguments::new(), ..declared };
        let mut stated = declared.settings(host);
        let plain = Declaration { arguments: Arguments::new(), auto_delete: false, ..declared };
        let implied = plain.settings(host);
        stated
            .retain(|name, value| implied.get(name) != Some(value) && !name.starts_with("label."));
        settings.stated = stated.into_keys().collect();
    }
    settings.values.insert(format!("label.{DECLARATION_LABEL}"), label.to_owned());
    settings
}

/// Returns valid settings with the dead-letter route that `policies` will give the queue `native`;
/// `None` if its policy stays the same.
pub fn with_policy_route(
    native: &str,
    stored: &QueueSettings,
    policies: &Policies,
) -> Option<QueueSettings> {
    let (host, name) = host::split(native);
    let declared: Declaration = serde_json::from_str(stored.labels.get(DECLARATION_LABEL)?).ok()?;
    let policy = policies.of_queue(name, declared.kind).definition;
    if policy == declared.policy {
        return None;
    }
    if let Some(own) = adoption::own_settings(stored) {
        return with_policy(&own, &policy, &host).ok();
    }
    let route = |declaration: &Declaration| {
        let mut all = declaration.settings(&host);
        ["dead_letter_exchange", "dead_letter_routing_key"]
            .map(|name| all.remove(name).filter(|it| !it.is_empty()))
    };
    let (old, new) = (route(&declared), route(&Declaration { policy, ..declared }));
    let [dead_letter_exchange, dead_letter_routing_key] = (new != old).then_some(new)?;
    let overflow = Overflow::Reject;
    Some(QueueSettings {
        dead_letter_exchange,
        dead_letter_routing_key,
        overflow,
        ..stored.clone()
    })
}

/// Returns the declaration of a queue whose file states `arguments`, and which has `stored` now. A
/// file that states none removes its own declaration, and keeps or restores a client's.
///
/// # Errors
/// An argument is unknown or invalid.
pub fn file_declaration(
    arguments: Option<&Arguments>,
    stored: Option<&String>,
) -> Result<Option<String>, AmqpError> {
    let current = stored.and_then(|label| serde_json::from_str::<Declaration>(label).ok());
    let replaced = current.as_ref().and_then(|it| it.client_arguments.clone());
    let is_from_file = arguments.is_some();
    let Some(arguments) = arguments.or(replaced.as_ref()) else {
        return Ok(stored.filter(|_| current.is_none_or(|it| !it.is_from_file)).cloned());
    };
    let is_complete = current.as_ref().is_some_and(|it| it.adopted.is_none());
    let current = current.unwrap_or_default();
    if is_complete && is_from_file && current.arguments == *arguments {
        return Ok(stored.cloned());
    }
    let is_known = |name: &String| name == TYPE || validation::names().any(|it| it == *name);
    if let Some(name) = arguments.keys().find(|name| is_from_file && !is_known(name)) {
        let reason = "expected a queue argument of RabbitMQ, such as x-max-length";
        return Err(validation::invalid(name, RESOURCE, reason));
    }
    // A client's queue may have the default type of its virtual host.
    let implied =
        if current.arguments.contains_key(TYPE) { QueueType::Classic } else { current.kind };
    let kind = arguments.get(TYPE).map_or(Some(implied), |it| QueueType::deserialize(it).ok());
    let kind = kind.filter(|kind| *kind != QueueType::Stream);
    let kind =
        kind.ok_or_else(|| validation::invalid(TYPE, RESOURCE, "expected classic or quorum"))?;
    validation::check(arguments, kind, RESOURCE)?;
    let of_client = (is_complete && !current.is_from_file).then(|| current.arguments.clone());
    let declaration = Declaration {
        kind,
        durable: current.durable || !is_complete,
        arguments: arguments.clone(),
        default_priorities: kind == QueueType::Quorum && !arguments.contains_key("x-max-priority"),
        limits_ready: true,
        has_strict_cycles: current.has_strict_cycles || !is_complete,
        is_from_file,
        client_arguments: of_client.or(replaced.clone()).filter(|_| is_from_file),
        adopted: None,
        ..current
    };
    Ok(Some(declaration.json()))
}
