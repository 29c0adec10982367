//! Server-side partition assignors.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use kontiki_state::group::TopicPartition;
use kontiki_storage::id::TopicId;

use crate::coordinator::partitions::Partitions;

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
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Returns the assignor with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.name() == name)
    }
}

/// A member, as input to an assignor.
#[derive(Debug, Clone, Default)]
pub struct Subscriber<'a> {
    /// The topics that the member subscribes to.
    pub topics: BTreeSet<TopicId>,
    /// The member's previous target assignment.
    pub previous: Option<&'a Partitions>,
}

/// Returns one assignment per member, in the order of `subscribers`. Each partition of a subscribed
/// topic goes to exactly one member. `topics` holds the partition count of each topic.
pub fn assign(
    assignor: Assignor,
    subscribers: &[Subscriber<'_>],
    topics: &BTreeMap<TopicId, u32>,
) -> Vec<Partitions> {
    match assignor {
        Assignor::Uniform => uniform(subscribers, topics),
        Assignor::Range => range(subscribers, topics),
    }
}

fn subscribers_of(subscribers: &[Subscriber<'_>], topic: TopicId) -> Vec<usize> {
    let reads =
        subscribers.iter().enumerate().filter(|(_, subscriber)| subscriber.topics.contains(&topic));
    reads.map(|(at, _)| at).collect()
}

fn range(subscribers: &[Subscriber<'_>], topics: &BTreeMap<TopicId, u32>) -> Vec<Partitions> {
    let mut assignments = vec![Partitions::default(); subscribers.len()];
    for (topic, count) in topics {
        let candidates = subscribers_of(subscribers, *topic);
        for partition in 0..*count {
            if candidates.is_empty() {
                break;
            }
            // If the count does not divide evenly, the first members get one extra partition.
            let (count, subscribers) = (*count as usize, candidates.len());
            let (each, more) = (count / subscribers, count % subscribers);
            let number = partition as usize;
            let at = match number < more * (each + 1) {
                true => number / (each + 1),
                false => more + (number - more * (each + 1)) / each,
            };
            assignments[candidates[at]].0.insert(TopicPartition { topic: *topic, partition });
        }
    }
    assignments
}

fn uniform(subscribers: &[Subscriber<'_>], topics: &BTreeMap<TopicId, u32>) -> Vec<Partitions> {
    let candidates: BTreeMap<TopicId, Vec<usize>> =
        topics.keys().map(|topic| (*topic, subscribers_of(subscribers, *topic))).collect();
    // First, each member keeps its previous partitions that are still valid.
    let mut taken: BTreeSet<TopicPartition> = BTreeSet::new();
    let mut assignments: Vec<Partitions> = Vec::with_capacity(subscribers.len());
    for subscriber in subscribers {
        let previous = subscriber.previous.into_iter().flat_map(|previous| &previous.0);
        let still = previous.copied().filter(|at| {
            let exists = topics.get(&at.topic).is_some_and(|count| at.partition < *count);
            exists && subscriber.topics.contains(&at.topic) && taken.insert(*at)
        });
        assignments.push(still.collect());
    }
    // Each unassigned partition goes to the subscriber with the fewest partitions.
    for (topic, count) in topics {
        for partition in 0..*count {
            let at = TopicPartition { topic: *topic, partition };
            if !taken.contains(&at)
                && let Some(subscriber) = least_loaded(&candidates[topic], &assignments)
            {
                assignments[subscriber].0.insert(at);
            }
        }
    }
    while balance(&mut assignments, |topic| candidates[&topic].as_slice()) {}
    assignments
}

fn least_loaded(subscribers: &[usize], assignments: &[Partitions]) -> Option<usize> {
    subscribers.iter().copied().min_by_key(|subscriber| assignments[*subscriber].0.len())
}

/// Moves partitions from the most loaded members to subscribers that have at least two fewer, in
/// one pass over each member's topics. Returns whether it moved any: that can allow more moves.
pub(super) fn balance<'a>(
    assignments: &mut [Partitions],
    candidates: impl Fn(TopicId) -> &'a [usize],
) -> bool {
    let first = |topic: TopicId| TopicPartition { topic, partition: 0 };
    // The members that may have a partition to move, and where the search for it continues.
    let mut cursors: BTreeMap<usize, TopicPartition> =
        (0..assignments.len()).map(|member| (member, first(TopicId(0)))).collect();
    let mut has_moved = false;
    while let Some(from) =
        cursors.keys().copied().min_by_key(|it| Reverse(assignments[*it].0.len()))
    {
        let own = &assignments[from].0;
        let end = |at: &TopicPartition| TopicPartition { partition: u32::MAX, ..*at };
        let next_topic = |at: &TopicPartition| own.range(end(at)..).next().copied();
        let mut topics = successors(own.range(cursors[&from]..).next().copied(), next_topic);
        let found = topics.find_map(|at| {
            let to = least_loaded(candidates(at.topic), assignments)?;
            let last = *own.range(..end(&at)).next_back()?;
            (own.len() > assignments[to].0.len() + 1).then_some((last, to))
        });
        if let Some((at, to)) = found {
            cursors.insert(from, first(at.topic));
            assignments[from].0.remove(&at);
            assignments[to].0.insert(at);
            has_moved = true;
        } else {
            cursors.remove(&from);
        }
    }
    has_moved
}
