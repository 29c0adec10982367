//! Decides how far one shard's log is purged. It does no I/O.
//!
//! A log normally keeps a configured number of entries and bytes, and more while a follower is
//! catching up. Entries are purged sooner once all replicas have had them for `log_keep_ms`.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kontiki_storage::id::ReplicaId;
use tokio::time::Instant;

use super::transfers::Transfers;
use crate::mutant::{self, Mutant};
use crate::options::Options;

/// After sending a snapshot to a follower, the leader keeps the later entries for this long even if
/// the follower makes no progress. That is cheaper than sending another snapshot.
const REBUILD_TIMEOUT: Duration = Duration::from_secs(60);

/// Minimum interval between two purges of log entries by age. Each purge leaves a RocksDB range
/// tombstone, which slows down reads.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

/// Another replica of the shard, voter or learner.
#[derive(Clone, Copy)]
pub(crate) struct Member {
    pub(crate) id: ReplicaId,
    /// The highest log index that this replica is known to have. Only the leader knows it, and only
    /// after the replica has responded.
    pub(crate) matched: Option<u64>,
    pub(crate) reachable: bool,
}

/// The state of a Raft log, from which its purging is decided. Each purge limit is the index of the
/// last entry to remove, or 0 for none.
pub(crate) struct LogStatus {
    pub(crate) leads: bool,
    /// Index of the last log entry that has been purged or is about to be.
    pub(crate) purged: u64,
    pub(crate) applied: u64,
    /// Log entries up to this index are purged, unless a lagging follower still needs them.
    pub(crate) window: u64,
    /// Entries up to this index may be purged even if a lagging follower still needs them.
    pub(crate) bound: u64,
    /// Entries up to this index hold data that must be erased soon. Only a follower that is making
    /// progress keeps them.
    pub(crate) erase: u64,
    pub(crate) is_disk_low: bool,
    /// Whether followers catch up by range copy.
    pub(crate) allows_ranges: bool,
    pub(crate) members: Vec<Member>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PurgeDecision {
    pub(crate) purge: u64,
    /// Number of extra log entries that are kept only because lagging followers still need them.
    pub(crate) retained: u64,
    /// Followers that are catching up, but are so far behind that the entries they need will be
    /// purged anyway.
    pub(crate) overrun: Vec<ReplicaId>,
}

struct MemberProgress {
    matched: Option<u64>,
    at: Instant,
}

#[derive(Default)]
pub(crate) struct Retention {
    progress: BTreeMap<ReplicaId, MemberProgress>,
    /// The highest log index that all replicas had, sampled at several recent times.
    checkpoints: VecDeque<(Instant, u64)>,
    /// The highest log index that all replicas have had for at least `log_keep_ms`.
    expired: u64,
}

impl Retention {
    /// Returns how far to purge the log. Call about once a second.
    pub(crate) fn decide(
        &mut self,
        log: &LogStatus,
        transfers: &Transfers,
        options: &Options,
    ) -> PurgeDecision {
        let member = |id: ReplicaId| log.members.iter().find(|member| member.id == id);
        self.progress.retain(|id, _| member(*id).is_some());
        transfers.retain(|id, transfer| {
            let caught_up = Some(transfer.index.max(log.window));
            log.leads && member(id).is_some_and(|member| member.matched < caught_up)
        });
        let timeout = Duration::from_millis(options.append_timeout_ms.saturating_mul(2));
        let absent_keep = if log.is_disk_low { 0 } else { options.log_absent_keep_ms };
        let (mut window, mut shared, mut overrun) = (log.window, log.applied, Vec::new());
        let mut erase = log.erase.min(log.applied);
        for member in &log.members {
            let mut idle = self.idle(log, member);
            let mut member_index = if log.leads {
                member.matched.unwrap_or(log.purged)
            } else if member.reachable {
                log.applied
            } else {
                // Keep the whole log for an unreachable replica: by the time it returns, this
                // replica may be the leader that must send it the entries.
                log.purged
            };
            let mut is_active = member.reachable && idle <= timeout;
            if let Some(transfer) = transfers.get(member.id) {
                member_index = member.matched.unwrap_or(0).max(transfer.index);
                idle = idle.min(transfer.progress_at().elapsed());
                is_active = idle <= REBUILD_TIMEOUT;
            }
            if member_index < log.purged {
                // Keep no entries for this replica: those that it needs next are already purged, so
                // it needs a snapshot anyway.
                continue;
            }
            // A full follower rejects records, and so never gets to the entries that delete them.
            // A range copy removes the deleted rows first.
            let needs_copy = log.allows_ranges && transfers.is_full(member.id);
            if is_active || (idle < Duration::from_millis(absent_keep) && !needs_copy) {
                shared = shared.min(member_index);
            }
            if is_active {
                erase = erase.min(member_index);
            }
            if log.leads && is_active && !mutant::is(Mutant::PurgeDuringSnapshot) {
                if member_index >= log.bound {
                    window = window.min(member_index);
                } else {
                    overrun.push(member.id);
                }
            }
        }
        let expired = self.expire(shared, Duration::from_millis(options.log_keep_ms));
        PurgeDecision {
            purge: window.max(expired).max(erase),
            retained: log.window - window,
            overrun,
        }
    }

    /// Returns how long ago another replica last made progress or was fully caught up.
    fn idle(&mut self, log: &LogStatus, member: &Member) -> Duration {
        let now = Instant::now();
        let seen =
            self.progress.entry(member.id).or_insert(MemberProgress { matched: None, at: now });
        let has_progressed = if log.leads {
            member.matched > seen.matched || member.matched >= Some(log.applied)
        } else {
            member.reachable
        };
        if has_progressed {
            seen.at = now;
        }
        seen.matched = member.matched;
        now - seen.at
    }

    /// Returns the highest log index that all replicas have had for at least `keep`. `shared` is
    /// the highest that they all have now.
    fn expire(&mut self, shared: u64, keep: Duration) -> u64 {
        let is_due = self
            .checkpoints
            .back()
            .is_none_or(|(at, index)| shared > *index && at.elapsed() >= CHECKPOINT_INTERVAL);
        if is_due && shared > self.expired {
            self.checkpoints.push_back((Instant::now(), shared));
        }
        while let Some(&(at, index)) = self.checkpoints.front()
            && at.elapsed() >= keep
        {
            self.expired = index;
            self.checkpoints.pop_front();
        }
        self.expired.min(shared)
    }
}

#[cfg(test)]
mod tests;
