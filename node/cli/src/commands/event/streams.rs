//! `kontiki event describe`, `kontiki event alter` and `kontiki event delete`.

use std::time::Duration;

use clap::{ArgGroup, Args};
use kontiki_client::events::{EventStore, Expected, StreamLimits};
use kontiki_client::v1::{self, StreamStatus};
use serde_json::{Value, json};

use super::append::expected;
use crate::commands::globals::ms;
use crate::commands::topic::print_result;
use crate::commands::{CommandError, output};

/// Arguments of `event alter`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Omitted limits are not changed. Events that exceed a limit are hidden from the stream at once, and
removed from disk in the background.

Examples:
  kontiki event alter snapshot-order-17 --max-count 1
  kontiki event alter sensor-4 --max-age 7d")]
#[command(group(ArgGroup::new("limits").required(true).multiple(true)))]
pub(super) struct AlterArgs {
    /// Stream name
    stream: String,
    /// Keep only this many of the newest events; 0: unlimited
    #[arg(long, group = "limits", value_name = "NUMBER")]
    max_count: Option<u64>,
    /// Keep events for this long, such as 7d, rounded up to seconds; 0: unlimited
    #[arg(long = "max-age", value_name = "DURATION")]
    #[arg(group = "limits", value_parser = ms::<u64>)]
    max_age_ms: Option<u64>,
    /// Remove the events with a lower revision
    #[arg(long, group = "limits", value_name = "REVISION")]
    truncate_before: Option<u64>,
}

/// Arguments of `event delete`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
A later append recreates the stream and continues its revisions, unless --tombstone is set.

Examples:
  kontiki event delete order-17 --expect 4
  kontiki event delete order-17 --tombstone")]
pub(super) struct DeleteArgs {
    /// Stream name
    stream: String,
    /// Required state of the stream: no-stream, exists, any, or the REVISION of its last event
    /// [default: it was appended to at least once]
    #[arg(long, value_name = "STATE", value_parser = expected)]
    expect: Option<Expected>,
    /// Delete the stream permanently: its name can never be used again
    #[arg(long)]
    tombstone: bool,
}

/// Fails if a stream does not exist or is soft-deleted.
pub(super) fn check_exists(
    store: &EventStore,
    stream: &str,
    status: StreamStatus,
) -> Result<(), CommandError> {
    let (state, remedy) = if status == StreamStatus::NotFound {
        ("does not exist", "check its name and --store")
    } else if status == StreamStatus::Deleted {
        ("is deleted", "an append recreates it")
    } else {
        return Ok(());
    };
    let store = store.name();
    Err(CommandError::not_found(format!("stream {stream:?} {state} in store {store:?}: {remedy}")))
}

pub(super) async fn describe(
    store: &EventStore,
    stream: &str,
    json: bool,
) -> Result<(), CommandError> {
    let it = store.describe_stream(stream).await?;
    // A stream can have limits before its first event.
    if [it.count, it.count_max, it.age_ms_max, it.truncate_before] == [0; 4] {
        check_exists(store, stream, it.status())?;
    }
    if json {
        return output::json(&description_json(stream, it));
    }
    output::line(&format!("{stream}: {}", status_name(it.status())))?;
    if let Some(revision) = it.count.checked_sub(1) {
        output::line(&format!("last event: revision {revision}, position {}", it.position))?;
    }
    let age = humantime::format_duration(Duration::from_millis(it.age_ms_max));
    let limits = [
        (it.count_max, format!("max count: {}", it.count_max)),
        (it.age_ms_max, format!("max age: {age}")),
        (it.truncate_before, format!("truncated before: revision {}", it.truncate_before)),
    ];
    limits.iter().filter(|(limit, _)| *limit != 0).try_for_each(|(_, text)| output::line(text))
}

fn description_json(stream: &str, it: v1::StreamDescription) -> Value {
    json!({
        "stream": stream,
        "status": status_name(it.status()),
        "revision": it.count.checked_sub(1),
        "count": it.count,
        "position": it.position,
        "count_max": it.count_max,
        "age_ms_max": it.age_ms_max,
        "truncate_before": it.truncate_before,
    })
}

fn status_name(status: StreamStatus) -> String {
    status.as_str_name().trim_start_matches("STREAM_STATUS_").to_ascii_lowercase()
}

pub(super) async fn alter(
    store: &EventStore,
    args: AlterArgs,
    json: bool,
) -> Result<(), CommandError> {
    let mut limits = StreamLimits::default();
    (limits.count_max, limits.age_ms_max) = (args.max_count, args.max_age_ms);
    limits.truncate_before = args.truncate_before;
    store.alter_stream(&args.stream, limits).await?;
    if json {
        let description = store.describe_stream(&args.stream).await?;
        return output::json(&description_json(&args.stream, description));
    }
    output::line(&format!("Changed the limits of stream {}", args.stream))
}

pub(super) async fn delete(
    store: &EventStore,
    args: DeleteArgs,
    json: bool,
) -> Result<(), CommandError> {
    let DeleteArgs { stream, expect, tombstone } = args;
    // The node would accept a mistyped name, and a tombstone would block it permanently.
    if expect.is_none() && store.describe_stream(&stream).await?.count == 0 {
        check_exists(store, &stream, StreamStatus::NotFound)?;
    }
    let position = store.delete_stream(&stream, expect.unwrap_or(Expected::Any), tombstone).await?;
    let text = format!("Deleted stream {stream}{}", if tombstone { " permanently" } else { "" });
    let document = || json!({ "stream": stream, "tombstone": tombstone, "position": position });
    print_result(json, &text, document)
}
