//! Tests of the consumer group APIs.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DeleteGroupsRequest,
    DescribeGroupsRequest, FindCoordinatorRequest, GroupId, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, ListGroupsRequest, OffsetCommitRequest,
    OffsetFetchRequest, SyncGroupRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::testing::Device;

use super::basics::metadata_request;
use super::node::{Client, TestNode};
use crate::Options;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn group(name: &str) -> GroupId {
    text(name).into()
}

fn orders() -> TopicName {
    text("orders").into()
}

/// Starts a node with one topic, and connects a client.
async fn setup() -> (TestNode, Client) {
    let node = TestNode::start(Options { partitions: 3, ..Options::default() }).await;
    let mut client = node.connect().await;
    assert_eq!(client.call(12, &metadata_request("orders")).await.topics[0].error_code, 0);
    (node, client)
}

pub(super) async fn join(
    client: &mut Client,
    version: i16,
    name: &str,
    member: &str,
) -> JoinGroupResponse {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(text("range"))
        .with_metadata(Bytes::from_static(b"what it reads"));
    let request = JoinGroupRequest::default()
        .with_group_id(group(name))
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(if version == 0 { -1 } else { 20_000 })
        .with_member_id(text(member))
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    client.call(version, &request).await
}

fn commit(name: &str, generation: i32, member: &str) -> OffsetCommitRequest {
    let partition =
        OffsetCommitRequestPartition::default().with_partition_index(2).with_committed_offset(0);
    let partition = partition.with_committed_metadata(Some(text("noted")));
    let topic = OffsetCommitRequestTopic::default().with_name(orders());
    OffsetCommitRequest::default()
        .with_group_id(group(name))
        .with_generation_id_or_member_epoch(generation)
        .with_member_id(text(member))
        .with_topics(vec![topic.with_partitions(vec![partition])])
}

/// Returns the committed offsets of partitions 1 and 2.
async fn committed(client: &mut Client, version: i16, name: &str) -> Vec<i64> {
    let (request, numbers) = (OffsetFetchRequest::default(), vec![1, 2]);
    if version >= 8 {
        let topic = OffsetFetchRequestTopics::default().with_name(orders());
        let requested = OffsetFetchRequestGroup::default()
            .with_group_id(group(name))
            .with_topics(Some(vec![topic.with_partition_indexes(numbers)]));
        let response = client.call(version, &request.with_groups(vec![requested])).await;
        assert_eq!(response.groups[0].error_code, 0, "version {version}");
        let partitions = response.groups[0].topics[0].partitions.iter();
        return partitions.map(|partition| partition.committed_offset).collect();
    }
    let topic = OffsetFetchRequestTopic::default().with_name(orders());
    let topics = Some(vec![topic.with_partition_indexes(numbers)]);
    let request = request.with_group_id(group(name)).with_topics(topics);
    let response = client.call(version, &request).await;
    let partitions = response.topics[0].partitions.iter();
    partitions.map(|partition| partition.committed_offset).collect()
}

#[tokio::test]
async fn pipelined_commits_share_entries_and_the_last_one_stands() {
    let (node, mut client) = setup().await;
    node.disk.faults().set_sync_delay(Device::Rows, Duration::from_millis(20));
    let entries = || node.broker.shard_statuses().iter().map(|it| it.applied.0).sum::<u64>();
    let before = entries();
    // The refusal makes the commits after it take the path of a retry.
    let is_refused = |offset| offset == 97;
    for offset in 0..100 {
        let mut request =
            if is_refused(offset) { commit("g", 1, "x") } else { commit("g", -1, "") };
        request.topics[0].partitions[0].committed_offset = offset;
        client.send(8, &request).await;
    }
    for offset in 0..100 {
        let response = client.receive::<OffsetCommitRequest>(8).await;
        assert_eq!(response.topics[0].partitions[0].error_code != 0, is_refused(offset));
    }
    assert_eq!(committed(&mut client, 7, "g").await, [-1, 99]);
    assert!(entries() - before < 99);
}

