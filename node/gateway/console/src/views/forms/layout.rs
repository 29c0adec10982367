//! The order of the settings in the forms of topics and queues. Their names, descriptions, defaults
//! and choices come from the tables of settings.

use kontiki_broker::topics::settings::{Description, Values};
use serde::Serialize;

/// The order of a form's settings. Settings that are not listed follow these.
pub(super) struct Layout {
    /// The settings that a form shows first.
    common: &'static [&'static str],
    others: &'static [&'static str],
}

pub(super) const TOPIC: Layout = Layout {
    common: &["retention_ms", "retention_bytes", "cleanup_policy", "schema_subject"],
    others: &[
        "compression",
        "lookups",
        "event_store",
        "compaction_lag_ms_min",
        "compaction_lag_ms_max",
        "compaction_spares_recent",
        "dirty_ratio_min",
        "delete_retention_ms",
        "timestamp_type",
        "timestamp_ahead_ms_max",
        "timestamp_behind_ms_max",
        "producer_expiry_ms",
        "producers_max",
        "durability",
        "message_bytes_max",
    ],
};

pub(super) const QUEUE: Layout = Layout {
    common: &["dead_letter", "attempts_max", "lease_ms", "time_to_live_ms", "length_max", "fifo"],
    others: &[
        "bytes_max",
        "overflow",
        "length_counted",
        "limit_scope",
        "retention_ms",
        "delay_ms",
        "retroactive_delay",
        "schema_subject",
        "track_ms",
        "attempts_counted",
        "backoff_base_ms",
        "backoff_factor",
        "backoff_first_exponent",
        "backoff_jitter",
        "backoff_max_ms",
        "dead_letter_exchange",
        "dead_letter_routing_key",
        "rejected_may_return",
        "priority_max",
        "priority_min",
        "priority_order",
        "fair_groups",
        "deduplication",
        "deduplication_header",
        "deduplication_scope",
        "deduplication_window_ms",
        "in_flight_max",
        "single_active_consumer",
        "consumer_timeout_ms",
        "exclusive",
        "auto_delete",
        "expires_ms",
        "breaker_failure_rate",
        "breaker_window_ms",
        "breaker_min_attempts",
        "breaker_open_ms",
        "breaker_half_open_probes",
        "send_rate_max",
        "send_rate_scope",
        "purge_interval_ms",
        "purge_scope",
        "durability",
        "message_bytes_max",
    ],
};

/// The choices whose order in a form differs from that in the tables.
const CHOICES: &[&str] =
    &["true", "false", "reject", "reject-dead-letter", "drop-head", "dead-letter-head"];

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "SettingDefinition"))]
pub(in crate::views) struct Field {
    name: &'static str,
    description: String,
    default: String,
    /// The keywords that the setting accepts; none for a number or a name.
    choices: Vec<&'static str>,
    is_common: bool,
}

impl Layout {
    /// Returns the fields of a form with these settings.
    pub(super) fn fields(&self, mut settings: Vec<Description>) -> Vec<Field> {
        let order = [self.common, self.others].concat();
        settings.sort_by_key(|setting| position(&order, setting.name));
        settings.into_iter().map(|setting| self.field(setting)).collect()
    }

    fn field(&self, setting: Description) -> Field {
        let mut choices = match setting.values {
            Values::Keywords(words) => words,
            Values::Integers(_) | Values::Decimals(_) | Values::Text => Vec::new(),
        };
        choices.sort_by_key(|choice| position(CHOICES, choice));
        Field {
            name: setting.name,
            description: setting.summary.replace('`', ""),
            default: setting.default,
            choices,
            is_common: self.common.contains(&setting.name),
        }
    }
}

/// Returns the index of `name` in `order`, or the length if it is missing.
fn position(order: &[&str], name: &str) -> usize {
    order.iter().position(|listed| *listed == name).unwrap_or(order.len())
}
