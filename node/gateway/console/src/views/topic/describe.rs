//! A topic's figures, settings, partitions and consumers.

use std::time::Duration;

use kontiki_broker::topics::{PartitionDescription, PartitionSize};
use kontiki_broker::{Error, Operation};
use kontiki_definitions::Owned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::list::{Column, ListQuery, Top};
use crate::request::{ViewRequest, json};
use crate::views::backups::Grace;
use crate::views::{Rates, Setting, sort_key};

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

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(in crate::views) struct Topic<'a> {
    partitions: usize,
    /// The number of partitions whose leaders did not respond.
    unavailable: usize,
    owner: Option<String>,
    grace: Option<Grace>,
    records: Option<u64>,
    bytes: Option<u64>,
    flow: Option<Rates>,
    silent: &'a [u32],
    settings: Vec<Setting>,
    can: Can,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "TopicPermissions"))]
struct Can {
    read: bool,
    write: bool,
    add_partitions: bool,
    alter: bool,
    delete: bool,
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
    let settings = settings.into_iter().map(|it| Setting {
        name: it.name.to_owned(),
        is_default: it.value == it.default,
        value: it.value,
        default: Some(it.default),
    });
    let total = |of: fn(PartitionSize) -> u64| -> Option<u64> {
        partitions.iter().map(|partition| partition.size.map(of)).sum()
    };
    let flow = activity.topics().find(|topic| topic.topic == name).and_then(|topic| topic.flow);
    let may = |operation| session.can(operation, &name);
    json(&Topic {
        partitions: partitions.len(),
        unavailable: partitions.iter().filter(|partition| partition.size.is_none()).count(),
        owner: Owned::Topic(&name).owner(session),
        grace: Grace::of(&name, session),
        records: total(|size| size.records),
        bytes: total(|size| size.bytes),
        flow: flow.map(Rates::from),
        silent: activity.unresponsive(),
        settings: settings.collect(),
        can: Can {
            read: may(Operation::Fetch),
            write: may(Operation::Produce),
            add_partitions: may(Operation::AddPartitions),
            alter: may(Operation::AlterTopic),
            delete: may(Operation::DeleteTopic),
        },
    })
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

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "TopicConsumers"))]
pub(in crate::views) struct Consumers {
    groups: Top<Group>,
    subscriptions: Top<Subscription>,
    has_all_groups: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "TopicGroup"))]
struct Group {
    name: String,
    state: &'static str,
    members: u32,
    lag: Option<u64>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "TopicSubscription"))]
struct Subscription {
    name: String,
    pattern: String,
    lag: Option<u64>,
}

/// Lists the groups and durable subscriptions that read the topic, with the largest lag first.
pub(super) async fn consumers(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Named { name } = request.params()?;
    let names = request.session.topic_subscriptions(&name)?;
    let activity = request.session.activity().await?;
    let groups = activity.groups().filter_map(|group| {
        Some((group.topics.iter().find(|topic| topic.topic == name)?.lag, group))
    });
    let groups = most_behind(groups, |lag, group| Group {
        name: group.group.clone(),
        state: group.state(),
        members: group.members,
        lag,
    });
    let subscriptions = activity.subscriptions();
    let subscriptions = subscriptions.filter(|it| names.binary_search(&it.subscription).is_ok());
    let subscriptions = subscriptions.map(|it| (it.lag.map(|lag| lag.0), it));
    let subscriptions = most_behind(subscriptions, |lag, it| Subscription {
        name: it.subscription.clone(),
        pattern: it.pattern.clone(),
        lag,
    });
    json(&Consumers { groups, subscriptions, has_all_groups: activity.has_all_groups() })
}

/// Returns the rows with the largest lag, and the number of all. Unknown lag comes first.
fn most_behind<T, R>(
    all: impl Iterator<Item = (Option<u64>, T)>,
    row: impl Fn(Option<u64>, T) -> R,
) -> Top<R> {
    let mut all: Vec<_> = all.collect();
    all.sort_by_key(|(lag, _)| lag.map(std::cmp::Reverse));
    Top::of(all.into_iter().map(|(lag, one)| row(lag, one)), CONSUMERS_MAX)
}
