//! Generates a request for every gRPC method from the protobuf descriptors, so that no method is
//! missed.

use bytes::{BufMut as _, BytesMut};
use kontiki_proto::DESCRIPTORS;
use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

const PACKAGE: &str = "kontiki.v1";
/// Maximum nesting depth to which message fields are filled.
const DEPTH_MAX: usize = 4;

/// The transaction id in sample requests. No such transaction exists.
const TRANSACTION_ID: &[u8] = b"00000001000000000000000000000001";

/// A gRPC method and a sample request in which every name is `x`.
#[derive(Debug, Clone)]
pub struct Method {
    /// The method's path, such as `/kontiki.v1.Topics/CreateTopic`.
    pub path: String,
    /// The encoded request.
    pub request: Vec<u8>,
}

impl Method {
    /// Makes the request name this transaction, if it names one.
    ///
    /// # Panics
    /// Panics if `id` does not have 32 digits.
    pub fn set_transaction_id(&mut self, id: &str) {
        let length = TRANSACTION_ID.len();
        if let Some(at) = self.request.windows(length).position(|part| part == TRANSACTION_ID) {
            self.request[at..at + length].copy_from_slice(id.as_bytes());
        }
    }
}

/// Returns every method of `kontiki.v1`.
///
/// # Panics
/// Panics if the descriptors cannot be decoded.
pub fn all() -> Vec<Method> {
    let set = FileDescriptorSet::decode(DESCRIPTORS).expect("the embedded descriptors are valid");
    let files: Vec<_> = set.file.iter().filter(|file| file.package() == PACKAGE).collect();
    let messages: Vec<(String, &DescriptorProto)> = files
        .iter()
        .flat_map(|file| &file.message_type)
        .flat_map(|message| {
            let name = format!(".{PACKAGE}.{}", message.name());
            let nested = message.nested_type.iter();
            let nested: Vec<_> =
                nested.map(|inner| (format!("{name}.{}", inner.name()), inner)).collect();
            std::iter::once((name, message)).chain(nested).collect::<Vec<_>>()
        })
        .collect();
    let mut all = Vec::new();
    for service in files.iter().flat_map(|file| &file.service) {
        for method in &service.method {
            let path = format!("/{PACKAGE}.{}/{}", service.name(), method.name());
            all.push(Method {
                path,
                request: sample_message(method.input_type(), &messages, DEPTH_MAX),
            });
        }
    }
    all
}

/// Encodes the message type `name` with sample values in its fields.
fn sample_message(name: &str, messages: &[(String, &DescriptorProto)], depth: usize) -> Vec<u8> {
    let Some((_, message)) = messages.iter().find(|(known, _)| known == name) else {
        return Vec::new();
    };
    let mut bytes = BytesMut::new();
    let mut chosen = Vec::new();
    for field in &message.field {
        // Omit these fields: they are valid only for some kinds of exchange or login.
        if matches!(field.name(), "hash_header" | "token_roles") {
            continue;
        }
        // Set only the first field of a oneof.
        if let Some(oneof) = field.oneof_index.filter(|_| !field.proto3_optional()) {
            if chosen.contains(&oneof) {
                continue;
            }
            chosen.push(oneof);
        }
        put_field(field, messages, depth, &mut bytes);
    }
    bytes.to_vec()
}

fn put_field(
    field: &FieldDescriptorProto,
    messages: &[(String, &DescriptorProto)],
    depth: usize,
    bytes: &mut BytesMut,
) {
    let number = u64::try_from(field.number()).expect("field numbers are positive") << 3;
    let mut text = |value: &[u8]| {
        put_varint(number | 2, bytes);
        put_varint(value.len() as u64, bytes);
        bytes.put_slice(value);
    };
    match field.r#type() {
        Type::Message if depth > 0 => text(&sample_message(field.type_name(), messages, depth - 1)),
        Type::String if field.name().ends_with("address") => text(b"127.0.0.1:1"),
        // Meets the minimum password length.
        Type::String if field.name().ends_with("password") => text(b"xxxxxxxxxxxx"),
        // An unknown name would be refused before the permission is checked.
        Type::String if field.name() == "compatibility" => text(b"NONE"),
        Type::String if field.name() == "normalize" => text(b"true"),
        Type::String if field.name() == "contract" => text(b"{}"),
        Type::String if field.name() == "mode" => text(b"READWRITE"),
        Type::String if field.name() == "transaction_id" => text(TRANSACTION_ID),
        Type::String | Type::Bytes if matches!(field.name(), "backup_id" | "base_id") => {
            text(&[b'x'; 16])
        }
        Type::String | Type::Bytes => text(b"x"),
        // Repeated numbers are packed into one length-delimited field.
        Type::Uint32 | Type::Uint64 | Type::Int64 | Type::Enum
            if field.label() == Label::Repeated =>
        {
            text(&[1]);
        }
        Type::Uint32 | Type::Uint64 | Type::Int32 | Type::Int64 | Type::Enum => {
            put_varint(number, bytes);
            bytes.put_u8(1);
        }
        Type::Fixed32 => {
            put_varint(number | 5, bytes);
            bytes.put_u32_le(1);
        }
        // Set a boolean that is part of a oneof to true, so that the oneof has a value.
        Type::Bool if field.oneof_index.is_some() => {
            put_varint(number, bytes);
            bytes.put_u8(1);
        }
        // Leave booleans false, and omit messages beyond the depth limit.
        Type::Bool | Type::Message => {}
        other @ (Type::Double
        | Type::Float
        | Type::Fixed64
        | Type::Group
        | Type::Sfixed32
        | Type::Sfixed64
        | Type::Sint32
        | Type::Sint64) => {
            panic!("field {} has type {other:?}: add a sample value for that type", field.name())
        }
    }
}

fn put_varint(mut value: u64, bytes: &mut BytesMut) {
    while value >= 0x80 {
        bytes.put_u8(u8::try_from(value & 0x7f).expect("the value fits in seven bits") | 0x80);
        value >>= 7;
    }
    bytes.put_u8(u8::try_from(value).expect("the value fits in seven bits"));
}
