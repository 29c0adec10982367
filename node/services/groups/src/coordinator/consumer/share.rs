//! The assignment of a share group (KIP-932). Leases keep members from getting the same record, so
//! a partition has several members, and none waits for another to give it up.

use kontiki_state::group::TopicPartition;

use super::ConsumerGroup;
use crate::coordinator::context::Context;

/// The name of Kafka's only assignor for share groups.
pub(super) const ASSIGNOR: &str = "simple";
/// A partition gets at least this many members, so that a slow or dead one does not stop it.
const MEMBERS_MIN: usize = 3;

impl ConsumerGroup {
    /// Deals the partitions of each topic to its subscribers, so that each gets at least one.
    pub(super) fn assign_shared(&mut self) {
        self.members.values_mut().for_each(|member| member.row.target.0.clear());
        let mut turn = 0;
        for (&topic, &count) in &self.topics {
            let rows = self.members.values_mut().map(|member| &mut member.row);
            let mut rows: Vec<_> = rows.filter(|row| row.topics.contains(&topic.0)).collect();
            let members = rows.len();
            let sharing = members.div_ceil(count.max(1) as usize).max(members.min(MEMBERS_MIN));
            for partition in (0..count).flat_map(|it| std::iter::repeat_n(it, sharing)) {
                rows[turn % members].target.0.insert(TopicPartition { topic, partition });
                turn += 1;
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
