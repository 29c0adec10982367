//! The `Fetch` response. It is encoded by hand so that records reach the socket without a copy.

use bytes::{BufMut as _, Bytes, BytesMut};
use kafka_protocol::messages::{BrokerId, TopicName};
use uuid::Uuid;

use super::super::leaders::Endpoint;
use super::IDS_SINCE;
use crate::api::WriteResponse;
use crate::frame::{Frame, put_varint};

/// The first flexible version, with varint lengths and tagged fields.
const COMPACT_SINCE: i16 = 12;

/// A `Fetch` response.
#[derive(Debug, Default)]
pub(crate) struct FetchResult {
    pub(super) throttle_ms: i32,
    pub(super) error: i16,
    /// 0 if the request has no fetch session.
    pub(super) session_id: i32,
    /// Whether the client asked for `read_committed`. Otherwise the lists of aborted transactions
    /// are null.
    pub(super) read_committed: bool,
    pub(super) topics: Vec<TopicResult>,
    pub(super) endpoints: Vec<Endpoint>,
}

/// The results for one topic.
#[derive(Debug)]
pub(super) struct TopicResult {
    pub(super) name: TopicName,
    pub(super) id: Uuid,
    /// The topic name, resolved from the ID if necessary.
    pub(super) resolved_name: String,
    pub(super) partitions: Vec<PartitionResult>,
}

/// The result for one partition.
#[derive(Debug)]
pub(super) struct PartitionResult {
    pub(super) index: i32,
    pub(super) error: i16,
    pub(super) high_watermark: i64,
    pub(super) last_stable: i64,
    pub(super) log_start: i64,
    /// The producer id and first offset of each aborted transaction, sorted by first offset.
    pub(super) aborted: Vec<(i64, i64)>,
    /// Whether the next batch did not fit. As in Kafka, `aborted` is then written as null.
    pub(super) is_withheld: bool,
    /// The current leader and its epoch, if the client's metadata is stale.
    pub(super) leader: Option<(BrokerId, i32)>,
    /// The follower from which the client should fetch instead.
    pub(super) preferred_replica: Option<BrokerId>,
    pub(super) batches: Vec<Bytes>,
}

impl PartitionResult {
    pub(super) fn new(index: i32) -> Self {
        Self {
            index,
            error: 0,
            high_watermark: -1,
            last_stable: -1,
            log_start: -1,
            aborted: Vec::new(),
            is_withheld: false,
            leader: None,
            preferred_replica: None,
            batches: Vec::new(),
        }
    }

    pub(super) fn with_error(self, error: kafka_protocol::ResponseError) -> Self {
        Self { error: error.code(), ..self }
    }
}

/// Encodes lengths and tagged fields in the classic or the compact format.
#[derive(Clone, Copy)]
struct Encoding {
    compact: bool,
}

impl Encoding {
    fn put_length(self, to: &mut BytesMut, length: usize) {
        let length = u32::try_from(length).expect("the response size is limited");
        if self.compact { put_varint(to, length + 1) } else { to.put_u32(length) }
    }

    /// Writes a null array, or a null compact string.
    fn put_null(self, to: &mut BytesMut) {
        if self.compact { to.put_u8(0) } else { to.put_i32(-1) }
    }

    fn put_string(self, to: &mut BytesMut, text: &str) {
        if self.compact {
            self.put_length(to, text.len());
        } else {
            to.put_u16(u16::try_from(text.len()).expect("names are shorter than 64 KiB"));
        }
        to.put_slice(text.as_bytes());
    }

    /// Writes a Kafka tagged fields section that contains `field`, or is empty. Older versions have
    /// no such section.
    fn put_tagged_fields(self, to: &mut BytesMut, field: Option<(u32, BytesMut)>) {
        if !self.compact {
            return;
        }
        put_varint(to, u32::from(field.is_some()));
        if let Some((tag, bytes)) = field {
            put_varint(to, tag);
            put_varint(to, u32::try_from(bytes.len()).expect("tagged fields are small"));
            to.put(bytes);
        }
    }
}

