//! Events, their limits, and their encoding as records.

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_base::headers::properties::{self, CORRELATION_ID};
use kontiki_base::trace::{TRACEPARENT, TRACESTATE, TRACESTATE_BYTES_MAX, TraceContext};
use kontiki_records::{BatchBuilder, Record};
use kontiki_state::partition::events::IdDigest;
use minicbor::{Decode, Encode};
use sha2::{Digest as _, Sha256};

use crate::{correlation, trace};

/// Maximum length of a stream name, in bytes. Its metadata stream's name is two bytes longer.
pub const STREAM_BYTES_MAX: usize = 512;
/// Maximum length of an event id or a content type, in bytes.
pub const ID_BYTES_MAX: usize = 128;
/// Maximum length of an event type or a tag, in bytes.
pub const NAME_BYTES_MAX: usize = 255;
/// Maximum number of tags of an event.
pub const TAGS_MAX: usize = 16;

/// The content type of an event that sets none.
pub const JSON: &str = "application/json";
/// The prefix of the stream that holds another stream's metadata.
pub const METADATA_PREFIX: &str = "$$";
/// The type of the events that change a stream's metadata. The newest one applies.
pub const METADATA_TYPE: &str = "$metadata";
/// The type of the last event of a permanently deleted stream.
pub const TOMBSTONE_TYPE: &str = "$streamDeleted";
/// The type of the events that take the place of those in a skipped batch.
pub const LOST_TYPE: &str = "$lost";
/// The type of KurrentDB's link events, whose data names another event.
pub const LINK_TYPE: &str = "$>";

/// The header that holds an event's id.
pub const ID: &[u8] = b"kontiki.event.id";
const TYPE: &[u8] = b"kontiki.event.type";
const REVISION: &[u8] = b"kontiki.event.revision";
const CONTENT_TYPE: &[u8] = b"kontiki.event.content-type";
const METADATA: &[u8] = b"kontiki.event.metadata";
const TAG: &[u8] = b"kontiki.event.tag";

/// The fields of an event that its writer sets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct NewEvent {
    /// The stream's name.
    #[n(0)]
    pub stream: String,
    /// Unique within the stream. If it is empty, an append generates a UUID.
    #[n(1)]
    pub id: String,
    /// The event's type.
    #[n(2)]
    pub event_type: String,
    /// The event's content.
    #[cbor(n(3), with = "cbor_bytes")]
    pub data: Bytes,
    /// Application data about the event.
    #[cbor(n(4), with = "cbor_bytes")]
    pub metadata: Bytes,
    /// The media type of `data`; empty means [`JSON`].
    #[n(5)]
    pub content_type: String,
    /// The tags.
    #[n(6)]
    pub tags: Vec<String>,
}

/// A stored event.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Event {
    /// The fields that the writer set.
    #[n(0)]
    pub content: NewEvent,
    /// The number of the event in its stream, from 0.
    #[n(1)]
    pub revision: u64,
    /// The record's offset plus one.
    #[n(2)]
    pub position: u64,
    /// Append time, in milliseconds since 1970.
    #[n(3)]
    pub time_ms: i64,
}

/// Whether an event changes or deletes a stream.
pub fn is_system(stream: &[u8], event_type: &[u8]) -> bool {
    stream.starts_with(METADATA_PREFIX.as_bytes()) || event_type == TOMBSTONE_TYPE.as_bytes()
}

/// Whether an event is exempt from `schema_subject`, because its data is not the application's.
pub fn is_schema_exempt(stream: &[u8], event_type: &[u8], data: &[u8]) -> bool {
    match str::from_utf8(event_type) {
        Ok(METADATA_TYPE) => stream.starts_with(METADATA_PREFIX.as_bytes()),
        Ok(LINK_TYPE) => link_target(data).is_some(),
        // Appends refuse this type, so only a deletion writes it.
        Ok(TOMBSTONE_TYPE) => data.is_empty(),
        Ok(_) | Err(_) => false,
    }
}

/// Returns the revision and the stream that a link's data names, as `revision@stream`.
pub fn link_target(data: &[u8]) -> Option<(u64, &str)> {
    let (revision, stream) = str::from_utf8(data).ok()?.split_once('@')?;
    let own = stream.strip_prefix(METADATA_PREFIX).unwrap_or(stream);
    let is_name = (1..=STREAM_BYTES_MAX).contains(&own.len()) && !own.contains(char::is_control);
    is_name.then_some((revision.parse().ok()?, stream))
}

/// Returns the event type in a record's headers, without decoding the other fields.
pub fn type_of<'a>(headers: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>) -> &'a [u8] {
    headers.into_iter().find(|(name, _)| *name == TYPE).and_then(|(_, it)| it).unwrap_or_default()
}

impl NewEvent {
    /// Returns the key of the event's id in the index.
    pub fn id_digest(&self) -> IdDigest {
        let hasher = Sha256::new().chain_update(&self.stream).chain_update([0]);
        let digest = hasher.chain_update(&self.id).finalize();
        std::array::from_fn(|index| digest[index])
    }

