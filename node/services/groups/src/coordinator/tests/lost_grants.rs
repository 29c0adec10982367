//! Tests of a partition that is revoked before its member has reported it.

use super::model::{Client, Kind, new_group, run, shares};
use super::{Group, LIMITS};
use crate::coordinator::{
    CoordinatorRequest, CoordinatorResponse, Heartbeat, HeartbeatResponse, Partitions, Subscription,
};

/// Sends a heartbeat that omits the member's partitions.
fn heartbeat_without_report(group: &mut Group, client: &Client) -> HeartbeatResponse {
    let request = Heartbeat { owned: None, ..client.consumer_heartbeat() };
    match group.call(CoordinatorRequest::Heartbeat(request)) {
        Ok(CoordinatorResponse::Heartbeat(response)) => response,
        other => panic!("{other:?}"),
    }
}

/// Acts like librdkafka, which reports its partitions only after its assignment has changed.
fn step_like_librdkafka(group: &mut Group, client: &mut Client) {
    let mut response = heartbeat_without_report(group, client);
    client.epoch = response.epoch.cast_unsigned();
    while response.changed && response.assignment != client.owned {
        client.owned = response.assignment;
        let Ok(CoordinatorResponse::Heartbeat(next)) = group.call(client.heartbeat()) else {
            panic!("the heartbeat failed")
        };
        (client.epoch, response) = (next.epoch.cast_unsigned(), next);
    }
}

/// Returns a group, Ann and Bob, and the partitions of a response to Bob that he has not applied.
/// The target has since moved these partitions to Ann.
fn grant_and_revoke() -> (Group, [Client; 2], Partitions) {
    let mut group = new_group();
    let mut clients = [Kind::Consumer; 2].map(Client::new);
    run(&mut group, &mut clients[..1], 1);
    // Bob gets his epoch first, and his partitions only after Ann has released them.
    for at in [1, 1, 0, 0] {
        clients[at].step(&mut group);
    }
    assert_eq!(shares(&clients), [3, 0]);
    let grant = heartbeat_without_report(&mut group, &clients[1]);
    assert_eq!((grant.epoch.cast_unsigned(), grant.assignment.0.len()), (clients[1].epoch, 3));
    let subscription = Some(Subscription { topics: vec!["other".to_owned()], pattern: None });
    let request = Heartbeat { subscription, owned: None, ..clients[1].consumer_heartbeat() };
    group.call(CoordinatorRequest::Heartbeat(request)).expect("Bob is a member");
    (group, clients, grant.assignment)
}

#[test]
fn partitions_of_a_lost_grant_are_reassigned_without_the_rebalance_timeout() {
    let (mut group, mut clients, _) = grant_and_revoke();
    for at in [0, 1, 0] {
        step_like_librdkafka(&mut group, &mut clients[at]);
    }
    assert_eq!(shares(&clients), [6, 0]);
}

#[test]
fn member_that_is_still_applying_a_grant_keeps_its_partitions_until_the_rebalance_timeout() {
    let (mut group, [mut ann, bob], granted) = grant_and_revoke();
    for _ in 0..LIMITS().rebalance_ms / 1_000 {
        heartbeat_without_report(&mut group, &bob);
        ann.step(&mut group);
        assert!(ann.owned.0.is_disjoint(&granted.0), "Bob may be reading them");
        group.advance(1_000);
    }
    ann.step(&mut group);
    assert_eq!(ann.owned.0.len(), 6);
}
