//! The shards page: leaders and replica states.

use kontiki_broker::Error;
use kontiki_broker::cluster::{ReplicaDescription, ReplicaState, ShardDescription};
use serde::Serialize;

use super::Badge;
use crate::list::{Column, ListQuery};
use crate::request::{Route, ViewRequest, route};

pub(super) const ROUTES: &[Route] = &[route!(Status "shards" => sync view)];

#[derive(Debug, Clone, Serialize)]
struct Row {
    name: String,
    notes: Vec<Badge>,
    leader: Option<u32>,
    replicas: Vec<Badge>,
    partitions: u32,
    term: u64,
    /// How unhealthy the shard is, for sorting; 0 is healthy.
    #[serde(skip)]
    trouble: u8,
}

const COLUMNS: [Column<Row>; 4] = [
    ("trouble", |row| row.trouble.into()),
    ("leader", |row| row.leader.map_or(0.0, f64::from)),
    ("partitions", |row| row.partitions.into()),
    ("term", |row| row.term as f64),
];

fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let query = ListQuery::parse(request.query)?;
    let cluster = request.session.overview()?;
    let shards = cluster.as_ref().map(|cluster| cluster.shards.as_slice()).unwrap_or_default();
    let rows: Vec<Row> = shards.iter().map(row).collect();
    let list = query.select(rows.iter(), |row| &row.name, &COLUMNS, Row::clone)?;
    request.render(cluster.as_deref(), list)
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
