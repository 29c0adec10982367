//! Fast failover: when the connection to a leader's node is lost, an election starts as soon as the
//! leader lease expires.
//!
//! A process that exits closes its connections, which its peers notice immediately. That does not
//! prove that the leader has stopped, so the lease is still honored: no quorum votes for another
//! candidate before it expires, and reads that the old leader may still serve are current. Only the
//! election timeout after the lease is skipped, which exists to distinguish a slow leader from a
//! failed one.

use std::sync::Weak;
use std::time::Duration;

use kontiki_storage::id::{NodeId, ReplicaId};
use tokio::sync::watch;

use crate::node::{Inner, RaftNode};
use crate::shard::Shard;

/// An extra wait after the lease, which other followers may have renewed slightly later.
const AFTER_LEASE: Duration = Duration::from_millis(10);
/// The interval between attempts. Each has a single, different candidate, to avoid split votes.
const STEP: Duration = Duration::from_millis(60);
/// The number of attempts, after which the normal election timers take over.
const ATTEMPTS: usize = 6;

/// Starts a failover for each lost peer, until this node stops.
pub(crate) async fn run(node: Weak<Inner>, mut lost: watch::Receiver<Option<NodeId>>) {
    while lost.changed().await.is_ok() {
        let peer = *lost.borrow_and_update();
        let Some(peer) = peer else { continue };
        let Some(inner) = node.upgrade() else { return };
        tokio::spawn(succeed(RaftNode(inner), peer));
    }
}

async fn succeed(node: RaftNode, lost: NodeId) {
    let lease = Duration::from_millis(node.0.options.election_timeout_ms_max);
    tokio::time::sleep(lease + AFTER_LEASE).await;
    for attempt in 0..ATTEMPTS {
        if node.reachable(lost) {
            return;
        }
        let orphans: Vec<Shard> = node.shards().into_iter().filter(|s| led_by(s, lost)).collect();
        if orphans.is_empty() {
            return;
        }
        for shard in orphans {
            if stands(&shard, lost, attempt) {
                tracing::debug!(shard = %shard.id(), %lost, "leader lost; starting election");
                shard.stand().await;
            }
        }
        tokio::time::sleep(STEP + node.round_trips(2)).await;
    }
}

fn led_by(shard: &Shard, node: NodeId) -> bool {
    shard.role().leader.is_some_and(|leader| leader.node() == node)
}

/// Whether this replica is the candidate for this attempt. The rotation starts at a different voter
/// for each shard, which spreads leadership across nodes.
fn stands(shard: &Shard, lost: NodeId, attempt: usize) -> bool {
    let mut voters: Vec<ReplicaId> = shard.status().voters;
    voters.retain(|voter| voter.node() != lost);
    voters.sort_unstable();
    let turn = usize::try_from(shard.id().0).unwrap_or(0) + attempt;
    !voters.is_empty() && voters[turn % voters.len()] == shard.replica()
}
