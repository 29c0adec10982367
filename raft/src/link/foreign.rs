//! Nodes of another cluster that tried to open a link to this node: evidence that such a cluster
//! exists, and that it has a member with this node's number at this node's address.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use kontiki_proto::node::Hello;
use kontiki_storage::id::NodeId;

/// More callers add no evidence.
const CALLERS_MAX: usize = 32;

/// A node whose link was refused because this node was not in its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignCaller {
    /// Its number.
    pub node: NodeId,
    /// Its cluster.
    pub cluster_id: String,
    /// Its peer address; releases before feature level 8 do not send it.
    pub peer_address: Option<String>,
}

/// The latest attempt of each such node.
#[derive(Default)]
pub struct ForeignCallers(Mutex<BTreeMap<NodeId, ForeignCaller>>);

impl ForeignCallers {
    pub(crate) fn record(&self, hello: &Hello) {
        let (node, mut callers) = (NodeId(hello.from_node), self.lock());
        if callers.len() < CALLERS_MAX || callers.contains_key(&node) {
            let cluster_id = hello.cluster_id.clone();
            let peer_address = Some(hello.peer_address.clone()).filter(|at| !at.is_empty());
            callers.insert(node, ForeignCaller { node, cluster_id, peer_address });
        }
    }

    /// All of them since the process started, or since [`take`](Self::take).
    #[must_use]
    pub fn list(&self) -> Vec<ForeignCaller> {
        self.lock().values().cloned().collect()
    }

    /// The same, and forgets them.
    #[must_use]
    pub fn take(&self) -> Vec<ForeignCaller> {
        std::mem::take(&mut *self.lock()).into_values().collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, ForeignCaller>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}
