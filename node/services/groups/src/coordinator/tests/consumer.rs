//! Tests of groups with server-side assignment.

use std::collections::BTreeMap;

use kontiki_state::group::TopicPartition;
use proptest::prelude::*;

use super::Group;
use crate::coordinator::{
    Committer, CoordinatorRequest, CoordinatorResponse, GroupRejection, Heartbeat,
    HeartbeatResponse, MemberInfo, Partitions, Subscription,
};

/// A client's own view of its membership.
#[derive(Debug, Clone, Default)]
struct Client {
    name: String,
    epoch: i32,
    owned: Partitions,
    last_response_ms: u64,
    connection: Option<u32>,
}

fn heartbeat_request(group: &Group, client: &Client, topic: &str) -> Heartbeat {
    let joins = client.epoch == 0;
    let subscription = Subscription { topics: vec![topic.to_owned()], pattern: None };
    let _ = group;
    Heartbeat {
        member: client.name.clone(),
        epoch: client.epoch,
        subscription: joins.then_some(subscription),
        owned: Some(client.owned.clone()),
        connection: client.connection,
        ..Heartbeat::default()
    }
}

fn send_heartbeat(group: &mut Group, client: &mut Client) {
    let request = CoordinatorRequest::Heartbeat(heartbeat_request(group, client, "orders"));
    match group.call(request) {
        Ok(CoordinatorResponse::Heartbeat(HeartbeatResponse {
            member,
            epoch,
            assignment,
            connection,
            ..
        })) => {
            client.connection = client.connection.and(Some(connection));
            (client.name, client.epoch, client.owned) = (member, epoch, assignment);
            client.last_response_ms = group.now_ms;
        }
        // The client drops its partitions and rejoins.
        Err(GroupRejection::UnknownMember | GroupRejection::EpochFenced) => {
            (client.epoch, client.owned) = (0, Partitions::default());
        }
        other => panic!("{other:?}"),
    }
}

fn converge(group: &mut Group, clients: &mut [Client]) {
    for _ in 0..6 {
        for client in clients.iter_mut() {
            send_heartbeat(group, client);
        }
    }
}

fn check_owners(clients: &[Client]) {
    let mut owners: BTreeMap<TopicPartition, &str> = BTreeMap::new();
    for client in clients {
        for at in &client.owned.0 {
            let other = owners.insert(*at, &client.name);
            assert_eq!(other, None, "{at:?} is also owned by {}", client.name);
        }
    }
}

#[test]
fn partition_is_revoked_before_it_is_reassigned() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 4);
    let (mut ann, mut bob) = (Client::default(), Client::default());
    send_heartbeat(&mut group, &mut ann);
    assert_eq!(ann.owned.0.len(), 4);
    send_heartbeat(&mut group, &mut bob);
    assert_eq!(bob.owned.0.len(), 0, "ann owns all partitions");
    // Ann's next heartbeat revokes two partitions; she keeps reading the other two.
    let kept = {
        send_heartbeat(&mut group, &mut ann);
        ann.owned.clone()
    };
    assert_eq!(kept.0.len(), 2);
    send_heartbeat(&mut group, &mut bob);
    assert_eq!(bob.owned.0.len(), 0, "ann has not acknowledged the revocation");
    send_heartbeat(&mut group, &mut ann);
    send_heartbeat(&mut group, &mut bob);
    assert_eq!((&ann.owned, bob.owned.0.len()), (&kept, 2));
    assert_eq!(ann.epoch, bob.epoch);
}

