//! The state of one replica that several tasks share: its Raft role, its applied index, and whether
//! it has failed.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};

use kontiki_lock::{Mutex, MutexGuard};
use kontiki_storage::id::{LogIndex, ReplicaId, ShardId};
use kontiki_storage::key::Space;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::codec::AppliedState;
use crate::election::Election;

/// Stands for the generation while a range copy changes the state. No state has this generation.
const INCOMPLETE: u32 = 0;

/// A shard's leader and this replica's role in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Role {
    /// The current leader, if known.
    pub leader: Option<ReplicaId>,
    /// Raft term.
    pub term: u64,
    /// Whether this replica is the leader.
    pub leads: bool,
    /// Whether this replica is the leader and has applied an entry of its own term. It has then
    /// also applied everything that earlier leaders committed.
    pub ready: bool,
}

/// The facts from which a replica's [`Role`] is computed. They include more than openraft's
/// metrics, which go stale while the disk is stalled.
#[derive(Default)]
struct Leadership {
    leader: Option<ReplicaId>,
    term: u64,
    /// When this replica learned of `term`.
    term_start: Option<Instant>,
    leads: bool,
    /// The last term in which this replica stepped down. It never leads again in that term.
    resigned: Option<u64>,
    /// The sender, term and time of the newest heartbeat that this replica rejected while its disk
    /// was stalled.
    last_heartbeat: Option<(ReplicaId, u64, Instant)>,
}

impl Leadership {
    fn role(&self, applied_term: u64) -> Role {
        let Self { leader, term, leads, resigned, last_heartbeat, .. } = *self;
        let following = |leader, term| Role { leader, term, leads: false, ready: false };
        match last_heartbeat {
            Some((other, newer, _)) if newer > term || (newer == term && leader.is_none()) => {
                following(Some(other), newer)
            }
            _ if leads && resigned == Some(term) => following(None, term),
            _ => Role { leader, term, leads, ready: leads && applied_term == term },
        }
    }
}

pub(crate) struct Progress {
    shard: ShardId,
    pub(crate) role: watch::Sender<Role>,
    leadership: Mutex<Leadership>,
    /// The shard's voters; empty while they are being changed.
    voters: Mutex<Vec<ReplicaId>>,
    /// When a write or a leadership transfer last waited for more replicas than a quorum.
    all_needed_at: watch::Sender<Option<Instant>>,
    pub(crate) election: Election,
    /// Whether this replica has stopped taking part in Raft because its disk is stalled; see
    /// [`crate::stall`].
    withdrawn: AtomicBool,
    /// Whether requests from other replicas are rejected because of a disk stall.
    rejecting: AtomicBool,
    pub(crate) applied_index: watch::Sender<u64>,
    applied_term: AtomicU64,
    /// The timestamp of the last applied command.
    applied_ms: AtomicI64,
    origin: Instant,
    /// Add this to the milliseconds elapsed since `origin` to get the shard's time. `i64::MIN`
    /// until a command has been applied.
    ahead_ms: AtomicI64,
    /// The generation of the current state, or [`INCOMPLETE`].
    generation: AtomicU32,
    /// Shared by AppendEntries requests, and held exclusively during a range copy.
    pub(crate) appends: tokio::sync::RwLock<()>,
    /// The term of the latest range copy that a leader has offered.
    copy_term: watch::Sender<u64>,
    failed: AtomicBool,
    /// Whether this replica failed because its data is corrupt. Such a failure does not stop the
    /// rest of the node.
    corrupt: AtomicBool,
    /// The index of the entry that panicked, if the replica has halted.
    halted_at: OnceLock<LogIndex>,
    /// When the replica failed. Set only if the failure may be transient, so that its data may
    /// still be intact.
    suspended: Mutex<Option<Instant>>,
    /// The last term in which this replica started a leadership transfer.
    lease_revoked_term: AtomicU64,
    /// Notified when corrupt or unreadable data is found while sending a snapshot.
    pub(crate) unreadable: Notify,
    /// The error that has stopped the state machine.
    pub(crate) machine_error: OnceLock<String>,
    /// Set once the state machine has been dropped and can write nothing more.
    pub(crate) machine_closed: watch::Sender<bool>,
}

impl Progress {
    /// Returns the timestamp of the last applied command, in milliseconds since the Unix epoch.
    pub(crate) fn applied_ms(&self) -> i64 {
        self.applied_ms.load(Ordering::Acquire)
    }

    pub(crate) fn set_applied_ms(&self, time_ms: i64) {
        // Update the clock offset even if it decreases. A shard whose clock is ahead corrects that
        // by slowing down, and a new leader must keep the correction.
        if self.applied_ms.fetch_max(time_ms, Ordering::AcqRel) < time_ms {
            let ahead = time_ms.saturating_sub(self.elapsed_ms());
            self.ahead_ms.store(ahead, Ordering::Release);
        }
    }

    fn elapsed_ms(&self) -> i64 {
        i64::try_from(self.origin.elapsed().as_millis()).unwrap_or(i64::MAX)
    }

