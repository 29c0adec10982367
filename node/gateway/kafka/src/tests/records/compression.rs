//! Tests of topics with `compression.type`, and of size limits before and after compression.

use super::*;
use crate::tests::admin::{config, create, new_topic};

/// Returns an uncompressed batch of exactly the default size limit that no codec shrinks.
fn largest_batch() -> Bytes {
    let mut state = 1_u64;
    let noise = std::iter::repeat_with(|| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        state.to_be_bytes()[0]
    });
    let value: Vec<u8> = noise.take(1_048_516).collect();
    let mut builder = BatchBuilder::new(Limits::default());
    builder.push(1_700_000_000_000, None, Some(&value), &[]).unwrap();
    assert_eq!(builder.bytes(), 1_048_588);
    builder.finish(Compression::None, None).unwrap().into_bytes()
}

#[tokio::test]
async fn a_batch_gets_the_codec_of_its_topic_unless_it_would_then_be_too_large() {
    let (node, mut client) = setup().await;
    let (small, largest) = (batch(&["hello"], Compression::None, None), largest_batch());
    let expanding = batch(&[&"x".repeat(2 << 20)], Compression::Zstd, None);
    let mut rows = vec![(Compression::None, &expanding, Compression::Zstd)];
    for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        rows.extend([(codec, &small, codec), (codec, &largest, Compression::None)]);
    }
    for (codec, sent, expected) in rows {
        let set = [("compression", codec.to_string()), ("retention_ms", "-1".to_owned())];
        let set = set.map(|(name, value)| (name.to_owned(), value)).into();
        node.session().alter_topic(TOPIC, set, Vec::new(), false).await.unwrap();
        let written = produce_batch(&mut client, 9, sent.clone()).await;
        assert_eq!(written.error_code, 0, "{codec}: {written:?}");
        let found = read(&mut client, 12, &fetch(written.base_offset)).await;
        let original = PartitionData::default().with_records(Some(sent.clone()));
        assert!(records(&found)[0].value == records(&original)[0].value, "{codec}");
        let stored = Batch::parse(found.records.unwrap(), &Limits::default()).unwrap();
        assert_eq!(stored.header().compression, expected);
    }
}

#[tokio::test]
async fn size_limits_that_only_kafka_configs_express_are_enforced() {
    for (name, codec, code) in [
        ("max.message.bytes", Compression::None, 10),
        ("max.decompressed.message.bytes", Compression::Gzip, 87),
        ("max.decompressed.message.bytes", Compression::None, 0),
    ] {
        let node = TestNode::start(Options::default()).await;
        let mut client = node.connect().await;
        let topic = new_topic(TOPIC).with_configs(vec![config(name, "500")]);
        assert_eq!(create(&mut client, 7, vec![topic]).await[0].error_code, 0);
        for (bytes, code) in [(400, 0), (501, code)] {
            let sent = batch(&[&"x".repeat(bytes)], codec, None);
            assert_eq!(produce_batch(&mut client, 9, sent).await.error_code, code, "{name}");
        }
    }
}
