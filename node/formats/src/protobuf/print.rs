//! Prints a linked file as source text, in Confluent's layout and without comments.
//!
//! Message indexes count the messages that maps and groups declare implicitly. To keep the indexes,
//! a message that precedes such a field is printed before it, unlike in Confluent's layout.

use std::collections::{BTreeSet, VecDeque};

use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, ServiceDescriptor, Syntax, Value,
};
use prost_types::FieldDescriptorProto;
use prost_types::field_descriptor_proto::{Label, Type};

use super::names::{self, Names, qualified};
use super::options::{self, Assignment, Operand};
use super::text::{Text, quoted};
use super::undeclared::Undeclared;

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// The source of `file`. The normalized form sorts what has no order, and qualifies type names.
pub(super) fn source(
    file: &FileDescriptor,
    undeclared: &Undeclared,
    is_normalized: bool,
) -> Result<String, String> {
    let is_proto3 = file.syntax() == Syntax::Proto3;
    let mut printer = Printer {
        text: Text::default(),
        names: Names::new(file),
        undeclared,
        is_proto3,
        is_normalized,
    };
    printer.file(file);
    printer.text.finish()
}

/// Checks that each explicit message has the same indexes in the printed file as in the given one.
pub(super) fn check_indexes(
    given: &FileDescriptor,
    printed: &FileDescriptor,
) -> Result<(), String> {
    let indexes = |file: &FileDescriptor| {
        let mut scopes = vec![Scope::of_file(file)];
        let mut indexes = BTreeSet::new();
        while let Some(scope) = scopes.pop() {
            for (index, message) in scope.messages.iter().enumerate() {
                if !scope.implicit.contains(message.full_name()) {
                    indexes.insert((message.full_name().to_owned(), index));
                }
                scopes.push(Scope::of_message(message));
            }
        }
        indexes
    };
    match indexes(given).difference(&indexes(printed)).next() {
        Some((name, _)) => Err(format!("declare message {name:?} before the groups beside it")),
        None => Ok(()),
    }
}

/// A field or an extension.
struct Field {
    proto: FieldDescriptorProto,
    kind: Kind,
    options: DynamicMessage,
    default: Option<Value>,
}

macro_rules! field_from {
    ($descriptor:ty) => {
        impl From<$descriptor> for Field {
            fn from(field: $descriptor) -> Self {
                let proto = field.field_descriptor_proto().clone();
                let default = proto.default_value.is_some().then(|| field.default_value());
                Self { proto, kind: field.kind(), options: field.options(), default }
            }
        }
    };
}
field_from!(FieldDescriptor);
field_from!(ExtensionDescriptor);

impl Field {
    /// The map entry or group that the field's own syntax declares in `scope`.
    fn implicit_message(&self, scope: &str) -> Option<&MessageDescriptor> {
        let message = self.kind.as_message()?;
        let outer = message.full_name().rsplit_once('.').map_or("", |(outer, _)| outer);
        let is_implicit = if self.proto.r#type() == Type::Group {
            message.name().to_ascii_lowercase() == self.proto.name()
        } else {
            message.is_map_entry()
                && self.proto.label() == Label::Repeated
                && self.proto.extendee.is_none()
                && message.name() == names::entry_name(self.proto.name())
        };
        (is_implicit && outer == scope).then_some(message)
    }
}

/// The members of a file or message.
struct Scope {
    name: String,
    /// In the order of their declaration.
    fields: Vec<Field>,
    extensions: Vec<(MessageDescriptor, Field)>,
    /// The messages that are not printed yet.
    messages: VecDeque<MessageDescriptor>,
    implicit: BTreeSet<String>,
}

impl Scope {
    fn of_file(file: &FileDescriptor) -> Self {
        Self::new(file.package_name(), Vec::new(), file.extensions(), file.messages())
    }

    fn of_message(message: &MessageDescriptor) -> Self {
        let mut fields: Vec<_> = message.fields().collect();
        fields.sort_by_key(|field| field.path().last().copied());
        let fields = fields.into_iter().map(Field::from).collect();
        Self::new(message.full_name(), fields, message.child_extensions(), message.child_messages())
    }

