//! The configs of groups and brokers that clients can change. The catalog stores them.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kontiki_broker::Session;
use kontiki_broker::access::Kind;
use kontiki_broker::configs::{
    ConfigChanges, ConfigResource, Configs, HEARTBEAT_INTERVAL, SESSION_TIMEOUT, THROTTLED_RATE,
    share,
};
use kontiki_broker::feeds::share::OffsetReset;

use super::changes::ConfigChange;
use super::entry::{ConfigEntry, ConfigSource};
use super::table::ConfigType::{self, Boolean, Int, Long, String as Text};
use super::table::NO_LIMIT;
use crate::admin::AdminError;

/// A config's name, type, default, minimum (if it is a number) and documentation.
type Definition = (&'static str, ConfigType, &'static str, i64, &'static str);

const NO_COUNTERPART: &str = "No effect: it tunes a mechanism that only Kafka has.";

/// The configs of a group. The node's settings have the session timeout's default and
/// range.
const GROUP: &[Definition] = &[
    ("consumer.assignment.interval.ms", Int, "0", -1, NO_COUNTERPART),
    ("consumer.assignor.offload.enable", Boolean, "false", 0, NO_COUNTERPART),
    (
        HEARTBEAT_INTERVAL,
        Int,
        "5000",
        100,
        "The heartbeat interval, at most a third of the session timeout. If it is not set, it is \
         500 to 5000, depending on the number of groups.",
    ),
    (SESSION_TIMEOUT, Int, "", 1, "The time without a heartbeat after which a member is removed."),
    ("share.assignment.interval.ms", Int, "0", -1, NO_COUNTERPART),
    ("share.assignor.offload.enable", Boolean, "false", 0, NO_COUNTERPART),
    (share::OFFSET_RESET, Text, "latest", 0, "The start in a partition without a position."),
    (share::DELIVERY_LIMIT, Int, "5", 1, "The deliveries after which a record has failed."),
    (share::HEARTBEAT_INTERVAL, Int, "5000", 100, "As consumer.heartbeat.interval.ms."),
    (share::ISOLATION_LEVEL, Text, "read_uncommitted", 0, "Whether aborted records are delivered."),
    (share::LOCKS_MAX, Int, "2000", 1, "The records that members can hold in one partition."),
    (share::LOCK_DURATION, Int, "30000", 1_000, "The time in which a record must be acknowledged."),
    (share::RENEW_ENABLE, Boolean, "true", 0, "Whether members may renew their locks."),
    (share::SESSION_TIMEOUT, Int, "", 1, "As consumer.session.timeout.ms."),
];

/// The maximums of configs. A delivery count has 16 bits, and a queue holds 50,000 records.
const MAXIMUMS: [(&str, i64); 3] = [
    (share::DELIVERY_LIMIT, 32_767),
    (share::LOCKS_MAX, 50_000),
    (share::LOCK_DURATION, 604_800_000),
];

/// The session timeout and the heartbeat interval of each type of group.
const TIMEOUTS: [(&str, &str); 2] =
    [(SESSION_TIMEOUT, HEARTBEAT_INTERVAL), (share::SESSION_TIMEOUT, share::HEARTBEAT_INTERVAL)];

/// The broker configs that can be changed. Those without an effect only tune performance in Kafka.
const BROKER: &[Definition] = &[
    (
        THROTTLED_RATE,
        Long,
        NO_LIMIT,
        0,
        "The bytes per second at which a node sends moving shards.",
    ),
    (
        "follower.replication.throttled.rate",
        Long,
        NO_LIMIT,
        0,
        "No effect: only the sending node limits a copy.",
    ),
    ("replica.alter.log.dirs.io.max.bytes.per.second", Long, NO_LIMIT, 0, NO_COUNTERPART),
    ("background.threads", Int, "10", 1, NO_COUNTERPART),
    ("log.cleaner.backoff.ms", Long, "15000", 0, NO_COUNTERPART),
    ("log.cleaner.dedupe.buffer.size", Long, "134217728", 1, NO_COUNTERPART),
    ("log.cleaner.io.buffer.size", Int, "524288", 0, NO_COUNTERPART),
    ("log.cleaner.threads", Int, "1", 1, NO_COUNTERPART),
    ("num.io.threads", Int, "8", 1, NO_COUNTERPART),
    ("num.network.threads", Int, "3", 1, NO_COUNTERPART),
    ("num.recovery.threads.per.data.dir", Int, "2", 1, NO_COUNTERPART),
    ("num.replica.fetchers", Int, "1", 1, NO_COUNTERPART),
];

fn definitions(resource: ConfigResource) -> &'static [Definition] {
    match resource {
        ConfigResource::Group => GROUP,
        ConfigResource::Broker => BROKER,
    }
}

