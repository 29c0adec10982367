//! `kontiki queue describe`: prints a queue's message counts and settings.

use std::collections::HashMap;
use std::io::{self, IsTerminal as _};

use kontiki_broker::queues::counts;
use kontiki_broker::topics::queue_settings;
use kontiki_client::{Client, v1};
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::queue::QueueSettings;
use kontiki_state::settings::Settings;
use serde_json::{Value, json};

use super::processing;
use crate::commands::CommandError;
use crate::commands::output::{self, line};
use crate::commands::topic::{print_owner, setting_rows};

pub(super) async fn run(
    client: &Client,
    queue: String,
    all: bool,
    json: bool,
) -> Result<(), CommandError> {
    let request = v1::DescribeQueueRequest { queue };
    let response = client.admin().describe_queue(request).await?;
    let figures = client.describe_processing(&response.queue).await?;
    let statistics = statistics(&response);
    let breaker = breaker_name(response.breaker());
    if json {
        let mut document = json!({
            "queue": response.queue,
            "queue_id": response.queue_id,
            "owner": (!response.owner.is_empty()).then_some(&response.owner),
            "settings": response.settings,
            "settings_version": response.settings_version,
            "created_ms": response.created_ms,
            "oldest_ms": (response.oldest_ms > 0).then_some(response.oldest_ms),
            "active_consumer": response.active_consumer,
            "breaker": breaker,
            "counted_messages": response.counted_messages,
            "counted_bytes": response.counted_bytes,
            "processing": processing::json(&figures),
        });
        for (name, value) in statistics {
            document[name] = Value::from(value);
        }
        return output::json(&document);
    }
    line(&format!("{} (id {})", response.queue, response.queue_id))?;
    print_owner(&response.owner)?;
    // Scripts read this output, so only a terminal gets the counts first and fewer settings.
    let is_terminal = io::stdout().is_terminal();
    if !is_terminal {
        print_settings(response.settings.clone(), true)?;
    }
    line("")?;
    let mut rows: Vec<_> = statistics
        .iter()
        .map(|(name, value)| vec![(*name).to_owned(), value.to_string()])
        .collect();
    rows.extend(limit_rows(&response).filter(|_| is_terminal || all));
    if response.oldest_ms > 0 {
        rows.push(vec!["oldest_ms".to_owned(), response.oldest_ms.to_string()]);
    }
    if !response.active_consumer.is_empty() {
        rows.push(vec!["active_consumer".to_owned(), response.active_consumer.clone()]);
    }
    if response.breaker() != v1::BreakerState::Unspecified {
        rows.push(vec!["breaker".to_owned(), breaker.to_owned()]);
    }
    output::table(&["MESSAGES", "NUMBER"], &rows)?;
    processing::print(&figures)?;
    if is_terminal { print_settings(response.settings, all) } else { Ok(()) }
}

fn statistics(response: &v1::DescribeQueueResponse) -> Vec<(&'static str, u64)> {
    let mut all = counts::named(&counts::from_response(response));
    all.extend([
        ("bytes", response.bytes),
        ("sent_total", response.sent_total),
        ("delivered_total", response.delivered_total),
        ("acknowledged_total", response.acknowledged_total),
        ("leases_ended_total", response.leases_ended_total),
        ("dropped_total", response.dropped_total),
        ("moved_total", response.moved_total),
        ("purged_total", response.purged_total),
        ("duplicates_total", response.duplicates_total),
        ("consumers", response.consumers.into()),
    ]);
    all
}

fn breaker_name(state: v1::BreakerState) -> &'static str {
    match state {
        v1::BreakerState::Unspecified => "none",
        v1::BreakerState::Closed => "closed",
        v1::BreakerState::Open => "open",
        v1::BreakerState::HalfOpen => "half-open",
    }
}

/// Returns a row for each limit that is set, with the amount that counts toward it.
fn limit_rows(queue: &v1::DescribeQueueResponse) -> impl Iterator<Item = Vec<String>> {
    let limits = [
        ("counted_messages", queue.counted_messages, "length_max"),
        ("counted_bytes", queue.counted_bytes, "bytes_max"),
    ];
    limits.into_iter().filter_map(|(name, counted, setting)| {
        let limit: u64 = queue.settings.get(setting)?.parse().ok()?;
        Some(vec![name.to_owned(), format!("{} of {limit}", counted?)])
    })
}

fn print_settings(mut settings: HashMap<String, String>, all: bool) -> Result<(), CommandError> {
    let defaults = QueueSettings::defaults_at(FeatureLevel::NEWEST);
    let defaults = queue_settings::show_all(&Settings::default(), &defaults);
    let total = settings.len();
    settings.retain(|name, value| all || defaults.get(name) != Some(value));
    line("")?;
    if !settings.is_empty() {
        output::table(&["SETTING", "VALUE"], &setting_rows(&settings))?;
    }
    match total - settings.len() {
        0 => Ok(()),
        omitted => line(&format!("{omitted} settings have their defaults; --all shows them")),
    }
}
