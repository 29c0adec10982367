//! Policies: arguments for all queues and exchanges whose names match a pattern.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_broker::access::Pattern;
use kontiki_broker::{Component, Parameter};
use kontiki_lock::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::validation::ArgumentType;
use super::{AmqpError, Arguments, QueueType, VirtualHost};

const COMPONENTS: [Component; 2] = [Component::Policy, Component::OperatorPolicy];
const TARGETS: &[&str] =
    &["all", "exchanges", "queues", "classic_queues", "quorum_queues", "streams"];
/// Keys that an operator policy may set.
const OPERATOR_KEYS: [&str; 7] = [
    "consumer-disconnected-timeout",
    "delivery-limit",
    "expires",
    "max-length",
    "max-length-bytes",
    "message-ttl",
    "overflow",
];
/// Keys that only a declaration may set, never a policy.
const DECLARATION_ONLY_KEYS: [&str; 2] = ["max-priority", "single-active-consumer"];
/// Prefixes of policy keys that tune RabbitMQ's replication and memory use. Kontiki accepts and
/// ignores these keys.
const IGNORED_PREFIXES: [&str; 5] =
    ["ha-", "max-in-memory-", "queue-master-locator", "queue-version", "target-group-size"];

/// A policy or operator policy, in the management API's format.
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
    /// Validates the policy as an ordinary or operator policy, depending on `component`.
    pub fn check(&self, component: Component) -> Result<(), AmqpError> {
        let invalid = |key: &str, reason: &str| {
            AmqpError::precondition(format_args!("invalid policy: {key}: {reason}"))
        };
        Pattern::new(&self.pattern)?;
        let target = ArgumentType::OneOf(TARGETS).check(&self.apply_to.as_str().into());
        target.map_err(|reason| invalid("apply-to", &reason))?;
        if self.definition.is_empty() {
            return Err(invalid("definition", "expected at least one key"));
        }
        for (key, value) in &self.definition {
            let argument_type = match key.as_str() {
                key if IGNORED_PREFIXES.iter().any(|start| key.starts_with(start)) => continue,
                key if component == Component::OperatorPolicy && !OPERATOR_KEYS.contains(&key) => {
                    None
                }
                key if DECLARATION_ONLY_KEYS.contains(&key) => None,
                "alternate-exchange" => Some(ArgumentType::Name),
                key => ArgumentType::of(key),
            };
            let argument_type = argument_type
                .ok_or_else(|| invalid(key, "key not supported in this kind of policy"))?;
            argument_type.check(value).map_err(|reason| invalid(key, &reason))?;
        }
        Ok(())
    }
}

/// The compiled policies of each virtual host.
pub(super) type PolicyCache = Arc<Mutex<BTreeMap<Arc<str>, Arc<Policies>>>>;

/// The compiled policies of a virtual host, sorted by descending priority.
#[derive(Debug, Default)]
pub struct Policies {
    /// The parameters from which `ordinary` and `operator` were compiled.
    rows: [Vec<Arc<Parameter>>; 2],
    ordinary: Vec<CompiledPolicy>,
    operator: Vec<CompiledPolicy>,
    is_slow: bool,
}

#[derive(Debug)]
struct CompiledPolicy {
    name: String,
    pattern: Arc<Pattern>,
    policy: Policy,
}

/// The effective policy of one queue or exchange.
#[derive(Debug, Clone, Default)]
pub struct EffectivePolicy {
    /// Name of the matching policy.
    pub policy: Option<String>,
    /// Name of the matching operator policy.
    pub operator_policy: Option<String>,
    /// The definitions of the policy and the operator policy, merged.
    pub definition: Arguments,
}

