//! Prevents duplicate identities: a second cluster next to an existing one, and a second node with
//! the id of a member.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use kontiki_base::{Code, Error, Kind};
use kontiki_proto::node::status_response::shard::Role;
use kontiki_proto::node::{IdentifyResponse, StatusRequest};
use kontiki_raft::ForeignCaller;
use kontiki_state::catalog::{NodeSpec, NodeState};
use kontiki_state::mutant::{self, Mutant};
use kontiki_storage::id::{NodeId, ShardId};
use tokio::time::Instant;

use super::Cluster;

impl Cluster {
    /// Returns the nodes that have contacted this node and already belong to a cluster. Nodes of
    /// the cluster with the id `bootstrapping` are excluded.
    pub(super) fn existing_members(&self, bootstrapping: Option<&str>) -> Vec<ForeignCaller> {
        let mut callers = self.0.raft.foreign_callers().list();
        callers.retain(|caller| {
            indicates_other_cluster(caller, bootstrapping, &self.0.initial_members)
        });
        if mutant::is(Mutant::EmptyDiskFoundsAgain) {
            callers.clear();
        }
        callers
    }

    /// Joins the cluster of the nodes that have contacted this one. `callers` must not be empty.
    pub(super) async fn join_existing(&self, callers: &[ForeignCaller]) -> Result<(), String> {
        let mut failure = "no member has sent its address".to_owned();
        for caller in callers {
            let Some(address) = &caller.peer_address else { continue };
            failure = match self.identify(address).await {
                Ok(response) if response.cluster_id != caller.cluster_id => {
                    format!("{address} no longer belongs to that cluster")
                }
                Ok(response) => match self.join(address, &response).await {
                    Ok(()) => return Ok(()),
                    Err(reason) => reason,
                },
                Err(reason) => format!("{address}: {}", reason.message()),
            };
        }
        Err(format!(
            "node {} of the existing cluster {} expects this node, which cannot join yet \
             ({failure}): list all nodes of that cluster in node.initial_members or, to bootstrap \
             a new cluster, stop them and restart this node",
            callers[0].node, callers[0].cluster_id
        ))
    }

    /// Returns those of `callers` that have contacted this node since the last call. The cluster of
    /// the others may have removed this node, and a join would undo the removal.
    pub(super) fn take_recent_callers(&self, callers: &[ForeignCaller]) -> Vec<ForeignCaller> {
        let mut recent = self.0.raft.foreign_callers().take_recent();
        recent.retain(|caller| callers.contains(caller));
        recent
    }

    /// Tries to join through `callers` after the configured addresses have failed. If a cluster has
    /// invited or rejected this node, only that cluster is tried.
    pub(super) async fn join_callers(
        &self,
        mut callers: Vec<ForeignCaller>,
        rejected_by: Option<String>,
    ) -> bool {
        let invited_to = self.0.invited_to.lock().clone();
        let intended = invited_to.or(rejected_by);
        callers.retain(|caller| intended.as_ref().is_none_or(|id| *id == caller.cluster_id));
        !callers.is_empty() && self.join_existing(&callers).await.is_ok()
    }

    /// Fails if this node bootstrapped a single-node cluster, but another cluster expects it as a
    /// member. If this node already has topics, fails only if the other cluster has a quorum. The
    /// operator must resolve the conflict.
    pub(super) async fn check_second_cluster(&self) -> Result<(), Error> {
        let mut callers = self.0.raft.foreign_callers().take_recent();
        let Some(own) = self.cluster_id() else { return Ok(()) };
        callers.retain(|caller| caller.cluster_id != own);
        let Some(caller) = callers.first() else { return Ok(()) };
        let node = self.0.node;
        let bootstrapped_alone =
            self.identity().membership.is_some_and(|it| it.bootstrap_nodes == [node.0]);
        if !bootstrapped_alone
            || self.known_nodes().len() > 1
            || mutant::is(Mutant::EmptyDiskFoundsAgain)
        {
            return Ok(());
        }
        let is_empty = self.with_catalog(|catalog| {
            catalog.cluster().is_some() && catalog.topics().next().is_none()
        });
        let leads = callers.iter().map(|caller| self.leads_its_catalog(caller));
        if !is_empty && !join_all(leads).await.contains(&true) {
            return Ok(());
        }
        let detail = format!(
            "node {node} bootstrapped cluster {own} on its own, but node {} of cluster {} expects \
             it as a member. To rejoin that cluster, move this data directory away and restart the \
             node; to keep this cluster, stop the other one or change this node's peer address",
            caller.node, caller.cluster_id
        );
        Err(Error::new(Kind::Conflict, Code::CHANGE_REFUSED, detail))
    }

    async fn leads_its_catalog(&self, caller: &ForeignCaller) -> bool {
        let Some(address) = &caller.peer_address else { return false };
        let request = self.request(StatusRequest::default());
        let status = self.with_timeout(self.peer(address).status(request)).await;
        let mut shards = status.into_iter().flat_map(|status| status.shards);
        shards.any(|shard| shard.shard == ShardId::CATALOG.0 && shard.role() == Role::Leader)
    }

    /// Rejects an operator's request to add a node if a member with the same id is running at
    /// another address.
    pub(super) async fn check_invitation(&self, node: NodeId, address: &str) -> Result<(), Error> {
        let member = self.member(node).filter(|member| member.peer_address != address);
        let Some(member) = member else { return Ok(()) };
        may_replace(self.occupant(&member).await, false, true)
            .map_err(|reason| rejection(&member, reason))
    }