#[test]
fn long_poll_completes_as_soon_as_a_partition_is_free() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let (mut ann, mut bob) = (Client::default(), Client::default());
    send_heartbeat(&mut group, &mut ann);
    send_heartbeat(&mut group, &mut bob);
    let wait = |group: &Group, client: &Client| {
        CoordinatorRequest::Heartbeat(Heartbeat {
            wait_ms: 5_000,
            ..heartbeat_request(group, client, "orders")
        })
    };
    let request = wait(&group, &bob);
    let pending = group.submit(request);
    assert!(!group.responses.contains_key(&pending), "no partition is free for bob");
    let leave =
        Heartbeat { epoch: Heartbeat::LEAVE_EPOCH, ..heartbeat_request(&group, &ann, "orders") };
    group.call(CoordinatorRequest::Heartbeat(leave)).expect("ann can leave");
    let Some(Ok(CoordinatorResponse::Heartbeat(response))) = group.responses.remove(&pending)
    else {
        panic!("bob's long poll is still pending")
    };
    assert_eq!(response.assignment.0.len(), 2);
    // If the assignment does not change, the long poll completes at its timeout.
    (bob.epoch, bob.owned) = (response.epoch, response.assignment);
    let request = wait(&group, &bob);
    let pending = group.submit(request);
    group.advance(4_999);
    assert!(!group.responses.contains_key(&pending));
    group.advance(1);
    assert!(group.responses.contains_key(&pending));
}

/// A member may have two heartbeats in flight. The older one does not list the partitions that were
/// assigned in the meantime, and must not release them.
#[test]
fn stale_heartbeat_does_not_release_newer_partitions() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let (mut ann, mut bob) = (Client::default(), Client::default());
    ann.connection = Some(0);
    send_heartbeat(&mut group, &mut ann);
    let before = Client { owned: Partitions::default(), ..ann.clone() };
    send_heartbeat(&mut group, &mut bob);
    // This heartbeat was sent before Ann received the partitions that she now owns.
    let late = CoordinatorRequest::Heartbeat(heartbeat_request(&group, &before, "orders"));
    group.call(late).expect("ann is a member");
    send_heartbeat(&mut group, &mut bob);
    assert!(bob.owned.0.is_empty(), "ann still owns the partitions");
    converge(&mut group, std::slice::from_mut(&mut ann));
    send_heartbeat(&mut group, &mut bob);
    assert_eq!((ann.owned.0.len(), bob.owned.0.len()), (1, 1));
}

#[test]
fn expired_member_loses_its_partitions() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 3);
    let (mut ann, mut bob) = (Client::default(), Client::default());
    send_heartbeat(&mut group, &mut ann);
    group.advance(40_000);
    send_heartbeat(&mut group, &mut bob);
    group.advance(5_000);
    send_heartbeat(&mut group, &mut bob);
    assert_eq!(bob.owned.0.len(), 3);
    let by = Committer { member: ann.name.clone(), epoch: Some(1), ..Committer::default() };
    let commit = CoordinatorRequest::Commit { by, partitions: ann.owned.clone() };
    assert_eq!(group.call(commit), Err(GroupRejection::UnknownMember));
}

#[test]
fn static_member_keeps_its_partitions_across_a_restart() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 4);
    let info = MemberInfo { instance: Some("one".to_owned()), ..MemberInfo::default() };
    let mut clients = [Client::default(), Client::default()];
    let join = |group: &Group, client: &Client| {
        CoordinatorRequest::Heartbeat(Heartbeat {
            info: info.clone(),
            ..heartbeat_request(group, client, "orders")
        })
    };
    let request = join(&group, &clients[0]);
    let Ok(CoordinatorResponse::Heartbeat(joined)) = group.call(request) else {
        panic!("join failed")
    };
    (clients[0].name, clients[0].epoch) = (joined.member, joined.epoch);
    clients[0].owned = joined.assignment;
    converge(&mut group, &mut clients);
    let (had, others) = (clients[0].owned.clone(), clients[1].owned.clone());
    let twin = Client { name: "twin".to_owned(), ..Client::default() };
    let request = join(&group, &twin);
    assert_eq!(group.call(request), Err(GroupRejection::InstanceInUse));
    let pause = Heartbeat {
        epoch: Heartbeat::STATIC_LEAVE_EPOCH,
        ..heartbeat_request(&group, &clients[0], "orders")
    };
    group
        .call(CoordinatorRequest::Heartbeat(pause))
        .expect("a static member can leave temporarily");
    send_heartbeat(&mut group, &mut clients[1]);
    assert_eq!(clients[1].owned, others, "the static member's partitions stay reserved");
    let request = join(&group, &twin);
    let Ok(CoordinatorResponse::Heartbeat(back)) = group.call(request) else {
        panic!("rejoin failed")
    };
    assert_eq!(back.assignment, had);
}

