//! The client connections of all nodes.

use kontiki_base::Error;
use kontiki_proto::node::CloseConnectionRequest;
use kontiki_shards::boxed;
use kontiki_storage::id::NodeId;

use crate::connections::{ConnectionList, ConnectionQuery};
use crate::counters::Verb;
use crate::session::Session;

/// The role that may see the connections of other users, as in RabbitMQ's management API.
const MONITORING: &str = "monitoring";

impl Session {
    /// Whether the client may see the connections of other users: it is an administrator, or has
    /// the role `monitoring`.
    pub fn sees_all_connections(&self) -> bool {
        let client = &self.caller.client;
        client.may_do_everything() || client.roles().iter().any(|role| role == MONITORING)
    }

    /// Lists the connections that the client [may see](Self::sees_all_connections), on all nodes.
    ///
    /// # Errors
    /// The client exceeds its request rate limit, or its permissions may be out of date.
    #[boxed]
    pub async fn list_connections(
        &self,
        mut query: ConnectionQuery,
    ) -> Result<ConnectionList, Error> {
        let call = self.caller.start(Verb::ListConnections, "")?;
        let call = call.ensure(self.caller.client.require_current_rights())?;
        if !self.sees_all_connections() {
            let own = self.caller.client.user().unwrap_or_default();
            // An empty name in a query matches every user.
            if own.is_empty() || !(query.user.is_empty() || query.user == own) {
                return call.finish(Ok(ConnectionList::default()));
            }
            own.clone_into(&mut query.user);
        }
        let cluster = self.cluster.latest();
        let members = cluster.nodes.iter().filter(|node| !node.is_removed());
        let mut nodes: Vec<NodeId> = members.map(|node| node.node).collect();
        if !nodes.contains(&self.node()) {
            nodes.push(self.node());
        }
        let list = self.services.monitoring.list_connections(nodes, &query).await;
        call.finish(Ok(list))
    }

    /// Closes the socket of a listed connection, and returns whether it was still open.
    ///
    /// # Errors
    /// The client may not alter the cluster, or the node is unknown or does not respond.
    #[boxed]
    pub async fn close_connection(&self, node: u32, id: u64, address: &str) -> Result<bool, Error> {
        let detail = || format!("node={node} id={id}");
        let call = self.caller.start_with(Verb::CloseConnection, address, detail)?;
        let request = CloseConnectionRequest { id, address: address.to_owned() };
        let result = self.services.monitoring.close_connection(NodeId(node), request).await;
        call.finish(result)
    }
}
