//! Validates produced data and converts it into one record batch.

use std::cell::RefCell;

use bytes::Bytes;
use kontiki_base::headers::reserved;
use kontiki_base::options::{ProduceOptions, bounds};
use kontiki_base::validator::EXEMPT_HEADER;
use kontiki_base::{Code, Error, Kind, batch};
use kontiki_records::{
    Batch, BatchBuilder, BatchHeader, Compression, Decompressor, HEADER_BYTES, Limits, RecordRef,
    TimestampType, visit_records,
};
use kontiki_shards::validation::Validation;
use kontiki_state::model_mutant::ModelMutant;
use kontiki_state::partition;
use kontiki_state::rejection::{Rejection, StoreOperation};
use kontiki_state::settings::{self, CompressionPolicy, Settings, UNLIMITED};
use kontiki_storage::id::TopicId;

use super::semantics::{KafkaLimits, Semantics};
use super::{Data, Record, RecordSet};
use crate::Log;

impl Log {
    /// Returns one valid batch that is within the topic's limits, and its header for the state
    /// machine. If `requires_keys`, rejects records without a key. With `validated`, rejects values
    /// that do not match that topic's schema.
    pub(super) fn checked_batch(
        &self,
        kafka: KafkaLimits,
        data: Data,
        settings: &Settings,
        requires_keys: bool,
        validated: Option<TopicId>,
        semantics: Semantics,
    ) -> Result<(partition::BatchHeader, Batch), Error> {
        if settings.event_store {
            return Err(Rejection::IsAnEventStore(StoreOperation::Produce).into());
        }
        let limits = semantics.limits(&self.node.options.produce, settings);
        let mut oldest = OldestTimestamp::default();
        let kafka = match &data {
            Data::Batch(bytes) => kafka.check_batch(bytes)?,
            Data::Records(_) => KafkaLimits::default(),
        };
        let mut oversized = None;
        let mut inspect = |record: &RecordRef<'_>| {
            oldest.add(record);
            if let Err(error) = kafka.check_record(record) {
                oversized.get_or_insert(error);
            }
        };
        let batch = match (data, validated) {
            (Data::Batch(bytes), None) => {
                validate_batch(bytes, settings, &limits, requires_keys, inspect)
            }
            (Data::Batch(bytes), Some(topic)) => {
                let (mut validation, mut index) = (Validation::new(&self.node), 0);
                let mut checked = Ok(());
                // The values are checked in the pass that decompresses and decodes the records.
                let batch = validate_batch(bytes, settings, &limits, requires_keys, |record| {
                    if let Some(value) = record.value.filter(|_| checked.is_ok()) {
                        // The batch still has the reserved headers that the client sent.
                        let headers = record.headers.iter();
                        let headers = headers.filter(|(name, _)| *name != EXEMPT_HEADER.as_bytes());
                        checked = validation.check_borrowed(&[topic], index, value, headers);
                    }
                    inspect(record);
                    index += 1;
                });
                batch.and_then(|batch| checked.map(|()| batch))
            }
            (Data::Records(set), _) => {
                self.check_values(&set, validated)?;
                self.encode_records(set, settings, limits, requires_keys)
            }
        };
        let batch = oversized.map_or(batch, Err);
        let batch = batch.and_then(|batch| check_mutant(&batch, settings).map(|()| batch));
        let batch = batch.map_err(|error| batch::explain_too_large(error, settings))?;
        let batch = match settings.timestamp_type {
            settings::TimestampType::Create => batch,
            // Consumers see the log append time instead of the producer's timestamps.
            settings::TimestampType::Append => batch.with_log_append_time(self.node.timestamp_ms()),
        };
        let mut header = batch::header(&batch);
        if semantics != Semantics::Native {
            oldest.apply(&mut header, settings);
        }
        Ok((header, batch))
    }

    /// Checks values against the schema of the topic `validated`, if any. Tombstones are exempt.
    pub(super) fn check_values(
        &self,
        set: &RecordSet,
        validated: Option<TopicId>,
    ) -> Result<(), Error> {
        let Some(topic) = validated else { return Ok(()) };
        let mut validation = Validation::new(&self.node);
        for (index, record) in set.records.iter().enumerate() {
            if let Some(value) = &record.value {
                validation.check(&[topic], index, value, &record.headers)?;
            }
        }
        Ok(())
    }

    fn encode_records(
        &self,
        set: RecordSet,
        settings: &Settings,
        limits: Limits,
        requires_keys: bool,
    ) -> Result<Batch, Error> {
        let RecordSet { records, compression, producer } = set;
        if records.is_empty() {
            return Err(Error::invalid("the number of records", 0, "1 or more"));
        }
        let now = self.node.timestamp_ms();
        let mut builder = BatchBuilder::new(limits);
        for record in &records {
            let timestamp = if record.timestamp_ms == 0 { now } else { record.timestamp_ms };
            check_record(record, timestamp)?;
            if requires_keys && record.key.is_none() {
                return Err(missing_key_error(settings));
            }
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            builder.push(timestamp, key, value, &record.headers)?;
        }
        batch::finish(builder, settings.compression, compression, |it, codec| {
            it.finish(codec, producer)
        })
    }
}

