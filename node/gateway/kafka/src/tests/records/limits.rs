//! Tests of the limits on timestamps and on the size of compressed batches.

use bytes::Bytes;
use kontiki_records::{Batch, BatchBuilder, Compression, Limits};

use super::{TOPIC, batch, fetch, produce_batch, read, setup, values};
use crate::tests::node::now_ms;

const HOUR_MS: i64 = 3_600_000;

fn stamped(timestamps: &[i64], compression: Compression) -> Batch {
    let mut builder = BatchBuilder::new(Limits::default());
    for timestamp in timestamps {
        builder.push(*timestamp, None, Some(&[b'x'; 1_000]), &[]).expect("the record fits");
    }
    builder.finish(compression, None).expect("a batch")
}

#[tokio::test]
async fn timestamp_limits_apply_to_each_record() {
    let (node, mut client) = setup().await;
    let names = ["timestamp_ahead_ms_max", "timestamp_behind_ms_max"];
    let settings = names.map(|name| (name.to_owned(), HOUR_MS.to_string())).into();
    node.session().alter_topic(TOPIC, settings, Vec::new(), false).await.unwrap();
    let now = now_ms();
    let (past, future) = (now - 2 * HOUR_MS, now + 2 * HOUR_MS);
    for compression in [Compression::None, Compression::Zstd] {
        for (timestamps, expected) in [
            ([now, now - 1_000, now + 1_000], 0),
            ([now, -1, now], 0),
            ([past, now, now], 32),
            ([now, past, now], 32),
            ([now, future, now], 32),
            ([-1, past, now], 32),
        ] {
            // The header's maximum is wrong, and within the limits.
            let bytes = stamped(&timestamps, compression).with_max_timestamp(now).into_bytes();
            let response = produce_batch(&mut client, 9, bytes).await;
            assert_eq!(response.error_code, expected, "{compression} {timestamps:?}");
        }
    }
}

#[tokio::test]
async fn every_invalid_record_is_named() {
    let (node, mut client) = setup().await;
    let settings = [("cleanup_policy".to_owned(), "compact".to_owned())].into();
    node.session().alter_topic(TOPIC, settings, Vec::new(), false).await.unwrap();
    let (now, key) = (now_ms(), Some(&b"key"[..]));
    let (valid, keyless, early) = ((now, key), (now, None), (now + 2 * HOUR_MS, key));
    for compression in [Compression::None, Compression::Zstd] {
        for (records, expected) in [
            ([valid, keyless, valid, keyless], (87, vec![1, 3])),
            ([early, valid, early, valid], (32, vec![0, 2])),
            ([valid, keyless, early, valid], (32, vec![1, 2])),
        ] {
            let mut builder = BatchBuilder::new(Limits::default());
            for (timestamp, key) in records {
                builder.push(timestamp, key, Some(&[b'x'; 1_000]), &[]).expect("the record fits");
            }
            let bytes = builder.finish(compression, None).expect("a batch").into_bytes();
            let response = produce_batch(&mut client, 9, bytes).await;
            let named: Vec<i32> = response.record_errors.iter().map(|it| it.batch_index).collect();
            assert_eq!((response.error_code, named), expected, "{compression}");
        }
    }
}

#[tokio::test]
async fn the_size_limit_counts_the_compressed_batch() {
    let (_node, mut client) = setup().await;
    let value = "x".repeat(12 << 20);
    let response = produce_batch(&mut client, 9, batch(&[&value], Compression::Zstd, None)).await;
    assert_eq!(response.error_code, 0);
    let found = values(&read(&mut client, 12, &fetch(0)).await);
    assert!(found == [(0, Bytes::from(value))]);
}

#[tokio::test]
async fn the_decompressed_size_is_bounded() {
    let (_node, mut client) = setup().await;
    let mut builder =
        BatchBuilder::new(Limits { decompressed_bytes_max: 1 << 30, ..Limits::default() });
    builder.push(1, None, Some(&vec![0; 64 << 20]), &[]).expect("the record fits");
    let bytes = builder.finish(Compression::Zstd, None).expect("a batch").into_bytes();
    assert_eq!(produce_batch(&mut client, 9, bytes).await.error_code, 10);
}
