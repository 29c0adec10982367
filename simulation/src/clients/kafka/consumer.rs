//! The requests of a `read_committed` consumer that assigns its own partitions.

use std::collections::BTreeSet;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    FetchRequest, FetchResponse, GroupId, OffsetFetchRequest, TopicName,
};
use kontiki_checks::history::kafka::{INPUT, KafkaCall, KafkaRead, Reader};
use kontiki_checks::history::{GroupResponse, OpResponse, PartitionName};
use kontiki_records::{Batches, Limits};

use crate::clients::kafka::actor::Failure;
use crate::clients::kafka::client::{Client, Target, first_error, text};
use crate::clients::kafka::record;

const FETCH_VERSION: i16 = 12;
/// The first version with `require_stable`.
const OFFSET_FETCH_VERSION: i16 = 7;
const READ_COMMITTED: i8 = 1;
/// The key of an abort marker: version 0 and type 0.
const ABORT_KEY: &[u8] = &[0; 4];

/// The next offset to read in each partition.
pub(crate) type Positions = Vec<(PartitionName, u64)>;

/// Fetches committed records, and records the read in the history.
pub(crate) async fn read(
    client: &mut Client,
    at: &PartitionName,
    from: u64,
    max_bytes: i32,
    reader: Reader,
) -> Result<KafkaRead, Failure> {
    let op = client.actor.invoke(KafkaCall::Read { at: at.clone(), from, reader });
    let result = Box::pin(fetch(client, at, from, max_bytes, reader)).await;
    op.complete(result, |read| OpResponse::KafkaRead(read.clone()))
}

/// Fetches committed records.
pub(crate) async fn fetch(
    client: &mut Client,
    at: &PartitionName,
    from: u64,
    max_bytes: i32,
    reader: Reader,
) -> Result<KafkaRead, Failure> {
    let partition = FetchPartition::default()
        .with_partition(at.partition.cast_signed())
        .with_fetch_offset(from.cast_signed())
        .with_partition_max_bytes(max_bytes);
    let topic = FetchTopic::default()
        .with_topic(TopicName(text(&at.topic)))
        .with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_max_wait_ms(30)
        .with_min_bytes(1)
        .with_max_bytes(max_bytes)
        .with_isolation_level(READ_COMMITTED)
        .with_topics(vec![topic]);
    let code_of = |it: &FetchResponse| match it.error_code {
        0 => it.responses[0].partitions[0].error_code,
        code => code,
    };
    let response = if reader == Reader::Replica {
        let node = client.any_node();
        // Each node's rack is its host name.
        let request = request.with_rack_id(text(node.split(':').next().unwrap_or_default()));
        client.call_once(&Target::Node(node), FETCH_VERSION, &request, code_of).await?
    } else {
        client.call(&Target::Leader(at.clone()), FETCH_VERSION, &request, code_of).await?
    };
    let data = &response.responses[0].partitions[0];
    let aborted = data.aborted_transactions.iter().flatten();
    let aborted: Vec<_> = aborted.map(|it| (it.producer_id.0, it.first_offset)).collect();
    let read = drop_aborted(data.records.clone().unwrap_or_default(), &aborted, from);
    Ok(KafkaRead { high_watermark: data.high_watermark.cast_unsigned(), ..read })
}

/// Decodes the committed records from offset `from` on. `aborted` has the producer id and first
/// offset of each aborted transaction; some clients rely on its order, and so does this one.
pub(crate) fn drop_aborted(batches: Bytes, aborted: &[(i64, i64)], from: u64) -> KafkaRead {
    let (mut upcoming, mut aborting) = (aborted.iter().peekable(), BTreeSet::new());
    let mut read = KafkaRead { next: from, ..KafkaRead::default() };
    for batch in Batches::with_cut_end(batches, Limits::default()) {
        let batch = batch.expect("the node returns valid batches");
        let header = *batch.header();
        while let Some((id, _)) = upcoming.next_if(|(_, first)| *first <= header.last_offset()) {
            aborting.insert(*id);
        }
        let producer = header.producer.filter(|_| header.transactional).map_or(-1, |it| it.id);
        for decoded in batch.records(&Limits::default()).expect("the batch can be decompressed") {
            let decoded = decoded.expect("the node returns valid records");
            let (key, value) = (decoded.key.as_deref(), decoded.value.as_deref());
            let offset = decoded.offset.cast_unsigned();
            if header.control && key == Some(ABORT_KEY) {
                aborting.remove(&producer);
            } else if !header.control && !aborting.contains(&producer) && offset >= from {
                let identity = decoded.headers.last(record::HEADER);
                read.records.push((offset, record::decode(identity.as_deref(), key, value)));
            }
        }
        read.next = read.next.max(header.next_offset().cast_unsigned());
    }
    read
}

