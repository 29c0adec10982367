//! Converts records to queue messages, and such messages back to events.

use std::fmt::Write as _;

use bytes::Bytes;
use kontiki_base::headers::properties::CORRELATION_ID;
use kontiki_base::validator::EXEMPT_HEADER;
use kontiki_events::event::{Event, LINK_TYPE, is_schema_exempt, link_target, type_of};
use kontiki_queues::{ID_BYTES_MAX, NewMessage, QueueSettings};
use kontiki_records::{Header, Record};
use sha2::{Digest as _, Sha256};

use super::BY_CORRELATION_LABEL;

/// The header that marks a message as copied by a feed.
pub const SOURCE_TOPIC_HEADER: &str = "kontiki.source.topic";
const TOPIC: &str = SOURCE_TOPIC_HEADER;
pub(super) const PARTITION: &str = "kontiki.source.partition";
pub(super) const OFFSET: &str = "kontiki.source.offset";
pub(super) const TIMESTAMP: &str = "kontiki.source.timestamp";
/// Marks a record with a null value, because a message cannot have a null body.
pub(super) const TOMBSTONE: &str = "kontiki.source.tombstone";
/// Names a topic that an earlier feed copied the record from. A dead letter can be routed to a
/// topic, and be copied again.
const EARLIER_TOPIC: &str = "kontiki.source.earlier-topic";
/// The headers that describe a dead letter's earlier copy or its delivery in an earlier queue. The
/// target queue would apply the latter when it moves the message.
const OBSOLETE: [&str; 9] = [
    PARTITION,
    OFFSET,
    TIMESTAMP,
    "kontiki.group",
    "kontiki.dedup-id",
    "kontiki.priority",
    "kontiki.deliver-at",
    "kontiki.expires-at",
    "kontiki.sent-at",
];

/// Converts the records of one partition.
#[derive(Debug)]
pub(crate) struct Converter {
    topic: Bytes,
    partition: Bytes,
    /// The FIFO group of records without a key, which keeps them in the partition's order.
    keyless_group: String,
    /// Whether a link is in the group of its target's stream, as KurrentDB's `Pinned` requires.
    pub(crate) groups_by_target: bool,
}

impl Converter {
    pub(crate) fn new(topic: &str, partition: u32) -> Self {
        Self {
            topic: Bytes::copy_from_slice(topic.as_bytes()),
            partition: partition.to_string().into(),
            keyless_group: group(format!("{topic}/{partition}").as_bytes()),
            groups_by_target: false,
        }
    }

    /// Whether a feed has copied the record from this topic before. Copying it again could repeat
    /// without end.
    pub(crate) fn has_returned(&self, record: &Record) -> bool {
        record.headers.as_refs().iter().any(|(name, value)| {
            let is_source = name == TOPIC.as_bytes() || name == EARLIER_TOPIC.as_bytes();
            is_source && value == Some(&self.topic[..])
        })
    }

    /// Returns the message for the record at `offset`.
    pub(crate) fn message(&self, offset: u64, record: &Record, to: &QueueSettings) -> NewMessage {
        let mut headers = Vec::with_capacity(record.headers.len() + 4);
        for mut header in record.headers.iter() {
            if header.name == TOPIC {
                header.name = Bytes::from_static(EARLIER_TOPIC.as_bytes());
            }
            if !OBSOLETE.iter().any(|name| header.name == *name) {
                headers.push(header);
            }
        }
        headers.extend([
            Header::new(TOPIC, self.topic.clone()),
            Header::new(PARTITION, self.partition.clone()),
            Header::new(OFFSET, offset.to_string()),
            Header::new(TIMESTAMP, record.timestamp.to_string()),
        ]);
        if record.value.is_none() {
            headers.push(Header::new(TOMBSTONE, "true"));
        }
        // The queue validates an empty body like any other.
        let is_exempt = |data: &[u8]| {
            let stream = record.key.as_deref().unwrap_or_default();
            is_schema_exempt(stream, type_of(record.headers.as_refs().iter()), data)
        };
        if to.schema_subject.is_some() && record.value.as_deref().is_none_or(is_exempt) {
            headers.push(Header::new(EXEMPT_HEADER, "true"));
        }
        let group = match record.key.as_deref().filter(|key| !key.is_empty()) {
            Some(key) if to.fifo || to.fair_groups => group(self.target(record, to).unwrap_or(key)),
            None if to.fifo => self.keyless_group.clone(),
            Some(_) | None => String::new(),
        };
        let (key, body) = (record.key.clone(), record.value.clone().unwrap_or_default());
        NewMessage { key, body, headers, group, ..NewMessage::default() }
    }

