//! Policies: arguments for all queues and exchanges whose names match a pattern.

use std::cmp::Reverse;

use kontiki_broker::Component;
use kontiki_broker::access::Pattern;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::known::Form;
use super::{Arguments, QueueType, Refusal, VirtualHost};

const TARGETS: &[&str] =
    &["all", "exchanges", "queues", "classic_queues", "quorum_queues", "streams"];
/// What an operator policy may set.
const LIMITS: [&str; 6] = [
    "consumer-disconnected-timeout",
    "delivery-limit",
    "expires",
    "max-length",
    "max-length-bytes",
    "message-ttl",
];
/// What only a declaration may set.
const FIXED: [&str; 2] = ["max-priority", "single-active-consumer"];
/// Beginnings of keys about RabbitMQ's replicas and memory: kept, without an effect.
const IGNORED: [&str; 5] =
    ["ha-", "max-in-memory-", "queue-master-locator", "queue-version", "target-group-size"];

/// A policy or an operator policy, as the management API has it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Policy {
    pattern: String,
    #[serde(rename = "apply-to", default = "all")]
    apply_to: String,
    definition: Arguments,
    #[serde(default)]
    priority: i64,
}

fn all() -> String {
    "all".to_owned()
}

impl Policy {
    /// Checks it as a policy or as an operator policy.
    ///
    /// # Errors
    /// An invalid pattern, key or value.
    pub fn check(&self, component: Component) -> Result<(), Refusal> {
        let invalid = |key: &str, why: &str| {
            Refusal::precondition(format_args!("invalid policy: {key}: {why}"))
        };
        Pattern::new(&self.pattern)?;
        let target = Form::OneOf(TARGETS).check(&self.apply_to.as_str().into());
        target.map_err(|why| invalid("apply-to", &why))?;
        if self.definition.is_empty() {
            return Err(invalid("definition", "expected at least one key"));
        }
        for (key, value) in &self.definition {
            let form = match key.as_str() {
                key if IGNORED.iter().any(|start| key.starts_with(start)) => continue,
                key if component == Component::OperatorPolicy && !LIMITS.contains(&key) => None,
                key if FIXED.contains(&key) => None,
                "alternate-exchange" => Some(Form::Name),
                key => Form::of(key),
            };
            let form = form.ok_or_else(|| invalid(key, "not a setting of such a policy"))?;
            form.check(value).map_err(|why| invalid(key, &why))?;
        }
        Ok(())
    }
}

/// The policies of a virtual host, compiled; the highest priority first.
pub struct Policies {
    ordinary: Vec<Compiled>,
    operator: Vec<Compiled>,
}

struct Compiled {
    name: String,
    pattern: Pattern,
    policy: Policy,
}

/// What policies say of one queue or exchange.
#[derive(Debug, Clone, Default)]
pub struct Effective {
    /// The name of its policy.
    pub policy: Option<String>,
    /// The name of its operator policy.
    pub operator_policy: Option<String>,
    /// Both definitions together.
    pub definition: Arguments,
}

impl VirtualHost {
    /// Its policies.
    #[must_use]
    pub fn policies(&self) -> Policies {
        let compile = |component| {
            let rows = self.system.parameters(component, Some(self.name()));
            let compiled = rows.iter().filter_map(|row| {
                let policy: Policy = serde_json::from_str(&row.value).ok()?;
                let pattern = Pattern::new(&policy.pattern).ok()?;
                Some(Compiled { name: row.key.name.clone(), pattern, policy })
            });
            let mut compiled: Vec<Compiled> = compiled.collect();
            compiled.sort_by_key(|one| Reverse(one.policy.priority));
            compiled
        };
        Policies {
            ordinary: compile(Component::Policy),
            operator: compile(Component::OperatorPolicy),
        }
    }
}

impl Policies {
    /// What they say of a queue.
    #[must_use]
    pub fn of_queue(&self, name: &str, kind: QueueType) -> Effective {
        let own = match kind {
            QueueType::Classic => "classic_queues",
            QueueType::Quorum => "quorum_queues",
            QueueType::Stream => "streams",
        };
        let targets = ["all", "queues", own];
        merge(first(&self.ordinary, name, &targets), first(&self.operator, name, &targets))
    }

    /// What they say of an exchange.
    #[must_use]
    pub fn of_exchange(&self, name: &str) -> Effective {
        merge(first(&self.ordinary, name, &["all", "exchanges"]), None)
    }
}

fn first<'a>(all: &'a [Compiled], name: &str, targets: &[&str]) -> Option<&'a Compiled> {
    all.iter().find(|one| targets.contains(&&*one.policy.apply_to) && one.pattern.matches(name))
}

fn merge(ordinary: Option<&Compiled>, operator: Option<&Compiled>) -> Effective {
    let mut definition = ordinary.map(|one| one.policy.definition.clone()).unwrap_or_default();
    for (key, limit) in operator.iter().flat_map(|one| &one.policy.definition) {
        let value = definition.get(key).map_or(limit, |value| stricter(limit, value)).clone();
        definition.insert(key.clone(), value);
    }
    let name = |one: &Compiled| one.name.clone();
    Effective { policy: ordinary.map(name), operator_policy: operator.map(name), definition }
}

/// The lower of two limits, of which -1 is none; of other values, the first.
pub(super) fn stricter<'a>(first: &'a Value, second: &'a Value) -> &'a Value {
    match (first.as_i64(), second.as_i64()) {
        (Some(one), Some(other)) if other.cast_unsigned() < one.cast_unsigned() => second,
        _ => first,
    }
}
