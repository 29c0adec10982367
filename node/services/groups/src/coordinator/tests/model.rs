//! A model of Kafka's consumers, with eager, cooperative and server-side assignment, and a property
//! test of groups that mix them.

use std::collections::BTreeSet;

use kontiki_storage::id::TopicId;
use proptest::prelude::*;

use super::{Group, TestTopics};
use crate::coordinator::consumer_protocol::{
    ClassicAssignment, ClassicSubscription, encode_assignment,
};
use crate::coordinator::{
    ClassicHeartbeat, Committer, CoordinatorRequest, CoordinatorResponse, GroupKind,
    GroupRejection, Heartbeat, JoinRequest, JoinResponse, LeavingMember, MemberInfo, Partitions,
    Protocol, Subscription, SyncAssignment, SyncRequest, Token, TopicPartition,
};

/// Number of partitions of the topic `orders`.
pub(super) const PARTITIONS: u32 = 6;

/// Returns an empty group of a cluster with the topic `orders`.
pub(super) fn new_group() -> Group {
    let mut group = Group::new();
    group.topics.set("orders", 1, PARTITIONS);
    group
}

/// Returns these partitions of `orders`.
pub(super) fn orders(numbers: impl IntoIterator<Item = u32>) -> Partitions {
    numbers.into_iter().map(|partition| TopicPartition { topic: TopicId(1), partition }).collect()
}

