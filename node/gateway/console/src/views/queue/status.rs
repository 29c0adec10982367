//! A queue's figures, problems and settings, and the objects that feed it. No message contents.

use std::collections::BTreeMap;

use kontiki_broker::access::Kind;
use kontiki_broker::exchanges::{BindingQuery, BindingTarget};
use kontiki_broker::queues::{Description, QueueSettings};
use kontiki_broker::topics::{queue_settings, settings as topic_settings};
use kontiki_broker::{Error, FeatureLevel, Operation};
use kontiki_definitions::Owned;
use serde::Serialize;

use super::{QueueName, redrives, with_timeout};
use crate::list::Top;
use crate::request::{ViewRequest, json};
use crate::views::attention::{self, Problem};
use crate::views::backups::Grace;
use crate::views::{Rates, Setting, seconds};

/// The number of source queues, and of bindings, that the page lists.
const LINKS_MAX: u32 = 50;
/// The number of consumers that the page lists.
const CONSUMERS_MAX: usize = 100;
/// The number of queues that are read from the catalog at a time.
const CATALOG_PAGE: u32 = 1_000;

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(in crate::views) struct Queue<'a> {
    name: &'a str,
    is_dead_letter: bool,
    owner: Option<String>,
    grace: Option<Grace>,
    problems: Vec<Problem>,
    /// Null if the queue's leader did not respond, like `redrives`.
    stats: Option<Stats>,
    flow: Option<Rates>,
    length_max: Option<u64>,
    bytes_max: Option<u64>,
    settings: Vec<Setting>,
    /// Newest first.
    redrives: Option<Vec<redrives::Row>>,
    can: Can,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "QueuePermissions"))]
struct Can {
    read: bool,
    browse: bool,
    redrive: bool,
    write: bool,
    alter: bool,
    delete: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "QueueStats"))]
struct Stats {
    available: u64,
    leased: u64,
    scheduled: u64,
    moving: u64,
    /// Expired messages that a grace period keeps.
    held: u64,
    /// Dead letters that have no target.
    kept: u64,
    bytes: u64,
    /// The figures that `length_max` and `bytes_max` limit.
    counted_messages: Option<u64>,
    counted_bytes: Option<u64>,
    oldest_s: Option<u64>,
    consumers: u32,
    active_consumer: Option<String>,
    created_ms: i64,
    sent: u64,
    delivered: u64,
    acknowledged: u64,
    leases_ended: u64,
    moved: u64,
    dropped: u64,
    purged: u64,
    /// The mean time from the last delivery to the acknowledgement.
    processing_ms: Option<u64>,
}

/// Without a response from the queue's leader, the view still has the settings from the catalog.
pub(super) async fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let (QueueName { name }, session) = (request.params()?, request.session);
    let info = session.queue_info(&name)?;
    let (description, tasks, activity) = tokio::join!(
        with_timeout(&name, session.describe_queue(&name)),
        with_timeout(&name, session.redrives(&name)),
        session.activity(),
    );
    let activity = activity?;
    let own = activity.queues().find(|queue| queue.queue == name);
    let is_dead_letter = own.is_some_and(|queue| queue.is_dead_letter);
    let mut problems = attention::problems(session, &activity, Kind::Queue, &name).await;
    let settings = match &description {
        Ok(description) => description.settings.clone(),
        Err(error) => {
            let text = format!("The figures are unknown: {}", error.detail);
            problems.push(Problem { level: "critical", text, ..Problem::default() });
            let mut settings = queue_settings::show(&info.settings);
            session.redact_queue_settings(&name, &mut settings);
            settings
        }
    };
    let can = |operation| session.can(operation, &name);
    let shows_contents = request.read_refusal.is_none();
    json(&Queue {
        name: &name,
        is_dead_letter,
        owner: Owned::Queue(&name).owner(session),
        grace: Grace::of(&name, session),
        problems,
        stats: description.ok().map(|description| stats(&description, session.time_ms())),
        flow: own.and_then(|queue| queue.flow).map(Rates::from),
        length_max: u64::try_from(info.settings.length_max).ok(),
        bytes_max: u64::try_from(info.settings.bytes_max).ok(),
        settings: mark_defaults(settings)?,
        redrives: tasks.ok().map(|tasks| redrives::rows(tasks, shows_contents)),
        can: Can {
            read: can(Operation::Receive),
            browse: can(Operation::Peek),
            redrive: can(Operation::Redrive),
            write: can(Operation::Send),
            alter: can(Operation::AlterQueue),
            delete: can(Operation::DeleteQueue),
        },
    })
}

