//! Maps AMQP arguments and policies to native queue and topic settings.

use std::collections::BTreeMap;

use kontiki_broker::host;
use kontiki_broker::queues::{
    AT_LEAST_ONCE_LABEL, CONSUMED_LABEL, EMPTY_KEY_LABEL, QueueSettings, STRICT_CYCLES_LABEL,
};
use serde::Deserialize as _;
use serde_json::Value;

use super::policy::stricter;
use super::queue::{DECLARATION_LABEL, Declaration};
use super::tables::text;
use super::validation::age_ms;
use super::{Arguments, QueueType};

/// RabbitMQ's maximum message size, plus headroom for properties.
const MESSAGE_BYTES_MAX: usize = 17 << 20;
/// Default delivery limit of a quorum queue.
pub(super) const DELIVERY_LIMIT: i64 = 20;
/// The range of quorum queue priorities that rank above a message without a priority, which
/// RabbitMQ treats as 4.
const QUORUM_PRIORITIES: (i64, i64) = (5, 31);
/// The AMQP property `message-id` and the header in which it is stored. `x-deduplicate-by` may name
/// this property.
const MESSAGE_ID: (&str, &str) = ("message-id", "kontiki.amqp.message-id");

/// Setting values as strings, by name.
pub(super) type SettingsMap = BTreeMap<String, String>;

impl Declaration {
    /// Returns the value of `key` from the queue's arguments or its policy. If both set it, the
    /// lower value applies for a limit, and the argument otherwise.
    pub(super) fn value(&self, key: &str) -> Option<&Value> {
        match (self.arguments.get(&format!("x-{key}")), self.policy.get(key)) {
            (Some(argument), Some(policy)) => Some(stricter(argument, policy)),
            (argument, policy) => argument.or(policy),
        }
    }

    fn number(&self, key: &str) -> Option<i64> {
        self.value(key)?.as_i64()
    }

    fn string(&self, key: &str) -> Option<&str> {
        self.value(key)?.as_str()
    }

    /// Returns the native settings that differ from the defaults.
    pub(super) fn settings(&self, host: &str) -> SettingsMap {
        let mut all = match self.kind {
            QueueType::Classic | QueueType::Quorum => self.queue_settings(host),
            QueueType::Stream => vec![
                ("retention_ms", self.string("max-age").and_then(age_ms).unwrap_or(-1).into()),
                ("retention_bytes", self.number("max-length-bytes").into()),
            ],
        };
        all.push(("message_bytes_max", MESSAGE_BYTES_MAX.into()));
        let given = all.iter().filter(|(_, value)| !value.is_null());
        let mut texts: SettingsMap =
            given.map(|(name, value)| ((*name).to_owned(), text(value))).collect();
        if self.kind != QueueType::Stream {
            texts.insert(format!("label.{DECLARATION_LABEL}"), self.json());
            texts.extend(self.dead_letter_labels());
        }
        if self.auto_delete {
            // Mark the queue as not having had a consumer yet. Otherwise a `basic.get` would count
            // as one and trigger auto-delete.
            texts.insert(format!("label.{CONSUMED_LABEL}"), false.to_string());
        }
        texts
    }

    /// Returns the labels that select RabbitMQ's rules for dead letters, as settings.
    fn dead_letter_labels(&self) -> SettingsMap {
        let mut labels = SettingsMap::new();
        if self.string("dead-letter-exchange").is_none() {
            return labels;
        }
        // An existing queue gets these two labels with `limits_ready`.
        if self.limits_ready && self.string("dead-letter-routing-key") == Some("") {
            labels.insert(format!("label.{EMPTY_KEY_LABEL}"), true.to_string());
        }
        if self.limits_ready && self.string("dead-letter-strategy") == Some("at-least-once") {
            labels.insert(format!("label.{AT_LEAST_ONCE_LABEL}"), true.to_string());
        }
        if self.has_strict_cycles {
            labels.insert(format!("label.{STRICT_CYCLES_LABEL}"), true.to_string());
        }
        labels
    }

