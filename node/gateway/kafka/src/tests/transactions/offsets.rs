//! Tests of group offsets in transactions.

use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{JoinGroupResponse, LeaveGroupRequest, OffsetFetchRequest};

use super::*;
use crate::tests::groups::join;

/// Returns the error code and the offset of partition 0, which both response formats must report.
async fn fetch_offset(client: &mut Client, require_stable: bool) -> (i16, i64) {
    let request = OffsetFetchRequest::default().with_require_stable(require_stable);
    let wanted = OffsetFetchRequestTopic::default().with_name(topic(TOPIC));
    let single = request.clone().with_group_id(text(GROUP).into());
    let single = single.with_topics(Some(vec![wanted.with_partition_indexes(vec![0])]));
    let old = client.call(7, &single).await.topics.remove(0).partitions.remove(0);
    let wanted = OffsetFetchRequestTopics::default().with_name(topic(TOPIC));
    let group = OffsetFetchRequestGroup::default().with_group_id(text(GROUP).into());
    let group = group.with_topics(Some(vec![wanted.with_partition_indexes(vec![0])]));
    let response = client.call(9, &request.with_groups(vec![group])).await;
    let new = &response.groups[0].topics[0].partitions[0];
    assert_eq!((old.error_code, old.committed_offset), (new.error_code, new.committed_offset));
    (new.error_code, new.committed_offset)
}

#[tokio::test]
async fn an_offset_is_unstable_until_its_transaction_ends() {
    for variant in VARIANTS {
        let (_node, mut client) = setup().await;
        let mut producer = Producer::init(&mut client, "t", variant).await;
        for (offset, commits, before, after) in
            [(5, true, -1, 5), (9, false, 5, 5), (7, true, 5, 7)]
        {
            assert_eq!(
                producer.send_offset(&mut client, &producer.offset_request(offset)).await,
                0
            );
            assert_eq!(fetch_offset(&mut client, true).await, (88, -1));
            assert_eq!(fetch_offset(&mut client, false).await, (0, before));
            assert_eq!(producer.end(&mut client, commits).await, 0);
            assert_eq!(fetch_offset(&mut client, true).await, (0, after), "{variant:?}");
        }
    }
}

#[tokio::test]
async fn old_versions_need_an_open_transaction_and_each_offset_has_its_own_result() {
    let (_node, mut client) = setup().await;
    let mut producer = Producer::init(&mut client, "t", Variant::Old).await;
    let mut request = producer.offset_request(5);
    for (version, code) in [(0, 48), (3, 48), (4, 120)] {
        assert_eq!(commit_offset(&mut client, version, &request).await, code);
    }
    assert_eq!(producer.add_group(&mut client, 0).await, 0);
    let missing = request.topics[0].clone().with_name(topic("missing"));
    request.topics.insert(0, missing);
    let topics = client.call(0, &request).await.topics;
    assert_eq!([0, 1].map(|at: usize| topics[at].partitions[0].error_code), [3, 0]);
    assert_eq!(producer.commit(&mut client).await, 0);
    assert_eq!(fetch_offset(&mut client, true).await, (0, 5));
}

#[tokio::test]
async fn after_a_rebalance_the_old_owner_cannot_commit_and_the_new_one_waits() {
    for variant in VARIANTS {
        let (_node, mut client) = setup().await;
        let mut producer = Producer::init(&mut client, "t", variant).await;
        let request = |member: &JoinGroupResponse, generation, offset| {
            let request = producer.offset_request(offset).with_member_id(member.member_id.clone());
            request.with_generation_id_or_member_epoch(generation)
        };
        let old = join(&mut client, 3, GROUP, "").await;
        assert_eq!(
            producer.send_offset(&mut client, &request(&old, old.generation_id, 5)).await,
            0
        );
        let leave = LeaveGroupRequest::default().with_group_id(text(GROUP).into());
        assert_eq!(
            client.call(1, &leave.with_member_id(old.member_id.clone())).await.error_code,
            0
        );
        let new = join(&mut client, 3, GROUP, "").await;
        assert!(new.generation_id > old.generation_id, "{new:?}");
        for (member, code) in [(&old, 25), (&new, 22)] {
            let stale = request(member, old.generation_id, 9);
            assert_eq!(producer.send_offset(&mut client, &stale).await, code, "{variant:?}");
        }
        assert_eq!(fetch_offset(&mut client, true).await, (88, -1));
        assert_eq!(producer.commit(&mut client).await, 0);
        assert_eq!(fetch_offset(&mut client, true).await, (0, 5));
    }
}

#[tokio::test]
async fn the_producer_is_checked_after_the_topic_and_before_the_size_of_metadata() {
    let (_node, mut client) = setup().await;
    let fenced = Producer::init(&mut client, "t", Variant::Kip890).await;
    let mut producer = Producer::init(&mut client, "t", Variant::Kip890).await;
    let unknown = Producer { id: producer.id + 1_000, ..producer.clone() };
    for (sender, version, code) in
        [(&unknown, 3, 49), (&fenced, 5, 47), (&producer, 3, 48), (&producer, 5, 12)]
    {
        let mut request = sender.offset_request(5);
        request.topics[0].partitions[0].committed_metadata = Some(text("x".repeat(5_000)));
        assert_eq!(commit_offset(&mut client, version, &request).await, code);
    }
    let mut request = unknown.offset_request(5);
    request.topics[0].name = topic("missing");
    assert_eq!(commit_offset(&mut client, 5, &request).await, 3);
    assert_eq!(describe(&mut client, "t").await.transaction_state.as_str(), "Ongoing");
    assert_eq!(producer.commit(&mut client).await, 0);
    assert_eq!(fetch_offset(&mut client, true).await, (0, -1));
}

#[tokio::test]
async fn each_entry_of_a_request_over_the_limit_gets_invalid_request() {
    const MANY: usize = 10_001;
    for variant in VARIANTS {
        let (_node, mut client) = setup().await;
        let mut producer = Producer::init(&mut client, "t", variant).await;
        producer.write(&mut client, 0, "a").await;
        let partitions = Vec::from_iter(std::iter::repeat_n((TOPIC, 1), MANY));
        assert_eq!(producer.add(&mut client, 3, &partitions).await, vec![42; MANY]);
        let mut request = producer.offset_request(5);
        request.topics[0].partitions.resize(MANY, TxnOffsetCommitRequestPartition::default());
        let topics = client.call(producer.version(3, 5), &request).await.topics;
        assert_eq!(topics[0].partitions.iter().filter(|it| it.error_code == 42).count(), MANY);
        assert_eq!(producer.commit(&mut client).await, 0);
        assert_eq!(fetch_offset(&mut client, true).await, (0, -1));
    }
}