impl VirtualHost {
    /// Returns the compiled policies of the virtual host. Only new patterns are compiled.
    pub fn policies(&self) -> Arc<Policies> {
        let rows = COMPONENTS.map(|it| self.system.parameters(it, Some(self.name())));
        // Compile under the lock, so that concurrent declarations do not repeat the work.
        let mut cache = self.policy_cache.lock();
        let cached = cache.entry(Arc::clone(&self.name)).or_default();
        if cached.rows != rows {
            *cached = Arc::new(cached.updated(rows));
        }
        Arc::clone(cached)
    }
}

impl Policies {
    /// Compiles the policies that `rows` returns for each component.
    pub fn new(rows: impl Fn(Component) -> Vec<Arc<Parameter>>) -> Self {
        Self::default().updated(COMPONENTS.map(rows))
    }

    fn updated(&self, rows: [Vec<Arc<Parameter>>; 2]) -> Self {
        let known = self.ordinary.iter().chain(&self.operator);
        let known = BTreeMap::from_iter(known.map(|it| (it.policy.pattern.as_str(), &it.pattern)));
        let [ordinary, operator] = rows.each_ref().map(|rows| {
            let compiled = rows.iter().filter_map(|row| {
                let policy: Policy = serde_json::from_str(&row.value).ok()?;
                let pattern = match known.get(policy.pattern.as_str()) {
                    Some(pattern) => Arc::clone(*pattern),
                    None => Arc::new(Pattern::new(&policy.pattern).ok()?),
                };
                Some(CompiledPolicy { name: row.key.name.clone(), pattern, policy })
            });
            let mut compiled: Vec<CompiledPolicy> = compiled.collect();
            compiled.sort_by_key(|one| Reverse(one.policy.priority));
            compiled
        });
        let is_slow = ordinary.iter().chain(&operator).any(|one| one.pattern.needs_backtracking());
        Self { rows, ordinary, operator, is_slow }
    }

    /// Lets other tasks run from time to time, and always if a pattern needs backtracking, with
    /// which one match can take many milliseconds. Call it for each queue or exchange.
    pub async fn yield_if_slow(&self) {
        if self.is_slow {
            tokio::task::yield_now().await;
        }
        tokio::task::coop::consume_budget().await;
    }

    /// Returns the effective policy of a queue.
    pub fn of_queue(&self, name: &str, kind: QueueType) -> EffectivePolicy {
        let own = match kind {
            QueueType::Classic => "classic_queues",
            QueueType::Quorum => "quorum_queues",
            QueueType::Stream => "streams",
        };
        let targets = ["all", "queues", own];
        merge(
            first_match(&self.ordinary, name, &targets),
            first_match(&self.operator, name, &targets),
        )
    }

    /// Returns the effective policy of an exchange.
    pub fn of_exchange(&self, name: &str) -> EffectivePolicy {
        merge(first_match(&self.ordinary, name, &["all", "exchanges"]), None)
    }
}

fn first_match<'a>(
    all: &'a [CompiledPolicy],
    name: &str,
    targets: &[&str],
) -> Option<&'a CompiledPolicy> {
    all.iter().find(|one| targets.contains(&&*one.policy.apply_to) && one.pattern.matches(name))
}

fn merge(ordinary: Option<&CompiledPolicy>, operator: Option<&CompiledPolicy>) -> EffectivePolicy {
    let mut definition = ordinary.map(|one| one.policy.definition.clone()).unwrap_or_default();
    for (key, limit) in operator.iter().flat_map(|one| &one.policy.definition) {
        let value = definition.get(key).map_or(limit, |value| stricter(limit, value)).clone();
        definition.insert(key.clone(), value);
    }
    let name = |one: &CompiledPolicy| one.name.clone();
    EffectivePolicy { policy: ordinary.map(name), operator_policy: operator.map(name), definition }
}

/// Returns the lower of two integer limits (-1 means unlimited). For other values, returns `first`.
pub(super) fn stricter<'a>(first: &'a Value, second: &'a Value) -> &'a Value {
    match (first.as_i64(), second.as_i64()) {
        (Some(one), Some(other)) if other.cast_unsigned() < one.cast_unsigned() => second,
        _ => first,
    }
}