#[tokio::test]
async fn a_group_id_can_be_as_long_as_in_kafka() {
    let (_node, mut client) = setup().await;
    let [name, other] = ["a", "b"].map(|end| "g".repeat(32_766) + end);
    let joined = join(&mut client, 3, &other, "").await;
    assert_eq!(joined.error_code, 0);
    let response = client.call(8, &commit(&name, -1, "")).await;
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
    assert_eq!(committed(&mut client, 7, &name).await, [-1, 0]);
    assert_eq!(committed(&mut client, 7, &other).await, [-1, -1]);
    let listed = client.call(0, &ListGroupsRequest::default()).await.groups;
    assert!(listed.into_iter().map(|one| one.group_id).eq([group(&name), group(&other)]));
}

#[tokio::test]
async fn a_member_joins_commits_and_leaves_in_every_version() {
    let (_node, mut client) = setup().await;
    for version in 0..=9 {
        let name = format!("group-{version}");
        let first = join(&mut client, version, &name, "").await;
        let joined = match version {
            ..=3 => first,
            4.. => {
                assert_eq!(
                    first.error_code, 79,
                    "version {version}: MEMBER_ID_REQUIRED comes first"
                );
                join(&mut client, version, &name, &first.member_id).await
            }
        };
        assert_eq!((joined.error_code, joined.generation_id), (0, 1), "version {version}");
        assert_eq!(joined.leader, joined.member_id);
        assert_eq!(&joined.members[0].metadata[..], b"what it reads");
        let member = joined.member_id;

        let assignment = SyncGroupRequestAssignment::default()
            .with_member_id(member.clone())
            .with_assignment(Bytes::from_static(b"all"));
        let sync = SyncGroupRequest::default()
            .with_group_id(group(&name))
            .with_generation_id(1)
            .with_member_id(member.clone())
            .with_assignments(vec![assignment]);
        let sync = match version {
            ..=4 => sync,
            5.. => sync
                .with_protocol_type(Some(text("consumer")))
                .with_protocol_name(Some(text("range"))),
        };
        let synced = client.call(version.min(5), &sync).await;
        assert_eq!((synced.error_code, &synced.assignment[..]), (0, &b"all"[..]));

        let heartbeat = HeartbeatRequest::default()
            .with_group_id(group(&name))
            .with_generation_id(1)
            .with_member_id(member.clone());
        assert_eq!(client.call(version.min(4), &heartbeat).await.error_code, 0);
        let old = heartbeat.with_generation_id(0);
        assert_eq!(client.call(version.min(4), &old).await.error_code, 22);

        let commit_version = version.clamp(2, 9);
        let done = client.call(commit_version, &commit(&name, 1, &member)).await;
        assert_eq!(done.topics[0].partitions[0].error_code, 0, "version {version}");
        let stale = client.call(commit_version, &commit(&name, 7, &member)).await;
        assert_eq!(stale.topics[0].partitions[0].error_code, 22);
        assert_eq!(committed(&mut client, version.max(1), &name).await, [-1, 0]);

        let leave = LeaveGroupRequest::default().with_group_id(group(&name));
        let leave = match version {
            ..=2 => leave.with_member_id(member),
            3.. => leave.with_members(vec![MemberIdentity::default().with_member_id(member)]),
        };
        let left = client.call(version.min(5), &leave).await;
        assert_eq!(left.error_code, 0);
        assert!(left.members.iter().all(|one| one.error_code == 0));
    }
}

#[tokio::test]
async fn groups_are_listed_described_and_deleted() {
    let (_node, mut client) = setup().await;
    let find = FindCoordinatorRequest::default();
    let old = client.call(3, &find.clone().with_key(text("tools"))).await;
    let new = client.call(6, &find.with_coordinator_keys(vec![text("tools")])).await;
    let address = (old.node_id, old.host.clone(), old.port);
    let found = &new.coordinators[0];
    assert_eq!((found.node_id, found.host.clone(), found.port), address);
    assert_eq!((old.error_code, *old.node_id), (0, 1));

    let joined = join(&mut client, 3, "tools", "").await;
    // A group with committed offsets but no members.
    let done = client.call(9, &commit("plain", -1, "")).await;
    assert_eq!(done.topics[0].partitions[0].error_code, 0);
    for version in 0..=5 {
        let listed = client.call(version, &ListGroupsRequest::default()).await;
        let names: Vec<&str> = listed.groups.iter().map(|one| one.group_id.0.as_str()).collect();
        assert_eq!(names, ["plain", "tools"], "version {version}");
    }
    let empty = ListGroupsRequest::default().with_states_filter(vec![text("empty")]);
    assert_eq!(client.call(4, &empty).await.groups.len(), 1);
    for version in 0..=6 {
        let names = vec![group("tools"), group("nobody")];
        let request = DescribeGroupsRequest::default().with_groups(names);
        let described = client.call(version, &request).await.groups;
        assert_eq!(described[0].members[0].member_id, joined.member_id);
        assert_eq!(&*described[0].group_state, "CompletingRebalance");
        let expected = if version == 6 { 69 } else { 0 };
        assert_eq!((&*described[1].group_state, described[1].error_code), ("Dead", expected));
    }
    let names = ["plain", "tools", "nobody"].map(group).to_vec();
    let deleted = client.call(2, &DeleteGroupsRequest::default().with_groups_names(names)).await;
    let codes: Vec<i16> = deleted.results.iter().map(|one| one.error_code).collect();
    assert_eq!(codes, [0, 68, 69]);
}