#[test]
fn stale_commit_is_accepted_only_for_continuously_owned_partitions() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let mut clients = [Client::default(), Client::default()];
    send_heartbeat(&mut group, &mut clients[0]);
    let first = clients[0].clone();
    converge(&mut group, &mut clients);
    let commit = |epoch, partitions: &Partitions| {
        let (member, epoch) = (first.name.clone(), Some(epoch));
        let by = Committer { member, epoch, ..Committer::default() };
        CoordinatorRequest::Commit { by, partitions: partitions.clone() }
    };
    let kept = clients[0].owned.clone();
    assert_eq!(group.call(commit(1, &kept)), Ok(CoordinatorResponse::Done));
    assert_eq!(group.call(commit(1, &first.owned)), Err(GroupRejection::EpochStale));
    assert_eq!(group.call(commit(99, &kept)), Err(GroupRejection::EpochFenced));
}

fn in_transaction(
    group: &Group,
    client: &Client,
    partitions: &Partitions,
) -> Result<(), GroupRejection> {
    let (member, epoch) = (client.name.clone(), u32::try_from(client.epoch).ok());
    let by = Committer { member, epoch, ..Committer::default() };
    group.coordinator.check_transactional(&by, partitions)
}

#[test]
fn transaction_of_a_kafka_member_with_a_wrong_epoch_has_an_illegal_generation() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let mut clients = [Client::default(), Client::default()];
    send_heartbeat(&mut group, &mut clients[0]);
    let first = clients[0].clone();
    converge(&mut group, &mut clients);
    let [ann, _] = &clients;
    assert_eq!(in_transaction(&group, &first, &ann.owned), Ok(()));
    assert_eq!(in_transaction(&group, ann, &first.owned), Ok(()), "Kafka checks only the epoch");
    let illegal = Err(GroupRejection::IllegalGeneration);
    assert_eq!(in_transaction(&group, &first, &first.owned), illegal);
    assert_eq!(in_transaction(&group, &Client { epoch: 99, ..ann.clone() }, &ann.owned), illegal);
    let stranger = Client { name: "stranger".to_owned(), ..ann.clone() };
    assert_eq!(in_transaction(&group, &stranger, &ann.owned), Err(GroupRejection::UnknownMember));
    assert_eq!(group.coordinator.check_transactional(&Committer::default(), &ann.owned), Ok(()));
}

#[test]
fn transaction_of_a_grpc_member_needs_continuous_ownership() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let mut clients = [(); 2].map(|()| Client { connection: Some(0), ..Client::default() });
    send_heartbeat(&mut group, &mut clients[0]);
    let first = clients[0].clone();
    send_heartbeat(&mut group, &mut clients[1]);
    send_heartbeat(&mut group, &mut clients[0]);
    assert_eq!(clients[0].owned.0.len(), 1);
    assert_eq!(in_transaction(&group, &first, &first.owned), Ok(()), "nothing is released yet");

    converge(&mut group, &mut clients);
    let [mut ann, bob] = clients;
    let (kept, moved) = (ann.owned.clone(), bob.owned.clone());
    let not_assigned = Err(GroupRejection::NotAssigned);
    assert!(ann.epoch > first.epoch);
    assert_eq!(in_transaction(&group, &first, &kept), Ok(()));
    assert_eq!(in_transaction(&group, &first, &moved), not_assigned);
    assert_eq!(in_transaction(&group, &ann, &moved), not_assigned);
    assert_eq!(in_transaction(&group, &bob, &moved), Ok(()));

    let leave =
        Heartbeat { member: bob.name, epoch: Heartbeat::LEAVE_EPOCH, ..Heartbeat::default() };
    group.call(CoordinatorRequest::Heartbeat(leave)).expect("bob leaves");
    let before = ann.clone();
    send_heartbeat(&mut group, &mut ann);
    group.fail_over();
    assert_eq!(in_transaction(&group, &ann, &first.owned), Ok(()));
    assert_eq!(in_transaction(&group, &first, &moved), not_assigned, "lost and regained");
    assert_eq!(in_transaction(&group, &before, &moved), not_assigned);
}