    fn member(&self, node: NodeId) -> Option<NodeSpec> {
        self.with_catalog(|catalog| {
            let member = catalog.node(node).filter(|it| it.state != NodeState::Removed);
            member.map(|member| member.spec.clone())
        })
    }

    async fn occupant(&self, member: &NodeSpec) -> Occupant {
        // Wait only half the call timeout for the existing member, so that the joining node gets an
        // answer before its own call times out.
        let timeout = self.0.options.call_timeout() / 2;
        let probe = tokio::time::timeout(timeout, self.identify(&member.peer_address)).await;
        let cluster_id = self.cluster_id().unwrap_or_default();
        Occupant::of(probe.ok().and_then(Result::ok).as_ref(), member.node, &cluster_id)
    }

    /// Rejects a joining node if an existing member has the same id and may still have its data.
    pub(super) async fn check_replacement(
        &self,
        joining: &NodeSpec,
        invited: bool,
    ) -> Result<(), Error> {
        if self.with_catalog(|catalog| catalog.cluster().is_none()) {
            return Err(super::not_ready("this node does not have the catalog yet"));
        }
        let timeout = self.0.options.call_timeout();
        // Catch up with the catalog first, because a stale copy may not contain the existing
        // member.
        self.0.shards.catalog_barrier(Instant::now() + timeout).await?;
        let member = self.member(joining.node).filter(|member| member.disk != joining.disk);
        let Some(member) = member else { return Ok(()) };
        let same_address = member.peer_address == joining.peer_address;
        may_replace(self.occupant(&member).await, same_address, invited)
            .map_err(|reason| rejection(&member, reason))
    }
}

fn rejection(member: &NodeSpec, reason: &str) -> Error {
    let detail =
        format!("node {} is already a member at {} and {reason}", member.node, member.peer_address);
    Error::new(Kind::Conflict, Code::CHANGE_REFUSED, detail)
}

/// Whether a request from node `caller` proves that another cluster already exists. The configured
/// initial members do not count, because they are asked directly before a cluster is bootstrapped.
fn indicates_other_cluster(
    caller: &ForeignCaller,
    bootstrapping: Option<&str>,
    initial_members: &BTreeMap<NodeId, String>,
) -> bool {
    let is_initial_member = initial_members.get(&caller.node).is_some_and(|address| {
        caller.peer_address.as_ref().is_none_or(|advertised| advertised == address)
    });
    !is_initial_member && Some(caller.cluster_id.as_str()) != bootstrapping
}

/// The kind of process found at a cluster member's peer address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Occupant {
    /// The member itself is still running at its address.
    Member,
    /// The process at the member's address has the member's node id, but no data.
    Empty,
    /// No process responds at the member's address, or an unrelated node does.
    Unknown,
}

impl Occupant {
    fn of(response: Option<&IdentifyResponse>, node: NodeId, cluster_id: &str) -> Self {
        match response.filter(|response| response.node_id == node.0) {
            Some(response) if response.cluster_id.is_empty() => Self::Empty,
            Some(response) if response.cluster_id == cluster_id => Self::Member,
            Some(_) | None => Self::Unknown,
        }
    }
}

/// Checks whether a new node may replace the member that has the same id. It may if it is empty and
/// at the member's address, or if an operator invited it. An unreachable member alone is not
/// enough, because it may just be restarting.
fn may_replace(occupant: Occupant, same_address: bool, invited: bool) -> Result<(), &'static str> {
    match occupant {
        Occupant::Member => {
            Err("is running: correct node.id, node.initial_members or node.join of the new node")
        }
        Occupant::Empty if same_address => Ok(()),
        Occupant::Empty | Occupant::Unknown if invited => Ok(()),
        Occupant::Unknown if same_address => Err("is not reachable at that address yet"),
        Occupant::Empty | Occupant::Unknown => Err(
            "may still have its data: to replace it with a node at another address, run `kontiki \
             cluster add-node`",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_node_at_its_address_or_an_invited_one_replaces_a_member() {
        let allowed = |occupant| {
            [(true, false), (true, true), (false, false), (false, true)]
                .map(|(same, invited)| may_replace(occupant, same, invited).is_ok())
        };
        assert_eq!(allowed(Occupant::Member), [false; 4]);
        assert_eq!(allowed(Occupant::Empty), [true, true, false, true]);
        assert_eq!(allowed(Occupant::Unknown), [false, true, false, true]);
    }

    #[test]
    fn callers_indicate_another_cluster_unless_initial_members_or_bootstrapping() {
        let initial =
            BTreeMap::from([(NodeId(1), "a:1".to_owned()), (NodeId(2), "b:1".to_owned())]);
        let evidence = |node, address: Option<&str>, bootstrapping| {
            let (cluster_id, peer_address) = ("x".to_owned(), address.map(str::to_owned));
            let caller = ForeignCaller { node: NodeId(node), cluster_id, peer_address };
            indicates_other_cluster(&caller, bootstrapping, &initial)
        };
        assert!(evidence(3, Some("c:1"), None) && evidence(3, None, Some("y")));
        assert!(evidence(2, Some("elsewhere:1"), None));
        assert!(!evidence(2, Some("b:1"), None) && !evidence(2, None, None));
        assert!(!evidence(2, Some("elsewhere:1"), Some("x")));
    }
}
