//! Moves leaderships: away from this node while it is [unfit](crate::fitness) or waits for the
//! [floor](crate::upgrade), and back to the preferred nodes.

use std::time::Duration;

use kontiki_proto::node::Fitness;
use kontiki_raft::{Shard, Status, is_one_batch};
use kontiki_shards::boxed;
use kontiki_state::catalog::plan;
use kontiki_storage::id::{LogIndex, NodeId, ReplicaId};

use super::Cluster;
use super::fitness::Rank;
use super::leader::{CAUGHT_UP_LAG_MAX, lag};
use super::peers::PeerTracker;

impl Cluster {
    /// Returns this node's fitness as its peers should see it. Below the floor, it refuses reads,
    /// so it must get no leaderships. Release 0.3.0 serves there, and also knows this flag.
    pub(crate) fn advertised_fitness(&self) -> Fitness {
        let mut fitness = self.fitness_report();
        fitness.in_minority |= !self.0.shards.catalog.is_at_floor();
        fitness
    }

    /// Transfers each leadership for which a voter on a fitter node has caught up. Returns whether
    /// there was one.
    pub(super) async fn hand_over_leaderships(&self) -> bool {
        // Below the floor, the peers have this rank too unless they serve, so nothing moves while
        // all nodes wait.
        let best = if self.0.shards.catalog.is_at_floor() { Rank::Fit } else { Rank::InMinority };
        let (own, mut has_moved) = (self.rank(self.0.node).max(best), false);
        // A stalled disk can block openraft, so Raft's layer withdraws such replicas itself.
        if own == Rank::Fit || self.0.raft.is_disk_stalled() {
            return false;
        }
        for shard in self.0.raft.shards().iter().filter(|shard| shard.role().ready) {
            let status = shard.status();
            let is_better = |voter: ReplicaId| {
                self.rank(voter.node()) < own && self.is_caught_up(shard, &status, voter)
            };
            // Without a quorum, the other voters elect a leader, and know better who can win.
            if let Some(to) = self.successor(&status, is_better).filter(|_| status.has_quorum) {
                has_moved |= transfer(shard, to, own).await;
            }
        }
        has_moved
    }

    /// Transfers leaderships to their preferred nodes, once those have been fit for
    /// `leader_return_ms`.
    pub(super) async fn return_leaderships(&self, peers: &PeerTracker) {
        let preferred = self.with_catalog(plan::leader_preferences);
        let mut moved = 0;
        for shard in self.0.raft.shards() {
            let Some(to) = preferred.get(&shard.id()).copied() else { continue };
            let status = shard.status();
            let is_due = peers.led_for(shard.id(), self.0.options.leader_keep_ms)
                && peers.fit_for(to, self.0.options.leader_return_ms);
            if !status.ready || status.failed || !is_due || self.is_busier(to) {
                continue;
            }
            let is_preferred =
                |it: ReplicaId| it.node() == to && self.is_caught_up(&shard, &status, it);
            let Some(replica) = self.successor(&status, is_preferred) else { continue };
            transfer(&shard, replica, Rank::Fit).await;
            moved += 1;
            if moved == self.0.options.leader_moves_max {
                return;
            }
        }
    }

    /// Transfers all leaderships of this node to other nodes. Called before shutdown.
    #[boxed]
    pub async fn transfer_leaderships(&self) {
        self.set_stopping();
        for shard in self.0.raft.shards().iter().filter(|shard| shard.role().leads) {
            if let Some(to) = self.successor(&shard.status(), |it| self.0.raft.reachable(it.node()))
                && transfer(shard, to, Rank::Unavailable).await
            {
                let mut role = shard.watch();
                let handed = role.wait_for(|role| !role.leads);
                let _ = tokio::time::timeout(Duration::from_millis(500), handed).await;
            }
        }
    }

    /// Picks the next leader among the other eligible voters: the fittest, and then the most up to
    /// date. The shard id decides between equal ones, which spreads the leaderships.
    pub(super) fn successor(
        &self,
        status: &Status,
        is_eligible: impl Fn(ReplicaId) -> bool,
    ) -> Option<ReplicaId> {
        let can_lead = |it: ReplicaId| {
            !self.is_known_stalled(it.node()) && !self.has_halted(status, it) && is_eligible(it)
        };
        let shard = self.0.raft.shard(status.shard)?;
        best_voter(status, can_lead, |node| self.rank(node), |matched| shard.lag_bytes(matched))
    }

