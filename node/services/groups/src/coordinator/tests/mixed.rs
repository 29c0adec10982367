//! Tests that use the subscriptions and assignments of classic members: protocol changes, restarts
//! of static members, and subscribed topics.

use kontiki_storage::id::TopicId;

use super::Group;
use super::model::{Client, Kind, PARTITIONS, State, new_group, orders, run, shares, subscription};
use crate::coordinator::{
    Committer, CoordinatorRequest, CoordinatorResponse, GroupKind, GroupRejection, Heartbeat,
    JoinRequest, Partitions, SyncAssignment, SyncRequest, TopicPartition,
};

/// Returns a group in which these clients have shared the partitions.
fn stable<const COUNT: usize>(mut clients: [Client; COUNT]) -> (Group, [Client; COUNT]) {
    let mut group = new_group();
    run(&mut group, &mut clients, 20);
    assert_eq!(shares(&clients), [PARTITIONS as usize / COUNT; COUNT]);
    (group, clients)
}

fn kind(group: &Group) -> GroupKind {
    group.coordinator.describe().kind
}

fn commit(group: &mut Group, by: Committer, partitions: Partitions) -> Result<(), GroupRejection> {
    group.call(CoordinatorRequest::Commit { by, partitions }).map(drop)
}

#[test]
fn group_is_upgraded_and_downgraded_one_member_at_a_time() {
    for classic in [Kind::Eager, Kind::Cooperative] {
        let (mut group, mut clients) = stable([classic; 3].map(Client::new));
        let upgrades = [0, 1, 2].map(|at| (at, Kind::Consumer));
        for (at, next) in upgrades.into_iter().chain([0, 1, 2].map(|at| (at, classic))) {
            std::mem::replace(&mut clients[at], Client::new(next)).leave(&mut group);
            run(&mut group, &mut clients, 20);
            group.fail_over();
            assert_eq!(shares(&clients), [2, 2, 2], "{clients:?}");
            let is_classic = (at, next) == (2, classic);
            assert_eq!(kind(&group) == GroupKind::Classic, is_classic);
            assert!(clients.iter().all(|client| group.call(client.heartbeat()).is_ok()));
        }
    }
}

#[test]
fn classic_member_commits_a_partition_only_until_it_has_released_it() {
    let (mut group, [old]) = stable([Client::new(Kind::Cooperative)]);
    let mut clients = [old.clone(), Client::new(Kind::Consumer)];
    clients[1].step(&mut group);
    group.fail_over();
    assert_eq!(group.call(old.heartbeat()), Err(GroupRejection::Rebalancing));
    assert_eq!(commit(&mut group, old.committer(), old.owned.clone()), Ok(()));

    run(&mut group, &mut clients, 20);
    let illegal = Err(GroupRejection::IllegalGeneration);
    assert_eq!(commit(&mut group, old.committer(), clients[1].owned.clone()), illegal);
    assert_eq!(commit(&mut group, old.committer(), clients[0].owned.clone()), Ok(()));
    assert_eq!(group.call(old.heartbeat()).map(drop), illegal);
}

#[test]
fn eager_member_cannot_commit_in_the_generation_before_it_rejoined() {
    let (mut group, [old]) = stable([Client::new(Kind::Eager)]);
    let mut clients = [old.clone(), Client::new(Kind::Consumer)];
    run(&mut group, &mut clients, 20);
    assert_eq!(shares(&clients), [3, 3]);
    let check =
        |by: &Client| group.coordinator.check_transactional(&by.committer(), &clients[0].owned);
    assert_eq!(check(&old), Err(GroupRejection::IllegalGeneration));
    assert_eq!(check(&clients[0]), Ok(()));
}

