//! Converts argument tables to and from JSON, the form in which they are stored, compared and
//! exported. Integers of all widths compare equal, as in RabbitMQ's equivalence check.

use amq_protocol::types::{AMQPValue, FieldTable, ShortString};
use serde_json::{Map, Value};

/// Arguments by name.
pub type Arguments = Map<String, Value>;

/// Converts a field table to JSON.
pub fn arguments(table: &FieldTable) -> Arguments {
    table.inner().iter().map(|(name, value)| (name.to_string(), json(value))).collect()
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
