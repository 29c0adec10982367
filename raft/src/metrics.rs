//! Prometheus metrics of the consensus layer.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

/// The Raft metrics of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Metrics {
    commit_seconds: Histogram,
    commit_operations: Histogram,
    commit_bytes: Counter,
    pub(crate) tail_bytes: Gauge,
    pub(crate) waiting_bytes: Gauge,
    pub(crate) leaders: Gauge,
    pub(crate) replicas: Gauge,
    pub(crate) failed: Gauge,
    pub(crate) halted: Gauge,
    pub(crate) corrupt: Counter,
    pub(crate) disk_stalled: Gauge,
    pub(crate) applied: Gauge<u64, AtomicU64>,
    pub(crate) compacted_bytes: Counter,
    pub(crate) catch_up_entries: Gauge<u64, AtomicU64>,
    pub(crate) catch_up_overruns: Counter,
    pub(crate) append_requests: Counter,
    pub(crate) copy_sent_bytes: Counter,
    pub(crate) damaged_batches: Gauge,
    pub(crate) lost_batches: Gauge,
    pub(crate) repaired_batches: Counter,
    pub(crate) scrubbed_bytes: Counter,
    pub(crate) scrub_completed: Gauge,
    pub(crate) erasure_lag: Gauge<u64, AtomicU64>,
    pub(crate) erasure_deadline: Gauge<u64, AtomicU64>,
    pub(crate) clock_offset: Gauge<f64, AtomicU64>,
    pub(crate) scheduling_delay: Gauge<f64, AtomicU64>,
    pub(crate) send_delay: Gauge<f64, AtomicU64>,
    pub(crate) elections_won: Counter,
    pub(crate) leader_changes: Counter,
    pub(crate) replicate_seconds: Histogram,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            commit_seconds: Histogram::new(exponential_buckets(0.000_1, 2.0, 16)),
            commit_operations: Histogram::new(exponential_buckets(1.0, 2.0, 12)),
            commit_bytes: Counter::default(),
            tail_bytes: Gauge::default(),
            waiting_bytes: Gauge::default(),
            leaders: Gauge::default(),
            replicas: Gauge::default(),
            failed: Gauge::default(),
            halted: Gauge::default(),
            corrupt: Counter::default(),
            disk_stalled: Gauge::default(),
            applied: Gauge::default(),
            compacted_bytes: Counter::default(),
            catch_up_entries: Gauge::default(),
            catch_up_overruns: Counter::default(),
            append_requests: Counter::default(),
            copy_sent_bytes: Counter::default(),
            damaged_batches: Gauge::default(),
            lost_batches: Gauge::default(),
            repaired_batches: Counter::default(),
            scrubbed_bytes: Counter::default(),
            scrub_completed: Gauge::default(),
            erasure_lag: Gauge::default(),
            erasure_deadline: Gauge::default(),
            clock_offset: Gauge::default(),
            scheduling_delay: Gauge::default(),
            send_delay: Gauge::default(),
            elections_won: Counter::default(),
            leader_changes: Counter::default(),
            replicate_seconds: Histogram::new(exponential_buckets(0.000_1, 2.0, 16)),
        }
    }
}

