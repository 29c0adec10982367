//! Lists and closes connections on any node of the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_base::{Code, Error, Kind};
use kontiki_proto::node::{
    ClientConnection, CloseConnectionRequest, ConnectionCount, ConnectionQuery, ConnectionReport,
};
use kontiki_storage::id::NodeId;
use tokio::time::timeout;

use super::query;
use crate::state::Monitoring;

/// Time allowed for another node's response. A list does not wait longer for a stalled node.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The result of a [`ConnectionQuery`] on all nodes.
#[derive(Debug, Clone, Default)]
pub struct ConnectionList {
    /// The first matching connections, in the query's order.
    pub connections: Vec<ClientConnection>,
    /// The number of matching connections.
    pub found: u64,
    /// The number of connections of each protocol, regardless of the query's protocol and search.
    pub protocols: BTreeMap<String, u64>,
    /// The same for each user, if the query asks for it.
    pub users: BTreeMap<String, u64>,
    /// Nodes that did not respond, or whose release does not list connections.
    pub unresponsive: Vec<u32>,
}

impl Monitoring {
    /// Answers a query with this node's connections.
    pub fn report_connections(&self, query: &ConnectionQuery) -> ConnectionReport {
        let report = |registry| query::report(registry, self.node.id.0, query);
        self.connections.get().map(report).unwrap_or_default()
    }

    /// Closes a connection of this node, and returns whether it was open.
    pub fn close_own_connection(&self, request: &CloseConnectionRequest) -> bool {
        self.connections.get().is_some_and(|registry| registry.close(request.id, &request.address))
    }

    /// Sends a query to `nodes`, and combines their reports.
    pub async fn list_connections(
        &self,
        nodes: Vec<NodeId>,
        query: &ConnectionQuery,
    ) -> ConnectionList {
        let pending: Vec<_> = nodes.iter().map(|node| self.request_report(*node, query)).collect();
        let reports = join_all(pending).await;
        let mut list = ConnectionList::default();
        for (node, report) in nodes.into_iter().zip(reports) {
            let Some(report) = report else {
                list.unresponsive.push(node.0);
                continue;
            };
            list.connections.extend(report.connections);
            list.found += report.found;
            add(&mut list.protocols, report.protocols);
            add(&mut list.users, report.users);
        }
        query::keep_first(&mut list.connections, query);
        list
    }

    async fn request_report(
        &self,
        node: NodeId,
        query: &ConnectionQuery,
    ) -> Option<ConnectionReport> {
        if node == self.node.id {
            return Some(self.report_connections(query));
        }
        let mut peer = self.node.router.peer(node).filter(|_| self.node.raft.reachable(node))?;
        let pending = Box::pin(peer.list_connections(query.clone()));
        let response = timeout(RESPONSE_TIMEOUT, pending).await;
        Some(response.ok()?.ok()?.into_inner())
    }

    /// Closes a connection of `node`, and returns whether it was open.
    pub async fn close_connection(
        &self,
        node: NodeId,
        request: CloseConnectionRequest,
    ) -> Result<bool, Error> {
        if node == self.node.id {
            return Ok(self.close_own_connection(&request));
        }
        let Some(mut peer) = self.node.router.peer(node) else {
            return Err(Error::invalid("node", node, "a node of the cluster"));
        };
        if !self.node.raft.reachable(node) {
            return Err(Error::unreachable(node, "the link is down"));
        }
        let response = timeout(RESPONSE_TIMEOUT, Box::pin(peer.close_connection(request))).await;
        let Ok(Ok(response)) = response else {
            let detail = format!(
                "node {node} did not confirm that it closed the connection: list the connections \
                 again"
            );
            return Err(Error::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail));
        };
        Ok(response.into_inner().was_open)
    }
}

fn add(sums: &mut BTreeMap<String, u64>, counts: Vec<ConnectionCount>) {
    for ConnectionCount { name, count } in counts {
        *sums.entry(name).or_insert(0) += count;
    }
}
