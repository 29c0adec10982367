//! Writes a valid message in Protobuf's standard JSON mapping.
//!
//! `Any` and `FieldMask` are written as ordinary messages. The forms that the encoder reverses have
//! unknown fields in one further member, and the others omit them.

use prost_reflect::{DynamicMessage, Kind, MapKey, MessageDescriptor, ReflectMessage, Value};

use super::encode::UNKNOWN_MEMBER;
use crate::binary::{JsonForm, Output, violation};
use crate::decimal::{self, Decimal};
use crate::error::Violation;

/// The seconds of the years 1 to 9999, which RFC 3339 can express.
const TIMESTAMP_SECONDS: std::ops::Range<i64> = -62_135_596_800..253_402_300_800;
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;

pub(super) fn convert(
    descriptor: &MessageDescriptor,
    bytes: &[u8],
    form: JsonForm,
) -> Result<String, Violation> {
    let message = DynamicMessage::decode(descriptor.clone(), bytes).map_err(violation)?;
    let mut json = Output::new(form);
    write_message(&mut json, &message)?;
    json.finish()
}

fn write_message(json: &mut Output, message: &DynamicMessage) -> Result<(), Violation> {
    let descriptor = message.descriptor();
    let mut well_known =
        descriptor.full_name().strip_prefix("google.protobuf.").unwrap_or_default();
    let mut unknown = Vec::new();
    if json.form.names_types() {
        message.unknown_fields().for_each(|field| field.encode(&mut unknown));
    }
    if !unknown.is_empty() {
        if matches!(well_known, "Struct" | "ListValue" | "Value") {
            return Err(violation(format_args!(
                "JSON cannot represent the unknown fields of a {well_known}; decode it in a client"
            )));
        }
        // Only the form of an ordinary message has room for them.
        well_known = "";
    }
    if let Some(text) = time(well_known, message) {
        json.string(&text);
        return Ok(());
    }
    let is_readable = json.form == JsonForm::Readable;
    if is_readable && let Some(number) = decimal_text(descriptor.full_name(), message) {
        json.raw(number);
        return Ok(());
    }
    let content = match well_known {
        "Value" => message.fields().next().map(|(field, _)| field),
        "Struct" | "ListValue" | "DoubleValue" | "FloatValue" | "Int64Value" | "UInt64Value"
        | "Int32Value" | "UInt32Value" | "BoolValue" | "StringValue" | "BytesValue" => {
            // A schema can redefine these names with an endless chain of default messages.
            descriptor.get_field(1).filter(|field| !field.supports_presence())
        }
        _ => None,
    };
    if let Some(field) = content {
        return write_value(json, &field.kind(), &message.get_field(&field));
    }
    json.raw('{');
    for (field, value) in message.fields() {
        json.key(field.json_name());
        write_value(json, &field.kind(), value)?;
    }
    if is_readable {
        for field in
            descriptor.fields().filter(|it| !it.supports_presence() && !message.has_field(it))
        {
            json.key(field.json_name());
            write_value(json, &field.kind(), &message.get_field(&field))?;
        }
    }
    for (extension, value) in message.extensions() {
        json.key(extension.json_name());
        write_value(json, &extension.kind(), value)?;
    }
    if !unknown.is_empty() {
        json.key(UNKNOWN_MEMBER);
        json.bytes(&unknown);
    }
    json.raw('}');
    Ok(())
}

/// The digits of Confluent's or Google's `Decimal`, if it is valid.
fn decimal_text(name: &str, message: &DynamicMessage) -> Option<String> {
    let field = |number| message.get_field_by_number(number);
    match name {
        "confluent.type.Decimal" => {
            decimal::text(field(1)?.as_bytes()?, field(3)?.as_i32()?.try_into().ok()?).ok()
        }
        "google.type.Decimal" => {
            let number = Decimal::parse(field(1)?.as_str()?).ok()?;
            Some(number.to_string())
        }
        _ => None,
    }
}

/// The text of a `Timestamp` or `Duration` that is in range.
fn time(well_known: &str, message: &DynamicMessage) -> Option<String> {
    if !matches!(well_known, "Timestamp" | "Duration") {
        return None;
    }
    let seconds = message.get_field_by_number(1)?.as_i64()?;
    let nanos = message.get_field_by_number(2)?.as_i32()?;
    if nanos.unsigned_abs() >= 1_000_000_000 {
        None
    } else if well_known == "Duration" {
        let duration = prost_types::Duration { seconds, nanos };
        (seconds.unsigned_abs() <= DURATION_SECONDS_MAX).then(|| duration.to_string())
    } else {
        let timestamp = prost_types::Timestamp { seconds, nanos };
        (TIMESTAMP_SECONDS.contains(&seconds) && nanos >= 0).then(|| timestamp.to_string())
    }
}

fn write_value(json: &mut Output, kind: &Kind, value: &Value) -> Result<(), Violation> {
    match value {
        Value::Bool(value) => json.raw(value),
        Value::I32(number) => json.raw(number),
        Value::U32(number) => json.raw(number),
        Value::I64(number) => json.exact_number(number),
        Value::U64(number) => json.exact_number(number),
        Value::F32(number) => json.float(*number),
        Value::F64(number) => json.float(*number),
        Value::String(text) => json.string(text),
        Value::Bytes(bytes) => json.bytes(bytes),
        Value::EnumNumber(number) => match kind.as_enum().and_then(|e| e.get_value(*number)) {
            Some(named) if named.full_name() == "google.protobuf.NULL_VALUE" => json.raw("null"),
            Some(named) => json.string(super::repair::original(named.name())),
            None => json.raw(number),
        },
        Value::Message(message) => write_message(json, message)?,
        Value::List(items) => {
            json.raw('[');
            for item in items {
                json.item();
                write_value(json, kind, item)?;
            }
            json.raw(']');
        }
        Value::Map(entries) => {
            let value_field = kind.as_message().and_then(|entry| entry.get_field(2));
            let kind = value_field.map_or(Kind::Bytes, |field| field.kind());
            let mut entries = Vec::from_iter(entries);
            entries.sort_by_key(|(key, _)| *key);
            json.raw('{');
            for (key, value) in entries {
                json.key(&key_text(key));
                write_value(json, &kind, value)?;
            }
            json.raw('}');
        }
    }
    json.check_size()
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}
