//! One step of a scan of events. The cursor is a position in a store, or a revision in a stream.

use kontiki_broker::Error;
use kontiki_broker::browse::{Meta, ScanFilter, YieldBudget, verdict};
use kontiki_broker::events::request::{EventFilter, Page, Read, Source, TagItem, TextMatch};
use kontiki_broker::events::store_name;
use kontiki_broker::subscriptions::{FilterText, Language};
use serde::{Deserialize, Serialize};

use super::store;
use crate::content::{Content, Decoder, PREVIEW_BYTES};
use crate::list::ScanPart;
use crate::request::{ViewRequest, json};

/// The number of events in a step.
const EVENTS_MAX: u32 = 50;
/// The number of events that a step with a filter or search text reads.
const EXAMINED_MAX: u32 = 1_000;
/// A step ends after this many steps of filter evaluation, which take at most 100 ms.
const COST_MAX: u64 = 2_500_000;
/// The size of the previews of data and of metadata in a timeline.
const TIMELINE_BYTES: usize = 8 << 10;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct StoreParams {
    store: String,
    /// The beginning of stream names.
    prefix: String,
    #[serde(rename = "type")]
    event_type: String,
    tag: String,
    /// A CEL expression.
    filter: Option<String>,
    text: Option<String>,
    cursor: Option<u64>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct StreamParams {
    store: String,
    name: String,
    order: Order,
    cursor: Option<u64>,
}

#[derive(Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Order {
    #[default]
    Oldest,
    Newest,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "StoredEvent"))]
pub(in crate::views) struct Row {
    stream: String,
    revision: String,
    position: String,
    id: String,
    #[serde(rename = "type")]
    event_type: String,
    time_ms: i64,
    tags: Vec<String>,
    data: Content,
    metadata: Content,
}

/// Returns a store's events that pass the filters, newest first.
pub(super) async fn newest(request: &ViewRequest<'_>) -> Result<String, Error> {
    let StoreParams { store, prefix, event_type, tag, filter, text, cursor } = request.params()?;
    let filter = filter.map(|text| FilterText { language: Language::Cel, text });
    let compile =
        || request.session.scan_filter(store_name(&store), filter.as_ref(), text.as_deref());
    let contents = (filter.is_some() || text.is_some()).then(compile).transpose()?;
    let given = |text: String| if text.is_empty() { Vec::new() } else { vec![text] };
    let source = if tag.is_empty() {
        Source::All
    } else {
        Source::Tags(vec![TagItem { tags: vec![tag], types: Vec::new() }])
    };
    let filter = EventFilter {
        stream: TextMatch { prefixes: given(prefix), ..TextMatch::default() },
        event_type: TextMatch { values: given(event_type), ..TextMatch::default() },
        include_system: false,
    };
    let read = Read { source, filter, is_backward: true, start: cursor, ..Read::default() };
    step(request, &store, read, contents, PREVIEW_BYTES).await
}

/// Returns a stream's visible events.
pub(super) async fn timeline(request: &ViewRequest<'_>) -> Result<String, Error> {
    let StreamParams { store, name, order, cursor } = request.params()?;
    let (source, is_backward) = (Source::Stream(name), order == Order::Newest);
    let read = Read { source, is_backward, start: cursor, ..Read::default() };
    step(request, &store, read, None, TIMELINE_BYTES).await
}

async fn step(
    request: &ViewRequest<'_>,
    store: &str,
    read: Read,
    filter: Option<ScanFilter>,
    limit: usize,
) -> Result<String, Error> {
    let (start, is_backward) = (read.start, read.is_backward);
    let (store, count) =
        (store_name(store), if filter.is_some() { EXAMINED_MAX } else { EVENTS_MAX });
    let mut page = store::read(request.session, store, Read { limit: count, ..read }).await?;
    if let Some(filter) = filter {
        select(&mut page, store, filter).await?;
    }
    let (scanned, remaining) = progress(&page, start, is_backward);
    let (mut decoder, mut rows) = (Decoder::new(request, store), Vec::new());
    for event in page.events {
        let content = event.content;
        let data = decoder.content(&content.data, limit).await;
        rows.push(Row {
            stream: content.stream,
            revision: event.revision.to_string(),
            position: event.position.to_string(),
            id: content.id,
            event_type: content.event_type,
            time_ms: event.time_ms,
            tags: content.tags,
            data,
            metadata: Content::of(&content.metadata, limit),
        });
    }
    let next = page.next.map(|next| next.to_string());
    json(&ScanPart { rows, scanned, remaining: Some(remaining), next })
}

/// Keeps the matching events of a store's page, and ends the page early at a limit.
async fn select(page: &mut Page, store: &str, mut filter: ScanFilter) -> Result<(), Error> {
    let (mut turn, mut cost) = (YieldBudget::default(), 0);
    for event in std::mem::take(&mut page.events) {
        if page.events.len() == EVENTS_MAX as usize || cost >= COST_MAX {
            page.next = Some(event.position);
            break;
        }
        let (content, offset) = (&event.content, event.position.saturating_sub(1));
        let tags = content.tags.join(" ");
        let headers = [
            ("tags", tags.as_bytes()),
            ("id", content.id.as_bytes()),
            ("type", content.event_type.as_bytes()),
            ("metadata", &content.metadata[..]),
        ];
        let meta = Meta { topic: store, offset, timestamp_ms: event.time_ms, ..Meta::default() };
        let result =
            filter.evaluate(&headers, Some(content.stream.as_bytes()), &content.data, meta).await;
        let matches = verdict(result.matches)
            .map_err(|error| error.about(format_args!("event at position {}", event.position)))?;
        if matches == Some(true) {
            page.events.push(event);
        }
        cost += result.steps;
        turn.consume(result.steps).await;
    }
    Ok(())
}

/// Returns the number of cursors that a page has passed, and the number that are left.
fn progress(page: &Page, start: Option<u64>, is_backward: bool) -> (u64, u64) {
    let all = page.stream.map_or(1..page.head + 1, |stream| stream.first_visible()..stream.count);
    let count = |from: u64, to: u64| match page.stream {
        Some(_) => to.saturating_sub(from),
        None => page.jumps.count_used(from.saturating_sub(1)..to.saturating_sub(1)),
    };
    let total = count(all.start, all.end);
    let left = |cursor: u64| {
        let left = if is_backward {
            count(all.start, cursor.saturating_add(1))
        } else {
            count(cursor, all.end)
        };
        left.min(total)
    };
    let remaining = page.next.map_or(0, left);
    (start.map_or(total, left).saturating_sub(remaining), remaining)
}
