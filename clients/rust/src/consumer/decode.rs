//! Decodes fetched record batches into records. Performs no I/O.

use kontiki_proto::v1;
use kontiki_records::{Batch, Decompressor, Limits};

use crate::{ConsumedRecord, Error};
use bytes::Bytes;

/// The result of decoding a list of batches.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DecodedRecords {
    pub(crate) records: Vec<ConsumedRecord>,
    /// The next offset to read.
    pub(crate) next: u64,
    /// Whether the first batch began after the expected offset. Either the node has no
    /// readable records in between, or the batches were fetched before a seek.
    pub(crate) gap: bool,
}

/// Decodes the records of one response from offset `start_offset` on. Gaps between its batches are
/// always due to compaction or to transactions.
///
/// # Errors
/// Returns INVALID if a batch is corrupt or its decompressed size exceeds the limit.
pub(crate) fn decode(
    batches: Vec<Bytes>,
    start_offset: u64,
    limits: &Limits,
    decompressor: &mut Decompressor,
) -> Result<DecodedRecords, Error> {
    let mut decoded = DecodedRecords { records: Vec::new(), next: start_offset, gap: false };
    for (index, bytes) in batches.into_iter().enumerate() {
        let batch = Batch::parse(bytes, limits)?;
        let header = batch.header();
        let begin = u64::try_from(header.base_offset).unwrap_or(0);
        let end = u64::try_from(header.next_offset()).unwrap_or(0);
        if end <= decoded.next {
            // Skip a batch that ends before the expected offset: it is a duplicate, or was fetched
            // before a seek.
            continue;
        }
        decoded.gap |= index == 0 && begin > start_offset;
        if !header.control {
            decoded.records.reserve(header.record_count as usize);
            for record in batch.records_with(limits, decompressor)? {
                let record = record?;
                let offset = u64::try_from(record.offset).unwrap_or(0);
                if offset >= decoded.next {
                    let headers = record.headers.iter().collect();
                    decoded.records.push(ConsumedRecord {
                        offset,
                        timestamp_ms: record.timestamp,
                        key: record.key,
                        value: record.value,
                        headers,
                    });
                }
            }
        }
        decoded.next = end;
    }
    Ok(decoded)
}

/// Like [`decode`], for a response in which the node has already decoded the batches.
pub(crate) fn select(records: Vec<v1::Record>, start_offset: u64) -> DecodedRecords {
    let gap = records.first().is_some_and(|first| first.offset > start_offset);
    let next = records.last().map_or(start_offset, |last| start_offset.max(last.offset + 1));
    let wanted = records.into_iter().filter(|record| record.offset >= start_offset);
    DecodedRecords { records: wanted.map(ConsumedRecord::from_wire).collect(), next, gap }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kontiki_records::{BatchBuilder, Compression, Header, Retained};

    fn batch(base_offset: i64, values: &[&str], compression: Compression) -> Bytes {
        let mut builder = BatchBuilder::new(Limits::default());
        for value in values {
            let headers = [Header::new("h", "x")];
            builder.push(1, None, Some(value.as_bytes()), &headers).unwrap();
        }
        builder.finish(compression, None).unwrap().at(base_offset, 3).into_bytes()
    }

    fn decoded(batches: Vec<Bytes>, start_offset: u64) -> DecodedRecords {
        decode(batches, start_offset, &Limits::default(), &mut Decompressor::default()).unwrap()
    }

    fn offsets(decoded: &DecodedRecords) -> Vec<u64> {
        decoded.records.iter().map(|record| record.offset).collect()
    }

    #[test]
    fn records_before_the_start_offset_are_skipped() {
        let long = "x".repeat(500);
        let first = batch(10, &[&long, &long, &long], Compression::Lz4);
        let second = batch(13, &["d"], Compression::None);
        let out = decoded(vec![first, second], 11);
        assert_eq!((offsets(&out), out.next, out.gap), (vec![11, 12, 13], 14, false));
        assert_eq!(out.records[2].value.as_deref(), Some(&b"d"[..]));
        assert_eq!(out.records[2].headers, [Header::new("h", "x")]);
    }

    #[test]
    fn batches_of_a_previous_position_are_detected() {
        let before = batch(0, &["a", "b"], Compression::None);
        let out = decoded(vec![before], 5);
        assert_eq!((offsets(&out), out.next, out.gap), (vec![], 5, false));
        let after = batch(9, &["a"], Compression::None);
        let out = decoded(vec![after], 5);
        assert_eq!((offsets(&out), out.next, out.gap), (vec![9], 10, true));
    }

    #[test]
    fn a_compacted_log_decodes_from_every_offset() {
        let limits = Limits::default();
        let dense = Batch::parse(batch(10, &["a"; 5], Compression::None), &limits).unwrap();
        let kept = dense.retain(&limits, &mut Decompressor::default(), |it| it.offset % 2 == 1);
        let Ok(Retained::Some(sparse)) = kept else { panic!("expected a sparse batch") };
        let batches = vec![sparse.into_bytes(), batch(20, &["b"], Compression::None)];
        for from in 5..=20 {
            let out = decoded(batches.clone(), from);
            let expected: Vec<u64> = [11, 13, 20].into_iter().filter(|at| *at >= from).collect();
            assert_eq!((offsets(&out), out.next, out.gap), (expected, 21, from < 10));
        }
    }

    #[test]
    fn a_corrupt_batch_is_an_error() {
        let mut corrupt = batch(0, &["a"], Compression::None).to_vec();
        *corrupt.last_mut().unwrap() ^= 1;
        let limits = Limits::default();
        let mut decompressor = Decompressor::default();
        let error = decode(vec![corrupt.into()], 0, &limits, &mut decompressor).unwrap_err();
        assert!(error.message.contains("crc"), "{error}");
    }
}