/// Whether clients can change a broker config.
pub(super) fn is_alterable(name: &str) -> bool {
    BROKER.iter().any(|it| it.0 == name)
}

/// Returns the changes that delete all configs of a resource.
pub(super) fn deletions(resource: ConfigResource) -> ConfigChanges {
    definitions(resource).iter().map(|it| (it.0.to_owned(), None)).collect()
}

/// Returns the entry of a config, with its value in the first of `layers` that has one.
fn entry(
    definition: &Definition,
    default: &str,
    layers: &[(Configs, ConfigSource)],
) -> ConfigEntry {
    let (name, kind, _, _, documentation) = *definition;
    let set = layers.iter().find_map(|(all, source)| Some((all.get(name)?.as_str(), *source)));
    let (value, source) = set.unwrap_or((default, ConfigSource::Default));
    let (value, default) = (value.to_owned(), (name, default.to_owned()));
    ConfigEntry { name, value, source, default, kind, documentation }
}

/// Returns the configs of a group, which need not exist.
pub(super) fn of_group(session: &Session, group: &str) -> Result<Vec<ConfigEntry>, AdminError> {
    let set = session.kafka_configs(ConfigResource::Group, group);
    let layers = [(set.map_err(|it| AdminError::of(&it, Kind::Group))?, ConfigSource::Group)];
    if group.is_empty() {
        return Err(AdminError::invalid_request("the group name is empty: name a group"));
    }
    let session_ms = session.group_options().session_ms.to_string();
    let entries = GROUP.iter().map(|it| {
        let default =
            if TIMEOUTS.iter().any(|(name, _)| *name == it.0) { session_ms.as_str() } else { it.2 };
        entry(it, default, &layers)
    });
    Ok(entries.collect())
}

/// Returns the alterable configs of a broker. For the empty name, returns the defaults that are set
/// for all brokers.
pub(super) fn of_broker(session: &Session, name: &str) -> Result<Vec<ConfigEntry>, AdminError> {
    let set = |name: &str| {
        session.kafka_configs(ConfigResource::Broker, name).map_err(AdminError::of_cluster)
    };
    let own = if name.is_empty() { Configs::new() } else { set(name)? };
    let layers = [(own, ConfigSource::Broker), (set("")?, ConfigSource::AllBrokers)];
    let entries = BROKER.iter().map(|it| entry(it, it.2, &layers));
    Ok(entries.filter(|it| !name.is_empty() || it.source != ConfigSource::Default).collect())
}

/// Validates the requested changes, and returns them with their values in canonical form.
pub(super) fn parse(
    resource: ConfigResource,
    requested: &BTreeMap<&str, ConfigChange<'_>>,
) -> Result<ConfigChanges, AdminError> {
    let mut changes = ConfigChanges::new();
    for (name, change) in requested {
        let definition = definitions(resource).iter().find(|it| it.0 == *name);
        let value = match (definition, change) {
            (None, ConfigChange::Reset) => continue,
            (None, _) => return Err(unknown(name)),
            (Some(_), ConfigChange::Reset) => None,
            (Some(it), ConfigChange::Set(value)) => Some(parse_value(it, value.trim())?),
            (Some(_), ConfigChange::Append(_) | ConfigChange::Subtract(_)) => {
                return Err(invalid(format!("config {name} is not a list: use the SET operation")));
            }
        };
        changes.insert((*name).to_owned(), value);
    }
    Ok(changes)
}

