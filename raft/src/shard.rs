//! The handle of one shard on this node, for proposals, reads, and membership changes.

mod clock;
mod control;
mod progress;
mod read;
pub(crate) mod responder;
mod submit;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_storage::engine::{Engine, KeyRange, Order, Row, ScanLimit};
use kontiki_storage::id::{LogIndex, ReplicaId, ShardId};
use kontiki_storage::key::{FIRST_GENERATION, Space};
use kontiki_storage::{Error, Family, View};
use tokio::sync::watch;

pub(crate) use self::clock::ShardClock;
pub(crate) use self::progress::Progress;
pub use self::progress::Role;
pub(crate) use self::responder::CallbackResponder;
pub(crate) use self::submit::{Admission, Submitter};
pub use self::submit::{
    Applied, CommitTime, Expiry, OVERLOAD_BYTES_MIN, Pending, Sequence, Timing,
};
use crate::lease::VotePromise;
use crate::link::Links;
use crate::log::ShardLog;
use crate::log::transfers::CopyProgress;
use crate::replica::ApplyLock;
use crate::replica::Raft;

/// One shard's replica on this node. Cheap to clone.
#[derive(Clone)]
pub struct Shard(pub(crate) Arc<ShardInner>);

pub(crate) struct ShardInner {
    pub(crate) id: ShardId,
    pub(crate) replica: ReplicaId,
    pub(crate) raft: Raft,
    pub(crate) log: Arc<ShardLog>,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) submitter: Submitter,
    pub(crate) lock: ApplyLock,
    pub(crate) links: Arc<Links>,
    /// Before the process restarted, this replica may have promised its leader not to vote for
    /// others for some time. This keeps that promise.
    pub(crate) promise: Option<VotePromise>,
    pub(crate) clock: Arc<ShardClock>,
}

/// The current status of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The shard.
    pub shard: ShardId,
    /// The replica on this node.
    pub replica: ReplicaId,
    /// The current leader, if known.
    pub leader: Option<ReplicaId>,
    /// Raft term.
    pub term: u64,
    /// Whether this replica is the leader and has applied an entry of its term.
    pub ready: bool,
    /// Whether this replica is the leader and a quorum has responded to it recently.
    pub has_quorum: bool,
    /// Last index in the log.
    pub last: LogIndex,
    /// Last applied index.
    pub applied: LogIndex,
    /// The voting members.
    pub voters: Vec<ReplicaId>,
    /// The non-voting members.
    pub learners: Vec<ReplicaId>,
    /// On a leader: the match index of each other replica.
    pub matched: Vec<(ReplicaId, LogIndex)>,
    /// Whether the replica is out of service; see [`Shard::has_failed`].
    pub failed: bool,
}

/// A leader considers its quorum lost after this long without responses. It is much longer than the
/// heartbeat interval, to tolerate busy machines.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

/// The view of an incomplete replica.
struct ClosedView;

impl View for ClosedView {
    fn get(&self, _: Family, _: &[u8]) -> Result<Option<Bytes>, Error> {
        Err(Error::stopped())
    }

    fn scan(&self, _: Family, _: KeyRange, _: Order, _: ScanLimit) -> Result<Vec<Row>, Error> {
        Err(Error::stopped())
    }
}

impl Shard {
    /// Returns the timestamp that a command proposed now would get, in milliseconds since the Unix
    /// epoch. It can differ from the node's wall clock.
    pub fn time_ms(&self) -> i64 {
        self.0.clock.now_ms()
    }

    /// Returns the shard id.
    pub fn id(&self) -> ShardId {
        self.0.id
    }

    /// Returns the id of this node's replica.
    pub fn replica(&self) -> ReplicaId {
        self.0.replica
    }

    /// Subscribes to changes of the leader and of this replica's role.
    pub fn watch(&self) -> watch::Receiver<Role> {
        self.0.progress.role.subscribe()
    }

    /// Returns the current leader and this replica's role.
    pub fn role(&self) -> Role {
        *self.0.progress.role.borrow()
    }

    /// Returns the time since this replica learned of its current term, or since it was started.
    /// Returns `None` before the first election.
    pub fn term_age(&self) -> Option<Duration> {
        self.0.progress.term_start().map(|start| start.elapsed())
    }

    /// Returns a read view of the key-value store, and the key prefix of the shard's current state.
    /// All reads fail if the replica is [incomplete](Self::is_incomplete).
    pub fn view(&self) -> (Arc<dyn View>, Space) {
        let space = self.0.progress.space();
        if space.generation < FIRST_GENERATION {
            return (Arc::new(ClosedView), space);
        }
        (self.0.engine.clone().into_view(), space)
    }