/// Returns a group's offsets in the input topic, once no transaction has a pending one there. The
/// history records the request as `call`.
pub(crate) async fn stable_offsets(
    client: &mut Client,
    group: &str,
    call: fn(String) -> KafkaCall,
) -> Result<Positions, Failure> {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(TopicName(text(INPUT.name)))
        .with_partition_indexes((0..INPUT.partitions.cast_signed()).collect());
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(Some(vec![topic]))
        .with_require_stable(true);
    let op = client.actor.invoke(call(group.to_owned()));
    let target = Target::GroupCoordinator(group.to_owned());
    let fetching = client.call(&target, OFFSET_FETCH_VERSION, &request, |it| {
        let partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
        first_error(partitions.map(|partition| partition.error_code).chain([it.error_code]))
    });
    let result = Box::pin(fetching).await.map(|response| {
        let positions = response.topics[0].partitions.iter().map(|it| {
            // -1 means that the group has no offset yet.
            let offset = it.committed_offset.max(0).cast_unsigned();
            (INPUT.partition(it.partition_index.cast_unsigned()), offset)
        });
        positions.collect::<Positions>()
    });
    op.complete(result, |positions| OpResponse::Group(GroupResponse::Offsets(positions.clone())))
}

#[cfg(test)]
mod tests {
    use kontiki_checks::history::kafka::KafkaRecord;
    use kontiki_records::{Batch, BatchBuilder, Compression, ControlMarker, Producer};

    use super::*;

    /// Returns a log in which producer 1 aborts and then commits, while producer 2 commits.
    fn log() -> Bytes {
        let data = |id: i64, count: u32| {
            let record = |index| KafkaRecord {
                transaction: id.cast_unsigned(),
                index,
                key: 0,
                value_bytes: Some(20),
                source: None,
            };
            let records: Vec<_> = (0..count).map(record).collect();
            let producer = Producer { id, epoch: 0, base_sequence: 0 };
            let bytes = record::encode(&records, Compression::Lz4, producer);
            Batch::parse(bytes, &Limits::default()).unwrap()
        };
        let marker = |id, committed| {
            BatchBuilder::control(ControlMarker { committed, coordinator_epoch: 0 }, 0, id, 0)
        };
        let batches = [
            (0, data(1, 1)),
            (1, data(2, 2)),
            (3, marker(2, true)),
            (4, data(1, 1)),
            (5, marker(1, false)),
            (6, data(1, 1)),
            (7, marker(1, true)),
        ];
        let batches = batches.map(|(offset, batch)| batch.at(offset, 0).into_bytes().to_vec());
        batches.concat().into()
    }

    fn offsets(aborted: &[(i64, i64)], from: u64) -> Vec<u64> {
        let read = drop_aborted(log(), aborted, from);
        assert_eq!(read.next, 8);
        assert!(read.records.iter().all(|(_, record)| record.is_some()), "{read:?}");
        read.records.iter().map(|(offset, _)| *offset).collect()
    }

    #[test]
    fn a_producer_is_dropped_from_its_listed_offset_to_its_abort_marker() {
        assert_eq!(offsets(&[(1, 0)], 0), [1, 2, 6]);
        assert_eq!(offsets(&[(1, 0)], 2), [2, 6]);
    }

    #[test]
    fn aborted_records_are_returned_if_the_node_does_not_list_them() {
        assert_eq!(offsets(&[], 0), [0, 1, 2, 4, 6]);
    }
}