fn parse_value(definition: &Definition, value: &str) -> Result<String, AdminError> {
    let (name, kind, _, min, _) = *definition;
    let max = MAXIMUMS.iter().find(|it| it.0 == name).map_or(i64::MAX, |it| it.1);
    let expected = match value.parse::<i64>() {
        _ if name == share::OFFSET_RESET => match OffsetReset::parse(value) {
            Some(_) => return Ok(value.to_owned()),
            None => "earliest, latest, or by_duration: and a duration such as PT1H".to_owned(),
        },
        _ if name == share::ISOLATION_LEVEL
            && !["read_committed", "read_uncommitted"].contains(&value) =>
        {
            "read_committed or read_uncommitted".to_owned()
        }
        Ok(number) if number > max => format!("at most {max}"),
        _ if !kind.accepts(value) => format!("type {kind:?}"),
        Ok(number) if number < min => format!("at least {min}"),
        Ok(number) => return Ok(number.to_string()),
        Err(_) => return Ok(value.to_ascii_lowercase()),
    };
    Err(invalid(format!("invalid value for config {name}={value}: expected {expected}")))
}

/// Checks the session timeout and heartbeat interval that a group has after `changes`.
pub(super) fn check_timeouts(
    session: &Session,
    group: &str,
    changes: &ConfigChanges,
) -> Result<(), AdminError> {
    let (current, options) = (of_group(session, group)?, session.group_options());
    let value_of = |name: &str| {
        let stored = current.iter().find(|it| it.name == name && it.source == ConfigSource::Group);
        let value = changes.get(name).map_or(stored.map(|it| &it.value), Option::as_ref);
        value.and_then(|value| value.parse::<u32>().ok())
    };
    let (min, max) = (options.session_min_ms, options.session_max_ms);
    for (session, heartbeat) in TIMEOUTS {
        let session_ms = value_of(session);
        if let Some(ms) = session_ms.filter(|ms| !(min..=max).contains(ms)) {
            return Err(invalid(format!(
                "invalid value for config {session}={ms}: expected {min} to {max} \
                 (broker.groups.session_min_ms and session_max_ms)"
            )));
        }
        let session_ms = session_ms.unwrap_or(options.session_ms);
        if let Some(ms) = value_of(heartbeat).filter(|ms| *ms >= session_ms) {
            return Err(invalid(format!(
                "{heartbeat}={ms} must be less than {session}={session_ms}"
            )));
        }
    }
    Ok(())
}

/// Refuses `read_committed` while a share group may have copies of uncommitted records.
pub(super) async fn check_isolation(
    session: &Session,
    group: &str,
    changes: &ConfigChanges,
) -> Result<(), AdminError> {
    let level = changes.get(share::ISOLATION_LEVEL).and_then(Option::as_deref);
    if level != Some("read_committed") || session.share_settings(group).is_read_committed {
        return Ok(());
    }
    let found = session.share_progress(group, &|_, _| true).await;
    let found = found.map_err(|error| AdminError::of(&error, Kind::Group))?;
    match found.iter().map(|it| it.waiting).sum() {
        0_u64 => Ok(()),
        waiting => Err(invalid(format!(
            "cannot set {}=read_committed while {waiting} records are waiting: let the group \
             process them, or delete its offsets first",
            share::ISOLATION_LEVEL
        ))),
    }
}

fn unknown(name: &str) -> AdminError {
    let reason = match name.split('.').next() {
        Some("errors") => "failed records go to the group's queue kontiki.share.GROUP.*.failed",
        Some("streams") => "group.protocol=streams is not supported",
        Some(_) | None => "it is unknown; DescribeConfigs lists the valid names",
    };
    invalid(format!("cannot set config {name}: {reason}"))
}

fn invalid(reason: String) -> AdminError {
    AdminError::new(ResponseError::InvalidConfig, reason)
}