#[tokio::test]
async fn the_consumer_protocol_assigns_partitions_on_the_server() {
    let (_node, mut client) = setup().await;
    for version in 0..=1 {
        let name = format!("group-{version}");
        let joins = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group(&name))
            .with_member_id(text("me"))
            .with_member_epoch(0)
            .with_rebalance_timeout_ms(10_000)
            .with_subscribed_topic_names(Some(vec![orders()]))
            .with_topic_partitions(Some(Vec::new()));
        let joined = client.call(version, &joins).await;
        assert_eq!((joined.error_code, joined.member_epoch), (0, 1));
        let assigned = joined.assignment.expect("the member has an assignment").topic_partitions;
        assert_eq!(assigned[0].partitions, [0, 1, 2]);

        let owned = TopicPartitions::default()
            .with_topic_id(assigned[0].topic_id)
            .with_partitions(assigned[0].partitions.clone());
        let heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group(&name))
            .with_member_id(text("me"))
            .with_member_epoch(1);
        let heartbeat_response =
            client.call(version, &heartbeat.clone().with_topic_partitions(Some(vec![owned]))).await;
        assert_eq!(
            (heartbeat_response.error_code, heartbeat_response.assignment),
            (0, None),
            "assignment unchanged"
        );

        let done = client.call(9, &commit(&name, 1, "me")).await;
        assert_eq!(done.topics[0].partitions[0].error_code, 0);
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group(&name)]);
        let described = &client.call(version, &request).await.groups[0];
        assert_eq!((&*described.group_state, described.members.len()), ("Stable", 1));
        let request = DescribeGroupsRequest::default().with_groups(vec![group(&name)]);
        let described = &client.call(5, &request).await.groups[0];
        assert!(!described.members[0].member_assignment.is_empty(), "DescribeGroups shows it too");

        let leaves = client.call(version, &heartbeat.with_member_epoch(-1)).await;
        assert_eq!((leaves.error_code, leaves.member_epoch), (0, -1));
    }
}

#[tokio::test]
async fn a_negative_offset_removes_the_committed_one() {
    let (_node, mut client) = setup().await;
    for (offset, expected) in [(5, 5), (-1, -1), (6, 6), (-2, -1)] {
        let mut request = commit("reset", -1, "");
        request.topics[0].partitions[0].committed_offset = offset;
        assert_eq!(client.call(5, &request).await.topics[0].partitions[0].error_code, 0);
        assert_eq!(committed(&mut client, 5, "reset").await, [-1, expected]);
    }
}

#[tokio::test]
async fn names_and_pattern_of_a_subscription_change_independently() {
    let (_node, mut client) = setup().await;
    client.call(12, &metadata_request("bills")).await;
    let mut epoch = 0;
    for (names, pattern, topics) in [
        (None, Some("bil.*"), 1),
        (Some(vec![orders()]), None, 2),
        (None, Some("b.*"), 2),
        (None, Some(""), 1),
    ] {
        let heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group("both"))
            .with_member_id(text("me"))
            .with_member_epoch(epoch)
            .with_rebalance_timeout_ms(10_000)
            .with_subscribed_topic_names(names)
            .with_subscribed_topic_regex(pattern.map(text))
            .with_topic_partitions(Some(Vec::new()));
        let heartbeat_response = client.call(1, &heartbeat).await;
        epoch = heartbeat_response.member_epoch;
        assert_eq!(
            heartbeat_response.assignment.expect("an assignment").topic_partitions.len(),
            topics
        );
    }
}

