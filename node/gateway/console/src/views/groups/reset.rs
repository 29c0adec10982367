//! Resets a group's offsets, and deletes groups. A preview turns a target such as "latest" into
//! offsets, and the reset commits exactly the offsets that it is given.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_broker::groups::offsets::Offset;
use kontiki_broker::metadata::TopicSelector;
use kontiki_broker::offsets::{FoundOffset, OffsetSpec, Query};
use kontiki_broker::options::bounds;
use kontiki_broker::{Error, Routing, Session};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::timeout;

use crate::request::{ViewRequest, json};

/// Maximum number of partitions in one reset, as in one commit.
const PARTITIONS_MAX: usize = 10_000;
const PREVIEW_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Preview {
    name: String,
    /// Without a topic, all partitions that count toward the lag are reset.
    topic: Option<String>,
    partition: Option<u32>,
    to: Target,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Target {
    Earliest,
    Latest,
    TimeMs(i64),
    Offset(String),
    Shift(i64),
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "OffsetChange"))]
pub(in crate::views) struct Change {
    topic: String,
    partition: u32,
    before: Option<String>,
    offset: String,
    lag_before: u64,
    lag: u64,
    /// Whether the requested offset was outside the partition, and became the nearest valid one.
    is_clamped: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reset {
    name: String,
    offsets: Vec<NewOffset>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewOffset {
    topic: String,
    partition: u32,
    offset: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Delete {
    name: String,
}

/// A topic, a partition, and the group's committed offset in it.
type Selected = (String, u32, Option<u64>);

pub(super) async fn preview(request: &ViewRequest<'_>) -> Result<String, Error> {
    let (input, session): (Preview, _) = (request.input()?, request.session);
    session.authorize_reset(&input.name)?;
    let late = |_| Error::leader_timeout(&format!("group {:?} or its partitions", input.name));
    let planned = timeout(PREVIEW_TIMEOUT, Box::pin(plan(session, &input))).await;
    json(&json!({ "changes": planned.map_err(late)?? }))
}

async fn plan(session: &Session, input: &Preview) -> Result<Vec<Change>, Error> {
    let selected = select(session, input).await?;
    if !(1..=PARTITIONS_MAX).contains(&selected.len()) {
        let expected = format!("1 to {PARTITIONS_MAX}: choose a topic");
        return Err(Error::invalid("the number of partitions", selected.len(), &expected));
    }
    let everywhere = |at: OffsetSpec| vec![at; selected.len()];
    let starts = look_up(session, &selected, everywhere(OffsetSpec::Earliest)).await?;
    let ends = look_up(session, &selected, everywhere(OffsetSpec::Latest)).await?;
    let times = if let Target::TimeMs(ms) = input.to {
        look_up(session, &selected, everywhere(OffsetSpec::Timestamp(ms))).await?
    } else {
        Vec::new()
    };
    let mut changes = Vec::with_capacity(selected.len());
    let (mut unread_before, mut unread) = (Vec::new(), Vec::new());
    for (at, (topic, partition, before)) in selected.iter().cloned().enumerate() {
        let start = starts[at].offset.map_or(0, |found| found.0);
        let end = ends[at].offset.map_or(0, |found| found.0).max(start);
        // Only an explicit offset or shift may move the group into an open transaction.
        let stable = ends[at].last_stable_offset.unwrap_or(end);
        let wanted = match &input.to {
            Target::Earliest => start,
            Target::Latest => stable,
            Target::TimeMs(_) => times[at].offset.map_or(stable, |found| found.0.min(stable)),
            Target::Offset(text) => parse_offset(text)?,
            Target::Shift(by) => before.unwrap_or(start).saturating_add_signed(*by),
        };
        let offset = wanted.clamp(start, end);
        unread_before.push(OffsetSpec::Count { from: before.unwrap_or(start), to: end });
        unread.push(OffsetSpec::Count { from: offset, to: end });
        changes.push(Change {
            topic,
            partition,
            before: before.map(|before| before.to_string()),
            offset: offset.to_string(),
            lag_before: 0,
            lag: 0,
            is_clamped: offset != wanted,
        });
    }
    let lags_before = look_up(session, &selected, unread_before).await?;
    let lags = look_up(session, &selected, unread).await?;
    for ((change, before), after) in changes.iter_mut().zip(lags_before).zip(lags) {
        (change.lag_before, change.lag) = (before.backlog.records, after.backlog.records);
    }
    Ok(changes)
}

async fn select(session: &Session, input: &Preview) -> Result<Vec<Selected>, Error> {
    let mut positions = session.committed_offsets(&input.name, None, Routing::Forward).await?;
    if positions.is_empty() {
        // A share group has start offsets instead.
        let (lags, _) = super::detail::lags(session, &input.name).await?;
        positions.extend(lags.into_iter().map(|lag| lag.position));
    }
    let committed = positions
        .into_iter()
        .filter_map(|one| Some(((one.topic, one.partition), one.committed?.offset)));
    let committed: BTreeMap<(String, u32), u64> = committed.collect();
    let Some(topic) = &input.topic else {
        if let Some(partition) = input.partition {
            return Err(Error::invalid("partition", partition, "a topic as well"));
        }
        let (lags, is_truncated) = super::detail::lags(session, &input.name).await?;
        if is_truncated {
            let expected = format!("1 to {PARTITIONS_MAX}: choose a topic");
            return Err(Error::invalid("the number of partitions", "too high", &expected));
        }
        let all = lags.into_iter().map(|lag| lag.position);
        return Ok(all
            .map(|it| (it.topic, it.partition, it.committed.map(|at| at.offset)))
            .collect());
    };
    let found = session.metadata(TopicSelector::ByName(vec![topic.clone()]))?.topics.pop();
    let (_, partitions) = found.ok_or_else(|| Error::unknown_topic(topic))?.outcome?;
    let numbers = match input.partition {
        Some(number) => vec![number],
        None => partitions.iter().map(|one| one.partition).collect(),
    };
    let offset = |number: u32| committed.get(&(topic.clone(), number)).copied();
    Ok(numbers.into_iter().map(|number| (topic.clone(), number, offset(number))).collect())
}

/// Runs one lookup in each partition, in the same order. Fails if any lookup fails.
async fn look_up(
    session: &Session,
    selected: &[Selected],
    lookups: Vec<OffsetSpec>,
) -> Result<Vec<FoundOffset>, Error> {
    let mut all = Vec::with_capacity(selected.len());
    let mut lookups = lookups.into_iter();
    for chunk in selected.chunks(bounds::PARTITIONS_MAX) {
        let mut queries = Vec::with_capacity(chunk.len());
        for ((topic, partition, _), at) in chunk.iter().zip(lookups.by_ref()) {
            queries.push(Query { topic: topic.clone(), partition: *partition, at });
        }
        for found in session.list_offsets(queries, Routing::Forward).await? {
            all.push(found?);
        }
    }
    Ok(all)
}

fn parse_offset(text: &str) -> Result<u64, Error> {
    // Kafka clients read offsets as signed numbers.
    let offset = text.parse::<i64>().ok().and_then(|offset| u64::try_from(offset).ok());
    offset.ok_or_else(|| {
        let start: String = text.chars().take(30).collect();
        Error::invalid("offset", format!("{start:?}"), &format!("0 to {}", i64::MAX))
    })
}

pub(super) async fn apply(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Reset { name, offsets } = request.input()?;
    let count = offsets.len();
    if !(1..=PARTITIONS_MAX).contains(&count) {
        return Err(Error::invalid(
            "the number of offsets",
            count,
            &format!("1 to {PARTITIONS_MAX}"),
        ));
    }
    let mut parsed = Vec::with_capacity(count);
    for NewOffset { topic, partition, offset } in offsets {
        let (offset, metadata) = (parse_offset(&offset)?, String::new());
        parsed.push(Offset { topic, partition, offset, leader_epoch: None, metadata });
    }
    let results = request.session.reset_offsets(&name, parsed).await?;
    let reset = results.iter().filter(|result| result.is_ok()).count();
    match results.into_iter().find_map(Result::err) {
        Some(error) => Err(error.about(format!("{reset} of {count} offsets were reset"))),
        None => json(&json!({ "reset": reset })),
    }
}

pub(super) async fn delete(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Delete { name } = request.input()?;
    request.session.delete_group(&name, Routing::Forward).await?;
    json(&json!({}))
}
