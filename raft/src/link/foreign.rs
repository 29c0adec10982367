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

struct Entry {
    caller: ForeignCaller,
    /// It has called since the last [`ForeignCallers::take_recent`].
    recent: bool,
    logged: bool,
}

/// The latest attempt of each such node. Entries do not expire: a cluster that has gone silent
/// still exists.
#[derive(Default)]
pub struct ForeignCallers(Mutex<BTreeMap<NodeId, Entry>>);

impl ForeignCallers {
    /// With `is_member`, this node has a cluster of its own, and the caller is logged once.
    pub(crate) fn record(&self, hello: &Hello, is_member: bool) {
        let (node, mut entries) = (NodeId(hello.from_node), self.lock());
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
        entries.insert(node, Entry { caller, recent: true, logged: logged || is_member });
    }

    /// All of them since the process started.
    #[must_use]
    pub fn list(&self) -> Vec<ForeignCaller> {
        self.lock().values().map(|entry| entry.caller.clone()).collect()
    }

    /// Those that have called since this was last asked.
    #[must_use]
    pub fn take_recent(&self) -> Vec<ForeignCaller> {
        let take = |it: &mut Entry| std::mem::take(&mut it.recent).then(|| it.caller.clone());
        self.lock().values_mut().filter_map(take).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Entry>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}
