//! Finds the payloads that a node's replicas refer to, but that its disk cannot return.

use kontiki_raft::inspect;
use kontiki_storage::accounting::current_space;
use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::files::Files;
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::PayloadLocation;
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Error, Family, View};

use super::Cluster;

/// Returns the payloads in segments that a replica's state refers to.
fn stored(view: &dyn View, space: Space) -> Result<Vec<PayloadLocation>, Error> {
    let (all, mut stored) = (ScanLimit { rows: usize::MAX, bytes: usize::MAX }, Vec::new());
    for range in key::snapshot_ranges(space) {
        for (row_key, value) in view.scan(Family::State, range, Order::Forward, all)? {
            if key::owns_payload(&row_key) {
                stored.extend(BatchRow::decode(&value)?.payload.location());
            }
        }
    }
    Ok(stored)
}

/// Returns the payloads that are missing or corrupt after recovery. Skips bad sectors, and replicas
/// with corrupt rows.
pub(super) fn lost(view: &dyn View, files: &Files) -> Vec<PayloadLocation> {
    let shards = inspect::replicas(view).unwrap_or_default().into_iter();
    let stored =
        shards.filter_map(|(shard, _)| stored(view, current_space(view, shard).ok()?).ok());
    let is_lost = |at: &PayloadLocation| {
        matches!(files.peek(*at), Err(Error::Corrupt { .. } | Error::NoPayload { .. }))
    };
    stored.flatten().filter(is_lost).collect()
}

impl Cluster {
    /// Returns a running node's unreadable payloads. The node does not notice these reads.
    pub fn unreadable_payloads(&self, node: u32) -> Result<Vec<PayloadLocation>, Error> {
        let node = &self.nodes[&node];
        let (Some(broker), Some(store)) = (node.broker(), node.payloads()) else {
            return Ok(Vec::new());
        };
        let mut unreadable = Vec::new();
        for shard in broker.raft().shards() {
            let (view, space) = shard.view();
            let stored = stored(&*view, space)?.into_iter();
            unreadable.extend(stored.filter(|at| store.peek(*at).is_err()));
        }
        Ok(unreadable)
    }

    /// Describes the payloads that a node has lost since the last call, although no fault has
    /// damaged them. The other replicas would repair them unnoticed.
    pub fn take_payload_loss(&self) -> Option<String> {
        self.nodes.iter().find_map(|(id, node)| {
            let mut lost = node.take_lost_payloads();
            lost.retain(|at| !self.damaged_payloads.contains(&at.crc));
            let first = lost.first()?;
            Some(format!("n{id} started without {} of its payloads, such as {first:?}", lost.len()))
        })
    }

    /// Describes the payloads of all nodes that are unreadable, or still listed as damaged.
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