    /// Returns the shard's current time: the timestamp of the last applied command plus the time
    /// elapsed since. `None` if no command was applied yet.
    pub(crate) fn time_ms(&self) -> Option<i64> {
        let ahead = self.ahead_ms.load(Ordering::Acquire);
        (ahead != i64::MIN).then(|| ahead.saturating_add(self.elapsed_ms()))
    }

    pub(crate) fn new(shard: ShardId) -> Self {
        let role = Role { leader: None, term: 0, leads: false, ready: false };
        Self {
            shard,
            role: watch::channel(role).0,
            leadership: Mutex::default(),
            voters: Mutex::default(),
            all_needed_at: watch::Sender::new(None),
            election: Election::default(),
            withdrawn: AtomicBool::new(false),
            rejecting: AtomicBool::new(false),
            applied_index: watch::channel(0).0,
            applied_term: AtomicU64::new(0),
            applied_ms: AtomicI64::new(0),
            origin: Instant::now(),
            ahead_ms: AtomicI64::new(i64::MIN),
            generation: AtomicU32::new(kontiki_storage::key::FIRST_GENERATION),
            appends: tokio::sync::RwLock::new(()),
            copy_term: watch::channel(0).0,
            failed: AtomicBool::new(false),
            corrupt: AtomicBool::new(false),
            halted_at: OnceLock::new(),
            suspended: Mutex::new(None),
            lease_revoked_term: AtomicU64::new(0),
            unreadable: Notify::new(),
            machine_error: OnceLock::new(),
            machine_closed: watch::channel(false).0,
        }
    }

    pub(crate) fn space(&self) -> Space {
        Space { shard: self.shard, generation: self.generation.load(Ordering::Acquire) }
    }

    /// Marks the state as incomplete until it is [reloaded](Self::reloaded). This changes the
    /// [space](Self::space), by which reads in progress notice it.
    pub(crate) fn set_incomplete(&self) {
        self.generation.store(INCOMPLETE, Ordering::Release);
    }

    pub(crate) fn is_incomplete(&self) -> bool {
        self.space().generation == INCOMPLETE
    }

    /// Asks a range copy in progress to end, unless it is from a later term. The returned receiver
    /// changes when the caller's own copy is superseded.
    pub(crate) fn supersede_copies(&self, term: u64) -> watch::Receiver<u64> {
        self.copy_term
            .send_if_modified(|latest| std::mem::replace(latest, term.max(*latest)) <= term);
        self.copy_term.subscribe()
    }

    pub(crate) fn applied(&self, applied: &AppliedState) {
        self.set_applied_ms(applied.time_ms);
        let Some(id) = applied.log_id else { return };
        if self.applied_term.swap(id.leader_id.term, Ordering::AcqRel) != id.leader_id.term {
            self.update_ready();
        }
        self.applied_index.send_replace(id.index);
    }

    pub(crate) fn reloaded(&self, space: Space, applied: &AppliedState) {
        self.set_applied_ms(applied.time_ms);
        assert_eq!(space.shard, self.shard, "a state belongs to its shard");
        self.generation.store(space.generation, Ordering::Release);
        self.applied(applied);
    }

    /// Records the leadership as reported by openraft.
    pub(crate) fn set_leader(&self, leader: Option<ReplicaId>, term: u64, leads: bool) {
        let mut leadership = self.leadership.lock();
        if leadership.term != term {
            leadership.term_start = Some(Instant::now());
        }
        *leadership = Leadership { leader, term, leads, ..*leadership };
        self.publish(&leadership);
    }

