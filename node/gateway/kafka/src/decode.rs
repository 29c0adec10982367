//! Decodes requests from untrusted bytes.
//!
//! The codec preallocates memory for an array's declared length. It therefore reads through
//! [`GuardedBuf`], which rejects lengths that exceed the remaining bytes.

use bytes::{Buf, Bytes, TryGetError};
use kafka_protocol::messages::RequestHeader;
use kafka_protocol::protocol::Decodable;
use kafka_protocol::protocol::buf::ByteBuf;

/// Array lengths up to this value are not checked against the request size, because preallocating
/// so few elements is harmless.
const UNCHECKED_LENGTH_MAX: usize = 4_096;
/// Maximum number of fields in one request. This bounds memory, because a field can be much larger
/// decoded than on the wire. A fetch from 200,000 partitions of 100,000 topics has 1.8 million.
const READS_MAX: u32 = 2_000_000;

/// Decodes a request body. `compact`: whether `version` is a flexible version, with varint lengths.
pub(crate) fn message<T: Decodable>(
    bytes: &Bytes,
    version: i16,
    compact: bool,
) -> Result<T, String> {
    let mut guarded = GuardedBuf::new(bytes.clone(), compact);
    let decoded = T::decode(&mut guarded, version).map_err(|error| error.to_string());
    if !guarded.substituted {
        return decoded;
    }
    // Some integers were too large to be array lengths, so the first pass replaced them with an
    // invalid length. If decoding still succeeded, they were ordinary fields: decode again with
    // their real values.
    decoded.map_err(|reason| format!("array length exceeds the request size ({reason})"))?;
    guarded = GuardedBuf { unchecked: true, ..GuardedBuf::new(bytes.clone(), compact) };
    T::decode(&mut guarded, version).map_err(|error| error.to_string())
}

/// Decodes a request header. Returns it with the remaining bytes.
pub(crate) fn header(bytes: Bytes, version: i16) -> Result<(RequestHeader, Bytes), String> {
    // A request header contains no arrays, so there are no array lengths to check.
    let mut guarded = GuardedBuf { unchecked: true, ..GuardedBuf::new(bytes, version >= 2) };
    let header = RequestHeader::decode(&mut guarded, version).map_err(|error| error.to_string())?;
    Ok((header, guarded.bytes))
}

/// A buffer that guards the codec against oversized array lengths.
struct GuardedBuf {
    bytes: Bytes,
    compact: bool,
    /// Whether to skip the check for oversized array lengths when reading an `i32`.
    unchecked: bool,
    /// Whether the decoder was given an invalid value in place of an integer that could be an
    /// oversized array length.
    substituted: bool,
    /// The varint that is being read: its value so far, and the number of bits read.
    varint: (u64, u32),
    reads_left: u32,
}

impl GuardedBuf {
    fn new(bytes: Bytes, compact: bool) -> Self {
        let varint = (0, 0);
        Self { bytes, compact, unchecked: false, substituted: false, varint, reads_left: READS_MAX }
    }

    /// Whether an array of `items` elements is too long for the remaining bytes.
    fn is_oversized(&self, items: u64) -> bool {
        items > self.bytes.len().max(UNCHECKED_LENGTH_MAX) as u64
    }
}

impl Buf for GuardedBuf {
    fn remaining(&self) -> usize {
        if self.reads_left == 0 { 0 } else { self.bytes.len() }
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.reads_left = self.reads_left.saturating_sub(1);
        self.bytes.advance(count);
    }

    /// Reads a byte and guards against oversized array lengths in varints. The Kafka decoder reads
    /// single bytes only for varints and flags.
    fn try_get_u8(&mut self) -> Result<u8, TryGetError> {
        let (requested, available) = (1, self.remaining());
        if available == 0 {
            return Err(TryGetError { requested, available });
        }
        let byte = self.bytes[0];
        self.advance(1);
        let (value, bits) = self.varint;
        let value = value | u64::from(byte & 0x7f) << bits.min(63);
        self.varint = if byte < 0x80 { (0, 0) } else { (value, bits + 7) };
        // Compact lengths are encoded as length + 1.
        if self.compact && byte < 0x80 && self.is_oversized(value.saturating_sub(1)) {
            let requested = usize::try_from(value).unwrap_or(usize::MAX);
            return Err(TryGetError { requested, available: self.bytes.len() });
        }
        Ok(byte)
    }

