//! Keeps leader leases safe across restarts and differing settings.
//!
//! A follower that responds to its leader makes a *vote promise*: it will not vote for another
//! candidate for a fixed time. While a quorum is bound by such promises, the leader serves reads
//! locally. openraft renews the promise at a restart, but assumes that all nodes have identical
//! settings, which never change. This module adds three rules:
//!
//! - A replica whose stored vote is for another leader may have responded to that leader just
//!   before the restart. Until that promise expires, it neither votes for another candidate nor
//!   starts an election.
//! - A node persists its promise duration before it makes any promise, because the duration may
//!   have been longer before the restart.
//! - Nodes exchange their promise durations. A leader bases its lease on the shortest.
//!
//! A leader gives up its lease before it transfers leadership: see [`Progress::revoke_lease`].
//!
//! [`Progress::revoke_lease`]: crate::shard::Progress::revoke_lease

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_storage::id::ReplicaId;
use kontiki_storage::{Error, Family, View, WriteBatch, key};
use tokio::time::Instant;

use crate::committer::CommitQueue;
use crate::mutant::{self, Mutant};
use crate::options::Options;
use crate::types::{Vote, VoteRequest};

/// Allows for the delay until openraft's task first runs.
const START_MARGIN: Duration = Duration::from_millis(5);

/// Returns the leader lease: 90% of the time for which followers promise not to vote, to allow for
/// clock drift.
pub(crate) fn lease_for(promised_ms: u64) -> Duration {
    Duration::from_millis(promised_ms * 9 / 10)
}

/// A promise not to vote for another candidate, which a replica may have made before it restarted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct VotePromise {
    pub(crate) leader: ReplicaId,
    until: Instant,
}

impl VotePromise {
    /// Before restarting, a follower may have promised its leader not to vote for another
    /// candidate. Returns that promise, or `None` if the stored vote shows that the replica was not
    /// a follower.
    pub(crate) fn from_vote(vote: Option<&Vote>, own: ReplicaId, until: Instant) -> Option<Self> {
        let vote = vote.filter(|vote| vote.committed && !mutant::is(Mutant::VoteAfterRestart))?;
        let leader = ReplicaId(vote.leader_id.voted_for);
        (leader != own).then_some(Self { leader, until })
    }

    /// Covers the time for which openraft, which has just started, refuses votes itself.
    pub(crate) fn after_start(self, options: &Options) -> Self {
        let refusal = Duration::from_millis(options.election_timeout_ms_max) + START_MARGIN;
        Self { until: self.until.max(Instant::now() + refusal), ..self }
    }

    pub(crate) fn is_expired(&self) -> bool {
        Instant::now() >= self.until
    }

    pub(crate) async fn wait_expired(&self) {
        if !self.is_expired() {
            tokio::time::sleep_until(self.until).await;
        }
    }

    /// Whether this replica must refuse the vote, because before restarting it promised its leader
    /// not to elect another. A vote for that leader or for a leadership transfer is allowed,
    /// because the leader has then given up its lease.
    pub(crate) fn forbids(&self, request: &VoteRequest) -> bool {
        let candidate = ReplicaId(request.vote.leader_id.voted_for);
        request.leadership_transfer_from.is_none() && candidate != self.leader && !self.is_expired()
    }
}

/// Returns the time until which this node must refuse to vote, because before its restart it may
/// have promised a leader not to. Also persists `own_ms`, the duration of such promises, unless a
/// longer one is stored.
pub(crate) async fn recover_promise_deadline(
    view: &dyn View,
    commits: &CommitQueue,
    started: Instant,
    own_ms: u64,
) -> Result<Instant, Error> {
    let stored = view.get(Family::State, &key::promise())?.map(decode).transpose()?;
    let longest = stored.map_or(own_ms, |stored| stored.max(own_ms));
    let until = started + Duration::from_millis(longest);
    let mut rows = WriteBatch::new();
    rows.put(Family::State, key::promise(), Bytes::copy_from_slice(&own_ms.to_be_bytes()));
    if stored.is_none_or(|stored| stored < own_ms) {
        commits.write(rows, false).await.map_err(Arc::unwrap_or_clone)?;
    } else if longest > own_ms {
        let commits = commits.clone();
        tokio::spawn(async move {
            tokio::time::sleep_until(until).await;
            // Ignore a failed write: the old, longer promise duration then stays stored, which only
            // delays voting after the next restart.
            let _ = commits.write(rows, false).await;
        });
    }
    Ok(until)
}

fn decode(value: Bytes) -> Result<u64, Error> {
    let bytes = <[u8; 8]>::try_from(value.as_ref());
    bytes.map(u64::from_be_bytes).map_err(|_| Error::corrupt("the promise row", "invalid length"))
}

#[cfg(test)]
mod tests;
