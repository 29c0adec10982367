//! The assignment of a share group (KIP-932). Leases keep members from getting the same record, so
//! a partition can have several members, and none waits for another to give it up.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kontiki_state::group::TopicPartition;

use super::ConsumerGroup;
use crate::coordinator::context::Context;

/// The name of Kafka's only assignor for share groups.
pub(super) const ASSIGNOR: &str = "simple";

type Assignment = BTreeSet<TopicPartition>;

impl ConsumerGroup {
    /// Assigns the topics that have the same subscribers together, as Kafka does if all have.
    pub(super) fn assign_shared(&mut self) {
        let mut rows = Vec::from_iter(self.members.values_mut().map(|member| &mut member.row));
        let earlier = Vec::from_iter(rows.iter_mut().map(|row| std::mem::take(&mut row.target.0)));
        let mut by_members: BTreeMap<Vec<usize>, Vec<TopicPartition>> = BTreeMap::new();
        for (&topic, &count) in &self.topics {
            let members = (0..rows.len()).filter(|at| rows[*at].topics.contains(&topic.0));
            let partitions = (0..count).map(|partition| TopicPartition { topic, partition });
            by_members.entry(members.collect()).or_default().extend(partitions);
        }
        for (members, partitions) in by_members {
            let earlier = Vec::from_iter(members.iter().map(|at| &earlier[*at]));
            for (at, assigned) in members.iter().zip(assign(&partitions, &earlier)) {
                rows[*at].target.0.extend(assigned);
            }
        }
    }

    /// Gives a member its target assignment. Returns whether it has a new epoch.
    pub(super) fn grant_shared(&mut self, context: &mut Context<'_>, id: &str) -> bool {
        let row = &mut self.members.get_mut(id).expect("the caller passes an existing member").row;
        let epoch = *context.epoch;
        if row.epoch == epoch {
            return false;
        }
        row.assigned.0 = row.target.0.iter().map(|at| (*at, epoch)).collect();
        (row.previous_epoch, row.epoch, *context.changed) = (row.epoch, epoch, true);
        true
    }
}

/// Gives each partition the fewest members with which no member is idle. A client fetches from all
/// its partitions at once, so the locks of further ones would expire in its buffer. Members keep
/// their `earlier` partitions where possible.
fn assign(partitions: &[TopicPartition], earlier: &[&Assignment]) -> Vec<Assignment> {
    let sharing = earlier.len().div_ceil(partitions.len().max(1));
    let before = |member: usize| (member * sharing * partitions.len()).div_ceil(earlier.len());
    let quota = |member: usize| before(member + 1) - before(member);
    let mut missing = BTreeMap::from_iter(partitions.iter().map(|at| (*at, sharing)));
    let mut all = vec![Assignment::new(); earlier.len()];
    for (member, own) in all.iter_mut().enumerate() {
        for at in earlier[member] {
            if let Some(count) =
                missing.get_mut(at).filter(|it| **it > 0 && own.len() < quota(member))
            {
                *count -= 1;
                own.insert(*at);
            }
        }
    }
    let mut open = VecDeque::from_iter((0..all.len()).filter(|it| all[*it].len() < quota(*it)));
    for at in missing.into_iter().flat_map(|(at, count)| std::iter::repeat_n(at, count)) {
        let next = open.iter().position(|member| !all[*member].contains(&at));
        let Some(member) = next.and_then(|next| open.remove(next)) else { continue };
        all[member].insert(at);
        open.extend((all[member].len() < quota(member)).then_some(member));
    }
    all
}

#[cfg(test)]
mod tests {
    use kontiki_storage::id::TopicId;

    use super::*;

    /// Returns the assignment of `members`, of which the first ones had `earlier`.
    fn after(earlier: &[Assignment], members: usize, partitions: u32) -> Vec<Assignment> {
        let at = |partition| TopicPartition { topic: TopicId(1), partition };
        let none = Assignment::new();
        let earlier = Vec::from_iter((0..members).map(|it| earlier.get(it).unwrap_or(&none)));
        assign(&Vec::from_iter((0..partitions).map(at)), &earlier)
    }

    #[test]
    fn members_get_as_many_partitions_as_in_kafka() {
        let sizes = |members, partitions| {
            Vec::from_iter(after(&[], members, partitions).iter().map(BTreeSet::len))
        };
        assert_eq!(sizes(3, 3), [1, 1, 1]);
        assert_eq!(sizes(2, 5), [3, 2]);
        assert_eq!(sizes(4, 3), [2, 1, 2, 1]);
        assert_eq!(sizes(8, 1), [1; 8]);
        assert_eq!(sizes(2, 0), [0, 0]);
        assert!(sizes(0, 2).is_empty());
    }

    #[test]
    fn no_member_or_partition_is_idle_while_members_join_and_leave() {
        for partitions in 1..=12_u32 {
            let mut all = Vec::new();
            for members in (1..=20_usize).chain((1..20).rev()) {
                all = after(&all, members, partitions);
                assert!(all.iter().all(|own| !own.is_empty()), "{all:?}");
                for partition in 0..partitions {
                    let readers = all.iter().flatten().filter(|at| at.partition == partition);
                    let allowed = 1..=members.div_ceil(partitions as usize);
                    assert!(allowed.contains(&readers.count()), "{all:?}");
                }
                all.rotate_left(1);
            }
        }
    }

    #[test]
    fn a_new_member_takes_partitions_without_moving_others() {
        let two = after(&[], 2, 6);
        let three = after(&two, 3, 6);
        assert!(three.iter().zip(&two).all(|(now, earlier)| now.is_subset(earlier)), "{three:?}");
    }
}
