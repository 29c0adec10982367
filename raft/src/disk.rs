//! Monitors this node's free disk space several times a second, because other programs may fill the
//! disk quickly.
//!
//! With low disk space, a node accepts no new records, and the broker transfers its leaderships to
//! nodes that have space.
//!
//! Also detects poisoned storage, and stalled syncs; see [`crate::stall`].

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_storage::Error;
use kontiki_storage::id::NodeId;
use tokio::sync::watch;

use crate::error::FatalError;
use crate::host::FatalHook;
use crate::node::{NodeInner, RaftNode};
use crate::syncs;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Number of free space checks between two adjustments of the storage engine's reserved disk space.
const RESERVE_CHECKS: u32 = 4;

/// Free space on the disk of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    /// Free bytes at the last check.
    pub free: u64,
    /// The free bytes below which new records are rejected (`raft.free_bytes_propose_min`).
    pub limit: u64,
    /// Whether free space is below `limit`. Once set, it clears only when free space reaches 125%
    /// of `limit`.
    pub low: bool,
    /// Whether free space is below twice `limit`. A warning is logged when this becomes true.
    pub filling: bool,
}

impl Disk {
    fn updated(self, free: u64) -> Self {
        // Once set, a flag clears only with extra free space. Otherwise shard leadership would move
        // back and forth near the limit.
        let margin = |set: bool| if set { self.limit / 4 } else { 0 };
        let low = free < self.limit.saturating_add(margin(self.low));
        let double = self.limit.saturating_mul(2);
        let filling = low || free < double.saturating_add(margin(self.filling));
        Self { free, low, filling, ..self }
    }
}

/// The result of the last free space check.
pub(crate) struct DiskMonitor {
    disk: watch::Sender<Disk>,
}

impl DiskMonitor {
    pub(crate) fn new(limit: u64) -> Self {
        let disk = Disk { free: u64::MAX, limit, low: false, filling: false };
        Self { disk: watch::Sender::new(disk) }
    }
}

impl NodeInner {
    /// Returns a function that reports the free bytes on the fuller of two disks: the one with the
    /// payload files and the one with the key-value store.
    pub(crate) fn free_bytes(&self) -> impl Fn() -> u64 + Send + use<> {
        let payloads = self.staging.payloads.clone();
        let admission = self.admission.clone();
        move || payloads.stats().free_bytes.min(admission.rows_free_bytes())
    }
}

impl RaftNode {
    /// Checks the free disk space now.
    pub fn check_disk(&self) -> Disk {
        let inner = &self.0;
        let free = inner.free_bytes()();
        inner.admission.set_free_bytes(free);
        let mut now = *inner.disk.disk.borrow();
        inner.disk.disk.send_if_modified(|disk| {
            let before = std::mem::replace(disk, disk.updated(free));
            now = *disk;
            log_change(before, now);
            before.low != now.low
        });
        now
    }

    /// Subscribes to the free disk space. Receivers are notified when `low` changes.
    pub fn watch_disk(&self) -> watch::Receiver<Disk> {
        self.0.disk.disk.subscribe()
    }

    /// Whether the sync in progress, or else the last one, has exceeded `raft.sync_stall_ms`.
    pub fn is_disk_stalled(&self) -> bool {
        self.0.syncs.is_stalled()
    }

    /// Waits until a write of the Raft logs is slow or the disk is stalled. Every stall begins so.
    pub async fn wait_disk_delayed(&self) {
        let mut delayed = self.0.syncs.watch_delayed();
        // Cannot fail: `self` keeps the sender alive.
        let _ = delayed.wait_for(|delayed| *delayed).await;
    }

    /// Whether a recent disk sync was fast enough for this node to stand for election. On an idle
    /// node, call [`probe_disk`](Self::probe_disk) first.
    pub fn is_disk_responsive(&self) -> bool {
        self.0.syncs.is_responsive()
    }

    /// Starts a disk sync to measure its latency, unless one is in progress or the disk is known to
    /// be stalled.
    pub fn probe_disk(&self) {
        if self.0.syncs.is_idle() && !self.is_disk_stalled() {
            self.commits().probe();
        }
    }

    /// Sets the peers whose disks are responsive. If this node's disk stalls, the node withdraws
    /// from each shard in which these peers form a quorum without it.
    pub fn set_responsive_peers(&self, peers: BTreeSet<NodeId>) {
        self.0.syncs.set_responsive_peers(peers);
    }
}

