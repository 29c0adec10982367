//! A topic's figures, settings, partitions and consumers.

use std::time::Duration;

use kontiki_broker::topics::{PartitionDescription, PartitionSize};
use kontiki_broker::{Error, Operation};
use kontiki_definitions::Owned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::Instant;

use crate::list::{Column, ListQuery};
use crate::request::{ViewRequest, json};
use crate::views::backups::Grace;
use crate::views::{Rates, sort_key};

/// The sizes of partitions whose leaders do not respond in this time are shown as unknown.
const SIZES_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of groups, and of subscriptions, in a response.
const CONSUMERS_MAX: usize = 200;

/// A query that may also have the parameters of a list.
#[derive(Deserialize)]
struct Named {
    name: String,
}

async fn describe(
    request: &ViewRequest<'_>,
    name: &str,
) -> Result<Vec<PartitionDescription>, Error> {
    let deadline = Instant::now() + SIZES_TIMEOUT;
    let topic = request.session.describe_topic_until(name, deadline).await?;
    if topic.is_queue { Err(Error::unknown_topic(name)) } else { Ok(topic.partitions) }
}

pub(super) async fn topic(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Named { name } = request.params()?;
    let session = request.session;
    let (partitions, activity) = tokio::join!(describe(request, &name), session.activity());
    let (partitions, activity) = (partitions?, activity?);
    let mut settings = Vec::new();
    if session.can(Operation::DescribeTopic, &name) {
        (settings, _) = session.topic_settings(&name).await?;
    }
    let settings = settings.iter().map(|it| {
        let (value, default, is_default) = (&it.value, &it.default, it.value == it.default);
        json!({ "name": it.name, "value": value, "default": default, "is_default": is_default })
    });
    let total = |of: fn(PartitionSize) -> u64| -> Option<u64> {
        partitions.iter().map(|partition| partition.size.map(of)).sum()
    };
    let flow = activity.topics().find(|topic| topic.topic == name).and_then(|topic| topic.flow);
    let may = |operation| session.can(operation, &name);
    json(&json!({
        "partitions": partitions.len(),
        "unavailable": partitions.iter().filter(|partition| partition.size.is_none()).count(),
        "owner": Owned::Topic(&name).owner(session),
        "grace": Grace::of(&name, session),
        "records": total(|size| size.records),
        "bytes": total(|size| size.bytes),
        "flow": flow.map(Rates::from),
        "silent": activity.unresponsive(),
        "settings": settings.collect::<Vec<_>>(),
        "can": {
            "read": may(Operation::Fetch),
            "write": may(Operation::Produce),
            "add_partitions": may(Operation::AddPartitions),
            "alter": may(Operation::AlterTopic),
            "delete": may(Operation::DeleteTopic),
        },
    }))
}

#[derive(Clone, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "TopicPartition"))]
pub(in crate::views) struct Partition {
    name: String,
    shard: u32,
    leader: Option<u32>,
    replicas: Vec<u32>,
    start: Option<String>,
    end: Option<String>,
    records: Option<u64>,
    bytes: Option<u64>,
}

const COLUMNS: [Column<Partition>; 3] = [
    ("leader", |row| sort_key(row.leader)),
    ("records", |row| sort_key(row.records.map(|records| records as f64))),
    ("bytes", |row| sort_key(row.bytes.map(|bytes| bytes as f64))),
];

pub(super) async fn partitions(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Named { name } = request.params()?;
    let query = ListQuery::parse(request.query)?;
    let row = |PartitionDescription { info, size }| Partition {
        name: info.partition.to_string(),
        shard: info.shard,
        leader: info.leader,
        replicas: info.replicas,
        start: size.map(|size| size.log_start_offset.to_string()),
        end: size.map(|size| size.high_watermark.to_string()),
        records: size.map(|size| size.records),
        bytes: size.map(|size| size.bytes),
    };
    let rows: Vec<Partition> = describe(request, &name).await?.into_iter().map(row).collect();
    json(&query.select(rows.iter(), |row| &row.name, &COLUMNS, Partition::clone)?)
}

/// Lists the groups and durable subscriptions that read the topic, with the largest lag first.
pub(super) async fn consumers(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Named { name } = request.params()?;
    let names = request.session.topic_subscriptions(&name)?;
    let activity = request.session.activity().await?;
    let groups = activity.groups().filter_map(|group| {
        Some((group.topics.iter().find(|topic| topic.topic == name)?.lag, group))
    });
    let groups = most_behind(groups, |lag, group| {
        let (name, state) = (&group.group, group.state());
        json!({ "name": name, "state": state, "members": group.members, "lag": lag })
    });
    let subscriptions = activity.subscriptions();
    let subscriptions = subscriptions.filter(|it| names.binary_search(&it.subscription).is_ok());
    let subscriptions = subscriptions.map(|it| (it.lag.map(|lag| lag.0), it));
    let subscriptions = most_behind(
        subscriptions,
        |lag, it| json!({ "name": it.subscription, "pattern": it.pattern, "lag": lag }),
    );
    json(&json!({
        "groups": groups,
        "subscriptions": subscriptions,
        "has_all_groups": activity.has_all_groups(),
    }))
}

/// Returns the rows with the largest lag, and the number of all. Unknown lag comes first.
fn most_behind<T>(
    all: impl Iterator<Item = (Option<u64>, T)>,
    row: impl Fn(Option<u64>, T) -> serde_json::Value,
) -> serde_json::Value {
    let mut all: Vec<_> = all.collect();
    all.sort_by_key(|(lag, _)| lag.map(std::cmp::Reverse));
    let total = all.len();
    let rows = all.into_iter().take(CONSUMERS_MAX).map(|(lag, one)| row(lag, one));
    json!({ "rows": rows.collect::<Vec<_>>(), "total": total })
}