impl WriteResponse for FetchResult {
    fn write(self, version: i16, frame: &mut Frame) -> Result<bool, String> {
        let encoding = Encoding { compact: version >= COMPACT_SINCE };
        let to = frame.fields();
        to.put_i32(self.throttle_ms);
        if version >= 7 {
            to.put_i16(self.error);
            to.put_i32(self.session_id);
        }
        encoding.put_length(to, self.topics.len());
        for topic in self.topics {
            let to = frame.fields();
            if version >= IDS_SINCE {
                to.put_slice(topic.id.as_bytes());
            } else {
                encoding.put_string(to, &topic.name);
            }
            encoding.put_length(to, topic.partitions.len());
            for partition in topic.partitions {
                partition.write(version, encoding, self.read_committed, frame);
            }
            encoding.put_tagged_fields(frame.fields(), None);
        }
        let endpoints = (version >= 16 && !self.endpoints.is_empty())
            .then(|| (0, encode_endpoints(encoding, &self.endpoints)));
        encoding.put_tagged_fields(frame.fields(), endpoints);
        Ok(true)
    }
}

impl PartitionResult {
    fn write(self, version: i16, encoding: Encoding, read_committed: bool, frame: &mut Frame) {
        let to = frame.fields();
        to.put_i32(self.index);
        to.put_i16(self.error);
        to.put_i64(self.high_watermark);
        to.put_i64(self.last_stable);
        if version >= 5 {
            to.put_i64(self.log_start);
        }
        if read_committed && !self.is_withheld {
            encoding.put_length(to, self.aborted.len());
            for (producer, first_offset) in self.aborted {
                to.put_i64(producer);
                to.put_i64(first_offset);
                encoding.put_tagged_fields(to, None);
            }
        } else {
            encoding.put_null(to);
        }
        if version >= 11 {
            to.put_i32(self.preferred_replica.map_or(-1, |node| node.0));
        }
        encoding.put_length(to, self.batches.iter().map(Bytes::len).sum());
        for batch in self.batches {
            frame.put_shared(batch);
        }
        let leader = self.leader.filter(|_| encoding.compact).map(|(node, epoch)| {
            let mut leader = BytesMut::new();
            leader.put_i32(node.0);
            leader.put_i32(epoch);
            encoding.put_tagged_fields(&mut leader, None);
            (1, leader)
        });
        encoding.put_tagged_fields(frame.fields(), leader);
    }
}

fn encode_endpoints(encoding: Encoding, endpoints: &[Endpoint]) -> BytesMut {
    let mut to = BytesMut::new();
    encoding.put_length(&mut to, endpoints.len());
    for endpoint in endpoints {
        to.put_i32(endpoint.node.0);
        encoding.put_string(&mut to, &endpoint.host);
        to.put_i32(endpoint.port);
        match &endpoint.rack {
            Some(rack) => encoding.put_string(&mut to, rack),
            None => encoding.put_null(&mut to),
        }
        encoding.put_tagged_fields(&mut to, None);
    }
    to
}

#[cfg(test)]
mod tests {
    use bytes::Buf as _;
    use kafka_protocol::messages::fetch_response::{
        AbortedTransaction, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
    };
    use kafka_protocol::messages::{FetchResponse, ProducerId};
    use kafka_protocol::protocol::{Decodable as _, Encodable as _, StrBytes};

    use super::*;

    const ABORTED: [(i64, i64); 2] = [(71, 2), (70, 4)];

