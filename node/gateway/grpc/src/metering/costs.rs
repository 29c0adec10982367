//! Estimates the decoded size of a request from its encoded bytes, as they arrive.
//!
//! A protobuf message can be far larger in memory than on the wire: a request of 32 MiB with 16
//! million empty records decodes to 2 GiB. The estimates come from the protobuf descriptors, so
//! they cover new message types automatically.

use std::collections::{BTreeMap, HashMap};
use std::iter::repeat;

use kontiki_proto::DESCRIPTORS;
use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

/// The protobuf package of the client API.
const PACKAGE: &str = "kontiki.v1";
/// Memory that a decoded string or list item takes besides its data: pointer, length and allocator
/// overhead.
const ITEM_BYTES: usize = 48;
/// In-memory size of a numeric field in a decoded protobuf message.
const NUMBER_BYTES: usize = 8;
/// In-memory size of a decoded `bytes` field. Its data is not copied, but refers to the request's
/// buffer.
const SHARED_BYTES: usize = 40;
/// In-memory size of an empty repeated or map field of a decoded protobuf message.
const LIST_BYTES: usize = 24;
/// Maximum nesting depth of protobuf messages that the size estimate follows.
const DEPTH_MAX: usize = 16;

/// A table for estimating how much memory a gRPC request needs when decoded: the size of each
/// protobuf type, and the request type of each method.
#[derive(Debug)]
pub struct DecodeCosts {
    methods: HashMap<String, Method>,
    layouts: Vec<MessageLayout>,
}

/// A gRPC method of the client API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Method {
    /// Index of the request type in `DecodeCosts::layouts`.
    pub(super) request: usize,
    /// Whether this is a streaming gRPC method, in either direction.
    pub(super) streams: bool,
}

/// The memory cost of decoding one protobuf message type: its own size, and what each field adds,
/// indexed by field number.
#[derive(Debug, Default)]
struct MessageLayout {
    bytes: usize,
    fields: Vec<Field>,
}

#[derive(Debug, Clone, Copy, Default)]
enum Field {
    /// The protobuf field needs no extra memory, because it is stored inside the struct of its
    /// message.
    #[default]
    Inline,
    /// Each occurrence of this protobuf field takes this many extra bytes of memory when decoded.
    Item(usize),
    /// The protobuf field holds a nested message. The number is the index of its type in
    /// `DecodeCosts::layouts`.
    Message(usize),
}

impl DecodeCosts {
    /// Computes the decoded size of each message type from the protobuf descriptors.
    pub(crate) fn new() -> Self {
        Self::of_packages(DESCRIPTORS, |package| package == PACKAGE)
    }

    /// Computes the table for another API, from the encoded `FileDescriptorSet` of its generator.
    pub fn for_api(descriptors: &[u8]) -> Self {
        Self::of_packages(descriptors, |_| true)
    }

    fn of_packages(descriptors: &[u8], is_included: fn(&str) -> bool) -> Self {
        let set = FileDescriptorSet::decode(descriptors)
            .expect("the descriptors are generated with the code");
        let files = || set.file.iter().filter(|file| is_included(file.package()));
        let mut messages = Vec::new();
        for file in files() {
            for message in &file.message_type {
                collect(&format!(".{}", file.package()), message, &mut messages);
            }
        }
        let indexes: BTreeMap<&str, usize> =
            messages.iter().enumerate().map(|(at, (name, _))| (name.as_str(), at)).collect();
        let of = |(_, message): &(String, &DescriptorProto)| {
            message_layout(message, &messages, &indexes)
        };
        let layouts = messages.iter().map(of).collect();
        let mut methods = HashMap::new();
        for (file, service) in files().flat_map(|file| repeat(file).zip(&file.service)) {
            for method in &service.method {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                let request = indexes.get(method.input_type()).copied().unwrap_or_default();
                let streams = method.client_streaming() || method.server_streaming();
                methods.insert(path, Method { request, streams });
            }
        }
        Self { methods, layouts }
    }

