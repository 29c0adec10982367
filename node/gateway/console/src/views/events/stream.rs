//! The state of a stream, and the complete bytes of its events.

use bytes::Bytes;
use kontiki_broker::events::request::{Read, Source, StreamStatus};
use kontiki_broker::{Code, Error, Kind};
use serde::{Deserialize, Serialize};

use super::store;
use crate::request::{ViewRequest, json};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Params {
    #[serde(default)]
    store: String,
    name: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "StreamState"))]
pub(in crate::views) struct State {
    #[cfg_attr(test, ts(type = "'not_found' | 'exists' | 'deleted' | 'tombstoned'"))]
    status: &'static str,
    /// The revision of the last event that was appended.
    revision: Option<String>,
    /// The revision and the time of the oldest visible event.
    first_revision: Option<String>,
    first_ms: Option<i64>,
    /// The limits; null if they are not set.
    count_max: Option<String>,
    age_seconds_max: Option<u64>,
    truncate_before: Option<String>,
}

pub(super) async fn describe(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Params { store, name } = request.params()?;
    // Only a read tells which events the age limit hides.
    let read = Read { source: Source::Stream(name), limit: 1, ..Read::default() };
    let page = store::read(request.session, &store, read).await?;
    let (stream, first) = (page.stream.unwrap_or_default(), page.events.first());
    let limit = |value: u64| (value > 0).then(|| value.to_string());
    json(&State {
        status: match stream.status {
            StreamStatus::NotFound => "not_found",
            StreamStatus::Exists => "exists",
            StreamStatus::Deleted => "deleted",
            StreamStatus::Tombstoned => "tombstoned",
        },
        revision: stream.count.checked_sub(1).map(|last| last.to_string()),
        first_revision: first.map(|event| event.revision.to_string()),
        first_ms: first.map(|event| event.time_ms),
        count_max: limit(stream.count_max),
        age_seconds_max: (stream.age_ms_max > 0).then_some(stream.age_ms_max / 1_000),
        truncate_before: limit(stream.truncate_before),
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DownloadParams {
    #[serde(default)]
    store: String,
    name: String,
    revision: u64,
    part: Part,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Part {
    Data,
    Metadata,
}

pub(super) async fn download(request: &ViewRequest<'_>) -> Result<Bytes, Error> {
    let DownloadParams { store, name, revision, part } = request.params()?;
    let (source, at) = (Source::Stream(name.clone()), Some(revision));
    let read = Read { source, start: at, end: at, limit: 1, ..Read::default() };
    let Some(event) = store::read(request.session, &store, read).await?.events.pop() else {
        let detail = format!(
            "stream {name:?} has no event with the revision {revision}: it may have been removed; \
             reload the page"
        );
        return Err(Error::new(Kind::NotFound, Code::INVALID_FIELD, detail));
    };
    Ok(match part {
        Part::Data => event.content.data,
        Part::Metadata => event.content.metadata,
    })
}
