//! The recorded history: values for charts, and the objects with the highest peaks.

use std::collections::BTreeMap;

use kontiki_broker::Error;
use kontiki_broker::activity::history::{Kind, Peak};
use serde::{Deserialize, Serialize};

use crate::request::{Route, ViewRequest, json, route};

pub(super) const ROUTES: &[Route] =
    &[route!(Status "history/series" => series), route!(Status "history/peaks" => peaks)];

/// Number of objects in each list of peaks.
const PEAK_COUNT: usize = 10;

/// The period up to now that a request covers.
#[derive(Clone, Copy, Default, Deserialize)]
enum Range {
    #[default]
    #[serde(rename = "15m")]
    QuarterHour,
    #[serde(rename = "1h")]
    Hour,
    #[serde(rename = "6h")]
    SixHours,
    #[serde(rename = "24h")]
    Day,
}

impl Range {
    fn ms(self) -> i64 {
        let minutes = match self {
            Self::QuarterHour => 15,
            Self::Hour => 60,
            Self::SixHours => 360,
            Self::Day => 1_440,
        };
        minutes * 60_000
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SeriesQuery {
    kind: String,
    #[serde(default)]
    name: String,
    #[serde(default)]
    range: Range,
}

#[derive(Default, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "History"))]
pub(super) struct SeriesView {
    /// `dropped` if the memory limit may have removed values.
    #[cfg_attr(test, ts(type = "'recorded' | 'disabled' | 'dropped'"))]
    state: &'static str,
    start_ms: i64,
    step_ms: i64,
    /// The time between samples. It grows with the number of objects.
    interval_ms: Option<i64>,
    /// The values of the metrics that apply to the object and that the user may see.
    #[cfg_attr(test, ts(type = "Record<string, (number | null)[] | undefined>"))]
    series: BTreeMap<&'static str, Vec<Option<f32>>>,
    /// Whether the totals cover only the objects that the user may describe.
    is_filtered: bool,
}

async fn series(request: &ViewRequest<'_>) -> Result<String, Error> {
    let query: SeriesQuery = request.params()?;
    let Some(kind) = Kind::ALL.into_iter().find(|kind| kind.name() == query.kind) else {
        let expected = "cluster, queue, topic, group or subscription";
        return Err(Error::invalid("kind", "unknown", expected));
    };
    let Some(history) = request.session.history(kind, &query.name, query.range.ms()).await? else {
        return json(&SeriesView { state: "disabled", ..SeriesView::default() });
    };
    json(&SeriesView {
        state: if history.may_be_incomplete { "dropped" } else { "recorded" },
        start_ms: history.start_ms,
        step_ms: history.step_ms,
        interval_ms: history.interval_ms,
        series: history.metrics.into_iter().collect(),
        is_filtered: history.is_filtered,
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PeaksQuery {
    #[serde(default)]
    range: Range,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Peaks"))]
pub(super) struct PeaksView {
    queues: Vec<PeakRow>,
    groups: Vec<PeakRow>,
    subscriptions: Vec<PeakRow>,
    /// The bytes in use and their limit; null if the user may not describe the cluster.
    memory: Option<(usize, usize)>,
    dropped_ms: Option<i64>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Peak"))]
struct PeakRow {
    name: String,
    peak: f32,
    time_ms: i64,
    latest: Option<f32>,
    is_deleted: bool,
}

/// Responds with null if the node records no history.
async fn peaks(request: &ViewRequest<'_>) -> Result<String, Error> {
    let query: PeaksQuery = request.params()?;
    let found = request.session.history_peaks(query.range.ms(), PEAK_COUNT).await?;
    json(&found.map(|peaks| PeaksView {
        queues: rows(peaks.queues),
        groups: rows(peaks.groups),
        subscriptions: rows(peaks.subscriptions),
        memory: peaks.usage,
        dropped_ms: peaks.dropped_ms,
    }))
}

fn rows(peaks: Vec<Peak>) -> Vec<PeakRow> {
    let row = |Peak { name, value, time_ms, latest, is_deleted }| PeakRow {
        name,
        peak: value,
        time_ms,
        latest,
        is_deleted,
    };
    peaks.into_iter().map(row).collect()
}
