//! Tests of `Produce` to a topic that requires a schema.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::InitProducerIdRequest;
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::testing::orders::{self, INVALID, VALID};
use kontiki_records::{BatchBuilder, Compression, Limits, Producer};

use super::{TOPIC, batch, produce, produce_batch, setup};
use crate::tests::node::{Client, TestNode};

async fn validating_setup() -> (TestNode, Client) {
    let (node, client) = setup().await;
    let session = node.session();
    let settings = orders::register(&session).await;
    session.alter_topic(TOPIC, settings, Vec::new(), false).await.unwrap();
    (node, client)
}

#[tokio::test]
async fn an_invalid_record_is_named_in_every_version_and_codec() {
    let (_node, mut client) = validating_setup().await;
    for (offset, version) in (0..).zip(3..=12_i16) {
        let compression = Compression::ALL[usize::try_from(version).unwrap() % 5];
        let refused = batch(&[VALID, INVALID, VALID], compression, None);
        let response = produce_batch(&mut client, version, refused).await;
        assert_eq!(response.error_code, ResponseError::InvalidRecord.code(), "version {version}");
        if version >= 8 {
            let [error] = &response.record_errors[..] else { panic!("{response:?}") };
            assert_eq!(error.batch_index, 1);
            for text in [&error.batch_index_error_message, &response.error_message] {
                assert!(text.as_ref().is_some_and(|text| text.contains("/price")), "{text:?}");
            }
        }
        let response =
            produce_batch(&mut client, version, batch(&[VALID], compression, None)).await;
        assert_eq!((response.error_code, response.base_offset), (0, offset));
    }
}

#[tokio::test]
async fn an_idempotent_producer_continues_with_the_same_sequence_or_a_new_epoch() {
    let (_node, mut client) = validating_setup().await;
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let id = client.call(4, &request).await.producer_id.0;
    for (value, epoch, base_sequence, expected) in [
        (VALID, 0, 0, (0, 0)),
        (INVALID, 0, 1, (87, -1)),
        (VALID, 0, 1, (0, 1)),
        (INVALID, 0, 2, (87, -1)),
        (VALID, 1, 0, (0, 2)),
    ] {
        let batch = batch(&[value], Compression::None, Some(Producer { id, epoch, base_sequence }));
        let response = produce_batch(&mut client, 9, batch).await;
        assert_eq!((response.error_code, response.base_offset), expected);
    }
}

#[tokio::test]
async fn a_transactional_batch_is_validated() {
    let (node, mut client) = validating_setup().await;
    let producer = node.session().init_transactions("tx", None, 600_000).await.unwrap();
    let (id, epoch) = (producer.id.0.cast_signed(), producer.epoch.0);
    for (value, expected) in [(INVALID, (87, 1)), (VALID, (0, 0))] {
        let mut builder = BatchBuilder::new(Limits::default());
        builder.push(1_700_000_000_000, None, Some(value.as_bytes()), &[]).unwrap();
        let stamp = Producer { id, epoch, base_sequence: 0 };
        let batch = builder.finish_transactional(Compression::Zstd, stamp).unwrap().into_bytes();
        let name = Some(StrBytes::from_static_str("tx").into());
        let response = client.call(12, &produce(batch).with_transactional_id(name)).await;
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.record_errors.len()), expected);
    }
}
