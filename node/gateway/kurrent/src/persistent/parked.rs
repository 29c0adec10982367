//! Presents a subscription's dead-letter queue as KurrentDB's stream of links to parked events,
//! `$persistentsubscription-STREAM::GROUP-parked`. A message's offset is its link's revision.

use std::collections::BTreeMap;
use std::ops::Range;

use kontiki_broker::access::{Kind as Resource, Right};
use kontiki_broker::events::event::{Event, LINK_TYPE, METADATA_PREFIX, NewEvent, link_target};
use kontiki_broker::events::limits_in;
use kontiki_broker::events::request::{Append, StreamRow, StreamStatus};
use kontiki_broker::queues::{Message, offset_of};
use kontiki_broker::{Error, Session};
use tonic::Status;

use super::key::Key;
use super::offsets;
use super::subscription::{self, Definition};
use crate::error::{status, unsupported};
use crate::event::{timestamp, wire_name};

/// Maximum number of messages to read in one request.
pub(crate) const PAGE_MESSAGES: u64 = 500;
/// The queue label with the number of events that had been parked when the stream was last deleted.
/// Clients tell a deleted stream from an empty one.
const DELETED_LABEL: &str = "kurrent.deleted";

/// Whether a stream has the name of a parked stream. Its subscription need not exist.
pub(crate) fn is_parked(stream: &str) -> bool {
    !keys(stream).is_empty()
}

/// Returns the subscriptions that a stream's name can refer to. There are several if the source or
/// the group contains the separator.
fn keys(stream: &str) -> Vec<Key> {
    let id = stream.strip_prefix("$persistentsubscription-");
    let id = id.and_then(|rest| rest.strip_suffix("-parked")).unwrap_or_default();
    let key = |at: usize| {
        let (source, rest) = id.split_at_checked(at)?;
        let group = rest.strip_prefix("::")?.to_owned();
        Key::new(Some(&wire_name(source)), false, group).ok()
    };
    (0..id.len()).filter_map(key).collect()
}

/// One client's access to the parked stream of an existing subscription.
pub(crate) struct Parked<'a> {
    session: &'a Session,
    store: &'a str,
    stream: String,
    /// The dead-letter queue.
    pub(crate) queue: String,
    resolves_links: bool,
    /// Whether the subscription numbers its events by their positions.
    is_projected: bool,
}

impl<'a> Parked<'a> {
    /// Returns `None` unless `stream` is the parked stream of an existing subscription.
    pub(crate) async fn find(
        session: &'a Session,
        store: &'a str,
        stream: &str,
    ) -> Result<Option<Self>, Error> {
        let (keys, client) = (keys(stream), session.client());
        for key in &keys {
            if let Some(found) = subscription::generations(session, store, key).await?.pop() {
                let Definition { parked: queue, settings, .. } = found.definition;
                client.may(Right::Read, Resource::Queue, &queue)?;
                let (stream, resolves_links) = (stream.to_owned(), settings.resolve_links);
                let is_projected = key.projection().is_some();
                return Ok(Some(Self {
                    session,
                    store,
                    stream,
                    queue,
                    resolves_links,
                    is_projected,
                }));
            }
        }
        // A client that cannot see the subscription must not conclude that nothing is parked.
        for key in &keys {
            let feed = format!("{}0", key.prefix(store));
            client.may(Right::Describe, Resource::Subscription, &feed)?;
        }
        Ok(None)
    }

    /// Returns the stream's status, and the number of events that were ever parked.
    pub(crate) async fn row(&self) -> Result<StreamRow, Error> {
        let queue = self.session.describe_queue(&self.queue).await?;
        let info = self.session.queue_info(&self.queue)?;
        let deleted = info.settings.labels.get(DELETED_LABEL).and_then(|it| it.parse::<u64>().ok());
        // A discarded duplicate has an offset too.
        let count = queue.totals.sent + queue.totals.duplicates;
        let status = if count == 0 {
            StreamStatus::NotFound
        } else if deleted == Some(count) && queue.counts.available == 0 {
            StreamStatus::Deleted
        } else {
            StreamStatus::Exists
        };
        Ok(StreamRow { status, count, ..StreamRow::default() })
    }

    /// Returns at most `limit` of the first links in `revisions`, and the revision at which to
    /// continue if more may follow. `limit` must not be 0.
    pub(crate) async fn page(
        &self,
        revisions: Range<u64>,
        limit: u64,
    ) -> Result<(Vec<Event>, Option<u64>), Error> {
        let max = u32::try_from(limit.min(PAGE_MESSAGES)).expect("the page size fits");
        let page = self.session.peek(&self.queue, revisions.start, max).await?;
        let links = page.messages.iter().filter_map(|(message, _)| self.link(message));
        let links = links.filter(|link| link.revision < revisions.end).collect();
        Ok((links, page.next.filter(|next| *next < revisions.end)))
    }