    fn sample_response() -> FetchResult {
        let partition = |index, error, leader| PartitionResult {
            high_watermark: 9,
            last_stable: 7,
            log_start: 1,
            aborted: ABORTED.to_vec(),
            leader,
            batches: vec![Bytes::from(vec![1; 5_000]), Bytes::from_static(b"small")],
            error,
            ..PartitionResult::new(index)
        };
        let topic = TopicResult {
            name: StrBytes::from_static_str("orders").into(),
            id: Uuid::from_u128(77),
            resolved_name: String::new(),
            partitions: vec![partition(0, 0, None), partition(1, 6, Some((BrokerId(2), 5)))],
        };
        let (host, rack) = (StrBytes::from_static_str("two"), Some(StrBytes::from_static_str("r")));
        let endpoint = Endpoint { node: BrokerId(2), host, port: 9092, rack };
        let topics = vec![topic];
        FetchResult { throttle_ms: 3, endpoints: vec![endpoint], topics, ..FetchResult::default() }
    }

    /// Builds the expected response with the `kafka-protocol` crate, to compare with the
    /// hand-written encoding.
    fn reference_response(version: i16, read_committed: bool) -> FetchResponse {
        let aborted = ABORTED.map(|(producer, first_offset)| {
            AbortedTransaction::default()
                .with_producer_id(ProducerId(producer))
                .with_first_offset(first_offset)
        });
        let records = [&[1; 5_000][..], b"small"].concat();
        let partition = |index: i32, error| {
            let partition = PartitionData::default()
                .with_partition_index(index)
                .with_error_code(error)
                .with_high_watermark(9)
                .with_last_stable_offset(7)
                .with_log_start_offset(if version >= 5 { 1 } else { -1 })
                .with_aborted_transactions(read_committed.then(|| aborted.to_vec()))
                .with_records(Some(Bytes::from(records.clone())));
            let leader = LeaderIdAndEpoch::default().with_leader_id(BrokerId(2));
            let has_leader = error != 0 && version >= 12;
            if has_leader {
                partition.with_current_leader(leader.with_leader_epoch(5))
            } else {
                partition
            }
        };
        let topic = FetchableTopicResponse::default()
            .with_topic(StrBytes::from_static_str("orders").into())
            .with_topic_id(if version >= 13 { Uuid::from_u128(77) } else { Uuid::nil() })
            .with_partitions(vec![partition(0, 0), partition(1, 6)]);
        let endpoint = NodeEndpoint::default()
            .with_node_id(BrokerId(2))
            .with_host(StrBytes::from_static_str("two"))
            .with_port(9092)
            .with_rack(Some(StrBytes::from_static_str("r")));
        let endpoints = if version >= 16 { vec![endpoint] } else { Vec::new() };
        FetchResponse::default()
            .with_throttle_time_ms(3)
            .with_responses(vec![topic])
            .with_node_endpoints(endpoints)
    }

    #[test]
    fn a_withheld_partition_has_a_null_list_of_aborted_transactions() {
        let mut response = FetchResult { read_committed: true, ..sample_response() };
        response.topics[0].partitions[1].is_withheld = true;
        let mut frame = Frame::new(0, 0);
        assert_eq!(response.write(12, &mut frame), Ok(true));
        let mut written = frame.finish();
        let mut written = written.copy_to_bytes(written.remaining()).split_off(8);
        let decoded = FetchResponse::decode(&mut written, 12).expect("a valid response");
        let partitions = &decoded.responses[0].partitions;
        assert!(partitions[0].aborted_transactions.is_some());
        assert!(partitions[1].aborted_transactions.is_none());
    }

    #[test]
    fn every_version_matches_the_reference_codec() {
        for (version, read_committed) in (4..=18).flat_map(|it| [(it, false), (it, true)]) {
            let mut frame = Frame::new(0, 0);
            let response = FetchResult { read_committed, ..sample_response() };
            assert_eq!(response.write(version, &mut frame), Ok(true));
            let mut written = frame.finish();
            let written = written.copy_to_bytes(written.remaining()).split_off(8);
            let mut expected = BytesMut::new();
            reference_response(version, read_committed)
                .encode(&mut expected, version)
                .expect("the response is encodable");
            assert!(written == expected, "version {version}");
        }
    }
}
