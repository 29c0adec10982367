//! Tests of idempotent producers for which a partition has no state.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::ProduceRequest;
use kontiki_records::{Compression, Producer};

use super::{TOPIC, batch, create_topic, produce, setup};
use crate::tests::node::Client;

const CORRUPT: (i16, i64) = (2, -1);
const RETRY: (i16, i64) = (19, -1);

fn numbered(base_sequence: i32) -> Bytes {
    batch(&["a"], Compression::None, Some(Producer { id: 7, epoch: 0, base_sequence }))
}

fn corrupt(sequence: i32) -> Bytes {
    let mut bytes = BytesMut::from(&numbered(sequence)[..]);
    bytes[70] ^= 1;
    bytes.freeze()
}

/// Sends all batches before it reads a response. Returns the error code and offset of each.
async fn pipeline(client: &mut Client, batches: &[Bytes]) -> Vec<(i16, i64)> {
    for batch in batches {
        client.send(9, &produce(batch.clone())).await;
    }
    let mut outcomes = Vec::new();
    for _ in batches {
        let response = client.receive::<ProduceRequest>(9).await;
        let partition = &response.responses[0].partition_responses[0];
        outcomes.push((partition.error_code, partition.base_offset));
    }
    outcomes
}

#[tokio::test]
async fn a_producer_continues_after_its_topic_is_recreated() {
    let (node, mut client) = setup().await;
    assert_eq!(pipeline(&mut client, &[numbered(0)]).await, [(0, 0)]);
    node.session().delete_topic(TOPIC).await.unwrap();
    create_topic(&node).await;
    let batches: Vec<_> = (1..=40).map(numbered).collect();
    let stored: Vec<_> = (0..40).map(|offset| (0, offset)).collect();
    assert_eq!(pipeline(&mut client, &batches).await, stored);
    let duplicate_and_gap = [numbered(40), numbered(42)];
    assert_eq!(pipeline(&mut client, &duplicate_and_gap).await, [(0, 39), (45, -1)]);
}

#[tokio::test]
async fn no_batch_overtakes_a_refused_one() {
    for first in [0, 5] {
        let (_node, mut client) = setup().await;
        let mut batches = [corrupt(first), numbered(first + 1), numbered(first + 2)];
        for _ in 0..2 {
            assert_eq!(pipeline(&mut client, &batches).await, [CORRUPT, RETRY, RETRY]);
        }
        batches[0] = numbered(first);
        assert_eq!(pipeline(&mut client, &batches).await, [(0, 0), (0, 1), (0, 2)]);
    }
}

#[tokio::test]
async fn no_batch_overtakes_one_that_was_refused_on_another_connection() {
    let (node, mut client) = setup().await;
    assert_eq!(pipeline(&mut client, &[corrupt(5)]).await, [CORRUPT]);
    let mut client = node.connect().await;
    assert_eq!(pipeline(&mut client, &[numbered(6)]).await, [RETRY]);
    let mut client = node.connect().await;
    assert_eq!(pipeline(&mut client, &[numbered(5), numbered(6)]).await, [(0, 0), (0, 1)]);
}

#[tokio::test]
async fn a_producer_that_abandons_a_refused_batch_continues() {
    let (_node, mut client) = setup().await;
    assert_eq!(pipeline(&mut client, &[corrupt(5), numbered(6)]).await, [CORRUPT, RETRY]);
    assert_eq!(pipeline(&mut client, &[numbered(6), numbered(7)]).await, [(0, 0), (0, 1)]);
}