fn stats(queue: &Description, now_ms: i64) -> Stats {
    let (counts, totals) = (&queue.counts, &queue.totals);
    Stats {
        available: counts.available,
        leased: counts.leased,
        scheduled: counts.scheduled,
        moving: counts.moving,
        held: counts.held,
        kept: counts.kept,
        bytes: queue.bytes,
        counted_messages: queue.counted_messages,
        counted_bytes: queue.counted_bytes,
        oldest_s: queue.oldest_ms.map(|oldest_ms| seconds(oldest_ms, now_ms)),
        consumers: counts.consumers,
        active_consumer: queue.active_consumer.clone(),
        created_ms: queue.created_ms,
        sent: totals.sent,
        delivered: totals.delivered,
        acknowledged: totals.acknowledged,
        leases_ended: totals.leases_ended,
        moved: totals.moved,
        dropped: totals.dropped,
        purged: totals.purged,
        processing_ms: totals.processing_ms.checked_div(totals.timed),
    }
}

fn mark_defaults(settings: BTreeMap<String, String>) -> Result<Vec<Setting>, Error> {
    let mut defaults = queue_settings::show(&QueueSettings::defaults_at(FeatureLevel::NEWEST));
    for setting in topic_settings::resolve(&BTreeMap::new())? {
        defaults.entry(setting.name.to_owned()).or_insert(setting.default);
    }
    let mark = |(name, value): (String, String)| {
        let is_default = defaults.get(&name) == Some(&value);
        Setting { name, value, default: None, is_default }
    };
    Ok(settings.into_iter().map(mark).collect())
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(in crate::views) struct Consumer {
    name: String,
    address: String,
    protocol: String,
    /// Null if the leases do not name the consumer.
    leased: Option<u64>,
    held_s: Option<u64>,
    /// Null while the consumer is connected.
    seen_s: Option<u64>,
}

/// Returns a queue's consumers, starting with the one that has the oldest lease.
pub(super) async fn consumers(request: &ViewRequest<'_>) -> Result<String, Error> {
    let (QueueName { name }, session) = (request.params()?, request.session);
    let (all, now_ms) = (session.queue_consumers(&name).await?, session.time_ms());
    let rows = all.into_iter().map(|it| Consumer {
        name: it.name,
        address: it.address,
        protocol: it.protocol,
        leased: it.leased,
        held_s: it.held_since_ms.map(|since_ms| seconds(since_ms, now_ms)),
        seen_s: (!it.is_attached).then(|| seconds(it.seen_ms, now_ms)),
    });
    json(&Top::of(rows, CONSUMERS_MAX))
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "QueueLinks"))]
pub(in crate::views) struct Links {
    sources: Vec<String>,
    source_count: u32,
    bindings: Vec<Binding>,
    has_more_bindings: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "QueueBinding"))]
struct Binding {
    id: String,
    exchange: String,
    key: String,
    has_conditions: bool,
}

/// Returns the queues that dead-letter into a queue, and its bindings.
pub(super) fn links(request: &ViewRequest<'_>) -> Result<String, Error> {
    let (QueueName { name }, session) = (request.params()?, request.session);
    session.queue_info(&name)?;
    let (mut sources, mut source_count, mut after) = (Vec::new(), 0, String::new());
    loop {
        let page = session.queue_infos("", &after, CATALOG_PAGE)?;
        let Some(last) = page.last() else { break };
        after.clone_from(&last.name);
        for queue in page.into_iter().filter(|it| it.settings.dead_letter.as_ref() == Some(&name)) {
            source_count += 1;
            if source_count <= LINKS_MAX {
                sources.push(queue.name);
            }
        }
    }
    let to = Some(BindingTarget::Queue(name));
    let query = BindingQuery { to, limit: LINKS_MAX, ..BindingQuery::default() };
    let (bindings, has_more_bindings) = session.list_bindings(&query)?;
    let bindings = bindings.into_iter().map(|binding| Binding {
        id: binding.id.to_string(),
        exchange: binding.spec.source,
        key: binding.spec.key,
        has_conditions: binding.spec.filter.is_some() || !binding.spec.arguments.is_empty(),
    });
    json(&Links { sources, source_count, bindings: bindings.collect(), has_more_bindings })
}
