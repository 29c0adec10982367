//! Converts the records, messages and events of one response within its size limit.

use bytes::Bytes;
use kontiki_broker::schemas::formats::frame::{KEY_HEADER, VALUE_HEADER};
use kontiki_broker::schemas::reading::{StoredValue, ValueReader};
use kontiki_proto::conversion::ERROR_HEADER;
use kontiki_proto::v1;

use crate::size;

/// The header in which a message can declare its version.
const VERSION_HEADER: &str = "version";
/// Bytes reserved in a response for the fields around its items.
const ENVELOPE_BYTES: usize = 1 << 10;
/// The task yields after converting this many bytes, so that it does not delay Raft's tasks.
const YIELD_BYTES: usize = 64 << 10;

/// The state of a conversion.
pub(crate) struct ItemConverter {
    reader: ValueReader,
    decodes_keys: bool,
    /// Whether the events that it converts are read from one stream.
    pub(super) is_stream: bool,
    bytes_max: usize,
    /// The size of the items in the current response.
    used: usize,
    since_yield: usize,
}

/// A record, message or event.
pub(super) trait Item: prost::Message + Clone {
    fn convert(&mut self, converter: &mut ItemConverter);
}

impl ItemConverter {
    pub(super) fn new(reader: ValueReader, decodes_keys: bool, bytes_max: usize) -> Self {
        let bytes_max = bytes_max.saturating_sub(ENVELOPE_BYTES);
        Self { reader, decodes_keys, is_stream: false, bytes_max, used: 0, since_yield: 0 }
    }

    pub(super) fn start_response(&mut self) {
        self.reader.refresh();
        self.used = 0;
    }

    /// Converts the items that fit into the response, and returns the others unchanged. The list
    /// is one of `lists` that share the response. The first item of a response always fits.
    pub(super) async fn fit<T: Item>(&mut self, items: &mut Vec<T>, lists: usize) -> Vec<T> {
        let share_end = self.used + self.bytes_max / lists.max(1);
        for index in 0..items.len() {
            let mut item = items[index].clone();
            item.convert(self);
            let bytes = size::of(&item);
            let end = if index == 0 { self.bytes_max } else { share_end.min(self.bytes_max) };
            if self.used > 0 && self.used + bytes > end {
                return items.split_off(index);
            }
            self.used += bytes;
            self.since_yield += bytes.max(size::of(&items[index]));
            items[index] = item;
            if self.since_yield >= YIELD_BYTES {
                self.since_yield = 0;
                tokio::task::yield_now().await;
            }
        }
        Vec::new()
    }

    fn convert_key(&mut self, key: Option<&mut Bytes>, headers: &mut Vec<v1::Header>) {
        let Some(key) = key.filter(|_| self.decodes_keys) else { return };
        let schema_id = last(headers, KEY_HEADER);
        if let Some(json) = self.reader.key(StoredValue { bytes: key, schema_id, version: None }) {
            *key = json.into();
            headers.retain(|header| header.name != KEY_HEADER);
        }
    }

    fn convert_value(&mut self, value: Option<&mut Bytes>, headers: &mut Vec<v1::Header>) {
        let Some(value) = value else { return };
        let (version, schema_id) = (last(headers, VERSION_HEADER), last(headers, VALUE_HEADER));
        match self.reader.value(StoredValue { bytes: value, version, schema_id }) {
            Ok(None) => {}
            Ok(Some(json)) => {
                *value = json.into();
                headers.retain(|header| header.name != VALUE_HEADER);
                let Some(version) = self.reader.version() else { return };
                for header in headers.iter_mut().filter(|header| header.name == VERSION_HEADER) {
                    header.value = Some(Bytes::copy_from_slice(version.as_bytes()));
                }
            }
            Err(reason) => {
                let name = ERROR_HEADER.to_owned();
                headers.push(v1::Header { name, value: Some(reason.into()) });
            }
        }
    }
}

fn last<'a>(headers: &'a [v1::Header], name: &str) -> Option<&'a [u8]> {
    headers.iter().rev().find(|header| header.name == name)?.value.as_deref()
}

impl Item for v1::Record {
    fn convert(&mut self, converter: &mut ItemConverter) {
        converter.convert_key(self.key.as_mut(), &mut self.headers);
        converter.convert_value(self.value.as_mut(), &mut self.headers);
    }
}

impl Item for v1::IncomingMessage {
    fn convert(&mut self, converter: &mut ItemConverter) {
        converter.convert_key(self.key.as_mut(), &mut self.headers);
        converter.convert_value(Some(&mut self.body), &mut self.headers);
    }
}

impl Item for v1::peek_response::Peeked {
    fn convert(&mut self, converter: &mut ItemConverter) {
        if let Some(message) = &mut self.message {
            message.convert(converter);
        }
    }
}

impl Item for v1::KeyedRecord {
    fn convert(&mut self, converter: &mut ItemConverter) {
        if let Some(record) = &mut self.record {
            record.convert(converter);
        }
    }
}

impl Item for v1::Event {
    fn convert(&mut self, converter: &mut ItemConverter) {
        // System events have no application schema.
        if self.r#type.starts_with('$') {
            return;
        }
        match converter.reader.value(StoredValue { bytes: &self.data, ..StoredValue::default() }) {
            Ok(None) => {}
            Ok(Some(json)) => {
                (self.data, self.content_type) = (json.into(), "application/json".to_owned());
            }
            Err(reason) => self.convert_error = reason,
        }
    }
}