    fn new(
        name: &str,
        fields: Vec<Field>,
        extensions: impl Iterator<Item = ExtensionDescriptor>,
        messages: impl Iterator<Item = MessageDescriptor>,
    ) -> Self {
        let extensions: Vec<_> = extensions.map(|e| (e.containing_message(), e.into())).collect();
        let all = fields.iter().chain(extensions.iter().map(|(_, field)| field));
        let implicit = all.filter_map(|field| field.implicit_message(name));
        let implicit = implicit.map(|message| message.full_name().to_owned()).collect();
        Self { name: name.to_owned(), fields, extensions, messages: messages.collect(), implicit }
    }
}

struct Printer<'a> {
    text: Text,
    names: Names,
    undeclared: &'a Undeclared,
    is_proto3: bool,
    is_normalized: bool,
}

impl Printer<'_> {
    fn file(&mut self, file: &FileDescriptor) {
        let (proto, package) = (file.file_descriptor_proto(), file.package_name());
        self.text.line(format_args!("syntax = \"proto{}\";", 2 + u8::from(self.is_proto3)));
        if !package.is_empty() {
            self.text.line(format_args!("package {package};"));
        }
        let modifier = |index| match index {
            _ if proto.public_dependency.contains(&index) => "public ",
            _ if proto.weak_dependency.contains(&index) => "weak ",
            _ => "",
        };
        let mut imports: Vec<_> = (0..).map(modifier).zip(&proto.dependency).collect();
        imports.sort_by_key(|(modifier, name)| (*modifier, self.is_normalized.then_some(*name)));
        self.section(imports, |printer, (modifier, name)| {
            printer.text.line(format_args!("import {modifier}{};", quoted(name.as_bytes())));
        });
        self.option_statements(self.options(&file.options(), package, ""));
        let mut scope = Scope::of_file(file);
        self.types(&mut scope, file.enums());
        self.extensions(&mut scope);
        self.section(file.services(), |printer, service| printer.service(&service));
    }

    fn section<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        mut print: impl FnMut(&mut Self, T),
    ) {
        for (index, item) in items.into_iter().enumerate() {
            if index == 0 {
                self.text.section();
            }
            print(self, item);
        }
    }

    fn block(&mut self, keyword: &str, name: &str, body: impl FnOnce(&mut Self)) {
        self.text.push(format_args!("{keyword} {name}"));
        self.body(body);
    }

    fn body(&mut self, body: impl FnOnce(&mut Self)) {
        self.text.push(' ');
        self.text.open('{');
        body(self);
        self.text.close('}');
        self.text.line("");
    }

    /// Prints the explicit messages up to the next implicit one, and returns whether any exist.
    fn messages(&mut self, scope: &mut Scope) -> bool {
        let is_explicit =
            |message: &&MessageDescriptor| !scope.implicit.contains(message.full_name());
        let count = scope.messages.iter().take_while(is_explicit).count();
        self.section(scope.messages.drain(..count), |printer, message| {
            printer.block("message", message.name(), |printer| printer.message_body(&message));
        });
        count > 0
    }

    /// Prints the messages that must precede `field`.
    fn make_room(&mut self, scope: &mut Scope, field: &Field) {
        if field.implicit_message(&scope.name).is_some() {
            if self.messages(scope) {
                self.text.section();
            }
            scope.messages.pop_front();
        }
    }

    fn types(&mut self, scope: &mut Scope, enums: impl Iterator<Item = EnumDescriptor>) {
        let has_messages = self.messages(scope);
        for (index, body) in enums.enumerate() {
            if index == 0 && !has_messages {
                self.text.section();
            }
            self.block("enum", body.name(), |printer| printer.enum_body(&body));
        }
    }

    fn message_body(&mut self, message: &MessageDescriptor) {
        let (proto, mut scope) = (message.descriptor_proto(), Scope::of_message(message));
        let reserved =
            proto.reserved_range.iter().map(|range| (range.start(), range.end().saturating_sub(1)));
        self.reserved(reserved.collect(), &proto.reserved_name, FIELD_NUMBER_MAX);
        self.option_statements(self.options(&message.options(), &scope.name, &scope.name));
        let mut fields = std::mem::take(&mut scope.fields);
        if self.is_normalized {
            fields.sort_by_key(|field| field.proto.number());
        }
        let mut oneofs: Vec<_> = message.oneofs().map(|oneof| (oneof, Vec::new())).collect();
        let mut plain = Vec::new();
        for field in fields {
            let index = field.proto.oneof_index.filter(|_| !field.proto.proto3_optional());
            match index.and_then(|index| oneofs.get_mut(usize::try_from(index).ok()?)) {
                Some((_, members)) => members.push(field),
                None => plain.push(field),
            }
        }
        oneofs.retain(|(_, members)| !members.is_empty());
        if self.is_normalized {
            oneofs.sort_by_key(|(_, members)| members[0].proto.number());
        }
        self.section(plain, |printer, field| {
            printer.make_room(&mut scope, &field);
            printer.field(&scope.name, &field, false);
        });
        self.section(oneofs, |printer, (oneof, members)| {
            members.iter().for_each(|field| printer.make_room(&mut scope, field));
            printer.block("oneof", oneof.name(), |printer| {
                let options = printer.options(&oneof.options(), &scope.name, oneof.full_name());
                printer.option_statements(options);
                printer.section(members, |printer, f| printer.field(&scope.name, &f, true));
            });
        });
        let mut ranges: Vec<_> = proto.extension_range.iter().collect();
        ranges.sort_by_key(|range| self.is_normalized.then_some(range.start));
        // The library does not expose the options of extension ranges.
        self.section(ranges, |printer, numbers| {
            let numbers =
                range((numbers.start(), numbers.end().saturating_sub(1)), FIELD_NUMBER_MAX);
            printer.text.line(format_args!("extensions {numbers};"));
        });
        self.extensions(&mut scope);
        self.types(&mut scope, message.child_enums());
    }

    fn extensions(&mut self, scope: &mut Scope) {
        let mut extensions = std::mem::take(&mut scope.extensions);
        if self.is_normalized {
            extensions.sort_by_key(|(to, field)| (to.full_name().to_owned(), field.proto.number()));
        }
        // A group gets a block of its own, so that messages can precede it.
        let blocks = extensions.chunk_by(|a, b| a.0 == b.0 && b.1.proto.r#type() != Type::Group);
        let has_groups = extensions.iter().any(|(_, field)| field.proto.r#type() == Type::Group);
        self.section(blocks, |printer, block| {
            printer.make_room(scope, &block[0].1);
            let name = printer.message_name(&scope.name, &block[0].0);
            printer.block("extend", &name, |printer| {
                block.iter().for_each(|(_, field)| printer.field(&scope.name, field, false));
            });
        });
        if has_groups {
            self.messages(scope);
        }
    }

    fn field(&mut self, scope: &str, field: &Field, is_in_oneof: bool) {
        let (proto, implicit) = (&field.proto, field.implicit_message(scope));
        let group = implicit.filter(|_| proto.r#type() == Type::Group);
        let label = match proto.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if is_in_oneof || (self.is_proto3 && !proto.proto3_optional()) => "",
            Label::Optional => "optional ",
        };
        let name = proto.name();
        let declaration = match (group, implicit) {
            (Some(group), _) => format!("{label}group {}", group.name()),
            (None, Some(entry)) => {
                let types: Vec<_> =
                    entry.fields().map(|f| self.type_name(scope, &f.kind())).collect();
                format!("map<{}> {name}", types.join(", "))
            }
            (None, None) => format!("{label}{} {name}", self.type_name(scope, &field.kind)),
        };
        self.text.push(format_args!("{declaration} = {}", proto.number()));
        let assign = |name: &str, kind, value| Assignment {
            name: name.to_owned(),
            value: Operand::Typed(kind, value),
        };
        let mut options = Vec::new();
        options.extend(field.default.clone().map(|v| assign("default", field.kind.clone(), v)));
        if proto.json_name() != names::camel_case(name) && proto.extendee.is_none() {
            let value = Value::String(proto.json_name().to_owned());
            options.push(assign("json_name", Kind::String, value));
        }
        options.extend(self.options(&field.options, scope, &qualified(scope, name)));
        self.option_list(options);
        match group {
            Some(group) => self.body(|printer| printer.message_body(group)),
            None => self.text.line(';'),
        }
    }

    fn enum_body(&mut self, body: &EnumDescriptor) {
        let (proto, scope) = (body.enum_descriptor_proto(), body.full_name());
        let reserved = proto.reserved_range.iter().map(|range| (range.start(), range.end()));
        self.reserved(reserved.collect(), &proto.reserved_name, i32::MAX);
        self.option_statements(self.options(&body.options(), scope, scope));
        let mut values: Vec<_> = body.values().collect();
        values.sort_by_key(|value| value.path().last().copied());
        // The first value is the default, so it stays first.
        if let (true, Some(others)) = (self.is_normalized, values.get_mut(1..)) {
            others.sort_by_key(|value| (value.number(), value.name().to_owned()));
        }
        for value in values {
            self.text.push(format_args!("{} = {}", value.name(), value.number()));
            let element = qualified(scope, value.name());
            self.option_list(self.options(&value.options(), scope, &element));
            self.text.line(';');
        }
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        let scope = service.full_name();
        self.block("service", service.name(), |printer| {
            printer.option_statements(printer.options(&service.options(), scope, scope));
            printer.section(service.methods(), |printer, method| {
                let side = |is_stream, message| {
                    let stream = if is_stream { "stream " } else { "" };
                    format!("({stream}{})", printer.message_name(scope, &message))
                };
                let input = side(method.is_client_streaming(), method.input());
                let output = side(method.is_server_streaming(), method.output());
                printer.text.push(format_args!("rpc {} {input} returns {output}", method.name()));
                let options = printer.options(&method.options(), scope, method.full_name());
                if !options.is_empty() {
                    printer.text.push(' ');
                    printer.text.open('{');
                    printer.option_statements(options);
                    printer.text.close('}');
                }
                printer.text.line(';');
            });
        });
    }

    /// Prints inclusive ranges and names.
    fn reserved(&mut self, mut ranges: Vec<(i32, i32)>, names: &[String], max: i32) {
        let mut names: Vec<_> = names.iter().map(|name| quoted(name.as_bytes())).collect();
        if self.is_normalized {
            ranges.sort_unstable();
            names.sort_unstable();
        }
        let ranges: Vec<_> = ranges.into_iter().map(|numbers| range(numbers, max)).collect();
        for list in [ranges, names] {
            for statement in list.chunks(if self.is_normalized { 1 } else { usize::MAX }) {
                self.text.line(format_args!("reserved {};", statement.join(", ")));
            }
        }
    }

    /// The declared and undeclared options of `element`, which is in `scope`.
    fn options(&self, declared: &DynamicMessage, scope: &str, element: &str) -> Vec<Assignment> {
        let mut all = options::assignments(declared, &self.names, scope);
        for (name, value) in self.undeclared.of(element) {
            all.push(Assignment { name: name.clone(), value: Operand::Source(value.clone()) });
        }
        all
    }

    /// Always sorts, because a descriptor does not record the order of options.
    fn option_statements(&mut self, mut options: Vec<Assignment>) {
        sort(&mut options);
        self.section(options, |printer, option| {
            printer.text.push("option ");
            option.write(&mut printer.text);
            printer.text.line(';');
        });
    }

    fn option_list(&mut self, mut options: Vec<Assignment>) {
        if self.is_normalized {
            sort(&mut options);
        }
        match &options[..] {
            [] => {}
            [option] => {
                self.text.push(" [");
                option.write(&mut self.text);
                self.text.push(']');
            }
            _ => {
                self.text.push(' ');
                self.text.list(['[', ']'], &options, |text, option| option.write(text));
            }
        }
    }

    fn message_name(&self, scope: &str, message: &MessageDescriptor) -> String {
        self.reference(scope, message.full_name(), message.package_name())
    }

    fn type_name(&self, scope: &str, kind: &Kind) -> String {
        if let Kind::Message(message) = kind {
            self.message_name(scope, message)
        } else if let Kind::Enum(body) = kind {
            self.reference(scope, body.full_name(), body.package_name())
        } else {
            // The debug form of a scalar kind is its keyword.
            format!("{kind:?}")
        }
    }

    fn reference(&self, scope: &str, full: &str, package: &str) -> String {
        if self.is_normalized {
            format!(".{full}")
        } else {
            self.names.shortest(scope, full, package)
        }
    }
}

fn sort(options: &mut [Assignment]) {
    options.sort_by(|a, b| a.name.trim_matches('(').cmp(b.name.trim_matches('(')));
}

fn range((first, last): (i32, i32), max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last >= max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}
