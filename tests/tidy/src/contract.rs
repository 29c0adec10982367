//! Renders a gRPC contract as text, one line for each element that a client may depend on: methods,
//! fields with number and type, and enum values. Removing or changing a line breaks clients; adding
//! one does not.

use prost::Message;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet,
    MethodDescriptorProto,
};

/// Returns the sorted contract lines of a package.
///
/// # Panics
/// If the descriptors cannot be decoded or do not contain the package.
pub fn lines(descriptors: &[u8], package: &str) -> Vec<String> {
    let set =
        FileDescriptorSet::decode(descriptors).expect("the build generates valid descriptors");
    let mut lines = Vec::new();
    for file in set.file.iter().filter(|file| file.package() == package) {
        for message in &file.message_type {
            push_message_lines(package, message, &mut lines);
        }
        for values in &file.enum_type {
            push_enum_lines(package, values, &mut lines);
        }
        for service in &file.service {
            let name = format!("{package}.{}", service.name());
            lines.extend(service.method.iter().map(|method| method_line(&name, method)));
        }
    }
    assert!(!lines.is_empty(), "package {package} does not exist");
    lines.sort();
    lines
}

fn method_line(service: &str, method: &MethodDescriptorProto) -> String {
    let stream = |is_streaming: bool| if is_streaming { "stream " } else { "" };
    format!(
        "rpc {service}/{} {}{} -> {}{}",
        method.name(),
        stream(method.client_streaming()),
        method.input_type(),
        stream(method.server_streaming()),
        method.output_type(),
    )
}

fn push_enum_lines(outer: &str, values: &EnumDescriptorProto, lines: &mut Vec<String>) {
    let name = format!("{outer}.{}", values.name());
    let value_line = |value: &prost_types::EnumValueDescriptorProto| {
        format!("enum {name} {} = {}", value.name(), value.number())
    };
    lines.extend(values.value.iter().map(value_line));
}

fn push_message_lines(outer: &str, message: &DescriptorProto, lines: &mut Vec<String>) {
    let name = format!("{outer}.{}", message.name());
    for nested in &message.nested_type {
        push_message_lines(&name, nested, lines);
    }
    for values in &message.enum_type {
        push_enum_lines(&name, values, lines);
    }
    lines.extend(message.field.iter().map(|field| field_line(&name, message, field)));
}

fn field_line(name: &str, message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let kind = field.r#type();
    let kind = if matches!(kind, Type::Message | Type::Enum) {
        field.type_name().to_owned()
    } else {
        format!("{kind:?}").to_lowercase()
    };
    let label = if field.label() == Label::Repeated {
        "repeated "
    } else if field.proto3_optional() {
        "optional "
    } else {
        ""
    };
    let oneof = match field.oneof_index {
        Some(index) if !field.proto3_optional() => {
            let index = usize::try_from(index).expect("oneof indexes are not negative");
            format!(" in {}", message.oneof_decl[index].name())
        }
        _ => String::new(),
    };
    format!("field {name} {} = {}: {label}{kind}{oneof}", field.name(), field.number())
}

/// Compares the checked-in API contract with the current one. Returns the removed lines and the
/// added lines.
pub fn compare(frozen: &[&str], current: &[String]) -> (Vec<String>, Vec<String>) {
    let removed = frozen.iter().filter(|line| !current.iter().any(|n| n == *line));
    let added = current.iter().filter(|line| !frozen.contains(&line.as_str()));
    (removed.map(|line| (*line).to_owned()).collect(), added.cloned().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_field_number_is_one_removed_and_one_added_line() {
        let frozen = ["field a.B c = 1: bytes"];
        let current = ["field a.B c = 2: bytes".to_owned()];
        let (removed, added) = compare(&frozen, &current);
        assert_eq!(removed, frozen);
        assert_eq!(added, current);
    }
}
