//! Converts the settings of a persistent subscription from requests, and to queue settings and
//! responses.

use std::collections::BTreeMap;

use kontiki_broker::events::request::{EventFilter, TextMatch};
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::key::Key;
use crate::error::missing;
use crate::filter;
use crate::wire::persistent as wire;

/// The shortest lease. Clients delay acknowledgements by some hundred milliseconds to batch them.
const LEASE_MS_MIN: i32 = 1_000;
/// The longest lease that a queue accepts.
const LEASE_MS_MAX: i32 = 604_800_000;
/// The lease if there is no timeout.
const LEASE_MS_UNSET: i32 = 3_600_000;

/// The first event of a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Start {
    /// A revision of the stream, or a position in the whole store; inclusive.
    At(u64),
    /// The next new event.
    End,
}

/// The way in which events are divided among consumers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Strategy {
    DispatchToSingle,
    RoundRobin,
    Pinned,
    PinnedByCorrelation,
}

impl Strategy {
    /// The strategies that have a number, in that order.
    const ALL: [Self; 3] = [Self::DispatchToSingle, Self::RoundRobin, Self::Pinned];

    fn name(self) -> &'static str {
        match self {
            Self::DispatchToSingle => "DispatchToSingle",
            Self::RoundRobin => "RoundRobin",
            Self::Pinned => "Pinned",
            Self::PinnedByCorrelation => "PinnedByCorrelation",
        }
    }

    fn requested(key: &Key, settings: &wire::Settings) -> Result<Self, Status> {
        let found = match settings.strategy.as_str() {
            "" => usize::try_from(settings.strategy_number)
                .ok()
                .and_then(|number| Self::ALL.get(number).copied()),
            "PinnedByCorrelation" => Some(Self::PinnedByCorrelation),
            name => Self::ALL.into_iter().find(|strategy| strategy.name() == name),
        };
        let reason = "the consumer strategy must be DispatchToSingle, RoundRobin, Pinned or \
                      PinnedByCorrelation";
        found.ok_or_else(|| key.failed(reason))
    }
}

/// The settings that a client has requested. They are stored as JSON, so their names cannot change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) start: Start,
    pub(super) strategy: Strategy,
    pub(super) resolve_links: bool,
    /// 0 means unlimited.
    pub(super) consumers_max: i32,
    timeout_ms: i32,
    retries_max: i32,
    pub(super) extra_statistics: bool,
    // The other settings have no effect, but clients read them back.
    checkpoint_ms: i32,
    checkpoint_count_min: i32,
    checkpoint_count_max: i32,
    live_buffer_size: i32,
    read_batch_size: i32,
    history_buffer_size: i32,
}

/// Decodes a request to create or update a subscription.
pub(super) fn decode(request: wire::DefineRequest) -> Result<(Key, Settings, EventFilter), Status> {
    let options = request.options.ok_or_else(|| missing("options"))?;
    let settings = options.settings.ok_or_else(|| missing("settings"))?;
    let is_all = options.all.is_some();
    let (stream, first, filter) = match (options.all, options.stream) {
        (Some(all), _) => {
            (None, all.position.map(|it| it.commit).or(all.start.map(|_| 0)), all.filter)
        }
        (None, Some(one)) => (one.name, one.revision.or(one.start.map(|_| 0)), None),
        (None, None) => (options.legacy_stream, Some(settings.legacy_revision), None),
    };
    let key = Key::new(stream.as_ref(), is_all, options.group)?;
    // Some clients send -1 for the end.
    let start = first.filter(|first| *first != u64::MAX).map_or(Start::End, Start::At);
    let mut events = filter::convert(filter)?;
    if let Some(projection) = key.projection() {
        events = projection.filter();
    } else if let Some(stream) = &key.stream {
        events.stream = TextMatch { values: vec![stream.clone()], ..TextMatch::default() };
    }
    let settings = Settings::new(&key, start, &settings)?;
    Ok((key, settings, events))
}

/// Returns a duration that is set in milliseconds or in ticks.
fn millis(ms: i32, ticks: i64) -> i32 {
    if ms != 0 { ms } else { i32::try_from(ticks.max(0) / 10_000).unwrap_or(i32::MAX) }
}

impl Settings {
    fn new(key: &Key, start: Start, settings: &wire::Settings) -> Result<Self, Status> {
        let wire::Settings { retries_max, consumers_max, .. } = *settings;
        let wire::Settings { read_batch_size, history_buffer_size, .. } = *settings;
        if retries_max < 0 || consumers_max < 0 {
            return Err(key.failed("the maximum retry and subscriber counts must not be negative"));
        }
        if history_buffer_size > 0 && read_batch_size >= history_buffer_size {
            return Err(key.failed("the read batch size must be below the history buffer size"));
        }
        Ok(Self {
            start,
            strategy: Strategy::requested(key, settings)?,
            resolve_links: settings.resolve_links,
            consumers_max,
            timeout_ms: millis(settings.timeout_ms, settings.timeout_ticks),
            retries_max,
            extra_statistics: settings.extra_statistics,
            checkpoint_ms: millis(settings.checkpoint_ms, settings.checkpoint_ticks),
            checkpoint_count_min: settings.checkpoint_count_min,
            checkpoint_count_max: settings.checkpoint_count_max,
            live_buffer_size: settings.live_buffer_size,
            read_batch_size,
            history_buffer_size,
        })
    }

    pub(super) fn is_pinned(&self) -> bool {
        matches!(self.strategy, Strategy::Pinned | Strategy::PinnedByCorrelation)
    }

    /// Returns the queue settings that an update can change.
    pub(super) fn delivery(&self) -> BTreeMap<String, String> {
        let lease_ms = match self.timeout_ms {
            ..=0 => LEASE_MS_UNSET,
            timeout_ms => timeout_ms.clamp(LEASE_MS_MIN, LEASE_MS_MAX),
        };
        BTreeMap::from([
            ("lease_ms".to_owned(), lease_ms.to_string()),
            ("attempts_max".to_owned(), (i64::from(self.retries_max) + 1).to_string()),
        ])
    }

    /// Returns the description of a subscription, without its progress.
    pub(super) fn info(&self, key: &Key) -> wire::Info {
        wire::Info {
            stream: key.source_name().to_owned(),
            group: key.group.clone(),
            start: match self.start {
                Start::At(first) => place(key, first),
                Start::End => place(key, -1),
            },
            strategy: self.strategy.name().to_owned(),
            resolve_links: self.resolve_links,
            consumers_max: self.consumers_max,
            timeout_ms: self.timeout_ms,
            retries_max: self.retries_max,
            extra_statistics: self.extra_statistics,
            checkpoint_ms: self.checkpoint_ms,
            checkpoint_count_min: self.checkpoint_count_min,
            checkpoint_count_max: self.checkpoint_count_max,
            live_buffer_size: self.live_buffer_size,
            read_batch_size: self.read_batch_size,
            history_buffer_size: self.history_buffer_size,
            ..wire::Info::default()
        }
    }
}

/// Formats a revision of the subscription's stream, or a position in the whole store.
pub(super) fn place(key: &Key, number: impl std::fmt::Display) -> String {
    if key.stream.is_some() { number.to_string() } else { format!("C:{number}/P:{number}") }
}

#[cfg(test)]
mod tests;
