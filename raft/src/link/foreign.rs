//! Records connection attempts by nodes of another cluster. They show that the other cluster lists
//! this node's id and address as one of its members.

use std::collections::BTreeMap;

use kontiki_lock::Mutex;
use kontiki_proto::node::Hello;
use kontiki_storage::id::NodeId;

/// The maximum number of nodes of other clusters that are recorded.
const CALLERS_MAX: usize = 32;

/// A node whose connection was rejected because this node is not in its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignCaller {
    /// The id of the connecting node.
    pub node: NodeId,
    /// The cluster id of the connecting node.
    pub cluster_id: String,
    /// The peer address of the connecting node, if it knows its own.
    pub peer_address: Option<String>,
}

struct CallerRecord {
    caller: ForeignCaller,
    /// Whether the node has tried to connect since the last [`ForeignCallers::take_recent`].
    recent: bool,
    logged: bool,
}

/// The latest connection attempt by each node of another cluster. Entries never expire, because
/// that cluster may still exist.
#[derive(Default)]
pub struct ForeignCallers(Mutex<BTreeMap<NodeId, CallerRecord>>);

impl ForeignCallers {
    /// Records a connection attempt by a node of another cluster. If this node has joined a cluster
    /// (`is_member`), also logs an error, once per connecting node.
    pub(crate) fn record(&self, hello: &Hello, is_member: bool) {
        let (node, mut entries) = (NodeId(hello.from_node), self.0.lock());
        if entries.len() >= CALLERS_MAX && !entries.contains_key(&node) {
            return;
        }
        let cluster_id = hello.cluster_id.clone();
        let peer_address = Some(hello.peer_address.clone()).filter(|at| !at.is_empty());
        let caller = ForeignCaller { node, cluster_id, peer_address };
        let logged = entries.get(&node).is_some_and(|it| it.logged && it.caller == caller);
        if is_member && !logged {
            tracing::error!(peer = %node, address = hello.peer_address, cluster = hello.cluster_id,
                "a node of another cluster expects this node as a member: stop that node or, if \
                 this node belongs there, start it with an empty data directory");
        }
        entries.insert(node, CallerRecord { caller, recent: true, logged: logged || is_member });
    }

    /// Returns all nodes of other clusters that tried to connect since the process started.
    pub fn list(&self) -> Vec<ForeignCaller> {
        self.0.lock().values().map(|entry| entry.caller.clone()).collect()
    }

    /// Returns the nodes of other clusters that tried to connect since the last call of this
    /// method.
    pub fn take_recent(&self) -> Vec<ForeignCaller> {
        let take =
            |it: &mut CallerRecord| std::mem::take(&mut it.recent).then(|| it.caller.clone());
        self.0.lock().values_mut().filter_map(take).collect()
    }
}
