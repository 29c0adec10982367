//! Tests of the classic group protocol.

use proptest::prelude::*;

use super::Group;
use crate::coordinator::{
    ClassicHeartbeat, Committer, CoordinatorRequest, CoordinatorResponse, GroupRejection,
    Heartbeat, JoinRequest, JoinResponse, LeavingMember, MemberInfo, Partitions, Protocol,
    SyncAssignment, SyncRequest, Token,
};

fn join(member: &str, instance: Option<&str>) -> JoinRequest {
    JoinRequest {
        member: member.to_owned(),
        info: MemberInfo { instance: instance.map(str::to_owned), ..MemberInfo::default() },
        require_member_id: false,
        session_ms: 10_000,
        rebalance_ms: 30_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![Protocol { name: "range".to_owned(), metadata: vec![7] }],
        can_skip_assignment: false,
    }
}

fn sync(joined: &JoinResponse) -> SyncRequest {
    let assigned = |member: &crate::coordinator::JoinedMember| SyncAssignment {
        member: member.member.clone(),
        assignment: member.member.clone().into_bytes(),
    };
    SyncRequest {
        member: joined.member.clone(),
        instance: None,
        generation: joined.generation,
        protocol_type: None,
        protocol: None,
        assignments: joined.members.iter().map(assigned).collect(),
    }
}

fn joined(group: &mut Group, token: Token) -> JoinResponse {
    match group.responses.remove(&token) {
        Some(Ok(CoordinatorResponse::Joined(joined))) => joined,
        other => panic!("{other:?}"),
    }
}

fn heartbeat(joined: &JoinResponse) -> CoordinatorRequest {
    let (member, generation) = (joined.member.clone(), joined.generation);
    CoordinatorRequest::ClassicHeartbeat(ClassicHeartbeat { member, generation, instance: None })
}

/// Returns a stable group with two members, and their join responses.
fn stable_pair() -> (Group, JoinResponse, JoinResponse) {
    let mut group = Group::new();
    let (first, second) = (
        group.submit(CoordinatorRequest::Join(join("", None))),
        group.submit(CoordinatorRequest::Join(join("", None))),
    );
    assert!(group.responses.is_empty(), "the initial rebalance is delayed");
    group.advance(1_000);
    let (first, second) = (joined(&mut group, first), joined(&mut group, second));
    assert_eq!((first.members.len(), second.members.len()), (2, 0));
    let pending = group.submit(CoordinatorRequest::Sync(sync(&second)));
    assert!(!group.responses.contains_key(&pending), "the leader has not synced yet");
    for (token, of) in
        [(group.submit(CoordinatorRequest::Sync(sync(&first))), &first), (pending, &second)]
    {
        let Some(Ok(CoordinatorResponse::Synced(synced))) = group.responses.remove(&token) else {
            panic!("expected a sync response")
        };
        assert_eq!(synced.assignment, of.member.as_bytes());
    }
    (group, first, second)
}

#[test]
fn members_outlive_a_leader_that_dies_before_it_assigns() {
    let mut group = Group::new();
    let tokens = [(); 2].map(|()| group.submit(CoordinatorRequest::Join(join("", None))));
    group.advance(1_000);
    let follower = joined(&mut group, tokens[1]);
    group.submit(CoordinatorRequest::Sync(sync(&follower)));
    group.advance(12_000);
    assert_eq!(group.call(heartbeat(&follower)), Err(GroupRejection::Rebalancing));
}

#[test]
fn transaction_is_checked_against_the_member_that_it_names_in_any_phase() {
    let mut group = Group::new();
    let token = group.submit(CoordinatorRequest::Join(join("", Some("one"))));
    group.advance(1_000);
    let JoinResponse { member, generation, .. } = joined(&mut group, token);
    let instance = Some("one".to_owned());
    let by = Committer { member, instance, epoch: Some(generation), connection: None };
    let plain = CoordinatorRequest::Commit { by: by.clone(), partitions: Partitions::default() };
    assert_eq!(group.call(plain), Err(GroupRejection::Rebalancing));

    let check = |by: Committer| group.coordinator.check_transactional(&by, &Partitions::default());
    assert_eq!(check(by.clone()), Ok(()));
    assert_eq!(check(Committer::default()), Ok(()));
    for epoch in [None, Some(generation - 1), Some(generation + 1)] {
        assert_eq!(
            check(Committer { epoch, ..by.clone() }),
            Err(GroupRejection::IllegalGeneration)
        );
    }
    let replaced = Committer { member: "replaced".to_owned(), ..by };
    assert_eq!(check(replaced.clone()), Err(GroupRejection::InstanceFenced));
    assert_eq!(check(Committer { instance: None, ..replaced }), Err(GroupRejection::UnknownMember));
}

#[test]
fn an_id_that_is_never_used_delays_a_rebalance_only_briefly() {
    let (mut group, first, _) = stable_pair();
    group
        .call(CoordinatorRequest::Join(JoinRequest { require_member_id: true, ..join("", None) }))
        .expect("a member id is issued");
    let again = group.submit(CoordinatorRequest::Join(join(&first.member, None)));
    group.advance(10_000);
    assert_eq!(joined(&mut group, again).members.len(), 1);
}

