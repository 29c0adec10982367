//! Decodes the keys and values that the filters of scans examine.

use std::sync::Arc;

use kontiki_base::NameFilter;
use kontiki_base::filters::YIELD_STEPS;
use kontiki_base::validator::{Decoded, Decoder, Headers, Undecodable};
use kontiki_formats::frame::{self, KEY_HEADER, VALUE_HEADER};

use crate::Schemas;
use crate::reading::{ReadFailure, StoredValue, ValueReader};

/// Larger keys and values are not decoded, because that would block the thread for too long.
pub const STORED_BYTES_MAX: usize = 1 << 20;
/// The largest result of decoding.
pub const DECODED_BYTES_MAX: usize = 16 << 20;
/// The cost of finding a schema, in steps of filter evaluation.
const LOOKUP_STEPS: u64 = 32;
/// Reading or writing this many bytes costs one step.
const STEP_BYTES: usize = 4;

/// Keys and values have separate readers, because each reader keeps one schema.
pub(crate) struct ScanDecoder {
    keys: ValueReader,
    values: ValueReader,
}

impl ScanDecoder {
    pub(crate) fn new(schemas: &Arc<Schemas>, source: &str, subjects: NameFilter) -> Self {
        let [keys, values] = [subjects.clone(), subjects].map(|subjects| {
            let mut reader = ValueReader::new(schemas, None, subjects, DECODED_BYTES_MAX);
            reader.set_source(source);
            reader.show_readable();
            reader
        });
        Self { keys, values }
    }
}

impl Decoder for ScanDecoder {
    fn key(&mut self, bytes: &[u8], headers: &dyn Headers, steps: &mut u64) -> Decoded {
        decode(&mut self.keys, "key", stored(bytes, headers, KEY_HEADER), steps)
    }

    fn value(&mut self, bytes: &[u8], headers: &dyn Headers, steps: &mut u64) -> Decoded {
        decode(&mut self.values, "value", stored(bytes, headers, VALUE_HEADER), steps)
    }
}

fn stored<'a>(bytes: &'a [u8], headers: &'a dyn Headers, id_header: &str) -> StoredValue<'a> {
    let mut schema_id = None;
    headers.visit(&mut |name, value| {
        if name == id_header {
            schema_id = Some(value);
        }
    });
    StoredValue { bytes, version: None, schema_id }
}

fn decode(
    reader: &mut ValueReader,
    part: &str,
    stored: StoredValue<'_>,
    steps: &mut u64,
) -> Decoded {
    if stored.schema_id.is_none() && frame::split(stored.bytes).is_none() {
        return Ok(None);
    }
    if stored.bytes.len() > STORED_BYTES_MAX {
        return Err(Undecodable);
    }
    *steps += LOOKUP_STEPS;
    match reader.decode(stored, part) {
        Ok(decoded) => Ok(decoded.map(|decoded| {
            *steps += ((stored.bytes.len() + decoded.json.len()) / STEP_BYTES) as u64;
            decoded.json.into_owned()
        })),
        Err(ReadFailure { unknown_schema: Some(key), .. }) => {
            *steps += LOOKUP_STEPS;
            // On the stored bytes, a negated filter would select more once a permission is revoked.
            if reader.is_registered(key, part) { Err(Undecodable) } else { Ok(None) }
        }
        Err(_) => {
            // The work before the failure is unknown.
            *steps += YIELD_STEPS;
            Err(Undecodable)
        }
    }
}
