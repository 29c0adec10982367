//! A guard for leases whose messages have not reached a consumer yet. Dropping it releases the
//! messages immediately, without counting a delivery attempt.

use std::fmt;
use std::sync::Arc;

use kontiki_shards::Node;
use kontiki_state::queue::{Action, Command, Grant, Settlement};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::runtime::Handle;

pub(crate) struct LeaseGuard {
    node: Arc<Node>,
    shard: ShardId,
    queue: PartitionId,
    grants: Vec<Grant>,
}

impl LeaseGuard {
    pub(crate) fn new(
        node: &Arc<Node>,
        shard: ShardId,
        queue: PartitionId,
        grants: Vec<Grant>,
    ) -> Self {
        Self { node: Arc::clone(node), shard, queue, grants }
    }

    pub(crate) fn grants(&self) -> &[Grant] {
        &self.grants
    }

    /// Consumes the guard: keeps the leases that match `is_delivered` and releases the others.
    pub(crate) fn hand_over(mut self, is_delivered: impl Fn(&Grant) -> bool) {
        self.grants.retain(|grant| !is_delivered(grant));
    }
}

impl fmt::Debug for LeaseGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Leased").field(&self.queue).field(&self.grants).finish()
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        if self.grants.is_empty() {
            return;
        }
        // No runtime: the process is exiting.
        let Ok(runtime) = Handle::try_current() else { return };
        let action = Action::Return;
        let settlement =
            |grant: &Grant| Settlement { offset: grant.offset, lease: grant.lease, action };
        let settlements = self.grants.iter().map(settlement).collect();
        let command = Command::Settle { queue: self.queue, settlements, reasons: Vec::new() };
        let deadline = self.node.default_deadline();
        let proposal = self.node.call_queue(self.shard, command, Vec::new(), deadline);
        runtime.spawn(async move {
            if let Err(error) = proposal.await {
                tracing::debug!(%error, "failed to release leases; they will expire");
            }
        });
    }
}
