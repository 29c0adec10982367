//! The `Fetch` response. It is encoded by hand so that records reach the socket without a copy.

use bytes::{BufMut as _, Bytes, BytesMut};
use kafka_protocol::messages::{BrokerId, TopicName};
use uuid::Uuid;

use super::super::leaders::Endpoint;
use super::IDS_SINCE;
use crate::api::Answer;
use crate::frame::Frame;

/// The first flexible version, with varint lengths and tagged fields.
const COMPACT_SINCE: i16 = 12;

/// A `Fetch` response.
#[derive(Debug, Default)]
pub(crate) struct Fetched {
    pub(super) throttle_ms: i32,
    pub(super) error: i16,
    /// Whether the isolation level is `read_committed`, which requires a list of aborted
    /// transactions (always empty).
    pub(super) committed_only: bool,
    pub(super) topics: Vec<Topic>,
    pub(super) endpoints: Vec<Endpoint>,
}

/// The results for one topic.
#[derive(Debug)]
pub(super) struct Topic {
    pub(super) name: TopicName,
    pub(super) id: Uuid,
    /// The topic name, resolved from the ID if necessary.
    pub(super) known_as: String,
    pub(super) parts: Vec<Part>,
}

/// The result for one partition.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) index: i32,
    pub(super) error: i16,
    pub(super) high_watermark: i64,
    pub(super) log_start: i64,
    /// The current leader and its epoch, if the client's metadata is stale.
    pub(super) leader: Option<(BrokerId, i32)>,
    pub(super) batches: Vec<Bytes>,
}

impl Part {
    pub(super) fn new(index: i32) -> Self {
        let (high_watermark, log_start) = (-1, -1);
        Self { index, error: 0, high_watermark, log_start, leader: None, batches: Vec::new() }
    }

    pub(super) fn failed(self, error: kafka_protocol::ResponseError) -> Self {
        Self { error: error.code(), ..self }
    }
}

/// Encodes lengths and tagged fields in the classic or the compact format.
#[derive(Clone, Copy)]
struct Form {
    compact: bool,
}

impl Form {
    fn length(self, to: &mut BytesMut, length: usize) {
        let length = u32::try_from(length).expect("the response size is limited");
        if self.compact { number(to, length + 1) } else { to.put_u32(length) }
    }

    /// Writes a null array, or a null compact string.
    fn none(self, to: &mut BytesMut) {
        if self.compact { to.put_u8(0) } else { to.put_i32(-1) }
    }

    fn text(self, to: &mut BytesMut, text: &str) {
        if self.compact {
            self.length(to, text.len());
        } else {
            to.put_u16(u16::try_from(text.len()).expect("names are shorter than 64 KiB"));
        }
        to.put_slice(text.as_bytes());
    }

    /// Writes the tagged fields: at most one.
    fn tagged(self, to: &mut BytesMut, field: Option<(u32, BytesMut)>) {
        if !self.compact {
            return;
        }
        number(to, u32::from(field.is_some()));
        if let Some((tag, bytes)) = field {
            number(to, tag);
            number(to, u32::try_from(bytes.len()).expect("tagged fields are small"));
            to.put(bytes);
        }
    }
}

/// Writes an unsigned varint.
fn number(to: &mut BytesMut, mut number: u32) {
    while number >= 0x80 {
        to.put_u8((number & 0x7f) as u8 | 0x80);
        number >>= 7;
    }
    to.put_u8(number as u8);
}

impl Answer for Fetched {
    fn write(self, version: i16, frame: &mut Frame) -> Result<bool, String> {
        let form = Form { compact: version >= COMPACT_SINCE };
        let to = frame.fields();
        to.put_i32(self.throttle_ms);
        if version >= 7 {
            to.put_i16(self.error);
            // Session ID 0: no fetch session.
            to.put_i32(0);
        }
        form.length(to, self.topics.len());
        for topic in self.topics {
            let to = frame.fields();
            if version >= IDS_SINCE {
                to.put_slice(topic.id.as_bytes());
            } else {
                form.text(to, &topic.name);
            }
            form.length(to, topic.parts.len());
            for part in topic.parts {
                part.write(version, form, self.committed_only, frame);
            }
            form.tagged(frame.fields(), None);
        }
        let endpoints = (version >= 16 && !self.endpoints.is_empty())
            .then(|| (0, endpoints(form, &self.endpoints)));
        form.tagged(frame.fields(), endpoints);
        Ok(true)
    }
}