    /// Returns the correlation id, or the stream of a link's target, if that decides the record's
    /// group.
    fn target<'a>(&self, record: &'a Record, to: &QueueSettings) -> Option<&'a [u8]> {
        if self.groups_by_target && to.labels.contains_key(BY_CORRELATION_LABEL) {
            let mut headers = record.headers.as_refs().iter();
            if let Some((_, Some(id))) =
                headers.find(|(name, _)| *name == CORRELATION_ID.as_bytes())
            {
                return Some(id);
            }
        }
        let is_link = || type_of(record.headers.as_refs().iter()) == LINK_TYPE.as_bytes();
        let data = record.value.as_deref().filter(|_| self.groups_by_target && is_link())?;
        link_target(data).map(|(_, stream)| stream.as_bytes())
    }
}

/// Returns the key as a group name, or its SHA-256 in hexadecimal if it is not a short text.
fn group(key: &[u8]) -> String {
    let fits = |text: &&str| text.len() <= ID_BYTES_MAX && !text.chars().any(char::is_control);
    if let Some(text) = std::str::from_utf8(key).ok().filter(fits) {
        return text.to_owned();
    }
    Sha256::digest(key).iter().fold(String::with_capacity(64), |mut text, byte| {
        write!(text, "{byte:02x}").expect("writing to a String cannot fail");
        text
    })
}

/// Whether a feed copied the message with these headers from `topic`. Clients cannot set the
/// header that names it.
pub fn is_copied_from(topic: &str, headers: &[Header]) -> bool {
    let source = headers.iter().rfind(|header| header.name == TOPIC);
    source.is_some_and(|header| header.value.as_deref() == Some(topic.as_bytes()))
}

/// Returns the event that a feed copied into a message. The position and time are 0 if the message
/// does not come from a feed.
pub fn event_of(key: Option<&[u8]>, body: Bytes, headers: &[Header]) -> Event {
    let text = |name: &str| header_text(headers, name);
    let offset = text(OFFSET).and_then(|text| text.parse::<u64>().ok());
    let position = offset.map_or(0, |offset| offset.saturating_add(1));
    let time_ms = text(TIMESTAMP).and_then(|text| text.parse().ok()).unwrap_or(0);
    let parts = headers.iter().map(|header| (header.name.clone(), header.value.clone()));
    Event { position, time_ms, ..Event::from_parts(key, Some(body), parts) }
}

fn header_text<'a>(headers: &'a [Header], name: &str) -> Option<&'a str> {
    let header = headers.iter().rfind(|header| header.name == name.as_bytes())?;
    std::str::from_utf8(header.value.as_deref()?).ok()
}

