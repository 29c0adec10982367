//! Cluster health metrics for `/metrics`, from this node's latest health check.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use kontiki_state::catalog::NodeState;

use super::ProblemKind::{Isolated, LeaseTooShort, LinkDown, SlowNode};
use super::Resource;
use crate::Cluster;
use crate::describe::ShardDescription;

/// The Prometheus collector for cluster health.
pub struct HealthMetrics(pub(crate) Cluster);

impl fmt::Debug for HealthMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Figures").finish_non_exhaustive()
    }
}

type ShardGauge = (&'static str, &'static str, fn(&ShardDescription) -> bool);

/// Gauges that count the shards in a given condition, such as having no leader. They have no
/// per-shard label, because there may be thousands of shards.
const SHARDS: [ShardGauge; 6] = [
    ("cluster_shards", "Number of shards, including the catalog", |_| true),
    ("cluster_shards_without_quorum", "Shards without a quorum, as seen by this node", |shard| {
        !shard.has_quorum
    }),
    ("cluster_shards_without_leader", "Shards without a leader, as seen by this node", |shard| {
        shard.leader.is_none()
    }),
    (
        "cluster_shards_at_risk",
        "Shards that lose their quorum if one more node fails, as seen by this node",
        |shard| shard.at_risk,
    ),
    (
        "cluster_shards_under_replicated",
        "Shards with missing, unreachable or lagging replicas, as seen by this node",
        |shard| shard.under_replicated,
    ),
    ("cluster_shards_moving", "Shards whose replicas are being moved to other nodes", |shard| {
        !shard.moving.is_empty()
    }),
];

impl HealthMetrics {
    fn encode_shortages(&self, encoder: &mut DescriptorEncoder) -> fmt::Result {
        let help = "1 if this node is short of a resource: cpu, network, disk_syncs or disk_reads";
        let mut family =
            encoder.encode_descriptor("node_overloaded", help, None, MetricType::Gauge)?;
        let description = self.0.latest();
        for resource in Resource::ALL {
            let is_short = u64::from(description.is_short(description.observer, resource));
            let labels = [("resource", resource.name())];
            ConstGauge::new(is_short).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }

    fn encode_fitness(&self, encoder: &mut DescriptorEncoder) -> fmt::Result {
        let help = "1 if this node cannot do its work, by health problem: slow_node, link_down, \
                    isolated or lease_too_short";
        let mut family = encoder.encode_descriptor("node_unfit", help, None, MetricType::Gauge)?;
        let description = self.0.latest();
        for kind in [SlowNode, LinkDown, Isolated, LeaseTooShort] {
            let mut problems = description.problems.iter();
            let has =
                problems.any(|it| it.kind == kind && it.nodes.contains(&description.observer));
            let labels = [("problem", kind.name())];
            ConstGauge::new(u64::from(has)).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }

    fn encode_grace(&self, encoder: &mut DescriptorEncoder) -> fmt::Result {
        let node = &self.0.0.shards;
        let left_ms = node.catalog.read(|it| it.grace().until_ms) - node.time_ms();
        let help = "Seconds until restored or promoted data can expire; 0 without a grace period";
        let name = "grace_remaining_seconds";
        let metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        ConstGauge::new(left_ms.max(0).unsigned_abs().div_ceil(1_000)).encode(metric)
    }

    /// The standby exports these itself, so that they outlive its link and its primary.
    fn standby_gauges(&self) -> [(&'static str, &'static str, u64); 4] {
        let node = &self.0.0.shards;
        let standby = node.catalog.read(|catalog| {
            let (_, standby) = catalog.standby().filter(|_| catalog.is_restoring())?;
            Some((standby.complete_ms.unwrap_or(standby.time_ms), standby.behind_ms_max))
        });
        let (behind_ms, behind_ms_max) = standby.map_or((0, 0), |(time_ms, behind_ms_max)| {
            (node.wall_ms().saturating_sub(time_ms).max(0).unsigned_abs(), behind_ms_max)
        });
        [
            (
                "cluster_restoring",
                "1 while a restore is unfinished, so that clients are refused; 0 on a standby",
                node.catalog.read(|it| it.is_restoring() && it.standby().is_none()).into(),
            ),
            (
                "cluster_fenced",
                "1 if a planned switch to a standby has stopped this cluster's writes",
                node.catalog.read(|catalog| catalog.fence().is_some()).into(),
            ),
            (
                "standby_behind_seconds",
                "Seconds of the primary's writes that a failover would lose; 0 if not a standby",
                behind_ms / 1_000,
            ),
            (
                "standby_behind_limit_seconds",
                "The link's setting behind_max, in seconds; 0 if this cluster is not a standby",
                behind_ms_max.div_ceil(1_000),
            ),
        ]
    }
}

impl Collector for HealthMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let (description, is_ready) = (self.0.latest(), self.0.is_ready().is_ok());
        let mut gauge = |name: &str, help: &str, value: u64| {
            let metric = ConstGauge::new(value);
            metric.encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)
        };
        gauge(
            "node_ready",
            "1 if this node is ready (same as /readyz), otherwise 0",
            is_ready.into(),
        )?;
        for (name, help, is) in SHARDS {
            gauge(name, help, description.shards.iter().filter(|shard| is(shard)).count() as u64)?;
        }
        gauge(
            "cluster_moves_blocked",
            "Necessary replica moves that may wait until an operator acts",
            description.moves.iter().filter(|it| it.is_blocked).count() as u64,
        )?;
        gauge(
            "cluster_autopilot_mode",
            "The autopilot's mode: 0 is off, 1 is repair, and 2 is balance",
            description.autopilot as u64,
        )?;
        let others = description.nodes.iter();
        let others = others.filter(|one| one.state != NodeState::Removed);
        let others: Vec<_> = others.filter(|one| one.node != description.observer).collect();
        let unreachable = others.iter().filter(|one| !one.reachable).count() as u64;
        gauge(
            "cluster_nodes_unreachable",
            "Nodes that are unreachable from this node",
            unreachable,
        )?;
        let last_backup_ms = self.0.0.shards.catalog.read(|it| it.cluster()?.last_backup_ms);
        gauge(
            "backup_last_seconds",
            "Time of the last complete backup, in seconds since the Unix epoch; 0 if there is none",
            last_backup_ms.unwrap_or(0).unsigned_abs() / 1_000,
        )?;
        gauge(
            "backup_age_limit_seconds",
            "The setting cluster.backup_age_ms_max, in seconds; 0 if backups are not scheduled",
            self.0.0.options.backup_age_ms_max.div_ceil(1_000),
        )?;
        for (name, help, value) in self.standby_gauges() {
            gauge(name, help, value)?;
        }
        let help = "Seconds for which a peer has been unreachable from this node; 0 if reachable";
        let name = "cluster_node_unreachable_seconds";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        let now_ms = self.0.0.raft.time_ms();
        for other in others {
            let since = other.unreachable_since_ms.unwrap_or(now_ms);
            let seconds = now_ms.saturating_sub(since) as f64 / 1_000.0;
            let labels = [("node", other.node.0)];
            ConstGauge::new(seconds.max(0.0)).encode(family.encode_family(&labels)?)?;
        }
        let help = "Round-trip time from this node to a peer, in seconds";
        let name = "cluster_node_round_trip_seconds";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (node, time) in self.0.0.raft.measured_round_trips() {
            let labels = [("node", node.0)];
            ConstGauge::new(time.as_secs_f64()).encode(family.encode_family(&labels)?)?;
        }
        self.encode_fitness(&mut encoder)?;
        self.encode_grace(&mut encoder)?;
        self.encode_shortages(&mut encoder)
    }
}