    pub(crate) fn voters(&self) -> MutexGuard<'_, Vec<ReplicaId>> {
        self.voters.lock()
    }

    /// Records that a write or a leadership transfer waits for more replicas than a quorum.
    pub(crate) fn record_all_needed(&self) {
        self.all_needed_at.send_replace(Some(Instant::now()));
    }

    pub(crate) fn watch_all_needed(&self) -> watch::Receiver<Option<Instant>> {
        self.all_needed_at.subscribe()
    }

    /// Whether all replicas were needed within the last second. No follower is then a spare.
    pub(crate) fn are_all_needed(&self) -> bool {
        self.all_needed_at.borrow().is_some_and(|at| at.elapsed().as_secs() < 1)
    }

    /// Returns when this replica learned of its current term.
    pub(crate) fn term_start(&self) -> Option<Instant> {
        self.leadership.lock().term_start
    }

    fn publish(&self, leadership: &Leadership) {
        self.role.send_if_modified(|role| {
            let new = leadership.role(self.applied_term.load(Ordering::Acquire));
            std::mem::replace(role, new) != new
        });
    }

    /// Sets whether this replica stops taking part in Raft because its disk is stalled. Returns
    /// true if it was the leader and has now stepped down.
    pub(crate) fn set_withdrawn(&self, withdrawn: bool) -> bool {
        self.withdrawn.store(withdrawn, Ordering::Release);
        let mut leadership = self.leadership.lock();
        let term = Some(leadership.term);
        let resigns = withdrawn && leadership.leads && leadership.resigned != term;
        if resigns {
            leadership.resigned = term;
            self.publish(&leadership);
        }
        resigns
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        self.withdrawn.load(Ordering::Acquire)
    }

    pub(crate) fn set_rejecting(&self, rejecting: bool) {
        self.rejecting.store(rejecting, Ordering::Release);
    }

    pub(crate) fn is_rejecting(&self) -> bool {
        self.rejecting.load(Ordering::Acquire)
    }

    /// Records the sender of a heartbeat that this replica rejected because its disk is stalled.
    /// The node can then still forward requests to that leader.
    pub(crate) fn record_heartbeat(&self, leader: ReplicaId, term: u64) {
        let mut leadership = self.leadership.lock();
        if leadership.last_heartbeat.is_none_or(|(_, known, _)| known <= term) {
            leadership.last_heartbeat = Some((leader, term, Instant::now()));
            self.publish(&leadership);
        }
    }

    /// Returns when this replica last rejected a leader's heartbeat because its own disk was
    /// stalled.
    pub(crate) fn last_heartbeat_at(&self) -> Option<Instant> {
        self.leadership.lock().last_heartbeat.map(|(_, _, at)| at)
    }

    fn update_ready(&self) {
        let applied_term = self.applied_term.load(Ordering::Acquire);
        self.role.send_if_modified(|role| {
            let ready = role.leads && role.term == applied_term;
            std::mem::replace(&mut role.ready, ready) != ready
        });
    }

    /// Invalidates the leader lease for the rest of `term`. A leadership transfer needs this,
    /// because followers then elect a new leader at once, possibly without the old one noticing.
    pub(crate) fn revoke_lease(&self, term: u64) {
        self.lease_revoked_term.fetch_max(term, Ordering::SeqCst);
    }

    pub(crate) fn is_lease_revoked(&self, term: u64) -> bool {
        self.lease_revoked_term.load(Ordering::SeqCst) >= term
    }

    pub(crate) fn failed(&self, error: &kontiki_storage::Error) {
        if error.is_unreadable() {
            self.suspend();
        }
        if error.is_corrupt() {
            self.corrupt.store(true, Ordering::Release);
        }
        tracing::error!(shard = %self.shard, %error, "replica state machine stopped");
        self.stop_serving();
    }

    /// Takes the replica out of service because applying the entry at `index` panicked.
    pub(crate) fn halt(&self, index: LogIndex, panic: &str) {
        tracing::error!(shard = %self.shard, index = index.0, panic,
            "replica halted, because applying a log entry panicked; its data is kept");
        self.set_halted(index);
    }

    /// Takes the replica out of service, and keeps it from being rebuilt.
    pub(crate) fn set_halted(&self, index: LogIndex) {
        // Set before `failed`: a replica that has failed without halting is rebuilt.
        self.halted_at.get_or_init(|| index);
        self.stop_serving();
    }

    pub(crate) fn halted_at(&self) -> Option<LogIndex> {
        self.halted_at.get().copied()
    }

    /// Marks the replica as failed and ends its leadership, without reporting corruption.
    pub(crate) fn stop_serving(&self) {
        self.failed.store(true, Ordering::Release);
        // Copy the term first: calling `set_leader` while `role` is borrowed would deadlock.
        let term = self.role.borrow().term;
        self.set_leader(None, term, false);
    }

    /// Records that the replica is about to fail with an error that may be transient. Does nothing
    /// if it has already failed.
    pub(crate) fn suspend(&self) {
        if !self.has_failed() {
            self.set_suspended(Some(Instant::now()));
        }
    }

    pub(crate) fn set_suspended(&self, since: Option<Instant>) {
        *self.suspended.lock() = since;
    }

    pub(crate) fn suspended_since(&self) -> Option<Instant> {
        *self.suspended.lock()
    }

    pub(crate) fn mark_corrupt(&self) {
        self.corrupt.store(true, Ordering::Release);
        self.failed.store(true, Ordering::Release);
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    pub(crate) fn is_corrupt(&self) -> bool {
        self.corrupt.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reporting a storage failure must not deadlock on the role's watch channel.
    #[test]
    fn storage_failure_ends_leadership() {
        let progress = Progress::new(ShardId(1));
        progress.set_leader(Some(ReplicaId(5)), 3, true);
        let full = kontiki_storage::Error::Full { op: "write", free: 0, limit: 1 };
        progress.failed(&full);
        let role = *progress.role.borrow();
        assert_eq!((role.leader, role.term, role.leads), (None, 3, false));
        assert!(progress.has_failed() && !progress.is_corrupt());
    }

    #[test]
    fn leadership_transfer_revokes_the_lease_for_the_rest_of_the_term() {
        let progress = Progress::new(ShardId(1));
        assert!(!progress.is_lease_revoked(1));
        progress.revoke_lease(5);
        // A late revocation for an earlier term must not undo the one for term 5.
        progress.revoke_lease(3);
        assert!(progress.is_lease_revoked(5) && !progress.is_lease_revoked(6));
    }
}