#[test]
fn requests_from_a_replaced_connection_are_fenced() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let mut ann = Client::default();
    let over = |group: &Group, client: &Client, connection, epoch| {
        let base = heartbeat_request(group, client, "orders");
        CoordinatorRequest::Heartbeat(Heartbeat { connection: Some(connection), epoch, ..base })
    };
    let mut take = |group: &mut Group, request: CoordinatorRequest| {
        let Ok(CoordinatorResponse::Heartbeat(response)) = group.call(request) else {
            panic!("heartbeat failed")
        };
        (ann.name, ann.epoch, ann.owned) = (response.member, response.epoch, response.assignment);
        (ann.clone(), response.connection)
    };
    let request = over(&group, &Client::default(), 0, 0);
    let (ann, first) = take(&mut group, request);
    // Ann reconnects, which fences her old connection. It must stay fenced after a coordinator
    // failover.
    let request = over(&group, &ann, 0, ann.epoch);
    let (ann, second) = take(&mut group, request);
    assert_eq!(second, first + 1);
    group.fail_over();
    let commit = |connection| {
        let by = Committer { member: ann.name.clone(), epoch: Some(1), instance: None, connection };
        CoordinatorRequest::Commit { by, partitions: ann.owned.clone() }
    };
    for late in [
        over(&group, &ann, first, ann.epoch),
        over(&group, &ann, first, Heartbeat::LEAVE_EPOCH),
        commit(Some(first)),
    ] {
        assert_eq!(group.call(late), Err(GroupRejection::InstanceFenced));
    }
    assert_eq!(group.call(commit(Some(second))), Ok(CoordinatorResponse::Done));
    let leaves = over(&group, &ann, second, Heartbeat::LEAVE_EPOCH);
    group.call(leaves).expect("ann can leave");
    assert!(group.coordinator.is_empty());
}

#[test]
fn long_poll_of_a_replaced_connection_is_rejected() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let mut ann = Client { connection: Some(0), ..Client::default() };
    send_heartbeat(&mut group, &mut ann);
    let base = heartbeat_request(&group, &ann, "orders");
    let long_poll = Heartbeat { wait_ms: 100, ..base.clone() };
    let pending = group.submit(CoordinatorRequest::Heartbeat(long_poll));
    assert!(!group.responses.contains_key(&pending), "the assignment has not changed");
    let resume = Heartbeat { connection: Some(0), ..base };
    group.call(CoordinatorRequest::Heartbeat(resume)).expect("ann can reconnect");
    group.advance(100);
    assert_eq!(group.responses.remove(&pending), Some(Err(GroupRejection::EpochStale)));
}

#[test]
fn late_leave_does_not_remove_a_member_that_rejoined_with_the_same_id() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let new = Client { name: "ann".to_owned(), connection: Some(0), ..Client::default() };
    let mut ann = new.clone();
    send_heartbeat(&mut group, &mut ann);
    let base = heartbeat_request(&group, &ann, "orders");
    let leave = CoordinatorRequest::Heartbeat(Heartbeat { epoch: Heartbeat::LEAVE_EPOCH, ..base });
    group.call(leave.clone()).expect("ann can leave");
    let mut ann = new;
    send_heartbeat(&mut group, &mut ann);
    assert_eq!(group.call(leave), Err(GroupRejection::InstanceFenced));
    send_heartbeat(&mut group, &mut ann);
    assert_eq!(ann.owned.0.len(), 2);
}

