//! Tests of positions with unset and foreign leader epochs.

use kafka_protocol::messages::OffsetFetchRequest;
use kontiki_broker::Routing;
use kontiki_broker::groups::coordinator::Committer;

use super::*;
use crate::groups::{offset, text};

#[tokio::test]
async fn no_epoch_makes_a_complete_log_look_truncated() {
    let (_node, mut client) = setup().await;
    produce_batch(&mut client, 9, batch(&["a", "b", "c"], Compression::None, None)).await;
    for epoch in [-1, 0, 1, i32::MAX] {
        let partition = OffsetForLeaderPartition::default().with_leader_epoch(epoch);
        let topic =
            OffsetForLeaderTopic::default().with_topic(topic()).with_partitions(vec![partition]);
        let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
        let end = &client.call(4, &request).await.topics[0].partitions[0];
        assert_eq!((end.error_code, end.end_offset), (0, 3), "epoch {epoch}");
        assert!(end.leader_epoch >= 0, "epoch {epoch}");
    }
}

#[tokio::test]
async fn a_committed_epoch_is_returned_only_if_its_record_has_it() {
    let (node, mut client) = setup().await;
    produce_batch(&mut client, 9, batch(&["a", "b", "c"], Compression::None, None)).await;
    let stored = read(&mut client, 12, &fetch(0)).await.records.unwrap();
    let own = Batch::parse(stored, &Limits::default()).unwrap().header().leader_epoch;
    for (epoch, expected) in [(own, own), (0, -1), (own + 1, -1)] {
        let offsets = vec![offset(&topic(), 0, (2, epoch), &None)];
        let session = node.session();
        session.commit_offsets("g", Committer::default(), offsets, Routing::Forward).await.unwrap();
        let request =
            OffsetFetchRequest::default().with_group_id(text("g").into()).with_topics(None);
        let found = &client.call(7, &request).await.topics[0].partitions[0];
        assert_eq!((found.committed_offset, found.committed_leader_epoch), (2, expected));
    }
}
