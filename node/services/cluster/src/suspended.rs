//! Decides whether a replica that was stopped after a failed read is rebuilt or restarted.
//!
//! A read error may be transient, and a shared disk array can cause one on all nodes at once. So a
//! replica is discarded only if its shard works without it. To check that, the node asks the other
//! nodes after the failure, so that two failed replicas cannot each believe that the other is
//! healthy.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_lock::MutexGuard;
use kontiki_proto::node::status_response::{self, shard::Role};
use kontiki_proto::node::{StatusRequest, StatusResponse};
use kontiki_raft::Suspension;
use kontiki_storage::id::{ReplicaId, ShardId};

use crate::Cluster;

/// How long a replica stays stopped after a failed read before each restart attempt. The other
/// replicas can elect a leader meanwhile.
const RESUME_AFTER: Duration = Duration::from_secs(5);

impl Cluster {
    pub(super) async fn check_suspended(&self) {
        let raft = &self.0.raft;
        let resuming = self.resuming().clone();
        let mut suspended = raft.suspended();
        suspended.retain(|it| !resuming.contains(&it.shard));
        if suspended.is_empty() {
            return;
        }
        let others = self.poll_remote_replicas().await;
        for Suspension { shard, replica, since } in suspended {
            let lost = self.with_catalog(|it| it.placement(shard).map(|it| it.lost.clone()));
            // Never rebuild a catalog replica from here: the other nodes must first agree to
            // replace it.
            let is_replaceable = shard != ShardId::CATALOG
                && self.catalog_is_current()
                && lost.is_some_and(|lost| works_without(shard, &lost, &others));
            if is_replaceable {
                tracing::warn!(%shard, %replica, "rebuilding an unreadable replica from its peers");
                raft.confirm_corruption(shard);
            } else if since.elapsed() >= RESUME_AFTER {
                tracing::error!(%shard, %replica, "cannot rebuild an unreadable replica, because \
                     the shard has no quorum without it; keeping its data and retrying. Check the \
                     disk");
                self.spawn_resume(shard);
            }
        }
    }

    /// Restarts a replica that stopped after a failed read. Runs in its own task, because the disk
    /// may hang and a timeout must not cancel the restart.
    pub(super) fn spawn_resume(&self, shard: ShardId) {
        self.resuming().insert(shard);
        let cluster = self.clone();
        self.0.shards.spawn("replica resumption", async move {
            if let Err(error) = Box::pin(cluster.0.raft.resume_replica(shard)).await {
                tracing::error!(%shard, %error, "failed to resume the replica");
            }
            cluster.resuming().remove(&shard);
        });
    }

    pub(super) fn resuming(&self) -> MutexGuard<'_, BTreeSet<ShardId>> {
        self.0.resuming.lock()
    }

    /// Asks the other nodes for the current state of their replicas. Cached reports could miss a
    /// recent failure.
    pub(super) async fn poll_remote_replicas(&self) -> Vec<status_response::Shard> {
        let disk = self.disk().0.to_vec().into();
        let request = StatusRequest { from_node: self.0.node.0, disk };
        let requests = self.connected_peers().map(|(node, address)| {
            let (mut peer, request) = (self.member_peer(node, &address), request.clone());
            async move { self.with_timeout(peer.status(self.request(request))).await.ok() }
        });
        let requests: Vec<_> = requests.collect();
        join_all(requests).await.into_iter().flatten().flat_map(usable_replicas).collect()
    }
}

/// Returns the replicas in a node's status report, or none if its disk hangs, because they then
/// acknowledge nothing.
fn usable_replicas(report: StatusResponse) -> Vec<status_response::Shard> {
    if report.disk_stalled { Vec::new() } else { report.shards }
}

/// Whether a shard can work with only the replicas in `others`: they include its leader and a
/// healthy majority of its voters.
pub(super) fn works_without(
    shard: ShardId,
    lost: &[ReplicaId],
    others: &[status_response::Shard],
) -> bool {
    let is_healthy = |it: &&status_response::Shard| {
        it.shard == shard.0
            && !it.failed
            && !it.incomplete
            && !lost.contains(&ReplicaId(it.replica))
    };
    let healthy: Vec<&status_response::Shard> = others.iter().filter(is_healthy).collect();
    let leaders = healthy.iter().filter(|it| it.role == i32::from(Role::Leader));
    leaders.max_by_key(|leader| leader.term).is_some_and(|leader| {
        let votes = leader.voters.iter().filter(|id| healthy.iter().any(|it| it.replica == **id));
        votes.count() * 2 > leader.voters.len()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(replica: u64, role: Role, failed: bool) -> status_response::Shard {
        let (voters, role) = (vec![1, 2, 3], role.into());
        status_response::Shard { shard: 1, replica, voters, role, failed, ..Default::default() }
    }

    #[test]
    fn a_replica_on_a_stalled_disk_does_not_count() {
        for (disk_stalled, count) in [(false, 1), (true, 0)] {
            let shards = vec![report(3, Role::Follower, false)];
            let status = StatusResponse { shards, disk_stalled, ..Default::default() };
            assert_eq!(usable_replicas(status).len(), count);
        }
    }

    #[test]
    fn a_replica_is_discarded_only_if_a_healthy_majority_has_a_leader() {
        let works = |others: &[status_response::Shard]| works_without(ShardId(1), &[], others);
        let leader = || report(2, Role::Leader, false);
        let follower = |replica| report(replica, Role::Follower, false);
        assert!(works(&[leader(), follower(3)]));
        assert!(!works(&[]), "a single node");
        assert!(!works(&[leader()]), "a node is down");
        assert!(!works(&[follower(2), follower(3)]), "no leader");
        assert!(!works(&[leader(), report(3, Role::Follower, true)]), "two fail at once");
        assert!(!works(&[leader(), follower(4)]), "the other is still being rebuilt");
        assert!(!works(&[leader(), status_response::Shard { incomplete: true, ..follower(3) }]));
        assert!(!works_without(ShardId(1), &[ReplicaId(3)], &[leader(), follower(3)]));
        assert!(!works_without(ShardId(2), &[], &[leader(), follower(3)]));
    }
}
