//! Builds a message from JSON; the reverse of `json`. Fields may also have their declared names.

use std::collections::HashMap;

use prost::Message as _;
use prost_reflect::{
    DynamicMessage, EnumDescriptor, FileDescriptor, Kind, MapKey, MessageDescriptor, Value,
};

use super::repair::original;
use crate::binary::{deeper, violation, within, write_zigzag};
use crate::error::Violation;
use crate::source::{Item, Source};
use crate::value::Token;

/// The member of the outermost object that names its message, as in the JSON of an `Any`.
pub(super) const TYPE_MEMBER: &str = "@type";
/// The member with the fields that the schema lacks, in their wire format as base64.
pub(super) const UNKNOWN_MEMBER: &str = "@unknown";

/// Returns the message indexes of Confluent's frame, and the message after them.
pub(super) fn write(
    file: &FileDescriptor,
    name: Option<&str>,
    source: &Source,
) -> Result<Vec<u8>, Violation> {
    let root = source.root();
    let members = root.is_object().then(|| root.members()).transpose()?;
    let declared = members.and_then(|mut members| members.remove(TYPE_MEMBER));
    let declared = declared.map(Item::string).transpose().map_err(|it| within(TYPE_MEMBER, it))?;
    let descriptor = select(file, name.or(declared))?;
    if declared.is_some() && select(file, declared)? != descriptor {
        let expected = violation(format_args!("expected {:?}", descriptor.full_name()));
        return Err(within(TYPE_MEMBER, expected));
    }
    // A path alternates between a field number of the file's descriptor and an index.
    let indexes: Vec<i32> = descriptor.path().iter().skip(1).step_by(2).copied().collect();
    let mut bytes = Vec::new();
    if indexes != [0] {
        write_zigzag(&mut bytes, indexes.len() as i64);
    }
    for index in indexes {
        write_zigzag(&mut bytes, index.into());
    }
    message(&descriptor, root, 0)?.encode(&mut bytes).map_err(violation)?;
    Ok(bytes)
}

fn select(file: &FileDescriptor, name: Option<&str>) -> Result<MessageDescriptor, Violation> {
    let Some(name) = name else {
        return file.messages().next().ok_or_else(|| violation("the schema has no message"));
    };
    let find = |name: &str| {
        file.parent_pool().get_message_by_name(name).filter(|it| it.parent_file() == *file)
    };
    find(name).or_else(|| find(&format!("{}.{name}", file.package_name()))).ok_or_else(|| {
        let names: Vec<_> = file.messages().map(|it| it.name().to_owned()).collect();
        violation(format_args!("the schema has no message {name:?}; it has {}", names.join(", ")))
    })
}

fn message(
    descriptor: &MessageDescriptor,
    item: Item<'_>,
    depth: usize,
) -> Result<DynamicMessage, Violation> {
    let (depth, mut message) = (deeper(depth)?, DynamicMessage::new(descriptor.clone()));
    if let Some(fields) = well_known(descriptor, item, depth)? {
        for (number, value) in fields {
            message.try_set_field_by_number(number, value).map_err(|_| redefined())?;
        }
        return Ok(message);
    }
    let is_field = |name: &str| depth > 1 || name != TYPE_MEMBER;
    for (name, member) in item.members()?.into_iter().filter(|(name, _)| is_field(name)) {
        set(&mut message, descriptor, (name, member), depth).map_err(|it| within(name, it))?;
    }
    Ok(message)
}

fn redefined() -> Violation {
    violation("the schema changes the fields of a well-known type")
}