    /// Returns the link for a message; `None` if it is not an event of the store.
    fn link(&self, message: &Message) -> Option<Event> {
        let Event { content, revision, position, .. } = offsets::event(self.store, message)?;
        // Readers resolve only one link, and should get the event that the consumer got.
        let is_resolved = self.resolves_links && content.event_type == LINK_TYPE;
        let target = link_target(&content.data).filter(|_| is_resolved);
        let (target_revision, target_stream) =
            target.unwrap_or((revision, content.stream.as_str()));
        let failed_ms = header(message, "kontiki.dlq.failed-at").and_then(|it| it.parse().ok());
        let time_ms = failed_ms.unwrap_or(message.sent_ms);
        let error = header(message, "kontiki.dlq.error");
        let number = if self.is_projected { position } else { revision };
        let metadata = serde_json::json!({
            "added": timestamp(time_ms).to_string(),
            "reason": error.or_else(|| header(message, "kontiki.dlq.reason")),
            "subscriptionEventNumber": number,
        });
        let content = NewEvent {
            stream: self.stream.clone(),
            id: message.message_id.clone(),
            event_type: LINK_TYPE.to_owned(),
            data: format!("{target_revision}@{target_stream}").into(),
            metadata: metadata.to_string().into(),
            content_type: "application/octet-stream".to_owned(),
            tags: Vec::new(),
        };
        Some(Event { content, revision: offset_of(&message.message_id)?.0, position, time_ms })
    }

    /// Checks that the client may discard parked events, before the first step of a change.
    pub(crate) fn authorize_removal(&self) -> Result<(), Error> {
        self.session.client().may(Right::Delete, Resource::Queue, &self.queue)
    }

    /// Discards the parked events below a revision, except those that a replay is moving.
    pub(crate) async fn truncate(&self, before: u64) -> Result<(), Error> {
        let max = u32::try_from(PAGE_MESSAGES).expect("the page size fits");
        let mut next = Some(0);
        while let Some(from) = next.filter(|from| *from < before) {
            let page = self.session.peek(&self.queue, from, max).await?;
            next = page.next;
            let mut ids: Vec<_> = page.messages.into_iter().map(|(it, _)| it.message_id).collect();
            ids.retain(|id| offset_of(id).is_some_and(|offset| offset.0 < before));
            if !ids.is_empty() {
                self.session.delete_messages(&self.queue, ids).await?;
            }
        }
        Ok(())
    }

    /// Deletes the stream, whose [`row`](Self::row) has this `count`.
    pub(crate) async fn delete(&self, count: u64) -> Result<(), Error> {
        let label = BTreeMap::from([(format!("label.{DELETED_LABEL}"), count.to_string())]);
        self.session.alter_queue(&self.queue, label, Vec::new(), false).await?;
        self.truncate(count).await
    }
}

fn header<'a>(message: &'a Message, name: &str) -> Option<&'a str> {
    let header = message.headers.iter().rfind(|header| header.name == name.as_bytes())?;
    str::from_utf8(header.value.as_deref()?).ok()
}

/// Whether an append writes to a parked stream or to its metadata.
pub(crate) fn is_written_by(append: &Append) -> bool {
    let mut streams = append.events.iter().map(|event| event.stream.as_str());
    streams.any(|stream| is_parked(stream.strip_prefix(METADATA_PREFIX).unwrap_or(stream)))
}

/// Returns the parked streams that an append truncates, each with its new first revision. Refuses
/// the writes that would have no effect on the queue.
pub(crate) async fn truncations<'a>(
    session: &'a Session,
    store: &'a str,
    append: &Append,
) -> Result<Vec<(Parked<'a>, u64)>, Status> {
    let mut found = Vec::new();
    for event in &append.events {
        let described = event.stream.strip_prefix(METADATA_PREFIX);
        let stream = described.unwrap_or(&event.stream);
        let parked = Parked::find(session, store, stream).await.map_err(status)?;
        let Some(parked) = parked else { continue };
        if described.is_none() {
            return Err(unsupported("appends to a parked stream", "park events with a nack"));
        }
        let limits = limits_in(&event.data);
        if limits.count_max.is_some() || limits.age_ms_max.is_some() {
            let feature = "$maxCount and $maxAge on a parked stream";
            return Err(unsupported(feature, "set $tb, or delete the stream"));
        }
        if let Some(before) = limits.truncate_before {
            parked.authorize_removal().map_err(status)?;
            found.push((parked, before));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_split_at_each_separator() {
        let split = |id: &str| -> Vec<String> {
            let keys = keys(&format!("$persistentsubscription-{id}-parked"));
            keys.iter().map(|key| format!("{:?} {}", key.stream, key.group)).collect()
        };
        assert_eq!(split("$all::g"), ["None g"]);
        assert_eq!(split("ü::b::g"), [r#"Some("ü") b::g"#, r#"Some("ü::b") g"#]);
        assert!(split("::g").is_empty() && split("s::").is_empty() && split("s").is_empty());
        assert!(!is_parked("$persistentsubscription-s::g-checkpoint"));
    }
}
