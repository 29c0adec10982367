//! Splits the records that a stream fetched from a partition into responses within the size limit.

use bytes::Bytes;
use kontiki_proto::v1;

use crate::size;

/// Splits a partition's result into parts of at most `bytes_max` bytes. A larger record or batch
/// gets a part of its own.
pub(super) fn split_partition(
    mut whole: v1::FetchedPartition,
    bytes_max: usize,
) -> Vec<v1::FetchedPartition> {
    let items = whole.records.len() + whole.batches.len();
    if items <= 1 || size::with_envelope(&whole) <= bytes_max {
        return vec![whole];
    }
    let (records, batches) =
        (std::mem::take(&mut whole.records), std::mem::take(&mut whole.batches));
    let capacity = bytes_max.saturating_sub(size::with_envelope(&whole));
    if batches.is_empty() {
        let groups = size::split_records(records, whole.next_offset, capacity).into_iter();
        let part =
            |(records, next_offset)| v1::FetchedPartition { records, next_offset, ..whole.clone() };
        return groups.map(part).collect();
    }
    let groups = size::split(batches, |batch| size::framed(batch.len()), capacity);
    let first = |group: &Vec<Bytes>| group.first().map_or(0, base_offset);
    // Each part's `next_offset` is the first offset of the next part.
    let ends: Vec<u64> = groups.iter().skip(1).map(first).chain([whole.next_offset]).collect();
    let part =
        |(batches, next_offset)| v1::FetchedPartition { batches, next_offset, ..whole.clone() };
    groups.into_iter().zip(ends).map(part).collect()
}

/// Returns a record batch's base offset, which is its first field.
fn base_offset(batch: &Bytes) -> u64 {
    batch.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    const BYTES_MAX: usize = 4_000;

    fn record(offset: u64, bytes: usize) -> v1::Record {
        v1::Record { offset, value: Some(vec![b'x'; bytes].into()), ..Default::default() }
    }

    fn partition(records: Vec<v1::Record>, batches: Vec<Bytes>) -> v1::FetchedPartition {
        let topic = "t".to_owned();
        v1::FetchedPartition {
            topic,
            high_watermark: 90,
            records,
            batches,
            next_offset: 50,
            ..Default::default()
        }
    }

    fn response_len(part: v1::FetchedPartition) -> usize {
        v1::FetchStreamResponse { partition: Some(part), credit_used: u32::MAX }.encoded_len()
    }

    #[test]
    fn a_small_result_is_not_split() {
        let small = partition(vec![record(7, 100)], Vec::new());
        assert_eq!(split_partition(small.clone(), BYTES_MAX), [small]);
    }

    #[test]
    fn records_keep_their_order_and_each_part_has_its_next_offset() {
        let records: Vec<_> = (10..20).map(|offset| record(offset, 1_000)).collect();
        let got = split_partition(partition(records.clone(), Vec::new()), BYTES_MAX);
        let shape: Vec<_> = got.iter().map(|one| (one.records.len(), one.next_offset)).collect();
        assert_eq!(shape, [(3, 13), (3, 16), (3, 19), (1, 50)]);
        assert!(got.iter().all(|one| one.topic == "t" && one.high_watermark == 90));
        assert!(got.iter().cloned().all(|one| response_len(one) <= BYTES_MAX));
        assert_eq!(got.into_iter().flat_map(|one| one.records).collect::<Vec<_>>(), records);
    }

    #[test]
    fn an_oversized_record_gets_its_own_part() {
        let records = vec![record(1, 10), record(2, 9_000), record(3, 10)];
        let got = split_partition(partition(records, Vec::new()), BYTES_MAX);
        let shape: Vec<_> = got.iter().map(|one| (one.records.len(), one.next_offset)).collect();
        assert_eq!(shape, [(1, 2), (1, 3), (1, 50)]);
    }

    #[test]
    fn batches_are_not_split() {
        let batch = |base: u64| [&base.to_be_bytes()[..], &[0; 2_500]].concat().into();
        let got = split_partition(partition(Vec::new(), vec![batch(4), batch(30)]), BYTES_MAX);
        let shape: Vec<_> = got.iter().map(|one| (one.batches.len(), one.next_offset)).collect();
        assert_eq!(shape, [(1, 30), (1, 50)]);
    }
}
