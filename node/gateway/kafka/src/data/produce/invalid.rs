//! Tells a producer which records of a refused batch are invalid (KIP-467).

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::Session;
use kontiki_broker::produce::RecordFault;
use kontiki_records::BatchHeader;

use super::{PartitionError, TopicOutcomes};

/// Maximum number of records that one response names. A small compressed batch can have millions.
const RECORD_ERRORS_MAX: usize = 32_768;

/// Completes the errors of the batches that were refused for their contents.
pub(super) fn explain(session: &Session, topics: &mut [TopicOutcomes]) {
    let mut remaining = RECORD_ERRORS_MAX;
    for (topic, outcomes) in topics {
        for (partition, outcome) in topic.partitions.iter().zip(outcomes) {
            let Err(error) = outcome else { continue };
            if error.code == ResponseError::CorruptMessage && !is_one_batch(&partition.batch) {
                // Clients retry `CORRUPT_MESSAGE`, which cannot succeed here.
                let text = "the records of a partition must be exactly one batch";
                *error = PartitionError::new(ResponseError::InvalidRecord, text);
            } else if error.may_have_invalid_records && remaining > 0 {
                let (number, batch) = (partition.index.cast_unsigned(), partition.batch.clone());
                let found = session.invalid_records(&topic.resolved_name, number, batch, remaining);
                remaining -= found.len();
                // As in Kafka, an invalid timestamp determines the code.
                if found.iter().any(|(_, fault)| *fault == RecordFault::Timestamp) {
                    error.code = ResponseError::InvalidTimestamp;
                }
                error.records.extend(found.into_iter().map(|(at, fault)| (at, reason(fault))));
            }
        }
    }
}

/// Whether `records` is not empty, and has nothing after its first batch.
fn is_one_batch(records: &Bytes) -> bool {
    let has_more = |header: BatchHeader| records.len() > header.batch_bytes as usize;
    !records.is_empty() && !BatchHeader::peek(records).is_ok_and(has_more)
}

fn reason(fault: RecordFault) -> StrBytes {
    StrBytes::from_static_str(match fault {
        RecordFault::MissingKey => "the topic is compacted, so each record needs a key",
        RecordFault::Timestamp => {
            "the timestamp is outside message.timestamp.before.max.ms or after.max.ms"
        }
        RecordFault::TooLarge => "the record exceeds max.decompressed.message.bytes",
    })
}