#[test]
fn a_member_that_misses_several_epochs_stays_and_keeps_its_partitions() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 1);
    let (mut ann, mut bob) =
        (Client { connection: Some(0), ..Client::default() }, Client::default());
    send_heartbeat(&mut group, &mut ann);
    let late = CoordinatorRequest::Heartbeat(heartbeat_request(&group, &ann, "orders"));
    for partitions in 2..=4 {
        group.topics.set("orders", 1, partitions);
        group.call(late.clone()).expect("ann is a member");
    }
    converge(&mut group, std::slice::from_mut(&mut ann));
    send_heartbeat(&mut group, &mut bob);
    group.call(late).expect("ann is a member");
    send_heartbeat(&mut group, &mut bob);
    assert_eq!((ann.owned.0.len(), bob.owned.0.len()), (4, 0));
}

#[test]
fn a_new_session_timeout_applies_from_the_next_heartbeat_and_after_a_failover() {
    let (mut group, mut ann) = (Group::new(), Client::default());
    send_heartbeat(&mut group, &mut ann);
    group.coordinator.set_timeouts(60_000, 1_000);
    send_heartbeat(&mut group, &mut ann);
    group.fail_over();
    group.advance(59_000);
    assert!(!group.coordinator.is_empty());
    group.advance(2_000);
    assert!(group.coordinator.is_empty());
}

#[test]
fn failover_keeps_half_a_session_of_silence() {
    let (mut group, mut ann) = (Group::new(), Client::default());
    group.coordinator.set_timeouts(60_000, 1_000);
    send_heartbeat(&mut group, &mut ann);
    group.advance(40_000);
    group.fail_over();
    group.advance(29_999);
    assert!(!group.coordinator.is_empty());
    group.advance(1);
    assert!(group.coordinator.is_empty());
}

#[test]
fn a_grpc_member_keeps_the_session_timeout_that_it_connected_with() {
    let mut group = Group::new();
    let mut ann = Client { connection: Some(0), ..Client::default() };
    let join = Heartbeat { session_ms: Some(2_000), ..heartbeat_request(&group, &ann, "orders") };
    let Ok(CoordinatorResponse::Heartbeat(joined)) =
        group.call(CoordinatorRequest::Heartbeat(join))
    else {
        panic!("the member was refused");
    };
    (ann.name, ann.epoch, ann.connection) = (joined.member, joined.epoch, Some(joined.connection));
    send_heartbeat(&mut group, &mut ann);
    assert!(ann.epoch > 0 && !group.coordinator.is_empty());
    group.advance(2_001);
    assert!(group.coordinator.is_empty());
}

#[test]
fn rejected_member_is_not_added() {
    let mut group = Group::new();
    let too_short = Heartbeat {
        session_ms: Some(1),
        ..heartbeat_request(&group, &Client::default(), "orders")
    };
    assert_eq!(
        group.call(CoordinatorRequest::Heartbeat(too_short)),
        Err(GroupRejection::InvalidSessionTimeout)
    );
    assert!(group.coordinator.is_empty());
}

#[test]
fn partition_that_a_kafka_client_never_reported_is_free_immediately() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let (mut ann, mut bob) = (Client::default(), Client::default());
    send_heartbeat(&mut group, &mut ann);
    send_heartbeat(&mut group, &mut bob);
    ann.owned = Partitions::default();
    let request = CoordinatorRequest::Heartbeat(heartbeat_request(&group, &ann, "orders"));
    assert!(matches!(
        group.call(request),
        Ok(CoordinatorResponse::Heartbeat(HeartbeatResponse { changed: true, .. }))
    ));
    send_heartbeat(&mut group, &mut bob);
    assert_eq!(bob.owned.0.len(), 1);
}

#[test]
fn assignment_is_repeated_until_the_member_reports_it() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 4);
    let (mut ann, mut bob) = (Client::default(), Client::default());
    converge(&mut group, std::slice::from_mut(&mut ann));
    send_heartbeat(&mut group, &mut bob);
    // A Kafka client omits its partitions unless they have changed. It never gets this response.
    let is_sent = |group: &mut Group, client: &Client| {
        let request = Heartbeat { owned: None, ..heartbeat_request(group, client, "orders") };
        match group.call(CoordinatorRequest::Heartbeat(request)) {
            Ok(CoordinatorResponse::Heartbeat(response)) => response.changed,
            other => panic!("{other:?}"),
        }
    };
    // Ann must revoke two partitions, and then Bob gets them.
    for client in [&mut ann, &mut bob] {
        assert!(is_sent(&mut group, client));
        assert!(is_sent(&mut group, client), "the first response was lost");
        send_heartbeat(&mut group, client);
        assert_eq!(client.owned.0.len(), 2);
        send_heartbeat(&mut group, client);
        assert!(!is_sent(&mut group, client), "the member has reported its assignment");
    }
}

