//! Validates the wire format in one pass, without decoding it. Unknown fields are allowed.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::{Cardinality, FileDescriptor, Kind, MessageDescriptor};

use crate::binary::{Input, deeper, utf8, violation, within};
use crate::error::Violation;

const VARINT: u64 = 0;
const FIXED64: u64 = 1;
const DELIMITED: u64 = 2;
const START_GROUP: u64 = 3;
const END_GROUP: u64 = 4;
const FIXED32: u64 = 5;

/// The estimated memory in a `DynamicMessage` of a value, of the first node of a message's field
/// map, and of the first allocation of a list. The contents of strings and bytes are not counted.
const VALUE_BYTES: usize = 64;
const MESSAGE_BYTES: usize = 640;
const LIST_BYTES: usize = 256;

/// The fields of all messages in a pool. Lookups in descriptors are too slow for each record.
#[derive(Debug)]
pub(super) struct Layouts {
    all: Vec<Layout>,
    top_level: Vec<usize>,
}

#[derive(Debug)]
pub(super) struct Layout {
    pub(super) descriptor: MessageDescriptor,
    nested: Vec<usize>,
    /// Sorted by number.
    fields: Vec<Field>,
    required_count: usize,
    is_map_entry: bool,
}

#[derive(Debug)]
struct Field {
    number: u64,
    name: String,
    wire_type: u64,
    content: Content,
    is_repeated: bool,
    /// The position among the required fields of its message.
    required: Option<usize>,
}

#[derive(Debug, Clone, Copy)]
enum Content {
    Opaque,
    Text,
    Message(usize),
}

impl Layouts {
    pub(super) fn new(file: &FileDescriptor) -> Self {
        let messages = || file.parent_pool().all_messages();
        let ids: BTreeMap<_, _> = messages().map(|m| m.full_name().to_owned()).zip(0..).collect();
        let id = |message: MessageDescriptor| ids[message.full_name()];
        let all = messages().map(|descriptor| Layout::new(descriptor, &id)).collect();
        Self { all, top_level: file.messages().map(id).collect() }
    }

    /// Reads the message indexes of Confluent's frame: a count, then a path of nested messages.
    pub(super) fn select(&self, input: &mut Input<'_>) -> Result<&Layout, Violation> {
        let unknown = || violation("the message indexes do not name a message of the schema");
        let count = input.zigzag().map_err(|_| unknown())?;
        let mut selected = self.top_level.first().filter(|_| count == 0);
        let mut choices = &self.top_level;
        for _ in 0..count {
            let index = input.zigzag().ok().and_then(|index| usize::try_from(index).ok());
            let id = index.and_then(|index| choices.get(index)).ok_or_else(unknown)?;
            (selected, choices) = (Some(id), &self.all[*id].nested);
        }
        selected.map(|id| &self.all[*id]).ok_or_else(unknown)
    }

    /// Returns the estimated memory of the decoded message, like the functions that it calls.
    pub(super) fn validate(&self, layout: &Layout, message: &[u8]) -> Result<usize, Violation> {
        self.message(Some(layout), &mut Input(message), None, 0)
    }

    /// Reads fields up to the end of the input, or of the group with the number `group`.
    fn message(
        &self,
        layout: Option<&Layout>,
        input: &mut Input<'_>,
        group: Option<u64>,
        depth: usize,
    ) -> Result<usize, Violation> {
        let depth = deeper(depth)?;
        let fields = layout.map_or(&[][..], |layout| &layout.fields);
        let mut seen = Seen::default();
        let (mut bytes, mut previous) = (0, 0);
        while group.is_some() || !input.0.is_empty() {
            let key = input.varint()?;
            let (number, wire_type) = (key >> 3, key & 7);
            if !(1..1 << 29).contains(&number) {
                return Err(violation("invalid field number"));
            }
            if wire_type == END_GROUP && group == Some(number) {
                break;
            }
            let list_bytes = if number == previous { 0 } else { LIST_BYTES };
            previous = number;
            if let Ok(index) = fields.binary_search_by_key(&number, |field| field.number) {
                let field = &fields[index];
                bytes += self
                    .field(field, wire_type, input, depth)
                    .map_err(|v| within(&field.name, v))?;
                bytes += VALUE_BYTES + if field.is_repeated { list_bytes } else { 0 };
                field.required.into_iter().for_each(|position| seen.insert(position));
            } else if wire_type == START_GROUP {
                bytes += self
                    .message(None, input, Some(number), depth)
                    .map_err(|v| within(number, v))?;
                bytes += VALUE_BYTES + list_bytes;
            } else {
                value(wire_type, input).map_err(|inner| within(number, inner))?;
                bytes += VALUE_BYTES + list_bytes;
            }
        }
        if layout.is_some_and(|layout| layout.required_count > seen.len())
            && let Some(field) = fields.iter().find(|f| f.required.is_some_and(|p| !seen.has(p)))
        {
            return Err(within(&field.name, violation("the required field is missing")));
        }
        Ok(bytes)
    }