    /// Returns the gRPC method with this HTTP path.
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

fn message_layout(
    message: &DescriptorProto,
    all: &[(String, &DescriptorProto)],
    indexes: &BTreeMap<&str, usize>,
) -> MessageLayout {
    let last = message.field.iter().map(FieldDescriptorProto::number).max().unwrap_or(0);
    let mut fields = vec![Field::Inline; usize::try_from(last).unwrap_or(0) + 1];
    for field in &message.field {
        let repeated = field.label() == Label::Repeated;
        let is = |kind| field.r#type() == kind;
        let kind = if is(Type::Message) {
            indexes.get(field.type_name()).map_or(Field::Inline, |at| Field::Message(*at))
        } else if is(Type::String) || is(Type::Bytes) && repeated {
            Field::Item(ITEM_BYTES)
        } else {
            Field::Inline
        };
        if let Some(slot) =
            usize::try_from(field.number()).ok().and_then(|number| fields.get_mut(number))
        {
            *slot = kind;
        }
    }
    MessageLayout { bytes: inline_size(message, all, indexes, 0), fields }
}

/// Returns the in-memory size of the struct for a protobuf message type, without its heap
/// allocations.
fn inline_size(
    message: &DescriptorProto,
    all: &[(String, &DescriptorProto)],
    indexes: &BTreeMap<&str, usize>,
    depth: usize,
) -> usize {
    let field = |field: &FieldDescriptorProto| {
        let is = |kind| field.r#type() == kind;
        let nested = indexes.get(field.type_name()).filter(|_| depth < DEPTH_MAX);
        if field.label() == Label::Repeated || is(Type::String) {
            LIST_BYTES
        } else if is(Type::Bytes) {
            SHARED_BYTES
        } else {
            nested.map_or(NUMBER_BYTES, |at| inline_size(all[*at].1, all, indexes, depth + 1))
        }
    };
    NUMBER_BYTES + message.field.iter().map(field).sum::<usize>()
}

/// Scans one request incrementally and adds up its decoded size. Malformed input is skipped; the
/// decoder rejects it later.
#[derive(Debug)]
pub(super) struct SizeScanner {
    /// The nested protobuf messages that contain the current byte, outermost first. Each has the
    /// index of its type and the offset at which it ends.
    enclosing: Vec<(usize, u64)>,
    at: u64,
    state: ScanState,
    value: u64,
    shift: u32,
    decoded_bytes: usize,
}

#[derive(Debug, Clone, Copy)]
enum ScanState {
    /// The next bytes of the request are a protobuf tag: a field number and wire type.
    Tag,
    /// The next bytes of the request are a varint value, which needs no extra memory when decoded.
    Number,
    /// The next bytes of the request are the length prefix of this protobuf field.
    Length(Field),
    /// This many more bytes of the request are to be skipped without parsing.
    Skip(u64),
}

impl SizeScanner {
    /// Starts estimating the decoded size of a request of `length` bytes. `layout` is the index of
    /// its protobuf type in `DecodeCosts::layouts`.
    pub(super) fn new(layout: usize, length: u64) -> Self {
        let enclosing = vec![(layout, length)];
        Self { enclosing, at: 0, state: ScanState::Tag, value: 0, shift: 0, decoded_bytes: 0 }
    }

    /// Returns the estimated memory needed to decode the bytes scanned so far, not counting those
    /// bytes themselves.
    pub(super) fn decoded_bytes(&self) -> usize {
        self.decoded_bytes
    }

    /// Scans the next bytes of the request.
    pub(super) fn feed(&mut self, costs: &DecodeCosts, mut bytes: &[u8]) {
        while let Some((first, rest)) = bytes.split_first() {
            if let ScanState::Skip(left) = self.state {
                let skipped = left.min(bytes.len() as u64);
                self.at += skipped;
                bytes = &bytes[usize::try_from(skipped).unwrap_or(bytes.len())..];
                self.state =
                    if left > skipped { ScanState::Skip(left - skipped) } else { self.end_field() };
                continue;
            }
            (bytes, self.at) = (rest, self.at + 1);
            self.value |= u64::from(first & 0x7f) << self.shift;
            self.shift += 7;
            if first & 0x80 == 0 {
                let value = std::mem::take(&mut self.value);
                self.shift = 0;
                self.state = self.on_varint(costs, value);
            } else if self.shift >= 64 {
                // The varint is malformed, so stop estimating. The protobuf decoder will reject the
                // request.
                self.state = ScanState::Skip(u64::MAX);
            }
        }
    }