impl Metrics {
    /// Registers all metrics under the prefix `raft`.
    pub fn register(&self, registry: &mut Registry) {
        let raft = registry.sub_registry_with_prefix("raft");
        let help = "Duration of one group commit (write and sync), in seconds";
        raft.register("commit_seconds", help, self.commit_seconds.clone());
        let help = "Number of log operations, across all shards, per group commit";
        raft.register("commit_operations", help, self.commit_operations.clone());
        let help = "Bytes of log rows written, excluding payloads stored in segments";
        raft.register("commit_bytes", help, self.commit_bytes.clone());
        let help = "Bytes of recent log entries cached in memory";
        raft.register("tail_bytes", help, self.tail_bytes.clone());
        let help = "Bytes of commands that are queued or in flight";
        raft.register("waiting_bytes", help, self.waiting_bytes.clone());
        raft.register("leaders", "Shards that this node leads", self.leaders.clone());
        raft.register("replicas", "Replicas on this node", self.replicas.clone());
        let help = "Replicas that have failed and are waiting to be rebuilt";
        raft.register("failed_replicas", help, self.failed.clone());
        let help = "Replicas that have halted because applying a log entry panicked";
        raft.register("halted_replicas", help, self.halted.clone());
        let help = "Replicas found to be corrupt; each is rebuilt from the other nodes";
        raft.register("damaged_replicas", help, self.corrupt.clone());
        let help = "1 while disk syncs on this node take longer than raft.sync_stall_ms";
        raft.register("disk_stalled", help, self.disk_stalled.clone());
        let help = "Sum of the applied indexes of all replicas";
        raft.register("applied_entries", help, self.applied.clone());
        let help = "Bytes of live payloads moved out of sparse segments";
        raft.register("compacted_bytes", help, self.compacted_bytes.clone());
        let help = "Log entries kept beyond the normal window for followers that are catching up";
        raft.register("catch_up_entries", help, self.catch_up_entries.clone());
        let help = "Times that a follower caught up too slowly and needed a new snapshot";
        raft.register("catch_up_overruns", help, self.catch_up_overruns.clone());
        let help = "Bytes sent to other replicas in snapshots and range copies";
        raft.register("copy_sent_bytes", help, self.copy_sent_bytes.clone());
        let help = "AppendEntries requests sent to followers, except heartbeats";
        raft.register("append_requests", help, self.append_requests.clone());
        let help = "Record batches that are damaged on this node and not repaired yet";
        raft.register("damaged_batches", help, self.damaged_batches.clone());
        let help = "Damaged record batches of which no replica has an intact copy";
        raft.register("lost_batches", help, self.lost_batches.clone());
        let help = "Damaged record batches that were repaired from another replica";
        raft.register("repaired_batches", help, self.repaired_batches.clone());
        let help = "Bytes of rows and payloads that the background scrub has verified";
        raft.register("scrubbed_bytes", help, self.scrubbed_bytes.clone());
        let help =
            "End of the scrub's last complete pass, in seconds since 1970; 0 before the first";
        raft.register("scrub_completed_timestamp_seconds", help, self.scrub_completed.clone());
        let help = "Age of the oldest deletion whose data may still be on this node's disk";
        raft.register("erasure_lag_seconds", help, self.erasure_lag.clone());
        let help = "The setting raft.erasure_deadline_ms in seconds; 0 if erasure is disabled";
        raft.register("erasure_deadline_seconds", help, self.erasure_deadline.clone());
        let help = "Seconds that this node's clock is ahead of the cluster time";
        raft.register("clock_offset_seconds", help, self.clock_offset.clone());
        let help = "Recent maximum of how late this node's timers ran; high if CPU time is short";
        raft.register("scheduling_delay_seconds", help, self.scheduling_delay.clone());
        let help = "Recent maximum of how long entries waited for the link to a peer";
        raft.register("send_delay_seconds", help, self.send_delay.clone());
        let help = "Elections won by replicas on this node, including leadership transfers";
        raft.register("elections_won", help, self.elections_won.clone());
        let help = "Leader changes observed by replicas on this node";
        raft.register("leader_changes", help, self.leader_changes.clone());
        let help = "Time from proposing an entry until it is committed and applied, in seconds";
        raft.register("replicate_seconds", help, self.replicate_seconds.clone());
    }

    pub(crate) fn commit(&self, elapsed: Duration, operations: usize, bytes: usize) {
        self.commit_seconds.observe(elapsed.as_secs_f64());
        self.commit_operations.observe(operations as f64);
        self.commit_bytes.inc_by(bytes as u64);
    }
}