    fn field(
        &self,
        field: &Field,
        wire_type: u64,
        input: &mut Input<'_>,
        depth: usize,
    ) -> Result<usize, Violation> {
        let expected = field.wire_type;
        let is_packable = field.is_repeated && matches!(expected, VARINT | FIXED32 | FIXED64);
        if is_packable && wire_type == DELIMITED {
            let (mut packed, mut bytes) = (Input(value(DELIMITED, input)?), 0);
            while !packed.0.is_empty() {
                value(expected, &mut packed)?;
                bytes += VALUE_BYTES;
            }
            return Ok(bytes);
        }
        if wire_type != expected {
            return Err(violation(format_args!(
                "expected wire type {expected}, found {wire_type}"
            )));
        }
        let layout = match field.content {
            Content::Opaque => return value(wire_type, input).map(|_| 0),
            Content::Text => return utf8(value(wire_type, input)?).map(|_| 0),
            Content::Message(id) => &self.all[id],
        };
        let bytes = if wire_type == START_GROUP {
            self.message(Some(layout), input, Some(field.number), depth)?
        } else {
            self.message(Some(layout), &mut Input(value(wire_type, input)?), None, depth)?
        };
        Ok(if field.is_repeated && layout.is_map_entry { bytes } else { bytes + MESSAGE_BYTES })
    }
}

impl Layout {
    fn new(descriptor: MessageDescriptor, id: &impl Fn(MessageDescriptor) -> usize) -> Self {
        let field = |number: u32, name: &str, kind: Kind, is_group, cardinality| Field {
            number: number.into(),
            name: name.to_owned(),
            wire_type: if is_group { START_GROUP } else { kind.wire_type() as u64 },
            content: match kind.as_message() {
                Some(message) => Content::Message(id(message.clone())),
                None if kind == Kind::String => Content::Text,
                None => Content::Opaque,
            },
            is_repeated: cardinality == Cardinality::Repeated,
            required: (cardinality == Cardinality::Required).then_some(0),
        };
        let own = (descriptor.fields())
            .map(|f| field(f.number(), f.name(), f.kind(), f.is_group(), f.cardinality()));
        let extensions = (descriptor.extensions())
            .map(|f| field(f.number(), f.name(), f.kind(), f.is_group(), f.cardinality()));
        let mut fields: Vec<_> = own.chain(extensions).collect();
        fields.sort_by_key(|field| field.number);
        let mut required_count = 0;
        for position in fields.iter_mut().filter_map(|field| field.required.as_mut()) {
            *position = required_count;
            required_count += 1;
        }
        let nested = descriptor.child_messages().map(id).collect();
        let is_map_entry = descriptor.is_map_entry();
        Self { descriptor, nested, fields, required_count, is_map_entry }
    }
}

/// Reads a value other than a group. A varint has no bytes to inspect.
fn value<'a>(wire_type: u64, input: &mut Input<'a>) -> Result<&'a [u8], Violation> {
    let length = match wire_type {
        VARINT => input.varint().map(|_| 0)?,
        FIXED64 => 8,
        FIXED32 => 4,
        DELIMITED => input.varint()?,
        _ => return Err(violation(format_args!("unexpected wire type {wire_type}"))),
    };
    input.take(length)
}

/// The required fields that were found. Only those after the first 128 need an allocation.
#[derive(Default)]
struct Seen {
    first: u128,
    others: BTreeSet<usize>,
}

impl Seen {
    fn insert(&mut self, position: usize) {
        if position < 128 {
            self.first |= 1 << position;
        } else {
            self.others.insert(position);
        }
    }

    fn has(&self, position: usize) -> bool {
        if position < 128 {
            self.first & (1 << position) != 0
        } else {
            self.others.contains(&position)
        }
    }

    fn len(&self) -> usize {
        self.first.count_ones() as usize + self.others.len()
    }
}
