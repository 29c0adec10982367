//! Who leads a shard, and news of it.
//!
//! Of a shard that has a replica here, that replica knows. Of the others it is what other nodes
//! say: those that refuse because they don't lead, and those that are asked from time to time.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_proto::node::StatusRequest;
use kontiki_raft::{Role, Shard};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use tokio::sync::watch;

use super::Router;
use crate::error::{Code, Error};

/// How often it is looked who leads where nothing here hears of it.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// Hears of every change of who leads a shard, from its making on.
pub(super) struct News {
    role: Option<watch::Receiver<Role>>,
    hints: watch::Receiver<BTreeMap<ShardId, NodeId>>,
}

impl News {
    /// Somebody else may lead.
    pub(super) async fn changed(&mut self) {
        let role = async {
            match &mut self.role {
                // The replica may go: then others have to be asked.
                Some(role) => match role.changed().await {
                    Ok(()) => {}
                    Err(_) => tokio::time::sleep(LOOK_AGAIN).await,
                },
                // One may come.
                None => tokio::time::sleep(LOOK_AGAIN).await,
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
    /// Who leads a shard, as far as this node knows.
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

    /// The replica here, if it takes part.
    fn replica(&self, shard: ShardId) -> Option<Shard> {
        let replica = self.0.raft.shard(shard).filter(|replica| !replica.has_failed())?;
        // One that is still empty, or follows as a learner of nobody, knows nothing.
        (replica.role().term > 0).then_some(replica)
    }

    pub(super) fn news(&self, shard: ShardId) -> News {
        let role = self.0.raft.shard(shard).map(|replica| replica.watch());
        News { role, hints: self.0.hints.subscribe() }
    }

    /// Resolves when another node than `former` is known to lead.
    pub async fn successor(&self, shard: ShardId, former: NodeId) -> NodeId {
        loop {
            let mut news = self.news(shard);
            if let Some(leader) = self.leader(shard).filter(|leader| *leader != former) {
                return leader;
            }
            news.changed().await;
        }
    }

    /// A node has refused, most likely because it doesn't lead: who might, then?
    pub(super) fn refused(&self, shard: ShardId, by: NodeId, why: &Error) {
        if why.code == Code::NO_QUORUM {
            self.lacks_quorum(shard, by);
        }
        let hint = why.leader.filter(|leader| *leader != by);
        self.0.hints.send_if_modified(|hints| match hint {
            Some(leader) => hints.insert(shard, leader) != Some(leader),
            None => hints.get(&shard) == Some(&by) && hints.remove(&shard).is_some(),
        });
    }

    /// The node to ask next: the leader where it is known, else one of the replicas, by turns.
    pub(super) fn candidate(&self, shard: ShardId, turn: usize) -> Option<NodeId> {
        if let Some(leader) = self.leader(shard) {
            return Some(leader);
        }
        if self.replica(shard).is_some() {
            // This node takes part in the election, and will hear of its end.
            return None;
        }
        let nodes: Vec<NodeId> = self.0.catalog.look(|catalog| {
            let replicas = catalog.placement(shard).map(|placement| placement.replicas());
            replicas.unwrap_or_default().into_iter().map(ReplicaId::node).collect()
        });
        let others: Vec<NodeId> = nodes.into_iter().filter(|node| *node != self.0.node).collect();
        (!others.is_empty()).then(|| others[turn % others.len()])
    }

    /// Waits for news of who leads a shard, or for the time to ask again.
    pub(super) async fn wait_for_leader(&self, shard: ShardId) {
        let pause = Duration::from_millis(self.0.options.retry_ms);
        // Too late is no failure: whoever waits looks again.
        let _ = tokio::time::timeout(pause, self.news(shard).changed()).await;
    }

    /// Asks other nodes who leads the shards that have no replica here. Ends never.
    pub async fn watch_leaders(&self, every: Duration) {
        loop {
            tokio::time::sleep(every).await;
            let absent: Vec<ShardId> = self.0.catalog.look(|catalog| {
                let shards = catalog.placements().map(|placement| placement.shard);
                shards.filter(|shard| self.0.raft.shard(*shard).is_none()).collect()
            });
            if absent.is_empty() {
                continue;
            }
            self.ask_for_leaders(&absent, every).await;
        }
    }

    async fn ask_for_leaders(&self, absent: &[ShardId], within: Duration) {
        let nodes: Vec<(NodeId, String)> = self.0.catalog.look(|catalog| {
            let others = catalog.nodes().filter(|node| node.spec.node != self.0.node);
            others.map(|node| (node.spec.node, node.spec.peer_address.clone())).collect()
        });
        let nodes = nodes.into_iter().filter(|(node, _)| self.0.raft.reachable(*node));
        // All at once: one that is silent must not hide what the others know.
        let asked = nodes.map(|(node, address)| async move {
            let mut client = self.client(node, &address);
            let asked = tokio::time::timeout(within, client.status(StatusRequest::default())).await;
            if !matches!(asked, Ok(Ok(_))) {
                tracing::debug!(%node, "doesn't say who leads");
            }
            asked.ok()?.ok()
        });
        let mut newest: BTreeMap<ShardId, (u64, NodeId)> = BTreeMap::new();
        for answer in join_all(asked).await.into_iter().flatten() {
            for status in answer.into_inner().shards {
                let shard = ShardId(status.shard);
                if status.leader == 0 || !absent.contains(&shard) {
                    continue;
                }
                let found = (status.term, ReplicaId(status.leader).node());
                let known = newest.entry(shard).or_insert(found);
                *known = (*known).max(found);
            }
        }
        self.0.hints.send_if_modified(|hints| {
            newest.into_iter().fold(false, |changed, (shard, (_, leader))| {
                hints.insert(shard, leader) != Some(leader) || changed
            })
        });
    }
}
