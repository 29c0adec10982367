//! Tests of the partition assignors.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use kontiki_state::group::TopicPartition;
use kontiki_storage::id::TopicId;
use proptest::prelude::*;

use crate::coordinator::Partitions;
use crate::coordinator::assign::{Assignor, Subscriber, assign, balance};

fn assign_uniformly(
    subscriptions: &[BTreeSet<TopicId>],
    previous: &[Partitions],
) -> Vec<Partitions> {
    let subscribers: Vec<Subscriber<'_>> = subscriptions
        .iter()
        .enumerate()
        .map(|(at, topics)| Subscriber { topics: topics.clone(), previous: previous.get(at) })
        .collect();
    let topics = BTreeMap::from([(TopicId(1), 1_000)]);
    assign(Assignor::Uniform, &subscribers, &topics)
}

fn moved(before: &[Partitions], after: &[Partitions]) -> usize {
    let kept = |(before, after): (&Partitions, &Partitions)| before.0.difference(&after.0).count();
    before.iter().zip(after).map(kept).sum()
}

#[test]
fn adding_one_member_to_a_hundred_moves_only_its_partitions() {
    let one = BTreeSet::from([TopicId(1)]);
    let before = assign_uniformly(&vec![one.clone(); 100], &[]);
    assert!(before.iter().all(|assignment| assignment.0.len() == 10));
    let after = assign_uniformly(&vec![one.clone(); 101], &before);
    assert_eq!(after[100].0.len(), 9);
    assert_eq!(moved(&before, &after), 9);
    // When the new member leaves again, no other member loses a partition.
    let again = assign_uniformly(&vec![one; 100], &after[..100]);
    assert_eq!(moved(&after[..100], &again), 0);
}

#[test]
fn a_second_member_costs_work_linear_in_the_topics() {
    let examined_topics = |topics: u64| {
        let all = (1..=topics).map(|id| TopicPartition { topic: TopicId(id), partition: 0 });
        let mut assignments = [all.collect::<Partitions>(), Partitions::default()];
        let (examined, both) = (Cell::new(0_u64), [0_usize, 1]);
        let candidates = |_: TopicId| {
            examined.set(examined.get() + 1);
            both.as_slice()
        };
        assert!(balance(&mut assignments, candidates));
        assert_eq!(assignments[0].0.len(), assignments[1].0.len());
        assert!(!balance(&mut assignments, candidates));
        examined.get()
    };
    assert_eq!([1_000, 10_000].map(examined_topics), [2_500, 25_000]);
}

#[test]
fn range_assigns_the_same_contiguous_partitions_of_each_topic() {
    let both = BTreeSet::from([TopicId(1), TopicId(2)]);
    let subscribers = vec![Subscriber { topics: both, previous: None }; 3];
    let topics = BTreeMap::from([(TopicId(1), 7), (TopicId(2), 7)]);
    let assignments = assign(Assignor::Range, &subscribers, &topics);
    for (assignment, numbers) in assignments.iter().zip([vec![0, 1, 2], vec![3, 4], vec![5, 6]]) {
        let expected = BTreeMap::from([(TopicId(1), numbers.clone()), (TopicId(2), numbers)]);
        assert_eq!(assignment.by_topic(), expected);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// Each subscribed partition is assigned to exactly one subscriber of its topic. With the
    /// uniform assignor, its owner has at most one partition more than any other subscriber of that
    /// topic.
    #[test]
    fn every_partition_has_one_owner_and_assignments_are_balanced(
        subscribed in prop::collection::vec(prop::collection::btree_set(0_u64..4, 0..4), 1..8),
        counts in prop::collection::vec(0_u32..12, 4),
        changed in prop::collection::vec(prop::collection::btree_set(0_u64..4, 0..4), 1..8),
        range in any::<bool>(),
    ) {
        let assignor = if range { Assignor::Range } else { Assignor::Uniform };
        let topics: BTreeMap<TopicId, u32> = (0..).map(TopicId).zip(counts).collect();
        let mut previous: Vec<Partitions> = Vec::new();
        for subscribed in [&subscribed, &changed] {
            let subscribers: Vec<Subscriber<'_>> = subscribed
                .iter()
                .enumerate()
                .map(|(at, subscribed)| Subscriber {
                    topics: subscribed.iter().copied().map(TopicId).collect(),
                    previous: previous.get(at),
                })
                .collect();
            let assignments = assign(assignor, &subscribers, &topics);
            let mut all = BTreeSet::new();
            for (subscriber, assignment) in subscribers.iter().zip(&assignments) {
                for at in &assignment.0 {
                    prop_assert!(subscriber.topics.contains(&at.topic) && all.insert(*at));
                }
            }
            let read = topics.iter().filter(|(topic, _)| {
                subscribers.iter().any(|subscriber| subscriber.topics.contains(topic))
            });
            let expected: u32 = read.map(|(_, count)| count).sum();
            prop_assert_eq!(all.len(), expected as usize);
            if assignor == Assignor::Uniform {
                for from in &assignments {
                    for (to, subscriber) in assignments.iter().zip(&subscribers) {
                        let could = from.0.iter().any(|at| subscriber.topics.contains(&at.topic));
                        prop_assert!(!could || from.0.len() <= to.0.len() + 1);
                    }
                }
            }
            previous = assignments;
        }
    }
}