#[tokio::test]
async fn stale_members_are_rejected_without_disturbing_the_group() {
    let (_node, mut client) = setup().await;
    let member = join(&mut client, 3, "classic", "").await.member_id;
    assert_eq!(join(&mut client, 3, "classic", "gone").await.error_code, 25);
    let rejected = client.call(8, &commit("classic", 1, "gone")).await;
    assert_eq!(rejected.topics[0].partitions[0].error_code, 25);
    let heartbeat =
        HeartbeatRequest::default().with_group_id(group("classic")).with_generation_id(1);
    assert_eq!(
        client.call(4, &heartbeat.clone().with_member_id(text("gone"))).await.error_code,
        25
    );
    assert_eq!(client.call(4, &heartbeat.with_member_id(member)).await.error_code, 0);
    for (member, epoch, code) in [("me", 0, 0), ("gone", 1, 25), ("me", 7, 110), ("me", 1, 0)] {
        let heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group("assigned"))
            .with_member_id(text(member))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names(Some(vec![orders()]));
        assert_eq!(client.call(1, &heartbeat).await.error_code, code, "{member} in epoch {epoch}");
    }
}

#[tokio::test]
async fn unset_member_fields_and_an_empty_group_id_are_accepted() {
    let (_node, mut client) = setup().await;
    for (name, member) in [("", ""), ("plain", "has-left")] {
        let find = FindCoordinatorRequest::default().with_key(text(name));
        assert_eq!(client.call(3, &find).await.error_code, 0);
        let done = client.call(8, &commit(name, -1, member)).await;
        assert_eq!(done.topics[0].partitions[0].error_code, 0, "{name:?}");
        for member in [None, Some(text("")), Some(text("unknown"))] {
            let requested = OffsetFetchRequestGroup::default()
                .with_group_id(group(name))
                .with_member_id(member)
                .with_member_epoch(0)
                .with_topics(None);
            let request = OffsetFetchRequest::default().with_groups(vec![requested]);
            let found = &client.call(9, &request).await.groups[0];
            assert_eq!((found.error_code, found.topics.len()), (0, 1), "{name:?}");
        }
    }
    let listed = client.call(5, &ListGroupsRequest::default()).await;
    let names: Vec<&str> = listed.groups.iter().map(|one| one.group_id.0.as_str()).collect();
    assert_eq!(names, ["", "plain"]);
}

#[tokio::test]
async fn a_rebalance_is_listed_and_described_without_its_protocol() {
    let (_node, mut client) = setup().await;
    join(&mut client, 3, "g", "").await;
    let listed = client.call(4, &ListGroupsRequest::default()).await;
    assert_eq!(&*listed.groups[0].group_state, "CompletingRebalance");
    let request = DescribeGroupsRequest::default().with_groups(vec![group("g")]);
    let described = &client.call(5, &request).await.groups[0];
    assert_eq!((&*described.protocol_data, described.members[0].member_metadata.len()), ("", 0));
}

#[tokio::test]
async fn malformed_joins_get_the_codes_of_kafka() {
    let (_node, mut client) = setup().await;
    for (session_ms, code) in [(3_000, 26), (10_000, 23)] {
        let request = JoinGroupRequest::default()
            .with_group_id(group("g"))
            .with_session_timeout_ms(session_ms);
        assert_eq!(client.call(1, &request).await.error_code, code);
    }
    let joins = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group("g"))
        .with_member_id(text("me"))
        .with_subscribed_topic_names(Some(vec![orders()]));
    for request in
        [joins.clone().with_instance_id(Some(text(""))), joins.clone().with_member_epoch(-3)]
    {
        assert_eq!(client.call(1, &request).await.error_code, 42);
    }
    client.call(9, &commit("g", -1, "")).await;
    let refused = joins.clone().with_server_assignor(Some(text("none")));
    assert_eq!(client.call(1, &refused).await.error_code, 112);
    let describe = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group("g")]);
    assert_eq!(client.call(1, &describe).await.groups[0].error_code, 69, "the type is unchanged");
    assert_eq!(client.call(1, &joins).await.member_epoch, 1);
    assert_eq!(client.call(9, &commit("g", 7, "me")).await.topics[0].partitions[0].error_code, 113);
    assert_eq!(client.call(1, &joins.with_member_epoch(-1)).await.member_id, Some(text("me")));
}
