//! Fast failover: when the connection to a leader's node is lost, an election starts as soon as the
//! leader lease expires.
//!
//! Peers notice at once when a process exits, because its connections close. But a closed
//! connection does not prove that the leader has stopped, so followers still wait until its lease
//! expires. They skip only the election timeout that would follow.

use std::sync::Weak;
use std::time::Duration;

use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use tokio::sync::watch;

use crate::node::{NodeInner, RaftNode};
use crate::shard::Shard;

/// Extra wait before an election, because the old leader's lease may expire slightly later on other
/// followers than on this one.
const LEASE_MARGIN: Duration = Duration::from_millis(10);
/// Interval between election attempts after a leader is lost. Each attempt has a single, different
/// candidate, to avoid split votes.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(60);
/// Number of fast election attempts after a leader is lost. After that, the normal election timers
/// take over.
const ATTEMPTS: usize = 6;

/// Starts an early election in the shards led by each peer whose connection is lost. Runs until
/// this node stops.
pub(crate) async fn run(node: Weak<NodeInner>, mut lost: watch::Receiver<Option<NodeId>>) {
    while lost.changed().await.is_ok() {
        let peer = *lost.borrow_and_update();
        let Some(peer) = peer else { continue };
        let Some(inner) = node.upgrade() else { return };
        tokio::spawn(fail_over(RaftNode(inner), peer));
    }
}

async fn fail_over(node: RaftNode, lost: NodeId) {
    let lease = Duration::from_millis(node.0.options.election_timeout_ms_max);
    tokio::time::sleep(lease + LEASE_MARGIN).await;
    for attempt in 0..ATTEMPTS {
        if node.reachable(lost) {
            return;
        }
        let leaderless: Vec<Shard> =
            node.shards().into_iter().filter(|s| led_by(s, lost)).collect();
        if leaderless.is_empty() {
            return;
        }
        for shard in leaderless {
            if is_candidate(&shard, lost, attempt) {
                tracing::debug!(shard = %shard.id(), %lost, "leader lost; starting election");
                shard.campaign().await;
            }
        }
        tokio::time::sleep(ATTEMPT_INTERVAL + node.round_trips(2)).await;
    }
}

/// Starts an election if a restarted follower has not heard from `leader` by the end of its vote
/// promise. openraft would wait for another election timeout.
pub(crate) async fn after_restart(shard: &Shard, leader: ReplicaId) {
    for attempt in 0..2 {
        // The former leader may have restarted too, and its election goes first.
        tokio::time::sleep(ATTEMPT_INTERVAL).await;
        if shard.0.progress.election.silence().is_some() || !led_by(shard, leader.node()) {
            return;
        }
        if is_candidate(shard, leader.node(), attempt) {
            shard.campaign().await;
        }
    }
}

impl RaftNode {
    /// Tries to make this node the first leader of a shard that was just initialized. All of its
    /// replicas vote for themselves, so the first one to campaign again wins.
    pub async fn campaign_in_new_shard(&self, shard: ShardId) {
        for _ in 0..ATTEMPTS * 2 {
            let Some(shard) = self.shard(shard).filter(|it| it.role().leader.is_none()) else {
                return;
            };
            shard.campaign().await;
            tokio::time::sleep(ATTEMPT_INTERVAL + self.round_trips(2)).await;
        }
    }
}

/// Whether the link to the shard's leader has been down for long enough to start an election.
pub(crate) fn has_lost_leader(shard: &Shard) -> bool {
    let link = shard.role().leader.and_then(|leader| shard.0.links.get(leader.node()));
    let lost_at = link.filter(|link| !link.is_up()).and_then(|link| *link.lost_at());
    lost_at.is_some_and(|at| at.elapsed() >= shard.0.submitter.lease())
}

fn led_by(shard: &Shard, node: NodeId) -> bool {
    shard.role().leader.is_some_and(|leader| leader.node() == node)
}

/// Whether this replica is the one to stand for election in the given attempt. The candidate
/// rotates by attempt and by shard id, which spreads leaders across nodes.
fn is_candidate(shard: &Shard, lost: NodeId, attempt: usize) -> bool {
    let mut voters: Vec<ReplicaId> = shard.status().voters;
    voters.retain(|voter| voter.node() != lost);
    voters.sort_unstable();
    let turn = usize::try_from(shard.id().0).unwrap_or(0) + attempt;
    !voters.is_empty() && voters[turn % voters.len()] == shard.replica()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crate::Options;
    use crate::tests::cluster::{Cluster, SHARD};

    #[tokio::test]
    async fn the_node_that_campaigns_leads_a_new_shard() {
        let options = Options {
            election_timeout_ms_min: 50_000,
            election_timeout_ms_max: 60_000,
            ..Options::default()
        };
        let (cluster, replicas) = Cluster::uninitialized(options).await;
        // Without connections, each replica votes for itself.
        cluster.nodes.iter().for_each(|node| node.set_peers(&BTreeMap::new()));
        for node in &cluster.nodes {
            node.initialize(SHARD, &replicas).await.unwrap();
        }
        cluster.connect();
        while cluster.shard(1).role().leader.is_none() {
            cluster.nodes[1].campaign_in_new_shard(SHARD).await;
        }
        assert_eq!(cluster.shard(1).role().leader, Some(replicas[1]));
    }
}
