//! A guard for queue messages that are leased but not yet delivered to a consumer. Dropping it
//! makes them available again, without counting a delivery attempt.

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

    /// Consumes the guard. Messages for which `is_delivered` is true stay leased; the others become
    /// available again.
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
        // Without a Tokio runtime the process is exiting, so leave the leases to expire.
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
