//! Tests of groups with server-side assignment.

use std::collections::BTreeMap;

use kontiki_state::group::TopicPartition;
use proptest::prelude::*;

use super::Group;
use crate::{About, Answer, Ask, Beaten, Committer, Heartbeat, Partitions, Refusal, Subscription};

/// A client's own view of its membership.
#[derive(Debug, Clone, Default)]
struct Client {
    name: String,
    epoch: i32,
    reads: Partitions,
    heard_ms: u64,
    line: Option<u32>,
}

fn beat(group: &Group, client: &Client, topic: &str) -> Heartbeat {
    let joins = client.epoch == 0;
    let subscription = Subscription { topics: vec![topic.to_owned()], pattern: None };
    let _ = group;
    Heartbeat {
        member: client.name.clone(),
        epoch: client.epoch,
        subscription: joins.then_some(subscription),
        owned: Some(client.reads.clone()),
        line: client.line,
        ..Heartbeat::default()
    }
}

fn hear(group: &mut Group, client: &mut Client) {
    let ask = Ask::Heartbeat(beat(group, client, "orders"));
    match group.hear(ask) {
        Ok(Answer::Beaten(Beaten { member, epoch, assignment, line, .. })) => {
            client.line = client.line.and(Some(line));
            (client.name, client.epoch, client.reads) = (member, epoch, assignment);
            client.heard_ms = group.now_ms;
        }
        // The client drops its partitions and rejoins.
        Err(Refusal::UnknownMember | Refusal::EpochFenced) => {
            (client.epoch, client.reads) = (0, Partitions::default());
        }
        other => panic!("{other:?}"),
    }
}

fn settle(group: &mut Group, clients: &mut [Client]) {
    for _ in 0..6 {
        for client in clients.iter_mut() {
            hear(group, client);
        }
    }
}

fn check_owners(clients: &[Client]) {
    let mut owners: BTreeMap<TopicPartition, &str> = BTreeMap::new();
    for client in clients {
        for at in &client.reads.0 {
            let other = owners.insert(*at, &client.name);
            assert_eq!(other, None, "{at:?} is also owned by {}", client.name);
        }
    }
}

#[test]
fn a_partition_is_given_up_before_somebody_else_gets_it() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 4);
    let (mut ann, mut bob) = (Client::default(), Client::default());
    hear(&mut group, &mut ann);
    assert_eq!(ann.reads.0.len(), 4);
    hear(&mut group, &mut bob);
    assert_eq!(bob.reads.0.len(), 0, "ann owns all partitions");
    // Ann's next heartbeat revokes two partitions; she keeps reading the other two.
    let kept = {
        hear(&mut group, &mut ann);
        ann.reads.clone()
    };
    assert_eq!(kept.0.len(), 2);
    hear(&mut group, &mut bob);
    assert_eq!(bob.reads.0.len(), 0, "ann has not acknowledged the revocation");
    hear(&mut group, &mut ann);
    hear(&mut group, &mut bob);
    assert_eq!((&ann.reads, bob.reads.0.len()), (&kept, 2));
    assert_eq!(ann.epoch, bob.epoch);
}

#[test]
fn who_waits_hears_at_once_of_what_is_free() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let (mut ann, mut bob) = (Client::default(), Client::default());
    hear(&mut group, &mut ann);
    hear(&mut group, &mut bob);
    let wait = |group: &Group, client: &Client| {
        Ask::Heartbeat(Heartbeat { wait_ms: 5_000, ..beat(group, client, "orders") })
    };
    let ask = wait(&group, &bob);
    let waiting = group.ask(ask);
    assert!(!group.answers.contains_key(&waiting), "no partition is free for bob");
    let leave = Heartbeat { epoch: Heartbeat::LEAVES, ..beat(&group, &ann, "orders") };
    group.hear(Ask::Heartbeat(leave)).expect("ann can leave");
    let Some(Ok(Answer::Beaten(beaten))) = group.answers.remove(&waiting) else {
        panic!("bob's long poll is still pending")
    };
    assert_eq!(beaten.assignment.0.len(), 2);
    // Without a change, the long poll completes at its timeout.
    (bob.epoch, bob.reads) = (beaten.epoch, beaten.assignment);
    let ask = wait(&group, &bob);
    let waiting = group.ask(ask);
    group.pass(4_999);
    assert!(!group.answers.contains_key(&waiting));
    group.pass(1);
    assert!(group.answers.contains_key(&waiting));
}

/// A member may have two heartbeats in flight. The older one must not release partitions that the
/// response to the other one assigned.
#[test]
fn an_older_question_gives_up_nothing_that_came_later() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let (mut ann, mut bob) = (Client::default(), Client::default());
    ann.line = Some(0);
    hear(&mut group, &mut ann);
    let before = Client { reads: Partitions::default(), ..ann.clone() };
    hear(&mut group, &mut bob);
    // This heartbeat was sent before Ann received the partitions that she now owns.
    let late = Ask::Heartbeat(beat(&group, &before, "orders"));
    group.hear(late).expect("ann is a member");
    hear(&mut group, &mut bob);
    assert!(bob.reads.0.is_empty(), "ann still owns the partitions");
    settle(&mut group, std::slice::from_mut(&mut ann));
    hear(&mut group, &mut bob);
    assert_eq!((ann.reads.0.len(), bob.reads.0.len()), (1, 1));
}

