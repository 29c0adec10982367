//! Builds record batches on the node, and extracts the batch metadata that the state machines need.

use std::time::Duration;

use bytes::Bytes;
use kontiki_records::{Batch, BatchBuilder, Compression, Header, Limits, TimestampType};
use kontiki_state::partition::{Attributes, BatchHeader, ProducerEpoch, ProducerStamp, Sequence};
use kontiki_state::settings::{self, CompressionPolicy, Settings};
use kontiki_storage::id::ProducerId;

use crate::error::{Code, Error};
use crate::options::ProduceOptions;

/// Upper bound on the size of a batch without its records.
pub const BATCH_BYTES: usize = 128;
/// The limit on a batch's decompressed size is never lower than this, even for a topic with a small
/// `message_bytes_max`.
const DECOMPRESSED_LIMIT_MIN: u32 = 10 << 20;

/// Permissive limits for parsing stored batches, which were validated when they were written.
pub const STORED_LIMITS: Limits = Limits {
    batch_bytes_max: 1 << 30,
    decompressed_bytes_max: i32::MAX.cast_unsigned(),
    records_max: i32::MAX.cast_unsigned(),
    headers_max: i32::MAX.cast_unsigned(),
    zstd_window_log_max: 27,
};

/// A record that is not yet part of a batch.
#[derive(Debug, Clone, Default)]
pub struct Record {
    /// The key, if any.
    pub key: Option<Bytes>,
    /// The value; `None` is a tombstone.
    pub value: Option<Bytes>,
    /// The headers, in order.
    pub headers: Vec<Header>,
    /// Milliseconds since 1970; 0 is replaced by the node's time.
    pub timestamp_ms: i64,
}

/// Returns the time to add to the timeout of a background write of `bytes`: a second for every full
/// 2 MiB. With a fixed timeout, a large message on a slow link would be retried forever.
pub fn replication_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64 / (2 << 20))
}

/// Returns the batch limits for a topic with these settings.
pub fn limits(options: &ProduceOptions, settings: &Settings) -> Limits {
    let decompressed = settings.message_bytes_max.saturating_mul(10).max(DECOMPRESSED_LIMIT_MIN);
    Limits {
        batch_bytes_max: settings.message_bytes_max,
        decompressed_bytes_max: decompressed.min(options.decompressed_bytes_max),
        records_max: options.records_max,
        headers_max: options.headers_max,
        ..Limits::default()
    }
}

/// Builds a batch with the limits and codec of its topic. Reserved header names are allowed.
///
/// # Errors
/// The batch exceeds the topic's limits.
pub fn build_for_topic<'a>(
    records: impl IntoIterator<Item = &'a Record, IntoIter: Clone>,
    options: &ProduceOptions,
    settings: &Settings,
) -> Result<(BatchHeader, Bytes), Error> {
    build(records, limits(options, settings), settings.compression)
        .map_err(|error| explain_too_large(error, settings))
}

/// Builds a batch of messages that are moved to another queue, such as dead letters. The size
/// limits for producers do not apply, because the broker's added headers may exceed them.
///
/// # Errors
/// The batch exceeds the absolute size limit.
pub fn build_for_transfer<'a>(
    records: impl IntoIterator<Item = &'a Record, IntoIter: Clone>,
) -> Result<(BatchHeader, Bytes), Error> {
    let limits = Limits { batch_bytes_max: settings::TRANSFER_BYTES_MAX, ..STORED_LIMITS };
    build(records, limits, CompressionPolicy::Producer)
}

fn build<'a>(
    records: impl IntoIterator<Item = &'a Record, IntoIter: Clone>,
    limits: Limits,
    policy: CompressionPolicy,
) -> Result<(BatchHeader, Bytes), Error> {
    let (records, mut builder) = (records.into_iter(), BatchBuilder::new(limits));
    let bytes = |Record { key, value, headers, .. }: &Record| {
        BatchBuilder::record_bytes_max(key.as_deref(), value.as_deref(), headers)
    };
    builder.reserve(records.clone().map(bytes).sum());
    for record in records {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        builder.push(record.timestamp_ms, key, value, &record.headers)?;
    }
    let batch = finish(builder, policy, Compression::None, |it, codec| it.finish(codec, None))?;
    Ok((header(&batch), batch.into_bytes()))
}

/// Finishes a batch by calling `encode` with the topic's codec. If the batch would then exceed its
/// size limit, it stays uncompressed or gets the codec that its producer has `sent`, so that the
/// topic's codec never causes a refusal.
///
/// # Errors
/// The batch is empty, or too large with both codecs.
pub fn finish(
    mut builder: BatchBuilder,
    policy: CompressionPolicy,
    sent: Compression,
    encode: impl Fn(&mut BatchBuilder, Compression) -> Result<Batch, kontiki_records::Error>,
) -> Result<Batch, Error> {
    if let CompressionPolicy::Only(required) = policy {
        builder.force_compression();
        match encode(&mut builder, codec(required)) {
            Err(kontiki_records::Error::TooLarge { .. }) if sent != codec(required) => {}
            result => return Ok(result?),
        }
    }
    Ok(encode(&mut builder, sent)?)
}

/// Adds the topic's `message_bytes_max` setting to a "batch too large" error.
pub fn explain_too_large(error: Error, settings: &Settings) -> Error {
    if error.code != Code::BATCH_TOO_LARGE {
        return error;
    }
    let detail = format!(
        "{}; message_bytes_max is {}: send fewer records at a time, or raise the limit",
        error.detail, settings.message_bytes_max
    );
    Error { detail, ..error }
}

/// Returns the codec for a topic's compression setting.
pub fn codec(wanted: settings::Compression) -> Compression {
    match wanted {
        settings::Compression::None => Compression::None,
        settings::Compression::Gzip => Compression::Gzip,
        settings::Compression::Snappy => Compression::Snappy,
        settings::Compression::Lz4 => Compression::Lz4,
        settings::Compression::Zstd => Compression::Zstd,
    }
}

fn compression_setting(codec: Compression) -> settings::Compression {
    match codec {
        Compression::None => settings::Compression::None,
        Compression::Gzip => settings::Compression::Gzip,
        Compression::Snappy => settings::Compression::Snappy,
        Compression::Lz4 => settings::Compression::Lz4,
        Compression::Zstd => settings::Compression::Zstd,
    }
}

/// Returns the batch metadata that the state machine needs.
pub fn header(batch: &Batch) -> BatchHeader {
    let header = batch.header();
    let base_timestamp = match header.timestamp_type {
        TimestampType::Create => header.base_timestamp.min(header.max_timestamp),
        TimestampType::LogAppend => header.max_timestamp,
    };
    BatchHeader {
        record_count: header.record_count,
        last_offset_delta: header.last_offset_delta,
        base_timestamp: base_timestamp.max(-1),
        max_timestamp: header.max_timestamp.max(-1),
        bytes: header.batch_bytes,
        attributes: Attributes {
            compression: compression_setting(header.compression),
            transactional: header.transactional,
            control: header.control,
        },
        producer: header.producer.map(|producer| ProducerStamp {
            id: ProducerId(producer.id.cast_unsigned()),
            epoch: ProducerEpoch(producer.epoch),
            base_sequence: Sequence(producer.base_sequence),
        }),
    }
}
