//! A topic's records: scans, one record, and the download of its key or value.

use std::time::Duration;

use bytes::Bytes;
use kontiki_broker::browse::{Browse, FoundRecord, Origin};
use kontiki_broker::subscriptions::{FilterText, Language};
use kontiki_broker::{Code, Error, Kind};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::content::{Content, DETAIL_BYTES, Decoder, Header, PREVIEW_BYTES, headers};
use crate::list::ScanPart;
use crate::request::{ViewRequest, json};

/// The rows of one response.
const ROWS_MAX: usize = 50;
/// After this time, the remaining rows of a response are shown as stored.
const DECODING_MAX: Duration = Duration::from_millis(500);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ScanQuery {
    name: String,
    partition: Option<u32>,
    #[serde(default)]
    from: Start,
    offset: Option<u64>,
    time_ms: Option<i64>,
    key: Option<String>,
    filter: Option<String>,
    text: Option<String>,
    #[serde(default)]
    language: FilterLanguage,
    #[serde(default)]
    uncommitted: bool,
    #[serde(default)]
    cursor: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Start {
    #[default]
    Newest,
    Oldest,
    Offset,
    Time,
    Live,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum FilterLanguage {
    #[default]
    Cel,
    HeaderPolicy,
    BodyPolicy,
}

impl ScanQuery {
    fn into_browse(self) -> Result<Browse, Error> {
        let missing = |field| Error::invalid(field, "missing", "the place to start at");
        let origin = match self.from {
            Start::Newest => Origin::Newest,
            Start::Oldest => Origin::Oldest,
            Start::Offset => Origin::Offset(self.offset.ok_or_else(|| missing("offset"))?),
            Start::Time => Origin::Time(self.time_ms.ok_or_else(|| missing("time_ms"))?),
            Start::Live => Origin::Live,
        };
        let language = match self.language {
            FilterLanguage::Cel => Language::Cel,
            FilterLanguage::HeaderPolicy => Language::PolicyOnHeaders,
            FilterLanguage::BodyPolicy => Language::PolicyOnBody,
        };
        Ok(Browse {
            topic: self.name,
            partition: self.partition,
            origin,
            key: self.key.map(Bytes::from),
            filter: self.filter.map(|text| FilterText { language, text }),
            search: self.text,
            is_uncommitted: self.uncommitted,
            cursor: self.cursor,
            max: ROWS_MAX,
        })
    }
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "TopicRecord"))]
struct Row {
    partition: u32,
    offset: String,
    time_ms: i64,
    key: Option<Content>,
    /// Null is a tombstone.
    value: Option<Content>,
    /// Only on the page of one record.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    headers: Option<Vec<Header>>,
}

impl Row {
    fn stored(record: &FoundRecord, limit: usize) -> Self {
        let content = |bytes: &Bytes| Content::of(bytes, limit);
        Self {
            partition: record.partition,
            offset: record.offset.to_string(),
            time_ms: record.timestamp_ms,
            key: record.key.as_ref().map(content),
            value: record.value.as_ref().map(content),
            headers: None,
        }
    }

    async fn decoded(decoder: &mut Decoder<'_>, record: &FoundRecord, limit: usize) -> Self {
        let mut row = Self::stored(record, limit);
        if let Some(key) = &record.key {
            row.key = Some(decoder.key(key, &record.headers, limit).await);
        }
        if let Some(value) = &record.value {
            row.value = Some(decoder.value(value, &record.headers, limit).await);
        }
        row
    }
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(in crate::views) struct RecordsPart {
    #[serde(flatten)]
    scan: ScanPart<Row>,
    /// The number of records that a live scan has left out.
    skipped: u64,
    /// The number of partitions that did not respond.
    unavailable: u64,
    /// The number of records that were deleted before the scan reached them.
    deleted: u64,
    /// The number of records from the start of an open transaction on.
    withheld: u64,
}

pub(super) async fn browse(request: &ViewRequest<'_>) -> Result<String, Error> {
    let browse = request.params::<ScanQuery>()?.into_browse()?;
    let page = request.session.browse_topic(&browse).await?;
    let (mut decoder, mut rows) = (Decoder::new(request, &browse.topic), Vec::new());
    let deadline = Instant::now() + DECODING_MAX;
    for record in &page.records {
        rows.push(if Instant::now() < deadline {
            Row::decoded(&mut decoder, record, PREVIEW_BYTES).await
        } else {
            Row::stored(record, PREVIEW_BYTES)
        });
    }
    json(&RecordsPart {
        scan: ScanPart { rows, scanned: page.scanned, remaining: page.remaining, next: page.next },
        skipped: page.skipped,
        unavailable: page.omitted.unavailable,
        deleted: page.omitted.deleted,
        withheld: page.omitted.withheld,
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RecordQuery {
    name: String,
    partition: u32,
    offset: u64,
    #[serde(default)]
    uncommitted: bool,
    /// Whether to download the key instead of the value.
    #[serde(default)]
    key: bool,
}

async fn find(request: &ViewRequest<'_>, query: &RecordQuery) -> Result<FoundRecord, Error> {
    let RecordQuery { name, partition, offset, .. } = query;
    let browse = Browse {
        topic: name.clone(),
        partition: Some(*partition),
        origin: Origin::Offset(*offset),
        is_uncommitted: query.uncommitted,
        max: 1,
        ..Browse::default()
    };
    let mut page = request.session.browse_topic(&browse).await?;
    page.records.pop().filter(|record| record.offset == *offset).ok_or_else(|| {
        let detail = format!(
            "partition {partition} of {name:?} has no record at offset {offset}: it was deleted or \
             compacted, is not written or committed, or is a transaction marker"
        );
        Error::new(Kind::NotFound, Code::OFFSET_OUT_OF_RANGE, detail)
    })
}

pub(super) async fn record(request: &ViewRequest<'_>) -> Result<String, Error> {
    let query: RecordQuery = request.params()?;
    let record = find(request, &query).await?;
    let mut decoder = Decoder::new(request, &query.name);
    let row = Row::decoded(&mut decoder, &record, DETAIL_BYTES).await;
    let all = record.headers.iter().map(|header| (&header.name, header.value.as_ref()));
    json(&Row { headers: Some(headers(all)), ..row })
}

pub(super) async fn download(request: &ViewRequest<'_>) -> Result<Bytes, Error> {
    let query: RecordQuery = request.params()?;
    let record = find(request, &query).await?;
    Ok(if query.key { record.key } else { record.value }.unwrap_or_default())
}
