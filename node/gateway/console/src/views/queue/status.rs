//! A queue's figures, problems and settings, and the objects that feed it. No message contents.

use std::collections::BTreeMap;

use kontiki_broker::access::{Kind, Right};
use kontiki_broker::activity::VisibleActivity;
use kontiki_broker::exchanges::{BindingQuery, BindingTarget};
use kontiki_broker::queues::{BreakerState, Description, QueueInfo, QueueSettings};
use kontiki_broker::topics::{queue_settings, settings as topic_settings};
use kontiki_broker::{Error, FeatureLevel, Kind as ErrorKind, Session};
use serde::Serialize;
use serde_json::{Value, json};

use super::{QueueName, redrives, with_timeout};
use crate::request::{ViewRequest, json as to_json};
use crate::views::{Badge, Rates, seconds};

/// The number of source queues, and of bindings, that the page lists.
const LINKS_MAX: u32 = 50;
/// The number of queues that are read from the catalog at a time.
const CATALOG_PAGE: u32 = 1_000;

#[derive(Serialize)]
struct Setting {
    name: String,
    value: String,
    is_default: bool,
}

/// Without a response from the queue's leader, the view still has the settings from the catalog.
pub(super) async fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let (QueueName { name }, session) = (request.params()?, request.session);
    let info = session.queue_info(&name)?;
    let (description, tasks, activity) = tokio::join!(
        with_timeout(&name, session.describe_queue(&name)),
        with_timeout(&name, session.redrives(&name)),
        Box::pin(session.activity()),
    );
    let activity = activity?;
    let own = activity.queues().find(|queue| queue.queue == name);
    let is_dead_letter = own.is_some_and(|queue| queue.is_dead_letter);
    let mut problems = Vec::new();
    let settings = match &description {
        Ok(description) => {
            problems.extend(delivery_problem(description, &info.settings, is_dead_letter));
            problems.extend(transfer_problem(session, &activity, description, &info));
            description.settings.clone()
        }
        Err(error) => {
            let text = format!("The figures are unknown: {}", error.detail);
            problems.push(Badge::new("critical", text));
            let mut settings = queue_settings::show(&info.settings);
            session.redact_queue_settings(&name, &mut settings);
            settings
        }
    };
    let can = |right| session.client().allowed(right, Kind::Queue, &name);
    let shows_contents = request.read_refusal.is_none();
    to_json(&json!({
        "name": name,
        "is_dead_letter": is_dead_letter,
        "problems": problems,
        "stats": description.ok().map(|description| stats(&description, session.time_ms())),
        "flow": own.and_then(|queue| queue.flow).map(Rates::from),
        "settings": mark_defaults(settings)?,
        "redrives": tasks.ok().map(|tasks| redrives::rows(tasks, shows_contents)),
        "can": {
            "read": can(Right::Read),
            "write": can(Right::Write),
            "alter": can(Right::Alter),
            "delete": can(Right::Delete),
        },
    }))
}

fn stats(queue: &Description, now_ms: i64) -> Value {
    let totals = &queue.totals;
    json!({
        "available": queue.available,
        "leased": queue.leased,
        "scheduled": queue.scheduled,
        "moving": queue.moving,
        "bytes": queue.bytes,
        "oldest_s": queue.oldest_ms.map(|oldest_ms| seconds(oldest_ms, now_ms)),
        "consumers": queue.consumers,
        "active_consumer": queue.active_consumer,
        "created_ms": queue.created_ms,
        "sent": totals.sent,
        "delivered": totals.delivered,
        "acknowledged": totals.acknowledged,
        "leases_ended": totals.leases_ended,
        "moved": totals.moved,
        "dropped": totals.dropped,
        "processing_ms": totals.processing_ms.checked_div(totals.timed),
    })
}

fn mark_defaults(settings: BTreeMap<String, String>) -> Result<Vec<Setting>, Error> {
    let mut defaults = queue_settings::show(&QueueSettings::defaults_at(FeatureLevel::NEWEST));
    for setting in topic_settings::resolve(&BTreeMap::new())? {
        defaults.entry(setting.name.to_owned()).or_insert(setting.default);
    }
    let mark = |(name, value): (String, String)| {
        let is_default = defaults.get(&name) == Some(&value);
        Setting { name, value, is_default }
    };
    Ok(settings.into_iter().map(mark).collect())
}

/// Explains why messages are not being delivered.
fn delivery_problem(
    queue: &Description,
    settings: &QueueSettings,
    is_dead_letter: bool,
) -> Option<Badge> {
    let text = match queue.breaker {
        BreakerState::Open => "The circuit breaker has paused delivery: too many attempts failed.",
        BreakerState::HalfOpen => "The circuit breaker is half-open: it allows a few deliveries.",
        BreakerState::Off | BreakerState::Closed if queue.available == 0 => return None,
        BreakerState::Off | BreakerState::Closed => {
            if queue.leased >= u64::from(settings.in_flight_max) {
                "Delivery waits for consumers to settle messages: `in_flight_max` are leased."
            } else if queue.consumers == 0 && !is_dead_letter {
                "No consumer is receiving the available messages."
            } else {
                return None;
            }
        }
    };
    Some(Badge::new("warning", text))
}

/// Explains why dead letters cannot reach their target.
fn transfer_problem(
    session: &Session,
    activity: &VisibleActivity,
    queue: &Description,
    info: &QueueInfo,
) -> Option<Badge> {
    let moving = queue.moving;
    let stats_of = |name: &str| activity.queues().find(|it| it.queue == name)?.stats;
    let may_describe = |name: &&str| session.client().allowed(Right::Describe, Kind::Queue, name);
    if let Some(target) = info.settings.dead_letter.as_deref().filter(may_describe) {
        let length = stats_of(target).map(|it| it.available + it.leased + it.scheduled);
        let cause = match session.queue_info(target) {
            Err(error) if error.kind == ErrorKind::NotFound => {
                Some("does not exist. Create it, or change `dead_letter`")
            }
            Ok(found) if moving > 0 => {
                let limit = u64::try_from(found.settings.length_max).ok();
                let is_full = length.zip(limit).is_some_and(|(length, limit)| length >= limit);
                is_full.then_some("is full. Empty it, or raise its `length_max`")
            }
            Ok(_) | Err(_) => None,
        };
        if let Some(cause) = cause {
            let text = format!(
                "The dead-letter queue {target:?} {cause}. Dead letters that wait for it: {moving}."
            );
            return Some(Badge::new(if moving > 0 { "critical" } else { "warning" }, text));
        }
    }
    let stuck = stats_of(&info.name).map_or(0, |stats| stats.stuck.min(moving));
    let text = format!(
        "Messages that cannot move to another queue: {stuck}. Their target is full, missing or \
         unreachable, or the dead-letter exchange has no route."
    );
    (stuck > 0).then(|| Badge::new("warning", text))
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
    let bindings = bindings.iter().map(|binding| {
        let spec = &binding.spec;
        json!({
            "id": binding.id.to_string(),
            "exchange": spec.source,
            "key": spec.key,
            "has_conditions": spec.filter.is_some() || !spec.arguments.is_empty(),
        })
    });
    to_json(&json!({
        "sources": sources,
        "source_count": source_count,
        "bindings": bindings.collect::<Vec<_>>(),
        "has_more_bindings": has_more_bindings,
    }))
}
