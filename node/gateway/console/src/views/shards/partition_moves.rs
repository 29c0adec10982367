//! The unfinished moves of partitions between shards.

use kontiki_broker::topics::moves::{MoveReport, MoveState};
use serde::Serialize;

/// Maximum number of moves in a response.
const MOVES_MAX: usize = 20;

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct PartitionMoves {
    /// Moves that are copying come first.
    moves: Vec<Move>,
    total: usize,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "PartitionMove"))]
struct Move {
    /// Empty if the user may not see the name.
    topic: String,
    /// Null for a queue.
    partition: Option<u32>,
    from: u32,
    to: u32,
    status: String,
    size_bytes: Option<u64>,
    copied_bytes: Option<u64>,
}

impl PartitionMoves {
    pub(super) fn of(mut reports: Vec<MoveReport>) -> Self {
        reports.sort_by_key(|report| report.copied_bytes.is_none());
        let total = reports.len();
        Self { moves: reports.into_iter().take(MOVES_MAX).map(Move::of).collect(), total }
    }
}

impl Move {
    fn of(report: MoveReport) -> Self {
        let status = match &report.state {
            MoveState::Running if report.copied_bytes.is_some() => "Copying".to_owned(),
            MoveState::Planned | MoveState::Running => "Waiting to copy".to_owned(),
            MoveState::Moved => "Moved; removing the old copy".to_owned(),
            MoveState::Canceled(reason) => format!("Canceled: {reason}"),
        };
        Self {
            partition: (!report.is_queue).then_some(report.partition),
            from: report.source.0,
            to: report.target.0,
            status,
            size_bytes: report.size_bytes,
            copied_bytes: report.copied_bytes,
            topic: report.topic,
        }
    }
}
