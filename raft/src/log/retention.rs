//! Decides how far one shard's log is purged. It does no I/O.
//!
//! A log normally keeps a configured number of entries and bytes. It keeps more for a follower that
//! is catching up, and drops entries that all members have had for `log_keep_ms`.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kontiki_storage::id::ReplicaId;
use tokio::time::Instant;

use super::transfers::Transfers;
use crate::mutant::{self, Mutant};
use crate::options::Options;

/// How long the leader keeps the entries that a follower needs after a snapshot, even if the
/// follower is unreachable or makes no progress. Waiting is cheaper than sending another snapshot.
const REBUILD_TIMEOUT: Duration = Duration::from_secs(60);

/// Minimum interval between age-based log purges. Each purge leaves a RocksDB range tombstone,
/// which slows reads.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

/// Another replica of the shard, voter or learner.
#[derive(Clone, Copy)]
pub(crate) struct Member {
    pub(crate) id: ReplicaId,
    /// The member's match index. Known only on the leader, once the member has responded.
    pub(crate) matched: Option<u64>,
    pub(crate) reachable: bool,
}

/// The current state of a Raft log. A purge index is the last entry to remove; 0 means none.
pub(crate) struct LogStatus {
    pub(crate) leads: bool,
    /// The last index that is purged or requested for purging.
    pub(crate) purged: u64,
    pub(crate) applied: u64,
    /// The index up to which the log is purged if no follower lags.
    pub(crate) window: u64,
    /// The index up to which the log is purged even if a lagging follower still needs the entries.
    pub(crate) bound: u64,
    pub(crate) is_disk_low: bool,
    pub(crate) members: Vec<Member>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PurgeDecision {
    pub(crate) purge: u64,
    /// Number of entries kept for lagging followers, in addition to those that the log normally
    /// keeps.
    pub(crate) retained: u64,
    /// Followers that make progress, but lag too far behind for the log to keep the entries that
    /// they need.
    pub(crate) overrun: Vec<ReplicaId>,
}

struct MemberProgress {
    matched: Option<u64>,
    at: Instant,
}

#[derive(Default)]
pub(crate) struct Retention {
    progress: BTreeMap<ReplicaId, MemberProgress>,
    /// Recent samples of the last index that all members had.
    checkpoints: VecDeque<(Instant, u64)>,
    /// The last index that all members had `log_keep_ms` ago.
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
        for member in &log.members {
            let mut idle = self.idle(log, member);
            let mut member_index = if log.leads {
                member.matched.unwrap_or(log.purged)
            } else if member.reachable {
                log.applied
            } else {
                // Keep all entries for an unreachable member: this replica may be the leader when
                // it returns.
                log.purged
            };
            let mut is_active = member.reachable && idle <= timeout;
            if let Some(transfer) = transfers.get(member.id) {
                member_index = member.matched.unwrap_or(0).max(transfer.index);
                idle = idle.min(transfer.progress_at().elapsed());
                is_active = idle <= REBUILD_TIMEOUT;
            }
            if member_index < log.purged {
                // The entries that this member needs are already purged, so it needs a snapshot
                // anyway.
                continue;
            }
            if is_active || idle < Duration::from_millis(absent_keep) {
                shared = shared.min(member_index);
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
        PurgeDecision { purge: window.max(expired), retained: log.window - window, overrun }
    }

    /// Returns the time since a member last made progress or was up to date.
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

    /// Returns the last log index that all members have stored for at least the duration `keep`.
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
#[path = "retention_test.rs"]
mod tests;
