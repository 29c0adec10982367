//! The autopilot's part of the shards page: its mode, and the running and waiting replica moves.

use kontiki_broker::cluster::{ClusterDescription, MoveDescription, ShardDescription};
use serde::Serialize;

/// Maximum number of moves in a response.
const MOVES_MAX: usize = 20;

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Autopilot {
    #[cfg_attr(test, ts(type = "'off' | 'repair' | 'balance'"))]
    mode: &'static str,
    /// Number of pinned shards, on all pages of the list.
    pinned: usize,
    /// Running moves, then waiting ones. In each group, blocked moves come first.
    moves: Vec<Move>,
    moves_total: usize,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "ReplicaMove"))]
struct Move {
    shard: u32,
    from: Vec<u32>,
    to: Vec<u32>,
    reason: String,
    is_started: bool,
    is_blocked: bool,
    waits_for: Option<String>,
    /// The copies that the nodes in `to` are receiving.
    copies: Vec<CopyProgress>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct CopyProgress {
    node: u32,
    sent_bytes: u64,
    remaining_bytes: Option<u64>,
}

impl Autopilot {
    pub(super) fn of(cluster: &ClusterDescription) -> Self {
        Self {
            mode: cluster.autopilot.name(),
            pinned: cluster.shards.iter().filter(|shard| shard.is_pinned).count(),
            moves: rows(&cluster.moves, &cluster.shards),
            moves_total: cluster.moves.len(),
        }
    }
}

fn rows(moves: &[MoveDescription], shards: &[ShardDescription]) -> Vec<Move> {
    let mut moves = Vec::from_iter(moves);
    moves.sort_by_key(|it| (!it.is_started, !it.is_blocked));
    moves.into_iter().take(MOVES_MAX).map(|it| row(it, shards)).collect()
}

fn row(description: &MoveDescription, shards: &[ShardDescription]) -> Move {
    let shard = shards.iter().find(|shard| shard.shard == description.shard);
    let copies = shard.into_iter().flat_map(|shard| &shard.copies);
    let copies = copies.filter(|copy| description.to.contains(&copy.node));
    let copies = copies.map(|copy| CopyProgress {
        node: copy.node.0,
        sent_bytes: copy.sent_bytes,
        remaining_bytes: copy.remaining_bytes,
    });
    Move {
        shard: description.shard.0,
        from: description.from.iter().map(|node| node.0).collect(),
        to: description.to.iter().map(|node| node.0).collect(),
        reason: description.reason.clone(),
        is_started: description.is_started,
        is_blocked: description.is_blocked,
        waits_for: description.waits_for.clone(),
        copies: copies.collect(),
    }
}

#[cfg(test)]
mod tests {
    use kontiki_broker::cluster::CopyDescription;
    use serde_json::json;

    use super::*;

    fn running(shard: u32) -> MoveDescription {
        MoveDescription {
            shard: shard.into(),
            from: vec![1.into()],
            to: vec![4.into()],
            reason: "node_down".to_owned(),
            is_started: true,
            waits_for: None,
            is_blocked: false,
        }
    }

    #[test]
    fn a_move_shows_only_the_copy_of_its_shard_to_its_new_node() {
        let copy =
            |node: u32| CopyDescription { node: node.into(), sent_bytes: 5, remaining_bytes: None };
        let shards = [ShardDescription {
            shard: 1.into(),
            leader: None,
            term: 1,
            voters: Vec::new(),
            moving: Vec::new(),
            partitions: 0,
            size_bytes: None,
            is_moved_automatically: false,
            is_pinned: false,
            replicas: Vec::new(),
            copies: vec![copy(2), copy(4)],
            replicas_wanted: 3,
            has_quorum: true,
            at_risk: false,
            under_replicated: false,
        }];
        let expected = json!({
            "shard": 1, "from": [1], "to": [4], "reason": "node_down",
            "is_started": true, "is_blocked": false, "waits_for": null,
            "copies": [{ "node": 4, "sent_bytes": 5, "remaining_bytes": null }],
        });
        assert_eq!(json!(row(&running(1), &shards)), expected);
        assert!(row(&running(2), &shards).copies.is_empty());
    }

    #[test]
    fn a_long_list_keeps_the_running_and_the_blocked_moves() {
        let moves = Vec::from_iter((0..100).map(|shard| MoveDescription {
            is_started: shard == 0,
            is_blocked: shard == 99,
            ..running(shard)
        }));
        let shards = Vec::from_iter(rows(&moves, &[]).iter().map(|it| it.shard));
        assert_eq!(shards.len(), MOVES_MAX);
        assert_eq!(shards[..3], [0, 99, 1]);
    }
}