/// Refuses small batches, as a deliberate bug that the model test must detect.
fn check_mutant(batch: &Batch, settings: &Settings) -> Result<(), Error> {
    if ModelMutant::CompressionRefusesSmallRecords.is_enabled()
        && matches!(settings.compression, CompressionPolicy::Only(_))
        && batch.bytes().len() < 256
    {
        return Err(Error::invalid("the size of a batch", batch.bytes().len(), "256 or more"));
    }
    Ok(())
}

/// The lowest timestamp in a batch; `None` if no record has one.
#[derive(Default)]
struct OldestTimestamp(Option<i64>);

impl OldestTimestamp {
    fn add(&mut self, record: &RecordRef<'_>) {
        // In Kafka's format, -1 means that the record has no timestamp.
        if record.timestamp != -1 {
            self.0 = Some(self.0.map_or(record.timestamp, |oldest| oldest.min(record.timestamp)));
        }
    }

    /// Makes the state machine check this timestamp against the topic's limit, instead of the
    /// batch's base timestamp, which need not be that of any record.
    fn apply(self, header: &mut partition::BatchHeader, settings: &Settings) {
        if settings.timestamp_type == settings::TimestampType::Create
            && settings.timestamp_behind_ms_max != UNLIMITED
        {
            // The state machine skips the check for a negative timestamp.
            header.base_timestamp = self.0.map_or(-1, |oldest| oldest.max(0));
            header.max_timestamp = header.max_timestamp.max(header.base_timestamp);
        }
    }
}

thread_local! {
    /// Reused across batches, because decompressor state is large.
    static DECOMPRESSOR: RefCell<Decompressor> = RefCell::default();
}

/// Validates a batch that the client encoded: all records must decode. Sanitizes their reserved
/// headers. Calls `on_record` with each record.
fn validate_batch(
    bytes: Bytes,
    settings: &Settings,
    limits: &Limits,
    requires_keys: bool,
    mut on_record: impl FnMut(&RecordRef<'_>),
) -> Result<Batch, Error> {
    // A sparse batch is invalid whatever its size and checksum are.
    BatchHeader::peek(&bytes)?.check_dense()?;
    let batch = Batch::parse(bytes, limits)?;
    reject_control(&batch)?;
    let (mut has_reserved, mut lacks_key) = (false, false);
    let on_header = |name: &[u8]| has_reserved |= reserved::is_reserved(name);
    let on_record = |record: &RecordRef<'_>| {
        lacks_key |= record.key.is_none();
        on_record(record);
    };
    let largest = DECOMPRESSOR.with_borrow_mut(|decompressor| {
        visit_records(&batch, limits, decompressor, on_record, on_header)
    })?;
    if requires_keys && lacks_key {
        return Err(missing_key_error(settings));
    }
    // Correct the batch's maximum timestamp, as Kafka does, because some clients do not set it.
    let is_wrong = largest != batch.header().max_timestamp;
    let batch = if is_wrong && batch.header().timestamp_type == TimestampType::Create {
        batch.with_max_timestamp(largest)
    } else {
        batch
    };
    reencoded(batch, settings, limits, has_reserved)
}

