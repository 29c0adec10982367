//! Splits the records that a stream fetched from a partition into responses within the size limit.

use bytes::Bytes;
use kontiki_proto::v1;

use crate::size;

/// Splits a partition's result into parts of at most `bytes_max` bytes. A larger record or batch
/// gets a part of its own.
pub(super) fn pieces(
    mut whole: v1::FetchedPartition,
    bytes_max: usize,
) -> Vec<v1::FetchedPartition> {
    // The size checked below includes the enclosing response.
    let items = whole.records.len() + whole.batches.len();
    if items <= 1 || size::whole(&whole) <= bytes_max {
        return vec![whole];
    }
    let (records, batches) =
        (std::mem::take(&mut whole.records), std::mem::take(&mut whole.batches));
    let room = bytes_max.saturating_sub(size::whole(&whole));
    if batches.is_empty() {
        let groups = size::records(records, whole.next_offset, room).into_iter();
        let piece =
            |(records, next_offset)| v1::FetchedPartition { records, next_offset, ..whole.clone() };
        return groups.map(piece).collect();
    }
    let groups = size::groups(batches, |batch| size::framed(batch.len()), room);
    let first = |group: &Vec<Bytes>| group.first().map_or(0, base_offset);
    // Each part's `next_offset` is the first offset of the next part.
    let ends: Vec<u64> = groups.iter().skip(1).map(first).chain([whole.next_offset]).collect();
    let piece =
        |(batches, next_offset)| v1::FetchedPartition { batches, next_offset, ..whole.clone() };
    groups.into_iter().zip(ends).map(piece).collect()
}

/// Returns a record batch's base offset, which is its first field.
fn base_offset(batch: &Bytes) -> u64 {
    batch.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    const MOST: usize = 4_000;

    fn record(offset: u64, bytes: usize) -> v1::Record {
        v1::Record { offset, value: Some(vec![b'x'; bytes].into()), ..Default::default() }
    }

    fn whole(records: Vec<v1::Record>, batches: Vec<Bytes>) -> v1::FetchedPartition {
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

    fn encoded(piece: v1::FetchedPartition) -> usize {
        v1::FetchStreamResponse { partition: Some(piece), credit_used: u32::MAX }.encoded_len()
    }

    #[test]
    fn what_fits_stays_whole() {
        let small = whole(vec![record(7, 100)], Vec::new());
        assert_eq!(pieces(small.clone(), MOST), [small]);
    }

    #[test]
    fn all_records_come_in_order_and_each_piece_says_where_the_next_begins() {
        let records: Vec<_> = (10..20).map(|offset| record(offset, 1_000)).collect();
        let got = pieces(whole(records.clone(), Vec::new()), MOST);
        let shape: Vec<_> = got.iter().map(|one| (one.records.len(), one.next_offset)).collect();
        assert_eq!(shape, [(3, 13), (3, 16), (3, 19), (1, 50)]);
        assert!(got.iter().all(|one| one.topic == "t" && one.high_watermark == 90));
        assert!(got.iter().cloned().all(|one| encoded(one) <= MOST));
        assert_eq!(got.into_iter().flat_map(|one| one.records).collect::<Vec<_>>(), records);
    }

    #[test]
    fn a_record_that_is_too_large_comes_alone() {
        let records = vec![record(1, 10), record(2, 9_000), record(3, 10)];
        let got = pieces(whole(records, Vec::new()), MOST);
        let shape: Vec<_> = got.iter().map(|one| (one.records.len(), one.next_offset)).collect();
        assert_eq!(shape, [(1, 2), (1, 3), (1, 50)]);
    }

    #[test]
    fn batches_stay_whole() {
        let batch = |base: u64| [&base.to_be_bytes()[..], &[0; 2_500]].concat().into();
        let got = pieces(whole(Vec::new(), vec![batch(4), batch(30)]), MOST);
        let shape: Vec<_> = got.iter().map(|one| (one.batches.len(), one.next_offset)).collect();
        assert_eq!(shape, [(1, 30), (1, 50)]);
    }
}