#[test]
fn who_is_silent_loses_what_they_had() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 3);
    let (mut ann, mut bob) = (Client::default(), Client::default());
    hear(&mut group, &mut ann);
    group.pass(40_000);
    hear(&mut group, &mut bob);
    group.pass(5_000);
    hear(&mut group, &mut bob);
    assert_eq!(bob.reads.0.len(), 3);
    let by = Committer { member: ann.name.clone(), epoch: Some(1), ..Committer::default() };
    let commit = Ask::Commit { by, partitions: ann.reads.clone() };
    assert_eq!(group.hear(commit), Err(Refusal::UnknownMember));
}

#[test]
fn an_instance_that_pauses_finds_what_it_had() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 4);
    let about = About { instance: Some("one".to_owned()), ..About::default() };
    let mut clients = [Client::default(), Client::default()];
    let join = |group: &Group, client: &Client| {
        Ask::Heartbeat(Heartbeat { about: about.clone(), ..beat(group, client, "orders") })
    };
    let ask = join(&group, &clients[0]);
    let Ok(Answer::Beaten(joined)) = group.hear(ask) else { panic!("join failed") };
    (clients[0].name, clients[0].epoch) = (joined.member, joined.epoch);
    clients[0].reads = joined.assignment;
    settle(&mut group, &mut clients);
    let (had, others) = (clients[0].reads.clone(), clients[1].reads.clone());
    let twin = Client { name: "twin".to_owned(), ..Client::default() };
    let ask = join(&group, &twin);
    assert_eq!(group.hear(ask), Err(Refusal::InstanceInUse));
    let pause = Heartbeat { epoch: Heartbeat::PAUSES, ..beat(&group, &clients[0], "orders") };
    group.hear(Ask::Heartbeat(pause)).expect("a static member can leave temporarily");
    hear(&mut group, &mut clients[1]);
    assert_eq!(clients[1].reads, others, "the static member's partitions stay reserved");
    let ask = join(&group, &twin);
    let Ok(Answer::Beaten(back)) = group.hear(ask) else { panic!("rejoin failed") };
    assert_eq!(back.assignment, had);
}

#[test]
fn a_late_commit_counts_only_for_what_was_never_lost() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let mut clients = [Client::default(), Client::default()];
    hear(&mut group, &mut clients[0]);
    let first = clients[0].clone();
    settle(&mut group, &mut clients);
    let commit = |epoch, partitions: &Partitions| {
        let (member, epoch) = (first.name.clone(), Some(epoch));
        let by = Committer { member, epoch, ..Committer::default() };
        Ask::Commit { by, partitions: partitions.clone() }
    };
    let kept = clients[0].reads.clone();
    assert_eq!(group.hear(commit(1, &kept)), Ok(Answer::Done));
    assert_eq!(group.hear(commit(1, &first.reads)), Err(Refusal::EpochStale));
    assert_eq!(group.hear(commit(99, &kept)), Err(Refusal::EpochFenced));
}

#[test]
fn what_comes_over_a_former_connection_is_not_heard() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let mut ann = Client::default();
    let over = |group: &Group, client: &Client, line, epoch| {
        let told = beat(group, client, "orders");
        Ask::Heartbeat(Heartbeat { line: Some(line), epoch, ..told })
    };
    let mut take = |group: &mut Group, ask: Ask| {
        let Ok(Answer::Beaten(beaten)) = group.hear(ask) else { panic!("heartbeat failed") };
        (ann.name, ann.epoch, ann.reads) = (beaten.member, beaten.epoch, beaten.assignment);
        (ann.clone(), beaten.line)
    };
    let ask = over(&group, &Client::default(), 0, 0);
    let (ann, first) = take(&mut group, ask);
    // Ann reconnects. The old connection stays fenced after a failover.
    let ask = over(&group, &ann, 0, ann.epoch);
    let (ann, second) = take(&mut group, ask);
    assert_eq!((first, second), (1, 2));
    group.fail_over();
    let commit = |line| {
        let by = Committer { member: ann.name.clone(), epoch: Some(1), instance: None, line };
        Ask::Commit { by, partitions: ann.reads.clone() }
    };
    for late in [
        over(&group, &ann, first, ann.epoch),
        over(&group, &ann, first, Heartbeat::LEAVES),
        commit(Some(first)),
    ] {
        assert_eq!(group.hear(late), Err(Refusal::InstanceFenced));
    }
    assert_eq!(group.hear(commit(Some(second))), Ok(Answer::Done));
    let leaves = over(&group, &ann, second, Heartbeat::LEAVES);
    group.hear(leaves).expect("ann can leave");
    assert!(group.coordinator.is_empty());
}

