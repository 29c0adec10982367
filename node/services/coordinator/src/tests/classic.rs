//! Tests of the classic group protocol.

use proptest::prelude::*;

use super::Group;
use crate::{
    About, Answer, Ask, Assigned, Beat, Committer, Heartbeat, Join, Joined, Leaver, Partitions,
    Protocol, Refusal, Sync, Token,
};

fn join(member: &str, instance: Option<&str>) -> Join {
    Join {
        member: member.to_owned(),
        about: About { instance: instance.map(str::to_owned), ..About::default() },
        id_first: false,
        session_ms: 10_000,
        rebalance_ms: 30_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![Protocol { name: "range".to_owned(), metadata: vec![7] }],
    }
}

fn sync(joined: &Joined) -> Sync {
    let assigned = |member: &crate::Peer| Assigned {
        member: member.member.clone(),
        assignment: member.member.clone().into_bytes(),
    };
    Sync {
        member: joined.member.clone(),
        instance: None,
        generation: joined.generation,
        protocol_type: None,
        protocol: None,
        assignments: joined.members.iter().map(assigned).collect(),
    }
}

fn joined(group: &mut Group, token: Token) -> Joined {
    match group.answers.remove(&token) {
        Some(Ok(Answer::Joined(joined))) => joined,
        other => panic!("{other:?}"),
    }
}

fn beat(joined: &Joined) -> Ask {
    let (member, generation) = (joined.member.clone(), joined.generation);
    Ask::Beat(Beat { member, generation, instance: None })
}

/// Returns a stable group with two members, and their join responses.
fn two() -> (Group, Joined, Joined) {
    let mut group = Group::new();
    let (first, second) =
        (group.ask(Ask::Join(join("", None))), group.ask(Ask::Join(join("", None))));
    assert!(group.answers.is_empty(), "the initial rebalance is delayed");
    group.pass(1_000);
    let (first, second) = (joined(&mut group, first), joined(&mut group, second));
    assert_eq!((first.members.len(), second.members.len()), (2, 0));
    let waits = group.ask(Ask::Sync(sync(&second)));
    assert!(!group.answers.contains_key(&waits), "the leader has not synced yet");
    for (token, of) in [(group.ask(Ask::Sync(sync(&first))), &first), (waits, &second)] {
        let Some(Ok(Answer::Synced(synced))) = group.answers.remove(&token) else {
            panic!("expected a sync response")
        };
        assert_eq!(synced.assignment, of.member.as_bytes());
    }
    (group, first, second)
}

#[test]
fn members_outlive_a_leader_that_dies_before_it_assigns() {
    let mut group = Group::new();
    let tokens = [(); 2].map(|()| group.ask(Ask::Join(join("", None))));
    group.pass(1_000);
    let follower = joined(&mut group, tokens[1]);
    group.ask(Ask::Sync(sync(&follower)));
    group.pass(12_000);
    assert_eq!(group.hear(beat(&follower)), Err(Refusal::Rebalancing));
}

#[test]
fn an_id_that_is_never_used_delays_a_rebalance_only_briefly() {
    let (mut group, first, _) = two();
    group
        .hear(Ask::Join(Join { id_first: true, ..join("", None) }))
        .expect("a member id is issued");
    let again = group.ask(Ask::Join(join(&first.member, None)));
    group.pass(10_000);
    assert_eq!(joined(&mut group, again).members.len(), 1);
}

#[test]
fn unused_ids_have_a_limit() {
    let mut group = Group::new();
    let ask = Ask::Join(Join { id_first: true, ..join("", None) });
    assert!((0..200).all(|_| group.hear(ask.clone()).is_ok()));
    assert_eq!(group.hear(ask.clone()), Err(Refusal::Full));
    group.pass(10_000);
    assert!(group.hear(ask).is_ok());
}

#[test]
fn members_meet_and_the_leader_says_who_gets_what() {
    let (mut group, first, second) = two();
    assert_eq!(
        (group.hear(beat(&first)), group.hear(beat(&second))),
        (Ok(Answer::Done), Ok(Answer::Done))
    );
    let third = group.ask(Ask::Join(join("", None)));
    assert_eq!(group.hear(beat(&first)), Err(Refusal::Rebalancing));
    // A member may still commit before it rejoins.
    let by = |of: &Joined| Committer {
        member: of.member.clone(),
        epoch: Some(of.generation),
        ..Committer::default()
    };
    let commit = |by| Ask::Commit { by, partitions: Partitions::default() };
    assert_eq!(group.hear(commit(by(&second))), Ok(Answer::Done));
    let again = [&first, &second].map(|of| group.ask(Ask::Join(join(&of.member, None))));
    let third = joined(&mut group, third);
    assert_eq!(third.generation, first.generation + 1);
    assert_eq!(joined(&mut group, again[0]).members.len(), 3);
    assert_eq!(group.hear(commit(by(&second))), Err(Refusal::OldGeneration));
}

#[test]
fn another_leader_of_the_shard_goes_on_without_a_rebalance() {
    let (mut group, first, second) = two();
    group.fail_over();
    for member in [&first, &second] {
        assert_eq!(group.hear(beat(member)), Ok(Answer::Done));
        let token = group.ask(Ask::Sync(sync(member)));
        assert!(matches!(group.answers.remove(&token), Some(Ok(Answer::Synced(_)))));
    }
}

