//! Tracks the leader of each shard.
//!
//! For a shard with a local replica, that replica knows the leader. For other shards, the router
//! uses hints from "not leader" errors and from periodic status requests.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_base::{Code, Error};
use kontiki_proto::node::StatusRequest;
use kontiki_raft::{Role, Shard};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use tokio::sync::watch;

use super::Router;

/// The polling interval for leader changes if there is no local replica to watch.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Reports the changes of a shard's leader that happen after this watch is created.
pub(super) struct LeaderWatch {
    role: Option<watch::Receiver<Role>>,
    hints: watch::Receiver<BTreeMap<ShardId, NodeId>>,
}

impl LeaderWatch {
    /// Waits until the leader may have changed.
    pub(super) async fn changed(&mut self) {
        let role = async {
            match &mut self.role {
                // If the local replica is dropped, fall back to polling.
                Some(role) => match role.changed().await {
                    Ok(()) => {}
                    Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
                },
                // There is no local replica to watch. Wake up periodically, in case one is created.
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        };
        let hints = async {
            if self.hints.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = role => {}
            () = hints => {}
        }
    }
}

impl Router {
    /// Returns the leader of a shard, as far as this node knows.
    pub fn leader(&self, shard: ShardId) -> Option<NodeId> {
        self.leader_and_term(shard).0
    }

    /// The leader and the term of a shard, as far as this node knows.
    pub fn leader_and_term(&self, shard: ShardId) -> (Option<NodeId>, u64) {
        match self.replica(shard) {
            Some(replica) => {
                let role = replica.role();
                (role.leader.map(ReplicaId::node), role.term)
            }
            None => (self.0.hints.borrow().get(&shard).copied(), 0),
        }
    }

    /// Returns this node's replica of a shard, unless it has failed or has never seen an election.
    fn replica(&self, shard: ShardId) -> Option<Shard> {
        let replica = self.0.raft.shard(shard).filter(|replica| !replica.has_failed())?;
        // A replica at term 0 has never seen an election, so it cannot know the leader.
        (replica.role().term > 0).then_some(replica)
    }

    pub(super) fn leader_watch(&self, shard: ShardId) -> LeaderWatch {
        let role = self.0.raft.shard(shard).map(|replica| replica.watch());
        LeaderWatch { role, hints: self.0.hints.subscribe() }
    }

    /// Resolves when a pending call to `former` should be repeated, and returns where: another node
    /// leads, or `former` is now reached through a relay.
    pub async fn redirection(&self, shard: ShardId, former: NodeId) -> NodeId {
        tokio::select! {
            biased;
            leader = self.successor(shard, former) => leader,
            () = self.0.raft.relayed(former) => former,
        }
    }

    async fn successor(&self, shard: ShardId, former: NodeId) -> NodeId {
        loop {
            let mut leader_watch = self.leader_watch(shard);
            if let Some(leader) = self.leader(shard).filter(|leader| *leader != former) {
                return leader;
            }
            leader_watch.changed().await;
        }
    }

    /// Updates the cached leader of a shard after the node `by` has rejected a request, usually
    /// with "not leader".
    pub(super) fn record_rejection(&self, shard: ShardId, by: NodeId, error: &Error) {
        if error.code == Code::NO_QUORUM {
            self.record_no_quorum(shard, by);
        }
        // A hint at an unreachable node would be removed by the next attempt. Each such change
        // wakes all waiting requests, which would then retry without their backoff.
        let hint = error.leader.filter(|leader| *leader != by && self.0.raft.reachable(*leader));
        self.0.hints.send_if_modified(|hints| match hint {
            Some(leader) => hints.insert(shard, leader) != Some(leader),
            None => hints.get(&shard) == Some(&by) && hints.remove(&shard).is_some(),
        });
    }

    /// Returns the node to send a shard's request to: the leader if known, otherwise each replica
    /// in turn. `None` means that the caller should wait.
    pub(super) fn candidate(&self, shard: ShardId, attempt: usize) -> Option<NodeId> {
        if let Some(leader) = self.leader(shard) {
            return Some(leader);
        }
        if self.replica(shard).is_some() {
            // Wait instead of asking other nodes: this node's own replica will learn who the new
            // leader is.
            return None;
        }
        let nodes: Vec<NodeId> = self.0.catalog.read(|catalog| {
            let replicas = catalog.placement(shard).map(|placement| placement.replicas());
            replicas.unwrap_or_default().into_iter().map(ReplicaId::node).collect()
        });
        let others: Vec<NodeId> = nodes.into_iter().filter(|node| *node != self.0.node).collect();
        (!others.is_empty()).then(|| others[attempt % others.len()])
    }

    /// Waits for a leader change, for at most the retry delay.
    pub(super) async fn wait_for_leader(&self, shard: ShardId) {
        let pause = Duration::from_millis(self.0.options.retry_ms);
        // A timeout is not an error: the caller checks again.
        let _ = tokio::time::timeout(pause, self.leader_watch(shard).changed()).await;
    }

    /// Periodically polls other nodes for the leaders of shards without a local replica. Never
    /// returns.
    pub async fn watch_leaders(&self, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            let absent: Vec<ShardId> = self.0.catalog.read(|catalog| {
                let shards = catalog.placements().map(|placement| placement.shard);
                shards.filter(|shard| self.0.raft.shard(*shard).is_none()).collect()
            });
            if absent.is_empty() {
                continue;
            }
            self.poll_leaders(&absent, interval).await;
        }
    }

    async fn poll_leaders(&self, absent: &[ShardId], within: Duration) {
        let nodes: Vec<(NodeId, String)> = self.0.catalog.read(|catalog| {
            let others = catalog.nodes().filter(|node| node.spec.node != self.0.node);
            others.map(|node| (node.spec.node, node.spec.peer_address.clone())).collect()
        });
        let nodes = nodes.into_iter().filter(|(node, _)| self.0.raft.reachable(*node));
        // Ask all nodes concurrently, so that an unresponsive one does not delay the others.
        let requests = nodes.map(|(node, address)| async move {
            let mut client = self.client(node, &address);
            let requests =
                tokio::time::timeout(within, client.status(StatusRequest::default())).await;
            if !matches!(requests, Ok(Ok(_))) {
                tracing::debug!(%node, "leader status request failed");
            }
            requests.ok()?.ok()
        });
        let mut newest: BTreeMap<ShardId, (u64, NodeId)> = BTreeMap::new();
        let mut responses: FuturesUnordered<_> = requests.collect();
        while let Some(response) = responses.next().await {
            let Some(response) = response else { continue };
            for status in response.into_inner().shards {
                let shard = ShardId(status.shard);
                if status.leader == 0 || !absent.contains(&shard) {
                    continue;
                }
                let found = (status.term, ReplicaId(status.leader).node());
                let known = newest.entry(shard).or_insert(found);
                *known = (*known).max(found);
            }
            self.0.hints.send_if_modified(|hints| {
                newest.iter().fold(false, |changed, (shard, (_, leader))| {
                    hints.insert(*shard, *leader) != Some(*leader) || changed
                })
            });
        }
    }
}