/// Validates one producer's records before they are merged with others into a batch.
pub(super) fn record_set(
    set: &RecordSet,
    settings: &Settings,
    options: &ProduceOptions,
) -> Result<(), Error> {
    if set.records.is_empty() {
        return Err(Error::invalid("the number of records", 0, "1 or more"));
    }
    let requires_keys = settings.cleanup_policy.compacts();
    let mut bytes = HEADER_BYTES;
    for record in &set.records {
        check_record(record, record.timestamp_ms)?;
        if requires_keys && record.key.is_none() {
            return Err(missing_key_error(settings));
        }
        if record.headers.len() > options.headers_max as usize {
            let expected = format!("at most broker.produce.headers_max = {}", options.headers_max);
            return Err(Error::invalid("the number of headers", record.headers.len(), &expected));
        }
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        bytes += BatchBuilder::record_bytes_max(key, value, &record.headers);
    }
    let limit = settings.message_bytes_max as usize;
    // Check only uncompressed records here: the size of a compressed batch is not known yet.
    if bytes > limit && set.compression == Compression::None {
        let detail = format!(
            "record batch of up to {bytes} bytes exceeds the topic's limit of {limit} bytes \
             (message_bytes_max): send fewer records at a time, or raise the limit"
        );
        return Err(Error::new(Kind::Invalid, Code::BATCH_TOO_LARGE, detail));
    }
    Ok(())
}

fn check_record(record: &Record, timestamp: i64) -> Result<(), Error> {
    if timestamp < 0 {
        return Err(Error::invalid("timestamp_ms", timestamp, "0 or more"));
    }
    for header in &record.headers {
        let name = &header.name;
        if name.len() > bounds::HEADER_NAME_BYTES_MAX {
            let expected = format!("at most {}", bounds::HEADER_NAME_BYTES_MAX);
            return Err(Error::invalid("the length of a header name", name.len(), &expected));
        }
    }
    Ok(())
}

fn missing_key_error(settings: &Settings) -> Error {
    let detail = format!(
        "record has no key, but the topic's cleanup_policy is {}: set a key on every record, or \
         set cleanup_policy to delete",
        settings.cleanup_policy
    );
    Error::new(Kind::Invalid, Code::INVALID_BATCH, detail)
}

fn reject_control(batch: &Batch) -> Result<(), Error> {
    if batch.header().control {
        let detail = "record batch: clients cannot produce control batches: send ordinary records";
        return Err(Error::new(Kind::Invalid, Code::INVALID_BATCH, detail));
    }
    Ok(())
}

/// Re-encodes a batch if the topic requires a different compression codec, or if it has reserved
/// headers that cannot be stored as they are.
fn reencoded(
    batch: Batch,
    settings: &Settings,
    limits: &Limits,
    has_reserved: bool,
) -> Result<Batch, Error> {
    let BatchHeader { compression: sent, producer, transactional, .. } = *batch.header();
    let has_other_codec =
        matches!(settings.compression, CompressionPolicy::Only(it) if batch::codec(it) != sent);
    if !has_other_codec && !has_reserved {
        return Ok(batch);
    }
    let (mut builder, mut has_changes) = (BatchBuilder::new(*limits), false);
    for record in batch.records(limits)? {
        let record = record?;
        let mut headers: Vec<_> = record.headers.iter().collect();
        has_changes |= reserved::sanitize(&mut headers, None)?;
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        builder.push(record.timestamp, key, value, &headers)?;
    }
    if !has_other_codec && !has_changes {
        return Ok(batch);
    }
    let encode = |builder: &mut BatchBuilder, codec| match producer.filter(|_| transactional) {
        Some(producer) => builder.finish_transactional(codec, producer),
        None => builder.finish(codec, producer),
    };
    match batch::finish(builder, settings.compression, sent, encode) {
        // The producer has compressed its batch better than this node does.
        Err(error) if error.code == Code::BATCH_TOO_LARGE && !has_changes => Ok(batch),
        result => result,
    }
}

/// Estimates the memory that a buffered record uses, in bytes.
pub(super) fn record_bytes(record: &Record) -> usize {
    let headers: usize = record
        .headers
        .iter()
        .map(|header| header.name.len() + header.value.as_ref().map_or(0, Bytes::len))
        .sum();
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    64 + length(&record.key) + length(&record.value) + headers
}

#[cfg(test)]
mod tests;
