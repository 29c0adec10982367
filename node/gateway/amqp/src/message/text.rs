//! Converts typed header values to text. The format must not change: a stored header gets its
//! original type back only if its text matches this conversion.

use amq_protocol::types::{AMQPValue, DecimalValue};
use bytes::Bytes;

/// Returns the stored form of a header table value: strings and bytes unchanged, void as `None`,
/// and everything else as JSON.
pub fn header_text(value: &AMQPValue) -> Option<Bytes> {
    if let AMQPValue::LongString(text) = value {
        return Some(Bytes::copy_from_slice(text.as_bytes()));
    }
    if let AMQPValue::ByteArray(bytes) = value {
        return Some(Bytes::copy_from_slice(bytes.as_slice()));
    }
    (*value != AMQPValue::Void).then(|| json(value).into())
}

fn json(value: &AMQPValue) -> String {
    match value {
        AMQPValue::Boolean(value) => value.to_string(),
        AMQPValue::ShortShortInt(value) => value.to_string(),
        AMQPValue::ShortShortUInt(value) => value.to_string(),
        AMQPValue::ShortInt(value) => value.to_string(),
        AMQPValue::ShortUInt(value) => value.to_string(),
        AMQPValue::LongInt(value) => value.to_string(),
        AMQPValue::LongUInt(value) => value.to_string(),
        AMQPValue::LongLongInt(value) => value.to_string(),
        AMQPValue::Timestamp(value) => value.to_string(),
        AMQPValue::Float(value) => format!("{value:?}"),
        AMQPValue::Double(value) => format!("{value:?}"),
        AMQPValue::DecimalValue(DecimalValue { scale, value }) => {
            format!("{}e-{scale}", value.cast_signed())
        }
        AMQPValue::ShortString(text) => quoted(text.as_str().as_bytes()),
        AMQPValue::LongString(text) => quoted(text.as_bytes()),
        AMQPValue::ByteArray(bytes) => quoted(bytes.as_slice()),
        AMQPValue::FieldArray(array) => {
            format!("[{}]", array.as_slice().iter().map(json).collect::<Vec<_>>().join(","))
        }
        AMQPValue::FieldTable(table) => {
            let entries = table.into_iter().map(|(name, value)| {
                format!("{}:{}", quoted(name.as_str().as_bytes()), json(value))
            });
            format!("{{{}}}", entries.collect::<Vec<_>>().join(","))
        }
        AMQPValue::Void => "null".to_owned(),
    }
}

fn quoted(text: &[u8]) -> String {
    serde_json::Value::from(String::from_utf8_lossy(text)).to_string()
}