/// Encodes version 1 of a subscription to `topic`, without user data.
pub(super) fn subscription(topic: &str, owned: &Partitions) -> Vec<u8> {
    let length = u16::try_from(topic.len()).expect("a short name").to_be_bytes();
    let name = [&length[..], topic.as_bytes()].concat();
    let mut bytes = vec![0, 1, 0, 0, 0, 1];
    bytes.extend(&name);
    bytes.extend([0, 0, 0, 0, 0, 0, 0, 1]);
    bytes.extend(&name);
    bytes.extend(u32::try_from(owned.0.len()).expect("few partitions").to_be_bytes());
    bytes.extend(owned.0.iter().flat_map(|at| at.partition.to_be_bytes()));
    bytes
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Kind {
    /// Uses the classic protocol, and revokes all partitions before it joins.
    #[default]
    Eager,
    /// Uses the classic protocol, and revokes only the partitions that it loses (KIP-429).
    Cooperative,
    /// Uses the consumer protocol.
    Consumer,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    MustJoin,
    Joining(Token),
    Joined(JoinResponse),
    Syncing(Token),
    Stable,
}

/// A client's own view of its membership.
#[derive(Debug, Clone, Default)]
pub(super) struct Client {
    pub(super) kind: Kind,
    pub(super) instance: Option<String>,
    pub(super) id: String,
    pub(super) epoch: u32,
    pub(super) state: State,
    /// The partitions that the client reads.
    pub(super) owned: Partitions,
    /// The partitions that a cooperative client keeps when it joins again.
    pub(super) kept: Partitions,
}

impl Client {
    pub(super) fn new(kind: Kind) -> Self {
        Self { kind, ..Self::default() }
    }

    pub(super) fn new_static(kind: Kind, instance: &str) -> Self {
        Self { instance: Some(instance.to_owned()), ..Self::new(kind) }
    }

    pub(super) fn join_request(&self) -> JoinRequest {
        let metadata = subscription("orders", &self.owned);
        JoinRequest {
            member: self.id.clone(),
            info: MemberInfo { instance: self.instance.clone(), ..MemberInfo::default() },
            require_member_id: true,
            session_ms: 10_000,
            rebalance_ms: 30_000,
            protocol_type: "consumer".to_owned(),
            protocols: vec![Protocol { name: "range".to_owned(), metadata }],
            can_skip_assignment: true,
        }
    }

    pub(super) fn consumer_heartbeat(&self) -> Heartbeat {
        let subscription = Subscription { topics: vec!["orders".to_owned()], pattern: None };
        Heartbeat {
            member: self.id.clone(),
            epoch: self.epoch.cast_signed(),
            info: MemberInfo { instance: self.instance.clone(), ..MemberInfo::default() },
            subscription: (self.epoch == 0).then_some(subscription),
            owned: Some(self.owned.clone()),
            ..Heartbeat::default()
        }
    }

    pub(super) fn heartbeat(&self) -> CoordinatorRequest {
        if self.kind == Kind::Consumer {
            return CoordinatorRequest::Heartbeat(self.consumer_heartbeat());
        }
        let (member, instance) = (self.id.clone(), self.instance.clone());
        CoordinatorRequest::ClassicHeartbeat(ClassicHeartbeat {
            member,
            instance,
            generation: self.epoch,
        })
    }

    pub(super) fn committer(&self) -> Committer {
        let (member, instance) = (self.id.clone(), self.instance.clone());
        Committer { member, instance, epoch: Some(self.epoch), connection: None }
    }

    pub(super) fn leave(&self, group: &mut Group) {
        let leaving = LeavingMember { member: self.id.clone(), instance: None };
        group.call(CoordinatorRequest::Leave(vec![leaving])).expect("a leave is answered");
    }

    /// Sends one request, or handles one response.
    pub(super) fn step(&mut self, group: &mut Group) {
        if self.kind == Kind::Consumer {
            let response = group.call(self.heartbeat());
            return self.handle(response);
        }
        let response = match self.state.clone() {
            State::MustJoin => {
                let keeps = self.kind == Kind::Cooperative;
                self.owned = if keeps { self.kept.clone() } else { Partitions::default() };
                let join = CoordinatorRequest::Join(self.join_request());
                self.state = State::Joining(group.submit(join));
                None
            }
            State::Joined(joined) => {
                let sync = CoordinatorRequest::Sync(sync(&joined, &group.topics));
                self.state = State::Syncing(group.submit(sync));
                None
            }
            State::Joining(token) | State::Syncing(token) => group.responses.remove(&token),
            State::Stable => Some(group.call(self.heartbeat())),
        };
        if let Some(response) = response {
            self.handle(response);
        }
    }

    fn handle(&mut self, response: Result<CoordinatorResponse, GroupRejection>) {
        match response {
            Ok(CoordinatorResponse::Done) => {}
            Ok(CoordinatorResponse::MemberIdRequired(id)) => {
                (self.id, self.state) = (id, State::MustJoin);
            }
            Ok(CoordinatorResponse::Joined(joined)) => {
                (self.id, self.epoch) = (joined.member.clone(), joined.generation);
                self.state = State::Joined(joined);
            }
            Ok(CoordinatorResponse::Synced(synced)) => {
                let assigned =
                    ClassicAssignment::decode(&synced.assignment).expect("an assignment");
                self.kept = orders(assigned.partitions.iter().map(|at| at.1));
                self.owned.0.extend(&self.kept.0);
                self.state = if self.owned == self.kept { State::Stable } else { State::MustJoin };
            }
            Ok(CoordinatorResponse::Heartbeat(response)) => {
                (self.id, self.epoch) = (response.member, response.epoch.cast_unsigned());
                (self.owned, self.state) = (response.assignment, State::Stable);
            }
            Err(GroupRejection::Rebalancing) => self.state = State::MustJoin,
            Err(GroupRejection::UnknownMember) => *self = Self::new(self.kind),
            Err(GroupRejection::IllegalGeneration | GroupRejection::EpochFenced) => {
                *self = Self { id: self.id.clone(), ..Self::new(self.kind) };
            }
            other => panic!("{other:?}"),
        }
    }

    /// Gives up on a pending request, as after a broken connection.
    fn disconnect(&mut self) {
        if matches!(self.state, State::Joining(_) | State::Syncing(_)) {
            self.state = State::MustJoin;
        }
    }
}

/// Builds a sync request. A leader assigns round robin, and withholds each partition that another
/// member still reports.
fn sync(joined: &JoinResponse, topics: &TestTopics) -> SyncRequest {
    let reports = |member: &crate::coordinator::JoinedMember, number: u32| {
        let subscription = ClassicSubscription::decode(&member.metadata).expect("a subscription");
        subscription.owned.contains(&("orders", number))
    };
    let members = &joined.members;
    let assignments = members.iter().enumerate().map(|(index, member)| {
        let is_free = |number: &u32| {
            members.iter().all(|other| other.member == member.member || !reports(other, *number))
        };
        let numbers = (0..PARTITIONS).skip(index).step_by(members.len()).filter(is_free);
        let assignment = encode_assignment(&orders(numbers), topics);
        SyncAssignment { member: member.member.clone(), assignment }
    });
    SyncRequest {
        member: joined.member.clone(),
        instance: None,
        generation: joined.generation,
        protocol_type: Some(joined.protocol_type.clone()),
        protocol: Some(joined.protocol.clone()),
        assignments: assignments.collect(),
    }
}

/// Checks that no two members read the same partition, that a member can commit for its partitions,
/// and that a client that the coordinator has removed cannot.
fn check(group: &Group, clients: &[Client]) {
    let members = group.coordinator.describe().members;
    let mut taken = BTreeSet::new();
    for client in clients.iter().filter(|client| !client.owned.0.is_empty()) {
        let commit = group.coordinator.check_transactional(&client.committer(), &client.owned);
        if !members.iter().any(|member| member.member == client.id) {
            assert!(commit.is_err(), "a removed member can commit: {client:?}");
            continue;
        }
        assert!(client.owned.0.iter().all(|at| taken.insert(*at)), "two owners: {clients:?}");
        if client.state == State::Stable {
            assert_eq!(commit, Ok(()), "{client:?}");
        }
    }
}

/// Lets the clients run for `seconds`, and checks the invariants after each step.
pub(super) fn run(group: &mut Group, clients: &mut [Client], seconds: u32) {
    for _ in 0..seconds {
        group.advance(1_000);
        for index in (0..clients.len()).cycle().take(2 * clients.len()) {
            clients[index].step(group);
            check(group, clients);
        }
    }
}

pub(super) fn shares(clients: &[Client]) -> Vec<usize> {
    clients.iter().map(|client| client.owned.0.len()).collect()
}

#[derive(Debug, Clone)]
enum Step {
    Request(usize),
    /// A client does not receive the response to its current request.
    LostResponse(usize),
    /// A client leaves, and starts again as this kind.
    Restart(usize, Kind),
    /// A client stops without leaving, and starts again as this kind.
    Crash(usize, Kind),
    /// All clients run for this many seconds.
    Run(u32),
    AdvanceTime(u64),
    FailOver,
}

fn kinds() -> impl Strategy<Value = Kind> {
    prop::sample::select(vec![Kind::Eager, Kind::Cooperative, Kind::Consumer])
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let client = || 0_usize..3;
    let step = prop_oneof![
        20 => client().prop_map(Step::Request),
        2 => client().prop_map(Step::LostResponse),
        3 => (client(), kinds()).prop_map(|(at, kind)| Step::Restart(at, kind)),
        1 => (client(), kinds()).prop_map(|(at, kind)| Step::Crash(at, kind)),
        5 => (1_u32..8).prop_map(Step::Run),
        1 => (1_u64..15_000).prop_map(Step::AdvanceTime),
        1 => Just(Step::FailOver),
    ];
    prop::collection::vec(step, 1..100)
}

fn apply(group: &mut Group, clients: &mut [Client], step: Step) {
    match step {
        Step::Request(at) => clients[at].step(group),
        Step::LostResponse(at) if clients[at].kind == Kind::Consumer => {
            let _ = group.call(clients[at].heartbeat());
        }
        Step::LostResponse(at) => clients[at].disconnect(),
        Step::Restart(at, kind) => {
            std::mem::replace(&mut clients[at], Client::new(kind)).leave(group);
        }
        Step::Crash(at, kind) => clients[at] = Client::new(kind),
        Step::Run(seconds) => run(group, clients, seconds),
        Step::AdvanceTime(ms) => group.advance(ms),
        Step::FailOver => {
            group.fail_over();
            clients.iter_mut().for_each(Client::disconnect);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// Under any sequence of protocol changes and faults, no partition has two owners, and exactly
    /// the members can commit. Once the faults stop, the partitions are shared evenly.
    #[test]
    fn no_partition_of_a_mixed_group_ever_has_two_owners(
        first in prop::collection::vec(kinds(), 3),
        steps in steps(),
    ) {
        let mut group = new_group();
        let mut clients: Vec<Client> = first.into_iter().map(Client::new).collect();
        for step in steps {
            apply(&mut group, &mut clients, step);
            check(&group, &clients);
        }
        // This outlasts the sessions of crashed clients.
        run(&mut group, &mut clients, 100);
        prop_assert_eq!(shares(&clients), [2, 2, 2], "{:?}", clients);
        let has_consumer = clients.iter().any(|client| client.kind == Kind::Consumer);
        let expected = if has_consumer { GroupKind::Consumer } else { GroupKind::Classic };
        prop_assert_eq!(group.coordinator.describe().kind, expected);
    }
}
