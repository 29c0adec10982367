//! Selects the committed batches of a fetch response. It reads only their headers, and copies
//! nothing: the node decodes and checks the records.

use std::collections::BTreeSet;

use bytes::{Buf as _, Bytes};

/// The API's limit on the batches of one request.
const BATCHES_MAX: usize = 1_024;
/// The size of a batch's base offset and length, and that of its whole header.
const PREFIX_BYTES: usize = 12;
const HEADER_BYTES: usize = 61;
const MAGIC_AT: usize = 16;
const CHECKSUM_START: usize = 21;
const TRANSACTIONAL: i16 = 1 << 4;
const CONTROL: i16 = 1 << 5;

/// Consecutive offsets of the source, with those of their batches that have committed records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Range {
    pub start: u64,
    pub end: u64,
    pub batches: Vec<Bytes>,
    /// The source's leader epoch at the last offset.
    pub epoch: Option<u32>,
    /// Whether compaction has removed records of the range.
    pub is_compacted: bool,
}

struct Header {
    base_offset: u64,
    next_offset: u64,
    epoch: Option<u32>,
    crc: u32,
    attributes: i16,
    producer: i64,
    records: u32,
}

fn header(mut batch: &[u8]) -> Result<Header, String> {
    let offset = batch.get_i64();
    if batch.get(MAGIC_AT - 8) != Some(&2) {
        return Err(format!(
            "the message at offset {offset} has a format from before Kafka 0.11: delete the old \
             records with kafka-delete-records.sh, or add the topic to exclude_topics"
        ));
    }
    let corrupt = || format!("the batch at offset {offset} is corrupt");
    let base_offset = u64::try_from(offset).ok().filter(|_| batch.len() + 8 >= HEADER_BYTES);
    let base_offset = base_offset.ok_or_else(corrupt)?;
    let (_length, epoch, _magic) = (batch.get_i32(), batch.get_i32(), batch.get_i8());
    let (crc, attributes, last_offset_delta) = (batch.get_u32(), batch.get_i16(), batch.get_i32());
    let (_timestamps, producer) = (batch.get_i128(), batch.get_i64());
    let (_producer_epoch, _sequence, records) = (batch.get_i16(), batch.get_i32(), batch.get_u32());
    let next_offset = base_offset + u64::try_from(last_offset_delta).map_err(|_| corrupt())? + 1;
    let epoch = epoch.try_into().ok();
    Ok(Header { base_offset, next_offset, epoch, crc, attributes, producer, records })
}

/// Splits a response into ranges from `start` on, without the batches that begin at `limit` or
/// later. `aborted` has the first offset and the producer of each aborted transaction.
///
/// # Errors
/// The first batch cannot be copied. A later one only ends the result, and fails the next fetch.
pub(super) fn select(
    mut records: Bytes,
    (start, limit): (u64, u64),
    mut aborted: Vec<(i64, i64)>,
) -> Result<Vec<Range>, String> {
    aborted.sort_unstable_by(|a, b| b.cmp(a));
    let (mut ranges, mut aborting) = (Vec::new(), BTreeSet::new());
    let mut range = Range { start, end: start, ..Range::default() };
    while let Some(batch) = split_first(&mut records) {
        let checked = header(&batch).and_then(|header| {
            while let Some((_, producer)) =
                aborted.pop_if(|it| it.0.unsigned_abs() < header.next_offset)
            {
                aborting.insert(producer);
            }
            let is_aborted =
                header.attributes & TRANSACTIONAL != 0 && aborting.contains(&header.producer);
            let is_dropped = is_aborted || header.attributes & CONTROL != 0 || header.records == 0;
            // The node verifies the other batches. A damaged header must not hide records.
            if is_dropped && crc32c::crc32c(&batch[CHECKSUM_START..]) != header.crc {
                return Err(format!("the batch at offset {} is corrupt", header.base_offset));
            }
            Ok((header, is_dropped))
        });
        let (header, is_dropped) = match checked {
            Ok((header, _)) if header.base_offset >= limit => break,
            Ok(checked) => checked,
            Err(error) if range.end == start => return Err(error),
            Err(_) => break,
        };
        if header.attributes & CONTROL != 0 {
            aborting.remove(&header.producer);
        }
        if header.next_offset <= range.end {
            continue;
        }
        if range.batches.len() == BATCHES_MAX && !is_dropped {
            let next = Range { start: range.end, end: range.end, ..Range::default() };
            ranges.push(std::mem::replace(&mut range, next));
        }
        range.is_compacted |= header.base_offset > range.end
            || header.base_offset + u64::from(header.records) < header.next_offset;
        (range.end, range.epoch) = (header.next_offset, header.epoch);
        range.batches.extend((!is_dropped).then_some(batch));
    }
    ranges.extend((range.end > range.start).then_some(range));
    Ok(ranges)
}

/// Splits off the first batch, unless it is cut short by the size limit of the response.
fn split_first(records: &mut Bytes) -> Option<Bytes> {
    let length = u32::from_be_bytes(*records.get(8..)?.first_chunk()?) as usize;
    (records.len() >= PREFIX_BYTES + length).then(|| records.split_to(PREFIX_BYTES + length))
}

#[cfg(test)]
mod tests;
