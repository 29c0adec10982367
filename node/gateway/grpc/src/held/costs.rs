//! Estimates the decoded size of a request from its encoded bytes, as they arrive.
//!
//! A decoded protobuf message occupies the size of all its fields, even if it is two bytes on the
//! wire: a request of 32 MiB may hold 16 million empty records and decode to 2 GiB. The sizes are
//! derived from the protobuf descriptors, so new message types are covered automatically.

use std::collections::{BTreeMap, HashMap};

use kontiki_proto::DESCRIPTORS;
use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

/// The protobuf package of the client API.
const PACKAGE: &str = "kontiki.v1";
/// Overhead of a string or list item: pointer, length and allocator overhead.
const TEXT_BYTES: usize = 48;
/// Size of a fixed-size field.
const NUMBER_BYTES: usize = 8;
/// Size of a `bytes` field, which shares the request's buffer.
const SHARED_BYTES: usize = 40;
/// Size of an empty list or map.
const LIST_BYTES: usize = 24;
/// Maximum depth to which nested messages are counted.
const DEPTH_MAX: usize = 16;

/// Decoded sizes of all message types, and the request type of each method.
#[derive(Debug)]
pub(crate) struct Costs {
    methods: HashMap<String, Method>,
    shapes: Vec<Shape>,
}

/// A gRPC method of the client API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Method {
    /// Index of the request type in `Costs::shapes`.
    pub(super) request: usize,
    /// Whether the client or the server streams.
    pub(super) streams: bool,
}

/// The decoded size of a message type, and the cost of its fields by field number.
#[derive(Debug, Default)]
struct Shape {
    bytes: usize,
    fields: Vec<Field>,
}

#[derive(Debug, Clone, Copy, Default)]
enum Field {
    /// Included in the size of the containing message.
    #[default]
    Counted,
    /// Each occurrence costs this many bytes.
    Item(usize),
    /// Each occurrence is a message of the type with this index.
    Message(usize),
}

impl Costs {
    /// Builds the table from the protobuf descriptors.
    pub(crate) fn new() -> Self {
        let set = FileDescriptorSet::decode(DESCRIPTORS)
            .expect("the descriptors are generated with the code");
        let files = || set.file.iter().filter(|file| file.package() == PACKAGE);
        let mut messages = Vec::new();
        for file in files() {
            for message in &file.message_type {
                collect(&format!(".{PACKAGE}"), message, &mut messages);
            }
        }
        let places: BTreeMap<&str, usize> =
            messages.iter().enumerate().map(|(at, (name, _))| (name.as_str(), at)).collect();
        let of = |(_, message): &(String, &DescriptorProto)| shape(message, &messages, &places);
        let shapes = messages.iter().map(of).collect();
        let mut methods = HashMap::new();
        for service in files().flat_map(|file| &file.service) {
            for method in &service.method {
                let path = format!("/{PACKAGE}.{}/{}", service.name(), method.name());
                let request = places.get(method.input_type()).copied().unwrap_or_default();
                let streams = method.client_streaming() || method.server_streaming();
                methods.insert(path, Method { request, streams });
            }
        }
        Self { methods, shapes }
    }

    /// Returns the method with this HTTP path.
    pub(super) fn method(&self, path: &str) -> Option<Method> {
        self.methods.get(path).copied()
    }
}

/// Collects a message type and its nested types, with their full names.
fn collect<'a>(
    within: &str,
    message: &'a DescriptorProto,
    all: &mut Vec<(String, &'a DescriptorProto)>,
) {
    let name = format!("{within}.{}", message.name());
    for nested in &message.nested_type {
        collect(&name, nested, all);
    }
    all.push((name, message));
}

