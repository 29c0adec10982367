//! How partitions are shared out where the coordinator does it.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_state::group::TopicPartition;
use kontiki_storage::id::TopicId;

use crate::partitions::Partitions;

/// A way to share partitions out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assignor {
    /// Everybody has as many, and as few as possible move.
    #[default]
    Uniform,
    /// Of each topic, neighbours go to the same member: so who reads two topics with equally many
    /// partitions gets the same numbers of both.
    Range,
}

impl Assignor {
    /// All of them; the first one is the default.
    pub const ALL: [Self; 2] = [Self::Uniform, Self::Range];

    /// Its name for clients.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// The one of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.name() == name)
    }
}

/// A member that wants partitions.
#[derive(Debug, Clone, Default)]
pub struct Reader<'a> {
    /// The topics that it reads.
    pub topics: BTreeSet<TopicId>,
    /// What it was to have before.
    pub former: Option<&'a Partitions>,
}

/// Says who gets what, in the order of the readers. Each partition of a topic that somebody reads
/// has one reader. `topics`: how many partitions each has.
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
            // The first ones get one more where it doesn't come out even.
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
    // First, everybody keeps what they had.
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
    // What nobody has goes to whoever has the least.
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

/// Moves one partition from the one who has the most to somebody who has less and reads its topic.
/// Each move makes the shares more alike, so it ends; and none is made that isn't needed.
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