    fn queue_settings(&self, host: &str) -> Vec<(&'static str, Value)> {
        let exchange = self.string("dead-letter-exchange");
        let overflow = match (self.string("overflow"), exchange) {
            (Some("reject-publish-dlx"), Some(_)) => "reject-dead-letter",
            (Some("reject-publish" | "reject-publish-dlx"), _) => "reject",
            (_, Some(_)) => "dead-letter-head",
            (_, None) => "drop-head",
        };
        let default_limit = (self.kind == QueueType::Quorum).then_some(DELIVERY_LIMIT);
        // RabbitMQ's limit counts redeliveries, `attempts_max` counts deliveries. Unlimited is -1
        // in RabbitMQ and 0 here.
        let attempts = self.number("delivery-limit").or(default_limit).map(|limit| limit + 1);
        let retries = self.string("delayed-retry-type").is_some_and(|kind| kind != "disabled");
        let retry_ms = |key| self.number(key).filter(|_| retries);
        let base_ms = retry_ms("delayed-retry-min").unwrap_or(0);
        let max_ms = retry_ms("delayed-retry-max").map(|max_ms| max_ms.max(base_ms));
        let lease_ms = self.number("consumer-disconnected-timeout").map(|ms| ms.max(1_000));
        let (lowest, highest) = self.default_priorities.then_some(QUORUM_PRIORITIES).unzip();
        let stored = |name| if name == MESSAGE_ID.0 { MESSAGE_ID.1 } else { name };
        let bytes_min = i64::from(!self.limits_ready);
        vec![
            ("attempts_counted", "failures".into()),
            ("attempts_max", attempts.into()),
            ("auto_delete", self.auto_delete.into()),
            ("backoff_base_ms", base_ms.into()),
            ("backoff_factor", max_ms.map_or(1, |_| 2).into()),
            ("backoff_max_ms", max_ms.unwrap_or(0).into()),
            ("bytes_max", self.number("max-length-bytes").map(|bytes| bytes.max(bytes_min)).into()),
            ("dead_letter_exchange", exchange.map(|name| host::native(host, name)).into()),
            (
                "dead_letter_routing_key",
                exchange.and(self.string("dead-letter-routing-key")).into(),
            ),
            ("deduplication_header", self.string("deduplicate-by").map(stored).into()),
            ("deduplication_window_ms", self.number("deduplication-window").into()),
            ("rejected_may_return", true.into()),
            ("expires_ms", self.number("expires").into()),
            ("lease_ms", lease_ms.into()),
            ("length_counted", "waiting".into()),
            ("length_max", self.number("max-length").into()),
            ("limit_scope", self.limits_ready.then_some("ready").into()),
            ("overflow", overflow.into()),
            ("priority_max", self.number("max-priority").or(highest).into()),
            ("priority_min", lowest.into()),
            ("priority_order", self.string("priority-mode").into()),
            ("single_active_consumer", self.value("single-active-consumer").cloned().into()),
            ("time_to_live_ms", self.number("message-ttl").into()),
        ]
    }
}

/// Returns the topic settings of a stream's stored declaration: first with the policy that was last
/// applied to it, then without. `None` if the text is not a declaration.
pub fn stream_settings(declaration: &str) -> Option<[BTreeMap<String, String>; 2]> {
    let mut declaration: Declaration = serde_json::from_str(declaration).ok()?;
    // The settings of a stream do not depend on its virtual host.
    let with_policy = declaration.settings(host::DEFAULT);
    declaration.policy.clear();
    Some([with_policy, declaration.settings(host::DEFAULT)])
}

/// Returns a stream's declaration with its defaults, which the gateway also stores.
///
/// # Errors
/// The document is not the declaration of a stream.
pub fn normalize_stream(document: &Value) -> Result<Value, serde_json::Error> {
    let declaration = Declaration::deserialize(document)?;
    let wrong = |text: String| Err(serde::de::Error::custom(text));
    if declaration.kind != QueueType::Stream {
        return wrong(r#"expected "kind":"stream""#.to_owned());
    }
    let is_retention = |name: &str| matches!(name, "retention_ms" | "retention_bytes");
    if let Some(name) = declaration.overridden.iter().find(|name| !is_retention(name)) {
        return wrong(format!("overridden has {name:?}, expected retention_ms or retention_bytes"));
    }
    // Unknown fields stay, so that a plan shows them.
    let mut all = document.as_object().cloned().unwrap_or_default();
    all.remove("overridden");
    all.extend(Arguments::deserialize(serde_json::to_value(declaration)?)?);
    Ok(all.into())
}

/// Derives AMQP arguments from the settings of a queue created through another protocol.
pub(super) fn arguments_of(settings: &QueueSettings) -> Arguments {
    let limit = |value: i64| Value::from((value >= 0).then_some(value));
    let header = settings.deduplication_header.as_deref();
    let amqp_name = |name| if name == MESSAGE_ID.1 { MESSAGE_ID.0 } else { name };
    let all = [
        (
            "x-dead-letter-exchange",
            settings.dead_letter_exchange.as_deref().map(host::local).into(),
        ),
        ("x-dead-letter-routing-key", settings.dead_letter_routing_key.clone().into()),
        ("x-deduplicate-by", header.map(amqp_name).into()),
        ("x-deduplication-window", header.map(|_| settings.deduplication_window_ms).into()),
        ("x-expires", settings.expires_ms.into()),
        ("x-max-length", limit(settings.length_max)),
        ("x-max-length-bytes", limit(settings.bytes_max)),
        ("x-max-priority", Some(settings.priority_max).filter(|max| *max > 0).into()),
        ("x-message-ttl", limit(settings.time_to_live_ms)),
        ("x-single-active-consumer", settings.single_active_consumer.then_some(true).into()),
    ];
    let given = all.into_iter().filter(|(_, value)| !value.is_null());
    given.map(|(name, value)| (name.to_owned(), value)).collect()
}
