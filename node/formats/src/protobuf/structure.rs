//! Checks a file descriptor before `prost-reflect` links it. That library expects descriptors
//! from `protoc`: it panics on some others, and needs quadratic memory for some errors.

use std::collections::BTreeSet;

use prost_reflect::DescriptorPool;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    UninterpretedOption,
};

use super::names::qualified;
use crate::binary::NAME_BYTES_MAX;

/// The limit of `protoc` and `protox`, which descriptors must also meet to be printed as source.
pub(super) const MESSAGE_DEPTH_MAX: usize = 31;
const DEFINITIONS_MAX: usize = 50_000;
/// The linker searches all values of an enum for each default, so both are limited.
const ENUM_VALUES_MAX: usize = 10_000;
const ENUM_DEFAULTS_MAX: usize = 1000;
/// The library copies a field's default each time it decodes the field, in messages and options.
const DEFAULT_BYTES_MAX: usize = 256;
/// Limit of the reserved and extension ranges of one type.
const RANGES_MAX: usize = 1000;
/// Limit of the parts of a package or option name.
const PARTS_MAX: usize = 16;

/// The simple name of the extended message and the field number, for each known extension.
pub(super) type Extensions = BTreeSet<(String, i32)>;

/// The uninterpreted options of any element.
macro_rules! options {
    ($element:expr) => {
        $element.options.as_ref().map_or(&[][..], |options| &options.uninterpreted_option)
    };
}

/// Checks `file`, which `protox` has parsed if `is_source`, and adds its extensions.
pub(super) fn check(
    file: &FileDescriptorProto,
    is_source: bool,
    extensions: &mut Extensions,
) -> Result<(), String> {
    if !matches!(file.syntax.as_deref(), None | Some("proto2" | "proto3")) {
        return Err(format!("syntax {:?} is not supported; use proto2 or proto3", file.syntax()));
    }
    let package = file.package();
    if package.len() > NAME_BYTES_MAX || package.split('.').count() > PARTS_MAX {
        return Err(format!("the package exceeds {NAME_BYTES_MAX} bytes or {PARTS_MAX} parts"));
    }
    if !package.is_empty() && !package.split('.').all(is_identifier) {
        return Err(format!("invalid package {package:?}"));
    }
    let mut checker = Checker { is_source, extensions, definitions: 0, enum_defaults: 0 };
    checker.options(options!(file))?;
    file.message_type.iter().try_for_each(|message| checker.message(package, message, 1))?;
    file.enum_type.iter().try_for_each(|body| checker.enumeration(package, body))?;
    file.extension.iter().try_for_each(|field| checker.extension(package, field))?;
    for service in &file.service {
        let scope = checker.define(package, service.name(), options!(service))?;
        for method in &service.method {
            checker.define(&scope, method.name(), options!(method))?;
        }
    }
    Ok(())
}

struct Checker<'a> {
    is_source: bool,
    extensions: &'a mut Extensions,
    definitions: usize,
    enum_defaults: usize,
}

