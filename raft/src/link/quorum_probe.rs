//! A leader without a quorum pauses its heartbeats, so that the other replicas can elect a new one.
//!
//! A follower that receives heartbeats refuses to vote. With four or more voters, a leader that
//! reaches only a minority could thus block elections forever. Such a leader therefore pauses its
//! heartbeats, and resumes them now and then to see whether its quorum is back. Pausing is safe,
//! because it has the same effect as lost messages.
//!
//! openraft's `quorum_loss_probe_interval` is not used, because it pauses as soon as the leader
//! lease expires. Kontiki's lease lasts only two heartbeats, so one late response would depose a
//! healthy leader.

use std::sync::OnceLock;
use std::time::Duration;

use openraft::async_runtime::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;

use super::Links;
use crate::mutant::{self, Mutant};
use crate::replica::Raft;

/// How long a leader without a quorum sends heartbeats before it pauses them, as a multiple of the
/// leader lease.
const PROBE_LEASES: u128 = 3;
/// How long a leader without a quorum pauses its heartbeats, as a multiple of the leader lease. The
/// pause lets the followers time out and hold several rounds of voting.
const PAUSE_LEASES: u128 = 6;

/// Returns the time since a quorum last responded. Always zero with three or fewer voters, where
/// heartbeats are never paused.
type QuorumAge = Box<dyn Fn() -> Duration + Send + Sync>;

/// Decides when the leader of one shard pauses its heartbeats.
pub(crate) struct QuorumProbe {
    lease: Duration,
    quorum_age: OnceLock<QuorumAge>,
}

impl QuorumProbe {
    pub(crate) fn new(options: &crate::Options) -> Self {
        // The pause must also outlast the patience of a follower that cannot ask the leader.
        let lease_ms = options.election_timeout_ms_max.max(options.leader_patience_ms / 3);
        let lease = Duration::from_millis(lease_ms);
        Self { lease, quorum_age: OnceLock::new() }
    }

    /// Starts reading from `raft`'s metrics when a quorum last responded. Not part of `new`,
    /// because `raft` does not exist yet at that point.
    pub(crate) fn attach(&self, raft: &Raft) {
        let receiver = raft.metrics();
        let _ = self.quorum_age.set(Box::new(move || {
            let metrics = receiver.borrow_watched();
            if metrics.membership_config.membership().voter_ids().count() <= 3 {
                return Duration::ZERO;
            }
            metrics.last_quorum_acked.map_or(Duration::MAX, |acked| acked.elapsed())
        }));
    }

    /// Whether a leader without a quorum must skip its heartbeat now, to allow an election.
    /// `leading` is the time since it became leader.
    pub(super) fn is_paused(&self, leading: Duration, links: &Links) -> bool {
        let age = self.quorum_age.get().map_or(Duration::ZERO, |age| age()).min(leading);
        // The pause must outlast the time for which followers refuse to vote after a heartbeat, so
        // use the longest such time.
        age > self.lease.max(links.load.patience())
            && is_pause(age, self.lease.max(links.longest_promise()))
            && !mutant::is(Mutant::NoQuorumProbe)
    }
}

fn is_pause(age: Duration, lease: Duration) -> bool {
    (age.as_millis() / lease.as_millis()) % (PROBE_LEASES + PAUSE_LEASES) >= PROBE_LEASES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_quorum_loss_causes_no_pause_and_every_pause_ends() {
        let lease = Duration::from_millis(340);
        let paused: Vec<u32> = (0..14).filter(|leases| is_pause(lease * *leases, lease)).collect();
        assert_eq!(paused, [3, 4, 5, 6, 7, 8, 12, 13]);
    }
}
