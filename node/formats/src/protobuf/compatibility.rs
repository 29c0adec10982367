//! Confluent's compatibility rules, in which the reader is the changed schema.
//!
//! Messages are matched by name and fields by number. Enums, services and options never conflict.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost_reflect::{
    Cardinality, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax,
};

use crate::error::{Incompatibility, truncate};
use crate::limits::INCOMPATIBILITIES_MAX;

pub(super) fn compare(reader: &FileDescriptor, writer: &FileDescriptor) -> Vec<Incompatibility> {
    let mut comparison = Comparison::default();
    let (new, old) = (reader.package_name(), writer.package_name());
    if new != old {
        let reason = format!("the reader's package is {new:?}, but the writer's is {old:?}");
        comparison.report("PACKAGE_CHANGED", "", reason);
    }
    comparison.messages(reader.messages(), writer.messages());
    while let Some((reader, writer)) = comparison.pending.pop_front() {
        comparison.fields(&reader, &writer);
        comparison.oneofs(&reader, &writer);
        comparison.messages(reader.child_messages(), writer.child_messages());
    }
    comparison.found
}

#[derive(Default)]
struct Comparison {
    /// Pairs of the reader's and the writer's message.
    pending: VecDeque<(MessageDescriptor, MessageDescriptor)>,
    visited: BTreeSet<(String, String)>,
    found: Vec<Incompatibility>,
}

impl Comparison {
    fn push(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        if self.visited.insert((reader.full_name().to_owned(), writer.full_name().to_owned())) {
            self.pending.push_back((reader.clone(), writer.clone()));
        }
    }

    /// Reports a change of the element with the full name `name`.
    fn report(&mut self, kind: &'static str, name: &str, reason: String) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            let parts = name.split('.').filter(|part| !part.is_empty());
            let path = truncate(parts.flat_map(|part| ["/", part]).collect());
            self.found.push(Incompatibility { kind, path, reason: truncate(reason) });
        }
    }

    fn report_field(&mut self, kind: &'static str, field: &FieldDescriptor, change: &str) {
        let path = format!("{}.{}", local_name(field.parent_message()), field.name());
        self.report(kind, &path, format!("field {:?} ({}) {change}", field.name(), field.number()));
    }

    fn messages(
        &mut self,
        readers: impl Iterator<Item = MessageDescriptor>,
        writers: impl Iterator<Item = MessageDescriptor>,
    ) {
        let readers: BTreeMap<_, _> = readers.map(|m| (m.name().to_owned(), m)).collect();
        for writer in writers.filter(|message| !message.is_map_entry()) {
            match readers.get(writer.name()) {
                Some(reader) => self.push(reader, &writer),
                None => {
                    let reason = format!("the reader lacks message {:?}", writer.full_name());
                    self.report("MESSAGE_REMOVED", local_name(&writer), reason);
                }
            }
        }
    }

    fn fields(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        for old in writer.fields() {
            match reader.get_field(old.number()) {
                Some(new) => self.field(&new, &old),
                None if old.is_required() => {
                    let change = "is required by the writer, but missing in the reader";
                    self.report_field("REQUIRED_FIELD_REMOVED", &old, change);
                }
                None => {}
            }
        }
        for new in reader.fields().filter(FieldDescriptor::is_required) {
            if writer.get_field(new.number()).is_none_or(|old| oneof(&old).is_some()) {
                let change = "is required by the reader, but the writer can omit it";
                self.report_field("REQUIRED_FIELD_ADDED", &new, change);
            }
        }
    }

    fn field(&mut self, new: &FieldDescriptor, old: &FieldDescriptor) {
        let (new_kind, old_kind) = (new.kind(), old.kind());
        let kind = match (&new_kind, &old_kind) {
            (Kind::Message(reader), Kind::Message(writer))
                if reader.is_map_entry() == writer.is_map_entry()
                    && new.is_group() == old.is_group() =>
            {
                if reader.is_map_entry() || local_name(reader) == local_name(writer) {
                    return self.push(reader, writer);
                }
                "FIELD_NAMED_TYPE_CHANGED"
            }
            (Kind::Message(_), _) | (_, Kind::Message(_)) => "FIELD_KIND_CHANGED",
            _ if family(&new_kind) != family(&old_kind) => "FIELD_SCALAR_KIND_CHANGED",
            (Kind::String | Kind::Bytes, _) => return,
            _ if label(new).zip(label(old)).is_some_and(|(new, old)| new != old) => {
                "FIELD_NUMERIC_LABEL_CHANGED"
            }
            _ => return,
        };
        let change =
            format!("is {} in the reader, but {} in the writer", type_of(new), type_of(old));
        self.report_field(kind, new, &change);
    }

    /// Compares by field number, so that renaming a oneof hides nothing.
    fn oneofs(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let mut names = BTreeSet::new();
        for new in reader.oneofs().filter(|oneof| !oneof.is_synthetic()) {
            let name = new.name();
            names.insert(name.to_owned());
            let older: Vec<_> = new.fields().filter_map(|f| writer.get_field(f.number())).collect();
            let Some((first, others)) = older.split_first() else { continue };
            // The writer can set two fields together unless they are in the same oneof.
            let origin = oneof(first);
            let independent = others.iter().find(|old| origin.is_none() || oneof(old) != origin);
            let Some(field) = independent else { continue };
            if older.iter().filter(|old| oneof(old).is_none()).count() > 1 {
                let change = format!("and another field were moved into oneof {name:?}");
                self.report_field("MULTIPLE_FIELDS_MOVED_TO_ONEOF", field, &change);
            } else {
                let change = format!(
                    "shares oneof {name:?} with field {:?}, but the writer can set both",
                    first.name()
                );
                self.report_field("FIELD_MOVED_TO_EXISTING_ONEOF", field, &change);
            }
        }
        for old in writer.oneofs().filter(|oneof| !oneof.is_synthetic()) {
            let (kept, removed): (Vec<_>, Vec<_>) =
                old.fields().partition(|field| reader.get_field(field.number()).is_some());
            // A oneof can be removed as a whole.
            if names.contains(old.name()) || !kept.is_empty() {
                let change = format!("of oneof {:?} is missing in the reader", old.name());
                for field in &removed {
                    self.report_field("ONEOF_FIELD_REMOVED", field, &change);
                }
            }
        }
    }
}