    /// Handles a protobuf varint (a tag, length or value) once all its bytes are read. Returns what
    /// to expect next.
    fn on_varint(&mut self, costs: &DecodeCosts, value: u64) -> ScanState {
        match self.state {
            ScanState::Tag => {
                let field = || {
                    let (layout, _) = self.enclosing.last()?;
                    let number = usize::try_from(value >> 3).ok()?;
                    costs.layouts.get(*layout)?.fields.get(number).copied()
                };
                match value & 7 {
                    0 => ScanState::Number,
                    1 => ScanState::Skip(8),
                    2 => ScanState::Length(field().unwrap_or_default()),
                    // Start or end of a protobuf group. Its contents are ordinary tagged fields, so
                    // just continue with the next tag.
                    3 | 4 => self.end_field(),
                    5 => ScanState::Skip(4),
                    _ => ScanState::Skip(u64::MAX),
                }
            }
            ScanState::Length(Field::Message(layout)) => {
                self.decoded_bytes += costs.layouts.get(layout).map_or(0, |layout| layout.bytes);
                self.enclosing.push((layout, self.at.saturating_add(value)));
                self.end_field()
            }
            ScanState::Length(field) => {
                if let Field::Item(bytes) = field {
                    self.decoded_bytes += bytes;
                }
                if value > 0 { ScanState::Skip(value) } else { self.end_field() }
            }
            ScanState::Number | ScanState::Skip(_) => self.end_field(),
        }
    }

    /// Finishes a protobuf field: leaves every nested message that ends here. The next bytes are a
    /// field tag.
    fn end_field(&mut self) -> ScanState {
        while self.enclosing.len() > 1
            && self.enclosing.last().is_some_and(|(_, end)| *end <= self.at)
        {
            self.enclosing.pop();
        }
        ScanState::Tag
    }
}

#[cfg(test)]
mod tests {
    use kontiki_proto::v1;

    use super::*;

    /// Returns the estimated in-memory size of a produce request, feeding its encoding to the size
    /// scanner `chunk` bytes at a time.
    fn decoded_size(request: &v1::ProduceRequest, chunk: usize) -> usize {
        let costs = DecodeCosts::new();
        let method = costs.method("/kontiki.v1.Log/Produce").expect("the method exists");
        let bytes = request.encode_to_vec();
        let mut scanner = SizeScanner::new(method.request, bytes.len() as u64);
        bytes.chunks(chunk).for_each(|chunk| scanner.feed(&costs, chunk));
        scanner.decoded_bytes()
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
    fn empty_records_cost_their_decoded_size() {
        let count = 1_000;
        let got = decoded_size(&request(vec![v1::Record::default(); count]), 7);
        let real = 2 * count * size_of::<v1::Record>();
        assert!((real..real * 2).contains(&got), "estimated {got}, actual {real}");
    }

    #[test]
    fn value_bytes_are_not_parsed_as_fields() {
        let header = v1::Header { name: "h".to_owned(), value: Some(vec![0x0a; 50].into()) };
        // A record value that would look like 100 empty records if it were wrongly parsed as
        // protobuf.
        let value = Some([0x0a, 0].repeat(100).into());
        let record = v1::Record { value, headers: vec![header; 3], ..Default::default() };
        let request = request(vec![record.clone(), record]);
        let whole = decoded_size(&request, usize::MAX);
        assert!((500..4_000).contains(&whole), "{whole}");
        for chunk in [1, 2, 3, 64] {
            assert_eq!(decoded_size(&request, chunk), whole, "chunks of {chunk}");
        }
    }

    #[test]
    fn string_lists_cost_their_decoded_size() {
        let costs = DecodeCosts::new();
        let method = costs.method("/kontiki.v1.Queue/Acknowledge").expect("the method exists");
        assert!(!method.streams);
        let receipts = vec![String::new(); 100];
        let bytes = v1::AcknowledgeRequest { receipts, ..Default::default() }.encode_to_vec();
        let mut scanner = SizeScanner::new(method.request, bytes.len() as u64);
        scanner.feed(&costs, &bytes);
        assert!(
            scanner.decoded_bytes() >= 100 * size_of::<String>(),
            "{}",
            scanner.decoded_bytes()
        );
    }

    #[test]
    fn streaming_methods_are_recognized() {
        let costs = DecodeCosts::new();
        let streams = |path| costs.method(path).map(|method| method.streams);
        assert_eq!(streams("/kontiki.v1.Log/FetchStream"), Some(true));
        assert_eq!(streams("/kontiki.v1.Queue/Redrive"), Some(true));
        assert_eq!(streams("/kontiki.v1.Log/Fetch"), Some(false));
        assert_eq!(streams("/kontiki.v1.Log/Nothing"), None);
    }

    #[test]
    fn malformed_input_is_skipped() {
        let costs = DecodeCosts::new();
        for bytes in [&[0xff; 30][..], &[7; 30], &[0x2a, 0xff, 0xff, 0x03, 1, 2], &[0x0b, 0x0c]] {
            let mut scanner = SizeScanner::new(0, 10);
            scanner.feed(&costs, bytes);
            assert!(scanner.decoded_bytes() < 10_000);
        }
    }
}