fn shape(
    message: &DescriptorProto,
    all: &[(String, &DescriptorProto)],
    places: &BTreeMap<&str, usize>,
) -> Shape {
    let last = message.field.iter().map(FieldDescriptorProto::number).max().unwrap_or(0);
    let mut fields = vec![Field::Counted; usize::try_from(last).unwrap_or(0) + 1];
    for field in &message.field {
        let repeated = field.label() == Label::Repeated;
        let is = |kind| field.r#type() == kind;
        let kind = if is(Type::Message) {
            places.get(field.type_name()).map_or(Field::Counted, |at| Field::Message(*at))
        } else if is(Type::String) || is(Type::Bytes) && repeated {
            Field::Item(TEXT_BYTES)
        } else {
            Field::Counted
        };
        if let Some(place) =
            usize::try_from(field.number()).ok().and_then(|number| fields.get_mut(number))
        {
            *place = kind;
        }
    }
    Shape { bytes: taken(message, all, places, 0), fields }
}

/// Returns the size of a decoded message, without its heap allocations.
fn taken(
    message: &DescriptorProto,
    all: &[(String, &DescriptorProto)],
    places: &BTreeMap<&str, usize>,
    depth: usize,
) -> usize {
    let field = |field: &FieldDescriptorProto| {
        let is = |kind| field.r#type() == kind;
        let nested = places.get(field.type_name()).filter(|_| depth < DEPTH_MAX);
        if field.label() == Label::Repeated || is(Type::String) {
            LIST_BYTES
        } else if is(Type::Bytes) {
            SHARED_BYTES
        } else {
            nested.map_or(NUMBER_BYTES, |at| taken(all[*at].1, all, places, depth + 1))
        }
    };
    NUMBER_BYTES + message.field.iter().map(field).sum::<usize>()
}

/// Scans one request incrementally and adds up its decoded size. Malformed input is skipped; the
/// decoder rejects it later.
#[derive(Debug)]
pub(super) struct Scan {
    /// The stack of enclosing messages: type index and end position.
    open: Vec<(usize, u64)>,
    at: u64,
    step: Step,
    value: u64,
    shift: u32,
    taken: usize,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    /// A field number and wire type.
    Tag,
    /// A varint value, which adds no cost.
    Number,
    /// The length prefix of a field.
    Length(Field),
    /// This many bytes to skip.
    Skip(u64),
}

impl Scan {
    /// Starts scanning a request of `length` bytes whose type has the index `shape`.
    pub(super) fn new(shape: usize, length: u64) -> Self {
        let open = vec![(shape, length)];
        Self { open, at: 0, step: Step::Tag, value: 0, shift: 0, taken: 0 }
    }

    /// Returns the decoded size so far, excluding the encoded bytes.
    pub(super) fn taken(&self) -> usize {
        self.taken
    }

    /// Scans the next bytes of the request.
    pub(super) fn feed(&mut self, costs: &Costs, mut bytes: &[u8]) {
        while let Some((first, rest)) = bytes.split_first() {
            if let Step::Skip(left) = self.step {
                let skipped = left.min(bytes.len() as u64);
                self.at += skipped;
                bytes = &bytes[usize::try_from(skipped).unwrap_or(bytes.len())..];
                self.step = if left > skipped { Step::Skip(left - skipped) } else { self.next() };
                continue;
            }
            (bytes, self.at) = (rest, self.at + 1);
            self.value |= u64::from(first & 0x7f) << self.shift;
            self.shift += 7;
            if first & 0x80 == 0 {
                let value = std::mem::take(&mut self.value);
                self.shift = 0;
                self.step = self.read(costs, value);
            } else if self.shift >= 64 {
                // The varint is too long: skip the rest of the request.
                self.step = Step::Skip(u64::MAX);
            }
        }
    }

    /// Processes a complete varint and returns the next state.
    fn read(&mut self, costs: &Costs, value: u64) -> Step {
        match self.step {
            Step::Tag => {
                let field = || {
                    let (shape, _) = self.open.last()?;
                    let number = usize::try_from(value >> 3).ok()?;
                    costs.shapes.get(*shape)?.fields.get(number).copied()
                };
                match value & 7 {
                    0 => Step::Number,
                    1 => Step::Skip(8),
                    2 => Step::Length(field().unwrap_or_default()),
                    // Protobuf groups: their contents have tags too.
                    3 | 4 => self.next(),
                    5 => Step::Skip(4),
                    _ => Step::Skip(u64::MAX),
                }
            }
            Step::Length(Field::Message(shape)) => {
                self.taken += costs.shapes.get(shape).map_or(0, |shape| shape.bytes);
                self.open.push((shape, self.at.saturating_add(value)));
                self.next()
            }
            Step::Length(field) => {
                if let Field::Item(bytes) = field {
                    self.taken += bytes;
                }
                if value > 0 { Step::Skip(value) } else { self.next() }
            }
            Step::Number | Step::Skip(_) => self.next(),
        }
    }