/// The name without the package.
fn local_name(message: &MessageDescriptor) -> &str {
    let full = message.full_name();
    full.strip_prefix(message.package_name()).unwrap_or(full).trim_start_matches('.')
}

/// The oneof of a field, unless it only represents `optional` in proto3.
fn oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|_| !field.field_descriptor_proto().proto3_optional())
}

/// The label that the source text has. Confluent compares labels only if both fields have one.
fn label(field: &FieldDescriptor) -> Option<&'static str> {
    let is_written = field.field_descriptor_proto().proto3_optional()
        || (field.parent_file().syntax() == Syntax::Proto2 && oneof(field).is_none());
    match field.cardinality() {
        Cardinality::Optional => is_written.then_some("optional "),
        Cardinality::Required => Some("required "),
        Cardinality::Repeated => Some("repeated "),
    }
}

fn type_of(field: &FieldDescriptor) -> String {
    match (field.is_map(), field.is_group()) {
        (true, _) => "a map".to_owned(),
        (_, true) => format!("group {:?}", field.kind()),
        _ => format!("{}{:?}", label(field).unwrap_or_default(), field.kind()),
    }
}

/// One representative of the types that share an encoding.
fn family(kind: &Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => {
            Kind::Int64
        }
        Kind::Sint32 | Kind::Sint64 => Kind::Sint64,
        Kind::Fixed32 | Kind::Sfixed32 => Kind::Fixed32,
        Kind::Fixed64 | Kind::Sfixed64 => Kind::Fixed64,
        Kind::String | Kind::Bytes => Kind::Bytes,
        Kind::Float | Kind::Double | Kind::Message(_) => kind.clone(),
    }
}
