//! Finds the payloads that a node's replicas refer to, but that its disk cannot return.

use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::payload::{PayloadLocation, PayloadRef, Payloads as _};
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Error, Family, blocking, key};

use super::Cluster;

impl Cluster {
    /// Returns a running node's unreadable payloads. The node does not notice these reads.
    ///
    /// # Errors
    /// A row is corrupt.
    pub fn unreadable_payloads(&self, node: u32) -> Result<Vec<PayloadLocation>, Error> {
        let node = &self.nodes[&node];
        let (Some(broker), Some(store)) = (node.broker(), node.payloads()) else {
            return Ok(Vec::new());
        };
        let all = ScanLimit { rows: usize::MAX, bytes: usize::MAX };
        let mut unreadable = Vec::new();
        for shard in broker.raft().shards() {
            let (view, space) = shard.view();
            for range in key::snapshot_ranges(space) {
                for (row_key, value) in view.scan(Family::State, range, Order::Forward, all)? {
                    if key::owns_payload(&row_key)
                        && let PayloadRef::Stored(location) = BatchRow::decode(&value)?.payload
                        && blocking::run(|| store.read(location)).is_err()
                    {
                        unreadable.push(location);
                    }
                }
            }
        }
        Ok(unreadable)
    }

    /// Describes the payloads of all nodes that are unreadable, or still listed as damaged.
    #[must_use]
    pub fn payload_problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        for node in self.running_nodes() {
            let known = self.nodes[&node].broker().map(|broker| broker.raft().damaged_batches());
            let known = known.unwrap_or_default();
            match self.unreadable_payloads(node) {
                Ok(unreadable) if unreadable.is_empty() && known.is_empty() => {}
                Ok(unreadable) => problems.push(format!(
                    "n{node} cannot read the payloads {unreadable:?}, and lists {known:?}"
                )),
                // A corrupt row is found only if it is read.
                Err(_) if self.corrupted.contains(&node) => {}
                Err(error) => problems.push(format!("n{node}: {error}")),
            }
        }
        problems
    }
}