    /// Closes the messages that end at the current position, and expects the next tag.
    fn next(&mut self) -> Step {
        while self.open.len() > 1 && self.open.last().is_some_and(|(_, end)| *end <= self.at) {
            self.open.pop();
        }
        Step::Tag
    }
}

#[cfg(test)]
mod tests {
    use kontiki_proto::v1;

    use super::*;

    /// Returns the decoded size of a produce request that is scanned in chunks of `piece` bytes.
    fn taken(request: &v1::ProduceRequest, piece: usize) -> usize {
        let costs = Costs::new();
        let method = costs.method("/kontiki.v1.Log/Produce").expect("the method exists");
        let bytes = request.encode_to_vec();
        let mut scan = Scan::new(method.request, bytes.len() as u64);
        bytes.chunks(piece).for_each(|piece| scan.feed(&costs, piece));
        scan.taken()
    }

    fn request(records: Vec<v1::Record>) -> v1::ProduceRequest {
        let set = v1::RecordSet { records, ..Default::default() };
        let partition = v1::PartitionRecords {
            topic: "t".to_owned(),
            partition: 3,
            data: Some(v1::partition_records::Data::Records(set)),
        };
        let partitions = vec![partition.clone(), partition];
        v1::ProduceRequest { correlation_id: 300, partitions, ..Default::default() }
    }

    #[test]
    fn empty_records_cost_what_they_take() {
        let count = 1_000;
        let got = taken(&request(vec![v1::Record::default(); count]), 7);
        let real = 2 * count * size_of::<v1::Record>();
        assert!((real..real * 2).contains(&got), "estimated {got}, actual {real}");
    }

    #[test]
    fn what_is_in_values_isnt_taken_for_fields() {
        let header = v1::Header { name: "h".to_owned(), value: Some(vec![0x0a; 50].into()) };
        // These bytes would parse as 100 empty records.
        let value = Some([0x0a, 0].repeat(100).into());
        let record = v1::Record { value, headers: vec![header; 3], ..Default::default() };
        let request = request(vec![record.clone(), record]);
        let whole = taken(&request, usize::MAX);
        assert!((500..4_000).contains(&whole), "{whole}");
        for piece in [1, 2, 3, 64] {
            assert_eq!(taken(&request, piece), whole, "chunks of {piece}");
        }
    }

    #[test]
    fn lists_of_texts_cost_what_they_take() {
        let costs = Costs::new();
        let method = costs.method("/kontiki.v1.Queue/Acknowledge").expect("the method exists");
        assert!(!method.streams);
        let receipts = vec![String::new(); 100];
        let bytes = v1::AcknowledgeRequest { receipts, ..Default::default() }.encode_to_vec();
        let mut scan = Scan::new(method.request, bytes.len() as u64);
        scan.feed(&costs, &bytes);
        assert!(scan.taken() >= 100 * size_of::<String>(), "{}", scan.taken());
    }

    #[test]
    fn streams_are_told_from_other_calls() {
        let costs = Costs::new();
        let streams = |path| costs.method(path).map(|method| method.streams);
        assert_eq!(streams("/kontiki.v1.Log/FetchStream"), Some(true));
        assert_eq!(streams("/kontiki.v1.Queue/Redrive"), Some(true));
        assert_eq!(streams("/kontiki.v1.Log/Fetch"), Some(false));
        assert_eq!(streams("/kontiki.v1.Log/Nothing"), None);
    }

    #[test]
    fn nonsense_is_passed_over() {
        let costs = Costs::new();
        for bytes in [&[0xff; 30][..], &[7; 30], &[0x2a, 0xff, 0xff, 0x03, 1, 2], &[0x0b, 0x0c]] {
            let mut scan = Scan::new(0, 10);
            scan.feed(&costs, bytes);
            assert!(scan.taken() < 10_000);
        }
    }
}