#[test]
fn member_waiting_for_partitions_heartbeats_more_often() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let request =
        CoordinatorRequest::Heartbeat(heartbeat_request(&group, &Client::default(), "orders"));
    for expected in [1_000, 200] {
        let Ok(CoordinatorResponse::Heartbeat(response)) = group.call(request.clone()) else {
            panic!("join failed")
        };
        assert_eq!(response.heartbeat_ms, expected);
    }
}

#[derive(Debug, Clone)]
enum Step {
    /// A client joins or sends a heartbeat.
    Heartbeat(usize),
    /// A client joins or sends a heartbeat, and the response is lost.
    LostResponse(usize),
    Leave(usize),
    /// A client stops without leaving the group.
    Crash(usize),
    AdvanceTime(u64),
    FailOver,
    Partitions(u32),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let client = 0_usize..5;
    let step = prop_oneof![
        8 => client.clone().prop_map(Step::Heartbeat),
        2 => client.clone().prop_map(Step::LostResponse),
        1 => client.clone().prop_map(Step::Leave),
        1 => client.prop_map(Step::Crash),
        3 => (1_u64..20_000).prop_map(Step::AdvanceTime),
        1 => Just(Step::FailOver),
        1 => (0_u32..9).prop_map(Step::Partitions),
    ];
    prop::collection::vec(step, 1..80)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    /// Under any sequence of client and coordinator faults, no partition has two owners. Once the
    /// faults stop, each partition has exactly one.
    #[test]
    fn no_partition_ever_has_two_owners(steps in steps()) {
        let mut group = Group::new();
        group.topics.set("orders", 1, 6);
        let mut partitions = 6;
        let mut clients = vec![Client::default(); 5];
        for step in steps {
            match step {
                Step::Heartbeat(at) => {
                    send_heartbeat(&mut group, &mut clients[at]);
                    // A client acknowledges a revocation immediately.
                    send_heartbeat(&mut group, &mut clients[at]);
                }
                Step::LostResponse(at) => {
                    let heartbeat = heartbeat_request(&group, &clients[at], "orders");
                    let _ = group.call(CoordinatorRequest::Heartbeat(heartbeat));
                }
                Step::Leave(at) => {
                    let leaves = heartbeat_request(&group, &clients[at], "orders");
                    let leaves = Heartbeat { epoch: Heartbeat::LEAVE_EPOCH, ..leaves };
                    let _ = group.call(CoordinatorRequest::Heartbeat(leaves));
                    clients[at] = Client::default();
                }
                Step::Crash(at) => clients[at] = Client::default(),
                Step::AdvanceTime(ms) => group.advance(ms),
                Step::FailOver => group.fail_over(),
                Step::Partitions(more) => {
                    partitions = partitions.max(more);
                    group.topics.set("orders", 1, partitions);
                }
            }
            // A client stops reading after a full session timeout without a heartbeat response.
            for client in &mut clients {
                if client.last_response_ms + 45_000 <= group.now_ms {
                    *client = Client { name: client.name.clone(), ..Client::default() };
                }
            }
            check_owners(&clients);
        }
        // Let the sessions of crashed clients time out.
        for _ in 0..4 {
            group.advance(15_000);
            converge(&mut group, &mut clients);
        }
        check_owners(&clients);
        let counts: Vec<usize> = clients.iter().map(|client| client.owned.0.len()).collect();
        prop_assert_eq!(counts.iter().sum::<usize>(), partitions as usize);
        prop_assert!(counts.iter().max() <= counts.iter().min().map(|few| few + 1).as_ref());
    }
}
