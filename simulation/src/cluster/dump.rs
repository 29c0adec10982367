//! Reads logs and states from the nodes' disks, for the checks that compare replicas.

use kontiki_raft::inspect;
use kontiki_storage::Error;

use super::Cluster;
use crate::check::{LogEntry, Replica};

impl Cluster {
    /// Returns the replicas of all running nodes, optionally with their logs. Skips nodes whose
    /// rows a fault has corrupted or wiped, because their data cannot be compared.
    pub fn replicas(&self, with_logs: bool) -> Vec<Replica> {
        let mut all = Vec::new();
        let is_intact =
            |node: &u32| !self.rebuilding.contains(node) && !self.corrupted.contains(node);
        for node in self.running_nodes().filter(is_intact) {
            // Ignore read errors: they mean that the replica is corrupt, which the liveness check
            // reports.
            let _ = self.replicas_of(node, with_logs, &mut all);
        }
        all
    }

    fn replicas_of(&self, node: u32, with_logs: bool, all: &mut Vec<Replica>) -> Result<(), Error> {
        let disk = self.nodes[&node].disk();
        let view = disk.view();
        for (shard, replica) in inspect::replicas(&view)? {
            let state = inspect::state(&view, shard)?;
            if state.applied == 0 {
                // Skip this replica. An applied index of 0 may mean that it has or has not applied
                // its first entry, or that it is incomplete. The run waits for complete replicas.
                continue;
            }
            let mut log = Vec::new();
            if with_logs {
                let entries = inspect::log(&view, shard)?;
                let row = |entry: inspect::LogEntry| LogEntry {
                    index: entry.index,
                    term: entry.term,
                    digest: entry.digest,
                };
                log = entries.into_iter().map(row).collect();
            }
            all.push(Replica {
                at: self.now(),
                node,
                shard: shard.0,
                replica: replica.0,
                applied: state.applied,
                state: state.digest,
                log,
            });
        }
        Ok(())
    }
}