#[test]
fn a_member_that_misses_several_epochs_stays_and_keeps_its_partitions() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 1);
    let (mut ann, mut bob) = (Client { line: Some(0), ..Client::default() }, Client::default());
    hear(&mut group, &mut ann);
    let late = Ask::Heartbeat(beat(&group, &ann, "orders"));
    for partitions in 2..=4 {
        group.topics.set("orders", 1, partitions);
        group.hear(late.clone()).expect("ann is a member");
    }
    settle(&mut group, std::slice::from_mut(&mut ann));
    hear(&mut group, &mut bob);
    group.hear(late).expect("ann is a member");
    hear(&mut group, &mut bob);
    assert_eq!((ann.reads.0.len(), bob.reads.0.len()), (4, 0));
}

#[test]
fn a_refused_member_gets_no_share() {
    let mut group = Group::new();
    let hasty = Heartbeat { session_ms: Some(1), ..beat(&group, &Client::default(), "orders") };
    assert_eq!(group.hear(Ask::Heartbeat(hasty)), Err(Refusal::SessionTime));
    assert!(group.coordinator.is_empty());
}

#[test]
fn a_partition_that_a_kafka_client_never_took_is_free_at_once() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let (mut ann, mut bob) = (Client::default(), Client::default());
    hear(&mut group, &mut ann);
    hear(&mut group, &mut bob);
    ann.reads = Partitions::default();
    let ask = Ask::Heartbeat(beat(&group, &ann, "orders"));
    assert!(matches!(group.hear(ask), Ok(Answer::Beaten(Beaten { changed: true, .. }))));
    hear(&mut group, &mut bob);
    assert_eq!(bob.reads.0.len(), 1);
}

#[test]
fn a_member_that_waits_for_partitions_asks_sooner() {
    let mut group = Group::new();
    group.topics.set("orders", 1, 2);
    let ask = Ask::Heartbeat(beat(&group, &Client::default(), "orders"));
    for expected in [1_000, 200] {
        let Ok(Answer::Beaten(beaten)) = group.hear(ask.clone()) else { panic!("join failed") };
        assert_eq!(beaten.heartbeat_ms, expected);
    }
}

#[derive(Debug, Clone)]
enum Step {
    /// A client joins or sends a heartbeat.
    Beat(usize),
    /// A client joins or sends a heartbeat, and the response is lost.
    Unheard(usize),
    Leave(usize),
    /// A client stops without leaving the group.
    Crash(usize),
    Pass(u64),
    FailOver,
    Partitions(u32),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let client = 0_usize..5;
    let step = prop_oneof![
        8 => client.clone().prop_map(Step::Beat),
        2 => client.clone().prop_map(Step::Unheard),
        1 => client.clone().prop_map(Step::Leave),
        1 => client.prop_map(Step::Crash),
        3 => (1_u64..20_000).prop_map(Step::Pass),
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
    fn no_partition_ever_has_two_readers(steps in steps()) {
        let mut group = Group::new();
        group.topics.set("orders", 1, 6);
        let mut partitions = 6;
        let mut clients = vec![Client::default(); 5];
        for step in steps {
            match step {
                Step::Beat(at) => {
                    hear(&mut group, &mut clients[at]);
                    // A client acknowledges a revocation immediately.
                    hear(&mut group, &mut clients[at]);
                }
                Step::Unheard(at) => {
                    let ask = Ask::Heartbeat(beat(&group, &clients[at], "orders"));
                    let _ = group.hear(ask);
                }
                Step::Leave(at) => {
                    let leaves = beat(&group, &clients[at], "orders");
                    let leaves = Heartbeat { epoch: Heartbeat::LEAVES, ..leaves };
                    let _ = group.hear(Ask::Heartbeat(leaves));
                    clients[at] = Client::default();
                }
                Step::Crash(at) => clients[at] = Client::default(),
                Step::Pass(ms) => group.pass(ms),
                Step::FailOver => group.fail_over(),
                Step::Partitions(more) => {
                    partitions = partitions.max(more);
                    group.topics.set("orders", 1, partitions);
                }
            }
            // A client stops reading after a full session timeout without a heartbeat response.
            for client in &mut clients {
                if client.heard_ms + 45_000 <= group.now_ms {
                    *client = Client { name: client.name.clone(), ..Client::default() };
                }
            }
            check_owners(&clients);
        }
        // Let the sessions of crashed clients time out.
        for _ in 0..4 {
            group.pass(15_000);
            settle(&mut group, &mut clients);
        }
        check_owners(&clients);
        let counts: Vec<usize> = clients.iter().map(|client| client.reads.0.len()).collect();
        prop_assert_eq!(counts.iter().sum::<usize>(), partitions as usize);
        prop_assert!(counts.iter().max() <= counts.iter().min().map(|few| few + 1).as_ref());
    }
}
