//! Browses, counts and summarizes a queue's messages. Nothing here leases a message.

use std::time::Duration;

use bytes::Bytes;
use kontiki_broker::inspection::QueueScan;
use kontiki_broker::queues::{DeliveryState, Message, offset_of, origin};
use kontiki_broker::{Code, Error, Kind, Session};
use serde::{Deserialize, Serialize};

use super::seek::offset_at;
use super::with_timeout;
use crate::content::{Content, DETAIL_BYTES, Decoder, Header, PREVIEW_BYTES, headers};
use crate::list::ScanPart;
use crate::request::{ViewRequest, json};

/// The number of rows in one response.
const ROWS_MAX: u32 = 50;
/// The number of ids in one response.
const IDS_MAX: u32 = 1_000;
/// The pause before each step of following a queue. A page requests the next step immediately.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);
/// The longest dead-letter header that a row shows, equal to the longest queue name.
const HEADER_BYTES_MAX: usize = 1_024;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ScanParams {
    name: String,
    /// A CEL expression.
    #[serde(default)]
    filter: String,
    /// The offset and the time at which a scan without a cursor starts.
    #[serde(default)]
    from: u64,
    since_ms: Option<i64>,
    cursor: Option<u64>,
}

impl ScanParams {
    async fn into_scan(self, session: &Session, max: u32) -> Result<QueueScan, Error> {
        let Self { name, filter, from, since_ms, cursor } = self;
        let from = match (cursor, since_ms) {
            (None, Some(since_ms)) => {
                with_timeout(&name, offset_at(session, &name, from, since_ms)).await?
            }
            _ => cursor.unwrap_or(from),
        };
        Ok(QueueScan { queue: name, from, filter, filter_kind: None, max })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MessageParams {
    name: String,
    id: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Message"))]
struct Row {
    id: String,
    offset: Option<String>,
    #[cfg_attr(test, ts(type = "'available' | 'leased' | 'scheduled' | 'moving' | 'kept'"))]
    state: &'static str,
    /// Whether a grace period holds the message, which is then scheduled without a time.
    is_held: bool,
    sent_ms: i64,
    /// The end of the lease or delay.
    until_ms: Option<i64>,
    deliveries: u32,
    failures: u32,
    priority: u8,
    group: String,
    key: Option<Content>,
    body: Content,
    /// These three are set in a dead letter.
    reason: Option<String>,
    origin: Option<String>,
    error: Option<String>,
}

impl Row {
    async fn of(
        decoder: &mut Decoder<'_>,
        queue: &str,
        (message, state): &(Message, DeliveryState),
        limit: usize,
    ) -> Self {
        let key = match &message.key {
            Some(key) => Some(decoder.key(key, &message.headers, limit).await),
            None => None,
        };
        let body = decoder.value(&message.body, &message.headers, limit).await;
        let header = |name: &str| {
            let value = message.headers.iter().rfind(|it| it.name == name)?.value.as_deref()?;
            Some(String::from_utf8_lossy(&value[..value.len().min(HEADER_BYTES_MAX)]).into_owned())
        };
        Self {
            id: message.message_id.clone(),
            offset: offset_of(&message.message_id).map(|offset| offset.0.to_string()),
            state: match state {
                DeliveryState::Available => "available",
                DeliveryState::Leased => "leased",
                DeliveryState::Scheduled => "scheduled",
                DeliveryState::Moving => "moving",
                DeliveryState::Kept => "kept",
            },
            is_held: *state == DeliveryState::Scheduled && message.lease_until_ms == 0,
            sent_ms: message.sent_ms,
            until_ms: (message.lease_until_ms > 0).then_some(message.lease_until_ms),
            deliveries: message.acquired,
            failures: message.failed,
            priority: message.priority,
            group: message.group.clone(),
            key,
            body,
            reason: header("kontiki.dlq.reason"),
            origin: origin(&message.headers, queue),
            error: header("kontiki.dlq.error"),
        }
    }
}

async fn rows(
    request: &ViewRequest<'_>,
    queue: &str,
    messages: &[(Message, DeliveryState)],
) -> Vec<Row> {
    let (mut decoder, mut rows) = (Decoder::new(request, queue), Vec::new());
    for message in messages {
        rows.push(Box::pin(Row::of(&mut decoder, queue, message, PREVIEW_BYTES)).await);
    }
    rows
}

/// Serializes one part of a scan, for `useScan`.
fn part<T: Serialize>(
    rows: Vec<T>,
    scanned: u64,
    filter_errors: u64,
    next: Option<u64>,
) -> Result<String, Error> {
    #[derive(Serialize)]
    struct Part<R> {
        #[serde(flatten)]
        scan: ScanPart<R>,
        filter_errors: u64,
    }
    let next = next.map(|next| next.to_string());
    json(&Part { scan: ScanPart { rows, scanned, remaining: None, next }, filter_errors })
}

pub(super) async fn browse(request: &ViewRequest<'_>) -> Result<String, Error> {
    let session = request.session;
    let scan = request.params::<ScanParams>()?.into_scan(session, ROWS_MAX).await?;
    let name = scan.queue.clone();
    let page = with_timeout(&name, session.scan_queue(scan)).await?;
    part(rows(request, &name, &page.messages).await, page.scanned, page.filter_errors, page.next)
}

/// Returns the messages that have arrived since the previous step. It skips what one step cannot
/// show, so that it never falls behind a busy queue.
pub(super) async fn follow(request: &ViewRequest<'_>) -> Result<String, Error> {
    let (ScanParams { name, filter, cursor, .. }, session) = (request.params()?, request.session);
    if cursor.is_some() {
        tokio::time::sleep(FOLLOW_INTERVAL).await;
    }
    let end = with_timeout(&name, offset_at(session, &name, cursor.unwrap_or(0), i64::MAX)).await?;
    let from = cursor.unwrap_or(end);
    let scan = QueueScan { queue: name.clone(), from, filter, filter_kind: None, max: ROWS_MAX };
    let page = with_timeout(&name, session.scan_queue(scan)).await?;
    let last = page.messages.last().and_then(|(message, _)| offset_of(&message.message_id));
    let next = last.map_or(end, |last| end.max(last.0 + 1));
    part(rows(request, &name, &page.messages).await, page.scanned, page.filter_errors, Some(next))
}

/// Returns the ids of the matching messages, as one row. A page deletes by id, so that it deletes
/// only what it has counted.
pub(super) async fn ids(request: &ViewRequest<'_>) -> Result<String, Error> {
    let session = request.session;
    let scan = request.params::<ScanParams>()?.into_scan(session, IDS_MAX).await?;
    let page = with_timeout(&scan.queue.clone(), session.scan_queue(scan)).await?;
    let ids: Vec<&str> = page.messages.iter().map(|(it, _)| it.message_id.as_str()).collect();
    part(vec![ids], page.scanned, page.filter_errors, page.next)
}

/// Dead letters with the same reason and origin.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "MessageGroup"))]
pub(in crate::views) struct Group {
    reason: String,
    origin: String,
    count: u64,
    oldest_ms: i64,
    newest_ms: i64,
    /// The CEL expression that selects the group.
    filter: String,
}

pub(super) async fn summary(request: &ViewRequest<'_>) -> Result<String, Error> {
    let session = request.session;
    let scan = request.params::<ScanParams>()?.into_scan(session, IDS_MAX).await?;
    let page = with_timeout(&scan.queue.clone(), session.summarize_queue(scan)).await?;
    let groups = page.groups.into_iter().map(|group| Group {
        reason: group.reason,
        origin: group.origin,
        count: group.count,
        oldest_ms: group.oldest_ms,
        newest_ms: group.newest_ms,
        filter: group.filter,
    });
    part(groups.collect(), page.scanned, page.filter_errors, page.next)
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "MessageDetail"))]
pub(in crate::views) struct Detail {
    message: Row,
    headers: Vec<Header>,
}

pub(super) async fn detail(request: &ViewRequest<'_>) -> Result<String, Error> {
    let (MessageParams { name, .. }, found) = (request.params()?, find(request).await?);
    let mut decoder = Decoder::new(request, &name);
    let row = Box::pin(Row::of(&mut decoder, &name, &found, DETAIL_BYTES)).await;
    let all = found.0.headers.iter().map(|header| (&header.name, header.value.as_ref()));
    json(&Detail { message: row, headers: headers(all) })
}

pub(super) async fn body(request: &ViewRequest<'_>) -> Result<Bytes, Error> {
    Ok(find(request).await?.0.body)
}

async fn find(request: &ViewRequest<'_>) -> Result<(Message, DeliveryState), Error> {
    let MessageParams { name, id } = request.params()?;
    let invalid = || Error::invalid("id", format!("{id:?}"), "a message id, such as 2-1f");
    let offset = offset_of(&id).ok_or_else(invalid)?;
    let page = with_timeout(&name, request.session.peek(&name, offset.0, 1)).await?;
    page.messages.into_iter().find(|(message, _)| message.message_id == id).ok_or_else(|| {
        let detail = format!(
            "message {id:?} is not in queue {name:?}: it may have been settled, moved or deleted"
        );
        Error::new(Kind::NotFound, Code::INVALID_FIELD, detail)
    })
}
