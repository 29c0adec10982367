//! Converts argument tables to and from JSON, the form in which they are stored, compared and
//! exported. Integers of all widths compare equal, as in RabbitMQ's equivalence check.

use std::collections::BTreeMap;

use amq_protocol::types::{AMQPValue, ByteArray, FieldTable, LongString, ShortString};
use serde_json::{Map, Value};

use super::AmqpError;

/// Arguments by name.
pub type Arguments = Map<String, Value>;

/// Converts a field table to JSON. Bytes that are not UTF-8 are replaced.
pub fn arguments(table: &FieldTable) -> Arguments {
    table.inner().iter().map(|(name, value)| (name.to_string(), json(value))).collect()
}

/// Returns the strings and byte arrays of a table that are not UTF-8, which JSON cannot hold.
///
/// # Errors
/// Reply code 406 if such a value is in an array or a nested table, which are compared as JSON.
pub(crate) fn binary_values(table: &FieldTable) -> Result<BTreeMap<String, Vec<u8>>, AmqpError> {
    let mut values = BTreeMap::new();
    for (name, value) in table.inner() {
        if let Some(bytes) = as_binary(value) {
            values.insert(name.to_string(), bytes.to_vec());
        } else if contains_binary(value) {
            let reason = format!(
                "argument '{name}' has a nested value that is not UTF-8: send it as text, or as \
                 an argument of its own"
            );
            return Err(AmqpError::new(AmqpError::PRECONDITION_FAILED, reason));
        }
    }
    Ok(values)
}

fn as_binary(value: &AMQPValue) -> Option<&[u8]> {
    let string = value.as_long_string().map(LongString::as_bytes);
    let bytes = string.or_else(|| value.as_byte_array().map(ByteArray::as_slice));
    bytes.filter(|bytes| str::from_utf8(bytes).is_err())
}

fn contains_binary(value: &AMQPValue) -> bool {
    as_binary(value).is_some()
        || value.as_array().is_some_and(|array| array.as_slice().iter().any(contains_binary))
        || value.as_field_table().is_some_and(|table| table.inner().values().any(contains_binary))
}

/// Converts JSON to a field table, skipping names that exceed the short string limit.
pub fn table(arguments: &Arguments) -> FieldTable {
    let mut table = FieldTable::default();
    for (name, value) in arguments {
        if let Ok(name) = ShortString::try_new(name) {
            table.insert(name, field(value));
        }
    }
    table
}

/// Formats a value for a header or setting: strings unquoted, everything else as JSON.
pub(super) fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn json(value: &AMQPValue) -> Value {
    match value {
        AMQPValue::Boolean(value) => (*value).into(),
        AMQPValue::ShortShortInt(number) => (*number).into(),
        AMQPValue::ShortShortUInt(number) => (*number).into(),
        AMQPValue::ShortInt(number) => (*number).into(),
        AMQPValue::ShortUInt(number) => (*number).into(),
        AMQPValue::LongInt(number) => (*number).into(),
        AMQPValue::LongUInt(number) => (*number).into(),
        AMQPValue::LongLongInt(number) => (*number).into(),
        AMQPValue::Timestamp(number) => (*number).into(),
        AMQPValue::Double(number) => (*number).into(),
        // Convert through the decimal text, so that 0.1 stays 0.1.
        AMQPValue::Float(number) => number.to_string().parse::<f64>().ok().into(),
        AMQPValue::DecimalValue(decimal) => {
            (f64::from(decimal.value) / 10_f64.powi(decimal.scale.into())).into()
        }
        AMQPValue::ShortString(text) => text.as_str().into(),
        AMQPValue::LongString(text) => String::from_utf8_lossy(text.as_bytes()).into(),
        AMQPValue::ByteArray(bytes) => String::from_utf8_lossy(bytes.as_slice()).into(),
        AMQPValue::FieldArray(values) => values.as_slice().iter().map(json).collect(),
        AMQPValue::FieldTable(table) => arguments(table).into(),
        AMQPValue::Void => Value::Null,
    }
}

fn field(value: &Value) -> AMQPValue {
    match value {
        Value::Null => AMQPValue::Void,
        Value::Bool(value) => AMQPValue::Boolean(*value),
        Value::Number(number) => match number.as_i64() {
            Some(integer) => AMQPValue::LongLongInt(integer),
            None => AMQPValue::Double(number.as_f64().unwrap_or_default()),
        },
        Value::String(text) => AMQPValue::LongString(text.as_str().into()),
        Value::Array(values) => {
            AMQPValue::FieldArray(values.iter().map(field).collect::<Vec<_>>().into())
        }
        Value::Object(arguments) => AMQPValue::FieldTable(table(arguments)),
    }
}