#[test]
fn member_commits_with_its_own_epoch_until_it_rejoins_after_a_downgrade() {
    let (mut group, [old, new]) = stable([Kind::Eager, Kind::Consumer].map(Client::new));
    new.leave(&mut group);
    group.fail_over();
    assert_eq!(kind(&group), GroupKind::Classic);
    assert_eq!(commit(&mut group, old.committer(), old.owned.clone()), Ok(()));
    run(&mut group, &mut [old.clone()], 10);
    let rejected = commit(&mut group, old.committer(), old.owned);
    assert_eq!(rejected, Err(GroupRejection::IllegalGeneration));
}

#[test]
fn classic_member_that_does_not_rejoin_is_removed_and_loses_its_partitions() {
    let (mut group, [old]) = stable([Client::new(Kind::Cooperative)]);
    let mut new = [Client::new(Kind::Consumer)];
    new[0].step(&mut group);
    for _ in 0..30 {
        assert_eq!(group.call(old.heartbeat()), Err(GroupRejection::Rebalancing));
        assert_eq!(shares(&new), [0]);
        run(&mut group, &mut new, 1);
    }
    assert_eq!(shares(&new), [6]);
    let join = CoordinatorRequest::Join(old.join_request());
    assert_eq!(group.call(join), Err(GroupRejection::UnknownMember));
}

#[test]
fn static_member_keeps_its_partitions_when_it_changes_protocol() {
    let clients = [Client::new_static(Kind::Eager, "one"), Client::new(Kind::Consumer)];
    let (mut group, mut clients) = stable(clients);
    for next in [Kind::Consumer, Kind::Cooperative] {
        let old = std::mem::replace(&mut clients[0], Client::new_static(next, "one"));
        run(&mut group, &mut clients, 3);
        assert_eq!(clients[0].owned, old.owned);
        assert_eq!(group.call(old.heartbeat()), Err(GroupRejection::InstanceFenced));
    }
}

#[test]
fn rejected_member_does_not_disturb_a_classic_group() {
    let (mut group, [old]) = stable([Client::new(Kind::Eager)]);
    let join = Client::new(Kind::Consumer).consumer_heartbeat();
    let assignor = Some("other".to_owned());
    for (heartbeat, expected) in [
        (Heartbeat { connection: Some(0), ..join.clone() }, GroupRejection::InconsistentProtocol),
        (Heartbeat { assignor, ..join.clone() }, GroupRejection::UnknownAssignor),
        (Heartbeat { epoch: 3, ..join }, GroupRejection::UnknownMember),
    ] {
        assert_eq!(group.call(CoordinatorRequest::Heartbeat(heartbeat)), Err(expected));
        assert_eq!(group.call(old.heartbeat()), Ok(CoordinatorResponse::Done));
    }
}

#[test]
fn group_whose_assignor_sends_its_own_data_is_not_upgraded() {
    for (name, is_upgraded) in [("stream", false), ("cooperative-sticky", true)] {
        let mut group = new_group();
        let mut join = Client::new_static(Kind::Eager, "one").join_request();
        join.protocols[0].name = name.to_owned();
        let token = group.submit(CoordinatorRequest::Join(join));
        group.advance(1_000);
        let Some(Ok(CoordinatorResponse::Joined(joined))) = group.responses.remove(&token) else {
            panic!("join failed")
        };
        let (member, assignment) = (joined.member, b"\0\0\0\0\0\0\0\0\0\x01x".to_vec());
        let sync = SyncRequest {
            member: member.clone(),
            instance: None,
            generation: joined.generation,
            protocol_type: None,
            protocol: None,
            assignments: vec![SyncAssignment { member, assignment }],
        };
        group.call(CoordinatorRequest::Sync(sync)).expect("the leader assigns");
        assert_eq!(group.call(Client::new(Kind::Consumer).heartbeat()).is_ok(), is_upgraded);
    }
}

