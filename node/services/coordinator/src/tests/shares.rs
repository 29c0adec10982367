//! Tests of the partition assignors.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_storage::id::TopicId;
use proptest::prelude::*;

use crate::Partitions;
use crate::assign::{Assignor, Reader, assign};

fn readers(subscriptions: &[BTreeSet<TopicId>], former: &[Partitions]) -> Vec<Partitions> {
    let readers: Vec<Reader<'_>> = subscriptions
        .iter()
        .enumerate()
        .map(|(at, topics)| Reader { topics: topics.clone(), former: former.get(at) })
        .collect();
    let topics = BTreeMap::from([(TopicId(1), 1_000)]);
    assign(Assignor::Uniform, &readers, &topics)
}

fn moved(before: &[Partitions], after: &[Partitions]) -> usize {
    let kept = |(before, after): (&Partitions, &Partitions)| before.0.difference(&after.0).count();
    before.iter().zip(after).map(kept).sum()
}

#[test]
fn one_more_of_a_hundred_readers_moves_only_its_own_share() {
    let one = BTreeSet::from([TopicId(1)]);
    let before = readers(&vec![one.clone(); 100], &[]);
    assert!(before.iter().all(|share| share.0.len() == 10));
    let after = readers(&vec![one.clone(); 101], &before);
    assert_eq!(after[100].0.len(), 9);
    assert_eq!(moved(&before, &after), 9);
    // When the new member leaves again, no other member loses a partition.
    let again = readers(&vec![one; 100], &after[..100]);
    assert_eq!(moved(&after[..100], &again), 0);
}

#[test]
fn neighbours_and_the_same_numbers_of_all_topics_go_to_one_reader() {
    let both = BTreeSet::from([TopicId(1), TopicId(2)]);
    let readers = vec![Reader { topics: both, former: None }; 3];
    let topics = BTreeMap::from([(TopicId(1), 7), (TopicId(2), 7)]);
    let shares = assign(Assignor::Range, &readers, &topics);
    for (share, numbers) in shares.iter().zip([vec![0, 1, 2], vec![3, 4], vec![5, 6]]) {
        let expected = BTreeMap::from([(TopicId(1), numbers.clone()), (TopicId(2), numbers)]);
        assert_eq!(share.by_topic(), expected);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// For any subscriptions and previous assignments, each subscribed partition goes to exactly
    /// one subscriber of its topic. With the uniform assignor, no partition could move to a member
    /// that has two fewer.
    #[test]
    fn every_partition_has_one_reader_and_shares_are_even(
        wanted in prop::collection::vec(prop::collection::btree_set(0_u64..4, 0..4), 1..8),
        counts in prop::collection::vec(0_u32..12, 4),
        changed in prop::collection::vec(prop::collection::btree_set(0_u64..4, 0..4), 1..8),
        range in any::<bool>(),
    ) {
        let assignor = if range { Assignor::Range } else { Assignor::Uniform };
        let topics: BTreeMap<TopicId, u32> = (0..).map(TopicId).zip(counts).collect();
        let mut former: Vec<Partitions> = Vec::new();
        for wanted in [&wanted, &changed] {
            let readers: Vec<Reader<'_>> = wanted
                .iter()
                .enumerate()
                .map(|(at, wanted)| Reader {
                    topics: wanted.iter().copied().map(TopicId).collect(),
                    former: former.get(at),
                })
                .collect();
            let shares = assign(assignor, &readers, &topics);
            let mut all = BTreeSet::new();
            for (reader, share) in readers.iter().zip(&shares) {
                for at in &share.0 {
                    prop_assert!(reader.topics.contains(&at.topic) && all.insert(*at));
                }
            }
            let read = topics.iter().filter(|(topic, _)| {
                readers.iter().any(|reader| reader.topics.contains(topic))
            });
            let expected: u32 = read.map(|(_, count)| count).sum();
            prop_assert_eq!(all.len(), expected as usize);
            if assignor == Assignor::Uniform {
                for from in &shares {
                    for (to, reader) in shares.iter().zip(&readers) {
                        let could = from.0.iter().any(|at| reader.topics.contains(&at.topic));
                        prop_assert!(!could || from.0.len() <= to.0.len() + 1);
                    }
                }
            }
            former = shares;
        }
    }
}
