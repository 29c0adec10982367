//! Finds the records for which a Kafka batch was refused, so that its producer can send the others
//! again (KIP-467). The batch is decoded a second time, so that successful writes pay nothing.

use bytes::Bytes;
use kontiki_records::{Batch, Decompressor, RecordRef};
use kontiki_state::settings::{Settings, TimestampType, UNLIMITED};

use super::Semantics;
use crate::Log;

/// The reason why a topic does not accept a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordFault {
    /// The topic is compacted, and the record has no key.
    MissingKey,
    /// The timestamp is too far from the current time.
    Timestamp,
    /// The record exceeds `max.decompressed.message.bytes`.
    TooLarge,
}

impl Log {
    /// Returns the index and fault of the first `limit` invalid records of a batch. Returns none if
    /// the partition does not exist or the batch cannot be decoded.
    pub fn invalid_records(
        &self,
        topic: &str,
        partition: u32,
        batch: Bytes,
        limit: usize,
    ) -> Vec<(i32, RecordFault)> {
        let find = || {
            let topic = self.node.catalog.locate(topic, partition).ok()?.topic;
            let settings = self.node.catalog.settings_of(topic);
            let limits = Semantics::Kafka.limits(&self.node.options.produce, &settings);
            let kafka = self.kafka_limits(topic).check_batch(&batch).ok()?;
            let batch = Batch::parse(batch, &limits).ok()?;
            let bytes = batch.decompressed(&limits, &mut Decompressor::default()).ok()?;
            let now_ms = self.node.timestamp_ms();
            let fault = |record: RecordRef<'_>| {
                if record.key.is_none() && settings.cleanup_policy.compacts() {
                    Some(RecordFault::MissingKey)
                } else if !is_timely(record.timestamp, now_ms, &settings) {
                    Some(RecordFault::Timestamp)
                } else {
                    kafka.check_record(&record).err().map(|_| RecordFault::TooLarge)
                }
            };
            let records = (0..).zip(batch.record_refs(&bytes, &limits).map_while(Result::ok));
            let faults = records.filter_map(|(index, record)| Some((index, fault(record)?)));
            Some(faults.take(limit).collect::<Vec<(i32, RecordFault)>>())
        };
        find().unwrap_or_default()
    }
}

fn is_timely(timestamp_ms: i64, now_ms: i64, settings: &Settings) -> bool {
    let is_within =
        |limit_ms: i64, distance_ms: i64| limit_ms == UNLIMITED || distance_ms <= limit_ms;
    // In Kafka's format, -1 means that the record has no timestamp.
    timestamp_ms == -1
        || settings.timestamp_type == TimestampType::Append
        || is_within(settings.timestamp_ahead_ms_max, timestamp_ms.saturating_sub(now_ms))
            && is_within(settings.timestamp_behind_ms_max, now_ms.saturating_sub(timestamp_ms))
}
