//! Reports or ends the grace period that a restore or promotion has begun.

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_client::v1::change_grace_request::Change;
use kontiki_client::v1::{
    ChangeGraceRequest, DescribeGraceRequest, DescribeGraceResponse, GracePeriod,
};
use kontiki_client::{Admin, Error, v1};

/// Maximum number of topics and queues that the notice of a restore or promotion names.
const NAMED_MAX: usize = 20;
/// Maximum number of requests in flight.
const CONCURRENCY: usize = 16;

/// Returns all pages of the running periods as one.
pub async fn describe(admin: &Admin) -> Result<DescribeGraceResponse, Error> {
    let mut periods: Vec<GracePeriod> = Vec::new();
    loop {
        let request = DescribeGraceRequest {
            after: periods.last().map(|it| it.name.clone()).unwrap_or_default(),
        };
        let mut page = admin.describe_grace(request).await?;
        periods.append(&mut page.periods);
        if !page.more {
            page.periods = periods;
            return Ok(page);
        }
    }
}

/// Returns the lines to print after a restore or promotion of `topics`, or of the whole cluster.
/// With `allow_expiry`, ends their grace period.
pub async fn conclude(
    admin: &Admin,
    topics: Option<&[String]>,
    allow_expiry: bool,
) -> Result<Vec<String>, Error> {
    let line = if allow_expiry {
        Box::pin(end(admin, topics)).await?;
        "Retention and expiry apply at once, because of --allow-expiry".to_owned()
    } else {
        match Box::pin(describe(admin)).await {
            Ok(mut all) => {
                if let Some(topics) = topics.map(BTreeSet::from_iter) {
                    all.periods.retain(|it| topics.contains(&it.name));
                    all.until_ms = all.periods.iter().map(|it| it.until_ms).max().unwrap_or(0);
                }
                return Ok(notice(&all, NAMED_MAX));
            }
            Err(error) => {
                format!("warning: run `kontiki grace show` to see which data will expire: {error}")
            }
        }
    };
    Ok(vec![line])
}

async fn end(admin: &Admin, topics: Option<&[String]>) -> Result<(), Error> {
    let changes: Vec<Change> = match topics {
        Some(topics) => topics.iter().cloned().map(Change::EndTopic).collect(),
        None => vec![Change::EndAll(true)],
    };
    let calls = stream::iter(changes).map(|change| async move {
        let request = ChangeGraceRequest { change: Some(change) };
        match admin.change_grace(request).await {
            Err(error) if error.kind != v1::ErrorKind::NotFound => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    });
    calls.buffer_unordered(CONCURRENCY).try_collect().await
}

/// Says what is deleted when. Names at most `named_max` topics and queues, largest loss first.
pub fn notice(all: &DescribeGraceResponse, named_max: usize) -> Vec<String> {
    let ended = |node| format!("warning: low disk space on node {node} has ended a grace period");
    let mut lines = Vec::from_iter(all.low_disk_node_id.map(ended));
    if all.until_ms == 0 {
        lines.push("No grace period is running: retention and expiry apply".to_owned());
        return lines;
    }
    let first_ms = all.periods.iter().map(|it| it.until_ms).min().unwrap_or(all.until_ms);
    lines.push(format!(
        "Grace period until {}, or until disk space is low. Retention and expiry then delete:",
        time(first_ms)
    ));
    let mut losses = Vec::from_iter(&all.periods);
    losses.retain(|it| it.expiring > 0 || !it.also.is_empty());
    losses.sort_by_key(|it| std::cmp::Reverse(it.expiring));
    lines.extend(losses.iter().take(named_max).map(|it| loss(it, first_ms)));
    if let more @ 1.. = losses.len().saturating_sub(named_max) {
        lines.push(format!("  data of {more} more, which `kontiki grace show` lists"));
    }
    lines.push(
        "  the offsets of Kafka groups that are unused for broker.groups.retention_ms".into(),
    );
    lines.push("To keep data, raise its limit. To delete it now, run `kontiki grace end`.".into());
    if losses.iter().any(|it| it.kind == "queue" && it.expiring > 0 && !it.delivers_expired) {
        lines.push(
            "Expired messages are not delivered, unless you run `kontiki grace deliver`.".into(),
        );
    }
    lines
}

fn loss(period: &GracePeriod, first_ms: i64) -> String {
    let GracePeriod { name, kind, until_ms, expiring, .. } = period;
    let noun = match kind.as_str() {
        "queue" => "message",
        "event store" => "event",
        _ => "record",
    };
    let plural = if *expiring == 1 { "" } else { "s" };
    let mut parts =
        Vec::from_iter((*expiring > 0).then(|| format!("about {expiring} {noun}{plural}")));
    parts.extend(period.also.iter().cloned());
    // The mirrors of one promotion have slightly different times.
    parts.extend((until_ms - first_ms > 60_000).then(|| format!("not before {}", time(*until_ms))));
    format!("  {kind} {name}: {}", parts.join("; "))
}

fn time(ms: i64) -> humantime::Rfc3339Timestamp {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(ms.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notice_has_the_time_and_the_largest_losses() {
        let mut all = DescribeGraceResponse { until_ms: 86_400_000, ..Default::default() };
        for (name, kind, expiring) in [("a", "topic", 0), ("b", "topic", 1), ("c", "queue", 9)] {
            let mut it = GracePeriod::default();
            (it.name, it.kind) = (name.to_owned(), kind.to_owned());
            (it.until_ms, it.expiring) = (all.until_ms, expiring);
            all.periods.push(it);
        }
        let lines = notice(&all, 1);
        assert!(lines[0].contains("until 1970-01-02T00:00:00Z"), "{lines:?}");
        assert_eq!(lines[1], "  queue c: about 9 messages");
        assert!(lines[2].contains("1 more") && lines[5].contains("grace deliver"), "{lines:?}");
    }
}