fn set(
    message: &mut DynamicMessage,
    descriptor: &MessageDescriptor,
    (name, item): (&str, Item<'_>),
    depth: usize,
) -> Result<(), Violation> {
    let field =
        descriptor.get_field_by_json_name(name).or_else(|| descriptor.get_field_by_name(name));
    let Some(field) = field else {
        if name == UNKNOWN_MEMBER {
            // A later version of the schema may declare these fields.
            return message.merge(&item.wire_fields()?[..]).map_err(violation);
        }
        let extension = descriptor.get_extension_by_json_name(name);
        let extension = extension.ok_or_else(|| violation("the schema has no such field"))?;
        if !item.is_null() {
            let value =
                values(&extension.kind(), extension.is_list(), extension.is_map(), item, depth)?;
            message.set_extension(&extension, value);
        }
        return Ok(());
    };
    let kind = field.kind();
    let holds_null = kind.as_message().is_some_and(|it| it.full_name() == "google.protobuf.Value")
        || kind.as_enum().is_some_and(is_null_value);
    if item.is_null() && (field.is_list() || !holds_null) {
        return Ok(());
    }
    let oneof = field.containing_oneof();
    if message.has_field(&field)
        || oneof.is_some_and(|it| it.fields().any(|other| message.has_field(&other)))
    {
        return Err(violation("this field, or another one of its oneof, is already set"));
    }
    let value = values(&kind, field.is_list(), field.is_map(), item, depth)?;
    message.try_set_field(&field, value).map_err(|_| redefined())
}

/// Returns the fields, by number, of a type that has its own JSON form.
fn well_known(
    descriptor: &MessageDescriptor,
    item: Item<'_>,
    depth: usize,
) -> Result<Option<Vec<(u32, Value)>>, Violation> {
    let only = |number: u32| {
        let field = descriptor.get_field(number).ok_or_else(redefined)?;
        values(&field.kind(), field.is_list(), field.is_map(), item, depth)
            .map(|it| vec![(number, it)])
    };
    let time = |seconds, nanos| vec![(1, Value::I64(seconds)), (2, Value::I32(nanos))];
    Ok(Some(match (descriptor.package_name(), descriptor.name()) {
        _ if descriptor.parent_message().is_some() => return Ok(None),
        ("google.protobuf", "Struct" | "ListValue") => only(1)?,
        ("google.protobuf", "Value") => only(match item.token() {
            Token::Null => 1,
            Token::Number(_) => 2,
            Token::String { .. } => 3,
            Token::Bool(_) => 4,
            Token::Object { .. } => 5,
            Token::Array { .. } => 6,
        })?,
        _ if item.is_object() => return Ok(None),
        ("google.protobuf", "Timestamp") => {
            let parsed = item.string()?.parse::<prost_types::Timestamp>();
            let at =
                parsed.map_err(|_| violation("expected a time such as 2030-01-31T12:00:00Z"))?;
            time(at.seconds, at.nanos)
        }
        ("google.protobuf", "Duration") => {
            let parsed = item.string()?.parse::<prost_types::Duration>();
            let span = parsed.map_err(|_| violation("expected a duration such as 1.5s"))?;
            time(span.seconds, span.nanos)
        }
        ("google.protobuf", name) if name.ends_with("Value") && descriptor.fields().len() == 1 => {
            only(1)?
        }
        ("google.type", "Decimal") => vec![(1, Value::String(item.decimal(None)?.to_string()))],
        ("confluent.type", "Decimal") => {
            let number = item.decimal(None)?;
            vec![
                (1, Value::Bytes(number.bytes(0).into())),
                (2, Value::U32(number.precision() as u32)),
                (3, Value::I32(number.scale as i32)),
            ]
        }
        _ => return Ok(None),
    }))
}

/// Returns the content of a field: a map, a list or one value.
fn values(
    kind: &Kind,
    is_list: bool,
    is_map: bool,
    item: Item<'_>,
    depth: usize,
) -> Result<Value, Violation> {
    if let Some(entry) = kind.as_message().filter(|_| is_map) {
        let (key, content) = entry.get_field(1).zip(entry.get_field(2)).ok_or_else(redefined)?;
        let mut map = HashMap::new();
        for (name, member) in item.members()? {
            let key = map_key(&key.kind(), member.name()).map_err(|it| within(name, it))?;
            let content = value(&content.kind(), member, depth).map_err(|it| within(name, it))?;
            if map.insert(key, content).is_some() {
                return Err(within(name, violation("the key is repeated")));
            }
        }
        return Ok(Value::Map(map));
    }
    if !is_list {
        return value(kind, item, depth);
    }
    let one = |(index, item)| value(kind, item, depth).map_err(|it| within(index, it));
    item.items()?.into_iter().enumerate().map(one).collect::<Result<_, _>>().map(Value::List)
}

fn map_key(kind: &Kind, name: Item<'_>) -> Result<MapKey, Violation> {
    let key = if *kind == Kind::Bool {
        name.string()?.parse().ok().map(MapKey::Bool)
    } else {
        value(kind, name, 0)?.into_map_key()
    };
    key.ok_or_else(|| violation("the key does not have the map's key type"))
}

fn value(kind: &Kind, item: Item<'_>, depth: usize) -> Result<Value, Violation> {
    Ok(match kind {
        Kind::Double => Value::F64(item.float()?),
        Kind::Float => Value::F32(item.float()?),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(item.integer()?),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(item.integer()?),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(item.integer()?),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(item.integer()?),
        Kind::Bool => Value::Bool(item.boolean()?),
        Kind::String => Value::String(item.string()?.to_owned()),
        Kind::Bytes => Value::Bytes(item.bytes()?.into()),
        Kind::Message(descriptor) => Value::Message(message(descriptor, item, depth)?),
        Kind::Enum(descriptor) => Value::EnumNumber(symbol(descriptor, item)?),
    })
}

fn is_null_value(descriptor: &EnumDescriptor) -> bool {
    descriptor.full_name() == "google.protobuf.NullValue"
}

fn symbol(descriptor: &EnumDescriptor, item: Item<'_>) -> Result<i32, Violation> {
    if item.is_null() && is_null_value(descriptor) {
        return Ok(0);
    }
    if let Token::Number(_) = item.token() {
        return item.integer();
    }
    let name = item.string()?;
    let renamed = || descriptor.values().find(|it| original(it.name()) == name);
    descriptor.get_value_by_name(name).or_else(renamed).map(|it| it.number()).ok_or_else(|| {
        let names: Vec<_> = descriptor.values().map(|it| original(it.name()).to_owned()).collect();
        violation(format_args!("expected one of {}", names.join(", ")))
    })
}
