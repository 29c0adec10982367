//! The shards page: leaders, replica states and the moves of replicas and partitions.

mod autopilot;
mod partition_moves;

use kontiki_broker::Error;
use kontiki_broker::cluster::{ReplicaDescription, ReplicaState, ShardDescription};
use serde::Serialize;

use self::autopilot::Autopilot;
use self::partition_moves::PartitionMoves;
use super::{Badge, sort_key};
use crate::list::{Column, ListPage, ListQuery};
use crate::request::{Route, ViewRequest, route};

pub(super) const ROUTES: &[Route] = &[route!(Status "shards" => view)];

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "ShardsView"))]
pub(super) struct Shards {
    #[serde(flatten)]
    list: ListPage<Row>,
    /// Null if the user may not describe the cluster, or if the node knows no shards yet.
    autopilot: Option<Autopilot>,
    partition_moves: PartitionMoves,
}

#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Shard"))]
struct Row {
    name: String,
    notes: Vec<Badge>,
    leader: Option<u32>,
    replicas: Vec<Badge>,
    partitions: u32,
    /// The approximate size of one replica on disk.
    size_bytes: Option<u64>,
    is_pinned: bool,
    term: u64,
    /// How unhealthy the shard is, for sorting; 0 is healthy.
    #[serde(skip)]
    trouble: u8,
}

const COLUMNS: [Column<Row>; 5] = [
    ("trouble", |row| row.trouble.into()),
    ("leader", |row| row.leader.map_or(0.0, f64::from)),
    ("partitions", |row| row.partitions.into()),
    ("size", |row| sort_key(row.size_bytes.map(|bytes| bytes as f64))),
    ("term", |row| row.term as f64),
];

async fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let query = ListQuery::parse(request.query)?;
    let cluster = request.session.overview()?;
    let partition_moves = PartitionMoves::of(request.session.partition_moves_overview().await);
    let shards = cluster.as_ref().map(|cluster| cluster.shards.as_slice()).unwrap_or_default();
    let rows: Vec<Row> = shards.iter().map(row).collect();
    let list = query.select(rows.iter(), |row| &row.name, &COLUMNS, Row::clone)?;
    let autopilot = cluster.as_deref().filter(|_| !shards.is_empty()).map(Autopilot::of);
    request.render(cluster.as_deref(), Shards { list, autopilot, partition_moves })
}

fn row(shard: &ShardDescription) -> Row {
    let (trouble, text) = match shard {
        ShardDescription { has_quorum: false, .. } => (4, "no quorum"),
        ShardDescription { leader: None, .. } => (3, "no leader"),
        ShardDescription { at_risk: true, .. } => (2, "stops if one more node fails"),
        ShardDescription { under_replicated: true, .. } => (2, "under-replicated"),
        _ if !shard.moving.is_empty() => (1, "moving"),
        _ => (0, ""),
    };
    let level = ["good", "notice", "warning", "critical", "critical"][usize::from(trouble)];
    let name = shard.shard.0.to_string();
    Row {
        name: if shard.shard.0 == 0 { format!("{name} (catalog)") } else { name },
        notes: (trouble > 0).then(|| Badge::new(level, text)).into_iter().collect(),
        leader: shard.leader.map(|node| node.0),
        replicas: shard.replicas.iter().map(replica).collect(),
        partitions: shard.partitions,
        size_bytes: shard.size_bytes,
        is_pinned: shard.is_pinned,
        term: shard.term,
        trouble,
    }
}

fn replica(replica: &ReplicaDescription) -> Badge {
    let node = replica.node;
    match replica.state {
        ReplicaState::CaughtUp => Badge::new("plain", node.to_string()),
        ReplicaState::Behind(u64::MAX) => Badge::new("notice", format!("{node} behind")),
        ReplicaState::Behind(entries) => {
            Badge::new("notice", format!("{node} behind by {entries}"))
        }
        ReplicaState::Opening => Badge::new("notice", format!("{node} starting")),
        ReplicaState::Rebuilding => Badge::new("warning", format!("{node} rebuilding")),
        ReplicaState::Halted => Badge::new("critical", format!("{node} halted")),
        ReplicaState::Unreachable => Badge::new("critical", format!("{node} unreachable")),
    }
}
