//! Appends the record batches of a Kafka topic to its mirror, at the same offsets.

use bytes::Bytes;
use kontiki_base::headers::reserved;
use kontiki_base::options::bounds;
use kontiki_base::{Code, Error, Kind, batch};
use kontiki_records::{
    Batch, BatchBuilder, BatchHeader, Decompressor, Limits, RecordRef, TimestampType,
};
use kontiki_shards::{ProposeOptions, Retries, boxed};
pub use kontiki_state::partition::mirror::MirrorReply;
use kontiki_state::partition::mirror::{AppendMirrored, BATCHES_MAX, MirroredBatch};
use kontiki_state::{partition, shard};
use kontiki_storage::id::Offset;

use crate::Log;

/// A range of the offsets of a source's partition. `mirrors.proto` documents the fields.
#[derive(Debug, Clone, Default)]
pub struct MirrorRange {
    /// The mirror's name.
    pub topic: String,
    /// The source that the mirror must have.
    pub source: String,
    /// Partition number.
    pub partition: u32,
    /// The first offset; `None` only reads the partition's state.
    pub start: Option<u64>,
    /// The offset after the range.
    pub end: u64,
    /// The batches, as the source stores them.
    pub batches: Vec<Bytes>,
    /// The source's log start offset.
    pub log_start: u64,
    /// The source's leader epoch at the last offset.
    pub source_epoch: Option<u32>,
    /// Whether the range ends at the source's last stable offset.
    pub is_caught_up: bool,
}

impl Log {
    /// Appends a range to a mirror if it begins at the log end. Returns the partition's state.
    ///
    /// # Errors
    /// The topic is not a mirror of the source, a batch is invalid, or the shard is unavailable.
    #[boxed]
    pub async fn append_mirror(&self, range: MirrorRange) -> Result<MirrorReply, Error> {
        let MirrorRange { topic, source, partition: number, start, batches, .. } = range;
        let about = |error: Error| error.about(format_args!("{topic}/{number}"));
        if batches.len() > BATCHES_MAX {
            let expected = format!("at most {BATCHES_MAX}");
            return Err(Error::invalid("the number of batches", batches.len(), &expected));
        }
        let location = self.node.catalog.locate(&topic, number)?;
        self.topics.require_mirror(location.topic, Some(&source)).map_err(about)?;
        let _share = self.node.reserve_write(batches.iter().map(Bytes::len).sum())?;
        // The source has accepted these batches, possibly under earlier settings.
        let options = &self.node.options.produce;
        let limits = Limits {
            batch_bytes_max: bounds::BATCH_BYTES_MAX,
            decompressed_bytes_max: options.decompressed_bytes_max,
            records_max: options.records_max,
            headers_max: options.headers_max,
            ..Limits::default()
        };
        let start = start.unwrap_or(u64::MAX);
        let (mirrored, payloads) = convert_all(batches, start, &limits).map_err(about)?;
        let headers = Vec::from_iter(mirrored.iter().map(|it| it.header));
        let command = partition::Command::AppendMirrored(AppendMirrored {
            partition: location.partition,
            start: Offset(start),
            end: Offset(range.end),
            batches: mirrored,
            log_start: Offset(range.log_start),
            source_epoch: range.source_epoch,
            is_caught_up: range.is_caught_up,
        });
        let options = ProposeOptions::applied_by(self.node.default_deadline());
        let (command, options) =
            (shard::Command::from(command).encode(), options.with_retries(Retries::Safe));
        let reply = self.node.call(location.shard, command, payloads, options).await;
        let shard::Reply::Partition(partition::Reply::Mirrored(reply)) = reply.map_err(about)?
        else {
            return Err(Error::internal("unexpected reply to an append to a mirror"));
        };
        headers.iter().for_each(|header| self.count_produced(&topic, header));
        Ok(reply)
    }
}

fn convert_all(
    batches: Vec<Bytes>,
    start: u64,
    limits: &Limits,
) -> Result<(Vec<MirroredBatch>, Vec<Bytes>), Error> {
    let (mut decompressor, start) = (Decompressor::default(), start.try_into().unwrap_or(i64::MAX));
    let (mut mirrored, mut payloads) = (Vec::new(), Vec::new());
    for bytes in batches {
        let offset = bytes.first_chunk().map_or(0, |it| i64::from_be_bytes(*it));
        let converted = convert(bytes, start, limits, &mut decompressor);
        let converted =
            converted.map_err(|error| error.about(format_args!("the batch at offset {offset}")))?;
        let Some(batch) = converted else { continue };
        mirrored.push(MirroredBatch {
            base_offset: Offset(batch.header().base_offset.cast_unsigned()),
            header: batch::header(&batch),
            has_append_time: batch.header().timestamp_type == TimestampType::LogAppend,
        });
        payloads.push(batch.into_bytes());
    }
    Ok((mirrored, payloads))
}

/// Returns a source's batch in the form that a mirror stores: without a producer, records below
/// `start` or offsets after its last record. Returns `None` if no record is left.
///
/// Every record is decoded, because the source's producers could forge reserved headers.
fn convert(
    bytes: Bytes,
    start: i64,
    limits: &Limits,
    decompressor: &mut Decompressor,
) -> Result<Option<Batch>, Error> {
    let invalid = |detail: &str| Err(Error::new(Kind::Invalid, Code::INVALID_BATCH, detail));
    let batch = Batch::parse_compacted(bytes, limits)?;
    let BatchHeader { base_offset, control, .. } = *batch.header();
    if control || base_offset < 0 {
        return invalid("it is a control batch, or its offset is negative");
    }
    let plain = batch.decompressed(limits, decompressor)?;
    let (mut last, mut max_timestamp, mut has_reserved) = (base_offset, i64::MIN, false);
    for record in batch.record_refs(&plain, limits) {
        let RecordRef { offset, timestamp, headers, .. } = record?;
        (last, max_timestamp) = (offset, max_timestamp.max(timestamp));
        for (name, _) in headers.iter() {
            if str::from_utf8(name).is_err() {
                return invalid("a header name is not UTF-8");
            }
            has_reserved |= reserved::is_reserved(name);
        }
    }
    drop(plain);
    if last < start {
        return Ok(None);
    }
    if has_reserved || base_offset < start {
        return encode_again(&batch, start.max(base_offset), limits).map(Some);
    }
    Ok(Some(batch.without_producer(delta(last, base_offset), max_timestamp)))
}

/// Returns the records from `base_offset` on, with their offsets and with sanitized headers.
fn encode_again(batch: &Batch, base_offset: i64, limits: &Limits) -> Result<Batch, Error> {
    let mut builder = BatchBuilder::new(*limits);
    for record in batch.records(limits)? {
        let record = record?;
        if record.offset >= base_offset {
            let mut headers: Vec<_> = record.headers.iter().collect();
            reserved::sanitize(&mut headers, None)?;
            builder.skip_to(delta(record.offset, base_offset));
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            builder.push(record.timestamp, key, value, &headers)?;
        }
    }
    let source = batch.header();
    let encoded = builder.finish(source.compression, None)?.at(base_offset, source.leader_epoch);
    Ok(match source.timestamp_type {
        TimestampType::Create => encoded,
        TimestampType::LogAppend => encoded.with_log_append_time(source.max_timestamp),
    })
}

fn delta(offset: i64, base_offset: i64) -> u32 {
    u32::try_from(offset - base_offset).expect("an offset delta has 31 bits")
}

#[cfg(test)]
mod tests;
