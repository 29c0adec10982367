use kontiki_records::{Compression, ControlMarker, Header, Producer};

use super::*;

const BASE: i64 = 100;

/// Returns a transactional batch with the offsets 100, 102 and 105.
fn sparse(compression: Compression, headers: &[Header]) -> Batch {
    let mut builder = BatchBuilder::new(Limits::default());
    builder.force_compression();
    for delta in [0, 2, 5] {
        builder.skip_to(delta);
        builder.push(1_000 + i64::from(delta), Some(b"key"), Some(b"value"), headers).unwrap();
    }
    let producer = Producer { id: 7, epoch: 1, base_sequence: 0 };
    builder.finish_transactional(compression, producer).unwrap().at(BASE, 3)
}

fn converted(batch: impl Into<Bytes>, start: i64) -> Result<Option<Batch>, Error> {
    convert(batch.into(), start, &Limits::default(), &mut Decompressor::default())
}

/// Returns the offset, timestamp and number of headers of each record.
fn records(batch: Batch) -> Vec<(i64, i64, usize)> {
    let limits = Limits::default();
    let batch = Batch::parse(batch.into_bytes(), &limits).expect("the checksum is valid");
    assert!(batch.header().producer.is_none() && !batch.header().transactional);
    let all = batch.records(&limits).unwrap().map(Result::unwrap);
    let all = Vec::from_iter(all.map(|it| (it.offset, it.timestamp, it.headers.len())));
    let last = batch.header().base_offset + i64::from(batch.header().last_offset_delta);
    assert_eq!(all.last().unwrap().0, last);
    all
}

#[test]
fn records_keep_their_offsets_and_lose_forged_headers() {
    let own = Header::new("own", "1");
    let forged = [own.clone(), Header::new("kontiki.dlq.reason", "forged")];
    for compression in [Compression::None, Compression::Gzip, Compression::Lz4, Compression::Zstd] {
        for headers in [&[own.clone()][..], &forged] {
            let bytes = sparse(compression, headers).into_bytes();
            let all = [(100, 1_000, 1), (102, 1_002, 1), (105, 1_005, 1)];
            for (start, expected) in
                [(0, &all[..]), (100, &all), (101, &all[1..]), (105, &all[2..])]
            {
                assert_eq!(records(converted(bytes.clone(), start).unwrap().unwrap()), expected);
            }
            assert_eq!(converted(bytes, 106).unwrap(), None);
        }
    }
}

#[test]
fn offsets_after_the_last_record_are_trimmed() {
    let padded = sparse(Compression::None, &[]).without_producer(9, 5_000).into_bytes();
    let batch = converted(padded.clone(), BASE).unwrap().unwrap();
    assert_eq!((batch.header().last_offset_delta, batch.header().max_timestamp), (5, 1_005));
    assert_eq!(converted(padded, 107).unwrap(), None, "the same batch is fetched again");
}

#[test]
fn the_time_of_the_append_is_kept() {
    let bytes = sparse(Compression::None, &[]).with_log_append_time(9_000).into_bytes();
    for start in [BASE, 105] {
        let all = records(converted(bytes.clone(), start).unwrap().unwrap());
        assert!(all.iter().all(|(_, timestamp, _)| *timestamp == 9_000), "{all:?}");
    }
}

#[test]
fn an_unacceptable_batch_is_refused() {
    let marker = ControlMarker { committed: true, coordinator_epoch: 0 };
    let unknown = sparse(Compression::None, &[Header::new("kontiki.unknown", "")]);
    for batch in [BatchBuilder::control(marker, 0, 7, 1).at(BASE, 0), unknown] {
        assert_eq!(converted(batch.into_bytes(), BASE).unwrap_err().kind, Kind::Invalid);
    }
    // The bit of a delete horizon, and one of a record.
    for (at, bit) in [(22, 1 << 6), (70, 1)] {
        let mut bytes = sparse(Compression::None, &[]).into_bytes().to_vec();
        bytes[at] ^= bit;
        assert!(converted(bytes, BASE).is_err());
    }
}