fn log_change(before: Disk, now: Disk) {
    let Disk { free, limit, .. } = now;
    if now.low && !before.low {
        tracing::warn!(
            free,
            limit,
            "low disk space: this node rejects new records and transfers leadership to nodes that \
             have space; free some space or enlarge the disk"
        );
    } else if !now.low && before.low {
        tracing::info!(free, limit, "disk space is sufficient again");
    } else if now.filling && !before.filling {
        tracing::warn!(free, limit, "disk is filling up; records will be rejected below the limit");
    }
}

pub(crate) async fn run(node: Weak<NodeInner>) {
    let mut checks = 0;
    loop {
        {
            let Some(node) = node.upgrade().map(RaftNode) else { return };
            if checks % RESERVE_CHECKS == 0 {
                let free = node.0.staging.engine.maintain_reserve();
                node.0.admission.set_rows_free_bytes(free);
            }
            let _ = node.check_disk();
        }
        checks = (checks + 1) % RESERVE_CHECKS;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Detects stalled and failed syncs. Runs as a separate task that does no I/O, so a stall cannot
/// block it.
pub(crate) async fn watch_syncs(node: Weak<NodeInner>, fatal: FatalHook) {
    let mut was_stalled = false;
    loop {
        tokio::time::sleep(syncs::CHECK_INTERVAL).await;
        let Some(node) = node.upgrade() else { return };
        // Compaction and snapshot transfers also write and sync. The Raft log writer would notice
        // their failure only at its next write to that store, which may never come.
        let (engine, payloads) = (&node.staging.engine, &node.staging.payloads);
        if let Some(reason) = engine.poison_reason().or_else(|| payloads.poison_reason()) {
            fatal(FatalError::Storage(Arc::new(Error::Poisoned(reason))));
            return;
        }
        node.syncs.publish();
        if node.syncs.needs_probe() {
            node.staging.queue.probe();
        }
        let is_stalled = node.syncs.is_stalled();
        node.metrics.disk_stalled.set(i64::from(is_stalled));
        if is_stalled && !was_stalled {
            tracing::warn!(
                limit_ms = node.options.sync_stall_ms,
                "disk is stalled: a sync exceeded raft.sync_stall_ms; check the disk"
            );
        } else if was_stalled && !is_stalled {
            tracing::info!("disk is no longer stalled");
        }
        was_stalled = is_stalled;
    }
}

#[cfg(test)]
mod tests {
    use kontiki_storage::memory::{self, Device};
    use tokio::sync::mpsc;

    use super::*;
    use crate::{RaftNodeConfig, tests};

    /// Compaction and snapshot transfers sync without the Raft log writer. A node that receives no
    /// log entries afterwards must still exit.
    #[tokio::test(start_paused = true)]
    async fn a_failed_sync_outside_the_log_writer_is_fatal() {
        for device in [Device::Rows, Device::Payloads] {
            let (disk, (sender, mut errors)) = (memory::Disk::new(), mpsc::channel(8));
            let node = tests::start(RaftNodeConfig {
                fatal: Arc::new(move |error| drop(sender.try_send(error))),
                ..tests::config(NodeId(1), &disk)
            });
            tokio::time::sleep(Duration::from_secs(5)).await;
            assert!(errors.is_empty(), "{device:?}");
            disk.faults().fail_next_sync(device);
            let staging = &node.0.staging;
            staging.payloads.append(0.into(), &["unsynced".into()]).unwrap();
            let cause = match device {
                Device::Rows => staging.engine.sync().await.unwrap_err(),
                Device::Payloads => staging.payloads.sync().await.unwrap_err(),
            };
            let error = tokio::time::timeout(Duration::from_secs(1), errors.recv()).await;
            let error = error.expect("the node reports a fatal error").unwrap();
            assert!(matches!(error, FatalError::Storage(_)), "{error}");
            let text = error.to_string();
            assert!(text.contains(&cause.to_string()), "{text}");
            assert_eq!(text.matches("restart the node").count(), 1, "{text}");
        }
    }

    #[test]
    fn low_space_clears_a_quarter_above_the_limit() {
        let mut disk = Disk { free: 0, limit: 100, low: false, filling: false };
        let rows = [
            // Columns: free bytes, expected `low`, expected `filling`.
            (1_000, false, false),
            (200, false, false),
            (199, false, true),
            (224, false, true),
            (100, false, true),
            (99, true, true),
            (124, true, true),
            (125, false, true),
            (100, false, true),
            (225, false, false),
            (0, true, true),
            (u64::MAX, false, false),
        ];
        for (free, low, filling) in rows {
            disk = disk.updated(free);
            assert_eq!((disk.low, disk.filling), (low, filling), "{free} free");
        }
    }
}