#[test]
fn unused_ids_have_a_limit() {
    let mut group = Group::new();
    let request =
        CoordinatorRequest::Join(JoinRequest { require_member_id: true, ..join("", None) });
    assert!((0..200).all(|_| group.call(request.clone()).is_ok()));
    assert_eq!(group.call(request.clone()), Err(GroupRejection::Full));
    group.advance(10_000);
    assert!(group.call(request).is_ok());
}

#[test]
fn members_join_and_receive_the_leaders_assignments() {
    let (mut group, first, second) = stable_pair();
    assert_eq!(
        (group.call(heartbeat(&first)), group.call(heartbeat(&second))),
        (Ok(CoordinatorResponse::Done), Ok(CoordinatorResponse::Done))
    );
    let third = group.submit(CoordinatorRequest::Join(join("", None)));
    assert_eq!(group.call(heartbeat(&first)), Err(GroupRejection::Rebalancing));
    let stale = JoinResponse { generation: first.generation - 1, ..first.clone() };
    for request in [heartbeat(&stale), CoordinatorRequest::Sync(sync(&stale))] {
        assert_eq!(group.call(request), Err(GroupRejection::IllegalGeneration));
    }
    // A member may still commit before it rejoins.
    let by = |of: &JoinResponse| Committer {
        member: of.member.clone(),
        epoch: Some(of.generation),
        ..Committer::default()
    };
    let commit = |by| CoordinatorRequest::Commit { by, partitions: Partitions::default() };
    assert_eq!(group.call(commit(by(&second))), Ok(CoordinatorResponse::Done));
    let again =
        [&first, &second].map(|of| group.submit(CoordinatorRequest::Join(join(&of.member, None))));
    let third = joined(&mut group, third);
    assert_eq!(third.generation, first.generation + 1);
    assert_eq!(joined(&mut group, again[0]).members.len(), 3);
    assert_eq!(group.call(commit(by(&second))), Err(GroupRejection::IllegalGeneration));
}

#[test]
fn failover_does_not_cause_a_rebalance() {
    let (mut group, first, second) = stable_pair();
    group.fail_over();
    for member in [&first, &second] {
        assert_eq!(group.call(heartbeat(member)), Ok(CoordinatorResponse::Done));
        let token = group.submit(CoordinatorRequest::Sync(sync(member)));
        assert!(matches!(group.responses.remove(&token), Some(Ok(CoordinatorResponse::Synced(_)))));
    }
}

#[test]
fn failover_keeps_half_a_session_of_silence_until_the_next_heartbeat() {
    let (mut group, live, _dead) = stable_pair();
    group.advance(6_000);
    assert_eq!(group.call(heartbeat(&live)), Ok(CoordinatorResponse::Done));
    group.fail_over();
    let members = |group: &Group| group.coordinator.describe().members.len();
    group.advance(4_999);
    assert_eq!(members(&group), 2);
    group.advance(1);
    assert_eq!(members(&group), 1);
    group.advance(4_999);
    assert_eq!(group.call(heartbeat(&live)), Err(GroupRejection::Rebalancing));
}

#[test]
fn failover_during_a_rebalance_restarts_it() {
    let (mut group, first, second) = stable_pair();
    let leaving = LeavingMember { member: second.member, instance: None };
    group.call(CoordinatorRequest::Leave(vec![leaving])).expect("the member can leave");
    group.fail_over();
    // The new coordinator must still rebalance, because the partitions of the member that left are
    // unassigned.
    assert_eq!(group.call(heartbeat(&first)), Err(GroupRejection::Rebalancing));
    let again = group.submit(CoordinatorRequest::Join(join(&first.member, None)));
    assert_eq!(joined(&mut group, again).generation, first.generation + 1);
}

#[test]
fn static_member_rejoins_without_a_rebalance() {
    let mut group = Group::new();
    let tokens =
        ["one", "two"].map(|name| group.submit(CoordinatorRequest::Join(join("", Some(name)))));
    group.advance(1_000);
    let [first, second] = tokens.map(|token| joined(&mut group, token));
    for member in [&second, &first] {
        group.submit(CoordinatorRequest::Sync(sync(member)));
    }
    let back = match group.call(CoordinatorRequest::Join(join("", Some("one")))) {
        Ok(CoordinatorResponse::Joined(joined)) => joined,
        other => panic!("{other:?}"),
    };
    assert_eq!(back.generation, first.generation);
    assert!(
        back.leader != back.member && back.members.is_empty(),
        "the member must not be made the leader"
    );
    let Ok(CoordinatorResponse::Synced(synced)) = group.call(CoordinatorRequest::Sync(sync(&back)))
    else {
        panic!("no sync response")
    };
    assert_eq!(synced.assignment, first.member.as_bytes());
    let previous = ClassicHeartbeat {
        member: first.member,
        generation: first.generation,
        instance: Some("one".to_owned()),
    };
    assert_eq!(
        group.call(CoordinatorRequest::ClassicHeartbeat(previous)),
        Err(GroupRejection::InstanceFenced)
    );
}