#[test]
fn another_leader_in_the_middle_of_a_rebalance_begins_it_again() {
    let (mut group, first, second) = two();
    let leaver = Leaver { member: second.member, instance: None };
    group.hear(Ask::Leave(vec![leaver])).expect("the member can leave");
    group.fail_over();
    // The partitions of the member that left are still unassigned.
    assert_eq!(group.hear(beat(&first)), Err(Refusal::Rebalancing));
    let again = group.ask(Ask::Join(join(&first.member, None)));
    assert_eq!(joined(&mut group, again).generation, first.generation + 1);
}

#[test]
fn who_has_an_instance_comes_back_without_a_rebalance() {
    let mut group = Group::new();
    let tokens = ["one", "two"].map(|name| group.ask(Ask::Join(join("", Some(name)))));
    group.pass(1_000);
    let [first, second] = tokens.map(|token| joined(&mut group, token));
    for member in [&second, &first] {
        group.ask(Ask::Sync(sync(member)));
    }
    let back = match group.hear(Ask::Join(join("", Some("one")))) {
        Ok(Answer::Joined(joined)) => joined,
        other => panic!("{other:?}"),
    };
    assert_eq!(back.generation, first.generation);
    assert!(
        back.leader != back.member && back.members.is_empty(),
        "the member must not be made the leader"
    );
    let Ok(Answer::Synced(synced)) = group.hear(Ask::Sync(sync(&back))) else {
        panic!("no sync response")
    };
    assert_eq!(synced.assignment, first.member.as_bytes());
    let former = Beat {
        member: first.member,
        generation: first.generation,
        instance: Some("one".to_owned()),
    };
    assert_eq!(group.hear(Ask::Beat(former)), Err(Refusal::InstanceFenced));
}

#[test]
fn an_id_is_given_out_before_anybody_waits() {
    let mut group = Group::new();
    let ask = Join { id_first: true, ..join("", None) };
    let Ok(Answer::TakeId(id)) = group.hear(Ask::Join(ask)) else { panic!("no member id") };
    assert!(group.coordinator.is_empty());
    let token = group.ask(Ask::Join(join(&id, None)));
    group.pass(100);
    assert_eq!(joined(&mut group, token).member, id);
    assert_eq!(group.hear(Ask::Join(join("nobody", None))), Err(Refusal::UnknownMember));
}

#[test]
fn what_does_not_fit_the_others_is_refused() {
    let (mut group, ..) = two();
    let other = Join { protocol_type: "connect".to_owned(), ..join("", None) };
    assert_eq!(group.hear(Ask::Join(other)), Err(Refusal::OtherProtocol));
    let protocols = vec![Protocol { name: "sticky".to_owned(), metadata: Vec::new() }];
    let other = Join { protocols, ..join("", None) };
    assert_eq!(group.hear(Ask::Join(other)), Err(Refusal::OtherProtocol));
    let short = Join { session_ms: 10, ..join("", None) };
    assert_eq!(group.hear(Ask::Join(short)), Err(Refusal::SessionTime));
    assert_eq!(group.hear(Ask::Heartbeat(Heartbeat::default())), Err(Refusal::OtherProtocol));
    assert_eq!(group.hear(Ask::Change), Err(Refusal::NotEmpty));
}

/// A client that behaves like a Kafka consumer.
#[derive(Debug, Clone, Default)]
struct Client {
    id: String,
    joining: Option<Token>,
    syncing: Option<Token>,
    generation: Option<Joined>,
    stable: bool,
}

impl Client {
    fn step(&mut self, group: &mut Group) {
        if let Some(token) = self.joining {
            match group.answers.remove(&token) {
                Some(Ok(Answer::Joined(joined))) => {
                    self.joining = None;
                    self.id.clone_from(&joined.member);
                    self.syncing = Some(group.ask(Ask::Sync(sync(&joined))));
                    self.generation = Some(joined);
                }
                Some(_) => *self = Self::default(),
                None => {}
            }
        } else if let Some(token) = self.syncing {
            match group.answers.remove(&token) {
                Some(Ok(_)) => (self.syncing, self.stable) = (None, true),
                Some(Err(_)) => self.again(group),
                None => {}
            }
        } else if let (true, Some(joined)) = (self.stable, &self.generation) {
            match group.hear(beat(joined)) {
                Ok(_) => {}
                Err(Refusal::UnknownMember) => *self = Self::default(),
                Err(_) => self.again(group),
            }
        } else {
            self.again(group);
        }
    }

    fn again(&mut self, group: &mut Group) {
        let joining = Some(group.ask(Ask::Join(join(&self.id, None))));
        *self = Self { id: std::mem::take(&mut self.id), joining, ..Self::default() };
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// After any sequence of joins, restarts, timeouts and failovers, the remaining members
    /// converge on one generation.
    #[test]
    fn members_agree_once_they_are_left_alone(
        steps in prop::collection::vec((0_usize..6, 0_u64..3_000, 0_u8..20), 1..100),
    ) {
        let mut group = Group::new();
        let mut clients = vec![Client::default(); 4];
        for (who, ms, what) in steps {
            match (clients.get_mut(who), what) {
                // The client restarts, and its previous member id stops sending heartbeats.
                (Some(client), 0) => *client = Client::default(),
                (_, 1) => {
                    group.fail_over();
                    group.answers.clear();
                    for client in &mut clients {
                        (client.joining, client.syncing) = (None, None);
                    }
                }
                (Some(client), _) => client.step(&mut group),
                (None, _) => group.pass(ms),
            }
        }
        for _ in 0..40 {
            group.pass(2_000);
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