    /// Returns a view of the key-value store that, unlike [`view`](Self::view), later writes do not
    /// affect. Drop it soon: it keeps overwritten rows on disk.
    pub fn snapshot_view(&self) -> Arc<dyn View> {
        let view = self.0.engine.snapshot();
        if self.is_incomplete() { Arc::new(ClosedView) } else { view }
    }

    /// Whether a range copy has changed this replica's state in place, and has not finished. The
    /// replica votes, but accepts no entries, and neither leads nor serves.
    pub fn is_incomplete(&self) -> bool {
        self.0.progress.is_incomplete()
    }

    /// Returns the size of the log entries after `matched`, possibly rounded up by a few MiB.
    /// `None` if they are purged, or were stored before this replica was started.
    pub fn lag_bytes(&self, matched: LogIndex) -> Option<u64> {
        self.0.log.bytes_after(matched.0)
    }

    /// Returns the progress of the snapshots and range copies that this leader is sending.
    pub fn copies(&self) -> Vec<CopyProgress> {
        self.0.log.transfers.progress()
    }

    /// Returns the lock that is held while this shard's rows are written; see [`ApplyLock`].
    pub fn apply_lock(&self) -> ApplyLock {
        self.0.lock.clone()
    }

    /// Returns the last applied index.
    pub fn applied(&self) -> LogIndex {
        LogIndex(*self.0.progress.applied_index.borrow())
    }

    /// Waits until this replica has applied `index`. May wait forever, so use a timeout.
    pub async fn wait_applied(&self, index: LogIndex) {
        let mut applied = self.0.progress.applied_index.subscribe();
        // `wait_for` cannot fail, because the shard owns the watch channel's sender.
        let _ = applied.wait_for(|applied| *applied >= index.0).await;
    }

    /// Whether the replica is out of service. It must be rebuilt, unless it has
    /// [halted](Self::halted_at).
    pub fn has_failed(&self) -> bool {
        self.0.progress.has_failed()
    }

    /// Returns the index of the entry whose `apply` panicked, if any. The replica has then stored
    /// all earlier entries and halted. It also halts at a committed entry that its leader lacks.
    /// Its data is intact, and must be kept.
    pub fn halted_at(&self) -> Option<LogIndex> {
        self.0.progress.halted_at()
    }

    /// Whether this replica has stopped taking part in its Raft group because the node's disk is
    /// stalled. It applies no new entries meanwhile.
    pub fn is_withdrawn(&self) -> bool {
        self.0.progress.is_withdrawn()
    }

    /// Takes this replica out of service because its stored data is corrupt. It serves no further
    /// requests, and must be rebuilt under a new id.
    pub async fn quarantine(&self, reason: &str) {
        tracing::error!(shard = %self.0.id, reason, "replica is corrupt and must be rebuilt");
        self.0.progress.mark_corrupt();
        self.0.submitter.close();
        // The replica's tasks may have ended already.
        let _ = self.0.raft.shutdown().await;
        self.0.progress.set_leader(None, self.role().term, false);
    }

    /// Takes this replica out of service after a failed read. An I/O error may be transient, unlike
    /// corruption, so in that case the replica is only [suspended](crate::RaftNode::suspended).
    pub async fn quarantine_for(&self, error: &Error) {
        if error.is_unreadable() {
            self.0.progress.suspend();
        }
        self.quarantine(&error.to_string()).await;
    }

    /// Takes this replica out of service because of a read failure that may be transient.
    pub(crate) async fn suspend(&self, reason: &str) {
        self.0.progress.suspend();
        self.quarantine(reason).await;
    }

    /// Returns the replica's full status, for display and metrics.
    pub fn status(&self) -> Status {
        use openraft::async_runtime::Instant as _;
        use openraft::async_runtime::watch::WatchReceiver as _;
        let is_only_late = self.accepts_requests();
        let receiver = self.0.raft.metrics();
        let metrics = receiver.borrow_watched();
        let membership = metrics.membership_config.membership();
        let ids = |ids: Vec<u64>| ids.into_iter().map(ReplicaId).collect();
        let matched = metrics.replication.iter().flatten();
        let role = self.role();
        let voters = ids(membership.voter_ids().collect());
        let acked = metrics.last_quorum_acked;
        let is_acked = acked.is_some_and(|acked| is_only_late || acked.elapsed() < QUORUM_TIMEOUT);
        Status {
            shard: self.0.id,
            replica: self.0.replica,
            leader: role.leader,
            term: role.term,
            ready: role.ready,
            has_quorum: role.leads && (is_acked || voters == [self.0.replica]),
            last: LogIndex(metrics.last_log_index.unwrap_or(0)),
            applied: self.applied(),
            voters,
            learners: ids(membership.non_write_voter_ids().collect()),
            matched: matched
                .map(|(id, at)| (ReplicaId(*id), LogIndex(at.as_ref().map_or(0, |at| at.index))))
                .collect(),
            failed: self.has_failed(),
        }
    }
}
