//! Reconciliation: moves a member's assignment toward its target, one step per heartbeat.

use kontiki_state::group::TopicPartition;
use kontiki_state::mutant::{self, Mutant};

use super::ConsumerGroup;
use crate::coordinator::context::Context;
use crate::coordinator::partitions::Partitions;

/// For this long, a group member counts as the owner of a newly assigned partition even if its
/// heartbeats do not list it. They may have been sent before it learned of the assignment.
const ASSIGNMENT_GRACE_MS: u64 = 5_000;

impl ConsumerGroup {
    /// Moves a group member one step toward its target assignment: revokes partitions that it
    /// should not have, or else assigns those that have become free. `reported` is the epoch and
    /// partitions from its heartbeat. Returns whether its assignment changed.
    pub(super) fn reconcile(
        &mut self,
        context: &mut Context<'_>,
        id: &str,
        reported: Option<(i32, &Partitions)>,
    ) -> bool {
        let (now, epoch) = (context.now(), *context.epoch);
        let member = self.members.get_mut(id).expect("the caller passes an existing member");
        let is_reported =
            |at: &TopicPartition| reported.is_some_and(|(_, owned)| owned.0.contains(at));
        member.recently_assigned.retain(|at, until| now < *until && !is_reported(at));
        if reported.is_some() {
            member.unconfirmed.0.clear();
        }
        let (row, recent) = (&mut member.row, &member.recently_assigned);
        // A gRPC member's heartbeat may arrive late. Such a heartbeat cannot list partitions that
        // were assigned after it was sent.
        let may_be_late = row.connection > 0;
        let is_unreported = |since: u32| {
            reported.is_none_or(|(known, _)| may_be_late && known.cast_unsigned() < since)
        };
        let may_still_own = |at: &TopicPartition, since| {
            is_unreported(since) || is_reported(at) || recent.contains_key(at)
        };
        let before = row.revoking.0.len();
        row.revoking.0.retain(|at, since| may_still_own(at, *since));
        *context.changed |= row.revoking.0.len() != before;
        if !row.revoking.0.is_empty() {
            return false;
        }

        let surplus = row.assigned.0.keys().filter(|at| !row.target.0.contains(at));
        let surplus: Vec<TopicPartition> = surplus.copied().collect();
        let shrinks = !surplus.is_empty();
        // A member that has lost the grant of exactly these partitions would see no change, and
        // librdkafka reports only changes. They are not free either, because it may have received
        // them. The grant is therefore repeated until the member reports its partitions.
        if shrinks && member.unconfirmed.0.iter().eq(&surplus) {
            member.start_rebalance_timeout(now);
            return false;
        }
        member.revoke_until = None;
        if shrinks {
            *context.changed = true;
            for at in surplus {
                let since = row.assigned.0.remove(&at).unwrap_or(epoch);
                if may_still_own(&at, since) {
                    row.revoking.0.insert(at, since);
                }
            }
            if !row.revoking.0.is_empty() {
                member.revoke_until = Some(now + u64::from(row.rebalance_ms));
                return true;
            }
        }
        // A member that misses a new epoch must report its partitions, or it is fenced.
        let may_be_missed = reported.is_none() && row.epoch == epoch;
        if row.epoch != epoch {
            (row.previous_epoch, row.epoch) = (row.epoch, epoch);
            *context.changed = true;
        }
        self.grant_free(context, id, may_be_missed) || shrinks
    }

    /// Assigns the partitions of a member's target that are free, and returns whether there were
    /// any. `may_be_missed`: the member's next heartbeat will not show a lost response.
    fn grant_free(&mut self, context: &mut Context<'_>, id: &str, may_be_missed: bool) -> bool {
        let (now, epoch, row) = (context.now(), *context.epoch, &self.members[id].row);
        let missing = row.target.0.iter().filter(|at| !row.assigned.0.contains_key(at));
        let missing: Vec<TopicPartition> = missing.copied().collect();
        let free: Vec<TopicPartition> =
            missing.into_iter().filter(|at| !self.is_owned_by_other(id, at)).collect();
        if free.is_empty() {
            return false;
        }
        *context.changed = true;
        let member = self.members.get_mut(id).expect("the caller passes an existing member");
        // A gRPC member's heartbeats may not list the new partitions at first, so give it a grace
        // period. Kafka clients need none, because they send one heartbeat at a time.
        if member.row.connection > 0 {
            member.recently_assigned.extend(free.iter().map(|at| (*at, now + ASSIGNMENT_GRACE_MS)));
        } else if may_be_missed {
            member.unconfirmed.0.extend(&free);
        }
        member.row.assigned.0.extend(free.into_iter().map(|at| (at, epoch)));
        true
    }

    /// Whether another member owns the partition or has not finished revoking it.
    pub(super) fn is_owned_by_other(&self, id: &str, at: &TopicPartition) -> bool {
        let has = |row: &crate::coordinator::stored::StoredConsumerMember| {
            row.assigned.0.contains_key(at) || row.revoking.0.contains_key(at)
        };
        self.members.iter().any(|(other, member)| other != id && has(&member.row))
            && !mutant::is(Mutant::GroupGrantsEarly)
    }
}
