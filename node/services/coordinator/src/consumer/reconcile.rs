//! Reconciliation: moves a member's assignment toward its target, one step per heartbeat.

use kontiki_state::group::TopicPartition;
use kontiki_state::mutant::{self, Mutant};

use super::Consumer;
use crate::context::Context;
use crate::partitions::Partitions;

/// Time during which a member's heartbeats may omit a newly assigned partition. Two heartbeats can
/// be in flight, so the second may be sent before the response to the first arrives.
const FRESH_MS: u64 = 5_000;

impl Consumer {
    /// Advances a member by one step: revokes partitions outside its target, or assigns target
    /// partitions that are free. `said` holds the epoch and partitions that the member reported.
    /// Returns whether its assignment changed.
    pub(super) fn reconcile(
        &mut self,
        context: &mut Context<'_>,
        id: &str,
        said: Option<(i32, &Partitions)>,
    ) -> bool {
        let (now, epoch) = (context.now(), *context.epoch);
        let member = self.members.get_mut(id).expect("the caller passes an existing member");
        let says = |at: &TopicPartition| said.is_some_and(|(_, owned)| owned.0.contains(at));
        member.fresh.retain(|at, until| now < *until && !says(at));
        let (row, fresh) = (&mut member.row, &member.fresh);
        // A delayed heartbeat carries no information about partitions assigned in later epochs.
        let may_be_late = row.line > 0;
        let is_untold =
            |since: u32| said.is_none_or(|(known, _)| may_be_late && known.cast_unsigned() < since);
        let still_has =
            |at: &TopicPartition, since| is_untold(since) || says(at) || fresh.contains_key(at);
        let before = row.revoked.0.len();
        row.revoked.0.retain(|at, since| still_has(at, *since));
        *context.changed |= row.revoked.0.len() != before;
        if !row.revoked.0.is_empty() {
            return false;
        }
        member.revoke_until = None;

        let surplus = row.held.0.keys().filter(|at| !row.target.0.contains(at));
        let surplus: Vec<TopicPartition> = surplus.copied().collect();
        let shrinks = !surplus.is_empty();
        if shrinks {
            *context.changed = true;
            for at in surplus {
                let since = row.held.0.remove(&at).unwrap_or(epoch);
                if still_has(&at, since) {
                    row.revoked.0.insert(at, since);
                }
            }
            if !row.revoked.0.is_empty() {
                member.revoke_until = Some(now + u64::from(row.rebalance_ms));
                return true;
            }
        }
        if row.epoch != epoch {
            (row.former_epoch, row.epoch) = (row.epoch, epoch);
            *context.changed = true;
        }
        let missing = row.target.0.iter().filter(|at| !row.held.0.contains_key(at));
        let missing: Vec<TopicPartition> = missing.copied().collect();
        let free: Vec<TopicPartition> =
            missing.into_iter().filter(|at| !self.is_taken(id, at)).collect();
        if free.is_empty() {
            return shrinks;
        }
        *context.changed = true;
        let member = self.members.get_mut(id).expect("the caller passes an existing member");
        // Kafka clients need no grace period: they have one heartbeat in flight at a time, and
        // report their owned partitions only once.
        if member.row.line > 0 {
            member.fresh.extend(free.iter().map(|at| (*at, now + FRESH_MS)));
        }
        member.row.held.0.extend(free.into_iter().map(|at| (at, epoch)));
        true
    }

    /// Whether another member owns the partition or has not finished revoking it.
    fn is_taken(&self, id: &str, at: &TopicPartition) -> bool {
        let has = |row: &crate::stored::StoredReader| {
            row.held.0.contains_key(at) || row.revoked.0.contains_key(at)
        };
        self.members.iter().any(|(other, member)| other != id && has(&member.row))
            && !mutant::is(Mutant::GroupGrantsEarly)
    }
}