/// The source of a copied message, for protocols that hide reserved headers.
#[derive(Debug, Default)]
pub struct Origin {
    /// The event without its data, if the record is one.
    pub event: Option<Event>,
    /// Headers to deliver, the most useful first. Their names are not reserved, so a consumer can
    /// publish them again.
    pub headers: Vec<(&'static str, String)>,
}

impl Origin {
    /// Returns the origin of a message, which is empty unless a feed has copied it.
    pub fn of(key: Option<&[u8]>, stored: &[Header]) -> Self {
        if header_text(stored, TOPIC).is_none() {
            return Self::default();
        }
        let parts = stored.iter().map(|header| (&header.name[..], header.value.as_deref()));
        let event = (!type_of(parts).is_empty()).then(|| event_of(key, Bytes::new(), stored));
        let mut headers = Vec::new();
        if let Some(Event { content, revision, position, .. }) = &event {
            headers.extend([
                ("kontiki-event-type", content.event_type.clone()),
                ("kontiki-event-stream", content.stream.clone()),
                ("kontiki-event-id", content.id.clone()),
                ("kontiki-event-revision", revision.to_string()),
                ("kontiki-event-content-type", content.content_type.clone()),
            ]);
            // After a second copy, the offset is not the one in the store.
            if header_text(stored, EARLIER_TOPIC).is_none() {
                headers.push(("kontiki-event-position", position.to_string()));
            }
        }
        for (name, source) in [
            ("kontiki-source-tombstone", TOMBSTONE),
            ("kontiki-source-topic", TOPIC),
            ("kontiki-source-partition", PARTITION),
            ("kontiki-source-offset", OFFSET),
        ] {
            headers.extend(header_text(stored, source).map(|value| (name, value.to_owned())));
        }
        headers.retain(|(_, value)| !value.is_empty());
        Self { event, headers }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_base::batch::STORED_LIMITS;
    use kontiki_records::{BatchBuilder, Compression};

    use super::*;

    fn record(key: Option<&[u8]>, headers: &[Header]) -> Record {
        let mut builder = BatchBuilder::new(STORED_LIMITS);
        builder.push(1_234, key, Some(b"data"), headers).unwrap();
        let batch = builder.finish(Compression::None, None).unwrap();
        batch.records(&STORED_LIMITS).unwrap().next().unwrap().unwrap()
    }

    #[test]
    fn a_tombstone_differs_from_an_empty_value() {
        let marks = |value: Option<Bytes>| {
            let original = Record { value, ..record(Some(b"k"), &[]) };
            let message = Converter::new("t", 0).message(0, &original, &QueueSettings::default());
            let origin = Origin::of(None, &message.headers).headers;
            let is_exported = origin.contains(&("kontiki-source-tombstone", "true".to_owned()));
            (header_text(&message.headers, TOMBSTONE) == Some("true"), is_exported)
        };
        assert_eq!([marks(None), marks(Some(Bytes::new()))], [(true, true), (false, false)]);
    }

    #[test]
    fn a_message_converts_back_to_its_event() {
        let headers = [
            Header::new("kontiki.event.type", "Shipped"),
            Header::new("kontiki.event.revision", "3"),
        ];
        let record = record(Some(b"order-1"), &headers);
        let message = Converter::new("store", 0).message(41, &record, &QueueSettings::default());
        assert!(is_copied_from("store", &message.headers));
        assert!(!is_copied_from("other", &message.headers) && !is_copied_from("store", &headers));
        let event = event_of(message.key.as_deref(), message.body, &message.headers);
        assert_eq!((event.position, event.time_ms, event.revision), (42, 1_234, 3));
        assert_eq!(event.content, Event::from_record(record).content);
    }

    #[test]
    fn the_origin_has_a_position_only_for_an_event_copied_from_its_store() {
        let copy = |topic: &str, headers: &[Header]| {
            let original = record(Some(b"order-1"), headers);
            Converter::new(topic, 0).message(41, &original, &QueueSettings::default()).headers
        };
        let position = |stored: &[Header]| {
            let mut headers = Origin::of(Some(b"order-1"), stored).headers.into_iter();
            headers.find(|(name, _)| *name == "kontiki-event-position").map(|(_, value)| value)
        };
        let event = [Header::new("kontiki.event.type", "Shipped")];
        assert_eq!(position(&copy("store", &event)).as_deref(), Some("42"));
        assert_eq!(position(&copy("dead", &copy("store", &event))), None);
        assert_eq!(position(&copy("plain", &[])), None);
        assert!(Origin::of(None, &event).headers.is_empty());
    }

    #[test]
    fn a_reserved_event_type_alone_does_not_exempt_a_message_from_validation() {
        let to = QueueSettings { schema_subject: Some("s".into()), ..QueueSettings::default() };
        let is_exempt = |(stream, event_type): (&str, &'static str)| {
            let headers = [Header::new("kontiki.event.type", event_type)];
            let record = record(Some(stream.as_bytes()), &headers);
            let message = Converter::new("store", 0).message(0, &record, &to);
            message.headers.iter().any(|header| header.name == EXEMPT_HEADER)
        };
        let events =
            [("$$s", "$metadata"), ("s", "$metadata"), ("s", "$>"), ("s", "$streamDeleted")];
        assert_eq!(events.map(is_exempt), [true, false, false, false]);
    }

    #[test]
    fn the_group_is_the_key_if_it_fits_and_else_its_hash() {
        let fifo = QueueSettings { fifo: true, ..QueueSettings::default() };
        let group_of = |key: Option<&[u8]>, to: &QueueSettings| {
            Converter::new("orders", 2).message(0, &record(key, &[]), to).group
        };
        let longest = "k".repeat(ID_BYTES_MAX);
        assert_eq!(group_of(Some(longest.as_bytes()), &fifo), longest);
        assert_eq!([group_of(None, &fifo), group_of(Some(b""), &fifo)], ["orders/2"; 2]);
        let (one, other) = (format!("{longest}1"), format!("{longest}2"));
        let keys: [&[u8]; 3] = [one.as_bytes(), other.as_bytes(), &[0xff]];
        let hashes = keys.map(|key| group_of(Some(key), &fifo));
        assert!(hashes.iter().all(|hash| hash.len() == 64) && hashes[0] != hashes[1], "{hashes:?}");
        assert_eq!(group_of(Some(b"k"), &QueueSettings::default()), "");
    }

    #[test]
    fn a_record_is_recognized_in_every_topic_that_it_was_copied_from() {
        let [a, b, c] = ["a", "b", "c"].map(|topic| Converter::new(topic, 0));
        let copy = |from: &Converter, original: &Record| {
            record(None, &from.message(7, original, &QueueSettings::default()).headers)
        };
        let original = record(None, &[Header::new("kontiki.group", "old")]);
        let twice = copy(&b, &copy(&a, &original));
        assert!(!a.has_returned(&original));
        assert_eq!([&a, &b, &c].map(|topic| topic.has_returned(&twice)), [true, true, false]);
        let names: Vec<Bytes> = twice.headers.iter().map(|header| header.name).collect();
        assert_eq!(names, [EARLIER_TOPIC, TOPIC, PARTITION, OFFSET, TIMESTAMP]);
    }
}