#[test]
fn incompatible_classic_member_cannot_join_a_consumer_group() {
    let join = Client::new(Kind::Eager).join_request();
    let rejected = Err(GroupRejection::InconsistentProtocol);
    let (mut group, _) = stable([Kind::Eager, Kind::Consumer].map(Client::new));
    let mut others = [join.clone(), join.clone(), join.clone()];
    others[0].protocol_type = "connect".to_owned();
    others[1].protocols[0].name = "sticky".to_owned();
    others[2].protocols[0].metadata = vec![7];
    for other in others {
        assert_eq!(group.call(CoordinatorRequest::Join(other)), rejected);
    }
    let grpc =
        Heartbeat { connection: Some(0), ..Client::new(Kind::Consumer).consumer_heartbeat() };
    assert_eq!(group.call(CoordinatorRequest::Heartbeat(grpc.clone())), rejected);

    let mut group = new_group();
    group.call(CoordinatorRequest::Heartbeat(grpc)).expect("the group is empty");
    assert_eq!(group.call(CoordinatorRequest::Join(join)), rejected);
}

/// Returns a stable group of two cooperative static members. The first is the leader, and its last
/// subscription lists partitions that it owns.
fn static_pair() -> (Group, [Client; 2]) {
    let (mut group, [leader]) = stable([Client::new_static(Kind::Cooperative, "one")]);
    let mut clients = [leader, Client::new_static(Kind::Cooperative, "two")];
    run(&mut group, &mut clients, 20);
    assert_eq!(shares(&clients), [3, 3]);
    (group, clients)
}

#[test]
fn restarted_static_leader_stays_leader_without_a_rebalance() {
    let (mut group, [old, follower]) = static_pair();
    let mut new = Client::new_static(Kind::Cooperative, "one");
    new.step(&mut group);
    new.step(&mut group);
    let State::Joined(joined) = &new.state else { panic!("{new:?}") };
    assert_eq!((&joined.leader, joined.generation), (&new.id, old.epoch));
    assert_eq!((joined.skip_assignment, joined.members.len()), (true, 2));
    new.step(&mut group);
    new.step(&mut group);
    assert_eq!(new.owned, old.owned);
    group.fail_over();
    assert_eq!(group.call(follower.heartbeat()), Ok(CoordinatorResponse::Done));

    // The leader rejoins when it sees new partitions, although its subscription is the same.
    let same = Client { owned: Partitions::default(), ..new };
    group.submit(CoordinatorRequest::Join(same.join_request()));
    assert_eq!(group.call(follower.heartbeat()), Err(GroupRejection::Rebalancing));
}

#[test]
fn restarted_static_member_rebalances_if_its_topics_have_changed() {
    let (mut group, [leader, _]) = static_pair();
    let mut join = Client::new_static(Kind::Cooperative, "two").join_request();
    let Ok(CoordinatorResponse::Joined(joined)) =
        group.call(CoordinatorRequest::Join(join.clone()))
    else {
        panic!("join failed")
    };
    assert!(!joined.skip_assignment && joined.leader == leader.id);
    join.protocols[0].metadata = subscription("bills", &Partitions::default());
    group.submit(CoordinatorRequest::Join(join));
    assert_eq!(group.call(leader.heartbeat()), Err(GroupRejection::Rebalancing));
}

#[test]
fn subscribed_topics_are_found_in_both_protocols() {
    let mut both = orders([0]);
    both.0.insert(TopicPartition { topic: TopicId(2), partition: 0 });
    let find = CoordinatorRequest::FindSubscribed(both);
    for member in [Kind::Eager, Kind::Consumer] {
        let (mut group, [client]) = stable([Client::new(member)]);
        group.topics.set("bills", 2, 1);
        assert_eq!(group.call(find.clone()), Ok(CoordinatorResponse::Subscribed(orders([0]))));
        client.leave(&mut group);
        assert_eq!(group.call(find.clone()), Ok(CoordinatorResponse::Subscribed(orders([]))));
    }
    let mut group = new_group();
    let join = Client::new_static(Kind::Eager, "one").join_request();
    group.submit(CoordinatorRequest::Join(JoinRequest {
        protocol_type: "connect".to_owned(),
        ..join
    }));
    assert_eq!(group.call(find), Err(GroupRejection::NotEmpty));
}