#[test]
fn member_id_is_issued_before_the_join_blocks() {
    let mut group = Group::new();
    let request = JoinRequest { require_member_id: true, ..join("", None) };
    let Ok(CoordinatorResponse::MemberIdRequired(id)) =
        group.call(CoordinatorRequest::Join(request))
    else {
        panic!("no member id")
    };
    assert!(group.coordinator.is_empty());
    let token = group.submit(CoordinatorRequest::Join(join(&id, None)));
    group.advance(100);
    assert_eq!(joined(&mut group, token).member, id);
    assert_eq!(
        group.call(CoordinatorRequest::Join(join("nobody", None))),
        Err(GroupRejection::UnknownMember)
    );
}

#[test]
fn incompatible_requests_are_rejected() {
    let (mut group, ..) = stable_pair();
    let other = JoinRequest { protocol_type: "connect".to_owned(), ..join("", None) };
    assert_eq!(
        group.call(CoordinatorRequest::Join(other)),
        Err(GroupRejection::InconsistentProtocol)
    );
    let protocols = vec![Protocol { name: "sticky".to_owned(), metadata: Vec::new() }];
    let other = JoinRequest { protocols, ..join("", None) };
    assert_eq!(
        group.call(CoordinatorRequest::Join(other)),
        Err(GroupRejection::InconsistentProtocol)
    );
    let short = JoinRequest { session_ms: 10, ..join("", None) };
    assert_eq!(
        group.call(CoordinatorRequest::Join(short)),
        Err(GroupRejection::InvalidSessionTimeout)
    );
    assert_eq!(
        group.call(CoordinatorRequest::Heartbeat(Heartbeat::default())),
        Err(GroupRejection::InconsistentProtocol)
    );
    assert_eq!(group.call(CoordinatorRequest::CheckEmpty), Err(GroupRejection::NotEmpty));
}

/// A client that behaves like a Kafka consumer.
#[derive(Debug, Clone, Default)]
struct Client {
    id: String,
    joining: Option<Token>,
    syncing: Option<Token>,
    generation: Option<JoinResponse>,
    stable: bool,
}

impl Client {
    fn step(&mut self, group: &mut Group) {
        if let Some(token) = self.joining {
            match group.responses.remove(&token) {
                Some(Ok(CoordinatorResponse::Joined(joined))) => {
                    self.joining = None;
                    self.id.clone_from(&joined.member);
                    self.syncing = Some(group.submit(CoordinatorRequest::Sync(sync(&joined))));
                    self.generation = Some(joined);
                }
                Some(_) => *self = Self::default(),
                None => {}
            }
        } else if let Some(token) = self.syncing {
            match group.responses.remove(&token) {
                Some(Ok(_)) => (self.syncing, self.stable) = (None, true),
                Some(Err(_)) => self.rejoin(group),
                None => {}
            }
        } else if let (true, Some(joined)) = (self.stable, &self.generation) {
            match group.call(heartbeat(joined)) {
                Ok(_) => {}
                Err(GroupRejection::UnknownMember) => *self = Self::default(),
                Err(_) => self.rejoin(group),
            }
        } else {
            self.rejoin(group);
        }
    }

    fn rejoin(&mut self, group: &mut Group) {
        let joining = Some(group.submit(CoordinatorRequest::Join(join(&self.id, None))));
        *self = Self { id: std::mem::take(&mut self.id), joining, ..Self::default() };
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// After any sequence of joins, restarts, timeouts and failovers, the remaining members
    /// converge on one generation.
    #[test]
    fn members_converge_once_faults_stop(
        steps in prop::collection::vec((0_usize..6, 0_u64..3_000, 0_u8..20), 1..100),
    ) {
        let mut group = Group::new();
        let mut clients = vec![Client::default(); 4];
        for (index, ms, action) in steps {
            match (clients.get_mut(index), action) {
                // The client restarts, and its previous member id stops sending heartbeats.
                (Some(client), 0) => *client = Client::default(),
                (_, 1) => {
                    group.fail_over();
                    group.responses.clear();
                    for client in &mut clients {
                        (client.joining, client.syncing) = (None, None);
                    }
                }
                (Some(client), _) => client.step(&mut group),
                (None, _) => group.advance(ms),
            }
        }
        for _ in 0..40 {
            group.advance(2_000);
            clients.iter_mut().for_each(|client| client.step(&mut group));
        }
        let generations: Vec<Option<u32>> = clients
            .iter()
            .map(|client| {
                let joined = client.generation.as_ref().filter(|_| client.stable);
                joined.map(|joined| joined.generation)
            })
            .collect();
        prop_assert!(generations[0].is_some(), "{:?}", clients);
        prop_assert!(generations.iter().all(|one| *one == generations[0]), "{:?}", generations);
    }
}
