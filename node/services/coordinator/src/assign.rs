//! Server-side partition assignors.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_state::group::TopicPartition;
use kontiki_storage::id::TopicId;

use crate::partitions::Partitions;

/// A strategy for assigning partitions to members.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assignor {
    /// Balances partition counts across members and moves as few partitions as possible.
    #[default]
    Uniform,
    /// Assigns each member a contiguous range of each topic. A member that subscribes to two topics
    /// with the same partition count gets the same partition numbers in both.
    Range,
}

impl Assignor {
    /// All assignors; the first is the default.
    pub const ALL: [Self; 2] = [Self::Uniform, Self::Range];

    /// Returns the name by which clients select this assignor.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Returns the assignor with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.name() == name)
    }
}

/// A member, as input to an assignor.
#[derive(Debug, Clone, Default)]
pub struct Reader<'a> {
    /// The topics that the member subscribes to.
    pub topics: BTreeSet<TopicId>,
    /// The member's previous target assignment.
    pub former: Option<&'a Partitions>,
}

/// Returns one assignment per member, in the order of `readers`. Each partition of a subscribed
/// topic goes to exactly one member. `topics` holds the partition count of each topic.
#[must_use]
pub fn assign(
    assignor: Assignor,
    readers: &[Reader<'_>],
    topics: &BTreeMap<TopicId, u32>,
) -> Vec<Partitions> {
    match assignor {
        Assignor::Uniform => uniform(readers, topics),
        Assignor::Range => range(readers, topics),
    }
}

fn readers_of(readers: &[Reader<'_>], topic: TopicId) -> Vec<usize> {
    let reads = readers.iter().enumerate().filter(|(_, reader)| reader.topics.contains(&topic));
    reads.map(|(at, _)| at).collect()
}

fn range(readers: &[Reader<'_>], topics: &BTreeMap<TopicId, u32>) -> Vec<Partitions> {
    let mut shares = vec![Partitions::default(); readers.len()];
    for (topic, count) in topics {
        let by = readers_of(readers, *topic);
        for partition in 0..*count {
            if by.is_empty() {
                break;
            }
            // If the count does not divide evenly, the first members get one extra partition.
            let (count, readers) = (*count as usize, by.len());
            let (each, more) = (count / readers, count % readers);
            let number = partition as usize;
            let at = match number < more * (each + 1) {
                true => number / (each + 1),
                false => more + (number - more * (each + 1)) / each,
            };
            shares[by[at]].0.insert(TopicPartition { topic: *topic, partition });
        }
    }
    shares
}

fn uniform(readers: &[Reader<'_>], topics: &BTreeMap<TopicId, u32>) -> Vec<Partitions> {
    let by: BTreeMap<TopicId, Vec<usize>> =
        topics.keys().map(|topic| (*topic, readers_of(readers, *topic))).collect();
    // First, each member keeps its previous partitions that are still valid.
    let mut taken: BTreeSet<TopicPartition> = BTreeSet::new();
    let mut shares: Vec<Partitions> = Vec::with_capacity(readers.len());
    for reader in readers {
        let former = reader.former.into_iter().flat_map(|former| &former.0);
        let still = former.copied().filter(|at| {
            let there = topics.get(&at.topic).is_some_and(|count| at.partition < *count);
            there && reader.topics.contains(&at.topic) && taken.insert(*at)
        });
        shares.push(still.collect());
    }
    // Each unassigned partition goes to the subscriber with the fewest partitions.
    for (topic, count) in topics {
        for partition in 0..*count {
            let at = TopicPartition { topic: *topic, partition };
            if !taken.contains(&at)
                && let Some(reader) = poorest(&by[topic], &shares)
            {
                shares[reader].0.insert(at);
            }
        }
    }
    while even_out(&by, &mut shares) {}
    shares
}

fn poorest(readers: &[usize], shares: &[Partitions]) -> Option<usize> {
    readers.iter().copied().min_by_key(|reader| shares[*reader].0.len())
}

/// Moves one partition from the most loaded member to a subscriber of its topic that has at least
/// two fewer. Returns whether a partition moved. Each move reduces the imbalance, so repeated calls
/// terminate, and no move is unnecessary.
fn even_out(by: &BTreeMap<TopicId, Vec<usize>>, shares: &mut [Partitions]) -> bool {
    let mut richest: Vec<usize> = (0..shares.len()).collect();
    richest.sort_by_key(|reader| std::cmp::Reverse(shares[*reader].0.len()));
    for from in richest {
        for (topic, readers) in by {
            let first = TopicPartition { topic: *topic, partition: 0 };
            let last = TopicPartition { topic: *topic, partition: u32::MAX };
            let Some(at) = shares[from].0.range(first..=last).next_back().copied() else {
                continue;
            };
            if let Some(to) = poorest(readers, shares)
                && shares[from].0.len() > shares[to].0.len() + 1
            {
                shares[from].0.remove(&at);
                shares[to].0.insert(at);
                return true;
            }
        }
    }
    false
}
