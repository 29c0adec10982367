//! Formats partition moves as text and JSON.

use kontiki_client::v1::{PartitionMove, PartitionMoveState as State};
use serde_json::{Value, json};

use crate::commands::{CommandError, output};

/// Prints one row for each move.
pub(in crate::commands) fn table(moves: &[PartitionMove]) -> Result<(), CommandError> {
    let row = |report: &PartitionMove| {
        vec![
            subject(report),
            report.from_shard.to_string(),
            report.to_shard.to_string(),
            report.size_bytes.map_or_else(|| "-".to_owned(), mebibytes),
            status(report),
        ]
    };
    let rows = Vec::from_iter(moves.iter().map(row));
    output::table(&["PARTITION", "FROM SHARD", "TO SHARD", "SIZE", "STATUS"], &rows)
}

pub(in crate::commands) fn json(moves: &[PartitionMove]) -> Value {
    let object = |report: &PartitionMove| {
        json!({
            "topic": Some(&report.topic).filter(|name| !name.is_empty()),
            "partition": report.partition,
            "is_queue": report.is_queue,
            "from_shard": report.from_shard,
            "to_shard": report.to_shard,
            "state": state_name(report),
            "finished": report.finished,
            "cancel_reason": Some(&report.cancel_reason).filter(|reason| !reason.is_empty()),
            "started_ms": Some(report.started_ms).filter(|ms| *ms != 0),
            "size_bytes": report.size_bytes,
            "copied_bytes": report.copied_bytes,
        })
    };
    moves.iter().map(object).collect()
}

/// Returns a phrase such as "orders/3 from shard 1 to shard 5".
pub(super) fn route(report: &PartitionMove) -> String {
    format!("{} from shard {} to shard {}", subject(report), report.from_shard, report.to_shard)
}

pub(super) fn status(report: &PartitionMove) -> String {
    match (state_name(report), report.copied_bytes) {
        ("running", None) => "waiting to copy".to_owned(),
        ("running", Some(copied)) => format!("copying ({} sent)", mebibytes(copied)),
        ("moved", _) if !report.finished => "moved, removing the old copy".to_owned(),
        ("canceled", _) => format!("canceled: {}", report.cancel_reason),
        (name, _) => name.to_owned(),
    }
}

pub(super) fn mebibytes(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

fn subject(report: &PartitionMove) -> String {
    match report.topic.as_str() {
        "" => "(hidden)".to_owned(),
        name if report.is_queue => format!("queue {name}"),
        name => format!("{name}/{}", report.partition),
    }
}

fn state_name(report: &PartitionMove) -> &'static str {
    let names = [
        (State::Planned, "planned"),
        (State::Running, "running"),
        (State::Moved, "moved"),
        (State::Canceled, "canceled"),
    ];
    names.iter().find(|(state, _)| *state == report.state()).map_or("unknown", |(_, name)| name)
}
