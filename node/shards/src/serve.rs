//! Handles the requests of other nodes to the local replicas: proposals, reads and read barriers.

mod proposals;
mod reads;

use std::time::Duration;

use kontiki_base::Error;
use kontiki_proto::node::{BarrierRequest, BarrierResponse, Failure};
use kontiki_storage::id::{NodeId, ShardId};

use crate::boxed;
use crate::node::Node;

impl Node {
    /// Confirms that the local replica leads the shard, and returns an index that the caller must
    /// apply to have every acknowledged change.
    #[boxed]
    pub async fn serve_barrier(&self, request: BarrierRequest) -> BarrierResponse {
        match self.barrier(request).await {
            Ok(applied_index) => BarrierResponse { failure: None, applied_index },
            Err(error) => {
                BarrierResponse { failure: Some(Failure::from(&error)), applied_index: 0 }
            }
        }
    }

    async fn barrier(&self, request: BarrierRequest) -> Result<u64, Error> {
        let BarrierRequest { shard, timeout_ms, lease, wait_for_leases } = request;
        let shard = ShardId(shard);
        let not_leader = || Error::not_leader(&format!("shard {shard}"), None);
        let replica = self.raft.shard(shard).ok_or_else(not_leader)?;
        if let Some(lease) = lease.filter(|it| !it.released) {
            self.leases.grant(lease);
        }
        let within = Duration::from_millis(timeout_ms.into());
        // Only the list of lease holders is read from this replica. Other requests, such as lease
        // renewals, must not wait for this node's disk.
        let index = async {
            if wait_for_leases { replica.read_barrier().await } else { replica.read_index().await }
        };
        let index = tokio::time::timeout(within, index).await;
        let index = index.map_err(|_| Error::leader_timeout(&format!("shard {shard}")))?;
        let index = index.map_err(|error| Error::read(shard, &error))?.0;
        let role = replica.role();
        if shard == ShardId::CATALOG && role.ready {
            self.leases.observe_term(role.term);
            if let Some(lease) = lease.filter(|it| it.released) {
                self.leases.release(lease);
            }
        } else if wait_for_leases || lease.is_some_and(|it| it.released) {
            return Err(not_leader());
        }
        if wait_for_leases {
            let nodes: Vec<NodeId> =
                self.catalog.read(|catalog| catalog.nodes().map(|node| node.spec.node).collect());
            self.leases.wait_for_holders(&nodes, index).await;
        }
        Ok(index)
    }
}