impl Checker<'_> {
    /// Checks a named element and returns its full name.
    fn define(
        &mut self,
        scope: &str,
        name: &str,
        options: &[UninterpretedOption],
    ) -> Result<String, String> {
        self.definitions += 1;
        if self.definitions > DEFINITIONS_MAX {
            return Err(format!("it has more than {DEFINITIONS_MAX} definitions; split it"));
        }
        let full = qualified(scope, name);
        if full.len() > NAME_BYTES_MAX {
            return Err(format!("a full name exceeds {NAME_BYTES_MAX} bytes: {full:?}"));
        }
        if !is_identifier(name) {
            return Err(format!("invalid name {name:?}"));
        }
        self.options(options)?;
        Ok(full)
    }

    fn options(&self, options: &[UninterpretedOption]) -> Result<(), String> {
        // Their values are text, which has not been scanned for its depth.
        if !self.is_source && !options.is_empty() {
            return Err("the descriptor has uninterpreted options".to_owned());
        }
        if options.iter().any(|option| option.name.len() > PARTS_MAX) {
            return Err(format!("the name of an option has more than {PARTS_MAX} parts"));
        }
        Ok(())
    }

    fn message(&mut self, scope: &str, body: &DescriptorProto, depth: usize) -> Result<(), String> {
        if depth > MESSAGE_DEPTH_MAX {
            return Err(format!("messages are nested more than {MESSAGE_DEPTH_MAX} levels deep"));
        }
        let name = self.define(scope, body.name(), options!(body))?;
        check_map_entry(&name, body)?;
        check_options_message(&name, body)?;
        let reserved = body.reserved_range.iter().map(|range| (range.start(), range.end()));
        let extensible = body.extension_range.iter().map(|range| (range.start(), range.end()));
        check_ranges(&name, reserved.chain(extensible).map(|(a, b)| (a, b.saturating_sub(1))))?;
        body.extension_range.iter().try_for_each(|range| self.options(options!(range)))?;
        for oneof in &body.oneof_decl {
            self.define(&name, oneof.name(), options!(oneof))?;
        }
        body.field.iter().try_for_each(|field| self.field(&name, field))?;
        body.extension.iter().try_for_each(|field| self.extension(&name, field))?;
        body.enum_type.iter().try_for_each(|inner| self.enumeration(&name, inner))?;
        body.nested_type.iter().try_for_each(|inner| self.message(&name, inner, depth + 1))
    }

    fn field(&mut self, scope: &str, field: &FieldDescriptorProto) -> Result<(), String> {
        let name = self.define(scope, field.name(), options!(field))?;
        self.enum_defaults +=
            usize::from(field.type_name.is_some() && field.default_value.is_some());
        if self.enum_defaults > ENUM_DEFAULTS_MAX {
            return Err(format!(
                "more than {ENUM_DEFAULTS_MAX} enum fields have a default; split it"
            ));
        }
        if field.default_value().len() > DEFAULT_BYTES_MAX {
            return Err(format!("the default of {name:?} exceeds {DEFAULT_BYTES_MAX} bytes"));
        }
        if field.r#type() == Type::Bytes && !field.default_value().is_ascii() {
            return Err(format!("the default of {name:?} is not escaped"));
        }
        Ok(())
    }

    /// Two extensions with one number would be read with each other's types.
    fn extension(&mut self, scope: &str, field: &FieldDescriptorProto) -> Result<(), String> {
        let extended = field.extendee().rsplit('.').next().unwrap_or_default();
        if !self.extensions.insert((extended.to_owned(), field.number())) {
            return Err(format!("{extended:?} has two extensions with number {}", field.number()));
        }
        self.field(scope, field)
    }

    fn enumeration(&mut self, scope: &str, body: &EnumDescriptorProto) -> Result<(), String> {
        let name = self.define(scope, body.name(), options!(body))?;
        if body.value.len() > ENUM_VALUES_MAX {
            return Err(format!("enum {name:?} has more than {ENUM_VALUES_MAX} values"));
        }
        check_ranges(&name, body.reserved_range.iter().map(|range| (range.start(), range.end())))?;
        body.value.iter().try_for_each(|v| self.define(scope, v.name(), options!(v)).map(drop))
    }
}

fn is_identifier(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Checks inclusive ranges.
fn check_ranges(name: &str, ranges: impl Iterator<Item = (i32, i32)>) -> Result<(), String> {
    let mut ranges: Vec<_> = ranges.collect();
    if ranges.len() > RANGES_MAX {
        return Err(format!("{name:?} has more than {RANGES_MAX} reserved or extension ranges"));
    }
    ranges.sort_unstable();
    if ranges.iter().any(|(first, last)| first > last) || !ranges.is_sorted_by(|a, b| a.1 < b.0) {
        return Err(format!("{name:?} has reversed or overlapping ranges"));
    }
    Ok(())
}

fn check_map_entry(name: &str, body: &DescriptorProto) -> Result<(), String> {
    // Confluent's Java serializer writes entry messages into source text.
    let is_declared = options!(body).iter().any(|option| {
        option.identifier_value() == "true"
            && matches!(&option.name[..], [part] if part.name_part == "map_entry")
    });
    if !is_declared && !body.options.as_ref().is_some_and(|options| options.map_entry()) {
        return Ok(());
    }
    let is_plain = |field: &FieldDescriptorProto, name, number| {
        (field.name(), field.number(), field.label()) == (name, number, Label::Optional)
            && field.r#type() != Type::Group
    };
    match &body.field[..] {
        [key, value]
            if is_plain(key, "key", 1)
                && is_plain(value, "value", 2)
                && key.type_name().is_empty()
                && !matches!(key.r#type(), Type::Float | Type::Double | Type::Bytes) =>
        {
            Ok(())
        }
        _ => Err(format!("map entry {name:?} needs exactly the fields key = 1 and value = 2")),
    }
}

/// A schema can be a version of `descriptor.proto`. The library then writes options with that
/// version's types, but reads them with its own.
fn check_options_message(name: &str, body: &DescriptorProto) -> Result<(), String> {
    if !name.starts_with("google.protobuf.") || !name.ends_with("Options") {
        return Ok(());
    }
    let Some(standard) = DescriptorPool::global().get_message_by_name(name) else { return Ok(()) };
    let standard = &standard.descriptor_proto().field;
    let shape = |field: &FieldDescriptorProto| {
        let simple = field.type_name().rsplit('.').next().unwrap_or_default().to_owned();
        let scalar = simple.is_empty().then(|| field.r#type());
        (field.name.clone(), field.number(), field.label(), scalar, simple)
    };
    let conflicts = |field: &FieldDescriptorProto| {
        let is_related = |known: &&FieldDescriptorProto| {
            known.number == field.number || known.name == field.name
        };
        standard.iter().filter(is_related).any(|known| shape(known) != shape(field))
    };
    if body.field.iter().any(conflicts) || body.extension_range.iter().any(|r| r.start() < 900) {
        return Err(format!("{name:?} conflicts with google/protobuf/descriptor.proto"));
    }
    Ok(())
}
