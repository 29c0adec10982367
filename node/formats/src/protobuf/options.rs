//! Prints options and their values. The undeclared options of a descriptor are left out.

use prost_reflect::{DynamicMessage, Kind, Value};

use super::names::Names;
use super::text::{Text, quoted};

/// One `name = value`, or one member of a message value.
pub(super) struct Assignment {
    pub(super) name: String,
    pub(super) value: Operand,
}

pub(super) enum Operand {
    Typed(Kind, Value),
    /// The source text of an undeclared option's value.
    Source(String),
}

/// The options of an element in `scope`. A repeated option is assigned once for each item.
pub(super) fn assignments(options: &DynamicMessage, names: &Names, scope: &str) -> Vec<Assignment> {
    let standard = options.fields().map(|(field, v)| (field.name().to_owned(), field.kind(), v));
    let custom = options.extensions().map(|(extension, value)| {
        let name = names.shortest(scope, extension.full_name(), extension.package_name());
        (format!("({name})"), extension.kind(), value)
    });
    let mut result = Vec::new();
    for (name, kind, value) in standard.chain(custom) {
        let values = items(&kind, value).unwrap_or_else(|| vec![value.clone()]);
        let assign =
            |value| Assignment { name: name.clone(), value: Operand::Typed(kind.clone(), value) };
        result.extend(values.into_iter().map(assign));
    }
    result
}

impl Assignment {
    pub(super) fn write(&self, text: &mut Text) {
        text.push(format_args!("{} = ", self.name));
        let (kind, value) = match &self.value {
            Operand::Typed(kind, value) => (kind, value),
            Operand::Source(source) => return text.push(source),
        };
        let number = value.as_f64().or(value.as_f32().map(f64::from));
        match number.filter(|number| number.is_infinite() && self.name != "default") {
            // The parser accepts `inf` only in defaults and inside message values.
            Some(number) => text.push(if number < 0.0 { "-1e999" } else { "1e999" }),
            None => write_value(text, kind, value),
        }
    }
}

/// The items of a list, or the entries of a map in the order of their keys.
fn items(kind: &Kind, value: &Value) -> Option<Vec<Value>> {
    if let Value::List(items) = value {
        return Some(items.clone());
    }
    let (descriptor, mut entries) = (kind.as_message()?, Vec::from_iter(value.as_map()?));
    entries.sort_by_key(|(key, _)| *key);
    let entries = entries.into_iter().map(|(key, value)| {
        let mut entry = DynamicMessage::new(descriptor.clone());
        entry.try_set_field_by_number(1, key.clone().into()).ok()?;
        entry.try_set_field_by_number(2, value.clone()).ok()?;
        Some(Value::Message(entry))
    });
    entries.collect()
}

fn write_value(text: &mut Text, kind: &Kind, value: &Value) {
    if text.is_full() {
        return;
    }
    match value {
        Value::Bool(value) => text.push(value),
        Value::I32(number) => text.push(number),
        Value::I64(number) => text.push(number),
        Value::U32(number) => text.push(number),
        Value::U64(number) => text.push(number),
        Value::F32(number) => text.push(format!("{number:?}").to_ascii_lowercase()),
        Value::F64(number) => text.push(format!("{number:?}").to_ascii_lowercase()),
        Value::String(string) => text.push(quoted(string.as_bytes())),
        Value::Bytes(bytes) => text.push(quoted(bytes)),
        // Of several aliases, the first is printed.
        Value::EnumNumber(number) => {
            let values = kind.as_enum().map(|body| &body.enum_descriptor_proto().value);
            match values.and_then(|values| values.iter().find(|v| v.number() == *number)) {
                Some(named) => text.push(named.name()),
                None => text.push(number),
            }
        }
        Value::Message(message) => write_message(text, message),
        Value::List(items) => text.list(['[', ']'], items, |t, item| write_value(t, kind, item)),
        Value::Map(_) => {
            write_value(text, kind, &Value::List(items(kind, value).unwrap_or_default()));
        }
    }
}

fn write_message(text: &mut Text, message: &DynamicMessage) {
    let fields = message.fields().map(|(field, value)| {
        let kind = field.kind();
        let group = kind.as_message().filter(|_| field.is_group());
        (group.map_or(field.name(), |group| group.name()).to_owned(), kind, value)
    });
    let extensions =
        message.extensions().map(|(e, v)| (format!("[{}]", e.full_name()), e.kind(), v));
    let members: Vec<_> = fields.chain(extensions).collect();
    text.list(['{', '}'], &members, |text, (name, kind, value)| {
        text.push(format_args!("{name}: "));
        write_value(text, kind, value);
    });
}
