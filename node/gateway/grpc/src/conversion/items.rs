//! Converts the records, messages and events of one response within its size limit.

use std::mem::replace;

use bytes::Bytes;
use kontiki_broker::schemas::formats::frame::{KEY_HEADER, VALUE_HEADER, VERSION_HEADER};
use kontiki_broker::schemas::reading::{ReadFailure, StoredValue, ValueReader};
use kontiki_broker::{Error, Session};
use kontiki_proto::conversion::ERROR_HEADER;
use kontiki_proto::v1;

use super::barriers::Barriers;
use crate::size;

/// Bytes reserved in a response for the fields around its items.
const ENVELOPE_BYTES: usize = 1 << 10;
/// The task yields after converting this many bytes, so that it does not delay Raft's tasks.
const YIELD_BYTES: usize = 64 << 10;
/// It also yields after this many items, however small they are.
const YIELD_ITEMS: usize = 64;

/// The state of a conversion.
pub(crate) struct ItemConverter {
    session: Session,
    reader: ValueReader,
    decodes_keys: bool,
    /// Whether the events that it converts are read from one stream.
    pub(super) is_stream: bool,
    bytes_max: usize,
    /// The size of the items in the current response.
    used: usize,
    since_yield: usize,
    /// Whether the reader has been refreshed for the current response.
    is_refreshed: bool,
    barriers: Barriers,
}

/// A record, message or event.
pub(super) trait Item: prost::Message + Clone {
    /// Converts the item, or returns the reason why its value is unchanged.
    fn convert(&mut self, converter: &mut ItemConverter) -> Result<(), ReadFailure>;

    /// Sets the reason why the value is unchanged, and removes any that the sender has stored.
    fn set_error(&mut self, reason: Option<String>);
}

impl ItemConverter {
    pub(super) fn new(
        session: Session,
        reader: ValueReader,
        decodes_keys: bool,
        bytes_max: usize,
    ) -> Self {
        Self {
            session,
            reader,
            decodes_keys,
            is_stream: false,
            bytes_max: bytes_max.saturating_sub(ENVELOPE_BYTES),
            used: 0,
            since_yield: 0,
            is_refreshed: false,
            barriers: Barriers::default(),
        }
    }

    pub(super) fn set_source(&mut self, name: &str) {
        self.reader.set_source(name);
    }

    pub(super) fn start_response(&mut self) {
        (self.used, self.is_refreshed) = (0, false);
        self.barriers.start_response();
    }

    /// Converts the items that fit into the response, and returns the others unchanged. The list
    /// is one of `lists` that share the response. The first item of a response always fits. After
    /// an error, `items` still has all items.
    pub(super) async fn fit<T: Item>(
        &mut self,
        items: &mut Vec<T>,
        lists: usize,
    ) -> Result<Vec<T>, Error> {
        if !items.is_empty() && !replace(&mut self.is_refreshed, true) {
            self.session.refresh_value_reader(&mut self.reader, false).await?;
        }
        let share_end = self.used + self.bytes_max / lists.max(1);
        for index in 0..items.len() {
            let (mut item, mut error) = self.convert(&items[index]);
            let unknown = error.as_ref().and_then(|error| error.unknown_schema);
            if unknown.is_some_and(|schema| self.barriers.should_retry(schema)) {
                self.session.refresh_value_reader(&mut self.reader, true).await?;
                (item, error) = self.convert(&items[index]);
            }
            // The size of a failed item says nothing about the work that it took.
            let work_min = if error.is_some() { YIELD_BYTES } else { YIELD_BYTES / YIELD_ITEMS };
            item.set_error(error.map(|error| error.reason));
            let bytes = size::of(&item);
            self.since_yield += bytes.max(size::of(&items[index])).max(work_min);
            if self.since_yield >= YIELD_BYTES {
                self.since_yield = 0;
                tokio::task::yield_now().await;
            }
            let end = if index == 0 { self.bytes_max } else { share_end.min(self.bytes_max) };
            if self.used > 0 && self.used + bytes > end {
                return Ok(items.split_off(index));
            }
            self.used += bytes;
            items[index] = item;
        }
        Ok(Vec::new())
    }