    /// Returns the checksum that tells a retry from a reused id. It omits the metadata, which often
    /// differs between attempts.
    pub(crate) fn fingerprint(&self) -> u32 {
        crc32c::crc32c_append(crc32c::crc32c(self.event_type.as_bytes()), &self.data)
    }

    /// Returns an upper bound on the size of the event's record.
    pub fn record_bytes(&self) -> usize {
        // The lengths and numbers of a record, and those of a header.
        const RECORD: usize = 32;
        const HEADER: usize = 6;
        // Both trace headers, without the value of `tracestate`.
        const TRACE: usize = 96;
        let header = |(name, value): (&[u8], Option<&[u8]>)| {
            HEADER + name.len() + value.map_or(0, <[u8]>::len)
        };
        let correlation_id: &[u8] = match correlation::may_have_id(&self.metadata) {
            true => &self.metadata[..self.metadata.len().min(properties::BYTES_MAX)],
            false => &[],
        };
        let headers: usize = self.headers(&[0; 20], None, correlation_id).map(header).sum();
        let trace_headers = match trace::may_have_context(&self.metadata) {
            true => TRACE + self.metadata.len().min(TRACESTATE_BYTES_MAX),
            false => 0,
        };
        RECORD + self.stream.len() + self.data.len() + headers + trace_headers
    }

    /// Adds the event's record to a batch. A trace context and a correlation id in the metadata
    /// also become ordinary headers, where the consumers of other protocols look for them.
    pub(crate) fn push_to(
        &self,
        batch: &mut BatchBuilder,
        revision: u64,
        time_ms: i64,
    ) -> Result<(), Error> {
        let mut digits = itoa::Buffer::new();
        let context = trace::context(&self.metadata);
        let correlation_id = correlation::id(&self.metadata).unwrap_or_default();
        let revision = digits.format(revision).as_bytes();
        let headers = self.headers(revision, context.as_ref(), correlation_id.as_bytes());
        batch.push_with(time_ms, Some(self.stream.as_bytes()), Some(&self.data), headers)?;
        Ok(())
    }

    fn headers<'a>(
        &'a self,
        revision: &'a [u8],
        context: Option<&'a TraceContext>,
        correlation_id: &'a [u8],
    ) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone {
        let content_type = if self.content_type == JSON { "" } else { &self.content_type };
        let fields = [
            (TYPE, self.event_type.as_bytes()),
            (ID, self.id.as_bytes()),
            (REVISION, revision),
            (CONTENT_TYPE, content_type.as_bytes()),
            (METADATA, &self.metadata[..]),
            (TRACEPARENT.as_bytes(), context.map_or("", TraceContext::parent).as_bytes()),
            (TRACESTATE.as_bytes(), context.map_or("", TraceContext::state).as_bytes()),
            (CORRELATION_ID.as_bytes(), correlation_id),
        ];
        let tags = self.tags.iter().map(|tag| (TAG, tag.as_bytes()));
        let set = fields.into_iter().filter(|(_, value)| !value.is_empty());
        set.chain(tags).map(|(name, value)| (name, Some(value)))
    }
}

impl Event {
    /// Decodes a record of an event store.
    pub fn from_record(record: Record) -> Self {
        let position = record.offset.cast_unsigned() + 1;
        let headers = record.headers.iter().map(|header| (header.name, header.value));
        let event = Self::from_parts(record.key.as_deref(), record.value, headers);
        Self { position, time_ms: record.timestamp, ..event }
    }

    /// Decodes the key, value and headers of a record, or of a message that was copied from one.
    /// The position and time are 0, and the content type is never empty.
    pub fn from_parts(
        key: Option<&[u8]>,
        value: Option<Bytes>,
        headers: impl IntoIterator<Item = (Bytes, Option<Bytes>)>,
    ) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let (stream, data) = (text(key.unwrap_or_default()), value.unwrap_or_default());
        let (mut content, mut revision) = (NewEvent { stream, data, ..NewEvent::default() }, 0);
        for (name, value) in headers {
            let value = value.unwrap_or_default();
            match &name[..] {
                ID => content.id = text(&value),
                TYPE => content.event_type = text(&value),
                REVISION => revision = String::from_utf8_lossy(&value).parse().unwrap_or(0),
                CONTENT_TYPE => content.content_type = text(&value),
                METADATA => content.metadata = value,
                TAG => content.tags.push(text(&value)),
                _ => {}
            }
        }
        if content.content_type.is_empty() {
            JSON.clone_into(&mut content.content_type);
        }
        Self { content, revision, position: 0, time_ms: 0 }
    }
}

mod cbor_bytes {
    use bytes::Bytes;
    use minicbor::encode::Write;
    use minicbor::{Decoder, Encoder};

    pub(super) fn encode<C, W: Write>(
        bytes: &Bytes,
        encoder: &mut Encoder<W>,
        _: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        encoder.bytes(bytes).map(drop)
    }

    pub(super) fn decode<C>(
        decoder: &mut Decoder<'_>,
        _: &mut C,
    ) -> Result<Bytes, minicbor::decode::Error> {
        decoder.bytes().map(Bytes::copy_from_slice)
    }
}