impl Part {
    fn write(self, version: i16, form: Form, committed_only: bool, frame: &mut Frame) {
        let to = frame.fields();
        to.put_i32(self.index);
        to.put_i16(self.error);
        to.put_i64(self.high_watermark);
        // The last stable offset equals the high watermark, because there are no transactions.
        to.put_i64(self.high_watermark);
        if version >= 5 {
            to.put_i64(self.log_start);
        }
        if committed_only {
            form.length(to, 0)
        } else {
            form.none(to)
        }
        if version >= 11 {
            // No preferred read replica.
            to.put_i32(-1);
        }
        form.length(to, self.batches.iter().map(Bytes::len).sum());
        for batch in self.batches {
            frame.share(batch);
        }
        let leader = self.leader.filter(|_| form.compact).map(|(node, epoch)| {
            let mut leader = BytesMut::new();
            leader.put_i32(node.0);
            leader.put_i32(epoch);
            form.tagged(&mut leader, None);
            (1, leader)
        });
        form.tagged(frame.fields(), leader);
    }
}

fn endpoints(form: Form, endpoints: &[Endpoint]) -> BytesMut {
    let mut to = BytesMut::new();
    form.length(&mut to, endpoints.len());
    for endpoint in endpoints {
        to.put_i32(endpoint.node.0);
        form.text(&mut to, &endpoint.host);
        to.put_i32(endpoint.port);
        match &endpoint.rack {
            Some(rack) => form.text(&mut to, rack),
            None => form.none(&mut to),
        }
        form.tagged(&mut to, None);
    }
    to
}

#[cfg(test)]
mod tests {
    use bytes::Buf as _;
    use kafka_protocol::messages::FetchResponse;
    use kafka_protocol::messages::fetch_response::{
        FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
    };
    use kafka_protocol::protocol::{Encodable as _, StrBytes};

    use super::*;

    fn ours() -> Fetched {
        let part = |index, error, leader| Part {
            high_watermark: 9,
            log_start: 1,
            leader,
            batches: vec![Bytes::from(vec![1; 5_000]), Bytes::from_static(b"small")],
            error,
            ..Part::new(index)
        };
        let topic = Topic {
            name: StrBytes::from_static_str("orders").into(),
            id: Uuid::from_u128(77),
            known_as: String::new(),
            parts: vec![part(0, 0, None), part(1, 6, Some((BrokerId(2), 5)))],
        };
        let (host, rack) = (StrBytes::from_static_str("two"), Some(StrBytes::from_static_str("r")));
        let endpoint = Endpoint { node: BrokerId(2), host, port: 9092, rack };
        let topics = vec![topic];
        Fetched { throttle_ms: 3, endpoints: vec![endpoint], topics, ..Fetched::default() }
    }

    /// The equivalent response, built with the `kafka-protocol` types.
    fn theirs(version: i16) -> FetchResponse {
        let records = [&[1; 5_000][..], b"small"].concat();
        let part = |index: i32, error| {
            let part = PartitionData::default()
                .with_partition_index(index)
                .with_error_code(error)
                .with_high_watermark(9)
                .with_last_stable_offset(9)
                .with_log_start_offset(if version >= 5 { 1 } else { -1 })
                .with_aborted_transactions(None)
                .with_records(Some(Bytes::from(records.clone())));
            let leader = LeaderIdAndEpoch::default().with_leader_id(BrokerId(2));
            let told = error != 0 && version >= 12;
            if told { part.with_current_leader(leader.with_leader_epoch(5)) } else { part }
        };
        let topic = FetchableTopicResponse::default()
            .with_topic(StrBytes::from_static_str("orders").into())
            .with_topic_id(if version >= 13 { Uuid::from_u128(77) } else { Uuid::nil() })
            .with_partitions(vec![part(0, 0), part(1, 6)]);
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
    fn every_version_is_written_as_the_codec_does() {
        for version in 4..=18 {
            let mut frame = Frame::new(0, 0);
            assert_eq!(ours().write(version, &mut frame), Ok(true));
            let mut written = frame.finish();
            let written = written.copy_to_bytes(written.remaining()).split_off(8);
            let mut expected = BytesMut::new();
            theirs(version).encode(&mut expected, version).expect("the response is encodable");
            assert!(written == expected, "version {version}");
        }
    }
}