    /// Waits briefly until the target of a leadership transfer has caught up, because writes pause
    /// until it has all entries. Returns false if this replica leads and that voter still lags.
    pub(super) async fn wait_for_successor(&self, shard: &Shard, to: ReplicaId) -> bool {
        let deadline = tokio::time::Instant::now() + self.0.options.call_timeout() / 2;
        loop {
            let status = shard.status();
            let is_follower = shard.role().leads && status.voters.contains(&to);
            if !is_follower || self.is_caught_up(shard, &status, to) {
                return true;
            }
            if tokio::time::Instant::now() >= deadline {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

fn best_voter(
    status: &Status,
    can_lead: impl Fn(ReplicaId) -> bool,
    rank: impl Fn(NodeId) -> Rank,
    bytes_after: impl Fn(LogIndex) -> Option<u64>,
) -> Option<ReplicaId> {
    let others = status.voters.iter().copied().filter(|it| *it != status.replica && can_lead(*it));
    let mut voters = Vec::from_iter(others);
    let first = (status.shard.0 as usize).checked_rem(voters.len())?;
    voters.rotate_left(first);
    voters.into_iter().min_by_key(|it| {
        let lag = lag(status, *it);
        let matched = LogIndex(status.last.0.saturating_sub(lag));
        let bytes = bytes_after(matched);
        // The size of entries is unknown if they are purged, or older than this replica's start.
        // As in `lag_of`, a voter that lacks applied entries of unknown size has not caught up.
        let lacks_many_bytes =
            bytes.map_or(matched < status.applied, |it| it > crate::lag::BYTES_MAX);
        // A voter that is far behind cannot take over in time, however fit its node is.
        let is_far = lag > CAUGHT_UP_LAG_MAX || lacks_many_bytes;
        (is_far, rank(it.node()), if is_one_batch(lag, bytes) { 0 } else { lag })
    })
}

/// Starts a transfer from a node of rank `own`, and returns whether that succeeded.
async fn transfer(shard: &Shard, to: ReplicaId, own: Rank) -> bool {
    let (result, shard, to) = (shard.transfer_leader(to).await, shard.id(), to.node());
    match &result {
        Ok(()) => tracing::info!(%shard, %to, fitness = ?own, "transferring leadership"),
        Err(error) => tracing::debug!(%shard, %error, "leadership transfer failed"),
    }
    result.is_ok()
}

#[cfg(test)]
mod tests {
    use kontiki_storage::id::ShardId;

    use super::*;

    fn replica(node: u32) -> ReplicaId {
        ReplicaId::new(NodeId(node), 1)
    }

    /// Returns the Raft status of a shard that node 1 leads and in which node 4 lags far behind.
    fn status(shard: u32) -> Status {
        Status {
            shard: ShardId(shard),
            replica: replica(1),
            leader: Some(replica(1)),
            term: 1,
            ready: true,
            has_quorum: true,
            last: LogIndex(5_000),
            applied: LogIndex(5_000),
            voters: (1..=4).map(replica).collect(),
            learners: Vec::new(),
            matched: vec![
                (replica(2), LogIndex(5_000)),
                (replica(3), LogIndex(4_900)),
                (replica(4), LogIndex(10)),
            ],
            failed: false,
        }
    }

    /// Returns the successors in three shards whose entries have `entry_bytes` each.
    fn successors(rank: fn(NodeId) -> Rank, entry_bytes: u64) -> [u32; 3] {
        let bytes_after = |matched: LogIndex| Some((5_000 - matched.0) * entry_bytes);
        let best = |shard| best_voter(&status(shard), |_| true, rank, bytes_after);
        [0, 1, 2].map(|shard| best(shard).unwrap().node().0)
    }

    #[test]
    fn a_follower_that_lacks_few_but_large_entries_is_not_chosen() {
        assert_eq!(successors(|_| Rank::Fit, 1 << 20), [2; 3]);
        let rank = |node: NodeId| if node.0 == 2 { Rank::LowDisk } else { Rank::Fit };
        assert_eq!(successors(rank, 1 << 20), [2; 3]);
    }

    #[test]
    fn a_follower_that_lacks_applied_entries_of_unknown_size_is_not_chosen() {
        let rank = |node: NodeId| if node.0 == 2 { Rank::LowDisk } else { Rank::Fit };
        let bytes_after = |matched: LogIndex| (matched.0 == 5_000).then_some(0);
        let best = |status: Status| best_voter(&status, |_| true, rank, bytes_after);
        assert_eq!(best(status(0)), Some(replica(2)));
        let unapplied = Status { applied: LogIndex(4_900), ..status(0) };
        assert_eq!(best(unapplied), Some(replica(3)), "node 3 has all applied entries");
    }

    #[test]
    fn shards_are_spread_over_the_fittest_nodes_that_keep_up() {
        let targets = |rank: fn(NodeId) -> Rank| successors(rank, 1_000);
        assert_eq!(targets(|_| Rank::Fit), [2, 3, 2]);
        assert_eq!(targets(|node| if node.0 == 2 { Rank::LowDisk } else { Rank::Fit }), [3; 3]);
        assert_eq!(targets(|node| if node.0 == 4 { Rank::Fit } else { Rank::Slow }), [2, 3, 2]);
        assert_eq!(best_voter(&status(0), |_| false, |_| Rank::Fit, |_| Some(0)), None);
    }
}