    /// Returns the converted item, or one with the stored value and the reason.
    fn convert<T: Item>(&mut self, stored: &T) -> (T, Option<ReadFailure>) {
        let mut item = stored.clone();
        let error = item.convert(self).err();
        let (before, after, max) = (size::of(stored), size::of(&item), self.bytes_max);
        // A client cannot advance past a response that is too large for it.
        if after > max.max(before) && before <= max + ENVELOPE_BYTES {
            let too_large = || {
                format!(
                    "the result has {after} bytes with its key and headers, more than {max}: \
                     raise grpc.answer_bytes_max"
                )
            };
            return (stored.clone(), Some(error.unwrap_or_else(|| too_large().into())));
        }
        (item, error)
    }

    fn convert_key(&mut self, key: Option<&mut Bytes>, headers: &mut Vec<v1::Header>) {
        let Some(key) = key.filter(|_| self.decodes_keys) else { return };
        let schema_id = last(headers, KEY_HEADER);
        if let Some(json) = self.reader.key(StoredValue { bytes: key, schema_id, version: None }) {
            *key = json.into();
            headers.retain(|header| header.name != KEY_HEADER);
        }
    }

    fn convert_value(
        &mut self,
        value: Option<&mut Bytes>,
        headers: &mut Vec<v1::Header>,
    ) -> Result<(), ReadFailure> {
        let Some(value) = value else { return Ok(()) };
        let (version, schema_id) = (last(headers, VERSION_HEADER), last(headers, VALUE_HEADER));
        let stored = StoredValue { bytes: value, version, schema_id };
        let Some(json) = self.reader.value(stored)? else { return Ok(()) };
        *value = json.into();
        headers.retain(|header| header.name != VALUE_HEADER);
        let Some(version) = self.reader.version() else { return Ok(()) };
        for header in headers.iter_mut().filter(|header| header.name == VERSION_HEADER) {
            header.value = Some(Bytes::copy_from_slice(version.as_bytes()));
        }
        Ok(())
    }
}

fn last<'a>(headers: &'a [v1::Header], name: &str) -> Option<&'a [u8]> {
    headers.iter().rev().find(|header| header.name == name)?.value.as_deref()
}

fn set_error_header(headers: &mut Vec<v1::Header>, reason: Option<String>) {
    headers.retain(|header| header.name != ERROR_HEADER);
    if let Some(reason) = reason {
        headers.push(v1::Header { name: ERROR_HEADER.to_owned(), value: Some(reason.into()) });
    }
}

impl Item for v1::Record {
    fn convert(&mut self, converter: &mut ItemConverter) -> Result<(), ReadFailure> {
        converter.convert_key(self.key.as_mut(), &mut self.headers);
        converter.convert_value(self.value.as_mut(), &mut self.headers)
    }

    fn set_error(&mut self, reason: Option<String>) {
        set_error_header(&mut self.headers, reason);
    }
}

impl Item for v1::IncomingMessage {
    fn convert(&mut self, converter: &mut ItemConverter) -> Result<(), ReadFailure> {
        converter.convert_key(self.key.as_mut(), &mut self.headers);
        converter.convert_value(Some(&mut self.body), &mut self.headers)
    }

    fn set_error(&mut self, reason: Option<String>) {
        set_error_header(&mut self.headers, reason);
    }
}

impl Item for v1::peek_response::Peeked {
    fn convert(&mut self, converter: &mut ItemConverter) -> Result<(), ReadFailure> {
        self.message.as_mut().map_or(Ok(()), |message| message.convert(converter))
    }

    fn set_error(&mut self, reason: Option<String>) {
        if let Some(message) = &mut self.message {
            message.set_error(reason);
        }
    }
}

impl Item for v1::KeyedRecord {
    fn convert(&mut self, converter: &mut ItemConverter) -> Result<(), ReadFailure> {
        self.record.as_mut().map_or(Ok(()), |record| record.convert(converter))
    }

    fn set_error(&mut self, reason: Option<String>) {
        if let Some(record) = &mut self.record {
            record.set_error(reason);
        }
    }
}

impl Item for v1::Event {
    fn convert(&mut self, converter: &mut ItemConverter) -> Result<(), ReadFailure> {
        // System events have no application schema, and placeholders no data.
        if self.r#type.starts_with('$') || self.removal != 0 {
            return Ok(());
        }
        let stored = StoredValue { bytes: &self.data, ..StoredValue::default() };
        if let Some(json) = converter.reader.value(stored)? {
            (self.data, self.content_type) = (json.into(), "application/json".to_owned());
        }
        Ok(())
    }

    fn set_error(&mut self, reason: Option<String>) {
        self.convert_error = reason.unwrap_or_default();
    }
}
