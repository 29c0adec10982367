//! Per-shard metrics of the replicas on this node, for a limited number of shards.

use std::fmt;
use std::sync::Arc;

use kontiki_raft::Status;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

/// Returns the current status of all replicas on this node.
pub type Statuses = Arc<dyn Fn() -> Vec<Status> + Send + Sync>;

/// Collects the term, leader and log indexes of each replica.
pub struct ShardCollector {
    /// Source of the replica statuses.
    pub statuses: Statuses,
    /// Maximum number of shards to export, lowest ids first.
    pub shards_max: usize,
}

impl fmt::Debug for ShardCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardCollector").field("shards_max", &self.shards_max).finish()
    }
}

type ShardMetric = (&'static str, &'static str, fn(&Status) -> Option<u64>);

const SHARD_METRICS: [ShardMetric; 7] = [
    ("shard_term", "Raft term of a replica", |status| Some(status.term)),
    ("shard_leader_node", "Node id of the shard's leader; 0 if unknown", |status| {
        Some(status.leader.map_or(0, |leader| leader.node().0.into()))
    }),
    ("shard_leads", "1 if the replica is the leader and ready to serve", |status| {
        Some(status.ready.into())
    }),
    ("shard_last_index", "Last log index of a replica", |status| Some(status.last.0)),
    ("shard_applied_index", "Last log index that a replica has applied", |status| {
        Some(status.applied.0)
    }),
    (
        "shard_behind_entries",
        "Log entries by which the slowest follower lags; reported by the leader",
        |status| {
            let slowest = status.matched.iter().map(|(_, index)| index.0).min()?;
            status.ready.then(|| status.last.0.saturating_sub(slowest))
        },
    ),
    ("shard_failed", "1 if the replica has halted, or is waiting to be rebuilt", |status| {
        Some(status.failed.into())
    }),
];

impl Collector for ShardCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let mut statuses = (self.statuses)();
        statuses.sort_by_key(|status| status.shard);
        statuses.truncate(self.shards_max);
        for (name, help, value) in SHARD_METRICS {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for status in &statuses {
                let Some(value) = value(status) else { continue };
                let labels = [("shard", status.shard.0)];
                ConstGauge::new(value).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}