    /// Reads an `i32` and guards against oversized array lengths. Non-flexible Kafka versions
    /// encode lengths as `i32`, so any such value could be one.
    fn try_get_i32(&mut self) -> Result<i32, TryGetError> {
        let available = self.remaining();
        let first = self.bytes.first_chunk().copied().filter(|_| available > 0);
        let first = first.ok_or(TryGetError { requested: 4, available })?;
        self.advance(4);
        let value = i32::from_be_bytes(first);
        let may_be_length = !self.compact && !self.unchecked;
        if may_be_length && u64::try_from(value).is_ok_and(|value| self.is_oversized(value)) {
            self.substituted = true;
            return Ok(i32::MIN);
        }
        Ok(value)
    }
}

impl ByteBuf for GuardedBuf {
    fn peek_bytes(&mut self, range: std::ops::Range<usize>) -> Bytes {
        self.bytes.slice(range)
    }

    fn get_bytes(&mut self, size: usize) -> Bytes {
        self.reads_left = self.reads_left.saturating_sub(1);
        self.bytes.split_to(size)
    }
}

#[cfg(test)]
mod tests {
    use bytes::{BufMut as _, BytesMut};
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
    use kafka_protocol::messages::{
        FetchRequest, ListOffsetsRequest, MetadataRequest, ProduceRequest,
    };
    use kafka_protocol::protocol::{Encodable, StrBytes};

    use super::*;

    fn encoded(message: &impl Encodable, version: i16) -> Bytes {
        let mut bytes = BytesMut::new();
        message.encode(&mut bytes, version).expect("the message is encodable");
        bytes.freeze()
    }

    #[test]
    fn valid_requests_round_trip() {
        let topic = MetadataRequestTopic::default()
            .with_name(Some(StrBytes::from_static_str("orders").into()));
        let request = MetadataRequest::default().with_topics(Some(vec![topic; 3]));
        for (version, compact) in [(4, false), (12, true)] {
            assert_eq!(message(&encoded(&request, version), version, compact), Ok(request.clone()));
        }
        // A huge integer is accepted in a field that is not an array length.
        let request = ProduceRequest::default().with_timeout_ms(i32::MAX);
        for (version, compact) in [(7, false), (9, true)] {
            assert_eq!(message(&encoded(&request, version), version, compact), Ok(request.clone()));
        }
    }

    #[test]
    fn an_oversized_array_length_is_rejected_without_allocating() {
        let length = i32::MAX.to_be_bytes();
        let error = message::<MetadataRequest>(&Bytes::copy_from_slice(&length), 4, false);
        assert!(error.expect_err("the array has no elements").contains("array length exceeds"));
        let length = Bytes::from_static(&[0xff, 0xff, 0xff, 0xff, 0x0f]);
        assert!(message::<MetadataRequest>(&length, 12, true).is_err());
        // An oversized length is also rejected if the array is not the first field.
        let mut bytes = BytesMut::new();
        bytes.put_i32(-1);
        bytes.put_i8(0);
        bytes.put_i32(i32::MAX);
        assert!(message::<ListOffsetsRequest>(&bytes.freeze(), 2, false).is_err());
    }

    #[test]
    fn a_fetch_can_name_all_partitions_that_a_cluster_may_have() {
        let topic = FetchTopic::default()
            .with_topic(StrBytes::from_string("t".repeat(60)).into())
            .with_partitions(vec![FetchPartition::default(); 2]);
        let bytes = encoded(&FetchRequest::default().with_topics(vec![topic; 100_000]), 12);
        assert!(bytes.len() <= crate::Options::default().request_bytes_max);
        assert_eq!(message::<FetchRequest>(&bytes, 12, true).unwrap().topics.len(), 100_000);
    }

    #[test]
    fn the_field_count_of_a_request_is_limited() {
        let mut bytes = BytesMut::new();
        bytes.put_i32(3_000_000);
        // Add three million empty topic names, of two bytes each.
        bytes.resize(4 + 6_000_000, 0);
        assert!(message::<MetadataRequest>(&bytes.freeze(), 4, false).is_err());
    }
}
