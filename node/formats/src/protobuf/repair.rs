//! Adapts files that Confluent admits, but that the linker refuses by the rules of `protoc`.
//!
//! Confluent finds a name in every reference and built-in file, imported or not, and an inner scope
//! hides a name only if it has all its parts. It checks neither options nor similar names.

use std::collections::{BTreeMap, BTreeSet};

use prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumValueDescriptorProto, FieldDescriptorProto,
    FileDescriptorProto, UninterpretedOption,
};

use super::names::{camel_case, qualified, scopes};

/// Follows a name that had to be changed, and precedes a number that makes it unique.
const DUPLICATE_MARK: &str = "__duplicate";
/// The standard options that decide how a file is linked or its data is encoded.
const STRUCTURAL_OPTIONS: [&str; 2] = ["map_entry", "packed"];

/// The changes that are made to each file before it is linked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Repair {
    None,
    /// Qualifies names and adds their imports, which keeps the meaning of the file.
    Names,
    /// Also removes options and renames similar members. Only the encoding of data is kept.
    Structure,
}

/// The files that define each full name. The name of an extension is in parentheses.
#[derive(Default, Clone)]
pub(super) struct Symbols(BTreeMap<String, Vec<String>>);

/// A part of a file that can name a definition.
enum Use<'a> {
    Type(&'a mut Option<String>),
    Options(&'a mut Vec<UninterpretedOption>),
}

/// Reports the options of any element.
macro_rules! options {
    ($visit:expr, $scope:expr, $element:expr) => {
        if let Some(options) = &mut $element.options {
            $visit($scope, Use::Options(&mut options.uninterpreted_option));
        }
    };
}

impl Symbols {
    pub(super) fn add(&mut self, name: &str, file: &FileDescriptorProto) {
        let package = file.package().to_owned();
        let mut pending = vec![(package, &file.message_type, &file.enum_type, &file.extension)];
        while let Some((scope, messages, enums, extensions)) = pending.pop() {
            let mut define = |symbol: String| self.0.entry(symbol).or_default().push(name.into());
            for body in enums {
                define(qualified(&scope, body.name()));
            }
            for field in extensions {
                define(format!("({})", qualified(&scope, field.name())));
            }
            for body in messages {
                let full = qualified(&scope, body.name());
                define(full.clone());
                pending.push((full, &body.nested_type, &body.enum_type, &body.extension));
            }
        }
    }
}

/// Gives each name that `file` or `known` defines its absolute form, and adds missing imports.
pub(super) fn resolve_names(file: &mut FileDescriptorProto, known: &Symbols) {
    let mut own = Symbols::default();
    own.add("", file);
    let (mut imports, mut imported) = (file.dependency.clone(), BTreeSet::new());
    // Public and weak imports are marked by their index.
    let has_marks = !file.public_dependency.is_empty() || !file.weak_dependency.is_empty();
    imports.retain(|name| imported.insert(name.clone()) || has_marks);
    let mut resolve = |scope: &str, name: &mut String, is_extension: bool| {
        let scope = if name.starts_with('.') { "" } else { scope };
        let found = scopes(scope).find_map(|outer| {
            let full = qualified(outer, name.trim_start_matches('.'));
            let symbol = if is_extension { format!("({full})") } else { full.clone() };
            if own.0.contains_key(&symbol) {
                return Some((full, &[][..]));
            }
            known.0.get(&symbol).map(|files| (full, files.as_slice()))
        });
        let Some((full, files)) = found else { return };
        *name = format!(".{full}");
        if let Some(first) = files.first()
            && !files.iter().any(|file| imported.contains(file))
        {
            imported.insert(first.clone());
            imports.push(first.clone());
        }
    };
    visit_file(file, &mut |scope, used| match used {
        Use::Type(Some(name)) => resolve(scope, name, false),
        Use::Type(None) => {}
        Use::Options(options) => {
            let parts = options.iter_mut().flat_map(|option| &mut option.name);
            for part in parts.filter(|part| part.is_extension) {
                resolve(scope, &mut part.name_part, true);
            }
        }
    });
    file.dependency = imports;
}

/// Removes the options that data does not depend on, and renames members with conflicting names.
/// Confluent's options stay, because serializers encrypt fields by their tags.
pub(super) fn reduce(file: &mut FileDescriptorProto) {
    let is_needed = |option: &UninterpretedOption| {
        option.name.first().is_some_and(|part| match part.is_extension {
            true => part.name_part.starts_with(".confluent."),
            false => STRUCTURAL_OPTIONS.contains(&part.name_part.as_str()),
        })
    };
    visit_file(file, &mut |_, used| {
        if let Use::Options(options) = used {
            options.retain(is_needed);
        }
    });
    let is_proto3 = file.syntax() == "proto3";
    file.enum_type.iter_mut().for_each(|body| allow_numbers(body, is_proto3));
    rename_values(&mut file.enum_type, &file.message_type, &[]);
    let mut pending: Vec<&mut DescriptorProto> = file.message_type.iter_mut().collect();
    while let Some(message) = pending.pop() {
        rename_fields(&mut message.field);
        message.enum_type.iter_mut().for_each(|body| allow_numbers(body, is_proto3));
        rename_values(&mut message.enum_type, &message.nested_type, &message.field);
        pending.extend(&mut message.nested_type);
    }
}

/// The name of a field or enum value in the source.
pub(super) fn original(name: &str) -> &str {
    let marked = name.rsplit_once(DUPLICATE_MARK);
    marked.filter(|(_, number)| number.parse::<u32>().is_ok()).map_or(name, |(name, _)| name)
}

/// The linker refuses fields that differ only in case and underscores, such as `id` and `_id`.
fn rename_fields(fields: &mut [FieldDescriptorProto]) {
    let folded = |field: &FieldDescriptorProto| field.name().replace('_', "").to_ascii_lowercase();
    let json = |field: &FieldDescriptorProto| {
        field.json_name.clone().unwrap_or_else(|| camel_case(field.name()))
    };
    let names: BTreeSet<_> = fields.iter().map(folded).collect();
    let json_names: BTreeSet<_> = fields.iter().map(json).collect();
    if names.len() == fields.len() && json_names.len() == fields.len() {
        return;
    }
    let mut seen = BTreeSet::new();
    for field in fields {
        field.json_name.clone_from(&field.name);
        if !seen.insert(folded(field)) {
            field.name = Some(format!("{}{DUPLICATE_MARK}{}", field.name(), field.number()));
        }
    }
}

/// The linker needs an option for repeated numbers, and in proto3 a first value of 0.
fn allow_numbers(body: &mut EnumDescriptorProto, is_proto3: bool) {
    let numbers: BTreeSet<_> = body.value.iter().map(EnumValueDescriptorProto::number).collect();
    if numbers.len() < body.value.len() {
        body.options.get_or_insert_default().allow_alias = Some(true);
    }
    if is_proto3 {
        if !numbers.contains(&0) {
            let name = Some(format!("{}_UNSPECIFIED", body.name()));
            body.value.push(EnumValueDescriptorProto { name, number: Some(0), options: None });
        }
        body.value.sort_by_key(|value| value.number() != 0);
    }
}

/// For the linker, the values of an enum belong to the scope around it.
fn rename_values(
    enums: &mut [EnumDescriptorProto],
    messages: &[DescriptorProto],
    fields: &[FieldDescriptorProto],
) {
    let mut taken: BTreeSet<String> = enums.iter().map(|body| body.name().to_owned()).collect();
    taken.extend(messages.iter().map(|body| body.name().to_owned()));
    taken.extend(fields.iter().map(|field| field.name().to_owned()));
    for (index, body) in enums.iter_mut().enumerate() {
        for value in body.value.iter_mut().filter(|value| taken.contains(value.name())) {
            value.name = Some(format!("{}{DUPLICATE_MARK}{index}", value.name()));
        }
        taken.extend(body.value.iter().map(|value| value.name().to_owned()));
    }
}

fn visit_file(file: &mut FileDescriptorProto, visit: &mut dyn FnMut(&str, Use<'_>)) {
    let package = file.package().to_owned();
    options!(visit, &package, file);
    visit_members(&package, &mut file.extension, &mut file.enum_type, visit);
    for service in &mut file.service {
        options!(visit, &package, service);
        for method in &mut service.method {
            options!(visit, &package, method);
            visit(&package, Use::Type(&mut method.input_type));
            visit(&package, Use::Type(&mut method.output_type));
        }
    }
    for message in &mut file.message_type {
        visit_message(&package, message, visit);
    }
}

fn visit_message(outer: &str, message: &mut DescriptorProto, visit: &mut dyn FnMut(&str, Use<'_>)) {
    let scope = qualified(outer, message.name());
    options!(visit, &scope, message);
    visit_members(&scope, &mut message.field, &mut message.enum_type, visit);
    visit_members(&scope, &mut message.extension, &mut [], visit);
    for oneof in &mut message.oneof_decl {
        options!(visit, &scope, oneof);
    }
    for range in &mut message.extension_range {
        options!(visit, &scope, range);
    }
    for inner in &mut message.nested_type {
        visit_message(&scope, inner, visit);
    }
}

fn visit_members(
    scope: &str,
    fields: &mut [FieldDescriptorProto],
    enums: &mut [EnumDescriptorProto],
    visit: &mut dyn FnMut(&str, Use<'_>),
) {
    for field in fields {
        options!(visit, scope, field);
        visit(scope, Use::Type(&mut field.type_name));
        visit(scope, Use::Type(&mut field.extendee));
    }
    for body in enums {
        options!(visit, scope, body);
        for value in &mut body.value {
            options!(visit, scope, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Protobuf;
    use crate::binary::JsonForm::Standard;
    use crate::dependency::Dependency;

    fn parse(body: &str, dependencies: &[Dependency<'_>]) -> Protobuf {
        let schema = Protobuf::build(&format!("syntax = 'proto3'; {body}"), dependencies).unwrap();
        let stored = Protobuf::build(schema.canonical(), dependencies).unwrap();
        assert_eq!(stored.canonical(), schema.canonical());
        schema
    }

    #[test]
    fn built_in_definitions_need_no_import_in_any_package() {
        let message = "message M {
            confluent.type.Decimal a = 1 [(confluent.field_meta) = { tags: 'PII' }];
            google.protobuf.Timestamp b = 2 [(confluent.field_meta).rules = { name: 'r' }];
            map<string, confluent.type.Variant> c = 3; }";
        let imports = "import 'confluent/meta.proto'; import 'confluent/type/decimal.proto';
            import 'google/protobuf/timestamp.proto'; import 'confluent/type/variant.proto';";
        for package in ["shop", "io.confluent.shop", "com.google.shop"] {
            let [without, with] =
                ["", imports].map(|it| parse(&format!("package {package}; {it} {message}"), &[]));
            assert_eq!(without.canonical(), with.canonical());
            assert!(without.canonical().contains("PII") && !without.is_verbatim());
        }
    }

    #[test]
    fn an_import_need_not_be_the_name_of_a_reference() {
        let money = Dependency { name: "money", text: "message Money { optional int32 n = 1; }" };
        let body = "import 'a/money.proto'; import 'rules.proto';
            message M { Money m = 1 [(rules.required) = true]; }";
        let schema = parse(body, &[money]);
        assert!(schema.canonical().contains("(rules.required) = true"));
        assert_eq!(schema.to_json(b"\0\x0a\x02\x08\x07", Standard).unwrap(), r#"{"m":{"n":7}}"#);
    }

    #[test]
    fn similar_names_and_invalid_options_are_stored_as_given_and_still_checked() {
        let body = "option unknown = 1; message M { int32 id = 1; int32 _id = 2; B b = 3;
            enum A { NONE = 0; ON = 1; } enum B { NONE = 0; ON = 1; } }";
        let schema = parse(body, &[]);
        assert!(schema.canonical().ends_with(body));
        let json = schema.to_json(b"\0\x08\x01\x10\x02\x18\x01", Standard).unwrap();
        assert_eq!(json, r#"{"id":1,"_id":2,"b":"ON"}"#);
        let changed = parse(&body.replace("int32 _id", "string _id"), &[]);
        assert_eq!(changed.can_read(&schema)[0].kind, "FIELD_SCALAR_KIND_CHANGED");
        for body in [
            "enum E { A = 1; B = 1; }",
            "message M { int32 a = 1 [json_name = 'b']; int32 b = 2; }",
            "import 'google/protobuf/any.proto'; import 'google/protobuf/any.proto';",
        ] {
            parse(body, &[]);
        }
        let twice = "syntax = 'proto3'; message M { int32 id = 1; int32 id = 2; }";
        Protobuf::build(twice, &[]).unwrap_err();
    }
}
