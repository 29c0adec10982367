//! A guard for queue messages that are leased but not yet delivered to a consumer. Dropping it
//! makes them available again, without counting a delivery attempt, unless a retry of the same
//! receive has reacquired them.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use kontiki_base::Error;
use kontiki_shards::Node;
use kontiki_shards::outbox::Reservation;
use kontiki_shards::wire::DeliveredMessage;
use kontiki_state::queue::{Action, Command, Grant, Settlement};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::runtime::Handle;
use tokio::time::Instant;

/// The response to a receive. Dropping it releases its messages.
pub(crate) struct Leased {
    pub(crate) delivered: Vec<DeliveredMessage>,
    pub(crate) records: Vec<kontiki_records::Record>,
    pub(crate) guard: LeaseGuard,
}

pub(crate) struct LeaseGuard {
    node: Arc<Node>,
    shard: ShardId,
    queue: PartitionId,
    grants: Vec<Grant>,
    is_retry: bool,
    /// The turns on the link to the consumer's node for which the messages were leased.
    pub(crate) turns: Vec<Reservation>,
}

impl LeaseGuard {
    pub(crate) fn new(
        node: &Arc<Node>,
        shard: ShardId,
        queue: PartitionId,
        grants: Vec<Grant>,
    ) -> Self {
        Self { node: Arc::clone(node), shard, queue, grants, is_retry: false, turns: Vec::new() }
    }

    /// Marks the guard as that of a retry, which may return the leases that it has reacquired.
    pub(crate) fn of_retry(mut self) -> Self {
        self.is_retry = true;
        self
    }

    pub(crate) fn is_retry(&self) -> bool {
        self.is_retry
    }

    pub(crate) fn grants(&self) -> &[Grant] {
        &self.grants
    }

    /// Consumes the guard. Messages for which `is_delivered` is true stay leased; the others become
    /// available again.
    pub(crate) fn hand_over(mut self, is_delivered: impl Fn(&Grant) -> bool) {
        self.grants.retain(|grant| !is_delivered(grant));
    }

    /// Leaves the first `count` messages leased.
    pub(crate) fn hand_over_first(&mut self, count: usize) {
        self.grants.drain(..count);
    }

    /// Schedules the messages at `offsets` for later, and makes the others available.
    pub(crate) async fn postpone(
        mut self,
        offsets: Range<u64>,
        delay_ms: i64,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.turns.clear();
        let is_postponed = |grant: &Grant| offsets.contains(&grant.offset.0);
        let leases =
            self.grants.iter().filter(|it| is_postponed(it)).map(|it| (it.offset.0, it.lease));
        let (queue, leases) = (self.queue, leases.collect());
        let command = Command::Postpone { queue, leases, delay_ms };
        self.node.call_queue(self.shard, command, Vec::new(), deadline).await?;
        self.grants.retain(|grant| !is_postponed(grant));
        self.give_back(deadline).await
    }

    /// Makes the messages available again, and waits for that.
    pub(crate) async fn give_back(mut self, deadline: Instant) -> Result<(), Error> {
        if !self.grants.is_empty() {
            let command = self.settle_all(Action::Return);
            self.node.call_queue(self.shard, command, Vec::new(), deadline).await?;
            self.grants.clear();
        }
        Ok(())
    }

    fn settle_all(&self, action: Action) -> Command {
        let settlement =
            |grant: &Grant| Settlement { offset: grant.offset, lease: grant.lease, action };
        let settlements = self.grants.iter().map(settlement).collect();
        Command::Settle { queue: self.queue, settlements, reasons: Vec::new() }
    }
}

impl fmt::Debug for LeaseGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Leased").field(&self.queue).field(&self.grants).finish()
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        // Without a Tokio runtime the process is exiting, so leave the leases to expire.
        if self.grants.is_empty() || Handle::try_current().is_err() {
            return;
        }
        let command = self.settle_all(if self.is_retry { Action::Return } else { Action::Abandon });
        let deadline = self.node.default_deadline();
        let proposal = self.node.call_queue(self.shard, command, Vec::new(), deadline);
        kontiki_base::spawn_for_request(async move {
            if let Err(error) = proposal.await {
                tracing::debug!(%error, "failed to release leases; they will expire");
            }
        });
    }
}
