//! Tests of the checks for missing keys, and for sparse, transactional and control batches.

use kontiki_records::{ControlMarker, Header, Producer, Retained};
use kontiki_state::settings::CleanupPolicy;

use super::*;

fn settings(cleanup_policy: CleanupPolicy) -> Settings {
    Settings { cleanup_policy, ..Settings::default() }
}

/// Returns a batch of tombstones with these keys.
fn encoded(keys: &[Option<&'static str>]) -> Batch {
    let mut builder = BatchBuilder::new(Limits::default());
    for key in keys {
        builder.push(1, key.map(str::as_bytes), None, &[]).expect("within the limits");
    }
    builder.finish(Compression::None, None).expect("not empty")
}

/// Checks tombstones with these keys, as an encoded batch and as a record set.
fn check_both(policy: CleanupPolicy, keys: &[Option<&'static str>]) -> [Result<(), Error>; 2] {
    let settings = settings(policy);
    let record = |key: &Option<&'static str>| Record {
        key: key.map(|key| Bytes::from_static(key.as_bytes())),
        ..Record::default()
    };
    let records = keys.iter().map(record).collect();
    let set = RecordSet { records, compression: Compression::None, producer: None };
    let bytes = encoded(keys).into_bytes();
    [
        validate_batch(bytes, &settings, &Limits::default(), policy.compacts(), |_| {}).map(drop),
        record_set(&set, &settings, &ProduceOptions::default()),
    ]
}

#[test]
fn only_a_compacted_topic_requires_keys() {
    let keys = [Some("a"), None, Some("b")];
    assert_eq!(check_both(CleanupPolicy::Delete, &keys), [Ok(()), Ok(())]);
    for result in check_both(CleanupPolicy::Compact, &keys) {
        let error = result.expect_err("a key is missing");
        assert_eq!((error.kind, error.code), (Kind::Invalid, Code::INVALID_BATCH));
        assert!(error.detail.contains("cleanup_policy is compact:"), "{error}");
    }
}

#[test]
fn an_empty_key_is_a_key() {
    assert_eq!(check_both(CleanupPolicy::Compact, &[Some("")]), [Ok(()), Ok(())]);
}

#[test]
fn a_sparse_batch_is_rejected() {
    let (limits, decompressor) = (Limits::default(), &mut Decompressor::default());
    let kept = encoded(&[Some("a"); 3]).retain(&limits, decompressor, |it| it.offset != 1);
    let Ok(Retained::Some(sparse)) = kept else { panic!("expected a sparse batch") };
    let result = validate_batch(sparse.into_bytes(), &Settings::default(), &limits, false, |_| {});
    assert_eq!(result.expect_err("the batch is sparse").code, Code::INVALID_BATCH);
}

#[test]
fn recompression_keeps_the_producer_and_the_transactional_flag() {
    let compression = CompressionPolicy::Only(settings::Compression::Lz4);
    let (settings, limits) = (Settings { compression, ..Settings::default() }, Limits::default());
    let producer = Producer { id: 7, epoch: 2, base_sequence: 5 };
    for transactional in [false, true] {
        let mut builder = BatchBuilder::new(limits);
        builder.push(1, None, Some(&[b'x'; 1_000]), &[]).expect("within the limits");
        let sent = match transactional {
            true => builder.finish_transactional(Compression::None, producer),
            false => builder.finish(Compression::None, Some(producer)),
        };
        // The wrong maximum timestamp and the append time each make the node rewrite the header.
        let sent = sent.expect("not empty").with_max_timestamp(9).into_bytes();
        let stored =
            validate_batch(sent, &settings, &limits, false, |_| {}).expect("a valid batch");
        let header = *stored.with_log_append_time(3).header();
        assert_eq!(
            (header.compression, header.producer, header.transactional),
            (Compression::Lz4, Some(producer), transactional)
        );
    }
}

#[test]
fn a_batch_is_encoded_again_only_to_remove_or_rename_headers() {
    let (settings, limits) = (Settings::default(), Limits::default());
    let producer = Producer { id: 7, epoch: 2, base_sequence: 5 };
    let kept = Header::new("kontiki.amqp.content-type", "text/plain");
    for compression in [Compression::None, Compression::Gzip, Compression::Zstd] {
        let encode = |headers: &[Header]| {
            let mut builder = BatchBuilder::new(limits);
            builder.push(4, Some(b"key"), Some(&[b'x'; 1_000]), &[]).expect("within the limits");
            builder.push(3, None, None, headers).expect("within the limits");
            builder.finish_transactional(compression, producer).expect("not empty").into_bytes()
        };
        let store = |sent: Bytes| {
            validate_batch(sent, &settings, &limits, false, |_| {}).expect("valid").into_bytes()
        };
        let clean = encode(std::slice::from_ref(&kept));
        assert_eq!(store(clean.clone()).as_ptr(), clean.as_ptr(), "{compression}");
        let forged = encode(&[Header::new("kontiki.dlq.source", "jobs"), kept.clone()]);
        assert_eq!(store(forged), clean, "{compression}");
    }
}

#[test]
fn a_control_batch_is_rejected() {
    let marker = ControlMarker { committed: true, coordinator_epoch: 0 };
    let bytes = BatchBuilder::control(marker, 1, 7, 2).into_bytes();
    let result = validate_batch(bytes, &Settings::default(), &Limits::default(), false, |_| {});
    let error = result.expect_err("only the broker writes markers");
    assert!(error.detail.contains("cannot produce control batches"), "{error}");
}

#[test]
fn a_message_that_is_routed_to_a_topic_gets_its_codec() {
    let compression = CompressionPolicy::Only(settings::Compression::Gzip);
    let settings = Settings { compression, ..Settings::default() };
    let built = batch::build_for_topic(&[Record::default()], &ProduceOptions::default(), &settings);
    assert_eq!(built.expect("valid").0.attributes.compression, settings::Compression::Gzip);
}
